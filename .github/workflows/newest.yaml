# Tests with the versions that a new user gets today. Another project's release can make it fail, so our releases don't wait for it.
name: Newest versions

on:
  schedule:
    - cron: "41 3 * * 3"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  checks:
    strategy:
      fail-fast: false
      matrix:
        check:
          - make check-newest ONLY=python
          - make check-newest ONLY=typescript
          - make check-newest ONLY=cdk
          - make check-newest ONLY=rust
    uses: ./.github/workflows/check.yaml
    with:
      check: ${{ matrix.check }}
      # With older ones, cargo and npm would choose older libraries.
      rust: "1"
      node: latest
