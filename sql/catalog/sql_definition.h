/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_definition.h -- what a CREATE TABLE or CREATE INDEX statement says.
 *
 * kiln reads the meaning from the statement's tree, by SQLite's rules.  SQLite only validates the
 * text.  tests/unit/sql/test_sql_schema.c compares the results with SQLite's pragmas.
 */
#ifndef SQL_DEFINITION_H
#define SQL_DEFINITION_H

#include "sql/sql_read_internal.h"
#include "sql/syntax/sql_tree.h"

#define SQL_PARTITION_KEY "partition_key" /* the name of a constraint */

enum { SQL_GENERATED_VIRTUAL = 2, SQL_GENERATED_STORED = 3 }; /* as in PRAGMA table_xinfo */

struct sql_defined_column {
    const char *name, *type, *collation;
    const char *written;      /* where it begins in the definition's text */
    const char *default_text; /* NULL: none */
    const char *expression;   /* NULL: it is not generated */
    uint32_t primary;         /* its place in the PRIMARY KEY, from 1 */
    uint32_t generated;       /* SQL_GENERATED_*; 0: it is not */
    bool not_null;
    int null_action;       /* its ON CONFLICT; 0: none */
    bool is_integer;       /* as a PRIMARY KEY, it would be the rowid */
    bool is_partition_key; /* it has the constraint SQL_PARTITION_KEY */
};

struct sql_key_part {
    int column; /* negative: an expression */
    bool descending;
    const char *collation; /* NULL: that of the column */
};

/* An index as SQLite would have it. */
struct sql_key {
    struct sql_key *next;
    const char *name;
    int origin; /* 'p' for a PRIMARY KEY, 'u' for UNIQUE, 'c' for CREATE INDEX */
    bool unique, partial;
    int action; /* its ON CONFLICT; 0: none */
    struct sql_key_part *parts;
    uint32_t count;
};

struct sql_foreign_part {
    int from;       /* a column of the child */
    const char *to; /* NULL: that part of the parent's primary key */
};

struct sql_foreign_key {
    struct sql_foreign_key *next;
    const char *parent;
    enum sql_action on_update, on_delete;
    bool is_deferred;
    struct sql_foreign_part *parts;
    uint32_t count;
};

struct sql_check {
    struct sql_check *next;
    const char *name; /* NULL: none */
    const char *expression;
};

/* The arena holds everything. */
struct sql_definition {
    struct sql_arena arena;
    const char *name;
    const char *text; /* as sqlite_master shows it */
    struct sql_defined_column *columns;
    uint32_t column_count;
    int key_column, key_action;           /* the INTEGER PRIMARY KEY, or -1; its ON CONFLICT */
    struct sql_key *keys;                 /* of its constraints, as in PRAGMA index_list */
    struct sql_foreign_key *foreign_keys; /* the last one first, as in PRAGMA foreign_key_list */
    struct sql_check *checks;             /* in the order of the text */
    uint32_t check_count, foreign_key_count;
    uint32_t partition_key_count; /* also those that belong to no column */
    bool strict, without_rowid, autoincrement;
};

enum sql_text_origin {
    SQL_TEXT_NEW,    /* from a user */
    SQL_TEXT_STORED, /* it has been valid, unless the database is damaged */
    SQL_TEXT_VALID   /* from SQLite */
};
/* Interprets a CREATE TABLE statement.  Free the result with sql_definition_free.
 * errors: KILN_INVALID, with SQLite's message. */
kiln_status sql_definition_read(kiln_sql *sql, const char *text, enum sql_text_origin origin,
                                struct sql_definition **definition_out);
void sql_definition_free(struct sql_definition *definition); /* NULL is fine */

/* Interprets a CREATE INDEX statement for a loaded table.  *text_out is the statement as
 * sqlite_master shows it.  The arena holds the results. */
kiln_status sql_key_read(const struct sql_table *table, const char *text,
                         enum sql_text_origin origin, struct sql_arena *arena,
                         struct sql_key **key_out, const char **text_out);

/* Where the parts of a CREATE INDEX are in its text. */
struct sql_index_spans {
    struct sql_span keys[KILN_INDEX_PARTS_MAX]; /* without their orders and collations */
    uint32_t count;
    struct sql_span condition; /* its text is NULL if the index is not partial */
};
/* A text that is NULL has no parts. */
kiln_status sql_index_spans_find(kiln_sql *sql, const char *text,
                                 struct sql_index_spans *spans_out);

/* A copy with a terminating zero; NULL if memory is short. */
char *sql_arena_text(struct sql_arena *arena, const char *text, size_t size);

#endif
