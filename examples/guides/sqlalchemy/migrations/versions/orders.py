"""Creates the shop's table."""

from alembic import op
from sqlalchemy import Column, Integer, String

revision = "orders"
down_revision = None


def upgrade() -> None:
    op.create_table("shop_order", Column("id", Integer, primary_key=True), Column("customer", String, nullable=False))


def downgrade() -> None:
    op.drop_table("shop_order")
