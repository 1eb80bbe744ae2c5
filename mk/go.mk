# SPDX-License-Identifier: Apache-2.0
# mk/go.mk -- the tests, the package and the benchmark of the Go module in bindings/go.

GO_ENV     = KILN_SRC='$(CURDIR)' KILN_BUILD='$(abspath $(BUILD))' KILN_CC='$(CC)'
GO_PACKAGE = $(PACKAGES)/kiln-go-$(VERSION)-linux-$(shell uname -m).tar.gz

.PHONY: go-deps test-go
go-deps:
	@sh mk/deps.sh $(DEPS_GO)

test-go: deps go-deps
	@$(MAKE) --no-print-directory $(PAR) $(LIB_STATIC) $(BUILD)/lib/libkiln.so
	@$(RUN_ENV) mk/run_tests.sh $(wildcard tests/bindings/test_go_*.sh)

.PHONY: go-package
go-package: deps
	@$(MAKE) --no-print-directory $(PAR) $(LIB_STATIC)
	@sh packaging/make_go_package.sh $(LIB_STATIC) '$(LIBS)' '$(GO_PACKAGE)'
	@echo '$(GO_PACKAGE)'

.PHONY: bench-go
bench-go: $(BUILD)/lib/libkiln.so
	@$(GO_ENV) bash tests/bench/go/gobench.sh $(BENCH_ARGS)
