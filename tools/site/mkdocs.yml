# Zensical's settings. build.py writes the folder "pages", and adds the redirects that UPGRADING.md lists.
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

nav:
  - Home: README.md
  - Getting started:
      - Overview: start/fit.md
      - Installation: start/install.md
      - Quickstart: start/tutorial.md
      - Local development: start/develop.md
  - Guides:
      - Enqueue messages: guides/producers.md
      - Message ordering: guides/order.md
      - Consume messages: guides/consumers.md
      - Configure destinations: guides/destinations.md
      - Retries and dead letters: guides/retries.md
      - Deployment: guides/deploy.md
      - Monitoring: operating/telemetry.md
      - Production checklist: guides/production.md
      - Troubleshooting: operations.md
  - Your library:
      - Python: libraries/python.md
      - Django: libraries/django.md
      - SQLAlchemy: libraries/sqlalchemy.md
      - Celery: libraries/celery.md
      - TypeScript: libraries/typescript.md
      - Prisma: libraries/prisma.md
      - NestJS: libraries/nestjs.md
      - Rust: libraries/rust.md
      - Spring Boot: libraries/spring-boot.md
      - Go: libraries/go.md
      - Other stacks: libraries/other-stacks.md
  - When you need it:
      - Sending:
          - Large messages: sending/large-messages.md
          - EventBridge: sending/event-buses.md
          - Messages that expire: sending/expiry.md
          - Check receivers: sending/receivers.md
          - Enqueue a file: sending/enqueue-file.md
          - Recipes: sending/recipes.md
      - Deploying:
          - Connect to the database: deploying/database.md
          - Schema migrations: deploying/migration-tools.md
          - Tuning the stack: deploying/stack.md
          - Wake the relay: guides/wake-ups.md
          - Verify a stack: deploying/verify.md
          - Deploy by hand: deploying/deploy-by-hand.md
          - CDK: repository/infra/cdk/README.md
          - Terraform: repository/infra/terraform/README.md
          - Run as a service: deploying/service.md
          - Upgrade: deploying/upgrade.md
          - Uninstall: deploying/uninstall.md
      - Operating:
          - Web console: operating/console.md
          - Replay messages: operating/replay.md
          - Purge and archive: operating/archive.md
          - Erase personal data: operating/erasure.md
          - Failover and restore: operating/restore.md
      - Multi-tenant:
          - Many outboxes: many-outboxes/sources.md
          - Producers and consumers: many-outboxes/applications.md
          - Manage tenants: many-outboxes/tenants.md
          - How sources share a relay: many-outboxes/scheduling.md
          - Rules for sources: many-outboxes/source-rules.md
      - Migrating from:
          - A publish call: sending/direct-publish.md
          - Another outbox: repository/sql/migrate-in/README.md
  - Concepts:
      - Message lifecycle: concepts/states.md
      - Guarantees: concepts/guarantees.md
      - Long transactions: concepts/long-transactions.md
      - Performance: concepts/performance.md
      - Cost: concepts/cost.md
      - Security: repository/SECURITY.md
  - Reference:
      - Names and options:
          - Glossary: reference/glossary.md
          - CLI: reference/commands.md
          - Settings: reference/settings.md
          - Template parameters: reference/parameters.md
          - SQL: reference/sql.md
          - Error codes: reference/codes.md
          - Metrics and spans: reference/metrics.md
      - Applications:
          - Limits and format: reference/limits.md
          - Received messages: reference/received-messages.md
          - Transactions in the packages: repository/clients/transactions.md
          - Locking: reference/locks.md
      - Operations:
          - Status and alarms: reference/status.md
          - The schema: reference/schema.md
      - The project:
          - Changelog: repository/CHANGELOG.md
          - Upgrade notes: repository/UPGRADING.md
          - Architecture: repository/ARCHITECTURE.md
          - Contributing: repository/CONTRIBUTING.md
