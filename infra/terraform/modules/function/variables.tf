variable "name" {
  description = "Name of the function, without the prefix."
  type        = string
}

variable "description" {
  description = "What the function does."
  type        = string
}

variable "zip" {
  description = "The code, as a local file or an S3 object."
  type        = object({ path = string, s3_bucket = string, s3_key = string, s3_object_version = string })
}

variable "memory_size" {
  description = "Memory in MB."
  type        = number
}

variable "timeout_seconds" {
  description = "Time limit of a run."
  type        = number
}

variable "reserved_concurrency" {
  description = "Maximum parallel runs."
  type        = number
  default     = null
}

variable "environment" {
  description = "Environment variables. Null values are left out."
  type        = map(string)
}

variable "allow" {
  description = "IAM statements without their Effect. Those with an empty Resource list are left out."
  type        = any
}

variable "settings" {
  description = "Settings that all functions share."
  type = object({
    name_prefix              = string
    architecture             = string
    layers                   = list(string)
    tracing_mode             = string
    code_signing_config_arn  = string
    subnet_ids               = list(string)
    security_group_ids       = list(string)
    ipv6_dual_stack          = bool
    log_retention_days       = number
    log_kms_key_arn          = string
    role_path                = string
    permissions_boundary_arn = string
    policy_arn               = string
    failure_queue_arn        = string
    tags                     = map(string)
  })
}
