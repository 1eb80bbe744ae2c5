# SPDX-License-Identifier: Apache-2.0
# mk/engine.mk -- libkiln, and the rules by which the other libraries use its engine.
# See "One engine in a process" in packaging/README.md.

ENGINE      := $(BUILD)/internal/kiln
LINK_SHARED  = $(CC) -shared -Wl,--gc-sections $(if $(SANITIZE),,-Wl,-z,defs) $(LDFLAGS_ALL) -o $@
USE_ENGINE  := -Wl,-rpath,'$$ORIGIN' $(ENGINE).link.so

# The words in the sources of the other libraries, and in the macros and inline functions of ftk.
# They are read from the text, so libkiln builds without those libraries' dependencies.
ENGINE_USERS := $(wildcard ftk/*.h $(foreach folder,batch client load protocol replication, \
                $(folder)/*.[ch] $(folder)/*/*.[ch]))
$(ENGINE).words: $(ENGINE_USERS)
	@mkdir -p $(@D)
	$(Q)awk -F'[^a-z0-9_]+' '{ for (i = 1; i <= NF; i++) if ($$i ~ /_/ && !seen[$$i]++) print $$i }' $^ >$@

$(ENGINE).o: $(LIB_OBJ) $(ENGINE).words mk/export_engine.sh packaging/kiln.map $(BUILD)/sources
	$(call say,LD,$@)
	$(Q)$(LD) -r -o $@ $(LIB_OBJ)
	$(Q)sh mk/export_engine.sh $(ENGINE) $(ENGINE).words

# -O2 turns the forwarding functions into plain jumps, which preserve the arguments.
$(ENGINE).check.o $(ENGINE).forward.o: $(ENGINE).o
	$(Q)$(CC) $(CFLAGS) -O2 -fPIC -fno-plt -fno-stack-protector -c -o $@ $(@:.o=.c)

# $(call link_part,PATTERN): join the prerequisites into one object that defines only the symbols
# that match PATTERN, and that calls the engine by its private names.
define link_part
$(Q)$(LD) -r -o $@ $(filter %.o,$^) --start-group $(filter %.a,$^) --end-group
$(Q)objcopy --wildcard --keep-global-symbol='$(1)' --redefine-syms=$(ENGINE).aliases $@
endef

# Archives that contain the engine have it as a member of its own.  The linker takes the first.
$(LIB_STATIC): $(ENGINE).o
$(BUILD)/lib/%.a:
	@mkdir -p $(@D)
	@rm -f $@
	$(call say,AR,$@)
	$(Q)$(AR) rcs $@ $^

$(LIB_SHARED): $(ENGINE).o
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(LINK_SHARED) -Wl,-soname,$(LIB_SONAME) -Wl,--version-script=$(ENGINE).map $< $(LIB_LINK) $(LIBS)

# The other libraries are linked against this copy of libkiln, whose symbols have no version.  If a
# program contains the engine, gold and lld export it only for references without a version.
$(ENGINE).link.so: $(ENGINE).o $(BUILD)/lib/libkiln.so
	$(Q)$(LINK_SHARED) -s -Wl,-soname,$(LIB_SONAME) -Wl,--version-script=$(ENGINE).link.map $< $(LIBS)

$(BUILD)/lib/%.so: $(BUILD)/lib/%.so.$(VERSION)
	$(Q)ln -sf $(<F) $@.$(SOVERSION)
	$(Q)ln -sf $(@F).$(SOVERSION) $@
