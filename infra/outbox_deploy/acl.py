"""Evaluates network ACLs for TCP. They keep no state, so a reply needs a rule of its own."""

from dataclasses import dataclass
from functools import reduce
from ipaddress import ip_network
from operator import and_, or_

from .common import Json

INTERNET = "0.0.0.0/0"
IPV6_INTERNET = "::/0"


def ports(first: int, last: int) -> int:
    """A set of ports is a number with one bit for each."""
    return (1 << (last + 1)) - (1 << first)


# Lambda and NAT gateways may expect a reply on any of these.
REPLY_PORTS = ports(1024, 65535)


@dataclass
class Gate:
    """The ports that one direction of an ACL allows for all addresses of a range, and for some of them."""

    acl: str
    always: int
    sometimes: int


def gate(acl: Json, addresses: str, is_egress: bool) -> Gate:
    key = "Ipv6CidrBlock" if ":" in addresses else "CidrBlock"
    entries = [one for one in acl["Entries"] if one["Egress"] == is_egress and one.get(key) and one["Protocol"] in ("-1", "6")]
    rules = [(span(entry[key]), entry) for entry in sorted(entries, key=lambda entry: entry["RuleNumber"])]
    # The verdict can only change where a rule's range starts or ends.
    whole = span(addresses)
    edges = {whole.start} | {edge for covered, _ in rules for edge in (covered.start, covered.stop) if edge in whole}
    verdicts = [allowed([entry for covered, entry in rules if edge in covered]) for edge in edges]
    return Gate(acl["NetworkAclId"], reduce(and_, verdicts), reduce(or_, verdicts))


def span(addresses: str) -> range:
    network = ip_network(addresses, strict=False)
    return range(int(network.network_address), int(network.broadcast_address) + 1)


def allowed(entries: list[Json]) -> int:
    """The first entry that has a port decides."""
    result = decided = 0
    for entry in entries:
        limits = entry.get("PortRange", {}) if entry["Protocol"] == "6" else {}
        covered = ports(limits.get("From", 0), limits.get("To", 65535))
        if entry["RuleAction"] == "allow":
            result |= covered & ~decided
        decided |= covered
    return result


@dataclass
class Passage:
    """The gates that a connection's requests and replies pass."""

    port: int
    requests: list[Gate]
    replies: list[Gate]

    def closed_by(self) -> list[str]:
        """The ACLs that let no such connection through."""
        acls = [one.acl for one in self.requests if not one.sometimes & ports(self.port, self.port)]
        return acls + [one.acl for one in self.replies if not one.sometimes & REPLY_PORTS]

    def narrowed_by(self, reply_ports: int = REPLY_PORTS) -> list[str]:
        """The ACLs that stop at least some of them."""
        acls = [one.acl for one in self.requests if not one.always & ports(self.port, self.port)]
        return acls + [one.acl for one in self.replies if reply_ports & ~one.always]


def has_ipv6(subnet: Json) -> bool:
    return any(block.get("Ipv6CidrBlockState", {}).get("State") == "associated" for block in subnet.get("Ipv6CidrBlockAssociationSet", []))


class Acls:
    def __init__(self, acls: list[Json]) -> None:
        self.default = next((acl for acl in acls if acl.get("IsDefault")), {})
        self.by_subnet = {association["SubnetId"]: acl for acl in acls for association in acl.get("Associations", [])}

    def of(self, subnet: Json) -> Json:
        return self.by_subnet.get(subnet["SubnetId"], self.default)

    def between(self, client: Json, server: Json, port: int) -> Passage:
        if client["SubnetId"] == server["SubnetId"]:
            return Passage(port, [], [])
        passage = self.leaving(client, port, server["CidrBlock"])
        passage.requests.append(gate(self.of(server), client["CidrBlock"], is_egress=False))
        passage.replies.append(gate(self.of(server), client["CidrBlock"], is_egress=True))
        return passage

    def leaving(self, client: Json, port: int, addresses: str = INTERNET) -> Passage:
        acl = self.of(client)
        return Passage(port, [gate(acl, addresses, is_egress=True)], [gate(acl, addresses, is_egress=False)])

    def would_cut_off(self, client: Json, server: Json, port: int) -> list[str]:
        """The ACLs that would stop a connection which works today, if it went to the server's subnet instead of the internet."""
        ways = [self.leaving(client, port, internet) for internet in ([INTERNET, IPV6_INTERNET] if has_ipv6(client) else [INTERNET])]
        today = [way.replies[0].sometimes & REPLY_PORTS for way in ways if not way.closed_by()]
        return self.between(client, server, port).narrowed_by(reduce(or_, today)) if today else []
