"""The named setups: their offer, switching between them, and their prices."""

import json
import shlex
import unittest

from moto_account import arn
from outbox_deploy.cost_model import DEFAULT_CONCURRENCY, MEASURED_IN, PRICES, StackModel
from outbox_deploy.named_setups import SETUPS, TIMING
from outbox_deploy.template import expanded, template_defaults
from test_deploy import QUEUE, TEMPLATE
from test_deploy_database import AGREED, FOUR, SET, Case

DEFAULTS = {name: template_defaults(TEMPLATE)[name] for name in (*TIMING, "Metrics", "Dashboard", "MemorySize")}
ASKED = f"{FOUR} --change-network"
LARGE = f"{SET} " + shlex.quote("Destinations=" + json.dumps({"orders": {"target": QUEUE, "claim_check": "s3://bodies"}}))
SOURCES = f'{SET} Sources="TABLE tenant"'


class Choosing(Case):
    def test_a_terminal_offers_each_setup_and_recommends_fast(self) -> None:
        offer, _, plan = self.deploys(ASKED, typed="quick\n\ny\n").partition("Which setup?")
        for name, setup in SETUPS.items():
            model = StackModel(setup.parameters)
            for text in (name, model.in_dollars(0), model.latency(), f"{model.capacity:,.0f} messages a second"):
                self.assertIn(text, offer)
        self.assertRegex(offer, "(?s)1 MiB.*NOTIFY.*cheapest.*must send a wake.*Recommended: fast")
        for text in (offer, plan):
            self.assertIn(MEASURED_IN, text)
        self.assertIn(f"Price: about {StackModel(SETUPS['fast'].parameters).in_dollars(0)}", plan)
        self.has(**DEFAULTS | SETUPS["fast"].parameters)
        self.changes_nothing()

    def test_scripts_and_existing_stacks_keep_the_defaults(self) -> None:
        self.assertNotIn("Which setup?", self.deploys(AGREED, typed="") + self.deploys(FOUR, typed=""))
        self.has(**DEFAULTS)

    def test_a_user_who_says_when_the_relay_runs_gets_no_offer(self) -> None:
        self.deploys(f"{ASKED} {SET} WakeUp=true", typed="y\n")
        self.has(**DEFAULTS | {"WakeUp": "true"})

    def test_sources_and_a_database_that_pauses_rule_out_fast(self) -> None:
        self.stops(f"{ASKED} {SOURCES}", "Which setup? cheapest, pausing [cheapest]", typed="")
        self.stops(f"{AGREED} --setup fast {SOURCES}", "--setup fast doesn't work with Sources")
        self.aws.add_cluster("shop", "shop-writer")
        self.aws.changed["shop"] = {"ServerlessV2ScalingConfiguration": {"MinCapacity": 0}}
        self.stops(f"{ASKED} --database shop", "keeps Aurora from scaling to zero", "[pausing]", typed="")

    def test_the_chosen_setup_gets_its_endpoints(self) -> None:
        self.aws.remove_nat()
        self.stops(FOUR.replace(QUEUE, arn("sns", "events")), "$43.80  VPC endpoints", typed="pausing\n")


class Switching(Case):
    def test_one_deploy_switches_between_any_two(self) -> None:
        self.deploys(f'{AGREED} {SET} Schedule="rate(5 minutes)" AlarmPeriodSeconds=900')
        self.stops(f"{FOUR} --setup fast", "has no dashboard", "Metrics=all")
        self.deploys(f'{AGREED} --setup cheapest {SET} Schedule="rate(5 minutes)"')
        self.has(AlarmPeriodSeconds="900")
        for name in ("fast", "cheapest", "pausing", "fast", "pausing", "cheapest", "fast"):
            had_wakes = self.parameters()["WakeUp"] == "true"
            self.assertEqual("REMOVE the wake queue" in self.deploys(f"{AGREED} --setup {name}"), had_wakes)
            self.has(**DEFAULTS | {"MemorySize": "128", "AlarmPeriodSeconds": "180"} | SETUPS[name].parameters)
        self.changes_nothing(f"{FOUR} --setup fast")

    def test_a_given_parameter_wins_and_sources_keep_their_wakes(self) -> None:
        self.deploys(f"{AGREED} --setup pausing {SOURCES}")
        self.deploys(f"{AGREED} --setup cheapest {SET} Metrics=all")
        self.has(WakeUp="true", DatabasePauses="false", Metrics="all")

    def test_no_switch_lowers_a_chosen_memory_size(self) -> None:
        self.deploys(f"{AGREED} --setup fast")
        older = self.config.read_text()
        for mb, file in [("256", None), ("256", ""), ("256", older), ("512", older)]:
            with self.subTest(mb=mb, file=file):
                self.deploys(f"{AGREED} --setup cheapest {SET} MemorySize={mb}")
                if file is not None:
                    self.config.write_text(file)
                self.assertIn(f"MemorySize stays at {mb}", self.deploys(f"{AGREED} --setup fast"))
                self.has(MemorySize=mb, Linger="on")

    def test_fast_takes_more_memory_for_large_messages(self) -> None:
        self.deploys(f"{AGREED} --setup fast {LARGE}")
        self.has(MemorySize="256")

    def test_large_messages_that_come_later_get_the_memory_unless_the_user_objects(self) -> None:
        self.deploys(f"{AGREED} --setup fast")
        self.deploys(f"{AGREED} {LARGE}")
        self.has(MemorySize="256")
        self.assertIn("Those over 1 MiB need", self.deploys(f"{AGREED} {SET} MemorySize=128"))
        self.changes_nothing()


class PurgeMemory(Case):
    def test_a_switch_keeps_a_chosen_size(self) -> None:
        self.deploys(f"{AGREED} {SET} PurgeMemorySize=512")
        self.config.write_text("")
        self.deploys(f"{AGREED} --setup fast")
        self.has(PurgeMemorySize="512")

    def test_it_follows_the_archive_in_every_setup(self) -> None:
        for name in SETUPS:
            for archive, mb in (("", 128), ("off", 128), ("s3://archive", 1769)):
                self.assertNotIn("PurgeMemorySize", self.deploys(f"{AGREED} --setup {name} {SET} ArchiveLocation={archive}"))
                self.assertEqual(StackModel(self.parameters()).purge_mb, mb)

    def test_the_plan_names_a_size_that_is_too_small_for_the_archive(self) -> None:
        self.assertNotIn("PurgeMemorySize", self.deploys(f"{AGREED} {SET} PurgeMemorySize=128"))
        self.assertIn("PurgeMemorySize=1769", self.deploys(f"{AGREED} --keep-code {SET} ArchiveLocation=s3://archive"))
        self.has(PurgeMemorySize="128")
        self.assertNotIn("PurgeMemorySize=1769", self.deploys(f"{AGREED} {SET} PurgeMemorySize=0"))
        self.stops(f"{AGREED} {SET} PurgeMemorySize=127", "from 128 to 10240")

    def test_an_account_that_refuses_the_size_learns_the_parameter(self) -> None:
        self.aws.resource_error = "Validation failed"
        self.aws.validation_errors = {"PurgeFunction": "'MemorySize' value failed to satisfy constraint"}
        self.fails(f"{AGREED} {SET} ArchiveLocation=s3://archive", "the parameter PurgeMemorySize")


class PlannedPrice(Case):
    def test_it_counts_destinations_secrets_and_endpoints(self) -> None:
        self.aws.remove_nat()
        total = StackModel({}).month(0) + PRICES["metric_month"] + 2 * PRICES["secret_month"] + 4 * PRICES["interface_endpoint_month"]
        line = f"{FOUR} --destination invoices={arn('sqs', 'invoices')} {SET} DatabaseAuth=secret"
        self.stops(line, f"Price: about ${total:.2f}", "Assumed: 2 healthy destinations", "Not included: the database")

    def test_it_counts_the_destinations_in_a_file(self) -> None:
        layer = self.layer("d.json", "\ufeff" + json.dumps(dict.fromkeys("abc", QUEUE)))
        line = f"--database shop-db --alarm-email ops@example.com {SET} DestinationsFile=/opt/d.json Layers={layer} QueueArns={QUEUE}"
        self.stops(line, "3 healthy destinations")


class Model(unittest.TestCase):
    def test_the_setups_stay_within_their_budgets_with_any_number_of_destinations(self) -> None:
        for name, rate, budget in [("fast", 0, 7), ("fast", 5, 12.5), ("cheapest", 0, 2.5)]:
            model = StackModel(SETUPS[name].parameters, n_destinations=50)
            self.assertLessEqual(model.month(rate), budget)
            self.assertEqual(model.billed_metrics(rate), 3)

    def test_the_larger_purge_adds_at_most_ten_cents_to_an_idle_month(self) -> None:
        for setup in SETUPS.values():
            archiving = StackModel(setup.parameters | {"ArchiveLocation": "s3://archive"})
            self.assertLessEqual(archiving.month(0), StackModel(setup.parameters).month(0) + 0.1)

    def test_the_rate_follows_the_functions_own_cpu_up_to_a_whole_one(self) -> None:
        rates = {mb: StackModel({"MemorySize": str(mb), "Concurrency": "256"}).backlog_rate for mb in (128, 256, 512, 1769, 4096)}
        measured = PRICES["measured"]["Backlog: messages a second"]
        self.assertEqual((rates[128], rates[256]), (measured["128"], measured["256"]))
        self.assertAlmostEqual(rates[512], 2 * rates[256])
        self.assertAlmostEqual(rates[1769], rates[256] * 1769 / 256)
        self.assertEqual(rates[4096], rates[1769])

    def test_the_rate_is_at_most_what_the_parallel_requests_carry(self) -> None:
        self.assertEqual(StackModel({"MemorySize": "1769", "Concurrency": "2"}).backlog_rate, 1_000)

    def test_the_model_has_the_relays_default_concurrency(self) -> None:
        self.assertIn(f"The default is {DEFAULT_CONCURRENCY}.", expanded()["Parameters"]["Concurrency"]["Description"])

    def test_a_rate_at_or_beyond_the_capacity_has_no_price(self) -> None:
        small, large, rare = map(StackModel, ({}, {"MemorySize": "1024"}, {"Schedule": "rate(5 minutes)"}))
        self.assertIn("$", large.in_dollars(small.capacity + 1))
        self.assertNotIn("$", small.in_dollars(small.capacity))
        self.assertNotIn("$", rare.in_dollars(small.capacity / 4))
