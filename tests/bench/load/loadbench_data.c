/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/load/loadbench_data.c -- write generated rows as CSV, and verify a load of them. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/bench/load/loadbench_rows.h"

static const char usage[] =
    "usage: loadbench_data csv SEED FIRST COUNT       a header and these rows, numbered from 0\n"
    "       loadbench_data expected SEED FIRST COUNT  the count and the checksum of these rows\n"
    "       loadbench_data stored DIR CONTAINER       the same of a container\n";

static int
csv_write(uint64_t seed, uint64_t first, uint64_t count)
{
    static char block[64 << 10];
    struct loadbench_row row;
    char *to = block;

    for (size_t i = 0; i < LOADBENCH_COLUMNS; i++) {
        to = stpcpy(to, loadbench_names[i]);
        *to++ = i + 1 < LOADBENCH_COLUMNS ? ',' : '\n';
    }
    for (uint64_t i = 0; i < count && !ferror(stdout); i++) {
        if (to > block + sizeof(block) - LOADBENCH_LINE_MAX) {
            fwrite(block, 1, (size_t)(to - block), stdout);
            to = block;
        }
        loadbench_row_make(seed, first + i, &row);
        to = loadbench_row_write(&row, to);
    }
    fwrite(block, 1, (size_t)(to - block), stdout);
    if (fflush(stdout) == 0 && !ferror(stdout))
        return 0;
    perror("loadbench_data: standard output");
    return 1;
}

static int
summary_print(uint64_t count, uint64_t checksum)
{
    printf("%" PRIu64 " %016" PRIx64 "\n", count, checksum);
    return 0;
}

static int
expected_print(uint64_t seed, uint64_t first, uint64_t count)
{
    struct loadbench_row row;
    uint64_t checksum = 0;

    for (uint64_t i = 0; i < count; i++) {
        loadbench_row_make(seed, first + i, &row);
        checksum += loadbench_row_hash(&row);
    }
    return summary_print(count, checksum);
}

static void
require(kiln_status status)
{
    if (status != KILN_OK) {
        fprintf(stderr, "loadbench_data: %s\n", kiln_error_last()->text);
        exit(1);
    }
}

static int
stored_print(const char *directory, const char *name)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_field fields[LOADBENCH_COLUMNS];
    uint64_t count = 0, checksum = 0, id;
    kiln_record_cursor *cursor;
    kiln_container container;
    kiln_record *record;
    kiln_status status;
    kiln_type type;
    kiln_txn *txn;
    kiln_db *db;

    require(kiln_open(directory, &options, &db));
    require(kiln_txn_begin(db, KILN_READ, &txn));
    require(kiln_container_find(txn, name, &container));
    for (size_t i = 0; i < LOADBENCH_COLUMNS; i++)
        require(kiln_container_field_find(txn, container, loadbench_names[i], &fields[i], &type));
    require(kiln_record_new(&record));
    require(kiln_record_cursor_open(txn, container, 0, &cursor));
    for (; (status = kiln_record_cursor_next(cursor, &id, record)) == KILN_OK; count++)
        checksum += loadbench_record_hash(record, fields);
    require(status == KILN_NOTFOUND ? KILN_OK : status);
    kiln_record_cursor_close(cursor);
    kiln_record_free(record);
    kiln_txn_abort(txn);
    require(kiln_close(db));
    return summary_print(count, checksum);
}

int
main(int argc, char **argv)
{
    uint64_t numbers[3] = {0};
    bool good = argc == 5;

    if (argc == 4 && strcmp(argv[1], "stored") == 0)
        return stored_print(argv[2], argv[3]);
    for (int i = 0; good && i < 3; i++) {
        char *end;

        numbers[i] = strtoull(argv[2 + i], &end, 10);
        good = end > argv[2 + i] && *end == 0;
    }
    if (good && strcmp(argv[1], "csv") == 0)
        return csv_write(numbers[0], numbers[1], numbers[2]);
    if (good && strcmp(argv[1], "expected") == 0)
        return expected_print(numbers[0], numbers[1], numbers[2]);
    fputs(usage, stderr);
    return 2;
}
