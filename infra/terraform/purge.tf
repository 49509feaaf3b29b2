locals {
  has_archive = coalesce(var.archive_location, "off") != "off"
}

module "purge" {
  source = "./modules/function"

  name            = "purge"
  description     = "Deletes dispatched messages past their retention.${local.migration_note}"
  zip             = var.zips.purge
  memory_size     = var.purge_memory_size != 0 ? var.purge_memory_size : local.has_archive ? 1769 : 128
  timeout_seconds = 900
  settings        = local.function_settings

  environment = merge(local.environment, local.login_environment.admin, {
    OUTBOX_RETENTION_HOURS  = var.retention_hours
    OUTBOX_PURGE_BATCH_SIZE = var.purge_batch_size
    OUTBOX_ARCHIVE          = var.archive_location
    OUTBOX_STACK_CREATED_AT = aws_scheduler_schedule_group.this.creation_date
  })

  allow = concat(local.login_statements.admin, local.source_statements.admin, [
    {
      Sid      = "WriteArchive"
      Action   = "s3:PutObject"
      Resource = local.has_archive ? ["arn:${local.partition}:s3:::${trimprefix(var.archive_location, "s3://")}/*"] : []
    },
    {
      Sid       = "EncryptForArchive"
      Action    = ["kms:GenerateDataKey", "kms:Decrypt"] # With an S3 Bucket Key, a write needs both.
      Resource  = local.has_archive ? compact([var.archive_kms_key_arn]) : []
      Condition = local.only_through_s3
    },
  ])

  depends_on = [aws_lambda_invocation.migration]
}
