/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_tallies.h -- loads each row of a file into its partition exactly once.
 *
 * Partitions commit separately, so one row number cannot say how far a file has been loaded.  The
 * loader's *mark* only says where all partitions have been.  Beyond that, each partition
 * commits a *tally* with its rows: the number of the first row of the file that it may still lack.
 *
 *     rows of the file    0 . . . . . . . . . . . . . . . . . . . . . . . . . .
 *     mark                  |
 *     tally of partition 0                     |         a new run reads from the mark,
 *     tally of partition 1                         |     and drops each row before its tally
 *
 * A row's slot is the same in every run, and a tally names the share of slots that it is about.  So
 * it stays true after a split, whichever successor gets its key.
 *
 * A run first *claims* the tallies: it writes its own random number into them.  Every request
 * compares its tally, so a request that a killed run has left in flight then has no effect.
 *
 * The file's *head* has the random number that names its tallies, and the file's identity.  It lies
 * in the partition of the mark.  docs/internals/format.md has the bytes.
 */
#ifndef LOAD_SINK_TALLIES_H
#define LOAD_SINK_TALLIES_H

#include "load/sink/load_sender.h"
#include "load/sink/load_sink.h"
#include "load/sink/load_spool.h"

/* Requests about the collection LOAD_MARKS.  It belongs to one thread at a time. */
struct sink_ledger {
    kiln_client *client;
    kiln_client_call options;
    kiln_client_batch *batch; /* owned */
    /* Set these after the open, for a database without partitions.  Each may be NULL. */
    kiln_client_session *outer; /* reads run in its open transaction */
    struct load_spool *spool;   /* operations are added to it, and run at its commit */
};

ftk_status sink__ledger_open(struct sink_ledger *ledger, kiln_client *client,
                             const kiln_client_call *options);
void sink__ledger_close(struct sink_ledger *ledger);
/* Add an operation with a key and, unless its bytes are NULL, a further word. */
void sink__ledger_add(struct sink_ledger *ledger, const char *name, struct ftk_span key,
                      struct ftk_span word);
/* Add the condition that the key has this value or, if its bytes are NULL, is absent. */
void sink__ledger_expect(struct sink_ledger *ledger, struct ftk_span key, struct ftk_span value);
/* Run the operations, each partition's as one transaction.  reply_out may be NULL. */
ftk_status sink__ledger_run(struct sink_ledger *ledger, kiln_reply **reply_out);
/* Append a span for the key and one for the value of each row whose key has this prefix. */
ftk_status sink__ledger_read(struct sink_ledger *ledger, struct ftk_span prefix,
                             struct ftk_buffer *rows);
/* The error of a failed condition. */
ftk_status sink__ledger_overtaken(void);

struct sink_tallies {
    struct sink_ledger ledger;
    struct ftk_buffer head_key, head;
    uint64_t owner;
    struct partition_map map;   /* of the last claim */
    struct sink_tally *tallies; /* by partition */
};

struct sink_tally {
    char key[64], witness_key[64];
    uint8_t value[24];
    uint64_t next; /* the partition has the file's rows before this one, and no others */
};

/* The head and the mark of a file.  `progress` has NULL bytes if there is no such row. */
struct sink_file {
    struct ftk_span head_key, progress_key, progress;
    const struct load_place *place;
};

/*
 * Continue the file's tallies, or create them.  Release them also after an error.
 *
 * errors: FTK_CONFLICT (another run has changed the mark; or the file has changed, and
 * partitions have rows beyond the mark).
 */
ftk_status sink__tallies_open(struct sink_tallies *tallies, const struct sink_file *file);
/* Claim the tallies of tallies->head in the current partitions. */
ftk_status sink__tallies_claim(struct sink_tallies *tallies);
void sink__tallies_release(struct sink_tallies *tallies);
/* The value that the tally has once the partition has all rows before `next`. */
void sink__tally_value(const struct sink_tallies *tallies, uint32_t partition, uint64_t next,
                       uint8_t value_out[24]);
/* Append the rows of witnesses (batch/batch_witness.h) of a head, as sink__ledger_read does. */
ftk_status sink__witnesses_read(struct sink_ledger *ledger, struct ftk_span head,
                                struct ftk_buffer *rows);
/* Add the operations that delete the tallies and the witnesses of a head. */
void sink__tallies_delete(struct sink_ledger *ledger, struct ftk_span head);

/* ---- sink_rounds.c ---- */

enum sink_row { SINK_ROW_NONE, SINK_ROW_LOAD, SINK_ROW_ADD, SINK_ROW_PUT };
/* The operation that stores such a row.  `copies` is as in load_sender. */
struct ftk_span sink__row_operation(enum sink_row kind, bool copies);

/* End the current file, and begin `file` unless it is NULL.  Its head is appended to `head`. */
ftk_status sink__rounds_file(struct load_sender *sender, const char *container,
                             const struct sink_file *file, struct ftk_buffer *head);
/* Queue the file's next row, which load_sender_check has seen.  `bytes` are the record as the
 * operation has it.  SINK_ROW_NONE only counts a row. */
ftk_status sink__rounds_add(struct load_sender *sender, enum sink_row kind, uint64_t id,
                            struct ftk_span bytes);
ftk_status sink__rounds_flush(struct load_sender *sender);
void sink__rounds_close(struct load_sender *sender);

#endif
