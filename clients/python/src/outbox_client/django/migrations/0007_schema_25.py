from django.db import migrations

from outbox_client.django._operation import MigrateOutbox


class Migration(migrations.Migration):
    atomic = False  # The upgrade is atomic by itself.

    dependencies = (("outbox_client", "0006_schema_24"),)

    operations = (MigrateOutbox(from_version=24),)
