/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/index_provisional.c -- see kiln_provisional.h. */
#include <inttypes.h>
#include <stdio.h>

#include "engine/records/schema/records_schema.h"
#include "ftk/random.h"
#include "ftk/thread.h"
#include "internal/kiln_provisional.h"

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
is_abandoned(const char *name)
{
    bool is_held = false;

    if (!kiln_index_is_provisional(name))
        return false;
    ftk_mutex_lock(&held_mutex);
    for (const kiln_provisional *at = held; at != NULL; at = at->next)
        is_held |= strcmp(at->name, name) == 0;
    ftk_mutex_unlock(&held_mutex);
    return !is_held;
}

ftk_status
index_abandoned_drop(struct records_txn *state, bool *found_out)
{
    *found_out = false;
    for (uint32_t i = 0; i < state->dict->index_count; i++) {
        const struct dict_index *index = state->dict->indexes[i];

        if (index == NULL || !is_abandoned(index->name))
            continue;
        *found_out = true;
        return kiln_index_drop(state->txn, index->number);
    }
    return FTK_OK;
}
