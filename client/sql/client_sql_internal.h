/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_internal.h -- one SQL statement over all partitions.  README.md has the
 * design.
 */
#ifndef CLIENT_SQL_INTERNAL_H
#define CLIENT_SQL_INTERNAL_H

#include "batch/batch_sql.h"
#include "client/client_stream.h"
#include "client/sql/client_sql_script.h"
#include "internal/kiln_sql_frontend.h"
#include "protocol/partitions/partition_schema.h"
#include "sql/sql_partitions.h"
#include "sql/syntax/sql_tree.h"

enum remote_kind { REMOTE_RECORDS, REMOTE_EACH, REMOTE_SCHEMA };

struct remote_column {
    const char *name;
    uint32_t type;   /* a kiln_type; KILN_GROUP for any JSON; 0: its values have any type */
    bool converts;   /* it has type 0 and a numeric affinity */
    bool is_widened; /* it has type 0, and `lacks` is not 0 */
    uint8_t lacks;   /* then 1 << type for each type that it has never had */
};

/* A table whose rows are in the partitions. */
struct remote_table {
    struct remote_table *next;
    struct client_sql *sql;
    char name[SQL_NAME_BYTES];
    enum remote_kind kind;
    bool is_surveyed;         /* otherwise its columns are from an earlier statement */
    struct ftk_buffer survey; /* merged */
    kiln_reply *described;    /* it owns the declaration and the names */
    struct ftk_buffer paths;  /* names in JSON columns, and then the declaration with them */
    const char *declaration;
    struct remote_column *columns;
    uint32_t column_count;
    bool collated;     /* CREATE TABLE has given a column a collation */
    const char *rowid; /* a name of the record id that no column hides */
    bool hides_id;     /* here that name is a column, which repeats the INTEGER PRIMARY KEY */
    bool has_aliases;  /* names of the rowid are hidden columns, which repeat that key */
    bool declared;     /* the partitions have its CREATE TABLE */
    bool is_plain;     /* and that gives all its columns, so it needs no survey */
    int id_column;     /* the INTEGER PRIMARY KEY that gives the record id; -1: none */
    int key_column;    /* the partition key; -1: none */
    struct client_guard guard; /* empty if the map lacks the container */
    uint64_t records;          /* an estimate */
};

enum split_kind {
    SPLIT_NONE,     /* each scan sends the conditions that SQLite offers to it */
    SPLIT_FILTER,   /* the partitions evaluate WHERE ... */
    SPLIT_DISTINCT, /* ... and omit duplicate rows */
    SPLIT_TOP,      /* ... and ORDER BY with LIMIT */
    SPLIT_GROUPS,   /* ... and partial aggregates */
};

/* A SELECT from one table, divided between the partitions and the client.  Buffers hold SQL. */
struct split {
    enum split_kind kind;
    struct client_partitions partitions; /* that can have matching rows */
    struct ftk_buffer source;            /* FROM and WHERE */
    struct ftk_buffer partials;          /* each partial aggregate, after a comma */
    struct ftk_buffer declarations;      /* likewise their hidden columns */
    struct ftk_buffer tail;              /* GROUP BY, or ORDER BY and LIMIT */
    struct ftk_buffer final;             /* the client's statement */
    uint32_t partial_count;
    uint64_t rows_expected; /* 0: all */
    bool has_where, uses_rowid;
    bool versioned; /* the partitions must have the client's version of SQLite */
    bool has_dates; /* they may read 'now', so they get the statement's instant */
};

/* What a statement inherits from its caller. */
struct client_sql_context {
    struct sql_counters counters;
};

struct client_sql {
    struct client_reading *reading;
    struct client_sql_context context;
    int64_t now_ms; /* its 'now', here and in all partitions */
    sqlite3 *sqlite;
    kiln_sql *session;
    sqlite3 *scratch; /* for the rows of inner loops; opened on demand */
    char *text;
    char *corrected;          /* `text` with the collation of instants; NULL: it is the same */
    struct ftk_buffer values; /* of the parameters, encoded */
    sqlite3_stmt *original;   /* it gives the names of the columns and parameters */
    sqlite3_stmt *running;    /* the same, the corrected one, or the split's final one */
    struct ftk_buffer row;    /* the values of its current row */
    struct partition_schema schema;
    char wanted[SQL_NAME_BYTES]; /* a table that SQLite has asked for; or empty */
    struct remote_table *tables;
    struct split split;
    struct client_partitions *probe; /* if set, scans only add the partitions that they need */
    struct ftk_buffer scans;         /* pointers, by the idxNum of xBestIndex */
    uint32_t cache_count;
    kiln_shapes shapes;       /* of the partitions' rows so far */
    struct ftk_error failure; /* of a callback from SQLite; status 0: none */
    bool returned;            /* a row */
    bool is_by_holder;        /* see client_sql_unique_confirm */
    uint64_t holder;          /* the id of that record; 0: there is none */
    bool mixed;               /* a partition may have another version of SQLite */
    struct ftk_buffer views;  /* their CREATE statements, each with a zero byte */
    struct ftk_buffer texts;  /* likewise `text`, and the views that it may use */
    bool has_collate, has_or, has_in_query, has_row_in; /* in those texts */
    bool has_random;                                    /* likewise */
    bool needs_catalog; /* they name an index or a schema, which this connection lacks */
    uint32_t hazards;   /* of sql_text_hazards */
    enum sql_probe draw_probe;
    uint32_t cursor_count;
};

/* As kiln_sql_reply_type. */
static inline const char *
client_sql_reply_type(const struct client_sql *sql, int column)
{
    return kiln_shapes_to_type(sqlite3_column_decltype(sql->original, column), sql->shapes);
}

/* ---- client_sql_arguments.c, client_sql_reply.c ---- */

/* The arguments of KILN.SQL: the text, then a type and a value for each parameter. */
struct client_sql_arguments {
    struct ftk_span *words; /* free it with ftk_free, also after an error */
    size_t count;
};

/* Check a call's text, and put its parameters in the statements' order.  The words borrow from
 * `text` and `items`. */
ftk_status client_sql_arguments_build(const char *text, const kiln_item *items, size_t count,
                                      const char *const *names,
                                      struct client_sql_arguments *arguments_out);
/* As sql_parameters_find, with a message. */
ftk_status client_sql_parameters_find(const char *text, struct sql_token **names_out,
                                      size_t *count_out);
/* errors: FTK_STATE (a statement begins or ends a transaction), FTK_TOOBIG. */
ftk_status client_sql_text_check(const char *text);
/* Append pairs of a type and a value as partition_datum_put writes them. */
ftk_status client_sql_values_encode(const struct ftk_span *words, size_t count,
                                    struct ftk_buffer *values);

/* ---- client_sql_rows.c: what all sources of rows share ---- */

/* Those of KILN.SQL for reads, with client_sql_is_late as the progress callback. */
kiln_sql_options client_sql_options(struct client_reading *reading);
/* Has the call timed out, or has the thread's interrupt callback stopped it? */
int client_sql_is_late(void *reading, uint64_t done, uint64_t total);
/* Make the result of a call on `session` the thread's last error. */
ftk_status client_sql_status(const struct client_reading *reading, const kiln_sql *session,
                             kiln_status status);
ftk_status client_sql_row_check(const kiln_datum *row, size_t width); /* errors: FTK_TOOBIG */
/* Check a row, and append it as RESP. */
ftk_status client_sql_row_write(struct ftk_buffer *rows, const kiln_datum *row, size_t width,
                                bool packs);

/* ---- client_sql_page.c ---- */

/* A typed page that is being built.  Add its rows, then its names, and then its types or none. */
struct client_sql_paging {
    struct ftk_buffer block; /* the page and its values */
    struct ftk_buffer bytes; /* of those values, in their order */
};
struct client_sql_paging client_sql_paging_begin(void);
void client_sql_paging_add(struct client_sql_paging *paging, const kiln_datum *values,
                           size_t count);
void client_sql_paging_text(struct client_sql_paging *paging,
                            const char *text); /* NULL: no memory */
/* Make the page with the counts of `head`, unless `status` is an error.  `paging` is moved. */
ftk_status client_sql_paging_end(struct client_sql_paging *paging, ftk_status status,
                                 const struct client_sql_page *head,
                                 struct client_sql_page **page_out);
/* The page of a result's map, with `changes` and `last_id` from `head`. */
ftk_status client_sql_page_of_result(const kiln_reply *result, struct client_sql_page head,
                                     struct client_sql_page **page_out);

/* ---- client_sql_local.c ---- */

struct client_sql_local;
/* Take a snapshot.  Pause and close *local_out also after an error. */
ftk_status client_sql_local_open(struct client_reading *reading,
                                 struct client_sql_local **local_out);
/* While it is paused, a drop may end the snapshot.  NULL is fine. */
void client_sql_local_keep(struct client_sql_local *local); /* as client__hold_pause */
void client_sql_local_pause(struct client_sql_local *local);
ftk_status client_sql_local_resume(struct client_sql_local *local); /* it stays paused on error */
/* These two are as client_sql_open and client_sql_row_next.  A statement replaces the previous one. */
ftk_status client_sql_local_start(struct client_sql_local *local, struct ftk_span text,
                                  struct ftk_reader *values);
ftk_status client_sql_local_row_next(struct client_sql_local *local, const kiln_datum **row_out);
const kiln_sql_statement *client_sql_local_statement(const struct client_sql_local *local);
/* The last statement has ended without an error, so the session may serve another call. */
void client_sql_local_finish(struct client_sql_local *local);
void client_sql_local_close(struct client_sql_local *local); /* a paused one, or NULL */

/* ---- client_sql_statement.c ---- */

/* Plan one statement.  It takes the values of its parameters from the front of `values`, which has
 * them as partition_datum_put writes them.  `context` may be NULL. */
ftk_status client_sql_open(struct client_reading *reading, struct ftk_span text,
                           struct ftk_reader *values, const struct client_sql_context *context,
                           struct client_sql **sql_out);
/* Fail, because only a session with a database can run the statement.  With partitions, this sets
 * call->needs_workspace.  No row may have been returned. */
ftk_status client_sql_decline(const struct client_sql *sql, const char *cause);
/* Is it in the name space of SQLite's own tables and table-valued pragmas? */
bool client_sql_is_builtin(const char *name);
/* The next row, which is borrowed until the next call; NULL after the last.  After an error, only
 * close the statement. */
ftk_status client_sql_row_next(struct client_sql *sql, const kiln_datum **row_out);
/* The caller is about to deliver rows, and to read more later.  The statement cannot begin again
 * then, so it needs its snapshot now.  errors: those of client__snapshot_need. */
ftk_status client_sql_pin(struct client_sql *sql);
/* Move sql->running to its next row. */
ftk_status client_sql_step(struct client_sql *sql, bool *more_out);
void client_sql_close(struct client_sql *sql); /* NULL is fine */

/* Compile a text and bind the statement's parameters.  NULL: it is invalid, or memory is short. */
sqlite3_stmt *client_sql_try(struct client_sql *sql, const struct ftk_buffer *text);
/* sqlite3_step at the statement's instant. */
int client_sql_statement_step(const struct client_sql *sql, sqlite3_stmt *statement);
/* Bind as many encoded values as the statement has parameters.  They are copied. */
int client_sql_bind(sqlite3_stmt *statement, struct ftk_span values);

/* ---- client_sql_transaction.c: a session on a partitioned database ---- */

struct client_sql_session;
/* Close *session_out also after an error. */
ftk_status client_sql_session_open(bool may_write, struct client_sql_session **session_out);
/* One call of a session.  All is borrowed. */
struct client_sql_request {
    const char *text;       /* a script's begins with its preamble */
    struct ftk_span values; /* as partition_datum_put writes them */
    /* Receives the results that precede the reply, if the preamble asks for pages. */
    ftk_status (*page_take)(void *context, const kiln_reply *result);
    void *context;
    const struct client_rider *rider; /* of a COMMIT; may be NULL */
};
/* As kiln_client_session_sql. */
ftk_status client_sql_session_run(struct client_sql_session *session, struct client_call *call,
                                  const struct client_sql_request *request, kiln_reply **reply_out);
struct client_session_state client_sql_session_state(const struct client_sql_session *session);
void client_sql_session_restore(struct client_sql_session *session,
                                struct client_session_state state);
void client_sql_session_rollback(struct client_sql_session *session);
/* From now on, a thread renews the leases of its row locks while the program pauses. */
void client_sql_session_renew(struct client_sql_session *session);
void client_sql_session_close(struct client_sql_session *session); /* NULL is fine */

/* ---- client_sql_session.c ---- */

/* client_session_run, once the parameters are bound.  Free *reply_out also after an error. */
ftk_status client__session_call(kiln_client_session *session, struct client_statement *statement,
                                const kiln_item *parameters, size_t count, kiln_reply **reply_out);

/* ---- client_sql_tables.c ---- */

/* Make a table known to SQLite, with cached columns if there are any. */
ftk_status client_sql_table_add(struct client_sql *sql, const char *name);
/* The same for every container that is not known yet. */
ftk_status client_sql_tables_add_all(struct client_sql *sql);
struct remote_table *client_sql_table_find(const struct client_sql *sql, const char *name);
/* Survey the tables whose columns are cached.  Cached columns are kept if `partitions` (NULL: all)
 * show no others.  If *changed_out is set, statements must be compiled again. */
ftk_status client_sql_tables_survey(struct client_sql *sql,
                                    const struct client_partitions *partitions, bool *changed_out);
/* Have SQLite ask for the table's declaration again. */
ftk_status client_sql_table_register(struct remote_table *table);
/* The surveys for SQLPAGE: that of `only`, or of all tables if it is NULL. */
void client_sql_surveys_write(const struct client_sql *sql, const struct remote_table *only,
                              struct ftk_buffer *bytes);
/* End a statement of SQLPAGE so that it fails once the names of a partitioned table have changed. */
void client_sql_revision_write(const struct remote_table *table, struct ftk_buffer *text);
/* Ask all partitions, and append the merged survey as an array of struct sql_survey_node. */
ftk_status client_sql_survey_fetch(struct client_reading *reading, const char *table,
                                   struct ftk_buffer *nodes);
/* Is it kiln_schema, or a redirected sqlite_master? */
bool client_sql_lists_schema(const char *name);
/* Has the schema a container with this name in any case? */
bool client_sql_schema_has(const struct client_sql *sql, const char *name);
void client_sql_tables_free(struct client_sql *sql);

/* ---- client_sql_split.c ---- */

/* Fill sql->split for sql->original.  Unless `fully`, it is at most SPLIT_FILTER. */
ftk_status client_sql_split(struct client_sql *sql, bool fully);
void client_sql_split_clear(struct split *split);

/* ---- client_sql_views.c ---- */

/* Give the connection the database's stored views.  It must not be guarded yet. */
ftk_status client_sql_views_create(struct client_sql *sql);

/* Add hidden columns for the paths in JSON columns that the statement and the views name.  If they
 * name oid, add that too, as an alias of column number `key`; -1: the table has no such aliases. */
ftk_status client_sql_hidden_add(struct remote_table *table, int key);
/* May SQLite here give a name another meaning than a database's session does?  Every table has a
 * rowid here, and nothing corrects its aliases or its paths (sql/rewrite/sql_hidden.h). */
bool client_sql_may_misread_name(const struct client_sql *sql);

/* ---- client_sql_pushdown.c: what may move to the partitions ---- */

/* Set sql->texts, and the facts about them. */
ftk_status client_sql_texts_examine(struct client_sql *sql);
/* Does the statement, or a view that it may use, have this name? */
bool client_sql_mentions(const struct client_sql *sql, const char *name);
/* Is xBestIndex told all about this constraint?  `has_texts`: its column can hold one. */
bool client_sql_constraint_is_plain(const struct client_sql *sql, sqlite3_index_info *info,
                                    int number, bool has_texts);
/* sql_tree_draws_for for the statement and its views. */
bool client_sql_draws_for(const struct client_sql *sql, const char *column, bool is_list);
/* Do the calls in this part of sql->split give the same values in a partition as here?  It may set
 * has_dates. */
bool client_sql_calls_can_move(struct client_sql *sql, const struct ftk_buffer *part);

/* ---- client_sql_versions.c ---- */

/* Could the partitions' part of the split give another result with another version of SQLite? */
bool client_sql_depends_on_version(const struct client_sql *sql);
/* Append a condition that is true with the client's version, and an error with any other. */
void client_sql_version_check_write(struct ftk_buffer *text);

/* ---- client_sql_stored.c ---- */

sql_stored_asker client_sql_stored_ask; /* its context is a struct client_sql */

/* ---- client_sql_scan.c ---- */

extern const sqlite3_module client_sql_module;
void client_sql_scans_free(struct client_sql *sql);

/* Append a name in double quotes. */
void client_sql_name_write(struct ftk_buffer *text, const char *name);

static inline void
client_sql_append(struct ftk_buffer *text, const struct ftk_buffer *part)
{
    ftk_buffer_add(text, part->bytes, part->size);
    text->failed |= part->failed;
}

#endif
