# What the functions need to serve many outboxes. Without sources, all of it is empty.

locals {
  has_sources        = var.sources != null
  has_source_secrets = local.has_sources && var.source_secret_prefix != null

  # Unused settings are left out, because Lambda updates settings before code, and code refuses those that it doesn't know.
  sources_environment = {
    OUTBOX_SOURCES            = var.sources
    OUTBOX_SOURCE_CONNECTIONS = local.has_sources ? var.source_connections : null
  }

  source_secret_arns = {
    for role in ["relay", "admin", "owner"] : role => [
      for prefix in compact([var.source_secret_prefix]) :
      "arn:${local.partition}:secretsmanager:${local.region}:${local.account_id}:secret:${prefix}/${role}/*" if local.has_sources
    ]
  }

  source_statements = {
    for role, user_arns in { relay = var.source_relay_user_arns, admin = var.source_admin_user_arns } : role => [
      {
        Sid      = "SignInToSources"
        Action   = "rds-db:connect"
        Resource = local.has_sources && local.uses_iam ? user_arns : []
      },
      {
        Sid      = "ReadSourceSecrets"
        Action   = "secretsmanager:GetSecretValue"
        Resource = local.source_secret_arns[role]
      },
    ]
  }
}
