# shellcheck shell=bash
# Checks an example's wakes on LocalStack. Sourced by check.

# try_wakes EXAMPLE: a rollback doesn't wake, a commit does, and a deleted queue changes nothing in the database.
try_wakes() {
    local queue status=0
    queue=$(sqs CreateQueue "QueueName=${database:?}_$1" | element QueueUrl) || return
    OUTBOX_WAKE_QUEUE_URL=$queue only_a_commit_wakes "$1" || status=1
    sqs DeleteQueue "QueueUrl=$queue" >/dev/null || return
    ((status == 0)) && OUTBOX_WAKE_QUEUE_URL=$queue try "$1" "with a deleted wake queue"
}

only_a_commit_wakes() {
    local log=${logs:?}/producer-$1.log
    if ! SHOP_ONLY_DECLINED=1 DATABASE_URL=${shop_url:?} run "$1" &>"$log"; then
        report "$1" "fails with only a declined order:"
    elif [[ $(receive 0) != "" ]]; then
        report "$1" "wakes after a rollback"
    elif ! try "$1" "with a wake queue"; then
        return 1
    elif [[ $(receive 10) != wake ]]; then
        report "$1" "does not wake after a commit"
    else
        return 0
    fi
    show_tail "$log"
    return 1
}

# try_sources EXAMPLE: an invalid source wakes nothing and fails nothing, and a valid one is named in the wake.
try_sources() {
    local queue status=0
    # One example for each helper.
    [[ $1 =~ ^(psql|sqlx)$ ]] || return 0
    queue=$(sqs CreateQueue "QueueName=${database:?}_$1_sources" | element QueueUrl) || return
    OUTBOX_WAKE_QUEUE_URL=$queue only_a_valid_source_wakes "$1" || status=1
    sqs DeleteQueue "QueueUrl=$queue" >/dev/null && ((status == 0))
}

only_a_valid_source_wakes() {
    OUTBOX_SOURCE='a","b":"c' try "$1" "with an invalid source" || return
    if [[ $(receive 0) != "" ]]; then
        report "$1" "wakes for an invalid source"
        return 1
    fi
    OUTBOX_SOURCE=acme try "$1" "with a source" || return
    if [[ $(receive 10 | sed 's/&quot;/"/g') != '{"source":"acme"}' ]]; then
        report "$1" "does not name its source"
        return 1
    fi
}

# receive SECONDS: prints the body of one wake, if one arrives in that time.
receive() {
    sqs ReceiveMessage "QueueUrl=$OUTBOX_WAKE_QUEUE_URL&WaitTimeSeconds=$1" | element Body || echo "no answer"
}

# sqs ACTION PARAMETERS. The AWS CLI would take a second for each call.
sqs() {
    curl --silent --show-error --fail --max-time 30 --aws-sigv4 "aws:amz:$AWS_REGION:sqs" --user test:test \
        --data "Action=$1&Version=2012-11-05&$2" "$AWS_ENDPOINT_URL/"
}

element() { sed -n "s#.*<$1>\(.*\)</$1>.*#\1#p"; }
