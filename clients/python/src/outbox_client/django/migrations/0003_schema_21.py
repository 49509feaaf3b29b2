from outbox_client.django._operation import MigrateOutbox, OutboxMigration


class Migration(OutboxMigration):
    dependencies = (("outbox_client", "0002_schema_20"),)

    operations = (MigrateOutbox(from_version=20),)
