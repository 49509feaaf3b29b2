# The inputs of a first plan, and a setup. The plan warns that signing in also needs database_resource_id.

module "outbox" {
  source = "../.."

  subnet_ids      = ["subnet-0123456789abcdef0", "subnet-0123456789abcdef1"]
  database_host   = "shop.cluster-abc.eu-west-1.rds.amazonaws.com"
  database_name   = "shop"
  alarm_topic_arn = "arn:aws:sns:eu-west-1:123456789012:alarms"

  relay_database_user = "shop_relay_login"
  admin_database_user = "shop_admin_login"

  destinations = {
    orders = { target = "arn:aws:sqs:eu-west-1:123456789012:orders" }
  }

  # The setup "fast".
  linger      = true
  memory_size = 128 # 256 for messages over 1 MiB.
  metrics     = "lean"

  zips = {
    relay = { path = "relay-x86_64.zip" }
    purge = { path = "purge-x86_64.zip" }
    admin = { path = "admin-x86_64.zip" }
  }
}
