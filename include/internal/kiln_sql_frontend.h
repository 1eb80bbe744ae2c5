/* SPDX-License-Identifier: Apache-2.0 */
/* kiln_sql_frontend.h -- calls of libkiln-sql for kiln's own layers. */
#ifndef KILN_SQL_FRONTEND_H
#define KILN_SQL_FRONTEND_H

#include "internal/kiln_shapes.h"
#include "kiln_sql.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* The address of a struct sql_load_calls (sql/sql_load.h) of this library. */
KILN_API const void *kiln_sql_load_calls(void);

/* The result of total_changes(). */
KILN_API int64_t kiln_sql_total_changes(const kiln_sql *sql);

/* As sqlite3_db_config, for an option that is on or off; a `value` of -1 only asks.  It can switch
 * foreign keys inside BEGIN, and returns KILN_CONSTRAINT if a deferred one is violated there. */
KILN_API kiln_status kiln_sql_config(kiln_sql *sql, int option, int value, int *value_out);

/* For results in Arrow.  While `keeps` is set, a column of type INSTANT or DATETIME TEXT
 * may have a KILN_DATETIME instead of its text.  One that passes through SQLite is a text. */
KILN_API void kiln_sql_keep_instants(kiln_sql_statement *statement, bool keeps);

/* What the current or last run has read so far. */
KILN_API kiln_shapes kiln_sql_shapes(const kiln_sql_statement *statement);

/* As kiln_sql_column_type, for a reply: it carries those shapes. */
static inline const char *kiln_sql_reply_type(const kiln_sql_statement *statement, uint32_t index)
{
    return kiln_shapes_to_type(kiln_sql_column_type(statement, index), kiln_sql_shapes(statement));
}

/* ---- what a binding must know of a text ------------------------------------------------------ */

enum {
    KILN_SQL_MAY_WRITE = 1,    /* as kiln_sql_text_writes */
    KILN_SQL_MAY_INSERT = 2,   /* otherwise kiln_sql_last_id is that of an earlier text */
    KILN_SQL_ONLY_QUERIES = 4, /* each statement is a SELECT or VALUES */
    KILN_SQL_IS_SIMPLE = 8,    /* it is one query, INSERT, UPDATE or DELETE */
    KILN_SQL_HAS_SETTING = 16, /* a PRAGMA changes the session, maybe when it is compiled */
    /* It attaches a file, or uses the temporary schema or a counter such as changes(). */
    KILN_SQL_IS_PRIVATE = 32,
    /* It is not private, and after any pragmas it begins with a CREATE or DROP with IF.  So it may
     * have nothing to do, and is worth trying in a reader. */
    KILN_SQL_IS_CONDITIONAL = 64,
    /* Its last statement turns defer_foreign_keys on, which the next commit undoes. */
    KILN_SQL_ENDS_DEFERRING = 128,
    KILN_SQL_IS_SINGLE = 256,    /* it is one statement */
    KILN_SQL_RETURNS_ROWS = 512, /* it is one statement that has a result, even an empty one */
    KILN_SQL_IS_VACUUM = 1024    /* it is one VACUUM that kiln_vacuum can run */
};
KILN_API uint32_t kiln_sql_traits(const char *text);

typedef enum kiln_sql_verb {
    KILN_VERB_OTHER,
    KILN_VERB_QUERY,       /* SELECT or VALUES, also after a WITH clause */
    KILN_VERB_CHANGE,      /* INSERT, REPLACE, UPDATE or DELETE */
    KILN_VERB_WITH_CHANGE, /* the same after a WITH clause, which Python's sqlite3 does not count */
    KILN_VERB_CREATE_TEMP, /* CREATE in the temporary schema */
    KILN_VERB_DEFINE,      /* any other CREATE, DROP or ALTER */
    KILN_VERB_LOCK,        /* BEGIN IMMEDIATE or EXCLUSIVE */
    KILN_VERB_SAVEPOINT,
    KILN_VERB_CONTROL,     /* any other BEGIN, COMMIT, END, ROLLBACK or RELEASE */
    KILN_VERB_PRAGMA,
    KILN_VERB_ATTACH,
    KILN_VERB_DETACH,
    KILN_VERB_VACUUM
} kiln_sql_verb;
/* Of the first statement.  It reads only the first words, and a WITH clause. */
KILN_API kiln_sql_verb kiln_sql_verb_of(const char *text);

typedef enum kiln_sql_part {
    KILN_PART_PARAMETERS, /* each use of a parameter, with its first character */
    KILN_PART_FORMATS,    /* each %s in the place of a value, which is a syntax error */
    KILN_PART_SETTING,    /* the name of the first statement's PRAGMA, if it changes the session */
    KILN_PART_RETURNING,  /* the list of the first statement's RETURNING, and then its table */
    /* For these two, a text that the parser cannot follow is one place as a whole. */
    KILN_PART_TABLES,     /* each table that is read, unless it lists the schema or a pragma */
    KILN_PART_VARYING     /* each random value, and each returned value that may be the time */
} kiln_sql_part;

typedef struct kiln_sql_place {
    size_t start, end; /* offsets in the text */
    size_t number;     /* of a parameter, from 1, as in SQLite.  Later statements continue it */
} kiln_sql_place;

/* Store the first `capacity` places of a part, and return the count of all.  -1: out of memory. */
KILN_API int64_t kiln_sql_find(const char *text, kiln_sql_part part, kiln_sql_place *places_out,
                               size_t capacity);

/* ---- many sessions that act as one ----------------------------------------------------------- */

/*
 * A binding runs the SQL of one database in a main session, and in a pool for queries
 * (sql/sql_pooled.h).  Their *state* has the pragmas that the main session has run, and each
 * session applies those before its next statement.  It also has the names of the main session's
 * temporary and attached objects, as of its last kiln_sql_use with NULL.  Any thread may use it.
 */
typedef struct kiln_sql_state kiln_sql_state;

KILN_API kiln_sql_state *kiln_sql_state_new(void); /* NULL: out of memory */
/* The state lasts until its sessions are closed too.  NULL is fine. */
KILN_API void kiln_sql_state_release(kiln_sql_state *state);
/* Add a session from kiln_sql_open that has no statement yet. */
KILN_API void kiln_sql_state_join(kiln_sql_state *state, kiln_sql *sql);

enum {
    KILN_SQL_HAS_NAMES = 1,    /* otherwise kiln_sql_state_is_named is always false */
    KILN_SQL_ENFORCES_KEYS = 2 /* PRAGMA foreign_keys is on */
};
KILN_API uint32_t kiln_sql_state_flags(const kiln_sql_state *state);
/* May the text use a temporary or attached object?  A name in a string counts too. */
KILN_API bool kiln_sql_state_is_named(kiln_sql_state *state, const char *text);

#ifdef __cplusplus
}
#endif

#endif
