/* SPDX-License-Identifier: Apache-2.0 */
/* engine/rescue/recrypt.c -- see engine/rescue/recrypt.h. */
#include "engine/rescue/recrypt.h"

#include <string.h>

#include "engine/open/log_place.h"
#include "engine/open/upgrade.h"
#include "engine/rescue/copy.h"
#include "engine/txn/db_share.h"
#include "engine/txn/db_sink.h"

enum {
    KEPT_FLAGS = KILN_NO_DIRECT_IO | KILN_EXTERNAL_LOG | KILN_NO_ARCHIVE,
    ALONE_FLAGS =
        KILN_NO_MONITOR | KILN_MANUAL_TASKS | KILN_NO_WARM | KILN_NO_COMPACT | KILN_REPLAY_FIRST,
};

struct recrypt {
    kiln_options options;
    kiln_copy_options copy;
    kiln_db *old;
    kiln_txn *reader;
};

/* Transaction numbers, collection numbers and log positions continue. */
static ftk_status
numbers_adopt(void *context, kiln_db *db, struct header *header)
{
    const struct recrypt *recrypt = context;
    const struct db_snapshot *old = &recrypt->reader->snapshot;

    header->snapshot = (struct db_snapshot){
        .id = old->id, .coll_next = old->coll_next, .lsn = old->lsn, .applied = old->applied};
    memcpy(db->log_place, recrypt->old->log_place, sizeof(db->log_place));
    return FTK_OK;
}

static ftk_status
contents_fill(void *context, kiln_db *db)
{
    struct recrypt *recrypt = context;
    struct draft draft = {.db = db};
    ftk_status rc;

    FTK_TRY(draft_txn_begin(&draft));
    FTK_TRY(copy_contents(recrypt->reader, &recrypt->copy, &draft));
    rc = draft_commit(&draft);
out:
    if (draft.txn != NULL)
        txn_abort(draft.txn);
    return rc;
}

static ftk_status
fill_end(void *context, kiln_db *db)
{
    (void)context, (void)db;
    return FTK_OK;
}

static ftk_status
fill(void *context, kiln_db *target)
{
    struct db_filling filling = {
        .pages = numbers_adopt, .replay = contents_fill, .end = fill_end, .context = context};
    ftk_status rc;

    target->filling = &filling;
    rc = db_create_data(target);
    target->filling = NULL;
    return rc;
}

static ftk_status
old_check(const struct recrypt *recrypt)
{
    kiln_db *old = recrypt->old;

    if (db_is_replica(old))
        return FTK_FAIL(FTK_STATE, "%s belongs to a node, so it cannot be converted alone",
                        old->path);
    if (recrypt->copy.secret == NULL && old->keys.data == NULL)
        return FTK_FAIL(FTK_STATE, "%s is not encrypted", old->path);
    if (old->archiving && recrypt->options.archive == NULL)
        return FTK_FAIL(FTK_STATE,
                        "%.100s archives its log, whose end would be lost: name its archive "
                        "with --archive DIR",
                        old->path);
    return old->archiving ? (ftk_status)kiln_archive_now(old) : FTK_OK;
}

/* Up to the commit point. */
static ftk_status
old_replace(struct recrypt *recrypt)
{
    kiln_db *old = recrypt->old, *target = NULL;
    const struct db_environment environment = {.disk = old->disk,
                                               .manual = old->manual,
                                               .aio_kind = old->aio_kind,
                                               .model = old->data,
                                               .unnamed = true};
    kiln_options options = KILN_OPTIONS_INIT;
    ftk_status rc;

    options.flags = KILN_CREATE | ALONE_FLAGS | (recrypt->options.flags & KEPT_FLAGS);
    options.page_bytes = recrypt->copy.page_bytes != 0 ? recrypt->copy.page_bytes : old->page_bytes;
    options.archive = recrypt->options.archive; /* only so that the header records it */
    options.recovery_ms = UINT64_MAX;
    options.secret = recrypt->copy.secret;
    FTK_TRY(db_host.discard(old)); /* the open has shown that no guest lives */
    FTK_TRY(txn_begin(old, KILN_READ, KILN_DURABILITY_DEFAULT, 0, &recrypt->reader));
    FTK_TRY(db_new(old->path, &options, &environment, &target));
    rc = upgrade_replace(old, target, fill, recrypt);
out:
    if (recrypt->reader != NULL)
        txn_abort(recrypt->reader);
    return rc;
}

ftk_status
db_recrypt_in(const char *path, const kiln_options *options, const kiln_copy_options *copy,
              const struct db_environment *environment)
{
    struct recrypt recrypt = {.options = KILN_OPTIONS_INIT};
    struct ftk_error why;
    kiln_db *db;
    ftk_status rc = copy_options_read(copy, &recrypt.copy);

    if (rc == FTK_OK && recrypt.copy.secret == NULL && recrypt.copy.flags == 0)
        rc = FTK_FAIL(FTK_INVALID, "a conversion needs a new secret or KILN_COPY_DECRYPTED");
    if (rc == FTK_OK && options != NULL)
        rc = struct_options_read(options, "kiln_options", &recrypt.options, sizeof(*options));
    recrypt.options.flags = (recrypt.options.flags & KEPT_FLAGS) | ALONE_FLAGS;
    if (rc == FTK_OK)
        rc = db_open(path, &recrypt.options, environment, &recrypt.old);
    if (rc != FTK_OK)
        return rc;
    rc = old_check(&recrypt);
    if (rc == FTK_OK)
        rc = old_replace(&recrypt);
    if (rc != FTK_OK) {
        why = *ftk_error_last();
        db_abandon(recrypt.old); /* a close would write its note over the new database's */
        ftk_error_set(&why);
        return rc;
    }
    db_abandon(recrypt.old);
    recrypt.options.secret = recrypt.copy.secret;
    rc = db_open(path, &recrypt.options, environment, &db);
    if (rc == FTK_OK)
        return db_close(db);
    why = *ftk_error_last();
    return FTK_FAIL(rc, "the database is converted, but the next open must finish that: %.180s",
                    why.text);
}
