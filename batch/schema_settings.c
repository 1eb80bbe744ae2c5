/* SPDX-License-Identifier: Apache-2.0 */
/* batch/schema_settings.c -- see schema_settings.h. */
#include "batch/schema_settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "batch/batch_expiry.h"
#include "batch/batch_feed.h"
#include "batch/batch_internal.h"
#include "batch/schema_change.h"
#include "batch/schema_fill.h"
#include "engine/records/expiry/expiry_delegate.h"
#include "kiln_feed.h"
#include "protocol/partitions/partition_claim.h"
#include "protocol/resp/resp_code.h"
#include "sql/sql_partitions.h"

enum { DUE_MAX = 256 }; /* records of each container that one transaction deletes */

/* ---- the schema ---- */

static ftk_status
limits_take(const struct partition_schema *schema, const struct ftk_span *arguments,
            struct partition_setting *setting)
{
    ftk_status rc = FTK_OK;

    setting->kind = PARTITION_SETTING_KEEP;
    (void)partition_setting_load(schema, setting);
    for (size_t i = 0; i < 2; i++) {
        uint64_t limit;

        FTK_TRY(batch_feed_limit(arguments[i], &limit));
        setting->values[i] = limit != 0 ? limit : setting->values[i];
    }
out:
    return rc;
}

static ftk_status
expiry_take(const struct partition_schema *schema, const struct ftk_span *arguments,
            struct partition_setting *setting)
{
    struct batch_step step = {.schema = schema, .container = setting->container};
    kiln_field field = 0;
    ftk_status rc = FTK_OK;

    setting->kind = PARTITION_SETTING_EXPIRY;
    if (arguments[1].size == 0)
        return rc;
    FTK_TRY(batch__field(&step, arguments[1], &field));
    setting->values[0] = field;
    rc = batch__expire_seconds(arguments[2], &setting->values[1]);
out:
    return rc;
}

static ftk_status
mode_take(const struct ftk_span *arguments, struct partition_setting *setting)
{
    const struct batch_step partition = {.rules.count = 1};
    uint32_t mode = KILN_FEED_OFF;
    ftk_status rc = batch_feed_mode(arguments[1], &mode);

    setting->kind = setting->container != 0 ? PARTITION_SETTING_FEED : PARTITION_SETTING_KEYFEED;
    setting->values[0] = mode;
    if (rc == FTK_OK && setting->container == 0)
        rc = batch__name(arguments[0], setting->collection);
    if (rc == FTK_OK && batch__is_reserved(&partition, setting->collection))
        rc = FTK_FAIL(FTK_INVALID, "the collection %.20s is reserved", setting->collection);
    return rc;
}

ftk_status
schema_setting_edit(struct partition_schema *schema, enum batch_operation_id operation,
                    uint32_t container, const struct ftk_span *arguments, struct ftk_buffer *names)
{
    struct partition_setting setting = {.container = container};
    uint8_t *bytes = names->bytes + names->size;
    ftk_status rc = operation == BATCH_OP_FEEDKEEP ? limits_take(schema, arguments, &setting)
                    : operation == BATCH_OP_EXPIRE ? expiry_take(schema, arguments, &setting)
                                                   : mode_take(arguments, &setting);

    FTK_REQUIRE(names->capacity - names->size >= PARTITION_SETTING_BYTES_MAX);
    names->size += PARTITION_SETTING_BYTES_MAX;
    return rc != FTK_OK ? rc : schema_text_set(schema, partition_setting_text(&setting, bytes));
}

static ftk_status
sql_check(const struct partition_schema *schema, const struct partition_container *table)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < schema->text_count && rc == FTK_OK; i++) {
        const struct partition_text *text = &schema->texts[i];

        rc = expiry_sql_row_check(text->key.bytes[0] == SQL_TEXT_DECLARATION[0],
                                  (kiln_slice){text->key.bytes + 1, text->key.size - 1},
                                  (kiln_slice){text->value.bytes, text->value.size}, table->name);
    }
    return rc;
}

/* Only a client can commit with claims or run triggers, and no client takes part in expiry. */
ftk_status
schema_settings_check(const struct partition_schema *schema)
{
    struct partition_setting setting;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < schema->index_count; i++) {
        const struct partition_index *index = &schema->indexes[i];
        struct partition_setting expiry = {.kind = PARTITION_SETTING_EXPIRY,
                                           .container = index->container};

        if (partition_index_is_global(schema, index) && partition_setting_load(schema, &expiry))
            return FTK_FAIL(FTK_UNSUPPORTED,
                            "container '%.40s' cannot have both expiry and unique index '%.40s', "
                            "which spans all partitions; add the partition key to the index",
                            partition_container_of(schema, index->container)->name, index->name);
    }
    for (uint32_t at = 0; rc == FTK_OK && partition_setting_next(schema, &at, &setting);)
        if (setting.kind == PARTITION_SETTING_EXPIRY &&
            partition_container_of(schema, setting.container) != NULL)
            rc = sql_check(schema, partition_container_of(schema, setting.container));
    return rc;
}

/* The stamp covers the settings, and the indexes that expiry depends on. */
bool
schema_settings_may_fail(const struct partition_schema *from, const struct partition_schema *to)
{
    struct partition_setting setting, old;
    uint64_t stamps[2];

    for (uint32_t at = 0; partition_setting_next(to, &at, &setting);) {
        old = setting;
        if (!partition_setting_load(from, &old) ||
            memcmp(old.values, setting.values, sizeof(old.values)) != 0)
            return true;
        if (setting.kind == PARTITION_SETTING_EXPIRY &&
            (partition_schema_stamp(from, &stamps[0]) != FTK_OK ||
             partition_schema_stamp(to, &stamps[1]) != FTK_OK || stamps[0] != stamps[1]))
            return true;
    }
    return false;
}

/* ---- in one partition ---- */

static bool
is_in_effect(struct schema_settings state, const struct partition_setting *setting)
{
    for (uint32_t i = 0; setting->kind == PARTITION_SETTING_FEED && i < state.pending->field_count;
         i++)
        if (state.pending->fields[i].container == setting->container &&
            schema_fill_is_new(state.schema, state.pending, &state.pending->fields[i]))
            return false;
    return !state.is_restoring;
}

/* A feed needs its collection, also in a partition that has none of its keys. */
static ftk_status
setting_apply(kiln_txn *txn, const struct partition_setting *setting, bool is_filling)
{
    const uint64_t *values = setting->values;
    kiln_coll coll = 0;
    ftk_status rc = FTK_OK;

    if (setting->kind == PARTITION_SETTING_EXPIRY)
        return expiry_delegate(txn, setting->container, (kiln_field)values[0], values[1]);
    if (setting->kind == PARTITION_SETTING_KEYFEED)
        rc = batch__partition_collection(txn, setting->collection, &coll);
    if (rc != FTK_OK || is_filling)
        return rc;
    if (setting->kind == PARTITION_SETTING_KEEP)
        return kiln_feed_keep(txn, values[0], values[1]);
    return coll != 0 ? kiln_coll_feed(txn, coll, (uint32_t)values[0])
                     : kiln_container_feed(txn, setting->container, (uint32_t)values[0]);
}

static bool
drops_index(const struct partition_schema *from, const struct partition_schema *to,
            uint32_t container)
{
    for (uint32_t i = 0; i < from->index_count; i++)
        if (from->indexes[i].container == container &&
            partition_index_of(to, from->indexes[i].id) == NULL)
            return true;
    return false;
}

/* The engine refuses to drop the index of an expiry, even if the change also defines another. */
ftk_status
schema_settings_end(kiln_txn *txn, const struct partition_schema *from, struct schema_settings to)
{
    struct partition_setting setting;
    ftk_status rc = FTK_OK;

    for (uint32_t at = 0; rc == FTK_OK && partition_setting_next(from, &at, &setting);) {
        if (partition_setting_load(to.schema, &setting) && is_in_effect(to, &setting) &&
            (setting.kind != PARTITION_SETTING_EXPIRY ||
             !drops_index(from, to.schema, setting.container)))
            continue;
        setting.values[0] = setting.values[1] = 0;
        if (setting.kind != PARTITION_SETTING_KEEP)
            rc = setting_apply(txn, &setting, to.is_filling);
    }
    return rc;
}

/* A committed change cannot be refused, although the build of an expiry's index may have failed. */
ftk_status
schema_settings_begin(kiln_txn *txn, struct schema_settings to)
{
    struct partition_setting setting;
    ftk_status rc = FTK_OK;

    for (uint32_t at = 0; rc == FTK_OK && partition_setting_next(to.schema, &at, &setting);) {
        if (is_in_effect(to, &setting))
            rc = setting_apply(txn, &setting, to.is_filling);
        if (rc == FTK_STATE && setting.kind == PARTITION_SETTING_EXPIRY && !to.is_trial)
            rc = FTK_OK;
    }
    return rc;
}

/* ---- expiry ---- */

struct due {
    kiln_container container;
    uint64_t id;
};

struct expiry_run {
    struct batch batch; /* first */
    kiln_txn *reader;
    struct ftk_buffer due; /* of struct due */
    bool is_capped;        /* a container has further due records */
    size_t deleted;
    ftk_status status;
};

static int
due_list(void *context, const kiln_container_info *info)
{
    struct expiry_run *run = context;
    uint64_t ids[DUE_MAX];
    size_t count = 0;

    run->status = expiry_due_list(run->reader, info->container, ids, DUE_MAX, &count);
    for (size_t i = 0; i < count; i++)
        ftk_buffer_add(&run->due, &(struct due){info->container, ids[i]}, sizeof(struct due));
    run->is_capped |= count == DUE_MAX;
    return run->status != FTK_OK;
}

/* A record that is locked, or whose container is frozen, waits for a later transaction.  DELETE
 * finds that out before it changes anything. */
static ftk_status
due_delete(struct batch_step *step)
{
    struct expiry_run *run = (struct expiry_run *)(uintptr_t)step->batch; /* NOLINT(*-to-ptr) */
    const struct batch_operation *delete = batch_operation_find(batch__text("DELETE"));
    const struct due *due = (const void *)run->due.bytes;
    char name[KILN_NAME_MAX + 1], id[24];
    struct ftk_span words[2];
    ftk_status rc = FTK_OK;

    run->deleted = 0;
    step->changed = true;
    for (size_t i = 0; i < run->due.size / sizeof(*due); i++) {
        bool is_due;

        FTK_TRY(expiry_is_due(step->txn, due[i].container, due[i].id, &is_due));
        if (!is_due)
            continue;
        FTK_TRY(kiln_container_name(step->txn, due[i].container, name, sizeof(name)));
        snprintf(id, sizeof(id), "%" PRIu64, due[i].id);
        words[0] = batch__text(name);
        words[1] = batch__text(id);
        step->arguments = words;
        rc = batch_operation_run(delete, step);
        run->deleted += rc == FTK_OK;
        FTK_TRY(rc == FTK_NOT_LEADER ? FTK_OK : rc);
        FTK_TRY(FTK_CHECK(step->claims.own.size == 0));
    }
out:
    step->arguments = NULL;
    return rc;
}

static ftk_status
reply_status(struct ftk_span error)
{
    const bool is_transient = resp_code_is(error, "TRYAGAIN") || resp_code_is(error, "UNKNOWN");

    return FTK_FAIL(is_transient ? FTK_NOT_LEADER : FTK_FAILED, "%.*s", (int)error.size,
                    (const char *)error.bytes);
}

/* A reader lists the records, so a partition without due records commits nothing. */
ftk_status
batch_expire(const struct batch *place, kiln_db *db, bool *more_out)
{
    struct expiry_run run = {.batch = *place};
    struct ftk_buffer reply = {0};
    ftk_status rc;

    FTK_REQUIRE(place->partition_count > 0 && place->count == 0);
    *more_out = false;
    FTK_TRY(kiln_txn_begin(db, KILN_READ, &run.reader));
    rc = kiln_container_each(run.reader, due_list, &run);
    kiln_txn_abort(run.reader);
    FTK_TRY(run.status != FTK_OK ? run.status : rc);
    FTK_TRY(ftk_buffer_status(&run.due));
    if (run.due.size == 0)
        goto out;
    run.batch.writes = true;
    run.batch.run = due_delete;
    run.batch.out = (struct resp_out){&reply, false};
    (void)batch_run_together(&run.batch, db);
    if (reply.size > 2 && reply.bytes[0] == '-')
        FTK_TRY(reply_status((struct ftk_span){reply.bytes + 1, reply.size - 3}));
    *more_out = run.is_capped && run.deleted > 0;
out:
    ftk_buffer_release(&run.due);
    ftk_buffer_release(&reply);
    return rc;
}
