locals {
  runs_every_minute = var.schedule == "rate(1 minute)"
  relies_on_wakes   = var.wake_up && !local.runs_every_minute
  purge_schedule    = coalesce(var.purge_schedule, var.database_pauses ? "rate(1 day)" : "rate(1 hour)")
}

# Only schedules in this group can use the scheduler's role.
resource "aws_scheduler_schedule_group" "this" {
  name = "${var.name_prefix}-outbox"
  tags = var.tags
}

resource "aws_scheduler_schedule" "relay" {
  name                = "${var.name_prefix}-relay"
  group_name          = aws_scheduler_schedule_group.this.name
  description         = "Starts a run of the relay."
  schedule_expression = var.schedule
  state               = var.schedule_state

  flexible_time_window {
    mode = "OFF"
  }

  target {
    arn      = module.relay.arn
    role_arn = aws_iam_role.scheduler.arn

    retry_policy {
      maximum_retry_attempts       = 1
      maximum_event_age_in_seconds = 60
    }

    dead_letter_config {
      arn = aws_sqs_queue.failures.arn
    }
  }

  # The first run may start at once.
  depends_on = [aws_iam_role_policy.scheduler, aws_vpc_security_group_egress_rule.functions]
}

resource "aws_scheduler_schedule" "purge" {
  name                = "${var.name_prefix}-purge"
  group_name          = aws_scheduler_schedule_group.this.name
  description         = "Starts a purge."
  schedule_expression = local.purge_schedule
  state               = var.schedule_state

  flexible_time_window {
    mode                      = "FLEXIBLE"
    maximum_window_in_minutes = 15
  }

  target {
    arn      = module.purge.arn
    role_arn = aws_iam_role.scheduler.arn

    retry_policy {
      maximum_retry_attempts       = 2
      maximum_event_age_in_seconds = 900
    }

    dead_letter_config {
      arn = aws_sqs_queue.failures.arn
    }
  }

  # The first run may start at once.
  depends_on = [aws_iam_role_policy.scheduler, aws_vpc_security_group_egress_rule.functions]
}

resource "aws_iam_role" "scheduler" {
  name_prefix          = "${substr(var.name_prefix, 0, 27)}-scheduler-" # At most 38 characters.
  path                 = var.role_path
  permissions_boundary = var.permissions_boundary_arn
  tags                 = var.tags

  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = { Service = "scheduler.amazonaws.com" }
      Action    = "sts:AssumeRole"
      Condition = {
        StringEquals = {
          "aws:SourceAccount" = local.account_id
          "aws:SourceArn"     = aws_scheduler_schedule_group.this.arn
        }
      }
    }]
  })
}

resource "aws_iam_role_policy" "scheduler" {
  name = "scheduler"
  role = aws_iam_role.scheduler.name

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      {
        Sid      = "StartRuns"
        Effect   = "Allow"
        Action   = "lambda:InvokeFunction"
        Resource = [module.relay.arn, module.purge.arn]
      },
      {
        Sid      = "ReportRunsNotStarted"
        Effect   = "Allow"
        Action   = "sqs:SendMessage"
        Resource = aws_sqs_queue.failures.arn
      },
    ]
  })
}
