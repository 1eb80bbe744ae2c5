/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/search/records_get_many.c -- the records of many ids, whose searches overlap.
 *
 * kiln_get_many finds the bodies.  What it cannot give, gathered records and bodies too large to be
 * lent, records_read reads one by one; the parts of a large record are read after its head.
 */
#include <string.h>

#include "engine/records/search/records_search.h"
#include "engine/records/store/records_state.h"
#include "ftk/bytes.h"
#include "ftk/mem.h"

enum { GROUP = 128 }; /* ids for one call of kiln_get_many, which works on fewer at a time */

enum outcome { UNREAD, ABSENT, FOUND };

struct group {
    struct records_txn *state;
    const struct dict_container *container;
    const uint64_t *ids;
    kiln_record *const *records;
    ftk_status rc;           /* of the body that stopped the call */
    struct ftk_error error;  /* and its words */
    uint8_t numbers[GROUP];  /* by key: of its id */
    uint8_t outcomes[GROUP]; /* by id */
};

static int
body_take(void *context, size_t key, kiln_slice value)
{
    struct group *group = context;
    size_t i = group->numbers[key];

    group->outcomes[i] = value.data == NULL ? ABSENT : FOUND;
    if (value.data == NULL)
        return 0;
    group->rc = records_head_decode(group->state, group->container, group->ids[i], value,
                                    group->records[i]);
    if (group->rc != FTK_OK)
        ftk_error_copy(&group->error, group->rc);
    return group->rc != FTK_OK;
}

/* Sets the outcome of each. */
static ftk_status
group_read(struct group *group, size_t count)
{
    const struct record_gather *gather = records_gathered(group->state, group->container);
    uint64_t bytes[GROUP];
    kiln_slice keys[GROUP];
    size_t n = 0;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(count <= GROUP);
    for (size_t i = 0; i < count; i++) {
        uint64_t id = group->ids[i];
        group->outcomes[i] = id == 0 ? ABSENT : UNREAD; /* row 0 is no record */
        if (id == 0 || (gather != NULL && id >= ftk_get_be64(&gather->keys[0])))
            continue;
        ftk_put_be64(&bytes[n], id);
        keys[n] = (kiln_slice){&bytes[n], sizeof(bytes[n])};
        group->numbers[n++] = (uint8_t)i;
    }
    if (n > 1)
        rc = kiln_get_many(group->state->txn, group->container->coll, keys, n, body_take, group);
    if (rc == FTK_CANCELED) {
        ftk_error_set(&group->error);
        return group->rc;
    }
    if (rc == FTK_TOOBIG)
        rc = FTK_OK;
    for (size_t i = 0; i < count && rc == FTK_OK; i++) {
        if (group->outcomes[i] == FOUND && group->records[i]->stored.directory_bytes > 0)
            rc = records_parts_read(group->state, group->container, group->ids[i],
                                    group->records[i]);
        if (group->outcomes[i] != UNREAD)
            continue;
        rc = records_read(group->state, group->container, group->ids[i], group->records[i]);
        group->outcomes[i] = rc == FTK_OK ? FOUND : ABSENT;
        rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
    }
    return rc;
}

ftk_status
records_read_many(struct records_txn *state, const struct dict_container *container,
                  const uint64_t *ids, size_t count, kiln_record *const *records, bool *found_out)
{
    struct group group;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(ids != NULL || count == 0);
    group.state = state;
    group.container = container;
    for (size_t i = 0; i < count; i++) {
        if (records[i] == NULL)
            return FTK_FAIL(FTK_INVALID, "one of the records is NULL");
    }
    for (size_t first = 0, n; first < count; first += n) {
        n = count - first < GROUP ? count - first : GROUP;
        group.ids = ids + first;
        group.records = records + first;
        FTK_TRY(group_read(&group, n));
        for (size_t i = 0; i < n; i++) {
            if (group.outcomes[i] == ABSENT)
                kiln_record_clear(group.records[i]);
            if (found_out != NULL)
                found_out[first + i] = group.outcomes[i] == FOUND;
            else if (group.outcomes[i] == ABSENT)
                FTK_TRY(records_absent_fail(container, group.ids[i]));
        }
    }
out:
    return rc;
}

kiln_status
kiln_record_get_many(kiln_txn *txn, kiln_container container, const uint64_t *ids, size_t count,
                     kiln_record *const *records, bool *found_out)
{
    const struct dict_container *found;
    struct records_txn *state;
    uint64_t *copies = NULL;
    ftk_status rc;

    if ((ids == NULL || records == NULL) && count > 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "ids or records is NULL"));
    if (txn != NULL && count > 0) { /* the transaction may have lent them, until its next read */
        FTK_TRY(FTK_NEW_ARRAY(&copies, count));
        memcpy(copies, ids, count * sizeof(*ids));
    }
    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    rc = records_read_many(state, found, copies, count, records, found_out);
out:
    for (size_t i = 0; rc != FTK_OK && i < count; i++) {
        if (records != NULL)
            kiln_record_clear(records[i]);
        if (found_out != NULL)
            found_out[i] = false;
    }
    ftk_free(copies);
    return extension_answer(txn, rc);
}
