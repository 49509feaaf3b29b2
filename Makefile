# Not in .SHELLFLAGS, which the make of macOS ignores.
SHELL := /usr/bin/env bash -euo pipefail
.DEFAULT_GOAL := help

# Python caches its bytecode outside the sources. Otherwise checkov, SAM and cfn-lint compile themselves at every start.
unexport PYTHONDONTWRITEBYTECODE
export PYTHONPYCACHEPREFIX := $(CURDIR)/.local/pycache
export PATH := $(PATH):$(CURDIR)/.local/cargo-nextest/bin

TARGET_DIR := $${CARGO_TARGET_DIR:-target}

# Gives the rest of a line the addresses of the servers that make up has started.
WITH_SERVERS := set -a; source .local/env; NO_PROXY=127.0.0.1,$${NO_PROXY:-$${no_proxy:-}}; no_proxy=$$NO_PROXY;

# Gives it Postgres's programs, so that it can start more servers.
WITH_POSTGRES := set -a; POSTGRES_BIN=$$(tools/local/postgres-bin);

# Puts the debug build of the program outbox on its PATH.
WITH_OUTBOX := PATH=$$(realpath "$(TARGET_DIR)/debug"):$$PATH;

# Many tests mostly wait, so two more run at once than there are cores.
RUN_TESTS := $(WITH_SERVERS) $(WITH_POSTGRES) \
	NEXTEST_TEST_THREADS=$${NEXTEST_TEST_THREADS:-$$(($$(nproc 2>/dev/null || sysctl -n hw.ncpu) + 2))}; cargo nextest run --workspace

OTEL := --features relay/otel,outbox-tests/otel

.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } /^[a-z0-9-]+:.*## / { printf "  make %-24s %s\n", $$1, $$2 }' Makefile

##@ Start here
.PHONY: demo quick test check check-all down

# The servers install while the programs compile. --examples gives dependencies the features of make test, which reuses them.
demo: ## Show the relay at work on this machine (UI=1 ends in the console)
	@cargo build --workspace --bin demo --bin outbox --bin relay --bin purge --examples & build=$$!; \
		trap 'kill $$build 2>/dev/null || true' EXIT; tools/local/up --demo; tools/local/cargo-lambda; wait $$build
	@$(WITH_SERVERS) exec "$(TARGET_DIR)/debug/demo" $(if $(UI),--ui)

quick: cargo-nextest up build ## Run the fast tests, in about a minute once built
	@$(RUN_TESTS) --profile quick

test: cargo-nextest up build ## Run all tests, or with ONLY=NAME those whose name contains NAME
	@$(RUN_TESTS) --no-fail-fast $(ONLY)
ifndef ONLY
	@cargo test --workspace --doc
	@python3 tests/timings.py target/nextest/default/junit.xml
endif

check: cargo-nextest lint check-rustdoc ## Check the Rust code: formatting, lints, doc comments, layering and generated files
	@cargo nextest run --workspace --no-tests fail layering generated_files

check-all: ## Run the full set of checks that a release waits for (up to two hours)
	@.ci/run full

down: ## Stop the local servers (CLEAN=1 removes their data, CLEAN=all also the tools)
	@tools/local/down

##@ Set up (other targets do this for you)
.PHONY: up build setup cargo-nextest

up: ## Start Postgres and LocalStack (PG_VERSION=14..19, STACK=docker)
	@tools/local/up

# The targets share this build. A narrower one would give the dependencies other features, and compile them again.
build: ## Compile all programs and tests
	@cargo build --workspace --all-targets

setup: ## Install cargo-lambda for the demo, if it is missing
	@tools/local/cargo-lambda

cargo-nextest: ## Install cargo-nextest for the tests, if it is missing
	@tools/local/cargo-nextest

##@ Generate
.PHONY: docs schema site

# --test gives dependencies the features of make build.
docs: ## Write the reference pages, .env.example and the deploy parameters
	@cargo build --workspace --bin docs --test generated
	@"$(TARGET_DIR)/debug/docs"

schema: up ## Write sql/schema.sql and the other files that derive from the SQL
	@$(WITH_SERVERS) $(WITH_POSTGRES) tools/schema/write

site: ## Build the manual as a website, in target/site/html
	@tools/site/site

##@ Test further (contributing/testing.md has the options)
.PHONY: test-otel fault defects fuzz mutants check-console

# The last line puts the ordinary relay back into target/debug.
test-otel: cargo-nextest up build ## Build the relay with OpenTelemetry, and test its spans
	@cargo build --workspace $(OTEL) --bin relay --test otel
	@$(RUN_TESTS) $(OTEL) --test otel --profile otel --no-fail-fast
	@cargo build --workspace --bin relay --test it

IS_RELEASE := $(filter release,$(PROFILE))

fault: $(if $(IS_RELEASE),,build) ## Inject faults into the real programs, and check the guarantees (SECONDS=120)
	@env -u STACK tools/local/up
	@$(if $(IS_RELEASE),cargo build --release --package outbox-fault --package relay --package outbox-admin --bins)
	@$(WITH_SERVERS) $(WITH_POSTGRES) exec "$(TARGET_DIR)/$(if $(IS_RELEASE),release,debug)/fault" \
		$(if $(SEED),--seed $(SEED)) $(if $(MESSAGES),--messages $(MESSAGES),--seconds $(or $(SECONDS),120)) \
		$(if $(filter localstack,$(STACK)),--stack localstack --to target/fault-localstack) $(if $(PAGE),--page none) \
		$(if $(AGAIN),--again) $(if $(SOURCES),--sources) $(if $(TRIALS),--trials)

defects: cargo-nextest up ## Plant known bugs, and check that each is caught (ONLY=NAME)
	@$(WITH_SERVERS) $(WITH_POSTGRES) exec tests/defects/run $(ONLY)

fuzz: cargo-nextest ## Run each fuzz target with libFuzzer (SECONDS=60, ONLY=NAME)
	@tests/fuzz/run "$(or $(SECONDS),60)" "$(ONLY)"

mutants: ## Run mutation tests, for over an hour
	@tests/mutants/run

check-console: setup up build ## Lint the console, and test it in Chromium (UPDATE=1 formats it and takes pictures)
	@$(WITH_SERVERS) tests/browser/check

##@ Check the code and the manual
.PHONY: lint lint-examples check-scripts check-types check-rustdoc check-site check-deny audit
.PHONY: check-semver check-released check-all-released check-alone check-macos

lint: ## Run rustfmt and clippy, with warnings as errors
	@cargo fmt --all --check
	@cargo clippy --workspace --all-targets -- --deny warnings
	@cargo clippy --workspace $(OTEL) --bin relay --test otel -- --deny warnings
	@cargo clippy --package outbox-producer --package outbox-consumer --features sqlx -- --deny warnings

lint-examples: ## Lint and type-check the examples of each language (needs Maven and Go)
	@tests/examples/producers/check lint
	@tests/examples/testing/check lint
	@tests/examples/migrations/check lint
	@tests/examples/spring-boot/check lint
	@tests/examples/go/check lint

check-scripts: ## Lint the shell, Python, JavaScript and TypeScript files added after 0.1.0
	@tools/lint/scripts

check-types: ## Lint and type-check the console, the CDK construct, the Terraform module and make e2e
	@tests/browser/check lint
	@infra/cdk/check lint
	@infra/terraform/check lint
	@tests/e2e/run lint

check-rustdoc: ## Build the crates' documentation, with warnings as errors
	@RUSTDOCFLAGS="--deny warnings" cargo doc --workspace --no-deps --document-private-items

check-site: ## Check the manual's links and navigation
	@tools/site/site check

# cargo-deny also reads the dependencies of other platforms, which no build has fetched.
check-deny: ## Check the dependencies' licences, sources and versions
	@cargo fetch --locked --quiet
	@tools/lint/cargo-deny --offline check --hide-inclusion-graph bans licenses sources

audit: ## Also check them for known vulnerabilities (needs the network)
	@tools/lint/cargo-deny check

check-semver: ## Check that the crates still have the last release's API
	@tests/released/semver

check-released: ## Compile the last release's tests and examples against today's crates
	@tests/released/compile

check-all-released: ## Do that for every release
	@tests/released/compile --all

check-alone: ## Check that each function compiles without the others, as in sam build
	@for function in relay purge admin; do cargo check --locked --package $$function; done

check-macos: ## Check that the program outbox compiles for macOS (needs micromamba)
	@tools/lint/macos

##@ Check the packages and examples
.PHONY: check-clients check-python-lowest check-typescript-lowest
.PHONY: examples check-spring-boot check-go check-consumers check-migrations check-service check-rust-guide

check-clients: up build ## Lint and test the packages for Python and TypeScript, and their guides
	@$(WITH_SERVERS) clients/python/check; clients/typescript/check

check-python-lowest: up build ## Test the Python package with the lowest supported versions
	@$(WITH_SERVERS) clients/python/check-lowest

check-typescript-lowest: up ## Test the TypeScript package with the lowest supported versions
	@$(WITH_SERVERS) clients/typescript/check-lowest

examples: up build ## Run the example producers and tests in SQL, Rust, Python and TypeScript
	@$(WITH_SERVERS) tests/examples/producers/check; $(WITH_OUTBOX) tests/examples/testing/check

check-spring-boot: up build ## Test the Spring Boot example (needs Java and Maven)
	@$(WITH_SERVERS) $(WITH_OUTBOX) tests/examples/spring-boot/check

check-go: up build ## Follow the Go page, and test its example (needs Go)
	@$(WITH_SERVERS) $(WITH_OUTBOX) tests/examples/go/check

check-consumers: up build ## Test the example consumers and their template
	@$(WITH_SERVERS) $(WITH_POSTGRES) tests/examples/consumer/check

check-migrations: up build ## Install and upgrade the schema with psql, Alembic, Django and Drizzle
	@$(WITH_SERVERS) tests/examples/migrations/check

check-service: up build ## Test the service's metrics and alerts in Prometheus, and check its manifests
	@$(WITH_SERVERS) tests/examples/service/check

check-rust-guide: up build ## Follow the Rust guide outside the checkout, with the last commit's crates
	@$(WITH_SERVERS) tests/examples/rust-guide/check

##@ Check the deployments (without an AWS account)
.PHONY: check-infra check-deploy check-cdk check-terraform check-local e2e e2e-upgrade

check-infra: ## Lint the template
	@tests/template/check

check-deploy: up build ## Test the deploy command
	@$(WITH_SERVERS) infra/tests/check

check-cdk: ## Compare the CDK construct with the template (UPDATE=1 after a template change)
	@infra/cdk/check

check-terraform: ## Compare the Terraform module with the template (after check-cdk)
	@infra/terraform/check

check-local: up build ## Check compose.yaml, the workflows, and that users' scripts suit macOS
	@$(WITH_SERVERS) tests/local/check

e2e: up build ## Deploy the zips of make package to emulators (PROFILE=dev: the debug build)
	@$(WITH_SERVERS) tests/e2e/run

e2e-upgrade: build ## Compile the last release, and upgrade its stack on an emulator (PROFILE=dev)
	@tests/e2e/run upgrade

##@ Measure (contributing/benchmarks.md has the options)
.PHONY: bench bench-hour bench-clients bench-peers bench-zip bench-baseline

BENCH_BUILD := cargo build --release --package outbox-benches --package outbox-admin --package relay --package purge --package admin --bins
BENCH := $(WITH_POSTGRES) "$(TARGET_DIR)/release/bench" --page docs/concepts/performance.md $(if $(QUICK),--quick)

# The part `lambda` measures the program in the relay's zip.
NEEDS_ZIP := $(findstring lambda,$(or $(ONLY),lambda))

# If one part fails, the others have still changed the page, so the overview and the prices are updated anyway.
bench: $(if $(QUICK)$(ONLY),,bench-peers) bench-zip $(if $(BASELINE),bench-baseline) ## Measure the relay and its peers (QUICK=1, ONLY=lambda,live)
	@$(BENCH_BUILD)
	@$(BENCH) $(if $(ONLY),--only $(ONLY)) $(if $(BASELINE),--baseline target/baseline/$(BASELINE)) || status=$$?; \
		benches/overview.py && tools/cost/cost.py && exit $${status:-0}

bench-hour: ## Measure live traffic while a snapshot stays open for an hour (PEERS=1)
	@$(BENCH_BUILD)
	@$(BENCH) --only hour $(if $(PEERS),--hour-with-peers)

bench-clients: up ## Compare the packages for Python and TypeScript with plain SQL
	@$(WITH_SERVERS) clients/python/bench; clients/typescript/bench

bench-peers: ## Install the peers (needs apt-get, and Node 22 or micromamba)
	@benches/peers/install

bench-zip:
	@$(if $(NEEDS_ZIP),ARCH=$$(uname -m) tools/package/package --zips-only)

# A commit without a .cargo/config.toml would inherit ours. bench-zip has installed cargo-lambda.
bench-baseline: target/baseline/$(BASELINE)/Cargo.toml bench-zip
	@cd $(<D); export CARGO_TARGET_DIR=target; [[ -e .cargo/config.toml ]] || export AWS_LC_SYS_NO_JITTER_ENTROPY=0; \
		$(BENCH_BUILD); $(if $(NEEDS_ZIP),PATH=$(CURDIR)/.local/package/bin:$$PATH cargo lambda build --profile lambda --package relay)

target/baseline/%/Cargo.toml:
	@mkdir -p $(@D)
	@git archive $* | tar --extract --directory $(@D)

##@ Deploy and release
.PHONY: deploy package check-zips release check-release

deploy: ## Build the functions and deploy them (ARGS= goes to infra/deploy)
	@infra/deploy $(ARGS)

package: ## Build the functions' zips, in target/package (ARCH=arm64 or x86_64)
	@tools/package/package

check-zips: up ## Build the arm64 zips, and run them under qemu (ZIPS=FOLDER skips the build)
	@$(WITH_SERVERS) $(WITH_POSTGRES) tools/package/check-zips $(ZIPS)

release: ## Build every file of a release, in target/release-files (needs buildah and npm)
	@tools/release/release

# Its builds share one folder and are not optimised, which saves half an hour.
check-release: up ## Install each of those files in an empty folder, and use it (ONLY="wheel image")
	@$(WITH_SERVERS) built=$$(realpath "$(TARGET_DIR)"); CARGO_TARGET_DIR=$$built/installs; \
		CARGO_PROFILE_RELEASE_OPT_LEVEL=0; CARGO_PROFILE_RELEASE_DEBUG=false; \
		tools/release/try "$$built/release-files" "file://$(CURDIR)" $(ONLY)
