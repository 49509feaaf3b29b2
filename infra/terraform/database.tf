# How the functions sign in to Postgres. The purge and admin functions share a login.

locals {
  uses_iam = var.database_auth == "iam"

  database_resource_ids = var.database_resource_id == null ? [] : split(",", var.database_resource_id)

  database_environment = {
    OUTBOX_DATABASE_HOST                    = var.database_host
    OUTBOX_DATABASE_PORT                    = var.database_port
    OUTBOX_DATABASE_NAME                    = var.database_name
    OUTBOX_DATABASE_AUTH                    = var.database_auth
    OUTBOX_DATABASE_SSLMODE                 = var.database_ssl_mode
    OUTBOX_DATABASE_TRUST                   = var.database_trust == "rds" ? null : var.database_trust
    OUTBOX_DATABASE_CA_FILE                 = var.database_ca_file
    OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS = coalesce(var.database_connect_timeout_seconds, var.database_pauses ? 40 : 5)
    OUTBOX_DATABASE_IDLE_SECONDS            = var.database_pauses ? 60 : null
    OUTBOX_SESSION_POOLER                   = var.session_pooler ? "true" : null
    OUTBOX_SCHEMA                           = var.schema
  }

  logins = {
    relay = { user = var.relay_database_user, secret_arn = var.relay_secret_arn }
    admin = { user = var.admin_database_user, secret_arn = var.admin_secret_arn }
  }

  login_environment = {
    for name, login in local.logins : name => {
      OUTBOX_DATABASE_USER       = local.uses_iam ? login.user : null
      OUTBOX_DATABASE_SECRET_ARN = local.uses_iam ? null : login.secret_arn
    }
  }

  login_statements = {
    for name, login in local.logins : name => [
      {
        Sid    = "SignIn"
        Action = "rds-db:connect"
        Resource = [
          for id in local.database_resource_ids :
          "arn:${local.partition}:rds-db:${local.region}:${local.account_id}:dbuser:${id}/${login.user}" if local.uses_iam
        ]
      },
      {
        Sid      = "ReadSecret"
        Action   = "secretsmanager:GetSecretValue"
        Resource = local.uses_iam ? [] : [login.secret_arn]
      },
    ]
  }
}

# A wildcard is no safe default: it would let a staging relay sign in to production.
check "database_sign_in" {
  assert {
    condition     = !local.uses_iam || var.database_resource_id != null
    error_message = "The functions cannot sign in to the database yet. Set database_resource_id (aws_db_instance's resource_id, or aws_rds_cluster's cluster_resource_id), or set database_auth to \"secret\"."
  }
}
