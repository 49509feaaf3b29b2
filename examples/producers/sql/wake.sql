-- Wakes the relay through the AWS CLI. Copy this file, and set OUTBOX_WAKE_QUEUE_URL.
-- Include it after COMMIT, with ON_ERROR_STOP on, so that a failed transaction never gets here. psql waits for the call.
-- Keep --endpoint-url. Without it, version 1 of the CLI calls a legacy host of AWS, even if AWS_ENDPOINT_URL is set.
\! [ -z "$OUTBOX_WAKE_QUEUE_URL" ] || AWS_MAX_ATTEMPTS=1 aws sqs send-message --endpoint-url "${OUTBOX_WAKE_QUEUE_URL%/*/*}" --queue-url "$OUTBOX_WAKE_QUEUE_URL" --message-body wake --cli-connect-timeout 1 --cli-read-timeout 1 >/dev/null || echo 'could not wake the relay' >&2
