#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The kiln command loads OpenSSL and libedit only when it calls them (utils/kiln_deferred.c).
set -u
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

LD_DEBUG=files "$kiln" sql db --create 'CREATE TABLE t(a); INSERT INTO t VALUES (7)' 2>loaded.txt ||
    fault "the statements have failed"
says loaded.txt libsqlite3
[ -z "${KILN_SANITIZE:-}" ] || exit "$((faults > 0))" # its runtime loads other libraries
if grep -E 'file=lib(ssl|crypto|edit|stdc\+\+)\.so' loaded.txt; then
    fault "it loads the libraries above; utils/kiln_deferred.c may lack one of these functions:"
    nm -D --undefined-only "$kiln" | grep -E 'OPENSSL|el_|history'
fi

# The libraries that it loads allocate with its jemalloc too.
MALLOC_CONF=stats_print:true run 0 sql db 'SELECT a FROM t'
says err.txt jemalloc
for name in malloc calloc realloc free posix_memalign aligned_alloc memalign malloc_usable_size; do
    nm -D --defined-only "$kiln" | grep -qw "$name" || fault "it does not export $name"
done
exit "$((faults > 0))"
