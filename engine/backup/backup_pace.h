/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/backup/backup_pace.h -- a backup leaves the device to durable commits.
 *
 * A sync of the log waits behind the reads that a backup has before the device.  On some devices
 * that costs nothing, and on others nearly all of the writer's time, so it is measured:
 *
 * 1. What syncs take while the backup rests is their usual time.  What they take beyond that while
 *    it works is lost to the writers, if they have made durable commits meanwhile.
 * 2. The backup rests so long that they lose one part in PACE_PARTS of all time.  Since they cannot
 *    lose more time than passes, it works at least so much itself.
 * 3. The usual time begins at zero and fades while the backup works.  So beside a busy log it rests
 *    now and then in any case, and one slow sync in a rest does not mislead it for good.
 */
#ifndef ENGINE_BACKUP_PACE_H
#define ENGINE_BACKUP_PACE_H

#include "engine/txn/db_state.h"

enum {
    PACE_PARTS = 6,
    PACE_LOOK_NS = 10000000,  /* between two looks at the log */
    PACE_REST_NS = 100000000, /* the shortest rest: long beside the sync that reaches into it */
    PACE_REST_NS_MAX = 2000000000,
};

/* Counters of kiln_stat, and when they were so.  Only differences count. */
struct backup_syncs {
    uint64_t time_ns; /* 0: nothing is known */
    uint64_t count, ns, commits_full;
    bool late; /* from a status page, which is up to a second old and tells nothing of one rest */
};

/* The arithmetic, which has no clock of its own.  It begins as all zero. */
struct backup_pace {
    struct backup_syncs seen; /* at the first look behind the last sync */
    double usual_ns;          /* of one sync */
    double late_part;         /* of their time, that the writers lost by the last status page */
    uint64_t late_ns;         /* has passed since that page */
    uint64_t worked_ns;       /* since the last rest */
    uint64_t owed_ns;         /* of rest */
};
/* Behind so much work, with the counters as they are known.  True: a rest of owed_ns is due. */
bool backup__pace_worked(struct backup_pace *pace, uint64_t worked_ns, struct backup_syncs now);
/* Behind that rest, during which no read was under way. */
void backup__pace_rested(struct backup_pace *pace, struct backup_syncs now);

/* Where the counters come from: the handle's own log, or the process that has it. */
struct backup_gauge {
    kiln_db *db;
    char *path;        /* of a secondary's directory, as it is called now; NULL: not known */
    kiln_owner *owner; /* NULL: there is none, or it has once failed to answer */
};
void backup__gauge_init(struct backup_gauge *gauge, kiln_db *db);
void backup__gauge_release(struct backup_gauge *gauge); /* all zero is fine */
/* All zero: they are not known. */
struct backup_syncs backup__gauge_read(struct backup_gauge *gauge);

#endif
