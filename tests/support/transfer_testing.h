/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/transfer_testing.h -- what the tests of JSON, CSV and exports share. */
#ifndef TESTS_SUPPORT_TRANSFER_TESTING_H
#define TESTS_SUPPORT_TRANSFER_TESTING_H

#include <stdlib.h>
#include <string.h>

#include "batch/export/export_read.h"
#include "ftk/checksum.h"
#include "utils/commands/kiln_export.h"
#include "utils/formats/kiln_record_json.h"

/* A sum over names, types, depths and the bits of values, in their order; of any dictionary. */
static inline uint64_t
transfer_record_sum(kiln_txn *txn, const kiln_record *record)
{
    char name[KILN_NAME_MAX + 1];
    uint64_t sum = 0;
    kiln_walk walk;
    kiln_item item;

    kiln_walk_begin(&walk, record);
    while (kiln_walk_next(&walk, &item) == KILN_OK) {
        FTK_ASSERT(kiln_field_name(txn, item.field, name, sizeof(name)) == KILN_OK);
        sum = ftk_checksum(name, strlen(name), sum + item.type + 8 * item.depth);
        if (item.type == KILN_TEXT || item.type == KILN_BYTES)
            sum = ftk_checksum(item.data.data, item.data.size, sum);
        else if (item.type == KILN_DOUBLE)
            sum = ftk_checksum(&item.real, sizeof(item.real), sum);
        else if (item.type != KILN_GROUP)
            sum = ftk_checksum(&item.integer, sizeof(item.integer), sum);
    }
    return sum;
}

static inline FILE *
transfer_input(const void *bytes, size_t size)
{
    FILE *in = fmemopen((void *)(uintptr_t)bytes, size, "r");

    FTK_ASSERT(in != NULL);
    return in;
}

/* owner: *bytes_out is to be freed with free, also after an error. */
static inline ftk_status
transfer_export(kiln_txn *txn, char **bytes_out, size_t *size_out)
{
    FILE *out = open_memstream(bytes_out, size_out);
    ftk_status rc;

    FTK_ASSERT(out != NULL);
    rc = utils_export_write(txn, out, NULL, NULL, 1);
    FTK_ASSERT(fclose(out) == 0);
    return rc;
}

static inline ftk_status
transfer_import(kiln_txn *txn, const void *bytes, size_t size)
{
    FILE *in = transfer_input(bytes, size);
    uint64_t count;
    ftk_status rc = export_read(txn, in, (struct export_reading){0}, &count);

    fclose(in);
    return rc;
}

/* ---- for fuzz targets ------------------------------------------------------------------------ */

static kiln_db *transfer_db;

static inline void
transfer_db_close(void)
{
    FTK_ASSERT(kiln_close(transfer_db) == KILN_OK);
}

/* A write transaction of an empty database, to be aborted. */
static inline kiln_txn *
transfer_fuzz_begin(void)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_txn *txn;

    if (transfer_db == NULL) {
        options.flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS;
        FTK_ASSERT(kiln_open("fuzz", &options, &transfer_db) == KILN_OK);
        atexit(transfer_db_close);
    }
    FTK_ASSERT(kiln_txn_begin(transfer_db, KILN_WRITE, &txn) == KILN_OK);
    return txn;
}

#endif
