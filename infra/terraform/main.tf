# What the three functions share. They are in relay.tf, purge.tf and admin.tf.
#
# An ARN may be unknown until apply, so no count depends on one. Instead, every policy lists all
# its statements, and drops those whose Resource list is empty.

data "aws_caller_identity" "current" {}
data "aws_partition" "current" {}
data "aws_region" "current" {}

locals {
  account_id = data.aws_caller_identity.current.account_id
  partition  = data.aws_partition.current.partition
  region     = data.aws_region.current.region

  # KMS documents the first suffix for every partition. The second is a precaution.
  service_domains = distinct(["amazonaws.com", data.aws_partition.current.dns_suffix])
  only_through_secrets_manager = {
    StringLike = { "kms:ViaService" = formatlist("secretsmanager.*.%s", local.service_domains) }
  }
  only_through_s3 = {
    StringEquals = { "kms:ViaService" = formatlist("s3.${local.region}.%s", local.service_domains) }
  }

  # Built from the names, because the policies must exist before the functions.
  function_arns = {
    for name in ["relay", "purge", "admin"] :
    name => "arn:${local.partition}:lambda:${local.region}:${local.account_id}:function:${var.name_prefix}-${name}"
  }

  zip_architecture = can(regex("x86[_-]64[^/]*$|x86[_-]64/relay.zip$", coalesce(var.zips.relay.path, var.zips.relay.s3_key))) ? "x86_64" : "arm64"

  function_settings = {
    name_prefix              = var.name_prefix
    architecture             = coalesce(var.architecture, local.zip_architecture)
    layers                   = var.layers
    tracing_mode             = var.tracing_mode
    code_signing_config_arn  = var.code_signing_config_arn
    subnet_ids               = var.subnet_ids
    security_group_ids       = concat(var.security_group_ids, aws_security_group.functions[*].id)
    ipv6_dual_stack          = var.ipv6_dual_stack
    log_retention_days       = var.log_retention_days
    log_kms_key_arn          = var.log_kms_key_arn
    role_path                = var.role_path
    permissions_boundary_arn = var.permissions_boundary_arn
    policy_arn               = aws_iam_policy.functions.arn
    failure_queue_arn        = aws_sqs_queue.failures.arn
    tags                     = var.tags
  }

  environment = merge(local.database_environment, local.sources_environment, {
    OUTBOX_LOG_LEVEL           = var.log_level
    OUTBOX_METRICS             = var.metrics == "lean" ? "lean" : null
    OUTBOX_METRICS_NAMESPACE   = var.metrics_namespace
    AWS_USE_DUALSTACK_ENDPOINT = var.ipv6_dual_stack
  })

  shared_statements = concat(local.network_statements, [
    {
      Sid      = "SendTraces"
      Effect   = "Allow"
      Action   = ["xray:PutTelemetryRecords", "xray:PutTraceSegments"]
      Resource = var.tracing_mode == "Active" ? ["*"] : [] # X-Ray has no resource to name.
    },
    {
      Sid      = "ReportFailedRuns"
      Effect   = "Allow"
      Action   = "sqs:SendMessage"
      Resource = [aws_sqs_queue.failures.arn]
    },
    {
      Sid       = "DecryptSecret"
      Effect    = "Allow"
      Action    = "kms:Decrypt"
      Resource  = local.uses_iam && !local.has_source_secrets ? [] : compact([var.secret_kms_key_arn])
      Condition = local.only_through_secrets_manager
    },
  ])
}

resource "aws_iam_policy" "functions" {
  name_prefix = "${var.name_prefix}-functions-"
  description = "Lets a function of the outbox relay run in its subnets, read its secret and report failed runs."
  path        = var.role_path
  tags        = var.tags

  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [for statement in local.shared_statements : statement if length(statement.Resource) > 0]
  })
}
