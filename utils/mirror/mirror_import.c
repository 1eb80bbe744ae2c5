/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/mirror/mirror_import.c -- copies a whole database out of the mirror, for kiln import.
 *
 * A first pass checks every item, so an import that is refused has changed nothing.
 */
#include <errno.h>
#include <inttypes.h>

#include "batch/export/export_format.h"
#include "load/base/kiln_value.h"
#include "protocol/request_id.h"
#include "sql/sql_partitions.h"
#include "utils/base/kiln_names.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/mirror_internal.h"

struct copy {
    struct mirror *mirror;
    struct utils_session session; /* its collection or container is the one being copied */
    kiln_record *record;
    struct utils_numbers numbers;
    bool checks;                      /* nothing is sent */
    bool has_changed_ids;             /* in the current container */
    FILE *id_map;                     /* of --id-map, while it checks; or NULL */
    uint64_t id_last[PARTITIONS_MAX]; /* of --new-ids, in the current container */
};

static ftk_status
pair_send(struct copy *copy, const char *name, kiln_cursor *cursor)
{
    struct ftk_buffer *value = &copy->mirror->to.text;
    kiln_txn *txn = copy->session.txn;
    uint64_t size;
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(utils_interrupt_status());
    FTK_TRY(kiln_cursor_item(cursor, &key, NULL));
    FTK_TRY(kiln_value_size(txn, copy->session.coll, key.data, key.size, &size));
    rc = load_size_check(size);
    if (rc != FTK_OK || copy->checks)
        goto out;
    ftk_buffer_clear(value);
    (void)ftk_buffer_reserve(value, (size_t)size + 1);
    FTK_TRY(ftk_buffer_status(value));
    if (size > 0)
        FTK_TRY(kiln_value_read(txn, copy->session.coll, key.data, key.size, 0, value->bytes,
                                (size_t)size, &value->size));
    rc = utils_mirror_key_load(&copy->mirror->base, name, key,
                               (kiln_slice){value->bytes, value->size});
out:
    return rc;
}

/* A cluster's own state is left out.  Partition keys and SQL definitions are in the schema. */
static ftk_status
collection_send(struct copy *copy, const char *name)
{
    kiln_cursor *cursor = NULL;
    bool empty = true;
    ftk_status rc;

    if (mirror__row(copy->mirror, "collections", name) != NULL ||
        strcmp(name, EXPORT_PARTITION_KEYS) == 0 || strcmp(name, SQL_DECLARATIONS) == 0 ||
        strcmp(name, SQL_OBJECTS) == 0)
        return FTK_OK;
    if (request_id_is_collection(name)) {
        if (!copy->checks)
            fprintf(stderr, "note: the collection %s is not imported\n", name);
        return FTK_OK;
    }
    FTK_TRY(kiln_cursor_open(copy->session.txn, copy->session.coll, KILN_CURSOR_SCAN, &cursor));
    for (; (rc = kiln_cursor_next(cursor)) == FTK_OK; empty = false)
        FTK_TRY(pair_send(copy, name, cursor));
    if (rc == FTK_NOTFOUND)
        rc = empty && !copy->checks ? mirror__collection_create(copy->mirror, name) : FTK_OK;
out:
    kiln_cursor_close(cursor);
    return copy->checks ? load_error_at(rc, "collection '%.64s'", name) : rc;
}

/* True for a table whose rowid is its INTEGER PRIMARY KEY, or that has none. */
static bool
ids_are_hidden(const struct copy *copy, kiln_container container)
{
    const struct mirror_table *table = mirror__table(copy->mirror, container);

    return table != NULL && !table->shows_id;
}

static void
id_change(struct copy *copy, const char *container, uint64_t *id_inout, uint64_t id)
{
    if (copy->id_map != NULL) {
        fputc('"', copy->id_map);
        for (const char *c = container; *c != 0; c++)
            fprintf(copy->id_map, "%s%c", *c == '"' ? "\"" : "", *c);
        fprintf(copy->id_map, "\",%" PRIu64 ",%" PRIu64 "\n", *id_inout, id);
    }
    copy->has_changed_ids = true;
    *id_inout = id;
}

/* Give copy->record the id that its INTEGER PRIMARY KEY requires. */
static ftk_status
id_derive(struct copy *copy, const struct mirror_table *table, const char *name, uint64_t *id_inout)
{
    kiln_item key;
    uint64_t id;

    if (kiln_record_find(copy->record, table->id_field, 0, &key) != KILN_OK ||
        (id = partition_id_of_key(key.integer)) == 0)
        return FTK_FAIL(FTK_CONSTRAINT,
                        "record %" PRIu64 " needs an INTEGER PRIMARY KEY between -2^62 and 2^62; "
                        "change it in the source",
                        *id_inout);
    if (id != *id_inout && table->shows_id && !utils_given(copy->mirror->call, UTILS_NEW_IDS))
        return FTK_FAIL(FTK_INVALID,
                        "rowid %" PRIu64 " differs from the row's INTEGER PRIMARY KEY; --new-ids "
                        "renumbers the records, which breaks references to their rowids",
                        *id_inout);
    if (id != *id_inout)
        id_change(copy, name, id_inout, id);
    return FTK_OK;
}

/* Has any record an id outside the slot of its partition key?  A split could not move it. */
static ftk_status
misfit_find(struct copy *copy, kiln_container container, bool *found_out)
{
    struct mirror *mirror = copy->mirror;
    const uint32_t slots = partition_slots(partition_map_modulus(&mirror->to.map));
    kiln_record_cursor *cursor = NULL;
    uint64_t id;
    ftk_status rc;

    *found_out = false;
    FTK_TRY(kiln_record_cursor_open(copy->session.txn, container, 0, &cursor));
    while (!*found_out && (rc = kiln_record_cursor_next(cursor, &id, copy->record)) == FTK_OK) {
        FTK_TRY(mirror__record_check(mirror, copy->session.txn, container, copy->record, 0));
        *found_out = id % slots != mirror->to.slot;
    }
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    kiln_record_cursor_close(cursor);
    return rc;
}

/* New ids begin above all old ones, so that a stale reference finds no other record. */
static ftk_status
renumbering_begin(struct copy *copy, const kiln_container_info *info)
{
    uint64_t last;
    ftk_status rc;

    FTK_TRY(kiln_container_id_last(copy->session.txn, info->container, &last));
    for (uint32_t n = 0; n < copy->mirror->to.map.partition_count; n++)
        copy->id_last[n] = last <= INT64_MAX / 2 ? last : 0;
    if (copy->checks && !ids_are_hidden(copy, info->container))
        fprintf(stderr,
                "warning: the records of %s get new ids, and fields that hold their old ids are "
                "not changed%s\n",
                info->name, copy->id_map == NULL ? "; --id-map FILE lists old and new ids" : "");
out:
    return rc;
}

/* Both passes choose the same id for copy->record. */
static ftk_status
renumber(struct copy *copy, const kiln_container_info *info, uint64_t *id_inout)
{
    struct mirror *mirror = copy->mirror;
    uint64_t *last;
    ftk_status rc;

    FTK_TRY(mirror__record_check(mirror, copy->session.txn, info->container, copy->record, 0));
    FTK_ASSERT(mirror->to.key != 0);
    last = &copy->id_last[partition_map_of_id(&mirror->to.map, mirror->to.slot)];
    *last = partition_id_next(*last + 1, mirror->to.slot,
                              partition_slots(partition_map_modulus(&mirror->to.map)));
    id_change(copy, info->name, id_inout, *last);
out:
    return rc;
}

/* A partition stores an imported record with version 1. */
static ftk_status
version_check(const struct copy *copy, const kiln_container_info *info)
{
    if (info->flags == 0 || kiln_record_version(copy->record) <= 1 ||
        utils_given(copy->mirror->call, UTILS_ACCEPT_LOSS))
        return FTK_OK;
    return FTK_ANSWER(FTK_INVALID, "its records cannot keep their versions in partitions; "
                                   "--accept-loss starts them again at 1");
}

static ftk_status
container_send(struct copy *copy, kiln_container container)
{
    struct mirror *mirror = copy->mirror;
    const struct mirror_table *table = mirror__table(mirror, container);
    kiln_container_info info = {.size = sizeof(info)};
    kiln_record_cursor *cursor = NULL;
    char key[KILN_NAME_MAX + 1];
    uint64_t id, count;
    bool renumbers;
    ftk_status rc;

    FTK_TRY(kiln_container_describe(copy->session.txn, container, &info));
    FTK_TRY(kiln_container_count(copy->session.txn, container, &count));
    if (!copy->checks && table == NULL)
        FTK_TRY(mirror__columns_send(mirror, copy->session.txn, container));
    FTK_TRY(mirror__key_name(mirror, copy->session.txn, info.name, key));
    renumbers = utils_given(mirror->call, UTILS_NEW_IDS) && key[0] != 0 && count > 0;
    copy->has_changed_ids = false;
    if (!renumbers && key[0] != 0 && ids_are_hidden(copy, container))
        FTK_TRY(misfit_find(copy, container, &renumbers));
    if (renumbers)
        FTK_TRY(renumbering_begin(copy, &info));
    FTK_TRY(kiln_record_cursor_open(copy->session.txn, container, 0, &cursor));
    while ((rc = kiln_record_cursor_next(cursor, &id, copy->record)) == FTK_OK) {
        FTK_TRY(utils_interrupt_status());
        if (renumbers)
            FTK_TRY(renumber(copy, &info, &id));
        else if (table != NULL && table->id_field != 0)
            FTK_TRY(id_derive(copy, table, info.name, &id));
        FTK_TRY(mirror__record_check(mirror, copy->session.txn, container, copy->record, id));
        if (!copy->checks)
            FTK_TRY(load_sender_record(&mirror->to, copy->session.txn, id, false));
        else
            FTK_TRY(version_check(copy, &info));
    }
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    if (!copy->checks && copy->has_changed_ids && ids_are_hidden(copy, container))
        fprintf(stderr, "note: rows of %s keep their keys, but get new record ids\n", info.name);
out:
    kiln_record_cursor_close(cursor);
    return copy->checks ? load_error_at(rc, "container '%.64s'", info.name) : rc;
}

static ftk_status
items_send(struct copy *copy)
{
    const uint64_t *containers = (const void *)copy->numbers.containers.bytes;
    struct utils_session *session = &copy->session;
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    session->coll = 0;
    while ((rc = kiln_coll_next(session->txn, session->coll, name, sizeof(name), &session->coll)) ==
           FTK_OK)
        FTK_TRY(collection_send(copy, name));
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
    for (size_t i = 0; i < copy->numbers.containers.size / sizeof(*containers) && rc == FTK_OK; i++)
        rc = container_send(copy, (kiln_container)containers[i]);
out:
    return rc;
}

/* Check every item, and write the file of --id-map.  After an error that file is removed. */
static ftk_status
items_check(struct copy *copy)
{
    const char *path = copy->mirror->call->values[UTILS_ID_MAP];
    bool failed;
    ftk_status rc;

    if (path == NULL)
        return items_send(copy);
    if ((copy->id_map = fopen(path, "wxe")) == NULL)
        return FTK_FAIL(FTK_IO, "cannot create %.150s: %s", path, strerror(errno));
    fputs("container,old_id,new_id\n", copy->id_map);
    rc = items_send(copy);
    failed = ferror(copy->id_map) != 0;
    failed |= fclose(copy->id_map) != 0;
    copy->id_map = NULL;
    if (rc == FTK_OK && failed)
        rc = FTK_FAIL(FTK_IO, "cannot write %.150s: %s", path, strerror(errno));
    if (rc != FTK_OK)
        (void)remove(path);
    return rc;
}

ftk_status
mirror__all_send(struct mirror *mirror, kiln_txn *txn)
{
    struct copy copy = {
        .mirror = mirror, .session = {.txn = txn, .mirror = &mirror->base}, .checks = true};
    ftk_status rc;

    FTK_TRY(kiln_record_new(&copy.record));
    FTK_TRY(utils_numbers_take(txn, &copy.numbers));
    FTK_TRY(mirror__tables_plan(mirror, txn, &copy.numbers.containers));
    FTK_TRY(items_check(&copy));
    rc = mirror__schema_send(mirror, txn);
    mirror->base.changed = rc == FTK_OK || rc == FTK_IN_DOUBT;
    copy.checks = false;
    mirror->to.copies = kiln_coll_open(txn, SQL_DECLARATIONS, 0, &(kiln_coll){0}) == KILN_OK ||
                        kiln_coll_open(txn, SQL_OBJECTS, 0, &(kiln_coll){0}) == KILN_OK;
    FTK_TRY(rc);
    FTK_TRY(items_send(&copy));
    FTK_TRY(load_sender_flush(&mirror->to));
    rc = mirror__counters_send(mirror, txn);
out:
    utils_numbers_release(&copy.numbers);
    kiln_record_free(copy.record);
    return rc;
}
