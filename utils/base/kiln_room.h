/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_room.h -- is there room for what standard input holds?
 *
 * What a load takes in the end depends on how full its pages get, and on its indexes.  So the check
 * compares the least that it can take with the most that there can be: it refuses only what cannot
 * fit, and what it lets pass may still meet a full disk.
 */
#ifndef UTILS_KILN_ROOM_H
#define UTILS_KILN_ROOM_H

#include "ftk/status.h"
#include "utils/base/kiln_command.h"

struct utils_need {
    /* Reads the input for bytes that pages and log each must hold, which are not more than it has
     * itself.  It stops at what it does not understand: that is for the load to report. */
    uint64_t (*measure)(FILE *in);
    bool replaces; /* pages in use may be used again for it */
    bool batches;  /* so the log need not hold all of it at once */
};

/* Only a regular file is judged, and it is read for this only if its size leaves a doubt; then it
 * is where it was.  errors: FTK_NOSPACE, FTK_IO. */
ftk_status utils_room_check(const struct utils_call *call, kiln_db *db, struct utils_need need);

#endif
