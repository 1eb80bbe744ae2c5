# SPDX-License-Identifier: Apache-2.0
# mk/rust.mk -- the tests, the package and the benchmark of the crate in bindings/rust.

# What `make build/lib/libkiln.a` needs.  The crate's package contains it, and its build.rs links it.
CRATE_SOURCES := Makefile mk include ftk cache rfl engine packaging

.PHONY: rust-deps test-rust crate bench-rust
rust-deps:
	@sh mk/deps.sh $(DEPS_RUST)

test-rust: deps rust-deps
	@$(MAKE) --no-print-directory $(PAR) $(LIB_STATIC)
	@$(RUN_ENV) mk/run_tests.sh $(wildcard tests/bindings/test_rust_*.sh)

crate: rust-deps
	@bash packaging/make_crate.sh '$(PACKAGES)' $(CRATE_SOURCES)

bench-rust: $(LIB_STATIC)
	@KILN_SRC='$(CURDIR)' KILN_BUILD='$(abspath $(BUILD))' bash tests/bench/rust/rustbench.sh $(BENCH_ARGS)
