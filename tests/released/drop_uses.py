"""Removes the uses of some items from Rust files, so that the rest compiles without those items. It relies on rustfmt's layout.

    drop_uses.py FOLDER NAME...    rewrites FOLDER/**/*.rs. A NAME is a type, or a call such as .glance or request.run.
"""

import re
import sys
from pathlib import Path

FUNCTION = re.compile(r"^(?P<head>(?P<indent> *)(?:pub\S* )?(?:async )?fn [^{;]*\{\n)(?P<body>.*?)^(?P=indent)\}$", re.M | re.S)
IMPORT = re.compile(r"^use outbox\w*::\{[^;]*;", re.M)


def drop_uses(code: str, names: list[str]) -> str:
    """Empties each function that uses one of the names, and takes the types out of the imports."""
    # outbox.NAME is a function in SQL.
    use = re.compile("|".join(rf"(?<!outbox){re.escape(name)}\(" if "." in name else rf"\b{name}\b,?" for name in names))
    code = FUNCTION.sub(lambda it: it["head"] + "unimplemented!() }" if use.search(it["body"]) else it[0], code)
    code = re.sub(rf"^use outbox\w*::(?:{use.pattern});\n", "", code, flags=re.M)
    return IMPORT.sub(lambda it: use.sub("", it[0]), code)


def main() -> None:
    folder, *names = sys.argv[1:]
    for file in Path(folder).rglob("*.rs"):
        file.write_text(drop_uses(file.read_text("utf-8"), names), "utf-8")


if __name__ == "__main__":
    main()
