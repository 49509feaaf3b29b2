from outbox_client.django._operation import MigrateOutbox, OutboxMigration


class Migration(OutboxMigration):
    dependencies = (("outbox_client", "0004_schema_22"),)

    operations = (MigrateOutbox(from_version=22),)
