/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_sql_concurrent.c -- see batch_sql_concurrent.h. */
#include "batch/batch_sql_concurrent.h"

#include "engine/records/schema/dict_numbers.h"
#include "ftk/mem.h"
#include "ftk/thread.h"
#include "sql/sql_partitions.h"

#define SEQUENCE_PREFIX "sequence/" /* in SQL_OBJECTS; those counters are data, not schema */

void
batch_sql_result_clear(struct workspace_result *result)
{
    ftk_buffer_release(&result->columns);
    ftk_buffer_release(&result->types);
    ftk_buffer_release(&result->rows);
    result->width = result->row_count = result->changes = result->rows_sum = 0;
    result->code = 0;
}

void
batch_sql_list_write(struct resp_out out, const char *name, uint64_t count,
                     const struct ftk_buffer *elements)
{
    resp_text(out, name);
    resp_array(out, count);
    ftk_buffer_add(out.buffer, elements->bytes, elements->size);
    out.buffer->failed |= elements->failed;
}

struct last_key {
    kiln_container container;
    int64_t key;
};

static struct ftk_mutex mutex = FTK_MUTEX_INIT; /* guards the list and its private members */
static struct batch_sql_shared *first;

static struct batch_sql_shared **
link_of(const kiln_db *db)
{
    struct batch_sql_shared **link = &first;

    while (*link != NULL && (*link)->db != db)
        link = &(*link)->next;
    return link;
}

static ftk_status
shared_new(const kiln_db *db, struct batch_sql_shared **shared_out)
{
    struct row_locks *row_locks = row_locks_new(0, false);

    if (row_locks == NULL || FTK_NEW(shared_out) != FTK_OK) {
        row_locks_release(row_locks);
        return FTK_FAIL(FTK_NOMEM, "out of memory for a connection");
    }
    (*shared_out)->db = db;
    (*shared_out)->row_locks = row_locks;
    return FTK_OK;
}

ftk_status
batch_sql_shared_hold(const kiln_db *db, struct batch_sql_shared **shared_out)
{
    struct batch_sql_shared **link;
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&mutex);
    link = link_of(db);
    if (*link == NULL)
        rc = shared_new(db, link);
    if ((*shared_out = *link) != NULL)
        (*link)->references++;
    ftk_mutex_unlock(&mutex);
    return rc;
}

void
batch_sql_shared_release(struct batch_sql_shared *shared)
{
    if (shared == NULL)
        return;
    ftk_mutex_lock(&mutex);
    if (--shared->references == 0) {
        FTK_ASSERT(shared->workspaces == 0);
        *link_of(shared->db) = shared->next;
        row_locks_release(shared->row_locks);
        ftk_buffer_release(&shared->keys);
        ftk_free(shared);
    }
    ftk_mutex_unlock(&mutex);
}

int64_t
batch_sql_key_choose(void *db, kiln_container container, int64_t proposed)
{
    struct batch_sql_shared *shared;

    ftk_mutex_lock(&mutex);
    if ((shared = *link_of(db)) != NULL && (uint64_t)proposed <= SQL_KEYS_END / 2) {
        struct last_key *keys = (void *)shared->keys.bytes;
        size_t left = shared->keys.size / sizeof(*keys);

        for (; left > 0 && keys->container != container; left--)
            keys++;
        if (left == 0)
            ftk_buffer_add(&shared->keys, &(struct last_key){container, proposed}, sizeof(*keys));
        else if (shared->workspaces > 0 && keys->key >= proposed)
            proposed = ++keys->key;
        else
            keys->key = proposed;
    }
    ftk_mutex_unlock(&mutex);
    return proposed;
}

static ftk_status
texts_copy(kiln_txn *from, kiln_txn *to, const char *collection, const char *omitted)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(from, collection, 0, &coll));
    FTK_TRY(kiln_cursor_open(from, coll, 0, &cursor));
    FTK_TRY(kiln_coll_open(to, collection, KILN_COLL_CREATE, &coll));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        if (omitted == NULL || key.size < strlen(omitted) ||
            memcmp(key.data, omitted, strlen(omitted)) != 0)
            FTK_TRY(kiln_put(to, coll, key.data, key.size, value.data, value.size, 0));
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
batch_sql_schema_copy(kiln_txn *from, kiln_txn *to)
{
    ftk_status rc;

    FTK_TRY(texts_copy(from, to, SQL_DECLARATIONS, NULL));
    FTK_TRY(texts_copy(from, to, SQL_OBJECTS, SEQUENCE_PREFIX));
    rc = dict_rows_copy(from, to);
out:
    return rc;
}
