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
        anchor = re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")
        self.link = f"[{title}](#{anchor})"
        self.run_id, origin = find(r"^<!-- Run (.+) -->", text).split(": commit ", 1)
        self.commit, self.machine = origin.split(", on ", 1)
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
        raise ValueError(f"{self.link} has no row for {name}")


def sections(page: str) -> dict[str, Section]:
    found = re.findall(r"<!-- Written by make bench ONLY=(\S+)\. -->(.*?)<!-- End of what", page, re.DOTALL)
    return {part: Section(text) for part, text in found}


@dataclass
class Measure:
    """A row of the opening, and where its figures stand."""

    label: str
    section: Section
    column: str
    groups: str | None = None
    # Which of a cell's numbers it is, as in "18 / 40" or "55 (31)".
    position: int = 0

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


def comparison(unit: str, measures: list[Measure], more_is_better: bool = False) -> str:
    rows = [[unit, "Relay", *PEERS], ["---", *["---:"] * (len(PEERS) + 1)]]
    is_beaten = False
    for measure in measures:
        relay = measure.of("Relay")
        better = [peer for peer in PEERS if beats(measure.of(peer), relay, more_is_better)]
        is_beaten |= bool(better)
        rows.append([measure.label, relay, *(f"**{measure.of(peer)}**" if peer in better else measure.of(peer) for peer in PEERS)])
    table = "\n".join(f"|{'|'.join(row)}|" for row in rows)
    verdict = "Bold figures beat the relay." if is_beaten else "No peer's figure here beats the relay's."
    links = list(dict.fromkeys(measure.section.link for measure in measures))
    return f"{table}\n\n{verdict} For details, see {listed(links)}."


def listed(names: list[str], joint: str = "and") -> str:
    return f"{', '.join(names[:-1])} {joint} {names[-1]}" if len(names) > 1 else names[0]


def how_late(live: Section, load: Section, uneven: Section) -> list[str]:
    rate = find(r"Producers commit (\S+) messages a second", live.text)
    measures = [
        Measure("Median at 10 messages a second", load, "10 a second", "none", position=1),
        Measure("Median at 100 a second", load, "100 a second", "none", position=1),
        Measure(f"Median at {rate} a second", live, "latency before", "none"),
        Measure(f"99th percentile at {rate} a second", live, "latency before", "none", position=1),
        Measure("The same with 1,000 groups and an open snapshot", live, "latency during", "1,000", position=1),
        Measure("Median of quiet groups beside 20 busy ones", uneven, "quiet groups' latency", "20"),
    ]
    return ["### How late is a message?", comparison("milliseconds", measures)]


def how_many(catch_up: Section) -> list[str]:
    measures = [Measure(f"A backlog with {groups}", catch_up, groups) for groups in ("no groups", "1,000 groups")]
    return ["### How many messages can it send?", comparison("messages a second", measures, more_is_better=True)]


def database_cost(load: Section, enqueue: Section) -> list[str]:
    busy = Measure("500 a second", load, "500 a second", "none")
    measures = [
        Measure("Idle", load, "idle", "none"),
        Measure("10 messages a second", load, "10 a second", "none"),
        Measure("100 a second", load, "100 a second", "none"),
        busy,
        Measure("500 a second in 1,000 groups", load, "500 a second", "1,000"),
    ]
    poller = find(r"^\|(Textbook poller[^|]*)", load.text)
    return [
        "### What does it cost my database?",
        "This is the CPU time that Postgres spends on sending. 1,000 milliseconds a second are one core.",
        comparison("milliseconds a second", measures),
        f"At {busy.label} without groups, a hand-written poller takes {busy.of(poller)} ms,"
        f" and the relay through PgBouncer {busy.of('Relay through PgBouncer')} ms."
        f" [Enqueueing](#what-enqueue-costs-a-producer) a small message adds {enqueue.cell('Small', '`outbox.enqueue`')} microseconds"
        f" to a transaction, where a plain `INSERT` adds {enqueue.cell('Small', 'INSERT into a hand-written outbox')}.",
    ]


def origins(parts: dict[str, Section]) -> str:
    """Names the machines and commits. Each table's own are in the comment below it."""
    commits_by_machine: dict[str, set[str]] = {}
    for section in parts.values():
        commits_by_machine.setdefault(section.machine, set()).add(section.commit)
    where = listed([f"on {machine} at commit {listed(sorted(commits), 'or')}" for machine, commits in commits_by_machine.items()])
    if len({section.run_id for section in parts.values()}) == 1:
        runs = f"The figures come from one run of `make bench`, {where}."
    else:
        runs = f"The tables come from different runs of `make bench`, {where}. Compare only figures from the same section."
    separate = "[The hour](#an-hour-with-a-long-transaction) and [the packages](#the-packages-for-python-and-typescript)"
    return f"{runs} {separate} were measured separately."


def opening(page: str) -> str:
    parts = sections(page)
    blocks = [
        origins(parts),
        *how_late(parts["live"], parts["load"], parts["uneven"]),
        *how_many(parts["catch-up"]),
        *database_cost(parts["load"], parts["enqueue"]),
    ]
    return "\n\n".join(blocks)


def current_files() -> dict[Path, str]:
    """The text that each file should have."""
    page = PAGE.read_text()
    before, rest = page.split(BEGIN)
    _, after = rest.split(END)
    return {PAGE: f"{before}{BEGIN}\n{opening(page)}\n\n{END}{after}"}


if __name__ == "__main__":
    for path, content in current_files().items():
        path.write_text(content)
