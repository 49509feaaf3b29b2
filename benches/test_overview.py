"""The comparison on the performance page says what the measured tables say."""

import unittest

from overview import PAGE, Measure, Section, origins, rewritten, verdict

TABLE = """## Load
|system|groups|slow|fast|
|---|---:|---:|---:|
|Relay of commit 51b13cb|none|1|1|
|Relay|none|5|900 (30)|
|pg-boss 12.40.0|none|5|1,200 (20)|
|graphile-worker 0.18.0|none|fell behind||
|PgQ 3.5|none|6|80 (40)|
outbox-core was not measured.
<!-- Commit abc, on a laptop -->
"""


def compared(column: str, table: str = TABLE, more_is_better: bool = False) -> str:
    return verdict(Measure("Row", Section(table), column, "none", more_is_better=more_is_better))


class Overview(unittest.TestCase):
    def test_the_written_figures_are_current(self) -> None:
        self.assertEqual(PAGE.read_text(), rewritten(PAGE.read_text()), f"{PAGE.name} is stale: run benches/overview.py")

    def test_a_hand_edit_anywhere_in_a_measured_section_is_refused(self) -> None:
        for place in ("## Catching up", "|Relay|", "<!-- Commit", "<!-- Checksum", "<!-- End of what make bench"):
            with self.subTest(place), self.assertRaisesRegex(ValueError, "edited by hand"):
                rewritten(PAGE.read_text().replace(place, f"It is faster now.\n{place}", 1))

    def test_only_a_better_figure_wins(self) -> None:
        self.assertEqual(compared("fast"), "|[Row](#load)|PgQ (outbox-core not measured)|")
        self.assertIn("|pg-boss (", compared("fast", more_is_better=True))
        self.assertIn("|none (", compared("slow"))

    def test_a_peer_with_unsent_messages_does_not_win(self) -> None:
        self.assertIn("|none (", compared("fast", TABLE.replace("80 (40)", "not sent within 15 s")))

    def test_a_relay_with_unsent_messages_loses_to_every_peer_that_finished(self) -> None:
        self.assertIn("|pg-boss, PgQ (", compared("fast", TABLE.replace("900 (30)", "not sent within 15 s")))

    def test_a_peer_that_is_missing_without_a_note_is_an_error(self) -> None:
        with self.assertRaisesRegex(ValueError, "no row for outbox-core"):
            compared("fast", TABLE.replace("outbox-core was not measured.", ""))

    def test_one_commit_and_machine_are_named_once(self) -> None:
        self.assertEqual(origins([Section(TABLE), Section(TABLE)]), "**All tables were measured at commit `abc`, on a laptop.**")

    def test_tables_of_different_origins_do_not_pass_for_one(self) -> None:
        for old, new, shown in (("abc", "def", "`def`"), ("laptop", "server", "a server"), ("abc", "abc+", "uncommitted")):
            text = origins([Section(TABLE), Section(TABLE.replace(old, new))])
            self.assertNotIn("All tables", text)
            self.assertIn("`abc`, on a laptop: [Load](#load)", text)
            self.assertIn(shown, text)


if __name__ == "__main__":
    unittest.main()
