/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_versions.c -- versions of records (README, rule 12), and the
 * settings of a container: whether it keeps versions, and its defaults.
 */
#include <string.h>

#include "engine/records/codec/record_edit.h"
#include "engine/records/store/task.h"

/* ---- versions -------------------------------------------------------------------------------- */

/* In the collection of parts: the highest version that a deleted record had. */
static const uint8_t key_gone[RECORD_PART_KEY_BYTES];

uint64_t
kiln_record_version(const kiln_record *record)
{
    return record == NULL ? 0 : record->stored.version;
}

void
kiln_record_version_set(kiln_record *record, uint64_t version)
{
    record->stored.version = version;
}

ftk_status
records_version_gone(struct records_txn *state, const struct dict_container *container,
                     uint64_t *version_out)
{
    struct extension_peek peek;
    bool good = false;
    kiln_coll coll = 0;
    ftk_status rc = FTK_OK;

    *version_out = 0;
    if (!container->versions)
        return FTK_OK;
    FTK_TRY(records_parts_coll(state, container, false, &coll));
    if (coll != 0)
        rc = extension_peek(state->txn, coll, (kiln_slice){key_gone, sizeof(key_gone)}, &peek);
    if (coll != 0 && rc == FTK_OK) {
        good = peek.value.size == 8;
        *version_out = good ? ftk_get_le64(peek.value.data) : 0;
        extension_peek_end(state->txn, &peek);
    }
    if (!good && (rc == FTK_OK || rc == FTK_NOTFOUND || rc == FTK_TOOBIG))
        rc = FTK_FAIL(FTK_CORRUPT, "container '%s': the row of deleted versions is malformed",
                      container->name);
out:
    return rc;
}

static ftk_status
gone_write(struct records_txn *state, const struct dict_container *container, uint64_t version)
{
    uint8_t value[8];
    kiln_coll coll;
    ftk_status rc;

    ftk_put_le64(value, version);
    FTK_TRY(records_parts_coll(state, container, true, &coll));
    rc = extension_put(state->txn, coll, (kiln_slice){key_gone, sizeof(key_gone)},
                       (kiln_slice){value, sizeof(value)}, KILN_PUT_REPLACE);
out:
    return rc;
}

ftk_status
records_version_gone_set(struct records_txn *state, const struct dict_container *container,
                         uint64_t version)
{
    FTK_ASSERT(container->versions);
    return gone_write(state, container, version);
}

ftk_status
records_version_retire(struct records_txn *state, const struct dict_container *container,
                       uint64_t version)
{
    uint64_t gone;
    ftk_status rc;

    FTK_ASSERT(container->versions);
    FTK_TRY(records_version_gone(state, container, &gone));
    if (gone < version) {
        extension_removes(state->txn, true);
        rc = gone_write(state, container, version);
        extension_removes(state->txn, false);
    }
out:
    return rc;
}

ftk_status
records_version_next(const struct dict_container *container, uint64_t version, uint64_t *next_out)
{
    *next_out = container->versions ? version + 1 : 0;
    if (version == UINT64_MAX)
        return FTK_FAIL(FTK_NOSPACE, "container '%s': all version numbers are used",
                        container->name);
    return FTK_OK;
}

ftk_status
records_version_allowed(const struct dict_container *container, uint64_t version)
{
    if (version == 0 || container->versions)
        return FTK_OK;
    return FTK_FAIL(FTK_STATE, "container '%s' keeps no versions (kiln_container_keep_versions)",
                    container->name);
}

/* ---- settings -------------------------------------------------------------------------------- */

struct settings_change {
    struct records_txn *state;
    kiln_container number;
    struct dict_settings settings; /* defaults are borrowed from the program, or the dictionary
                                      before, which records_define holds */
    uint64_t version_gone;         /* of a container that begins to keep versions */
};

static ftk_status
settings_write(kiln_txn *txn, void *context)
{
    const struct settings_change *change = context;
    const struct dict_settings *settings = &change->settings;
    struct records_txn *state = change->state;
    const struct dict_container *container;
    uint8_t row[sizeof(struct dict_settings_row) + KILN_DEFAULTS_BYTES_MAX], key[5];
    size_t row_bytes = dict_settings_row_put(row, settings);
    ftk_status rc;

    FTK_TRY(records_dict_change(state));
    FTK_TRY(records_container(state, change->number, &container));
    if (settings->versions && !container->versions)
        FTK_TRY(gone_write(state, container, change->version_gone));
    dict_key_put(key, DICT_KIND_SETTINGS, change->number);
    if (settings->versions || settings->defaults.size > 0)
        rc = extension_put(txn, state->dict_coll, (kiln_slice){key, sizeof(key)},
                           (kiln_slice){row, row_bytes}, KILN_PUT_REPLACE);
    else
        rc = extension_delete(txn, state->dict_coll, (kiln_slice){key, sizeof(key)});
    if (rc == FTK_OK)
        rc = dict_set_settings(state->dict, change->number, settings);
    rc = records_dict_changed(state, rc);
out:
    return rc;
}

ftk_status
records_settings_drop(struct records_txn *state, const struct dict_container *container)
{
    uint8_t key[5];
    kiln_coll coll;
    ftk_status rc;

    FTK_ASSERT(state->dict_own);
    FTK_TRY(records_parts_coll(state, container, false, &coll));
    state->parts_of = 0;
    if (coll != 0)
        FTK_TRY(extension_coll_drop(state->txn, coll));
    dict_key_put(key, DICT_KIND_COLUMNS, container->number);
    if (container->columns != NULL)
        FTK_TRY(extension_delete(state->txn, state->dict_coll, (kiln_slice){key, sizeof(key)}));
    dict_key_put(key, DICT_KIND_FILLS, container->number);
    if (container->fills.size > 0)
        FTK_TRY(extension_delete(state->txn, state->dict_coll, (kiln_slice){key, sizeof(key)}));
    dict_key_put(key, DICT_KIND_SETTINGS, container->number);
    if (container->versions || container->defaults.size > 0)
        rc = extension_delete(state->txn, state->dict_coll, (kiln_slice){key, sizeof(key)});
out:
    return rc;
}

kiln_status
kiln_container_keep_versions(kiln_txn *txn, kiln_container container, uint64_t version_gone)
{
    struct settings_change change = {.number = container, .version_gone = version_gone};
    const struct dict_container *found;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, &change.state));
    FTK_TRY(records_container(change.state, container, &found));
    change.settings = (struct dict_settings){true, found->defaults};
    if (found->versions)
        rc = records_version_retire(change.state, found, version_gone);
    else
        rc = records_define(change.state, settings_write, &change);
out:
    return extension_change_answer(txn, rc);
}

/* ---- defaults -------------------------------------------------------------------------------- */

kiln_status
kiln_container_set_defaults(kiln_txn *txn, kiln_container container, const kiln_record *defaults)
{
    struct settings_change change = {.number = container};
    const struct dict_container *found;
    uint8_t body[KILN_DEFAULTS_BYTES_MAX];
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(record_closed_check(defaults));
    FTK_TRY(records_enter_write(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    FTK_TRY(
        index_scan_values(&state->scan, state->dict, dict_plan_of(state->dict, found), defaults));
    FTK_TRY(dict_record_scope_check(state->dict, container, defaults));
    FTK_TRY(records_storable(state, &defaults));
    if (defaults->body_bytes > KILN_DEFAULTS_BYTES_MAX)
        FTK_TRY(FTK_FAIL(FTK_TOOBIG, "defaults of %zu bytes; the limit is %d", defaults->body_bytes,
                         KILN_DEFAULTS_BYTES_MAX));
    if (defaults->body_bytes > 0) /* a definition may release state->record_boxed */
        memcpy(body, defaults->body, defaults->body_bytes);
    change.state = state;
    change.settings = (struct dict_settings){found->versions, {body, defaults->body_bytes}};
    if (found->defaults.size != defaults->body_bytes ||
        (defaults->body_bytes > 0 &&
         memcmp(found->defaults.data, defaults->body, defaults->body_bytes) != 0))
        rc = records_define(state, settings_write, &change);
out:
    return extension_change_answer(txn, rc);
}

kiln_status
kiln_container_defaults(kiln_txn *txn, kiln_container container, kiln_record *record)
{
    const struct dict_container *found;
    struct records_txn *state;
    ftk_status rc;

    if (record == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "record is NULL"));
    kiln_record_clear(record);
    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    rc = record_decode(record, &state->dict->types, found->defaults.data, found->defaults.size);
out:
    return extension_answer(txn, rc);
}

ftk_status
records_defaults_add(struct records_txn *state, const struct dict_container *container,
                     const struct kiln_record **record_inout)
{
    const struct kiln_record *given = *record_inout;
    struct kiln_record *defaults = &state->record_old, *full = &state->record_new;
    bool copied = false;
    ftk_status rc;

    FTK_ASSERT(given != defaults && given != full);
    FTK_TRY(record_decode(defaults, &state->dict->types, container->defaults.data,
                          container->defaults.size));
    for (uint32_t first = 0, end; first < defaults->item_count; first = end) {
        end = record_item_after(defaults, first);
        if (record_item_owner(defaults, first) == 0 ||
            (record_item_mark(defaults, first) == KILN_MARK_NULL &&
             record_occurrences(defaults, record_item_owner(defaults, first)) == 0) ||
            record_occurrences(given, record_item_owner(defaults, first)) > 0)
            continue;
        if (!copied)
            FTK_TRY(kiln_record_copy(full, given));
        copied = true;
        FTK_TRY(record_append_range(full, defaults, first, end));
    }
    *record_inout = copied ? full : given;
out:
    return rc;
}
