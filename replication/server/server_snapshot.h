/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_snapshot.h -- KILN.SNAPSHOT: one state of several partitions (rule 22).
 *
 * A *hold* delays the writes to some partitions that this node leads.  A *pin* keeps the state of
 * one copy: a read transaction, or a checkpoint for a backup.  The client runs three rounds, and
 * begins each when all nodes have answered the previous one:
 *
 *            HOLD          PIN          RELEASE
 *   node 1   [--drain--=====pin=========]barrier
 *   node 2     [-drain-=======pin========]barrier
 *                      ^ no partition changes from here until the first RELEASE
 *
 * While it drains, a partition still finishes its prepared parts, and decides those of others.  So
 * the pins need a round of their own: once no partition has a part, no decision can commit.
 */
#ifndef REPLICATION_SERVER_SNAPSHOT_H
#define REPLICATION_SERVER_SNAPSHOT_H

#include "engine/changes/changes_pin.h"
#include "replication/server/server_partitions.h"

enum { SERVER_HOLD_MS_MAX = 4000 };

/* ---- server_hold.c ---- */

void server__snapshot_hold(struct command *command);
void server__snapshot_release(struct command *command);
bool server__is_held(const struct server *server, uint32_t group);
void server__hold_abandon(struct session *session);
/* End the holds that have expired.  Returns when the next one does, or UINT64_MAX. */
uint64_t server__holds_turn(struct server *server);
void server__holds_close(struct server *server);
/* The group of the partition that argument n names, on whose database the session needs `right`.
 * With `takes_whole`, it may name an unpartitioned database instead.  0: the error is written. */
uint32_t server__snapshot_group(struct command *command, size_t n, enum users_right right,
                                bool takes_whole);
/* The command runs again in each turn if `waits`, and otherwise has ended. */
void server__snapshot_wait(struct command *command, bool waits);

/* ---- server_pins.c ---- */

void server__snapshot_pin(struct command *command);
/* The transaction in which the session reads this group; NULL: it has no pins, and reads the
 * newest state.  Returns false after writing the error, if it has pins but not of this group. */
bool server__pinned_txn(struct command *command, uint32_t group, kiln_txn **txn_out);
/* The checkpoint of this group in the set of pins `id`, of any session; or NULL. */
struct changes_pin *server__pinned_checkpoint(const struct server *server, uint64_t id,
                                              uint32_t group);
/* A backup has sent all of that checkpoint. */
void server__checkpoint_unpin(struct server *server, uint64_t id, uint32_t group);
void server__pins_close(struct session *session); /* it has no batch in flight */
void server__pins_turn(struct server *server);

/* ---- server_databases.c ---- */

bool server__is_writing(const struct server *server, uint32_t group); /* a run is in flight */

#endif
