/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_keys.c -- how an INTEGER PRIMARY KEY gives the id of its record.
 *
 * A key from 1 to SQL_KEYS_END - 1 is the id itself.  Any other key gets a *spare* id, from
 * SQL_KEYS_END on, so that it cannot take the id of a later row.
 */
#include "sql/catalog/sql_catalog.h"

kiln_status
sql_spare_id(kiln_txn *txn, kiln_container container, int64_t key, kiln_record *scratch,
             uint64_t *id_out)
{
    /* A linear congruential generator visits every offset, and leaves no runs of used ids. */
    for (uint64_t offset = 0 - (uint64_t)key;; offset = offset * 6364136223846793005U + 1) {
        *id_out = SQL_KEYS_END + offset % (SQL_KEYS_END / 2);
        kiln_status rc = kiln_record_get(txn, container, *id_out, scratch);
        if (rc != KILN_OK)
            return rc == KILN_NOTFOUND ? KILN_OK : rc;
    }
}

kiln_status
sql_key_last(kiln_txn *txn, kiln_container container, kiln_record *scratch, uint64_t *last_out)
{
    char name[SQL_NAME_BYTES];
    kiln_record_cursor *cursor = NULL;
    int64_t sequence;
    kiln_status rc;

    SQL_TRY(kiln_container_id_last(txn, container, last_out));
    if (*last_out >= SQL_KEYS_END) {
        SQL_TRY(kiln_record_cursor_open(txn, container, SQL_KEYS_END, &cursor));
        if ((rc = kiln_record_cursor_prev(cursor, last_out, scratch)) == KILN_NOTFOUND)
            *last_out = 0;
        else
            SQL_TRY(rc);
    }
    SQL_TRY(kiln_container_name(txn, container, name, sizeof(name)));
    SQL_TRY(sql_number_get(&(kiln_sql){.txn = txn}, "sequence", name, &sequence, NULL));
    if (sequence > 0 && (uint64_t)sequence > *last_out)
        *last_out = (uint64_t)sequence;
out:
    kiln_record_cursor_close(cursor);
    return rc;
}
