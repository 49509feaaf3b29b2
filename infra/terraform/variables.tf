# Generated: edit infra/parameters.yaml, then run make docs.
#
# A first plan needs zips, database_host, database_name, destinations, alarm_topic_arn and, for a VPC, subnet_ids.
# With IAM, it also needs relay_database_user and admin_database_user.
# Apart from zips and tags, these are the SAM template's parameters in snake case.

variable "zips" {
  description = "The code of relay, purge and admin, each as a local path or an S3 object. To deploy new code from S3, change the key or version."
  type = map(object({
    path              = optional(string)
    s3_bucket         = optional(string)
    s3_key            = optional(string)
    s3_object_version = optional(string)
  }))
  nullable = false

  validation {
    condition     = toset(keys(var.zips)) == toset(["relay", "purge", "admin"])
    error_message = "zips must have the keys relay, purge and admin."
  }

  validation {
    condition = alltrue([
      for zip in var.zips : zip.path == null
      ? zip.s3_bucket != null && zip.s3_key != null
      : zip.s3_bucket == null && zip.s3_key == null && zip.s3_object_version == null
    ])
    error_message = "Give each zip either a path, or s3_bucket and s3_key."
  }
}

variable "tags" {
  description = "Tags for every resource that supports them."
  type        = map(string)
  default     = {}
  nullable    = false
}

# --- Network --------------------------------------------------------------------------------------

variable "subnet_ids" {
  description = "Subnets that reach the database and the AWS services you use. If empty, no VPC."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "security_group_ids" {
  description = "Security groups for the functions. The database must admit them. If empty, the module creates one that allows only outbound HTTPS and the database port."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = length(var.security_group_ids) == 0 || length(var.subnet_ids) > 0
    error_message = "security_group_ids needs subnet_ids."
  }
}

variable "vpc_id" {
  description = "VPC for a new security group, which allows only outbound HTTPS and the database port. Defaults to the first subnet's. Set it if this module has depends_on, which delays that lookup and would replace the group."
  type        = string
  default     = null

  validation {
    condition     = var.vpc_id == null || can(regex("^vpc-[0-9a-z]+$", var.vpc_id))
    error_message = "vpc_id must be a VPC id (vpc-...)."
  }

  validation {
    condition     = var.vpc_id == null || length(var.subnet_ids) > 0
    error_message = "vpc_id needs subnet_ids."
  }
}

variable "ipv6_dual_stack" {
  description = "Use IPv6 and dual-stack AWS endpoints, so an egress-only internet gateway can replace NAT. Needs dual-stack subnets."
  type        = bool
  default     = false
  nullable    = false
}

# --- Database -------------------------------------------------------------------------------------

variable "database_host" {
  description = "Host of the database or its proxy."
  type        = string
  nullable    = false

  validation {
    condition     = can(regex("^[^/@ ]+$", var.database_host)) && !can(regex("^[^:]+:[0-9]+$", var.database_host))
    error_message = "database_host must be a host without a port. For an aws_db_instance, use address instead of endpoint."
  }
}

variable "database_port" {
  description = "Port of the database or its proxy."
  type        = number
  default     = 5432
  nullable    = false

  validation {
    condition     = var.database_port >= 1 && var.database_port <= 65535 && var.database_port % 1 == 0
    error_message = "database_port must be a whole number from 1 to 65535."
  }
}

variable "database_name" {
  description = "Database that holds the outbox."
  type        = string
  nullable    = false

  validation {
    condition     = var.database_name != ""
    error_message = "database_name must be at least one character long."
  }
}

variable "schema" {
  description = "Schema of the outbox."
  type        = string
  default     = "outbox"
  nullable    = false

  validation {
    condition     = length(var.schema) >= 1 && length(var.schema) <= 63
    error_message = "schema must be 1 to 63 characters long."
  }
}

variable "database_auth" {
  description = "Authenticate with an IAM token or a Secrets Manager secret. For iam, turn on IAM database authentication, which RDS has off by default."
  type        = string
  default     = "iam"
  nullable    = false

  validation {
    condition     = contains(["iam", "secret"], var.database_auth)
    error_message = "database_auth must be iam or secret."
  }
}

variable "database_resource_id" {
  description = "For iam, the resource id (db-..., cluster-... or prx-...), not the name. Before a blue/green switch or after a restore, add the new database's id. Separate up to four with commas. The functions cannot authenticate without it."
  type        = string
  default     = null

  validation {
    condition     = var.database_resource_id == null || can(regex("^(db|cluster|prx)-[A-Za-z0-9]+(,(db|cluster|prx)-[A-Za-z0-9]+){0,3}$", var.database_resource_id))
    error_message = "database_resource_id must be one to four ids that start with db-, cluster- or prx-, separated by commas without spaces."
  }
}

variable "relay_database_user" {
  description = "Required for iam. The relay's login. Give each stack on a server its own. It needs outbox_relay, rds_iam and USAGE on the schema."
  type        = string
  default     = null

  validation {
    condition     = var.database_auth != "iam" || try(length(var.relay_database_user) > 0, false)
    error_message = "With iam, set relay_database_user to a login that no other stack on the server has, such as shop_relay_login."
  }
}

variable "admin_database_user" {
  description = "Required for iam. The purge and admin login. Give each stack on a server its own. It needs outbox_admin, rds_iam and USAGE on the schema."
  type        = string
  default     = null

  validation {
    condition     = var.database_auth != "iam" || try(length(var.admin_database_user) > 0, false)
    error_message = "With iam, set admin_database_user to a login that no other stack on the server has, such as shop_admin_login."
  }
}

variable "relay_secret_arn" {
  description = "For secret, the relay's secret. Its login needs outbox_relay, and USAGE on the schema."
  type        = string
  default     = null

  validation {
    condition     = var.relay_secret_arn == null || can(regex("^arn:[a-z-]+:secretsmanager:", var.relay_secret_arn))
    error_message = "relay_secret_arn must be an ARN (arn:aws:secretsmanager:...)."
  }

  validation {
    condition     = var.database_auth != "secret" || var.relay_secret_arn != null
    error_message = "database_auth \"secret\" needs relay_secret_arn."
  }
}

variable "admin_secret_arn" {
  description = "For secret, the purge and admin secret. Its login needs outbox_admin, and USAGE on the schema."
  type        = string
  default     = null

  validation {
    condition     = var.admin_secret_arn == null || can(regex("^arn:[a-z-]+:secretsmanager:", var.admin_secret_arn))
    error_message = "admin_secret_arn must be an ARN (arn:aws:secretsmanager:...)."
  }

  validation {
    condition     = var.database_auth != "secret" || var.admin_secret_arn != null
    error_message = "database_auth \"secret\" needs admin_secret_arn."
  }
}

variable "secret_kms_key_arn" {
  description = "Customer managed key of the secrets, if any."
  type        = string
  default     = null

  validation {
    condition     = var.secret_kms_key_arn == null || can(regex("^arn:[a-z-]+:kms:", var.secret_kms_key_arn))
    error_message = "secret_kms_key_arn must be an ARN (arn:aws:kms:...)."
  }
}

variable "database_ssl_mode" {
  description = "TLS mode. verify-full checks the certificate and the host name. Use disable only with a local emulator."
  type        = string
  default     = "verify-full"
  nullable    = false

  validation {
    condition     = contains(["verify-full", "disable"], var.database_ssl_mode)
    error_message = "database_ssl_mode must be verify-full or disable."
  }

  validation {
    condition     = var.database_ssl_mode != "disable" || var.database_ca_file == null
    error_message = "database_ca_file needs TLS, so remove it or database_ssl_mode."
  }

  validation {
    condition     = var.database_ssl_mode != "disable" || var.database_auth != "iam" || can(regex("^(localhost|::1|127[.0-9]+)$", var.database_host))
    error_message = "database_auth \"iam\" needs TLS to protect its token, so remove database_ssl_mode."
  }
}

variable "database_trust" {
  description = "Trust Amazon's certificate authorities (rds), or also those that browsers trust (public)."
  type        = string
  default     = "rds"
  nullable    = false

  validation {
    condition     = contains(["rds", "public"], var.database_trust)
    error_message = "database_trust must be rds or public."
  }
}

variable "database_ca_file" {
  description = "Trust only these certificate authorities. Give the path of a PEM file in a layer, such as /opt/ca.pem."
  type        = string
  default     = null
}

variable "database_connect_timeout_seconds" {
  description = "Time limit for connecting, including DNS, TLS and authentication. Defaults to 5, or 40 with database_pauses."
  type        = number
  default     = null

  validation {
    condition     = var.database_connect_timeout_seconds == null ? true : var.database_connect_timeout_seconds >= 1 && var.database_connect_timeout_seconds <= 50 && var.database_connect_timeout_seconds % 1 == 0
    error_message = "database_connect_timeout_seconds must be a whole number from 1 to 50."
  }
}

variable "session_pooler" {
  description = "Each connection through the pooler or gateway has its own session. Never use it with transaction mode."
  type        = bool
  default     = false
  nullable    = false
}

variable "database_pauses" {
  description = "Close idle connections. Changes the defaults to a daily purge, 48 hours for its alarm, and 40 seconds for connecting. Needs wake_up and a slow schedule."
  type        = bool
  default     = false
  nullable    = false

  validation {
    condition     = !var.database_pauses || (var.wake_up && var.schedule != "rate(1 minute)")
    error_message = "database_pauses needs wake_up and a slow schedule, such as rate(1 hour)."
  }
}

# --- Migration ------------------------------------------------------------------------------------

variable "migrate_in_deploy" {
  description = "Run migrate during the deploy, before the relay is updated. With secrets, it also creates their logins. Needs migration_secret_arn, and the database must already admit the functions."
  type        = bool
  default     = false
  nullable    = false

  validation {
    condition     = !var.migrate_in_deploy || var.migration_secret_arn != null
    error_message = "migrate_in_deploy needs migration_secret_arn."
  }
}

variable "migration_secret_arn" {
  description = "Secret with the schema owner's username and password. It enables the admin function's migrate command. The subnets must reach Secrets Manager."
  type        = string
  default     = null

  validation {
    condition     = var.migration_secret_arn == null || can(regex("^arn:[a-z-]+:secretsmanager:", var.migration_secret_arn))
    error_message = "migration_secret_arn must be an ARN (arn:aws:secretsmanager:...)."
  }
}

variable "migration_database_host" {
  description = "Host for migrate, if database_host is a proxy or pooler."
  type        = string
  default     = null
}

variable "migration_session_pooler" {
  description = "Let migrate run through a pooler in session mode, such as Supabase's. Never use it with transaction mode."
  type        = bool
  default     = false
  nullable    = false
}

variable "producer_database_users" {
  description = "Existing logins of your applications. migrate grants them outbox_producer, and USAGE on the schema."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "consumer_database_users" {
  description = "Existing logins of your consumers. migrate grants them outbox_consumer, and USAGE on the schema."
  type        = list(string)
  default     = []
  nullable    = false
}

# --- Destinations ---------------------------------------------------------------------------------

variable "destinations" {
  description = "The queue, topic or event bus of each destination. Each is an object with a target. The relay gets permission to send to every target. docs/guides/destinations.md describes the options. Lambda limits the whole environment to 4 KB."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition = alltrue([
      for it in values(var.destinations) :
      can(regex("^arn:[a-z-]+:((sqs|sns):[a-z0-9-]+:[0-9]{12}:|events:[a-z0-9-]+:[0-9]{12}:event-bus(v2/[A-Za-z0-9_.-]+)?/)[A-Za-z0-9_.-]+$", replace(it.target, "{source}", "SOURCE")))
    ])
    error_message = "Each target must be the ARN of one queue, topic or event bus, such as aws_sqs_queue.orders.arn."
  }

  validation {
    condition = alltrue([
      for it in values(var.destinations) :
      try(length(setsubtract(keys(it), ["target", "max_bytes", "fair", "envelope", "source", "detail_type", "claim_check", "claim_check_above", "batch_groups", "max_age", "on_dead", "detail", "type_attribute", "subject_from", "ordered_groups", "binary_headers"])) == 0, false)
    ])
    error_message = "A destination is an object, and accepts only target, max_bytes, fair, envelope, source, detail_type, claim_check, claim_check_above, batch_groups, max_age, on_dead, detail, type_attribute, subject_from, ordered_groups, binary_headers."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.target, null) == null || can(tostring(it.target))])
    error_message = "A destination's target must be a text."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.max_bytes, null) == null || can(tonumber(it.max_bytes))])
    error_message = "A destination's max_bytes must be a number."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.fair, null) == null || can(tobool(it.fair))])
    error_message = "A destination's fair must be true or false."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.envelope, null) == null || can(tostring(it.envelope))])
    error_message = "A destination's envelope must be a text."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.source, null) == null || can(tostring(it.source))])
    error_message = "A destination's source must be a text."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.detail_type, null) == null || can(tostring(it.detail_type))])
    error_message = "A destination's detail_type must be a text."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.claim_check, null) == null || can(tostring(it.claim_check))])
    error_message = "A destination's claim_check must be a text."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.claim_check_above, null) == null || can(tonumber(it.claim_check_above))])
    error_message = "A destination's claim_check_above must be a number."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.batch_groups, null) == null || can(tobool(it.batch_groups))])
    error_message = "A destination's batch_groups must be true or false."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.max_age, null) == null || can(tostring(it.max_age))])
    error_message = "A destination's max_age must be a text."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.on_dead, null) == null || can(tostring(it.on_dead))])
    error_message = "A destination's on_dead must be a text."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.detail, null) == null || can(tostring(it.detail))])
    error_message = "A destination's detail must be a text."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.type_attribute, null) == null || can(tostring(it.type_attribute))])
    error_message = "A destination's type_attribute must be a text."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.subject_from, null) == null || can(tostring(it.subject_from))])
    error_message = "A destination's subject_from must be a text."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.ordered_groups, null) == null || can(tobool(it.ordered_groups))])
    error_message = "A destination's ordered_groups must be true or false."
  }

  validation {
    condition     = alltrue([for it in values(var.destinations) : try(it.binary_headers, null) == null || can([for item in tolist(it.binary_headers) : tostring(item)])])
    error_message = "A destination's binary_headers must be a list of texts."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tobool(it.ordered_groups), null) != null && can(regex("(?s)^(arn:[^:]*:events:.*:event-busv2/.*|(arn:[^:]*:s[nq]s:|http).*\\.fifo/*)$", it.target)) && try(tobool(it.ordered_groups), null) == false
    ])
    error_message = "A destination's ordered_groups is refused, because its target is FIFO, so ordered_groups can't be false; allowed: no ordered_groups, or another kind of target, for example a standard queue."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tobool(it.ordered_groups), null) != null && try(tostring(it.on_dead), null) == "hold" && try(tobool(it.ordered_groups), null) == false
    ])
    error_message = "A destination's ordered_groups is refused, because its target is set to hold a group at a dead message, so ordered_groups can't be false; allowed: only one of the two, for example \"on_dead\": \"hold\" without ordered_groups."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tobool(it.batch_groups), null) != null && try(tobool(it.batch_groups), null) == true && try(tostring(it.on_dead), null) == "hold"
    ])
    error_message = "A destination's batch_groups is refused, because its target is set to hold a group at a dead message, but batch_groups would let later messages pass it; allowed: only one of the two, for example \"on_dead\": \"hold\" without batch_groups."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tobool(it.batch_groups), null) != null && try(tobool(it.batch_groups), null) == false && !can(regex("(?s)^(arn:[^:]*:events:.*:event-busv2/.*|(arn:[^:]*:s[nq]s:|http).*\\.fifo/*)$", it.target)) && try(tostring(it.on_dead), null) == null
    ])
    error_message = "A destination's batch_groups is refused, because its target is not FIFO, so its groups are batched and batch_groups can't turn that off; allowed: no batch_groups, or for example \"on_dead\": \"hold\", which sends one message of a group at a time."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tobool(it.batch_groups), null) != null && try(tobool(it.batch_groups), null) == false && !can(regex("(?s)^(arn:[^:]*:events:.*:event-busv2/.*|(arn:[^:]*:s[nq]s:|http).*\\.fifo/*)$", it.target)) && try(tostring(it.on_dead), null) == "continue"
    ])
    error_message = "A destination's batch_groups is refused, because its target is not FIFO, so its groups are batched and batch_groups can't turn that off; allowed: no batch_groups, or for example \"on_dead\": \"hold\", which sends one message of a group at a time."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tostring(it.detail_type), null) != null && !can(regex("(?s)^(arn:[^:]*:events:.*)$", it.target))
    ])
    error_message = "A destination's detail_type is refused, because its target is not an event bus, so it takes no detail_type; allowed: detail_type only for an event bus, for example \"detail_type\": \"Order Changed\"."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tostring(it.detail), null) != null && !can(regex("(?s)^(arn:[^:]*:events:.*)$", it.target))
    ])
    error_message = "A destination's detail is refused, because its target is not an event bus, so it takes no detail; allowed: detail only for an event bus, for example \"detail\": \"payload\"."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tostring(it.subject_from), null) != null && !can(regex("(?s)^(arn:[^:]*:sns:.*)$", it.target))
    ])
    error_message = "A destination's subject_from is refused, because its target is not a topic, so it takes no subject_from; allowed: subject_from only for a topic, for example \"subject_from\": \"header:subject\"."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tobool(it.fair), null) != null && can(regex("(?s)^(arn:[^:]*:events:.*)$", it.target)) && try(tobool(it.fair), null) == true
    ])
    error_message = "A destination's fair is refused, because its target is an event bus, which can't be fair; allowed: fair only for a queue or topic, for example \"fair\": true."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tostring(it.envelope), null) != null && can(regex("(?s)^(arn:[^:]*:events:.*)$", it.target)) && try(tostring(it.envelope), null) == "cloudevents"
    ])
    error_message = "A destination's envelope is refused, because its target is an event bus, which has its own envelope; allowed: an envelope only for a queue or topic, for example \"envelope\": \"cloudevents\"."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tostring(it.claim_check), null) != null && can(regex("(?s)^(arn:[^:]*:events:.*)$", it.target))
    ])
    error_message = "A destination's claim_check is refused, because its target is an event bus, which takes no claim_check; allowed: claim_check only for a queue or topic, for example \"claim_check\": \"s3://my-bucket/outbox\"."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tonumber(it.claim_check_above), null) != null && can(regex("(?s)^(arn:[^:]*:events:.*)$", it.target))
    ])
    error_message = "A destination's claim_check_above is refused, because its target is an event bus, which takes no claim_check_above; allowed: claim_check_above only for a queue or topic, for example \"claim_check_above\": 262144."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tostring(it.type_attribute), null) != null && can(regex("(?s)^(arn:[^:]*:events:.*)$", it.target))
    ])
    error_message = "A destination's type_attribute is refused, because its target is an event bus, which has a detail-type and takes no type_attribute; allowed: type_attribute only for a queue or topic, for example \"type_attribute\": \"eventType\"."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try([for item in tolist(it.binary_headers) : tostring(item)], null) != null && can(regex("(?s)^(arn:[^:]*:events:.*)$", it.target))
    ])
    error_message = "A destination's binary_headers is refused, because its target is an event bus, which has no attributes and takes no binary_headers; allowed: binary_headers only for a queue or topic, for example \"binary_headers\": [\"_datadog\"]."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      can(regex("(?s)^(.{1,128})$", name)) && !can(regex("(?s)^(\\*|.*\\{source\\}.*)$", name))
      if name != null
    ])
    error_message = "A destination's name must be 1 to 128 characters without {source}, and not *; for example: orders."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      can(regex("(?s)^(arn:([A-Za-z0-9_.-]+):s[nq]s:([A-Za-z0-9_.-]+):([A-Za-z0-9_.-]+):([A-Za-z0-9_.-]+)|arn:([A-Za-z0-9_.-]+):events:([A-Za-z0-9_.-]+):([A-Za-z0-9_.-]+):event-bus/([A-Za-z0-9_.-]+)|arn:([A-Za-z0-9_.-]+):events:([A-Za-z0-9_.-]+):[0-9]{12}:event-busv2/[A-Za-z0-9][A-Za-z0-9_.-]{0,255}/[a-z0-9]{25}|https?://[A-Za-z0-9_.:\\[\\]-]+/([A-Za-z0-9_./-]*/)?([A-Za-z0-9_.-]+)/([A-Za-z0-9_.-]+)/*)$", replace(try(tostring(it.target), null), "{source}", "source")))
      if try(tostring(it.target), null) != null
    ])
    error_message = "A destination's target must be a queue's URL, or the ARN of one queue, topic or event bus; for example: arn:aws:sqs:eu-west-1:123456789012:orders."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      can(regex("(?s)^(continue|hold)$", replace(try(tostring(it.on_dead), null), "{source}", "source")))
      if try(tostring(it.on_dead), null) != null
    ])
    error_message = "A destination's on_dead must be continue or hold; for example: hold."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      can(regex("(?s)^(raw|cloudevents)$", replace(try(tostring(it.envelope), null), "{source}", "source")))
      if try(tostring(it.envelope), null) != null
    ])
    error_message = "A destination's envelope must be raw or cloudevents; for example: cloudevents."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      can(regex("(?s)^(wrapped|payload|payload_with_id)$", replace(try(tostring(it.detail), null), "{source}", "source")))
      if try(tostring(it.detail), null) != null
    ])
    error_message = "A destination's detail must be wrapped, payload or payload_with_id; for example: payload."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      try(tonumber(it.max_bytes), null) >= 1024 && try(tonumber(it.max_bytes), null) <= 1048576 && try(tonumber(it.max_bytes), null) % 1 == 0
      if try(tonumber(it.max_bytes), null) != null
    ])
    error_message = "A destination's max_bytes must be 1024 to 1048576; for example: 262144."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      can(regex("(?s)^( *([0-9]{1,15}(\\.[0-9]{1,3})? *[a-z]+ *)+)$", replace(try(tostring(it.max_age), null), "{source}", "source"))) && !can(regex("(?s)^(.*[0-9 ](y|yr|yrs) *[0-9.]+ *m([0-9 ].*)?)$", replace(try(tostring(it.max_age), null), "{source}", "source"))) && try([for parts in [[for term in regexall("([0-9.]+) *([a-z]+)", try(tostring(it.max_age), null)) : floor(term[0] * 1000 + 0.5) * { d = 86400000, day = 86400000, days = 86400000, h = 3600000, hour = 3600000, hours = 3600000, hr = 3600000, hrs = 3600000, m = 60000, millis = 1, min = 60000, mins = 60000, minute = 60000, minutes = 60000, month = 2630016000, months = 2630016000, ms = 1, msec = 1, s = 1000, sec = 1000, second = 1000, seconds = 1000, secs = 1000, w = 604800000, week = 604800000, weeks = 604800000, wk = 604800000, wks = 604800000, y = 31557600000, year = 31557600000, years = 31557600000, yr = 31557600000, yrs = 31557600000 }[term[1]] / 1000000]] : alltrue([for part in parts : floor(part) == part]) && sum(parts) >= 1 && sum(parts) <= 315360000][0], false)
      if try(tostring(it.max_age), null) != null
    ])
    error_message = "A destination's max_age must be whole seconds from 1s to 3650d; for example: 10m."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      can(regex("(?s)^(([A-Za-z0-9_-]+(\\.[A-Za-z0-9_-]+)*))$", replace(try(tostring(it.type_attribute), null), "{source}", "source"))) && !can(regex("(?s)^((.{257,}|([Aa][Ww][Ss]|[Aa][Mm][Aa][Zz][Oo][Nn])\\..*|message_id|message_type|content_type|correlation_id|traceparent|tracestate|outbox_source|content_transfer_encoding|ExtendedPayloadSize|SQSLargePayloadSize))$", replace(try(tostring(it.type_attribute), null), "{source}", "source")))
      if try(tostring(it.type_attribute), null) != null
    ])
    error_message = "A destination's type_attribute must be an attribute name that AWS allows and the relay doesn't use; for example: eventType."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      alltrue([for item in try([for item in tolist(it.binary_headers) : tostring(item)], null) : can(regex("(?s)^(([A-Za-z0-9_-]+(\\.[A-Za-z0-9_-]+)*))$", replace(item, "{source}", "source"))) && !can(regex("(?s)^((.{257,}|([Aa][Ww][Ss]|[Aa][Mm][Aa][Zz][Oo][Nn])\\..*|message_id|message_type|content_type|correlation_id|traceparent|tracestate|outbox_source|content_transfer_encoding|ExtendedPayloadSize|SQSLargePayloadSize))$", replace(item, "{source}", "source")))])
      if try([for item in tolist(it.binary_headers) : tostring(item)], null) != null
    ])
    error_message = "A destination's binary_headers must be a list of attribute names that AWS allows and the relay doesn't use; for example: [\"_datadog\"]."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      can(regex("(?s)^(type|header:([A-Za-z0-9_-]+(\\.[A-Za-z0-9_-]+)*))$", replace(try(tostring(it.subject_from), null), "{source}", "source"))) && !can(regex("(?s)^(header:(.{257,}|([Aa][Ww][Ss]|[Aa][Mm][Aa][Zz][Oo][Nn])\\..*|message_id|message_type|content_type|correlation_id|traceparent|tracestate|outbox_source|content_transfer_encoding|ExtendedPayloadSize|SQSLargePayloadSize))$", replace(try(tostring(it.subject_from), null), "{source}", "source")))
      if try(tostring(it.subject_from), null) != null
    ])
    error_message = "A destination's subject_from must be type, or header:NAME with an attribute name that AWS allows and the relay doesn't use; for example: header:subject."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      can(regex("(?s)^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](/([A-Za-z0-9_.-]+))*/?)$", replace(try(tostring(it.claim_check), null), "{source}", "source"))) && !can(regex("(?s)^(s3://[^/]*\\.\\..*|.*/\\.\\.?(/.*)?|s3://[^/]*/.{512}([^/]|..+))$", replace(try(tostring(it.claim_check), null), "{source}", "source")))
      if try(tostring(it.claim_check), null) != null
    ])
    error_message = "A destination's claim_check must be s3://BUCKET or s3://BUCKET/PREFIX, with up to 512 letters, digits and . _ - / in the prefix; for example: s3://my-bucket/outbox."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tonumber(it.claim_check_above), null) != null && try(tostring(it.claim_check), null) == null
    ])
    error_message = "A destination's claim_check_above must be used only together with claim_check; for example: 262144."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      try(tonumber(it.claim_check_above), null) >= 0 && try(tonumber(it.claim_check_above), null) <= try(tonumber(it.max_bytes), null) && try(tonumber(it.claim_check_above), null) % 1 == 0
      if try(tonumber(it.claim_check_above), null) != null && try(tonumber(it.max_bytes), null) != null
    ])
    error_message = "A destination's claim_check_above must be 0 to max_bytes; for example: 262144."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      try(tonumber(it.claim_check_above), null) >= 0 && try(tonumber(it.claim_check_above), null) <= 1048576 && try(tonumber(it.claim_check_above), null) % 1 == 0
      if try(tonumber(it.claim_check_above), null) != null && try(tonumber(it.max_bytes), null) == null
    ])
    error_message = "A destination's claim_check_above must be 0 to 1048576; for example: 262144."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      try(tonumber(it.claim_check_above), null) >= 0 && try(tonumber(it.claim_check_above), null) <= 262144 && try(tonumber(it.claim_check_above), null) % 1 == 0
      if try(tonumber(it.claim_check_above), null) != null && try(tonumber(it.max_bytes), null) == null && can(regex("(?s)^(arn:[^:]*:sns:.*)$", it.target))
    ])
    error_message = "A destination's claim_check_above must be 0 to 262144 for a topic, unless you raise max_bytes; for example: 262144."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      false
      if try(tostring(it.source), null) != null && !can(regex("(?s)^(arn:[^:]*:events:.*)$", it.target)) && (try(tostring(it.envelope), null) == null || try(tostring(it.envelope), null) == "raw")
    ])
    error_message = "A destination's source must be used only for an event bus, or with the envelope cloudevents; for example: /shop/orders."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      can(regex("(?s)^(([A-Za-z0-9._~:/?#\\[\\]@!$&'()*+,;=-]|%[0-9A-Fa-f]{2})+)$", replace(try(tostring(it.source), null), "{source}", "source"))) && !can(regex("(?s)^(.{1000}.{25,})$", replace(try(tostring(it.source), null), "{source}", "source")))
      if try(tostring(it.source), null) != null && !can(regex("(?s)^(arn:[^:]*:events:.*)$", it.target))
    ])
    error_message = "A destination's source must be a URI or a path of up to 1024 characters; for example: /shop/orders."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      can(regex("(?s)^([!-~]{1,256})$", replace(try(tostring(it.source), null), "{source}", "source"))) && !can(regex("(?s)^(aws\\..*)$", replace(try(tostring(it.source), null), "{source}", "source")))
      if try(tostring(it.source), null) != null && can(regex("(?s)^(arn:[^:]*:events:.*)$", it.target))
    ])
    error_message = "A destination's source must be 1 to 256 ASCII characters without spaces on an event bus, not starting with \"aws.\"; for example: /shop/orders."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      !can(regex("(?s)^(aws\\..*)$", replace(name, "{source}", "source")))
      if name != null && can(regex("(?s)^(arn:[^:]*:events:.*)$", it.target)) && try(tostring(it.source), null) == null
    ])
    error_message = "A destination's name must be without \"aws.\" at its start on an event bus, unless you set source; for example: orders."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      can(regex("(?s)^([^\\x00-\\x1f\\x7f-\\x9f]{1,128})$", replace(try(tostring(it.detail_type), null), "{source}", "source"))) && !can(regex("(?s)^([ \\xa0\\x{1680}\\x{2000}-\\x{200a}\\x{2028}\\x{2029}\\x{202f}\\x{205f}\\x{3000}]+)$", replace(try(tostring(it.detail_type), null), "{source}", "source")))
      if try(tostring(it.detail_type), null) != null
    ])
    error_message = "A destination's detail_type must be 1 to 128 printable characters; for example: Order Changed."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      !can(regex("(?s)^(.*[$%]\\{source\\}.*)$", try(tostring(it.source), null)))
      if try(tostring(it.source), null) != null
    ])
    error_message = "A destination's source must be without a $ or % before {source}; for example: /shop/orders."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      !can(regex("(?s)^(.*[$%]\\{source\\}.*)$", try(tostring(it.detail_type), null)))
      if try(tostring(it.detail_type), null) != null
    ])
    error_message = "A destination's detail_type must be without a $ or % before {source}; for example: Order Changed."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      !can(regex("(?s)^(.*[{}](([^ ./:=-]*)([^A-Za-z ./:=-]))?([Ss][Oo][Uu][Rr][Cc][Ee]|[Tt][Ee][Nn][Aa][Nn][Tt])([^A-Za-z].*)?|(.*[^A-Za-z])?([Ss][Oo][Uu][Rr][Cc][Ee]|[Tt][Ee][Nn][Aa][Nn][Tt])(([^A-Za-z ./:=-])([^ ./:=-]*))?[{}].*|(.*([ ./:=-]))?[$<]((\\(|[A-Za-z(]([^ ./:=-]*)([^A-Za-z ./:=-]))?([Ss][Oo][Uu][Rr][Cc][Ee]|[Tt][Ee][Nn][Aa][Nn][Tt]))([^A-Za-z].*)?|(.*([ ./:=-]))?%((\\(|[A-Za-z(]([^ ./:=-]*)([^A-Za-z ./:=-]))?([Ss][Oo][Uu][Rr][Cc][Ee]|[Tt][Ee][Nn][Aa][Nn][Tt]))(([^A-Za-z ./:=-])([^ ./:=-]*))?%(([ ./:=-]).*)?)$", replace(try(tostring(it.source), null), "{source}", "source")))
      if try(tostring(it.source), null) != null
    ])
    error_message = "A destination's source must be without a placeholder that nothing replaces. Only {source} is replaced; for example: /shop/orders."
  }

  validation {
    condition = alltrue([
      for name, it in var.destinations :
      !can(regex("(?s)^(.*[{}](([^ ./:=-]*)([^A-Za-z ./:=-]))?([Ss][Oo][Uu][Rr][Cc][Ee]|[Tt][Ee][Nn][Aa][Nn][Tt])([^A-Za-z].*)?|(.*[^A-Za-z])?([Ss][Oo][Uu][Rr][Cc][Ee]|[Tt][Ee][Nn][Aa][Nn][Tt])(([^A-Za-z ./:=-])([^ ./:=-]*))?[{}].*|(.*([ ./:=-]))?[$<]((\\(|[A-Za-z(]([^ ./:=-]*)([^A-Za-z ./:=-]))?([Ss][Oo][Uu][Rr][Cc][Ee]|[Tt][Ee][Nn][Aa][Nn][Tt]))([^A-Za-z].*)?|(.*([ ./:=-]))?%((\\(|[A-Za-z(]([^ ./:=-]*)([^A-Za-z ./:=-]))?([Ss][Oo][Uu][Rr][Cc][Ee]|[Tt][Ee][Nn][Aa][Nn][Tt]))(([^A-Za-z ./:=-])([^ ./:=-]*))?%(([ ./:=-]).*)?)$", replace(try(tostring(it.detail_type), null), "{source}", "source")))
      if try(tostring(it.detail_type), null) != null
    ])
    error_message = "A destination's detail_type must be without a placeholder that nothing replaces. Only {source} is replaced; for example: Order Changed."
  }
}

variable "destinations_file" {
  description = "The destinations in a JSON file, if they are too large for the environment. Give a path in a layer, such as /opt/destinations.json, instead of destinations."
  type        = string
  default     = null

  validation {
    condition     = (var.destinations_file == null) != (length(var.destinations) == 0)
    error_message = "Set exactly one of destinations and destinations_file."
  }
}

variable "queue_arns" {
  description = "Queues that the relay may send to. The module adds those in destinations. Use it with destinations_file."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for arn in var.queue_arns : can(regex("^arn:[a-z-]+:sqs:", arn))])
    error_message = "queue_arns must be a list of ARNs (arn:aws:sqs:...)."
  }
}

variable "topic_arns" {
  description = "Topics that the relay may publish to. The module adds those in destinations."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for arn in var.topic_arns : can(regex("^arn:[a-z-]+:sns:", arn))])
    error_message = "topic_arns must be a list of ARNs (arn:aws:sns:...)."
  }
}

variable "event_bus_arns" {
  description = "Buses that the relay may send to. The module adds those in destinations."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for arn in var.event_bus_arns : can(regex("^arn:[a-z-]+:events:", arn))])
    error_message = "event_bus_arns must be a list of ARNs (arn:aws:events:...)."
  }
}

variable "destination_kms_key_arns" {
  description = "Customer managed keys of the destinations' queues, topics and event buses."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for arn in var.destination_kms_key_arns : can(regex("^arn:[a-z-]+:kms:", arn))])
    error_message = "destination_kms_key_arns must be a list of ARNs (arn:aws:kms:...)."
  }
}

variable "check_receivers" {
  description = "Let doctor, show and verify check who receives a message. The relay and admin functions may then read the topics' subscriptions and, if you send to a bus, this account's EventBridge rules and subscribers."
  type        = bool
  default     = false
  nullable    = false
}

variable "claim_check_location" {
  description = "Where the relay may upload large bodies, as s3://BUCKET[/PREFIX] without a trailing slash. Every claim_check must be inside it."
  type        = string
  default     = null

  validation {
    condition     = var.claim_check_location == null || can(regex("^s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](/[A-Za-z0-9_.-]+)*$", var.claim_check_location))
    error_message = "claim_check_location must be s3://BUCKET or s3://BUCKET/PREFIX, without wildcards or a trailing slash."
  }

  validation {
    condition = alltrue([
      for place in compact([for it in values(var.destinations) : try(tostring(it.claim_check), null)]) :
      var.claim_check_location == null ? false : startswith("${place}/", "${var.claim_check_location}/")
    ])
    error_message = "Set claim_check_location to a location that contains every destination's claim_check."
  }
}

variable "claim_check_kms_key_arn" {
  description = "Customer managed key of the claim check bucket, if any."
  type        = string
  default     = null

  validation {
    condition     = var.claim_check_kms_key_arn == null || can(regex("^arn:[a-z-]+:kms:", var.claim_check_kms_key_arn))
    error_message = "claim_check_kms_key_arn must be an ARN (arn:aws:kms:...)."
  }
}

# --- Sources --------------------------------------------------------------------------------------

variable "sources" {
  description = "Serve many outboxes. Give a JSON list of them, or a query that runs on database_name. It must not contain relay_password, admin_password or owner_password, so use secrets. See docs/many-outboxes/sources.md."
  type        = string
  default     = null

  validation {
    condition     = var.sources == null || can(regex("^\\s*(?i:\\[|--|select|with|table)", var.sources))
    error_message = "sources must be a list from jsonencode, or a query that starts with SELECT."
  }

  validation {
    condition     = !can(regex("(?i)(relay|admin|owner)_password", var.sources))
    error_message = "sources must not contain passwords. Use relay_secret_arn, admin_secret_arn or owner_secret_arn in it."
  }

  validation {
    condition     = var.sources != null || !strcontains(jsonencode(var.destinations), "{source}")
    error_message = "A destination contains {source}, which needs sources."
  }

  validation {
    condition     = var.sources == null || (!var.linger && var.fanout_threshold == 0)
    error_message = "linger and fanout_threshold don't work with sources. Use wake_up instead."
  }

  validation {
    condition     = var.sources == null || !var.wake_up || coalesce(var.reserved_concurrency, 1001) > var.source_concurrency
    error_message = "Set reserved_concurrency above source_concurrency, or leave it unset. The timer needs a relay too."
  }
}

variable "source_secret_prefix" {
  description = "For sources with their own secrets. The relay may read the secrets named PREFIX/relay/..., and the purge and admin functions PREFIX/admin/... With migration_secret_arn, the admin function may also read PREFIX/owner/..., and PREFIX/relay/... if the deploy creates logins with passwords."
  type        = string
  default     = null

  validation {
    condition     = var.source_secret_prefix == null || can(regex("^[A-Za-z0-9_+=.@-]+(/[A-Za-z0-9_+=.@-]+)*$", var.source_secret_prefix))
    error_message = "source_secret_prefix must be the start of a secret's name, without wildcards or a trailing slash."
  }
}

variable "source_relay_user_arns" {
  description = "For iam, the relay's logins on other servers or with other names, as arn:aws:rds-db:REGION:ACCOUNT:dbuser:RESOURCE_ID/USER. Wildcards work."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for arn in var.source_relay_user_arns : can(regex("^arn:[a-z-]+:rds-db:", arn))])
    error_message = "source_relay_user_arns must be a list of ARNs (arn:aws:rds-db:...)."
  }
}

variable "source_admin_user_arns" {
  description = "The same for the purge and admin functions."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for arn in var.source_admin_user_arns : can(regex("^arn:[a-z-]+:rds-db:", arn))])
    error_message = "source_admin_user_arns must be a list of ARNs (arn:aws:rds-db:...)."
  }
}

variable "source_concurrency" {
  description = "With sources, the most relays that wakes run at once. reserved_concurrency must be higher, if you set it."
  type        = number
  default     = 10
  nullable    = false

  validation {
    condition     = var.source_concurrency >= 2 && var.source_concurrency <= 1000 && var.source_concurrency % 1 == 0
    error_message = "source_concurrency must be a whole number from 2 to 1000."
  }
}

variable "source_connections" {
  description = "With sources, the most connections of one function instance to one server. It visits half as many sources there at a time."
  type        = number
  default     = 8
  nullable    = false

  validation {
    condition     = var.source_connections >= 2 && var.source_connections <= 64 && var.source_connections % 1 == 0
    error_message = "source_connections must be a whole number from 2 to 64."
  }
}

# --- Runs -----------------------------------------------------------------------------------------

variable "wake_up" {
  description = "Create a queue that wakes the relay."
  type        = bool
  default     = false
  nullable    = false
}

variable "schedule" {
  description = "When the relay runs."
  type        = string
  default     = "rate(1 minute)"
  nullable    = false

  validation {
    condition     = can(regex("^(rate|cron|at)[(].+[)]$", var.schedule))
    error_message = "schedule must be a schedule expression, such as rate(1 hour)."
  }
}

variable "schedule_state" {
  description = "DISABLED stops the relay and purge schedules. Wakes still start runs."
  type        = string
  default     = "ENABLED"
  nullable    = false

  validation {
    condition     = contains(["ENABLED", "DISABLED"], var.schedule_state)
    error_message = "schedule_state must be ENABLED or DISABLED."
  }
}

variable "linger" {
  description = "Keep polling until the next run, for latency below a second. You pay for that time. Needs schedule rate(1 minute)."
  type        = bool
  default     = false
  nullable    = false
}

variable "poll_ms" {
  description = "Pause between polls of outbox relay, or of a function that lingers."
  type        = number
  default     = 200
  nullable    = false

  validation {
    condition     = var.poll_ms >= 10 && var.poll_ms <= 60000 && var.poll_ms % 1 == 0
    error_message = "poll_ms must be a whole number from 10 to 60000."
  }
}

variable "doorbell" {
  description = "The service, or a function that lingers, learns of commits by LISTEN/NOTIFY, on a third connection. With false it only polls."
  type        = bool
  default     = true
  nullable    = false
}

variable "fanout_threshold" {
  description = "Start one extra relay function per this many due messages. 0 disables it. The subnets must reach the Lambda API."
  type        = number
  default     = 0
  nullable    = false

  validation {
    condition     = var.fanout_threshold >= 0 && var.fanout_threshold <= 50000 && var.fanout_threshold % 1 == 0
    error_message = "fanout_threshold must be a whole number from 0 to 50000."
  }
}

variable "max_helpers" {
  description = "Maximum extra relays that one run starts. Each uses two connections."
  type        = number
  default     = 4
  nullable    = false

  validation {
    condition     = var.max_helpers >= 1 && var.max_helpers <= 10 && var.max_helpers % 1 == 0
    error_message = "max_helpers must be a whole number from 1 to 10."
  }
}

variable "relay_enabled" {
  description = "If false, every relay run ends at once. Producers can still enqueue. Purge and admin still work."
  type        = bool
  default     = true
  nullable    = false
}

variable "batch_size" {
  description = "Maximum messages per claim."
  type        = number
  default     = 500
  nullable    = false

  validation {
    condition     = var.batch_size >= 1 && var.batch_size <= 10000 && var.batch_size % 1 == 0
    error_message = "batch_size must be a whole number from 1 to 10000."
  }
}

variable "concurrency" {
  description = "Maximum parallel requests of a process. The relay uses at most 16 for large messages, and for a destination that throttles. From 1 to 256. The default is 64."
  type        = number
  default     = null

  validation {
    condition     = var.concurrency == null ? true : var.concurrency >= 1 && var.concurrency <= 256 && var.concurrency % 1 == 0
    error_message = "concurrency must be a whole number from 1 to 256."
  }
}

variable "max_attempts" {
  description = "A message is dead after this many failed attempts."
  type        = number
  default     = 10
  nullable    = false

  validation {
    condition     = var.max_attempts >= 1 && var.max_attempts <= 1000 && var.max_attempts % 1 == 0
    error_message = "max_attempts must be a whole number from 1 to 1000."
  }
}

variable "backoff_base_ms" {
  description = "Maximum wait before the first retry. It doubles with each failure."
  type        = number
  default     = 1000
  nullable    = false

  validation {
    condition     = var.backoff_base_ms >= 1 && var.backoff_base_ms <= 3600000 && var.backoff_base_ms % 1 == 0
    error_message = "backoff_base_ms must be a whole number from 1 to 3600000."
  }
}

variable "backoff_max_ms" {
  description = "Maximum wait before any retry. At least backoff_base_ms."
  type        = number
  default     = 300000
  nullable    = false

  validation {
    condition     = var.backoff_max_ms >= 1 && var.backoff_max_ms <= 86400000 && var.backoff_max_ms % 1 == 0
    error_message = "backoff_max_ms must be a whole number from 1 to 86400000."
  }

  validation {
    condition     = var.backoff_max_ms >= var.backoff_base_ms
    error_message = "backoff_max_ms must be at least backoff_base_ms."
  }
}

variable "purge_schedule" {
  description = "When the purge runs. Defaults to rate(1 hour), or rate(1 day) with database_pauses."
  type        = string
  default     = null

  validation {
    condition     = var.purge_schedule == null || can(regex("^(rate|cron|at)[(].+[)]$", var.purge_schedule))
    error_message = "purge_schedule must be a schedule expression, such as rate(1 hour)."
  }
}

variable "retention_hours" {
  description = "How long sent messages are kept. From 0 to 87600. If unset, 168, or the outbox's recorded retention if that is longer."
  type        = number
  default     = null

  validation {
    condition     = var.retention_hours == null ? true : var.retention_hours >= 0 && var.retention_hours <= 87600 && var.retention_hours % 1 == 0
    error_message = "retention_hours must be a whole number from 0 to 87600."
  }
}

variable "purge_batch_size" {
  description = "Maximum messages deleted per statement."
  type        = number
  default     = 2000
  nullable    = false

  validation {
    condition     = var.purge_batch_size >= 1 && var.purge_batch_size <= 100000 && var.purge_batch_size % 1 == 0
    error_message = "purge_batch_size must be a whole number from 1 to 100000."
  }
}

variable "archive_location" {
  description = "Archive messages here before deleting them. To stop archiving, set it to off. Give s3://BUCKET[/PREFIX] without a trailing slash. If unset, nothing is archived, and the purge fails if the outbox has an archive on record."
  type        = string
  default     = null

  validation {
    condition     = var.archive_location == null || can(regex("^(off|s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](/[A-Za-z0-9!_.=-]+)*)$", var.archive_location))
    error_message = "archive_location must be off, s3://BUCKET or s3://BUCKET/PREFIX, without wildcards or a trailing slash."
  }
}

variable "archive_kms_key_arn" {
  description = "Customer managed key of the archive bucket, if any."
  type        = string
  default     = null

  validation {
    condition     = var.archive_kms_key_arn == null || can(regex("^arn:[a-z-]+:kms:", var.archive_kms_key_arn))
    error_message = "archive_kms_key_arn must be an ARN (arn:aws:kms:...)."
  }
}

# --- Functions ------------------------------------------------------------------------------------

variable "architecture" {
  description = "Processor type, which must match the zips. arm64 costs a fifth less. Defaults to x86_64 if the relay zip's name, or the folder of relay.zip, says so, otherwise arm64."
  type        = string
  default     = null

  validation {
    condition     = var.architecture == null ? true : contains(["arm64", "x86_64"], var.architecture)
    error_message = "architecture must be arm64 or x86_64."
  }
}

variable "memory_size" {
  description = "Relay memory in MB, which also buys CPU. Messages over 1 MiB need at least 256."
  type        = number
  default     = 256
  nullable    = false

  validation {
    condition     = var.memory_size >= 128 && var.memory_size <= 10240 && var.memory_size % 1 == 0
    error_message = "memory_size must be a whole number from 128 to 10240."
  }
}

variable "purge_memory_size" {
  description = "Purge memory in MB, from 128 to 10240, which also buys CPU. 0 means 1769 with an archive_location, and 128 without."
  type        = number
  default     = 0
  nullable    = false

  validation {
    condition     = var.purge_memory_size == 0 || (var.purge_memory_size >= 128 && var.purge_memory_size <= 10240 && var.purge_memory_size % 1 == 0)
    error_message = "purge_memory_size must be 0, or a whole number from 128 to 10240."
  }
}

variable "reserved_concurrency" {
  description = "Maximum parallel relays. With linger, use at least 2, or nothing is sent for five seconds of every minute. Reserving fails if the account's quota is small."
  type        = number
  default     = null

  validation {
    condition     = var.reserved_concurrency == null ? true : var.reserved_concurrency >= 1 && var.reserved_concurrency % 1 == 0
    error_message = "reserved_concurrency must be a whole number, at least 1."
  }

  validation {
    condition     = !var.wake_up || coalesce(var.reserved_concurrency, 3) >= 3
    error_message = "wake_up runs two relays besides the timer's. Set reserved_concurrency to 3 or more, or leave it unset."
  }
}

variable "layers" {
  description = "Up to five layer version ARNs for all functions."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = length(var.layers) <= 5
    error_message = "Lambda allows at most five layers."
  }
}

variable "tracing_mode" {
  description = "Active sends traces of sampled runs to X-Ray."
  type        = string
  default     = "PassThrough"
  nullable    = false

  validation {
    condition     = contains(["PassThrough", "Active"], var.tracing_mode)
    error_message = "tracing_mode must be PassThrough or Active."
  }
}

variable "log_level" {
  description = "Lowest level logged. Libraries stay at warn, so they cannot log secrets. Metrics are unaffected."
  type        = string
  default     = "info"
  nullable    = false

  validation {
    condition     = contains(["error", "warn", "info", "debug", "trace"], var.log_level)
    error_message = "log_level must be error, warn, info, debug or trace."
  }
}

variable "log_retention_days" {
  description = "How long logs are kept."
  type        = number
  default     = 30
  nullable    = false

  validation {
    condition     = contains([1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1827, 3653], var.log_retention_days)
    error_message = "log_retention_days must be 1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1827 or 3653."
  }
}

variable "log_kms_key_arn" {
  description = "Customer managed key for the logs, if any. Its policy must allow logs.REGION.amazonaws.com."
  type        = string
  default     = null

  validation {
    condition     = var.log_kms_key_arn == null || can(regex("^arn:[a-z-]+:kms:", var.log_kms_key_arn))
    error_message = "log_kms_key_arn must be an ARN (arn:aws:kms:...)."
  }
}

# --- Metrics and alarms ---------------------------------------------------------------------------

variable "metrics" {
  description = "Write all CloudWatch metrics, or only those that the alarms need (lean). With lean, there is no dashboard."
  type        = string
  default     = "all"
  nullable    = false

  validation {
    condition     = contains(["all", "lean"], var.metrics)
    error_message = "metrics must be all or lean."
  }
}

variable "metrics_namespace" {
  description = "CloudWatch namespace of the metrics."
  type        = string
  default     = "Outbox"
  nullable    = false

  validation {
    condition     = can(regex("^[A-Za-z0-9._/#-][A-Za-z0-9._/#:-]{0,254}$", var.metrics_namespace)) && !can(regex("^(off$|AWS/)", var.metrics_namespace))
    error_message = "metrics_namespace must be a CloudWatch namespace other than off and AWS/..., such as Shop/Outbox."
  }
}

variable "dashboard" {
  description = "Create a CloudWatch dashboard, unless metrics is lean. An account's first three are free."
  type        = bool
  default     = true
  nullable    = false
}

variable "alarm_topic_arn" {
  description = "SNS topic for alarms. With the word none instead, they notify nobody and only show in CloudWatch."
  type        = string
  nullable    = false

  validation {
    condition     = can(regex("^(none|arn:[a-z-]+:sns:.+|[{][{]resolve:.+)$", var.alarm_topic_arn))
    error_message = "alarm_topic_arn must be a topic's ARN (arn:aws:sns:...), or none."
  }
}

variable "oldest_due_limit_seconds" {
  description = "Alarm when a due message has waited longer than this."
  type        = number
  default     = 300
  nullable    = false

  validation {
    condition     = var.oldest_due_limit_seconds >= 1 && var.oldest_due_limit_seconds % 1 == 0
    error_message = "oldest_due_limit_seconds must be a whole number, at least 1."
  }
}

variable "alarm_period_seconds" {
  description = "Alarm after this long without a relay run, or three times as long with a custom schedule. At least two schedule intervals. Defaults to 180, or 3600 with wake_up and rate(1 hour)."
  type        = number
  default     = null

  validation {
    condition     = var.alarm_period_seconds == null ? true : contains([60, 120, 180, 300, 600, 900, 1800, 3600, 7200, 21600, 86400], var.alarm_period_seconds)
    error_message = "alarm_period_seconds must be 60, 120, 180, 300, 600, 900, 1800, 3600, 7200, 21600 or 86400."
  }

  validation {
    condition     = !var.wake_up || var.alarm_period_seconds != null || contains(["rate(1 minute)", "rate(1 hour)"], var.schedule)
    error_message = "With wake_up and this schedule, set alarm_period_seconds to at least two of its intervals."
  }

  validation {
    condition     = !var.database_pauses || var.alarm_period_seconds != 300 || var.schedule == "rate(1 hour)"
    error_message = "With database_pauses and this schedule, set alarm_period_seconds to at least two of its intervals."
  }
}

variable "dead_messages_limit" {
  description = "Alarm when more messages than this die within five minutes."
  type        = number
  default     = 0
  nullable    = false

  validation {
    condition     = var.dead_messages_limit >= 0 && var.dead_messages_limit % 1 == 0
    error_message = "dead_messages_limit must be a whole number, at least 0."
  }
}

variable "held_groups_limit" {
  description = "Alarm when dead messages hold more groups than this."
  type        = number
  default     = 0
  nullable    = false

  validation {
    condition     = var.held_groups_limit >= 0 && var.held_groups_limit % 1 == 0
    error_message = "held_groups_limit must be a whole number, at least 0."
  }
}

variable "purge_alarm_hours" {
  description = "Alarm after this long without a purge. At least two purge_schedule intervals. Defaults to 6, or 48 for rate(1 day) and with database_pauses."
  type        = number
  default     = null

  validation {
    condition     = var.purge_alarm_hours == null ? true : var.purge_alarm_hours >= 2 && var.purge_alarm_hours <= 168 && var.purge_alarm_hours % 1 == 0
    error_message = "purge_alarm_hours must be a whole number from 2 to 168."
  }
}

# --- Governance -----------------------------------------------------------------------------------

variable "name_prefix" {
  description = "Prefix of resource names, unique in the account and region. Changing it replaces the resources."
  type        = string
  default     = "outbox"
  nullable    = false

  validation {
    condition     = can(regex("^[A-Za-z0-9][A-Za-z0-9_-]{0,49}$", var.name_prefix))
    error_message = "name_prefix must be 1 to 50 letters, digits, hyphens or underscores, starting with a letter or digit."
  }
}

variable "role_path" {
  description = "IAM path of the roles and their policy."
  type        = string
  default     = "/"
  nullable    = false

  validation {
    condition     = can(regex("^/([A-Za-z0-9+=,.@_-]+/)*$", var.role_path))
    error_message = "role_path must be a path that starts and ends with a slash, such as /apps/."
  }
}

variable "permissions_boundary_arn" {
  description = "Permissions boundary for all roles."
  type        = string
  default     = null

  validation {
    condition     = var.permissions_boundary_arn == null || can(regex("^arn:[a-z-]+:iam:", var.permissions_boundary_arn))
    error_message = "permissions_boundary_arn must be an ARN (arn:aws:iam:...)."
  }
}

variable "code_signing_config_arn" {
  description = "Code signing configuration. The zips must be signed S3 objects."
  type        = string
  default     = null

  validation {
    condition     = var.code_signing_config_arn == null || can(regex("^arn:[a-z-]+:lambda:", var.code_signing_config_arn))
    error_message = "code_signing_config_arn must be an ARN (arn:aws:lambda:...)."
  }
}

variable "read_only_access" {
  description = "Create the admin function's alias read-only, for operators who may read but not change anything."
  type        = bool
  default     = false
  nullable    = false
}
