/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/changes/changes_pin.c -- see changes_pin.h.
 *
 * Only the last durable checkpoint can be pinned (engine/open/durable_pin.h).  So the checkpointer
 * takes the pin before it writes the next header, unless a backup has done so already.
 */
#include "engine/changes/changes_pin.h"

#include "engine/backup/backup.h"
#include "engine/changes/changes_internal.h"
#include "engine/open/durable_pin.h"
#include "engine/txn/window.h"
#include "ftk/mem.h"

struct changes_pin {
    struct changes *changes;
    uint64_t sequence;
    enum { PIN_LAGGING, PIN_CAUGHT_UP, PIN_REQUESTED, PIN_BEGUN } state;
    uint64_t snapshot; /* the checkpoint's; until it has begun, the oldest that would do */
    _Atomic uint32_t references;

    /* With PIN_BEGUN, changes.pins_mutex guards these. */
    struct changes_pin *next;
    struct durable_pin durable; /* its file is NULL until it is taken, and it then never changes */
    struct ftk_error error;     /* why it can never be taken */
};

ftk_status
changes_pin_open(kiln_db *db, uint64_t sequence, struct changes_pin **pin_out)
{
    ftk_status rc = FTK_NEW(pin_out);

    FTK_ASSERT(db->sink != NULL);
    if (rc == FTK_OK)
        **pin_out = (struct changes_pin){
            .changes = (struct changes *)(void *)db->sink, .sequence = sequence, .references = 1};
    return rc;
}

bool
changes_pin_poll(struct changes_pin *pin)
{
    struct changes *changes = pin->changes;
    kiln_db *db = changes->db;
    uint64_t begun;

    if (pin->state == PIN_LAGGING && changes_published(changes) >= pin->sequence) {
        pin->snapshot = db_published_id(db);
        pin->state = PIN_CAUGHT_UP;
    }
    if (pin->state == PIN_LAGGING || pin->state == PIN_BEGUN)
        return pin->state == PIN_BEGUN;
    begun = atomic_load(&db->checkpoint_pin);
    if (begun == PIN_ALL || begun < pin->snapshot) {
        if (pin->state == PIN_CAUGHT_UP)
            checkpointer_kick(db->checkpointer);
        pin->state = PIN_REQUESTED;
        return false;
    }
    ftk_mutex_lock(&changes->pins_mutex);
    pin->snapshot = begun;
    pin->state = PIN_BEGUN;
    pin->next = changes->pins;
    changes->pins = pin;
    ftk_mutex_unlock(&changes->pins_mutex);
    return true;
}

static ftk_status
lost(const struct changes_pin *pin)
{
    return FTK_FAIL(FTK_CONFLICT, "%.150s: the checkpoint of the snapshot was not completed",
                    pin->changes->db->path);
}

/* The mutex is held.  Nothing changes if the checkpoint is not durable yet. */
static void
durable_take(struct changes_pin *pin)
{
    ftk_status rc;

    if (pin->durable.file != NULL || pin->error.status != FTK_OK)
        return;
    rc = durable_pin_take(pin->changes->db, &pin->durable);
    if (rc == FTK_OK && pin->durable.header.snapshot.id == pin->snapshot) {
        FTK_ASSERT(pin->durable.header.snapshot.applied >= pin->sequence);
        return;
    }
    if (rc == FTK_OK && pin->durable.header.snapshot.id > pin->snapshot)
        rc = lost(pin);
    if (rc != FTK_OK)
        ftk_error_copy(&pin->error, rc);
    durable_pin_release(&pin->durable);
}

void
changes__pins_keep(struct changes *changes, uint64_t snapshot)
{
    ftk_mutex_lock(&changes->pins_mutex);
    for (struct changes_pin *pin = changes->pins; pin != NULL; pin = pin->next)
        if (pin->snapshot < snapshot)
            durable_take(pin);
    ftk_mutex_unlock(&changes->pins_mutex);
}

/* Returns FTK_WOULDBLOCK if the checkpoint is not durable yet. */
static ftk_status
durable_check(struct changes_pin *pin)
{
    ftk_status rc;

    ftk_mutex_lock(&pin->changes->pins_mutex);
    durable_take(pin);
    rc = pin->error.status;
    if (rc != FTK_OK)
        ftk_error_set(&pin->error);
    else if (pin->durable.file == NULL)
        rc = FTK_ANSWER(FTK_WOULDBLOCK, "the checkpoint is not durable yet");
    ftk_mutex_unlock(&pin->changes->pins_mutex);
    return rc;
}

ftk_status
changes__pin_backup(struct changes_pin *pin, const kiln_backup_options *options)
{
    kiln_db *db = pin->changes->db;
    ftk_status rc = durable_check(pin);

    if (rc == FTK_WOULDBLOCK && (rc = kiln_checkpoint(db)) == FTK_OK)
        rc = durable_check(pin);
    if (rc == FTK_WOULDBLOCK)
        return lost(pin);
    return rc != FTK_OK ? rc : backup_pinned(db, options, &pin->durable);
}

kiln_db *
changes__pin_share(struct changes_pin *pin)
{
    FTK_ASSERT(pin->state == PIN_BEGUN && pin->references > 0);
    pin->references++;
    return pin->changes->db;
}

void
changes_pin_close(struct changes_pin *pin)
{
    if (pin == NULL || --pin->references > 0)
        return;
    if (pin->state == PIN_BEGUN) {
        struct changes_pin **place = &pin->changes->pins;

        ftk_mutex_lock(&pin->changes->pins_mutex);
        while (*place != pin)
            place = &(*place)->next;
        *place = pin->next;
        ftk_mutex_unlock(&pin->changes->pins_mutex);
    }
    durable_pin_release(&pin->durable);
    ftk_free(pin);
}
