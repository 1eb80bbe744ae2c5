/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/schema_apply.c -- brings one partition to a schema state (schema_change.h).
 *
 * The partition's dictionary is the current schema of its stored state, plus the indexes that it
 * has built and the fields that it conceals for that state's pending change.  The index of a large
 * container is built in the background, and the partition has applied the state once that is ready.
 */
#include <stdio.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/schema_change.h"
#include "batch/schema_columns.h"
#include "batch/schema_fill.h"
#include "batch/schema_lists.h"
#include "batch/schema_settings.h"
#include "batch/schema_undo.h"
#include "batch/split_internal.h"
#include "engine/records/schema/dict_numbers.h"
#include "internal/kiln_provisional.h"
#include "protocol/partitions/partition_claim.h"

enum { FILL_STEPS_MAX = 32 }; /* of one call, after which the caller sees if the state is current */
enum { BUILD_WAIT_MS = 200 }; /* likewise */
enum { TEMPORARY_BYTES = sizeof(SCHEMA_TEMPORARY_NAME) + 10 };

/* How a new index is built. */
enum build {
    BUILD_NEVER,      /* a trial */
    BUILD_AS_DEFINED, /* a split's successor has no writers, and must not serve with a build left */
    BUILD_ONLINE,     /* that of a large container is also built in the background */
    BUILD_NOW,        /* a restore ends with all indexes ready */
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

static const char *
temporary_name(uint32_t number, char name[TEMPORARY_BYTES])
{
    snprintf(name, TEMPORARY_BYTES, SCHEMA_TEMPORARY_NAME "%u", number);
    return name;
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
field_define(kiln_txn *txn, const struct partition_schema *schema,
             const struct partition_field *field, const char *name)
{
    const uint32_t flags = (field->container != 0 ? KILN_FIELD_LOCAL : 0) |
                           (field->inferred ? KILN_FIELD_INFERRED : 0);
    const kiln_type base = schema_lists_base(schema, field);
    kiln_field number;
    ftk_status rc;

    FTK_TRY(dict_number_next_set(txn, DICT_NUMBERED_FIELD, field->number));
    FTK_TRY(kiln_container_field_define(txn, field->container, name, base, flags, &number));
    FTK_TRY(number_check(field->name, number, field->number));
    if (base != (kiln_type)field->type)
        rc = kiln_columns_set(txn, 0, &(kiln_column_info){.field = number}, 1);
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

    FTK_REQUIRE(index->id != 0 && index->part_count <= KILN_INDEX_PARTS_MAX);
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

static bool
is_concealed(const struct decoded *stored, uint32_t number)
{
    const struct partition_field *field = partition_field_of(&stored->pending, number);

    return field != NULL && schema_fill_is_new(&stored->current, &stored->pending, field);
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

/* The fields of a dropped container have gone with it. */
static ftk_status
fields_drop(kiln_txn *txn, const struct decoded *from, const struct partition_schema *to)
{
    const struct partition_schema *schemas[] = {&from->current, &from->pending};
    ftk_status rc = FTK_OK;

    for (size_t s = 0; s < 2; s++) {
        for (uint32_t i = 0; i < schemas[s]->field_count; i++) {
            const struct partition_field *field = &schemas[s]->fields[i];
            const bool exists =
                field->container == 0 || partition_container_of(to, field->container) != NULL;

            if (exists && partition_field_of(to, field->number) == NULL &&
                (s == 0 || is_concealed(from, field->number)))
                FTK_TRY(kiln_field_drop(txn, field->number));
        }
    }
out:
    return rc;
}

/* Names may be exchanged, so a first pass frees them all. */
static ftk_status
renames_apply(kiln_txn *txn, const struct decoded *from, const struct partition_schema *to,
              bool is_first)
{
    char name[TEMPORARY_BYTES];
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < to->container_count; i++) {
        const struct partition_container *next = &to->containers[i];
        const struct partition_container *old = partition_container_of(&from->current, next->id);

        if (old != NULL && strcmp(old->name, next->name) != 0)
            FTK_TRY(kiln_container_rename(txn, next->id,
                                          is_first ? temporary_name(next->id, name) : next->name));
    }
    for (uint32_t i = 0; i < to->field_count; i++) {
        const struct partition_field *next = &to->fields[i];
        const struct partition_field *old = partition_field_of(&from->current, next->number);

        if (old != NULL ? strcmp(old->name, next->name) != 0 : is_concealed(from, next->number))
            FTK_TRY(kiln_field_rename(txn, next->number,
                                      is_first ? temporary_name(next->number, name) : next->name));
    }
out:
    return rc;
}

/* The engine builds the indexes on such a field again. */
static ftk_status
fields_widen(kiln_txn *txn, const struct decoded *from, const struct partition_schema *to)
{
    ftk_status rc = FTK_OK;

    for (const struct partition_field *field = to->fields; field < to->fields + to->field_count;
         field++) {
        const struct partition_field *old = partition_field_of(&from->current, field->number);
        kiln_field number;

        if (field->type != PARTITION_ANY ||
            (old != NULL ? old->type == PARTITION_ANY : !is_concealed(from, field->number)))
            continue;
        if (schema_lists_base(to, field) != KILN_ANY) { /* each container keeps its type */
            if (old != NULL)
                FTK_TRY(kiln_columns_set(txn, 0, &(kiln_column_info){.field = field->number}, 1));
            continue;
        }
        FTK_TRY(kiln_container_field_define(txn, field->container, field->name, KILN_ANY,
                                            KILN_FIELD_WIDEN, &number));
        FTK_TRY(number_check(field->name, number, field->number));
    }
out:
    return rc;
}

/* A copy that has missed the pending state of a fill, as a revived one may, does all of it now. */
static ftk_status
fields_define(kiln_txn *txn, const struct decoded *from, const struct partition_schema *to,
              enum build build)
{
    bool fills = false;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < to->field_count; i++) {
        const struct partition_field *field = &to->fields[i];

        if (field->number <= from->current.field_last || is_concealed(from, field->number))
            continue;
        FTK_TRY(field_define(txn, to, field, field->name));
        if (build != BUILD_NEVER && schema_fill_is_new(&from->current, to, field)) {
            FTK_TRY(schema_fill_begin(txn, to, field));
            fills = true;
        }
    }
    if (fills)
        rc = schema_fill_end(txn, true);
out:
    return rc;
}

static bool
keeps_concealed_field(const struct decoded *from, const struct partition_schema *to)
{
    for (uint32_t i = 0; i < to->field_count; i++)
        if (is_concealed(from, to->fields[i].number))
            return true;
    return false;
}

/* A committed change cannot be refused.  If the records do not allow one of its indexes, a
 * background build fails for the same reason, and SCHEMA reports it.  A unique index is built at
 * once, because a writer could add a duplicate that fails its build. */
static ftk_status
index_commit(kiln_txn *txn, const struct partition_index *index, enum build build)
{
    bool background = build == BUILD_NEVER || (build != BUILD_NOW && index->background);
    ftk_status rc;

    if (build == BUILD_ONLINE && !index->unique)
        background |= kiln_index_wants_background(txn, index->container);
    rc = index_define(txn, index, index->name, background);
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
    FTK_REQUIRE(build != BUILD_NEVER || from->pending.index_count == 0);
    if (schema_fill_last(&from->current, &from->pending) != 0)
        FTK_TRY(schema_fill_end(txn, keeps_concealed_field(from, to)));
    FTK_TRY(drops_apply(txn, from, to));
    FTK_TRY(fields_drop(txn, from, to));
    FTK_TRY(renames_apply(txn, from, to, true));
    FTK_TRY(renames_apply(txn, from, to, false));
    FTK_TRY(fields_widen(txn, from, to));
    for (uint32_t i = 0; i < to->container_count; i++) {
        const struct partition_container *container = &to->containers[i];
        const struct partition_container *old =
            partition_container_of(&from->current, container->id);

        if (old == NULL)
            FTK_TRY(container_define(txn, container));
        if (container->versions && (old == NULL || !old->versions))
            FTK_TRY(kiln_container_keep_versions(txn, container->id, 0));
    }
    FTK_TRY(fields_define(txn, from, to, build));
    FTK_TRY(schema_lists_apply(txn, &from->current, to, build == BUILD_NEVER));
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

/* A new collection gets the compression of the stored schema, so the difference follows. */
static ftk_status
change_apply(kiln_txn *txn, const struct decoded *from, struct schema_settings to, enum build build)
{
    ftk_status rc;

    FTK_TRY(schema_settings_end(txn, &from->current, to));
    FTK_TRY(difference_apply(txn, from, to.schema, build));
    FTK_TRY(schema_settings_begin(txn, to));
    rc = schema_compression_apply(txn, &from->current, to.schema);
out:
    return rc;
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
                             "table '%.60s' has rows, which cannot get this DEFAULT, NOT NULL or "
                             "CHECK over partitions",
                             old->name));
        if (count > 0)
            FTK_TRY(FTK_FAIL(FTK_STATE, "container '%.80s' must be empty to set its partition key",
                             old->name));
    }
out:
    return rc;
}

/* An index that replaces one of the same name has a temporary name until the commit.  One that
 * repeats a background build is refused by the engine, unless that is ready. */
static ftk_status
index_prepare(kiln_txn *txn, const struct partition_schema *current,
              const struct partition_index *index, enum build build)
{
    const struct partition_index *other = partition_index_find(
        current, (struct ftk_span){(const uint8_t *)index->name, strlen(index->name)});
    const bool is_repeated = other != NULL && other->id == index->id;
    char temporary[TEMPORARY_BYTES];

    FTK_REQUIRE(!index->background && partition_container_of(current, index->container) != NULL);
    (void)temporary_name(index->id, temporary);
    if (is_repeated)
        return index_define(txn, index, index->name, false);
    return index_define(txn, index, other != NULL ? temporary : index->name,
                        build == BUILD_ONLINE &&
                            kiln_index_wants_background(txn, index->container));
}

/* The trial, which is rolled back, lets the engine check every definition. */
static ftk_status
prepare(kiln_txn *txn, const struct decoded *wanted, enum build build)
{
    const struct decoded from = {.current = wanted->current};
    const struct schema_settings settings = {
        .schema = &wanted->pending, .pending = &from.pending, .is_trial = true};
    char name[TEMPORARY_BYTES];
    ftk_status rc;

    FTK_REQUIRE(wanted->state.pending.size > 0);
    FTK_TRY(keys_check(txn, wanted));
    if (schema_is_undo(&wanted->current, &wanted->pending))
        FTK_TRY(schema_undo_check(txn, &wanted->current, &wanted->pending));
    FTK_TRY(kiln_savepoint(txn));
    FTK_TRY(change_apply(txn, &from, settings, BUILD_NEVER));
    FTK_TRY(kiln_savepoint_rollback(txn));
    for (uint32_t i = 0; i < wanted->pending.index_count; i++)
        if (schema_change_builds(&wanted->current, &wanted->pending.indexes[i]))
            FTK_TRY(index_prepare(txn, &wanted->current, &wanted->pending.indexes[i], build));
    for (uint32_t i = 0; i < wanted->pending.field_count; i++) {
        const struct partition_field *field = &wanted->pending.fields[i];

        if (!is_concealed(wanted, field->number))
            continue;
        FTK_TRY(field_define(txn, &wanted->pending, field, temporary_name(field->number, name)));
        FTK_TRY(schema_fill_begin(txn, &wanted->pending, field));
    }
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
    const uint32_t concealed_last = schema_fill_last(&wanted->current, &wanted->pending);
    struct ftk_buffer row = {0};
    ftk_status rc;

    batch__rules_head_add(&row, wanted->state.version, wanted->current.field_last);
    if (concealed_last != 0)
        batch__rule_add(&row, BATCH_FILL_RULE, concealed_last, 0);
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
 * pending state, and still have parts from before it.  A part also has the names of its columns,
 * and would lose a concealed field if it replaced a record after the fill has ended. */
static bool
disturbs_parts(const struct decoded *stored, const struct decoded *wanted)
{
    bool disturbs = wanted->state.prepared > stored->state.revision;

    disturbs |= schema_columns_differ(&stored->current, &wanted->current);
    disturbs |= keeps_concealed_field(stored, &wanted->current);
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
    struct schema_settings settings = {.schema = &wanted.current, .pending = &wanted.pending};
    struct ftk_buffer bytes = {0};
    enum build build = BUILD_ONLINE;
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
    rc = kiln_get(txn, coll, SPLIT_PROGRESS_KEY, strlen(SPLIT_PROGRESS_KEY), &row);
    settings.is_filling = rc == FTK_OK;
    settings.is_restoring = wanted.state.restoring;
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    if (settings.is_restoring)
        build = BUILD_NOW;
    else if (settings.is_filling)
        build = BUILD_AS_DEFINED;
    FTK_TRY(change_apply(txn, &stored, settings, build));
    if (wanted.state.pending.size > 0)
        FTK_TRY(prepare(txn, &wanted, build));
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

/* It commits even without a change, which confirms the stored state that it has read.  With `state`
 * NULL it only continues a fill. */
static ftk_status
step_commit(kiln_db *db, const struct ftk_span *state, bool *waits_inout, bool *fills_out)
{
    struct ftk_error cause;
    kiln_txn *txn;
    ftk_status rc = batch__writer_begin(db, &txn);

    if (rc != FTK_OK)
        return rc;
    if (state != NULL && (rc = state_advance(txn, *state, waits_inout)) == FTK_OK && *waits_inout)
        return kiln_txn_commit(txn);
    if (state != NULL && rc == FTK_OK)
        rc = batch__backfill_check(txn, waits_inout);
    if (rc == FTK_OK && (rc = schema_fill_step(txn, fills_out)) == FTK_OK)
        return kiln_txn_commit(txn);
    ftk_error_copy(&cause, rc);
    if ((rc = kiln_txn_rollback(txn)) != FTK_OK)
        return rc;
    ftk_error_set(&cause);
    return cause.status;
}

/* Find an index of the change that is still being built, or else 0.  A failed build undoes a
 * pending change.  That of a committed one is only reported by SCHEMA. */
static ftk_status
build_find(kiln_db *db, const struct decoded *wanted, kiln_index *index_out)
{
    const bool is_pending = wanted->state.pending.size > 0;
    const struct partition_schema *schema = is_pending ? &wanted->pending : &wanted->current;
    kiln_index_info info = {.size = sizeof(info)};
    kiln_txn *txn = NULL;
    ftk_status rc;

    *index_out = 0;
    FTK_TRY(kiln_txn_begin(db, KILN_READ, &txn));
    for (uint32_t i = 0; i < schema->index_count; i++) {
        const struct partition_index *index = &schema->indexes[i];

        if (is_pending ? !is_prepared(wanted, index) : index->background)
            continue;
        FTK_TRY(kiln_index_describe(txn, index->id, &info));
        if (is_pending && info.state == KILN_INDEX_FAILED)
            FTK_TRY(FTK_FAIL(info.failure, "%s", info.reason));
        if (info.state == KILN_INDEX_BUILDING)
            *index_out = index->id;
    }
out:
    kiln_txn_abort(txn);
    return rc;
}

/* The next call commits again, which slows a build down.  So this one waits for a while. */
static ftk_status
builds_await(kiln_db *db, struct ftk_span state, bool *waits_out)
{
    struct decoded wanted = {0};
    kiln_index index;
    ftk_status rc;

    FTK_TRY(decoded_read(state, &wanted));
    FTK_TRY(build_find(db, &wanted, &index));
    *waits_out = index != 0;
    if (*waits_out)
        rc = kiln_index_wait(db, index, BUILD_WAIT_MS, NULL, NULL);
out:
    decoded_release(&wanted);
    /* An index is not found if the partition has a later state, which has dropped it. */
    return rc == FTK_TIMEOUT || rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
schema_apply(kiln_db *db, struct ftk_span state)
{
    bool waits = false, fills = false;
    ftk_status rc = step_commit(db, &state, &waits, &fills);

    for (unsigned steps = 1; rc == FTK_OK && fills && steps < FILL_STEPS_MAX; steps++)
        rc = step_commit(db, NULL, &waits, &fills);
    if (rc == FTK_OK && !waits && !fills)
        rc = builds_await(db, state, &waits);
    if (rc == FTK_OK && (waits || fills))
        rc = FTK_ANSWER(FTK_INUSE, "it waits for prepared transactions, a fill or an index");
    return rc;
}
