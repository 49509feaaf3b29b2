# Zensical's settings. build.py writes the folder "pages".
site_name: Outbox relay
site_description: A transactional outbox for Postgres and Amazon SQS, SNS and EventBridge.
docs_dir: pages
site_dir: html
use_directory_urls: false
extra_css: [style.css]
plugins:
  - search:
      separator: '[\s\-,:;!?=\[\]()"/.]+' # Without the underscore, so that too_large is one word.
validation: false # check.py checks the built pages instead.
markdown_extensions:
  - attr_list
  - toc: { permalink: true }

theme:
  font: false # Fonts would come from another host.
  logo: icon.svg
  favicon: icon.svg
  features: [content.code.copy, navigation.footer, navigation.sections, navigation.tabs, navigation.tabs.sticky, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: { icon: lucide/sun, name: Switch to dark }
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: { icon: lucide/moon, name: Switch to light }

# The section "Getting started" has the reading order of docs/README.md.
nav:
  - Home: README.md
  - Getting started:
      - Overview: start/fit.md
      - Installation: start/install.md
      - Quickstart: start/tutorial.md
      - Python: libraries/python.md
      - TypeScript: libraries/typescript.md
      - Consume messages: guides/consumers.md
      - Message ordering: guides/order.md
      - Deploy:
          - Prepare: deploying/prepare.md
          - A stack on Lambda: deploying/deploy.md
          - A service: deploying/service.md
          - Your consumer: deploying/consumer.md
      - Production checklist: deploying/production.md
  - More libraries:
      - Django: libraries/django.md
      - SQLAlchemy: libraries/sqlalchemy.md
      - Scoped sessions and Flask: libraries/flask.md
      - Celery: libraries/celery.md
      - Django's tasks: repository/examples/django-tasks/README.md
      - Prisma: libraries/prisma.md
      - NestJS: libraries/nestjs.md
      - Rust: libraries/rust.md
      - Spring Boot: libraries/spring-boot.md
      - Go: libraries/go.md
      - Consumers in Go and Spring Boot: libraries/copies.md
      - Other stacks: libraries/other-stacks.md
      - Transaction checks: libraries/transactions.md
  - Deploying:
      - The database:
          - Connect to the database: deploying/database.md
          - For the DBA: deploying/dba.md
          - Schema migrations: deploying/migration-tools.md
      - Other ways to deploy:
          - Try it on AWS: repository/examples/sandbox/README.md
          - Neon, Supabase and other URLs: deploying/public-database.md
          - SAM: deploying/deploy-by-hand.md
          - CDK: repository/infra/cdk/README.md
          - Terraform: repository/infra/terraform/README.md
          - CI/CD pipeline: deploying/pipeline.md
      - Afterwards:
          - Verify a stack: deploying/verify.md
          - Tuning the stack: deploying/stack.md
          - Wake the relay: deploying/wake-ups.md
          - Upgrade: deploying/upgrade.md
          - Move between a stack and a service: deploying/stack-or-service.md
          - Uninstall: deploying/uninstall.md
  - Operating:
      - On call:
          - Monitoring: operating/telemetry.md
          - Troubleshooting: operations.md
      - Incidents:
          - Procedures: operating/procedures.md
          - Web console: operating/console.md
          - Select and search: operating/select.md
          - Replay messages: operating/replay.md
      - Data and Postgres:
          - Purge and archive: operating/archive.md
          - Erase personal data: operating/erasure.md
          - Failover and restore: operating/restore.md
          - Long transactions: operating/long-transactions.md
  - Guides:
      - Local development: start/develop.md
      - Enqueue messages in SQL: guides/producers.md
      - Configure destinations: guides/destinations.md
      - Retries and dead letters: guides/retries.md
      - Message lifecycle: guides/states.md
      - Delay and cancel: guides/scheduled.md
      - Messages that expire: guides/expiry.md
      - Large messages: guides/large-messages.md
      - Change an event's schema: guides/schema-changes.md
      - Your own queue: guides/dead-letter-queue.md
      - EventBridge: guides/event-buses.md
      - Check receivers: guides/receivers.md
      - Enqueue a file: guides/enqueue-file.md
      - Recipes: guides/recipes.md
      - Docker Compose: repository/infra/compose/README.md
  - Multi-tenant:
      - Many outboxes: many-outboxes/sources.md
      - Producers and consumers: many-outboxes/applications.md
      - Manage tenants: many-outboxes/tenants.md
      - How sources share a relay: many-outboxes/scheduling.md
      - Rules for sources: many-outboxes/source-rules.md
  - Migrating:
      - From a publish call: migrating/direct-publish.md
      - From another outbox: repository/sql/switch/README.md
  - Reference:
      - How it behaves:
          - Guarantees: reference/guarantees.md
          - Performance: reference/performance.md
          - Cost: reference/cost.md
          - Limits and format: reference/limits.md
          - Received messages: reference/received-messages.md
          - The inbox: reference/inbox.md
          - The order of commits: reference/commit-order.md
          - Status and alarms: reference/status.md
          - The schema: reference/schema.md
          - Logins, LISTEN and poolers: reference/logins.md
          - The deploy script's rules: repository/infra/deploy-script.md
      - Names and options:
          - Glossary: reference/glossary.md
          - CLI: reference/commands.md
          - Settings: reference/settings.md
          - Database URLs: reference/connections.md
          - Template parameters: reference/parameters.md
          - SQL: reference/sql.md
          - Error codes: reference/codes.md
          - Metrics, reports and spans: reference/metrics.md
      - The project:
          - What is tested: reference/tested.md
          - Alternatives: reference/alternatives.md
          - Changelog: repository/CHANGELOG.md
          - Upgrade notes: repository/UPGRADING.md
          - Security: repository/SECURITY.md
          - Architecture: repository/ARCHITECTURE.md
          - Contributing: repository/CONTRIBUTING.md
