# SPDX-License-Identifier: Apache-2.0
# mk/deps.mk -- the Debian packages that the build and the tests need.

# Any variant of libcurl has the headers, and their packages conflict.
DEPS_BUILD := gcc g++ make binutils libc6-dev pkg-config libaio-dev libjemalloc-dev libxxhash-dev \
              zlib1g-dev libncurses-dev libcunit1-dev libbenchmark-dev libuv1-dev \
              libjansson-dev libutf8proc-dev libicu-dev libedit-dev libssl-dev libsqlite3-dev \
              libmicrohttpd-dev libzstd-dev libpcre2-dev libpython3-dev libarchive-dev libexpat1-dev \
              $(if $(wildcard /usr/include/*/curl/curl.h),,libcurl4-openssl-dev)
# The part of them that libkiln alone needs.
DEPS_LIBRARY := gcc make binutils libc6-dev libaio-dev libxxhash-dev libutf8proc-dev zlib1g-dev \
              libjansson-dev libzstd-dev libssl-dev
# Debian 12 also has a later Rust, whose packages conflict with these.
DEPS_RUST  := librust-tokio-dev $(if $(wildcard /var/lib/dpkg/info/rustc-web.list), \
              cargo-web rust-web-clippy rustfmt-web,rustc cargo rust-clippy rustfmt)
# The Go module has no dependency.  Its example needs Raft, and its benchmark bbolt.
DEPS_GO    := golang-go git golang-github-hashicorp-raft-dev golang-github-hashicorp-go-msgpack-dev \
              golang-github-coreos-bbolt-dev
DEPS_DOCS  := mkdocs mkdocs-material python3-pymdownx mandoc
# What only tests use: the languages that load the library, ip for partitions, redis-cli.
DEPS_TEST  := wamerican unicode-data iso-codes tzdata python3 iproute2 redis-tools python3-redis \
              zsh mypy man-db python3-gevent sqlite3 chromium python3-prometheus-client openssl \
              libhiredis-dev gunicorn curl liblmdb-dev python3-django python3-sqlalchemy python3-pandas python3-pytest \
              zstd xz-utils bzip2 zip lmdb-utils rocksdb-tools tmux patchelf rsync git python3-greenlet python3-alembic \
              btrfs-progs $(DEPS_DOCS) $(DEPS_RUST) $(DEPS_GO)
DEPS_LINT  := clang-22 clang-tidy-22 clang-format shellcheck flake8 mypy libsqlite3-dev libpq-dev libdb5.3-dev \
              librocksdb-dev libsqlcipher-dev
DEPS_PEERS := liblmdb-dev librocksdb-dev libleveldb-dev libwiredtiger-dev wiredtiger libdb5.3-dev \
              libsqlite3-dev lmdb-utils fio python3
DEPS_FUZZ  := clang-22 libclang-rt-22-dev

# libraft comes as a package where apt offers 0.22; else replication/libraft.sh builds it.
DEPS_RAFT   = $(shell LC_ALL=C apt-cache policy libraft-dev 2>/dev/null | \
                sed -n 's/^ *Candidate: 0\.22\.[1-9].*/libraft-dev/p')

.PHONY: deps
deps:
	@sh mk/deps.sh $(DEPS_BUILD) $(DEPS_RAFT)
