# Runs one check as a job, in a checkout where no other check has run. The check installs whatever these steps don't.
name: Check

on:
  workflow_call:
    inputs:
      check:
        description: A make command, as .ci/run has it
        type: string
        required: true
      postgres:
        description: The major version of Postgres
        type: string
        default: "15"
      rust:
        description: The version of Rust, as the tags of its image name it
        type: string
        default: 1.100.1
      node:
        description: The version of Node
        type: string
        default: "26"

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  run:
    name: ${{ inputs.check }}
    runs-on: ubuntu-24.04
    container:
      image: rust:${{ inputs.rust }}-bookworm
      options: --init --shm-size 1g
    timeout-minutes: 90
    env:
      AWS_EC2_METADATA_DISABLED: "true"
      CARGO_PROFILE_DEV_DEBUG: "false"
      CHECK: ${{ inputs.check }}
      DEBIAN_FRONTEND: noninteractive
      NEEDS_JAVA_AND_GO: ${{ endsWith(inputs.check, '=examples') || endsWith(inputs.check, '=go') || endsWith(inputs.check, '=spring-boot') || endsWith(inputs.check, '-released') }}
      PG_VERSION: ${{ inputs.postgres }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # Some checks compare with the released commits.
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ inputs.node }}
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # make up could get the server from npm, but the tests also need psql and pg_dump of the same version.
      - name: Install Postgres, jq and Rust's linters
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install --yes jq postgresql-common zstd
          /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y
          apt-get install --yes "postgresql-$PG_VERSION"
          rustup component add clippy rustfmt
      - if: env.NEEDS_JAVA_AND_GO == 'true'
        uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - if: env.NEEDS_JAVA_AND_GO == 'true'
        run: apt-get install --yes --no-install-recommends maven
      - if: env.NEEDS_JAVA_AND_GO == 'true'
        uses: actions/setup-go@v6
        with:
          go-version-file: examples/go/go.mod
          cache-dependency-path: examples/go/go.sum
      - uses: Swatinem/rust-cache@v2
        with:
          shared-key: ${{ inputs.check }}
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: bash -c "$CHECK"
