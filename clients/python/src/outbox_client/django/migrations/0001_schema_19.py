from django.db import migrations

from outbox_client.django._database import migrate


class Migration(migrations.Migration):
    atomic = False  # Each statement is atomic by itself, and an upgrade of a large outbox commits in batches.

    # Going back keeps the schema, because it may hold unsent messages.
    operations = (migrations.RunPython(lambda _, editor: migrate(editor.connection), migrations.RunPython.noop),)
