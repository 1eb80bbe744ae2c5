# SPDX-License-Identifier: Apache-2.0
# mk/flags.mk -- compiler and linker flags.

WARN_BOTH := -Wall -Wextra -Wshadow -Wpointer-arith -Wcast-qual -Wwrite-strings -Wundef -Wvla \
             -Wformat=2 -Wimplicit-fallthrough -Wconversion -Wno-sign-conversion
ifdef WERROR
WARN_BOTH += -Werror
endif
WARN_C    := $(WARN_BOTH) -Wstrict-prototypes -Wmissing-prototypes -Wold-style-definition
ifneq (,$(findstring clang,$(shell $(CC) --version 2>/dev/null)))
COMPILER_MIN := 22
# Without DEBUG, a function that only FTK_DEBUG_ASSERT calls appears in sizeof alone.
WARN_C    += -Wno-unneeded-internal-declaration
# Integer constants are enums, also where they scale a double.
WARN_C    += -Wno-enum-float-conversion
else
COMPILER_MIN := 16
# Otherwise {0} clears only the first member of a union, and no padding.  clang clears both.
ZERO_INIT := -fzero-init-padding-bits=all
endif

# Our programs and tests allocate with jemalloc.  The libraries bring no allocator: a program has
# one already, and a library that holds jemalloc cannot be loaded by dlopen.
# SANITIZE: a list for -fsanitize=.  jemalloc and the sanitizers both want to be malloc.
ifdef SANITIZE
SAN       := -fsanitize=$(SANITIZE) -fno-omit-frame-pointer -fno-sanitize-recover=all
# The expensive assertions run under ASan.  TSan is slow enough without them.
CONFIG    += $(if $(findstring thread,$(SANITIZE)),,-DKILN_DEBUG=1)
else
PROGRAM_ALLOC := -ljemalloc
# The shared jemalloc loads libstdc++, which slows the start of the kiln command.
COMMAND_ALLOC := $(or $(filter /%,$(shell $(CC) -print-file-name=libjemalloc_pic.a)),-ljemalloc)
endif
ifdef DEBUG
CONFIG    += -DKILN_DEBUG=1
endif
ifdef NATIVE
OPT       += -march=native
endif
# SCHEDULE=1: threads run one at a time, in an order drawn from a seed (tests/schedules/README.md).
# The library includes the points before everything else; what is not a protocol of its own, not.
ifdef SCHEDULE
CONFIG    += -DFTK_SCHEDULE=1 -DKILN_DEBUG=1
WARN_SCHEDULE   := -Wno-shadow
SCHEDULE_POINTS := -include ftk/schedule_atomics.h
endif

CPPFLAGS_ALL := -D_GNU_SOURCE -I. -Iinclude $(CONFIG) $(CPPFLAGS)
CFLAGS_ALL   := -std=c23 $(ZERO_INIT) $(OPT) -fPIC -fvisibility=hidden -pthread $(WARN_C) \
                $(WARN_SCHEDULE) $(SAN) $(CFLAGS)
CXXFLAGS_ALL := -std=c++23 $(OPT) -fPIC -pthread $(WARN_BOTH) $(SAN) $(CXXFLAGS)
# With the new tags, LD_LIBRARY_PATH takes precedence over a run path.  Not every linker defaults to them.
LDFLAGS_ALL  := -pthread -Wl,--enable-new-dtags $(SAN) $(LDFLAGS)
LIBS         := -laio -lxxhash -lutf8proc -lz -lpthread -lm
LIBS_PROGRAM := $(PROGRAM_ALLOC) $(LIBS)
LIBS_AS_NEEDED := -Wl,--as-needed -lncursesw -ltinfo -luv -lmicrohttpd -ljansson -ledit -lssl -lcrypto
# Only tests use hiredis, as an independent Redis client.
$(BUILD)/tests/%: private LIBS_AS_NEEDED += -lhiredis
