"""Install the outbox.

Write the SQL next to this file: outbox migrate --print-sql > 0001_outbox.sql
"""

from pathlib import Path

from django.db import migrations


class Migration(migrations.Migration):
    operations = [migrations.RunSQL(Path(__file__).with_suffix(".sql").read_text(encoding="utf-8"))]
