"""The stack STACK-setup, which holds what the template expects you to bring. A later run adds resources, but never removes one."""

import json

from .common import Error, Json
from .stack import Stack

DESCRIPTION = "Prerequisites of an outbox relay, written by its deploy command."


class Setup:
    def __init__(self, stack: Stack) -> None:
        self.stack = stack
        self.resources: Json = {}
        self.added: list[str] = []
        if stack.found:
            if DESCRIPTION not in stack.template:
                raise Error(f"the stack {stack.name} exists, and this command didn't create it. Choose another --stack-name")
            self.resources = json.loads(stack.template)["Resources"]

    def add(self, name: str, resource: Json) -> None:
        self.resources[name] = resource
        self.added.append(name)

    def login_in(self, arn: str) -> str:
        """The login of a function's secret that this stack has generated."""
        for name in ("RelaySecret", "AdminSecret"):
            if self.stack.outputs.get(name) == arn:
                return json.loads(self.resources[name]["Properties"]["GenerateSecretString"]["SecretStringTemplate"])["username"]
        return ""

    def deploy(self) -> None:
        if self.added:
            outputs = {name: {"Value": {"Ref": name}} for name in self.resources}
            template = {"Description": DESCRIPTION, "Resources": self.resources, "Outputs": outputs}
            self.stack.deploy({}, json.dumps(template, indent=1))
            if self.stack.has_skipped_update:
                raise Error(f"the plan was made from an outdated reply about the stack {self.stack.name}")
            self.stack.aws.new_resources |= {self.stack.outputs[name] for name in self.added}


def resource(kind: str, **properties: object) -> Json:
    return {"Type": f"AWS::{kind}", "Properties": properties}


def tcp(port: int, **peer: object) -> Json:
    return {"IpProtocol": "tcp", "FromPort": port, "ToPort": port, **peer}


def bucket() -> Json:
    """Nothing in it expires, because a rollback needs the previous code."""
    blocks = ["BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"]
    return resource("S3::Bucket", PublicAccessBlockConfiguration=dict.fromkeys(blocks, True))


def secret(login: str) -> Json:
    recipe = {"SecretStringTemplate": json.dumps({"username": login}), "GenerateStringKey": "password", "ExcludePunctuation": True}
    return resource("SecretsManager::Secret", Description=f"The outbox's login {login}.", GenerateSecretString=recipe)


def owner_secret() -> Json:
    """The command replaces the generated value. A password in the template could be read from CloudFormation."""
    generated = secret("not stored yet")
    generated["Properties"]["Description"] = "The login that migrates the outbox."
    return generated


def function_group(vpc: str, database_port: int) -> Json:
    rules = [tcp(port, **peer) for port in (443, database_port) for peer in ({"CidrIp": "0.0.0.0/0"}, {"CidrIpv6": "::/0"})]
    return resource("EC2::SecurityGroup", GroupDescription="Functions of the outbox relay.", VpcId=vpc, SecurityGroupEgress=rules)


def endpoint_group(vpc: str, ranges: list[str]) -> Json:
    """Private DNS sends the whole VPC to an endpoint, so it must admit more than the functions."""
    rules = [tcp(443, CidrIp=addresses) for addresses in ranges]
    return resource("EC2::SecurityGroup", GroupDescription="VPC endpoints of the outbox relay.", VpcId=vpc, SecurityGroupIngress=rules)
