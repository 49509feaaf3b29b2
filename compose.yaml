# docker compose up --wait: Postgres, LocalStack, a migrated outbox, a relay and the console, for development.
# POSTGRES_PORT, LOCALSTACK_PORT and CONSOLE_PORT change the ports. make up STACK=docker starts only the two servers.

x-aws: &aws
  AWS_ENDPOINT_URL: http://localstack:4566
  AWS_REGION: us-east-1
  AWS_DEFAULT_REGION: us-east-1
  AWS_ACCESS_KEY_ID: test
  AWS_SECRET_ACCESS_KEY: test
  AWS_EC2_METADATA_DISABLED: "true"

x-outbox: &outbox
  build:
    context: .
    dockerfile: infra/compose/Dockerfile
  init: true
  environment:
    <<: *aws
    OUTBOX_DATABASE_HOST: postgres
    OUTBOX_DATABASE_PORT: "5432"
    OUTBOX_DATABASE_NAME: outbox
    OUTBOX_DATABASE_USER: ${POSTGRES_USER:-developer}
    OUTBOX_DATABASE_PASSWORD: ${POSTGRES_PASSWORD:-outbox}
    OUTBOX_DATABASE_SSLMODE: disable
    OUTBOX_LOG_FORMAT: text
    OUTBOX_DESTINATIONS: |
      {
        "orders": "arn:aws:sqs:us-east-1:000000000000:orders",
        "orders-fifo": "arn:aws:sqs:us-east-1:000000000000:orders.fifo",
        "events": "arn:aws:sns:us-east-1:000000000000:events",
        "events-fifo": "arn:aws:sns:us-east-1:000000000000:events.fifo"
      }

services:
  postgres:
    image: postgres:${PG_VERSION:-15}
    # fsync off: a power cut may lose this data, and nothing else changes.
    command: postgres -c fsync=off -c full_page_writes=off -c max_connections=300 -c shared_buffers=256MB -c timezone=UTC
    environment:
      POSTGRES_USER: ${POSTGRES_USER:-developer}
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:-outbox}
      POSTGRES_DB: outbox
      POSTGRES_INITDB_ARGS: --encoding=UTF8 --locale=C.UTF-8
    ports:
      - 127.0.0.1:${POSTGRES_PORT:-5432}:5432
    healthcheck:
      # By TCP: while the image prepares its data, a server answers on the Unix socket only.
      test: [CMD, pg_isready, --host=127.0.0.1, --username=any, --dbname=outbox]
      interval: 1s
      timeout: 5s
      retries: 60

  localstack:
    # The last release that needs no account.
    image: &localstack localstack/localstack:4.14.0
    environment:
      SERVICES: sqs,sns,events,s3,secretsmanager,ssm,cloudwatch,cloudformation,iam,sts
      LOCALSTACK_HOST: 127.0.0.1:${LOCALSTACK_PORT:-4566}
      # Queue URLs with the plain address, which needs no name server.
      SQS_ENDPOINT_STRATEGY: "off"
      SQS_DISABLE_CLOUDWATCH_METRICS: "1"
      DISABLE_EVENTS: "1"
    ports:
      - 127.0.0.1:${LOCALSTACK_PORT:-4566}:4566
    healthcheck:
      test: [CMD, curl, --fail, --silent, http://127.0.0.1:4566/_localstack/health]
      interval: 2s
      timeout: 5s
      retries: 60

  # Creates the queues and topics, and exits.
  queues:
    image: *localstack
    entrypoint: [/opt/code/localstack/.venv/bin/python, /resources.py]
    environment: *aws
    volumes:
      - ./tools/local/resources.py:/resources.py:ro,z
    depends_on:
      localstack: { condition: service_healthy }

  # Installs or upgrades the schema, and exits.
  migrate:
    <<: *outbox
    command: [migrate]
    depends_on:
      postgres: { condition: service_healthy }

  relay:
    <<: *outbox
    command: [relay, --health-port, "7118"]
    depends_on:
      migrate: { condition: service_completed_successfully }
      queues: { condition: service_completed_successfully }
    healthcheck:
      test: [CMD, outbox, health, --ready, --port, "7118"]
      interval: 2s
      timeout: 5s
      retries: 30

  # `docker compose logs console` shows the link that signs you in.
  console:
    <<: *outbox
    # Docker can't forward to a container's loopback. Both ports must be the same, because the console refuses other addresses.
    command: [ui, --bind, 0.0.0.0, --port, "${CONSOLE_PORT:-7117}"]
    ports:
      - 127.0.0.1:${CONSOLE_PORT:-7117}:${CONSOLE_PORT:-7117}
    depends_on:
      migrate: { condition: service_completed_successfully }
