from outbox_client.django._operation import MigrateOutbox, OutboxMigration


class Migration(OutboxMigration):
    dependencies = (("outbox_client", "0007_schema_25"),)

    operations = (MigrateOutbox(from_version=25),)
