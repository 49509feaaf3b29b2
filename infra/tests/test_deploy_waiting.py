"""The command reports the result of its own operation, whatever CloudFormation's replies are. SEED=N tries other faults."""

import os
import random
from collections.abc import Callable
from copy import deepcopy
from unittest.mock import patch

from botocore.exceptions import ConnectionClosedError
from moto_account import Json, refusal
from test_deploy_database import AGREED, SET, Case
from test_deploy_team import AGAIN, KEEP
from unreliable_cloudformation import MAX_LAG_SECONDS, Chances, Clock, UnreliableAccount

SEED = int(os.environ.get("SEED", 1))
NOISY = Chances(stale=0.5, throttled=0.2, dropped=0.15)
FAILING = Chances(stale=0.5, throttled=0.2, dropped=0.15, fails=0.25, outage=0.004, overtaken=0.3)


class Waiting(Case):
    def setUp(self) -> None:
        super().setUp()
        self.clock, self.chance = Clock(), random.Random(SEED)
        self.aws = self.account = UnreliableAccount(self.clock, self.chance)
        for module in ("aws", "operation", "stack", "progress"):
            self.enterContext(patch(f"outbox_deploy.{module}.time", self.clock))
        self.enterContext(patch("outbox_deploy.aws.random", self.chance))

    def settle(self) -> None:
        """Lets every operation end, and every reply catch up."""
        ends = [states[-1].since for states in self.account.history.values()]
        self.clock.now = max(self.clock.now, *ends, self.account.down_until) + MAX_LAG_SECONDS

    def deploy_despite(self, chances: Chances, line: str, **wanted: str) -> bool:
        """Checks the command's verdict. After a failure, it runs the command again while CloudFormation may still be busy."""
        account = self.account
        self.settle()
        account.chances, account.has_ids, n_before = chances, self.chance.random() < 0.7, len(account.runs)
        account.denied = set(self.chance.choice([[], [], ["DescribeStackEvents"]]))
        succeeded, output = self.run_command(line)
        own = [run for run in account.runs[n_before:] if not run.token.startswith("colleague")]
        has_worked = bool(own) and all(run.succeeds for run in own)
        story = f"SEED={SEED}: {account.runs[n_before:]}\n{output}"

        if succeeded:
            self.assertTrue(has_worked and own[-1].stack == "outbox", story)
            self.has(**wanted)
            return True
        self.assertNotIn("and verified", output, story)
        is_overtaken = len(own) < len(account.runs) - n_before
        # Without events, nothing shows the result of an operation that another has followed.
        if has_worked and not (is_overtaken and account.denied):
            self.assertNotIn("failed to deploy", output, story)
            self.assertGreater(account.down_until, self.clock.now, story)
        if own:
            self.assertRegex(output, "[Rr]un this command again", story)

        account.chances, account.down_until = Chances(), 0
        self.deploys(line)
        self.has(**wanted)
        self.assertFalse(account.final("outbox")["StackStatus"].endswith(("_FAILED", "_IN_PROGRESS")), story)
        return False

    def first_deploy_and_updates(self, chances: Chances) -> list[bool]:
        for known in (self.account.history, self.account.stacks):
            known.clear()
        self.config.unlink(missing_ok=True)
        line = f"{AGREED} {SET} SubnetIds="
        self.account.changed["shop-db"]["PubliclyAccessible"] = True
        results = [self.deploy_despite(chances, line, ScheduleState="ENABLED", MigrateInDeploy="true")]
        for size in "1234":
            results.append(self.deploy_despite(chances, f"{KEEP} {SET} BatchSize={size}", BatchSize=size))
        # Only the template shows this change.
        (self.folder / "relay-arm64.zip").write_text(str(self.clock.now))
        return [*results, self.deploy_despite(chances, AGAIN)]

    def test_stale_replies_throttling_and_dropped_connections_stop_no_deploy(self) -> None:
        for _ in range(4):
            self.assertNotIn(False, self.first_deploy_and_updates(NOISY))

    def test_it_succeeds_only_if_its_own_operation_does_and_a_second_run_finishes_the_stack(self) -> None:
        results = [result for _ in range(8) for result in self.first_deploy_and_updates(FAILING)]
        self.assertEqual(set(results), {True, False})

    def test_a_long_outage_ends_with_the_state_and_the_way_on(self) -> None:
        self.deploys()
        self.account.after_start = lambda: setattr(self.account, "down_until", self.clock.now + 600)
        line = f"{KEEP} {SET} BatchSize=7"
        self.fails(line, "the result is unknown", "Rate exceeded", "has shown no change so far", "Run this command again")
        self.settle()
        self.assertIn("Nothing to change", self.deploys(line))

    def test_a_new_bucket_or_topic_may_be_missing_for_a_moment(self) -> None:
        codes, scripted = {"PutObject": "NoSuchBucket", "Subscribe": "NotFound"}, self.account.scripted

        def lagging(operation: str, request: Json) -> Json | None:
            if code := codes.pop(operation, None):
                raise refusal(operation, code, "It does not exist")
            return scripted(operation, request)

        with patch.object(self.account, "scripted", lagging):
            self.deploys()
        self.assertEqual(codes, {})

    def answer_once(self, wanted: str, answer: Callable[[], Json], stack: str = "outbox") -> None:
        """Replaces the reply to the next such call about the stack."""
        answers, scripted = [answer], self.account.scripted

        def replaced(operation: str, request: Json) -> Json | None:
            if answers and operation == wanted and request["StackName"] == stack:
                return answers.pop()()
            return scripted(operation, request)

        self.enterContext(patch.object(self.account, "scripted", replaced))

    def test_a_repeated_request_undoes_no_update_that_a_colleague_has_made_meanwhile(self) -> None:
        self.deploys()
        errors = [refusal("UpdateStack", "Throttling", "Rate exceeded"), ConnectionClosedError(endpoint_url="http://127.0.0.1")]
        for poll_ms, error in enumerate(errors, 701):

            def colleague_is_faster(poll_ms: int = poll_ms, error: Exception = error) -> Json:
                stack = self.account.stacks["outbox"] = deepcopy(self.account.final("outbox"))
                next(one for one in stack["Parameters"] if one["ParameterKey"] == "PollMs")["ParameterValue"] = str(poll_ms)
                self.account.add_run("outbox", {"ClientRequestToken": f"colleague-{poll_ms}"}, self.clock.now, succeeds=True)
                self.settle()
                raise error

            self.answer_once("UpdateStack", colleague_is_faster)
            line = f"{KEEP} {SET} BatchSize={poll_ms - 700}"
            self.fails(line, "Run this command again")
            self.deploys(line)
            self.has(PollMs=str(poll_ms), BatchSize=str(poll_ms - 700))

    def test_the_template_of_an_update_that_was_rolled_back_is_not_taken_for_the_stacks(self) -> None:
        self.deploys()
        (self.folder / "relay-arm64.zip").write_text("newer")
        self.account.chances = Chances(fails=1)
        self.fails(AGAIN, "UPDATE_ROLLBACK_COMPLETE")
        undone = next(state.template for state in reversed(self.account.history["outbox"]) if "ROLLBACK" not in state.events[0]["EventId"])
        self.answer_once("GetTemplate", lambda: {"TemplateBody": undone})
        self.fails(AGAIN, "UPDATE_ROLLBACK_COMPLETE")

    def test_an_operation_that_has_left_the_stack_as_it_was_is_no_success(self) -> None:
        self.deploys()

        def accept_and_do_nothing() -> Json:
            self.account.final("outbox")["LastOperations"] = [{"OperationType": "UPDATE_STACK", "OperationId": "own"}]
            return {"StackId": "outbox", "OperationId": "own"}

        self.answer_once("UpdateStack", accept_and_do_nothing)
        self.fails(f"{KEEP} {SET} BatchSize=7", "the result is unknown")

    def test_after_a_lost_reply_a_colleagues_rollback_is_not_reported_as_its_own(self) -> None:
        self.deploys()

        def lose_the_reply() -> None:
            self.settle()
            raise ConnectionClosedError(endpoint_url="http://127.0.0.1")

        self.account.chances, self.account.denied = Chances(overtaken=1), {"DescribeStackEvents"}
        self.account.after_start = lose_the_reply
        self.fails(f"{KEEP} {SET} BatchSize=7", "the result is unknown")
