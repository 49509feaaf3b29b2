#!/usr/bin/env python3
"""Writes the commit and the machine of the measured tables at the top of each page that has some.

`make bench` runs it. test_origin.py fails if that text is stale, or if a measured section was edited by hand.
"""

import re
import zlib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PAGES = [ROOT / "docs/reference/performance.md", ROOT / "benches/README.md", ROOT / "benches/peers/README.md"]
BEGIN, END = "<!-- The origin, written by benches/origin.py. -->\n", "<!-- End of the origin. -->\n"


def find(pattern: str, text: str) -> str:
    match = re.search(pattern, text, re.MULTILINE)
    if not match:
        raise ValueError(f"no {pattern!r} in {text[:80]!r}")
    return match[1]


class Section:
    """What one part of the benchmark wrote."""

    def __init__(self, text: str) -> None:
        self.title = find(r"^## (.+)", text)
        self.anchor = re.sub(r"[^\w -]", "", self.title.lower()).replace(" ", "-")
        self.commit, machine = find(r"^<!-- Commit (.+) -->", text).split(", on ", 1)
        # Each part measures the flush again, and a different time doesn't make it another machine.
        self.machine, _, self.flush_ms = machine.removesuffix(" ms").partition("; flush ")


def sections(page: str) -> list[Section]:
    """A new part's block is empty until its first run."""
    found = re.findall(r"<!-- Written by make bench ONLY=(\S+)\. -->(.*?)<!-- End of what make bench", page, re.DOTALL)
    return [Section(unedited(part, block.strip())) for part, block in found if block.strip()]


def unedited(part: str, block: str) -> str:
    """The block's text, if it still has the checksum that src/report.rs gave it."""
    text, _, checksum = block.rpartition("<!-- Checksum ")
    if checksum != f"{zlib.crc32(text.encode()):08x} -->":
        raise ValueError(f"a measured section was edited by hand: write outside the generated block, or run make bench ONLY={part}")
    return text


def origins(measured: list[Section]) -> str:
    """Names the commit and the machine. If there are several, it says which tables come from each."""
    links: dict[str, list[str]] = {}
    for section in measured:
        changes = " with uncommitted changes" if section.commit.endswith("+") else ""
        origin = f"commit `{section.commit.removesuffix('+')}`{changes}, on {section.machine}"
        links.setdefault(origin, []).append(f"[{section.title}](#{section.anchor})")

    if len(links) <= 1:
        return "".join(f"**All tables were measured at {origin}.**" for origin in links)
    warning = "**The tables come from different commits or machines.** Compare only figures from the same table."
    return "\n".join([warning, "", *(f"- At {origin}: {', '.join(titles)}" for origin, titles in links.items())])


def flush_time(measured: list[Section]) -> str:
    times = sorted({section.flush_ms for section in measured if section.flush_ms}, key=float)
    if not times:
        return ""
    span = times[0] if len(times) == 1 else f"{times[0]} to {times[-1]}"
    return f"The disk took {span} ms to flush a write, and every commit waits for that."


def rewritten(page: str) -> str:
    measured = sections(page)
    before, rest = page.split(BEGIN)
    _, after = rest.split(END)
    paragraphs = "".join(f"{text}\n\n" for text in (origins(measured), flush_time(measured)) if text)
    return f"{before}{BEGIN}\n{paragraphs}{END}{after}"


if __name__ == "__main__":
    for path in PAGES:
        path.write_text(rewritten(path.read_text()))
