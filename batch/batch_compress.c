/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_compress.c -- the operations COMPRESS and KEYCOMPRESS, with and without partitions.
 *
 * A partitioned database has the settings in its schema.  Each partition trains its own
 * dictionaries.  A collection exists only in the partitions that have had one of its keys, so a
 * partition also reads the setting whenever it creates one.
 */
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/schema_change.h"
#include "ftk/mem.h"

static ftk_status
mode_take(struct ftk_span word, uint32_t *mode_out)
{
    *mode_out = batch__is_word(word, "on")        ? KILN_COMPRESS_ON
                : batch__is_word(word, "retrain") ? KILN_COMPRESS_RETRAIN
                                                  : KILN_COMPRESS_OFF;
    if (*mode_out != KILN_COMPRESS_OFF || batch__is_word(word, "off"))
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID, "the mode of compression is ON, OFF or RETRAIN");
}

static ftk_status
reserved_check(const char *name)
{
    if (request_id_is_collection(name) || strcmp(name, BATCH_RULES) == 0 ||
        strcmp(name, BATCH_CLAIMS) == 0)
        return FTK_FAIL(FTK_INVALID, "the collection %.20s is reserved", name);
    return FTK_OK;
}

/* ---- without partitions ---- */

ftk_status
batch__compress_run(struct batch_step *step)
{
    uint32_t mode;
    ftk_status rc = mode_take(step->arguments[1], &mode);

    if (rc == FTK_OK)
        rc = kiln_container_compress(step->txn, step->container, mode);
    return batch__ok_reply(step, rc);
}

ftk_status
batch__key_compress_run(struct batch_step *step)
{
    char name[KILN_NAME_MAX + 1];
    kiln_coll coll;
    uint32_t mode;
    ftk_status rc;

    FTK_TRY(batch__name(step->arguments[0], name));
    FTK_TRY(reserved_check(name));
    FTK_TRY(mode_take(step->arguments[1], &mode));
    rc = kiln_coll_open(step->txn, name, mode != KILN_COMPRESS_OFF ? KILN_COLL_CREATE : 0, &coll);
    if (rc == FTK_OK)
        rc = kiln_coll_compress(step->txn, coll, mode);
    else if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    return batch__ok_reply(step, rc);
}

/* ---- the schema of a partitioned database ---- */

ftk_status
schema_compression_set(struct ftk_span word, uint32_t *compression_inout)
{
    uint32_t mode;
    ftk_status rc = mode_take(word, &mode);

    if (rc == FTK_OK && mode == KILN_COMPRESS_OFF)
        *compression_inout = 0;
    else if (rc == FTK_OK && (mode == KILN_COMPRESS_RETRAIN || *compression_inout == 0))
        *compression_inout = *compression_inout % PARTITION_COMPRESSION_MAX + 1;
    return rc;
}

ftk_status
schema_collection_compress(struct partition_schema *schema, const char *name, struct ftk_span word)
{
    const struct partition_collection *old = partition_collection_find(schema, name);
    struct partition_collection collection = {name, old != NULL ? old->compression : 0};
    size_t at = old != NULL ? (size_t)(old - schema->collections) : schema->collection_count;
    ftk_status rc;

    FTK_TRY(reserved_check(name));
    FTK_TRY(schema_compression_set(word, &collection.compression));
    if (collection.compression == 0) {
        if (old != NULL)
            schema->collections[at] = schema->collections[--schema->collection_count];
        goto out;
    }
    if (old == NULL) {
        FTK_TRY(ftk_realloc((void **)&schema->collections, (at + 1) * sizeof(collection)));
        schema->collection_count++;
    }
    schema->collections[at] = collection;
out:
    return rc;
}

static uint32_t
of_container(const struct partition_schema *schema, uint32_t id)
{
    const struct partition_container *container = partition_container_of(schema, id);

    return container != NULL ? container->compression : 0;
}

static uint32_t
of_collection(const struct partition_schema *schema, const char *name)
{
    const struct partition_collection *collection = partition_collection_find(schema, name);

    return collection != NULL ? collection->compression : 0;
}

bool
schema_compression_begins(const struct partition_schema *from, const struct partition_schema *to)
{
    bool begins = false;

    for (uint32_t i = 0; i < to->container_count; i++)
        begins |=
            to->containers[i].compression != 0 && of_container(from, to->containers[i].id) == 0;
    for (uint32_t i = 0; i < to->collection_count; i++)
        begins |= of_collection(from, to->collections[i].name) == 0;
    return begins;
}

/* ---- in one partition ---- */

static uint32_t
mode_between(uint32_t from, uint32_t to)
{
    FTK_ASSERT(from != to);
    return to == 0 ? KILN_COMPRESS_OFF : from == 0 ? KILN_COMPRESS_ON : KILN_COMPRESS_RETRAIN;
}

static ftk_status
collection_apply(kiln_txn *txn, const char *name, uint32_t from, uint32_t to)
{
    kiln_coll coll;
    ftk_status rc;

    if (from == to)
        return FTK_OK;
    if ((rc = kiln_coll_open(txn, name, 0, &coll)) != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    return kiln_coll_compress(txn, coll, mode_between(from, to));
}

ftk_status
schema_compression_apply(kiln_txn *txn, const struct partition_schema *from,
                         const struct partition_schema *to)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < to->container_count; i++) {
        const struct partition_container *container = &to->containers[i];
        uint32_t old = of_container(from, container->id);

        if (old != container->compression)
            FTK_TRY(kiln_container_compress(txn, container->id,
                                            mode_between(old, container->compression)));
    }
    for (uint32_t i = 0; i < from->collection_count; i++) {
        const struct partition_collection *old = &from->collections[i];

        FTK_TRY(collection_apply(txn, old->name, old->compression, of_collection(to, old->name)));
    }
    for (uint32_t i = 0; i < to->collection_count; i++) {
        const struct partition_collection *next = &to->collections[i];

        if (of_collection(from, next->name) == 0)
            FTK_TRY(collection_apply(txn, next->name, 0, next->compression));
    }
out:
    return rc;
}

/* A database without a schema state has no settings. */
static ftk_status
setting_read(kiln_txn *txn, const char *name, bool *compressed_out)
{
    struct partition_schema_state state;
    struct partition_schema schema = {0};
    kiln_coll rules;
    kiln_slice row;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(txn, BATCH_RULES, 0, &rules));
    FTK_TRY(kiln_get(txn, rules, BATCH_STATE_KEY, strlen(BATCH_STATE_KEY), &row));
    FTK_TRY(partition_schema_state_decode((struct ftk_span){row.data, row.size}, &state));
    if (state.has_compression)
        rc = partition_schema_read(state.current, &schema);
out:
    *compressed_out = of_collection(&schema, name) != 0;
    partition_schema_release(&schema);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
batch__partition_collection(kiln_txn *txn, const char *name, kiln_coll *coll_out)
{
    ftk_status rc = kiln_coll_open(txn, name, 0, coll_out);
    bool compressed;

    if (rc != FTK_NOTFOUND)
        return rc;
    FTK_TRY(setting_read(txn, name, &compressed));
    FTK_TRY(kiln_coll_open(txn, name, KILN_COLL_CREATE, coll_out));
    if (compressed)
        rc = kiln_coll_compress(txn, *coll_out, KILN_COMPRESS_ON);
out:
    return rc;
}
