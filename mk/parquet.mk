# SPDX-License-Identifier: Apache-2.0
# mk/parquet.mk -- the plug-in for Parquet and Arrow files.  Without Apache Arrow it is left out.

# A conda environment with libparquet.  Tests also take pyarrow, DuckDB and Polars from its bin/python.
ARROW_PREFIX ?= $(if $(wildcard $(BUILD)/arrow/lib/libparquet.so),$(BUILD)/arrow)
override ARROW_PREFIX := $(abspath $(ARROW_PREFIX))
ARROW_PACKAGES ?= libparquet python pyarrow python-duckdb polars pandas

ifneq ($(ARROW_PREFIX),)
export ARROW_PREFIX
ARROW_FLAGS := -isystem '$(ARROW_PREFIX)/include'
# As an RPATH, it also applies to the libraries that these need, such as a newer libstdc++.
ARROW_LIBS  := -L'$(ARROW_PREFIX)/lib' -lparquet -larrow -Wl,--disable-new-dtags,-rpath,'$(ARROW_PREFIX)/lib'
else
ARROW_FLAGS := $(patsubst -I%,-isystem %,$(shell pkg-config --cflags-only-I 'parquet >= 21' 2>/dev/null))
ARROW_LIBS  := $(shell pkg-config --libs 'parquet >= 21' 2>/dev/null)
endif
HAS_ARROW := $(if $(ARROW_PREFIX),$(wildcard $(ARROW_PREFIX)/lib/libparquet.so),$(ARROW_LIBS))

PARQUET_PLUGIN   := $(BUILD)/bin/kiln-parquet
PARQUET_HOST     := $(BUILD)/lib/libkiln-parquet-host.so
PARQUET_HOST_OBJ := $(call obj,$(wildcard load/parquet/*.c))
PARQUET_OBJ      := $(call obj,load/parquet/parquet_plugin.cc)

# `make parquet` and `make test` first install Arrow if it is missing.  The other targets never do.
.PHONY: arrow parquet parquet-if-possible install-parquet uninstall-parquet
all build-tests: parquet-if-possible
parquet-if-possible: $(if $(HAS_ARROW),$(PARQUET_PLUGIN) $(PARQUET_HOST))
	@:
arrow:
	@$(if $(and $(ARROW_PREFIX),$(HAS_ARROW)),:,sh mk/conda_install.sh '$(or $(ARROW_PREFIX),$(BUILD)/arrow)' $(ARROW_PACKAGES))
parquet: parquet-if-possible
ifeq ($(HAS_ARROW),)
	@$(MAKE) --no-print-directory arrow
	@$(MAKE) --no-print-directory parquet-if-possible ARROW_PREFIX='$(or $(ARROW_PREFIX),$(BUILD)/arrow)'
endif

$(BUILD)/arrow_flags: FORCE
	@mkdir -p $(@D)
	@echo $(ARROW_FLAGS) $(ARROW_LIBS) | cmp -s - $@ || echo $(ARROW_FLAGS) $(ARROW_LIBS) >$@

# Arrow does the work.
$(PARQUET_OBJ): $(BUILD)/arrow_flags
$(PARQUET_OBJ): private CXXFLAGS_ALL += -O1 -g0 $(ARROW_FLAGS)
$(PARQUET_PLUGIN): $(PARQUET_OBJ) $(PARQUET_HOST_OBJ) $(BUILD)/internal/libkiln.a
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CXX) -o $@ $^ $(LDFLAGS_ALL) $(ARROW_LIBS)

# The host alone, for parquet_pyarrow.py.  It needs no part of Arrow.
$(PARQUET_HOST): $(PARQUET_HOST_OBJ) $(BUILD)/internal/libkiln.a
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -shared -o $@ $^ $(LDFLAGS_ALL) -Wl,--exclude-libs,ALL

# A wheel contains it, and an npm package does not.
.PHONY: bundle-parquet
bundle: | $(if $(BUNDLE_PYTHON),bundle-parquet)
bundle-parquet: $(PARQUET_HOST)
	$(Q)install -D -s -m 755 -t '$(BUNDLE_DIR)' $<

install: install-parquet
install-parquet: parquet-if-possible
	$(if $(HAS_ARROW),install -D -m 755 -t '$(DESTDIR)$(BINDIR)' $(PARQUET_PLUGIN))

uninstall: uninstall-parquet
uninstall-parquet:
	rm -f '$(DESTDIR)$(BINDIR)/$(notdir $(PARQUET_PLUGIN))'
