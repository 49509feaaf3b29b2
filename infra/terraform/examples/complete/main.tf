# A relay for an existing Aurora cluster, with a new queue, topic and bus, wake-ups, and zips in S3.

data "aws_rds_cluster" "shop" {
  cluster_identifier = var.cluster_identifier
}

resource "aws_sqs_queue" "orders" {
  name             = "shop-orders.fifo"
  fifo_queue       = true
  max_message_size = 1048576 # The relay assumes 1 MiB, but the provider's default is 256 KiB.
}

resource "aws_sns_topic" "prices" {
  name = "shop-prices"
}

resource "aws_cloudwatch_event_bus" "audit" {
  name = "shop-audit"
}

module "outbox" {
  source = "../.."

  name_prefix = "shop"
  subnet_ids  = var.subnet_ids
  wake_up     = true
  tags        = { team = "shop" }

  database_host        = data.aws_rds_cluster.shop.endpoint
  database_name        = "shop"
  database_resource_id = data.aws_rds_cluster.shop.cluster_resource_id
  relay_database_user  = "shop_relay_login"
  admin_database_user  = "shop_admin_login"

  destinations = {
    orders = { target = aws_sqs_queue.orders.arn, on_dead = "hold" }
    prices = { target = aws_sns_topic.prices.arn, envelope = "cloudevents" }
    audit  = { target = aws_cloudwatch_event_bus.audit.arn }
  }

  check_receivers = true
  alarm_topic_arn = var.alarm_topic_arn

  zips = {
    for name in ["relay", "purge", "admin"] :
    name => { s3_bucket = var.zip_bucket, s3_key = "${var.zip_prefix}/${name}-x86_64.zip" }
  }
}

resource "aws_vpc_security_group_ingress_rule" "database_from_outbox" {
  security_group_id            = var.database_security_group_id
  referenced_security_group_id = module.outbox.security_group_id
  ip_protocol                  = "tcp"
  from_port                    = 5432
  to_port                      = 5432
}
