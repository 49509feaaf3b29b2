from outbox_client.django._operation import MigrateOutbox, OutboxMigration


class Migration(OutboxMigration):
    dependencies = (("outbox_client", "0003_schema_21"),)

    operations = (MigrateOutbox(from_version=21),)
