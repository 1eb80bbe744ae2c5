/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_internal.h -- the state of a session and its tables, and the calls between
 * the files of this folder.  README.md has the invariants.
 *
 * A function that returns a kiln_status has stored its message in the session (sql_fail).
 */
#ifndef BINDINGS_SQL_INTERNAL_H
#define BINDINGS_SQL_INTERNAL_H

#include <stdatomic.h>

#include "internal/kiln_frontend.h"
#include "sql/catalog/sql_tags.h"
#include "sql/sql_assert.h"
#include "sql/sql_base.h"
#include "sql/sql_partitions.h"

#define SQL_TRY(call)                                                                              \
    do {                                                                                           \
        rc = (call);                                                                               \
        if (rc != KILN_OK)                                                                         \
            goto out;                                                                              \
    } while (0)
/* For a call of libkiln, whose message must be copied. */
#define SQL_KILN(sql, call) SQL_TRY(sql_kiln((sql), (call)))
/* The end of a list, to compare with !=.  An empty list may be NULL, which allows no + and no <. */
#define SQL_ITEMS_END(list) ((list)->count > 0 ? (list)->items + (list)->count : (list)->items)

enum {
    SQL_PATH_MAX = KILN_RECORD_DEPTH_MAX + 1,
    SQL_COLUMNS_MAX = 2000,
    SQL_MESSAGE_BYTES = 768,
    SQL_TRANSFORMS_MAX = 8,
    SQL_TEMPLATES_MAX = 128,
};

/* The refusal of every write in a program's own connection. */
#define SQL_ONLY_READS                                                                             \
    "cannot write to kiln: the extension and kiln_sql_attach only read; use kiln sql, "            \
    "kiln.sqlite3 in Python, kiln's driver in Node, or kiln_sql_open in C"

/* After the type of a column whose rows have scalars or arrays. */
#define SQL_MAYBE_ARRAY " MAYBE ARRAY"

/* The first text after all that look like numbers. */
#define SQL_DIGITS_END ":"

/* See sql/read/sql_unconverted.h. */
#define SQL_WIDENED_COLLATION "kiln$bytes"

/* It compares as BINARY does; sql_varying.h explains it. */
#define SQL_DRAWN_COLLATION "kiln$drawn"

struct sql_definition;
struct sql_entries;
struct sql_key;
struct sql_listing;
struct sql_object_index;
struct sql_plan;
struct sql_rules;
struct sql_tree;
struct sql_views;
struct sql_write;

enum sql_affinity { SQL_AFFINITY_NONE, SQL_AFFINITY_NUMERIC, SQL_AFFINITY_REAL, SQL_AFFINITY_TEXT };

/* What PRAGMA foreign_keys has said.  By default they are on, except with SQLite's defaults. */
enum sql_references { SQL_REFERENCES_DEFAULT, SQL_REFERENCES_ON, SQL_REFERENCES_OFF };

struct sql_column {
    char *name;
    char *declared;                       /* its type as written; NULL: use that of its field */
    enum sql_affinity affinity;           /* of a KILN_ANY column */
    char *expression;                     /* not NULL: SQL computes its field */
    uint32_t json_of;                     /* it is a path in this JSON column, counted from 1 */
    char *json_path;                      /* that path, if it has no field of its own */
    uint32_t primary;                     /* its place in the PRIMARY KEY, from 1 */
    uint32_t primary_flags;               /* its direction and transform there */
    char *collation;                      /* NULL: the order of kiln's own comparisons */
    uint32_t transform;                   /* of the collation; 0: kiln does not have it */
    uint32_t indexed[SQL_TRANSFORMS_MAX]; /* the transforms of its index parts, then zeros */
    char *default_text;                   /* an expression; NULL: none */
    sqlite3_stmt *default_value;
    kiln_field path[SQL_PATH_MAX];
    uint32_t path_count;
    kiln_type type;
    bool repeated;    /* it is declared as an array, so even a single value reads as one */
    bool may_repeat;  /* some row may have an array; this chooses plans, and changes no value */
    bool hidden;      /* a nested path, an alias, or a computed key of an index */
    bool is_unfilled; /* such a key of a provisional index, which older rows may lack */
    bool alias;       /* rowid, oid or _rowid_, for the INTEGER PRIMARY KEY */
    bool not_null;
    bool is_stored;       /* a generated column that is STORED */
    int null_action;      /* its ON CONFLICT; 0: none */
    bool unique;          /* it is the only part of a unique index */
    bool in_unique;       /* it is any part of one */
    bool in_index;        /* it is a part of any index */
    uint8_t lacks;        /* see kiln_column_info; 0: it is not widened */
    bool is_marked;       /* its declaration has that set, as in sql/catalog/sql_marks.h */
    bool keeps_types;     /* it has SQL_ANY_MARK */
    bool lacks_far_times; /* see sql/read/sql_shown_times.h */
    struct {
        bool is_known;
        uint64_t hash;          /* 0: the expression can have no hint */
        struct sql_token first; /* the name of its first column */
    } key;                      /* the template of a computed key, once sql_index_use.c needs it */
};

/* One version of a container as a table.  A change that concerns it replaces it. */
struct sql_table {
    kiln_sql *sql;
    uint32_t references;
    kiln_container container;
    char *name;
    bool registered; /* as a module */
    bool outdated;   /* the next sql_sync replaces it */
    struct {
        bool is_known, is_flexible;
        char *text;              /* NULL: there is none */
        uint64_t parents;        /* a bit for the hash of each name after REFERENCES */
    } stored;                    /* its row in SQL_DECLARATIONS */
    struct sql_entries *entries; /* its rows of sqlite_master; NULL: not listed yet */

    bool loaded;                       /* the members below are set */
    bool imposed;                      /* from a client's survey */
    char *declaration;                 /* NULL: the columns are inferred */
    struct sql_definition *definition; /* of that */
    struct sql_column *columns;
    uint32_t column_count, column_capacity;
    bool inferred;             /* some columns come from the records */
    bool is_listed;            /* they are from the container's stored list, so they stay current */
    bool is_partial;           /* see sql/catalog/sql_named.h */
    bool needs_scan;           /* no later version is partial */
    bool is_full;              /* it may have more paths than columns */
    char *refusal;             /* why it is read-only; NULL: it is not */
    bool misfits, lacks_index; /* that is a misfit (sql_fit.c); a constraint has no index */
    char *paths;               /* paths that statements have named, each ended by a newline */
    uint64_t null_tests, null_tests_next; /* sql_null_tests.h: of this version, and of the next */
    bool exact_rowid; /* rowid is chosen as in SQLite; false for tables of earlier releases */
    bool has_unique, autoincrement, without_rowid, strict;
    bool flexible;        /* it was created with SQLite's defaults, and is not STRICT */
    uint64_t autoindexes; /* bit n: SQLite would have sqlite_autoindex_TABLE_n */
    int key_column;       /* the INTEGER PRIMARY KEY; -1: none */
    int64_t key_max;      /* the highest key or else record id, while key_epoch is the session's */
    uint64_t key_epoch;
    int64_t sequence; /* of AUTOINCREMENT, likewise */
    uint64_t sequence_epoch;
    uint64_t changes;        /* grows with each row that SQL writes */
    sqlite3 *shadow;         /* evaluates JSON paths; opened on demand */
    struct sql_rules *rules; /* built by the first write */
    bool has_row_module;
    uint64_t planned_rows;  /* 1 + the fewest rows that a compiled plan assumes; 0: there is none */
    struct sql_plan *plans; /* the idle ones, most recently used first */
};

struct sql_vtab {
    sqlite3_vtab base;
    kiln_sql *sql;
    struct sql_table *table; /* NULL for kiln_schema and kiln_each */
};

enum sql_object_type { SQL_INDEX, SQL_TABLE, SQL_TRIGGER, SQL_VIEW };

/* A row of the collection SQL_OBJECTS.  For a table it says only that it has an exact rowid. */
struct sql_object {
    enum sql_object_type type;
    uint64_t order; /* of creation */
    const char *name, *table, *text;
    bool is_strict; /* a view or a trigger in kiln's dialect; see sql_quotes.h.  A table that is
                       marked; see sql/read/sql_foreign.h */
};

/* The outermost statement that stores rows.  For CREATE TABLE AS, every value is a copy. */
enum sql_copier { SQL_COPIER_NONE, SQL_COPIER_WRITE, SQL_COPIER_CREATE_TABLE };

/* The shapes of the texts that a write has read; see sql/write/sql_copies.h. */
struct sql_copies {
    enum sql_copier copier;
    uint64_t *slots; /* a hash table; each has a hash, with its shapes in the lowest bits */
    size_t count, capacity;
};

struct sql_items {
    kiln_item *items;
    size_t count, capacity;
};

/*
 * What the session's kiln transaction is.  sql_transaction.c asserts what holds in each state.
 *
 *      FREE --- a read inside BEGIN ---> PINNED --- a write ---> WRITER --- a change ---> CHANGED
 *       +--- a write ---------------------------------------------^
 *       +--- kiln_sql_use ---> EXTERNAL
 *
 * The end of SQLite's transaction leads back to FREE, except from EXTERNAL.
 */
enum sql_txn_state {
    SQL_TXN_FREE,    /* there is none, or a reader that ends with its last cursor */
    SQL_TXN_PINNED,  /* a reader from which SQLite's transaction has read */
    SQL_TXN_WRITER,  /* a writer of the session's own */
    SQL_TXN_CHANGED, /* such a writer after sql_before_write */
    SQL_TXN_EXTERNAL /* the program's */
};

/*
 * Whether SQLite reports the end of its transaction to the session.
 *
 *      APART --- BEGIN ---> BEGUN --- xBegin ---> JOINED --- DDL ---> DEFINED
 *        +--- xBegin -------------------------------^
 *
 * The end of SQLite's transaction leads back to APART.
 */
enum sql_join_state {
    SQL_JOIN_APART,
    SQL_JOIN_BEGUN,  /* still apart, and nothing can roll back to the start of the transaction */
    SQL_JOIN_JOINED, /* SQLite will report its savepoints and its end */
    SQL_JOIN_DEFINED /* likewise, and a rollback may change the schema */
};

/* The state of the connection's copies of the stored views, and of its temporary objects. */
enum sql_views_state {
    SQL_VIEWS_UNCHECKED,   /* sql_views_install must compare them with the schema */
    SQL_VIEWS_UNCOMMITTED, /* likewise until the next commit, because a rollback may change them */
    SQL_VIEWS_CURRENT      /* they are right, and no rollback can remove them */
};

/* What PRAGMA synchronous has asked for.  Rare syncs are KILN_OS, and need SQLite's defaults. */
enum sql_syncing { SQL_SYNCS_AS_OPENED, SQL_SYNCS_RARELY, SQL_SYNCS_FULLY };

/* What the user has chosen with pragmas.  SQLite keeps the other settings. */
struct sql_session_settings {
    bool sqlite_defaults; /* the dialect; false: kiln's */
    enum sql_syncing syncing;
    enum sql_references foreign_keys;
    bool omits_free_pages; /* from page_count, after PRAGMA auto_vacuum = FULL */
};

/* Is a row of a load being inserted?  sql_load_calls.isolate describes an isolated one. */
enum sql_loading { SQL_LOADS_NOTHING, SQL_LOADS_ROW, SQL_LOADS_ISOLATED_ROW };

/* What a session has met.  Each enables work that other sessions skip, and is never cleared. */
enum sql_seen {
    /* Objects that SQLite itself stores, and whose names may hide a table of kiln. */
    SQL_SEEN_TEMP = 1 << 0,
    SQL_SEEN_ATTACHED = 1 << 1,
    SQL_SEEN_STATISTICS = 1 << 2,
    SQL_SEEN_NATIVE_NAMES = SQL_SEEN_TEMP | SQL_SEEN_ATTACHED | SQL_SEEN_STATISTICS,

    SQL_SEEN_VIEW = 1 << 3,       /* a stored view, or a temporary view or trigger */
    SQL_SEEN_INDEX_HINT = 1 << 4, /* NOT INDEXED or INDEXED BY */
    SQL_SEEN_QUERY_ONLY = 1 << 5, /* that pragma */
    SQL_SEEN_TAGS = 1 << 6,       /* see sql_tags_are_needed */
    SQL_SEEN_ENCRYPTION = 1 << 7, /* a program's own connection reads an encrypted database */
    SQL_SEEN_NEAR_TIMES = 1 << 8  /* a column with lacks_far_times */
};

/* The calls that lead up to a higher floor (README.md).  Each stands for the function or module
 * whose name has sql_ in front. */
struct sql_upcalls {
    const sqlite3_module *table_module;
    int (*vtab_update)(sqlite3_vtab *vtab, int argc, sqlite3_value **argv,
                       sqlite3_int64 *rowid_out);
    const struct sql_listing *(*listing_find)(const char *name);
    bool (*django_register)(kiln_sql *sql, sqlite3 *sqlite); /* NULL in the extension */

    /* The schema has changed. */
    void (*plans_free)(struct sql_table *table);
    void (*entries_free)(struct sql_table *table);
    void (*rules_drop)(kiln_sql *sql);
    void (*views_note)(kiln_sql *sql, const char *name);
    void (*views_note_object)(kiln_sql *sql, const struct sql_object *object);
    kiln_status (*views_install)(kiln_sql *sql);
    bool (*views_differ)(kiln_sql *sql);
    uint32_t (*text_hazards)(const char *text, uint32_t sought);

    /* A statement, a transaction or the session begins or ends. */
    bool (*far_times_notice)(kiln_sql *sql);
    kiln_status (*writing_begin)(kiln_sql *sql);
    bool (*is_writing)(const kiln_sql *sql);
    void (*joins_free)(kiln_sql *sql);
    kiln_status (*doubts_settle)(kiln_sql *sql, bool all);
    void (*doubts_forget)(kiln_sql *sql, bool all);
    void (*session_free)(kiln_sql *sql);
};

struct kiln_sql {
    const struct sql_upcalls *upcalls;
    sqlite3 *sqlite;
    kiln_db *db;
    kiln_sql_options options;
    uint32_t references;
    bool owns_sqlite;
    void (*db_release)(kiln_db *db); /* may be NULL */
    const char *partition;           /* see sql_partition_use; NULL: the database is none */
    const struct sql_remote *remote; /* NULL: the database has all records */
    struct sql_session_settings settings;
    uint32_t seen;         /* a set of enum sql_seen */
    kiln_record *unstored; /* if set, an inserted row is copied here, and is not stored */
    enum sql_loading loading;

    /* sql_transaction.c */
    kiln_txn *txn; /* NULL: none */
    enum sql_txn_state txn_state;
    enum sql_join_state join_state;
    bool doomed; /* a failed statement could not be undone, so the transaction must not commit */
    kiln_container *reads; /* while it is pinned: those whose rows it has read; 0 is any */
    uint32_t read_count, read_capacity;
    uint32_t cursor_count;
    uint64_t epoch; /* grows whenever the data may have changed, except by SQL's own row writes */
    uint32_t level_count, levels_covered;
    uint32_t *marks; /* for each kiln savepoint, the first level that it covers */
    uint32_t mark_count, mark_capacity;
    bool guarded;              /* a further savepoint covers the running row or statement */
    struct sql_table *unsaved; /* its sequence has not been stored yet */

    /* sql_state.c */
    struct kiln_sql_state *state; /* NULL: it shares none */
    uint64_t state_serial;        /* of the last setting that it has */
    bool follows_state;           /* it is running such a setting */
    bool has_new_names;           /* its temporary or attached objects may have changed */

    /* sql_catalog.c */
    struct sql_table **tables; /* by name, ignoring case */
    struct sql_table **tables_by_container;
    size_t table_count, table_capacity;
    kiln_dictionary *dictionary; /* that the tables are of; NULL: list them all again */
    uint64_t stamp;              /* of that */
    bool stamp_known;            /* false: the next sql_sync compares the schema in any case */
    bool defines;              /* only the running DDL has changed the schema since the last one */
    const char *naming;        /* the statement that tables are loaded for; NULL: any */
    bool has_partial_tables;   /* some table may be partial, or full */
    bool has_numbered_names;   /* a table's name ends with the number of its container */
    sqlite3 *checker;          /* an empty shadow; opened on demand */
    uint32_t view_hazards;     /* those that any view has had */
    bool has_outgrown_plans;   /* a table has far more rows than when a statement was compiled */
    bool may_add_types;        /* the text in hand may run after a write of the same statement */
    uint64_t converting_plans; /* grows with each plan that reads a column that converts */
    uint64_t flexible_plans;   /* likewise for a flexible table */
    bool has_plain_parameters; /* none of the statement's will be 'true' or 'false' */
    uint64_t unconverted_parameters; /* grows with each comparison that relies on that */
    uint64_t generation;             /* grows when the schema has changed */
    uint64_t outgrowths;             /* grows when tables have outgrown the plans */
    struct sql_object **objects;     /* the views and triggers, in the order of creation */
    uint32_t object_count, object_capacity;
    struct sql_object_index *object_index; /* of all objects; may be NULL */
    uint64_t object_writes;                /* grows with each stored or deleted object */
    enum sql_views_state views_state;
    uint64_t views_generation; /* the columns of its views are those of these tables */
    struct sql_views *views;   /* their copies; may be NULL */
    bool internal;             /* kiln itself is the author of the statement that is compiled */
    bool recompiles; /* the running statement has found a newer schema before it did anything */

    /* sql_write_internal.h */
    struct sql_writing *writing; /* NULL before the first write */
    uint32_t depth;              /* of nested writes */
    int64_t changes, total_changes;
    const char *compiling; /* the text that SQLite is compiling; NULL: unknown */
    struct sql_tree *tree; /* of the last text that was parsed; may be NULL */
    enum sql_probe probe;
    struct {
        const struct sql_table *table;
        int column;
    } probed; /* by sql_column_may_draw */

    /* sql_functions.c */
    struct {
        char *list; /* entries of one byte and a terminated name, then a zero; may be NULL */
        sqlite3_stmt *witness;
        atomic_bool may_change;
    } functions;

    /* sql_shown_times.c */
    uint64_t near_times_id; /* the transaction in which each lacks_far_times holds; 0: none */

    /* sql_stored.c, without a database */
    sql_stored_asker *stored_ask;
    void *stored_context;

    /* sql_index_use.c */
    uint64_t templates[SQL_TEMPLATES_MAX]; /* of the expression indexes that the session has met */
    uint32_t template_count, hint_count;   /* the latter counts the registered functions */
    uint64_t keyed_plans;                  /* grows with each plan for a table that has one */

    /* sql_base.c */
    sql_key_chooser *key_choose; /* may be NULL */
    void *key_context;

    /* sql_clock.c */
    int64_t pinned_time; /* 0: none */

    uint64_t statement_epoch; /* grows when the last cursor closes */
    struct sql_plan *joins;   /* idle plans that hold a hash table */
    void *spare_cursor;
    kiln_record *record, *part, *row;
    struct sql_items found;
    char number[32];

    /* sql_statement.c and sql_guard.c */
    kiln_sql_statement *statements;
    bool running;         /* a statement is inside a step */
    uint8_t shapes;       /* the kiln_shapes that this step has read */
    struct sql_tags tags; /* of the current run */
    struct sql_copies copies;
    sqlite3_stmt *stepped;   /* NULL for DDL */
    sqlite3_stmt *innermost; /* in sql_step; it may be a trigger's or a foreign key's */
    uint64_t deadline_ns;    /* 0: none */
    atomic_bool interrupted;
    char (*savepoints)[SQL_NAME_BYTES]; /* none inside a BEGIN of the program */
    uint32_t savepoint_count, savepoint_capacity;

    kiln_status status;
    int code;      /* SQLite's extended code; 0: it follows from the status */
    int action;    /* of a violated constraint: SQLITE_FAIL and so on; 0: abort the statement */
    bool reported; /* a callback has returned this error to SQLite */
    char message[SQL_MESSAGE_BYTES];

    /* SQLite ignores the result of xRollback, so the statement that has caused it reports that. */
    bool awaits_rollback;
    kiln_status rollback_status;
    char rollback_message[SQL_MESSAGE_BYTES];

    kiln_status (*commit)(void *context, kiln_txn *txn); /* see sql_commit_divert */
    void *commit_context;
};

static inline bool
sql_is_external(const kiln_sql *sql)
{
    return sql->txn_state == SQL_TXN_EXTERNAL;
}

static inline bool
sql_has_own_writer(const kiln_sql *sql)
{
    return sql->txn_state == SQL_TXN_WRITER || sql->txn_state == SQL_TXN_CHANGED;
}

static inline bool
sql_may_write(const kiln_sql *sql)
{
    return sql_has_own_writer(sql) || sql_is_external(sql);
}

/* Keeps or releases a reader.  Other transactions stay as they are. */
static inline void
sql_pin(kiln_sql *sql, bool pins)
{
    if (!sql_may_write(sql))
        sql->txn_state = pins ? SQL_TXN_PINNED : SQL_TXN_FREE;
}

static inline bool
sql_is_joined(const kiln_sql *sql)
{
    return sql->join_state == SQL_JOIN_JOINED || sql->join_state == SQL_JOIN_DEFINED;
}

/* Moves from one state to another.  In any other state it does nothing. */
static inline void
sql_join_move(kiln_sql *sql, enum sql_join_state from, enum sql_join_state to)
{
    if (sql->join_state == from)
        sql->join_state = to;
}

static inline bool
sql_has_seen(const kiln_sql *sql, enum sql_seen any)
{
    return (sql->seen & any) != 0;
}

static inline bool
sql_has_native_names(const kiln_sql *sql)
{
    return sql_has_seen(sql, SQL_SEEN_NATIVE_NAMES);
}

/* For a kept statement that may read kiln's tables.  If SQLite compiles it again, xBestIndex needs
 * its text, and not that of an outer statement. */
static inline int
sql_step(kiln_sql *sql, sqlite3_stmt *statement)
{
    sqlite3_stmt *outer = sql->innermost;

    sql->innermost = statement;
    const int code = sqlite3_step(statement);
    sql->innermost = outer;
    return code;
}

/* A program's own connection never passes a rowid to xUpdate, so that need not be the record id. */
static inline bool
sql_rowid_is_key(const struct sql_table *table)
{
    return !table->sql->owns_sqlite && table->exact_rowid && table->key_column >= 0 &&
           !table->without_rowid;
}

/* Is every value JSON? */
static inline bool
sql_column_stores_json(const struct sql_column *column)
{
    return column->repeated || column->type == KILN_GROUP || column->json_path != NULL;
}

/* May a value be JSON?  Then it is read from its record, because a query has only the first. */
static inline bool
sql_column_is_json(const struct sql_column *column)
{
    return column->may_repeat || sql_column_stores_json(column);
}

/* Is it visible, and one value of one field? */
static inline bool
sql_column_is_plain(const struct sql_column *column)
{
    return !column->hidden && column->path_count == 1 && !sql_column_is_json(column);
}

static inline bool
sql_column_is_instant(const struct sql_column *column)
{
    return column->type == KILN_DATETIME && !column->repeated;
}

/* How a column of one of kiln's own types changes the values that it stores. */
enum sql_conversion {
    SQL_CONVERTS_NOTHING, /* beyond SQLite's affinity */
    SQL_CONVERTS_BOOLEANS,
    SQL_CONVERTS_INSTANTS,
    SQL_CONVERTS_JSON
};

/* `column` may be NULL. */
static inline enum sql_conversion
sql_conversion_of(const struct sql_column *column)
{
    if (column == NULL)
        return SQL_CONVERTS_NOTHING;
    if (column->repeated || column->type == KILN_GROUP)
        return SQL_CONVERTS_JSON;
    if (column->type == KILN_BOOL)
        return SQL_CONVERTS_BOOLEANS;
    return column->type == KILN_DATETIME ? SQL_CONVERTS_INSTANTS : SQL_CONVERTS_NOTHING;
}

/* Does it take any value because it has had several types?  See sql/resolve/sql_widened.h. */
static inline bool
sql_column_is_widened(const struct sql_column *column)
{
    return column->type == KILN_ANY && column->lacks != 0 && !column->repeated;
}

/* Must a statement that compares it be corrected? */
static inline bool
sql_column_converts(const struct sql_column *column)
{
    return sql_conversion_of(column) != SQL_CONVERTS_NOTHING || sql_column_is_widened(column);
}

static inline bool
sql_column_is_numeric(const struct sql_column *column)
{
    return column->type == KILN_INT || column->type == KILN_DOUBLE || column->type == KILN_BOOL ||
           column->affinity == SQL_AFFINITY_NUMERIC || column->affinity == SQL_AFFINITY_REAL;
}

static inline bool
sql_column_is_textual(const struct sql_column *column)
{
    return column->type == KILN_TEXT || column->affinity == SQL_AFFINITY_TEXT;
}

/* ---- sql_errors.c ---------------------------------------------------------------------------- */

__attribute__((format(printf, 2, 3))) void sql_message(kiln_sql *sql, const char *format, ...);
#define sql_fail(sql, code, ...) (sql_message((sql), __VA_ARGS__), (sql)->status = (code))
/* A violated constraint, with its extended code and the conflict action. */
#define sql_violation(sql, extended, act, ...)                                                     \
    (sql_message((sql), __VA_ARGS__), (sql)->code = (extended), (sql)->action = (act),             \
     (sql)->status = sql_status_of_violation(extended))
#define sql_no_memory(sql) sql_fail((sql), KILN_NOMEM, "out of memory")

static inline kiln_status
sql_kiln(kiln_sql *sql, kiln_status status)
{
    return status == KILN_OK ? KILN_OK : sql_fail(sql, status, "%s", kiln_error_last()->text);
}

kiln_status sql_status_of_violation(int code);
/* The first value of a query on the session's connection; 0 if it has no row, -1 if it fails. */
int sql_ask(kiln_sql *sql, const char *text);
kiln_status sql_run(kiln_sql *sql, sqlite3 *sqlite, const char *text);
/* The same with a text from sqlite3_mprintf, which is freed; NULL is KILN_NOMEM. */
kiln_status sql_run_owned(kiln_sql *sql, sqlite3 *sqlite, char *text);
int sql_code(kiln_status status);
/* Zeroed; free it with sqlite3_free. */
void *sql_alloc(size_t size);
/* Makes room for count + 1 elements in the array at *array_inout. */
kiln_status sql_grow(kiln_sql *sql, void *array_inout, size_t element_size, uint32_t count,
                     uint32_t *capacity_inout);
/* `rc` is the status so far.  Free *text_out with sqlite3_free, also after an error. */
kiln_status sql_text_finish(kiln_sql *sql, sqlite3_str *text, kiln_status rc, char **text_out);
kiln_status sql_copy(kiln_sql *sql, const char *text, char **copy_out);

/* ---- sql_rewrite.c, sql_tuning.c ------------------------------------------------------------- */

/* Compiles a text for the session's connection, with the corrections that it needs. */
kiln_status sql_prepare(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out);
/* The same with a text from sqlite3_mprintf, which is freed; NULL is KILN_NOMEM. */
kiln_status sql_prepare_owned(kiln_sql *sql, char *text, sqlite3_stmt **statement_out);

/* Corrections that only add speed.  The second needs loaded tables.  *text_out is NULL if nothing
 * changes. */
kiln_status sql_stars_drop(kiln_sql *sql, const char *text, char **text_out);
kiln_status sql_plans_tune(kiln_sql *sql, const char *text, char **text_out);

/* ---- sql_compare.c, sql_origin.c, sql_stored.c ----------------------------------------------- */

#define SQL_STORED_FUNCTION "kiln$stored"
/* Makes comparisons with kiln's own types convert.  *text_out is NULL if nothing changes. */
kiln_status sql_comparisons_correct(kiln_sql *sql, const char *text, char **text_out);
/* For a client.  With `keeps_where`, the partitions correct the WHERE for widened columns. */
kiln_status sql_comparisons_correct_with(kiln_sql *sql, const char *text, bool keeps_where,
                                         char **text_out);
/* For a stand-in of a column, such as the parameter for NEW.x.  If the column converts, this appends
 * a "(" with a comment that names it, and returns true.  The caller then appends the ")". */
bool sql_column_note(const struct sql_table *table, const struct sql_column *column,
                     sqlite3_str *text);
/* The same for a value of a widened column that has this type.  It always appends. */
void sql_type_note(const struct sql_table *table, const struct sql_column *column, kiln_type type,
                   sqlite3_str *text);
#define SQL_WIDENED_MARK "/*kiln$widened*/" /* in a text whose parameters have got numbers */
kiln_status sql_view_column_note(kiln_sql *sql, const char *view, struct sql_token column,
                                 sqlite3_str *text, bool *noted_out);
bool sql_has_origin_note(const char *text);
enum {
    SQL_STORED_CHECKS = 1 << 9, /* a value that would change is an error */
    SQL_STORED_FINDS = 1 << 10  /* so is one that is stored as null, because nothing equals it */
};
/* The rest of a call after its value; free it with sqlite3_free.  NULL if memory is short. */
char *sql_stored_arguments(const struct sql_table *table, const struct sql_column *column,
                           uint32_t flags);
void sql_stored_function(sqlite3_context *context, int argc, sqlite3_value **argv);
#define SQL_STORED_FLAGS (SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS)

/* ---- sql_names.c ----------------------------------------------------------------------------- */

/* If the message is about an unknown name in the statement, appends the nearest known one. */
void sql_suggest(kiln_sql *sql, const char *text);
/* Adds the value to the message about a unique index that could not be built. */
void sql_duplicate_explain(const struct sql_table *table, const kiln_index_options *index);
/* If an invalid statement names a field that a table's survey may have missed, arranges for all
 * records to be read, and returns true.  `offset` is that of sqlite3_error_offset, or -1. */
bool sql_look_harder(kiln_sql *sql, const char *text, int offset);
/* The name, perhaps qualified, if the last error is about an unknown column; else NULL. */
const char *sql_unknown_column(kiln_sql *sql);
/* Has the table's next version get a column of this name.  False: that was asked for already. */
bool sql_path_note(struct sql_table *table, const char *name);
/* Might sql_look_harder give a loaded table a column of this name? */
bool sql_table_may_gain(const struct sql_table *table, const char *name);
/* Outdates each loaded table that lacks a column for a JSON path in the text.  False: none does. */
bool sql_paths_note(kiln_sql *sql, const char *text);
/* Adds those columns now.  With SQLite's defaults, no error would ask for them. */
kiln_status sql_paths_expect(kiln_sql *sql, const char *text);

/* ---- sql_connection.c ------------------------------------------------------------------------ */

extern const struct sql_upcalls sql_upcalls;
/* Registers everything with the connection, which then owns the session.  After an error
 * *sql_out is not NULL if the connection still refers to the database. */
kiln_status sql_connect(sqlite3 *sqlite, bool owned, kiln_db *db, const kiln_sql_options *options,
                        kiln_sql **sql_out);
/* For each new connection: a forked child must not repeat its parent's random() values. */
void sql_random_reseed(void);
kiln_status sql_open_fail(kiln_status status, const char *message);
const char *sql_open_message(void);

/* ---- sql_callbacks.c ------------------------------------------------------------------------- */

uint64_t sql_now_ns(void);
/* May the statement continue?  KILN_CANCELED or KILN_TIMEOUT if not. */
kiln_status sql_poll(kiln_sql *sql, uint64_t done, uint64_t total);
/* The result of a method of a virtual table. */
int sql_report(sqlite3_vtab *vtab, kiln_status status);
void sql_function_end(sqlite3_context *context, kiln_sql *sql, kiln_status rc);
void sql_release(void *sql);
/* Each registration holds a reference to the session. */
kiln_status sql_module_register(kiln_sql *sql, const char *name, const sqlite3_module *module);
kiln_status sql_function_register(kiln_sql *sql, const char *name, int argc, int flags,
                                  void (*function)(sqlite3_context *, int, sqlite3_value **));

/* ---- sql_texts.c ----------------------------------------------------------------------------- */

/* The statement that is being compiled; NULL if it is unknown. */
const char *sql_text_compiled(const kiln_sql *sql);
/* May the text name a stored or temporary view? */
bool sql_names_view(kiln_sql *sql, const char *text);
/* In untrusted SQL, refuses a text with too many queries; for a view, together with all others. */
kiln_status sql_queries_check(kiln_sql *sql, const char *text, bool is_view);
bool sql_trusts_schema(const kiln_sql *sql);
/* Refuses a stored expression that calls a function which SQLite forbids in a schema. */
kiln_status sql_stored_calls_check(kiln_sql *sql, const char *text);
/* Refuses a stored text that would reach beyond kiln's tables in a program's own connection. */
kiln_status sql_stored_text_check(kiln_sql *sql, const char *text);

/* ---- sql_clock.c ----------------------------------------------------------------------------- */

/* Grows whenever SQLite reads the thread's innermost clock. */
uint64_t sql_clock_readings(void);

/* ---- sql_temp.c, sql_secrecy.c --------------------------------------------------------------- */

/* sqlite3_open_v2, with the temporary files of kiln_temp_open. */
int sql_sqlite_open(const char *path, bool encrypts, sqlite3 **sqlite_out);
/* Sets needs_temp_in_memory, and the pragma if that drops nothing.  errors: KILN_STATE. */
kiln_status sql_temp_store_set(kiln_sql *sql);
kiln_status sql_temp_store_check(kiln_sql *sql);
/* errors: KILN_UNSUPPORTED (only SQLCipher would obey it). */
kiln_status sql_cipher_pragma_check(kiln_sql *sql, const char *name);
kiln_status sql_attach_key_check(kiln_sql *sql, const char *text);

/* ---- sql_savepoints.c ------------------------------------------------------------------------ */

/* Before SAVEPOINT, RELEASE or ROLLBACK TO runs, and after it has succeeded. */
kiln_status sql_savepoint_prepare(kiln_sql *sql, const char *text, bool is_outermost,
                                  bool *commits_out);
void sql_savepoint_note(kiln_sql *sql, const char *text, bool is_outermost);

/* ---- sql_transaction.c ----------------------------------------------------------------------- */

/* Sets sql->txn, by beginning a reader if necessary.  sql_idle ends that, unless it is needed. */
kiln_status sql_read(kiln_sql *sql);
void sql_idle(kiln_sql *sql);
/* Has SQLite report the savepoints and the end of its current transaction. */
kiln_status sql_join(kiln_sql *sql);
kiln_status sql_writer_begin(kiln_sql *sql);
/* kiln_txn_confirm, for a result that is about to reach the program. */
kiln_status sql_confirm(kiln_sql *sql, kiln_status status);
/* Before each change: sets the savepoint that SQLite has asked for since the last one. */
kiln_status sql_before_write(kiln_sql *sql);
/* A savepoint of kiln's own, on top of those that SQLite has asked for.  There is at most one. */
kiln_status sql_guard_begin(kiln_sql *sql);
void sql_guard_end(kiln_sql *sql, bool keeps);
/* Takes the writer lock within SQLite's transaction, and brings the tables up to date. */
kiln_status sql_writer_join(kiln_sql *sql);
bool sql_enforces_references(const kiln_sql *sql);
/* Takes effect at once, also inside a transaction.  Call it again after a change of the dialect. */
void sql_references_choose(kiln_sql *sql, enum sql_references choice);
/* For xOpen and xClose.  The first returns a SQLite code. */
int sql_cursor_begin(sqlite3_vtab *vtab);
/* Call it before reading rows, unless sql_cursor_begin has got their table.  0: any container. */
kiln_status sql_read_note(kiln_sql *sql, kiln_container container);
void sql_cursor_end(kiln_sql *sql);
int sql_vtab_begin(sqlite3_vtab *vtab);
int sql_vtab_begin_writer(sqlite3_vtab *vtab); /* for a table that is no container */
int sql_vtab_sync(sqlite3_vtab *vtab);
int sql_vtab_commit(sqlite3_vtab *vtab);
int sql_vtab_rollback(sqlite3_vtab *vtab);
int sql_vtab_savepoint(sqlite3_vtab *vtab, int savepoint);
int sql_vtab_release(sqlite3_vtab *vtab, int savepoint);
int sql_vtab_rollback_to(sqlite3_vtab *vtab, int savepoint);
#define SQL_METHODS_AFTER_BEGIN                                                                    \
    .iVersion = 2, .xSync = sql_vtab_sync, .xCommit = sql_vtab_commit,                             \
    .xRollback = sql_vtab_rollback, .xSavepoint = sql_vtab_savepoint,                              \
    .xRelease = sql_vtab_release, .xRollbackTo = sql_vtab_rollback_to
#define SQL_TRANSACTION_METHODS .xBegin = sql_vtab_begin, SQL_METHODS_AFTER_BEGIN

/* ---- sql_catalog.c --------------------------------------------------------------------------- */

/* Makes the tables match the dictionary of sql->txn.  changed_out may be NULL. */
kiln_status sql_sync(kiln_sql *sql, bool *changed_out);
/* Replaces the outdated tables, without comparing the schema. */
kiln_status sql_tables_renew(kiln_sql *sql);
/* The same outside of a statement. */
kiln_status sql_refresh(kiln_sql *sql);
/* Has SQLite compile each statement again before its next run. */
void sql_statements_expire(kiln_sql *sql);
/* Make the next sql_sync replace the table and infer its columns again. */
void sql_table_outdate(struct sql_table *table);
bool sql_name_is_reserved(const kiln_sql *sql, const char *name);
/* Does this schema of SQLite's have such a table or view? */
bool sql_schema_has(kiln_sql *sql, const char *schema, const char *name);
/* Does the name without a schema mean a table or temporary view that SQLite itself stores? */
bool sql_name_is_native(kiln_sql *sql, const char *name);
struct sql_table *sql_table_find(const kiln_sql *sql, const char *name);
struct sql_table *sql_table_of_container(const kiln_sql *sql, kiln_container container);
struct sql_table *sql_table_of_token(const kiln_sql *sql, struct sql_token token);
/* xConnect and xDisconnect of all modules. */
int sql_vtab_new(kiln_sql *sql, struct sql_table *table, const char *declaration,
                 sqlite3_vtab **vtab_out);
int sql_vtab_free(sqlite3_vtab *vtab);
extern const sqlite3_module sql_table_module, sql_each_module;

/* ---- sql_objects.c --------------------------------------------------------------------------- */

/* It sees the changes of the following calls only after the next sql_sync. */
const struct sql_object *sql_object_find(const kiln_sql *sql, enum sql_object_type type,
                                         const char *name);
/* An order of 0 puts it last. */
kiln_status sql_object_put(kiln_sql *sql, struct sql_object object);
kiln_status sql_object_delete(kiln_sql *sql, enum sql_object_type type, const char *name);
/* Deletes all that is stored for a table or view of this name. */
kiln_status sql_objects_purge(kiln_sql *sql, const char *table);
/* Stored numbers.  `kind` is "sequence" or "pragma".  An absent one is 0.  found_out may be
 * NULL. */
kiln_status sql_number_get(kiln_sql *sql, const char *kind, const char *name, int64_t *number_out,
                           bool *found_out);
/* NULL deletes it. */
kiln_status sql_number_put(kiln_sql *sql, const char *kind, const char *name,
                           const int64_t *number);

/* ---- sql_triggers.c -------------------------------------------------------------------------- */

struct sql_routine;
/* As sql_routine_new, for a stored trigger in its own dialect. */
kiln_status sql_routine_of_trigger(kiln_sql *sql, const struct sql_object *trigger,
                                   struct sql_routine **routine_out);

/* ---- sql_sequence.c, sql_views.c, sql_paths.c ------------------------------------------------ */

kiln_status sql_sequence_get(struct sql_table *table, int64_t *sequence_out);
kiln_status sql_sequence_set(struct sql_table *table, int64_t key);
kiln_status sql_sequence_raise(struct sql_table *table, int64_t key);
kiln_status sql_sequence_save(kiln_sql *sql);
void sql_sequence_forget(kiln_sql *sql);
/* Where the connection has its copies of the stored views. */
static inline const char *
sql_views_schema(const kiln_sql *sql)
{
    return sql->owns_sqlite ? "main" : "temp";
}

/* Gives the connection the stored views.  It must not be called from a method of a table. */
kiln_status sql_views_install(kiln_sql *sql);
/* For a program's own connection: would sql_views_install change anything? */
bool sql_views_differ(kiln_sql *sql);
/* The JSON column that a name such as "doc.a.b" begins with; -1: none. */
int sql_path_owner(const struct sql_table *table, const char *name);
/* '$."a"."b"' for "doc.a.b", a path in the column `owner`; NULL if memory is short. */
char *sql_path_text(const struct sql_table *table, uint32_t owner, const char *name);
/* The expression for a path in the JSON column `owner`; NULL without memory. */
char *sql_path_expression(const struct sql_table *table, uint32_t owner, const char *name);
/* Adds the hidden column of such a name.  With a field, that holds its value. */
kiln_status sql_path_add(struct sql_table *table, const char *name, kiln_field field);
/* Adds the paths that statements have named; in a program's own connection, those of a sample. */
kiln_status sql_paths_add(struct sql_table *table);
/* A text in *value_out is valid until the next call for the column, and a blob has no bytes. */
kiln_status sql_path_result(struct sql_table *table, int column, const kiln_record *record,
                            sqlite3_context *context, kiln_datum *value_out);
/* The document of a record with the path set to a value.  Free it with sqlite3_value_free. */
kiln_status sql_path_assign(struct sql_table *table, int column, const kiln_record *record,
                            sqlite3_value *value, sqlite3_value **document_out);

/* ---- sql_table.c, sql_infer.c ---------------------------------------------------------------- */

kiln_status sql_table_load(struct sql_table *table);
/* With a survey, the columns come from it instead of from a declaration or the records. */
kiln_status sql_table_load_from(struct sql_table *table, const struct sql_survey *survey);
void sql_table_unload(struct sql_table *table);
void sql_table_release(void *table);
/* A zeroed column at the end; earlier pointers to columns become invalid. */
kiln_status sql_column_add(struct sql_table *table, struct sql_column **column_out);
int sql_column_find(const struct sql_table *table, const char *name);
enum sql_form {
    SQL_FORM_VISIBLE, /* the visible columns */
    SQL_FORM_ALL,     /* the hidden ones as well, as ordinary columns */
    SQL_FORM_VIRTUAL  /* for sqlite3_declare_vtab */
};
/* A CREATE TABLE statement without constraints; NULL if memory is short. */
char *sql_table_text(const struct sql_table *table, enum sql_form form);
/* *text_out is NULL if the table has no declaration. */
kiln_status sql_declaration_get(struct sql_table *table, char **text_out);
/* Stores a table's CREATE TABLE statement; NULL deletes it. */
kiln_status sql_declaration_put(kiln_sql *sql, const char *name, const char *text, bool flexible);
/* Adds the columns that the records have: all, or for a declared table the nested ones. */
kiln_status sql_infer(struct sql_table *table, const struct sql_survey *survey);
kiln_status sql_infer_survey(struct sql_table *table, struct sql_survey *survey_out);
/* Lists the table's columns in its container.  `added` may be NULL.  Otherwise it follows them, and
 * their types become declared, because a widened column would no longer match the declaration. */
kiln_status sql_columns_store(const struct sql_table *table, const struct sql_column *added);

/* ---- sql_shadow.c ---------------------------------------------------------------------------- */

kiln_status sql_shadow_open(kiln_sql *sql, sqlite3 **shadow_out);
/* Runs one statement on a shadow database. */
kiln_status sql_shadow_run(kiln_sql *sql, sqlite3 *shadow, const char *text);
/* Prepares a query and binds `name` to ?1. */
kiln_status sql_shadow_ask(kiln_sql *sql, sqlite3 *shadow, const char *query, const char *name,
                           sqlite3_stmt **rows_out);
/* Creates the table or view of this name in a shadow, with its indexes or all that it reads. */
kiln_status sql_shadow_add(kiln_sql *sql, sqlite3 *shadow, const char *name);
kiln_status sql_shadow_add_indexes(const struct sql_table *table, sqlite3 *shadow);
/* sql_shadow_add for each name in a text. */
kiln_status sql_shadow_add_named(kiln_sql *sql, sqlite3 *shadow, const char *text);

/* ---- sql_index_list.c, sql_indexes.c --------------------------------------------------------- */

/* Finds an index whatever the case of its name; info_out->index is 0 if there is none.  The paths
 * of *info_out are not valid. */
kiln_status sql_index_find(kiln_sql *sql, const char *name, kiln_index_info *info_out);
/* The same, also for the name that SQLite gives to a constraint's index. */
kiln_status sql_index_resolve(kiln_sql *sql, const char *name, kiln_index_info *info_out);
/* kiln_index_each for the indexes over the table and over all containers.  It stores no message. */
kiln_status sql_indexes_each(const struct sql_table *table,
                             int (*each)(void *context, const kiln_index_info *index),
                             void *context);
/* Visits the indexes of a table, or with NULL all.  The visitor may change the dictionary. */
kiln_status sql_indexes_visit(kiln_sql *sql, const struct sql_table *table,
                              kiln_status (*visit)(void *context, const kiln_index_info *index),
                              void *context);
/* The column that has the field of an index part; -1: none. */
int sql_column_of_part(const struct sql_table *table, const kiln_index_part *part);
/* The CREATE INDEX statement that was given for it; NULL: none is stored. */
const char *sql_index_stored(const struct sql_table *table, const char *name);
/* That statement, or one that describes the index.  Free it with sqlite3_free. */
kiln_status sql_index_text(const struct sql_table *table, const kiln_index_info *index,
                           char **text_out);
/* Does it serve a PRIMARY KEY ('p') or a UNIQUE constraint ('u') of a loaded table?  Else 0. */
int sql_index_constraint(const struct sql_table *table, const kiln_index_info *index);
/* Defines the indexes of the constraints of a new table. */
kiln_status sql_constraints_define(const struct sql_table *table);
kiln_status sql_constraints_rename(const struct sql_table *table, const char *name);
kiln_status sql_index_name_free(kiln_sql *sql, const char *name);
kiln_status sql_index_drop(kiln_sql *sql, const kiln_index_info *index);
/* The order in which an UPDATE visits the rows, as in SQLite: by record id, or by the PRIMARY KEY
 * of a table WITHOUT ROWID.  Returns the number of keys. */
uint32_t sql_update_order(const struct sql_table *table,
                          kiln_column order_out[KILN_INDEX_PARTS_MAX]);
/* Adds the hidden columns that hold the computed keys of its indexes, and notes a primary key. */
kiln_status sql_index_columns_add(struct sql_table *table);

/* ---- sql_values.c ---------------------------------------------------------------------------- */

const char *sql_type_name(kiln_type type);
/* Sets the type, affinity and repetition of a new column from column->declared. */
void sql_type_choose(struct sql_column *column, bool strict);
/* The type that earlier releases gave such a column, and that an array's elements have; or 0. */
kiln_type sql_type_fixed(const char *declared);
/* Gives a described column the type that its table's dialect chooses, before it is defined. */
void sql_type_settle(struct sql_table *table, struct sql_column *column);
/* Gives a described column the type of its field.  False if the declaration cannot have made it. */
bool sql_type_adopt(const struct sql_table *table, struct sql_column *column, kiln_type type);
/* 'true' and 'false', in any case. */
bool sql_boolean_parse(const char *text, size_t size, int64_t *value_out);
bool sql_time_parse(const char *text, size_t size, int64_t *time_out);
/* The first instant that sorts after a text that is no date-time. */
int64_t sql_time_after(const char *text, size_t size);
int sql_bytes_collate(void *unused, int a_size, const void *a, int b_size, const void *b);
int sql_time_collate(void *unused, int a_size, const void *a, int b_size, const void *b);
kiln_datum sql_datum_of_item(const kiln_item *item);
/* Converts a value that is not null for a scalar column, or refuses it. */
kiln_status sql_item_of_value(const struct sql_table *table, const struct sql_column *column,
                              sqlite3_value *value, kiln_item *item_out);
/* The same without SQLite.  False if the conversion needs it, or the value does not fit. */
bool sql_item_of_datum(const struct sql_column *column, const kiln_datum *datum,
                       kiln_item *item_out);
/* Of values of one type, numbers, or nulls, which come first. */
int sql_datum_compare(const kiln_datum *a, const kiln_datum *b);
bool sql_double_is_integer(double real, int64_t *integer_out);

/* ---- sql_collations.c ------------------------------------------------------------------------ */

enum sql_collations {
    SQL_COLLATIONS_SESSION,
    SQL_COLLATIONS_SHADOW,
    SQL_COLLATIONS_STORED, /* a shadow of a stored declaration, which may have a misspelled tag */
    SQL_COLLATIONS_INDEX
};
/* Lets the connection find kiln's transforms as collations. */
void sql_collations_offer(sqlite3 *sqlite, enum sql_collations use);
/* The transform of a collation; 0 for BINARY, and for one that kiln does not have. */
kiln_status sql_transform_find(kiln_sql *sql, const char *collation, uint32_t *transform_out);

/* ---- sql_json.c ------------------------------------------------------------------------------ */

kiln_status sql_items_get(kiln_sql *sql, const kiln_record *record, struct sql_items *list);
/* Replaces the contents of a record with the items. */
kiln_status sql_items_put(kiln_sql *sql, const struct sql_items *list, kiln_record *record);
/*
 * A member without a value, such as "tags":[], defines no field.  If it was stored before its field
 * existed, it is *unbound*: its marks have field 0, and only its key names it.  This gives such
 * members of a path their field, in a list from sql_items_get.  It removes one whose group also has
 * the field itself, because JSON output leaves that one out.
 */
kiln_status sql_items_bind(kiln_sql *sql, struct sql_items *list, kiln_path path,
                           bool *changed_out);
/* All occurrences of a path in a record, each at depth 0 and followed by its contents. */
kiln_status sql_occurrences(kiln_sql *sql, const kiln_record *record, kiln_path path,
                            struct sql_items *found);
/* Such items as JSON, to be freed with sqlite3_free; NULL for no items. */
kiln_status sql_json_write(kiln_sql *sql, const kiln_item *items, size_t count, bool as_array,
                           char **json_out);
kiln_status sql_json_of_column(kiln_sql *sql, const struct sql_column *column,
                               const kiln_record *record, char **json_out);
/* A column's value, which depends on this record alone.  A scalar is borrowed from the record.  An
 * array or a group is the text *json_out, which the caller frees; otherwise that is NULL. */
kiln_status sql_value_of_column(kiln_sql *sql, const struct sql_column *column,
                                const kiln_record *record, kiln_datum *value_out, char **json_out);
/* Does the record have an array at this path, or at a group on the way? */
kiln_status sql_path_has_array(kiln_sql *sql, const kiln_record *record, kiln_path path,
                               bool *has_out);
/* Parses a value of a JSON column into sql->part.  flags: 0 or KILN_JSON_DEFINE. */
kiln_status sql_json_read(const struct sql_table *table, const struct sql_column *column,
                          sqlite3_value *value, uint32_t flags);

/* ---- sql_shapes.c ---------------------------------------------------------------------------- */

/* Returns false if memory is short. */
bool sql_copies_note(struct sql_copies *copies, const kiln_datum *text, bool is_array);
void sql_copies_free(struct sql_copies *copies);
/* The kiln_shapes of a text.  At least one text must have been noted. */
unsigned sql_copies_find(const struct sql_copies *copies, const kiln_datum *text);

/* ---- sql_members.c --------------------------------------------------------------------------- */

/* Might a column's field have changed one of these parsed members? */
bool sql_members_may_differ(const struct sql_table *table, const struct sql_items *list);
/* Gives a substitute's name to each member that its column's field cannot hold.  *json_out is NULL
 * if there is none.  errors: KILN_NOTFOUND (a substitute is missing, and `defines` is false). */
kiln_status sql_members_rename(const struct sql_table *table, const char *json, bool defines,
                               char **json_out);
/* Adds the original keys to the items of such a text. */
kiln_status sql_members_mark(const struct sql_table *table, struct sql_items *list);
/* After sql_infer: makes the paths that have a substitute read the document's text. */
kiln_status sql_members_resolve(struct sql_table *table);
/* errors: KILN_UNSUPPORTED (the values of the path may lie in two fields). */
kiln_status sql_members_path_check(const struct sql_table *table, kiln_path path);

/* ---- writes; sql_write_internal.h has the rest ----------------------------------------------- */

int sql_vtab_update(sqlite3_vtab *vtab, int argc, sqlite3_value **argv, sqlite3_int64 *rowid_out);
/* The name of the table that has only the row that is being written. */
enum { SQL_ROW_NAME_BYTES = 24 };
const char *sql_row_name(const struct sql_table *table, char name_out[SQL_ROW_NAME_BYTES]);
kiln_status sql_writing_register(kiln_sql *sql);
/* Frees the rules of all tables, with their statements. */
void sql_rules_drop(kiln_sql *sql);
void sql_writing_free(kiln_sql *sql);
/* Is a statement of the session's own writing? */
bool sql_is_writing(const kiln_sql *sql);
/* Checks the foreign keys that are in doubt: those of the statement, or also the deferred ones. */
kiln_status sql_doubts_settle(kiln_sql *sql, bool all);
void sql_doubts_forget(kiln_sql *sql, bool all);
/* Applies the foreign keys that refer to a table that is about to be dropped. */
kiln_status sql_references_release(struct sql_table *table);
/* Consecutive records of a table.  A call that takes it moves it to the next ones. */
struct sql_id_slice {
    uint64_t first_id, count_max;
    bool is_last; /* the call has reached the end of the table */
};

enum sql_rewrite {
    SQL_REWRITE_KEYS,     /* only the computed fields change */
    SQL_REWRITE_CHECKED,  /* each row must also satisfy NOT NULL and CHECK */
    SQL_REWRITE_NEW_FIELD /* likewise, but no row has the added field, and no CHECK is new */
};
/* Computes the fields of all records again.  `added` gets its default; -1: no column does. */
kiln_status sql_records_rewrite(struct sql_table *table, int added, enum sql_rewrite kind);
/* Computes the keys of the table's indexes again.  The change feed shows no update for that, unless
 * `columns_may_change`: a function of a generated column may have been replaced.  A NULL slice
 * stands for all records. */
kiln_status sql_keys_rewrite(struct sql_table *table, bool columns_may_change,
                             struct sql_id_slice *slice);

/* ---- sql_settings.c -------------------------------------------------------------------------- */

/* A CREATE TABLE statement without the constraints that stand for settings, such as CONSTRAINT
 * compressed.  *text_out is NULL if it has none. */
kiln_status sql_settings_take(kiln_sql *sql, const struct sql_tree *tree, char **text_out);
/* Gives a new table the settings of its original statement. */
kiln_status sql_settings_apply(const struct sql_table *table, const struct sql_tree *tree);
/* Runs an ALTER TABLE, if it adds or drops such a constraint. */
kiln_status sql_settings_alter(struct sql_table *table, const struct sql_tree *tree,
                               bool *done_out);
/* Adds the table's settings to a CREATE TABLE statement from sqlite3_malloc. */
kiln_status sql_settings_show(const struct sql_table *table, char **text_inout);

/* ---- sql_remote.c; without a remote, these do nothing ----------------------------------------- */

static inline kiln_sql *
sql_base_of(const kiln_sql *sql)
{
    return sql->remote != NULL ? sql->remote->base : NULL;
}

kiln_status sql_base_refuse(kiln_sql *sql); /* returns KILN_UNSUPPORTED */
kiln_status sql_base_table_check(const struct sql_table *table);
kiln_status sql_remote_fetch_all(const struct sql_table *table);
/* For sql_remote_rows.c; the first needs a remote. */
kiln_status sql_remote_fetch(const struct sql_table *table, const struct sql_filter *filter,
                             enum sql_need need);
kiln_field sql_key_field(const struct sql_table *table);
bool sql_shows_id(const struct sql_table *table);
/* With a remote: makes the running change of the schema fail unless the table is empty. */
/* Refuses a definition that cannot work across partitions. */
kiln_status sql_remote_table_check(const struct sql_table *table);
kiln_status sql_remote_change(const struct sql_table *table, uint64_t id);
/* Record `previous` has become record `id`.  The first is 0 for an addition, the second for a
 * deletion. */
kiln_status sql_base_changed(const struct sql_table *table, uint64_t previous, uint64_t id,
                             const kiln_record *record);
/* errors: KILN_UNSUPPORTED, with the message "... is not supported on a partitioned database". */
kiln_status sql_remote_refuse(kiln_sql *sql, const char *what, const char *remedy);

/* ---- sql_schema.c, sql_pragma.c -------------------------------------------------------------- */

kiln_status sql_listings_register(kiln_sql *sql);
/* Makes a text name kiln's sqlite_master instead of the connection's.  *text_out has the same size,
 * and is NULL if nothing changes. */
kiln_status sql_master_redirect(kiln_sql *sql, const char *text, char **text_out);
/* Translates a PRAGMA about kiln's tables.  It may replace *text_inout with a query.
 * *sets_out: sql_pragma_set must run it. */
kiln_status sql_pragma_route(kiln_sql *sql, char **text_inout, bool *sets_out);
kiln_status sql_pragma_set(kiln_sql *sql, const char *text);
/* Does the statement store a value in the database? */
bool sql_pragma_writes(const char *text);
/* Do SQLite's defaults also apply to syncing, sqlite_stat1 and the pragmas about files?  A node's
 * clients must not lower its durability, or check its files. */
bool sql_has_file_defaults(const kiln_sql *sql);

/* ---- sql_ddl.c, sql_alter.c, sql_guard.c, sql_session.c -------------------------------------- */

/* Runs `change` atomically in a writer, as a statement of its own. */
kiln_status sql_atomically(kiln_sql *sql, kiln_status (*change)(void *context), void *context);
/* Changes the dictionary if its stamp is still `stamp_before`. */
kiln_status sql_dictionary_touch(kiln_sql *sql, uint64_t stamp_before);
/* errors: KILN_INVALID (a table, view or index has this name, or it is reserved). */
kiln_status sql_name_check(kiln_sql *sql, const char *name);
/* Runs one CREATE, DROP or ALTER statement, atomically.  The arguments are for CREATE TABLE AS. */
kiln_status sql_ddl(kiln_sql *sql, const char *text, const kiln_datum *arguments, uint32_t count);
/* Is it a REINDEX, or an ANALYZE?  The second function runs those. */
bool sql_is_reindex_or_analyze(const char *text);
kiln_status sql_reindex_or_analyze(kiln_sql *sql, const char *text);
/* `tree` is that of sql_tree_parse_definition for the text. */
kiln_status sql_alter(struct sql_table *current, const char *text, const struct sql_tree *tree);
kiln_status sql_guard(kiln_sql *sql);
kiln_status sql_external_begin(kiln_sql *sql);

/* ---- sql_plan.c, sql_join.c ------------------------------------------------------------------ */

/* For xBestIndex.  Counts the plan if a column that it uses converts. */
void sql_conversions_note(const struct sql_table *table, uint64_t used);
void sql_plans_free(struct sql_table *table);
/* Frees the hash tables of idle plans. */
void sql_joins_free(kiln_sql *sql);

#endif
