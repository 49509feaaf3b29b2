from outbox_client.django._operation import MigrateOutbox, OutboxMigration


class Migration(OutboxMigration):
    dependencies = (("outbox_client", "0001_schema_19"),)

    operations = (MigrateOutbox(from_version=19),)
