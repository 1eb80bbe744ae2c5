# SPDX-License-Identifier: Apache-2.0
# mk/sql.mk -- libkiln-sql, and the same code as a loadable extension for SQLite.

SQL_ALL_SRC   := $(wildcard sql/*/*.c)
SQL_SRC       := $(filter-out %/sql_extension.c,$(SQL_ALL_SRC))
SQL_OBJ       := $(call obj,$(SQL_SRC))
# The extension calls the SQLite that loads it through a table of functions, so it is compiled apart.
SQL_EXTENSION_OBJ := $(patsubst %.c,$(BUILD)/obj/extension/%.o, \
                     $(filter-out %/sql_audit.c %/sql_classify.c %/sql_direct.c %/sql_enforcer.c sql/attach/% sql/django/% %/sql_guard.c %/sql_load.c %/sql_partitions.c %/sql_places.c %/sql_reuse.c %/sql_savepoints.c %/sql_session.c %/sql_state.c %/sql_switches.c %/sql_statement.c %/sql_step.c %/sql_temp.c %/sql_traits.c %/sql_words.c,$(SQL_ALL_SRC)))
SQL_LIBS      := -lsqlite3 -lm
LIBS_AS_NEEDED += $(SQL_LIBS)
SQL_STATIC    := $(BUILD)/lib/libkiln-sql.a
SQL_SHARED    := $(BUILD)/lib/libkiln-sql.so.$(VERSION)
SQL_SONAME    := libkiln-sql.so.$(SOVERSION)
SQL_EXTENSION := $(BUILD)/lib/kiln_sqlite.so

.PHONY: sql
all build-tests: sql
sql: $(SQL_STATIC) $(BUILD)/lib/libkiln-sql.so $(SQL_EXTENSION)
	@:

$(BUILD)/obj/extension/%.o: %.c $(BUILD)/flags
	@mkdir -p $(@D)
	$(call say,CC,$<)
	$(Q)$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) -DKILN_SQL_EXTENSION -MMD -MP -c -o $@ $<

$(BUILD)/internal/libsql.a: $(SQL_OBJ)

# SQL calls only the engine's public functions, so it needs no private names.
$(BUILD)/internal/kiln-sql.o: $(SQL_OBJ)
	@mkdir -p $(@D)
	$(Q)$(LD) -r -o $@ $^
	$(Q)objcopy --localize-hidden $@

$(SQL_STATIC): $(BUILD)/internal/kiln-sql.o

$(SQL_SHARED): $(BUILD)/internal/kiln-sql.o $(ENGINE).link.so
	$(call say,LD,$@)
	$(Q)$(LINK_SHARED) -Wl,-soname,$(SQL_SONAME) -Wl,--version-script=packaging/kiln.map $< $(LIB_LINK) \
	    $(USE_ENGINE) $(SQL_LIBS)

$(SQL_EXTENSION): $(SQL_EXTENSION_OBJ) $(ENGINE).link.so
	$(call say,LD,$@)
	$(Q)$(LINK_SHARED) -Wl,-z,nodelete -Wl,-soname,$(@F) $(SQL_EXTENSION_OBJ) $(USE_ENGINE) -lm

# SQL through the real client, in the simulator: see SIM_WRAPS in test.mk.
$(BUILD)/tests/sim/test_cluster_column_seeds: TEST_LDFLAGS = \
    $(SIM_WRAPS:%=-Wl,--wrap=%) -Wl,--wrap=sql_clock_enter,--wrap=sql_clock_leave

# They count what the queries of a statement read.
$(BUILD)/tests/unit/sql/test_sql_attach $(BUILD)/tests/unit/sql/test_sql_differential: \
    TEST_LDFLAGS := -Wl,--wrap=kiln_query_next

# Short writes against native SQLite tables: tests/bench/sql/README.md.
WRITEBENCH := $(BUILD)/tests/bench/sql/writebench
build-tests: $(WRITEBENCH)
.PHONY: bench-sql-writes
bench-sql-writes: $(WRITEBENCH)
	@directory=$$(mktemp -d '$(abspath $(BUILD))/writebench.XXXXXX') || exit; \
	'$(WRITEBENCH)' "$$directory" $(BENCH_ARGS); rc=$$?; rm -rf "$$directory"; exit $$rc

.PHONY: install-sql uninstall-sql
install: install-sql
install-sql: all
	install -d '$(DESTDIR)$(LIBDIR)/pkgconfig'
	install -m 644 $(SQL_STATIC) '$(DESTDIR)$(LIBDIR)/'
	install -m 755 $(SQL_SHARED) $(SQL_EXTENSION) '$(DESTDIR)$(LIBDIR)/'
	ln -sf $(notdir $(SQL_SHARED)) '$(DESTDIR)$(LIBDIR)/$(SQL_SONAME)'
	ln -sf $(SQL_SONAME) '$(DESTDIR)$(LIBDIR)/libkiln-sql.so'
	sed -e 's|@LIBS@|$(SQL_LIBS)|' -e 's|-lkiln$$|&-sql|' -e 's|^Name: .*|&-sql|' \
	    -e 's|^Description: .*|Description: SQL for kiln; name kiln or kiln-cluster after it|' \
	    packaging/kiln.pc.in | $(CONFIGURE) >'$(DESTDIR)$(LIBDIR)/pkgconfig/kiln-sql.pc'
	chmod 644 '$(DESTDIR)$(LIBDIR)/pkgconfig/kiln-sql.pc'

uninstall: uninstall-sql
uninstall-sql:
	rm -f $(foreach file,libkiln-sql.a libkiln-sql.so $(SQL_SONAME) $(notdir $(SQL_SHARED)) \
	    $(notdir $(SQL_EXTENSION)) pkgconfig/kiln-sql.pc,'$(DESTDIR)$(LIBDIR)/$(file)')
