from django.db import migrations

from outbox_client.django._operation import MigrateOutbox


class Migration(migrations.Migration):
    atomic = False  # Each statement is atomic by itself, and an upgrade of a large outbox commits in batches.

    operations = (MigrateOutbox(),)
