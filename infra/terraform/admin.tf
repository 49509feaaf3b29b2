locals {
  migrates = var.migration_secret_arn != null
}

# Anyone who may invoke this function can run every operator command.
module "admin" {
  source = "./modules/function"

  name            = "admin"
  description     = "Runs operator commands, such as status, redrive and pause."
  zip             = var.zips.admin
  memory_size     = 128
  timeout_seconds = local.migrates ? 900 : 60 # A migration may build an index.
  settings        = local.function_settings

  environment = merge(local.environment, local.login_environment.admin, {
    OUTBOX_WAKE_QUEUE_URL       = one(aws_sqs_queue.wake[*].url)
    OUTBOX_DOORBELL             = var.doorbell ? null : "false" # For doctor.
    OUTBOX_DESTINATIONS         = var.check_receivers && length(var.destinations) > 0 ? local.destinations_json : null
    OUTBOX_DESTINATIONS_FILE    = var.check_receivers || var.migrate_in_deploy ? var.destinations_file : null
    OUTBOX_MIGRATION_SECRET_ARN = var.migration_secret_arn
    OUTBOX_MIGRATION_HOST       = local.migrates ? var.migration_database_host : null
    OUTBOX_MIGRATION_PRODUCERS  = local.migrates && length(var.producer_database_users) > 0 ? join(",", var.producer_database_users) : null
    OUTBOX_MIGRATION_RELAY_USER = local.migrates && local.uses_iam ? var.relay_database_user : null

    OUTBOX_MIGRATION_RELAY_SECRET_ARN = local.creates_password_logins ? var.relay_secret_arn : null
    OUTBOX_MIGRATION_CONSUMERS        = local.migrates && length(var.consumer_database_users) > 0 ? join(",", var.consumer_database_users) : null
    OUTBOX_MIGRATION_SESSION_POOLER   = local.migrates && var.migration_session_pooler ? "true" : null
  })

  allow = concat(local.login_statements.admin, local.source_statements.admin, local.receiver_statements, [
    {
      Sid      = "WakeRelay"
      Action   = "sqs:SendMessage"
      Resource = aws_sqs_queue.wake[*].arn
    },
    {
      # A bus's key also encrypts its rules.
      Sid      = "DecryptBusReceivers"
      Action   = "kms:Decrypt"
      Resource = local.checks_buses ? var.destination_kms_key_arns : []
      Condition = {
        StringLike = { "kms:ViaService" = formatlist("events.*.%s", local.service_domains) }
      }
    },
    {
      Sid      = "ReadMigrationSecret"
      Action   = "secretsmanager:GetSecretValue"
      Resource = compact([var.migration_secret_arn])
    },
    {
      Sid      = "ReadOwnerSecrets"
      Action   = "secretsmanager:GetSecretValue"
      Resource = local.migrates ? local.source_secret_arns.owner : []
    },
    {
      Sid      = "ReadRelaySecret"
      Action   = "secretsmanager:GetSecretValue"
      Resource = local.creates_password_logins ? [var.relay_secret_arn] : []
    },
    {
      Sid      = "ReadSourceRelaySecrets"
      Action   = "secretsmanager:GetSecretValue"
      Resource = local.creates_password_logins ? local.source_secret_arns.relay : []
    },
    {
      # With database_auth "secret", the shared policy already grants the key.
      Sid       = "DecryptMigrationSecret"
      Action    = "kms:Decrypt"
      Resource  = local.migrates && local.uses_iam ? compact([var.secret_kms_key_arn]) : []
      Condition = local.only_through_secrets_manager
    },
  ])
}

# IAM grants an alias separately from its function. Invoked by this name, the function refuses every change.
resource "aws_lambda_alias" "read_only" {
  count = var.read_only_access ? 1 : 0

  name             = "read-only"
  description      = "Runs only the commands that read."
  function_name    = module.admin.name
  function_version = "$LATEST"
}
