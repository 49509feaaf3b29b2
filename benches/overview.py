#!/usr/bin/env python3
"""Writes the comparison with peers in docs/concepts/performance.md, from that page's measured tables.

`make bench` runs it, and test_overview.py fails if it is stale.
"""

import re
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PAGE = ROOT / "docs/concepts/performance.md"
BEGIN, END = "<!-- Written by benches/overview.py. -->\n", "<!-- End of the overview. -->\n"

PEERS = ["pg-boss", "graphile-worker", "outbox-core", "PgQ"]
WITHOUT_GROUPS = ["outbox-core"]
NO_FIGURE = ["not measured", "has no groups", "fell behind"]


def find(pattern: str, text: str) -> str:
    match = re.search(pattern, text, re.MULTILINE)
    if not match:
        raise ValueError(f"{PAGE.name} has no {pattern!r} in {text[:80]!r}")
    return match[1]


class Section:
    """What one part of the benchmark wrote."""

    def __init__(self, text: str) -> None:
        self.text = text
        title = find(r"^## (.+)", text)
        self.anchor = re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")
        self.run_id, origin = find(r"^<!-- Run (.+) -->", text).split(": commit ", 1)
        _, self.machine = origin.split(", on ", 1)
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
    found = re.findall(r"<!-- Written by make bench ONLY=(\S+)\. -->(.*?)<!-- End of what", page, re.DOTALL)
    return {part: Section(text) for part, text in found}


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

    def of(self, system: str) -> str:
        cell = self.section.cell(system, self.column, self.groups)
        if "unsent" in cell:
            return "fell behind"  # Its latency only says how long the benchmark waited.
        return cell if cell in NO_FIGURE else re.findall(r"[\d,.]+", cell)[self.position]


def beats(peer: str, relay: str, more_is_better: bool) -> bool:
    if peer in NO_FIGURE:
        return False
    theirs, ours = (float(figure.replace(",", "")) for figure in (peer, relay))
    return theirs > ours if more_is_better else theirs < ours


def verdict(measure: Measure) -> str:
    """Names the peers that win, and links to the figures instead of repeating them."""
    relay = measure.of("Relay")
    better = [peer for peer in PEERS if beats(measure.of(peer), relay, measure.more_is_better)]
    missing = [peer for peer in PEERS if measure.of(peer) == "not measured"]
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
        Measure("Median latency of quiet groups beside 20 busy ones", parts["uneven"], "quiet groups' latency", "20"),
        Measure("Throughput without groups", catch_up, "no groups", more_is_better=True),
        Measure("Throughput with 1,000 groups", catch_up, "1,000 groups", more_is_better=True),
        Measure("Database CPU when idle", load, "idle", "none"),
        *(Measure(f"Database CPU at {n} a second", load, f"{n} a second", "none") for n in (10, 100, 500)),
        Measure("The same with 1,000 groups", load, "500 a second", "1,000"),
    ]


def origins(parts: dict[str, Section]) -> str:
    """Names the machines. Each table's commit is in the comment below it."""
    machines = listed(sorted({section.machine for section in parts.values()}))
    if len({section.run_id for section in parts.values()}) == 1:
        return f"Unless a section says otherwise, its figures come from one run of `make bench`, on {machines}."
    return f"The tables come from different runs of `make bench`, on {machines}. Compare only figures from the same section."


def opening(page: str) -> str:
    parts = sections(page)
    return "\n".join(["|Measure|Peers that beat the relay|", "|---|---|", *map(verdict, measures(parts)), "", origins(parts)])


def current_files() -> dict[Path, str]:
    """The text that each file should have."""
    page = PAGE.read_text()
    before, rest = page.split(BEGIN)
    _, after = rest.split(END)
    return {PAGE: f"{before}{BEGIN}\n{opening(page)}\n\n{END}{after}"}


if __name__ == "__main__":
    for path, content in current_files().items():
        path.write_text(content)
