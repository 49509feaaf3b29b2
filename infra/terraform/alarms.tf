# One alarm per symptom. docs/operations.md says what to do about each.

locals {
  alarm_actions = var.alarm_topic_arn == "none" ? [] : [var.alarm_topic_arn]

  # As in the template, an hourly timer overrides the default period: 180, or the 300 that a live stack may have kept.
  given_period_seconds = coalesce(var.alarm_period_seconds, 180)
  alarms_hourly        = var.wake_up && var.schedule == "rate(1 hour)" && contains([180, 300], local.given_period_seconds)
  alarm_period_seconds = local.alarms_hourly ? 3600 : local.given_period_seconds

  # Counts a period without runs as 0, but only after the first run, so a new deployment doesn't alarm.
  runs_since_the_first = "IF(RUNNING_SUM(FILL(runs, 0)), FILL(runs, 0))"

  # When SQS moves a failed wake to the failure queue, NumberOfMessagesSent doesn't count it.
  failure_queue_metric = var.wake_up ? "ApproximateNumberOfMessagesVisible" : "NumberOfMessagesSent"

  alarm_arns = flatten([
    aws_cloudwatch_metric_alarm.backlog_age.arn,
    aws_cloudwatch_metric_alarm.relay_not_running.arn,
    aws_cloudwatch_metric_alarm.dead_messages.arn,
    aws_cloudwatch_metric_alarm.dead_waiting.arn,
    aws_cloudwatch_metric_alarm.held_groups.arn,
    aws_cloudwatch_metric_alarm.breaker_open.arn,
    aws_cloudwatch_metric_alarm.long_pause.arn,
    aws_cloudwatch_metric_alarm.sources_unvisited[*].arn,
    aws_cloudwatch_metric_alarm.sources_invalid[*].arn,
    aws_cloudwatch_metric_alarm.relay_failures.arn,
    aws_cloudwatch_metric_alarm.relay_duration[*].arn,
    aws_cloudwatch_metric_alarm.relay_throttles.arn,
    aws_cloudwatch_metric_alarm.wake_failures[*].arn,
    aws_cloudwatch_metric_alarm.wake_waiting[*].arn,
    aws_cloudwatch_metric_alarm.purge_failures.arn,
    aws_cloudwatch_metric_alarm.purge_not_running.arn,
    aws_cloudwatch_metric_alarm.failure_queue.arn,
  ])
}

# Also notifies when its metric stops, as a backup for relay_not_running.
resource "aws_cloudwatch_metric_alarm" "backlog_age" {
  alarm_name                = "${var.name_prefix}-backlog-age"
  alarm_description         = "Due messages are waiting too long. Run outbox status (docs/operations.md#backlog-age)."
  namespace                 = var.metrics_namespace
  metric_name               = "outbox.unpaused.age"
  dimensions                = { service = module.relay.name }
  statistic                 = "Maximum"
  period                    = local.alarm_period_seconds
  evaluation_periods        = 1
  threshold                 = var.oldest_due_limit_seconds
  comparison_operator       = "GreaterThanThreshold"
  treat_missing_data        = "missing"
  insufficient_data_actions = local.runs_every_minute ? local.alarm_actions : []
  alarm_actions             = local.alarm_actions
  ok_actions                = local.alarm_actions
  tags                      = var.tags
}

resource "aws_cloudwatch_metric_alarm" "relay_not_running" {
  alarm_name          = "${var.name_prefix}-relay-not-running"
  alarm_description   = "No relay run has finished recently. Check the schedule (docs/operations.md#relay-not-running)."
  evaluation_periods  = local.runs_every_minute ? 1 : 3
  threshold           = 1
  comparison_operator = "LessThanThreshold"
  treat_missing_data  = "ignore"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags

  metric_query {
    id          = "runs"
    return_data = false

    metric {
      namespace   = var.metrics_namespace
      metric_name = "outbox.run.count"
      dimensions  = { service = module.relay.name }
      period      = local.alarm_period_seconds
      stat        = "Sum"
    }
  }

  metric_query {
    id          = "since_the_first"
    expression  = local.runs_since_the_first
    return_data = true
  }
}

resource "aws_cloudwatch_metric_alarm" "dead_messages" {
  alarm_name          = "${var.name_prefix}-dead-messages"
  alarm_description   = "Messages have died. Run outbox list --status dead (docs/operations.md#dead-messages)."
  namespace           = var.metrics_namespace
  metric_name         = "outbox.dead.messages"
  dimensions          = { service = module.relay.name }
  statistic           = "Sum"
  period              = 300
  evaluation_periods  = 1
  threshold           = var.dead_messages_limit
  comparison_operator = "GreaterThanThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

# The period spans the timer's gap, or the alarm would clear between runs.
resource "aws_cloudwatch_metric_alarm" "dead_waiting" {
  alarm_name          = "${var.name_prefix}-dead-waiting"
  alarm_description   = "Dead messages are still unsent. Run outbox status (docs/operations.md#dead-waiting)."
  namespace           = var.metrics_namespace
  metric_name         = "outbox.dead.waiting"
  dimensions          = { service = module.relay.name }
  statistic           = "Maximum"
  period              = local.relies_on_wakes ? local.alarm_period_seconds : 300
  evaluation_periods  = 1
  threshold           = 0
  comparison_operator = "GreaterThanThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

# The period spans the timer's gap, or the alarm would clear between runs.
resource "aws_cloudwatch_metric_alarm" "held_groups" {
  alarm_name          = "${var.name_prefix}-held-groups"
  alarm_description   = "Dead messages are blocking their groups. Correct or redrive them (docs/operations.md#held-groups)."
  namespace           = var.metrics_namespace
  metric_name         = "outbox.held.groups"
  dimensions          = { service = module.relay.name }
  statistic           = "Maximum"
  period              = local.relies_on_wakes ? local.alarm_period_seconds : 300
  evaluation_periods  = 1
  threshold           = var.held_groups_limit
  comparison_operator = "GreaterThanThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

resource "aws_cloudwatch_metric_alarm" "breaker_open" {
  alarm_name          = "${var.name_prefix}-breaker-open"
  alarm_description   = "A destination has been failing for 15 minutes. Run outbox status (docs/operations.md#breaker-open)."
  namespace           = var.metrics_namespace
  metric_name         = "outbox.unpaused.breakers"
  dimensions          = { service = module.relay.name }
  statistic           = "Maximum"
  period              = 300
  evaluation_periods  = 3
  threshold           = 0
  comparison_operator = "GreaterThanThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

# backlog_age and breaker_open ignore paused destinations, so this alarm reports a forgotten pause.
resource "aws_cloudwatch_metric_alarm" "long_pause" {
  alarm_name          = "${var.name_prefix}-long-pause"
  alarm_description   = "A pause holds messages that are over an hour old. Run outbox status (docs/operations.md#long-pause)."
  namespace           = var.metrics_namespace
  metric_name         = "outbox.paused.age"
  dimensions          = { service = module.relay.name }
  statistic           = "Maximum"
  period              = local.alarm_period_seconds
  evaluation_periods  = 1
  threshold           = 3600
  comparison_operator = "GreaterThanThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

# A source that fails reports no age, and the run fails only if all sources do. Three periods outlast a failover.
resource "aws_cloudwatch_metric_alarm" "sources_unvisited" {
  count = local.has_sources ? 1 : 0

  alarm_name          = "${var.name_prefix}-sources-unvisited"
  alarm_description   = "Some sources are not being served. Run outbox status (docs/operations.md#sources-unvisited)."
  namespace           = var.metrics_namespace
  metric_name         = "outbox.sources.unvisited"
  dimensions          = { service = module.relay.name }
  statistic           = "Maximum"
  period              = local.alarm_period_seconds
  evaluation_periods  = local.runs_every_minute ? 3 : 1
  threshold           = 0
  comparison_operator = "GreaterThanThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

# An invalid source can stay listed for days. It has its own alarm, so that it hides no outage in sources_unvisited.
resource "aws_cloudwatch_metric_alarm" "sources_invalid" {
  count = local.has_sources ? 1 : 0

  alarm_name          = "${var.name_prefix}-sources-invalid"
  alarm_description   = "Some sources are defined wrongly, so nothing serves them. Run outbox status (docs/operations.md#sources-invalid)."
  namespace           = var.metrics_namespace
  metric_name         = "outbox.sources.invalid"
  dimensions          = { service = module.relay.name }
  statistic           = "Maximum"
  period              = local.alarm_period_seconds
  evaluation_periods  = local.runs_every_minute ? 3 : 1
  threshold           = 0
  comparison_operator = "GreaterThanThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

# Uses Lambda's metric, because a run that exhausts its time or memory writes none.
resource "aws_cloudwatch_metric_alarm" "relay_failures" {
  alarm_name          = "${var.name_prefix}-relay-failures"
  alarm_description   = "Relay runs are failing. Check the relay's log (docs/operations.md#relay-failures)."
  namespace           = "AWS/Lambda"
  metric_name         = "Errors"
  dimensions          = { FunctionName = module.relay.name }
  statistic           = "Sum"
  period              = 60
  evaluation_periods  = 5
  datapoints_to_alarm = 3
  threshold           = 1
  comparison_operator = "GreaterThanOrEqualToThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

# Needs a run almost every minute. Otherwise slow runs show in backlog_age.
resource "aws_cloudwatch_metric_alarm" "relay_duration" {
  count = local.relies_on_wakes ? 0 : 1

  alarm_name          = "${var.name_prefix}-relay-duration"
  alarm_description   = "Relay runs are close to their timeout. Check the database's load (docs/operations.md#relay-duration)."
  namespace           = var.metrics_namespace
  metric_name         = "outbox.run.duration"
  dimensions          = { service = module.relay.name }
  statistic           = "Maximum"
  period              = 60
  evaluation_periods  = 5
  datapoints_to_alarm = 3
  threshold           = local.relay_timeout_seconds - 2
  comparison_operator = "GreaterThanThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

resource "aws_cloudwatch_metric_alarm" "relay_throttles" {
  alarm_name          = "${var.name_prefix}-relay-throttles"
  alarm_description   = "Lambda is throttling the relay. Check the concurrency limits (docs/operations.md#relay-throttles)."
  namespace           = "AWS/Lambda"
  metric_name         = "Throttles"
  dimensions          = { FunctionName = module.relay.name }
  statistic           = "Sum"
  period              = 60
  evaluation_periods  = 5
  datapoints_to_alarm = 3
  threshold           = 1
  comparison_operator = "GreaterThanOrEqualToThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

resource "aws_cloudwatch_metric_alarm" "purge_failures" {
  alarm_name          = "${var.name_prefix}-purge-failures"
  alarm_description   = "A purge failed, so the table is growing. Check the purge's log (docs/operations.md#purge-failures)."
  namespace           = "AWS/Lambda"
  metric_name         = "Errors"
  dimensions          = { FunctionName = module.purge.name }
  statistic           = "Sum"
  period              = 3600
  evaluation_periods  = 1
  threshold           = 1
  comparison_operator = "GreaterThanOrEqualToThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

resource "aws_cloudwatch_metric_alarm" "purge_not_running" {
  alarm_name          = "${var.name_prefix}-purge-not-running"
  alarm_description   = "No purge has finished recently, so the table is growing. Check the schedule (docs/operations.md#purge-not-running)."
  evaluation_periods  = coalesce(var.purge_alarm_hours, var.database_pauses || local.purge_schedule == "rate(1 day)" ? 48 : 6)
  threshold           = 1
  comparison_operator = "LessThanThreshold"
  treat_missing_data  = "ignore"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags

  metric_query {
    id          = "runs"
    return_data = false

    metric {
      namespace   = var.metrics_namespace
      metric_name = "outbox.run.count"
      dimensions  = { service = module.purge.name }
      period      = 3600
      stat        = "Sum"
    }
  }

  metric_query {
    id          = "since_the_first"
    expression  = local.runs_since_the_first
    return_data = true
  }
}

resource "aws_cloudwatch_metric_alarm" "failure_queue" {
  alarm_name = "${var.name_prefix}-failure-queue"
  alarm_description = (
    var.wake_up
    ? "A run failed or could not start. Check the failure queue and the relay's log. After the fix, invoke the relay once and purge that queue (docs/operations.md#failure-queue)."
    : "A run failed or could not start in the last 30 minutes. The failure queue has the reason (docs/operations.md#failure-queue)."
  )
  namespace           = "AWS/SQS"
  metric_name         = local.failure_queue_metric
  dimensions          = { QueueName = aws_sqs_queue.failures.name }
  statistic           = "Sum"
  period              = 300
  evaluation_periods  = 6
  datapoints_to_alarm = 1
  threshold           = 0
  comparison_operator = "GreaterThanThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

resource "aws_cloudwatch_metric_alarm" "wake_failures" {
  count = var.wake_up ? 1 : 0

  alarm_name          = "${var.name_prefix}-wake-failures"
  alarm_description   = "The wake queue is deleted, forbidden, throttled or unreachable, so messages wait for the timer. Search the relay's log for \"could not send to the wake queue\" (docs/operations.md#wake-failures)."
  namespace           = var.metrics_namespace
  metric_name         = "outbox.wake.failed"
  dimensions          = { service = module.relay.name }
  statistic           = "Sum"
  period              = local.alarm_period_seconds
  evaluation_periods  = 1
  threshold           = 0
  comparison_operator = "GreaterThanThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}

# The threshold is above a wake's longest delay, 15 minutes.
resource "aws_cloudwatch_metric_alarm" "wake_waiting" {
  count = var.wake_up ? 1 : 0

  alarm_name          = "${var.name_prefix}-wake-waiting"
  alarm_description   = "Wakes are piling up. The relay's event source is disabled, may not read the wake queue, or cannot keep up (docs/operations.md#wake-waiting)."
  namespace           = "AWS/SQS"
  metric_name         = "ApproximateAgeOfOldestMessage"
  dimensions          = { QueueName = aws_sqs_queue.wake[0].name }
  statistic           = "Maximum"
  period              = 300
  evaluation_periods  = 1
  threshold           = 1200
  comparison_operator = "GreaterThanThreshold"
  treat_missing_data  = "notBreaching"
  alarm_actions       = local.alarm_actions
  ok_actions          = local.alarm_actions
  tags                = var.tags
}
