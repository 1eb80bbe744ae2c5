/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/released/stored.c -- a program that compiles against every release; see stored.h.
 *
 *     stored closed|killed|huge DIR      write a database
 *     stored verify|verify-huge DIR      verify one
 *     stored define DIR                  define the indexes again, after an open without options
 */
#include <stdio.h>
#include <stdlib.h>

#define OK(call) ((call) == KILN_OK ? (void)0 : fail(#call, kiln_error_last()->text))
#define CHECK(condition) ((condition) ? (void)0 : fail(#condition, "is false"))

static void
fail(const char *what, const char *why)
{
    (void)fprintf(stderr, "%s: %s\n", what, why);
    _Exit(1);
}

#include "stored.h"

static void
define_without_options(const char *path)
{
    struct stored s = {0};
    kiln_db *db;

    OK(kiln_open(path, NULL, &db));
    OK(kiln_txn_begin(db, KILN_WRITE, &s.txn));
    stored_define(&s);
    OK(kiln_txn_commit(s.txn));
    OK(kiln_close(db));
}

/* The first release had no member but these, so its programs may leave the others unset. */
static void
define_without_initializer(kiln_db *db)
{
    kiln_index_part part;
    kiln_index_options options = {sizeof(options), "unset", 0, &part, 1, 0};
    kiln_index index;
    kiln_txn *txn;

    memset(&part, 0xa5, sizeof(part));
    part.path = NULL;
    part.path_count = part.flags = 0;
    OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    OK(kiln_field_define(txn, "born", KILN_INT, &part.field));
    OK(kiln_index_define(txn, &options, &index));
    kiln_txn_abort(txn);
}

int
main(int argc, char **argv)
{
    struct {
        kiln_options options;
        uint64_t guard;
    } with = {.guard = STORED_GUARD};
    bool verify, huge;
    kiln_db *db;

    CHECK(argc == 3);
    if (strcmp(argv[1], "define") == 0) {
        define_without_options(argv[2]);
        return 0;
    }
    verify = strstr(argv[1], "verify") != NULL;
    huge = strstr(argv[1], "huge") != NULL;
    kiln_options_init(&with.options);
    CHECK(with.options.size == sizeof(with.options) && with.guard == STORED_GUARD);
    with.options.flags = (verify ? 0 : KILN_CREATE) | (huge ? KILN_EXTERNAL_LOG : 0);
    with.options.page_bytes = huge ? 65536 : 0;
    with.options.rfl_segment_bytes = 2 << 20;
    OK(kiln_open(argv[2], &with.options, &db));
    if (verify && !huge)
        define_without_initializer(db);
    if (verify) {
        (huge ? stored_verify_huge : stored_verify)(db);
    } else if (huge) {
        stored_write_huge(db);
    } else {
        stored_write_half(db, 0);
        OK(kiln_checkpoint(db));
        stored_write_aborted(db);
        stored_write_half(db, 1);
        stored_write_aborted(db);
    }
    if (strcmp(argv[1], "killed") == 0)
        _Exit(0);
    OK(kiln_close(db));
    return 0;
}
