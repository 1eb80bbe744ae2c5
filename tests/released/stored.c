/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/released/stored.c -- writes and verifies the databases of stored.h.
 *
 *     stored closed|killed|huge DIR      write a database
 *     stored verify|verify-huge DIR      verify one
 *     stored define DIR                  define the fields and indexes again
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
define_again(const char *path)
{
    struct stored s = {0};
    kiln_db *db;

    OK(kiln_open(path, NULL, &db));
    OK(kiln_txn_begin(db, KILN_WRITE, &s.txn));
    stored_define(&s);
    OK(kiln_txn_commit(s.txn));
    OK(kiln_close(db));
}

int
main(int argc, char **argv)
{
    kiln_options options;
    bool verify, huge;
    kiln_db *db;

    CHECK(argc == 3);
    if (strcmp(argv[1], "define") == 0) {
        define_again(argv[2]);
        return 0;
    }
    verify = strstr(argv[1], "verify") != NULL;
    huge = strstr(argv[1], "huge") != NULL;
    kiln_options_init(&options);
    options.flags = (verify ? 0 : KILN_CREATE) | (huge ? KILN_EXTERNAL_LOG : 0);
    options.page_bytes = huge ? 65536 : 0;
    options.rfl_segment_bytes = 2 << 20;
    OK(kiln_open(argv[2], &options, &db));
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
