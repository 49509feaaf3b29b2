"""That the check runs the right blocks, and notices a wrong output."""

import unittest

from page import is_followed, is_same, steps

PAGE = """
<!-- Given: an_outbox -->

```sh
outbox status
```

```text
healthy
```

<!-- Not run: it needs AWS. -->

```sh
outbox verify shop
```

```python
print(1)
```

```sql
SELECT 1;
```
"""


class Pages(unittest.TestCase):
    def test_only_a_page_with_a_given_state_is_followed(self) -> None:
        self.assertTrue(is_followed(PAGE))
        self.assertFalse(is_followed(PAGE.replace("<!-- Given: an_outbox -->", "")))

    def test_shell_and_sql_run_unless_a_comment_says_why_not(self) -> None:
        found = [(step.code, step.output) for step in steps(PAGE)]
        self.assertEqual(found, [("an_outbox\n", None), ("outbox status\n", "healthy\n"), ("SELECT 1;\n", None)])

    def test_times_may_differ_but_words_and_counts_may_not(self) -> None:
        self.assertTrue(is_same("2 dead, 5s ago", "2  dead, 1m 12s ago"))
        self.assertFalse(is_same("2 dead, 5s ago", "3 dead, 5s ago"))
        self.assertFalse(is_same("healthy", "not healthy"))

    def test_a_table_may_differ_in_width(self) -> None:
        """Postgres leaves out a time's trailing zeros."""
        for rule in "-─":
            self.assertTrue(is_same(f"{rule * 27}\n2026-12-03T04:53:30.440956Z", f"{rule * 26}\n2026-12-03T11:53:37.57309Z"))
