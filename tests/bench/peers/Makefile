# peerbench: kiln beside LMDB, RocksDB, LevelDB, WiredTiger, Berkeley DB and SQLite.
#
#   make BUILD=<dir>               <dir>/bin/peerbench, with the peers whose libraries are here
#   make BUILD=<dir> bench-peers   and run it (PEER_ARGS)
#   make BUILD=<dir> check         and try everything on few records
#
# ROCKSDB_PREFIX=<dir> takes RocksDB from <dir>/include and <dir>/lib instead of the system's.
# kiln itself comes from <dir>/lib/libkiln.a, as the Makefile at the top builds it.

TOP   ?= ../../..
BUILD ?= $(TOP)/build
OPT   ?= -O2 -g
ifeq ($(origin CC),default)
CC    := gcc
endif

OBJ   := $(BUILD)/obj/tests/bench/peers

WARN  := -Wall -Wextra -Wshadow -Wpointer-arith -Wcast-qual -Wwrite-strings -Wundef -Wvla \
         -Wformat=2 -Wno-format-nonliteral -Wimplicit-fallthrough -Wconversion -Wno-sign-conversion \
         -Wstrict-prototypes -Wmissing-prototypes -Wold-style-definition
ifdef WERROR
WARN  += -Werror
endif
# SANITIZE: as at the top; must be what libkiln.a was built with.
ifdef SANITIZE
SAN   := -fsanitize=$(SANITIZE) -fno-omit-frame-pointer -fno-sanitize-recover=all
endif
CFLAGS_ALL := -std=c23 -D_GNU_SOURCE $(OPT) -pthread -I. -I$(TOP)/include $(WARN) $(SAN) $(CFLAGS)

# A peer is compiled in when a program can be linked with it.
links = $(shell printf '\043include <%s>\nint main(void) { return 0; }\n' '$(1)' | \
          $(CC) -x c -std=c23 -D_GNU_SOURCE -o /dev/null - $(2) 2>/dev/null && echo yes)

PEERS :=
LIBS  :=
define peer # name, header, libraries
ifeq ($(call links,$(2),$(3)),yes)
PEERS += $(1)
LIBS  += $(3)
endif
endef
$(eval $(call peer,lmdb,lmdb.h,-llmdb))
ifdef ROCKSDB_PREFIX
PEERS += rocksdb
LIBS  += $(ROCKSDB_PREFIX)/lib/librocksdb.so -Wl,-rpath,$(ROCKSDB_PREFIX)/lib
CFLAGS_ALL += -isystem $(ROCKSDB_PREFIX)/include
else
$(eval $(call peer,rocksdb,rocksdb/c.h,-lrocksdb))
endif
$(eval $(call peer,leveldb,leveldb/c.h,-lleveldb))
$(eval $(call peer,wiredtiger,wiredtiger.h,-lwiredtiger))
$(eval $(call peer,bdb,db.h,-ldb-5.3))
$(eval $(call peer,sqlite,sqlite3.h,-lsqlite3))

LIBKILN := $(wildcard $(BUILD)/lib/libkiln.a)
ifneq ($(LIBKILN),)
PEERS += kiln
LIBS  += -laio $(if $(SANITIZE),,-ljemalloc) -lxxhash -lutf8proc -lz -lm
endif

upper = $(shell echo '$(1)' | tr a-z A-Z)
CFLAGS_ALL += $(foreach p,$(PEERS),-DHAVE_PEER_$(call upper,$(p)))
ROCKSDB_VERSION := $(shell sed -n 's/^.define ROCKSDB_\(MAJOR\|MINOR\|PATCH\) *//p' \
                     $(or $(ROCKSDB_PREFIX),/usr)/include/rocksdb/version.h 2>/dev/null | paste -sd.)
ifneq ($(ROCKSDB_VERSION),)
CFLAGS_ALL += -DPEER_ROCKSDB_VERSION='"$(ROCKSDB_VERSION)"'
CFLAGS_ALL += -DPEER_ROCKSDB_MAJOR=$(firstword $(subst ., ,$(ROCKSDB_VERSION)))
endif

SOURCES := peer_common.c $(wildcard peerbench_*.c) $(foreach p,$(PEERS),peer_$(p).c)
OBJECTS := $(SOURCES:%.c=$(OBJ)/%.o)

.PHONY: all
all: $(BUILD)/bin/peerbench

# Objects are made anew when the peers found, or the flags, change.
$(OBJ)/flags: FORCE
	@mkdir -p $(@D)
	@echo '$(subst ','\'',$(CC) $(CFLAGS_ALL) $(LIBS))' | cmp -s - $@ || \
	    echo '$(subst ','\'',$(CC) $(CFLAGS_ALL) $(LIBS))' >$@
.PHONY: FORCE
FORCE:

$(OBJ)/%.o: %.c $(OBJ)/flags
	@mkdir -p $(@D)
	$(CC) $(CFLAGS_ALL) -MMD -MP -c -o $@ $<

$(BUILD)/bin/peerbench: $(OBJECTS) $(LIBKILN)
	@mkdir -p $(@D)
	$(CC) -pthread $(SAN) -o $@ $(OBJECTS) $(LIBKILN) $(LDFLAGS) $(LIBS) -lm
	@echo 'peers: $(PEERS)'

PEER_ARGS ?=
.PHONY: bench-peers
bench-peers: $(BUILD)/bin/peerbench
	@mkdir -p '$(BUILD)/report'
	$(BUILD)/bin/peerbench --json '$(BUILD)/report/peers.json' --html '$(BUILD)/report/peers.html' \
	    $(PEER_ARGS)

.PHONY: check
check: $(BUILD)/bin/peerbench
	$(BUILD)/bin/peerbench --selftest
	$(BUILD)/bin/peerbench --n 20k --big-n 50k --big-cache 64M --recovery-n 20k --ckpt-bytes 8M \
	    --file-n 5k --file-updates 20k --cache 256M --seconds 1 --rounds 1 --max-seconds 60 \
	    --disk-max 4G $(PEER_ARGS)

-include $(wildcard $(OBJ)/*.d)
