"""A parameter's change, in words."""

import json
from contextlib import suppress

from .common import Error, Json
from .destinations import read_destinations


def of_parameter(name: str, old: str, new: str) -> list[str]:
    # A value that can't be read is shown as it is. Sources may also be a query.
    with suppress(Error, ValueError, TypeError, KeyError):
        if name == "Destinations":
            return of_destinations(old, new) or ["Destinations: the same, written differently"]
        if name == "Sources":
            return of_sources(old, new) or ["Sources: the same, written differently"]
    return [f"{name}: {old or '(empty)'} -> {new or '(empty)'}"]


def of_destinations(old: str, new: str) -> list[str]:
    before, after = (read_destinations(text) if text else {} for text in (old, new))
    if not after:
        return [f"Take the destinations from DestinationsFile, instead of {', '.join(before)}"]

    lines = [f"REMOVE the destination {name}, whose messages will then wait" for name in before if name not in after]
    for name, entry in after.items():
        known = before.get(name, {})
        options = of_options(known, entry, apart_from="target")
        if not known:
            lines.append(", ".join([f"Add the destination {name}: send to {entry['target']}", *options]))
        elif known != entry:
            move = [f"send to {entry['target']} instead of {known['target']}"] if entry["target"] != known["target"] else []
            lines.append(f"Change the destination {name}: {', '.join(move + options)}")
    return lines


def of_sources(old: str, new: str) -> list[str]:
    before, after = ({entry["name"]: entry for entry in json.loads(text)} for text in (old, new))
    lines = [f"REMOVE the source {name}, whose messages will then wait" for name in before if name not in after]
    for name, entry in after.items():
        if entry != before.get(name):
            options = ", ".join(of_options(before.get(name, {}), entry, apart_from="name"))
            lines.append(f"{'Change' if name in before else 'Add'} the source {name}{options and ': '}{options}")
    return lines


def of_options(old: Json, new: Json, apart_from: str) -> list[str]:
    words = [f"unset {option}" for option in old if option not in new]
    for option, value in new.items():
        if option != apart_from and value != old.get(option):
            earlier = f" instead of {json.dumps(old[option], ensure_ascii=False)}" if option in old else ""
            words.append(f"set {option} to {json.dumps(value, ensure_ascii=False)}{earlier}")
    return words
