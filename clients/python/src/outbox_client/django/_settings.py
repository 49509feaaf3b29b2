"""The settings OUTBOX_SCHEMA and OUTBOX_WAKE_QUEUE_URL. Each defaults to the environment variable of its name."""

import os
from functools import cache

from django.conf import settings
from django.core.signals import setting_changed
from django.dispatch import receiver

from .._outbox import Outbox
from .._schema import schema_name


def schema() -> str:
    return schema_name(getattr(settings, "OUTBOX_SCHEMA", None))


def wake_queue_url() -> str:
    return getattr(settings, "OUTBOX_WAKE_QUEUE_URL", os.environ.get("OUTBOX_WAKE_QUEUE_URL")) or ""


@cache
def configured_outbox() -> Outbox:
    return Outbox(schema=schema(), wake_queue_url=wake_queue_url())


@receiver(setting_changed)
def _follow_override_settings(**_: object) -> None:
    configured_outbox.cache_clear()
