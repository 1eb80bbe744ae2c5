# SPDX-License-Identifier: Apache-2.0
# mk/parquet.mk -- the plug-in for Parquet and Arrow files.  Without Apache Arrow it is left out.

# A conda environment with libparquet.  Tests also take pyarrow, DuckDB and Polars from its bin/python.
ARROW_PREFIX ?= $(if $(wildcard $(BUILD)/arrow/lib/libparquet.so),$(BUILD)/arrow)
override ARROW_PREFIX := $(abspath $(ARROW_PREFIX))
export ARROW_PREFIX
