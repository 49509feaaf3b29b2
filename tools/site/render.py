"""Renders a page by GitHub's rules.

The generator's own Markdown differs in lists, tables and anchors. So it gets finished HTML, except for the headings, from which it
makes the table of contents.
"""

import re
from collections import Counter
from collections.abc import Callable

from bs4 import BeautifulSoup, Comment, Tag
from markdown_it import MarkdownIt
from mdit_py_plugins.tasklists import tasklists_plugin
from pygments import highlight
from pygments.formatters.html import HtmlFormatter
from pygments.lexers import get_lexer_by_name
from pygments.lexers.special import TextLexer
from pygments.util import ClassNotFound

GITHUB = MarkdownIt("commonmark").enable(["table", "strikethrough"]).use(tasklists_plugin)
HEADING = re.compile("^h[1-6]$")


def render(markdown: str, relink: Callable[[str], str | None]) -> str:
    """`relink` gives the new address for each link and picture, or None to keep only a link's text."""
    page = BeautifulSoup(GITHUB.render(markdown), "html.parser")
    for attribute in ("href", "src", "srcset"):
        for tag in page.select(f"[{attribute}]"):
            if (address := relink(str(tag[attribute]))) is None:
                tag.unwrap()
            else:
                tag[attribute] = address
    for code in page.select("pre > code"):
        colour(code)
    for table in page.select("table"):
        label_cells(table)
    name_headings(page)
    blocks = (block for block in page.children if not isinstance(block, Comment))
    return "\n".join(heading(block) if isinstance(block, Tag) and HEADING.match(block.name) else str(block) for block in blocks)


def colour(code: Tag) -> None:
    language = "".join(code.get_attribute_list("class")).removeprefix("language-")
    assert code.parent
    code.parent.replace_with(BeautifulSoup(code_block(code.get_text(), language), "html.parser"))


def code_block(text: str, language: str) -> str:
    try:
        lexer = get_lexer_by_name("postgresql" if language == "sql" else language)
    except ClassNotFound:
        lexer = TextLexer()
    return highlight(text, lexer, HtmlFormatter(wrapcode=True))


def label_cells(table: Tag) -> None:
    """On a phone, style.css shows a row's cells below each other, with these labels."""
    labels = [cell.get_text() for cell in table.select("th")]
    for row in table.select("tbody > tr"):
        for cell, label in zip(row.select("td"), labels, strict=False):
            cell["data-label"] = label


def name_headings(page: BeautifulSoup) -> None:
    seen: Counter[str] = Counter()
    for tag in page.find_all(HEADING):
        anchor = re.sub(r"[^\w\- ]", "", tag.get_text().lower()).replace(" ", "-")
        tag["id"] = f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor
        seen[anchor] += 1


def heading(tag: Tag) -> str:
    return f"{'#' * int(tag.name[1])} {tag.decode_contents()} {{#{tag['id']}}}"
