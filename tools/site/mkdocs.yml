# Zensical's settings. build.py writes the folder "pages", and adds a redirect for each forwarding page.
site_name: Outbox relay
site_description: Sends messages from a Postgres table to Amazon SQS, SNS and EventBridge.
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
  - Start:
      - Is it for me?: start/fit.md
      - Tutorial: start/tutorial.md
      - Install: start/install.md
      - Develop and test locally: start/develop.md
  - Guides:
      - Enqueue messages: guides/producers.md
      - Keep messages in order: guides/order.md
      - Consume messages: guides/consumers.md
      - Configure destinations: guides/destinations.md
      - Deploy: guides/deploy.md
      - Send right after the commit: guides/wake-ups.md
      - Checklist for production: guides/production.md
      - When something is wrong: operations.md
  - Your library:
      - Python: libraries/python.md
      - Django: libraries/django.md
      - SQLAlchemy: libraries/sqlalchemy.md
      - Celery: libraries/celery.md
      - TypeScript: libraries/typescript.md
      - Prisma: libraries/prisma.md
      - NestJS: libraries/nestjs.md
      - Rust: libraries/rust.md
  - When you need it:
      - Sending:
          - Large messages: sending/large-messages.md
          - Event buses: sending/event-buses.md
          - Messages that expire: sending/expiry.md
          - Check receivers: sending/receivers.md
          - Enqueue a file: sending/enqueue-file.md
          - Recipes: sending/recipes.md
      - Deploying:
          - Connect to the database: deploying/database.md
          - Use your migration tool: deploying/migration-tools.md
          - Tune the stack: deploying/stack.md
          - Verify a stack: deploying/verify.md
          - Deploy by hand: deploying/deploy-by-hand.md
          - CDK: repository/infra/cdk/README.md
          - Terraform: repository/infra/terraform/README.md
          - Run as a service: deploying/service.md
          - Upgrade: deploying/upgrade.md
          - Uninstall: deploying/uninstall.md
      - Operating:
          - The console: operating/console.md
          - Logs and traces: operating/telemetry.md
          - Replay messages: operating/replay.md
          - Archive messages: operating/archive.md
          - Erase messages: operating/erasure.md
          - Failovers, restores and copies: operating/restore.md
      - Many outboxes:
          - Sources: many-outboxes/sources.md
          - Producers and consumers: many-outboxes/applications.md
          - Manage tenants: many-outboxes/tenants.md
          - How sources share a relay: many-outboxes/scheduling.md
          - Rules for sources: many-outboxes/source-rules.md
      - Moving in:
          - From a publish call: sending/direct-publish.md
          - From another outbox: repository/sql/migrate-in/README.md
  - Concepts:
      - A message's states: concepts/states.md
      - Guarantees: concepts/guarantees.md
      - Long transactions: concepts/long-transactions.md
      - Performance: concepts/performance.md
      - Cost: concepts/cost.md
      - Security: repository/SECURITY.md
  - Reference:
      - Names and options:
          - Glossary: reference/glossary.md
          - Commands: reference/commands.md
          - Settings: reference/settings.md
          - Template parameters: reference/parameters.md
          - SQL: reference/sql.md
          - Error codes: reference/codes.md
          - Metrics and spans: reference/metrics.md
      - Applications:
          - Limits and format: reference/limits.md
          - Received messages: reference/received-messages.md
          - Transactions in the packages: repository/clients/transactions.md
          - Producers' locks: reference/locks.md
      - Operations:
          - Status and alarms: reference/status.md
          - The schema: reference/schema.md
      - The project:
          - Changelog: repository/CHANGELOG.md
          - Upgrade notes: repository/UPGRADING.md
          - Architecture: repository/ARCHITECTURE.md
          - Contributing: repository/CONTRIBUTING.md
