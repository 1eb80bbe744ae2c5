# SPDX-License-Identifier: Apache-2.0
# mk/sql.mk -- libkiln-sql, and the same code as a loadable extension for SQLite.

SQL_ALL_SRC   := $(wildcard sql/*.c)
SQL_SRC       := $(filter-out %/sql_extension.c,$(SQL_ALL_SRC))
SQL_OBJ       := $(call obj,$(SQL_SRC))
# The extension calls the SQLite that loads it through a table of functions, so it is compiled apart.
SQL_EXTENSION_OBJ := $(patsubst %.c,$(BUILD)/obj/extension/%.o, \
                     $(filter-out %/sql_classify.c %/sql_direct.c %/sql_guard.c %/sql_partitions.c %/sql_session.c %/sql_statement.c,$(SQL_ALL_SRC)))
SQL_LIBS      := -lsqlite3
LIBS_AS_NEEDED += $(SQL_LIBS)
SQL_STATIC    := $(BUILD)/lib/libkiln-sql.a
SQL_SHARED    := $(BUILD)/lib/libkiln-sql.so.$(VERSION)
SQL_SONAME    := libkiln-sql.so.$(SOVERSION)
SQL_EXTENSION := $(BUILD)/lib/kiln_sqlite.so
# For Python and Node: empty libraries that depend on libkiln-sql and on one engine.  Loading one
# connects the two without making the engine's dependencies global in the interpreter.
SQL_LOCAL     := $(BUILD)/lib/libkiln-sql-local.so.$(SOVERSION)
SQL_CLUSTER   := $(BUILD)/lib/libkiln-sql-cluster.so.$(SOVERSION)

.PHONY: sql
all build-tests: sql
sql: $(SQL_STATIC) $(BUILD)/lib/libkiln-sql.so $(SQL_EXTENSION) $(SQL_LOCAL)
	@:

$(BUILD)/obj/extension/%.o: %.c $(BUILD)/flags
	@mkdir -p $(@D)
	$(call say,CC,$<)
	$(Q)$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) -DKILN_SQL_EXTENSION -MMD -MP -c -o $@ $<

$(BUILD)/internal/libsql.a: $(SQL_OBJ)

$(SQL_STATIC): $(SQL_OBJ)
	@mkdir -p $(@D)
	@rm -f $@
	$(call say,AR,$@)
	$(Q)$(LD) -r -o $(@D)/kiln-sql.o $(SQL_OBJ)
	$(Q)objcopy --localize-hidden $(@D)/kiln-sql.o
	$(Q)$(AR) rcs $@ $(@D)/kiln-sql.o
	@rm -f $(@D)/kiln-sql.o

# It does not name libkiln, so that it uses whichever of libkiln and libkiln-cluster the program has.
$(SQL_SHARED): $(SQL_OBJ) packaging/kiln.map
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -shared -Wl,-soname,$(SQL_SONAME) -Wl,--version-script=packaging/kiln.map -o $@ \
	    $(SQL_OBJ) -Wl,-Bsymbolic-functions $(LDFLAGS_ALL) $(SQL_LIBS)

$(BUILD)/lib/libkiln-sql.so: $(SQL_SHARED)
	$(Q)ln -sf $(<F) $(@D)/$(SQL_SONAME)
	$(Q)ln -sf $(SQL_SONAME) $@

kilnd: $(SQL_CLUSTER)
$(SQL_LOCAL): $(BUILD)/lib/libkiln-sql.so $(BUILD)/lib/libkiln.so
$(SQL_CLUSTER): $(BUILD)/lib/libkiln-sql.so $(BUILD)/lib/libkiln-cluster.so
$(SQL_LOCAL) $(SQL_CLUSTER):
	$(call say,LD,$@)
	$(Q)$(CC) -shared -Wl,-soname,$(@F) -Wl,-rpath,'$$ORIGIN' -o $@ $(LDFLAGS_ALL) -Wl,--no-as-needed $^

$(SQL_EXTENSION): $(SQL_EXTENSION_OBJ) $(BUILD)/lib/libkiln.so
	$(call say,LD,$@)
	$(Q)$(CC) -shared $(if $(SANITIZE),,-Wl,-z,defs) -Wl,-z,nodelete -Wl,-soname,$(@F) -o $@ \
	    -Wl,-rpath,'$$ORIGIN' \
	    $(SQL_EXTENSION_OBJ) $(LDFLAGS_ALL) -L$(@D) -lkiln

.PHONY: install-sql uninstall-sql
install: install-sql
install-sql: all
	install -d '$(DESTDIR)$(LIBDIR)/pkgconfig'
	install -m 644 $(SQL_STATIC) '$(DESTDIR)$(LIBDIR)/'
	install -m 755 $(SQL_SHARED) $(SQL_EXTENSION) $(SQL_LOCAL) '$(DESTDIR)$(LIBDIR)/'
	[ ! -f '$(SQL_CLUSTER)' ] || install -m 755 $(SQL_CLUSTER) '$(DESTDIR)$(LIBDIR)/'
	ln -sf $(notdir $(SQL_SHARED)) '$(DESTDIR)$(LIBDIR)/$(SQL_SONAME)'
	ln -sf $(SQL_SONAME) '$(DESTDIR)$(LIBDIR)/libkiln-sql.so'
	sed -e 's|@LIBS@|$(SQL_LIBS)|' -e 's|-lkiln$$|&-sql|' -e 's|^Name: .*|&-sql|' \
	    -e 's|^Description: .*|Description: SQL for kiln; name kiln or kiln-cluster after it|' \
	    packaging/kiln.pc.in | $(CONFIGURE) >'$(DESTDIR)$(LIBDIR)/pkgconfig/kiln-sql.pc'
	chmod 644 '$(DESTDIR)$(LIBDIR)/pkgconfig/kiln-sql.pc'

uninstall: uninstall-sql
uninstall-sql:
	rm -f $(foreach file,libkiln-sql.a libkiln-sql.so $(SQL_SONAME) $(notdir $(SQL_SHARED)) \
	    $(notdir $(SQL_EXTENSION) $(SQL_LOCAL) $(SQL_CLUSTER)) pkgconfig/kiln-sql.pc,'$(DESTDIR)$(LIBDIR)/$(file)')
