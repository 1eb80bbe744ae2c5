/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_witness.c -- see batch_witness.h. */
#include "batch/batch_witness.h"

#include <string.h>

#include "ftk/checksum.h"
#include "ftk/mem.h"

uint64_t
batch_witness_hash(struct ftk_span json)
{
    return ftk_checksum(json.bytes, json.size, 0);
}

struct batch_witness
batch_witness_read(struct ftk_reader *row)
{
    const uint64_t id = ftk_reader_u64(row);

    return (struct batch_witness){id, ftk_reader_u64(row)};
}

static ftk_status
witness_take(kiln_txn *txn, kiln_container container, struct batch_witness *witness)
{
    kiln_record_cursor *cursor = NULL;
    kiln_record *record = NULL;
    char *json = NULL;
    size_t size = 0;
    ftk_status rc;

    FTK_TRY(kiln_record_new(&record));
    if (witness->id == 0) {
        FTK_TRY(kiln_record_cursor_open(txn, container, 0, &cursor));
        FTK_TRY(kiln_record_cursor_prev(cursor, &witness->id, record));
    }
    FTK_TRY(kiln_record_get(txn, container, witness->id, record));
    (void)kiln_record_to_json(txn, record, witness->id, NULL, 0, &size); /* it only measures */
    FTK_TRY(ftk_alloc(size + 1, (void **)&json));
    FTK_TRY(kiln_record_to_json(txn, record, witness->id, json, size + 1, &size));
    witness->hash = batch_witness_hash((struct ftk_span){(const uint8_t *)json, size});
out:
    ftk_free(json);
    kiln_record_cursor_close(cursor);
    kiln_record_free(record);
    return rc;
}

ftk_status
batch_witness_store(kiln_txn *txn, kiln_container container, uint64_t id, kiln_coll coll,
                    struct ftk_span key)
{
    uint8_t row[BATCH_WITNESSES_MAX][BATCH_WITNESS_BYTES];
    struct batch_witness witness = {.id = id};
    kiln_slice old = {0};
    size_t count;
    ftk_status rc;

    FTK_TRY(witness_take(txn, container, &witness));
    if ((rc = kiln_get(txn, coll, key.bytes, key.size, &old)) != FTK_NOTFOUND)
        FTK_TRY(rc);
    count = (old.size < sizeof(row) ? old.size : sizeof(row)) / sizeof(*row);
    if (count > 0)
        memcpy(row, old.data, count * sizeof(*row));
    if (count == BATCH_WITNESSES_MAX)
        memmove(row[1], row[2], (--count - 1) * sizeof(*row));
    ftk_put_le64(row[count], witness.id);
    ftk_put_le64(row[count] + 8, witness.hash);
    rc = kiln_put(txn, coll, key.bytes, key.size, row, (count + 1) * sizeof(*row), 0);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}
