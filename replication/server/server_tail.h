/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_tail.h -- KILN.BACKUP LOG and REPORT: what a continuous backup needs.
 *
 * A backup's *position* is the index of its last entry, and a *check* by which any node recognises
 * that entry.  So a log that was lost or replaced gives GAP, and is never continued.
 */
#ifndef REPLICATION_SERVER_TAIL_H
#define REPLICATION_SERVER_TAIL_H

#include "engine/changes/changes_section.h"
#include "replication/node/node_tail.h"
#include "replication/server/server_partitions.h"

/* One KILN.BACKUP LOG.  It starts as zero. */
struct tail_read {
    uint32_t group;
    bool begins;              /* no position was given, so the reply has the one for a base */
    struct section_head head; /* `last` and `check` advance with each entry */
    uint64_t check;
    const kiln_secret *secret;
    struct tail tail;
    struct ftk_buffer body, section;
};

/* ---- server_tail.c: the steps of that command.  Those that return false have replied. ---- */

bool server__tail_parse(struct command *command, struct tail_read *read);
bool server__tail_choose(struct command *command, struct tail_read *read); /* after a barrier */
ftk_status server__tail_read(struct tail_read *read);                      /* in a job */
void server__tail_reply(struct command *command, const struct tail_read *read);
void server__tail_release(struct tail_read *read);

void server__backup_report(struct command *command);

/* ---- server_backup.c ---- */

void server__backup_log(struct command *command);

#endif
