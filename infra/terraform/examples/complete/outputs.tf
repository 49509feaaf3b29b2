output "wake_queue_url" {
  description = "Producers send a message here after they commit."
  value       = module.outbox.wake_queue_url
}
