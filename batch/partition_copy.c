/* SPDX-License-Identifier: Apache-2.0 */
/* batch/partition_copy.c -- see partition_copy.h. */
#include "batch/partition_copy.h"

#include <string.h>

#include "batch/batch_internal.h"
#include "batch/schema_change.h"

enum { STEP_BYTES = 4 << 20, ITEM_BYTES = 16 }; /* the second is added for each value */

struct step {
    struct partition_copy *copy;
    struct partition_schema schema;
    kiln_txn *from, *to;
    kiln_record *record;
    size_t bytes;
};

static ftk_status
owner_check(bool is_owned)
{
    return is_owned ? FTK_OK : FTK_FAIL(FTK_FOREIGN, "the backup has data of another partition");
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

    if (known == NULL)
        return info->container == 0 || partition_container_of(schema, info->container) != NULL;
    return strcmp(known->name, info->name) != 0 || (int)known->type != (int)info->type;
}

static ftk_status
schema_check(struct step *step)
{
    ftk_status rc = kiln_container_each(step->from, container_differs, &step->schema);

    if (rc == FTK_OK)
        rc = kiln_field_each(step->from, field_differs, &step->schema);
    return rc != FTK_CANCELED
               ? rc
               : FTK_ANSWER(FTK_FOREIGN,
                            "the backup has a container or field that the schema lacks");
}

/* ---- records ---- */

static size_t
record_bytes(const kiln_record *record)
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

/* The ids and versions of deleted records stay used. */
static ftk_status
container_end(struct step *step, const kiln_container_info *info)
{
    uint64_t last;
    ftk_status rc;

    FTK_TRY(kiln_container_id_last(step->from, info->container, &last));
    FTK_TRY(kiln_container_id_reserve(step->to, info->container, last));
    if (info->flags & KILN_CONTAINER_VERSIONS)
        rc = kiln_container_keep_versions(step->to, info->container, info->version_gone);
out:
    return rc;
}

/* Returns FTK_NOTFOUND at the container's end, or if the backup lacks the container. */
static ftk_status
records_copy(struct step *step, kiln_container container)
{
    kiln_container_info info = {.size = sizeof(info)};
    struct partition_copy *copy = step->copy;
    kiln_record_cursor *cursor = NULL;
    ftk_status rc;

    FTK_TRY(kiln_container_describe(step->from, container, &info));
    FTK_TRY(kiln_record_cursor_open(step->from, container, copy->id, &cursor));
    while (step->bytes < STEP_BYTES &&
           (rc = kiln_record_cursor_next(cursor, &copy->id, step->record)) == FTK_OK) {
        FTK_TRY(owner_check(partition_share_has_id(copy->share, copy->id)));
        step->bytes += record_bytes(step->record);
        rc = kiln_record_restore(step->to, container, copy->id, step->record,
                                 kiln_record_version(step->record));
        FTK_TRY(rc == FTK_EXISTS ? FTK_OK : rc); /* an earlier step or copy has added it */
    }
    if (rc == FTK_NOTFOUND && (rc = container_end(step, &info)) == FTK_OK)
        rc = FTK_ANSWER(FTK_NOTFOUND, "the container has no more records");
out:
    kiln_record_cursor_close(cursor);
    return rc;
}

/* ---- keys ---- */

/* Returns FTK_NOTFOUND at the collection's end. */
static ftk_status
keys_copy(struct step *step, kiln_coll from, const char *name)
{
    struct partition_copy *copy = step->copy;
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    kiln_coll to;
    ftk_status rc;

    if (strcmp(name, BATCH_REQUESTS) == 0 || strcmp(name, BATCH_RULES) == 0)
        return FTK_ANSWER(FTK_NOTFOUND, "the collection is not copied");
    FTK_TRY(kiln_coll_open(step->to, name, KILN_COLL_CREATE, &to));
    FTK_TRY(kiln_cursor_open(step->from, from, KILN_CURSOR_SCAN, &cursor));
    for (rc = kiln_cursor_seek(cursor, copy->key, copy->key_size); rc == FTK_OK;
         rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        if (step->bytes >= STEP_BYTES) {
            memcpy(copy->key, key.data, copy->key_size = key.size);
            break;
        }
        FTK_TRY(owner_check(
            partition_share_has_key(copy->share, (struct ftk_span){key.data, key.size})));
        FTK_TRY(kiln_put(step->to, to, key.data, key.size, value.data, value.size, 0));
        step->bytes += ITEM_BYTES + key.size + value.size;
    }
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* ---- a step ---- */

static ftk_status
contents_copy(struct step *step)
{
    struct partition_copy *copy = step->copy;
    char name[KILN_COLLECTION_NAME_MAX + 1];
    kiln_coll coll;
    ftk_status rc;

    for (; copy->container < step->schema.container_count; copy->container++, copy->id = 0)
        if ((rc = records_copy(step, step->schema.containers[copy->container].id)) != FTK_NOTFOUND)
            return rc;
    while ((rc = kiln_coll_next(step->from, copy->coll, name, sizeof(name), &coll)) == FTK_OK) {
        if ((rc = keys_copy(step, coll, name)) != FTK_NOTFOUND)
            return rc;
        copy->coll = coll;
        copy->key_size = 0;
    }
    copy->ended = rc == FTK_NOTFOUND;
    return copy->ended ? FTK_OK : rc;
}

ftk_status
partition_copy_step(struct partition_copy *copy, struct ftk_span state)
{
    bool begins = copy->container == 0 && copy->id == 0 && copy->coll == 0 && copy->key_size == 0;
    struct step step = {.copy = copy};
    ftk_status rc;

    FTK_ASSERT(copy->share.remainder < copy->share.modulus && copy->from != copy->to);
    FTK_TRY(partition_schema_decode(state, &step.schema));
    FTK_TRY(kiln_record_new(&step.record));
    FTK_TRY(kiln_txn_begin(copy->from, KILN_READ, &step.from));
    if (begins) {
        FTK_TRY(schema_check(&step));
        FTK_TRY(schema_apply(copy->to, state));
    }
    FTK_TRY(kiln_txn_begin(copy->to, KILN_WRITE, &step.to));
    FTK_TRY(contents_copy(&step));
    FTK_ASSERT(copy->ended || step.bytes >= STEP_BYTES);
    rc = kiln_txn_commit(step.to);
    step.to = NULL;
out:
    kiln_txn_abort(step.to);
    kiln_txn_abort(step.from);
    kiln_record_free(step.record);
    partition_schema_release(&step.schema);
    return rc;
}
