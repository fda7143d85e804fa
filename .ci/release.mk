# The packages of a release. The Makefile includes this file.

# Releases have a toolchain of their own, so that they run on older systems than the one that builds them.
PORTABLE = .ci/toolchain.sh $(MAKE) PACKAGE_ROCKSDB=portable
PACKAGES = $(CARGO_TARGET_DIR)/package
DIST = $(CARGO_TARGET_DIR)/dist
SYMBOLS = cluster/deploy/package/symbols.sh

laptops: #- pack proofline-guard and proofline-verify for Linux, macOS and Windows
	@.ci/setup.sh laptops
	cargo build --release --locked --package proofline-connect --package proofline-verifier --bins
	client/connect/cross/build.sh $(CARGO_TARGET_DIR)/cross --release
	cluster/deploy/package/laptops.sh $(CARGO_TARGET_DIR)/release $(CARGO_TARGET_DIR)/cross $(VERSION) $(CARGO_TARGET_DIR)/package

dist-linux: #- build and try the packages of a release for this processor; needs root and micromamba
	rm -rf $(DIST) $(PACKAGES)
	$(PORTABLE) package
	$(SYMBOLS) $(addprefix $(CARGO_TARGET_DIR)/release/,$(filter proofline%,$(PROGRAMS)))
	cluster/deploy/package/check.sh $(PACKAGES)

dist: dist-linux #- add the programs for laptops and the libraries, and collect all files with their checksums; needs x86-64 and npm too
	$(PORTABLE) laptops
	$(SYMBOLS) $(CARGO_TARGET_DIR)/release/proofline-guard $(CARGO_TARGET_DIR)/release/proofline-verify
	cluster/deploy/package/libraries.sh $(PACKAGES)
	cluster/deploy/package/check-libraries.sh $(PACKAGES) $(VERSION)
	install -D -m 644 -t $(DIST) $(PACKAGES)/* $(CARGO_TARGET_DIR)/release/proofline-verify.html
	$(MAKE) checksums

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

package-test: build wasm #- install the development build as a package into an empty root, run three nodes there, then upgrade and purge it
	@.ci/setup.sh package
	rm -rf $(CARGO_TARGET_DIR)/package-test
	DPKG_DEB_COMPRESSOR_TYPE=none cluster/deploy/package/build.sh $(CARGO_TARGET_DIR)/debug $(VERSION) $(CARGO_TARGET_DIR)/package-test
	cluster/deploy/package/check.sh $(CARGO_TARGET_DIR)/package-test

# For the containers of .github/workflows, whose checkout belongs to another user. A cache's version includes its compressor, so
# zstd must be there before the cache is restored, and not only when it is saved.
setup-runner:
	apt-get update -qq && apt-get install -y -qq --no-install-recommends zstd
	git config --global --add safe.directory $(CURDIR)
	git config --global --add safe.directory $(CURDIR)/.git
	rustup component add clippy rustfmt
