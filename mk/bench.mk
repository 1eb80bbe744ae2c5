# SPDX-License-Identifier: Apache-2.0
# mk/bench.mk -- benchmarks and demonstrations.

$(BUILD)/bin/kiln_microbench: $(MICRO_OBJ) $(INTERNAL) $(INTERNAL_AUX)
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CXX) -o $@ $(filter %.o,$^) -Wl,--start-group $(filter %.a,$^) -Wl,--end-group \
	    $(LDFLAGS_ALL) -lbenchmark_main -lbenchmark $(LIBS_PROGRAM) $(LIBS_AS_NEEDED)

# Ranges, patches, backups and the like, each beside its baseline: tests/bench/usable/README.md.
USABLE ?= $(sort $(basename $(notdir $(wildcard tests/bench/usable/usable_*))))
USABLE_PROGRAMS = $(patsubst %.c,$(BUILD)/%,$(wildcard $(USABLE:%=tests/bench/usable/%.c)))
$(BUILD)/tests/bench/usable/usable_ranges: TEST_LDFLAGS += -lsqlite3
.PHONY: bench-usable
bench-usable:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh $(DEPS_TEST) libsqlite3-dev lmdb-utils
	@$(MAKE) --no-print-directory $(PAR) $(LIBRARIES) $(PROGRAMS) $(USABLE_PROGRAMS)
	@mkdir -p '$(BUILD)/tmp'
	@export KILN_BUILD='$(abspath $(BUILD))' TMPDIR='$(abspath $(BUILD))/tmp'; rc=0; \
	for name in $(USABLE); do \
	    echo "== $$name"; \
	    if [ -f tests/bench/usable/$$name.py ]; then python3 -B tests/bench/usable/$$name.py $(BENCH_ARGS); \
	    else '$(BUILD)'/tests/bench/usable/$$name $(BENCH_ARGS); fi || rc=1; \
	done; exit $$rc

.PHONY: bench bench-peers
BENCH_ARGS ?=
bench:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(if $(MICRO_OBJ),$(BUILD)/bin/kiln_microbench,no-micro) \
	    $(BUILD)/tests/bench/waiters/waiters
	$(BUILD)/bin/kiln_microbench $(BENCH_ARGS)
	$(BUILD)/tests/bench/waiters/waiters

.PHONY: no-micro
no-micro:
	@echo "there is no micro benchmark below tests/bench/micro" >&2; exit 1

bench-peers:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh $(DEPS_PEERS)
	@$(MAKE) --no-print-directory $(PAR) all
	@$(MAKE) -C tests/bench/peers BUILD='$(if $(filter /%,$(BUILD)),,../../../)$(BUILD)' bench-peers

# Ordinary workloads with layers allowed and forbidden: tests/bench/patterns/README.md.
PATTERNS := $(BUILD)/tests/bench/patterns/patterns
$(PATTERNS): $(call obj,$(wildcard tests/bench/patterns/patterns_*.c))
build-tests tests/bench/patterns/test_patterns.sh.run: $(PATTERNS)
.PHONY: bench-patterns
bench-patterns:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(PATTERNS)
	@mkdir -p '$(BUILD)/tmp'
	@TMPDIR='$(abspath $(BUILD))/tmp' '$(PATTERNS)' $(BENCH_ARGS)

# Programs of bench-interfaces.  They are linked with the shared libraries, as a user's program is.
CLIENTBENCH := $(BUILD)/tests/bench/client/clientbench
VISITBENCH  := $(BUILD)/tests/bench/client/visitbench
$(CLIENTBENCH): $(call obj,tests/bench/client/clientbench.c) $(BUILD)/lib/libkiln-client.so $(BUILD)/lib/libkiln.so
$(CLIENTBENCH): BENCH_LIBS = -lkiln-client -lkiln
$(VISITBENCH): $(call obj,tests/bench/client/visitbench.c) $(BUILD)/lib/libkiln.so
$(VISITBENCH): BENCH_LIBS = -lkiln -lsqlite3
$(CLIENTBENCH) $(VISITBENCH):
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -o $@ $(filter %.o,$^) $(LDFLAGS_ALL) -L$(BUILD)/lib -Wl,-rpath,'$(abspath $(BUILD))/lib' $(BENCH_LIBS)
build-tests: $(CLIENTBENCH) $(VISITBENCH)
tests/bench/python/test_startbench.sh.run: $(VISITBENCH)

# SQL against native SQLite tables: tests/bench/sql/README.md.
SQLBENCH := $(BUILD)/tests/bench/sql/sqlbench
build-tests: $(SQLBENCH)
.PHONY: bench-sql
bench-sql: $(SQLBENCH)
	@directory=$$(mktemp -d '$(abspath $(BUILD))/sqlbench.XXXXXX') || exit; \
	'$(SQLBENCH)' tests/bench/sql "$$directory" $(BENCH_ARGS); rc=$$?; rm -rf "$$directory"; exit $$rc

# kiln from Python against the module sqlite3: tests/bench/python/README.md.
# SQLITE_PREFIX selects another SQLite than the system's, also for `make figures`.
BENCH_PYTHON ?= $(firstword $(wildcard /usr/bin/python3) python3)
WITH_SQLITE   = $(if $(SQLITE_PREFIX),$(if $(wildcard $(SQLITE_PREFIX)/lib/libsqlite3.so.0), \
                LD_LIBRARY_PATH='$(abspath $(SQLITE_PREFIX))/lib', \
                $(error SQLITE_PREFIX: there is no $(SQLITE_PREFIX)/lib/libsqlite3.so.0)))
PYBENCH       = KILN_BUILD='$(abspath $(BUILD))' TMPDIR='$(abspath $(BUILD))/tmp' $(WITH_SQLITE) $(BENCH_PYTHON) -B
.PHONY: bench-site bench-tpcc bench-servers bench-python-programs
.PHONY: bench-shapes bench-interfaces
bench-python-programs:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh python3 python3-pandas
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/lib/libkiln.so sql python
	@mkdir -p '$(BUILD)/tmp'
bench-shapes: bench-python-programs
	@$(PYBENCH) tests/bench/python/shapebench.py $(BENCH_ARGS)

# The calls of each interface.  PARTS selects some, which run in turn; BENCH_ARGS is for a single one.
PARTS ?= start connect keys sql node client
INTERFACE_start   = $(PYBENCH) tests/bench/python/startbench.py
INTERFACE_connect = $(PYBENCH) tests/bench/python/connectbench.py
INTERFACE_keys    = $(PYBENCH) tests/bench/python/callbench.py
INTERFACE_sql     = $(PYBENCH) tests/bench/python/driverbench.py
INTERFACE_node    = KILN_SRC='$(CURDIR)' KILN_BUILD='$(abspath $(BUILD))' bash tests/bench/node/nodebench.sh
INTERFACE_client  = '$(CLIENTBENCH)' "$$directory"
bench-interfaces: bench-python-programs
	@sh mk/deps.sh python3-lmdb sqlite3
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/bin/kiln $(CLIENTBENCH) $(VISITBENCH) $(NODE_ADDON)
	@directory=$$(mktemp -d '$(abspath $(BUILD))/clientbench.XXXXXX') || exit; trap 'rm -rf "$$directory"' EXIT; \
	$(foreach part,$(PARTS),$(or $(INTERFACE_$(part)),$(error PARTS: there is no part $(part))) $(BENCH_ARGS) &&) true

bench-site: bench-python-programs
	@sh mk/deps.sh python3-django gunicorn
	@$(PYBENCH) tests/bench/python/sitebench.py $(BENCH_ARGS)
bench-tpcc: bench-python-programs
	@$(PYBENCH) tests/bench/python/tpcc.py $(BENCH_ARGS)
# DB-API programs on a cluster, against PostgreSQL: the same README.
DELAY_RELAY := $(BUILD)/tests/bench/cluster/delay_relay
build-tests tests/bench/python/test_serverbench.sh.run: $(DELAY_RELAY)
bench-servers:
	@$(MAKE) --no-print-directory deps
	@$(if $(NO_PEERS),,sh tests/bench/cluster/clusterbench_peers.sh)
	@sh mk/deps.sh python3 python3-sqlalchemy $(if $(NO_PEERS),,python3-psycopg2)
	@$(MAKE) --no-print-directory $(PAR) all $(DELAY_RELAY)
	@mkdir -p '$(BUILD)/tmp'
	@$(PYBENCH) tests/bench/python/serverbench.py $(BENCH_ARGS)

# Several processes on one database, beside SQLite and LMDB: tests/bench/sharing/README.md.
SHAREBENCH := $(BUILD)/tests/bench/sharing/sharebench
$(SHAREBENCH): $(call obj,$(wildcard tests/bench/sharing/*.c)) $(BUILD)/lib/libkiln.so
	@mkdir -p $(@D)
	$(call say,LD,$@)
	$(Q)$(CC) -o $@ $(filter %.o,$^) $(LDFLAGS_ALL) -L$(BUILD)/lib -Wl,-rpath,'$(abspath $(BUILD))/lib' -lkiln -lsqlite3 -llmdb
build-tests: $(SHAREBENCH)
.PHONY: bench-sharing
bench-sharing:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh liblmdb-dev
	@$(MAKE) --no-print-directory $(PAR) $(SHAREBENCH)
	@directory=$$(mktemp -d '$(abspath $(BUILD))/sharebench.XXXXXX') || exit; \
	'$(SHAREBENCH)' "$$directory" $(BENCH_ARGS); rc=$$?; rm -rf "$$directory"; exit $$rc
	$(if $(BENCH_ARGS),,@$(MAKE) --no-print-directory bench-site)

# Compression and encryption, beside RocksDB and SQLCipher: tests/bench/storage/README.md.
# It is compiled each time, because ROCKSDB_PREFIX may have changed.
STORAGEBENCH := $(BUILD)/tests/bench/storage/storagebench
ROCKSDB_FLAGS = $(if $(ROCKSDB_PREFIX),-isystem '$(ROCKSDB_PREFIX)/include' '$(ROCKSDB_PREFIX)/lib/librocksdb.so' \
                -Xlinker -rpath -Xlinker '$(ROCKSDB_PREFIX)/lib',-lrocksdb)
ROCKSDB_VERSION = $(shell sed -n 's/^.define ROCKSDB_\(MAJOR\|MINOR\|PATCH\) *//p' \
                  '$(or $(ROCKSDB_PREFIX),/usr)/include/rocksdb/version.h' | paste -sd.)
.PHONY: bench-storage storagebench
storagebench: $(BUILD)/lib/libkiln.so
	@mkdir -p $(dir $(STORAGEBENCH))
	$(call say,CC,$(STORAGEBENCH))
	$(Q)$(CC) -std=c23 -D_GNU_SOURCE -O2 -g -Wall -Wextra $(SAN) -I. -Iinclude -DROCKSDB_VERSION='"$(ROCKSDB_VERSION)"' \
	    -o $(STORAGEBENCH) $(wildcard tests/bench/storage/*.c) -L$(BUILD)/lib -Wl,-rpath,'$(abspath $(BUILD))/lib' \
	    -lkiln -lsqlcipher -lxxhash $(ROCKSDB_FLAGS) $(if $(SANITIZE),,-Wl,--no-as-needed -ljemalloc)
bench-storage:
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh libsqlcipher-dev $(if $(ROCKSDB_PREFIX),,librocksdb-dev)
	@$(MAKE) --no-print-directory $(PAR) storagebench
	@directory=$$(mktemp -d '$(abspath $(BUILD))/storagebench.XXXXXX') || exit; \
	'$(STORAGEBENCH)' "$$directory" $(BENCH_ARGS); rc=$$?; rm -rf "$$directory"; exit $$rc

# Three kilnd beside three etcd and three Redis: tests/bench/cluster/README.md.
CLUSTERBENCH_LOAD := $(BUILD)/tests/bench/cluster/clusterbench_load
build-tests: $(CLUSTERBENCH_LOAD)
.PHONY: bench-cluster
bench-cluster:
	@$(MAKE) --no-print-directory deps
	@sh tests/bench/cluster/clusterbench_peers.sh
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/bin/kiln kilnd $(CLUSTERBENCH_LOAD)
	@python3 tests/bench/cluster/clusterbench.py --build '$(BUILD)' $(BENCH_ARGS)

# Replicated databases compared with PostgreSQL, Berkeley DB HA and etcd: the same README.
REPLICABENCH := $(addprefix $(BUILD)/tests/bench/cluster/replicabench_,node peer)
NO_PEERS = $(filter --no-peers,$(BENCH_ARGS))
build-tests: $(if $(KILN_TEST_LONG),$(filter %_node,$(REPLICABENCH)))
$(BUILD)/tests/bench/cluster/replicabench_node: $(REPLICATION)
$(BUILD)/tests/bench/cluster/replicabench_peer: TEST_LDFLAGS += -lpq -ldb
$(BUILD)/tests/bench/cluster/replicabench_peer: \
    $(call obj,$(addprefix tests/bench/cluster/replicabench_,bdb postgres))
.PHONY: bench-replicated
bench-replicated:
	@$(MAKE) --no-print-directory deps
	@$(if $(NO_PEERS),,sh tests/bench/cluster/clusterbench_peers.sh)
	@$(MAKE) --no-print-directory $(PAR) all $(CLUSTERBENCH_LOAD) $(DELAY_RELAY) \
	    $(if $(NO_PEERS),$(filter %_node,$(REPLICABENCH)),$(REPLICABENCH))
	@python3 -B tests/bench/cluster/replicabench.py --build '$(BUILD)' $(BENCH_ARGS)

# Partitioned databases on up to 13 real nodes: the same README.
PARTITIONBENCH := $(BUILD)/tests/bench/cluster/partitionbench_probe
build-tests: $(if $(KILN_TEST_LONG),$(PARTITIONBENCH))
.PHONY: bench-partitions
bench-partitions:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) all $(PARTITIONBENCH)
	@python3 -B tests/bench/cluster/partitionbench.py --build '$(BUILD)' $(BENCH_ARGS)

# Transactions in one partition and across two, compared with PostgreSQL: the same README.
ACROSSBENCH := $(BUILD)/tests/bench/cluster/acrossbench
build-tests: $(if $(KILN_TEST_LONG),$(ACROSSBENCH))
$(ACROSSBENCH) $(ACROSSBENCH)_postgres: $(call obj,tests/bench/cluster/acrossbench_work)
$(ACROSSBENCH)_postgres: TEST_LDFLAGS += -lpq
.PHONY: bench-across
bench-across:
	@$(MAKE) --no-print-directory deps
	@$(if $(NO_PEERS),,sh tests/bench/cluster/clusterbench_peers.sh)
	@$(MAKE) --no-print-directory $(PAR) all $(ACROSSBENCH) $(if $(NO_PEERS),,$(ACROSSBENCH)_postgres)
	@python3 -B tests/bench/cluster/acrossbench.py --build '$(BUILD)' $(BENCH_ARGS)

# Readers of the change feed, compared with etcd's watch: the same README.
WATCHBENCH := $(BUILD)/tests/bench/cluster/watchbench
build-tests: $(if $(KILN_TEST_LONG),$(WATCHBENCH))
$(WATCHBENCH): $(call obj,tests/bench/cluster/watchbench_etcd)
.PHONY: bench-watch
bench-watch:
	@$(MAKE) --no-print-directory deps
	@$(if $(NO_PEERS),,sh tests/bench/cluster/clusterbench_peers.sh)
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/bin/kiln kilnd $(WATCHBENCH)
	@python3 -B tests/bench/cluster/watchbench.py --build '$(BUILD)' $(BENCH_ARGS)

.PHONY: bench-split
bench-split:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) all $(ACROSSBENCH)
	@python3 -B tests/bench/cluster/splitbench.py --build '$(BUILD)' $(BENCH_ARGS)

# Measure, and rewrite the manual's tables: tests/bench/figures/README.md.  FIGURES selects sections.
# Only the programs and peers of those sections are built and installed.
FIGURES ?=
FIGURES_RUN = $(WITH_SQLITE) $(BENCH_PYTHON) -B tests/bench/figures/figures.py '$(BUILD)' $(FIGURES)
.PHONY: figures figures-programs
figures:
	@sh mk/deps.sh python3
	@targets=$$($(FIGURES_RUN) --targets) || exit; \
	[ -z "$$targets" ] || $(MAKE) --no-print-directory figures-programs FIGURES_TARGETS="$$targets"
	@$(FIGURES_RUN)

figures_need = $(filter $(1),$(notdir $(FIGURES_TARGETS)))
figures-programs:
	$(if $(call figures_need,peerbench storagebench),$(if $(ROCKSDB_PREFIX),, \
	    $(error these figures need RocksDB 11.8 or later: set ROCKSDB_PREFIX, see tests/bench/figures/README.md)))
	@$(MAKE) --no-print-directory deps
	@sh mk/deps.sh sqlite3 libsqlite3-dev liblmdb-dev python3-pandas python3-psycopg2 python3-lmdb $(if $(call figures_need,peerbench),$(DEPS_PEERS)) \
	    $(if $(call figures_need,storagebench),libsqlcipher-dev) $(if $(call figures_need,delay_relay),python3-sqlalchemy)
	@$(if $(call figures_need,clusterbench_load acrossbench_postgres delay_relay),sh tests/bench/cluster/clusterbench_peers.sh)
	@$(MAKE) --no-print-directory $(PAR) $(filter-out peerbench,$(FIGURES_TARGETS))
	@$(if $(call figures_need,peerbench),$(MAKE) --no-print-directory $(PAR) -C tests/bench/peers BUILD='$(abspath $(BUILD))')

# One million objects into a database that stays in build/demo, then every one of them checked.
DEMO_COUNT ?= 1m
DEMO_ARGS  ?=
.PHONY: demo
demo:
	@sh mk/deps.sh $(DEPS_PRODUCT)
	$(RUNS_MAKE)@bash mk/build_progress.sh '$(BUILD)' $(PAR) $(BUILD)/bin/gigatest
	@mk/demo.sh '$(BUILD)' demo $(DEMO_COUNT) $(DEMO_ARGS)

# Three nodes under load, the leader killed, and every acknowledged write read back from each.
.PHONY: demo-cluster
demo-cluster:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) $(BUILD)/bin/kiln $(BUILD)/bin/gigatest kilnd
	@TMPDIR='$(BUILD)' '$(BUILD)/bin/kiln' cluster demo
	@printf '\nNow the same with indexed records in a replicated database.\n\n'
	@TMPDIR='$(BUILD)' mk/demo_cluster.sh '$(BUILD)' 200k
	@printf '\nNow a database that is partitioned over many nodes.\n'
	@TMPDIR='$(BUILD)' mk/demo_partitions.sh '$(BUILD)' 1m
	@sh mk/deps.sh python3
	@$(MAKE) --no-print-directory $(PAR) all
	@TMPDIR='$(BUILD)' mk/demo_shop.sh '$(BUILD)' 10

# A long load with its report: make big COUNT=1g
COUNT    ?= 100m
BIG_ARGS ?=
.PHONY: big
big:
	@$(MAKE) --no-print-directory deps
	@$(MAKE) --no-print-directory $(PAR) all
	@mkdir -p '$(BUILD)/report'
	@mk/demo.sh '$(BUILD)' big $(COUNT) --html '$(abspath $(BUILD))/report/gigatest.html' \
	    --json '$(abspath $(BUILD))/report/gigatest.json' $(BIG_ARGS)
	@echo "reports: $(BUILD)/report/gigatest.html $(BUILD)/report/gigatest.json"
