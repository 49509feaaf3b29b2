output "security_group_id" {
  description = "The functions' security group, if the module created one. Allow it in the database's security group."
  value       = one(aws_security_group.functions[*].id)
}

output "relay_function_name" {
  description = "Name of the relay function."
  value       = module.relay.name
}

output "purge_function_name" {
  description = "Name of the purge function."
  value       = module.purge.name
}

output "admin_function_name" {
  description = "Name of the admin function, for `aws lambda invoke`."
  value       = module.admin.name
}

output "admin_function_arn" {
  description = "For `outbox --via`. Allow operators lambda:InvokeFunction on it."
  value       = module.admin.arn
}

output "admin_read_only_arn" {
  description = "With read_only_access, for `outbox --via`. Allow operators who may only read lambda:InvokeFunction on it."
  value       = one(aws_lambda_alias.read_only[*].arn)
}

output "function_arns" {
  description = "ARN of each function."
  value       = { relay = module.relay.arn, purge = module.purge.arn, admin = module.admin.arn }
}

output "role_arns" {
  description = "Role of each function, for queue, bucket and key policies."
  value       = { relay = module.relay.role_arn, purge = module.purge.role_arn, admin = module.admin.role_arn }
}

output "log_group_names" {
  description = "Log group of each function."
  value       = { relay = module.relay.log_group_name, purge = module.purge.log_group_name, admin = module.admin.log_group_name }
}

output "failure_queue_url" {
  description = "URL of the queue that records failed runs."
  value       = aws_sqs_queue.failures.url
}

output "wake_queue_url" {
  description = "With wake_up, producers send a message here after they commit."
  value       = one(aws_sqs_queue.wake[*].url)
}

output "wake_queue_arn" {
  description = "With wake_up, allow producers sqs:SendMessage on this queue."
  value       = one(aws_sqs_queue.wake[*].arn)
}

output "alarm_arns" {
  description = "ARNs of all alarms."
  value       = local.alarm_arns
}
