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
        lane: [end_to_end, java_and_go, cdk_and_terraform, site_and_api]
    uses: ./.github/workflows/lane.yaml
    with:
      lane: ${{ matrix.lane }}

  campaign:
    name: Postgres ${{ matrix.postgres }}
    strategy:
      fail-fast: false
      matrix:
        postgres: ["14", "19"]
    uses: ./.github/workflows/lane.yaml
    with:
      lane: campaign
      postgres: ${{ matrix.postgres }}

  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make audit
