# Runs without an AWS account: `terraform init && terraform test`.

mock_provider "aws" {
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
  mock_data "aws_subnet" {
    defaults = { vpc_id = "vpc-0123" }
  }
}

variables {
  database_host   = "db.example.com"
  database_name   = "shop"
  alarm_topic_arn = "none"
  destinations    = { orders = { target = "arn:aws:sqs:eu-west-1:123456789012:orders" } }

  relay_database_user = "shop_relay_login"
  admin_database_user = "shop_admin_login"

  zips = {
    relay = { s3_bucket = "code", s3_key = "relay-x86_64.zip" }
    purge = { s3_bucket = "code", s3_key = "purge-x86_64.zip", s3_object_version = "7" }
    admin = { path = "versions.tf" } # A plan only hashes the file.
  }
}

run "the_required_variables_are_enough" {
  command         = plan
  expect_failures = [check.database_sign_in] # Only a warning outside tests.

  assert {
    condition     = output.security_group_id == null
    error_message = "A security group was planned without subnets."
  }
  assert {
    condition     = local.function_settings.architecture == "x86_64"
    error_message = "The architecture does not follow the zip's name."
  }
  assert {
    condition     = length(flatten(local.login_statements.relay[*].Resource)) == 0
    error_message = "The relay may sign in to a database that nobody named."
  }
}

run "subnets_are_enough_for_a_vpc" {
  command         = plan
  expect_failures = [check.database_sign_in]

  variables {
    subnet_ids = ["subnet-0123"]
  }

  assert {
    condition     = aws_security_group.functions[0].vpc_id == "vpc-0123"
    error_message = "The security group is not in the subnet's VPC."
  }
}
