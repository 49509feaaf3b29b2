"""Checks the connections that the functions make, and plans the rules and endpoints that are missing."""

from . import setup
from .acl import Passage
from .aws import Denied
from .common import Json
from .endpoints import Endpoint
from .plan import Plan, overrides
from .vpc import HTTPS, Peer, Vpc, ids, includes_all, names_any

INLINE_RULES = "If Terraform's inline rules manage that group, its next apply removes this rule. Then pass SecurityGroupIds instead"


class Paths:
    def __init__(self, plan: Plan, vpc: Vpc, subnets: list[Json], groups: list[str]) -> None:
        self.plan, self.vpc, self.subnets, self.groups = plan, vpc, subnets, groups
        self.has_new_group = "SecurityGroupIds" in plan.pending
        self.has_own_group = self.has_new_group or plan.setup.stack.outputs.get("FunctionGroup") in groups
        self.uses_ipv6 = plan["Ipv6DualStack"] == "on"

    def reach(self, service: str, region: str) -> None:
        plan, vpc = self.plan, self.vpc
        endpoints = vpc.endpoints_for(service, region)
        gateways = {table: endpoint["VpcEndpointId"] for endpoint in endpoints for table in endpoint.get("RouteTableIds", [])}
        # With private DNS, all calls go to the endpoint, even if there is NAT too.
        for endpoint in endpoints:
            if endpoint.get("PrivateDnsEnabled") and not endpoint.get("DnsOptions", {}).get("PrivateDnsOnlyForInboundResolverEndpoint"):
                plan.facts.append(("Route", f"to {service} through {endpoint['VpcEndpointId']}"))
                groups = [group["GroupId"] for group in endpoint.get("Groups", [])]
                self.admit(Peer(f"the {service} endpoint", vpc.id, groups, endpoint.get("SubnetIds", []), HTTPS))
                return
        if not all(vpc.table(subnet) for subnet in self.subnets):
            plan.notes.append(f"Not checked: the route to {service}, because this account sees no route table for the subnets")
            return
        ways = [gateways.get(vpc.table(subnet)["RouteTableId"]) or vpc.way_out(subnet, self.uses_ipv6) for subnet in self.subnets]
        if cut_off := [subnet for subnet, way in zip(self.subnets, ways, strict=True) if not way]:
            Endpoint(plan, vpc, service, region, cut_off).add(self.subnets, self.has_own_group)
        else:
            plan.facts.append(("Route", f"to {service} through {', '.join(dict.fromkeys(ways))}"))
            for way in set(ways) - set(gateways.values()):
                if not way.startswith(("nat-", "eigw-", "igw-")):
                    plan.notes.append(f"Not checked: whether {way} leads to AWS's services")
            self.check_acls_out("AWS's services", HTTPS)
        with plan.checking("the functions' outbound rules"):
            self.check_outbound(service, [], HTTPS)

    def reach_public_database(self, port: int) -> None:
        with self.plan.checking("the route to the database"):
            if cut_off := [subnet for subnet in self.subnets if not self.vpc.way_out(subnet, self.uses_ipv6)]:
                cure = f"Leave SubnetIds empty, or choose private subnets with a NAT gateway: {overrides('SubnetIds')}"
                self.plan.stop(f"The database has a public address, and there is no route to the internet from {ids(cut_off)}", cure)
            self.check_acls_out("the database", port)
            self.check_outbound("the database", [], port)

    def check_probe(self) -> None:
        """The probe alone isn't worth an endpoint's price."""
        plan, vpc = self.plan, self.vpc
        has_endpoint = any(endpoint.get("PrivateDnsEnabled") for endpoint in vpc.endpoints_for("sqs", plan.aws.region))
        if has_endpoint or all(vpc.way_out(subnet, self.uses_ipv6) for subnet in self.subnets):
            self.reach("sqs", plan.aws.region)
        else:
            plan.probe_caveat = "No test message was sent, because the functions have no route to SQS."
            plan.notes.append("There is no route to SQS. The relay needs none, but outbox verify can't send its test message")

    def admit(self, peer: Peer) -> None:
        if peer.vpc != self.vpc.id:
            self.unchecked(peer.name, f"it isn't known to be in {self.vpc.id}")
            return
        with self.plan.checking("the network ACLs"):
            places = [place for place in self.vpc.subnets if place["SubnetId"] in peer.subnets]
            for subnet in self.subnets if places else ():
                self.check_acls(peer.name, subnet, [self.vpc.acls.between(subnet, place, peer.port) for place in places])
        try:
            visible = sorted(set(peer.groups) & self.vpc.groups.keys())
        except Denied as denied:
            self.unchecked(peer.name, str(denied))
            return
        self.check_outbound(peer.name, peer.groups, peer.port)
        rules = self.vpc.rules(visible, "IpPermissions", peer.port)
        if names_any(rules, self.groups) or includes_all(rules, [subnet["CidrBlock"] for subnet in self.subnets]):
            return
        if not visible:
            self.unchecked(peer.name, "this account can't see its security group")
        elif any(rule.get("PrefixListIds") for rule in rules) and not self.has_new_group:
            self.unchecked(peer.name, "its rule has a prefix list")
        else:
            self.add_rule(peer, visible[0])

    def add_rule(self, peer: Peer, group: str) -> None:
        cause = f"The security group of {peer.name} doesn't admit the functions"
        if "rules" in self.plan.declined:
            self.plan.notes.append(f"{cause}, and you declined a rule for port {peer.port} in {group}")
            return
        source = {"Ref": "FunctionGroup"} if self.has_own_group else self.groups[0]
        rule = setup.tcp(peer.port, GroupId=group, SourceSecurityGroupId=source, Description="Functions of the outbox relay")
        name = f"Rule{group}Port{peer.port}{'' if self.has_own_group else source}".replace("-", "")
        action = f"add a rule for port {peer.port} to {group}\n{INLINE_RULES}"
        self.plan.change_network(name, setup.resource("EC2::SecurityGroupIngress", **rule), cause, action)

    def unchecked(self, peer: str, reason: str) -> None:
        self.plan.notes.append(f"Not checked: whether {peer} admits the functions, because {reason}")
        if self.has_new_group and "rules" not in self.plan.declined:
            cure = f"Name one that does: {overrides('SecurityGroupIds')}\nOr go on with a new one: --decline rules"
            self.plan.stop(f"A new security group may not reach {peer}", cure)

    def check_acls_out(self, peer: str, port: int) -> None:
        with self.plan.checking("the network ACLs"):
            for subnet in self.subnets:
                self.check_acls(peer, subnet, [self.vpc.passage_out(subnet, port, self.uses_ipv6)])

    def check_acls(self, peer: str, subnet: Json, passages: list[Passage]) -> None:
        """The peer may be at the end of any of the passages."""
        acls = ", ".join(sorted({acl for passage in passages for acl in passage.narrowed_by()}))
        way = f"from {subnet['SubnetId']} to {peer}"
        if all(passage.closed_by() for passage in passages):
            cure = f"Allow port {passages[0].port} and replies on ports 1024 to 65535, or pass {overrides('SubnetIds')}"
            self.plan.stop(f"A network ACL ({acls}) blocks the way {way}", cure)
        elif acls:
            self.plan.notes.append(f"A network ACL ({acls}) may block some connections {way}. Replies need ports 1024 to 65535")

    def check_outbound(self, peer: str, peer_groups: list[str], port: int) -> None:
        if self.has_new_group:
            return
        if unknown := [group for group in self.groups if group not in self.vpc.groups]:
            self.plan.stop(f"{self.vpc.id} has no security group {', '.join(unknown)}", "Correct SecurityGroupIds")
            return
        rules = self.vpc.rules(self.groups, "IpPermissionsEgress", port)
        if names_any(rules, peer_groups) or includes_all(rules, ["0.0.0.0/0"]):
            return
        if any(rule.get("IpRanges") or rule.get("Ipv6Ranges") or rule.get("PrefixListIds") for rule in rules):
            self.plan.notes.append(f"Not checked: whether the addresses in the functions' outbound rules include {peer}")
        else:
            self.plan.stop(f"The functions may not connect to {peer}", f"Add an outbound rule for port {port} to {self.groups[0]}")
