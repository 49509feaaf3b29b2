resource "aws_cloudwatch_dashboard" "this" {
  count = var.dashboard && var.metrics == "all" ? 1 : 0

  # Dashboards belong to the account, not to a region.
  dashboard_name = "${var.name_prefix}-outbox-${local.region}"

  dashboard_body = templatefile("${path.module}/dashboard.json.tftpl", {
    relay                    = module.relay
    purge                    = module.purge
    admin                    = module.admin
    alarm_arns               = local.alarm_arns
    wake_up                  = var.wake_up
    has_sources              = local.has_sources
    region                   = local.region
    namespace                = var.metrics_namespace
    oldest_due_limit_seconds = var.oldest_due_limit_seconds
    failure_queue            = aws_sqs_queue.failures.name
    failure_metric           = local.failure_queue_metric
    failure_statistic        = var.wake_up ? "Maximum" : "Sum"
  })
}
