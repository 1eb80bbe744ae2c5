# SPDX-License-Identifier: Apache-2.0
# mk/bench_ycsb.mk -- a short run of YCSB against the peers: tests/bench/peers/README.md.

.PHONY: bench-ycsb
bench-ycsb:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh $(DEPS_PEERS)
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/lib/libkiln.a
	@$(MAKE) --no-print-directory $(PAR) -C tests/bench/peers BUILD='$(abspath $(BUILD))'
	$(BUILD)/bin/peerbench ycsb $(or $(BENCH_ARGS),--parts nosync --cells A:100:1)
