/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/ring_checkpoint.h -- the owner's last checkpoint, and requests for the next one.
 *
 * The ring tells which commit the checkpoint ends with, so a view can open there without a replay.
 * A guest that needs a later checkpoint marks the commit that it must contain.  A mark needs no
 * write permission, and that of a stopped guest costs the owner only one checkpoint.
 */
#ifndef ENGINE_RING_CHECKPOINT_H
#define ENGINE_RING_CHECKPOINT_H

#include "engine/share/ring.h"

/* By the owner.  `sequence` is 0 if the checkpoint is older than the ring. */
void ring_checkpoint_announce(struct ring *ring, uint64_t id, uint64_t lsn, uint64_t sequence);
/* The last commit of the checkpoint at `lsn`.  False: the ring does not know it. */
bool ring_checkpoint_sequence(const struct ring *ring, uint64_t lsn, uint64_t *sequence_out);

/* Ask for a checkpoint that has `sequence`, and sleep until there is one after the snapshot `id`,
 * for at most wait_ns.  `urgent`: writers wait for it.  errors: those of ftk_file_mark. */
ftk_status ring_checkpoint_ask(struct ring *ring, uint64_t sequence, bool urgent, uint64_t id,
                               uint64_t wait_ns);
void ring_checkpoint_ask_end(struct ring *ring, uint64_t sequence);
/* By the owner: a guest waits for a commit that the last checkpoint lacks. */
bool ring_checkpoint_is_awaited(const struct ring *ring);

#endif
