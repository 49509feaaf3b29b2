# Not in .SHELLFLAGS, which the make of macOS ignores.
SHELL := /usr/bin/env bash -euo pipefail
.DEFAULT_GOAL := help

# Python keeps its bytecode, outside the sources. Otherwise checkov, SAM and cfn-lint compile themselves at every start.
unexport PYTHONDONTWRITEBYTECODE
export PYTHONPYCACHEPREFIX := $(CURDIR)/.local/pycache

# With this wrapper, make check doesn't type-check the dependencies that these targets have built. It needs GNU's tools.
ifeq ($(shell uname -o 2>/dev/null),GNU/Linux)
demo quick test check lint: export RUSTC_WRAPPER ?= $(CURDIR)/.ci/reuse-build
endif

.PHONY: help
help: ## Show this list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: demo
demo: ## See all of it work, on this machine (installs, builds and starts what it needs; UI=1 ends in the console)
	@# The servers install while the programs compile. --examples gives dependencies the features of make test, which reuses them.
	@cargo build --workspace --bin demo --bin outbox --bin relay --bin purge --examples & build=$$!; \
		trap 'kill $$build 2>/dev/null || true' EXIT; infra/local/up --demo; infra/local/cargo-lambda; wait $$build
	@set -a; source .local/env; NO_PROXY=127.0.0.1,$${NO_PROXY:-}; no_proxy=$$NO_PROXY; \
		exec "$${CARGO_TARGET_DIR:-target}/debug/demo" $(if $(UI),--ui)

.PHONY: setup
setup: ## Install the tools that the demo needs
	@infra/local/cargo-lambda

.PHONY: up
up: ## Start Postgres and LocalStack on this machine (PG_VERSION=14..18, STACK=docker)
	@infra/local/up

.PHONY: down
down: ## Stop them (CLEAN=1 removes their data, CLEAN=all also what was installed)
	@infra/local/down

# The relay with its spans, and the tests of them. The rest is built without.
OTEL := --workspace --features relay/otel,outbox-tests/otel

.PHONY: check
check: lint ## Formatting, lints, documentation and layering; warnings are errors
	@cargo nextest run --workspace --no-tests fail layering generated_files

# CI runs this part alone, because make test has those tests too.
.PHONY: lint
lint:
	@cargo fmt --all --check
	@cargo clippy --workspace --all-targets -- --deny warnings
	@cargo clippy $(OTEL) --bin relay --test otel -- --deny warnings
	@RUSTDOCFLAGS="--deny warnings" cargo doc --workspace --no-deps --document-private-items

.PHONY: docs
docs: ## Write the reference pages, .env.example, and the parameters of the template, the CDK and Terraform
	@cargo build --workspace --bin docs --test generated # With a test, so that dependencies get the features of make test.
	@"$${CARGO_TARGET_DIR:-target}/debug/docs"

.PHONY: site
site: ## Build the manual as a site with navigation and search, in target/site/html
	@tools/site/site

.PHONY: check-site
check-site: ## That site's links, anchors and navigation, and the page names that programs print (UPDATE=1 writes the forwarding pages)
	@tools/site/site check

.PHONY: schema
schema: ## Write sql/schema.sql, the newest migration's copies, the store's catalog and rights, and the lists of queries
	@infra/local/up
	@set -a; source .local/env; POSTGRES_BIN=$$(infra/local/postgres-bin); tools/schema/write

.PHONY: check-infra
check-infra: ## infra/template.yaml by cfn-lint, SAM, checkov and rules of our own; offline, no account
	@infra/check/check-infra

.PHONY: check-cdk
check-cdk: ## The construct of infra/cdk: it makes what the template makes; offline once installed (UPDATE=1 after a change)
	@infra/cdk/check

.PHONY: check-terraform
check-terraform: ## The module of infra/terraform: lints, tests, and that it makes what the template makes (after check-cdk)
	@infra/terraform/check

.PHONY: check-scripts
check-scripts: ## Lints and types of every shell, Python, JavaScript and TypeScript file that is newer than version 0.1.0
	@infra/check/scripts

.PHONY: check-semver
check-semver: ## That the crates still offer everything that the last release offered
	@infra/check/semver

.PHONY: check-released
check-released: ## That the tests, examples and programs of the last release compile against today's crates
	@infra/check/released

.PHONY: check-all-released
check-all-released: ## The same for every release (not part of CI)
	@infra/check/released --all

.PHONY: check-consumers
check-consumers: ## The consumers in Python and TypeScript on a real Postgres, and the example's template
	@infra/local/up
	@set -a; source .local/env; examples/consumer/check

.PHONY: check-clients
check-clients: ## The packages for Python and TypeScript: lints, every adapter on a real Postgres, their guides and their installs
	@infra/local/up
	@cargo build --workspace --all-targets # As for the tests. `outbox` relays.
	@set -a; source .local/env; clients/python/check; clients/typescript/check

.PHONY: check-python-lowest
check-python-lowest: ## The Python package with the lowest supported versions of Python and of each library (not part of CI)
	@infra/local/up
	@cargo build --workspace --all-targets # As for the tests. `outbox` relays.
	@set -a; source .local/env; clients/python/check-lowest

.PHONY: check-typescript-lowest
check-typescript-lowest: ## The TypeScript package's transactions with the lowest supported version of each library
	@infra/local/up
	@set -a; source .local/env; clients/typescript/check-lowest

.PHONY: check-rust-guide
check-rust-guide: ## Follow the Rust guide outside the checkout, with the last commit's crates from a git URL (not part of CI)
	@infra/local/up
	@cargo build --workspace --all-targets # As for the tests. `outbox` prints the SQL.
	@set -a; source .local/env; examples/guides/check-rust

.PHONY: check-migrations
check-migrations: ## Install and upgrade the outbox with psql, Alembic, Django and Drizzle, from the printed SQL
	@infra/local/up
	@cargo build --workspace --all-targets # As for the tests. `outbox` prints the SQL.
	@set -a; source .local/env; examples/migrations/check

.PHONY: check-service
check-service: ## examples/service: a real Prometheus scrapes the relay, promtool tests the rules, and schemas check the manifests
	@infra/local/up
	@cargo build --workspace --all-targets # As for the tests. `outbox` relays.
	@set -a; source .local/env; examples/service/check

.PHONY: check-local
check-local: ## compose.yaml and its commands without Docker, the release workflow, and that users' scripts suit macOS
	@infra/local/up
	@cargo build --workspace --all-targets # As for the tests. `outbox` relays.
	@set -a; source .local/env; infra/compose/check

.PHONY: check-macos
check-macos: ## That the Rust code of the program outbox compiles for macOS (needs micromamba; not part of CI)
	@infra/check/macos

.PHONY: check-console
check-console: setup ## The pages of outbox ui: lints, and tests in Chromium (UPDATE=1 formats them and takes the manual's pictures)
	@infra/local/up
	@cargo build --workspace --all-targets
	@set -a; source .local/env; tests/browser/check

# Many tests mostly wait, so two more run at once than there are cores.
NEXTEST := set -a; source .local/env; NO_PROXY=127.0.0.1,$${NO_PROXY:-}; no_proxy=$$NO_PROXY; \
	POSTGRES_BIN=$$(infra/local/postgres-bin); NEXTEST_TEST_THREADS=$${NEXTEST_TEST_THREADS:-$$(($$(nproc) + 2))}; \
	cargo nextest run

.PHONY: quick
quick: ## The unit tests and the fast integration tests, in about a minute once built
	@infra/local/up
	@cargo build --workspace --all-targets
	@$(NEXTEST) --workspace --profile quick

.PHONY: test
test: ## All tests, against a real Postgres and LocalStack, and their timings (PG_VERSION=14..18)
	@infra/local/up
	@cargo build --workspace --all-targets
	@$(NEXTEST) --workspace --no-fail-fast
	@cargo build $(OTEL) --bin relay --test otel
	@$(NEXTEST) $(OTEL) --test otel --profile otel --no-fail-fast
	@cargo build --workspace --bin relay --test it # Without spans again, as the other tests run it; compiles nothing.
	@cargo test --workspace --doc
	@python3 tests/timings.py target/nextest/{default,otel}/junit.xml

.PHONY: examples
examples: ## Run the producers of examples/producers, one for each language and library, and see what they left in the database
	@infra/local/up
	@cargo build --workspace --all-targets # As for the tests. `outbox` migrates.
	@set -a; source .local/env; examples/producers/check; \
		PATH=$$(realpath "$${CARGO_TARGET_DIR:-target}/debug"):$$PATH examples/testing/check

.PHONY: check-deny
check-deny: ## Licences, sources and versions of what the programs depend on, by deny.toml; no advisory database
	@cargo fetch --locked --quiet # Also what no build on this platform needs, as the whole graph is read from it.
	@infra/check/cargo-deny --offline check --hide-inclusion-graph bans licenses sources

.PHONY: audit
audit: ## The same, and known vulnerabilities (asks the advisory database)
	@infra/check/cargo-deny check

.PHONY: fuzz
fuzz: ## The fuzz targets by libFuzzer, SECONDS=60 for each (ONLY=sqs: those with that in their names; contributing/testing.md)
	@infra/check/fuzz "$(or $(SECONDS),60)" "$(ONLY)"

.PHONY: mutants
mutants: ## Mutation tests of the decisions and the engine: over an hour (contributing/testing.md)
	@infra/check/mutants

# The build of make test, so that nothing compiles twice; a long campaign is worth a release build of its own.
FAULT_BUILD := $(if $(filter release,$(PROFILE)),--release --package outbox-fault --package relay --package outbox-admin --bins,--workspace --all-targets)

.PHONY: fault
fault: ## Faults of every kind on the real programs, and a checker (SECONDS=120 or MESSAGES=, SEED=, PROFILE=release, STACK=localstack, SOURCES=1, TRIALS=1, AGAIN=1: only judge)
	@env -u STACK infra/local/up
	@cargo build $(FAULT_BUILD)
	@set -a; source .local/env; NO_PROXY=127.0.0.1,$${NO_PROXY:-}; no_proxy=$$NO_PROXY; \
		POSTGRES_BIN=$$(infra/local/postgres-bin); \
		exec "$${CARGO_TARGET_DIR:-target}/$(if $(filter release,$(PROFILE)),release,debug)/fault" \
		$(if $(SEED),--seed $(SEED)) $(if $(MESSAGES),--messages $(MESSAGES),--seconds $(or $(SECONDS),120)) \
		$(if $(filter localstack,$(STACK)),--stack localstack --to target/fault-localstack) $(if $(PAGE),--page none) $(if $(AGAIN),--again) \
		$(if $(SOURCES),--sources) $(if $(TRIALS),--trials)

.PHONY: defects
defects: ## Plant known defects, one at a time, and see each caught by the campaign, the model or a test (ONLY=purge: with that in its name)
	@infra/local/up
	@set -a; source .local/env; NO_PROXY=127.0.0.1,$${NO_PROXY:-}; no_proxy=$$NO_PROXY; \
		POSTGRES_BIN=$$(infra/local/postgres-bin); exec tests/defects/run $(ONLY)

BENCH_BUILD := --release --package outbox-benches --package outbox-admin --package relay --package purge --package admin --bins
BENCH := POSTGRES_BIN=$$(infra/local/postgres-bin) "$${CARGO_TARGET_DIR:-target}/release/bench" --page docs/concepts/performance.md $(if $(QUICK),--quick)

# The part `lambda` measures the relay with the profile of its zip.
BUILD_SHIPPED := $(if $(findstring lambda,$(or $(ONLY),lambda)),cargo build --profile lambda --package relay,true)

target/baseline/%/Cargo.toml:
	@mkdir -p $(@D)
	@git archive $* | tar --extract --directory $(@D)

# A commit without a .cargo/config.toml would inherit ours.
.PHONY: bench-baseline
bench-baseline: target/baseline/$(BASELINE)/Cargo.toml
	@cd $(<D); export CARGO_TARGET_DIR=target; [[ -e .cargo/config.toml ]] || export AWS_LC_SYS_NO_JITTER_ENTROPY=0; \
		cargo build $(BENCH_BUILD); $(BUILD_SHIPPED)

.PHONY: bench
bench: $(if $(QUICK)$(ONLY),,bench-peers) $(if $(BASELINE),bench-baseline) ## Measure the relay and its peers, on a Postgres of its own (QUICK=1: less data; ONLY=lambda,live; BASELINE=COMMIT)
	@cargo build $(BENCH_BUILD)
	@$(BUILD_SHIPPED)
	@$(BENCH) $(if $(ONLY),--only $(ONLY)) $(if $(BASELINE),--baseline target/baseline/$(BASELINE)) || status=$$?; \
		benches/overview.py && infra/cost/cost.py && exit $${status:-0} # If a part fails, the others have still changed the page.

.PHONY: bench-hour
bench-hour: ## Live traffic with a snapshot held open for an hour: 75 minutes (PEERS=1: as long again for each peer)
	@cargo build $(BENCH_BUILD)
	@$(BENCH) --only hour $(if $(PEERS),--hour-with-peers)

.PHONY: bench-clients
bench-clients: ## Compare the packages for Python and TypeScript with SQL written by hand
	@infra/local/up
	@set -a; source .local/env; clients/python/bench; clients/typescript/bench

.PHONY: bench-peers
bench-peers: ## Install the systems that make bench compares the relay with (needs apt-get, and Node 22 or micromamba)
	@benches/peers/install

.PHONY: package
package: ## Zips of the functions with checksums and SBOMs, in target/package (ARCH=arm64 or x86_64)
	@infra/package/package

.PHONY: check-zips
check-zips: ## Build the arm64 zips, and have each do its job under qemu, over TLS (ZIPS=FOLDER: those built already; not part of CI)
	@infra/local/up
	@set -a; source .local/env; NO_PROXY=127.0.0.1,$${NO_PROXY:-}; no_proxy=$$NO_PROXY; \
		POSTGRES_BIN=$$(infra/local/postgres-bin); infra/package/check-zips $(ZIPS)

.PHONY: release
release: ## Every file of a release, in target/release-files (needs buildah and npm)
	@infra/release/release

# What it compiles shares one folder and is not optimised, which saves half an hour.
.PHONY: check-release
check-release: ## Install each of those files in an empty folder, and use it there (ONLY="wheel image")
	@infra/local/up
	@set -a; source .local/env; NO_PROXY=127.0.0.1,$${NO_PROXY:-}; no_proxy=$$NO_PROXY; \
		built=$$(realpath "$${CARGO_TARGET_DIR:-target}"); CARGO_TARGET_DIR=$$built/installs; \
		CARGO_PROFILE_RELEASE_OPT_LEVEL=0; CARGO_PROFILE_RELEASE_DEBUG=false; \
		infra/release/try "$$built/release-files" "file://$(CURDIR)" $(ONLY)

.PHONY: e2e
e2e: ## Deploy the template to emulators, with the zips of make package, and see it work (PROFILE=dev: the debug build)
	@infra/local/up
	@cargo build --workspace --all-targets # As for the tests. `outbox` migrates; PROFILE=dev deploys the functions.
	@set -a; source .local/env; infra/e2e/run

.PHONY: e2e-upgrade
e2e-upgrade: ## Upgrade a running stack of the last release on the emulator, after a failed migration (compiles that release; PROFILE=dev)
	@cargo build --workspace --all-targets # As for the tests. The release's functions reuse its dependencies.
	@infra/e2e/run upgrade

.PHONY: deploy
deploy: ## Build the functions and deploy them (ARGS= goes to infra/deploy; see docs/guides/deploy.md)
	@infra/deploy $(ARGS)
