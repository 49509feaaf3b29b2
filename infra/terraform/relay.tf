locals {
  # The lease must outlast the function, or messages could be sent twice.
  relay_timeout_seconds = var.linger ? 90 : 60
  lease_seconds         = 120

  # A lingering run overlaps the next one, unless only one relay may run at a time.
  linger_seconds = var.reserved_concurrency == 1 ? 55 : 62

  # Lambda's environment holds 4 KB, so a destination without options is written as its ARN.
  destination_options = {
    for name, destination in local.destinations :
    name => { for option, value in destination : option => value if value != null }
  }
  destinations_json = jsonencode(merge(
    local.destination_options,
    { for name, options in local.destination_options : name => options.target if length(options) == 1 },
  ))

  target_arns = {
    for service in ["sqs", "sns", "events"] :
    service => [for arn in values(local.destinations)[*].target : replace(arn, "{source}", "*") if split(":", arn)[2] == service]
  }
}

module "relay" {
  source = "./modules/function"

  name                 = "relay"
  description          = "Publishes due outbox messages to SQS and SNS.${local.migration_note}"
  zip                  = var.zips.relay
  memory_size          = var.memory_size
  timeout_seconds      = local.relay_timeout_seconds
  reserved_concurrency = var.reserved_concurrency
  settings             = local.function_settings

  environment = merge(local.environment, local.login_environment.relay, {
    OUTBOX_DESTINATIONS             = length(var.destinations) > 0 ? local.destinations_json : null
    OUTBOX_DESTINATIONS_FILE        = var.destinations_file
    OUTBOX_BATCH_SIZE               = var.batch_size
    OUTBOX_CONCURRENCY              = var.concurrency
    OUTBOX_MAX_ATTEMPTS             = var.max_attempts
    OUTBOX_BACKOFF_BASE_MS          = var.backoff_base_ms
    OUTBOX_BACKOFF_MAX_MS           = var.backoff_max_ms
    OUTBOX_POLL_MS                  = var.poll_ms
    OUTBOX_DOORBELL                 = var.doorbell
    OUTBOX_FANOUT_THRESHOLD         = var.fanout_threshold
    OUTBOX_MAX_HELPERS              = var.max_helpers
    OUTBOX_ENABLED                  = var.relay_enabled
    OUTBOX_WAKE_QUEUE_URL           = one(aws_sqs_queue.wake[*].url)
    OUTBOX_PROBE_QUEUE_URL          = aws_sqs_queue.probe.url
    OUTBOX_RUN_INTERVAL_SECONDS     = local.relies_on_wakes ? local.alarm_period_seconds : null
    OUTBOX_STACK_CREATED_AT         = aws_scheduler_schedule_group.this.creation_date
    OUTBOX_LINGER_SECONDS           = var.linger ? local.linger_seconds : 0
    OUTBOX_LEASE_SECONDS            = local.lease_seconds
    OUTBOX_FUNCTION_TIMEOUT_SECONDS = local.relay_timeout_seconds
  })

  allow = concat(local.login_statements.relay, local.source_statements.relay, local.receiver_statements, [
    {
      # doctor compares a queue's size limit with its destination's max_bytes.
      Sid      = "SendToQueues"
      Action   = ["sqs:GetQueueAttributes", "sqs:SendMessage"]
      Resource = setunion(local.target_arns.sqs, var.queue_arns)
    },
    {
      # doctor compares a topic's settings with its destination's.
      Sid      = "PublishToTopics"
      Action   = ["sns:GetTopicAttributes", "sns:Publish"]
      Resource = setunion(local.target_arns.sns, var.topic_arns)
    },
    {
      # PutEvents reports success for a missing bus, so the relay looks the bus up.
      Sid      = "SendToBuses"
      Action   = ["events:DescribeEventBus", "events:PutEvents"]
      Resource = setunion(local.target_arns.events, var.event_bus_arns)
    },
    {
      Sid      = "UseWakeQueue"
      Action   = ["sqs:DeleteMessage", "sqs:GetQueueAttributes", "sqs:ReceiveMessage", "sqs:SendMessage"]
      Resource = aws_sqs_queue.wake[*].arn
    },
    {
      Sid      = "SendProbes"
      Action   = ["sqs:GetQueueAttributes", "sqs:SendMessage"]
      Resource = [aws_sqs_queue.probe.arn]
    },
    {
      Sid      = "EncryptForDestinations"
      Action   = ["kms:GenerateDataKey", "kms:Decrypt"]
      Resource = var.destination_kms_key_arns
      Condition = {
        StringLike = { "kms:ViaService" = flatten([for domain in local.service_domains : formatlist("%s.*.${domain}", ["sqs", "sns", "events"])]) }
      }
    },
    {
      Sid      = "StoreLargeBodies"
      Action   = "s3:PutObject"
      Resource = var.claim_check_location == null ? [] : ["arn:${local.partition}:s3:::${trimprefix(var.claim_check_location, "s3://")}/*"]
    },
    {
      # doctor checks that the bucket keeps large bodies long enough.
      Sid      = "ReadLifecycleRules"
      Action   = "s3:GetLifecycleConfiguration"
      Resource = var.claim_check_location == null ? [] : ["arn:${local.partition}:s3:::${split("/", var.claim_check_location)[2]}"]
    },
    {
      Sid       = "EncryptLargeBodies"
      Action    = ["kms:GenerateDataKey", "kms:Decrypt"] # With an S3 Bucket Key, a write needs both.
      Resource  = var.claim_check_location == null ? [] : compact([var.claim_check_kms_key_arn])
      Condition = local.only_through_s3
    },
    {
      Sid      = "InvokeHelpers"
      Action   = "lambda:InvokeFunction"
      Resource = var.fanout_threshold > 0 ? [local.function_arns.relay] : []
    },
  ])

  depends_on = [aws_lambda_invocation.migration]
}
