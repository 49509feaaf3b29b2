"""The names and secrets of the functions' logins, and the secret of the migration."""

from contextlib import suppress
from hashlib import sha256
from secrets import token_hex

from . import setup
from .aws import Missing
from .plan import Plan, overrides
from .targets import customer_key

# A login's name has at most 63 bytes, and its longest ending is like `_relay_a1b2c3`.
MAX_STEM = 50


def name_after_stack(plan: Plan) -> None:
    """Two stacks with the same logins could use each other's outboxes. An existing stack keeps its names."""
    name = stem(plan.stack.name)
    # Until 0.13.0, outbox_relay_login and outbox_admin_login were the defaults, so an older stack of any name may have them.
    name = f"outbox_{digest(plan.stack.name)}" if name == "outbox" else name
    for role in ("Relay", "Admin") if plan["DatabaseAuth"] == "iam" or not plan.stack.is_live else ():
        plan.fill(f"{role}DatabaseUser", f"{name}_{role.lower()}_login")


def stem(stack: str) -> str:
    """It needs no quotes in SQL, and differs for each stack. Postgres reserves the names that start with `pg_`."""
    name = stack.lower().replace("-", "_")
    if f"{name}_".startswith("pg_"):
        name = f"outbox_{name}"
    return name if len(name) <= MAX_STEM else f"{name[: MAX_STEM - 9]}_{digest(stack)}"


def digest(stack: str) -> str:
    return sha256(stack.encode()).hexdigest()[:8]


def look_up(plan: Plan) -> None:
    with_iam = f"IAM, on {plan['DatabaseResourceId']}, as {plan['RelayDatabaseUser']} and {plan['AdminDatabaseUser']}"
    plan.facts.append(("Sign-in", with_iam if plan["DatabaseAuth"] == "iam" else "passwords in secrets"))
    for role in ("Relay", "Admin") if plan["DatabaseAuth"] == "secret" else ():
        if plan[f"{role}SecretArn"]:
            check_secret(plan, f"{role}SecretArn")
        else:
            generate_secret(plan, role)
    if plan["MigrationSecretArn"] and "MigrationSecretArn" not in plan.pending:
        check_secret(plan, "MigrationSecretArn")


def generate_secret(plan: Plan, role: str) -> None:
    """The login gets a new name, because the migration never changes the password of one that exists."""
    login = f"{stem(plan.stack.name)}_{role.lower()}_{token_hex(3)}"
    secret = setup.secret(login + plan.login_suffix)
    sample = plan.aws.arn("secretsmanager", f"secret:{role}Secret-123456789012-123456")
    plan.provide(f"{role}SecretArn", f"{role}Secret", secret, f"a secret with a password for the new login {login}", sample)


def check_secret(plan: Plan, parameter: str) -> None:
    """Reads only the secret's description, never its value."""
    given, secret = plan[parameter], {}
    region = given.split(":")[3] if given.count(":") >= 6 else ""
    with plan.checking(f"{parameter}, and whether it needs SecretKmsKeyArn"):
        with suppress(Missing):
            secret = plan.aws.call("secretsmanager", "describe_secret", region, SecretId=given)
        if not secret or secret.get("DeletedDate"):
            plan.stop(f"The secret in {parameter} doesn't exist or is being deleted", f"Restore it, or pass {overrides(parameter)}")
            return
        # A policy needs the whole ARN, which has a random ending.
        plan.parameters[parameter] = secret["ARN"]
        if key := customer_key(plan.aws, secret.get("KmsKeyId", ""), region):
            plan.fill("SecretKmsKeyArn", key)
            if plan["SecretKmsKeyArn"] != key:
                plan.notes.append(f"The key of {parameter} isn't SecretKmsKeyArn, so its own policy must let the functions decrypt")
