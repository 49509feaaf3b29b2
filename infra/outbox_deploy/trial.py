"""Tries the migration's connection from this machine. It runs the program outbox, which connects as the functions do, and only reads."""

import json
import os
import re
import subprocess
import tempfile
from pathlib import Path

from . import providers
from .common import Json
from .database import OLDEST_POSTGRES
from .owner import VARIABLES, Login
from .plan import Plan

CONNECT_SECONDS = 30
TOTAL_SECONDS = 120
POOLED = "behind a transaction pooler"
CURES = {
    POOLED: "Use the database's own host, or the pooler's port for session mode",
    "OUTBOX_DATABASE_CA_FILE": "Pass --ca-file with the certificate authority that has signed the database's certificate",
    "password": f"Check the URL's user, and give its password in {VARIABLES[0]}",
}


class Failed(Exception):
    """Its text is the program's own message."""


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
            cure = next((cure for words, cure in CURES.items() if words in str(failed)), "Check the URL and the database")
            plan.stop(f"A trial from this machine failed: {failed}", cure + providers.after_failure(host))


def check_migration(plan: Plan, outbox: str, settings: dict[str, str]) -> None:
    if plan["MigrateInDeploy"] != "true":
        return

    def check(is_pooler: str) -> Json:
        return ask(outbox, settings | {"OUTBOX_MIGRATION_SESSION_POOLER": is_pooler}, "migrate", "--check")

    try:
        report = check(plan["MigrationSessionPooler"])
    except Failed as failed:
        if POOLED not in str(failed) or plan["MigrationSessionPooler"] == "true" or "MigrationSessionPooler" in plan.by_hand:
            raise
        report = check("true")
        plan.parameters["MigrationSessionPooler"] = "true"
        plan.notes.append("The host seems to be a pooler in session mode. Make sure, because a busy pooler can pass that test by chance")
    for problem in report.get("unrepaired", []):
        plan.stop("The migration can't repair the outbox", problem)


def check_server(plan: Plan, outbox: str, settings: dict[str, str]) -> None:
    """The doctor's other findings are about an outbox, which may not exist yet."""
    for finding in ask(outbox, settings, "doctor", "--as", "producer")["findings"]:
        if finding["subject"] == "database" and finding["severity"] == "problem":
            plan.stop("The database doesn't suit the outbox", finding["advice"])
        elif finding["subject"] == "database" and (version := re.search(r"PostgreSQL (\d+)", finding["advice"])):
            plan.facts.append(("Database", finding["advice"]))
            if int(version[1]) < OLDEST_POSTGRES:
                plan.stop(f"The database runs Postgres {version[1]}", f"Upgrade it to {OLDEST_POSTGRES} or newer")


def ask(outbox: str, settings: dict[str, str], *words: str) -> Json:
    """A report counts whatever the exit code is, because a database without an outbox has problems."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("OUTBOX_", "PG"))} | settings
    command = [outbox, *words, "--output", "json"]
    try:
        done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TOTAL_SECONDS)
        return json.loads(done.stdout)
    except subprocess.TimeoutExpired:
        raise Failed(f"the database has not answered within {TOTAL_SECONDS} seconds") from None
    except json.JSONDecodeError:
        raise Failed(done.stderr.strip().removeprefix("outbox: ") or f"outbox ended with {done.returncode}") from None
