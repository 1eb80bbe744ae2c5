# SPDX-License-Identifier: Apache-2.0
# mk/campaigns.mk -- sanitizers and the long test campaigns.

.PHONY: asan tsan
asan:
	@$(MAKE) --no-print-directory test BUILD='$(BUILD)/asan' SANITIZE=address,undefined
tsan:
	@$(MAKE) --no-print-directory test BUILD='$(BUILD)/tsan' SANITIZE=thread

# Every crash point of the long crash programs, not only the sample that `make test` takes.
CRASH_STATES ?= 1000000
CRASH_TESTS  := $(filter $(BUILD)/tests/crash/%,$(TESTS))
.PHONY: crash
crash:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(CRASH_TESTS)
	@KILN_CRASH_STATES=$(CRASH_STATES) $(RUN_ENV) KILN_TEST_TIMEOUT=86400 \
	    mk/run_tests.sh $(CRASH_TESTS)

# The same below the operating system's files: make crash-native STATES=20000 KILLS=2000
STATES ?= 20000
KILLS  ?= 2000
.PHONY: crash-native
crash-native:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(NATIVE_TESTS)
	@KILN_NATIVE_STATES=$(STATES) KILN_NATIVE_KILLS=$(KILLS) $(RUN_ENV) KILN_TEST_TIMEOUT=86400 \
	    mk/run_tests.sh $(NATIVE_TESTS)

# Replication for longer than `make test` has time for.
SOAK_KILLS  ?= 100
SOAK_FRAMES ?= 1000000
SOAK_REAL   := $(BUILD)/tests/cluster/test_cluster_kills $(BUILD)/tests/cluster/test_cluster_frames
SOAK_SECONDS ?= 600
.PHONY: soak soak-sim soak-real
soak: soak-sim soak-real
soak-sim:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/tests/sim/test_cluster_soak
	@$(RUN_ENV) KILN_TEST_TIMEOUT=$$(($(SOAK_SECONDS) * 10 + 300)) KILN_SOAK_SECONDS=$(SOAK_SECONDS) \
	    $(BUILD)/tests/sim/test_cluster_soak seeds_
# Writers on all replicas of a simulated cluster.
FOLLOWER_SEEDS ?= 1-5000
.PHONY: soak-followers
soak-followers:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/tests/sim/test_cluster_follower_seeds
	@$(RUN_ENV) KILN_TEST_TIMEOUT=86400 KILN_SIM_SEEDS=$(FOLLOWER_SEEDS) \
	    $(BUILD)/tests/sim/test_cluster_follower_seeds seeds_
soak-real:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(SOAK_REAL)
	@mkdir -p '$(BUILD)/tmp'
	@set -e; for program in $(SOAK_REAL); do \
	    $(RUN_ENV) KILN_BUILD='$(abspath $(BUILD))' TMPDIR='$(abspath $(BUILD))/tmp' KILN_TEST_TIMEOUT=86400 \
	        KILN_KILL_ROUNDS=$(SOAK_KILLS) KILN_BAD_FRAMES=$(SOAK_FRAMES) $$program; done

# libFuzzer on every decoder; new inputs that reach new code stay in $(BUILD)/fuzz/corpus.
FUZZ_SECONDS ?= 30
FUZZERS      := $(patsubst tests/fuzz/%.c,$(BUILD)/fuzzers/%,$(FUZZ_SRC))
$(BUILD)/fuzzers/%: $(BUILD)/obj/tests/fuzz/%.o $(INTERNAL) $(INTERNAL_AUX)
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -fsanitize=fuzzer -o $@ $(filter %.o,$^) -Wl,--start-group $(filter %.a,$^) \
	    -Wl,--end-group $(LDFLAGS_ALL) $(LIBS_PROGRAM) $(LIBS_AS_NEEDED)

.PHONY: fuzz fuzzers
fuzzers: $(FUZZERS)
fuzz:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh clang $(DEPS_FUZZ)
	@$(MAKE) --no-print-directory $(PAR) fuzzers BUILD='$(BUILD)/fuzz' CC=clang \
	    SANITIZE=fuzzer-no-link,address,undefined
	@echo $(patsubst $(BUILD)/%,$(BUILD)/fuzz/%,$(FUZZERS)) | \
	    FUZZ_SECONDS=$(FUZZ_SECONDS) KILN_BUILD='$(BUILD)/fuzz' xargs -n 1 -P $(JOBS) mk/run_fuzzers.sh

# Many threads while memory, descriptors, threads and reads are refused by chance, for so long.
SHORTAGE_SECONDS ?= 600
.PHONY: shortages
shortages:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/tests/sim/test_engine_shortage_threads
	@KILN_SHORTAGE_SECONDS=$(SHORTAGE_SECONDS) $(RUN_ENV) KILN_TEST_TIMEOUT=86400 \
	    mk/run_tests.sh $(BUILD)/tests/sim/test_engine_shortage_threads

# So many seeded damages, shared among JOBS processes with seeds of their own.
DAMAGES ?= 100000
.PHONY: damages
damages:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/tests/sim/test_damages
	@seq $(JOBS) | KILN_DAMAGES=$$((($(DAMAGES) + $(JOBS) - 1) / $(JOBS))) KILN_TEST_TIMEOUT=86400 \
	    xargs -P $(JOBS) -I {} $(BUILD)/tests/sim/test_damages

# Every world under schedules drawn from seeds, for so many seconds in all; then each fault put back.
SCHEDULE_SECONDS ?= 600
SCHEDULE_FIRST   ?= $(shell date +%s)000
WORLD_SECONDS     = $(shell echo $$(($(SCHEDULE_SECONDS) * $(TEST_JOBS) / $(words $(WORLD_SRC)))))
.PHONY: schedules
schedules:
	@$(MAKE) --no-print-directory deps
	@work=$$(mktemp -d) && cd "$$work" && rc=0; \
	for script in test_schedules test_schedule_faults; do \
	    $(RUN_ENV) KILN_BUILD='$(abspath $(BUILD))' KILN_SRC='$(CURDIR)' \
	        KILN_SCHEDULE_SECONDS=$(WORLD_SECONDS) KILN_SCHEDULE_FIRST=$(SCHEDULE_FIRST) \
	        bash '$(CURDIR)'/tests/schedules/$$script.sh || [ $$? -eq 77 ] || rc=1; \
	done; rm -rf "$$work"; exit $$rc

# Each mutant of tests/mutants is put into a copy of the tree, and a test must catch it.
# Every mutant is compiled and linked, which is much quicker at -O1 and without debug information.
MUTANTS ?=
MUTANTS_OPT ?= -O1
.PHONY: mutants
mutants:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh $(DEPS_TEST)
	@$(MAKE) --no-print-directory seaweed || echo "Without SeaweedFS, the mutants of S3 survive."
	@$(MAKE) --no-print-directory $(PAR) build-tests BUILD='$(BUILD)/mutants' OPT='$(MUTANTS_OPT)'
	@KILN_BUILD='$(BUILD)/mutants' OPT='$(MUTANTS_OPT)' KILN_CC='$(CC)' KILN_JOBS=$$(($(JOBS) * 2)) \
	    bash tests/mutants/run.sh $(MUTANTS)

# Lines reached by the tests, by file.
.PHONY: coverage
coverage:
	@rm -rf '$(BUILD)/coverage'
	@rc=0; \
	$(MAKE) --no-print-directory test BUILD='$(BUILD)/coverage' OPT='-O0 -g' \
	    TEST_TIMEOUT='$(SLOW_TIMEOUT)' LDFLAGS='--coverage $(LDFLAGS)' \
	    CFLAGS='--coverage -fprofile-update=atomic $(CFLAGS)' || rc=$$?; \
	sh mk/coverage.sh '$(BUILD)/coverage' || rc=$$?; exit $$rc
