# Records runs that failed or never started. The records only help with troubleshooting, so a day is enough.
resource "aws_sqs_queue" "failures" {
  name                      = "${var.name_prefix}-failures"
  message_retention_seconds = 86400
  sqs_managed_sse_enabled   = true
  tags                      = var.tags
}

# `outbox verify` makes the relay send its probes here, so your destinations get none.
resource "aws_sqs_queue" "probe" {
  name                      = "${var.name_prefix}-probe"
  message_retention_seconds = 300
  sqs_managed_sse_enabled   = true
  tags                      = var.tags
}

resource "aws_sqs_queue" "wake" {
  count = var.wake_up ? 1 : 0

  name                       = "${var.name_prefix}-wake"
  visibility_timeout_seconds = local.relay_timeout_seconds # The shortest that Lambda accepts.
  message_retention_seconds  = 14400                       # Keeps the wake-waiting alarm on between hourly runs.
  sqs_managed_sse_enabled    = true
  tags                       = var.tags

  redrive_policy = jsonencode({
    deadLetterTargetArn = aws_sqs_queue.failures.arn
    maxReceiveCount     = 15 # Outlasts a database restart.
  })
}

resource "aws_sqs_queue_policy" "tls_only" {
  for_each = merge(
    { failures = aws_sqs_queue.failures, probe = aws_sqs_queue.probe },
    { for queue in aws_sqs_queue.wake : "wake" => queue },
  )

  queue_url = each.value.url

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Sid       = "RefuseWithoutTls"
      Effect    = "Deny"
      Principal = "*"
      Action    = "sqs:*"
      Resource  = each.value.arn
      Condition = { Bool = { "aws:SecureTransport" = "false" } }
    }]
  })
}

resource "aws_lambda_event_source_mapping" "wake" {
  count = var.wake_up ? 1 : 0

  event_source_arn                   = aws_sqs_queue.wake[0].arn
  function_name                      = module.relay.name
  batch_size                         = 10 # A larger batch needs a window of at least a second.
  maximum_batching_window_in_seconds = 0
  tags                               = var.tags

  scaling_config {
    maximum_concurrency = local.has_sources ? var.source_concurrency : 2
  }
}
