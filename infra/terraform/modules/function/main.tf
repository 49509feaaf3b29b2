# One function with its log group and role. Internal: the inputs may change in any release.

locals {
  function_name = "${var.settings.name_prefix}-${var.name}"

  write_logs = {
    Sid      = "WriteOwnLogs"
    Action   = ["logs:CreateLogStream", "logs:PutLogEvents"]
    Resource = ["${aws_cloudwatch_log_group.this.arn}:*"]
  }
}

resource "aws_lambda_function" "this" {
  function_name                  = local.function_name
  description                    = var.description
  role                           = aws_iam_role.this.arn
  runtime                        = "provided.al2023"
  handler                        = "bootstrap"
  architectures                  = [var.settings.architecture]
  memory_size                    = var.memory_size
  timeout                        = var.timeout_seconds
  reserved_concurrent_executions = var.reserved_concurrency
  layers                         = var.settings.layers
  code_signing_config_arn        = var.settings.code_signing_config_arn
  tags                           = var.settings.tags

  filename          = var.zip.path
  source_code_hash  = var.zip.path == null ? null : filebase64sha256(var.zip.path)
  s3_bucket         = var.zip.s3_bucket
  s3_key            = var.zip.s3_key
  s3_object_version = var.zip.s3_object_version

  environment {
    variables = { for name, value in var.environment : name => value if value != null }
  }

  # At WARN, Lambda would drop the metric lines.
  logging_config {
    log_group             = aws_cloudwatch_log_group.this.name
    log_format            = "JSON"
    application_log_level = contains(["debug", "trace"], var.environment["OUTBOX_LOG_LEVEL"]) ? "TRACE" : "INFO"
  }

  tracing_config {
    mode = var.settings.tracing_mode
  }

  dynamic "vpc_config" {
    for_each = length(var.settings.subnet_ids) > 0 ? [1] : []

    content {
      subnet_ids                  = var.settings.subnet_ids
      security_group_ids          = var.settings.security_group_ids
      ipv6_allowed_for_dual_stack = var.settings.ipv6_dual_stack
    }
  }

  # Lambda checks the role's permissions when it attaches subnets and queues.
  depends_on = [aws_iam_role_policy.this, aws_iam_role_policy_attachment.shared]
}

# No retries: the next run does the work of a failed one.
resource "aws_lambda_function_event_invoke_config" "this" {
  function_name                = aws_lambda_function.this.function_name
  qualifier                    = "$LATEST"
  maximum_retry_attempts       = 0
  maximum_event_age_in_seconds = 60

  destination_config {
    on_failure {
      destination = var.settings.failure_queue_arn
    }
  }
}

resource "aws_cloudwatch_log_group" "this" {
  name              = "/aws/lambda/${local.function_name}"
  retention_in_days = var.settings.log_retention_days
  kms_key_id        = var.settings.log_kms_key_arn
  tags              = var.settings.tags
}

# Role names are global. The generated suffix lets two regions use the same prefix.
resource "aws_iam_role" "this" {
  name_prefix          = "${substr(var.settings.name_prefix, 0, 27)}-${var.name}-"
  path                 = var.settings.role_path
  permissions_boundary = var.settings.permissions_boundary_arn
  tags                 = var.settings.tags

  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = { Service = "lambda.amazonaws.com" }
      Action    = "sts:AssumeRole"
    }]
  })
}

resource "aws_iam_role_policy" "this" {
  name = var.name
  role = aws_iam_role.this.name

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      for statement in concat([local.write_logs], var.allow) :
      merge(statement, { Effect = "Allow" }) if length(statement.Resource) > 0
    ]
  })
}

resource "aws_iam_role_policy_attachment" "shared" {
  role       = aws_iam_role.this.name
  policy_arn = var.settings.policy_arn
}
