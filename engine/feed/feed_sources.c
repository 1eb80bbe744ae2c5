/* SPDX-License-Identifier: Apache-2.0 */
/* engine/feed/feed_sources.c -- the settings of kiln_feed.h, and what happens to a source. */
#include "engine/db/coll_write.h"
#include "engine/feed/feed_internal.h"
#include "engine/records/store/records_state.h"

static uint32_t
mode_of(const struct tree *tree)
{
    return !tree_is_source(tree)                   ? KILN_FEED_OFF
           : (tree->flags & CATALOG_FEED_OLD) != 0 ? KILN_FEED_OLD
                                                   : KILN_FEED_ON;
}

ftk_status
feed_mode_read(kiln_txn *txn, kiln_coll coll, uint32_t *mode_out)
{
    struct tree *tree;
    ftk_status rc = txn_tree(txn, coll, &tree);

    *mode_out = rc == FTK_OK ? mode_of(tree) : KILN_FEED_OFF;
    return rc;
}

/* ---- modes ----------------------------------------------------------------------------------- */

struct setting {
    kiln_coll coll;
    kiln_container container;
    uint32_t mode;
    struct feed_operation operation; /* of a rename or a drop */
};

static struct feed_source
source_of(kiln_coll coll, kiln_container container)
{
    return (struct feed_source){container != 0 ? 0 : coll, container};
}

static ftk_status
mode_statement(kiln_txn *txn, void *context)
{
    static const uint8_t flags[] = {0, CATALOG_FEED, CATALOG_FEED | CATALOG_FEED_OLD};
    const struct setting *setting = context;
    struct feed_settings settings;
    struct tree *tree;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(feed_ensure(txn, &coll, &settings));
    FTK_TRY(txn_tree(txn, setting->coll, &tree));
    const bool was_on = tree_is_source(tree), is_on = setting->mode != KILN_FEED_OFF;

    FTK_TRY(coll_feed_set(txn, tree, flags[setting->mode]));
    if (was_on == is_on)
        goto out;
    if (is_on)
        settings.sources++;
    else if (settings.sources > 0)
        settings.sources--;
    FTK_TRY(feed_settings_write(txn, coll, &settings));
    if (!is_on)
        goto out;
    FTK_TRY(feed_note(txn, FEED_RESET, source_of(setting->coll, setting->container)));
    rc = extension_tasks_wake(txn);
out:
    return rc;
}

ftk_status
feed_mode_set(kiln_txn *txn, kiln_coll coll, kiln_container container, uint32_t mode)
{
    uint32_t present;
    ftk_status rc;

    if (mode > KILN_FEED_OLD)
        return FTK_FAIL(FTK_INVALID, "unknown mode %u of a change feed", mode);
    FTK_TRY(feed_mode_read(txn, coll, &present));
    if (mode == present)
        goto out;
    rc = txn_statement(txn, mode_statement, &(struct setting){coll, container, mode, {0}});
out:
    return rc;
}

kiln_status
kiln_coll_feed(kiln_txn *txn, kiln_coll coll, uint32_t mode)
{
    struct tree *tree;
    ftk_status rc;

    if (txn == NULL)
        return FTK_FAIL(FTK_INVALID, "transaction is NULL");
    rc = write_begin(txn, coll, PROGRAM, &tree);
    return write_answer(txn, rc != FTK_OK ? rc : feed_mode_set(txn, coll, 0, mode));
}

kiln_status
kiln_container_feed(kiln_txn *txn, kiln_container container, uint32_t mode)
{
    const struct dict_container *found;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    state->gathers[found->position].feed_known = false;
    state->changes++; /* which ends a run of records */
    rc = feed_mode_set(txn, found->coll, container, mode);
out:
    return extension_answer(txn, rc);
}

/* ---- renames and drops ----------------------------------------------------------------------- */

static ftk_status
rename_statement(kiln_txn *txn, void *context)
{
    const struct setting *setting = context;
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(txn_tree(txn, setting->coll, &tree));
    FTK_TRY(setting->operation.run(txn, tree, setting->operation.context));
    rc = feed_note(txn, FEED_RESET, source_of(setting->coll, 0));
out:
    return rc;
}

ftk_status
feed_coll_rename(kiln_txn *txn, struct tree *tree, struct feed_operation operation)
{
    return txn_statement(txn, rename_statement,
                         &(struct setting){.coll = tree->id, .operation = operation});
}

static ftk_status
drop_statement(kiln_txn *txn, void *context)
{
    const struct setting *setting = context;
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(mode_statement(txn, context));
    FTK_TRY(txn_tree(txn, setting->coll, &tree));
    rc = setting->operation.run(txn, tree, setting->operation.context);
out:
    return rc;
}

ftk_status
feed_coll_drop(kiln_txn *txn, struct tree *tree, struct feed_operation operation)
{
    return txn_statement(txn, drop_statement,
                         &(struct setting){tree->id, 0, KILN_FEED_OFF, operation});
}

static ftk_status
container_note(kiln_txn *txn, uint8_t kind, kiln_coll coll, kiln_container container)
{
    struct feed_settings settings = {0};
    uint32_t mode = KILN_FEED_OFF;
    ftk_status rc =
        coll != 0 ? feed_mode_read(txn, coll, &mode) : feed_locate(txn, &coll, &settings);

    if (rc != FTK_OK || (mode == KILN_FEED_OFF && settings.sources == 0))
        return rc;
    return feed_note(txn, kind, (struct feed_source){0, container});
}

ftk_status
feed_container_renamed(kiln_txn *txn, kiln_coll coll, kiln_container container)
{
    return container_note(txn, FEED_RESET, coll, container);
}

ftk_status
feed_fields_changed(kiln_txn *txn, kiln_coll coll, kiln_container container)
{
    return container_note(txn, FEED_SCHEMA, coll, container);
}

/* ---- limits ---------------------------------------------------------------------------------- */

static ftk_status
keep_statement(kiln_txn *txn, void *context)
{
    const struct feed_settings *wanted = context;
    struct feed_settings settings;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(feed_ensure(txn, &coll, &settings));
    settings.seconds = wanted->seconds;
    settings.bytes = wanted->bytes;
    FTK_TRY(feed_settings_write(txn, coll, &settings));
    rc = feed_touch(txn);
out:
    return rc;
}

kiln_status
kiln_feed_keep(kiln_txn *txn, uint64_t seconds, uint64_t bytes)
{
    struct feed_settings present;
    kiln_coll coll;
    ftk_status rc;

    if (txn == NULL)
        return FTK_FAIL(FTK_INVALID, "transaction is NULL");
    FTK_TRY(txn_check_write(txn));
    FTK_TRY(feed_locate(txn, &coll, &present));
    struct feed_settings wanted = {.seconds = seconds != 0 ? seconds : present.seconds,
                                   .bytes = bytes != 0 ? bytes : present.bytes};

    if (wanted.seconds == present.seconds && wanted.bytes == present.bytes)
        goto out;
    rc = txn_statement(txn, keep_statement, &wanted);
out:
    return write_answer(txn, rc);
}

static ftk_status
contents_describe(kiln_txn *txn, kiln_coll coll, kiln_feed_info *info)
{
    struct feed_rows rows;
    ftk_status rc;

    FTK_TRY(feed_rows_open(txn, coll, &rows));
    FTK_TRY(feed_rows_seek(&rows, 0));
    const struct feed_row floor = rows.row;

    FTK_TRY(feed_rows_last(&rows));
    info->changes = rows.row.changes - floor.changes;
    info->bytes = rows.row.end - floor.end;
    if (info->bytes > 0 && (rc = feed_rows_seek(&rows, floor.end + 1)) == FTK_OK)
        info->oldest_ns = rows.row.time_ns;
out:
    feed_rows_close(&rows);
    return rc;
}

kiln_status
kiln_feed_describe(kiln_txn *txn, kiln_container container, kiln_coll coll,
                   kiln_feed_info *info_inout)
{
    kiln_feed_info info = KILN_FEED_INFO_INIT;
    struct feed_settings settings;
    ftk_status rc;

    if (txn == NULL || info_inout == NULL || !struct_size_is_set(info_inout->size) ||
        (container != 0 && coll != 0))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "kiln_feed_describe needs a transaction, a kiln_feed_info "
                                      "with its size, and at most one source"));
    if (container != 0) {
        const struct dict_container *found;
        struct records_txn *state;

        FTK_TRY(records_enter(txn, &state));
        FTK_TRY(records_container(state, container, &found));
        coll = found->coll;
    }
    if (coll != 0)
        FTK_TRY(feed_mode_read(txn, coll, &info.mode));
    FTK_TRY(feed_locate(txn, &coll, &settings));
    info.sources = settings.sources;
    info.keep_seconds = settings.seconds;
    info.keep_bytes = settings.bytes;
    if (settings.identity != 0)
        FTK_TRY(contents_describe(txn, coll, &info));
    info.size = info_inout->size;
    memset(info_inout, 0, info.size);
    memcpy(info_inout, &info, info.size < sizeof(info) ? info.size : sizeof(info));
out:
    return extension_answer(txn, rc);
}

const struct feed_hooks feed_hooks = {.put = feed_put,
                                      .put_many = feed_put_many,
                                      .delete_key = feed_delete_key,
                                      .delete_many = feed_delete_many,
                                      .key_change = feed_key_change,
                                      .range_delete = feed_range_delete,
                                      .bulk_built = feed_bulk_built,
                                      .coll_rename = feed_coll_rename,
                                      .coll_drop = feed_coll_drop,
                                      .mode_read = feed_mode_read,
                                      .mode_set = feed_mode_set,
                                      .record_stage = feed_record_stage,
                                      .keep = feed_keep,
                                      .container_renamed = feed_container_renamed,
                                      .fields_changed = feed_fields_changed,
                                      .commit = feed_commit,
                                      .purge = feed_purge,
                                      .keeps_deleted = feed_keeps_deleted,
                                      .check = feed_check,
                                      .repair = feed_repair};
