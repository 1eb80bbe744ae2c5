# SPDX-License-Identifier: Apache-2.0
# mk/campaigns.mk -- sanitizers and the long test campaigns.

# `make NAME` runs `make NAME.here` on a copy of the tree, and continues an interrupted run.
CAMPAIGNS := test-long test-aarch64 test-packages asan tsan crash crash-native soak soak-sim soak-real \
             soak-followers fuzz shortages damages schedules mutants coverage load-directory load-partitions
# These may also come from the environment.
CAMPAIGN_SETTINGS = $(foreach name,CC CFLAGS OPT DEBUG MUTANTS MUTANTS_OPT SINCE CRASH_STATES STATES KILLS DAMAGES \
                    SOAK_KILLS SOAK_FRAMES SOAK_SECONDS FOLLOWER_SEEDS FUZZ_SECONDS SHORTAGE_SECONDS SCHEDULE_SECONDS,$(name)=$($(name)))
.PHONY: $(CAMPAIGNS)
$(CAMPAIGNS):
	@sh mk/deps.sh rsync
	$(RUNS_MAKE)@bash mk/campaign.sh '$(BUILD)' $@ '$(subst ','\'',$(MAKEOVERRIDES) $(CAMPAIGN_SETTINGS))' \
	    $(foreach name,ARROW_PREFIX SEAWEED_PREFIX KILN_LOAD_FOLDER,$(if $($(name)),$(name)='$(abspath $($(name)))')) \
	    $(if $(SINCE),SINCE="$$(git rev-parse --verify --quiet '$(SINCE)' || echo '$(SINCE)')")

# New seeds come from this time, so a continued run keeps them.
CAMPAIGN_BEGAN = $(or $(KILN_CAMPAIGN_BEGAN),$(shell date +%s))
SLICES = $(RUN_ENV) KILN_TEST_TIMEOUT=86400 bash mk/campaign_slices.sh

.PHONY: asan.here tsan.here
asan.here:
	@$(MAKE) --no-print-directory test BUILD='$(BUILD)/asan' SANITIZE=address,undefined
tsan.here:
	@$(MAKE) --no-print-directory test BUILD='$(BUILD)/tsan' SANITIZE=thread

# Every crash point of the long crash programs, not only the sample that `make test` takes.
CRASH_STATES ?= 1000000
CRASH_TESTS  := $(filter $(BUILD)/tests/crash/%,$(TESTS))
CRASH_LONG   := $(BUILD)/tests/crash/test_engine_crash $(BUILD)/tests/crash/test_records_crash
.PHONY: crash.here
crash.here:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(CRASH_TESTS)
	@$(RUN_ENV) KILN_TEST_TIMEOUT=86400 mk/run_tests.sh $(filter-out $(CRASH_LONG),$(CRASH_TESTS))
	@$(SLICES) states $(CRASH_STATES) 100000 1 'KILN_CRASH_STATES=$$size mk/run_tests.sh $(CRASH_LONG)'

# The same below the operating system's files: make crash-native STATES=20000 KILLS=2000
STATES ?= 20000
KILLS  ?= 2000
.PHONY: crash-native.here
crash-native.here:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(NATIVE_TESTS)
	@KILN_NATIVE_STATES=$(STATES) KILN_NATIVE_KILLS=$(KILLS) $(RUN_ENV) KILN_TEST_TIMEOUT=86400 \
	    mk/run_tests.sh $(NATIVE_TESTS)

# Replication for longer than `make test` has time for.
SOAK_KILLS  ?= 100
SOAK_FRAMES ?= 1000000
SOAK_REAL   := $(BUILD)/tests/cluster/test_cluster_kills $(BUILD)/tests/cluster/test_cluster_frames
SOAK_SECONDS ?= 600
.PHONY: soak.here soak-sim.here soak-real.here
soak.here: soak-sim.here soak-real.here
soak-sim.here:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/tests/sim/test_cluster_soak
	@$(SLICES) seconds $(SOAK_SECONDS) 120 1 \
	    'KILN_TEST_TIMEOUT=1500 KILN_SOAK_SECONDS=$$size $(BUILD)/tests/sim/test_cluster_soak seeds_'
# Writers on all replicas of a simulated cluster.
FOLLOWER_SEEDS ?= 1-5000
.PHONY: soak-followers.here
soak-followers.here:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/tests/sim/test_cluster_follower_seeds
	@$(SLICES) seeds $(FOLLOWER_SEEDS)$(if $(findstring -,$(FOLLOWER_SEEDS)),,-$(FOLLOWER_SEEDS)) 500 $(JOBS) \
	    'KILN_SIM_SEEDS=$$first-$$last $(BUILD)/tests/sim/test_cluster_follower_seeds seeds_'
soak-real.here:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(SOAK_REAL)
	@$(RUN_ENV) KILN_TEST_JOBS=1 KILN_TEST_TIMEOUT=86400 KILN_KILL_ROUNDS=$(SOAK_KILLS) \
	    KILN_BAD_FRAMES=$(SOAK_FRAMES) mk/run_tests.sh $(SOAK_REAL)

# libFuzzer on every decoder; new inputs that reach new code stay in $(BUILD)/fuzz/corpus.
FUZZ_SECONDS ?= 30
FUZZERS      := $(patsubst tests/fuzz/%.c,$(BUILD)/fuzzers/%,$(FUZZ_SRC))
$(BUILD)/fuzzers/%: $(BUILD)/obj/tests/fuzz/%.o $(INTERNAL) $(INTERNAL_AUX)
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -fsanitize=fuzzer -o $@ $(filter %.o,$^) -Wl,--start-group $(filter %.a,$^) \
	    -Wl,--end-group $(LDFLAGS_ALL) $(LIBS_PROGRAM) $(LIBS_AS_NEEDED)

.PHONY: fuzz.here fuzzers
fuzzers: $(FUZZERS)
fuzz.here:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh $(DEPS_FUZZ)
	@$(MAKE) --no-print-directory $(PAR) fuzzers BUILD='$(BUILD)/fuzz' CC=clang-22 \
	    SANITIZE=fuzzer-no-link,address,undefined
	@echo $(patsubst $(BUILD)/%,$(BUILD)/fuzz/%,$(FUZZERS)) | \
	    FUZZ_SECONDS=$(FUZZ_SECONDS) KILN_BUILD='$(BUILD)/fuzz' xargs -n 1 -P $(JOBS) mk/run_fuzzers.sh

# Many threads while memory, descriptors, threads and reads are refused by chance, for so long.
SHORTAGE_SECONDS ?= 600
.PHONY: shortages.here
shortages.here:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/tests/sim/test_engine_shortage_threads
	@$(SLICES) seconds $(SHORTAGE_SECONDS) 120 1 \
	    'KILN_SHORTAGE_SECONDS=$$size mk/run_tests.sh $(BUILD)/tests/sim/test_engine_shortage_threads'

# So many seeded damages, shared among JOBS processes with seeds of their own.
DAMAGES ?= 100000
.PHONY: damages.here
damages.here:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/tests/sim/test_damages $(BUILD)/tests/unit/rfl/test_rfl_mapped
	@$(SLICES) damages $(DAMAGES) 10000 $(JOBS) 'KILN_DAMAGES=$$size $(BUILD)/tests/sim/test_damages && \
	    KILN_DAMAGES=$$((size / 5)) $(BUILD)/tests/unit/rfl/test_rfl_mapped seeded_'

# Every world under schedules drawn from seeds, for so many seconds in all; then each fault put back.
SCHEDULE_SECONDS ?= 600
SCHEDULE_FIRST   ?= $(CAMPAIGN_BEGAN)000
.PHONY: schedules.here
schedules.here:
	@$(MAKE) --no-print-directory deps
	@KILN_SEED=$(SCHEDULE_FIRST) $(SLICES) seconds $(SCHEDULE_SECONDS) 300 1 \
	    'KILN_SCHEDULE_SECONDS=$$((size * $(TEST_JOBS) / $(words $(WORLD_SRC)))) KILN_SCHEDULE_FIRST=$$KILN_SEED \
	    mk/run_tests.sh tests/schedules/test_schedules.sh'
	@$(RUN_ENV) KILN_TEST_TIMEOUT=86400 KILN_SCHEDULE_SECONDS=$(SCHEDULE_SECONDS) \
	    mk/run_tests.sh tests/schedules/test_schedule_faults.sh

# Each mutant of tests/mutants is put into a copy of the tree, and a test must catch it.
# Every mutant is compiled and linked, which is much quicker at -O1 and without debug information.
MUTANTS ?=
MUTANTS_OPT ?= -O1
.PHONY: mutants.here build-and-run-mutants
mutants.here:
	@bash tests/mutants/select.sh '$(SINCE)' $(MUTANTS) >/dev/null
	@$(MAKE) --no-print-directory test-deps
	@$(MAKE) --no-print-directory build-and-run-mutants
build-and-run-mutants:
	@$(MAKE) --no-print-directory $(PAR) build-tests BUILD='$(BUILD)/mutants' OPT='$(MUTANTS_OPT)'
	@KILN_BUILD='$(BUILD)/mutants' OPT='$(MUTANTS_OPT)' KILN_CC='$(CC)' KILN_JOBS=$$(($(JOBS) * 2)) \
	    bash tests/mutants/run.sh $$(bash tests/mutants/select.sh '$(SINCE)' $(MUTANTS))

# Lines reached by the tests, by file.
.PHONY: coverage.here
coverage.here:
	@$(SLICES) clean 1 1 1 'rm -rf $(BUILD)/coverage'
	@rc=0; \
	$(MAKE) --no-print-directory test BUILD='$(BUILD)/coverage' OPT='-O0 -g' \
	    TEST_TIMEOUT='$(SLOW_TIMEOUT)' LDFLAGS='--coverage $(LDFLAGS)' \
	    CFLAGS='--coverage -fprofile-update=atomic $(CFLAGS)' || rc=$$?; \
	sh mk/coverage.sh '$(BUILD)/coverage' || rc=$$?; exit $$rc
