"""A database for a check, on the server of DATABASE_URL: database.py CHECKOUT NAME create|url|drop."""

import os
import pathlib
import sys
from urllib.parse import urlsplit

import psycopg

checkout, name, verb = pathlib.Path(sys.argv[1]), sys.argv[2], sys.argv[3]
server = os.environ["DATABASE_URL"]
url = urlsplit(server)._replace(path=f"/{name}").geturl()


def run(where, *statements):
    with psycopg.connect(where, autocommit=True) as connection:
        for statement in statements:
            connection.execute(statement)


def create():
    run(server, f"CREATE DATABASE {name}")
    migrations = (checkout / "sql" / "migrations").glob("V*.sql")
    for migration in sorted(migrations, key=lambda path: int(path.name[1:].split("__")[0])):
        run(url, "BEGIN", migration.read_text(), "COMMIT")
    run(url, (checkout / "examples" / "consumer" / "schema.sql").read_text())


match verb:
    case "create":
        create()
    case "url":
        print(url)
    case "drop":
        run(server, f"DROP DATABASE {name} WITH (FORCE)")
    case _:
        sys.exit(f"database.py: {verb} is not create, url or drop")
