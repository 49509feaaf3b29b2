"""The check of `outbox --via` in `make e2e`: roles that may invoke only the admin function, or only its alias."""

import json
import subprocess

from emulator import Emulator
from steps import expect, step
from wake_stack import Build, WakeStack, deployed


def check_via(emulator: Emulator, build: Build) -> None:
    with deployed(emulator, build, "operated", ReadOnlyAccess="true") as stack:
        an_operator_redrives(stack, build.migrator)


def an_operator_redrives(stack: WakeStack, program: str) -> None:
    arn, alias = stack.outputs["AdminFunctionArn"], stack.outputs["AdminReadOnlyArn"]
    operator = assume_role(stack.emulator, "operator", arn)
    reader = assume_role(stack.emulator, "reader", alias)

    def outbox(credentials: dict[str, str], args: str, code: int, text: str, via: str = arn) -> None:
        # No region and no database setting.
        settings = {"AWS_ENDPOINT_URL": stack.emulator.endpoint, "AWS_EC2_METADATA_DISABLED": "true", "USER": "ada"}
        command = [program, "--via", via, *args.split()]
        done = subprocess.run(command, env=settings | credentials, capture_output=True, text=True, timeout=90)
        said = done.stdout + done.stderr
        expect(done.returncode == code and text in said, f"outbox --via {args} exited {done.returncode}: {said}")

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
