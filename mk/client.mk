# SPDX-License-Identifier: Apache-2.0
# mk/client.mk -- libkiln-client.  It takes what it needs from the internal archives, except the
# engine, and exports only kiln_client_*.

CLIENT_LIBS   := $(LIBS) -lsqlite3 -ljansson -lssl -lcrypto
CLIENT_STATIC := $(BUILD)/lib/libkiln-client.a
CLIENT_SHARED := $(BUILD)/lib/libkiln-client.so.$(VERSION)
CLIENT_SONAME := libkiln-client.so.$(SOVERSION)

.PHONY: client
all build-tests: client
client: $(CLIENT_STATIC) $(BUILD)/lib/libkiln-client.so
	@:

$(BUILD)/internal/kiln-client.o: $(CLIENT_OBJ) $(call obj,load/load_client.c load/load_client_files.c) $(LOAD) $(filter-out %/libkiln.a,$(INTERNAL)) $(ENGINE).check.o
	$(call link_part,kiln_client_*)

$(CLIENT_STATIC): $(BUILD)/internal/kiln-client.o $(ENGINE).o

$(CLIENT_SHARED): $(BUILD)/internal/kiln-client.o $(ENGINE).link.so
	$(call say,LD,$@)
	$(Q)$(LINK_SHARED) -Wl,-soname,$(CLIENT_SONAME) -Wl,--version-script=packaging/kiln.map $< $(LIB_LINK) \
	    $(USE_ENGINE) -Wl,--as-needed $(CLIENT_LIBS)

# tests/cluster/test_cluster_client.c runs it.
APPLICATIONS += $(BUILD)/examples/orders
$(BUILD)/tests/cluster/test_cluster_client: | $(BUILD)/examples/orders $(BUILD)/bin/gigatest
$(BUILD)/examples/orders: examples/orders.c $(BUILD)/lib/libkiln-client.so
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -std=c23 $(OPT) -Wall -Wextra $(SAN) -Iinclude -MMD -MP -MF $@.d -o $@ $< \
	    -L$(BUILD)/lib -Wl,-rpath,'$$ORIGIN/../lib' -lkiln-client

.PHONY: install-client uninstall-client
install: install-client
install-client: all
	install -d '$(DESTDIR)$(LIBDIR)/pkgconfig'
	install -m 644 $(CLIENT_STATIC) '$(DESTDIR)$(LIBDIR)/'
	install -m 755 $(CLIENT_SHARED) '$(DESTDIR)$(LIBDIR)/'
	ln -sf $(notdir $(CLIENT_SHARED)) '$(DESTDIR)$(LIBDIR)/$(CLIENT_SONAME)'
	ln -sf $(CLIENT_SONAME) '$(DESTDIR)$(LIBDIR)/libkiln-client.so'
	sed -e 's|@LIBS@|$(CLIENT_LIBS)|' -e 's|-lkiln$$|&-client|' -e 's|^Name: .*|&-client|' \
	    -e 's|^Description: .*|Description: Client of a kiln database: a directory, replicated or partitioned|' \
	    packaging/kiln.pc.in | $(CONFIGURE) >'$(DESTDIR)$(LIBDIR)/pkgconfig/kiln-client.pc'
	chmod 644 '$(DESTDIR)$(LIBDIR)/pkgconfig/kiln-client.pc'

uninstall: uninstall-client
uninstall-client:
	rm -f $(foreach file,libkiln-client.a libkiln-client.so $(CLIENT_SONAME) \
	    $(notdir $(CLIENT_SHARED)) pkgconfig/kiln-client.pc,'$(DESTDIR)$(LIBDIR)/$(file)')

# This simulation also runs the real client (SIM_WRAPS in test.mk).
$(BUILD)/tests/sim/test_cluster_growth_seeds: TEST_LDFLAGS := $(SIM_WRAPS:%=-Wl,--wrap=%)
