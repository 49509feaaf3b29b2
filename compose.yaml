# The local stack for people with a Docker engine: make up STACK=docker, or docker compose up --wait.
# make up gives it free ports, a password and a project name of this checkout's.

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
    image: localstack/localstack:4.14.0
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
