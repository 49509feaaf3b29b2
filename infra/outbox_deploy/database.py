"""Looks up an RDS instance or a cluster, and checks that the functions could sign in. It never changes the database."""

from contextlib import suppress
from dataclasses import dataclass

from .aws import Aws, Denied, Missing
from .common import Error, Json, merge, split
from .plan import Plan, overrides

OLDEST_POSTGRES = 14
DOWN = ("creating", "deleting", "failed", "inaccessible", "incompatible-network", "starting", "stopped", "stopping", "storage-full")
BY_HAND = "migrate from your machine (docs/deploying/deploy-by-hand.md), and pass --parameter-overrides MigrateInDeploy=false"


@dataclass
class Database:
    # "instance" or "cluster", as in the AWS CLI's commands.
    kind: str
    name: str
    arn: str
    status: str
    resource_id: str
    host: str
    port: str
    first_database: str
    # RDS's whole description, for the fields that both kinds name alike.
    details: Json

    @property
    def major_version(self) -> int:
        return int(self.details["EngineVersion"].partition(".")[0])

    @property
    def is_express(self) -> bool:
        """Aurora's express configuration has no VPC, and a certificate of a public authority."""
        return self.details.get("VPCNetworkingEnabled") is False


def describe(aws: Aws, kind: str, name: str = "") -> list[Database]:
    title = f"DB{kind.title()}"
    request: Json = {f"{title}Identifier": name} if name else {}
    try:
        found = aws.call("rds", f"describe_db_{kind}s", **request).get(f"{title}s", [])
    except Missing:
        return []
    return [of_cluster(details) if kind == "cluster" else of_instance(details) for details in found]


def of_instance(details: Json) -> Database:
    return Database(
        kind="instance",
        name=details["DBInstanceIdentifier"],
        arn=details["DBInstanceArn"],
        status=details["DBInstanceStatus"],
        resource_id=details["DbiResourceId"],
        host=details.get("Endpoint", {}).get("Address", ""),
        port=str(details.get("Endpoint", {}).get("Port", "")),
        first_database=details.get("DBName", ""),
        details=details,
    )


def of_cluster(details: Json) -> Database:
    return Database(
        kind="cluster",
        name=details["DBClusterIdentifier"],
        arn=details["DBClusterArn"],
        status=details["Status"],
        resource_id=details["DbClusterResourceId"],
        host=details.get("Endpoint", ""),
        port=str(details.get("Port", "")),
        first_database=details.get("DatabaseName", ""),
        details=details,
    )


def find(aws: Aws, name: str) -> Database:
    kinds = ["cluster"] if ":cluster:" in name else ["instance"] if ":db:" in name else ["cluster", "instance"]
    found, denied = {}, None
    for kind in kinds:
        try:
            for database in describe(aws, kind, name):
                # A cluster's instance may become a reader, and IAM knows only the cluster's id.
                cluster = database.details.get("DBClusterIdentifier") if kind == "instance" else None
                found |= {whole.arn: whole for whole in (describe(aws, "cluster", cluster) if cluster else [database])}
        except Denied as error:
            denied = error
    if len(found) > 1:
        raise Error(f"a cluster and an instance are both named {name}. Give --database one of these: {', '.join(found)}")
    if found:
        return found.popitem()[1]
    if denied:
        raise denied
    others = []
    with suppress(Denied):
        others = [other.name for kind in kinds for other in describe(aws, kind) if "postgres" in other.details["Engine"]]
    hint = f", or choose one of these: {', '.join(others[:20])}" if others else ""
    raise Error(f"account {aws.account} has no database {name} in {aws.region}. Check --region and --profile{hint}")


def identify(plan: Plan, name: str) -> None:
    """Only makes sure that the stack is this database's."""
    with plan.checking(f"whether the stack serves {name}"):
        check_host(plan, find(plan.aws, name))
        return
    check_name(plan, name)


def look_up(plan: Plan, name: str) -> Database | None:
    database = None
    with plan.checking("the database, its IAM authentication and its security group"):
        database = find(plan.aws, name)
    if database:
        plan.facts.append(("Database", f"{database.name} ({database.details['Engine']} {database.details['EngineVersion']})"))
        check_state(plan, database)
        check_host(plan, database)
        take_values(plan, database)
    else:
        check_name(plan, name)
        plan.fill("DatabasePort", plan["DatabasePort"])
        for_iam = ["DatabaseResourceId"] if plan["DatabaseAuth"] == "iam" else []
        for_migration = ["MigrationSecretArn"] if plan["MigrateInDeploy"] == "true" else []
        plan.require("DatabaseHost", "DatabaseName", *for_iam, *for_migration)
    return database


def check_state(plan: Plan, database: Database) -> None:
    details = database.details
    if "postgres" not in details["Engine"]:
        raise Error(f"{database.name} runs {details['Engine']}. The outbox needs PostgreSQL, so choose another --database")
    if database.major_version < OLDEST_POSTGRES:
        plan.stop(f"{database.name} runs Postgres {database.major_version}", f"Upgrade it to {OLDEST_POSTGRES} or newer")
    if database.status.startswith(DOWN):
        plan.stop(f"{database.name} is {database.status}", "Start it or wait for it, until RDS shows it as available")
    # Aurora Serverless v1 has no instances.
    if database.kind == "cluster" and not details.get("DBClusterMembers") and details.get("EngineMode") != "serverless":
        plan.stop(f"The cluster {database.name} has no instance, so it takes no connections", "Add a writer instance to it")
    if source := details.get("ReadReplicaSourceDBInstanceIdentifier") or details.get("ReplicationSourceIdentifier"):
        plan.stop(f"{database.name} is a read replica, and the relay must write", f"Pass --database {source}")
    if details.get("ServerlessV2ScalingConfiguration", {}).get("MinCapacity") == 0:
        plan.pausing_provider = "Aurora"


def check_host(plan: Plan, database: Database) -> None:
    """A stack that moved to another database by mistake would leave the first one's messages unsent."""
    deployed = plan.stack.live_parameters.get("DatabaseHost")
    host = plan["DatabaseHost"] or database.host
    # An earlier run has confirmed a proxy's or a pooler's host if it has saved this database's id.
    fits = host == database.host or database.resource_id in split(plan["DatabaseResourceId"])
    if (not fits or deployed not in (None, host)) and "DatabaseHost" not in plan.by_hand:
        other = deployed if deployed not in (None, database.host) else host
        raise Error(
            f"the stack {plan.stack.name} is set up for {other}, but {database.name} is at {database.host}. For a second stack, pass "
            f"--stack-name and --config-env. Otherwise confirm the host that you want with {overrides('DatabaseHost')}"
        )


def check_name(plan: Plan, name: str) -> None:
    """Without a look-up, only the start of an RDS host shows which database it is."""
    host = plan["DatabaseHost"].lower()
    has_name = ".rds." in host and ".proxy-" not in host
    if has_name and host.partition(".")[0] != name.rpartition(":")[2].lower() and "DatabaseHost" not in plan.by_hand:
        raise Error(
            f"the stack {plan.stack.name} is set up for {host}, which doesn't seem to be {name}. For a second stack, pass "
            f"--stack-name and --config-env. Otherwise confirm the host that you want with {overrides('DatabaseHost')}"
        )


def take_values(plan: Plan, database: Database) -> None:
    plan.fill("DatabaseHost", database.host)
    plan.fill("DatabasePort", database.port)
    plan.fill("DatabaseName", database.first_database)
    plan.parameters["DatabaseResourceId"] = merge(plan["DatabaseResourceId"], [database.resource_id])
    if not plan["DatabaseName"]:
        plan.stop(f"RDS doesn't know which database in {database.name} your application uses", f"Pass {overrides('DatabaseName')}")
    if plan["DatabaseHost"] == database.host and database.port not in ("", plan["DatabasePort"]) and "DatabasePort" not in plan.by_hand:
        plan.stop(f"{database.name} listens on port {database.port}, not {plan['DatabasePort']}", f"Pass {overrides('DatabasePort')}")
    if database.is_express:
        plan.parameters.setdefault("SubnetIds", "")
        plan.fill("DatabaseTrust", "public")
    if plan["MigrateInDeploy"] == "true":
        take_master(plan, database)


def take_master(plan: Plan, database: Database) -> None:
    master = database.details.get("MasterUserSecret", {})
    plan.fill("MigrationSecretArn", master.get("SecretArn", ""))
    if not plan["MigrationSecretArn"] and database.is_express:
        plan.stop(f"The master of {database.name} signs in only with IAM, and the migration needs a password", f"Instead, {BY_HAND}")
    elif not plan["MigrationSecretArn"]:
        plan.stop(
            f"RDS doesn't manage the master password of {database.name}, so the migration has no login",
            f'Store {{"username": "{database.details.get("MasterUsername", "...")}", "password": "..."}} in Secrets Manager, '
            f"or find the secret that has it.\nThen pass {overrides('MigrationSecretArn')}\nIf the master has no password, {BY_HAND}",
        )
    elif ":secret:rds!" in plan["MigrationSecretArn"] and master.get("SecretArn") not in (None, plan["MigrationSecretArn"]):
        cure = f"Pass --parameter-overrides 'MigrationSecretArn={master['SecretArn']}'"
        plan.stop(f"MigrationSecretArn is the master secret of another database than {database.name}", cure)


def check_iam(plan: Plan, database: Database) -> None:
    if plan["DatabaseAuth"] != "iam" or database.details.get("IAMDatabaseAuthenticationEnabled"):
        return
    is_pending = database.details.get("PendingModifiedValues", {}).get("IAMDatabaseAuthenticationEnabled")
    profile = f" --profile {plan.aws.profile}" if plan.aws.profile else ""
    plan.stop(
        f"IAM authentication is {'still pending' if is_pending else 'off'} for {database.name}",
        "To leave the database as it is, use generated passwords: --parameter-overrides DatabaseAuth=secret\n"
        "Or turn it on. It needs 300 to 1,000 MiB of spare memory, and this command also applies other pending changes:\n"
        f"  aws rds modify-db-{database.kind} --db-{database.kind}-identifier {database.name} "
        f"--enable-iam-database-authentication --apply-immediately --region {plan.aws.region}{profile}",
    )
