"""CloudFormation's replies have ? for each character outside ASCII. The stack must keep the real ones."""

import json
import random
import shlex
import unittest
from unittest.mock import patch

from outbox_deploy.characters import escaped
from test_deploy import QUEUE
from test_deploy_database import AGREED, SET
from test_deploy_team import AGAIN, ASKED, INVOICES, KEEP, Team

DESTINATIONS = {"bücher": {"target": QUEUE, "envelope": "cloudevents", "source": "/shop?a=b"}, "注文📦": QUEUE}
AS_TYPED = json.dumps(DESTINATIONS, ensure_ascii=False)
FIRST = f"{AGREED.replace(f'--destination orders={QUEUE}', '')} {SET} {shlex.quote(f'Destinations={AS_TYPED}')}"
ADD = f"{AGAIN} --destination invoices={INVOICES}"


class Escapes(unittest.TestCase):
    def test_escaped_json_is_ascii_without_a_question_mark_and_means_the_same(self) -> None:
        choose = random.Random(1).choices
        for _ in range(500):
            value = {"".join(choose('aä?"\\\n注📦u', k=6)): "".join(choose('aä?"\\\n注📦u', k=6))}
            text = escaped(json.dumps(value, ensure_ascii=False))
            self.assertRegex(text, r"^[ ->@-~]+$")
            self.assertEqual((json.loads(text), escaped(text)), (value, text))

    def test_a_wrong_escape_stays_wrong(self) -> None:
        for text in (r'"\?"', r'"\ä"'):
            self.assertRaises(ValueError, json.loads, escaped(text))


class HiddenCharacters(Team):
    def setUp(self) -> None:
        super().setUp()
        self.aws.set_queue("orders", MaximumMessageSize="1048576")
        self.aws.set_queue("invoices", MaximumMessageSize="1048576")
        self.aws.hides_characters = True

    def create_without_escapes(self, line: str) -> None:
        """SAM sends such characters as they were typed."""
        with patch("outbox_deploy.plan.escaped", lambda text: text):
            self.deploys(line)
        self.has(Destinations=AS_TYPED)

    def has_destinations(self, **more: str) -> None:
        self.assertEqual(json.loads(self.parameters()["Destinations"]), DESTINATIONS | more)

    def test_a_new_stack_gets_ascii_so_any_machine_can_change_it(self) -> None:
        self.deploys(FIRST)
        self.changes_nothing(ASKED)
        self.config.write_text(self.as_written_by_hand())
        self.changes_nothing(ASKED)
        self.config.unlink()
        self.aws.denied = {"GetFunctionConfiguration"}
        self.deploys(ADD)
        self.has_destinations(invoices=INVOICES)

    def test_an_upgrade_and_another_change_keep_values_whose_reply_hides_characters(self) -> None:
        chosen = "ConsumerDatabaseUsers=josé DatabaseName=bücher PurgeSchedule='cron(0 * * * ? *)'"
        self.create_without_escapes(f"{FIRST} {chosen}")
        before = self.parameters()
        self.assertNotIn("outdated", self.deploys(AGAIN))
        self.assertIn('DatabaseName = "bücher"', self.config.read_text())
        self.aws.denied = {"GetFunctionConfiguration"}
        self.colleague(f"--keep-code {SET} BatchSize=7")
        self.assertEqual(self.parameters(), before | {"BatchSize": "7"})

    def test_a_new_destination_takes_the_others_from_the_relay_even_if_the_file_has_saved_a_reply(self) -> None:
        self.create_without_escapes(FIRST)
        with patch.multiple("outbox_deploy.hidden_values", look_up=lambda plan: None, are_destinations_unclear=lambda plan: False):
            self.deploys(AGAIN)
        self.assertIn("b?cher", self.config.read_text())
        self.assertNotIn("REMOVE", self.deploys(ADD))
        self.has_destinations(invoices=INVOICES)

    def test_without_the_relay_it_takes_them_from_the_file_or_stops(self) -> None:
        self.create_without_escapes(FIRST)
        self.deploys(AGAIN)  # Saves the relay's value in the file.
        self.aws.denied = {"GetFunctionConfiguration"}
        self.colleague("")
        self.stops(f"{ADD} --config-file '{self.folder / 'colleague.toml'}'", "may hide a character", "Destinations=...")
        self.deploys(ADD)
        self.has_destinations(invoices=INVOICES)

    def test_a_change_of_only_a_hidden_character_is_deployed(self) -> None:
        self.deploys(f"{AGREED} {SET} ConsumerDatabaseUsers=josé")
        self.deploys(f"{KEEP} {SET} ConsumerDatabaseUsers=josè")
        self.has(ConsumerDatabaseUsers="josè")
        self.config.write_text(self.config.read_text().replace("josè", "josê"))
        self.deploys(KEEP)
        self.has(ConsumerDatabaseUsers="josê")
