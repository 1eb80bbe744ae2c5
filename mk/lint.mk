# SPDX-License-Identifier: Apache-2.0
# mk/lint.mk -- formatting, static analysis and the compilation database.

# For editors and language servers (.clangd says where it is).
C_SRC := $(LIB_SRC) $(LOAD_SRC) $(UTILS_SRC) $(STUBS_SRC) $(GIGA_SRC) $(KILND_SRC) $(REPL_SRC) $(SUPPORT_SRC) $(TEST_SRC) $(FUZZ_SRC) $(MICRO_SRC)
.PHONY: compile_commands
compile_commands:
	@mkdir -p '$(BUILD)'
	@{ echo '['; sep=; for source in $(C_SRC); do \
	    printf '%s{"directory": "%s", "file": "%s", "command": "%s"}' "$$sep" '$(CURDIR)' "$$source" \
	        '$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) -c '"$$source"; \
	    sep=",$$(printf '\nx')"; sep="$${sep%x}"; done; echo; echo ']'; } >'$(BUILD)/compile_commands.json'
	@echo '$(BUILD)/compile_commands.json'

# All three targets take their files from mk/lint_files.sh.  CI runs lint-new, and lint adds cppcheck.
# The path analyser takes nearly all the time, so only lint gives it the full depth of 225,000 nodes.
.PHONY: lint lint-new format
lint lint-new:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh $(DEPS_LINT) $(if $(filter lint,$@),cppcheck)
	@$(MAKE) --no-print-directory -s '$(RAFT)'
	@TIDY_NODES=$(if $(filter lint-new,$@),10000) bash mk/$(subst -,_,$@).sh '$(BUILD)' $(CPPFLAGS_ALL) -isystem '$(RAFT_DIR)/include'
format:
	@sh mk/deps.sh clang-format
	@files=$$(bash mk/lint_files.sh '$(BUILD)' '\.(c|h|cc|hpp)$$') && \
	    printf '%s' "$$files" | xargs -r -d '\n' clang-format -i --style=file
