/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/mirror/mirror_tallies.h -- loads each row of a file into its partition exactly once.
 *
 * Partitions commit separately, so one row number cannot say how far a file has been loaded.  The
 * loader's *progress row* only says where all partitions have been.  Beyond that, each partition
 * commits a *tally* with its rows: the number of the first row of the file that it may still lack.
 *
 *     rows of the file    0 . . . . . . . . . . . . . . . . . . . . . . . . . .
 *     progress row                  |
 *     tally of partition 0                     |         a new run reads from the progress row,
 *     tally of partition 1                         |     and drops each row before its tally
 *
 * A row's slot is the same in every run, and a tally names the share of slots that it is about.  So
 * it stays true after a split, whichever successor gets its key.
 *
 * A run first *claims* the tallies: it writes its own random number into them.  Every request
 * compares its tally, so a request that a killed run has left in flight then has no effect.
 *
 * The file's *head* has the random number that names its tallies, and the file's identity.  It lies
 * in the partition of the progress row.  docs/reference/format.md has the bytes.
 */
#ifndef UTILS_MIRROR_TALLIES_H
#define UTILS_MIRROR_TALLIES_H

#include "client/client_command.h"
#include "utils/mirror/kiln_mirror.h"

/* Requests about the collection UTILS_LOADS.  It belongs to one thread at a time. */
struct mirror_ledger {
    kiln_client *client;
    kiln_client_call options;
    kiln_client_batch *batch; /* owned */
};

ftk_status mirror__ledger_open(struct mirror_ledger *ledger, kiln_client *client,
                               const kiln_client_call *options);
void mirror__ledger_close(struct mirror_ledger *ledger);
/* Add an operation with a key and, unless its bytes are NULL, a further word. */
void mirror__ledger_add(struct mirror_ledger *ledger, const char *name, struct ftk_span key,
                        struct ftk_span word);
/* Add the condition that the key has this value or, if its bytes are NULL, is absent. */
void mirror__ledger_expect(struct mirror_ledger *ledger, struct ftk_span key,
                           struct ftk_span value);
/* Run the operations, each partition's as one transaction.  reply_out may be NULL. */
ftk_status mirror__ledger_run(struct mirror_ledger *ledger, kiln_reply **reply_out);
/* Append a span for the key and one for the value of each row whose key has this prefix. */
ftk_status mirror__ledger_read(struct mirror_ledger *ledger, const char *prefix,
                               struct ftk_buffer *rows);
/* The error of a failed condition. */
ftk_status mirror__ledger_overtaken(void);

struct mirror_tallies {
    struct mirror_ledger ledger;
    struct ftk_buffer head_key, head;
    uint64_t owner;
    struct partition_map map;     /* of the last claim */
    struct mirror_tally *tallies; /* by partition */
};

struct mirror_tally {
    char key[64];
    uint8_t value[24];
    uint64_t next; /* the partition has the file's rows before this one, and no others */
};

/* The head and the progress row of a file.  `progress` has NULL bytes if there is no such row. */
struct mirror_file {
    struct ftk_span head_key, progress_key, progress;
    const struct utils_place *place;
};

/*
 * Continue the file's tallies, or create them.  Release them also after an error.
 *
 * errors: FTK_CONFLICT (another run has changed the progress row; or the file has changed, and
 * partitions have rows beyond the progress row).
 */
ftk_status mirror__tallies_open(struct mirror_tallies *tallies, const struct mirror_file *file);
/* Claim the tallies of tallies->head in the current partitions. */
ftk_status mirror__tallies_claim(struct mirror_tallies *tallies);
void mirror__tallies_release(struct mirror_tallies *tallies);
/* The value that the tally has once the partition has all rows before `next`. */
void mirror__tally_value(const struct mirror_tallies *tallies, uint32_t partition, uint64_t next,
                         uint8_t value_out[24]);
/* Add the operation that deletes the tallies of a head. */
void mirror__tallies_delete(struct mirror_ledger *ledger, struct ftk_span head);

#endif
