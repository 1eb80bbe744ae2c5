/* SPDX-License-Identifier: Apache-2.0 */
/* batch/partition_copy.c -- see partition_copy.h. */
#include "batch/partition_copy.h"

#include <inttypes.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/schema_change.h"
#include "batch/schema_fill.h"
#include "engine/records/schema/index_failure.h"

enum { STEP_BYTES = 4 << 20, ITEM_BYTES = 16 }; /* the second is added for each value */

/* *takes_out is false if the copier skips the item. */
static ftk_status
owner_check(const struct partition_copier *copier, bool is_owned, bool *takes_out)
{
    *takes_out = is_owned;
    if (is_owned || copier->filters)
        return FTK_OK;
    return FTK_FAIL(FTK_FOREIGN, "the backup has data of another partition");
}

/* ---- the schema: a definition that the schema lacks must be one that it has dropped ---- */

static int
container_differs(void *context, const kiln_container_info *info)
{
    const struct partition_schema *schema = context;
    const struct partition_container *known = partition_container_of(schema, info->container);

    return known != NULL ? strcmp(known->name, info->name) != 0 : info->container > schema->id_last;
}

static int
field_differs(void *context, const kiln_field_info *info)
{
    const struct partition_schema *schema = context;
    const struct partition_field *known = partition_field_of(schema, info->field);

    if (strncmp(info->name, SCHEMA_TEMPORARY_NAME, strlen(SCHEMA_TEMPORARY_NAME)) == 0)
        return 0; /* it is concealed, and is not copied */
    if (known == NULL)
        return info->container == 0 || partition_container_of(schema, info->container) != NULL;
    return strcmp(known->name, info->name) != 0 || (int)known->type != (int)info->type;
}

static ftk_status
schema_check(struct partition_copier *copier)
{
    ftk_status rc = kiln_container_each(copier->from, container_differs, &copier->schema);

    if (rc == FTK_OK)
        rc = kiln_field_each(copier->from, field_differs, &copier->schema);
    return rc != FTK_CANCELED
               ? rc
               : FTK_ANSWER(FTK_FOREIGN,
                            "the backup has a container or field that the schema lacks");
}

/* ---- indexes that are not ready in the origin ---- */

typedef ftk_status index_step(kiln_txn *to, const kiln_index_info *origin);

static ftk_status
indexes_each(struct partition_copier *copier, index_step *step)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < copier->schema.index_count && rc == FTK_OK; i++) {
        kiln_index_info info = {.size = sizeof(info)};

        rc = kiln_index_describe(copier->from, copier->schema.indexes[i].id, &info);
        rc = rc == FTK_OK ? step(copier->to, &info) : rc == FTK_NOTFOUND ? FTK_OK : rc;
    }
    return rc;
}

static ftk_status
failure_copy(kiln_txn *to, const kiln_index_info *origin)
{
    bool by_records = origin->failure == KILN_EXISTS || origin->failure == KILN_CONSTRAINT ||
                      origin->failure == KILN_TOOBIG;

    return by_records ? index_fail(to, origin->index, origin->failure, origin->reason) : FTK_OK;
}

ftk_status
partition_copy_failures(struct partition_copier *copier)
{
    return indexes_each(copier, failure_copy);
}

/* A backup may have records that would make an unfinished build fail.  So a restore builds that
 * index after it has copied them. */
static ftk_status
build_defer(kiln_txn *to, const kiln_index_info *origin)
{
    return origin->state == KILN_INDEX_BUILDING
               ? index_fail(to, origin->index, KILN_EXISTS, "the build waits for a restore")
               : FTK_OK;
}

static ftk_status
build_restart(kiln_txn *to, const kiln_index_info *origin)
{
    return origin->state == KILN_INDEX_BUILDING ? kiln_index_resume(to, origin->index) : FTK_OK;
}

/* ---- records ---- */

size_t
partition_record_bytes(const kiln_record *record)
{
    size_t bytes = ITEM_BYTES;
    kiln_walk walk;
    kiln_item item;

    kiln_walk_begin(&walk, record);
    while (kiln_walk_next(&walk, &item) == KILN_OK)
        bytes +=
            ITEM_BYTES + (item.type == KILN_TEXT || item.type == KILN_BYTES ? item.data.size : 0);
    return bytes;
}

ftk_status
partition_copy_counters(struct partition_copier *copier, kiln_container container)
{
    kiln_container_info info = {.size = sizeof(info)};
    uint64_t last;
    ftk_status rc;

    FTK_TRY(kiln_container_describe(copier->from, container, &info));
    FTK_TRY(kiln_container_id_last(copier->from, container, &last));
    FTK_TRY(kiln_container_id_reserve(copier->to, container, last));
    if (info.flags & KILN_CONTAINER_VERSIONS)
        rc = kiln_container_keep_versions(copier->to, container, info.version_gone);
out:
    return rc;
}

static ftk_status
key_check(const struct partition_copier *copier, const struct partition_container *container,
          uint64_t id)
{
    kiln_item key;
    ftk_status rc = kiln_record_find(copier->record, container->key, 0, &key);

    if (rc == FTK_OK && batch__slot_of(&key, copier->share.modulus) == copier->share.remainder)
        return rc;
    return FTK_FAIL(FTK_CONSTRAINT,
                    "the id and the partition key of record %" PRIu64
                    " in '%.64s' would be in different partitions",
                    id, container->name);
}

ftk_status
partition_copy_record(struct partition_copier *copier, const struct partition_container *container,
                      uint64_t id)
{
    struct ftk_error cause;
    ftk_status rc;

    FTK_REQUIRE(partition_share_has_id(copier->share, id));
    if (copier->filters && container->key != 0)
        FTK_TRY(key_check(copier, container, id));
    copier->bytes += partition_record_bytes(copier->record);
    FTK_TRY(
        schema_fill_copy(copier->from, copier->to, container->id, copier->record, copier->scratch));
    rc = kiln_record_restore(copier->to, container->id, id, copier->record,
                             kiln_record_version(copier->record));
    if (rc != FTK_EXISTS)
        goto out;
    ftk_error_copy(&cause, rc); /* of the id, or else of a unique index */
    if ((rc = kiln_record_get(copier->to, container->id, id, copier->record)) == FTK_NOTFOUND) {
        ftk_error_set(&cause);
        rc = cause.status;
    }
out:
    return rc;
}

/* Returns FTK_NOTFOUND at the container's end, or if a backup lacks the container. */
static ftk_status
records_copy(struct partition_copier *copier, const struct partition_container *container,
             uint64_t *id)
{
    kiln_record_cursor *cursor = NULL;
    bool takes;
    ftk_status rc;

    FTK_TRY(kiln_record_cursor_open(copier->from, container->id, *id, &cursor));
    while (copier->bytes < copier->bytes_max &&
           (rc = kiln_record_cursor_next(cursor, id, copier->record)) == FTK_OK) {
        FTK_TRY(owner_check(copier, partition_share_has_id(copier->share, *id), &takes));
        if (takes)
            FTK_TRY(partition_copy_record(copier, container, *id));
        else
            copier->bytes += partition_record_bytes(copier->record);
        ++*id;
    }
    if (rc == FTK_NOTFOUND && (rc = partition_copy_counters(copier, container->id)) == FTK_OK)
        rc = FTK_ANSWER(FTK_NOTFOUND, "the container has no more records");
out:
    kiln_record_cursor_close(cursor);
    return rc;
}

/* ---- keys ---- */

static ftk_status
keys_copy(struct partition_copier *copier, const char *collection, struct partition_position *at)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    kiln_coll from, to;
    /* A request may be repeated to either successor of a split, so both get all request ids. */
    const struct partition_share share =
        request_id_is_collection(collection) ? (struct partition_share){1, 0} : copier->share;
    bool takes;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(copier->from, collection, 0, &from));
    FTK_TRY(batch__partition_collection(copier->to, collection, &to));
    FTK_TRY(kiln_cursor_open(copier->from, from, KILN_CURSOR_SCAN, &cursor));
    for (rc = kiln_cursor_seek(cursor, at->key, at->key_size); rc == FTK_OK;
         rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        if (copier->bytes >= copier->bytes_max) {
            memcpy(at->key, key.data, at->key_size = key.size);
            break;
        }
        FTK_TRY(owner_check(
            copier, partition_share_has_key(share, (struct ftk_span){key.data, key.size}), &takes));
        if (takes)
            FTK_TRY(kiln_put(copier->to, to, key.data, key.size, value.data, value.size, 0));
        copier->bytes += ITEM_BYTES + key.size + value.size;
    }
out:
    kiln_cursor_close(cursor);
    return rc;
}

static ftk_status
collections_copy(struct partition_copier *copier, bool (*is_wanted)(const char *name),
                 struct partition_position *at)
{
    char name[KILN_COLLECTION_NAME_MAX + 1];
    kiln_coll coll = at->coll > 0 ? at->coll - 1 : 0;
    ftk_status rc;

    while ((rc = kiln_coll_next(copier->from, coll, name, sizeof(name), &coll)) == FTK_OK) {
        at->key_size = coll == at->coll ? at->key_size : 0;
        at->coll = coll;
        if (is_wanted(name) && (rc = keys_copy(copier, name, at)) != FTK_NOTFOUND)
            return rc;
    }
    return rc;
}

ftk_status
partition_copy_requests(struct partition_copier *copier, struct partition_position *at)
{
    return collections_copy(copier, request_id_is_collection, at);
}

/* ---- everything ---- */

static bool
is_restored(const char *collection)
{
    return strcmp(collection, BATCH_RULES) != 0;
}

/* Request ids have no notes, so a split copies them once its source is sealed. */
static bool
is_followed(const char *collection)
{
    return is_restored(collection) && !request_id_is_collection(collection);
}

ftk_status
partition_copy_contents(struct partition_copier *copier, struct partition_position *at)
{
    ftk_status rc;

    for (uint32_t i = 0; at->coll == 0 && i < copier->schema.container_count; i++) {
        const struct partition_container *container = &copier->schema.containers[i];

        if (container->id < at->container)
            continue;
        at->id = container->id == at->container ? at->id : 0;
        at->container = container->id;
        if ((rc = records_copy(copier, container, &at->id)) != FTK_NOTFOUND)
            return rc;
    }
    return collections_copy(copier, copier->filters ? is_followed : is_restored, at);
}

ftk_status
partition_copy_step(struct partition_copy *copy, struct ftk_span state)
{
    struct partition_copier copier = {.share = copy->share, .bytes_max = STEP_BYTES};
    ftk_status rc;

    FTK_REQUIRE(copy->share.remainder < copy->share.modulus && copy->from != copy->to);
    FTK_TRY(partition_schema_decode(state, &copier.schema));
    FTK_TRY(kiln_record_new(&copier.record));
    FTK_TRY(kiln_record_new(&copier.scratch));
    FTK_TRY(kiln_txn_begin(copy->from, KILN_READ, &copier.from));
    if (copy->at.container == 0 && copy->at.coll == 0) {
        FTK_TRY(schema_check(&copier));
        FTK_TRY(schema_apply(copy->to, state));
    }
    FTK_TRY(batch__writer_begin(copy->to, &copier.to));
    FTK_TRY(partition_copy_failures(&copier));
    FTK_TRY(indexes_each(&copier, build_defer));
    rc = partition_copy_contents(&copier, &copy->at);
    copy->ended = rc == FTK_NOTFOUND;
    FTK_TRY(copy->ended ? indexes_each(&copier, build_restart) : rc);
    FTK_TRY(FTK_CHECK(copy->ended || copier.bytes >= STEP_BYTES));
    rc = kiln_txn_commit(copier.to);
    copier.to = NULL;
out:
    kiln_txn_abort(copier.to);
    kiln_txn_abort(copier.from);
    kiln_record_free(copier.record);
    kiln_record_free(copier.scratch);
    partition_schema_release(&copier.schema);
    return rc;
}
