/* SPDX-License-Identifier: Apache-2.0 */
/* kiln_client_frontend.h -- calls of libkiln-client for the bindings and the kiln command. */
#ifndef KILN_CLIENT_FRONTEND_H
#define KILN_CLIENT_FRONTEND_H

#include "kiln_client.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- readers of the change feed -------------------------------------------------------------- */

/* As kiln_client_feed_open.  A name is that of a container or a collection.  If there
 * are both, it means those whose feed is on. */
KILN_API kiln_status kiln_client_watch_open(kiln_client *client, const char *const *names,
                                            size_t count, uint32_t flags, const char *position,
                                            const kiln_client_call *call,
                                            kiln_client_feed **feed_out);
/*
 * Wait as kiln_client_feed_next does, and return the changes that have arrived as one
 * blob.  Another thread cancels the wait by setting *stop; `stop` may be NULL.
 *
 * An entry has 32 bits each of type and flags, and 64 bits each of id, time and five sizes, all
 * little-endian.  The source's name, the key, the value, the old value and the position follow.
 * Each size is 1 too high, or 0 if that part is absent.  A timeout gives one entry of type 0, with
 * only a position.  After KILN_NOMEM changes may be lost, so close the reader.
 */
KILN_API kiln_status kiln_client_watch_page(kiln_client_feed *feed, uint32_t timeout_ms,
                                            const uint32_t *stop, kiln_reply **page_out);

/* Read all rows of one QUERY with a cursor, and add them to `result`, a struct arrow_out. */
KILN_API kiln_status kiln_client_query_arrow(kiln_client *client, const kiln_client_batch *batch,
                                             const kiln_client_call *call, void *result);

/* ---- SQL ------------------------------------------------------------------------------------- */

/* The statements that set the pragmas which the client keeps (kiln_client_sql).  They are borrowed
 * until the thread calls it again. */
KILN_API const char *kiln_client_pragmas(const kiln_client *client);

/* ---- loads of Arrow data --------------------------------------------------------------------- */

/* Borrow the database of a client in this process until kiln_client_db_release.  For a
 * cluster *db_out is NULL.  A timeout of 0 is replaced with the client's. */
KILN_API kiln_status kiln_client_db_use(kiln_client *client, uint32_t *timeout_ms_inout,
                                        kiln_db **db_out, void **use_out);
KILN_API void kiln_client_db_release(void *use); /* NULL is fine */

/* Where kiln_client_load stores its rows, and how far it has come. */
struct kiln_arrow_reader;
typedef struct kiln_client_loading {
    const char *container;
    struct kiln_arrow_reader *reader; /* kiln_arrow.h; it is not bound yet */
    kiln_txn *txn;                    /* NULL: the client's cluster */
    void *sql;             /* for a table in `txn`: a kiln_sql that uses it, until the return */
    const void *sql_calls; /* kiln_sql_load_calls of that session's library */
    const char *settings;  /* for a table in a cluster: pragmas, separated by semicolons; or NULL */
    uint64_t committed;    /* set by the call; in `txn`, the rows that are stored */
    uint64_t open;         /* after an error: further rows, any of which may be committed */
} kiln_client_loading;
/* Load Arrow data as `kiln record load` loads a file.  With `txn`, the client and the
 * options may be NULL. */
KILN_API kiln_status kiln_client_load(kiln_client *client, const kiln_client_call *options,
                                      kiln_client_loading *loading);

/* ---- loads of files -------------------------------------------------------------------------- */

typedef struct kiln_client_files {
    const char *container;
    const char *const *words; /* the paths, then the command's options: NAME or NAME=VALUE */
    size_t path_count, word_count;
    /* May be NULL.  It runs on the calling thread.  Any result but 0 cancels the load. */
    int (*progress)(void *context, int is_storing, uint64_t bytes_done, uint64_t bytes_total,
                    uint64_t records);
    void *context;

    uint64_t records, rejected; /* set by the call */
    char text[16384];           /* the notes or, after an error, its complete message */
} kiln_client_files;
/* Load files as `kiln record load` does.  The callback of kiln_interrupt_set can cancel it. */
KILN_API kiln_status kiln_client_load_files(kiln_client *client, const kiln_client_call *options,
                                            kiln_client_files *files);

#ifdef __cplusplus
}
#endif

#endif
