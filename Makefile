# Everything a person needs: `make demo` shows the ledger at work, `make test` passes the tests.
# RocksDB is compiled once per machine by `make setup`; plain `cargo build` works without it and compiles RocksDB itself.

CACHE ?= $(HOME)/.cache/proofline
export PROOFLINE_CACHE = $(CACHE)
export CARGO_TARGET_DIR ?= $(CURDIR)/target
ROCKSDB = $(CACHE)/rocksdb/current
export ROCKSDB_LIB_DIR = $(ROCKSDB)/lib
export ROCKSDB_INCLUDE_DIR = $(ROCKSDB)/include
export ROCKSDB_STATIC = 1

# Packages, benchmarks and suites under load link a fully optimised RocksDB. Packages and most benchmarks also link jemalloc.
UNDER_LOAD := faults jepsen jepsen-long kills object-storage succession
bench bench-apply bench-compare bench-console bench-core bench-go bench-index bench-sweep $(UNDER_LOAD): ROCKSDB = $(CACHE)/rocksdb/optimised
export JEMALLOC := --features proofline/jemalloc,proofline-node/jemalloc,proofline-relay/jemalloc
# `make dist` names the one that its own toolchain compiles.
PACKAGE_ROCKSDB := optimised
package: ROCKSDB = $(CACHE)/rocksdb/$(PACKAGE_ROCKSDB)
# jemalloc fails on a kernel with larger pages than it was built for, and those on ARM have up to 64 KiB.
ifeq ($(shell uname -m),aarch64)
export JEMALLOC_SYS_WITH_LG_PAGE = 16
endif

# What `--version` and `status` say. Where there is no git, they name the version alone.
export VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
export PROOFLINE_COMMIT := $(or $(PROOFLINE_COMMIT),$(shell git describe --always --abbrev=12 --exclude='*' --dirty=-changed 2>/dev/null))
export PROOFLINE_VERSION := $(VERSION)$(if $(PROOFLINE_COMMIT), ($(PROOFLINE_COMMIT)))

# The programs that are shipped. They are chosen out of the workspace, not built by package: so the tests link the same libraries.
export PROGRAMS := --workspace --bin proofline --bin proofline-node --bin proofline-relay --bin proofline-guard --bin proofline-cluster --bin proofline-verify --bin proofline-witness

# A comment after a target lists it: `##` in `make help`, and `#-` in `make targets`.
list = awk -F ':.* \#$(1) ' '/^[a-z0-9-]+:.* \#$(1) / { printf "%-17s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
OTHERS := .ci/release.mk benches/benches.mk jepsen/runs.mk
ACCEPTANCE := $(notdir $(wildcard .ci/suites/*))
.PHONY: $(ACCEPTANCE) $(shell sed -n 's/^\([a-z0-9-]*\):.*/\1/p' Makefile $(OTHERS))
MAKEFLAGS += --no-print-directory
.NOTPARALLEL:

MAIN := \#
.DEFAULT_GOAL := help
help:
	@$(call list,$(MAIN))

setup: ## install what the build and the tests need
	@.ci/setup.sh

setup-optimised:
	@.ci/setup.sh test optimised

build: ## build the programs
	@.ci/setup.sh build
	cargo build $(PROGRAMS) $(TIMINGS)

demo: build ## show an agent incident on three nodes, then the console
	$(CARGO_TARGET_DIR)/debug/proofline-cluster demo

build-tests: setup
	cargo build $(PROGRAMS) --examples --tests $(TIMINGS)

# Half of the tests wait for a node or a relay most of the time.
test: export RUST_TEST_THREADS ?= $(shell expr 2 '*' $$(nproc))
test: ## run the quick tests
	@$(if $(PROOFLINE_TIMES),,.ci/stage.sh test) $(MAKE) test-stages

test-stages:
	@.ci/stage.sh build $(MAKE) build-tests
	.ci/test.sh -- --skip faults:: $(if $(PROOFLINE_FULL_TESTS),,--skip slow::)

E2E := --test server --test clusters

build-e2e: setup
	cargo build $(PROGRAMS) --examples $(E2E) $(TIMINGS)

build-all: setup
	cargo build $(PROGRAMS) --bin proofline-docs --examples --tests $(TIMINGS)
	cargo build $(PROGRAMS) $(E2E) --test released $(TIMINGS)

e2e: e2e-clusters python-relay python-collector sign-in browser ## run the tests with processes, disks and a browser

e2e-clusters: build-e2e
	.ci/test.sh $(E2E) -- --test-threads 1 serial::
	.ci/test.sh $(E2E) -- --test-threads 3 --skip serial:: --skip faults::

fmt: #- check the formatting
	cargo fmt --all --check

UNPLANTED := --workspace --exclude 'proofline-*-planted'
clippy: setup #- lint everything, warnings are errors
	cargo clippy $(UNPLANTED) --all-targets -- -D warnings
	cargo clippy $(UNPLANTED) --test '*' -- -D warnings

deny: #- check the licence and the source of every locked crate
	deny="$$(.ci/rust-tool.sh cargo-deny 0.19.0)" && "$$deny" --locked --workspace --all-features check licenses sources

advisories: #- check every locked crate against the RustSec advisories, which it downloads
	deny="$$(.ci/rust-tool.sh cargo-deny 0.19.0)" && "$$deny" --locked --workspace --all-features check advisories

build-docs: setup
	cargo build $(PROGRAMS) --bin proofline-docs

docs: build-docs ## generate the reference, and build the manual
	.ci/docs.sh write

docs-check: build-docs #- fail if a generated page is stale, a link is broken, or the site does not build
	.ci/docs.sh check

# The last one gives their dependencies the features that clippy has checked them with.
LIBRARIES := client proto tools workspace-hack
rustdoc: setup #- document the library crates, warnings are errors
	RUSTDOCFLAGS='-D warnings' cargo doc $(addprefix --package proofline-,$(LIBRARIES)) --lib --no-deps

wasm: #- build proofline-verify.html, the verifier for browsers
	@.ci/setup.sh wasm
	verifier/page/build.sh debug

browser: build wasm #- test the console and proofline-verify.html in Chromium
	@.ci/setup.sh browser
	.ci/browser.sh $(CARGO_TARGET_DIR)/debug

go: setup build #- lint and test the Go package
	@PROOFLINE_GUARD=$(abspath $(CARGO_TARGET_DIR))/debug/proofline-guard .ci/go.sh

sign-in: build #- test that a sign-in outlasts its tokens, and the failures of its provider
	client/connect/tests/fleet/run.sh $(CARGO_TARGET_DIR)/debug test_sign_in

lint-outside: #- lint the code of those suites without running them
	@.ci/lint-outside.sh

python: #- lint, type-check and test the Python package
	@.ci/python.sh

PYTEST = PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=client/python/src PROOFLINE_PROGRAMS=$(CARGO_TARGET_DIR)/debug \
	"$$(.ci/python-tools.sh)/pytest" -q -p no:cacheprovider

python-relay: setup build #- test the Python package against a real relay
	$(PYTEST) client/python/tests/relay

python-collector: setup build #- test the Python collector against real clusters
	$(PYTEST) client/python/tests/collector
	$(PYTEST) client/python/tests/cluster

typescript: #- lint, type-check, test and pack the TypeScript package
	@.ci/typescript.sh

check: setup ## run what CI runs: lints, test, e2e, released, docs
	.ci/check.sh

# FROM=DIRECTORY has the newest release's programs, and the data of every release. Without it, the programs are built from their commit.
ifdef FROM
released: setup build
	@test -d $(FROM) || { echo "released: $(FROM) is no directory" >&2; exit 1; }
	PROOFLINE_RELEASED=$(realpath $(FROM)) .ci/test.sh --test released -- --test-threads 4
else
released: setup ## try the newest release's programs, and older data, with today's programs
	.ci/releases.sh $(CACHE)/releases
	cargo build $(PROGRAMS)
	PROOFLINE_RELEASED=$(CACHE)/releases .ci/test.sh --test released -- \
		approvals:: clients:: contract::chart contract::plan_gives contract::relay_api imports:: mixed:: packages:: programs:: \
		rules::rule_packs_judge_as_before::v0_7 upgrade:: verdicts::no_scenario verdicts::released_relay
	@echo "released: SKIPPED the tests of the releases' recorded data, gRPC descriptors and command lines, which only FROM has. \`make test\` opens a small archive of each release"
endif

package: ## write a tarball, a Debian package and a container image
	@.ci/setup.sh package $(PACKAGE_ROCKSDB)
	cargo build --release $(JEMALLOC) $(PROGRAMS)
	verifier/page/build.sh release
	cluster/deploy/package/build.sh $(CARGO_TARGET_DIR)/release $(VERSION) $(CARGO_TARGET_DIR)/package

bench: ## measure beside etcd and PostgreSQL
	@.ci/setup.sh bench optimised
	cargo build --release $(JEMALLOC) --workspace --bin proofline-bench --bin proofline-node
	$(CARGO_TARGET_DIR)/release/proofline-bench run

acceptance: ## run the long suites, or one of them (SUITE=faults)
	$(if $(filter-out $(ACCEPTANCE),$(SUITE)),$(error no suite is called $(filter-out $(ACCEPTANCE),$(SUITE)). `make suites` lists them))
	$(MAKE) $(or $(SUITE),$(ACCEPTANCE))

# A suite is a script, whose second line says what it does. It gets the variables that this file exports.
$(ACCEPTANCE):
	.ci/suites/$@

suites: ## list those suites
	@awk 'FNR == 2 { sub(".*/", "", FILENAME); printf "%-17s %s\n", FILENAME, substr($$0, 3) }' .ci/suites/*

targets: ## list the other targets: lints, fuzzing, benchmarks
	@$(call list,-)

include $(OTHERS)
