"""Chooses the functions' subnets, and plans their way to the database and to each service."""

from contextlib import suppress

from . import setup
from .acl import has_ipv6
from .aws import Denied
from .common import Json, split
from .database import Database
from .destinations import GRANTS, target_arns
from .paths import Paths
from .plan import Plan, overrides
from .template import has_archive
from .vpc import HTTPS, MIN_FREE_ADDRESSES, ZONES, Peer, Vpc, describe, ids, one_per_zone


def look_up(plan: Plan, database: Database | None, proxy: Peer | None) -> None:
    if plan.parameters.get("SubnetIds") == "":
        plan.facts.append(("Network", "no VPC"))
        if proxy or (database and database.details.get("PubliclyAccessible") is False):
            plan.stop(f"{plan['DatabaseHost']} is private, but SubnetIds is empty", f"Pass {overrides('SubnetIds')}")
        if plan.changes("SubnetIds", "DatabaseHost"):
            plan.notes.append("The functions have no fixed address, so the database must admit connections from anywhere")
        return
    home, subnets = Peer("the database", "", [], [], int(plan["DatabasePort"])), []
    with plan.checking("the database's VPC and its security group"):
        home = as_peer(plan, database) if database else home
    with plan.checking("the subnets, their routes and the security groups"):
        if plan["SubnetIds"]:
            subnets = given_subnets(plan)
        elif home.vpc:
            subnets = choose_subnets(plan, proxy if proxy and proxy.vpc == home.vpc else home)
    vpc_id = subnets[0]["VpcId"] if subnets else plan["VpcId"] or home.vpc
    groups = function_groups(plan, vpc_id)
    plan.require("SubnetIds", *([] if groups else ["SecurityGroupIds"]))
    plan.facts.append(("Subnets", ", ".join(split(plan["SubnetIds"]))))
    if not (subnets and vpc_id):
        if "SecurityGroupIds" in plan.pending:
            plan.stop("The database may not admit a new security group", f"Name one that it admits: {overrides('SecurityGroupIds')}")
        return
    check_subnets(plan, subnets)
    paths = Paths(plan, Vpc(plan.aws, vpc_id), subnets, groups)
    if proxy:
        paths.admit(proxy)
    if plan.is_database_public:
        paths.reach_public_database(home.port)
    elif not proxy or plan["MigrationSecretArn"]:
        paths.admit(home)

    needed = services(plan.values, plan.aws.region)
    for service, region in needed:
        with plan.checking(f"the route to {service}"):
            paths.reach(service, region)
    if ("sqs", plan.aws.region) not in needed:
        with plan.checking("the route to sqs, for the test message"):
            paths.check_probe()


def skip(plan: Plan) -> None:
    """outbox verify also passes if the functions can't reach SQS with its test message."""
    if plan["SubnetIds"] and ("sqs", plan.aws.region) not in services(plan.values, plan.aws.region):
        plan.probe_caveat = "A test message was sent only if the functions have a route to SQS. See the report above."


def as_peer(plan: Plan, database: Database) -> Peer:
    home = subnet_group(plan, database)
    groups = [group["VpcSecurityGroupId"] for group in database.details.get("VpcSecurityGroups", [])]
    subnets = [subnet["SubnetIdentifier"] for subnet in home.get("Subnets", [])]
    return Peer(database.name, home.get("VpcId", ""), groups, subnets, int(plan["DatabasePort"]))


def subnet_group(plan: Plan, database: Database) -> Json:
    group = database.details.get("DBSubnetGroup", {})
    # A cluster has only the name.
    if isinstance(group, str):
        return next(iter(plan.aws.call("rds", "describe_db_subnet_groups", DBSubnetGroupName=group).get("DBSubnetGroups", [])), {})
    return group


def given_subnets(plan: Plan) -> list[Json]:
    wanted = split(plan["SubnetIds"])
    subnets = describe(plan.aws, "describe_subnets", "Subnets", "subnet-id", wanted)
    if unknown := set(wanted) - {subnet["SubnetId"] for subnet in subnets}:
        plan.stop(f"{plan.aws.region} has no subnet {', '.join(sorted(unknown))}", "Correct SubnetIds")
    if len({subnet["VpcId"] for subnet in subnets}) > 1:
        plan.stop("The subnets are in different VPCs", "Correct SubnetIds")
    if only_ipv6 := [subnet for subnet in subnets if not subnet.get("CidrBlock")]:
        plan.stop(f"Lambda can't use {ids(only_ipv6)}, which has only IPv6", "Correct SubnetIds")
    return [subnet for subnet in subnets if subnet not in only_ipv6]


def choose_subnets(plan: Plan, peer: Peer) -> list[Json]:
    """Prefers subnets that can work, then those with a way out, which need no endpoints, and then the database's own."""
    vpc, uses_ipv6 = Vpc(plan.aws, peer.vpc), plan["Ipv6DualStack"] == "on"
    own = [subnet for subnet in vpc.subnets if subnet["SubnetId"] in peer.subnets]
    # Other zones may be Local Zones, where Lambda doesn't run.
    zones = {subnet["AvailabilityZone"] for subnet in own}
    usable = [one for one in vpc.subnets if one["AvailabilityZone"] in zones and one.get("CidrBlock")]
    usable = [one for one in usable if one["AvailableIpAddressCount"] >= MIN_FREE_ADDRESSES]
    if not usable:
        plan.stop(f"{vpc.id} has no subnet with free addresses in the database's zones", "Add a private subnet in two of those zones")
        return []

    def is_blocked(subnet: Json) -> bool:
        # The checks of the chosen subnets report a denial.
        with suppress(Denied):
            passages = [vpc.passage_out(subnet, HTTPS, uses_ipv6), *(vpc.acls.between(subnet, place, peer.port) for place in own)]
            return any(passage.closed_by() for passage in passages)
        return False

    def flaws(subnet: Json) -> tuple[bool, bool, bool]:
        return uses_ipv6 and not has_ipv6(subnet), is_blocked(subnet), not vpc.way_out(subnet, uses_ipv6)

    def rank(subnet: Json) -> tuple[bool, bool, str]:
        return not vpc.way_out(subnet, uses_ipv6).startswith("nat-"), subnet not in own, subnet["SubnetId"]

    # A second zone isn't worth a subnet that is worse than the first.
    fewest = min(map(flaws, usable))
    chosen = one_per_zone(sorted((subnet for subnet in usable if flaws(subnet) == fewest), key=rank))
    plan.fill("SubnetIds", ",".join(subnet["SubnetId"] for subnet in chosen))
    return chosen


def check_subnets(plan: Plan, subnets: list[Json]) -> None:
    if len({subnet["AvailabilityZone"] for subnet in subnets}) < ZONES and plan.changes("SubnetIds"):
        plan.notes.append("The subnets are in one zone, so the relay stops if that zone fails")
    if plan["Ipv6DualStack"] == "on" and (only_ipv4 := [subnet for subnet in subnets if not has_ipv6(subnet)]):
        cure = "Give them an IPv6 range, or pass --parameter-overrides Ipv6DualStack=off"
        plan.stop(f"Ipv6DualStack is on, but there are no IPv6 addresses in {ids(only_ipv4)}", cure)


def function_groups(plan: Plan, vpc_id: str | None) -> list[str]:
    if not plan["SecurityGroupIds"]:
        if own := plan.stack.outputs.get("SecurityGroup"):
            return [own]
        # The template's own group would come too late: the database must admit it before the migration.
        if vpc_id:
            group = setup.function_group(vpc_id, int(plan["DatabasePort"]))
            plan.provide("SecurityGroupIds", "FunctionGroup", group, "a security group for the functions", "sg-new")
    return split(plan["SecurityGroupIds"])


def gains_service(plan: Plan) -> bool:
    return not set(services(plan.values, plan.aws.region)) <= set(services(plan.deployed, plan.aws.region))


def services(values: dict[str, str], home: str) -> list[tuple[str, str]]:
    """The endpoints that the functions call, each with its region. `home` is the stack's region."""
    secrets = ["MigrationSecretArn", *(["RelaySecretArn", "AdminSecretArn"] if values["DatabaseAuth"] == "secret" else [])]
    arns = [arn for name in (*GRANTS.values(), *secrets) for arn in split(values[name]) if arn.count(":") >= 5]
    needed = set()
    for arn in [*arns, *target_arns(values["Destinations"], home).values()]:
        service, region = arn.split(":")[2:4]
        needed.add(("eventsv2" if ":event-busv2/" in arn else service, home if "*" in region else region))
    optional = {
        "sqs": values["WakeUp"] == "true",
        "s3": has_archive(values) or values["ClaimCheckLocation"],
        "lambda": int(values["FanoutThreshold"]),
        "secretsmanager": values["SourceSecretPrefix"],
    }
    return sorted(needed | {(service, home) for service, is_used in optional.items() if is_used})
