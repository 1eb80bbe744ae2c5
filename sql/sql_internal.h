/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_internal.h -- the state of a session and its tables.  README.md has the invariants.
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

#define SQL_STORED_FUNCTION "kiln$stored"
#define SQL_STORED_FLAGS (SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS)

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

#endif
