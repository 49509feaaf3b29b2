"""Lambda's entry point. It gives consumer.py its DATABASE_URL from a secret, so that the function's configuration shows no password."""

import logging
import os
import time
from functools import lru_cache
from importlib import import_module
from typing import Any

import boto3  # Lambda's Python has it.
from botocore.config import Config

logging.getLogger("botocore").setLevel(logging.INFO)  # Its debug lines would show the secret.
secrets = boto3.client("secretsmanager", config=Config(connect_timeout=2, read_timeout=2, retries={"total_max_attempts": 2}))


@lru_cache(maxsize=1)
def database_url(_minute: float) -> str:
    """Reads the secret once a minute, so a new password needs no deploy."""
    return str(secrets.get_secret_value(SecretId=os.environ["DATABASE_URL_SECRET_ARN"])["SecretString"]).strip()


def load_secret() -> None:
    os.environ["DATABASE_URL"] = database_url(time.monotonic() // 60)


load_secret()
consumer = import_module("consumer")  # It may read DATABASE_URL while it is imported.


def handler(event: Any, context: Any) -> Any:
    load_secret()
    return consumer.handler(event, context)
