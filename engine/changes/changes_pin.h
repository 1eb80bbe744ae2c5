/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/changes/changes_pin.h -- reserves a replica's present state for a later backup.
 *
 * A backup reads a checkpoint, and writing one takes long.  A *checkpoint pin* waits only until a
 * checkpoint has begun, because that fixes its contents.  The pin then keeps that checkpoint's
 * pages, however many others follow.  Any thread may call these functions.
 */
#ifndef ENGINE_CHANGES_PIN_H
#define ENGINE_CHANGES_PIN_H

#include "engine/changes/changes.h"

struct changes_pin; /* opaque: changes_pin_open to changes_pin_close */

/* The checkpoint is to contain at least the commit `sequence`.  The replica's handle is borrowed
 * until the pin and its backups are closed.  errors: FTK_NOMEM. */
ftk_status changes_pin_open(kiln_db *db, uint64_t sequence, struct changes_pin **pin_out);
/* Start the checkpoint if necessary, without waiting.  Returns true once it has begun.  It then has
 * a state that the replica had between the first call and that one. */
bool changes_pin_poll(struct changes_pin *pin);
/* As changes_backup_open, after changes_pin_poll has returned true.  The backup may outlive the
 * pin.  It fails with FTK_CONFLICT if the checkpoint was not completed. */
ftk_status changes_pin_backup_open(struct changes_pin *pin, const kiln_backup_options *options,
                                   struct changes_export **export_out);
void changes_pin_close(struct changes_pin *pin); /* NULL is fine */

#endif
