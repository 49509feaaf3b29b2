"""Creates the shop's table."""

import sqlalchemy as sa
from alembic import op

revision = "orders"
down_revision = None


def upgrade() -> None:
    op.create_table("shop_order", sa.Column("id", sa.Integer, primary_key=True), sa.Column("customer", sa.String, nullable=False))


def downgrade() -> None:
    op.drop_table("shop_order")
