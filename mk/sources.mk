# SPDX-License-Identifier: Apache-2.0
# mk/sources.mk -- the source files of each product.

# A folder that is not there, or is empty, is no error: what depends on it is left out.

LIB_SRC     := $(filter-out engine/icu/% $(if $(SCHEDULE),ftk/thread.c,ftk/schedule%), \
               $(wildcard ftk/*.c cache/*.c rfl/*.c engine/*/*.c engine/*/*/*.c))
NET_SRC     := $(wildcard protocol/net/*.c)
CLIENT_SRC  := $(wildcard client/*.c client/*/*.c)
PROTOCOL_SRC := $(filter-out $(NET_SRC),$(wildcard protocol/*.c protocol/*/*.c))
BATCH_SRC   := $(wildcard batch/*.c batch/*/*.c)
LOAD_SRC    := $(filter-out load/parquet/parquet_host.c,$(wildcard load/*.c load/*/*.c))
# Only the kiln command links the first: a test must call the real libraries.
STUBS_SRC   := utils/kiln_deferred.c
UTILS_SRC   := $(filter-out utils/kilnd/% $(STUBS_SRC),$(wildcard utils/*.c utils/*/*.c))
GIGA_SRC    := $(wildcard gigatest/*.c)
KILND_SRC   := $(wildcard utils/kilnd/*.c replication/monitor/*.c)
REPL_SRC    := $(filter-out $(KILND_SRC),$(wildcard replication/*.c replication/*/*.c))
# What the kiln command needs for the directory of a stopped node.  None of it uses libraft.
OFFLINE_SRC := $(wildcard $(addprefix replication/,catalog.c members.c users.c \
               $(addsuffix /*.c,database machine offline store)))
CLUSTER_SRC := $(wildcard tests/sim/cluster/*.c tests/cluster/support/*.c)
SUPPORT_SRC := $(wildcard tests/support/*.c)
TEST_SRC    := $(wildcard tests/unit/*/test_*.c tests/unit/*/*/test_*.c \
               tests/crash/test_*.c tests/sim/test_*.c tests/cluster/test_*.c)
FUZZ_SRC    := $(wildcard tests/fuzz/fuzz_*.c)
WORLD_SRC   := $(wildcard tests/schedules/world_*.c)
EXAMPLE_SRC := $(wildcard examples/*.c)
MICRO_SRC   := $(wildcard tests/bench/micro/*.c)
MICRO_SRCXX := $(wildcard tests/bench/micro/*.cc)

obj = $(patsubst %,$(BUILD)/obj/%.o,$(basename $(1)))

LIB_OBJ     := $(call obj,$(LIB_SRC))
NET_OBJ     := $(call obj,$(NET_SRC))
CLIENT_OBJ  := $(call obj,$(CLIENT_SRC))
PROTOCOL_OBJ := $(call obj,$(PROTOCOL_SRC))
BATCH_OBJ   := $(call obj,$(BATCH_SRC))
LOAD_OBJ    := $(call obj,$(LOAD_SRC))
UTILS_OBJ   := $(call obj,$(UTILS_SRC))
STUBS_OBJ   := $(call obj,$(STUBS_SRC))
GIGA_OBJ    := $(call obj,$(GIGA_SRC))
KILND_OBJ   := $(call obj,$(KILND_SRC))
REPL_OBJ    := $(call obj,$(REPL_SRC))
OFFLINE_OBJ := $(call obj,$(OFFLINE_SRC))
CLUSTER_OBJ := $(call obj,$(CLUSTER_SRC))
SUPPORT_OBJ := $(call obj,$(SUPPORT_SRC))
MICRO_OBJ   := $(call obj,$(MICRO_SRC) $(MICRO_SRCXX))
NATIVE_OBJ  := $(call obj,$(wildcard tests/crash/native/*.c))
DRIVER_OBJ  := $(BUILD)/obj/tests/fuzz/driver.o
WORLDS_OBJ  := $(call obj,$(wildcard tests/schedules/schedule_*.c))
