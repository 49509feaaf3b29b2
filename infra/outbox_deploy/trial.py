"""Tries the migration's connection from this machine. It runs the program outbox, which connects as the functions do, and only reads."""

import re
import tempfile
from pathlib import Path

from . import providers
from .common import Json, split
from .database import OLDEST_POSTGRES
from .outbox import Failed, ask
from .owner import VARIABLES, Login
from .plan import Plan

CONNECT_SECONDS = 30
POOLED = "behind a transaction pooler"


def run(plan: Plan, outbox: str, login: Login, authority: str) -> None:
    host = plan["MigrationDatabaseHost"] or plan["DatabaseHost"]
    print(f"Connecting to {host} as {login.user}.", flush=True)
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "ca.pem").write_text(authority, encoding="utf-8")
        settings = {
            "OUTBOX_DATABASE_HOST": host,
            "OUTBOX_DATABASE_PORT": plan["DatabasePort"],
            "OUTBOX_DATABASE_NAME": plan["DatabaseName"],
            "OUTBOX_DATABASE_USER": login.user,
            "OUTBOX_DATABASE_PASSWORD": login.password,
            "OUTBOX_DATABASE_SSLMODE": plan["DatabaseSslMode"],
            "OUTBOX_DATABASE_TRUST": plan["DatabaseTrust"],
            "OUTBOX_DATABASE_CA_FILE": str(Path(folder, "ca.pem")) if authority else "",
            "OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS": str(CONNECT_SECONDS),
            "OUTBOX_SCHEMA": plan["Schema"],
        }
        try:
            check_migration(plan, outbox, settings)
            check_server(plan, outbox, settings)
        except Failed as failed:
            failure = str(failed).replace(str(Path(folder, "ca.pem")), "the given file")
            plan.stop(f"A trial from this machine failed: {failure}", cure(plan, login, failure) + providers.after_failure(host))


def cure(plan: Plan, login: Login, failure: str) -> str:
    database, user = ('"' + name.replace('"', '""') + '"' for name in (plan["DatabaseName"], login.user.removesuffix(plan.login_suffix)))
    cures = {
        POOLED: "Use the database's own host, or the pooler's port for session mode",
        "turns TLS off": "Pass --parameter-overrides DatabaseSslMode=verify-full",
        "OUTBOX_DATABASE_CA_FILE": "Pass --ca-file with the certificate authority that has signed the database's certificate",
        "permission denied for database": f"As the database's owner, run: GRANT CONNECT ON DATABASE {database} TO {user}",
        "password": f"Check the URL's user, and give its password in {VARIABLES[0]}, without a URL's escapes such as %40",
        "older release": "Install this release's outbox",
    }
    return next((cure for words, cure in cures.items() if words in failure), "Check the URL and the database")


def check_migration(plan: Plan, outbox: str, settings: dict[str, str]) -> None:
    if plan["MigrateInDeploy"] != "true":
        return

    def check(is_pooler: str) -> Json:
        return ask(outbox, settings | {"OUTBOX_MIGRATION_SESSION_POOLER": is_pooler}, "migrate", "--check", *wishes(plan))

    try:
        report = check(plan["MigrationSessionPooler"])
    except Failed as failed:
        if POOLED not in str(failed) or plan["MigrationSessionPooler"] == "true" or "MigrationSessionPooler" in plan.by_hand:
            raise
        report = check("true")
        plan.parameters["MigrationSessionPooler"] = "true"
        plan.notes.append("The host seems to be a pooler in session mode. Make sure, because a busy pooler can pass that test by chance")
    for obstacle in report.get("obstacles", []):
        plan.stop("The migration would fail", obstacle[0].upper() + obstacle[1:])
    plan.has_checked_rights = not plan["Sources"]


def wishes(plan: Plan) -> list[str]:
    """What the migration must be able to do. With sources, it migrates other schemas than this one."""
    if plan["Sources"]:
        return []
    words = ["--for-deploy"]
    if plan["DatabaseAuth"] == "secret" and not (plan["RelaySecretArn"] and plan["AdminSecretArn"]):
        words.append("--new-logins")
    words += [f"--producer={login}" for login in split(plan["ProducerDatabaseUsers"])]
    return words + [f"--consumer={login}" for login in split(plan["ConsumerDatabaseUsers"])]


def check_server(plan: Plan, outbox: str, settings: dict[str, str]) -> None:
    """The doctor's other findings are about an outbox, which may not exist yet."""
    for finding in ask(outbox, settings, "doctor", "--as", "producer")["findings"]:
        if finding["subject"] == "database" and finding["severity"] == "problem":
            plan.stop("The database doesn't suit the outbox", finding["advice"])
        elif finding["subject"] == "database" and (version := re.search(r"PostgreSQL (\d+)", finding["advice"])):
            plan.facts.append(("Database", finding["advice"]))
            if int(version[1]) < OLDEST_POSTGRES:
                plan.stop(f"The database runs Postgres {version[1]}", f"Upgrade it to {OLDEST_POSTGRES} or newer")
