# SPDX-License-Identifier: Apache-2.0
# mk/lint.mk -- formatting, static analysis and the compilation database.

ALL_C := $(wildcard $(addsuffix /*.[ch],ftk cache rfl net engine/* engine/*/* replication replication/* \
         utils utils/* gigatest include examples tests/unit/* tests/unit/*/* \
         tests/crash tests/crash/native tests/sim tests/fuzz tests/schedules tests/support \
         tests/sim/cluster tests/cluster tests/cluster/support tests/bench/micro tests/bench/peers \
         tests/bench/cluster))

# For editors and language servers (.clangd says where it is).
C_SRC := $(LIB_SRC) $(UTILS_SRC) $(GIGA_SRC) $(KILND_SRC) $(REPL_SRC) $(SUPPORT_SRC) $(TEST_SRC) $(FUZZ_SRC) $(MICRO_SRC)
.PHONY: compile_commands
compile_commands:
	@mkdir -p '$(BUILD)'
	@{ echo '['; sep=; for source in $(C_SRC); do \
	    printf '%s{"directory": "%s", "file": "%s", "command": "%s"}' "$$sep" '$(CURDIR)' "$$source" \
	        '$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) -c '"$$source"; \
	    sep=",$$(printf '\nx')"; sep="$${sep%x}"; done; echo; echo ']'; } >'$(BUILD)/compile_commands.json'
	@echo '$(BUILD)/compile_commands.json'

.PHONY: lint format
lint:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh clang clang-tidy clang-format cppcheck
	@$(MAKE) --no-print-directory -s '$(RAFT)'
	@bash mk/lint.sh '$(BUILD)' $(CPPFLAGS_ALL) -isystem '$(RAFT_DIR)/include'
# What CI runs: the linters and type checkers, on files that mk/lint_exempt.txt does not list.
.PHONY: lint-new
lint-new:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh clang clang-tidy clang-format shellcheck flake8 mypy libsqlite3-dev libpq-dev libdb5.3-dev \
	    librocksdb-dev libsqlcipher-dev
	@$(MAKE) --no-print-directory -s '$(RAFT)'
	@bash mk/lint_new.sh '$(BUILD)' $(CPPFLAGS_ALL) -isystem '$(RAFT_DIR)/include'
format:
	@sh mk/deps.sh clang-format
	clang-format -i --style=file $(ALL_C)
