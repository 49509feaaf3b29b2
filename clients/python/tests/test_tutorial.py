"""Follows the tutorial in one shell, in each of its languages.

A block of `sh` is run, and a block of `text` is the last line that it must print. Any other block is a file, named in its first line.
"""

import json
import re
import shlex

import pytest

from .local_servers import Clone
from .servers import CHECKOUT
from .test_guides import blocks, page

NODE_TESTS = CHECKOUT / "clients/typescript/test"
DECLINED_ORDER = "place Bob 500\n"


def stand_ins() -> str:
    """`Project` needs no pip. npm installs the versions that the TypeScript package is tested with."""
    versions = json.loads((NODE_TESTS / "package.json").read_text("utf-8"))["devDependencies"]
    return f"""
        python3() {{ command python3 "$@" --without-pip; }}
        declare -A versions=({" ".join(f"['{name}']=@{version}" for name, version in versions.items())})
        npm() {{
            local word words=()
            for word; do words+=("$word${{versions[$word]:-}}"); done
            cp {shlex.quote(str(NODE_TESTS / "package-lock.json"))} .
            command npm "${{words[@]}}" --prefer-offline --no-audit --no-fund
        }}
    """


def tutorial_in(language: str) -> str:
    """The example's README has step 3 for the other languages."""
    text = page("start/tutorial.md")
    if language == "Python":
        return text
    others = (CHECKOUT / "examples/quickstart/README.md").read_text("utf-8")
    step = others.split(f"\n## {language}\n")[1].partition("\n## ")[0]
    return text[: text.index("\n## 3. ")] + step + text[text.index("\n## 4. ") :]


def as_shell(language: str, code: str) -> str:
    if code == DECLINED_ORDER:
        return f'if {{ {code}}} 2>"$output"; then echo "the order was accepted"; exit 1; fi; grep -Ei "error: +card declined" "$output"'
    if language == "sh":
        return f'{{ {code}}} >"$output"'
    if language == "text":
        return f'tail -n 1 "$output" | diff - <(printf %s {shlex.quote(code)}); echo "as the tutorial says"'
    named = re.match(r"(?:#|//|--) (\S+)\n", code)
    assert named, f"this block names no file:\n{code}"
    return f"printf %s {shlex.quote(code)} >{named[1]}"


@pytest.mark.parametrize("language", ["Python", "TypeScript", "SQL"])
def test_the_tutorial_bills_an_order_once_and_a_rollback_never(clone: Clone, language: str) -> None:
    text = tutorial_in(language).replace("enter.sh quickstart", f"enter.sh {clone.name}")
    clone.project.environment |= {
        "output": str(clone.project.folder / "output"),
        "UV_BUILD_CONSTRAINT": str(CHECKOUT / "clients/python/build-requirements.txt"),
    }
    printed = clone.project.run("\n".join([stand_ins(), *(as_shell(*block) for block in blocks(text))]))
    assert "card declined" in printed
    assert printed.count("as the tutorial says") == 5
