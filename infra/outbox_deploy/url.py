"""Reads a database's URL. No error quotes it, because it may have a password."""

import os
import re
from argparse import ArgumentTypeError
from dataclasses import dataclass
from urllib.parse import parse_qsl, unquote, urlsplit

# Supabase's dashboard shows this in place of the password.
PLACEHOLDER = ":[YOUR-PASSWORD]@"
PASSWORD = re.compile(r"postgres[\w+]*://(?:[^/:@]*:(?!@).*@|.*[?&]password=)", re.IGNORECASE | re.DOTALL)
# Dashboards also offer the URL as a psql command, and as a line of a .env file.
PASTED = re.compile(r"""(?:psql\s+|(?:export\s+)?\w+\s*=\s*)?(['"]?)(.*)\1""", re.DOTALL)
HAS_PASSWORD = (
    "leave the password out of the URL, because other users and your shell's history can see arguments. "
    "The command asks for it, or reads OUTBOX_DATABASE_PASSWORD"
)
# A name of this form may hold a password, and the plan would print it. The programs have the same rule.
NOT_A_NAME = re.compile(r"=|://|\{.*:|:.*@", re.DOTALL)
FORM = "write the URL as postgres://OWNER@HOST:PORT/DATABASE"
# Ignoring one of these would connect to another place, or in another way, than the URL asks for.
REFUSED_OPTIONS = ("host", "hostaddr", "port", "dbname", "user", "service", "sslcert", "sslkey")


@dataclass(frozen=True)
class Url:
    user: str
    host: str
    port: int
    name: str
    ca_file: str

    def __str__(self) -> str:
        return f"{self.host}:{self.port}/{self.name}"


def has_password(word: str) -> bool:
    return bool(PASSWORD.search(word.replace(PLACEHOLDER, "@")))


def parse(text: str) -> Url:
    try:
        parts = urlsplit(PASTED.sub(r"\2", text.strip(), count=1).replace(PLACEHOLDER, "@"))
        port = 5432 if parts.port is None else parts.port
    except ValueError:
        raise ArgumentTypeError(FORM) from None
    user, name, host = unquote(parts.username or ""), unquote(parts.path.removeprefix("/")), parts.hostname or ""
    # SQLAlchemy adds its driver to the scheme.
    is_postgres = parts.scheme.partition("+")[0] in ("postgres", "postgresql")
    if not (is_postgres and user and name and port and (user + name).isprintable() and re.fullmatch(r"[a-z0-9_.-]+", host)):
        raise ArgumentTypeError(FORM)
    if NOT_A_NAME.search(user) or NOT_A_NAME.search(name):
        raise ArgumentTypeError(FORM)
    if parts.port is None and os.environ.get("PGPORT", "").strip() not in ("", "5432"):
        raise ArgumentTypeError("the URL names no port, and PGPORT names another than 5432, so add the port to the URL")
    if parts.password:
        raise ArgumentTypeError(HAS_PASSWORD)
    options = dict(parse_qsl(parts.query))
    if refused := [option for option in REFUSED_OPTIONS if option in options]:
        raise ArgumentTypeError(f"the functions can't use the URL's option {refused[0]}, so {FORM}")
    if options.get("sslmode") == "disable":
        raise ArgumentTypeError("the functions connect over the internet and need TLS, so remove sslmode=disable from the URL")
    ca_file = options.get("sslrootcert", "")
    return Url(user, host, port, name, "" if ca_file == "system" else ca_file)
