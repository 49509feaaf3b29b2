"""The comparison on the performance page says what the measured tables say."""

import re
import unittest

from overview import PAGE, Measure, Section, current_files, opening, verdict

TABLE = """## Load
|system|groups|slow|fast|
|---|---:|---:|---:|
|Relay of commit 51b13cb|none|1|1|
|Relay|none|5|900 (30)|
|pg-boss 12.40.0|none|5|1,200 (20)|
|graphile-worker 0.18.0|none|fell behind||
|PgQ 3.5|none|6|80 (40)|
outbox-core was not measured.
<!-- Run 1: commit abc, on a laptop -->
"""


def compared(column: str, table: str = TABLE, more_is_better: bool = False) -> str:
    return verdict(Measure("Row", Section(table), column, "none", more_is_better=more_is_better))


class Overview(unittest.TestCase):
    def test_the_written_figures_are_current(self) -> None:
        for file, text in current_files().items():
            self.assertEqual(file.read_text(), text, f"{file.name} is stale: run benches/overview.py")

    def test_only_a_better_figure_wins(self) -> None:
        self.assertEqual(compared("fast"), "|[Row](#load)|PgQ (outbox-core not measured)|")
        self.assertIn("|pg-boss (", compared("fast", more_is_better=True))
        self.assertIn("|none (", compared("slow"))

    def test_a_peer_with_unsent_messages_does_not_win(self) -> None:
        self.assertIn("|none (", compared("fast", TABLE.replace("80 (40)", "80 / 90 with 3 unsent")))

    def test_a_peer_that_is_missing_without_a_note_is_an_error(self) -> None:
        with self.assertRaisesRegex(ValueError, "no row for outbox-core"):
            compared("fast", TABLE.replace("outbox-core was not measured.", ""))

    def test_two_runs_of_one_commit_do_not_pass_for_one(self) -> None:
        page = re.sub(r"<!-- Run .+", "<!-- Run 1: commit abc, on a laptop -->", PAGE.read_text())
        self.assertEqual(opening(page).count("a laptop"), 1)
        self.assertNotIn("different runs", opening(page))
        self.assertIn("different runs", opening(page.replace("Run 1:", "Run 2:", 1)))

    def test_every_machine_is_named(self) -> None:
        page = re.sub(r"<!-- Run .+", "<!-- Run 1: commit abc, on a laptop -->", PAGE.read_text())
        page = page.replace("Run 1: commit abc, on a laptop", "Run 2: commit def, on a laptop", 1)
        page = page.replace("Run 1: commit abc, on a laptop", "Run 3: commit abc, on a server", 1)
        self.assertIn("on a laptop and a server.", opening(page))


if __name__ == "__main__":
    unittest.main()
