# SPDX-License-Identifier: Apache-2.0
# mk/build.mk -- objects, internal archives and programs.

LIB_STATIC   := $(BUILD)/lib/libkiln.a
LIB_SHARED   := $(BUILD)/lib/libkiln.so.$(VERSION)
LIB_SONAME   := libkiln.so.$(SOVERSION)
# dlclose must not unmap the library: its threads and thread-exit handlers may still run.
# The records layer calls the library's own public functions, and does so directly.
LIB_LINK     := -Wl,-z,nodelete -Wl,-Bsymbolic-functions
CLIENT       := $(BUILD)/internal/libclient.a
LOAD         := $(BUILD)/internal/libload.a
INTERNAL     := $(patsubst %,$(BUILD)/internal/lib%.a,batch protocol sql net kiln)
OFFLINE      := $(BUILD)/internal/liboffline.a
INTERNAL_AUX := $(LOAD) $(CLIENT) $(OFFLINE) $(BUILD)/internal/libsupport.a $(BUILD)/internal/libutils.a $(BUILD)/internal/libgigatest.a
RAFT_DIR     ?= $(BUILD)/libraft
RAFT         := $(RAFT_DIR)/lib/libraft.a
REPLICATION  := $(BUILD)/internal/libreplication.a $(RAFT)

LIBRARIES := $(if $(LIB_SRC),$(LIB_STATIC) $(BUILD)/lib/libkiln.so)
PROGRAMS  := $(if $(UTILS_SRC),$(BUILD)/bin/kiln) $(if $(GIGA_SRC),$(BUILD)/bin/gigatest)
TESTS     := $(patsubst %.c,$(BUILD)/%,$(TEST_SRC) $(FUZZ_SRC))
WORLDS    := $(patsubst %.c,$(BUILD)/%,$(WORLD_SRC))
EXAMPLES  := $(patsubst %.c,$(BUILD)/%,$(EXAMPLE_SRC))
# These take arguments, and tests/unit/examples/test_examples_applications.sh runs them.
APPLICATIONS := $(addprefix $(BUILD)/examples/,address_book event_log job_queue inverted_index time_series)

# Where libraft cannot be had, everything but kilnd is built, and that is no error.
.PHONY: all
all: $(LIBRARIES) $(PROGRAMS)
	@if $(MAKE) --no-print-directory -s '$(RAFT)'; then \
	    $(MAKE) --no-print-directory kilnd; \
	else echo 'kilnd is not built, for it needs libraft (see above); all else is.' >&2; fi

.PHONY: kilnd
kilnd: $(if $(KILND_SRC),$(BUILD)/bin/kilnd)
	@:

# make -j in the sub-makes below, unless the caller has said how many already.
PAR = $(if $(findstring jobserver,$(MAKEFLAGS)),,-j$(JOBS))
# Before a script that runs make: it shares this make's jobs, and a dry run does not start it.
RUNS_MAKE := $(if $(findstring n,$(firstword -$(MAKEFLAGS))),,+)

# A line a step; with V=1 the command, with make -s nothing.
Q      := $(if $(filter-out 0,$(V)),,@)
SILENT := $(findstring s,$(filter-out --% %=%,$(firstword $(MAKEFLAGS))))
say     = $(if $(Q),$(if $(SILENT),,@printf '  %-5s %s\n' '$(1)' '$(2)'))

.DELETE_ON_ERROR:
.SECONDARY:
.SUFFIXES:

# Objects are made anew when the flags change.
FLAGS_NOW := $(CC) $(CXX) $(CPPFLAGS_ALL) $(CFLAGS_ALL) $(CXXFLAGS_ALL) $(LDFLAGS_ALL)
SOURCES_NOW := $(LIB_SRC) $(NET_SRC) $(PROTOCOL_SRC) $(BATCH_SRC) $(CLIENT_SRC) $(LOAD_SRC) $(SUPPORT_SRC) $(UTILS_SRC) $(GIGA_SRC) $(KILND_SRC) $(REPL_SRC) $(CLUSTER_SRC)
$(BUILD)/flags: FORCE
	@version=$$($(CC) -dumpversion) && [ "$${version%%.*}" -ge $(COMPILER_MIN) ] || \
	    { echo "kiln needs GCC 16 or clang 22, or later, but $(CC) is version $$version: set CC and CXX" >&2; exit 1; }
	@mkdir -p $(@D)
	@printf '%s\n' '$(FLAGS_NOW)' | cmp -s - $@ || printf '%s\n' '$(FLAGS_NOW)' >$@
# Archives are made anew when a source file comes or goes.
$(BUILD)/sources: FORCE
	@mkdir -p $(@D)
	@printf '%s\n' '$(SOURCES_NOW)' | cmp -s - $@ || printf '%s\n' '$(SOURCES_NOW)' >$@
.PHONY: FORCE
FORCE:

# Tests use the optimised library, but their own code is compiled for a quick build.
$(BUILD)/obj/tests/%.o: CFLAGS_ALL += $(if $(filter -O3,$(OPT)),-O1 -g1)
$(BUILD)/obj/tests/bench/%.o: CFLAGS_ALL += $(if $(filter -O3,$(OPT)),-O2)

$(BUILD)/obj/%.o: %.c $(BUILD)/flags
	@mkdir -p $(@D)
	$(call say,CC,$<)
	$(Q)$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) $(POINTS) -MMD -MP -c -o $@ $<

$(BUILD)/obj/%.o: %.cc $(BUILD)/flags
	@mkdir -p $(@D)
	$(call say,CXX,$<)
	$(Q)$(CXX) $(CPPFLAGS_ALL) $(CXXFLAGS_ALL) -MMD -MP -c -o $@ $<

# The commit that is built, for the reports of gigatest; its one object is made anew when it changes.
COMMIT := $(if $(wildcard .git),$(shell git describe --always --dirty --abbrev=12 2>/dev/null))
$(BUILD)/commit: FORCE
	@mkdir -p $(@D)
	@printf '%s\n' '$(COMMIT)' | cmp -s - $@ || printf '%s\n' '$(COMMIT)' >$@
$(BUILD)/obj/gigatest/giga_machine.o: $(BUILD)/commit
$(BUILD)/obj/gigatest/giga_machine.o: POINTS := -DGIGA_COMMIT='"$(COMMIT)"'

ifdef SCHEDULE
$(LIB_OBJ): POINTS := $(SCHEDULE_POINTS)
$(SUPPORT_OBJ): POINTS := -DFTK_SCHEDULE_QUIET=1
# The atomic operations of these files are not steps.  Their number depends on addresses or on
# earlier schedules of the process, so the seed does not determine it.
$(BUILD)/obj/ftk/area.o $(BUILD)/obj/ftk/invariant.o: POINTS := -DFTK_SCHEDULE_QUIET=1
endif

$(UTILS_OBJ): POINTS := -include utils/base/kiln_streams.h
# Link-time optimization would see that a stub has another type than its callers expect.
$(STUBS_OBJ): POINTS := -fno-lto

# Only replication/consensus.c sees libraft's header.
$(RAFT): replication/libraft.sh
	$(call say,MAKE,$@)
	$(Q)CC='$(CC)' RAFT_CFLAGS='-O2 -g $(ZERO_INIT) $(SAN)' sh $< '$(RAFT_DIR)'
$(BUILD)/obj/replication/consensus.o: $(RAFT)
$(BUILD)/obj/replication/consensus.o: POINTS := -isystem $(RAFT_DIR)/include

$(BUILD)/obj/replication/monitor/monitor_http.o: $(wildcard replication/monitor/status_page.*)

# All symbols: for the tests and for our own programs.
$(BUILD)/internal/libkiln.a: $(LIB_OBJ)
$(BUILD)/internal/libnet.a: $(NET_OBJ)
$(BUILD)/internal/libprotocol.a: $(PROTOCOL_OBJ)
$(BUILD)/internal/libbatch.a: $(BATCH_OBJ)
$(CLIENT): $(CLIENT_OBJ)
$(LOAD): $(LOAD_OBJ)
$(BUILD)/internal/libsupport.a: $(SUPPORT_OBJ)
$(BUILD)/internal/libutils.a: $(UTILS_OBJ)
$(BUILD)/internal/libgigatest.a: $(GIGA_OBJ)
$(BUILD)/internal/libreplication.a: $(REPL_OBJ)
$(OFFLINE): $(OFFLINE_OBJ)
$(BUILD)/internal/libcluster.a: $(CLUSTER_OBJ)
$(BUILD)/internal/libkilnd.a: $(filter-out %/kilnd_main.o,$(KILND_OBJ))
$(BUILD)/internal/lib%.a: $(BUILD)/sources
	@mkdir -p $(@D)
	@rm -f $@
	$(call say,AR,$@)
	$(Q)$(AR) rcs $@ $(filter %.o,$^)

$(BUILD)/bin/kiln: private LIBS_PROGRAM := $(COMMAND_ALLOC) $(LIBS)
$(BUILD)/bin/kiln: $(UTILS_OBJ) $(STUBS_OBJ) $(LOAD) $(CLIENT) $(OFFLINE) $(INTERNAL)
$(BUILD)/bin/gigatest: $(GIGA_OBJ) $(CLIENT) $(OFFLINE) $(INTERNAL)
$(BUILD)/bin/kilnd: $(KILND_OBJ) $(CLIENT) $(REPLICATION) $(INTERNAL)
$(BUILD)/bin/kiln $(BUILD)/bin/gigatest $(BUILD)/bin/kilnd:
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -o $@ $^ $(LDFLAGS_ALL) $(LIBS_PROGRAM) $(LIBS_AS_NEEDED)

# Code that is rarely run, or that mostly waits for a disk or a network, is compiled for a small size.
SMALL_SRC := $(wildcard $(patsubst %,engine/%/*.c,backup monitor open records/check records/columns records/schema rescue)) \
             $(REPL_SRC)
$(call obj,$(SMALL_SRC)): CFLAGS_ALL += $(if $(filter -O3,$(OPT)),-O2)
