# With migrate_in_deploy, the admin function migrates after its own update. The relay and the purge wait for that.
# Even without a migration, they wait for the admin function, so its role creates the network interfaces and is destroyed last.

locals {
  creates_password_logins = var.migrate_in_deploy && !local.uses_iam
  migration_note          = var.migrate_in_deploy ? " Updated after the migration." : ""
}

# A failed call fails the apply and is not stored, so the next apply repeats it. A destroy calls nothing.
resource "aws_lambda_invocation" "migration" {
  count = var.migrate_in_deploy ? 1 : 0

  function_name   = module.admin.name
  input           = jsonencode({ command = "migrate", deploy = true, schema_version = 26 })
  lifecycle_scope = "CREATE_ONLY"

  triggers = {
    code = var.zips.admin.path == null ? jsonencode(var.zips.admin) : filebase64sha256(var.zips.admin.path)
    settings = jsonencode([
      var.database_host,
      var.database_port,
      var.database_name,
      var.schema,
      var.database_auth,
      var.relay_database_user,
      var.admin_database_user,
      var.relay_secret_arn,
      var.admin_secret_arn,
      var.migration_secret_arn,
      var.migration_database_host,
      join(",", var.producer_database_users),
      join(",", var.consumer_database_users),
      var.sources,
      # The admin function tries these first, so the relay never gets values that would stop it.
      var.database_ssl_mode,
      var.database_trust,
      var.database_ca_file,
      var.destinations_file,
      join(",", var.layers),
    ])
  }

  depends_on = [aws_vpc_security_group_egress_rule.functions]
}
