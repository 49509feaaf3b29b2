locals {
  in_vpc = length(var.subnet_ids) > 0

  # With your own security groups, even the number of subnets may be unknown until apply.
  creates_security_group = length(var.security_group_ids) > 0 ? false : local.in_vpc

  # AWS's addresses change and the database is known only by name, so the rules limit the port.
  egress_rules = {
    aws_ipv4      = { description = "AWS", port = 443, ipv4 = "0.0.0.0/0", ipv6 = null }
    aws_ipv6      = { description = "AWS", port = 443, ipv4 = null, ipv6 = "::/0" }
    database_ipv4 = { description = "Database", port = var.database_port, ipv4 = "0.0.0.0/0", ipv6 = null }
    database_ipv6 = { description = "Database", port = var.database_port, ipv4 = null, ipv6 = "::/0" }
  }

  network_actions = [
    "ec2:AssignPrivateIpAddresses",
    "ec2:CreateNetworkInterface",
    "ec2:DeleteNetworkInterface",
    "ec2:DescribeNetworkInterfaces",
    "ec2:DescribeSubnets",
    "ec2:UnassignPrivateIpAddresses",
  ]

  # Lambda needs these actions on all resources. The second statement denies them to the functions' code.
  network_statements = [
    {
      Sid      = "AttachToSubnets"
      Effect   = "Allow"
      Action   = local.network_actions
      Resource = local.in_vpc ? ["*"] : []
    },
    {
      Sid       = "LeaveSubnetsToLambda"
      Effect    = "Deny"
      Action    = local.network_actions
      Resource  = local.in_vpc ? ["*"] : []
      Condition = { ArnEquals = { "lambda:SourceFunctionArn" = values(local.function_arns) } }
    },
  ]
}

data "aws_subnet" "first" {
  count = local.creates_security_group ? 1 : 0

  id = var.subnet_ids[0]
}

resource "aws_security_group" "functions" {
  count = local.creates_security_group ? 1 : 0

  name_prefix = "${var.name_prefix}-functions-"
  description = "Functions of the outbox relay, which nothing calls and which call the database and AWS."
  vpc_id      = var.vpc_id != null ? var.vpc_id : data.aws_subnet.first[0].vpc_id
  tags        = var.tags

  # A group cannot be deleted while the functions use it.
  lifecycle {
    create_before_destroy = true
  }
}

resource "aws_vpc_security_group_egress_rule" "functions" {
  for_each = { for name, rule in local.egress_rules : name => rule if local.creates_security_group }

  security_group_id = aws_security_group.functions[0].id
  description       = each.value.description
  ip_protocol       = "tcp"
  from_port         = each.value.port
  to_port           = each.value.port
  cidr_ipv4         = each.value.ipv4
  cidr_ipv6         = each.value.ipv6
  tags              = var.tags
}
