"""Connects the app to Django."""

from django.apps import AppConfig, apps
from django.core import checks
from django.core.signals import request_finished, request_started
from django.db import connections, router
from django.db.migrations.loader import MigrationLoader
from django.db.models.signals import post_migrate

from .._adapters.django_writes import watch_connections
from .._process import is_on_lambda
from .._wake import flush, make_commits_wait, sender_for
from ._checks import check_database, check_settings
from ._database import migrate
from ._settings import wake_queue_url


class OutboxConfig(AppConfig):
    name = "outbox_client.django"
    label = "outbox_client"
    verbose_name = "Outbox"

    def ready(self) -> None:
        checks.register(check_settings)
        checks.register(check_database, checks.Tags.database)
        post_migrate.connect(_install_without_migrations, sender=self)
        if apps.is_installed("django_tenants"):
            from ._tenants import follow_tenants

            follow_tenants(self)
        watch_connections()  # Now, because another thread may connect before an inbox exists.
        request_started.connect(_before_request)
        request_finished.connect(_after_request)
        if url := wake_queue_url():
            sender_for(url, None)  # Prepares it now, and not inside the first transaction.


def _before_request(**_: object) -> None:
    """Lambda freezes the process after the response. Some adapters, such as serverless-wsgi, never cause `request_finished`."""
    if is_on_lambda():
        make_commits_wait()


def _after_request(**_: object) -> None:
    if is_on_lambda():
        flush()


def _install_without_migrations(sender: AppConfig, using: str, **_: object) -> None:
    """Tests may turn migrations off, as `pytest --no-migrations` does."""
    module, _is_explicit = MigrationLoader.migrations_module(sender.label)
    if module is None and router.allow_migrate(using, sender.label):
        migrate(connections[using])
