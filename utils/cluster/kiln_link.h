/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_link.h -- runs the data commands on a database of a cluster.
 *
 * A *link* is the client and the one SQL session of a command or a shell.  Every command runs in
 * this process: SQL on that session, a load through the loader, and the others on a mirror
 * (utils/mirror).  The shell's transaction is a transaction of the session.
 */
#ifndef UTILS_KILN_LINK_H
#define UTILS_KILN_LINK_H

#include "kiln_client.h"
#include "utils/base/kiln_command.h"

enum utils_link_txn {
    UTILS_LINK_IDLE,
    UTILS_LINK_READING,
    UTILS_LINK_WRITING,
    UTILS_LINK_LOST, /* it has ended by itself; commands fail until commit or abort */
};

/* Check that the database at the call's first argument can be reached.  Create it if the call says
 * so.  Reports errors, and returns an exit status. */
int utils_link_open(const struct utils_call *call, struct utils_link **link_out);
void utils_link_close(struct utils_link *link); /* NULL is allowed */
enum utils_link_txn utils_link_txn(const struct utils_link *link);

kiln_client *utils_link_client(const struct utils_link *link); /* borrowed */
/* Borrow the link's SQL session, which the first call opens (client/sql/client_sql_script.h).
 * Reports errors, and returns an exit status. */
int utils_link_session(const struct utils_call *call, struct utils_link *link,
                       kiln_client_session **session_out);

/* Run a command through its shell's link, or else through a link of its own. */
int utils_link_run(const struct utils_call *call);

/* Writes a command's input to a temporary file.  If that one is `encrypted`, other temporary files
 * must be so too.  It reports errors other than those of `spool`, and returns an exit status. */
struct utils_link_input {
    int (*write)(const struct utils_call *call, void *context, FILE *spool, bool encrypted);
    void *context;
};
/* As utils_link_run, with this in place of standard input. */
int utils_link_run_with(const struct utils_call *call, const struct utils_link_input *input);

/* The nodes encrypt their files, or none has answered the question. */
bool utils_link_is_encrypted(struct utils_link *link);

#endif
