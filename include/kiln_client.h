/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_client.h -- a client of one database: in a directory, open in this process, or of a cluster.
 *
 * Link with -lkiln-client.  Add -lkiln or -lkiln-cluster if the program calls their functions; all
 * of them share one engine.  The conventions are those of kiln.h, except that the message of a
 * failure comes from kiln_client_error.  The guide is docs/reference/client.md.
 *
 * On a cluster, the client sends each request to a node that can serve it, and retries until the
 * call's timeout.  A retry never applies a write twice.  A database in the process behaves as one
 * without partitions, with the same limits on size; only the call's timeout limits its time.  A
 * write is on stable storage when it returns.
 * A call returns the status of the request, or one of these:
 *
 *   KILN_TIMEOUT     the request was not served in time; it had no effect
 *   KILN_CANCELED    the callback of kiln_interrupt_set ended the call; it had no effect
 *   KILN_IN_DOUBT    the client could not learn the outcome of a write; it may still take effect
 *   KILN_NOTFOUND    the database does not exist
 *   KILN_INVALID     a node rejected the certificate or the password, or the user lacks the right
 *   KILN_NOT_LEADER  the client is attached to a follower without KILN_SHARED, and the request is
 *                    not a stale read; or an election interrupted a write, which had no effect
 *
 * Threads may share a client.  A batch, a reply or a loader is for one thread at a time.  The
 * library changes no signal disposition, and only an open directory, a cursor or a SQL session
 * starts threads.  In a forked child, calls on the parent's client return KILN_STATE.
 */
#ifndef KILN_CLIENT_H
#define KILN_CLIENT_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */
#ifdef __cplusplus
extern "C" {
#endif

typedef struct kiln_client kiln_client;
typedef struct kiln_client_batch kiln_client_batch;
typedef struct kiln_client_cursor kiln_client_cursor;
typedef struct kiln_client_feed kiln_client_feed;
typedef struct kiln_client_loader kiln_client_loader;
typedef struct kiln_client_rows kiln_client_rows;
typedef struct kiln_client_session kiln_client_session;

/* This thread's last failure of a kiln_client call.  It is borrowed until the thread's next such
 * call.  These calls do not change kiln_error_last, and those of kiln.h do not change this. */
KILN_API const kiln_error *kiln_client_error(void);
KILN_API const char *kiln_client_status_name(kiln_status status); /* static, such as "TIMEOUT" */

/* ---- replies --------------------------------------------------------------------------------- */

typedef enum kiln_reply_type {
    KILN_REPLY_NULL = 0,
    KILN_REPLY_INT = 1,    /* `integer` */
    KILN_REPLY_DOUBLE = 2, /* `real`, and its text in `data` */
    KILN_REPLY_BYTES = 3,  /* `data`: a value, or a record as JSON */
    KILN_REPLY_STATUS = 4, /* `data`, such as "OK" */
    KILN_REPLY_ARRAY = 5,  /* `elements` */
    KILN_REPLY_MAP = 6,    /* `elements`: a name, its value, the next name, and so on */
    KILN_REPLY_ERROR = 7,  /* `status`, and in `data` the error's code, a space and its message */
    KILN_REPLY_BLOB = 8    /* `data`: a SQL value that is bytes; text is KILN_REPLY_BYTES */
} kiln_reply_type;

/* A tree in one allocation.  docs/reference/commands.md describes the reply of each operation. */
typedef struct kiln_reply {
    kiln_reply_type type;
    kiln_status status; /* KILN_OK unless it is an error */
    int64_t integer;
    double real;
    const char *data; /* `size` bytes and a terminating zero; never NULL */
    size_t size;
    const struct kiln_reply *elements;
    size_t count; /* of elements */
} kiln_reply;

KILN_API void kiln_client_reply_free(kiln_reply *reply); /* the root only; NULL is fine */

/* ---- clients --------------------------------------------------------------------------------- */

/* A string that is NULL is taken from the environment: KILN_USER, KILN_PASSWORD_FILE or
 * KILN_PASSWORD, KILN_TLS_CA, KILN_TLS_CERT and KILN_TLS_KEY.  TLS is used if there is a CA. */
typedef struct kiln_client_options {
    size_t size;
    uint32_t timeout_ms;      /* of a call, with its retries; default 30000 */
    uint32_t hedge_ms;        /* until a stale read also goes to another copy; default 25 */
    uint32_t connections_max; /* to all nodes together; default 256, at least 16 */
    uint32_t reserved;
    const char *user, *password, *password_file;
    const char *tls_ca, *tls_cert, *tls_key; /* paths of PEM files */
    /* Of an encrypted directory, or of one that the client creates; NULL: none.  kiln_client_open
     * copies it: it reads each key file and calls each callback.  Other targets refuse it. */
    const kiln_secret *secret;
} kiln_client_options;
#define KILN_CLIENT_OPTIONS_INIT {.size = sizeof(kiln_client_options)}
static inline void kiln_client_options_init(kiln_client_options *options) { KILN_SIZED(options); }

/*
 * Create a client.  The database need not exist yet.  `options` may be NULL, and is copied.
 *
 * `target` is "kiln://host:port,host:port/database" or a directory.  One reachable node is enough,
 * and the first request connects.  A directory is resolved now, and opened if it has a database.
 * Its clients in this process share that database, and the last one closes it.  It is opened with
 * KILN_SHARED, so other processes can use it too.  A directory must begin with "./" if it has
 * "://", or a colon before its first slash.
 *
 * The first host may follow "user:password@", in which %XX stands for a byte.  The options override
 * that, and it overrides the environment.  No error text contains the password.
 *
 * errors: KILN_INVALID (the target, or a TLS file), KILN_NOTFOUND (the password file), KILN_NOMEM;
 * KILN_INUSE (another open does not share the directory), KILN_BAD_SECRET (also if another client
 * has it open), and the other errors of kiln_open.
 */
KILN_API kiln_status kiln_client_open(const char *target, const kiln_client_options *options,
                                      kiln_client **client_out);
/*
 * Create a client for a database from kiln_open or kiln_node_db.  The client never creates, drops
 * or closes it.  Close the client first.
 *
 * errors: KILN_STATE (the program has a second copy of the engine), KILN_INVALID, KILN_NOMEM.
 */
KILN_API kiln_status kiln_client_attach(kiln_db *db, const kiln_client_options *options,
                                        kiln_client **client_out);
/* Close its loaders first.  No other call may be in progress.  Open cursors keep the client, and
 * its directory, until they are closed.  NULL is fine. */
KILN_API void kiln_client_close(kiln_client *client);

/* Create the database.  With 0 partitions it has none, and every member holds a copy.  0 copies
 * selects the cluster's default.  errors: KILN_EXISTS, KILN_INVALID (partitions in a directory). */
KILN_API kiln_status kiln_client_create(kiln_client *client, uint32_t partitions, uint32_t copies);
/* Drop the database.  In a directory it waits for calls, ends open cursors, and keeps other files.
 * errors: KILN_NOTFOUND, KILN_STATE (it is attached, or the directory was replaced), KILN_INUSE
 * (another process has the directory open; only the cursors have ended). */
KILN_API kiln_status kiln_client_drop(kiln_client *client);

/* Fetch the map, and return the number of partitions; 0 if the database has none. */
KILN_API kiln_status kiln_client_partitions(kiln_client *client, uint32_t *count_out);

/*
 * Find a key or, if `key` is NULL, the record `id`.  Until a split, partition n holds the ids that
 * equal n modulo the number of partitions.  The reply is an array of the partition's number and an
 * array of the addresses of its copies, with the presumed leader first.  It comes from the cached
 * map.  A database in the process has no addresses.
 */
KILN_API kiln_status kiln_client_where(kiln_client *client, const void *key, size_t key_size,
                                       uint64_t id, kiln_reply **reply_out);

/* ---- batches --------------------------------------------------------------------------------- */

/*
 * A batch is a list of the operations of KILN.TXN.  Arguments are copied.  If adding an operation
 * fails, the batch keeps that error and returns it from every call until it is cleared.  So it is
 * enough to check the call that runs the batch.
 */
KILN_API kiln_status kiln_client_batch_new(kiln_client_batch **batch_out);
KILN_API void kiln_client_batch_clear(kiln_client_batch *batch);
KILN_API void kiln_client_batch_free(kiln_client_batch *batch); /* NULL is fine */

/* Add any operations: each one's name, then its arguments.  If `sizes` is NULL, the words end with
 * a zero.  errors: KILN_INVALID (an unknown name, or too few arguments), KILN_NOMEM. */
KILN_API kiln_status kiln_client_batch_words(kiln_client_batch *batch, size_t count,
                                             const char *const *words, const size_t *sizes);

/* KEYPUT, KEYGET and KEYDELETE. */
KILN_API kiln_status kiln_client_batch_key_put(kiln_client_batch *batch, const char *collection,
                                               const void *key, size_t key_size, const void *value,
                                               size_t value_size);
KILN_API kiln_status kiln_client_batch_key_get(kiln_client_batch *batch, const char *collection,
                                               const void *key, size_t key_size);
KILN_API kiln_status kiln_client_batch_key_delete(kiln_client_batch *batch, const char *collection,
                                                  const void *key, size_t key_size);

/* ADD, PUT, GET and DELETE.  `json` ends with a zero. */
KILN_API kiln_status kiln_client_batch_add(kiln_client_batch *batch, const char *container,
                                           const char *json);
KILN_API kiln_status kiln_client_batch_put(kiln_client_batch *batch, const char *container,
                                           uint64_t id, const char *json);
KILN_API kiln_status kiln_client_batch_get(kiln_client_batch *batch, const char *container,
                                           uint64_t id);
KILN_API kiln_status kiln_client_batch_delete(kiln_client_batch *batch, const char *container,
                                              uint64_t id);

/* QUERY: filter, order, select and group, as docs/reference/commands.md describes.  Its reply is a
 * position and up to `limit` rows.  Pass the position back for the next page; it is empty at the
 * start and at the end.  A page has fewer rows if they are large, so only an empty position marks
 * the end.  Each such call reads a new state; kiln_client_rows_open reads all pages from one. */
KILN_API kiln_status kiln_client_batch_query(kiln_client_batch *batch, const char *container,
                                             const char *json, uint32_t limit, const void *position,
                                             size_t position_size);

/* Add a record to a LOAD.  Consecutive records of one container form one operation.  With id 0,
 * kiln chooses the id.  The operation FIELD returns a field's number. */
KILN_API kiln_status kiln_client_batch_load(kiln_client_batch *batch, const char *container,
                                            uint64_t id, const kiln_item *items, size_t count);

/* ---- running batches ------------------------------------------------------------------------- */

enum { /* kiln_client_call.flags */
    KILN_CLIENT_STALE = 1,     /* any copy may serve reads; otherwise they are linearizable */
    KILN_CLIENT_PARTITION = 2, /* send all operations to `partition`, and see only its data */
    KILN_CLIENT_WRITE = 4,     /* kiln_client_sql_open may run statements that write */
    /* All that a call or its cursor reads is one state of the database, unless the call is stale.
     * This flag overrides KILN_CLIENT_STALE, and refuses a split batch that reads and writes. */
    KILN_CLIENT_SNAPSHOT = 8
};

/* The options of one call.  NULL selects the defaults. */
typedef struct kiln_client_call {
    size_t size;
    uint32_t flags;
    uint32_t timeout_ms; /* default: the client's */
    uint32_t partition;
    uint32_t reserved;
    const char *node;    /* with KILN_CLIENT_STALE: read only the copy at this "host:port" */
    /* For SQL: the name of each parameter that is passed, without ':', '@' or '$'.  Names that the
     * text does not use are ignored.  NULL: the parameters are bound by position. */
    const char *const *names;
} kiln_client_call;
#define KILN_CLIENT_CALL_INIT {.size = sizeof(kiln_client_call)}
static inline void kiln_client_call_init(kiln_client_call *call) { KILN_SIZED(call); }

/*
 * Run a batch as one transaction.  It may span partitions.  There, a change of the schema cannot
 * share a batch with other operations, nor a write with one on all partitions.  The reply is an
 * array with one element for each operation.  It is NULL after an error.  reply_out may be NULL.
 *
 * errors: KILN_INVALID with a message that begins with CROSSPARTITION; the error of the operation
 * that failed.  Except after KILN_IN_DOUBT, nothing has changed.
 */
KILN_API kiln_status kiln_client_transact(kiln_client *client, const kiln_client_batch *batch,
                                          const kiln_client_call *call, kiln_reply **reply_out);

/*
 * Divide a batch by partition, and run the parts in parallel.  Each part is a transaction, and a
 * batch that writes is not one as a whole.  A batch that only reads sees one state.  A read of all
 * partitions, such as COUNT or SEARCH, returns the merged result, and cannot share a batch with
 * writes.
 *
 * The reply has one element for each operation, in the batch's order.  It is also set after an
 * error, unless the whole batch was refused: free it in any case.  The operations of a part that
 * failed have that part's error as their element, and the other operations have taken effect.  LOAD
 * and KEYDELETERANGE can belong to several parts, so they may take effect partly.
 *
 * Returns KILN_IN_DOUBT if any part is in doubt, and otherwise the first error.
 */
KILN_API kiln_status kiln_client_split(kiln_client *client, const kiln_client_batch *batch,
                                       const kiln_client_call *call, kiln_reply **reply_out);

/*
 * Open a *cursor*: read all rows of one operation, in pages, from one state of the database.
 *
 * The batch is one SCAN, SEARCH, ENTRIES, QUERY, KEYRANGE or KEYREVRANGE, and is copied.  Its limit
 * is the most rows of a page.  The open reads the first page, so it returns most errors.  The
 * timeout applies to each page.  A cursor is for one thread at a time.
 *
 * A cursor pins its state until its last page, an error or its close.  It loses that state if it is
 * not used for 10 minutes.
 *
 * errors: those of the operation; KILN_INVALID (another batch); KILN_INUSE (the node has too many
 * cursors).
 */
KILN_API kiln_status kiln_client_rows_open(kiln_client *client, const kiln_client_batch *batch,
                                           const kiln_client_call *call,
                                           kiln_client_rows **rows_out);
/*
 * The next page: a map of `more` (0 in the last page) and `rows`, which are as in the operation's
 * own reply.  A page also ends at about 1 MiB.  The last page may have no rows.
 *
 * errors, which end the cursor: those of the operation, and
 *   KILN_CONFLICT  it was not used for 10 minutes, or has lost its node; start the read again
 *   KILN_NOTFOUND  the directory has been dropped
 *   KILN_STATE     it has ended
 */
KILN_API kiln_status kiln_client_rows_next(kiln_client_rows *rows, kiln_reply **page_out);
/* Count as a use, for a program that works on one page for minutes.  Frequent calls are cheap. */
KILN_API void kiln_client_rows_keep(kiln_client_rows *rows);
KILN_API void kiln_client_rows_close(kiln_client_rows *rows); /* NULL is fine */

/*
 * Run statements as one transaction, as KILN.SQL does.  docs/reference/sql.md has the rules.  A
 * parameter has type KILN_TEXT, KILN_BYTES, KILN_INT, KILN_BOOL, KILN_DOUBLE or KILN_DATETIME,
 * which is bound as text; type 0 is NULL.  The reply has a map of `columns`, `rows`, `changes` and
 * `last_id` for each statement.
 *
 * A pragma before a statement lasts for this call.  One that is alone or ends the text lasts until
 * the client is closed, for all threads.  A text that needs other state of an earlier call, such as
 * last_insert_rowid() before its first write, is KILN_INVALID.
 */
KILN_API kiln_status kiln_client_sql(kiln_client *client, const char *text,
                                     const kiln_item *parameters, size_t count,
                                     const kiln_client_call *call, kiln_reply **reply_out);

/*
 * Read the rows of one SQL statement in pages.  The result may have any size.  The arguments are
 * those of kiln_client_sql, and are copied.  The timeout applies to the open and to each page.  A
 * cursor is for one thread at a time.  It pins one state, as that of kiln_client_rows_open does.
 *
 * The open reads the first page, so it returns most errors.  A text that writes is one request:
 * it may return 8 MiB, and take the call's timeout.
 *
 * With KILN_CLIENT_WRITE the statement may write, and has committed when the call returns.  A text
 * without parameters may then have several statements.  They are one transaction, and the rows are
 * those of the last.  With parameters, only pragmas may precede the statement.
 *
 * errors: KILN_READONLY (it writes without KILN_CLIENT_WRITE),
 * KILN_INVALID (it is malformed, empty or not alone; a value is missing or extra), KILN_STATE
 * (BEGIN, COMMIT or ROLLBACK), KILN_TOOBIG, KILN_INUSE (the node has too many cursors).
 */
KILN_API kiln_status kiln_client_sql_open(kiln_client *client, const char *text,
                                          const kiln_item *parameters, size_t count,
                                          const kiln_client_call *call,
                                          kiln_client_cursor **cursor_out);
/*
 * The next page, of about 1 MiB.  The result of one request is one page, as is a result of up to
 * 8 MiB from a replicated database.
 *
 * A page is a map of `columns`, `rows`, `more` (0 in the last page),
 * `changes`, `last_id`, and the totals so far of `requests` to partitions and `rows_received`.
 * `last_id` is 0 if `changes` is 0.  The last page may have no rows.
 *
 * errors: those of the statement, which end it, and those of kiln_client_rows_next.
 */
KILN_API kiln_status kiln_client_sql_next(kiln_client_cursor *cursor, kiln_reply **page_out);
KILN_API void kiln_client_sql_keep(kiln_client_cursor *cursor);  /* as kiln_client_rows_keep */
KILN_API void kiln_client_sql_close(kiln_client_cursor *cursor); /* NULL is fine */

/* ---- SQL sessions ---------------------------------------------------------------------------- */

/*
 * A session runs untrusted SQL on the leader of a replicated database, with BEGIN, COMMIT, ROLLBACK
 * and SAVEPOINT across calls.  It has a connection of its own, keeps its client, and is for one
 * thread at a time.  Of `call`, KILN_CLIENT_WRITE allows writes, and timeout_ms limits each wait
 * for the writer lock.  A database in the process has kiln_sql_open instead.
 *
 * On a partitioned database the client holds the transaction, and locks only rows.  A statement
 * or the COMMIT returns KILN_CONFLICT if something that the transaction has read has changed.
 *
 * errors: KILN_NOTFOUND, KILN_UNSUPPORTED (the database is in the process).
 */
KILN_API kiln_status kiln_client_session_open(kiln_client *client, const kiln_client_call *call,
                                              kiln_client_session **session_out);
/*
 * Run one statement, and return its whole result.  The parameters are those of kiln_client_sql, by
 * position.  Inside a transaction there may be several sets of them: the statement runs for each,
 * up to the first error.  Outside one, the call follows the leader for the client's timeout.
 *
 * The reply is a map of `columns`, `types` (as declared, or empty), `rows`, `changes`, `last_id`,
 * `in_transaction` and `error_code` (SQLite's, or 0).  It is also set if the statement has failed.
 * After an error without a reply, the session's transaction has been rolled back.
 *
 * errors: those of kiln_sql_step; KILN_IN_DOUBT (a commit's reply was lost, and could not be
 * recovered); KILN_IO and KILN_NOT_LEADER (the leader was lost); KILN_TIMEOUT (also: the
 * transaction was idle for too long); KILN_INUSE (the node has too many open transactions).
 */
KILN_API kiln_status kiln_client_session_sql(kiln_client_session *session, const char *text,
                                             const kiln_item *parameters, size_t count,
                                             kiln_reply **reply_out);
/* Roll back an open transaction, and free the session.  NULL is fine. */
KILN_API void kiln_client_session_close(kiln_client_session *session);

/* ---- bulk loads ------------------------------------------------------------------------------ */

/*
 * A loader buffers writes by partition, and keeps several large requests in flight.  It discards
 * the replies.  Operations on one key or record apply in order, except that ADD and LOAD may
 * overtake each other.  The timeout applies to each request.  Requests advance only during the
 * loader's calls.
 */
KILN_API kiln_status kiln_client_loader_open(kiln_client *client, const kiln_client_call *call,
                                             kiln_client_loader **loader_out);

/*
 * Copy the batch's operations, which must be writes of keys or records.  The call blocks while the
 * buffers are full.  Once a request has failed, nothing more is sent and every call returns that
 * error.  Any subset of the operations since the last flush may then have taken effect.
 */
KILN_API kiln_status kiln_client_loader_add(kiln_client_loader *loader,
                                            const kiln_client_batch *batch);
/* Wait until all operations have committed. */
KILN_API kiln_status kiln_client_loader_flush(kiln_client_loader *loader);
/* Flush the loader, and free it.  To learn whether all has committed, call
 * kiln_client_loader_flush first.  NULL is fine. */
KILN_API void kiln_client_loader_close(kiln_client_loader *loader);
/* Free the loader, and discard the operations that have not been sent.  NULL is fine. */
KILN_API void kiln_client_loader_abort(kiln_client_loader *loader);

/* ---- the change feed ------------------------------------------------------------------------- */

struct kiln_change; /* these two are in kiln_feed.h */
struct kiln_feed_options;

/*
 * Open a reader, as kiln_feed_open does.  Records are always JSON.  The operations FEED, KEYFEED
 * and FEEDKEEP change the settings.  A reader keeps its client, and is for one thread at a time.
 * It continues through a change of leader.  On partitions, the order holds for each record and key.
 *
 * `call` holds for all the reader's requests.  It may have KILN_CLIENT_STALE, and then `node`.
 *
 * errors: those of kiln_feed_open and of any call.
 */
KILN_API kiln_status kiln_client_feed_open(kiln_client *client,
                                           const struct kiln_feed_options *options,
                                           const kiln_client_call *call,
                                           kiln_client_feed **feed_out);
/*
 * The next change, which is borrowed until the reader's next call.  The call waits up to timeout_ms
 * for a change; 0: only check; 0xffffffff: forever.  Finding a node may take the call's timeout in
 * addition.  After an error the reader keeps its position, and can be called again.
 *
 * errors: those of kiln_feed_next, and
 *   KILN_TIMEOUT   the database has no further change yet
 *   KILN_IO        no node has served the reader within the call's timeout
 *   KILN_CANCELED  the callback of kiln_interrupt_set, which runs every 50 ms, ended the call
 */
KILN_API kiln_status kiln_client_feed_next(kiln_client_feed *feed, uint32_t timeout_ms,
                                           const struct kiln_change **change_out);
/* As kiln_feed_position.  Without partitions, the two kinds of reader accept each other's. */
KILN_API const char *kiln_client_feed_position(kiln_client_feed *feed);
KILN_API void kiln_client_feed_close(kiln_client_feed *feed); /* NULL is fine */

#ifdef __cplusplus
}
#endif

#endif
