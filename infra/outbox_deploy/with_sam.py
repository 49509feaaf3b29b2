"""Deploys samconfig.toml with the SAM CLI. This needs only Python's standard library."""

import argparse
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from . import outbox
from .common import HERE, Error, read_text
from .config import PLACEHOLDER, default_config, deploy_settings, read_overrides, read_words
from .destinations import grants
from .environment import size_problem
from .parameters import check_parameters
from .settings import problems
from .template import find_zips, is_release, template_defaults, with_code


def deploy(arguments: argparse.Namespace, for_sam: list[str]) -> None:
    path = arguments.config_file or default_config()
    config = read_text(path)
    settings = deploy_settings(config, path, arguments.config_env)
    for name in ("stack_name", "region", "profile"):
        if value := getattr(arguments, name):
            settings[name] = value
            for_sam += [f"--{name.replace('_', '-')}", value]

    template = read_text(HERE / "template.yaml")
    defaults = template_defaults(template)
    # Without Architecture, SAM would keep the stack's last value, which may not match the code.
    architecture = {"Architecture": defaults["Architecture"]}
    parameters = read_overrides([architecture, settings.pop("parameter_overrides", []), read_words(arguments.parameter_overrides)])
    if unfilled := [name for name, value in (settings | parameters).items() if PLACEHOLDER in str(value)]:
        raise Error(f"replace {PLACEHOLDER} in {path}: {', '.join(unfilled)}")
    # CloudFormation would refuse it too, but only after the build. A value that is left out may be the live stack's.
    if parameters.get("AlarmTopicArn") == "":
        raise Error(f"set AlarmTopicArn in {path} to an SNS topic, or to none if the alarms should notify nobody")
    check_parameters(parameters, defaults, settings.get("stack_name", ""))
    parameters |= grants(parameters, settings.get("region"))
    check_settings(defaults | parameters, settings.get("stack_name", ""), settings.get("region", "us-east-1"))

    with tempfile.TemporaryDirectory() as folder:
        # SAM can't read a file with a byte order mark.
        copy = Path(folder, "samconfig.toml")
        copy.write_text(config, encoding="utf-8")
        common = ["--config-file", str(copy), "--config-env", arguments.config_env, "--parameter-overrides"]
        common += [quote(name, value) for name, value in parameters.items()]
        if is_release(template):
            chosen = Path(folder, "template.yaml")
            zips = find_zips(HERE, parameters["Architecture"])
            chosen.write_text(with_code(template, {name: str(path) for name, path in zips.items()}), encoding="utf-8")
            for_sam += ["--template-file", str(chosen)]
        else:
            sam("build", "--beta-features", *common)
        sam("deploy", "--no-fail-on-empty-changeset", *for_sam, *common)
    print_next_steps(parameters, settings)


def check_settings(values: dict[str, str], stack: str, region: str) -> None:
    if problem := size_problem(values, stack, region):
        raise Error(". ".join(problem))
    with tempfile.TemporaryDirectory() as folder:
        try:
            found = problems(outbox.find(Path(folder)) or "outbox", values, stack, region)
        except outbox.Failed as failed:
            print(f"Not checked: whether the functions accept their settings, because {failed}")
            return
    if found:
        raise Error("\n".join(f"{cause}. {cure}" for cause, cure in found))


def quote(name: str, value: str) -> str:
    if name == "Destinations" or (name == "Sources" and value.lstrip().startswith("[")):
        # SAM's parser garbles these two escapes of JSON, so use their long forms.
        value = value.replace("\\\\", r"\u005c").replace('\\"', r"\u0022")
    escaped = value.replace('"', '\\"')
    return f'{name}="{escaped}"'


def sam(*arguments: str) -> None:
    if not (program := shutil.which("sam")):
        raise Error("the SAM CLI is not on the PATH. Install it, for example with: pip install aws-sam-cli")
    environment = os.environ | {"CARGO_PROFILE_RELEASE_STRIP": "true"}
    if status := subprocess.call([os.path.abspath(program), *arguments], cwd=HERE, env=environment):
        sys.exit(status)


def print_next_steps(parameters: dict[str, str], settings: dict[str, Any]) -> None:
    prefix = parameters.get("NamePrefix") or settings.get("stack_name")
    aws = {name: shlex.quote(settings[name]) for name in ("region", "profile") if settings.get(name)}
    variables = "".join(f"AWS_{name.upper()}={value} " for name, value in aws.items())
    if parameters.get("MigrateInDeploy") == "true":
        print(f"Once the stack is deployed, check it:\n  {variables}outbox verify {prefix}")
        return
    print("Once the stack is deployed, create or upgrade the schema:")
    if parameters.get("MigrationSecretArn"):
        print(f"  {variables}outbox --via {prefix}-admin migrate")
    else:
        print("  OUTBOX_DATABASE_URL=postgres://OWNER:PASSWORD@HOST/DATABASE", end=" ")
        if parameters.get("Sources"):
            print(f"OUTBOX_SOURCES={shlex.quote(parameters['Sources'])}", end=" ")
        print(f"OUTBOX_SCHEMA={shlex.quote(parameters.get('Schema') or 'outbox')} outbox migrate")
        print("Create the functions' logins too (docs/deploying/deploy-by-hand.md).")
        print("If you can't reach the database, deploy with MigrationSecretArn.")
    print("Then check the stack:")
    print(f"  {variables}outbox verify {prefix}")
