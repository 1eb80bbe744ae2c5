# SPDX-License-Identifier: Apache-2.0
# mk/bench_feed.mk -- loads with a change feed against none, and the delay to a waiting reader.

FEEDBENCH := $(BUILD)/tests/bench/feed/feedbench
build-tests: $(FEEDBENCH)
.PHONY: bench-feed
bench-feed: $(FEEDBENCH)
	@directory=$$(mktemp -d '$(abspath $(BUILD))/feedbench.XXXXXX') || exit; \
	'$(FEEDBENCH)' "$$directory" $(BENCH_ARGS); rc=$$?; rm -rf "$$directory"; exit $$rc
