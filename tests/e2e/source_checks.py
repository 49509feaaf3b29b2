"""The check of sources in `make e2e`. The timer is hourly, so only a wake can deliver a message here."""

import json
import subprocess

from emulator import Emulator
from steps import eventually, expect, step
from verify_checks import Operator, alarm_topic
from wake_stack import DESTINATION, Build, WakeStack, undeployed

QUERY = """SELECT slug AS name, slug AS "schema", relay_secret_arn
FROM public.tenant WHERE slug <> 'gone'"""


def check_sources(emulator: Emulator, build: Build) -> None:
    with undeployed(emulator, build, "tenants") as stack:
        secrets = emulator.client("secretsmanager")
        stack.sql("CREATE TABLE public.tenant (slug text, relay_secret_arn text)")
        stack.sql("GRANT SELECT ON public.tenant TO outbox_relay, outbox_admin")
        stack.sql("CREATE ROLE own_login LOGIN PASSWORD 'own' IN ROLE outbox_relay")
        login = json.dumps({"username": "own_login", "password": "own"})
        own, foreign = (secrets.create_secret(Name=f"shop/{role}/a", SecretString=login)["ARN"] for role in ("relay", "admin"))
        queues = {"acme": add_tenant(stack, build, "acme", ""), "globex": add_tenant(stack, build, "globex", own)}
        stack.sql("GRANT USAGE ON SCHEMA globex TO own_login")
        stack.sql(f"INSERT INTO public.tenant VALUES ('greedy', '{foreign}')")

        start = stack.attributes(queues["acme"], ["QueueArn"])["QueueArn"].removesuffix("acme")
        targets = {"Destinations": json.dumps({DESTINATION: start + "{source}"}), "QueueArns": start + "*"}
        alarms = {"AlarmTopicArn": alarm_topic(emulator, "tenants")}
        stack.deploy(build, {"Sources": QUERY, "SourceSecretPrefix": "shop"} | targets | alarms)
        stack.sql("GRANT USAGE ON SCHEMA acme, globex TO outbox_relay_login, outbox_admin_login")  # They are newer than these outboxes.
        for name in [*queues, "greedy"]:
            stack.sqs.send_message(QueueUrl=stack.wake_queue, MessageBody=json.dumps({"source": name}))

        for name, queue in queues.items():
            body = stack.receive(queue)["Body"]
            expect(body == name and stack.n_messages(queue) == 0, f"the queue of {name} got {body}, or more than one message.")
        step("A stack with a catalogue sends each woken source's message to its own queue, one with its own secret")
        failure = eventually("the third source fails", 30, lambda: stack.log("source failed"))[0]["message"]
        expect("greedy" in failure and "AccessDenied" in failure, f"the relay was not denied the admin's secret: {failure}")
        eventually("the relay counts it", 30, lambda: stack.log("outbox.sources.unvisited"))
        step("The relay can't read a source's admin secret, and counts that source as unvisited")

        operator = Operator(stack, build.migrator)
        report = json.dumps(operator.report(1))
        expect("through 2 of 3 sources" in report and "--source greedy" in report, f"outbox verify reported {report}")
        stack.sql("DELETE FROM public.tenant WHERE slug = 'greedy'")
        operator.passes("through 2 of 2 sources")
        step("outbox verify sends a probe through each source, and names the one that fails")


def add_tenant(stack: WakeStack, build: Build, name: str, secret_arn: str) -> str:
    """Creates its row, its queue, and its outbox with one message. Returns the queue's URL."""
    settings = stack.database.environment() | {"OUTBOX_SCHEMA": name}
    done = subprocess.run([build.migrator, "migrate"], env=settings, capture_output=True, text=True, timeout=90)
    expect(done.returncode == 0, f"outbox migrate failed for {name}: {done.stdout}{done.stderr}")
    stack.sql(f"INSERT INTO public.tenant VALUES ('{name}', '{secret_arn}')")
    stack.sql(f"SELECT {name}.enqueue('{DESTINATION}', 'e2e.v1', '{name}'::text)")
    return str(stack.sqs.create_queue(QueueName=f"orders-{name}")["QueueUrl"])
