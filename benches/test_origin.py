"""The pages say where their measured tables come from, and nobody has edited those."""

import unittest

from origin import PAGES, Section, flush_time, origins, rewritten, sections

TABLE = """## Load
|system|rate|
|---|---:|
|Relay|5|
<!-- Commit abc, on a laptop; flush 0.9 ms -->
"""


class Origin(unittest.TestCase):
    def test_the_written_origins_are_current(self) -> None:
        for page in PAGES:
            self.assertEqual(page.read_text(), rewritten(page.read_text()), f"{page.name} is stale: run benches/origin.py")

    def test_no_measured_section_is_empty_or_has_a_damaged_marker(self) -> None:
        for page in PAGES:
            text = page.read_text()
            self.assertEqual(len(sections(text)), text.count("Written by make bench"), f"{page} lacks a table or a marker")

    def test_a_hand_edit_anywhere_in_a_measured_section_is_refused(self) -> None:
        for place in ("## Load on the database", "|Relay ", "<!-- Commit", "<!-- Checksum", "<!-- End of what make bench"):
            with self.subTest(place), self.assertRaisesRegex(ValueError, "edited by hand"):
                rewritten(PAGES[0].read_text().replace(place, f"It is faster now.\n{place}", 1))

    def test_one_commit_and_machine_are_named_once(self) -> None:
        measured = [Section(TABLE), Section(TABLE.replace("0.9 ms", "1.1 ms"))]
        self.assertEqual(origins(measured), "**All tables were measured at commit `abc`, on a laptop.**")

    def test_tables_of_different_origins_do_not_pass_for_one(self) -> None:
        for old, new, shown in (("abc", "def", "`def`"), ("laptop", "server", "a server"), ("abc", "abc+", "uncommitted")):
            text = origins([Section(TABLE), Section(TABLE.replace(old, new))])
            self.assertNotIn("All tables", text)
            self.assertIn("`abc`, on a laptop: [Load](#load)", text)
            self.assertIn(shown, text)

    def test_flush_times_that_differ_are_given_as_a_range(self) -> None:
        self.assertIn("took 0.9 ms", flush_time([Section(TABLE), Section(TABLE)]))
        self.assertIn("took 0.9 to 10 ms", flush_time([Section(TABLE.replace("0.9", ms)) for ms in ("10", "0.9", "2.5")]))


if __name__ == "__main__":
    unittest.main()
