"""The checks of the parameters that need no call to AWS."""

import ipaddress
import json
import re
import sys

from .common import Error, check_names
from .destination_rules import SOURCE

# The schedule group PREFIX-outbox may have 64 characters.
MAX_STACK_NAME = 57
SOURCE_PASSWORD = re.compile(r"(relay|admin|owner)_password", re.IGNORECASE)
# As in shared/outbox-runtime/src/settings/sources.rs.
SOURCE_QUERY = re.compile(r"(\s*--.*\n)*\s*(select|with|table)\b", re.IGNORECASE)


def check_parameters(parameters: dict[str, str], defaults: dict[str, str], stack: str) -> None:
    # SAM silently ignores a misspelt name.
    check_names(parameters, list(defaults), "the template has no parameter")
    if parameters["Architecture"] not in ("arm64", "x86_64"):
        raise Error(f"Architecture must be arm64 or x86_64, not {parameters['Architecture']!r}")
    if len(stack) > MAX_STACK_NAME and not parameters.get("NamePrefix"):
        raise Error(f"the stack name has more than {MAX_STACK_NAME} characters, too many for its resources' names. Set NamePrefix")
    check_sources(parameters, defaults)
    check_start(defaults | parameters)


def check_start(values: dict[str, str]) -> None:
    """CloudFormation would accept these values, and the relay would then refuse to start."""
    base, longest = values["BackoffBaseMs"], values["BackoffMaxMs"]
    if base.isdecimal() and longest.isdecimal() and int(longest) < int(base):
        raise Error(f"set BackoffMaxMs to at least BackoffBaseMs ({base})")
    check_host(values["DatabaseHost"])


def check_host(value: str) -> None:
    """The message doesn't quote the value, which may be a URL with a password."""
    host = value.strip()
    if re.search(r"[:/@,?\s]", host) and "{{resolve:" not in host:
        try:
            ipaddress.ip_address(host)
        except ValueError:
            raise Error("DatabaseHost must be one host, without a port and not as a URL") from None


def check_sources(parameters: dict[str, str], defaults: dict[str, str]) -> None:
    """No message quotes Sources, which may hold a password."""
    if not (sources := parameters.get("Sources", "").strip()):
        if SOURCE in parameters.get("Destinations", ""):
            raise Error(f"Destinations contains {SOURCE}, which needs Sources")
        return
    if password := SOURCE_PASSWORD.search(sources):
        raise Error(f"Sources must not contain passwords. Use {password[1].lower()}_secret_arn and SourceSecretPrefix")
    values = defaults | parameters
    if values["Linger"] != "off" or values["FanoutThreshold"] != "0":
        raise Error("Linger and FanoutThreshold don't work with Sources. Use WakeUp instead")
    reserved, woken = values["ReservedConcurrency"], values["SourceConcurrency"]
    if values["WakeUp"] == "true" and reserved.isdecimal() and woken.isdecimal() and int(reserved) <= int(woken):
        raise Error(f"set ReservedConcurrency above SourceConcurrency ({woken}), or leave it empty. The timer needs a relay too")
    if sources.startswith("["):
        check_source_list(sources, values)
    elif not SOURCE_QUERY.match(sources):
        raise Error('Sources must be a JSON list such as [{"name": "acme", "schema": "acme"}], or a query that starts with SELECT')
    elif re.search(r"""\\([ "'\n]|$)""", parameters["Sources"]):
        raise Error("SAM would drop a backslash before a space, a quote or the end of a line in Sources. Put the query into a view")


def check_source_list(sources: str, values: dict[str, str]) -> None:
    try:
        entries = json.loads(sources)
    except json.JSONDecodeError as error:
        raise Error(f"Sources is not valid JSON: {error}") from None
    if not all(isinstance(entry, dict) and entry.get("name") for entry in entries):
        raise Error('each entry of Sources needs a name, as in [{"name": "acme", "schema": "acme"}]')
    # Only warnings, because the stack may have kept earlier values.
    has_other_port = any(str(entry.get("port") or values["DatabasePort"]) != values["DatabasePort"] for entry in entries)
    if has_other_port and values["VpcId"] and not values["SecurityGroupIds"]:
        print("deploy: a source has its own port. Set SecurityGroupIds, because a new group allows only DatabasePort", file=sys.stderr)
    if "_secret_arn" in sources and not values["SourceSecretPrefix"]:
        print("deploy: a source has its own secret. Set SourceSecretPrefix, or the functions can't read it", file=sys.stderr)
