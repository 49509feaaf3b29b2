"""The check of `outbox --via` in `make e2e`: roles that may invoke only the admin function, or only its alias."""

import json
import subprocess
from functools import partial

from emulator import Emulator
from steps import expect, step
from wake_stack import DESTINATION, Build, WakeStack, undeployed


def check_via(emulator: Emulator, build: Build) -> None:
    with undeployed(emulator, build, "operated") as stack:
        queue = stack.attributes(stack.destination, ["QueueArn"])["QueueArn"]
        topic, bus = create_filtering_targets(emulator, queue)
        destinations = {
            DESTINATION: queue,
            "plain-topic": topic,
            "plain-bus": bus,
            "shaped-topic": {"target": topic, "type_attribute": "eventType"},
            "shaped-bus": {"target": bus, "detail": "payload"},
        }
        targets = {"Destinations": json.dumps(destinations), "TopicArns": topic, "EventBusArns": bus}
        stack.deploy(build, targets | {"ReadOnlyAccess": "true", "CheckReceivers": "true"})
        an_operator_redrives(stack, build.migrator)
        a_reader_checks_receivers(stack, build.migrator)


def run(stack: WakeStack, program: str, credentials: dict[str, str], args: str, code: int, text: str, via: str) -> str:
    """Runs a command that must exit with that code and print that text. Returns its standard output."""
    # No region and no database setting.
    settings = {"AWS_ENDPOINT_URL": stack.emulator.endpoint, "AWS_EC2_METADATA_DISABLED": "true", "USER": "ada"}
    command = [program, "--via", via, *args.split()]
    done = subprocess.run(command, env=settings | credentials, capture_output=True, text=True, timeout=90)
    said = done.stdout + done.stderr
    expect(done.returncode == code and text in said, f"outbox --via {args} exited {done.returncode}: {said}")
    return done.stdout


def an_operator_redrives(stack: WakeStack, program: str) -> None:
    arn, alias = stack.outputs["AdminFunctionArn"], stack.outputs["AdminReadOnlyArn"]
    operator = assume_role(stack.emulator, "operator", arn)
    reader = assume_role(stack.emulator, "reader", alias)
    outbox = partial(run, stack, program, via=arn)

    stack.enqueue()
    row = stack.sql("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' RETURNING id")
    outbox(assume_role(stack.emulator, "stranger", f"{arn}-other"), "status", 3, "you may not invoke")
    outbox(reader, "status", 3, f"--via {alias}")
    outbox(reader, "list --status dead", 0, "e2e.v1", via=alias)
    outbox(reader, "redrive --all --reason repaired --yes", 2, "only reads", via=alias)
    # The program refuses a change before it invokes. The function must refuse it too.
    pause = json.dumps({"command": "pause", "reason": "repair"})
    answer = stack.functions.invoke(FunctionName=alias, Payload=pause)["Payload"].read().decode()
    expect("only reads" in answer, f"the alias answered a pause with {answer}.")
    step("A role that may only invoke the alias read-only lists messages, and changes nothing")
    outbox(operator, "status", 1, "not healthy")
    outbox(operator, "list --status dead", 0, "e2e.v1")
    outbox(operator, f"show {row} --payload-only", 0, "{}")
    outbox(operator, "redrive --all --reason repaired --yes", 0, "redrove 1 message")
    # The timer is hourly, so the admin function has woken the relay.
    stack.arrival()
    actor = stack.sql("SELECT actor FROM outbox.audit")
    expect(actor.startswith("ada@"), f"the audit names {actor}.")
    step("With --via, a role that may only invoke the admin function redrives a message; another role is denied")


def create_filtering_targets(emulator: Emulator, queue: str) -> tuple[str, str]:
    """Returns a topic and a bus whose only receivers drop messages in the default shape."""
    sns, events = emulator.client("sns"), emulator.client("events")
    topic = sns.create_topic(Name="filtering")["TopicArn"]
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue, Attributes={"FilterPolicy": '{"eventType": ["e2e.v1"]}'})
    bus = events.create_event_bus(Name="filtering")["EventBusArn"]
    events.put_rule(Name="paid", EventBusName="filtering", EventPattern='{"detail": {"status": ["paid"]}}')
    events.put_targets(Rule="paid", EventBusName="filtering", Targets=[{"Id": "queue", "Arn": queue}])
    return topic, bus


def a_reader_checks_receivers(stack: WakeStack, program: str) -> None:
    alias = stack.outputs["AdminReadOnlyArn"]
    outbox = partial(run, stack, program, assume_role(stack.emulator, "examiner", alias), via=alias)
    for name, answer in [
        ("plain-topic", "attribute eventType is missing"),
        ("plain-bus", "field detail.status is missing"),
        ("shaped-topic", "matches"),
        ("shaped-bus", "matches"),
    ]:
        row = stack.sql(f"""SELECT outbox.enqueue('{name}', 'e2e.v1', '{{"status": "paid"}}'::text)""")
        outbox(f"show {row}", 0, answer)
    report = outbox("doctor --output json", 1, "nobody would receive")
    findings = [it for it in json.loads(report)["findings"] if it["subject"].startswith("receivers of ")]
    # Besides the size of the sample, there must be no note. A denied read would be one.
    sizes = [it for it in findings if it["severity"] == "note" and it["advice"].startswith("compared ")]
    found = {(it["subject"].split()[-1], it["severity"]) for it in findings if it not in sizes}
    wanted = {("plain-topic", "problem"), ("plain-bus", "problem"), ("shaped-topic", "ok"), ("shaped-bus", "ok")}
    expect(found == wanted, f"doctor reports {findings}.")
    step("With CheckReceivers, doctor and show name the messages that a subscription or a rule would drop")


def assume_role(emulator: Emulator, name: str, function_arn: str) -> dict[str, str]:
    """Creates a role that may invoke only that function. Returns its credentials as environment variables."""
    return role_with(emulator, name, policy(Action="lambda:InvokeFunction", Resource=function_arn))


def role_with(emulator: Emulator, name: str, document: str) -> dict[str, str]:
    iam, account = emulator.client("iam"), emulator.client("sts").get_caller_identity()["Account"]
    trust = policy(Action="sts:AssumeRole", Principal={"AWS": f"arn:aws:iam::{account}:root"})
    role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    iam.put_role_policy(RoleName=name, PolicyName="allowed", PolicyDocument=document)
    keys = emulator.client("sts").assume_role(RoleArn=role, RoleSessionName="ada")["Credentials"]
    return {
        "AWS_ACCESS_KEY_ID": keys["AccessKeyId"],
        "AWS_SECRET_ACCESS_KEY": keys["SecretAccessKey"],
        "AWS_SESSION_TOKEN": keys["SessionToken"],
    }


def policy(**statement: object) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})
