/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/follow/follow_writer.c -- an application that knows nothing of its backup.
 *
 *   follow_writer DIR [full|os|lazy] [shared] [quiet] [archive=DIR] [key=FILE]
 *                 [log=DIR] [lazy_ms=N]
 *
 * Commit number N puts "N TIME" under the key "count", and N with padding under N modulo 1,000, in
 * the collection "c".  So the count determines the whole state.  Each line of input is a command,
 * and its reply is the count:
 *
 *   write COMMITS BYTES    run MILLISECONDS BYTES    checkpoint    erase    archive
 *   begin VALUES           a transaction that logs so many values of 4 KB, and stays open
 *   abort
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/clock.h"
#include "kiln.h"

enum { KEYS = 1000, VALUE_BYTES_MAX = 1 << 16 };

static kiln_db *db;
static kiln_coll coll;
static unsigned long long count;
static char value[VALUE_BYTES_MAX];

static void
must(kiln_status status)
{
    if (status == KILN_OK)
        return;
    fprintf(stderr, "follow_writer: %s\n", kiln_error_last()->text);
    exit(1);
}

static void
count_read(kiln_txn *txn)
{
    char text[64] = "0";
    kiln_slice found;

    if (kiln_get(txn, coll, "count", 5, &found) == KILN_OK)
        snprintf(text, sizeof(text), "%.*s", (int)found.size, (const char *)found.data);
    count = strtoull(text, NULL, 10);
}

static void
commit_one(size_t bytes)
{
    char key[16], text[64];
    kiln_txn *txn;

    must(kiln_txn_begin(db, KILN_WRITE, &txn));
    count_read(txn);
    count++;
    value[sprintf(value, "%012llu", count)] = '.';
    must(kiln_put(txn, coll, key, (size_t)sprintf(key, "%03llu", count % KEYS), value, bytes, 0));
    sprintf(text, "%llu %llu", count, (unsigned long long)ftk_clock_wall_ns());
    must(kiln_put(txn, coll, "count", 5, text, strlen(text), 0));
    must(kiln_txn_commit(txn));
}

static void
command_run(const char *verb, unsigned long number, size_t bytes)
{
    static kiln_txn *open;
    const uint64_t end_ns = ftk_clock_ns() + number * UINT64_C(1000000);

    for (unsigned long i = 0; strcmp(verb, "write") == 0 && i < number; i++)
        commit_one(bytes);
    while (strcmp(verb, "run") == 0 && ftk_clock_ns() < end_ns)
        commit_one(bytes);
    if (strcmp(verb, "checkpoint") == 0)
        must(kiln_checkpoint(db));
    if (strcmp(verb, "erase") == 0)
        must(kiln_erase(db, NULL, NULL));
    if (strcmp(verb, "archive") == 0)
        must(kiln_archive_now(db));
    if (strcmp(verb, "abort") == 0)
        kiln_txn_abort(open);
    if (strcmp(verb, "begin") != 0)
        return;
    must(kiln_txn_begin(db, KILN_WRITE, &open));
    for (unsigned long i = 0; i < number; i++)
        must(kiln_put(open, coll, &i, sizeof(i), value, 4000, 0));
}

static void
option_take(char *word, kiln_options *options, kiln_secret *secret)
{
    char *text = strchr(word, '=');

    if (text != NULL)
        *text++ = 0;
    if (strcmp(word, "os") == 0 || strcmp(word, "lazy") == 0)
        options->durability = *word == 'o' ? KILN_OS : KILN_LAZY;
    options->flags |= strcmp(word, "shared") == 0  ? KILN_SHARED
                      : strcmp(word, "quiet") == 0 ? KILN_NO_MONITOR
                                                   : 0;
    if (text == NULL)
        return;
    if (strcmp(word, "archive") == 0) {
        options->archive = kiln_archive_to_dir;
        options->archive_context = text;
    } else if (strcmp(word, "key") == 0) {
        secret->key_file = text;
        options->secret = secret;
    } else if (strcmp(word, "log") == 0) {
        options->rfl_dir = text;
    } else {
        options->lazy_ms = (uint32_t)strtoul(text, NULL, 10);
        options->checkpoint_ms = UINT32_MAX; /* a checkpoint would write lazy commits too */
    }
}

int
main(int argc, char **argv)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_secret secret = KILN_SECRET_INIT;
    char line[128];
    kiln_txn *txn;

    options.flags = KILN_CREATE;
    for (int i = 2; i < argc; i++)
        option_take(argv[i], &options, &secret);
    memset(value, '.', sizeof(value));
    must(kiln_open(argv[1], &options, &db));
    must(kiln_txn_begin(db, KILN_WRITE, &txn));
    must(kiln_coll_open(txn, "c", KILN_CREATE, &coll));
    count_read(txn);
    must(kiln_txn_commit(txn));
    while (printf("%llu\n", count) > 0 && fflush(stdout) == 0 && fgets(line, sizeof(line), stdin)) {
        char *at = line + strcspn(line, " \n");
        unsigned long number;

        *at++ = 0;
        number = strtoul(at, &at, 10);
        command_run(line, number, strtoul(at, NULL, 10) % VALUE_BYTES_MAX);
    }
    must(kiln_close(db));
    return 0;
}
