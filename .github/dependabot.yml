# Each month, one pull request per ecosystem has the minor updates and patches. A major update comes alone.
# The benchmark's peers and the lowest supported versions stay pinned.
version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule:
      interval: monthly
    groups:
      rust:
        update-types: [minor, patch]

  - package-ecosystem: npm
    directories:
      - /clients/typescript
      - /clients/typescript/test
      - /examples/*/typescript
      - /examples/migrations/drizzle
      - /examples/testing/node
      - /infra/cdk
      - /tests/template
      - /tests/browser
    versioning-strategy: increase-if-necessary
    schedule:
      interval: monthly
    groups:
      node:
        update-types: [minor, patch]

  - package-ecosystem: pip
    directories:
      - /clients/python
      - /examples/consumer/python
      - /infra/*
      - /tests/*
      - /tests/examples/*
      - /tools/*
    exclude-paths:
      - "**/lowest-requirements.txt"
      - "**/localstack-requirements.txt" # LocalStack's free edition has ended.
    versioning-strategy: increase-if-necessary
    schedule:
      interval: monthly
    groups:
      python:
        update-types: [minor, patch]

  - package-ecosystem: maven
    directory: /examples/spring-boot
    schedule:
      interval: monthly
    groups:
      java:
        update-types: [minor, patch]

  - package-ecosystem: gomod
    directory: /examples/go
    schedule:
      interval: monthly
    groups:
      go:
        update-types: [minor, patch]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
