# SPDX-License-Identifier: Apache-2.0
# mk/bench_expiry.mk -- a writer's rate while records expire: tests/bench/expiry/expirybench.c.

EXPIRYBENCH := $(BUILD)/tests/bench/expiry/expirybench

.PHONY: bench-expiry
bench-expiry: $(EXPIRYBENCH)
	@directory=$$(mktemp -d '$(abspath $(BUILD))/expirybench.XXXXXX') || exit; \
	'$(EXPIRYBENCH)' "$$directory" $(BENCH_ARGS); rc=$$?; rm -rf "$$directory"; exit $$rc
