/* SPDX-License-Identifier: Apache-2.0 */
/* engine/rescue/rescue.c -- kiln_rescue: its stages, and what it tells the program. */
#include "engine/rescue/rescue.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "engine/compress/compress.h"
#include "engine/db/feed_hooks.h"
#include "engine/db/layer_rows.h"
#include "engine/rescue/rescue_older.h"
#include "engine/txn/db_sink.h"
#include "ftk/mem.h"

enum { TELL_BYTES = 4 << 20 };

static void
loss_tell(void *context, const kiln_loss *loss)
{
    struct rescue *rescue = context;
    kiln_loss told = *loss;

    told.size = sizeof(told);
    if (told.name == NULL)
        told.name = "";
    if (extension_name_is_engines(told.name, strlen(told.name))) /* compress_mend reports more */
        told = (kiln_loss){.size = sizeof(told), .name = "", .text = told.text};
    if (coll_name_is_feed(told.name, strlen(told.name)))
        told = (kiln_loss){.size = sizeof(told),
                           .kind = told.kind,
                           .name = "",
                           .text = "a part of the change feed; its readers must begin again"};
    if (told.name[0] == COLL_RESERVED_NAME_BYTE)
        db_extension_records.loss_explain(&told);
    rescue->result.losses += told.kind != KILN_LOSS_NONE;
    if (rescue->options.loss != NULL)
        rescue->options.loss(rescue->options.context, &told);
}

void
rescue__loss(struct rescue *rescue, kiln_loss loss, const char *format, ...)
{
    char text[2 * FTK_ERROR_TEXT_MAX];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    loss.text = text;
    loss_tell(rescue, &loss);
}

static ftk_status
progress_tell(struct rescue *rescue, uint64_t done)
{
    rescue->told = rescue->done;
    if (rescue->options.progress == NULL ||
        rescue->options.progress(rescue->options.context, done, rescue->total) == 0)
        return FTK_OK;
    return FTK_FAIL(FTK_CANCELED, "the rescue was canceled");
}

ftk_status
rescue__step(struct rescue *rescue, uint64_t bytes)
{
    rescue->done += bytes;
    if (rescue->done - rescue->told < TELL_BYTES)
        return FTK_OK;
    if (rescue->done >= rescue->total)
        rescue->total = rescue->done + TELL_BYTES;
    return progress_tell(rescue, rescue->done);
}

static ftk_status
mend_step(void *context, uint64_t bytes)
{
    return rescue__step(context, bytes);
}

ftk_status
rescue__coll_make(struct rescue *rescue, kiln_coll coll, uint8_t flags, kiln_slice name)
{
    kiln_txn *txn = rescue->draft.txn;
    struct tree *tree;
    kiln_coll other;
    ftk_status rc = txn_tree(txn, coll, &tree);

    if (rc == FTK_NOTFOUND)
        rc = coll_open_internal(txn, name.data, name.size, 0, &other);
    if (rc == FTK_NOTFOUND)
        return coll_create_numbered(txn, coll, flags, name.data, name.size);
    return rc != FTK_OK ? rc : FTK_FAIL(FTK_EXISTS, "collection %u already exists", coll);
}

/* A database that was rescued before has such names already. */
ftk_status
rescue__coll_unplaced(struct rescue *rescue, kiln_coll coll, const char *what, uint64_t number,
                      char name_out[KILN_COLLECTION_NAME_MAX + 1])
{
    ftk_status rc = FTK_OK;
    kiln_coll other;
    int size = 0;

    if (coll == UINT32_MAX)
        return FTK_FAIL(FTK_NOSPACE, "cannot create a collection: all collection numbers are used");
    for (unsigned again = 0; rc == FTK_OK; again++) {
        size = snprintf(name_out, KILN_COLLECTION_NAME_MAX, RESCUE_UNPLACED "%s.%llu%s%.0u", what,
                        (unsigned long long)number, again > 0 ? "." : "", again);
        rc = coll_open_internal(rescue->draft.txn, name_out, (size_t)size, 0, &other);
    }
    if (rc != FTK_NOTFOUND)
        return rc;
    return rescue__coll_make(rescue, coll, 0, (kiln_slice){name_out, (size_t)size});
}

static ftk_status
header_walk(struct rescue *rescue)
{
    const struct db_snapshot *snapshot = &rescue->header.snapshot;

    if (snapshot->catalog_height == 0)
        return FTK_OK;
    return rescue__walk(rescue, &rescue->catalog, snapshot->catalog_root,
                        snapshot->catalog_height - 1, (struct rescue_range){0});
}

/* README.md, "Free space".  The trial is a rescue of its own, which tells of no loss. */
static ftk_status
rescue_fits(struct rescue *rescue, const char *new_path, const struct draft_model *model)
{
    struct rescue trial = *rescue;
    struct room room;
    uint64_t most = 0;
    ftk_status rc;

    for (uint64_t page = 0; page < rescue->pages; page++)
        most += rescue->marks[page] != 0 ? model->page_bytes : 0;
    FTK_TRY(room_init(&room, new_path, model));
    if (room_has(&room, most))
        goto out;
    trial.options.loss = NULL;
    trial.total += most;
    trial.trial = &room;
    rc = header_walk(&trial);
    rescue__holes_end(&trial, false);
    for (uint64_t page = 0; page < rescue->pages; page++)
        rescue->marks[page] &= (uint8_t)~MARK_REACHED;
    rescue->done = rescue->told = trial.done;
    rescue->total = trial.total;
    if (rc == FTK_OK)
        room_warn(&room, most, rescue->options.warn, rescue->options.context);
out:
    return rc;
}

static kiln_status
relist_poll(void *rescue, uint64_t done, uint64_t total)
{
    (void)done, (void)total;
    return rescue__step(rescue, TELL_BYTES / 64); /* about the bytes since the last poll */
}

static ftk_status
stages_run(struct rescue *rescue, const char *new_path)
{
    const struct db_snapshot *snapshot = &rescue->header.snapshot;
    struct extension_mend_calls calls = {loss_tell, mend_step, rescue, false};
    struct draft_model model = {.db = rescue->source,
                                .keys = &rescue->source->keys,
                                .page_bytes = rescue->header.page_bytes,
                                .external_log = (rescue->header.flags & HEADER_EXTERNAL_LOG) != 0 &&
                                                !db_is_replica(rescue->source),
                                .applied = snapshot->applied,
                                .coll_next = snapshot->coll_next};
    struct rescue_scan *scan = NULL;
    uint64_t layer_rows;
    ftk_status rc;

    FTK_TRY(rescue_fits(rescue, new_path, &model));
    FTK_TRY(draft_begin(&rescue->draft, new_path, &model));
    FTK_TRY(header_walk(rescue));
    FTK_TRY(rescue__scan(rescue, &scan));
    FTK_TRY(rescue__layers_finish(rescue));
    FTK_TRY(draft_commit(&rescue->draft));
    FTK_TRY(rescue__replay(rescue));
    if (scan != NULL)
        FTK_TRY(rescue__scan_rest(scan));
    rescue__holes_end(rescue, true);
    FTK_TRY(draft_commit(&rescue->draft));
    FTK_TRY(compress_mend(rescue->draft.txn, RESCUE_UNPLACED, &calls));
    FTK_TRY(rescue__older_review(rescue));
    calls.lost = rescue->result.losses > 0;
    FTK_TRY(db_extension_records.mend(rescue->draft.txn, &calls));
    FTK_TRY(db_extension_records.relist(rescue->draft.txn, NULL, relist_poll, rescue));
    FTK_TRY(feed_hooks.repair(rescue->draft.txn, rescue->result.losses > 0));
    FTK_TRY(draft_commit(&rescue->draft));
    FTK_TRY(layer_rows_count(rescue->draft.txn, &layer_rows));
    rescue->result.collections = (rescue->draft.txn->catalog.keys - layer_rows) / 2;
    FTK_TRY(progress_tell(rescue, rescue->total));
    rc = draft_finish(&rescue->draft);
out:
    rescue__scan_free(scan);
    rescue__holes_end(rescue, false);
    rescue__older_free(rescue);
    draft_release(&rescue->draft);
    return rc;
}

ftk_status
rescue_run(const char *path, const char *new_path, const kiln_rescue_options *options,
           const struct db_environment *environment, kiln_rescue_result *result_out)
{
    kiln_options source = KILN_OPTIONS_INIT;
    struct rescue *rescue = NULL;
    ftk_status rc;

    kiln_rescue_result_init(result_out);
    source.flags = KILN_OPEN_READONLY;
    source.secret = options->secret;
    FTK_TRY(FTK_NEW(&rescue));
    rescue->options = *options;
    rescue->result = *result_out;
    FTK_TRY(db_new(path, &source, environment, &rescue->source));
    FTK_TRY(rescue__source_open(rescue));
    FTK_TRY(stages_run(rescue, new_path));
    *result_out = rescue->result;
out:
    if (rescue != NULL) {
        ftk_dir_close(rescue->log_dir);
        ftk_free(rescue->marks);
        db_free(rescue->source);
        ftk_free(rescue);
    }
    return rc;
}

kiln_status
kiln_rescue(const char *path, const char *new_path, const kiln_rescue_options *options,
            kiln_rescue_result *result_inout)
{
    kiln_rescue_options known = KILN_RESCUE_OPTIONS_INIT;
    kiln_rescue_result result = KILN_RESCUE_RESULT_INIT;
    ftk_status rc = FTK_OK;

    if (result_inout != NULL && !struct_size_is_set(result_inout->size))
        return FTK_FAIL(FTK_INVALID, "kiln_rescue_result.size is not set");
    if (options != NULL)
        rc = struct_options_read(options, "kiln_rescue_options", &known, sizeof(known));
    if (rc == FTK_OK)
        rc = rescue_run(path, new_path, &known, NULL, &result);
    if (result_inout != NULL) {
        result.size = result_inout->size;
        memset(result_inout, 0, result.size);
        memcpy(result_inout, &result, result.size < sizeof(result) ? result.size : sizeof(result));
    }
    return rc;
}
