"""Keeps each outbox with its tenant, because django-tenants clones, renames and drops only the tenant's own schema.

The app imports this module only if the project uses django-tenants. Nothing here deletes data.
"""

import logging
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any

from django.apps import AppConfig, apps
from django.db import connections, router, transaction
from django.db.models.signals import post_migrate, post_save, pre_save
from django_tenants.utils import get_public_schema_name, get_tenant_model, schema_context, schema_exists, tenant_context

from . import _database
from ._settings import schema, schema_setting

_log = logging.getLogger("outbox_client")
_MAX_NAME_BYTES = 63


def follow_tenants(app: AppConfig) -> None:
    post_migrate.connect(_install_after_faked_migrations, sender=app)
    for model in apps.get_models():
        if issubclass(model, get_tenant_model()):  # A proxy sends its own signals.
            pre_save.connect(_prepare_name, sender=model)
            post_save.connect(_install_for_clone_tenant, sender=model)


def _install_after_faked_migrations(using: str, **_: object) -> None:
    """A clone has the original's record of migrations, so ours never run for it."""
    if _lacks_outbox(using) and _database.is_migrated(connections[using]):
        _database.migrate(connections[using])


def _install_for_clone_tenant(instance: Any, created: bool, using: str, **_: object) -> None:
    """The command `clone_tenant` runs no migration and sends no signal. Its only sign is that it sets this attribute on the instance."""
    if created and vars(instance).get("auto_create_schema") is False:
        with tenant_context(instance, database=using):
            if _lacks_outbox(using) and _database.may_install(connections[using]):
                _database.migrate(connections[using])


def _prepare_name(instance: Any, raw: bool, using: str, **_: object) -> None:
    """Runs before the row is saved, so that no relay finds the tenant listed with another tenant's outbox."""
    if raw or not callable(schema_setting()):
        return
    before = _tenants(using).filter(pk=instance.pk).first()
    if before is not None and before.schema_name == instance.schema_name:
        return
    with transaction.atomic(using):
        if not schema_exists(instance.schema_name, using):
            name = _own_outbox(instance, using)
            # An administrator may have installed an unused one for this tenant.
            if name and _database.was_used(connections[using], name) and (before is None or name != _outbox_of(before, using)):
                _set_aside(instance, using)
        elif before is not None and not schema_exists(before.schema_name, using):
            _follow_rename(before, instance, using)


def _follow_rename(before: Any, after: Any, using: str) -> None:
    old = _own_outbox(before, using)
    if old is None or (new := _outbox_of(after, using)) == old or new in _outboxes_of_others(after, using):
        return
    if _own_outbox(after, using):
        _set_aside(after, using)
    with tenant_context(before, database=using):
        _database.rename(connections[using], new)


def _set_aside(successor: Any, using: str) -> None:
    """Renames the outbox that this tenant would inherit."""
    name = _outbox_of(successor, using)
    ending = f"_deleted_{datetime.now(UTC):%Y%m%d_%H%M%S_%f}"
    aside = name.encode()[: _MAX_NAME_BYTES - len(ending)].decode(errors="ignore") + ending
    with tenant_context(successor, database=using):
        _database.rename(connections[using], aside)
    _log.warning("renamed a deleted tenant's outbox from %s to %s; drop that schema when you no longer need it", name, aside)


def _own_outbox(tenant: Any, using: str) -> str | None:
    """The schema of the tenant's outbox, if it exists and nobody shares it."""
    with tenant_context(tenant, database=using):
        if not router.allow_migrate(using, _database.APP) or _database.access(connections[using]) == "missing":
            return None
        name = schema(using)
    return None if name in _outboxes_of_others(tenant, using) else name


def _outboxes_of_others(tenant: Any, using: str) -> set[str]:
    names = set()
    for other in [get_public_schema_name(), *_tenants(using).exclude(pk=tenant.pk).values_list("schema_name", flat=True)]:
        with schema_context(other, database=using), suppress(LookupError, ValueError):  # The setting may refuse one that has no outbox.
            names.add(schema(using))
    return names


def _outbox_of(tenant: Any, using: str) -> str:
    with tenant_context(tenant, database=using):
        return schema(using)


def _lacks_outbox(using: str) -> bool:
    return callable(schema_setting()) and router.allow_migrate(using, _database.APP) and _database.access(connections[using]) == "missing"


def _tenants(using: str) -> Any:
    return get_tenant_model()._base_manager.using(using)  # The default manager may hide inactive tenants.
