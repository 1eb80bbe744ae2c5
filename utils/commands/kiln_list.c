/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_list.c -- kiln list: collections, containers, indexes and fields. */
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "ftk/json.h"
#include "kiln_expiry.h"
#include "kiln_feed.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_names.h"
#include "load/base/kiln_text.h"
#include "utils/formats/kiln_record_json.h"
#include "load/base/kiln_value.h"
#include "utils/mirror/kiln_mirror.h"

#define HUMAN_COLUMNS "%-10s %15s %11s  "

struct list {
    kiln_txn *txn;
    struct utils_mirror *mirror; /* if it is not NULL, it has the counts */
    bool json, human;
    uint64_t page_bytes;
    json_t *objects;         /* of the kind in hand, for --json */
    struct ftk_buffer about; /* the words about the one in hand */
};

struct row {
    const char *kind, *name;
    enum batch_stat_subject subject;
    kiln_coll coll; /* 0: it has neither a count nor a size */
    uint64_t count;
    json_t *object; /* moved */
};

static ftk_status
row_print_human(const struct list *list, const struct row *row)
{
    char count[FTK_NUMBER_TEXT_MAX] = "", size[FTK_NUMBER_TEXT_MAX] = "";
    struct batch_stat stat;
    const kiln_coll_stat *tree = &stat.tree;
    ftk_status rc = FTK_OK;

    if (row->coll != 0)
        ftk_count_text(count, row->count);
    if (row->coll != 0 && !utils_mirror_is_partitioned(list->mirror)) {
        if (list->mirror != NULL)
            rc = utils_mirror_stat(list->mirror, row->subject, row->name, BATCH_STAT_PAGES, &stat);
        else
            rc = batch_stat_of_tree(list->txn, row->subject, row->name, BATCH_STAT_PAGES, &stat);
        FTK_TRY(rc);
        ftk_bytes_text(size, (tree->leaf_pages + tree->inner_pages + tree->large_pages) *
                                 list->page_bytes);
    }
    printf(HUMAN_COLUMNS, row->kind, count, size);
    load_write_escaped(stdout, row->name, strlen(row->name));
    if (list->about.size > 0)
        printf(" (%.*s)", (int)list->about.size, (const char *)list->about.bytes);
    putchar('\n');
out:
    return rc;
}

/* Columns with tabs between; a collection has only the first two. */
static void
row_print(const struct list *list, const struct row *row)
{
    if (row->coll != 0)
        printf("%" PRIu64 "\t", row->count);
    else
        fputs("-\t", stdout);
    load_write_escaped(stdout, row->name, strlen(row->name));
    if (strcmp(row->kind, "collection") != 0)
        printf("\t%s", row->kind);
    if (list->about.size > 0)
        printf("\t%.*s", (int)list->about.size, (const char *)list->about.bytes);
    putchar('\n');
}

static ftk_status
row_add(struct list *list, const struct row *row)
{
    ftk_status rc = ftk_buffer_status(&list->about);

    if (list->json)
        ftk_json_append(&list->objects, json_incref(row->object));
    else if (rc == FTK_OK && list->human)
        rc = row_print_human(list, row);
    else if (rc == FTK_OK)
        row_print(list, row);
    json_decref(row->object);
    ftk_buffer_clear(&list->about);
    return rc;
}

/* Only where a feed is on.  In plain output, a collection keeps its two columns. */
static void
feed_add(struct list *list, kiln_container container, struct row *row)
{
    const kiln_coll coll = container != 0 ? 0 : row->coll;
    kiln_feed_info info = KILN_FEED_INFO_INIT;

    if (kiln_feed_describe(list->txn, container, coll, &info) != KILN_OK ||
        info.mode == KILN_FEED_OFF)
        return; /* a damaged feed must not hide the list; kiln check reports it */
    const char *mode = info.mode == KILN_FEED_OLD ? "old" : "on";

    ftk_json_set(&row->object, "feed", json_string(mode));
    if (container != 0 || list->human)
        ftk_buffer_printf(&list->about, "%sfeed %s", container != 0 ? ", " : "", mode);
}

static ftk_status
collections_list(struct list *list)
{
    char name[KILN_COLLECTION_NAME_MAX + 1];
    struct row row = {"collection", name, .subject = BATCH_STAT_COLLECTION};
    ftk_status rc;

    while ((rc = utils_coll_next(list->txn, row.coll, name, sizeof(name), &row.coll)) == FTK_OK) {
        FTK_TRY(kiln_coll_count(list->txn, row.coll, &row.count));
        if (list->mirror != NULL)
            row.count = utils_mirror_count(list->mirror, name, false);
        row.object =
            json_pack("{so so}", "name", ftk_json_text(name), "keys", ftk_json_count(row.count));
        feed_add(list, 0, &row);
        FTK_TRY(row_add(list, &row));
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    return rc;
}

static ftk_status
expiry_add(struct list *list, kiln_container container, json_t **object)
{
    kiln_expiry_info info = KILN_EXPIRY_INFO_INIT;
    char field[KILN_NAME_MAX + 1];
    ftk_status rc = kiln_container_expiry(list->txn, container, &info);

    if (rc != FTK_OK || info.field == 0)
        return rc;
    FTK_TRY(kiln_field_name(list->txn, info.field, field, sizeof(field)));
    ftk_buffer_printf(&list->about, ", expires %" PRIu64 " s after %s", info.after_seconds, field);
    ftk_json_set(object, "expiry_field", json_string(field));
    ftk_json_set(object, "expiry_seconds", ftk_json_count(info.after_seconds));
out:
    return rc;
}

static ftk_status
container_list(struct list *list, kiln_container container)
{
    kiln_container_info info = {.size = sizeof(info)};
    struct row row = {"container", info.name, .subject = BATCH_STAT_CONTAINER};
    kiln_record *record = NULL;
    struct ftk_buffer text = {0};
    json_t *defaults = NULL;
    const char *key = NULL;
    uint64_t id_last;
    bool versions;
    ftk_status rc;

    FTK_TRY(kiln_container_describe(list->txn, container, &info));
    FTK_TRY(kiln_container_count(list->txn, container, &row.count));
    FTK_TRY(kiln_container_id_last(list->txn, container, &id_last));
    if (list->mirror != NULL)
        row.count = utils_mirror_count(list->mirror, info.name, true);
    if (utils_mirror_is_partitioned(list->mirror)) {
        key = utils_mirror_key_name(list->mirror, info.name);
        FTK_TRY(utils_mirror_id_last(list->mirror, info.name, &id_last));
    }
    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_container_defaults(list->txn, container, record));
    FTK_TRY(load_record_json(&text, list->txn, record, 0));
    defaults = json_loadb((const char *)text.bytes, text.size, JSON_ALLOW_NUL, NULL);
    versions = (info.flags & KILN_CONTAINER_VERSIONS) != 0;
    ftk_buffer_printf(&list->about, "last id %" PRIu64 "%s", id_last, versions ? ", versions" : "");
    if ((info.flags & KILN_CONTAINER_DEFAULTS) != 0) {
        ftk_buffer_printf(&list->about, ", defaults ");
        ftk_buffer_add(&list->about, text.bytes, text.size);
    }
    row.coll = info.coll;
    row.object =
        json_pack("{ss so so so sb sO}", "name", info.name, "number", ftk_json_count(container),
                  "records", ftk_json_count(row.count), "id_last", utils_id_to_json(id_last),
                  "versions", versions, "defaults", defaults);
    if (key != NULL) {
        ftk_buffer_printf(&list->about, ", partition key %s", key);
        ftk_json_set(&row.object, "partition_key", json_string(key));
    }
    feed_add(list, container, &row);
    rc = expiry_add(list, container, &row.object);
    if (rc == FTK_OK)
        rc = row_add(list, &row);
    else
        json_decref(row.object);
out:
    json_decref(defaults);
    ftk_buffer_release(&text);
    kiln_record_free(record);
    return rc;
}

/* NULL: memory was refused. */
static json_t *
part_object(kiln_txn *txn, const kiln_index_part *part)
{
    char name[KILN_NAME_MAX + 1];
    json_t *path = json_array();
    uint32_t transform = part->flags & KILN_TRANSFORM_MASK;

    for (uint32_t i = 0; i <= part->path_count; i++) {
        kiln_field field = i < part->path_count ? part->path[i] : part->field;
        bool known = kiln_field_name(txn, field, name, sizeof(name)) == KILN_OK;

        ftk_json_append(&path, known ? json_string(name) : NULL);
    }
    return json_pack("{so ss* sb sb}", "path", path, "transform",
                     transform != 0 ? kiln_transform_name(transform) : NULL, "descending",
                     (part->flags & KILN_DESCENDING) != 0, "required",
                     (part->flags & KILN_REQUIRED) != 0);
}

/* Of an index that is not ready: how far it is, or why it has failed. */
static void
build_tell(struct list *list, const kiln_index_info *info, json_t **object_inout)
{
    const char *state = utils_index_state_name(info->state);

    ftk_json_set(object_inout, "state", json_string(state));
    if (info->state == KILN_INDEX_FAILED) {
        ftk_buffer_printf(&list->about, "; failed: %s", info->reason);
        ftk_json_set(object_inout, "reason", ftk_json_text(info->reason));
    } else if (info->state != KILN_INDEX_READY) {
        ftk_buffer_printf(&list->about, "; %s at %" PRIu64 " of %" PRIu64 " records", state,
                          info->records_done, info->records_total);
        ftk_json_set(object_inout, "records_done", ftk_json_count(info->records_done));
        ftk_json_set(object_inout, "records_total", ftk_json_count(info->records_total));
    }
}

static ftk_status
index_list(struct list *list, kiln_index index)
{
    kiln_index_info info = {.size = sizeof(info)};
    struct row row = {"index", info.name, .subject = BATCH_STAT_INDEX};
    char container[KILN_NAME_MAX + 1] = "all containers";
    json_t *parts = json_array();
    bool unique;
    ftk_status rc;

    FTK_TRY(kiln_index_describe(list->txn, index, &info));
    utils_mirror_index_state(list->mirror, &info);
    if (info.state == KILN_INDEX_READY) {
        FTK_TRY(list->mirror != NULL
                    ? utils_find_count(list->mirror,
                                       &(struct utils_find_options){.index = info.name}, &row.count)
                    : (ftk_status)kiln_index_count(list->txn, index, &row.count));
        row.coll = info.coll;
    }
    if (info.container != 0)
        FTK_TRY(kiln_container_name(list->txn, info.container, container, sizeof(container)));
    unique = (info.flags & KILN_UNIQUE) != 0;
    ftk_buffer_printf(&list->about, "%sof %s by", unique ? "unique, " : "", container);
    for (uint32_t i = 0; i < info.part_count; i++) {
        ftk_buffer_printf(&list->about, i == 0 ? " " : ", ");
        FTK_TRY(utils_part_write(&list->about, list->txn, &info.parts[i]));
        ftk_json_append(&parts, part_object(list->txn, &info.parts[i]));
    }
    row.object =
        json_pack("{ss so so ss? sb sO}", "name", info.name, "number", ftk_json_count(index),
                  "entries", row.coll != 0 ? ftk_json_count(row.count) : json_null(), "container",
                  info.container != 0 ? container : NULL, "unique", unique, "parts", parts);
    build_tell(list, &info, &row.object);
    rc = row_add(list, &row);
out:
    json_decref(parts);
    return rc;
}

static ftk_status
field_list(struct list *list, kiln_field field)
{
    kiln_field_info info = {.size = sizeof(info)};
    struct row row = {.kind = "field", .name = info.name};
    char container[KILN_NAME_MAX + 1];
    ftk_status rc = kiln_field_describe(list->txn, field, &info);

    if (rc == FTK_OK && info.container != 0)
        rc = kiln_container_name(list->txn, info.container, container, sizeof(container));
    if (rc != FTK_OK)
        return rc;
    row.object = json_pack("{ss so ss}", "name", info.name, "number", ftk_json_count(field), "type",
                           load_type_name(info.type));
    ftk_buffer_printf(&list->about, "%s", load_type_name(info.type));
    if (info.container != 0) {
        ftk_json_set(&row.object, "container", json_string(container));
        ftk_buffer_printf(&list->about, ", local to %s", container);
    }
    return row_add(list, &row);
}

/* The objects that were gathered become a member of `all`. */
static void
kind_end(struct list *list, json_t **all_inout, const char *key)
{
    ftk_json_set(all_inout, key, list->objects);
    list->objects = json_array();
}

static ftk_status
list_all(struct list *list)
{
    struct utils_numbers numbers = {{0}, {0}, {0}};
    const struct {
        const char *key;
        const struct ftk_buffer *numbers;
        ftk_status (*one)(struct list *list, uint32_t number);
    } kinds[] = {{"containers", &numbers.containers, container_list},
                 {"indexes", &numbers.indexes, index_list},
                 {"fields", &numbers.fields, field_list}};
    json_t *all = json_object();
    ftk_status rc;

    list->objects = json_array();
    FTK_TRY(collections_list(list));
    kind_end(list, &all, "collections");
    FTK_TRY(utils_numbers_take(list->txn, &numbers));
    for (size_t k = 0; k < sizeof(kinds) / sizeof(kinds[0]); k++) {
        const uint64_t *own = (const void *)kinds[k].numbers->bytes;

        for (size_t i = 0; i < kinds[k].numbers->size / sizeof(*own); i++)
            FTK_TRY(kinds[k].one(list, (uint32_t)own[i]));
        kind_end(list, &all, kinds[k].key);
    }
    if (list->json && !ftk_json_print(stdout, json_incref(all), 0))
        rc = FTK_FAIL(FTK_NOMEM, "out of memory for JSON");
out:
    json_decref(all);
    json_decref(list->objects);
    ftk_buffer_release(&list->about);
    utils_numbers_release(&numbers);
    return rc;
}

int
utils_list(const struct utils_call *call)
{
    struct list list = {.json = utils_given(call, UTILS_JSON),
                        .human =
                            utils_given(call, UTILS_HUMAN) ||
                            (!utils_given(call, UTILS_JSON) && isatty(STDOUT_FILENO))};
    struct batch_stat stat = {.database.size = sizeof(stat.database)};
    struct utils_session session;
    ftk_status status;
    int result;

    if (list.json && list.human) {
        utils_complain(call, "--json and --human cannot be combined");
        return UTILS_USAGE;
    }
    result = utils_begin_database(call, KILN_READ, &session);
    if (result != UTILS_OK)
        return result;
    list.txn = session.txn;
    list.mirror = session.mirror;
    if (utils_mirror_is_replicated(session.mirror))
        status =
            utils_mirror_stat(session.mirror, BATCH_STAT_DATABASE, "", BATCH_STAT_COUNTERS, &stat);
    else
        status = kiln_stat_get(session.db, &stat.database);
    list.page_bytes = stat.database.page_bytes;
    if (list.human)
        printf(HUMAN_COLUMNS "%s\n", "KIND", "COUNT", "SIZE", "NAME");
    if (status == FTK_OK)
        status = list_all(&list);
    return utils_end_with(call, &session, status);
}
