"""Django's `flush`, which also empties the outbox. Tests that commit run it when they end."""

from typing import Any

from django.core.management.commands import flush
from django.db import connections

from outbox_client.django import _database, testing


class Command(flush.Command):
    def handle(self, *args: Any, **options: Any) -> None:
        super().handle(*args, **options)
        # After a prompt, Django doesn't say whether the answer was yes.
        if not options["interactive"] and _database.access(connections[options["database"]]) == "owner":
            testing.clear(using=options["database"])
