# The benchmarks. The Makefile includes this file.

# The other libraries are those of the development build, so a change to the ledger compiles in minutes.
optimised = $(foreach setting,opt-level=3 debug-assertions=false overflow-checks=false,--config profile.dev.package.$(1).$(setting))

bench-apply: #- measure an event in the ledger, the key index and RocksDB (WITH='--load hooks --data DIR')
	@.ci/setup.sh build optimised
	cargo build --workspace --bin proofline-apply-bench $(call optimised,proofline-ledger) $(call optimised,proofline-apply-bench)
	$(CARGO_TARGET_DIR)/debug/proofline-apply-bench $(WITH)

bench-core: #- micro-benchmarks without a cluster: signatures, trees, proofs, verification, traces of agents
	@.ci/setup.sh build optimised
	cargo bench --package proofline-benches --bench core --bench traces

bench-go: #- measure the Go collector beside the Rust client's
	@.ci/setup.sh build optimised
	cargo build --release $(JEMALLOC) $(PROGRAMS) --bin proofline-bench
	client/go/bench.sh $(CARGO_TARGET_DIR)/release

bench-compare: #- measure in turns with etcd, or with what WITH names (docs/internals/performance.md)
	@.ci/setup.sh bench optimised
	cargo build --release $(JEMALLOC) --workspace --bin proofline-bench --bin proofline-node --bin proofline-relay
	$(CARGO_TARGET_DIR)/release/proofline-bench compare $(or $(WITH),--etcd etcd)

bench-sweep: #- time the commands, the rules and the relay at several sizes (WITH='commands --calls 10000,1000000')
	@.ci/setup.sh build optimised
	cargo build --release $(JEMALLOC) $(PROGRAMS) --bin proofline-bench
	$(CARGO_TARGET_DIR)/release/proofline-bench sweep $(WITH)

bench-console: setup-optimised build #- time the first view of the console's screens on a million entries
	@.ci/setup.sh browser
	.ci/browser.sh $(CARGO_TARGET_DIR)/debug size.js

bench-index: #- time the console's index on ten million synthetic entries
	@.ci/setup.sh build optimised
	cargo bench --package proofline-index --bench index

bench-logs: build #- measure a node, a backup and a restore over ten shared logs (EVENTS=100000 in each)
	cluster/e2e/year/run.sh $(CARGO_TARGET_DIR)/debug logs.py
