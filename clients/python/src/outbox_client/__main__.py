"""Prints the SQL that installs or upgrades the outbox."""

import argparse
import sys

from ._schema import install_sql, roles_sql, upgrade_sql


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m outbox_client", description=__doc__)
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--from", dest="version", type=int, help="upgrade from this schema version")
    choice.add_argument("--roles", action="store_true", help="only create the four roles")
    parser.add_argument("--schema", help="the schema's name (default: OUTBOX_SCHEMA, or outbox)")
    given = parser.parse_args()
    try:
        if given.roles:
            sql = roles_sql()
        elif given.version is None:
            sql = install_sql(schema=given.schema)
        else:
            sql = "\n".join(upgrade_sql(given.version, schema=given.schema))
    except ValueError as error:
        parser.error(str(error))
    sys.stdout.buffer.write(sql.encode())


if __name__ == "__main__":
    main()
