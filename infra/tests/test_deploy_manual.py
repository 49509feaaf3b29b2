"""The manual's deploy commands and parameters, as a shell passes them on."""

import re
import subprocess
import unittest

from outbox_deploy.command_line import read_arguments
from outbox_deploy.config import read_words
from outbox_deploy.named_setups import SETUPS
from outbox_deploy.template import template_defaults, value_problem
from test_deploy import INFRA, TEMPLATE

ROOT = INFRA.parent
OTHER_PAGES = ["README.md", "CHANGELOG.md", "UPGRADING.md"]
OTHER_PAGES += ["infra/deploy-script.md", "examples/sandbox/README.md", "tools/release/README.md"]
PAGES = [*(ROOT / name for name in OTHER_PAGES), *ROOT.glob("docs/**/*.md"), *INFRA.glob("*/README.md")]
NAMES = template_defaults(TEMPLATE).keys()
COMMAND = re.compile(r"(?:uv run --script |python3 |\./)(?:[\w/-]+/)?deploy (.+)")
PARAMETERS = re.compile(rf"""(?:--parameter-overrides )?(["']?(?:{"|".join(NAMES)})=.*)""")


def code_in_the_manual() -> list[str]:
    """Each line, and each span in backticks."""
    text = "\n".join(page.read_text() for page in PAGES).replace("\\\n", "")
    return [line.strip() for line in text.splitlines()] + re.findall(r"`([^`\n]+)`", text)


class Manual(unittest.TestCase):
    def assert_accepted(self, line: str) -> None:
        words = subprocess.check_output(["bash", "-c", rf"printf '%s\0' {line}"], text=True).split("\0")[:-1]
        for name, value in read_words(read_arguments(words)[0].parameter_overrides).items():
            self.assertIn(name, NAMES)
            self.assertIsNone(value_problem(name, value))

    def test_each_command_and_each_line_of_parameters_is_accepted(self) -> None:
        for pattern, option in ((COMMAND, ""), (PARAMETERS, "--parameter-overrides")):
            lines = {found[1] for found in map(pattern.fullmatch, code_in_the_manual()) if found}
            self.assertGreater(len(lines), 3)
            for line in lines:
                with self.subTest(line):
                    self.assert_accepted(f"{option} {line}")

    def test_a_word_with_one_name_is_one_value(self) -> None:
        values = {"Schedule": "cron(0 * * * ? *)", "Destinations": '{"a": "b C=d"}', "Sources": "SELECT name FROM t WHERE a='b c'"}
        self.assertEqual(read_words([f"{name}={value}" for name, value in values.items()]), values)
        self.assertEqual(read_words(["Linger=on Schedule='rate(1 minute)'"]), {"Linger": "on", "Schedule": "rate(1 minute)"})

    def test_the_first_examples_have_the_parameters_of_fast(self) -> None:
        self.assertRegex((ROOT / "README.md").read_text(), "deploy .*--setup fast")
        pages = ("cdk/README.md", "terraform/README.md")
        for path in (*pages, "cdk/bin/example.ts", "terraform/examples/minimal/main.tf"):
            example = re.sub("[_'\" ]", "", (INFRA / path).read_text().partition("\n```\n")[0].lower())
            for name, value in SETUPS["fast"].parameters.items():
                self.assertRegex(example, rf"\n{name.lower()}[:=]{'true' if value == 'on' else value}\b", path)
