/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_schema.c -- the database's schema, collections and partition keys. */
#include "batch/export/export_format.h"
#include "ftk/clock.h"
#include "utils/base/kiln_names.h"
#include "utils/base/kiln_progress.h"
#include "utils/mirror/mirror_internal.h"

enum { POLL_NS = 100 * 1000 * 1000 };

/* ---- the listing ---- */

ftk_status
mirror__listing_fetch(struct mirror *mirror)
{
    MIRROR_ADD(mirror, load_text("SCHEMA"));
    return mirror__split(mirror, &mirror->listing);
}

const kiln_reply *
mirror__member(const kiln_reply *map, const char *name)
{
    static const kiln_reply null = {.data = ""};
    const kiln_reply *member = map != NULL ? client_reply_find(map, name) : NULL;

    return member != NULL ? member : &null;
}

static const kiln_reply *
list_of(const kiln_reply *listing, const char *list)
{
    return mirror__member(listing != NULL ? listing->elements : NULL, list);
}

const kiln_reply *
mirror__list(const struct mirror *mirror, const char *list)
{
    return list_of(mirror->listing, list);
}

const kiln_reply *
mirror__row(const struct mirror *mirror, const char *list, const char *name)
{
    return mirror__listing_row(mirror->listing, list, name);
}

const kiln_reply *
mirror__listing_row(const kiln_reply *listing, const char *list, const char *name)
{
    const kiln_reply *rows = list_of(listing, list);

    for (size_t i = 0; i < rows->count; i++)
        if (strcmp(mirror__member(&rows->elements[i], "name")->data, name) == 0)
            return &rows->elements[i];
    return NULL;
}

uint32_t
mirror__feed_mode(const kiln_reply *row)
{
    const char *mode = mirror__member(row, "feed")->data;

    if (mode[0] == 0)
        return KILN_FEED_OFF;
    return strcmp(mode, "old") == 0 ? KILN_FEED_OLD : KILN_FEED_ON;
}

uint64_t
utils_mirror_count(const struct utils_mirror *base, const char *name, bool is_container)
{
    const kiln_reply *row =
        mirror__row(mirror__of_const(base), is_container ? "containers" : "collections", name);

    return (uint64_t)mirror__member(row, is_container ? "records" : "keys")->integer;
}

const char *
utils_mirror_key_name(const struct utils_mirror *base, const char *name)
{
    const struct partition_schema *schema = &mirror__of_const(base)->to.schema;
    const struct partition_container *container = partition_container_find(schema, load_text(name));

    return container != NULL && container->key != 0
               ? partition_field_of(schema, container->key)->name
               : NULL;
}

static kiln_index_state
state_of(const kiln_reply *row)
{
    for (kiln_index_state state = KILN_INDEX_BUILDING; state <= KILN_INDEX_FAILED; state++)
        if (strcmp(mirror__member(row, "state")->data, utils_index_state_name(state)) == 0)
            return state;
    return KILN_INDEX_READY;
}

static kiln_status
failure_of(const kiln_reply *row)
{
    static const kiln_status causes[] = {KILN_EXISTS, KILN_CONSTRAINT, KILN_TOOBIG, KILN_CORRUPT};
    const char *name = mirror__member(row, "failure")->data;

    for (size_t i = 0; i < sizeof(causes) / sizeof(causes[0]); i++)
        if (strcmp(name, kiln_status_name(causes[i])) == 0)
            return causes[i];
    return KILN_FAILED;
}

void
utils_mirror_index_state(const struct utils_mirror *base, kiln_index_info *info)
{
    const kiln_reply *row =
        base != NULL ? mirror__row(mirror__of_const(base), "indexes", info->name) : NULL;

    if (row == NULL)
        return;
    info->state = state_of(row);
    info->records_done = (uint64_t)mirror__member(row, "records_done")->integer;
    info->records_total = (uint64_t)mirror__member(row, "records_total")->integer;
    snprintf(info->reason, sizeof(info->reason), "%s", mirror__member(row, "reason")->data);
    if (info->state == KILN_INDEX_FAILED)
        info->failure = failure_of(row);
}

/* Returns FTK_TIMEOUT while the index `name`, or with NULL any index, is being built.  A mirror of
 * replicas has the states of its indexes, so the command itself reports a failed one. */
static ftk_status
builds_check(struct mirror *mirror, const char *name, struct utils_progress *progress)
{
    const kiln_reply *rows;
    uint64_t tasks = 0;
    ftk_status rc;

    FTK_TRY(mirror__listing_fetch(mirror));
    rows = mirror__list(mirror, "indexes");
    for (const kiln_reply *row = rows->elements; row < rows->elements + rows->count; row++) {
        if (name != NULL && strcmp(mirror__member(row, "name")->data, name) != 0)
            continue;
        if (name != NULL && state_of(row) == KILN_INDEX_BUILDING)
            utils_progress_show(progress, (uint64_t)mirror__member(row, "records_done")->integer,
                                (uint64_t)mirror__member(row, "records_total")->integer);
        if (state_of(row) == KILN_INDEX_BUILDING)
            FTK_TRY(FTK_FAIL(FTK_TIMEOUT, "timed out; the nodes continue the build"));
        if (name != NULL && state_of(row) != KILN_INDEX_READY && mirror->replicas == NULL)
            FTK_TRY(FTK_FAIL(FTK_STATE, "the build has failed: %.200s",
                             mirror__member(row, "reason")->data));
    }
    if (name == NULL && mirror->replicas != NULL)
        FTK_TRY(utils_mirror_tasks_count(&mirror->base, &tasks));
    if (tasks > 0)
        rc = FTK_FAIL(FTK_TIMEOUT, "timed out; the leader continues the tasks");
out:
    return rc;
}

ftk_status
mirror__indexes_wait(struct mirror *mirror)
{
    const struct utils_call *call = mirror->call;
    struct utils_progress progress = utils_progress_begin(call, "records");
    const char *name = call->argument_count > 1 ? call->arguments[1] : NULL;
    const uint64_t start_ns = ftk_clock_ns();
    ftk_status rc;

    while ((rc = builds_check(mirror, name, &progress)) == FTK_TIMEOUT && mirror->listing != NULL) {
        if (utils_given(call, UTILS_TIMEOUT) &&
            (ftk_clock_ns() - start_ns) / 1000000 >= call->timeout_ms)
            break;
        mirror__transaction_end(mirror); /* the next poll needs a new snapshot */
        ftk_clock_sleep_ns(POLL_NS);
    }
    utils_progress_end(&progress);
    return rc;
}

/* ---- the partition keys of an export ---- */

enum { KEY_ROW_BYTES = sizeof(EXPORT_PARTITION_KEY_PREFIX) + KILN_NAME_MAX };

static size_t
key_row(const char *container, char row[KEY_ROW_BYTES])
{
    (void)snprintf(row, KEY_ROW_BYTES, EXPORT_PARTITION_KEY_PREFIX "%.*s", KILN_NAME_MAX,
                   container);
    return strlen(row);
}

ftk_status
mirror__key_name_store(kiln_txn *txn, const char *container, const char *key)
{
    char row[KEY_ROW_BYTES];
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, EXPORT_PARTITION_KEYS, KILN_COLL_CREATE, &coll);

    if (rc == FTK_OK)
        rc = kiln_put(txn, coll, row, key_row(container, row), key, strlen(key), 0);
    return rc;
}

ftk_status
mirror__key_names_store(const struct mirror *mirror, kiln_txn *txn)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < mirror->to.schema.container_count && rc == FTK_OK; i++) {
        const char *container = mirror->to.schema.containers[i].name;
        const char *key = utils_mirror_key_name(&mirror->base, container);

        if (key != NULL)
            rc = mirror__key_name_store(txn, container, key);
    }
    return rc;
}

/* A container that the database already has keeps its own key. */
ftk_status
mirror__key_name(const struct mirror *mirror, kiln_txn *txn, const char *container,
                 char name[KILN_NAME_MAX + 1])
{
    const char *own = utils_mirror_key_name(&mirror->base, container);
    char row[KEY_ROW_BYTES];
    kiln_slice value;
    kiln_coll coll;
    ftk_status rc;

    (void)snprintf(name, KILN_NAME_MAX + 1, "%s", own != NULL ? own : "");
    if (mirror->call->command->run != utils_import ||
        partition_container_find(&mirror->to.schema, load_text(container)) != NULL)
        return FTK_OK;
    FTK_TRY(kiln_coll_open(txn, EXPORT_PARTITION_KEYS, 0, &coll));
    FTK_TRY(kiln_get(txn, coll, row, key_row(container, row), &value));
    if (value.size == 0 || value.size > KILN_NAME_MAX || memchr(value.data, 0, value.size) != NULL)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "its partition key in the collection " EXPORT_PARTITION_KEYS
                                      " is not the name of a field"));
    memcpy(name, value.data, value.size);
    name[value.size] = 0;
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- definitions ---- */

ftk_status
mirror__collections_copy(struct mirror *mirror, kiln_txn *txn)
{
    const kiln_reply *rows = mirror__list(mirror, "collections");
    ftk_status rc = FTK_OK;
    kiln_coll coll;

    for (size_t i = 0; i < rows->count && rc == FTK_OK; i++) {
        const kiln_reply *row = &rows->elements[i];

        rc = kiln_coll_open(txn, mirror__member(row, "name")->data, KILN_COLL_CREATE, &coll);
        if (rc == FTK_OK && mirror__member(row, "compressed")->integer != 0)
            rc = kiln_coll_compress(txn, coll, KILN_COMPRESS_ON);
    }
    return rc;
}

bool
mirror__awaits_import(void *sender, const char *container)
{
    const struct mirror *mirror = (const void *)((char *)sender - offsetof(struct mirror, to));

    return mirror->call->command->run == utils_import && !mirror__is_declared(mirror, container) &&
           utils_mirror_key_name(&mirror->base, container) != NULL &&
           utils_mirror_count(&mirror->base, container, true) == 0;
}

ftk_status
mirror__fields_copy(struct mirror *mirror, kiln_txn *txn)
{
    return client_mirror_fill(&mirror->to.copy, txn, CLIENT_MIRROR_FIELDS);
}
