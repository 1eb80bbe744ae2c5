# SPDX-License-Identifier: Apache-2.0
# mk/icu.mk -- libkiln-icu.so, the plug-in for language collations.  Without ICU it is left out.

ICU_LIBS   := $(shell pkg-config --libs icu-i18n icu-uc 2>/dev/null)
ICU_PLUGIN := $(BUILD)/lib/libkiln-icu.so

.PHONY: icu install-icu uninstall-icu
all build-tests: icu
icu: $(if $(ICU_LIBS),$(ICU_PLUGIN))
	@:

$(ICU_PLUGIN): $(call obj,$(wildcard engine/icu/*.c))
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -shared -Wl,-soname,$(@F) -Wl,-z,nodelete -o $@ $^ $(LDFLAGS_ALL) -Wl,--as-needed $(ICU_LIBS)

$(filter $(BUILD)/tests/unit/engine/text/%,$(TESTS)): | icu

install: install-icu
install-icu: icu
	$(if $(ICU_LIBS),install -D -m 755 $(ICU_PLUGIN) '$(DESTDIR)$(LIBDIR)/$(notdir $(ICU_PLUGIN))')

uninstall: uninstall-icu
uninstall-icu:
	rm -f '$(DESTDIR)$(LIBDIR)/$(notdir $(ICU_PLUGIN))'
