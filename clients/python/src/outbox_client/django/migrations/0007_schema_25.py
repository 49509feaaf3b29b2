from outbox_client.django._operation import MigrateOutbox, OutboxMigration


class Migration(OutboxMigration):
    dependencies = (("outbox_client", "0006_schema_24"),)

    operations = (MigrateOutbox(from_version=24),)
