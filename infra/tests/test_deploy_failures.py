"""AWS's own reason reaches the user, and a region without a built-in authority stops the plan."""

import re
from unittest.mock import patch

from moto_account import HOST, REGION, Json, refusal
from outbox_deploy.authority import BUILT_IN
from test_deploy import INFRA
from test_deploy_database import AGREED, Case

ROOTS = INFRA.parent / "shared/outbox-runtime/roots"


class Reasons(Case):
    def test_a_denial_has_the_text_of_aws(self) -> None:
        reason, scripted = "User: ci is not authorized to perform: iam:PassRole", self.aws.scripted

        def denying(operation: str, request: Json) -> Json | None:
            if operation in ("GetAccountSettings", "CreateStack"):
                raise refusal(operation, "AccessDenied", reason)
            return scripted(operation, request)

        with patch.object(self.aws, "scripted", denying):
            self.fails(AGREED, f"lambda:GetAccountSettings: {reason}", f"cloudformation:CreateStack: {reason}")

    def test_a_failed_validation_names_each_error(self) -> None:
        self.aws.resource_error = "Validation failed with 2 error(s)"
        self.aws.validation_errors = {"RelayFunction": "outbox-relay already exists", "RelayLogGroup": "so does its group"}
        self.fails(AGREED, "RelayFunction: outbox-relay already exists", "RelayLogGroup: so does its group")
        self.aws.denied = {"DescribeEvents"}
        self.fails(AGREED, self.aws.resource_error, "may not call cloudformation:DescribeEvents")


class Regions(Case):
    def test_a_region_without_an_authority_needs_its_bundle(self) -> None:
        for region, host in [
            ("cn-north-1", "shop-db.abc.rds.cn-north-1.amazonaws.com.cn"),
            ("us-gov-west-1", HOST.replace(REGION, "us-gov-west-1")),
            ("il-central-1", HOST.replace(REGION, "il-central-1")),
        ]:
            self.aws.changed["shop-db"]["Endpoint"] = {"Address": host, "Port": 5432}
            self.stops(AGREED, "no built-in certificate authority", f"--ca-file {region}-bundle.pem")
        self.deploys(f"{AGREED} --ca-file '{ROOTS / 'amazon.pem'}'")
        self.changes_nothing()

    def test_a_stack_that_already_runs_in_such_a_region_still_deploys(self) -> None:
        self.deploys()
        with patch("outbox_deploy.authority.BUILT_IN", []):
            self.deploys(f"{AGREED} --producer web")

    def test_the_list_has_the_regions_of_the_built_in_file(self) -> None:
        self.assertEqual(set(BUILT_IN), set(re.findall(r"# Amazon RDS (\S+) Root CA", (ROOTS / "rds.pem").read_text())))
