/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/crash/follow_victim.c -- the application of follow_kills.py.  It knows nothing of backups.
 *
 *     follow_victim DIR                       check the database, and print its state
 *     follow_victim DIR JOURNAL SEED SHARED   commit until SIGTERM
 *
 * A state is the sum of the checksums of all items.  Each commit leads to a state that is new.
 * The journal gets "begin STATE PARENT NS" before a commit, and "done STATE LAZY NS" after it.
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/random.h"
#include "include/kiln.h"

enum { KEYS = 3000, VALUE_WORDS_MAX = 2500 };

static volatile sig_atomic_t stopped;
static kiln_db *db;
static kiln_txn *txn;
static kiln_coll coll;

static void
on_signal(int number)
{
    stopped = number;
}

static bool
found(kiln_status status)
{
    if (status == KILN_OK || status == KILN_NOTFOUND)
        return status == KILN_OK;
    fprintf(stderr, "follow_victim: %s\n", kiln_error_last()->text);
    exit(1);
}

static void
must(kiln_status status)
{
    (void)found(status == KILN_NOTFOUND ? KILN_INVALID : status);
}

static uint64_t
item_sum(kiln_slice key, kiln_slice value)
{
    return ftk_checksum(value.data, value.size, ftk_checksum(key.data, key.size, 0));
}

static uint64_t
state_read(void)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    uint64_t state = 0;

    must(kiln_txn_begin(db, 0, &txn));
    if (found(kiln_coll_open(txn, "items", 0, &coll)))
        must(kiln_cursor_open(txn, coll, 0, &cursor));
    for (bool more = cursor != NULL && found(kiln_cursor_first(cursor)); more;
         more = found(kiln_cursor_next(cursor))) {
        must(kiln_cursor_item(cursor, &key, &value));
        state += item_sum(key, value);
    }
    kiln_cursor_close(cursor);
    kiln_txn_abort(txn);
    return state;
}

/* Store `words` random words, or delete the key if that is 0.  Returns the change of the state. */
static uint64_t
item_change(struct ftk_random *random, uint64_t number, size_t words)
{
    static uint64_t bytes[VALUE_WORDS_MAX];
    kiln_slice key = {&number, sizeof(number)}, value = {bytes, words * sizeof(*bytes)}, old;
    uint64_t before = found(kiln_get(txn, coll, key.data, key.size, &old)) ? item_sum(key, old) : 0;

    for (size_t i = 0; i < words; i++)
        bytes[i] = ftk_random_next(random);
    if (words == 0) {
        (void)found(kiln_delete(txn, coll, key.data, key.size));
        return -before;
    }
    must(kiln_put(txn, coll, key.data, key.size, value.data, value.size, KILN_PUT_REPLACE));
    return item_sum(key, value) - before;
}

/* Most transactions are small.  Some span several log segments, and some are aborted. */
static uint64_t
transact(struct ftk_random *random, uint64_t parent, bool lazy, FILE *journal)
{
    uint64_t count = ftk_random_below(random, 300) == 0 ? 600 : ftk_random_below(random, 6);
    uint64_t state = parent;

    must(kiln_txn_begin(db, KILN_WRITE, &txn));
    must(kiln_coll_open(txn, "items", KILN_COLL_CREATE, &coll));
    state += item_change(random, KEYS, 2);
    for (uint64_t i = 0; i < count; i++) {
        size_t words = ftk_random_below(random, count > 6 || i == 4 ? VALUE_WORDS_MAX : 20);

        state += item_change(random, ftk_random_below(random, KEYS), words);
    }
    if (ftk_random_below(random, 10) == 0) {
        kiln_txn_abort(txn);
        return parent;
    }
    fprintf(journal, "begin %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", state, parent,
            ftk_clock_wall_ns());
    must(kiln_txn_commit(txn));
    fprintf(journal, "done %" PRIu64 " %d %" PRIu64 "\n", state, lazy, ftk_clock_wall_ns());
    return state;
}

static void
write_until_stopped(uint64_t seed, bool lazy, FILE *journal)
{
    struct ftk_random random;

    if (journal == NULL)
        abort();
    ftk_random_seed(&random, seed);
    setvbuf(journal, NULL, _IOLBF, 0);
    fprintf(journal, "\nopen\n"); /* a kill can leave a part of a line */
    for (uint64_t state = state_read(); !stopped; ftk_clock_sleep_ns(4000000))
        state = transact(&random, state, lazy, journal);
    fclose(journal);
}

int
main(int argc, char **argv)
{
    static const kiln_durability durabilities[] = {KILN_FULL, KILN_OS, KILN_LAZY};
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_secret secret = {.size = sizeof(secret), .key_file = getenv("KILN_KEY_FILE")};
    uint64_t seed = argc == 5 ? strtoull(argv[3], NULL, 10) : 0;

    signal(SIGTERM, on_signal);
    options.flags = argc == 5 ? KILN_CREATE | (argv[4][0] == '1' ? KILN_SHARED : 0) : 0;
    options.durability = durabilities[seed % 3];
    options.checkpoint_ms = seed % 2 == 0 ? 300 : 0;
    options.secret = secret.key_file != NULL ? &secret : NULL;
    must(kiln_open(argv[1], &options, &db));
    if (argc == 5) {
        write_until_stopped(seed, options.durability == KILN_LAZY, fopen(argv[2], "a"));
    } else {
        must(kiln_check(db, NULL));
        printf("%" PRIu64 "\n", state_read());
    }
    must(kiln_close(db));
    return 0;
}
