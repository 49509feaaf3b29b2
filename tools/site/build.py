"""Builds the site from docs/, and from the other files of the repository that a reader needs.

Those files become pages under repository/, so the site needs no address of a hosted repository. A link to any other source file
becomes plain text.
"""

import os
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path
from urllib.parse import unquote, urlsplit

from manual import CONFIG, HERE, PICTURES, ROOT, WORK, pages, staged_path
from render import code_block, render

STAGE = WORK / "pages"
NOT_SEARCHED = "---\nsearch:\n  exclude: true\n---\n\n"
# Other pages are for contributors, or mention every feature, and would crowd the search.
SEARCHED = ["docs", "SECURITY.md", "examples", "sql/switch", "infra/deploy-script.md", "infra/cdk", "infra/compose", "infra/terraform"]
FOR_USERS_TO_COPY = ["examples", "sql/switch"]


class Stage:
    """Writes the generator's input, and follows the links as it goes."""

    def __init__(self) -> None:
        self.reached = pages()
        self.known = repository_paths()
        self.problems: list[str] = []

    def write(self) -> None:
        for file in self.reached:  # The list grows meanwhile.
            staged = STAGE / staged_path(file)
            staged.parent.mkdir(parents=True, exist_ok=True)
            if file.suffix in PICTURES:
                shutil.copy(file, staged)
            else:
                staged.write_text(self.page(file), "utf-8")

    def page(self, file: Path) -> str:
        relink = partial(self.relink, file)
        title = f"# {file.relative_to(ROOT)}\n\n"
        if file.is_dir():
            listing = "".join(f"- [`{it.name}`]({file.name}/{it.name})\n" for it in sorted(self.known) if it.parent == file)
            return NOT_SEARCHED + render(title + listing, relink)
        text = file.read_text("utf-8-sig")
        if file.suffix == ".md":
            return ("" if is_for_users(file) else NOT_SEARCHED) + render(text, relink)
        return NOT_SEARCHED + title + code_block(text, file.suffix.removeprefix("."))

    def relink(self, file: Path, link: str) -> str | None:
        url = urlsplit(link)
        if url.scheme or url.netloc or not url.path:
            return link
        target = (file.parent / unquote(url.path)).resolve()
        if target not in self.known:
            self.problems.append(f"{file.relative_to(ROOT)}: {link} is not in the repository")
            return link
        if not is_needed(target, file):
            return None
        if target not in self.reached:
            self.reached.append(target)
        return url._replace(path=os.path.relpath(staged_path(target), staged_path(file).parent)).geturl()


def is_for_users(page: Path) -> bool:
    return any(page.is_relative_to(ROOT / path) for path in SEARCHED)


def is_needed(target: Path, linked_from: Path) -> bool:
    """Readers need every page and picture, but source code only if the manual names it or they are meant to copy it."""
    is_to_copy = any(target.is_relative_to(ROOT / path) for path in FOR_USERS_TO_COPY)
    return target.suffix in {".md", *PICTURES} or is_for_users(linked_from) or is_to_copy


def repository_paths() -> set[Path]:
    """All files that git doesn't ignore, and their folders."""
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=ROOT, text=True)
    files = [Path(name) for name in listed.split("\0") if (ROOT / name).is_file()]
    return {ROOT / path for file in files for path in (file, *file.parents)}


def main() -> None:
    shutil.rmtree(WORK, ignore_errors=True)
    stage = Stage()
    stage.write()
    if stage.problems:
        sys.exit("\n".join(stage.problems))
    shutil.copy(HERE / "style.css", STAGE)
    shutil.copy(ROOT / "shared/outbox-cli/ui/icon.svg", STAGE)
    shutil.copy(CONFIG, WORK)
    sys.exit(subprocess.call([sys.executable, "-m", "zensical", "build", "--strict"], cwd=WORK))


if __name__ == "__main__":
    main()
