# kiln: build, test, install.  Plain GNU make; everything made goes below $(BUILD).
#
#   make              libraries and programs
#   make demo         install what the build needs, build, load a million objects and verify them
#   make test         install what the build needs, build, run every test
#   make help         all targets
#
# Variables: BUILD (build), CC, OPT (-O3 -g), NATIVE=1 (-march=native), WERROR=1, JOBS, PREFIX, DESTDIR,
# V=1 (show the commands).

BUILD  ?= build
PREFIX ?= /usr/local
OPT    ?= -O3 -g
ifneq ($(words $(BUILD)),1)
$(error BUILD='$(BUILD)': it must be one path without blanks, where make splits names; it may be relative)
endif
JOBS   ?= $(shell nproc 2>/dev/null || echo 2)

ifeq ($(origin CC),default)
CC  := gcc
endif
ifeq ($(origin CXX),default)
CXX := g++
endif

# The public header is the one place that knows the version.
VERSION := $(shell awk '/^.define KILN_VERSION_(MAJOR|MINOR|PATCH) / { v = v dot $$3; dot = "." } END { print v }' \
             include/kiln.h 2>/dev/null)
ifeq ($(VERSION),)
VERSION := 0.0.0
endif
SOVERSION := $(firstword $(subst ., ,$(VERSION)))

include mk/flags.mk
include mk/sources.mk
include mk/build.mk
include mk/test.mk
include mk/campaigns.mk
include mk/bench.mk
include mk/lint.mk
include mk/install.mk
include mk/cluster.mk
include mk/deps.mk
include mk/packages.mk

.PHONY: clean
clean:
	rm -rf '$(BUILD)'

.PHONY: help
help:
	@echo 'make all          libraries and programs, below $(BUILD); V=1 shows the commands'
	@echo 'make demo         load $(DEMO_COUNT) objects and verify them (DEMO_COUNT, DEMO_ARGS)'
	@echo 'make demo-cluster three nodes under load, the leader killed, nothing lost'
	@echo 'make test         every test; NAME.run for one, e.g. tests/unit/ftk/test_ftk_base.run'
	@echo 'make test-node    the Node binding, with packages of npm below $(BUILD)/node'
	@echo 'make asan tsan    every test under the address and undefined, or the thread sanitizer'
	@echo 'make schedules    threads in orders drawn from seeds, for SCHEDULE_SECONDS ($(SCHEDULE_SECONDS))'
	@echo 'make damages      DAMAGES (100000) seeded damages: each is found or harmless, and rescued'
	@echo 'make shortages    threads while memory and descriptors are refused, for SHORTAGE_SECONDS'
	@echo 'make soak         simulated clusters for SOAK_SECONDS ($(SOAK_SECONDS)), SOAK_KILLS ($(SOAK_KILLS)) real kills, SOAK_FRAMES bad frames'
	@echo 'make fuzz         libFuzzer on each decoder for FUZZ_SECONDS ($(FUZZ_SECONDS))'
	@echo 'make crash        $(CRASH_STATES) crash states (CRASH_STATES)'
	@echo 'make crash-native $(STATES) crash states of the native disk (STATES), kills (KILLS)'
	@echo 'make mutants      each fault of tests/mutants is put in and must be caught (MUTANTS: some files)'
	@echo 'make coverage     lines reached by the tests'
	@echo 'make lint format  clang-tidy, cppcheck and format check; reformat'
	@echo 'make compile_commands    $(BUILD)/compile_commands.json, for editors'
	@echo 'make bench        micro benchmarks (BENCH_ARGS)'
	@echo 'make bench-peers  kiln beside LMDB, RocksDB, LevelDB, WiredTiger, Berkeley DB, SQLite'
	@echo 'make bench-usable ranges, patches, backups, compaction (USABLE: some; BENCH_ARGS=--small)'
	@echo 'make bench-cluster a cluster of kiln beside etcd and Redis (BENCH_ARGS=--help)'
	@echo 'make big          a load of COUNT ($(COUNT)) objects with its report'
	@echo 'make install uninstall   PREFIX ($(PREFIX)), DESTDIR, PYTHONDIR'
	@echo 'make wheel npm deb       packages for pip, npm and Debian, in $(PACKAGES)'
	@echo 'make test-packages       install each kind of package and run it (WAYS: some of them)'
	@echo 'make deps dist clean     packages the build needs; a tar file; remove $(BUILD)'

-include $(shell find $(BUILD)/obj $(BUILD)/examples -name '*.d' 2>/dev/null)
