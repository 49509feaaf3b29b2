"""The workflows and .ci/run each list the lanes, and neither may forget one."""

import re
import unittest
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
FUNCTIONS = dict(re.findall(r"^(\w+)\(\) \{$(.*?)^\}", (CHECKOUT / ".ci/run").read_text(), re.MULTILINE | re.DOTALL))
LANES = {name for name, body in FUNCTIONS.items() if "step make" in body}


def listed(pattern: str, text: str) -> set[str]:
    return {name for line in re.findall(pattern, text) for name in re.findall(r"\w+", line)}


def run_by_function(name: str) -> set[str]:
    return listed(r"side_by_side ([^#\n]*)", FUNCTIONS[name]) - {"in_spare_time", "build", "set_up"}


def run_by_workflow(name: str) -> set[str]:
    return listed(r"lane: ([\w\[].*)", (CHECKOUT / ".github/workflows" / name).read_text())


class LanesTest(unittest.TestCase):
    def test_the_full_run_has_every_lane(self) -> None:
        self.assertIn("tests", LANES)
        self.assertEqual(run_by_function("every_change") | run_by_function("full"), LANES)

    def test_the_workflows_run_the_same_lanes(self) -> None:
        self.assertEqual(run_by_workflow("ci.yaml"), run_by_function("every_change"))
        self.assertEqual(run_by_workflow("full.yaml"), run_by_function("full"))
