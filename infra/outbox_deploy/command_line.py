"""Reads the command line, and reports errors."""

import argparse
import re
import shutil
import sys
from importlib.util import find_spec
from pathlib import Path
from typing import NoReturn

from . import clone, url, with_sam
from .common import HERE, Error, read_text
from .config import read_words
from .named_setups import SETUPS
from .template import is_release, template_defaults
from .terminal import section
from .url import Url

DESCRIPTION = """Deploys the outbox relay.

  deploy --database shop-db --setup fast --destination orders=ARN --producer shop --alarm-email ops@example.com
  deploy --database postgres://OWNER@HOST/DATABASE ...

This looks up the database and its network, checks them, and shows a plan with
its price. If you agree, it deploys, migrates and verifies, and saves the
parameters in samconfig.toml. Later runs need only --database and what changes.
They also deploy this folder's release, unless you add --keep-code:

  deploy --database shop-db --keep-code --parameter-overrides MemorySize=512

A URL is for Postgres with a public address, such as Neon's or Supabase's. Leave
its password out: the command asks for it, or reads OUTBOX_DATABASE_PASSWORD.

Without --database, it deploys samconfig.toml with the SAM CLI, and passes other
options to sam deploy. The first run creates that file for you to fill in."""


def main() -> None:
    try:
        arguments, for_sam = read_arguments(sys.argv[1:])
        if arguments.database is None:
            with_sam.deploy(arguments, for_sam)
        elif find_spec("boto3") and find_spec("tomlkit"):
            from . import from_database

            from_database.deploy(arguments)
        else:
            stop_for_packages(arguments)
    except (Error, OSError) as error:
        sys.stdout.flush()
        sys.exit(f"deploy: {error}")
    except KeyboardInterrupt:
        sys.exit(130)


def stop_for_packages(arguments: argparse.Namespace) -> NoReturn:
    if not is_release(template := read_text(HERE / "template.yaml")) and not arguments.keep_code:
        values = template_defaults(template) | read_words(arguments.parameter_overrides)
        section("Missing on this machine", clone.missing_tools(values["Architecture"]))
    uv = "uv" if shutil.which("uv") else "Install uv (https://docs.astral.sh/uv/), which"
    raise Error(f"--database needs the Python packages boto3 and tomlkit. {uv} fetches them: uv run --script {sys.argv[0]} ...")


def read_arguments(words: list[str]) -> tuple[argparse.Namespace, list[str]]:
    parser = argparse.ArgumentParser(description=DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter, allow_abbrev=False)
    parser.add_argument("--config-file", type=Path, help="a TOML file to use instead of samconfig.toml")
    parser.add_argument("--config-env", default="default", help="the environment in that file")
    parser.add_argument("--parameter-overrides", nargs="+", action="extend", default=[], metavar="NAME=VALUE", help="added to the file's")
    for option in ("--stack-name", "--region", "--profile"):
        parser.add_argument(option, help="replaces the file's")

    add = parser.add_argument_group("from a database's name or URL").add_argument
    add("--database", type=identifier, metavar="NAME|URL", help="an RDS instance, an Aurora cluster, or a URL")
    dependent = [
        add("--setup", choices=list(SETUPS), help=" ".join(f"{name}: {setup.about}." for name, setup in SETUPS.items())),
        add("--destination", type=destination, action="append", default=[], metavar="NAME=ARN", help="a queue, topic or bus; repeatable"),
        add("--producer", action="append", default=[], metavar="LOGIN", help="an existing login that may enqueue; repeatable"),
        add("--consumer", action="append", default=[], metavar="LOGIN", help="an existing login that may use the inbox; repeatable"),
        add("--alarm-email", type=address, metavar="ADDRESS", help="who gets the alarms"),
        add("--ca-file", type=Path, metavar="FILE", help="the database's own certificate authority"),
        add("--keep-code", action="store_true", help="change only parameters: keep the stack's code and template, and build nothing"),
        add("--yes", action="store_true", help="don't ask before deploying"),
        add("--change-network", action="store_true", help="don't ask before adding the plan's security group rules and VPC endpoints"),
        add("--decline", choices=["endpoints", "rules"], action="append", default=[], help="go on without adding these; repeatable"),
    ]
    # argparse would quote a misplaced URL in its error.
    if any(map(url.has_password, words)):
        parser.error(url.HAS_PASSWORD)
    arguments, for_sam = parser.parse_known_args(words)
    if {"--guided", "-g", "--save-params"} & set(for_sam):
        parser.error("--guided and --save-params are not supported; edit samconfig.toml instead")
    if arguments.database and for_sam:
        # Only an option's name is shown, because anything else may be a password.
        if option := re.match(r"--[\w-]+|-\w", for_sam[0]):
            parser.error(f"{option[0]} is not an option with --database")
        parser.error("an argument belongs to no option. Give --database only the name or the URL, and repeat an option for each value")
    # An unset variable of the shell must not choose the default stack or account.
    for name in ("stack_name", "region", "profile", "config_env"):
        if arguments.database and getattr(arguments, name) == "":
            parser.error(f"--{name.replace('_', '-')} is empty. Give it a value, or leave it out")
    for option in dependent:
        if getattr(arguments, option.dest) and not arguments.database:
            parser.error(f"{option.option_strings[0]} needs --database")
    if len(dict(arguments.destination)) < len(set(arguments.destination)):
        parser.error("a destination has one target, so give each --destination its own name")
    return arguments, for_sam


def identifier(text: str) -> str | Url:
    """The error doesn't quote the text, which may be a URL with a password."""
    if "://" in text:
        return url.parse(text)
    if not re.fullmatch(r"(arn:[\w-]+:rds:[\w-]+:\d+:(db|cluster):)?[A-Za-z][A-Za-z0-9-]*", text):
        raise argparse.ArgumentTypeError("give the name in RDS, such as shop-db, or a URL, not a host")
    return text


def destination(text: str) -> tuple[str, str]:
    name, _, target = text.partition("=")
    if not (name and target):
        raise argparse.ArgumentTypeError("give a name and a target, as in orders=arn:aws:sqs:eu-west-1:123456789012:orders")
    return name, target


def address(text: str) -> str:
    if not re.fullmatch(r"[^@\s,<>]+@[^@\s,<>]+\.[^@\s,<>]+", text):
        raise argparse.ArgumentTypeError("give one address, such as ops@example.com")
    return text
