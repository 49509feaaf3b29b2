# The run behind applied.ts. The provider validates ARNs, so random ones will not do.

mock_provider "aws" {
  mock_data "aws_caller_identity" {
    defaults = { account_id = "123456789012" }
  }
  mock_data "aws_partition" {
    defaults = { partition = "aws", dns_suffix = "amazonaws.com" }
  }
  mock_data "aws_region" {
    defaults = { region = "eu-west-1" }
  }
  mock_data "aws_rds_cluster" {
    defaults = { cluster_resource_id = "cluster-ABC" }
  }
  mock_resource "aws_iam_policy" {
    defaults = { arn = "arn:aws:iam::123456789012:policy/mock" }
  }
  mock_resource "aws_iam_role" {
    defaults = { arn = "arn:aws:iam::123456789012:role/mock" }
  }
  mock_resource "aws_lambda_function" {
    defaults = { arn = "arn:aws:lambda:eu-west-1:123456789012:function:mock" }
  }
  mock_resource "aws_sqs_queue" {
    defaults = { arn = "arn:aws:sqs:eu-west-1:123456789012:mock" }
  }
  mock_resource "aws_sns_topic" {
    defaults = { arn = "arn:aws:sns:eu-west-1:123456789012:mock" }
  }
  mock_resource "aws_cloudwatch_event_bus" {
    defaults = { arn = "arn:aws:events:eu-west-1:123456789012:event-bus/mock" }
  }
}

# Resources of one type get different ARNs, so that a reference to the wrong one shows.
override_resource {
  target = module.case.module.relay.aws_iam_role.this
  values = { arn = "arn:aws:iam::123456789012:role/relay" }
}
override_resource {
  target = module.case.module.purge.aws_iam_role.this
  values = { arn = "arn:aws:iam::123456789012:role/purge" }
}
override_resource {
  target = module.case.module.admin.aws_iam_role.this
  values = { arn = "arn:aws:iam::123456789012:role/admin" }
}
override_resource {
  target = module.case.module.relay.aws_lambda_function.this
  values = { arn = "arn:aws:lambda:eu-west-1:123456789012:function:relay" }
}
override_resource {
  target = module.case.module.purge.aws_lambda_function.this
  values = { arn = "arn:aws:lambda:eu-west-1:123456789012:function:purge" }
}
override_resource {
  target = module.case.aws_sqs_queue.wake
  values = { arn = "arn:aws:sqs:eu-west-1:123456789012:wake" }
}
override_resource {
  target = module.complete.aws_sqs_queue.orders
  values = { arn = "arn:aws:sqs:eu-west-1:123456789012:shop-orders.fifo" }
}

run "apply" {}
