"""That pages are rendered by GitHub's rules, and that the check finds what is broken."""

import tempfile
import unittest
from pathlib import Path

from check import link_problems
from render import render


def problems(**pages: str) -> list[str]:
    with tempfile.TemporaryDirectory() as folder:
        for name, html in pages.items():
            Path(folder, f"{name}.html").write_text(html, "utf-8")
        return list(link_problems(Path(folder)))


class Rendering(unittest.TestCase):
    def test_a_list_needs_no_blank_line_and_nests_with_two_spaces(self) -> None:
        self.assertEqual(render("Steps:\n- one\n  - two\n", str).count("<ul>"), 2)

    def test_a_pipe_in_a_tables_code_loses_its_backslash(self) -> None:
        self.assertIn("<code>a|b</code>", render("|x|\n|---|\n|`a\\|b`|\n", str))

    def test_anchors_keep_their_hyphens_and_repeated_ones_are_numbered(self) -> None:
        self.assertRegex(render("## Use `--via`?\n## Use `--via`?\n", str), r"(?s)\{#use---via\}.*\{#use---via-1\}")

    def test_a_link_without_an_address_keeps_its_text(self) -> None:
        self.assertEqual(render("See [the loop](run.rs).", lambda _: None).strip(), "<p>See the loop.</p>")


class Links(unittest.TestCase):
    def test_a_missing_page_or_anchor_is_reported(self) -> None:
        found = problems(a='<a href="b.html#here"><a href="b.html#gone"><a href="c.html"><a href="#here">', b='<p id="here">')
        self.assertEqual(found, [f"a.html: broken link {link}" for link in ("#here", "b.html#gone", "c.html")])

    def test_another_host_may_be_linked_but_not_fetched(self) -> None:
        found = problems(a='<a href="https://example.com/"><img src="//example.com/a.png">')
        self.assertEqual(found, ["a.html: fetches //example.com/a.png from another host"])
