UPDATE polled SET state = 'sent', sent_at = now() WHERE id = ANY ($1)
