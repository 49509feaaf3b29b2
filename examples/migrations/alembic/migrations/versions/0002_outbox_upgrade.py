"""Upgrade the outbox outside a transaction, so that the script can commit after each batch.

Write the SQL next to this file: outbox migrate --print-sql --from 15 > 0002_outbox_upgrade.sql
"""

from pathlib import Path

from alembic import op

revision = "0002"
down_revision = "0001"


def upgrade() -> None:
    with op.get_context().autocommit_block():
        op.execute(Path(__file__).with_suffix(".sql").read_text(encoding="utf-8"))
