from outbox_client.django._operation import MigrateOutbox, OutboxMigration


class Migration(OutboxMigration):
    dependencies = (("outbox_client", "0005_schema_23"),)

    operations = (MigrateOutbox(from_version=23),)
