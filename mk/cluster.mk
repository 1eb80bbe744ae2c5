# SPDX-License-Identifier: Apache-2.0
# mk/cluster.mk -- libkiln-cluster: all of libkiln, the node without its Redis server, and libraft.

CLUSTER_LIB_OBJ := $(LIB_OBJ) $(PROTOCOL_OBJ) $(BUILD)/obj/net/net_tls.o $(filter-out $(BUILD)/obj/replication/server/% $(BUILD)/obj/replication/offline/%,$(REPL_OBJ))
CLUSTER_LIBS    := $(LIBS) -luv -lssl -lcrypto
CLUSTER_STATIC  := $(BUILD)/lib/libkiln-cluster.a
CLUSTER_SHARED  := $(BUILD)/lib/libkiln-cluster.so.$(VERSION)
CLUSTER_SONAME  := libkiln-cluster.so.$(SOVERSION)

# Like kilnd, it is built where libraft can be had.
kilnd: $(CLUSTER_STATIC) $(BUILD)/lib/libkiln-cluster.so

$(CLUSTER_STATIC): $(CLUSTER_LIB_OBJ) $(RAFT) $(BUILD)/sources
	@mkdir -p $(@D)
	@rm -f $@
	$(call say,AR,$@)
	$(Q)$(LD) -r -o $(@D)/kiln-cluster.o $(CLUSTER_LIB_OBJ) $(RAFT)
	$(Q)objcopy --wildcard --keep-global-symbol='kiln_*' $(@D)/kiln-cluster.o
	$(Q)$(AR) rcs $@ $(@D)/kiln-cluster.o
	@rm -f $(@D)/kiln-cluster.o

$(CLUSTER_SHARED): $(CLUSTER_LIB_OBJ) $(RAFT) packaging/kiln.map $(BUILD)/sources
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -shared -Wl,-soname,$(CLUSTER_SONAME) -Wl,--version-script=packaging/kiln.map \
	    $(if $(SANITIZE),,-Wl,-z,defs) -o $@ $(CLUSTER_LIB_OBJ) $(RAFT) $(LIB_LINK) $(LDFLAGS_ALL) $(CLUSTER_LIBS)

$(BUILD)/lib/libkiln-cluster.so: $(CLUSTER_SHARED)
	$(Q)ln -sf $(<F) $(@D)/$(CLUSTER_SONAME)
	$(Q)ln -sf $(CLUSTER_SONAME) $@

# tests/cluster/test_cluster_example.sh runs it.
APPLICATIONS += $(BUILD)/examples/replicated
$(BUILD)/examples/replicated: examples/replicated.c $(BUILD)/lib/libkiln-cluster.so
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -std=c11 $(OPT) -Wall -Wextra $(SAN) -Iinclude -MMD -MP -MF $@.d -o $@ $< \
	    -L$(BUILD)/lib -Wl,-rpath,'$$ORIGIN/../lib' -lkiln-cluster -pthread

.PHONY: install-cluster uninstall-cluster
install: install-cluster
install-cluster: all
	set -e; if [ -f '$(CLUSTER_SHARED)' ]; then \
	    install -d '$(DESTDIR)$(LIBDIR)/pkgconfig'; \
	    install -m 644 $(CLUSTER_STATIC) '$(DESTDIR)$(LIBDIR)/'; \
	    install -m 755 $(CLUSTER_SHARED) '$(DESTDIR)$(LIBDIR)/'; \
	    ln -sf $(notdir $(CLUSTER_SHARED)) '$(DESTDIR)$(LIBDIR)/$(CLUSTER_SONAME)'; \
	    ln -sf $(CLUSTER_SONAME) '$(DESTDIR)$(LIBDIR)/libkiln-cluster.so'; \
	    sed -e 's|@LIBS@|$(CLUSTER_LIBS)|' -e 's|-lkiln$$|&-cluster|' -e 's|^Name: .*|&-cluster|' \
	        -e 's|^Description: .*|&, with replication|' packaging/kiln.pc.in | \
	        $(CONFIGURE) >'$(DESTDIR)$(LIBDIR)/pkgconfig/kiln-cluster.pc'; \
	    chmod 644 '$(DESTDIR)$(LIBDIR)/pkgconfig/kiln-cluster.pc'; fi

uninstall: uninstall-cluster
uninstall-cluster:
	rm -f $(foreach file,libkiln-cluster.a libkiln-cluster.so $(CLUSTER_SONAME) \
	    $(notdir $(CLUSTER_SHARED)) pkgconfig/kiln-cluster.pc,'$(DESTDIR)$(LIBDIR)/$(file)')
