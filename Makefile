# Everything a person needs: `make demo` shows the ledger at work, `make test` passes the tests.
# RocksDB is compiled once per machine by `make setup`; plain `cargo build` works without it and compiles RocksDB itself.

CACHE ?= $(HOME)/.cache/proofline
export CARGO_TARGET_DIR ?= $(CURDIR)/target
ROCKSDB = $(CACHE)/rocksdb/current
export ROCKSDB_LIB_DIR = $(ROCKSDB)/lib
export ROCKSDB_INCLUDE_DIR = $(ROCKSDB)/include
export ROCKSDB_STATIC = 1

# Packages, benchmarks and suites under load link a fully optimised RocksDB. Packages and most benchmarks also link jemalloc.
UNDER_LOAD := faults jepsen jepsen-long kills object-storage succession
bench bench-apply bench-compare bench-console bench-core bench-go bench-index $(UNDER_LOAD): ROCKSDB = $(CACHE)/rocksdb/optimised
JEMALLOC := --features proofline-node/jemalloc,proofline-relay/jemalloc
# `make dist` names the one that its own toolchain compiles.
PACKAGE_ROCKSDB := optimised
package: ROCKSDB = $(CACHE)/rocksdb/$(PACKAGE_ROCKSDB)
# jemalloc fails on a kernel with larger pages than it was built for, and those on ARM have up to 64 KiB.
ifeq ($(shell uname -m),aarch64)
export JEMALLOC_SYS_WITH_LG_PAGE = 16
endif

# What `--version` and `status` say. Where there is no git, they name the version alone.
VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
export PROOFLINE_COMMIT := $(or $(PROOFLINE_COMMIT),$(shell git describe --always --abbrev=12 --exclude='*' --dirty=-changed 2>/dev/null))
export PROOFLINE_VERSION := $(VERSION)$(if $(PROOFLINE_COMMIT), ($(PROOFLINE_COMMIT)))

# The programs that are shipped. They are chosen out of the workspace, not built by package: so the tests link the same libraries.
PROGRAMS := --workspace --bin proofline --bin proofline-node --bin proofline-relay --bin proofline-guard --bin proofline-cluster --bin proofline-verify --bin proofline-witness

# A comment after a target lists it: `##` in `make help`, `#+` as an acceptance suite, and `#-` in `make targets`.
list = awk -F ':.* \#$(1) ' '/^[a-z0-9-]+:.* \#$(1) / { printf "%-17s %s\n", $$1, $$2 }' Makefile
ACCEPTANCE := $(shell $(call list,[+]) | cut -d' ' -f1)
.PHONY: $(shell sed -n 's/^\([a-z0-9-]*\):.*/\1/p' Makefile)
.NOTPARALLEL:

MAIN := \#
help:
	@$(call list,$(MAIN))

setup: ## install what the build and the tests need
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh

setup-optimised:
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh test optimised

build: ## build the programs
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh build
	cargo build $(PROGRAMS) $(TIMINGS)

demo: build ## show an agent incident on three nodes, then the console
	$(CARGO_TARGET_DIR)/debug/proofline-cluster demo

build-tests: setup
	cargo build $(PROGRAMS) --examples --tests $(TIMINGS)

# Half of the tests wait for a node or a relay most of the time.
test: export RUST_TEST_THREADS ?= $(shell expr 2 '*' $$(nproc))
test: ## run the quick tests
	@$(if $(PROOFLINE_TIMES),,.ci/stage.sh test) $(MAKE) --no-print-directory test-stages

test-stages:
	@.ci/stage.sh build $(MAKE) --no-print-directory build-tests
	PROOFLINE_TIER=$(if $(PROOFLINE_FULL_TESTS),,quick) .ci/test.sh -- $(call skip,planted:: under_load::)

skip = $(addprefix --skip ,$(1))
E2E := --test server --test clusters
# These run one at a time: elections, and a restart that replays a full disk.
SERIAL := cut_off:: membership:: damage::full_disk_stops_node
# Tests that inject faults or load, or need planted bugs.
FAULTS := catching_up:: crowd:: evil:: flood:: log_changes:: long_log:: planted:: relay::kills:: slow_link:: under_load::

build-e2e: setup
	cargo build $(PROGRAMS) --examples $(E2E) $(TIMINGS)

build-all: setup
	cargo build $(PROGRAMS) --bin proofline-docs --examples --tests $(TIMINGS)
	cargo build $(PROGRAMS) $(E2E) --test released $(TIMINGS)

e2e: e2e-clusters e2e-slow python-relay python-collector sign-in browser ## run the tests with processes, disks and a browser

e2e-clusters: build-e2e
	.ci/test.sh $(E2E) -- --test-threads 1 $(SERIAL) $(call skip,$(FAULTS))
	.ci/test.sh $(E2E) -- --test-threads 3 $(call skip,$(SERIAL) $(FAULTS))

e2e-slow: build-tests
	PROOFLINE_TIER=slow .ci/test.sh --tests -- --test-threads 3

faults: export RUST_TEST_THREADS = 1
faults: setup-optimised #+ inject faults and load into real clusters, and check that planted bugs are caught; most of it needs root
	cargo build $(PROGRAMS) --bin proofline-node-planted
	status=0; .ci/test.sh $(E2E) --test pure --test storage -- $(FAULTS) || status=$$?; .ci/test.sh --test harness -- && exit $$status

fmt: #- check the formatting
	cargo fmt --all --check

UNPLANTED := --workspace --exclude 'proofline-*-planted'
clippy: setup #- lint everything, warnings are errors
	cargo clippy $(UNPLANTED) --all-targets -- -D warnings
	cargo clippy $(UNPLANTED) --test '*' -- -D warnings

lint-rest: setup #+ lint the copies with planted bugs, and document every crate
	cargo clippy --workspace -- -D warnings
	RUSTDOCFLAGS='-D warnings' cargo doc $(UNPLANTED) --lib --no-deps

deny: #- check the licence and the source of every locked crate
	deny="$$(PROOFLINE_CACHE=$(CACHE) .ci/rust-tool.sh cargo-deny 0.19.0)" && "$$deny" --locked --workspace --all-features check licenses sources

advisories: #- check every locked crate against the RustSec advisories, which it downloads
	deny="$$(PROOFLINE_CACHE=$(CACHE) .ci/rust-tool.sh cargo-deny 0.19.0)" && "$$deny" --locked --workspace --all-features check advisories

build-docs: setup
	cargo build $(PROGRAMS) --bin proofline-docs

docs: build-docs ## generate the reference, and build the manual
	PROOFLINE_CACHE=$(CACHE) .ci/docs.sh write

docs-check: build-docs #- fail if a generated page is stale, a link is broken, or the site does not build
	PROOFLINE_CACHE=$(CACHE) .ci/docs.sh check

# The last one gives their dependencies the features that clippy has checked them with.
LIBRARIES := client ledger proofs proto tools traces verifier workspace-hack
rustdoc: setup #- document the library crates, warnings are errors
	RUSTDOCFLAGS='-D warnings' cargo doc $(addprefix --package proofline-,$(LIBRARIES)) --lib --no-deps

wasm: #- build proofline-verify.html, the verifier for browsers
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh wasm
	verifier/page/build.sh debug

browser: build wasm #- test the console and proofline-verify.html in Chromium
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh browser
	PROOFLINE_CACHE=$(CACHE) .ci/browser.sh $(CARGO_TARGET_DIR)/debug

mcp: setup build #+ test the MCP proxies with the official conformance suite and SDKs
	PROOFLINE_CACHE=$(CACHE) client/relay/tests/mcp/run.sh $(CARGO_TARGET_DIR)/debug

gateways: build #+ block MCP calls through LiteLLM and ContextForge, with the settings of the guide
	PROOFLINE_CACHE=$(CACHE) client/relay/tests/gateways/run.sh $(CARGO_TARGET_DIR)/debug

tokens: build #+ exchange access tokens at Vault for users of PostgreSQL, and send them to an MCP server; needs micromamba
	PROOFLINE_CACHE=$(CACHE) client/relay/tests/tokens/run.sh $(CARGO_TARGET_DIR)/debug

object-storage: setup-optimised #+ back up to a real S3 server under load, lose all disks, and restore; needs root and micromamba
	cargo build $(PROGRAMS) --bin proofline-jepsen --test kit
	kit="$$(ls -t $$(find $(CARGO_TARGET_DIR)/debug/deps -name 'kit-*' -type f -executable) | head -1)" && \
		PROOFLINE_CACHE=$(CACHE) .ci/object-storage.sh $(CARGO_TARGET_DIR)/debug "$$kit"

go: setup build #- lint and test the Go package
	@PROOFLINE_GUARD=$(abspath $(CARGO_TARGET_DIR))/debug/proofline-guard PROOFLINE_CACHE=$(CACHE) .ci/go.sh

go-install: build #+ import the Go package from a git URL for a verified append, and run its example
	PROOFLINE_CACHE=$(CACHE) client/go/test.sh $(CARGO_TARGET_DIR)/debug

conformance: setup build #+ kill the Go and the Python collector at each step of their journals, fill their disks, and lie to them
	for driver in go python; do PROOFLINE_CACHE=$(CACHE) client/conformance/run.sh $(CARGO_TARGET_DIR)/debug $$driver || exit 1; done

fresh-seeds: #+ run every property with its full number of cases, and a new seed (SEED=N)
	seed="$(or $(SEED),$$(od -An -N4 -tu4 /dev/urandom | tr -d ' '))" && echo "fresh-seeds: SEED=$$seed" && \
		PROOFLINE_FULL_TESTS=1 PROPTEST_RNG_SEED="$$seed" $(MAKE) --no-print-directory test

repeats: build-e2e #+ run the tests with processes that only widen another one
	PROOFLINE_FULL_TESTS=1 .ci/test.sh $(E2E) -- --test-threads 3 exhaustive_

simulation: setup #+ simulate the replicated core with 100 seeds
	cargo build $(PROGRAMS) --bin proofline-jepsen
	$(CARGO_TARGET_DIR)/debug/proofline-jepsen simulate --twice 5

months: build-tests #+ compare packs, commands and the console with the truth of 200 random months
	PROOFLINE_FULL_TESTS=1 PROPTEST_CASES=50 cargo test --workspace --test kit -- audit::months::every_view

year: setup #+ upgrade a ledger of release 0.6.0, and compare it with the truth in each month of a year; needs root (FROM=DIRECTORY has the release)
	$(if $(FROM),,.ci/releases.sh $(CACHE)/releases)
	cargo build $(PROGRAMS)
	PROOFLINE_CACHE=$(CACHE) cluster/e2e/year/run.sh $(CARGO_TARGET_DIR)/debug year.py $(or $(FROM),$(CACHE)/releases)

bench-logs: build #- measure a node, a backup and a restore over ten shared logs (EVENTS=100000 in each)
	PROOFLINE_CACHE=$(CACHE) cluster/e2e/year/run.sh $(CARGO_TARGET_DIR)/debug logs.py

later-release: build #+ show the collectors, the backup, the feed and a replay entries with an invented field and an invented kind
	PROOFLINE_CACHE=$(CACHE) cluster/e2e/year/run.sh $(CARGO_TARGET_DIR)/debug later.py

demo-names: build-e2e #+ type each name of the demo's pages and tables back, and find its call
	cargo test --workspace --test server -- demo_console::acceptance::

keycloak: build #+ sign in to a shared console through Keycloak
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh keycloak
	home="$$(PROOFLINE_CACHE=$(CACHE) .ci/keycloak.sh)" && \
		KEYCLOAK_HOME="$$home" PROOFLINE_CACHE=$(CACHE) .ci/browser.sh $(CARGO_TARGET_DIR)/debug keycloak.js

company: build #+ sign in through Keycloak, work through two relays behind HAProxy, and lose one
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh company
	home="$$(PROOFLINE_CACHE=$(CACHE) .ci/keycloak.sh)" && \
		KEYCLOAK_HOME="$$home" client/connect/tests/fleet/run.sh $(CARGO_TARGET_DIR)/debug test_company

sign-in: build #- test that a sign-in outlasts its tokens, and the failures of its provider
	client/connect/tests/fleet/run.sh $(CARGO_TARGET_DIR)/debug test_sign_in

powershell: build #+ run the hooks for Windows in PowerShell; needs pwsh or micromamba
	export PATH="$$PATH:$(CACHE)/powershell/bin" && \
		{ command -v pwsh || micromamba create --quiet --yes --prefix $(CACHE)/powershell --channel conda-forge powershell; } && \
		client/connect/tests/fleet/run.sh $(CARGO_TARGET_DIR)/debug test_powershell

other-systems: build #+ build the programs for laptops for Windows and macOS, and run the former under Wine; needs micromamba
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh other-systems
	PROOFLINE_CACHE=$(CACHE) client/connect/cross/build.sh $(CARGO_TARGET_DIR)/cross
	PROOFLINE_CROSS=$(CARGO_TARGET_DIR)/cross client/connect/tests/fleet/run.sh $(CARGO_TARGET_DIR)/debug test_other_systems

install-test: setup #+ run the `cargo install` command of the manual, then the demo and `connect`
	.ci/install.sh

frameworks: build-e2e #+ test the Python package, the relay and the import with agents of real frameworks
	cargo test --workspace --no-fail-fast --test import --test server --test harness -- --include-ignored acceptance:: --skip demo_console::
	PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=client/python/src "$$(client/ingest/traces/tests/frameworks/environment.sh)" \
		-m pytest -q -p no:cacheprovider client/python/tests/frameworks

coding-agents: setup build #+ connect the real Claude Code, Codex and Gemini CLI, and drive them with a scripted model; needs root
	PROOFLINE_CACHE=$(CACHE) client/connect/tests/agents/run.sh $(CARGO_TARGET_DIR)/debug

shell-tokens: setup build #+ give those agents' shells tokens for a real kube-apiserver, which asks a second relay; needs root and micromamba
	test -x $(CACHE)/kubernetes/bin/helm || micromamba create --quiet --yes --prefix $(CACHE)/kubernetes --channel conda-forge \
		etcd kubernetes-client=1.34 kubernetes-server=1.34 kubernetes-helm
	PROOFLINE_TOOLS=$(CACHE)/kubernetes/bin PROOFLINE_CACHE=$(CACHE) client/connect/tests/agents/run.sh $(CARGO_TARGET_DIR)/debug shell_tokens

outside: build-e2e #+ try Proofline against other people's receivers, Prometheus, and the audit logs of Kubernetes and Vault; needs root and micromamba (SUITES=receivers)
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh outside
	cargo build $(PROGRAMS) --bin proofline-node-planted
	for suite in $(or $(SUITES),receivers monitoring targets); do \
		if [ $$suite = kubernetes ]; then $(MAKE) --no-print-directory kubernetes; \
		else PROOFLINE_CACHE=$(CACHE) .ci/outside.sh $(CARGO_TARGET_DIR)/debug $$suite; fi || exit 1; done

kubernetes: $(if $(IMAGE_FROM),,package) #+ run the chart and the manifests on a kubelet, with the image of `make package`; needs root and micromamba (IMAGE_FROM=DIRECTORY has other packages)
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh kubernetes
	PROOFLINE_CACHE=$(CACHE) .ci/outside.sh $(or $(IMAGE_FROM),$(PACKAGES)) kubernetes

lint-outside: #- lint the code of those suites without running them
	@PROOFLINE_CACHE=$(CACHE) .ci/lint-outside.sh

bench-console: setup-optimised build #- time the first view of the console's screens on a million entries
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh browser
	PROOFLINE_CACHE=$(CACHE) .ci/browser.sh $(CARGO_TARGET_DIR)/debug size.js

bench-index: #- time the console's index on ten million synthetic entries
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh build optimised
	cargo bench --package proofline-index --bench index

alone: setup #+ check that each package compiles by itself, as `cargo install` builds it
	.ci/alone.sh

jemalloc: setup #+ check that node and relay compile with the allocator of the packages
	cargo check $(PROGRAMS) $(JEMALLOC)

python: #- lint, type-check and test the Python package
	@PROOFLINE_CACHE=$(CACHE) .ci/python.sh

PYTEST = PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=client/python/src PROOFLINE_PROGRAMS=$(CARGO_TARGET_DIR)/debug \
	"$$(PROOFLINE_CACHE=$(CACHE) .ci/python-tools.sh)/pytest" -q -p no:cacheprovider

python-relay: setup build #- test the Python package against a real relay
	$(PYTEST) client/python/tests/relay

python-collector: setup build #- test the Python collector against real clusters
	$(PYTEST) client/python/tests/collector
	$(PYTEST) client/python/tests/cluster

typescript: #- lint, type-check, test and pack the TypeScript package
	@PROOFLINE_CACHE=$(CACHE) .ci/typescript.sh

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
		rules::rule_packs_judge_as_before::v0_6 upgrade::
	@echo "released: SKIPPED the tests of the releases' recorded data, gRPC descriptors and command lines, which only FROM has. \`make test\` opens a small archive of each release"
endif

releases: setup #+ `make released`, with every test on the data of every release, and the released Go example
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh go
	cargo build $(PROGRAMS) --bin proofline-bench --bin proofline-jepsen
	PROOFLINE_FULL_TESTS=1 $(MAKE) --no-print-directory released

kills: setup-optimised build #- kill the relay, its agents and nodes for ten minutes (KILLS_S=600)
	PROOFLINE_KILLS_S=$(or $(KILLS_S),600) cargo test --workspace --test server kills_lose_nothing -- --nocapture

package: ## write a tarball, a Debian package and a container image
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh package $(PACKAGE_ROCKSDB)
	cargo build --release $(JEMALLOC) $(PROGRAMS)
	verifier/page/build.sh release
	cluster/deploy/package/build.sh $(CARGO_TARGET_DIR)/release $(VERSION) $(CARGO_TARGET_DIR)/package

laptops: #- pack proofline-guard and proofline-verify for Linux, macOS and Windows; needs micromamba
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh laptops
	cargo build --release --locked --package proofline-connect --package proofline-verifier --bins
	PROOFLINE_CACHE=$(CACHE) client/connect/cross/build.sh $(CARGO_TARGET_DIR)/cross --release
	cluster/deploy/package/laptops.sh $(CARGO_TARGET_DIR)/release $(CARGO_TARGET_DIR)/cross $(VERSION) $(CARGO_TARGET_DIR)/package

# Releases have a toolchain of their own, so that they run on older systems than the one that builds them.
PORTABLE = PROOFLINE_CACHE=$(CACHE) .ci/toolchain.sh $(MAKE) --no-print-directory PACKAGE_ROCKSDB=portable
PACKAGES = $(CARGO_TARGET_DIR)/package
DIST = $(CARGO_TARGET_DIR)/dist
SYMBOLS = cluster/deploy/package/symbols.sh

dist-linux: #- build and try the packages of a release for this processor; needs root and micromamba
	rm -rf $(DIST) $(PACKAGES)
	$(PORTABLE) package
	$(SYMBOLS) $(addprefix $(CARGO_TARGET_DIR)/release/,$(filter proofline%,$(PROGRAMS)))
	cluster/deploy/package/check.sh $(PACKAGES)

dist: dist-linux #- add the programs for laptops and the libraries, and collect all files with their checksums; needs x86-64 and npm too
	$(PORTABLE) laptops
	$(SYMBOLS) $(CARGO_TARGET_DIR)/release/proofline-guard $(CARGO_TARGET_DIR)/release/proofline-verify
	PROOFLINE_CACHE=$(CACHE) cluster/deploy/package/libraries.sh $(PACKAGES)
	PROOFLINE_CACHE=$(CACHE) cluster/deploy/package/check-libraries.sh $(PACKAGES) $(VERSION)
	install -D -m 644 -t $(DIST) $(PACKAGES)/* $(CARGO_TARGET_DIR)/release/proofline-verify.html
	$(MAKE) --no-print-directory checksums

checksums:
	cd $(DIST) && sha256sum proofline* > SHA256SUMS

release-tags: #- tag the last commit with its version, for the release and for Go
	.ci/release-notes.sh $(VERSION) > /dev/null
	.ci/release-tags.sh $(VERSION)

release-notes: #- check the tags against the version, and write its notes from the changelog (TAG=v0.6.0)
	@test '$(TAG)' = v$(VERSION) || { echo "release: TAG is '$(TAG)', but Cargo.toml has the version $(VERSION)" >&2; exit 1; }
	@git tag --points-at HEAD | grep -qxF client/go/v$(VERSION) || \
		{ echo "release: this commit lacks the tag client/go/v$(VERSION), which Go needs: see \`make release-tags\`" >&2; exit 1; }
	mkdir -p $(CARGO_TARGET_DIR)
	.ci/release-notes.sh $(VERSION) > $(CARGO_TARGET_DIR)/release-notes.md

release-draft: release-notes checksums #- upload the files of `make dist` to GitHub as a draft release; needs gh (TAG=v0.6.0)
	gh release create v$(VERSION) --draft --verify-tag --title 'Proofline $(VERSION)' --notes-file $(CARGO_TARGET_DIR)/release-notes.md $(DIST)/*

# For the containers of .github/workflows, whose checkout belongs to another user. A cache's version includes its compressor, so
# zstd must be there before the cache is restored, and not only when it is saved.
setup-runner:
	apt-get update -qq && apt-get install -y -qq --no-install-recommends zstd
	git config --global --add safe.directory $(CURDIR)
	git config --global --add safe.directory $(CURDIR)/.git
	rustup component add clippy rustfmt

workflows: #+ lint the workflows for GitHub; needs actionlint or micromamba
	export PATH="$$PATH:$(CACHE)/actionlint/bin" && \
		{ command -v actionlint || micromamba create --quiet --yes --prefix $(CACHE)/actionlint --channel conda-forge actionlint; } && actionlint

package-test: build wasm #- install the development build as a package into an empty root, run three nodes there, then upgrade and purge it
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh package
	rm -rf $(CARGO_TARGET_DIR)/package-test
	DPKG_DEB_COMPRESSOR_TYPE=none cluster/deploy/package/build.sh $(CARGO_TARGET_DIR)/debug $(VERSION) $(CARGO_TARGET_DIR)/package-test
	cluster/deploy/package/check.sh $(CARGO_TARGET_DIR)/package-test

# Only the package of the test is uncompressed, to save time.
package-lint: package-test #+ check that package against Debian's policy with lintian
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh lintian
	lintian --allow-root --fail-on error --suppress-tags uses-no-compression-for-control-tarball,uses-no-compression-for-data-tarball \
		$(CARGO_TARGET_DIR)/package-test/proofline_$(subst -,~,$(VERSION))_*.deb

jepsen: setup-optimised #- break a cluster of real processes for five minutes, needs root (SEED=1)
	cargo build $(PROGRAMS) --bin proofline-jepsen
	$(CARGO_TARGET_DIR)/debug/proofline-jepsen run --for 5m --seed $(or $(SEED),1)

jepsen-long: setup-optimised #+ break five voters for 15 minutes, then three voters with a learner; needs root and a quiet machine
	cargo build $(PROGRAMS) --bin proofline-jepsen
	$(CARGO_TARGET_DIR)/debug/proofline-jepsen run --seed 7 --for 15m --nodes 5
	$(CARGO_TARGET_DIR)/debug/proofline-jepsen run --seed 9 --for 150s --learner --faults network,process,relay

succession: setup-optimised #- end logs under kill -9 and after a lost majority, then with planted bugs (SEED=1)
	cargo build $(PROGRAMS) --bin proofline-jepsen --bin proofline-node-planted
	$(CARGO_TARGET_DIR)/debug/proofline-jepsen succession --seed $(or $(SEED),1)
	$(CARGO_TARGET_DIR)/debug/proofline-jepsen succession --seed $(or $(SEED),1) --planted

fuzz: #- fuzz what the verifier and the tool maps read, a minute for each of eight targets (FUZZ_SECONDS=60); the compiler's sanitizers are unlocked for it
	command -v cargo-fuzz > /dev/null || env -u CARGO_TARGET_DIR cargo install --locked cargo-fuzz
	cd verifier && for form in answer evidence files texts; do \
		mkdir -p $(CARGO_TARGET_DIR)/fuzz/$$form && \
		RUSTC_BOOTSTRAP=1 cargo fuzz run --target-dir $(CARGO_TARGET_DIR)/fuzz/build $$form $(CARGO_TARGET_DIR)/fuzz/$$form $(CURDIR)/verifier/vectors \
			-- -max_total_time=$(or $(FUZZ_SECONDS),60) -max_len=200000 || exit 1; done
	cd client/ingest/tools && for reader in shell powershell path amount; do \
		mkdir -p $(CARGO_TARGET_DIR)/fuzz/$$reader && \
		RUSTC_BOOTSTRAP=1 cargo fuzz run --target-dir $(CARGO_TARGET_DIR)/fuzz/build $$reader $(CARGO_TARGET_DIR)/fuzz/$$reader $(CURDIR)/client/rules/tools \
			-- -max_total_time=$(or $(FUZZ_SECONDS),60) -max_len=20000 -timeout=5 || exit 1; done

# The other libraries are those of the development build, so a change to the ledger compiles in minutes.
optimised = $(foreach setting,opt-level=3 debug-assertions=false overflow-checks=false,--config profile.dev.package.$(1).$(setting))
bench-apply: #- measure an event in the ledger, the key index and RocksDB (WITH='--load hooks --data DIR')
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh build optimised
	cargo build --workspace --bin proofline-apply-bench $(call optimised,proofline-ledger) $(call optimised,proofline-apply-bench)
	$(CARGO_TARGET_DIR)/debug/proofline-apply-bench $(WITH)

bench-core: #- micro-benchmarks without a cluster: signatures, trees, proofs, verification, traces of agents
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh build optimised
	cargo bench --package proofline-benches --bench core --bench traces

bench: ## measure beside etcd and PostgreSQL
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh bench optimised
	cargo build --release $(JEMALLOC) --workspace --bin proofline-bench --bin proofline-node
	$(CARGO_TARGET_DIR)/release/proofline-bench run

bench-go: #- measure the Go collector beside the Rust client's
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh build optimised
	cargo build --release $(JEMALLOC) $(PROGRAMS) --bin proofline-bench
	PROOFLINE_CACHE=$(CACHE) client/go/bench.sh $(CARGO_TARGET_DIR)/release

bench-compare: #- measure in turns with etcd, or with what WITH names (docs/internals/performance.md)
	@PROOFLINE_CACHE=$(CACHE) .ci/setup.sh bench optimised
	cargo build --release $(JEMALLOC) --workspace --bin proofline-bench --bin proofline-node --bin proofline-relay
	$(CARGO_TARGET_DIR)/release/proofline-bench compare $(or $(WITH),--etcd etcd)

acceptance: ## run the long suites, or one of them (SUITE=faults)
	$(if $(filter-out $(ACCEPTANCE),$(SUITE)),$(error no suite is called $(filter-out $(ACCEPTANCE),$(SUITE)). `make suites` lists them))
	$(MAKE) --no-print-directory $(or $(SUITE),$(ACCEPTANCE))

suites: ## list those suites
	@$(call list,[+])

targets: ## list the other targets: lints, fuzzing, benchmarks
	@$(call list,-)
