# The checks of .ci/run full, and make audit. They run every week, and a release waits for them.
name: Full run

on:
  schedule:
    - cron: "23 3 * * 1"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yaml

  checks:
    strategy:
      fail-fast: false
      matrix:
        check:
          - make check-features
          - make check-release ONLY=functions
          - make e2e PROFILE=dev
          - make check-console
          - make check-examples ONLY=migrations
          - make check-examples ONLY=producers
          - make check-examples ONLY=testing
          - make check-examples ONLY=spring-boot
          - make check-examples ONLY=go
          - make check-infra ONLY=cdk
          - make check-infra ONLY=terraform
          - make site
          - make lint ONLY=rustdoc
          - make check-released
    uses: ./.github/workflows/check.yaml
    with:
      check: ${{ matrix.check }}

  campaign:
    name: Postgres ${{ matrix.postgres }}
    strategy:
      fail-fast: false
      matrix:
        postgres: ["14", "19"]
    uses: ./.github/workflows/check.yaml
    with:
      check: make fault SECONDS=300
      postgres: ${{ matrix.postgres }}

  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make audit
