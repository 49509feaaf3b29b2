# Checks pull requests and the main branch. The release workflow calls it too.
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

defaults:
  run:
    shell: bash

env:
  AWS_EC2_METADATA_DISABLED: "true"
  CARGO_INCREMENTAL: "0"
  CARGO_PROFILE_DEV_DEBUG: "false"
  DEBIAN_FRONTEND: noninteractive

jobs:
  tests:
    name: Tests on Postgres ${{ matrix.postgres }}
    strategy:
      fail-fast: false
      matrix:
        postgres: [14, 18] # The oldest and the newest supported version.
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95.0-bookworm
      options: --init --shm-size 1g
    timeout-minutes: 90
    env:
      PG_VERSION: ${{ matrix.postgres }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # make up could get the server from npm, but the tests also need psql and pg_dump of the same version.
      - name: Install Postgres
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install --yes python3-venv postgresql-common
          /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y
          apt-get install --yes "postgresql-$PG_VERSION"
      - run: make test
      - run: make fault

  checks:
    name: All checks
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95.0-bookworm # The examples use Debian 12's libraries for Java and Go.
      options: --init --shm-size 1g
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # Some checks compare with the released commits.
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install Python and Rust's linters
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install --yes python3-dev python3-venv
          rustup component add clippy rustfmt
      - run: .ci/run
