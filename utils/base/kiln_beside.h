/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_beside.h -- how the kiln command shares a database with other processes.  The
 * owner is the process that writes the files.
 */
#ifndef UTILS_KILN_BESIDE_H
#define UTILS_KILN_BESIDE_H

#include "kiln_expiry.h"
#include "kiln_feed.h"
#include "utils/base/kiln_command.h"

/* How the command line wants the database opened, with these flags besides. */
kiln_options utils_open_options(const struct utils_call *call, uint32_t flags);
/* As kiln_open, with the call's secret (kiln_secret.h).  A read-only open also accepts a database
 * with KILN_EXTERNAL_LOG. */
kiln_status utils_open(const struct utils_call *call, const char *path, const kiln_options *options,
                       kiln_db **db_out);

/*
 * Open for reading, with every commit made before the call.  An owner that does not share the
 * database is asked for a checkpoint instead.  If it takes none, this process replays the log.
 * Reports errors.
 */
int utils_open_reading(const struct utils_call *call, kiln_db **db_out);

/* An open that does not wait, whatever --wait says.  errors, not reported: those of kiln_open. */
kiln_status utils_open_at_once(const struct utils_call *call, uint32_t flags, kiln_db **db_out);
/* As utils_open_reading, for a command that polls, and so can use an old state. */
int utils_open_reading_again(const struct utils_call *call, kiln_db **db_out);

/* Begin a write transaction.  Ctrl-C ends the wait, and so does the call's --wait.  `call` may be
 * NULL.  Errors are not reported. */
kiln_status utils_writer_begin(const struct utils_call *call, kiln_db *db, kiln_txn **txn_out);

/* What an owner says of itself. */
struct utils_sample {
    kiln_report report;
    kiln_stat stat;
    kiln_compression_info compression; /* only kiln stat sets it */
    kiln_expiry_info expiry;           /* likewise */
    kiln_feed_info feed;               /* the same */
    bool fresh;                        /* it has answered; else this is its status page */
};
/* errors, not reported: those of kiln_report_read. */
kiln_status utils_sample_take(const struct utils_call *call, struct utils_sample *sample_out);

/* errors, not reported: KILN_NOTFOUND (there is none to ask), and those of the owner. */
kiln_status utils_compact_by_owner(const struct utils_call *call, kiln_stat *before_out,
                                   kiln_stat *after_out);

/* utils/commands/kiln_stat.c: a sample as one line of JSON.  Reports errors. */
int utils_sample_write_json(const struct utils_call *call, const struct utils_sample *sample);
/* utils/commands/kiln_summary.c: about ten lines for a person.  `of_owner`: the sample is from a
 * running owner, so its activity is printed too. */
void utils_summary_write(const struct utils_sample *sample, bool of_owner);

/* How long ago a time of the wall clock was, such as "12.3 s". */
char *utils_age_text(char buffer[FTK_NUMBER_TEXT_MAX], uint64_t wall_ns);

#endif
