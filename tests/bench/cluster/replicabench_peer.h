/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/cluster/replicabench_peer.h -- gigatest's load, for systems other than kiln. */
#ifndef TESTS_BENCH_REPLICABENCH_PEER_H
#define TESTS_BENCH_REPLICABENCH_PEER_H

#include "gigatest/giga_names.h"

enum { PEER_TXN_ROWS = 100 };

struct peer_row {
    uint64_t id;
    const struct giga_name *first, *last;
    uint32_t age;
};

/* `open` and `insert` are called by each writer.  Any failure ends the program. */
struct peer_driver {
    void *(*open)(const char *target);
    void (*insert)(void *writer, const struct peer_row rows[PEER_TXN_ROWS]); /* one transaction */
};

extern const struct peer_driver peer_postgres_insert, peer_postgres_copy, peer_bdb;

/* Start site 0, 1 or 2 of a Berkeley DB group in the working directory.  Site 0 is the master, and
 * returns when both clients are up to date. */
void peer_bdb_start(int site, unsigned port, unsigned master_port);

[[noreturn]] void peer_die(const char *what, const char *why);
uint8_t *peer_big_endian(uint8_t *to, uint64_t number, int bytes); /* returns the end */

#endif
