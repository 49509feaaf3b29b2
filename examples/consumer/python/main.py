"""Lambda's entry point. It gives consumer.py its DATABASE_URL from a secret, so that the function's configuration shows no password."""

import json
import logging
import os
import re
import time
from functools import lru_cache
from importlib import import_module
from pathlib import Path
from typing import Any
from urllib.parse import quote

import boto3  # Lambda's Python has it.
from botocore.config import Config

logging.getLogger("botocore").setLevel(logging.INFO)  # Its debug lines would show the secret.
secrets = boto3.client("secretsmanager", config=Config(connect_timeout=2, read_timeout=2, retries={"total_max_attempts": 2}))

# Every connection verifies the server's certificate and name. ./build writes ca.pem.
os.environ.setdefault("PGSSLMODE", "verify-full")
os.environ.setdefault("PGSSLROOTCERT", str(Path(__file__).with_name("ca.pem")))


@lru_cache(maxsize=1)
def database_variables(_minute: float) -> dict[str, str]:
    """Reads the secret once a minute, so a new password needs no deploy."""
    secret = secrets.get_secret_value(SecretId=os.environ["DATABASE_URL_SECRET_ARN"])["SecretString"].strip()
    return variables_from_json(json.loads(secret)) if secret.startswith("{") else variables_from_url(secret)


def variables_from_url(url: str) -> dict[str, str]:
    """Providers' URLs often have sslmode=require, which would accept another server's certificate."""
    return {"DATABASE_URL": re.sub(r"(?<=[?&\s]sslmode=)(allow|prefer|require|verify-ca)", "verify-full", url)}


def variables_from_json(secret: dict[str, Any]) -> dict[str, str]:
    """The driver reads the login from the environment at each connect. So a pool that keeps the URL also gets a rotated password."""
    host = os.environ.get("DATABASE_HOST") or secret.get("host")
    port = os.environ.get("DATABASE_PORT") or secret.get("port") or 5432
    name = os.environ.get("DATABASE_NAME") or secret.get("dbname")
    if not host or not name:
        raise ValueError("the secret lacks host or dbname, so set the stack's parameters DatabaseHost and DatabaseName")
    url = f"postgresql://{host}:{port}/{quote(name, safe='')}"
    return {"DATABASE_URL": url, "PGUSER": secret["username"], "PGPASSWORD": secret["password"]}


def load_secret() -> None:
    os.environ.update(database_variables(time.monotonic() // 60))


load_secret()
consumer = import_module("consumer")  # It may read DATABASE_URL while it is imported.


def handler(event: Any, context: Any) -> Any:
    load_secret()
    return consumer.handler(event, context)
