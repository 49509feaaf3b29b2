# Builds a release from a tag such as v1.0.0 or v1.0.0-rc.1, tries it, waits for the full run, and publishes it on the repository's release page.
# A run that you start by hand does all but the publishing.
name: Release

on:
  push:
    tags: ["v[0-9]*", "[0-9]*"] # The second only gets its refusal.
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  RUSTUP_TOOLCHAIN: 1.100.1
  AWS_EC2_METADATA_DISABLED: "true"

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check the version, and that the tag names it
        run: if [[ $GITHUB_EVENT_NAME == push ]]; then tools/release/version "$GITHUB_REF_NAME"; else tools/release/version; fi

  checks:
    needs: version
    uses: ./.github/workflows/full.yaml

  macos:
    needs: version
    strategy:
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - name: Build the wheel
        env:
          MACOSX_DEPLOYMENT_TARGET: "11.0"
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
          pip install --constraint tools/package/requirements.txt maturin
          maturin build --manifest-path shared/outbox-admin/Cargo.toml --profile lambda --out target/macos-wheels
      - name: Send a message with it
        run: |
          pip install target/macos-wheels/*.whl
          tools/local/up --demo
          set -a
          source .local/env
          outbox migrate
          echo '{"destination": "orders", "message_type": "test", "payload": {"from": "macos"}}' | outbox enqueue --file -
          OUTBOX_DESTINATIONS="{\"orders\": \"$ORDERS_QUEUE_URL\"}" outbox relay --until-drained
          curl -fsS "$ORDERS_QUEUE_URL?Action=ReceiveMessage&WaitTimeSeconds=20" | grep macos
          make down
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.runner }}
          path: target/macos-wheels
          if-no-files-found: error

  linux:
    needs: macos
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/download-artifact@v7
        with:
          pattern: macos-*
          merge-multiple: true
          path: target/macos-wheels
      - name: Build every file
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target aarch64-unknown-linux-gnu
          make release MACOS_WHEELS=target/macos-wheels
      - name: Send a message with Compose
        working-directory: target/release-files
        run: |
          trap 'docker compose logs; docker compose down --volumes' EXIT
          docker compose up --wait
          docker compose exec -T postgres psql -U developer outbox -c "SELECT outbox.enqueue('orders', 'test', '\"compose\"')"
          curl -fsS 'http://127.0.0.1:4566/000000000000/orders?Action=ReceiveMessage&WaitTimeSeconds=20' | grep compose
          curl -fsS http://127.0.0.1:7117/
      - name: Run the arm64 zips
        run: |
          sudo apt-get update
          sudo apt-get install --yes qemu-user libc6-arm64-cross libgcc-s1-arm64-cross
          make check-release ONLY=zips ZIPS=target/release-files
      - name: Compile each function alone
        run: make check-release ONLY=functions
      - name: Try the packages
        run: make check-release ONLY=files FILES="wheel archive cdk"
      - name: Collect the page's files
        run: tools/release/page target/release-files target/page
      - uses: actions/upload-artifact@v6
        with:
          name: page
          path: target/page
          if-no-files-found: error

  # Only this job may write, and it runs none of the code that was built.
  publish:
    if: github.event_name == 'push'
    needs: [checks, linux]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: page
      # The link to the latest release skips a prerelease.
      - run: >-
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --prerelease="$IS_CANDIDATE"
          --notes-file RELEASE_NOTES.md ./*
        env:
          IS_CANDIDATE: ${{ contains(github.ref_name, '-rc.') }}
          GH_TOKEN: ${{ github.token }}
