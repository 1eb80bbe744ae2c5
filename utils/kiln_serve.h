/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kiln_serve.h -- runs commands inside kilnd, for a client that was given an address.
 *
 * A *served shell* is a shell whose database the server supplies.  Its commands are the ordinary
 * ones, and the calling thread's standard streams are redirected while they run.  They open no
 * file: whatever input the client names arrives as standard input.
 *
 * Outside an explicit transaction, a writing command runs under a savepoint of the server's own
 * transaction.  That transaction also stores a *mark* under the request id: the command's output,
 * or the number of items that a load has committed so far.  A repeated request finds the mark, and
 * so prints that output or continues that load.
 */
#ifndef UTILS_KILN_SERVE_H
#define UTILS_KILN_SERVE_H

#include <stdatomic.h>

#include "ftk/buffer.h"
#include "utils/base/kiln_command.h"

enum { UTILS_SERVE_MARK_BYTES_MAX = 48 << 10 };

struct utils_request {
    /* The address, the line number, the terminals and the command, as in KILN.SHELL READ.  The
     * words are reordered and changed, and words[count] is writable. */
    char **words;
    int count;
    bool writes;
    FILE *input;            /* a regular file, or an empty one */
    const char *backup_lag; /* see struct utils_service */
    atomic_bool *canceled;
    /* `adding` is set while a command that may add data runs, and `full` refuses such a command.
     * To stop one, the caller sets `full`, and then `canceled` if it finds `adding` set. */
    atomic_bool *adding;
    const atomic_bool *full;
    /* Receives the command's name, or its SQL; never keys or records.  May be NULL. */
    void (*describe)(const char *text);

    void *context;
    /* Deliver output; `stream` is 1 or 2.  It may wait for the client. */
    void (*emit)(void *context, int stream, struct ftk_span bytes);
    /* A load has committed another batch.  May be NULL. */
    void (*advanced)(void *context);
    /* Read and write the request's mark, which is empty at first.  NULL: it has no request id. */
    ftk_status (*recall)(void *context, kiln_txn *txn, struct ftk_span *mark_out);
    ftk_status (*remember)(void *context, kiln_txn *txn, struct ftk_span mark);
};

/*
 * Run one request.  The shell is zero at first, except for `db`.  Between requests it keeps `txn`,
 * which the caller aborts in the end.
 *
 * errors, after which there is no exit status:
 *   FTK_INVALID     the first three words are malformed
 *   FTK_NOT_LEADER  the outcome is unknown; repeat the request at the leader
 *   FTK_GAP         the request id is forgotten; the request may have run earlier, but not now
 */
ftk_status utils_serve(struct utils_shell *shell, const struct utils_request *request,
                       int *exit_status_out);

#endif
