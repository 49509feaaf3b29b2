"""Reads the examples of a page, and compares their output.

A page takes part if it has a comment `<!-- Given: NAME -->`, which runs that function of given.sh. Its blocks of `sh` and `sql` run in
order, except one that follows a comment `<!-- Not run: REASON -->`. A block of `text` or `json` right after one is its whole output.
"""

import re
from dataclasses import dataclass

STEP = re.compile(
    r"^<!-- Given: (?P<given>\w+) -->$"
    r"|^(?P<not_run><!-- Not run: [^\n]+ -->\n\n)?```(?P<language>\w*)\n(?P<code>.*?)^```$"
    r"(?:\n\n```(?:text|json)\n(?P<output>.*?)^```$)?",
    re.MULTILINE | re.DOTALL,
)

# What differs from run to run.
VARYING = [
    r"\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b",
    r"\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|\+00(:00)?)?",
    r"\b(\d+(\.\d+)? ?(ms|s|m|min|h|d|days?)\b ?)+",
    r'"duration_ms": \d+',
    r"(?<=the pause by ).*?(?= since )",  # The operator's user and host.
    # In `outbox status`: the relay's host and process, the server's other sessions, and Postgres's estimates.
    r"\(\S+/\d+\)",
    r"(?<=writable; ).*(\n {10}.*)*",
    r"(?m)^table {5}.*(\n {10}.*)*",
]


@dataclass
class Step:
    language: str
    code: str
    output: str | None = None
    output_span: tuple[int, int] = (0, 0)


def is_followed(text: str) -> bool:
    return any(found["given"] for found in STEP.finditer(text))


def steps(text: str) -> list[Step]:
    result = []
    for found in STEP.finditer(text):
        if found["given"]:
            result.append(Step("sh", f"{found['given']}\n"))
        elif found["language"] in ("sh", "sql") and not found["not_run"]:
            result.append(Step(found["language"], found["code"], found["output"], found.span("output")))
    return result


def is_same(shown: str, printed: str) -> bool:
    return comparable(shown) == comparable(printed)


def comparable(output: str) -> list[str]:
    """Only the words count, because the width of a table's column depends on its values."""
    for pattern in VARYING:
        output = re.sub(pattern, " ~ ", output)
    return re.sub(r"[-─]{2,}", "--", output).split()
