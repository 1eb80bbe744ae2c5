# SPDX-License-Identifier: Apache-2.0
# mk/bench_load.mk -- kiln record load against DuckDB and an earlier build: tests/bench/load/README.md.

LOADBENCH_DATA := $(BUILD)/tests/bench/load/loadbench_data
$(LOADBENCH_DATA): $(call obj,tests/bench/load/loadbench_rows.c)
build-tests tests/bench/load/test_loadbench.sh.run: $(LOADBENCH_DATA)

.PHONY: bench-load bench-cores bench-load-programs
bench-load-programs:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh python3 zstd
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/bin/kiln $(LOADBENCH_DATA) $(if $(ARROW_PREFIX),parquet)
	@mkdir -p '$(BUILD)/tmp'
bench-load: bench-load-programs
	@$(PYBENCH) tests/bench/load/loadbench.py $(BENCH_ARGS)
bench-cores: bench-load-programs
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/bin/gigatest
	@$(PYBENCH) tests/bench/load/coresbench.py $(BENCH_ARGS)

# pandas in and out, against DuckDB: tests/bench/arrow/README.md.
.PHONY: bench-arrow
bench-arrow: BENCH_PYTHON = '$(ARROW_PREFIX)/bin/python'
bench-arrow:
	@test -n '$(ARROW_PREFIX)' || { echo 'set ARROW_PREFIX: see tests/bench/arrow/README.md'; exit 2; }
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/lib/libkiln.so sql client python
	@mkdir -p '$(BUILD)/tmp'
	@$(PYBENCH) tests/bench/arrow/arrowbench.py $(BENCH_ARGS)
