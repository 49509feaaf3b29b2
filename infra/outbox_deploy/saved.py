"""Reads samconfig.toml, and saves the parameters in it."""

import argparse
import os
import shlex
from typing import Any

import tomlkit
from tomlkit.exceptions import TOMLKitError
from tomlkit.items import InlineTable

from . import origins
from .common import Error, Json, check_names, read_text
from .config import PLACEHOLDER, default_path, deploy_settings, read_overrides, resembles
from .origins import Origin

# Ignoring one of these settings of SAM would deploy with less protection than the file asks for.
ONLY_FOR_SAM = ["signing_profiles", "kms_key_id", "notification_arns", "no_execute_changeset", "disable_rollback", "template_file"]
TEXTS = ["stack_name", "region", "profile", "role_arn", "s3_bucket", "s3_prefix"]
FOR_SAM = {"capabilities": "CAPABILITY_IAM", "confirm_changeset": True, "resolve_s3": True}
# SAM ignores this setting. As a table at the end of the file, it would swallow parameters that someone appends.
RECORD = "origins"
ABOUT_RECORD = "The live stack wins over a saved value. To make the file win, edit the value, or delete its line here."


class Saved:
    """One environment of the file, which need not exist yet."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self.path = arguments.config_file or default_path()
        self.environment = arguments.config_env
        self.arguments = arguments
        self.text = read_text(self.path) if self.path.exists() else "version = 0.1\n"
        try:
            self.document = tomlkit.parse(self.text)
        except TOMLKitError as error:
            raise Error(f"{self.path} is not valid TOML: {error}") from None
        settings = deploy_settings(self.text, self.path, self.environment, may_be_empty=True)
        self.written = read_overrides(settings.pop("parameter_overrides", []))
        # The empty values of an unfilled example are nobody's choice.
        is_filled = PLACEHOLDER not in self.written.get("DatabaseHost", "")
        self.parameters = {name: value for name, value in self.written.items() if PLACEHOLDER not in value and (value or is_filled)}
        self.settings: Json = {name: value for name, value in settings.items() if value != PLACEHOLDER}
        if unsupported := [name for name in ONLY_FOR_SAM if settings.get(name)]:
            raise Error(f"{self.path} sets {unsupported[0]}, which only SAM applies. Remove it, or deploy without --database")
        self.check_settings()
        for name in ("stack_name", "region"):
            given, own = getattr(arguments, name), self.settings.get(name)
            if given and own and given != own and "DatabaseHost" in self.parameters:
                raise Error(f"{self.path} has the parameters for {own}. To keep those for {given} beside them, add --config-env {given}")

    def check_settings(self) -> None:
        """A misspelt setting would deploy to the default stack, region or account. Other names may be options of SAM."""
        for name, value in self.settings.items():
            if name in TEXTS and not isinstance(value, str):
                raise Error(f"{name} in {self.path} must be a text in quotes")
            if name not in TEXTS and resembles(name, *TEXTS):
                check_names({name: value}, TEXTS, f"{self.path} has the unknown setting")

    def tags(self) -> dict[str, str]:
        """SAM takes a table, a list of NAME=VALUE, or those pairs in one string."""
        tags = self.settings.get("tags", {})
        if isinstance(tags, dict):
            return {name: str(value) for name, value in tags.items()}
        try:
            pairs = [str(pair).split("=", 1) for pair in (tags if isinstance(tags, list) else shlex.split(str(tags)))]
            return {name.strip('"'): value.strip('"') for name, value in pairs}
        except ValueError:
            raise Error(f"write the tags in {self.path} as a list of NAME=VALUE") from None

    def require_writable(self) -> None:
        if not os.access(self.path if self.path.exists() else self.path.parent, os.W_OK):
            raise Error(f"can't write {self.path}. Choose another place with --config-file")

    def record(self) -> list[str] | None:
        record = self.settings.get(RECORD)
        if record is None or (isinstance(record, list) and all(isinstance(entry, str) for entry in record)):
            return record
        raise Error(f"{RECORD} in {self.path} must be a list of texts. Delete it")

    def save(self, settings: dict[str, str], parameters: dict[str, str], known: dict[str, Origin], account: str) -> None:
        """Reads the file again, because an editor, git or another deploy may have changed it since the plan."""
        try:
            latest = Saved(self.arguments)
        except Error:
            latest = None
        if latest and (latest.written, latest.settings) == (self.written, self.settings):
            latest.write(settings, parameters, known, account)
        else:
            print(f"{self.path} was edited during this deploy, so nothing was saved in it. Those edits are not deployed.")

    def write(self, settings: dict[str, str], parameters: dict[str, str], known: dict[str, Origin], account: str) -> None:
        """Keeps the file's comments, its line ends and its other environments."""
        shared, own = self.table("global"), self.table("deploy")
        for name, value in settings.items():
            if self.settings.get(name) != value:
                (own if name in own else shared)[name] = value
        if not own:
            own.update(FOR_SAM)

        if parameters != self.written:
            if not isinstance(own.get("parameter_overrides"), dict):
                own.pop("parameter_overrides", None)
                own["parameter_overrides"] = {}
            table = own["parameter_overrides"]
            for name in table.keys() - parameters.keys():
                del table[name]
            for name, value in parameters.items():
                if name not in table or self.written[name] != value:
                    table[name] = tomlkit.string(value, literal='"' in value and "'" not in value and value.isprintable())

        # A file without the record already says that all are unknown.
        if set(known.values()) != {Origin.UNKNOWN}:
            self.write_record(origins.record(known, parameters, account))
        if (text := tomlkit.dumps(self.document)) != self.text:
            has_crlf = self.path.exists() and b"\r\n" in self.path.read_bytes()
            self.path.write_text(text, encoding="utf-8", newline="\r\n" if has_crlf else None)
            print(f"Saved the parameters in {self.path}.")

    def write_record(self, record: list[str]) -> None:
        if (old := self.record()) is not None and set(old) == set(record):
            return
        entries = tomlkit.array()
        entries.add_line(comment=ABOUT_RECORD)
        for entry in record:
            entries.add_line(entry)
        entries.add_line(indent="")
        self.table("deploy")[RECORD] = entries

    def table(self, command: str) -> Any:
        table: Any = self.document
        for name in (self.environment, command, "parameters"):
            if name not in table:
                is_inline = isinstance(table, InlineTable)
                table[name] = tomlkit.inline_table() if is_inline else tomlkit.table(is_super_table=name != "parameters")
            table = table[name]
        return table
