"""Upgrade the outbox outside a transaction, so that the script can commit after each batch.

Write the SQL next to this file: outbox migrate --print-sql --from 15 > 0002_outbox_upgrade.sql
"""

from pathlib import Path

from django.db import migrations


class Migration(migrations.Migration):
    atomic = False
    dependencies = [("shop", "0001_outbox")]
    operations = [migrations.RunSQL(Path(__file__).with_suffix(".sql").read_text(encoding="utf-8"))]
