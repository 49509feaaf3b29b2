"""Reads a VPC's subnets, routes, endpoints, security groups and network ACLs."""

from dataclasses import dataclass
from functools import cached_property
from ipaddress import IPv4Network, ip_network

from .acl import INTERNET, IPV6_INTERNET, Acls, Passage
from .aws import Aws, Denied
from .common import Json

ZONES = 2
HTTPS = 443
# For Lambda's network interface and a few endpoints.
MIN_FREE_ADDRESSES = 4


@dataclass
class Peer:
    """Something in a VPC that the functions connect to."""

    name: str
    vpc: str
    groups: list[str]
    subnets: list[str]
    port: int


def describe(aws: Aws, operation: str, key: str, name: str, values: list[str]) -> list[Json]:
    """Uses a filter, so an unknown id gives no result instead of an error."""
    return aws.call("ec2", operation, Filters=[{"Name": name, "Values": values}]).get(key, [])


class Vpc:
    """Each list is read when it is first needed, so a denied call only stops the checks that use it."""

    def __init__(self, aws: Aws, vpc_id: str) -> None:
        self.aws, self.id = aws, vpc_id

    def read(self, operation: str, key: str) -> list[Json]:
        return describe(self.aws, operation, key, "vpc-id", [self.id])

    @cached_property
    def subnets(self) -> list[Json]:
        return self.read("describe_subnets", "Subnets")

    @cached_property
    def acls(self) -> Acls:
        acls = Acls(self.read("describe_network_acls", "NetworkAcls"))
        if not all(acls.of(subnet) for subnet in self.subnets):
            raise Denied("this account can't see the network ACL of each subnet")
        return acls

    @cached_property
    def dns_zones(self) -> list[str]:
        """The private zones that the VPC uses, whoever owns them. boto3 has no paginator for this call."""
        names, page = [], {}
        while True:
            reply = self.aws.call("route53", "list_hosted_zones_by_vpc", VPCId=self.id, VPCRegion=self.aws.region, **page)
            names += [zone["Name"] for zone in reply.get("HostedZoneSummaries", [])]
            if not reply.get("NextToken"):
                return names
            page = {"NextToken": reply["NextToken"]}

    @cached_property
    def tables(self) -> list[Json]:
        return self.read("describe_route_tables", "RouteTables")

    @cached_property
    def endpoints(self) -> list[Json]:
        return [one for one in self.read("describe_vpc_endpoints", "VpcEndpoints") if one["State"].lower() in ("available", "pending")]

    @cached_property
    def groups(self) -> dict[str, Json]:
        return {group["GroupId"]: group for group in self.read("describe_security_groups", "SecurityGroups")}

    @cached_property
    def ranges(self) -> list[str]:
        [vpc] = self.read("describe_vpcs", "Vpcs")
        blocks = [block for block in vpc.get("CidrBlockAssociationSet", []) if block["CidrBlockState"]["State"] == "associated"]
        return sorted({vpc["CidrBlock"], *(block["CidrBlock"] for block in blocks)})

    @cached_property
    def has_private_dns(self) -> bool:
        return all(
            self.aws.call("ec2", "describe_vpc_attribute", VpcId=self.id, Attribute=f"enable{name}")[f"Enable{name}"]["Value"]
            for name in ("DnsSupport", "DnsHostnames")
        )

    def table(self, subnet: Json) -> Json:
        """A subnet without a table of its own uses the main one."""
        for key, value in (("SubnetId", subnet["SubnetId"]), ("Main", True)):
            for table in self.tables:
                if any(association.get(key) == value for association in table.get("Associations", [])):
                    return table
        return {}

    def routes(self, subnet: Json) -> list[Json]:
        return [route for route in self.table(subnet).get("Routes", []) if route.get("State") == "active"]

    def way_out(self, subnet: Json, uses_ipv6: bool) -> str:
        """The target of the default route. An internet gateway doesn't count for IPv4, because a function has no public address."""
        for route in self.routes(subnet):
            target = next((value for key, value in route.items() if key.endswith(("GatewayId", "InterfaceId", "NetworkArn"))), "")
            if route.get("DestinationCidrBlock") == "0.0.0.0/0" and not target.startswith("igw-"):
                return target
            if uses_ipv6 and route.get("DestinationIpv6CidrBlock") == "::/0":
                return target
        return ""

    def passage_out(self, subnet: Json, port: int, uses_ipv6: bool) -> Passage:
        """A function with both kinds of address falls back to the one that gets through."""
        has_ipv4 = not uses_ipv6 or self.way_out(subnet, uses_ipv6=False)
        has_ipv6 = uses_ipv6 and any(route.get("DestinationIpv6CidrBlock") == IPV6_INTERNET for route in self.routes(subnet))
        ranges = [IPV6_INTERNET, *([INTERNET] if has_ipv4 else [])] if has_ipv6 else [INTERNET]
        ways = [self.acls.leaving(subnet, port, one) for one in ranges]
        return min(ways, key=lambda way: (bool(way.closed_by()), len(way.narrowed_by())))

    def groups_cut_off_from(self, subnets: list[Json]) -> list[str]:
        """The security groups that let HTTPS out to the internet today, but not to these subnets."""
        outbound = {group: self.rules([group], "IpPermissionsEgress", HTTPS) for group in self.groups}
        ranges = [subnet["CidrBlock"] for subnet in subnets]
        return sorted(group for group, rules in outbound.items() if reaches_internet(rules) and not includes_all(rules, ranges))

    def has_route_out(self, subnet: Json) -> bool:
        """Whether an application in this subnet might reach AWS's services today."""
        return not self.table(subnet) or any(leads_out(route) for route in self.routes(subnet))

    def has_neighbours(self, subnet: Json) -> bool:
        return any(route.keys() & {"TransitGatewayId", "VpcPeeringConnectionId", "CoreNetworkArn"} for route in self.routes(subnet))

    def endpoints_for(self, service: str, region: str) -> list[Json]:
        return [endpoint for endpoint in self.endpoints if endpoint.get("ServiceName", "").endswith(f".{region}.{service}")]

    def rules(self, groups: list[str], direction: str, port: int) -> list[Json]:
        rules = [rule for group in groups for rule in self.groups.get(group, {}).get(direction, [])]
        return [rule for rule in rules if covers(rule, port)]


def leads_out(route: Json) -> bool:
    """A route to a prefix list is that of a gateway endpoint."""
    is_gateway_endpoint = route.get("GatewayId", "").startswith("vpce-") and "DestinationPrefixListId" in route
    return route.get("GatewayId") != "local" and not is_gateway_endpoint


def ids(subnets: list[Json]) -> str:
    return ", ".join(subnet["SubnetId"] for subnet in subnets)


def one_per_zone(subnets: list[Json]) -> list[Json]:
    first: dict[str, Json] = {}
    for subnet in subnets:
        first.setdefault(subnet["AvailabilityZone"], subnet)
    return list(first.values())[:ZONES]


def covers(rule: Json, port: int) -> bool:
    return rule["IpProtocol"] == "-1" or (rule["IpProtocol"] in ("tcp", "6") and rule["FromPort"] <= port <= rule["ToPort"])


def names_any(rules: list[Json], groups: list[str]) -> bool:
    return any(pair.get("GroupId") in groups for rule in rules for pair in rule.get("UserIdGroupPairs", []))


def reaches_internet(rules: list[Json]) -> bool:
    """A single address is some partner's, because AWS's services have many."""
    ranges = [item["CidrIp"] for rule in rules for item in rule.get("IpRanges", [])]
    ranges += [item["CidrIpv6"] for rule in rules for item in rule.get("Ipv6Ranges", [])]
    networks = [ip_network(one, strict=False) for one in ranges]
    return any(one.prefixlen == 0 or (one.is_global and one.num_addresses > 1) for one in networks)


def includes_all(rules: list[Json], ranges: list[str]) -> bool:
    allowed = [IPv4Network(item["CidrIp"], strict=False) for rule in rules for item in rule.get("IpRanges", [])]
    return all(any(IPv4Network(addresses).subnet_of(network) for network in allowed) for addresses in ranges)
