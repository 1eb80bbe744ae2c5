/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/expiry/expiry_settings.c -- turns expiry on and off, and guards its index. */
#include <stdio.h>
#include <string.h>

#include "engine/records/expiry/expiry_internal.h"

/* ---- on and off ---- */

struct change {
    struct records_txn *state;
    struct expiry_setting setting;
};

static ftk_status
setting_check(struct records_txn *state, const struct expiry_setting *setting, const char *name)
{
    const char *field = dict_field_name(state->dict, setting->field);

    if (field == NULL)
        return FTK_FAIL(FTK_NOTFOUND, "there is no field %u", setting->field);

    const uint8_t type = state->dict->types.types[setting->field];

    if (type == KILN_BOOL || type == KILN_BYTES || type == KILN_GROUP)
        return FTK_FAIL(FTK_INVALID, "cannot expire by field '%s': type %s cannot hold a time",
                        field, dict_type_name(type));
    if (setting->after_seconds > KILN_EXPIRY_SECONDS_MAX)
        return FTK_FAIL(FTK_INVALID, "the delay of expiry must be from 0 to 1,000 years");
    if (expiry_index_find(state->dict, setting, INDEX_SOUND, 0) == NULL)
        return FTK_FAIL(FTK_STATE,
                        "cannot expire '%s': create an index of it that begins with '%s', is not "
                        "partial, and has no collation on that field",
                        name, field);
    return expiry__sql_check(state->txn, name);
}

static ftk_status
setting_store(kiln_txn *txn, const struct change *change)
{
    struct expiry_clock clock;
    ftk_status rc;

    FTK_TRY(expiry__clock_read(txn, &clock));
    FTK_TRY(expiry_setting_put(txn, &change->setting));
    FTK_TRY(expiry__clock_store(txn, &clock));
    rc = extension_tasks_wake(txn);
out:
    return rc;
}

static ftk_status
setting_remove(kiln_txn *txn, kiln_container container)
{
    struct expiry_clock clock;
    ftk_status rc;

    FTK_TRY(expiry_remove(txn, container));
    rc = expiry__clock_read(txn, &clock);
    if (rc == FTK_OK || rc == FTK_CORRUPT) /* a damaged row is replaced */
        rc = expiry__clock_store(txn, &clock);
out:
    return rc;
}

/* It is a definition, so that the dictionary's version shows the change. */
static ftk_status
setting_define(kiln_txn *txn, void *context)
{
    const struct change *change = context;
    const struct expiry_setting *setting = &change->setting;
    const bool removes = setting->field == 0;
    ftk_status rc;

    if (removes)
        extension_removes(txn, true);
    FTK_TRY(records_dict_change(change->state));
    rc = removes ? setting_remove(txn, setting->container) : setting_store(txn, change);
    rc = records_dict_changed(change->state, rc);
out:
    if (removes)
        extension_removes(txn, false);
    return rc;
}

static ftk_status
setting_set(kiln_txn *txn, struct expiry_setting setting)
{
    struct change change = {.setting = setting};
    const struct dict_container *container;
    struct expiry_setting old;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, &change.state));
    FTK_TRY(records_container(change.state, setting.container, &container));
    if (setting.field != 0)
        FTK_TRY(setting_check(change.state, &setting, container->name));
    rc = expiry_setting_get(txn, setting.container, &old);
    if (rc == FTK_NOTFOUND && setting.field == 0)
        rc = FTK_OK;
    else if (rc != FTK_OK || old.field != setting.field ||
             old.after_seconds != setting.after_seconds || old.delegated != setting.delegated)
        rc = records_define(change.state, setting_define, &change);
out:
    return extension_change_answer(txn, rc);
}

kiln_status
kiln_container_expire(kiln_txn *txn, kiln_container container, kiln_field field,
                      uint64_t after_seconds)
{
    return setting_set(txn, (struct expiry_setting){container, field, after_seconds, false});
}

ftk_status
expiry_delegate(kiln_txn *txn, kiln_container container, kiln_field field, uint64_t after_seconds)
{
    return setting_set(txn, (struct expiry_setting){container, field, after_seconds, true});
}

kiln_status
kiln_container_expiry(kiln_txn *txn, kiln_container container, kiln_expiry_info *info_inout)
{
    kiln_expiry_info info = KILN_EXPIRY_INFO_INIT;
    const struct dict_container *found;
    struct expiry_setting setting;
    struct expiry_clock clock;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    if (info_inout == NULL || info_inout->size < sizeof(info))
        FTK_TRY(
            FTK_FAIL(FTK_INVALID, "initialize the kiln_expiry_info with KILN_EXPIRY_INFO_INIT"));
    if (container != 0)
        FTK_TRY(records_container(state, container, &found));
    FTK_TRY(expiry_setting_count(txn, &info.containers));
    if (info.containers > 0) {
        FTK_TRY(expiry__clock_read(txn, &clock));
        info.lag_seconds = expiry__lag_seconds(&clock);
    }
    rc = expiry_setting_get(txn, container, &setting);
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);

    const struct dict_index *index =
        setting.field != 0 ? expiry_index(state->dict, &setting) : NULL;

    info.size = info_inout->size;
    info.field = setting.field;
    info.after_seconds = setting.after_seconds;
    info.index = index != NULL ? index->number : 0;
    *info_inout = info;
out:
    return extension_answer(txn, rc);
}

/* ---- check and rescue ---- */

/* The next setting, which must have its index. */
static ftk_status
setting_next_check(struct records_txn *state, struct expiry_setting *setting_inout)
{
    const ftk_status rc = expiry_setting_next(state->txn, setting_inout);

    if (rc == FTK_OK && expiry_index_find(state->dict, setting_inout, INDEX_DEFINED, 0) == NULL)
        return FTK_FAIL(FTK_CORRUPT, "expiry: container %u or its index is missing",
                        setting_inout->container);
    return rc;
}

ftk_status
expiry_check(struct records_txn *state)
{
    struct expiry_setting setting = {0};
    struct expiry_clock clock;
    ftk_status rc = expiry__clock_read(state->txn, &clock);

    while (rc == FTK_OK)
        rc = setting_next_check(state, &setting);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
expiry_repair(struct records_txn *state, const struct extension_mend_calls *calls)
{
    char text[FTK_ERROR_TEXT_MAX + 32];
    struct expiry_setting setting = {0};
    struct expiry_clock clock;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(expiry_open(state->txn, 0, &coll));
    rc = expiry__clock_read(state->txn, &clock);
    if (rc == FTK_CORRUPT)
        rc = expiry__clock_store(state->txn, &clock);
    while (rc == FTK_OK) {
        const kiln_container before = setting.container;

        rc = setting_next_check(state, &setting);
        if (rc != FTK_CORRUPT)
            continue;
        snprintf(text, sizeof(text), "turned off: %s", ftk_error_last()->text);
        calls->loss(calls->context, &(kiln_loss){.kind = KILN_LOSS_DEFINITION, .text = text});
        if (setting.container != before)
            rc = expiry_remove(state->txn, setting.container);
        else
            rc = extension_coll_drop(state->txn, coll);
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}
