/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/replicabench_peer.c -- gigatest's load for PostgreSQL and Berkeley DB.
 *
 *     replicabench_peer insert|copy WRITERS SECONDS CONNINFO
 *     replicabench_peer bdb WRITERS SECONDS PORT
 *     replicabench_peer bdb-client SITE PORT MASTER_PORT
 *
 * A load prints the rows that it has committed per second.  A client runs until it is killed.
 */
#include "tests/bench/cluster/replicabench_peer.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/thread.h"
#include "gigatest/giga_model.h"

enum { WRITERS_MAX = 64 };

static struct {
    const struct peer_driver *driver;
    struct giga_names *names;
    struct giga_model model;
    uint64_t end_ns;
    _Atomic uint64_t position;
} load;

void
peer_die(const char *what, const char *why)
{
    fprintf(stderr, "replicabench_peer: %s: %s\n", what, why);
    _exit(1);
}

uint8_t *
peer_big_endian(uint8_t *to, uint64_t number, int bytes)
{
    while (bytes-- > 0)
        *to++ = (uint8_t)(number >> (8 * bytes));
    return to;
}

static void
write_rows(void *writer)
{
    while (ftk_clock_ns() < load.end_ns) {
        uint64_t position = atomic_fetch_add(&load.position, PEER_TXN_ROWS);
        struct peer_row rows[PEER_TXN_ROWS];

        for (size_t i = 0; i < PEER_TXN_ROWS; i++) {
            struct giga_state state;
            uint64_t id = giga_model_load(&load.model, position + i, &state);

            rows[i] = (struct peer_row){id, &load.names->given[state.given],
                                        &load.names->family[state.family], state.age};
        }
        load.driver->insert(writer, rows);
    }
}

static double
load_run(size_t count, double seconds, const char *target)
{
    struct ftk_thread threads[WRITERS_MAX] = {0};
    void *writers[WRITERS_MAX];
    uint64_t begin_ns;

    giga_model_init(&load.model, &(struct giga_plan){.count = GIGA_COMBINATIONS, .seed = 1});
    if ((load.names = giga_names_new()) == NULL)
        peer_die("the names", "out of memory");
    for (size_t i = 0; i < count; i++)
        writers[i] = load.driver->open(target);
    begin_ns = ftk_clock_ns();
    load.end_ns = begin_ns + (uint64_t)(seconds * 1e9);
    for (size_t i = 0; i < count; i++)
        if (ftk_thread_start(&threads[i], "writer", write_rows, writers[i]) != FTK_OK)
            peer_die("a writer", ftk_error_last()->text);
    for (size_t i = 0; i < count; i++)
        ftk_thread_join(&threads[i]);
    return (double)atomic_load(&load.position) * 1e9 / (double)(ftk_clock_ns() - begin_ns);
}

static unsigned
number_of(const char *text)
{
    return (unsigned)strtoul(text, NULL, 10);
}

int
main(int argc, char **argv)
{
    if (argc != 5 || number_of(argv[2]) == 0 || number_of(argv[2]) > WRITERS_MAX)
        peer_die("usage", "see the top of replicabench_peer.c");
    if (strcmp(argv[1], "bdb-client") == 0) {
        peer_bdb_start((int)number_of(argv[2]), number_of(argv[3]), number_of(argv[4]));
        for (;;)
            pause();
    }
    if (strcmp(argv[1], "bdb") == 0) {
        peer_bdb_start(0, number_of(argv[4]), 0);
        load.driver = &peer_bdb;
    } else {
        load.driver = strcmp(argv[1], "copy") == 0 ? &peer_postgres_copy : &peer_postgres_insert;
    }
    printf("%.0f\n", load_run(number_of(argv[2]), strtod(argv[3], NULL), argv[4]));
    _exit(fflush(stdout) != 0); /* Berkeley DB's threads are still running */
}
