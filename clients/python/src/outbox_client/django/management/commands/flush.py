"""Django's `flush`. After a test that commits, it also empties the outbox."""

from typing import Any

from django.core.management.commands import flush
from django.db import connections

from outbox_client.django import _database, testing


class Command(flush.Command):
    def handle(self, *args: Any, **options: Any) -> None:
        super().handle(*args, **options)
        # Outside tests, the outbox may hold other services' messages. Django's test cases pass this option, and the command line can't.
        if "inhibit_post_migrate" in options and _database.access(connections[options["database"]]) == "owner":
            testing.clear(using=options["database"])
