# shellcheck shell=bash
# The states that pages start from. A page calls one of these functions with the comment <!-- Given: NAME -->.

trap 'kill $(jobs -p) 2>/dev/null || true' EXIT

aws() { command aws --endpoint-url "$AWS_ENDPOINT_URL" "$@"; }
sql() { psql "$DATABASE_URL" -Xq -v ON_ERROR_STOP=1 -v SHOW_CONTEXT=never -P footer=off "$@"; }

# call SERVICE FIELD=VALUE...: a request to the emulator, without the second that the AWS CLI needs to start.
call() {
    local service=$1 field fields=()
    shift
    for field; do fields+=(--data-urlencode "$field"); done
    curl -fsS "$AWS_ENDPOINT_URL" "${fields[@]}" \
        -H "Authorization: AWS4-HMAC-SHA256 Credential=$AWS_ACCESS_KEY_ID/20270101/$AWS_REGION/$service/aws4_request, SignedHeaders=host, Signature=0"
}

queues=arn:aws:sqs:eu-west-1:111122223333
topic=arn:aws:sns:eu-west-1:111122223333:events

an_empty_database() {
    call sqs Action=CreateQueue QueueName=orders
    export QUEUE_URL=$AWS_ENDPOINT_URL/111122223333/orders
}

an_outbox() {
    an_empty_database
    export OUTBOX_DESTINATIONS="{\"orders\": \"$queues:orders\"}"
    outbox migrate
}

a_fifo_queue() {
    call sqs Action=CreateQueue QueueName=orders.fifo Attribute.1.Name=FifoQueue Attribute.1.Value=true
    export OUTBOX_DESTINATIONS="{\"orders\": \"$queues:orders.fifo\"}"
}

a_shop() {
    an_outbox
    sql -c "CREATE TABLE orders (id bigint PRIMARY KEY, customer_id bigint, expires_at timestamptz)"
}

# The page's folder stands for the clone, and the tests' servers for those that the demo has started.
a_clone_after_the_demo() {
    mkdir .local
    ln -s "$CHECKOUT/examples" "$CHECKOUT/tools" .
    printf '%s\n' "$DATABASE_URL" "$AWS_ENDPOINT_URL" >.local/own-addresses
    printf '%s\n' "DATABASE_URL=$DATABASE_URL" "AWS_ENDPOINT_URL=$AWS_ENDPOINT_URL" AWS_REGION=us-east-1 AWS_ACCESS_KEY_ID=test >.local/env
}

an_alarm_topic() {
    call sns Action=CreateTopic Name=alarms
    ALARM_TOPIC_ARN=arn:aws:sns:eu-west-1:111122223333:alarms
    export ALARM_TOPIC_ARN
}

url_of() { echo "postgres://$1:secret@${DATABASE_URL#*@}"; }

an_owner_without_privileges() {
    sql -c "CREATE ROLE shop_owner LOGIN PASSWORD 'secret'"
    export ADMINISTRATOR_URL=$DATABASE_URL
    DATABASE_URL=$(url_of shop_owner)
}

the_application_can_enqueue() {
    DATABASE_URL=$(url_of shop_app) outbox doctor --as producer
    DATABASE_URL=$(url_of shop_app) sql -c "SELECT outbox.enqueue('orders', 'order.placed.v1', '{}')"
}

the_services_settings() {
    sql -c "ALTER ROLE shop_relay_login PASSWORD 'secret'" -c "ALTER ROLE shop_admin_login PASSWORD 'secret'"
    unset OUTBOX_DESTINATIONS
    OUTBOX_DATABASE_URL=$(url_of shop_relay_login) OUTBOX_PURGE_DATABASE_URL=$(url_of shop_admin_login)
    export OUTBOX_DATABASE_URL OUTBOX_PURGE_DATABASE_URL
}

# The checklist asks for both.
the_service_has_purged_and_passes_doctor() {
    until [[ $(OUTBOX_DATABASE_URL=$OUTBOX_PURGE_DATABASE_URL outbox status) != *"no purge has run yet"* ]]; do
        kill -0 $! # Fails if the service has ended.
        sleep 0.2
    done
    OUTBOX_DESTINATIONS_FILE=destinations.json outbox doctor
}

a_second_queue() { call sqs Action=CreateQueue QueueName=invoices; }

# As an inbox records it, for ten minutes.
billing_keeps_failing_an_order() {
    sql <<'SQL'
\set id '6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d'
SELECT outbox.note_failure('billing', :'id', :'id', NULL, 'order.placed.v1', 'KeyError', n, false) FROM generate_series(1, 4) AS n;
UPDATE outbox.inbox_failure SET first_failed_at = first_failed_at - interval '10 minutes';
SQL
}

a_wake_queue() {
    call sqs Action=CreateQueue QueueName=outbox-wake
    export OUTBOX_WAKE_QUEUE_URL=$AWS_ENDPOINT_URL/111122223333/outbox-wake
}

three_sent_messages() {
    an_outbox
    sql -c "SELECT outbox.enqueue('orders', 'order.placed.v1', json_build_object('id', n), 'customer-7') FROM generate_series(1, 3) AS n"
    the_relay_has_run
}

# The command exits with 1 if a message has died.
the_relay_has_run() { outbox relay --until-drained || (($? == 1)); }

a_month_has_passed() {
    sql -c "UPDATE outbox.message SET created_at = created_at - interval '30 days', dispatched_at = dispatched_at - interval '30 days'"
}

a_dead_message() {
    export OUTBOX_DESTINATIONS="{\"orders\": {\"target\": \"$queues:orders\", \"max_bytes\": 262144}}"
    sql -c "SELECT outbox.enqueue('orders', 'order.placed.v1', repeat('x', 300000))"
    the_relay_has_run
}

an_order_and_its_invoice_were_sent() {
    an_outbox
    a_second_queue
    export OUTBOX_DESTINATIONS="{\"orders\": \"$queues:orders\", \"billing\": \"$queues:invoices\"}"
    sql <<'SQL'
SELECT outbox.enqueue('orders', 'order.placed.v1', '{"order_id":4711,"customer":"M\u00fcller","total":4200,"currency":"EUR"}');
SELECT outbox.enqueue('billing', 'invoice.created.v1', '{"invoice": 88, "order_id": 4711}');
SQL
    the_relay_has_run
    sql -c "UPDATE outbox.message SET created_at = created_at - interval '2 hours', dispatched_at = dispatched_at - interval '2 hours'"
}

seven_hundred_emails_wait() {
    sql -c "SELECT outbox.enqueue('emails', 'email.v1', '{}') FROM generate_series(1, 300)" \
        -c "SELECT outbox.enqueue('emails', 'email.v1', '{}', available_at => now() + interval '1 day') FROM generate_series(1, 400)"
}

# No relay runs, so the replay stops at its limit of unsent copies.
a_replay_was_interrupted() {
    sql -c "INSERT INTO outbox.message (destination, message_type, payload) SELECT 'audit', 'seen.v1', '{}' FROM generate_series(1, 10001)" \
        -c "UPDATE outbox.message SET dispatched_at = now() WHERE destination = 'audit'"
    outbox replay --destination audit --ids new --rate 10000 --reason "new consumer" --yes 2>replay.log &
    until grep -qs "waiting for the relay" replay.log; do
        kill -0 $! # Fails if the replay has ended.
        sleep 0.2
    done
    kill $!
    wait $! || true
}

an_expired_code() {
    an_outbox
    call sqs Action=CreateQueue QueueName=codes
    export OUTBOX_DESTINATIONS="{\"codes\": {\"target\": \"$queues:codes\", \"max_age\": \"1s\"}}"
    sql -c "SELECT outbox.enqueue('codes', 'login.code.v1', '{}')" -c "SELECT pg_sleep(1.1)"
    the_relay_has_run
}

a_topic_whose_filter_drops_a_message() {
    an_outbox
    call sns Action=CreateTopic Name=events
    call sns Action=Subscribe "TopicArn=$topic" Protocol=sqs "Endpoint=$queues:orders" \
        Attributes.entry.1.key=FilterPolicy 'Attributes.entry.1.value={"eventType": ["order.placed.v1"]}'
    export OUTBOX_DESTINATIONS="{\"events\": \"$topic\"}"
    sql -c "SELECT outbox.enqueue('events', 'order.placed.v1', '{\"id\": 42}')"
}

the_service_has_sent_a_message() {
    sql -c "SELECT outbox.enqueue('orders', 'order.placed.v1', '{\"id\": 42}')"
    until [[ $(curl -s 127.0.0.1:9464/metrics) == *'outbox_sent_messages_total{destination="orders",outcome="accepted"} 1'* ]]; do
        kill -0 $! # Fails if the service has ended.
        sleep 0.2
    done
}

two_sources() {
    an_empty_database
    export OUTBOX_DESTINATIONS="{\"orders\": \"$queues:orders\"}"
    export OUTBOX_SOURCES='[{"name": "acme", "schema": "acme_outbox"}, {"name": "globex", "schema": "globex_outbox"}]'
    outbox migrate
    outbox --source acme relay --until-drained
    outbox --source globex relay --until-drained
}

# A service with a purge login records its retention and archive.
the_purge_job_has_an_archive() {
    aws s3 mb s3://archive-111122223333
    OUTBOX_PURGE_DATABASE_URL=$DATABASE_URL OUTBOX_RETENTION_HOURS=168 OUTBOX_ARCHIVE=s3://archive-111122223333/shop outbox relay &
    until [[ $(outbox purge --dry-run 2>&1) == *"would archive them"* ]]; do
        kill -0 $! # Fails if the service has ended.
        sleep 0.2
    done
    kill $!
    wait $! || true
}
