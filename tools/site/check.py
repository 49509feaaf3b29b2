"""Checks the built site: its links and anchors, its navigation, the addresses that programs print, and the picture of states."""

import re
import sys
from collections.abc import Iterator
from functools import cache
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

import yaml
from manual import CONFIG, DOCS, HTML, ROOT, pages, staged_path
from printed import printed_addresses


class Page(HTMLParser):
    """What a built page offers and refers to."""

    def __init__(self, file: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: set[str] = set()
        self.fetched: set[str] = set()
        self.feed(file.read_text("utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = {name: value for name, value in attrs if value}
        if "id" in values:
            self.anchors.add(values["id"])
        addresses = self.links if tag == "a" else self.fetched
        addresses.update(values[name] for name in ("href", "src", "srcset") if name in values)


read = cache(Page)


def is_remote(link: str) -> bool:
    url = urlsplit(link)
    return bool(url.scheme or url.netloc)


@cache
def leads_somewhere(site: Path, folder: Path, link: str) -> bool:
    path, _, anchor = unquote(link).partition("#")
    target = (site / path[1:] if path.startswith("/") else folder / path).resolve()
    if target.is_dir():
        target /= "index.html"
    if not target.is_relative_to(site.resolve()) or not target.is_file():
        return False
    return not anchor or anchor in read(target).anchors


def link_problems(site: Path) -> Iterator[str]:
    for file in sorted(site.rglob("*.html")):
        page = read(file.resolve())
        for link in sorted(page.links | page.fetched):
            if is_remote(link):
                if link in page.fetched:
                    yield f"{file.relative_to(site)}: fetches {link} from another host"
            elif not leads_somewhere(site, file.parent, file.name + link if link.startswith("#") else link):
                yield f"{file.relative_to(site)}: broken link {link}"


def entries(navigation: object) -> Iterator[object]:
    if isinstance(navigation, dict):
        navigation = list(navigation.values())
    if isinstance(navigation, list):
        for entry in navigation:
            yield from entries(entry)
    else:
        yield navigation


def navigation_problems() -> Iterator[str]:
    """In the repository, the front page is the only navigation."""
    listed = set(entries(yaml.safe_load(CONFIG.read_text("utf-8"))["nav"]))
    front, *others = pages()
    for path in map(staged_path, others):
        if str(path) not in listed:
            yield f"docs/{path} is missing from the navigation in {CONFIG.relative_to(ROOT)}"
        if f"]({path})" not in front.read_text("utf-8"):
            yield f"docs/{path} is missing from {front.relative_to(ROOT)}"


def printed_address_problems() -> Iterator[str]:
    for address in sorted(printed_addresses()):
        if not leads_somewhere(HTML, HTML, address.replace("README", "index").replace(".md", ".html")):
            yield f"the code prints docs/{address}, which leads nowhere"


def state_problems() -> Iterator[str]:
    """The page of commands is generated, so it has the values that --status takes."""
    commands = (DOCS / "reference/commands.md").read_text("utf-8")
    states = set(re.findall(r"`([a-z_]+)`", "".join(re.findall(r"^\|`--status .*", commands, re.MULTILINE))))
    for name, pattern in (("guides/states.md", r"^\| `(\w+)` \|"), ("pictures/states.svg", r'class="state"[^>]*>(\w+)<')):
        shown = set(re.findall(pattern, (DOCS / name).read_text("utf-8"), re.MULTILINE))
        if shown != states:
            yield f"{name} shows {sorted(shown)}, but --status takes {sorted(states)}"


if __name__ == "__main__":
    problems = [*link_problems(HTML), *navigation_problems(), *printed_address_problems(), *state_problems()]
    if problems:
        sys.exit("\n".join(problems))
    print(f"Checked the {len(pages())} pages of the manual.")
