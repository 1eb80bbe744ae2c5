/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_partitions.h -- what SQL over a partitioned database needs from this folder.
 *
 * Each partition lists the columns of its own records, so the lists differ.  Therefore
 * each partition makes a *survey*, the client merges the surveys, and the partitions then use the
 * merged one.  The client runs the final stage in a session without a database.
 */
#ifndef BINDINGS_SQL_PARTITIONS_H
#define BINDINGS_SQL_PARTITIONS_H

#include "sql/sql_common.h"

/* ---- in a partition; the session uses the caller's transaction (kiln_sql_use) ---- */

enum { SQL_SURVEY_NODES_MAX = 8000 };

/* The last column of a table that has more top-level fields than SQL has columns. */
#define SQL_REST_COLUMN "(more fields)"

/* One path that records have.  A survey lists them as kiln_columns_each does. */
struct sql_survey_node {
    uint64_t id;         /* kiln_column_info.first_id */
    uint32_t parent;     /* the number of its group's node, from 1; 0: it is at the top level */
    kiln_field field;    /* the last of the path */
    kiln_field previous; /* the sibling that it was added after; 0: none */
    bool repeated;
    uint8_t lacks; /* see kiln_column_info */
};

/* On the wire, `lacks` lies above the 32 bits of `previous`.  A peer that drops it assumes all
 * types. */
static inline uint64_t
sql_survey_previous_of(const struct sql_survey_node *node)
{
    return node->previous | (uint64_t)node->lacks << 32;
}

static inline void
sql_survey_previous_set(struct sql_survey_node *node, uint64_t number)
{
    node->previous = (kiln_field)number;
    node->lacks = (uint8_t)(number >> 32);
}

struct sql_survey {
    struct sql_survey_node *nodes;
    uint32_t count;
    bool is_scanned; /* the container has no stored list */
    bool declared;   /* a CREATE TABLE takes precedence, as in a database without partitions */
};

/* Strings are borrowed from the session. */
struct sql_column_info {
    const char *name;
    kiln_type type;
    kiln_field field; /* 0 for a nested path */
    bool repeated;    /* it may have arrays, which `type` does not describe */
    uint8_t lacks;    /* see kiln_column_info */
};

/* A partition has the rows of SQL_DECLARATIONS and SQL_OBJECTS in one collection.  Their keys there
 * begin with SQL_TEXT_PREFIX, and then with one of two letters. */
#define SQL_DECLARATIONS "kiln.sql" /* the collection: table name -> CREATE TABLE statement */
#define SQL_OBJECTS "kiln.schema"   /* the collection with the rest of the schema */
/* The collection of a partitioned database: a container's number -> its next key, both decimal. */
#define SQL_COUNTERS "kiln.sequences"
#define SQL_TEXT_PREFIX "sql:"
#define SQL_TEXT_DECLARATION "d"
#define SQL_TEXT_OBJECT "o"
/* It follows the stored statement of a flexible table.  Release 0.2.0 takes it for a query, and so
 * makes the table read-only instead of ignoring its constraints. */
#define SQL_FLEXIBLE_MARK "\n;VALUES('flexible types')"

static inline bool
sql_declaration_is_flexible(const void *value, size_t size)
{
    const size_t mark_size = strlen(SQL_FLEXIBLE_MARK);

    return size > mark_size &&
           memcmp((const char *)value + size - mark_size, SQL_FLEXIBLE_MARK, mark_size) == 0;
}

/* Before kiln_sql_use.  The name is borrowed. */
void sql_partition_use(kiln_sql *sql, const char *collection);

/* errors: KILN_INVALID (no such table; the message has the nearest name). */
kiln_status sql_table_container(kiln_sql *sql, const char *table, kiln_container *container_out);
/* Free the nodes with sqlite3_free. */
kiln_status sql_table_survey(kiln_sql *sql, const char *table, struct sql_survey *survey_out);
/* Give a table the columns of a survey.  No statement may have used it yet. */
kiln_status sql_table_impose(kiln_sql *sql, const char *table, const struct sql_survey *survey);
/* Then add the paths in its JSON columns that a text names, such as "doc.a".  Compiling the text
 * would add them too, but by loading the table again without the survey. */
kiln_status sql_table_paths_add(kiln_sql *sql, const char *table, const char *text);
/* SQLite ignores the name in a virtual table's declaration.  This one means WITHOUT ROWID. */
#define SQL_WITHOUT_ROWID_NAME "without_rowid"
#define SQL_RECORD_COLUMN "kiln$record" /* sql/catalog/sql_record_column.h */
/* These need sql_table_impose.  The first returns the text for sqlite3_declare_vtab, to be freed
 * with sqlite3_free, or NULL.  The second returns false after the last column. */
char *sql_table_declaration(const kiln_sql *sql, const char *table);
bool sql_table_column(const kiln_sql *sql, const char *table, uint32_t index,
                      struct sql_column_info *info_out);

/* ---- sql_keys.c: also for batches in any database.  These report errors as libkiln does ---- */

#define SQL_KEYS_END (UINT64_C(1) << 62)
static inline bool
sql_key_is_id(int64_t key)
{
    return key > 0 && (uint64_t)key < SQL_KEYS_END;
}

/* An unused record id, from SQL_KEYS_END on, for an INTEGER PRIMARY KEY that is no id. */
kiln_status sql_spare_id(kiln_txn *txn, kiln_container container, int64_t key, kiln_record *scratch,
                         uint64_t *id_out);
/* The number that a new key must exceed: the last id that is not spare, or the counter of
 * AUTOINCREMENT. */
kiln_status sql_key_last(kiln_txn *txn, kiln_container container, kiln_record *scratch,
                         uint64_t *last_out);

/* ---- in the client ---- */

/* The key of kiln_each identifies a row, which SQLite needs to combine the branches of an OR. */
#define SQL_EACH_DECLARATION                                                                       \
    "CREATE TABLE x(record INTEGER, position INTEGER, value, table_name HIDDEN, path HIDDEN, "     \
    "PRIMARY KEY(record, position, table_name, path)) WITHOUT ROWID"
/* Make a text name sqlite$master and sqlite$schema, which list the database's objects.
 * errors: KILN_TOOBIG (it is nested too deeply), KILN_NOMEM; both without a message. */
kiln_status sql_bare_redirect(char *text);
#define SQL_MASTER_DECLARATION                                                                     \
    "CREATE TABLE x(type TEXT, name TEXT, tbl_name TEXT, rootpage INT, sql TEXT)"
#define SQL_SCHEMA_DECLARATION "CREATE TABLE x(type TEXT, name TEXT, tbl_name TEXT, sql TEXT)"

/* Open a connection with kiln's collations and no tables.  Its temporary files are encrypted,
 * because the cluster may be.  Close it also after an error.  errors: KILN_NOMEM. */
kiln_status sql_bare_connect(const char *path, sqlite3 **sqlite_out);
/* Restrict it as KILN_SQL_UNTRUSTED does.  Of the options, memory_bytes_max and the progress
 * callback apply.  The session serves only sql_sqlite and kiln_sql_error.  Free it with
 * sql_bare_free after the connection is closed, also after an error.  errors: KILN_NOMEM. */
kiln_status sql_bare_guard(sqlite3 *sqlite, const kiln_sql_options *options, kiln_sql **sql_out);
void sql_bare_free(kiln_sql *sql); /* which may be NULL */
/* It sets the result of a call of kiln$stored that needs a dictionary.  Set it before a step. */
typedef void sql_stored_asker(void *context, sqlite3_context *call, int argc, sqlite3_value **argv);
void sql_bare_asker_set(kiln_sql *sql, sql_stored_asker *ask, void *context);

struct sql_bare_column {
    const char *table, *name; /* the columns of a table are adjacent, and share its pointer */
    const char *declaration;  /* of the table, from sql_table_declaration */
    kiln_type type;           /* KILN_GROUP for any JSON; KILN_ANY only if it is widened */
    uint8_t lacks;            /* see kiln_column_info */
};

/* Call it for each parameter first.  As in a session with a database, a comparison with a
 * boolean is corrected only if a parameter needs that. */
void sql_bare_parameter_note(kiln_sql *sql, const kiln_datum *value);

/*
 * Make these columns compare as they do in a session with a database.
 * `views` has the connection's CREATE VIEW statements, each with a zero byte, and the views that
 * need it are created again.  *text_out is the corrected `text`, to be freed with sqlite3_free, or
 * NULL if that needs no change.  With `keeps_where`, the partitions will correct the WHERE of `text`
 * for widened columns.
 */
kiln_status sql_bare_comparisons_correct(kiln_sql *sql, const struct sql_bare_column *columns,
                                         size_t count, kiln_slice views, const char *text,
                                         bool keeps_where, char **text_out);

/* ---- in the client: a session that writes ---- */

/* A condition on the records of a container.  It holds if any occurrence of the path does. */
enum { SQL_MATCH_MISSING = 31, SQL_MATCHES_MAX = 16, SQL_FILTER_ORDER_MAX = 8 };
struct sql_match {
    uint32_t op; /* a comparison of kiln_op, or SQL_MATCH_MISSING */
    kiln_path path;
    kiln_datum value;
};

/* The first records in an order.  Ties are ordered as by KILN_QUERY_PAGED. */
struct sql_first {
    uint64_t limit;                        /* 0: all records */
    uint8_t count, descending;             /* of the keys; a bit for each */
    kiln_field keys[SQL_FILTER_ORDER_MAX]; /* 0: the id */
};

/* The records that satisfy all its matches.  With a limit, those see only first occurrences. */
struct sql_filter {
    uint32_t count;
    struct sql_match matches[SQL_MATCHES_MAX];
    struct sql_first first;
    bool is_stored_key; /* it has the values of a unique key that a row is about to take */
};

enum sql_need {
    SQL_NEED_ROWS,
    SQL_NEED_UNIQUE, /* the statement only fails if a record matches, and so would its commit */
};

/* A row that is about to be stored.  `id` is 0 unless the row has one, or the statement gives it. */
struct sql_placing {
    kiln_container container;
    const kiln_record *record, *old; /* the second is NULL for a new row */
    uint64_t id;
    bool shows_id; /* the id is its rowid */
    bool claims_id;
    bool has_primary_key; /* that identifies the row, so its rowid may change */
};

/*
 * A session with a *remote* runs on a database that has the schema of a partitioned one, but only
 * some of its records.  These callbacks add the others on demand, in the session's transaction.
 * Each reports its errors as libkiln does.
 */
struct sql_remote {
    void *context;
    /* Not NULL: the records are instead in this session's database (sql_base.h).  Then `place` only
     * sees the row, and `rewrite`, `key_next`, `counter_*` and `survey` are not called. */
    kiln_sql *base;
    /* Add every record that the filter selects, unless the transaction has had it. */
    kiln_status (*fetch)(void *context, kiln_container container, const struct sql_filter *filter,
                         enum sql_need need);
    /* The record is about to be added, changed or deleted. */
    kiln_status (*change)(void *context, kiln_container container, uint64_t id);
    /* With a base: it has been.  `record` is NULL for a deletion. */
    kiln_status (*changed)(void *context, kiln_container container, uint64_t id,
                           const kiln_record *record, bool existed);
    /* The running change of the schema needs the container to be empty, also at its commit.
     * errors: KILN_EXISTS (it has records). */
    kiln_status (*rewrite)(void *context, kiln_container container);
    /* An unused value for the INTEGER PRIMARY KEY. */
    kiln_status (*key_next)(void *context, kiln_container container, kiln_field key,
                            int64_t *key_out);
    /* The counter of AUTOINCREMENT: the highest key that counts as used, or 0.  Setting it only
     * raises it, unless it `replaces`. */
    kiln_status (*counter_get)(void *context, kiln_container container, int64_t *last_out);
    kiln_status (*counter_set)(void *context, kiln_container container, int64_t last,
                               bool replaces);
    /* Set placing->id.  `key` is the INTEGER PRIMARY KEY, or 0. */
    kiln_status (*place)(void *context, struct sql_placing *placing, kiln_field key);
    /* The merged survey of a table, borrowed until the next call. */
    kiln_status (*survey)(void *context, kiln_container container, const char *table,
                          struct sql_survey *survey_out);
};

/* With its number, the name that such a session gives the field of a column that it drops. */
#define SQL_DROPPED_FIELD "kiln$dropped$"

/* Before kiln_sql_use.  The remote is borrowed until the session is closed. */
void sql_remote_use(kiln_sql *sql, const struct sql_remote *remote);

/* The results of changes(), total_changes() and last_insert_rowid(). */
struct sql_counters {
    int64_t changes, total_changes, last_id;
};
/* These also serve a session of sql_bare_guard. */
struct sql_counters sql_counters_get(const kiln_sql *sql);
void sql_counters_set(kiln_sql *sql, struct sql_counters counters);

/* errors: KILN_CONSTRAINT (a deferred foreign key is violated); the transaction stays usable. */
kiln_status sql_deferred_check(kiln_sql *sql);
/* If the statement sets PRAGMA foreign_keys, do that check, and change the setting also inside
 * BEGIN.  Any other statement is ignored. */
kiln_status sql_references_switch(kiln_sql *sql, const char *statement);

/* What decides the partition of a table's rows.  At most one field is set. */
struct sql_placement {
    kiln_field key, id_field;
    bool is_named; /* the key has CONSTRAINT partition_key */
    bool shows_id; /* a record's id is its rowid */
};
/* For a table from CREATE TABLE.  errors: KILN_UNSUPPORTED (it cannot be partitioned). */
kiln_status sql_table_placement(kiln_sql *sql, kiln_container container,
                                struct sql_placement *placement_out);

#endif
