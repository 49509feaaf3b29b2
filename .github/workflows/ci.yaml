# Checks pull requests and the main branch. The full run calls it too.
name: CI

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  tests:
    name: Postgres ${{ matrix.postgres }}
    strategy:
      fail-fast: false
      matrix:
        postgres: ["14", "19"] # The oldest and the newest supported version.
        check:
          - make test
          - make fault SECONDS=30 STACK=localstack
    uses: ./.github/workflows/check.yaml
    with:
      check: ${{ matrix.check }}
      postgres: ${{ matrix.postgres }}

  checks:
    strategy:
      fail-fast: false
      matrix:
        check:
          - make lint ONLY=rust
          - make lint ONLY=scripts
          - make lint ONLY=types
          - make lint ONLY=examples
          - make check-deny
          - make check-infra ONLY=template
          - make check-infra ONLY=deploy
          - make check-clients ONLY=python
          - make check-clients ONLY=typescript
          - make check-clients ONLY=workers
          - make check-examples ONLY=consumer
          - make check-examples ONLY=service
          - make check-examples ONLY=manual
          - make check-local
    uses: ./.github/workflows/check.yaml
    with:
      check: ${{ matrix.check }}

  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the Rust that Cargo.toml promises
        run: |
          version=$(sed -n 's/^rust-version = "\([^"]*\)".*/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          rustup default "$version"
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: cargo build --locked --workspace --features relay/otel,outbox-producer/sqlx,outbox-consumer/sqlx
