# kiln: build, test, install.  Plain GNU make; everything made goes below $(BUILD).
#
#   make              libraries and programs
#   make demo         install what the build needs, build, load a million objects and verify them
#   make test         install what the build needs, build, run every test
#   make help         all targets
#
# Variables: BUILD (build), CC, OPT (-O3 -g -fno-plt), NATIVE=1 (-march=native), WERROR=1, JOBS, PREFIX, DESTDIR,
# V=1 (show the commands).

BUILD  ?= build
PREFIX ?= /usr/local
SYMBOLS := -g
# The sanitizers' checks take long to optimise, and their reports need only line numbers.
OPT    ?= $(if $(SANITIZE),-O1 -g1,-O3 $(SYMBOLS) -fno-plt)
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
include mk/engine.mk
include mk/test.mk
include mk/campaigns.mk
include mk/aarch64.mk
include mk/bench.mk
include mk/bench_expiry.mk
include mk/bench_load.mk
include mk/bench_schema.mk
include mk/bench_feed.mk
include mk/bench_ycsb.mk
include mk/lint.mk
include mk/install.mk
include mk/cluster.mk
include mk/sql.mk
include mk/client.mk
include mk/icu.mk
include mk/parquet.mk
include mk/objects.mk
include mk/follow.mk
include mk/python.mk
include mk/node.mk
include mk/rust.mk
include mk/go.mk
include mk/deps.mk
include mk/packages.mk
include mk/docs.mk

.PHONY: clean
clean:
	rm -rf '$(BUILD)'

.PHONY: help
help:
	@echo 'Build and install:'
	@echo '  all                 libraries and programs, in $(BUILD); V=1 shows the commands'
	@echo '  deps                install the Debian packages that the build needs'
	@echo '  parquet             the plug-in for Parquet; installs Apache Arrow from conda-forge in ARROW_PREFIX'
	@echo '  seaweed             install SeaweedFS, the S3 server of the tests, from conda-forge in SEAWEED_PREFIX'
	@echo '  install, uninstall  set PREFIX ($(PREFIX)), DESTDIR, PYTHONDIR'
	@echo '  wheel, npm, deb     packages, in $(PACKAGES)'
	@echo '  crate               the Rust package with the sources of libkiln, in $(PACKAGES)'
	@echo '  go-package          the Go module with the static library, in $(PACKAGES)'
	@echo '  docs                the manual as a site with search, in $(BUILD)/docs/site'
	@echo '  dist, clean         write a source archive; remove $(BUILD)'
	@echo 'Try:'
	@echo '  demo                load and verify DEMO_COUNT ($(DEMO_COUNT)) records; DEMO_ARGS'
	@echo '  demo-cluster        load clusters, kill and add nodes, verify every record'
	@echo 'Test (docs/internals/testing.md):'
	@echo '  test                all suites, with the slow tests shortened'
	@echo '  test-long           all suites at full size, with a new seed'
	@echo '  NAME.run            one test, such as tests/unit/ftk/test_ftk_base.run'
	@echo '  test-node           only the tests of the Node binding'
	@echo '  test-rust           only the tests of the Rust crate, with clippy and rustfmt'
	@echo '  test-go             only the tests of the Go module, with gofmt, go vet and the race detector'
	@echo '  test-aarch64        the unit tests of the engine and SQL under qemu; AARCH64_TESTS selects some'
	@echo '  test-packages       install and run each kind of package; WAYS selects some'
	@echo '  asan, tsan          the tests under ASan and UBSan; under TSan'
	@echo '  coverage            line coverage of the tests'
	@echo '  crash               CRASH_STATES ($(CRASH_STATES)) simulated crash states'
	@echo '  crash-native        STATES ($(STATES)) crash states and KILLS ($(KILLS)) kills on real files'
	@echo '  damages             detect and rescue DAMAGES ($(DAMAGES)) damaged databases'
	@echo '  shortages           deny memory and descriptors for SHORTAGE_SECONDS ($(SHORTAGE_SECONDS))'
	@echo '  schedules           seeded thread interleavings for SCHEDULE_SECONDS ($(SCHEDULE_SECONDS))'
	@echo '  soak                clusters under faults; SOAK_SECONDS ($(SOAK_SECONDS)), SOAK_KILLS, SOAK_FRAMES'
	@echo '  fuzz                libFuzzer on each decoder for FUZZ_SECONDS ($(FUZZ_SECONDS))'
	@echo '  mutants             check that tests catch deliberate faults; MUTANTS or SINCE=COMMIT selects some'
	@echo '  CAMPAIGN.here       run a campaign in this tree; without .here it has a copy, and resumes unless RESTART=1'
	@echo 'Check the source:'
	@echo '  lint-new            the linters and type checkers that CI runs; LINT_FILES selects files'
	@echo '  lint, format        on the same files: lint-new at full depth, and cppcheck; reformat'
	@echo '  compile_commands    write $(BUILD)/compile_commands.json for editors'
	@echo 'Measure (docs/reference/performance.md):'
	@echo '  bench               microbenchmarks; BENCH_ARGS'
	@echo '  bench-peers         compare with LMDB, RocksDB, LevelDB, WiredTiger, Berkeley DB, SQLite'
	@echo '  bench-ycsb          YCSB against LMDB, RocksDB, LevelDB and WiredTiger; BENCH_ARGS=--help'
	@echo '  bench-service       what upkeep costs a service that writes in bursts, against RocksDB'
	@echo '  bench-usable        ranges, patches, backups, compaction; USABLE, BENCH_ARGS=--small'
	@echo '  bench-patterns      compare layers with one B+tree; BENCH_ARGS=--help'
	@echo '  bench-sql           TPC-H and short statements, against SQLite'
	@echo '  bench-rust          the Rust crate, against the same loops in C'
	@echo '  bench-go            the Go module, against bbolt; BENCH_ARGS=-help'
	@echo '  bench-shapes        the statements that ORMs write, against sqlite3; BENCH_ARGS=--help'
	@echo '  bench-interfaces    opens and calls from C, Python, Node and the command, against their peers; PARTS'
	@echo '  bench-tpcc          TPC-C from Python with one and four processes, against sqlite3'
	@echo '  bench-servers       DB-API programs on a cluster, against PostgreSQL; BENCH_ARGS=--help'
	@echo '  bench-load          files into a container, against DuckDB; ARROW_PREFIX, EARLIER_BUILD'
	@echo '  bench-arrow         a pandas DataFrame in and out, against DuckDB; ARROW_PREFIX=DIR'
	@echo '  bench-schema        DDL and introspection among 300 and 5,000 tables, against sqlite3'
	@echo '  bench-django        the tests of Django, against sqlite3; DJANGO_SOURCE=DIR, BENCH_ARGS=--short'
	@echo '  bench-sharing       several processes on one database, beside SQLite and LMDB'
	@echo '  bench-site          four web workers that write now and then, beside SQLite; BENCH_ARGS=--help'
	@echo '  bench-expiry        a writer while a million records expire; BENCH_ARGS=100000 for fewer'
	@echo '  bench-feed          loads with a change feed against none'
	@echo '  bench-follow        a writer during a continuous backup, and what a lost host costs; BENCH_ARGS=--help'
	@echo '  bench-storage       compression and encryption, beside RocksDB and SQLCipher; BENCH_ARGS=--help'
	@echo '  bench-cluster       compare a cluster with etcd and Redis; BENCH_ARGS=--help'
	@echo '  bench-across        transactions across partitions, against PostgreSQL; BENCH_ARGS=--help'
	@echo '  big                 load COUNT ($(COUNT)) records and write a report'
	@echo '  load-directory      load KILN_LOAD_ROWS from 200 files with kills, and verify; also load-partitions'
	@echo '  figures             regenerate the published tables and chart; FIGURES selects some'

-include $(shell find $(BUILD)/obj $(BUILD)/examples -name '*.d' 2>/dev/null)
