"""The login of a URL. Its password goes only to the database and to Secrets Manager, never through CloudFormation."""

import json
import os
import sys
from contextlib import suppress
from dataclasses import dataclass, field
from getpass import getpass

from . import setup
from .aws import Denied, Missing
from .common import Json
from .plan import Plan, overrides

VARIABLES = ("OUTBOX_DATABASE_PASSWORD", "PGPASSWORD")


@dataclass
class Login:
    user: str
    password: str = field(repr=False)


def look_up(plan: Plan, user: str) -> Login | None:
    """Returns the login that will migrate, if this machine can know it."""
    if plan["MigrationSecretArn"] not in ("", plan.setup.stack.outputs.get("OwnerSecret")):
        return from_given_secret(plan)
    password = given_password()
    stored = {}
    if plan["MigrateInDeploy"] == "true":
        sample = plan.aws.arn("secretsmanager", "secret:OwnerSecret-123456789012-123456")
        plan.provide("MigrationSecretArn", "OwnerSecret", setup.owner_secret(), f"a secret for the password of {user}", sample)
    if plan["MigrationSecretArn"] and "MigrationSecretArn" not in plan.pending:
        try:
            stored = read(plan, plan["MigrationSecretArn"])
        except Denied as denied:
            if plan.stack.is_live and not password:
                plan.notes.append(f"Not checked: the connection from this machine, because {denied}")
                return None

    # With the host in the secret, a stored password is never sent to another server.
    wanted = {"username": user, "host": plan["DatabaseHost"]}
    password = password or (stored.get("password") if wanted.items() <= stored.items() else "") or ask(user)
    if not password:
        plan.stop(f"The password of {user} is needed", f"Set {VARIABLES[0]}, or run this command in a terminal")
        return None
    wanted["password"] = password
    if plan["MigrationSecretArn"] and stored != wanted:
        plan.tasks.append((f"Store the password of {user} in Secrets Manager", lambda: store(plan, wanted)))
    return Login(user, password)


def given_password() -> str:
    """A line end comes from the file that held it. The trial would ignore it, so the secret must not have it either."""
    return next(filter(None, map(os.environ.get, VARIABLES)), "").rstrip("\r\n")


def from_given_secret(plan: Plan) -> Login | None:
    with plan.checking("the connection from this machine"):
        secret = read(plan, plan["MigrationSecretArn"])
        if all(isinstance(secret.get(key), str) for key in ("username", "password")):
            return Login(secret["username"], secret["password"])
        cure = f"Store them there as JSON, or pass {overrides('MigrationSecretArn')}"
        plan.stop("The secret in MigrationSecretArn has no username and password", cure)
    return None


def read(plan: Plan, arn: str) -> Json:
    with suppress(Missing, ValueError):
        region = arn.split(":")[3] if arn.count(":") >= 6 else ""
        secret = json.loads(plan.aws.call("secretsmanager", "get_secret_value", region, SecretId=arn).get("SecretString", ""))
        if isinstance(secret, dict):
            return secret
    return {}


def ask(user: str) -> str:
    with suppress(EOFError):
        if sys.stdin.isatty():
            return getpass(f"Password of {user}: ")
    return ""


def store(plan: Plan, secret: Json) -> None:
    plan.aws.call("secretsmanager", "put_secret_value", SecretId=plan["MigrationSecretArn"], SecretString=json.dumps(secret))
