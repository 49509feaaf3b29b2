variable "alarm_topic_arn" {
  description = "SNS topic that notifies whoever is on call."
  type        = string
}

variable "cluster_identifier" {
  description = "Aurora cluster with IAM authentication enabled."
  type        = string
}

variable "database_security_group_id" {
  description = "The cluster's security group."
  type        = string
}

variable "subnet_ids" {
  description = "Subnets that reach the cluster, SQS, SNS and EventBridge."
  type        = list(string)
}

variable "zip_bucket" {
  description = "Bucket that holds the zips."
  type        = string
}

variable "zip_prefix" {
  description = "Folder of the zips. Use a new one for each release."
  type        = string
}
