# SPDX-License-Identifier: Apache-2.0
# mk/test.mk -- test programs and `make test`.

# Copying the library's debug information into every test slows the build.  It is
# kept with DEBUG=1 and under the sanitizers.
$(BUILD)/tests/%: private LDFLAGS_ALL += $(if $(DEBUG)$(SANITIZE),,-Wl,--strip-debug) $(TEST_LINKER)
# gold links a test in less than half the time.  The product is linked with the default linker.
TEST_LINKER := $(shell $(CC) -fuse-ld=gold -Wl,--version >/dev/null 2>&1 && echo -fuse-ld=gold)

$(BUILD)/tests/fuzz/fuzz_%: $(BUILD)/obj/tests/fuzz/fuzz_%.o $(DRIVER_OBJ) $(INTERNAL) $(INTERNAL_AUX)
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -o $@ $(filter %.o,$^) -Wl,--start-group $(filter %.a,$^) -Wl,--end-group \
	    $(LDFLAGS_ALL) $(LIBS_PROGRAM) $(LIBS_AS_NEEDED)

$(WORLDS): $(BUILD)/tests/schedules/world_%: $(BUILD)/obj/tests/schedules/world_%.o $(WORLDS_OBJ) $(INTERNAL) $(INTERNAL_AUX)
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -o $@ $(filter %.o,$^) -Wl,--start-group $(filter %.a,$^) -Wl,--end-group \
	    $(LDFLAGS_ALL) $(LIBS_PROGRAM) $(LIBS_AS_NEEDED)

$(BUILD)/tests/%: $(BUILD)/obj/tests/%.o $(INTERNAL) $(INTERNAL_AUX)
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -o $@ $(filter %.o,$^) -Wl,--start-group $(filter %.a,$^) -Wl,--end-group \
	    $(LDFLAGS_ALL) $(TEST_LDFLAGS) -Wl,--as-needed -lcunit $(LIBS_PROGRAM) $(LIBS_AS_NEEDED)

# Programs that record what they ask of the file system: tests/crash/native/recorder.h.
NATIVE_WRAPS := open openat creat mkdir mkdirat link linkat unlink unlinkat rmdir remove rename renameat \
                renameat2 write pwrite pwritev ftruncate fallocate posix_fallocate fsync fdatasync \
                io_setup io_submit io_getevents
NATIVE_TESTS := $(filter $(BUILD)/tests/crash/test_native_%,$(TESTS))
$(NATIVE_TESTS): $(NATIVE_OBJ)
$(NATIVE_TESTS): TEST_LDFLAGS := $(NATIVE_WRAPS:%=-Wl,--wrap=%)

$(BUILD)/tests/unit/replication/test_partition_queries: TEST_LDFLAGS := -Wl,--wrap=client_send
$(BUILD)/tests/cluster/test_partition_mirror: TEST_LDFLAGS := -Wl,--wrap=kiln_client_transact,--wrap=kiln_client_split

# The real client on the simulator's network and clock: tests/sim/cluster/sim_processes.h.
SIM_WRAPS := poll ftk_clock_sleep_ns net_resolve $(addprefix net_stream_,open close abort write read is_connected is_quiet)
$(foreach name,bank stored sql,$(BUILD)/tests/sim/test_cluster_$(name)_seeds): \
    TEST_LDFLAGS := $(SIM_WRAPS:%=-Wl,--wrap=%)

# Tests of replication are known by their names; the others do not need libraft.
REPL_NAMES := cluster consensus kilnd linearizable machine members node resp server store
REPL_TESTS := $(foreach name,$(REPL_NAMES),$(BUILD)/tests/sim/test_$(name)% \
              $(BUILD)/tests/crash/test_$(name)% $(BUILD)/tests/fuzz/fuzz_$(name)% $(BUILD)/fuzzers/fuzz_$(name)%) \
              $(BUILD)/tests/cluster/% $(BUILD)/tests/unit/replication/%
$(filter $(REPL_TESTS),$(TESTS) $(patsubst tests/fuzz/%.c,$(BUILD)/fuzzers/%,$(FUZZ_SRC))): \
    $(REPLICATION) $(BUILD)/internal/libcluster.a $(BUILD)/internal/libkilnd.a

# kilnd with planted bugs: tests/cluster/planted_node.c.
PLANTED_WRAPS := kiln_get kiln_put kiln_sql_prepare kiln_txn_commit schema_change_begin sql_record_build
build-tests tests/cluster/test_server_request_faults.sh.run tests/cluster/test_load_atomic.sh.run: \
    $(BUILD)/tests/cluster/planted_node
$(BUILD)/tests/cluster/planted_node: $(BUILD)/obj/tests/cluster/planted_node.o $(KILND_OBJ) \
    $(CLIENT) $(REPLICATION) $(INTERNAL)
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -o $@ $^ $(LDFLAGS_ALL) $(PLANTED_WRAPS:%=-Wl,--wrap=%) $(LIBS_PROGRAM) $(LIBS_AS_NEEDED)

# They run these programs.
$(filter $(BUILD)/tests/cluster/%,$(TESTS)): | $(BUILD)/bin/kiln kilnd

# As a user builds them: the public header and the library, nothing else.
$(BUILD)/examples/%: examples/%.c $(BUILD)/lib/libkiln.so
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -std=c23 $(OPT) -Wall -Wextra $(SAN) -Iinclude -MMD -MP -MF $@.d -o $@ $< \
	    -L$(BUILD)/lib -Wl,-rpath,'$$ORIGIN/../lib' -lkiln -pthread

.PHONY: build-tests
build-tests: $(LIBRARIES) $(PROGRAMS) kilnd $(TESTS) $(EXAMPLES)
build-tests tests/tidy/test_runner_skips.sh.run: $(BUILD)/tests/tidy/skipping_cases

SHELL_TESTS := $(sort $(wildcard tests/test_*.sh tests/*/test_*.sh tests/*/*/test_*.sh tests/*/*/*/test_*.sh))

# make NAME.run: build and run one test, e.g. make tests/unit/rfl/test_rfl_append.run, tests/tidy/test_sizes.sh.run
tests/%.sh.run: tests/%.sh
	@$(RUN_ENV) mk/run_tests.sh $<
tests/%.run: $(BUILD)/tests/%
	@$(RUN_ENV) mk/run_tests.sh $<

# TSan wants its address space unrandomised on some kernels; ASan wants its own limits stated.
RUN_ENV = KILN_BUILD='$(BUILD)' KILN_TEST_JOBS='$(TEST_JOBS)' KILN_TEST_TIMEOUT='$(TEST_TIMEOUT)' \
          KILN_TEST_WRAP='$(TEST_WRAP)' KILN_SANITIZE='$(SANITIZE)' KILN_CC='$(CC)' KILN_CXX='$(CXX)' \
          ASAN_OPTIONS=abort_on_error=1:detect_stack_use_after_return=1:$$ASAN_OPTIONS \
          UBSAN_OPTIONS=print_stacktrace=1:$$UBSAN_OPTIONS \
          TSAN_OPTIONS=halt_on_error=1:second_deadlock_stack=1:die_after_fork=0:suppressions=$(CURDIR)/mk/tsan.supp:$$TSAN_OPTIONS
TEST_JOBS    ?= $(JOBS)
SLOW_TIMEOUT ?= 2400
TEST_TIMEOUT ?= $(if $(SANITIZE),$(SLOW_TIMEOUT),300)
TEST_WRAP    ?= $(if $(findstring thread,$(SANITIZE)),$(shell setarch -R true 2>/dev/null && echo setarch -R))

# Many tests sleep, so three share a core.  Under TSan they would then exceed a node's time limits.
TESTS_AT_ONCE = $$(($(TEST_JOBS) * 3 / $(if $(findstring thread,$(SANITIZE)),2,1)))

# Arrow's threads are not built for TSan.
.PHONY: test-deps
test-deps: deps
	@sh mk/deps.sh $(DEPS_TEST)
	@$(MAKE) --no-print-directory seaweed || echo "Without SeaweedFS, the tests of S3 are skipped."
	@$(if $(findstring thread,$(SANITIZE)),false,$(MAKE) --no-print-directory arrow) || \
	    echo "Without Apache Arrow, the tests of Parquet and Arrow are skipped."

# The second make finds what the first has installed.
.PHONY: test build-and-run-tests
test:
	@bash mk/timed.sh packages $(MAKE) --no-print-directory test-deps
	@$(MAKE) --no-print-directory build-and-run-tests

# A part that does not build fails the run, and the rest is tested all the same.
build-and-run-tests:
	@rc=0; bash mk/timed.sh build $(MAKE) --no-print-directory -k $(PAR) build-tests || rc=$$?; \
	KILN_TEST_SIZES=$(if $(KILN_TEST_LONG),,mk/test_sizes.txt) \
	KILN_BUILD_RC=$$rc $(RUN_ENV) KILN_TEST_JOBS=$(TESTS_AT_ONCE) mk/run_tests.sh $(TESTS) \
	    $(filter-out $(APPLICATIONS),$(EXAMPLES)) $(SHELL_TESTS) $(MORE_TESTS)

# Every test at its full size and with a new seed, then the scripts that are too slow for `make test`.
LONG_TESTS := $(sort $(wildcard tests/*/long_*.sh tests/*/*/long_*.sh tests/*/*/*/long_*.sh))
.PHONY: test-long.here
test-long.here:
	@seed=$${KILN_SEED:-$(CAMPAIGN_BEGAN)}; echo "KILN_SEED=$$seed"; \
	KILN_SEED=$$seed KILN_TEST_LONG=1 $(MAKE) --no-print-directory test MORE_TESTS='$(LONG_TESTS)' \
	    TEST_TIMEOUT=$(SLOW_TIMEOUT)

# Only the Node binding.
.PHONY: test-node
test-node:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) sql $(BUILD)/bin/kiln kilnd client node
	@$(RUN_ENV) mk/run_tests.sh $(wildcard tests/bindings/test_node_*.sh)
