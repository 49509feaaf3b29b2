"""Puts real files into the source archive. In the repository, the SQL and the licence are links that lead out of this folder."""

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class ResolveLinks(BuildHookInterface):  # type: ignore[type-arg]  # The number of type parameters differs between versions.
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root, included = Path(self.root), build_data["force_include"]
        if not (root / "src/outbox_client/schema/install.sql").is_file():
            raise FileNotFoundError("the package's SQL files are links into the repository; build it there, or copy it with `cp -RL`")
        if self.target_name != "sdist":
            return
        for path in [root / "LICENSE", *root.glob("src/outbox_client/schema/*.sql")]:
            included.pop(str(path), None)
            included[str(path.resolve())] = path.relative_to(root).as_posix()
