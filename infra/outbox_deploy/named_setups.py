"""The choices of --setup. Each is only a set of parameters. The manual's tables are written from here."""

from dataclasses import dataclass

from .common import Error
from .destinations import read_destinations

# These decide when the relay runs. A switch resets those that the new setup doesn't name.
TIMING = ("Linger", "WakeUp", "DatabasePauses", "Schedule")
MB_FOR_LARGE_MESSAGES = 256


@dataclass(frozen=True)
class NamedSetup:
    about: str
    parameters: dict[str, str]


SETUPS = {
    "fast": NamedSetup("The relay keeps running", {"Linger": "on", "MemorySize": "128", "Metrics": "lean"}),
    "cheapest": NamedSetup("A schedule starts the relay", {"Metrics": "lean"}),
    "pausing": NamedSetup(
        "Your application wakes the relay, so the database can pause",
        {"WakeUp": "true", "DatabasePauses": "true", "Schedule": "rate(1 hour)", "Metrics": "lean"},
    ),
}


def timing(values: dict[str, str]) -> dict[str, str]:
    return {name: values[name] for name in TIMING}


def name_of(values: dict[str, str], defaults: dict[str, str]) -> str | None:
    """The setup that a stack has, with whatever memory."""
    matches = (name for name, setup in SETUPS.items() if timing(defaults | setup.parameters) == timing(values))
    return next(matches, None) if values["Metrics"] == "lean" else None


def switch(name: str, values: dict[str, str], defaults: dict[str, str], chosen_mb: int) -> dict[str, str]:
    """The parameters that give a stack with these values that setup. `chosen_mb` is the memory that the user chose, or 0."""
    wanted = timing(defaults) | SETUPS[name].parameters
    if values["Sources"] and wanted["Linger"] == "on":
        raise Error(f"--setup {name} doesn't work with Sources. For low latency, use --setup cheapest --parameter-overrides WakeUp=true")
    # A long sweep of sources continues through the wake queue.
    if values["Sources"] and values["WakeUp"] == "true":
        wanted["WakeUp"] = "true"
    wanted["MemorySize"] = str(max(int((values | wanted)["MemorySize"]), chosen_mb, needed_mb(values)))
    return {parameter: value for parameter, value in wanted.items() if value != values[parameter]}


def needed_mb(values: dict[str, str]) -> int:
    """Only a claim check takes messages over 1 MiB. Those in a DestinationsFile show in ClaimCheckLocation."""
    destinations = read_destinations(values["Destinations"]) if values["Destinations"] else {}
    has_claim_check = values["ClaimCheckLocation"] or any(one.get("claim_check") for one in destinations.values())
    return MB_FOR_LARGE_MESSAGES if has_claim_check else 0
