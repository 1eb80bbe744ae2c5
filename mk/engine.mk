# SPDX-License-Identifier: Apache-2.0
# mk/engine.mk -- libkiln, and the rules by which the other libraries use its engine.
# See "One engine in a process" in packaging/README.md.

ENGINE      := $(BUILD)/internal/kiln
LINK_SHARED  = $(CC) -shared $(if $(SANITIZE),,-Wl,-z,defs) $(LDFLAGS_ALL) -o $@
USE_ENGINE  := -Wl,-rpath,'$$ORIGIN' $(LIB_SHARED)

# The words in the sources of the other libraries, and in the macros and inline functions of ftk.
# They are read from the text, so libkiln builds without those libraries' dependencies.
ENGINE_USERS := $(wildcard ftk/*.h $(foreach folder,batch client net protocol replication, \
                $(folder)/*.[ch] $(folder)/*/*.[ch]))
$(ENGINE).words: $(ENGINE_USERS)
	@mkdir -p $(@D)
	$(Q)awk -F'[^a-z0-9_]+' '{ for (i = 1; i <= NF; i++) if ($$i ~ /_/ && !seen[$$i]++) print $$i }' $^ >$@

$(ENGINE).o: $(LIB_OBJ) $(ENGINE).words mk/export_engine.sh packaging/kiln.map $(BUILD)/sources
	$(call say,LD,$@)
	$(Q)$(LD) -r -o $@ $(LIB_OBJ)
	$(Q)sh mk/export_engine.sh $(ENGINE) $(ENGINE).words

# $(call link_part,PATTERN): join the prerequisites into one object that defines only the symbols
# that match PATTERN, and that calls the engine by its private names.
define link_part
$(Q)$(LD) -r -o $@ $(filter-out $(ENGINE).o,$(filter %.o,$^)) --start-group $(filter %.a,$^) --end-group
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

$(BUILD)/lib/%.so: $(BUILD)/lib/%.so.$(VERSION)
	$(Q)ln -sf $(<F) $@.$(SOVERSION)
	$(Q)ln -sf $(@F).$(SOVERSION) $@
