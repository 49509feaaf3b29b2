"""Merges the rustdoc JSON of a workspace's crates into that of one crate, with a module for each crate that users depend on.

cargo-semver-checks follows a re-export only within a crate. After the merge, every re-export in the workspace is of that kind.

    merge_api.py FOLDER CRATE...    reads FOLDER/*.json, and prints the result
"""

import json
import sys
from pathlib import Path
from typing import Any

Json = dict[str, Any]

# The values of `crate_id` in the result.
WORKSPACE = 0
THIRD_PARTY = 1

# A number under one of these keys, alone or in a list, is an item's id.
ID_KEYS = {"id", "parent", "items", "fields", "tuple", "variants", "impls", "implementations"}


class Api:
    """The items of several crates under one set of ids."""

    def __init__(self, crates: list[Json]) -> None:
        self.index: dict[int, Json] = {}
        self.paths: dict[int, Json] = {}
        self.roots: dict[str, int] = {}
        self.last_id = 0
        self.definitions = {
            place(summary): self.new_id() for crate in crates for summary in crate["paths"].values() if summary["crate_id"] == WORKSPACE
        }
        for crate in crates:
            self.add(crate)
        for item in list(self.index.values()):
            if "use" in item["inner"] and item["visibility"] == "public":
                self.follow(item["inner"]["use"])

    def new_id(self) -> int:
        self.last_id += 1
        return self.last_id

    def add(self, crate: Json) -> None:
        ids: dict[int, int] = {}
        for old, summary in crate["paths"].items():
            defined = self.definitions.get(place(summary))
            ids[int(old)] = defined or self.new_id()
            self.paths[ids[int(old)]] = summary | {"crate_id": WORKSPACE if defined else THIRD_PARTY}
        for item in crate["index"].values():
            item = self.renumber(item | {"links": {}}, ids)
            if item["crate_id"] == WORKSPACE:
                self.index[item["id"]] = item
            else:  # Rustdoc adds copies of other crates' traits. The defining crate's item wins.
                self.index.setdefault(item["id"], item | {"crate_id": THIRD_PARTY})
        root = ids[crate["root"]]
        self.roots[self.index[root]["name"]] = root
        self.index[root]["inner"]["module"]["is_crate"] = False

    def renumber(self, value: Any, ids: dict[int, int], key: str = "") -> Any:
        if isinstance(value, dict):
            return {name: self.renumber(inner, ids, name) for name, inner in value.items()}
        if isinstance(value, list):
            return [self.renumber(inner, ids, key) for inner in value]
        if isinstance(value, int) and key in ID_KEYS:
            return ids.setdefault(value, self.new_id())
        return value

    def follow(self, use: Json) -> None:
        """Points a re-export at an item that the lints can compare."""
        if use["id"] is None:  # A primitive type.
            return
        target = self.index.get(use["id"])
        if target is None:
            path = self.paths[use["id"]]["path"]
            if path[0] in self.roots or use["is_glob"]:
                raise LookupError(f"cannot follow the re-export of {'::'.join(path)}")
            # A third party's item. An empty module of its name stands in, so that its removal is noticed.
            use["id"] = self.add_module(use["name"], [])
        elif not use["is_glob"] and target["name"] != use["name"]:
            # Some lints pair items by their names, and would pass over a renamed one.
            copy = self.new_id()
            self.index[copy] = target | {"id": copy, "name": use["name"]}
            self.paths[copy] = self.paths[use["id"]]
            use["id"] = copy

    def add_module(self, name: str, items: list[int], is_crate: bool = False) -> int:
        module = self.new_id()
        self.paths[module] = {"crate_id": WORKSPACE, "path": [name], "kind": "module"}
        self.index[module] = {
            "id": module,
            "crate_id": WORKSPACE,
            "name": name,
            "visibility": "public",
            "links": {},
            "attrs": [],
            "inner": {"module": {"is_crate": is_crate, "items": items, "is_stripped": False}},
        }
        return module


def place(summary: Json) -> tuple[str, ...]:
    """Identifies an item across crates. A function and a module may have the same path."""
    return (summary["kind"], *summary["path"])


def merge(crates: list[Json], promised: list[str]) -> Json:
    api = Api(crates)
    root = api.add_module("workspace", [api.roots[name] for name in promised], is_crate=True)
    third_party = {"name": "third_party", "path": ""}
    return crates[0] | {"root": root, "index": api.index, "paths": api.paths, "external_crates": {THIRD_PARTY: third_party}}


def main() -> None:
    folder, *promised = sys.argv[1:]
    crates = [json.loads(file.read_bytes()) for file in sorted(Path(folder).glob("*.json"))]
    print(json.dumps(merge(crates, promised)))


if __name__ == "__main__":
    main()
