"""The network and the proxy that `deploy --database` finds in an account."""

import json
import re

from cfnlint.api import lint
from moto_account import HOST, REGION, arn, rule
from test_deploy import QUEUE
from test_deploy_database import AGREED, FOUR, SET, Case

VPC, ANYWHERE = "10.0.0.0/16", "0.0.0.0/0"
ONLY_POSTGRES = (f"in allow {VPC} 5432-5432", f"out allow {VPC} 1024-65535")
OPEN = (f"in allow {ANYWHERE} 0-65535", f"out allow {ANYWHERE} 0-65535")
OPEN_FOR_IPV6 = ("in allow ::/0 0-65535", "out allow ::/0 0-65535")
PROXY = f"shop.proxy-abc.{REGION}.rds.amazonaws.com"
THROUGH = f"{AGREED} {SET} DatabaseHost={PROXY}"


class Routes(Case):
    def test_an_archive_that_is_off_needs_no_route_to_s3(self) -> None:
        self.aws.remove_nat()
        self.deploys(f"{AGREED} {SET} ArchiveLocation=off")
        self.assertNotIn("S3Endpoint", self.prerequisites())
        self.has(ArchiveLocation="off", RetentionHours="")

    def test_an_isolated_vpc_gets_endpoints_at_their_price_in_a_valid_template(self) -> None:
        self.aws.remove_nat()
        self.stops(f"{FOUR} --yes", "no route to sqs", "no route to secretsmanager", "$29.20  VPC endpoints", "--change-network")
        self.deploys(f"{AGREED} {SET} ArchiveLocation=s3://archive DatabaseAuth=secret")
        made = self.prerequisites()
        self.assertEqual(made["SqsEndpoint"]["SubnetIds"], ["subnet-dba", "subnet-dbb"])
        self.assertEqual(made["S3Endpoint"]["RouteTableIds"], ["rtb-db"])
        self.assertEqual([one["CidrIp"] for one in made["EndpointGroup"]["SecurityGroupIngress"]], [VPC, "10.1.0.0/16"])
        with_real_ids = re.sub(r'"(vpc|sg|subnet)-(\w+)"', lambda id: f'"{id[1]}-{id[2]:0>8}"', self.aws.templates["outbox-setup"])
        self.assertEqual(lint(with_real_ids), [])
        self.changes_nothing()
        self.deploys(f"{AGREED} --destination events={arn('sns', 'events')}")
        self.assertEqual(self.prerequisites().keys(), made.keys() | {"SnsEndpoint"})

    def test_a_topic_needs_no_sqs_endpoint_but_then_gets_no_test_message(self) -> None:
        self.aws.remove_nat()
        self.assertIn("No test message was sent", self.deploys(AGREED.replace(QUEUE, arn("sns", "events"))))
        self.assertNotIn("SqsEndpoint", self.prerequisites())

    def test_an_internet_gateway_is_no_route(self) -> None:
        self.aws.make_app_public()
        self.stops(f"{FOUR} --yes", "no route to sqs", "add an endpoint", "aws:SourceIp")

    def test_the_plan_warns_of_an_interruption_only_if_the_application_can_already_call_the_service(self) -> None:
        warning = "may briefly interrupt your application's own calls to sqs"
        self.aws.remove_nat()
        self.assertNotIn(warning, self.run_command(FOUR)[1])
        gateway = self.aws.ec2("CreateInternetGateway")["InternetGateway"]["InternetGatewayId"]
        self.aws.ec2("CreateRoute", RouteTableId="rtb-app", DestinationCidrBlock=ANYWHERE, GatewayId=gateway)
        self.stops(FOUR, warning)

    def test_no_endpoint_is_added_if_a_security_group_allows_only_the_internet(self) -> None:
        self.aws.make_app_public()
        everything = {"IpProtocol": "-1", "IpRanges": [{"CidrIp": ANYWHERE}]}
        self.aws.ec2("RevokeSecurityGroupEgress", GroupId="sg-app", IpPermissions=[everything])
        self.aws.ec2("AuthorizeSecurityGroupEgress", GroupId="sg-app", IpPermissions=[rule(443, "52.0.0.0/8")])
        self.stops(AGREED, "outbound rules of sg-app", "Add an outbound rule for port 443", "--decline endpoints")
        self.aws.ec2("AuthorizeSecurityGroupEgress", GroupId="sg-app", IpPermissions=[rule(443, VPC)])
        self.deploys()

    def test_no_endpoint_is_added_if_a_target_expects_the_public_address(self) -> None:
        def deny_unless(**conditions: object) -> None:
            statement = {"Effect": "Deny", "Principal": "*", "Action": "sqs:*", "Resource": QUEUE, "Condition": conditions}
            self.aws.set_queue("orders", Policy=json.dumps({"Statement": [statement]}))

        self.aws.make_app_public()
        deny_unless(NotIpAddress={"aws:SourceIp": "203.0.113.7"})
        self.stops(AGREED, "The policy of orders expects aws:SourceIp", "aws:SourceVpc vpc-1")
        deny_unless(NotIpAddress={"aws:SourceIp": "203.0.113.7"}, StringNotEquals={"aws:SourceVpc": "vpc-1"})
        self.deploys()

    def test_a_transit_gateway_is_a_note(self) -> None:
        self.aws.remove_nat()
        self.aws.add_transit_gateway(ANYWHERE, "rtb-app")
        self.assertIn("Not checked: whether tgw-1 leads", self.deploys())

    def test_one_subnet_with_nat_is_used_alone(self) -> None:
        self.aws.changed["subnet-appb"] = {"AvailableIpAddressCount": 0}
        self.assertIn("in one zone", self.deploys())
        self.has(SubnetIds="subnet-appa")
        self.assertNotIn("SqsEndpoint", self.prerequisites())

    def test_a_rule_counts_only_for_the_right_port_and_all_subnets(self) -> None:
        for port, source in [(3306, VPC), (5432, "10.0.2.0/24"), (5432, "sg-app")]:
            self.aws.admit("sg-db", port, source)
        self.stops(f"{FOUR} --yes", "port 5432 to sg-db", "Terraform's inline rules")
        self.aws.admit("sg-db", 5432, "10.0.3.0/24")
        self.deploys(f"{FOUR} --yes")
        self.assertEqual(self.prerequisites().keys(), {"FunctionGroup", "AlarmTopic", "Code"})

    def test_a_closed_endpoint_needs_a_rule_despite_nat(self) -> None:
        self.aws.add_endpoint("sns", "sg-app")
        self.aws.add_endpoint("sqs", self.aws.add_group("sg-endpoint"))
        self.stops(f"{FOUR} --yes", "the sqs endpoint doesn't admit", "port 443 to sg-endpoint")

    def test_a_rule_that_someone_deleted_is_reported(self) -> None:
        self.deploys()
        self.aws.ec2("RevokeSecurityGroupIngress", GroupId="sg-db", IpPermissions=[rule(5432, "sg-FunctionGroup")])
        self.stops(AGREED, "was deleted", "port 5432 to sg-db")

    def test_obstacles_to_an_endpoint(self) -> None:
        self.aws.remove_nat()
        self.aws.add_endpoint("sqs", "sg-app", has_dns=False)
        self.aws.ec2("ModifyVpcAttribute", VpcId="vpc-1", EnableDnsHostnames={"Value": False})
        self.stops(AGREED, "vpce-sqs has no private DNS", "DNS settings are off", "--decline endpoints")

    def test_an_endpoint_goes_only_into_zones_that_have_it(self) -> None:
        self.aws.remove_nat()
        self.aws.endpoint_zones = [f"{REGION}c"]
        self.stops(AGREED, "is in a zone that has", f"one of {REGION}c")
        self.aws.endpoint_zones = [f"{REGION}b"]
        self.deploys()
        self.assertEqual(self.prerequisites()["SqsEndpoint"]["SubnetIds"], ["subnet-dbb"])


class Acls(Case):
    def test_endpoints_and_functions_avoid_subnets_that_admit_only_postgres(self) -> None:
        self.aws.make_app_public()
        self.aws.add_acl("db", *ONLY_POSTGRES)
        self.deploys()
        self.has(SubnetIds="subnet-appa,subnet-appb")
        self.assertEqual(self.prerequisites()["SqsEndpoint"]["SubnetIds"], ["subnet-appa", "subnet-appb"])

    def test_no_endpoint_is_added_where_the_application_could_not_reach_it(self) -> None:
        self.aws.make_app_public()
        for name in ("subnet-appa", "subnet-appb"):
            self.aws.changed[name] = {"AvailableIpAddressCount": 0}
        for tier, entries in [
            ("db", ("in deny 10.0.3.128/25 443-443", *OPEN)),
            ("db", ("out deny 10.0.2.0/24 1024-32767", *OPEN)),
            ("app", (f"out deny {VPC} 443-443", *OPEN)),
            ("app", (f"in deny {VPC} 40000-50000", *OPEN)),
        ]:
            with self.subTest(entries[0]):
                self.aws.add_acl(tier, *entries)
                self.stops(AGREED, f"a network ACL (acl-{tier}) would cut your application", "--decline endpoints")
                self.aws.add_acl(tier, *OPEN)
        # Ports that the application can't use today don't count.
        self.aws.add_acl("app", f"in deny {ANYWHERE} 3389-3389", *OPEN)
        self.deploys(f"{AGREED} {SET} SubnetIds=subnet-dba,subnet-dbb")

    def test_no_endpoint_is_added_if_the_application_reaches_aws_only_with_ipv6(self) -> None:
        self.with_only_ipv6_out()
        self.aws.add_acl("app", *OPEN_FOR_IPV6)
        self.stops(f"{AGREED} {SET} SubnetIds=subnet-dba", "a network ACL (acl-app) would cut your application")

    def test_functions_with_ipv6_follow_the_rules_for_ipv6(self) -> None:
        self.with_only_ipv6_out()
        line = f"{AGREED} {SET} Ipv6DualStack=on SubnetIds=subnet-appa"
        self.aws.add_acl("app", *OPEN)
        self.stops(line, "(acl-app) blocks the way from subnet-appa to AWS's services")
        self.aws.add_acl("app", *OPEN, *OPEN_FOR_IPV6)
        self.assertNotIn("ACL", self.deploys(line))

    def with_only_ipv6_out(self) -> None:
        self.aws.remove_nat()
        gateway = self.aws.ec2("CreateEgressOnlyInternetGateway", VpcId="vpc-1")["EgressOnlyInternetGateway"]["EgressOnlyInternetGatewayId"]
        self.aws.ec2("CreateRoute", RouteTableId="rtb-app", DestinationIpv6CidrBlock="::/0", EgressOnlyInternetGatewayId=gateway)
        for name in ("subnet-appa", "subnet-appb"):
            self.aws.changed[name] = {"Ipv6CidrBlockAssociationSet": [{"Ipv6CidrBlockState": {"State": "associated"}}]}

    def test_no_endpoint_is_added_if_the_acls_cannot_be_read(self) -> None:
        self.aws.make_app_public()
        self.aws.denied = {"DescribeNetworkAcls"}
        self.stops(AGREED, "unknown whether an endpoint would cut off your application", "--decline endpoints")

    def test_an_acl_in_the_way_of_the_functions_is_named(self) -> None:
        self.aws.add_acl("db", "in allow 10.0.9.0/24 5432-5432", OPEN[1])
        self.aws.add_acl("app", f"out deny {ANYWHERE} 443-443", *OPEN)
        line = f"{AGREED} {SET} SubnetIds=subnet-appa"
        self.stops(line, "(acl-db) blocks the way from subnet-appa to shop-db", "(acl-app) blocks the way from subnet-appa to AWS's")
        self.aws.add_acl("app", *OPEN)
        self.aws.add_acl("db", ONLY_POSTGRES[0], f"out allow {VPC} 32768-65535")
        self.assertIn("(acl-db) may block some connections", self.deploys(line))


class OtherOwners(Case):
    def test_a_shared_vpc_gets_no_endpoint(self) -> None:
        self.aws.remove_nat()
        self.aws.changed |= {name: {"OwnerId": "999999999999"} for name in self.aws.ids if name.startswith("subnet-")}
        self.assertIn("Account 999999999999 owns the subnets", self.deploys(f"{AGREED} {SET} ArchiveLocation=s3://archive"))
        self.assertEqual([name for name in self.prerequisites() if "Endpoint" in name], [])

    def test_a_central_endpoint_is_found_by_its_dns_zone(self) -> None:
        self.aws.remove_nat()
        self.aws.add_transit_gateway("10.0.0.0/8", "rtb-app", "rtb-db")
        zone = {"VPC": {"VPCRegion": REGION, "VPCId": "vpc-1"}, "HostedZoneConfig": {"PrivateZone": True}}
        self.aws.call("route53", "CreateHostedZone", Name=f"sqs.{REGION}.amazonaws.com", CallerReference="sqs", **zone)
        self.assertIn("to sqs through a private DNS zone", self.deploys())
        self.assertEqual([name for name in self.prerequisites() if name.endswith("Endpoint")], ["SecretsmanagerEndpoint"])

    def test_endpoints_can_be_declined_and_the_rule_is_still_added(self) -> None:
        self.aws.remove_nat()
        self.assertIn("you declined an endpoint", self.deploys(FOUR, typed="\nn\ny\ny\ny\n"))
        self.assertEqual([name for name in self.prerequisites() if "Endpoint" in name], [])
        self.assertEqual(self.aws.admitted("sg-db"), [(5432, "sg-FunctionGroup")])
        self.changes_nothing(f"{AGREED} --decline endpoints")

    def test_rules_can_be_declined(self) -> None:
        self.assertIn("you declined a rule for port 5432 in sg-db", self.deploys(f"{FOUR} --yes --decline rules"))
        self.assertEqual(self.aws.admitted("sg-db"), [])


class Proxy(Case):
    def add_proxy(self, iam: str, *secrets: str) -> list[str]:
        arns = [self.aws.add_secret(name) for name in secrets]
        made = self.aws.call(
            "rds",
            "CreateDBProxy",
            DBProxyName="shop",
            EngineFamily="POSTGRESQL",
            RoleArn="arn:aws:iam::123456789012:role/proxy",
            Auth=[{"AuthScheme": "SECRETS", "SecretArn": one, "IAMAuth": iam} for one in arns],
            VpcSubnetIds=["subnet-dba", "subnet-dbb"],
            VpcSecurityGroupIds=[self.aws.add_group("sg-proxy")],
        )["DBProxy"]
        self.aws.ids |= {PROXY: made["Endpoint"], arn("rds", "db-proxy:prx-1"): made["DBProxyArn"]}
        self.aws.call("rds", "RegisterDBProxyTargets", DBProxyName="shop", DBInstanceIdentifiers=["shop-db"])
        return arns

    def test_its_id_groups_and_secrets_are_used(self) -> None:
        self.aws.changed["shop-db"]["IAMDatabaseAuthenticationEnabled"] = False
        relay, admin = self.add_proxy("REQUIRED", "relay", "admin")
        self.stops(THROUGH, "has no known secret", f"DatabaseHost={HOST}", "RelaySecretArn=")
        self.deploys(f"{THROUGH} RelaySecretArn={relay} AdminSecretArn={admin}")
        self.has(DatabaseHost=PROXY, MigrationDatabaseHost=HOST, DatabaseResourceId="db-BLUE,prx-1")
        self.assertEqual([self.aws.admitted(group) for group in ("sg-proxy", "sg-db")], [[(5432, "sg-FunctionGroup")]] * 2)
        self.changes_nothing()

    def test_new_passwords_are_not_generated_for_a_proxy_that_would_refuse_them(self) -> None:
        relay, admin = self.add_proxy("DISABLED", "relay", "admin")
        self.stops(f"{THROUGH} DatabaseAuth=secret", "has no known secret")
        self.stops(f"{THROUGH} RelaySecretArn={relay} AdminSecretArn={admin}", "IAM authentication required")
        self.deploys(f"{THROUGH} DatabaseAuth=secret RelaySecretArn={relay} AdminSecretArn={admin}")

    def test_with_iam_to_the_database_it_needs_no_secrets(self) -> None:
        self.add_proxy("REQUIRED", "shop")
        self.aws.changed["shop"] = {"DefaultAuthScheme": "IAM_AUTH"}
        self.assertIn("role/proxy, the proxy's role, has rds-db:connect", self.deploys(THROUGH))

    def test_obstacles_in_the_proxy(self) -> None:
        self.stops(THROUGH, "has no RDS Proxy at")
        self.add_proxy("REQUIRED", "shop")
        reader = PROXY.replace("shop.", "reader.endpoint.")
        self.aws.proxy_endpoints = [{"DBProxyName": "shop", "Endpoint": reader, "TargetRole": "READ_ONLY"}]
        self.stops(f"{THROUGH} DatabaseHost={reader}", "is read-only", f"DatabaseHost={PROXY}")
        self.aws.add_instance("other-db", "db-OTHER", Port=5433)
        self.stops(f"{THROUGH} --database other-db", "doesn't lead to other-db", "the stack has one DatabasePort")
        self.aws.denied = {"DescribeDBProxies"}
        self.stops(THROUGH, "proxy needs its own id", "DatabaseResourceId=")
