/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_prefetch.c -- fetches the rows of many lookups with few requests.
 *
 * A statement that writes many rows looks up a key, a parent or a child for each.  After TRIPS_MAX
 * requests its run becomes a *trial*: further lookups are only noted, and find nothing.  The trial
 * is rolled back, the noted lookups are fetched as lists, and the statement runs again.
 *
 * Only a run that has noted nothing counts.  So a trial that misleads costs time, but cannot change
 * a result.
 *
 * A noted lookup is a string of bytes, in which lookups that can share a request sort together:
 *
 *     partition (4)  |  MARK_ROWS or MARK_UNIQUE  container (4)  shape  |  values of equalities
 *
 * The *shape* is the filter without those values.  All after the partition is also the key of the
 * lookup's mark.
 */
#include <stdlib.h>

#include "client/sql/client_sql_locks.h"
#include "protocol/partitions/partition_page.h"

enum {
    TRIPS_MAX = 32,
    LATER_TRIPS_MAX = 2, /* once the transaction has had a trial */
    TRIALS_MAX = 8,      /* each level of a cascade needs one */
    LOOKUP_BYTES_MAX = 400,
    NOTED_BYTES_MAX = 64 << 20,
    LIST_MAX = 1000,
    CROSSED_LIST_MAX = 128, /* if several equalities vary, a partition tries their combinations */
    HINT_BYTES = 4,         /* the partition */
};

#define SAVEPOINT " \"kiln.trial\""

/* ---- noting ---- */

static bool
has_value(uint32_t op)
{
    return op != KILN_OP_EXISTS && op != SQL_MATCH_MISSING;
}

static bool
names_id(const struct partition_container *container, const struct sql_match *match)
{
    return match->op == KILN_OP_EQ && match->value.type == KILN_INT && match->path.collation == 0 &&
           (match->path.count == 0 ||
            (match->path.count == 1 && match->path.fields[0] == container->id_field));
}

/* PARTITION_NONE: the match selects none. */
static uint32_t
partition_of(const struct client_workspace *workspace, const struct partition_container *container,
             const struct sql_match *match)
{
    const struct partition_map *map = workspace->reading.call->map;
    const kiln_datum *value = &match->value;
    kiln_item key = {.type = (kiln_type)value->type, .integer = value->integer};

    if (map == NULL)
        return PARTITION_NONE;
    if (names_id(container, match))
        return partition_map_of_id(map, match->path.count == 0
                                            ? (uint64_t)value->integer
                                            : partition_id_of_key(value->integer));
    if (match->op != KILN_OP_EQ || match->path.count != 1 ||
        match->path.fields[0] != container->key)
        return PARTITION_NONE;
    if (key.type == KILN_TEXT || key.type == KILN_BYTES)
        key.data = (kiln_slice){value->data, value->size};
    else if (key.type != KILN_INT)
        return PARTITION_NONE;
    return client_sql_partition_of(map, &key);
}

/* Encode a filter.  Returns false if it cannot share a request with others. */
static bool
lookup_write(const struct client_workspace *workspace, const struct partition_container *container,
             const struct sql_filter *filter, struct ftk_buffer *bytes)
{
    const struct sql_match *first = filter->matches, *end = first + filter->count;
    uint32_t partition = PARTITION_NONE, equalities = 0;

    for (const struct sql_match *at = first; at < end; at++) {
        if (names_id(container, at)) {
            first = at;
            end = at + 1;
        }
    }
    for (const struct sql_match *at = first; at < end && partition == PARTITION_NONE; at++)
        partition = partition_of(workspace, container, at);
    ftk_buffer_clear(bytes);
    ftk_buffer_u32(bytes, partition);
    ftk_buffer_u8(bytes, MARK_ROWS);
    ftk_buffer_u32(bytes, container->id);
    ftk_buffer_u8(bytes, (uint8_t)(end - first));
    for (const struct sql_match *at = first; at < end; at++) {
        if (at->path.count > 1 || at->op == KILN_OP_IN ||
            (has_value(at->op) &&
             (at->value.type == KILN_DATUM_NULL || at->value.type > KILN_DATETIME)))
            return false;
        ftk_buffer_u8(bytes, (uint8_t)at->op);
        ftk_buffer_u32(bytes, at->path.count > 0 ? at->path.fields[0] : 0);
        ftk_buffer_u32(bytes, at->path.collation);
        if (at->op == KILN_OP_EQ)
            ftk_buffer_u8(bytes, (uint8_t)at->value.type);
        else if (has_value(at->op))
            partition_datum_put(bytes, &at->value);
    }
    for (const struct sql_match *at = first; at < end; at++) {
        if (at->op == KILN_OP_EQ)
            partition_datum_put(bytes, &at->value);
        equalities += at->op == KILN_OP_EQ;
    }
    return equalities > 0 && filter->first.limit == 0 && !bytes->failed &&
           bytes->size <= LOOKUP_BYTES_MAX;
}

/* Afterwards the lookup has the letter of `need`. */
static ftk_status
lookup_find(struct client_workspace *workspace, struct ftk_buffer *lookup, enum sql_need need)
{
    uint8_t *key = lookup->bytes + HINT_BYTES;
    const size_t size = lookup->size - HINT_BYTES;
    kiln_slice value;
    ftk_status rc = kiln_get(workspace->txn.handle, workspace->marks, key, size, &value);

    key[0] = need == SQL_NEED_UNIQUE ? MARK_UNIQUE : MARK_ROWS;
    if (rc == FTK_NOTFOUND && need == SQL_NEED_UNIQUE)
        rc = kiln_get(workspace->txn.handle, workspace->marks, key, size, &value);
    return rc;
}

static bool
has_rollback(struct ftk_span text)
{
    for (size_t i = 0; i + strlen("rollback") <= text.size; i++)
        if (sqlite3_strnicmp((const char *)text.bytes + i, "rollback", strlen("rollback")) == 0)
            return true;
    return false;
}

/* For want of a row, a trial could end the whole transaction with OR ROLLBACK or RAISE. */
static bool
may_end_transaction(const struct client_workspace *workspace)
{
    bool may = has_rollback(workspace->trial.text);

    for (uint32_t i = 0; i < workspace->schema.text_count && !may; i++)
        may = has_rollback(workspace->schema.texts[i].value);
    return may;
}

kiln_status
client_sql_lookup(void *context, kiln_container id, const struct sql_filter *filter,
                  enum sql_need need)
{
    struct client_workspace *workspace = context;
    const struct partition_container *container = partition_container_of(&workspace->schema, id);
    struct workspace_trial *trial = &workspace->trial;
    const uint32_t trips_max = workspace->txn.has_prefetched ? LATER_TRIPS_MAX : TRIPS_MAX;
    const bool notes =
        trial->is_allowed && trial->trips >= trips_max && trial->noted.size < NOTED_BYTES_MAX;
    const size_t reads = workspace->reads.size, rows = workspace->rows.size;
    ftk_status rc;

    if ((notes || workspace->txn.has_prefetched) && container != NULL &&
        !workspace->txn.is_ending && !(need == SQL_NEED_UNIQUE && workspace->txn.is_blind) &&
        lookup_write(workspace, container, filter, &trial->lookup)) {
        if (need == SQL_NEED_UNIQUE)
            workspace->txn.unique_tables |= UINT64_C(1) << id % 64;
        if ((rc = lookup_find(workspace, &trial->lookup, need)) != FTK_NOTFOUND)
            return rc;
        if (notes) {
            partition_span_put(&trial->noted, ftk_buffer_span(&trial->lookup));
            return ftk_buffer_status(&trial->noted);
        }
    }
    rc = client_sql_fetch(workspace, id, filter, need);
    if (workspace->base == NULL && workspace->kept.locks->purpose == LOCKS_READ &&
        workspace->rows.size == rows + sizeof(struct workspace_row)) {
        const struct workspace_row *row = (const void *)(workspace->rows.bytes + rows);

        client_locks_want(workspace->kept.locks,
                          (struct lock_wanted){{row->id, id, false}, .mode = ROW_WEAK});
    }
    if (trial->is_allowed && workspace->reads.size > reads && ++trial->trips == trips_max)
        trial->is_allowed = !may_end_transaction(workspace);
    return rc;
}

/* ---- fetching ---- */

/* Lookups of one shape, as one filter. */
struct group {
    struct ftk_span shape; /* with all that precedes it */
    kiln_container container;
    enum sql_need need;
    struct sql_filter filter;
    kiln_field fields[SQL_MATCHES_MAX];
    struct ftk_buffer lists[SQL_MATCHES_MAX]; /* the values of each equality */
};

static ftk_status
group_begin(struct group *group, struct ftk_span lookup)
{
    struct ftk_reader reader = {.left = lookup};

    (void)ftk_reader_u32(&reader);
    group->need = ftk_reader_u8(&reader) == MARK_UNIQUE ? SQL_NEED_UNIQUE : SQL_NEED_ROWS;
    group->container = ftk_reader_u32(&reader);
    group->filter.count = ftk_reader_u8(&reader);
    for (uint32_t i = 0; i < group->filter.count; i++) {
        struct sql_match *match = &group->filter.matches[i];

        *match = (struct sql_match){.op = ftk_reader_u8(&reader)};
        group->fields[i] = ftk_reader_u32(&reader);
        match->path =
            (kiln_path){&group->fields[i], group->fields[i] != 0, ftk_reader_u32(&reader)};
        if (match->op == KILN_OP_EQ)
            (void)ftk_reader_u8(&reader);
        else if (has_value(match->op))
            match->value = partition_datum_get(&reader);
        ftk_buffer_clear(&group->lists[i]);
    }
    FTK_REQUIRE(!reader.failed && reader.left.size > 0);
    group->shape = (struct ftk_span){lookup.bytes, lookup.size - reader.left.size};
    return FTK_OK;
}

static bool
datums_equal(const kiln_datum *a, const kiln_datum *b)
{
    return a->type == KILN_TEXT || a->type == KILN_BYTES
               ? ftk_bytes_compare(a->data, a->size, b->data, b->size) == 0
               : a->integer == b->integer;
}

/* Returns false if the group is then full.  The first equality arrives sorted. */
static bool
group_add(struct group *group, struct ftk_span lookup)
{
    struct ftk_reader reader = {.left = lookup};
    size_t varying = 0, longest = 0;
    bool is_sorted = true;

    (void)ftk_reader_span(&reader, group->shape.size);
    for (uint32_t i = 0; i < group->filter.count; i++) {
        struct ftk_buffer *list = &group->lists[i];
        const kiln_datum *values = (const void *)list->bytes;
        size_t count = list->size / sizeof(*values), at = is_sorted && count > 0 ? count - 1 : 0;

        if (group->filter.matches[i].op != KILN_OP_EQ)
            continue;
        const kiln_datum value = partition_datum_get(&reader);

        while (at < count && !datums_equal(&values[at], &value))
            at++;
        if (at == count)
            ftk_buffer_add(list, &value, sizeof(value));
        count = list->size / sizeof(value);
        is_sorted &= count == 1;
        varying += count > 1;
        longest = count > longest ? count : longest;
    }
    FTK_ASSERT(ftk_reader_ended(&reader));
    return longest < (varying > 1 ? CROSSED_LIST_MAX : LIST_MAX);
}

static ftk_status
group_fetch(struct client_workspace *workspace, struct group *group)
{
    for (uint32_t i = 0; i < group->filter.count; i++) {
        struct sql_match *match = &group->filter.matches[i];
        const kiln_datum *values = (const void *)group->lists[i].bytes;
        const uint32_t count = (uint32_t)(group->lists[i].size / sizeof(*values));

        if (group->lists[i].failed)
            return ftk_buffer_status(&group->lists[i]);
        if (count == 1)
            match->value = values[0];
        if (count > 1)
            *match = (struct sql_match){
                KILN_OP_IN, match->path, {KILN_DATUM_LIST, count, .list = values}};
    }
    return client_sql_fetch(workspace, group->container, &group->filter, group->need);
}

static int
lookup_compare(const void *left, const void *right)
{
    const struct ftk_span *a = left, *b = right;

    return ftk_bytes_compare(a->bytes, a->size, b->bytes, b->size);
}

static ftk_status
noted_fetch(struct client_workspace *workspace)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(&workspace->trial.noted)};
    struct ftk_buffer sorted = {0};
    const struct ftk_span *at, *end;
    struct group group = {0};
    ftk_status rc;

    while (reader.left.size > 0) {
        const struct ftk_span lookup = partition_span_get(&reader);

        ftk_buffer_add(&sorted, &lookup, sizeof(lookup));
    }
    FTK_TRY(ftk_buffer_status(&sorted));
    FTK_TRY(FTK_CHECK(sorted.bytes != NULL));
    qsort(sorted.bytes, sorted.size / sizeof(*at), sizeof(*at), lookup_compare);
    workspace->txn.has_prefetched = true;
    for (at = (const void *)sorted.bytes, end = at + sorted.size / sizeof(*at); at < end;) {
        const struct ftk_span *first = at;

        FTK_TRY(group_begin(&group, *at));
        while (group_add(&group, *at++) && at < end && at->size > group.shape.size &&
               memcmp(at->bytes, group.shape.bytes, group.shape.size) == 0)
            continue;
        FTK_TRY(group_fetch(workspace, &group));
        for (; first < at; first++)
            FTK_TRY(kiln_put(workspace->txn.handle, workspace->marks, first->bytes + HINT_BYTES,
                             first->size - HINT_BYTES, "", 0, 0));
    }
out:
    for (uint32_t i = 0; i < SQL_MATCHES_MAX; i++)
        ftk_buffer_release(&group.lists[i]);
    ftk_buffer_release(&sorted);
    return rc;
}

/* ---- running ---- */

static ftk_status
control_run(struct client_workspace *workspace, const char *text)
{
    return client_sql_status(&workspace->reading, workspace->sql,
                             kiln_sql_exec(workspace->sql, text));
}

static bool
has_ended(const struct client_workspace *workspace)
{
    return sqlite3_get_autocommit(kiln_sql_sqlite(workspace->sql)) != 0;
}

ftk_status
client_sql_prefetching(struct client_workspace *workspace, struct ftk_span text,
                       struct workspace_result *result, ftk_status (*run)(void *context),
                       void *context)
{
    const struct sql_counters counters = sql_counters_get(workspace->sql);
    struct workspace_trial *trial = &workspace->trial;
    struct workspace_txn *txn = &workspace->txn;
    const uint64_t changes = txn->changes;
    const size_t keys_used = txn->keys_used;
    struct ftk_error cause;
    ftk_status rc = control_run(workspace, "SAVEPOINT" SAVEPOINT), released;

    if (rc != FTK_OK)
        return rc;
    for (uint32_t trials = 0; rc == FTK_OK; trials++) {
        const bool has_undone = txn->has_undone;

        *trial = (struct workspace_trial){text, trials < TRIALS_MAX, .lookup = trial->lookup};
        rc = run(context);
        trial->is_allowed = false;
        if (trial->noted.size == 0 || has_ended(workspace))
            break;
        batch_sql_result_clear(result);
        /* The rows of the trial must never commit. */
        if ((rc = control_run(workspace, "ROLLBACK TO" SAVEPOINT)) != FTK_OK) {
            (void)sqlite3_exec(kiln_sql_sqlite(workspace->sql), "ROLLBACK", NULL, NULL, NULL);
            break;
        }
        sql_counters_set(workspace->sql, counters);
        txn->changes = changes;
        txn->keys_used = keys_used;
        txn->has_undone = has_undone;
        if ((rc = ftk_buffer_status(&trial->noted)) == FTK_OK)
            rc = noted_fetch(workspace);
        ftk_buffer_release(&trial->noted);
    }
    ftk_buffer_release(&trial->noted);
    ftk_buffer_release(&trial->lookup);
    if (has_ended(workspace))
        return rc;
    if (rc != FTK_OK)
        ftk_error_copy(&cause, rc);
    if ((released = control_run(workspace, "RELEASE" SAVEPOINT)) != FTK_OK) {
        (void)sqlite3_exec(kiln_sql_sqlite(workspace->sql), "ROLLBACK", NULL, NULL, NULL);
        return released;
    }
    if (rc != FTK_OK)
        ftk_error_set(&cause);
    return rc;
}
