/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_write_internal.h -- statements that write, their rows, and the rules of a table.
 *
 * SQLite finds the rows and computes their values.  Everything else that it does for a native table
 * happens in xUpdate, row by row, with nested statements: see README.md.
 */
#ifndef BINDINGS_SQL_WRITE_INTERNAL_H
#define BINDINGS_SQL_WRITE_INTERNAL_H

#include "sql/sql_schema_internal.h"
#include "sql/syntax/sql_edits.h"
#include "sql/write/sql_copies.h"

enum {
    SQL_DEPTH_MAX = 200
}; /* of triggers and cascades; each level takes some kilobytes of stack */
enum { SQL_SETS_SUBTYPE = 0x1000000 }; /* SQLITE_RESULT_SUBTYPE, which older versions ignore */
enum { SQL_JSON_SUBTYPE = 'J' };

/* ---- sql_dml.c ------------------------------------------------------------------------------- */

/* Does this INSERT or UPDATE give the column a value? */
bool sql_write_names(const struct sql_node *statement, const struct sql_table *table, int column);

/* Columns with scalars (sql_scalars.c). */
struct sql_terms {
    struct sql_term {
        int column;
        const struct sql_scalar *value;
    } * list;
    uint32_t count;
    kiln_item *items; /* by column: the values of the last evaluation; type 0 is null */
};

/* One column that a SET assigns. */
struct sql_target {
    int column;          /* -1: the rowid */
    uint32_t result;     /* its column in the query */
    bool is_kept;        /* that column only says whether a subquery had a row ... */
    sqlite3_value *kept; /* ... with this value */
};

/* The SET of a DO UPDATE or an UPDATE, as a query on the table of one row. */
struct sql_assignment {
    char *text; /* NULL: DO NOTHING */
    sqlite3_stmt *statement, *condition;
    bool running;
    struct sql_target *targets;
    uint32_t target_count, target_capacity;
    bool *given;            /* by column */
    sqlite3_value **values; /* likewise, for the current row */
    struct sql_terms terms; /* the whole SET, if it has only scalars; else empty */
    int target;             /* in sql_rules.uniques, or one of the following */
};
enum { SQL_TARGET_ANY = -1, SQL_TARGET_ROWID = -2 };

/* A compiled statement.  It is valid while `generation` is the session's. */
struct sql_write {
    kiln_sql *sql;
    uint64_t generation;
    struct sql_table *table; /* NULL: it writes to no table of kiln directly */
    bool writes, to_view;
    enum sql_verb verb;
    int conflict;
    bool single;      /* it inserts one row */
    bool copies_rows; /* for a native table, SQLite would compute all its rows first */
    bool is_split;    /* `main` may lack some clauses */
    sqlite3_stmt *main, *returning;
    bool returning_reads;    /* it has a subquery ... */
    bool returning_restarts; /* ... whose result must not be kept for the next row */
    bool returning_counts;   /* it calls last_insert_rowid() or total_changes() */
    bool *given;
    struct sql_assignment *upserts, again; /* the second: the SET of an UPDATE */
    uint32_t upsert_count, upsert_capacity;
    bool again_always;    /* the SET may read changed rows, so `main` only finds the rows */
    bool finds_by_update; /* it is a DELETE, but `main` is an UPDATE */
    bool finds_by_delete; /* it is an UPDATE by `again`, but `main` is a DELETE */
    bool joins;           /* it is an UPDATE with FROM, which may find a row several times */
    bool may_aggregate;   /* ... and its SET calls a function */
    bool sets_key;        /* its SET may change the rowid or a unique key */
    bool clears;          /* it is a DELETE of all rows, whose `main` calls SQL_CLEAR_FUNCTION */
    uint32_t parameter_count;

    /* sql_copies.c */
    char *text;              /* of the statement */
    bool is_step;            /* of a trigger */
    struct sql_copy *copied; /* by column; NULL: not known yet */

    /* sql_direct_write.c */
    bool is_direct;
    struct sql_arena arena;
    struct sql_terms values, conditions;
    const struct sql_unique *key; /* the conditions include it */
    const kiln_field *returned;   /* NULL: RETURNING has more than columns */
    uint32_t returned_count;

    /* of a run */
    const kiln_datum *arguments;
    struct sql_write *outer;
    int mode;            /* the conflict action of the outermost statement that has one */
    uint64_t row_writes; /* the session's count, unless triggers or cascades have written */
    uint64_t changes;
    bool has_sequence;
    int64_t sequence; /* the table's, before the first row */
    struct sql_rows rows;
    struct sql_buckets updated; /* with `joins`: for each 64 record ids, a bit for each */
};
/* Any statement is accepted. */
kiln_status sql_write_compile(kiln_sql *sql, const char *text, struct sql_write **write_out);
void sql_write_free(struct sql_write *write);

/* ---- sql_shared_with.c ----------------------------------------------------------------------- */

/* Ends the text of a query for `part`, so that it finds the same rows in the statement's WITH as
 * the other clauses do.  `with` may be NULL.  errors: KILN_INVALID (that is impossible). */
kiln_status sql_shared_with_keep(const struct sql_write *write, const struct sql_node *with,
                                 const struct sql_node *part, sqlite3_str *text);

/* ---- sql_run.c ------------------------------------------------------------------------------- */

/* Binds as many arguments as the part has parameters. */
kiln_status sql_write_bind(const struct sql_write *write, sqlite3_stmt *part);
/* Runs a nested statement to its end.  `mode` overrides its OR unless it is 0. */
kiln_status sql_write_run(struct sql_write *write, int mode);
/* Runs an outermost statement, atomically.  It may set sql->recompiles instead. */
kiln_status sql_write_execute(struct sql_write *write);
/* Appends the current row of a statement to write->rows, within the session's limits. */
kiln_status sql_write_return(struct sql_write *write, sqlite3_stmt *statement);
kiln_status sql_write_limit_check(const struct sql_write *write);
/* Is a statement of the session's own writing? */
bool sql_is_writing(const kiln_sql *sql);

/* ---- sql_scalars.c --------------------------------------------------------------------------- */

/* The number of the plain column that a COLUMN or NAME means; else -1. */
int sql_plain_column(const struct sql_table *table, const struct sql_node *node);
/* False if memory is short. */
bool sql_terms_begin(struct sql_write *write, struct sql_terms *terms);
bool sql_terms_have(const struct sql_terms *terms, int column);
/* Adds a scalar for a column.  Only that of a SET may name columns.  False if the value is no
 * scalar, or the column is -1, generated or has a term. */
bool sql_term_add(struct sql_write *write, int column, const struct sql_node *value,
                  struct sql_terms *terms);
/* Sets terms->items, which borrow from the records and the arguments.  Those of write->conditions
 * are integers, texts or bytes, and have not been converted.  False: SQLite must evaluate them. */
bool sql_terms_evaluate(const struct sql_write *write, const struct sql_terms *terms,
                        const kiln_record *record, const kiln_record *excluded);
/* The value as SQL shows it.  False if that needs a conversion. */
bool sql_scalar_of_field(const kiln_record *record, kiln_field field, kiln_datum *value_out);

static inline bool
sql_size_is_allowed(const kiln_sql *sql, uint32_t size)
{
    return size == 0 || size <= (uint32_t)sqlite3_limit(sql->sqlite, SQLITE_LIMIT_LENGTH, -1);
}

/* ---- sql_direct_write.c, sql_clear.c --------------------------------------------------------- */

/* Sets the members of the write and its upserts, after SQLite has compiled all parts. */
void sql_direct_write_match(struct sql_write *write, struct sql_tree *tree);
/* May the next run be direct?  Outside BEGIN it may not, because SQLite's step commits. */
bool sql_direct_write_applies(const struct sql_write *write);
/* These return false if SQLite must do the work.  The first needs sql_writer_join. */
bool sql_direct_write_run(struct sql_write *write, kiln_status *rc_out);
bool sql_direct_return(struct sql_write *write, const kiln_record *record, kiln_status *rc_out);

/* Around a subquery, these compute all its rows before the first is returned.  Without the OFFSET,
 * SQLite 3.38 ignores MATERIALIZED. */
#define SQL_COPY_BEGIN "WITH kiln$rows AS MATERIALIZED (SELECT * FROM "
#define SQL_COPY_END " LIMIT -1 OFFSET 0) SELECT * FROM kiln$rows "

#define SQL_CLEAR_FUNCTION "kiln$clear"
kiln_status sql_clear_register(kiln_sql *sql);

/* ---- sql_rules.c ----------------------------------------------------------------------------- */

struct sql_unique {
    char name[KILN_NAME_MAX + 1];
    kiln_index index;
    struct sql_index_spans written; /* in its CREATE INDEX; empty if none is stored */
    bool primary;
    int action; /* its ON CONFLICT; 0: none */
    uint32_t count;
    int columns[KILN_INDEX_PARTS_MAX];
    uint32_t transforms[KILN_INDEX_PARTS_MAX];
};

struct sql_computed {
    int column;
    uint64_t inputs; /* of an index key, a bit for each column that it names; 0: unknown */
    sqlite3_stmt *statement;
};

struct sql_default {
    sqlite3_stmt *statement;
    bool is_constant;
    sqlite3_value *constant; /* once it has been evaluated */
};

/* What a write to a table must obey.  All rules are dropped together when the schema changes. */
struct sql_rules {
    struct sql_rules *next;
    struct sql_table *table;
    struct sql_unique *uniques; /* in the order in which SQLite checks them */
    uint32_t unique_count, unique_capacity;
    bool has_insert_trigger;
    bool has_json;                 /* an expression or a trigger may call a JSON function */
    bool has_actions;              /* one of them has an ON CONFLICT */
    struct sql_computed *computed; /* each after those that it uses */
    uint32_t computed_count;
    sqlite3_stmt *check;
    struct sql_default *defaults;   /* by column, compiled on demand; may be NULL */
    struct sql_routine *triggers;   /* the newest first */
    bool has_parents, has_children; /* the lists below are loaded */
    struct sql_reference *parents;  /* the table's own foreign keys */
    uint32_t parent_count, parent_capacity;
    struct sql_reference **children; /* those that refer to it, the newest first */
    uint32_t child_count, child_capacity;
    kiln_query *key_query; /* for the highest INTEGER PRIMARY KEY; compiled on demand */
    /* Of the session's epoch `bound_epoch`: the given keys that were checked, up to a limit.  From
     * then on, no key is above key_bound. */
    uint64_t bound_epoch;
    uint32_t keys_checked;
    int64_t key_bound;
};

/* A row that is being inserted, updated or deleted. */
struct sql_row {
    kiln_sql *sql;
    struct sql_table *table;
    struct sql_rules *rules;
    struct sql_write *write; /* NULL: the statement is not the session's own */
    enum sql_verb verb;
    int mode;                  /* as in sql_write */
    sqlite3_value **values;    /* by column; NULL: it has `items`, or no statement gives values */
    const kiln_item *items;    /* by column, as in sql_terms */
    const kiln_record *source; /* or a program's record has the values; see sql_source.c */
    const bool *given;         /* by column; NULL: unknown */
    kiln_record *record, *old;
    uint64_t id, old_id; /* 0: kiln chooses; an insert */
    uint64_t replaced;   /* the one record that OR REPLACE removes; 0: none */
    int64_t key, old_key;
    bool lacks_key, appends, has_null;
    bool checks_unique; /* another row may have one of its unique keys ... */
    bool checks_key;    /* ... or only its INTEGER PRIMARY KEY */
    bool references;    /* foreign keys are on */
    bool has_children;  /* rows refer to its old key */
    bool claims_id;     /* the statement gives it a rowid that it did not have */
    bool key_is_new;    /* a remote has chosen its key, so no other row has that */
    bool skipped;
    bool *is_json; /* by column, for defaults and generated values; owned; NULL: none is JSON */
    uint32_t records_used; /* before it began */
};

/* The foreign keys of some rows that may have no parent. */
struct sql_doubts {
    struct sql_rows keys;  /* for each: the container, the key's id, the count, and the values */
    struct sql_rows whole; /* those of which all rows are in doubt; their count is 0 */
};

struct sql_writing {
    struct sql_write *running; /* the innermost */
    struct sql_rules *rules;
    struct sql_routine *view_triggers;
    struct sql_routine *temp_triggers; /* see sql_temp_triggers.c */
    bool has_temp_triggers;            /* that list is loaded */
    const kiln_record *shown;          /* by the tables of one row */
    uint64_t shown_id;
    const struct sql_row *shown_source;
    struct sql_assignment *assignment; /* it is being evaluated ... */
    const struct sql_row *proposed;    /* ... with this row as `excluded` */
    kiln_record **records;             /* a stack */
    uint32_t record_count, record_capacity, records_used;
    uint64_t row_writes, direct_runs;
    sqlite3_stmt *join;          /* of sql_join; it is dropped with the rules */
    char probed[SQL_NAME_BYTES]; /* the result of sql_view_collation's probe */
    bool row_guarded;            /* the session's guard ends with the outermost row */
    struct sql_doubts doubts[2]; /* immediate, deferred */
    struct sql_buckets moves; /* of the outermost statement: from container and id to the new id */
    /* After FAIL the statement skips its other rows, and then reports this. */
    kiln_status halt_status;
    int halt_code;
    char halt_message[SQL_MESSAGE_BYTES];
};

/* In an aggregate, SQLite reads a column once, both for the SET and to keep it.  So the table must
 * return its value, whatever sqlite3_vtab_nochange says. */
static inline bool
sql_write_may_aggregate(const kiln_sql *sql)
{
    const struct sql_write *write = sql->writing != NULL ? sql->writing->running : NULL;

    return write != NULL && write->may_aggregate;
}

/* Sets sql->writing. */
kiln_status sql_writing_begin(kiln_sql *sql);
/* Sets table->rules. */
kiln_status sql_rules_load(struct sql_table *table);
/* The record is the caller's until it resets records_used. */
kiln_status sql_record_take(kiln_sql *sql, kiln_record **record_out);
/* Appends a column's DEFAULT as an expression; NULL if it has none. */
void sql_default_append(const struct sql_column *column, sqlite3_str *text);
kiln_status sql_default_set(struct sql_row *row, const struct sql_column *column);
/* Sets the generated columns and the computed keys of indexes. */
kiln_status sql_row_compute(struct sql_row *row);
/* Applies NOT NULL and CHECK, and computes. */
kiln_status sql_row_validate(struct sql_row *row);
/* Each applies one kind of rule to a stored row, and changes nothing.  The last one skips a key that
 * is mismatched. */
kiln_status sql_row_nulls_check(struct sql_row *row);
kiln_status sql_row_checks_apply(struct sql_row *row);
/* Applies only the CHECK constraints that name this column. */
kiln_status sql_row_column_check(struct sql_row *row, const struct sql_column *column);
kiln_status sql_row_parent_check(const struct sql_row *row, struct sql_reference *reference);
/* Applies a conflict action to the violation in the session.  The row may be skipped. */
kiln_status sql_row_violates(struct sql_row *row, int action);
/* Is the ORDER of an upsert, with its WHERE, that of the unique key? */
bool sql_unique_matches(const struct sql_table *table, const struct sql_unique *unique,
                        const struct sql_node *target);
/* Frees the rules of all tables, with their statements. */
void sql_rules_drop(kiln_sql *sql);
void sql_writing_free(kiln_sql *sql);

/* ---- sql_one_row.c --------------------------------------------------------------------------- */

static inline bool
sql_table_has_rowid_named(const struct sql_table *table, struct sql_token name)
{
    return !table->without_rowid && sql_token_names_rowid(name);
}

#define SQL_ROW_COLUMN "kiln$row" /* a hidden column that only the table of one row has */
kiln_status sql_one_row_register(struct sql_table *table);
/* Compiles a query that must give one result for each row, so it refuses aggregates. */
kiln_status sql_one_row_prepare(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out);
/* Steps a query on the table of one row, which shows this record as its next row.  If the record
 * has the new values of a row, `source` says which of them are JSON.  Otherwise it is NULL. */
kiln_status sql_one_row_step(kiln_sql *sql, sqlite3_stmt *statement, const kiln_record *record,
                             uint64_t id, const struct sql_row *source);

/* ---- sql_assignments.c ----------------------------------------------------------------------- */

/* For the SET of an UPDATE, or that of an upsert with its WHERE. */
kiln_status sql_assignment_compile(struct sql_write *write, const struct sql_node *set,
                                   struct sql_assignment *assignment);
void sql_assignment_free(struct sql_assignment *assignment);
/* Sets row->values and row->given from row->old, or skips the row.  *rowid_out may be NULL. */
kiln_status sql_assignment_evaluate(struct sql_assignment *assignment,
                                    const struct sql_row *proposed, struct sql_row *row,
                                    sqlite3_value **rowid_out);
/* At the end of each run of the statement. */
void sql_assignment_end(struct sql_assignment *assignment);
kiln_status sql_assignments_register(kiln_sql *sql);

/* ---- sql_record.c ---------------------------------------------------------------------------- */

/* Applies row->values or row->items.  For an update, row->record must be the current record. */
kiln_status sql_record_build(struct sql_row *row);
/* Sets the next INTEGER PRIMARY KEY, or else record id. */
kiln_status sql_key_choose(struct sql_row *row);
/* The key or id for a new row, if any is left.  An id that is `unused` has never had a record. */
kiln_status sql_key_next(struct sql_table *table, bool unused, int64_t *key_out, bool *any_out);
/* Might another row have the INTEGER PRIMARY KEY of this new one? */
kiln_status sql_key_may_exist(const struct sql_row *row, bool *may_out);
/* The errors of the first are those of libkiln. */
kiln_status sql_item_append(kiln_record *record, const kiln_item *item);
bool sql_items_are_identical(const kiln_item *a, const kiln_item *b);
kiln_status sql_column_set(struct sql_row *row, const struct sql_column *column,
                           sqlite3_value *value);
/* The same for a default or a generated value. */
kiln_status sql_column_supply(struct sql_row *row, const struct sql_column *column,
                              sqlite3_value *value);
/* SQLite's subtype of the value that the statement gives a column, which marks JSON; else 0. */
unsigned sql_row_subtype(const struct sql_row *row, int column);
/* Reads a column, and makes it the tagged result of `context`.  A text is borrowed from the record,
 * or is in the arena. */
kiln_status sql_record_result(const struct sql_table *table, const kiln_record *record, int column,
                              struct sql_arena *arena, sqlite3_context *context,
                              kiln_datum *value_out);
/* The same without a result. */
kiln_status sql_record_value(const struct sql_table *table, const kiln_record *record, int column,
                             struct sql_arena *arena, kiln_datum *value_out);

/* ---- sql_source.c ---------------------------------------------------------------------------- */

/* Which columns does row->source name?  The array has a false for each column. */
kiln_status sql_source_names(const struct sql_row *row, bool *given_out);
/* As sql_record_build. */
kiln_status sql_source_build(struct sql_row *row);
/* Refuses a row that needs another one, which may be in another partition. */
kiln_status sql_source_partition_check(struct sql_row *row);
/* After the row's steps: makes it fail as a whole if it was not written. */
kiln_status sql_source_end(struct sql_row *row, kiln_status rc);

/* ---- sql_temp_triggers.c --------------------------------------------------------------------- */

/* Call it before an outermost statement, because the previous one may have changed them. */
void sql_temp_triggers_forget(kiln_sql *sql);
/* Does the statement give or assign this column? */
bool sql_row_names(const struct sql_row *row, int column);
/* Is the null in this column of an INSERT there because the statement omits the column? */
kiln_status sql_row_omits(const struct sql_row *row, int column, bool *omits_out);
/* A row without an old rowid is an INSERT's, unless it is the result of an aggregate over no
 * rows in an UPDATE with FROM.  errors: KILN_INVALID (it may be either). */
kiln_status sql_row_is_empty_group(const struct sql_row *row, bool *is_empty_out);

/* ---- sql_operands.c -------------------------------------------------------------------------- */

/* Does this OLD.x or NEW.x need its collation?  *leaking_out is then the node that must be enclosed,
 * or NULL. */
bool sql_operand_collates(const struct sql_node *use, bool binary,
                          const struct sql_node **leaking_out);
/* Puts such a node into a subquery.  False if that would change its value. */
bool sql_operand_enclose(kiln_sql *sql, struct sql_edits *edits, const struct sql_node *node);
/* For a name in a comparison: the OLD.x or NEW.x that has this alias in its SELECT, unless a table
 * there has such a column; or NULL.  *is_certain_out is false if a view or subquery may have one. */
const struct sql_node *sql_operand_aliased(kiln_sql *sql, const struct sql_node *name,
                                           bool *is_certain_out);
/* A result that is only OLD.x, NEW.x or excluded.x gets the alias x in a subquery (sql_edits.h).
 * errors: KILN_INVALID (that could hide another x). */
kiln_status sql_operand_name_check(kiln_sql *sql, const struct sql_node *use);

static inline bool
sql_token_names_row(struct sql_token at)
{
    return sql_token_names(at, "OLD") || sql_token_names(at, "NEW");
}

/* ---- sql_write.c, sql_conflicts.c ------------------------------------------------------------ */

/* Call it before a change that a later failure of the row must undo. */
kiln_status sql_row_guard(struct sql_row *row);
/* Notes that a new partition key moves the row from `old_id` to `id`, which has never been used. */
kiln_status sql_row_move_note(const struct sql_row *row);
/* Reads the record `old_id`, which a trigger, a cascade or OR REPLACE may have changed.  A deleted
 * row is skipped.  A moved row gets its current `old_id`, and must be placed again. */
kiln_status sql_row_read(struct sql_row *row, kiln_record *record);
/* Deletes another record of the row's table, with its foreign keys' actions. */
kiln_status sql_row_remove(struct sql_row *row, uint64_t id, bool fires);
/* Updates a record by an assignment.  `row` has the proposed values.  `record` may be NULL. */
kiln_status sql_row_assign(struct sql_row *row, struct sql_assignment *assignment, uint64_t id,
                           kiln_record *record);
/* Writes a row whose items or source, and unless it is new whose old record, are set. */
kiln_status sql_row_run(struct sql_row *row);
/* After rows have been written.  `write` may be NULL. */
void sql_rows_count(struct sql_table *table, struct sql_write *write, uint64_t count);
/* For xUpdate and its like.  The first counts the depth and sets a savepoint that is due. */
kiln_status sql_row_enter(struct sql_row *row);
kiln_status sql_row_leave(struct sql_row *row, kiln_status rc);
/* Turns a FAIL into KILN_OK, if a statement of the session's own will report it at its end. */
kiln_status sql_row_halt(kiln_sql *sql, kiln_status rc);
/* Skips the row, replaces others, runs its upsert, or fails. */
kiln_status sql_conflicts_resolve(struct sql_row *row);
/* Puts SQLite's message before the session's, which is about a unique index that could not be
 * built.  `text` is its CREATE INDEX, or NULL.  Returns KILN_EXISTS. */
kiln_status sql_index_violation(const struct sql_table *table, const kiln_index_options *index,
                                const char *text);
/* Do both records have this column, with equal values? */
bool sql_values_equal(const kiln_record *a, const kiln_record *b, kiln_field field,
                      uint32_t transform);
int sql_vtab_update(sqlite3_vtab *vtab, int argc, sqlite3_value **argv, sqlite3_int64 *rowid_out);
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

/* ---- sql_remote.c; call these only with a remote ---------------------------------------------- */

/* Fetches the records that have one of the row's unique keys. */
kiln_status sql_remote_fetch_conflicts(struct sql_row *row);
kiln_status sql_remote_key_choose(struct sql_row *row);
kiln_status sql_remote_place(struct sql_row *row); /* sets row->id */

/* ---- sql_triggers.c -------------------------------------------------------------------------- */

/* A trigger, or the action of a foreign key. */
struct sql_routine {
    struct sql_routine *next;
    const char *name;      /* NULL: an action */
    const char *view;      /* NULL: it is on a table */
    struct sql_tree *tree; /* of its CREATE TRIGGER */
    enum sql_verb verb;
    const struct sql_node *columns, *when; /* after OF and after WHEN; either may be NULL */
    const struct sql_node *steps;          /* the first */
    struct sql_program *programs;          /* compiled copies; a recursion needs several */
    bool has_json;                         /* it may call a JSON function */
    uint32_t running;
};
kiln_status sql_routine_new(kiln_sql *sql, const char *name, const char *text,
                            struct sql_routine **routine_out);
/* Frees a list. */
void sql_routines_free(struct sql_routine *routine);
kiln_status sql_routine_run(struct sql_routine *routine, struct sql_row *row, int mode);
bool sql_triggers_exist(const struct sql_row *row, enum sql_timing timing);
kiln_status sql_triggers_fire(struct sql_row *row, enum sql_timing timing);
/* A native trigger that makes a view call a stored one.  Free it with sqlite3_free. */
kiln_status sql_trigger_stub(kiln_sql *sql, const struct sql_object *trigger, char **text_out);
struct sql_routine;
/* As sql_routine_new, for a stored trigger in its own dialect. */
kiln_status sql_routine_of_trigger(kiln_sql *sql, const struct sql_object *trigger,
                                   struct sql_routine **routine_out);
kiln_status sql_writing_register(kiln_sql *sql);

/* ---- sql_view_probe.c ------------------------------------------------------------------------ */

kiln_status sql_collation_probe_register(kiln_sql *sql);
/* The collation of a column of a view, to be freed with sqlite3_free; NULL for BINARY. */
kiln_status sql_view_collation(kiln_sql *sql, const char *view, struct sql_token column,
                               char **collation_out);

/* ---- sql_references.c, sql_actions.c --------------------------------------------------------- */

/* A foreign key. */
struct sql_reference {
    struct sql_table *child, *parent; /* the second may be NULL */
    char parent_name[SQL_NAME_BYTES];
    uint32_t number; /* in the order of the declaration */
    uint32_t count;
    int from[KILN_INDEX_PARTS_MAX], to[KILN_INDEX_PARTS_MAX];
    bool deferred, mismatched;
    enum sql_action actions[3]; /* by verb */
    struct sql_routine *routines[3];
    sqlite3_stmt *parent_query, *child_query;
};
/* These set rules->parents and rules->children. */
kiln_status sql_parents_load(struct sql_table *table);
kiln_status sql_children_load(struct sql_table *table);
void sql_references_free(struct sql_rules *rules);
/* errors: KILN_INVALID (the parent table or its unique key does not exist). */
kiln_status sql_reference_check(const struct sql_reference *reference);
/* May a child's key equal the parent's only after a conversion to a number? */
bool sql_reference_converts(const struct sql_reference *reference);
/* Appends "c1 = x AND c2 = y" for the child.  The values are parameters, or with `old` the
 * row's. */
void sql_reference_match(const struct sql_reference *reference, bool old, sqlite3_str *text);
kiln_status sql_parent_exists(struct sql_reference *reference, const kiln_datum *key,
                              bool *exists_out);
kiln_status sql_child_exists(struct sql_reference *reference, const kiln_datum *key,
                             bool *exists_out);
/* A query for the rowids of the rows without a parent. */
kiln_status sql_orphans_query(const struct sql_reference *reference, sqlite3_stmt **query_out);
/* Before and after a row is stored or deleted. */
kiln_status sql_references_before(struct sql_row *row);
kiln_status sql_references_after(struct sql_row *row);
/* Checks the foreign keys of a column that ALTER TABLE has added. */
kiln_status sql_references_add(struct sql_row *row, int column);
/* sql_doubts_settle, but it forgets none. */
kiln_status sql_doubts_check(kiln_sql *sql, bool all);
bool sql_doubts_are_deferred(const kiln_sql *sql);
/* Might the statement need a check at its end, or cascade? */
kiln_status sql_references_involve(const struct sql_write *write, bool *involved_out);
/* Checks the foreign keys that are in doubt: those of the statement, or also the deferred ones. */
kiln_status sql_doubts_settle(kiln_sql *sql, bool all);
void sql_doubts_forget(kiln_sql *sql, bool all);
/* Applies the foreign keys that refer to a table that is about to be dropped. */
kiln_status sql_references_release(struct sql_table *table);

#endif
