/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/schema_apply.c -- brings one partition to a schema state (schema_change.h).
 *
 * The partition's dictionary is the current schema of its stored state, plus the indexes that it
 * has built for that state's pending change.
 */
#include <stdio.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/schema_change.h"
#include "engine/records/schema/dict_numbers.h"
#include "protocol/partitions/partition_claim.h"

/* How a new index is built. */
enum build {
    BUILD_NEVER, /* a trial */
    BUILD_AS_DEFINED,
    BUILD_NOW, /* a restore ends with all indexes ready */
};

struct decoded {
    struct partition_schema_state state;
    struct partition_schema current, pending;
};

static ftk_status
decoded_read(struct ftk_span bytes, struct decoded *decoded)
{
    ftk_status rc;

    FTK_TRY(partition_schema_state_decode(bytes, &decoded->state));
    FTK_TRY(partition_schema_read(decoded->state.current, &decoded->current));
    rc = partition_schema_read(decoded->state.pending, &decoded->pending);
out:
    return rc;
}

static void
decoded_release(struct decoded *decoded)
{
    partition_schema_release(&decoded->current);
    partition_schema_release(&decoded->pending);
}

/* ---- definitions with given numbers ---- */

static ftk_status
number_check(const char *name, uint32_t given, uint32_t wanted)
{
    if (given == wanted)
        return FTK_OK;
    return FTK_FAIL(FTK_CORRUPT, "'%.80s' has number %u in this partition, but %u in the schema",
                    name, given, wanted);
}

static ftk_status
container_define(kiln_txn *txn, const struct partition_container *container)
{
    kiln_container number;
    ftk_status rc;

    FTK_TRY(dict_number_next_set(txn, DICT_NUMBERED_CONTAINER, container->id));
    FTK_TRY(kiln_container_define(txn, container->name, &number));
    rc = number_check(container->name, number, container->id);
out:
    return rc;
}

static ftk_status
field_define(kiln_txn *txn, const struct partition_field *field)
{
    kiln_field number;
    ftk_status rc;

    FTK_TRY(dict_number_next_set(txn, DICT_NUMBERED_FIELD, field->number));
    FTK_TRY(kiln_container_field_define(txn, field->container, field->name, (kiln_type)field->type,
                                        field->container != 0 ? KILN_FIELD_LOCAL : 0, &number));
    rc = number_check(field->name, number, field->number);
out:
    return rc;
}

static ftk_status
index_define(kiln_txn *txn, const struct partition_index *index, const char *name, bool background)
{
    uint32_t flags = (index->unique ? KILN_UNIQUE : 0) | (background ? KILN_BACKGROUND : 0);
    kiln_index_part parts[KILN_INDEX_PARTS_MAX] = {0};
    kiln_index_options options = {sizeof(options),   name, index->container, parts,
                                  index->part_count, flags};
    kiln_index number;
    ftk_status rc;

    FTK_ASSERT(index->id != 0 && index->part_count <= KILN_INDEX_PARTS_MAX);
    for (uint32_t i = 0; i < index->part_count; i++) {
        const struct partition_index_part *part = &index->parts[i];

        parts[i] = (kiln_index_part){
            .field = part->field, .path = part->path, .path_count = part->path_count};
        if (part->transform[0] != 0) {
            char stored[sizeof("stored:") + PARTITION_SCHEMA_NAME_MAX]; /* it may be misspelled */

            (void)snprintf(stored, sizeof(stored), "stored:%s", part->transform);
            FTK_TRY(kiln_transform_find(stored, &parts[i].flags));
        }
        parts[i].flags |= part->descending ? KILN_DESCENDING : 0;
    }
    FTK_TRY(dict_number_next_set(txn, DICT_NUMBERED_INDEX, index->id));
    FTK_TRY(kiln_index_define(txn, &options, &number));
    rc = number_check(name, number, index->id);
out:
    return rc;
}

/* ---- from one schema to another ---- */

static bool
is_prepared(const struct decoded *stored, const struct partition_index *index)
{
    return index != NULL && partition_index_of(&stored->current, index->id) == NULL &&
           schema_change_builds(&stored->current, index);
}

static ftk_status
claims_drop(kiln_txn *txn, const struct partition_schema *from, const struct partition_schema *to)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < from->index_count && rc == FTK_OK; i++)
        if (from->indexes[i].unique && partition_index_of(to, from->indexes[i].id) == NULL)
            rc = batch__claims_drop(txn, from->indexes[i].id);
    return rc;
}

static ftk_status
drops_apply(kiln_txn *txn, const struct decoded *from, const struct partition_schema *to)
{
    ftk_status rc;

    FTK_TRY(claims_drop(txn, &from->current, to));
    FTK_TRY(claims_drop(txn, &from->pending, to));
    for (uint32_t i = 0; i < from->pending.index_count; i++) {
        const struct partition_index *index = &from->pending.indexes[i];

        if (is_prepared(from, index) && partition_index_of(to, index->id) == NULL)
            FTK_TRY(kiln_index_drop(txn, index->id));
    }
    for (uint32_t i = 0; i < from->current.index_count; i++)
        if (partition_index_of(to, from->current.indexes[i].id) == NULL)
            FTK_TRY(kiln_index_drop(txn, from->current.indexes[i].id));
    for (uint32_t i = 0; i < from->current.container_count; i++)
        if (partition_container_of(to, from->current.containers[i].id) == NULL)
            FTK_TRY(kiln_container_drop(txn, from->current.containers[i].id));
out:
    return rc;
}

/* A committed change cannot be refused.  If the records do not allow one of its indexes, a
 * background build fails for the same reason, and SCHEMA reports it. */
static ftk_status
index_commit(kiln_txn *txn, const struct partition_index *index, enum build build)
{
    bool background = build == BUILD_NEVER || (build == BUILD_AS_DEFINED && index->background);
    ftk_status rc = index_define(txn, index, index->name, background);

    if (!background && (rc == FTK_EXISTS || rc == FTK_TOOBIG || rc == FTK_CONSTRAINT))
        rc = index_define(txn, index, index->name, true);
    return rc;
}

static ftk_status
difference_apply(kiln_txn *txn, const struct decoded *from, const struct partition_schema *to,
                 enum build build)
{
    ftk_status rc;

    /* A trial starts from the current schema, without prepared indexes. */
    FTK_ASSERT(build != BUILD_NEVER || from->pending.index_count == 0);
    FTK_TRY(drops_apply(txn, from, to));
    for (uint32_t i = 0; i < to->container_count; i++) {
        const struct partition_container *container = &to->containers[i];
        const struct partition_container *old =
            partition_container_of(&from->current, container->id);

        if (old == NULL)
            FTK_TRY(container_define(txn, container));
        if (container->versions && (old == NULL || !old->versions))
            FTK_TRY(kiln_container_keep_versions(txn, container->id, 0));
    }
    for (uint32_t i = 0; i < to->field_count; i++)
        if (to->fields[i].number > from->current.field_last)
            FTK_TRY(field_define(txn, &to->fields[i]));
    for (uint32_t i = 0; i < to->index_count; i++) {
        const struct partition_index *index = &to->indexes[i];

        if (is_prepared(from, partition_index_of(&from->pending, index->id)))
            FTK_TRY(kiln_index_rename(txn, index->id, index->name));
        else if (partition_index_of(&from->current, index->id) == NULL)
            FTK_TRY(index_commit(txn, index, build));
    }
out:
    return rc;
}

ftk_status
batch_sql_schema_define(kiln_txn *txn, const struct partition_schema *schema)
{
    return difference_apply(txn, &(const struct decoded){0}, schema, BUILD_NOW);
}

/* ---- preparing ---- */

static ftk_status
keys_check(kiln_txn *txn, const struct decoded *wanted)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < wanted->current.container_count; i++) {
        const struct partition_container *old = &wanted->current.containers[i];
        const struct partition_container *next = partition_container_of(&wanted->pending, old->id);
        uint64_t count = 0;

        if (next != NULL && (next->key != old->key || next->rewrites != old->rewrites))
            FTK_TRY(kiln_container_count(txn, old->id, &count));
        if (count > 0 && next->key == old->key)
            FTK_TRY(FTK_FAIL(FTK_UNSUPPORTED,
                             "table '%.60s' has rows, so a column that is added over partitions "
                             "cannot have DEFAULT, NOT NULL or CHECK",
                             old->name));
        if (count > 0)
            FTK_TRY(FTK_FAIL(FTK_STATE, "container '%.80s' must be empty to set its partition key",
                             old->name));
    }
out:
    return rc;
}

/* An index that replaces one of the same name has a temporary name until the commit. */
static ftk_status
index_prepare(kiln_txn *txn, const struct partition_schema *current,
              const struct partition_index *index)
{
    const struct partition_index *other = partition_index_find(
        current, (struct ftk_span){(const uint8_t *)index->name, strlen(index->name)});
    char temporary[32];

    FTK_ASSERT(!index->background && partition_container_of(current, index->container) != NULL);
    snprintf(temporary, sizeof(temporary), "kiln.pending.%u", index->id);
    return index_define(txn, index,
                        other != NULL && other->id != index->id ? temporary : index->name, false);
}

/* The trial, which is rolled back, lets the engine check every definition. */
static ftk_status
prepare(kiln_txn *txn, const struct decoded *wanted)
{
    const struct decoded from = {.current = wanted->current};
    ftk_status rc;

    FTK_ASSERT(wanted->state.pending.size > 0);
    FTK_TRY(keys_check(txn, wanted));
    FTK_TRY(kiln_savepoint(txn));
    FTK_TRY(difference_apply(txn, &from, &wanted->pending, BUILD_NEVER));
    FTK_TRY(schema_compression_apply(txn, &wanted->current, &wanted->pending));
    FTK_TRY(kiln_savepoint_rollback(txn));
    for (uint32_t i = 0; i < wanted->pending.index_count; i++)
        if (schema_change_builds(&wanted->current, &wanted->pending.indexes[i]))
            FTK_TRY(index_prepare(txn, &wanted->current, &wanted->pending.indexes[i]));
out:
    return rc;
}

/* ---- the transaction ---- */

static uint8_t
rule_flags(const struct decoded *wanted, const struct partition_container *container)
{
    const struct partition_schema *current = &wanted->current;
    uint8_t flags = 0;

    if (wanted->state.pending.size > 0 &&
        schema_change_freezes(current, &wanted->pending, container))
        flags |= BATCH_RULE_FROZEN;
    for (uint32_t i = 0; i < current->index_count; i++)
        if (current->indexes[i].container == container->id &&
            partition_index_is_global(current, &current->indexes[i]))
            flags |= BATCH_RULE_GLOBAL;
    return flags;
}

static ftk_status
rules_store(kiln_txn *txn, kiln_coll coll, const struct decoded *wanted)
{
    struct ftk_buffer row = {0};
    ftk_status rc;

    batch__rules_head_add(&row, wanted->state.version, wanted->current.field_last);
    for (uint32_t i = 0; i < wanted->current.container_count; i++) {
        const struct partition_container *container = &wanted->current.containers[i];
        uint8_t flags = rule_flags(wanted, container);

        if (flags != 0 || container->key != 0)
            batch__rule_add(&row, container->id, container->key, flags);
        if (container->id_field != 0)
            batch__rule_add(&row, container->id | BATCH_SQL_ID_RULE, container->id_field, 0);
    }
    FTK_TRY(ftk_buffer_status(&row));
    rc = kiln_put(txn, coll, BATCH_RULES_KEY, strlen(BATCH_RULES_KEY), row.bytes, row.size, 0);
out:
    ftk_buffer_release(&row);
    return rc;
}

/* Could the change make a prepared part fail at its commit?  Drops and new partition keys are
 * pending first, and from then on the container is frozen.  But a revived copy may have missed the
 * pending state, and still have parts from before it. */
static bool
disturbs_parts(const struct decoded *stored, const struct decoded *wanted)
{
    bool disturbs = wanted->state.prepared > stored->state.revision;

    for (uint32_t i = 0; i < wanted->current.index_count; i++) {
        uint32_t id = wanted->current.indexes[i].id;

        disturbs |= partition_index_of(&stored->current, id) == NULL &&
                    !is_prepared(stored, partition_index_of(&stored->pending, id));
    }
    return disturbs;
}

static ftk_status
state_advance(kiln_txn *txn, struct ftk_span state, bool *waits_out)
{
    struct decoded stored = {0}, wanted = {0};
    struct ftk_buffer bytes = {0};
    kiln_slice row;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(txn, BATCH_RULES, KILN_COLL_CREATE, &coll));
    rc = kiln_get(txn, coll, BATCH_STATE_KEY, strlen(BATCH_STATE_KEY), &row);
    if (rc == FTK_OK)
        ftk_buffer_add(&bytes, row.data, row.size);
    FTK_TRY(rc == FTK_OK || rc == FTK_NOTFOUND ? ftk_buffer_status(&bytes) : rc);
    FTK_TRY(decoded_read(ftk_buffer_span(&bytes), &stored));
    FTK_TRY(decoded_read(state, &wanted));
    if (stored.state.revision >= wanted.state.revision)
        goto out;
    FTK_TRY(batch__locks_drain(txn, coll, disturbs_parts(&stored, &wanted), waits_out));
    if (*waits_out)
        goto out;
    FTK_TRY(difference_apply(txn, &stored, &wanted.current,
                             wanted.state.restoring ? BUILD_NOW : BUILD_AS_DEFINED));
    FTK_TRY(schema_compression_apply(txn, &stored.current, &wanted.current));
    if (wanted.state.pending.size > 0)
        FTK_TRY(prepare(txn, &wanted));
    FTK_TRY(schema_texts_apply(txn, coll, &stored.current, &wanted.current));
    FTK_TRY(batch__backfill_begin(txn, &wanted.current, &wanted.pending));
    FTK_TRY(rules_store(txn, coll, &wanted));
    rc = kiln_put(txn, coll, BATCH_STATE_KEY, strlen(BATCH_STATE_KEY), state.bytes, state.size, 0);
out:
    decoded_release(&stored);
    decoded_release(&wanted);
    ftk_buffer_release(&bytes);
    return rc;
}

/* It commits even without a change, which confirms the stored state that it has read. */
ftk_status
schema_apply(kiln_db *db, struct ftk_span state)
{
    struct ftk_error cause;
    bool waits = false;
    kiln_txn *txn;
    ftk_status rc = kiln_txn_begin(db, KILN_WRITE, &txn);

    if (rc != FTK_OK)
        return rc;
    if ((rc = state_advance(txn, state, &waits)) == FTK_OK && !waits)
        rc = batch__backfill_check(txn, &waits);
    if (rc == FTK_OK) {
        rc = kiln_txn_commit(txn);
        return rc == FTK_OK && waits
                   ? FTK_ANSWER(FTK_INUSE, "it waits for prepared transactions, or for a backfill")
                   : rc;
    }
    ftk_error_copy(&cause, rc);
    kiln_txn_abort(txn);
    ftk_error_set(&cause);
    return rc;
}
