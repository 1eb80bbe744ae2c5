# SPDX-License-Identifier: Apache-2.0
# mk/follow.mk -- the application that the tests of continuous backup use, and the benchmark.

FOLLOW_WRITER := $(BUILD)/tests/unit/follow/follow_writer
build-tests $(addsuffix .run,$(wildcard tests/unit/follow/test_*.sh)): $(FOLLOW_WRITER)

.PHONY: bench-follow
bench-follow: seaweed
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/bin/kiln $(FOLLOW_WRITER)
	@mkdir -p '$(BUILD)/tmp'
	@$(PYBENCH) tests/bench/follow/followbench.py $(BENCH_ARGS)

# What `make figures` builds for that benchmark.
.PHONY: $(BUILD)/tests/bench/follow/programs
$(BUILD)/tests/bench/follow/programs: seaweed $(FOLLOW_WRITER)
