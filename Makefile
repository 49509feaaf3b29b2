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

# $(call for_each,PARTS,COMMAND) runs the command for each $$part, or for those that ONLY names.
for_each = for part in $(or $(ONLY),$1); do \
	[[ " $1 " == *" $$part "* ]] || { echo "make $@: ONLY=$$part is not one of: $1" >&2; exit 2; }; $2; done

.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } /^[a-z0-9-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' Makefile

##@ Start here
.PHONY: demo test lint up down build

demo: ## Show the relay at work on this machine (UI=1 ends in the console)
	@tools/local/demo
	@$(WITH_SERVERS) exec "$(TARGET_DIR)/debug/demo" $(if $(UI),--ui)

# If every name starts with a subject of tests/it, such as cli::, no other test binary is built.
IT_SUBJECTS := $(patsubst tests/it/%/,%::%,$(wildcard tests/it/*/))
IT_ONLY := $(if $(ONLY),$(if $(filter-out $(IT_SUBJECTS),$(ONLY)),,--test it))
TESTED_PROGRAMS := --bin outbox --bin relay --bin purge --bin admin --bin consumer

test: up ## Run all tests (ONLY=cli::list: those with that in their name, QUICK=1: the fast ones)
	@tools/local/cargo-nextest
	@cargo build --workspace $(if $(IT_ONLY),$(TESTED_PROGRAMS) --test it,--all-targets)
	@$(RUN_TESTS) --no-fail-fast $(IT_ONLY) $(if $(QUICK),--profile quick) $(ONLY)
ifeq ($(ONLY)$(QUICK),)
	@cargo test --workspace --doc
	@python3 tests/timings.py target/nextest/default/junit.xml
endif

lint: ## Run the linters and type checkers (ONLY=rust, rustdoc, scripts, types or examples)
	@$(call for_each,rust rustdoc scripts types examples,tools/lint/$$part)

up: ## Start Postgres and LocalStack (PG_VERSION=14..19, STACK=docker)
	@tools/local/up

down: ## Stop them (CLEAN=1 removes their data, CLEAN=all also the tools)
	@tools/local/down

# The checks share this build. One without --workspace would give the dependencies other features, and compile them again.
build:
	@cargo build --workspace --all-targets

##@ Generate
.PHONY: docs schema site

# --test gives dependencies the features of make build.
docs: ## Write the reference pages, .env.example and the deploy parameters
	@cargo build --workspace --bin docs --test generated
	@"$(TARGET_DIR)/debug/docs"

schema: up ## Write sql/schema.sql and the other files that derive from the SQL
	@$(WITH_SERVERS) $(WITH_POSTGRES) tools/schema/write

site: ## Build the manual as a website in target/site/html, and check its links
	@tools/site/site

##@ Check one part (contributing/testing.md says which)
.PHONY: check-clients check-examples check-infra check-console check-features check-local check-released check-newest check-deny audit

check-clients: up build ## Test the packages and their guides (ONLY=python, typescript or workers, LOWEST=1: the oldest libraries)
	@$(WITH_SERVERS) $(call for_each,python typescript$(if $(LOWEST),, workers),clients/$$part/check$(if $(LOWEST),-lowest))

EXAMPLES := $(patsubst tests/examples/%/check,%,$(wildcard tests/examples/*/check))

check-examples: up build ## Test the examples (ONLY=a folder of tests/examples, UPDATE=1 renews the manual's outputs)
	@$(WITH_SERVERS) $(WITH_POSTGRES) $(WITH_OUTBOX) $(call for_each,$(EXAMPLES),tests/examples/$$part/check)

INFRA := template deploy cdk terraform
CHECK_INFRA := case $$part in \
	template) tests/template/check ;; \
	deploy) ($(WITH_SERVERS) infra/tests/check) ;; \
	*) infra/$$part/check ;; \
	esac

# Only the deploy command's tests need the servers and the programs.
check-infra: $(if $(filter deploy,$(or $(ONLY),$(INFRA))),up build) ## Test what users deploy (ONLY=template, deploy, cdk or terraform)
	@$(call for_each,$(INFRA),$(CHECK_INFRA))

check-console: up build ## Test the console in Chromium (UPDATE=1 formats it and takes its pictures)
	@tools/local/cargo-lambda
	@$(WITH_SERVERS) tests/browser/check

check-features: up build ## Test the crates' optional features (ONLY=otel or sqlx)
	@tools/local/cargo-nextest
	@$(WITH_SERVERS) $(WITH_POSTGRES) $(WITH_OUTBOX) $(call for_each,otel sqlx,tests/$$part/check)

check-local: up build ## Check compose.yaml, the workflows, and that users' scripts suit macOS
	@$(WITH_SERVERS) tests/local/check

check-released: up build ## Run the last release's manual and examples on today's code (ONLY=python, typescript, manual, rust, go, spring-boot or rust-guide)
	@$(WITH_SERVERS) $(WITH_POSTGRES) $(WITH_OUTBOX) tests/released/check $(ONLY)

CHECK_NEWEST := case $$part in \
	python | typescript) ($(WITH_SERVERS) clients/$$part/check-newest) ;; \
	cdk) infra/cdk/check-newest ;; \
	rust) ($(WITH_SERVERS) tests/examples/rust-guide/check) ;; \
	esac

# The CDK's tests need neither the servers nor the programs.
check-newest: $(if $(filter-out cdk,$(or $(ONLY),all)),up build) ## Test with the newest version of each supported library (ONLY=python, typescript, cdk or rust)
	@$(call for_each,python typescript cdk rust,$(CHECK_NEWEST))

# cargo-deny also reads the dependencies of other platforms, which no build has fetched.
check-deny: ## Check the dependencies' licences, sources and versions
	@cargo fetch --locked --quiet
	@tools/lint/cargo-deny --offline check --hide-inclusion-graph bans licenses sources

audit: ## Also check them for known vulnerabilities (needs the network)
	@tools/lint/cargo-deny check

##@ Test the whole
.PHONY: fault e2e defects fuzz bench

IS_RELEASE := $(filter release,$(PROFILE))

fault: $(if $(IS_RELEASE),,build) ## Inject faults into the real programs, and check the guarantees (SECONDS=120)
	@env -u STACK -u SECONDS tools/local/up
	@$(if $(IS_RELEASE),cargo build --release --package outbox-fault --package relay --package outbox-admin --bins)
	@$(WITH_SERVERS) $(WITH_POSTGRES) exec "$(TARGET_DIR)/$(if $(IS_RELEASE),release,debug)/fault" \
		$(if $(SEED),--seed $(SEED)) $(if $(MESSAGES),--messages $(MESSAGES),--seconds $(or $(SECONDS),120)) \
		$(if $(filter localstack,$(STACK)),--stack localstack --to target/fault-localstack) $(if $(PAGE),--page none) \
		$(if $(AGAIN),--again) $(if $(SOURCES),--sources) $(if $(TRIALS),--trials)

e2e: up build ## Deploy the zips to emulators (PROFILE=dev: the debug build, UPGRADE=1: over the last release)
	@$(WITH_SERVERS) tests/e2e/run $(if $(UPGRADE),upgrade)

defects: up ## Plant known bugs, and check that each is caught (ONLY=NAME)
	@tools/local/cargo-nextest
	@$(WITH_SERVERS) $(WITH_POSTGRES) exec tests/defects/run $(ONLY)

fuzz: ## Run each fuzz target with libFuzzer (SECONDS=60, ONLY=NAME)
	@tools/local/cargo-nextest
	@tests/fuzz/run "$(or $(SECONDS),60)" "$(ONLY)"

bench: ## Measure the relay and its peers (QUICK=1, ONLY=lambda,live, BASELINE=COMMIT)
	@$(WITH_POSTGRES) benches/run

##@ Deploy and release
.PHONY: deploy package release check-release

deploy: ## Build the functions and deploy them (ARGS= goes to infra/deploy)
	@infra/deploy $(ARGS)

package: ## Build the functions' zips, in target/package (ARCH=arm64 or x86_64)
	@tools/package/package

release: ## Build every file of a release, in target/release-files (needs buildah and npm)
	@tools/release/release

check-release: up ## Try those files, and the builds for other platforms (ONLY=files, zips, functions or macos)
	@$(WITH_SERVERS) $(WITH_POSTGRES) $(call for_each,files zips functions macos,tests/release/$$part)
