# Single runs of the fault harness and the fuzzers. The Makefile includes this file.

jepsen: setup-optimised #- break a cluster of real processes for five minutes, needs root (SEED=1)
	cargo build $(PROGRAMS) --bin proofline-jepsen
	$(CARGO_TARGET_DIR)/debug/proofline-jepsen run --for 5m --seed $(or $(SEED),1)

succession: setup-optimised #- end logs under kill -9 and after a lost majority, then with planted bugs (SEED=1)
	cargo build $(PROGRAMS) --bin proofline-jepsen --bin proofline-node-planted
	$(CARGO_TARGET_DIR)/debug/proofline-jepsen succession --seed $(or $(SEED),1)
	$(CARGO_TARGET_DIR)/debug/proofline-jepsen succession --seed $(or $(SEED),1) --planted

kills: setup-optimised build #- kill the relay, its agents and nodes for ten minutes (KILLS_S=600)
	PROOFLINE_KILLS_S=$(or $(KILLS_S),600) cargo test --workspace --test server kills_lose_nothing -- --nocapture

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
