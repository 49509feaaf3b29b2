#!/usr/bin/env python3
"""Writes the origin of the figures and the comparison with peers in docs/reference/performance.md, from that page's measured tables.

`make bench` runs it. test_overview.py fails if it is stale, or if a measured section was edited by hand.
"""

import re
import zlib
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PAGE = ROOT / "docs/reference/performance.md"

PEERS = ["pg-boss", "graphile-worker", "outbox-core", "PgQ"]
WITHOUT_GROUPS = ["outbox-core"]


def find(pattern: str, text: str) -> str:
    match = re.search(pattern, text, re.MULTILINE)
    if not match:
        raise ValueError(f"{PAGE.name} has no {pattern!r} in {text[:80]!r}")
    return match[1]


class Section:
    """What one part of the benchmark wrote."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.title = find(r"^## (.+)", text)
        self.anchor = re.sub(r"[^\w -]", "", self.title.lower()).replace(" ", "-")
        self.commit, self.machine = find(r"^<!-- Commit (.+) -->", text).split(", on ", 1)
        self.head, _, *self.rows = [line.split("|")[1:-1] for line in text.splitlines() if line.startswith("|")]

    def cell(self, name: str, column: str, groups: str | None = None) -> str:
        """In the table, a version may follow the name. A row may be missing only for a known reason."""
        for row in self.rows:
            if re.fullmatch(rf"{re.escape(name)}( \d\S*)?", row[0]) and groups in (None, row[1]):
                # A peer that fell behind is not run at higher rates.
                return row[self.head.index(column)] or ("fell behind" if "fell behind" in row else "")
        if name in WITHOUT_GROUPS and groups not in (None, "none"):
            return "has no groups"
        if f"{name} was not measured" in self.text:
            return "not measured"
        raise ValueError(f"#{self.anchor} has no row for {name}")


def sections(page: str) -> dict[str, Section]:
    """A new part has only its heading until its first run."""
    found = re.findall(r"<!-- Written by make bench ONLY=(\S+)\. -->(.*?)<!-- End of what make bench", page, re.DOTALL)
    return {part: Section(unedited(part, block.strip())) for part, block in found if not re.fullmatch(r"## .+", block.strip())}


def unedited(part: str, block: str) -> str:
    """The block's text, if it still has the checksum that src/report.rs gave it."""
    text, _, checksum = block.rpartition("<!-- Checksum ")
    if checksum != f"{zlib.crc32(text.encode()):08x} -->":
        raise ValueError(f"{PAGE.name} was edited by hand: write outside the generated block, or run make bench ONLY={part}")
    return text


@dataclass
class Measure:
    """A row of the comparison, and where its figures stand."""

    label: str
    section: Section
    column: str
    groups: str | None = None
    # Which of a cell's numbers it is, as in "18 / 40" or "55 (31)".
    position: int = 0
    more_is_better: bool = False

    def cell(self, system: str) -> str:
        return self.section.cell(system, self.column, self.groups)

    def of(self, system: str) -> float | None:
        """None if the cell has words in place of a figure, as for a system that didn't finish."""
        cell = self.cell(system)
        return None if cell[0].isalpha() else float(re.findall(r"[\d,.]+", cell)[self.position].replace(",", ""))


def beats(peer: float | None, relay: float | None, more_is_better: bool) -> bool:
    if peer is None or relay is None:
        return peer is not None
    return peer > relay if more_is_better else peer < relay


def verdict(measure: Measure) -> str:
    """Names the peers that win, and links to the figures instead of repeating them."""
    relay = measure.of("Relay")
    better = [peer for peer in PEERS if beats(measure.of(peer), relay, measure.more_is_better)]
    missing = [peer for peer in PEERS if measure.cell(peer) == "not measured"]
    note = f" ({listed(missing)} not measured)" if missing else ""
    return f"|[{measure.label}](#{measure.section.anchor})|{', '.join(better) or 'none'}{note}|"


def listed(names: list[str]) -> str:
    return f"{', '.join(names[:-1])} and {names[-1]}" if len(names) > 1 else names[0]


def measures(parts: dict[str, Section]) -> list[Measure]:
    live, load, catch_up = parts["live"], parts["load"], parts["catch-up"]
    rate = find(r"Producers commit (\S+) messages a second", live.text)
    return [
        Measure("Median latency at 10 messages a second", load, "10 a second", "none", position=1),
        Measure("Median latency at 100 a second", load, "100 a second", "none", position=1),
        Measure(f"Median latency at {rate} a second", live, "latency before", "none"),
        Measure(f"99th percentile at {rate} a second", live, "latency before", "none", position=1),
        Measure("The same with 1,000 groups and an open snapshot", live, "latency during", "1,000", position=1),
        Measure("Throughput without groups", catch_up, "no groups", more_is_better=True),
        Measure("Throughput with 1,000 groups", catch_up, "1,000 groups", more_is_better=True),
        Measure("Database CPU when idle", load, "idle", "none"),
        *(Measure(f"Database CPU at {n} a second", load, f"{n} a second", "none") for n in (10, 100, 500)),
        Measure("The same with 1,000 groups", load, "500 a second", "1,000"),
    ]


def origins(measured: list[Section]) -> str:
    """Names the commit and the machine. If there are several, it says which tables come from each."""
    links: dict[str, list[str]] = {}
    for section in measured:
        changes = " with uncommitted changes" if section.commit.endswith("+") else ""
        origin = f"commit `{section.commit.removesuffix('+')}`{changes}, on {section.machine}"
        links.setdefault(origin, []).append(f"[{section.title}](#{section.anchor})")

    if len(links) == 1:
        return f"**All tables were measured at {next(iter(links))}.**"
    warning = "**The tables come from different commits or machines.** Compare only figures from the same table."
    return "\n".join([warning, "", *(f"- At {origin}: {', '.join(titles)}" for origin, titles in links.items())])


def comparison(parts: dict[str, Section]) -> str:
    return "\n".join(["|Measure|Peers that beat the relay|", "|---|---|", *map(verdict, measures(parts))])


def rewritten(page: str) -> str:
    parts = sections(page)
    for name, text in (("origin", origins(list(parts.values()))), ("comparison", comparison(parts))):
        begin, end = f"<!-- The {name}, written by benches/overview.py. -->\n", f"<!-- End of the {name}. -->\n"
        before, rest = page.split(begin)
        _, after = rest.split(end)
        page = f"{before}{begin}\n{text}\n\n{end}{after}"
    return page


if __name__ == "__main__":
    PAGE.write_text(rewritten(PAGE.read_text()))
