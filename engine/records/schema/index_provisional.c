/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/index_provisional.c -- see kiln_provisional.h. */
#include <inttypes.h>
#include <stdio.h>

#include "engine/records/schema/dict_sql.h"
#include "engine/records/schema/records_schema.h"
#include "ftk/random.h"
#include "ftk/thread.h"
#include "internal/kiln_provisional.h"
#include "internal/kiln_rules.h"

/* A build of fewer records holds the writer lock for a few milliseconds. */
enum { BACKGROUND_RECORDS_MIN = 10000 };

/* The names are random, so one list serves all databases of the process. */
static struct ftk_mutex held_mutex = FTK_MUTEX_INIT;
static kiln_provisional *held;

bool
kiln_index_wants_background(kiln_txn *txn, kiln_container container)
{
    uint64_t count;

    if (!extension_leads_replicas(txn) || extension_may_have_older_replica(txn))
        return false;
    return kiln_container_count(txn, container, &count) == KILN_OK &&
           count >= BACKGROUND_RECORDS_MIN;
}

void
kiln_provisional_hold(kiln_provisional *provisional)
{
    uint64_t number;

    ftk_random_system(&number, sizeof(number));
    snprintf(provisional->name, sizeof(provisional->name), KILN_PROVISIONAL_PREFIX "%016" PRIx64,
             number);
    FTK_ASSERT(kiln_index_is_provisional(provisional->name));
    ftk_mutex_lock(&held_mutex);
    provisional->next = held;
    held = provisional;
    ftk_mutex_unlock(&held_mutex);
}

void
kiln_provisional_release(kiln_db *db, kiln_provisional *provisional)
{
    kiln_provisional **place = &held;

    ftk_mutex_lock(&held_mutex);
    while (*place != provisional) {
        FTK_ASSERT(*place != NULL);
        place = &(*place)->next;
    }
    *place = provisional->next;
    ftk_mutex_unlock(&held_mutex);
    extension_tasks_rescan(db);
}

static bool
is_held(const char *name)
{
    bool is_found = false;

    ftk_mutex_lock(&held_mutex);
    for (const kiln_provisional *at = held; at != NULL; at = at->next)
        is_found |= strcmp(at->name, name) == 0;
    ftk_mutex_unlock(&held_mutex);
    return is_found;
}

/* Returns the count of the index's provisional fields. */
static uint32_t
fields_list(const struct dict *dict, const struct dict_index *index,
            kiln_field fields_out[KILN_INDEX_PARTS_MAX])
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < index->part_count; i++) {
        const kiln_field field = index->parts[i].field;

        if (dict_field_is_computed(dict, field) &&
            kiln_field_is_provisional(dict_field_name(dict, field)))
            fields_out[count++] = field;
    }
    return count;
}

static ftk_status
provisional_drop(struct records_txn *state, const struct dict_index *index)
{
    kiln_field fields[KILN_INDEX_PARTS_MAX];
    const uint32_t field_count = fields_list(state->dict, index, fields);
    const kiln_index number = index->number;
    const bool was_exempt = kiln_txn_exempt(state->txn, false);
    ftk_status rc;

    FTK_ASSERT(kiln_index_is_provisional(index->name));
    FTK_TRY(dict_sql_index_forget(state, number));
    (void)kiln_txn_exempt(state->txn, true); /* only SQL may drop computed keys */
    FTK_TRY(kiln_index_drop(state->txn, number));
    for (uint32_t i = 0; i < field_count; i++)
        FTK_TRY(kiln_field_drop(state->txn, fields[i]));
out:
    (void)kiln_txn_exempt(state->txn, was_exempt);
    return rc;
}

ftk_status
index_abandoned_drop(struct records_txn *state, bool *found_out)
{
    *found_out = false;
    for (uint32_t i = 0; i < state->dict->index_count; i++) {
        const struct dict_index *index = state->dict->indexes[i];

        if (index == NULL || !kiln_index_is_provisional(index->name) || is_held(index->name))
            continue;
        *found_out = true;
        return provisional_drop(state, index);
    }
    return FTK_OK;
}

static const struct dict_index *
computed_find(const struct dict *dict, kiln_container container)
{
    kiln_field fields[KILN_INDEX_PARTS_MAX];

    for (uint32_t i = 0; dict->computed_count > 0 && i < dict->index_count; i++) {
        const struct dict_index *index = dict->indexes[i];

        if (index == NULL || index->container != container)
            continue;
        if (kiln_index_is_provisional(index->name) && fields_list(dict, index, fields) > 0)
            return index;
    }
    return NULL;
}

kiln_status
kiln_provisional_keys_drop(kiln_txn *txn, kiln_container container, bool *has_dropped_out)
{
    const struct dict_index *index;
    struct records_txn *state;
    ftk_status rc;

    *has_dropped_out = false;
    FTK_TRY(records_enter_write(txn, &state));
    while ((index = computed_find(state->dict, container)) != NULL) {
        FTK_TRY(provisional_drop(state, index));
        *has_dropped_out = true;
    }
out:
    return extension_change_answer(txn, rc);
}
