"""What a team has before its first deploy: a private RDS instance without an outbox, an application's login, and a queue."""

import base64
import hashlib
import json
import secrets
from collections.abc import Generator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from emulator import REGION, Emulator
from postgres import HOST, NAME, Postgres
from rds import Rds
from steps import Failure, expect, tail

INSTANCE = "shop-db"
RESOURCE_ID = "db-SHOP4EXAMPLE"
PRODUCER = "shop"
ZONES = [f"{REGION}a", f"{REGION}b"]

# As on RDS, the master is no superuser.
LOGINS = """
CREATE ROLE master LOGIN CREATEROLE CREATEDB PASSWORD '{password}';
ALTER DATABASE {database} OWNER TO master;
CREATE ROLE rds_iam;
CREATE ROLE rds_superuser NOINHERIT ROLE master;
GRANT rds_iam TO rds_superuser WITH ADMIN OPTION;
SET ROLE master;
CREATE ROLE {producer} LOGIN PASSWORD '{password}';
"""
# Postgres can't check an IAM token, so it trusts the members of rds_iam. Shop.check_sign_in tests the IAM policies instead.
SIGN_IN_RULES = """
hostssl all master all scram-sha-256
hostssl all +rds_iam all trust
hostssl all all all scram-sha-256
"""


class Shop:
    def __init__(self, emulator: Emulator, database: Postgres, folder: Path) -> None:
        self.emulator, self.database, self.folder = emulator, database, folder
        self.sqs, self.ec2, self.functions = (emulator.client(service) for service in ("sqs", "ec2", "lambda"))
        self.account = emulator.client("sts").get_caller_identity()["Account"]
        self.password = secrets.token_hex(16)
        # Terraform gives a queue this size limit.
        attributes = {"FifoQueue": "true", "MaximumMessageSize": "262144"}
        self.queue = self.sqs.create_queue(QueueName=f"{folder.name}.fifo", Attributes=attributes)["QueueUrl"]
        self.queue_arn = f"arn:aws:sqs:{REGION}:{self.account}:{folder.name}.fifo"
        self.create_logins()
        self.create_network()
        self.rds = Rds(self.instance())

    def create_logins(self) -> None:
        self.execute(LOGINS.format(password=self.password, database=NAME, producer=PRODUCER))
        Path(self.database.data, "pg_hba.conf").write_text(SIGN_IN_RULES)
        self.execute("SELECT pg_reload_conf()")
        login = json.dumps({"username": "master", "password": self.password})
        manager = self.emulator.client("secretsmanager")
        self.master_secret = manager.create_secret(Name=f"{self.folder.name}-master", SecretString=login)["ARN"]

    def create_network(self) -> None:
        """The subnets have no route out, and the database's security group admits nobody."""
        self.vpc = self.ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
        self.ec2.modify_vpc_attribute(VpcId=self.vpc, EnableDnsHostnames={"Value": True})
        self.subnets = [
            self.ec2.create_subnet(VpcId=self.vpc, CidrBlock=f"10.0.{n}.0/24", AvailabilityZone=zone)["Subnet"]["SubnetId"]
            for n, zone in enumerate(ZONES)
        ]
        self.group = self.ec2.create_security_group(VpcId=self.vpc, GroupName=INSTANCE, Description=INSTANCE)["GroupId"]

    def instance(self) -> dict[str, Any]:
        subnets = [
            {"SubnetIdentifier": subnet, "SubnetAvailabilityZone": {"Name": zone}, "SubnetStatus": "Active"}
            for subnet, zone in zip(self.subnets, ZONES, strict=True)
        ]
        return {
            "DBInstanceIdentifier": INSTANCE,
            "DBInstanceArn": f"arn:aws:rds:{REGION}:{self.account}:db:{INSTANCE}",
            "DbiResourceId": RESOURCE_ID,
            "DBInstanceClass": "db.m7g.large",
            "DBInstanceStatus": "available",
            "Engine": "postgres",
            "EngineVersion": self.value("SHOW server_version").split()[0],
            "DBName": NAME,
            "Endpoint": {"Address": HOST, "Port": self.database.port},
            "MasterUsername": "master",
            "MasterUserSecret": {"SecretArn": self.master_secret, "SecretStatus": "active"},
            "IAMDatabaseAuthenticationEnabled": True,
            "PubliclyAccessible": False,
            "VpcSecurityGroups": [{"VpcSecurityGroupId": self.group, "Status": "active"}],
            "DBSubnetGroup": {"DBSubnetGroupName": INSTANCE, "VpcId": self.vpc, "Subnets": subnets},
            "PendingModifiedValues": {},
            "ReadReplicaDBInstanceIdentifiers": [],
        }

    def execute(self, statements: str) -> None:
        with closing(self.database.connect()) as connection:
            connection.cursor().execute(statements)
            connection.commit()

    def value(self, query: str) -> Any:
        return self.database.query(query)[0][0]

    def network(self) -> dict[str, Any]:
        own = [{"Name": "vpc-id", "Values": [self.vpc]}]
        return {
            "groups": {group["GroupId"]: group for group in self.ec2.describe_security_groups(Filters=own)["SecurityGroups"]},
            "endpoints": self.ec2.describe_vpc_endpoints(Filters=own)["VpcEndpoints"],
        }

    def catalog(self) -> Any:
        return self.database.query(Path(__file__).with_name("catalog.sql").read_text())

    def function(self, name: str) -> dict[str, Any]:
        configuration = dict(self.functions.get_function_configuration(FunctionName=name))
        del configuration["ResponseMetadata"]
        return configuration

    def check_code(self, zips: dict[str, Path]) -> None:
        for name, path in zips.items():
            digest = base64.b64encode(hashlib.sha256(path.read_bytes()).digest()).decode()
            expect(self.function(f"outbox-{name}")["CodeSha256"] == digest, f"the {name} function's code is not {path}.")

    def check_sign_in(self, name: str) -> None:
        """The function's role may sign in to this instance with its own login, and not as the master."""
        function = self.function(name)
        login = function["Environment"]["Variables"]["OUTBOX_DATABASE_USER"]
        for user, wanted in [(login, "allowed"), ("master", "implicitDeny")]:
            [result] = self.emulator.client("iam").simulate_principal_policy(
                PolicySourceArn=function["Role"],
                ActionNames=["rds-db:connect"],
                ResourceArns=[f"arn:aws:rds-db:{REGION}:{self.account}:dbuser:{RESOURCE_ID}/{user}"],
            )["EvaluationResults"]
            expect(result["EvalDecision"] == wanted, f"IAM's decision on {name} as {user} is {result}.")


@contextmanager
def new_shop(emulator: Emulator, name: str) -> Generator[Shop]:
    folder = emulator.home.parent / name
    folder.mkdir()
    with Postgres(folder).running() as database:
        shop = Shop(emulator, database, folder)
        try:
            with shop.rds.running():
                yield shop
        except Failure as failure:
            raise Failure(f"{failure}\n{tail(emulator.log)}\n{tail(database.log, 8)}") from failure
        expect(not shop.rds.unscripted, f"RDS got calls that have no scripted reply: {shop.rds.unscripted}")
