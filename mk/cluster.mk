# SPDX-License-Identifier: Apache-2.0
# mk/cluster.mk -- libkiln-cluster: the node without its Redis server, and libraft.

CLUSTER_LIB_OBJ := $(PROTOCOL_OBJ) $(BUILD)/obj/protocol/net/net_tls.o $(filter-out $(BUILD)/obj/replication/server/% $(BUILD)/obj/replication/offline/%,$(REPL_OBJ))
CLUSTER_LIBS    := $(LIBS) -luv -lssl -lcrypto
CLUSTER_STATIC  := $(BUILD)/lib/libkiln-cluster.a
CLUSTER_SHARED  := $(BUILD)/lib/libkiln-cluster.so.$(VERSION)
CLUSTER_SONAME  := libkiln-cluster.so.$(SOVERSION)

# Like kilnd, it is built where libraft can be had.
kilnd: $(CLUSTER_STATIC) $(BUILD)/lib/libkiln-cluster.so

$(BUILD)/internal/kiln-cluster.o: $(CLUSTER_LIB_OBJ) $(RAFT) $(ENGINE).check.o
	$(call link_part,kiln_*)

$(CLUSTER_STATIC): $(BUILD)/internal/kiln-cluster.o $(ENGINE).o

# -lkiln-cluster alone must link, so the library also defines the functions of kiln.h.  It is an ELF
# filter: glibc binds them directly to libkiln.  Other loaders run the forwarding functions.
$(CLUSTER_SHARED): $(BUILD)/internal/kiln-cluster.o $(ENGINE).forward.o $(ENGINE).link.so
	$(call say,LD,$@)
	$(Q)$(LINK_SHARED) -Wl,-soname,$(CLUSTER_SONAME) -Wl,--version-script=packaging/kiln.map -Wl,-z,nodelete \
	    -Wl,--filter=$(LIB_SONAME) $(filter %.o,$^) $(USE_ENGINE) -Wl,--as-needed $(CLUSTER_LIBS)

# tests/cluster/test_cluster_example.sh runs it.
APPLICATIONS += $(BUILD)/examples/replicated
$(BUILD)/examples/replicated: examples/replicated.c $(BUILD)/lib/libkiln-cluster.so
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -std=c23 $(OPT) -Wall -Wextra $(SAN) -Iinclude -MMD -MP -MF $@.d -o $@ $< \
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

# The verified loads with kills, with their output: make load-partitions KILN_LOAD_ROWS=50000000
.PHONY: load-directory.here load-partitions.here
load-directory.here load-partitions.here: load-%.here:
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/bin/kiln kilnd $(LOADBENCH_DATA) parquet-if-possible
	@mkdir -p $(BUILD)/tmp && work=$$(mktemp -d '$(abspath $(BUILD))/tmp/load-XXXXXX') && \
	trap 'rm -rf "$$work"' EXIT && cd "$$work" && \
	KILN_SRC='$(CURDIR)' KILN_BUILD='$(abspath $(BUILD))' bash '$(CURDIR)/tests/cluster/long_load_$*.sh'

# What a continuous backup costs a replicated database, and how much a restore lacks.
.PHONY: bench-follow-cluster
bench-follow-cluster: $(BUILD)/bin/kiln kilnd
	@directory=$$(mktemp -d '$(abspath $(BUILD))/followbench.XXXXXX') || exit; \
	python3 -B tests/bench/cluster/followbench_cluster.py '$(BUILD)/bin' "$$directory"; \
	rc=$$?; rm -rf "$$directory"; exit $$rc
