/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_read_internal.h -- plans, their conditions, and rows in hash buckets. */
#ifndef BINDINGS_SQL_READ_INTERNAL_H
#define BINDINGS_SQL_READ_INTERNAL_H

#include "sql/catalog/sql_catalog.h"
#include "sql/read/sql_forms.h"
#include "sql/syntax/sql_tree.h"

enum { SQL_CONDITIONS_MAX = 16, SQL_ORDER_MAX = 16, SQL_ROWID = -1 };
/* The hints of a seek (sql/read/sql_seek.h) have the last codes of constraints. */
enum { SQL_SEEK_COLUMNS_MAX = 4, SQL_SEEK_CODE = 256 - 2 * SQL_SEEK_COLUMNS_MAX };
#define SQL_QUERY_FLAGS ((uint32_t)KILN_QUERY_FIRST | KILN_QUERY_NAN_MISSING) /* as columns read */
enum { SQL_ORDERED_ROWS = 100 }; /* that an ORDER BY without a known LIMIT is expected to read */
enum { SQL_BUCKETS_BYTES_DEFAULT = 128 << 20 }; /* for hash tables that are optional */

/* ---- sql_buckets.c --------------------------------------------------------------------------- */

struct sql_arena {
    struct sql_block *block;
    char *free;
    size_t left;
    uint64_t bytes;
};
/* Aligned to 8 bytes; NULL if memory is short. */
void *sql_arena_take(struct sql_arena *arena, size_t size);
/* Makes the datum own its text or bytes, with a zero after them. */
bool sql_arena_keep(struct sql_arena *arena, kiln_datum *datum);
/* Empties it, and keeps one small block. */
void sql_arena_reset(struct sql_arena *arena);
void sql_arena_free(struct sql_arena *arena);

/* Some rows of a bucket: capacity ids, then capacity rows of values. */
struct sql_chunk {
    struct sql_chunk *next;
    uint32_t count, capacity;
    uint64_t ids[];
};

/* The rows with one key, in the order in which they were added. */
struct sql_bucket {
    struct sql_chunk *first, *last;
    struct sql_bucket *older;
    uint64_t hash;
    kiln_datum key[];
};

struct sql_buckets {
    uint32_t key_count, width;
    struct sql_arena arena;
    /* A hash table, which is NULL while the keys come in ascending order.  After sql_buckets_sort,
     * `count` buckets in key order. */
    struct sql_bucket **slots;
    size_t slot_count, count;
    struct sql_bucket *newest;
};

static inline kiln_datum *
sql_chunk_values(struct sql_chunk *chunk)
{
    return (kiln_datum *)(void *)(chunk->ids + chunk->capacity);
}

/* SQLite's order: null, numbers, texts, bytes. */
int sql_value_order(const kiln_datum *a, const kiln_datum *b);
/* Copies a key of key_count values and a row of `width`.  These four return false if memory is
 * short. */
bool sql_buckets_add(struct sql_buckets *buckets, const kiln_datum *key, uint64_t id,
                     const kiln_datum *values);
/* The same for `count` rows with one key, which begin `stride` values apart. */
bool sql_buckets_load(struct sql_buckets *buckets, const kiln_datum *key, const uint64_t *ids,
                      const kiln_datum *values, uint32_t count, uint32_t stride);
/* Between sql_buckets_load and sql_buckets_find. */
bool sql_buckets_hash(struct sql_buckets *buckets);
/* Bit i of `descending` reverses key i.  Nothing can be added or found afterwards. */
bool sql_buckets_sort(struct sql_buckets *buckets, uint32_t descending);
struct sql_bucket *sql_buckets_find(const struct sql_buckets *buckets, const kiln_datum *key);
/* A shortcut that may be false for equal keys: are both the same integers? */
static inline bool
sql_keys_same(const kiln_datum *a, const kiln_datum *b, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (a[i].type != KILN_INT || b[i].type != KILN_INT || a[i].integer != b[i].integer)
            return false;
    return true;
}
uint64_t sql_buckets_bytes(const struct sql_buckets *buckets);
void sql_buckets_free(struct sql_buckets *buckets);

/* ---- sql_conditions.c ------------------------------------------------------------------------ */

enum {                   /* a bound condition is a kiln_op or one of these */
       SQL_ALWAYS = 100, /* it cannot be pushed down; SQLite checks it */
       SQL_NEVER,
       SQL_MISSING,
       SQL_OR_DIGITS = 128, /* added to a kiln_op: texts that may look like numbers also match */
       SQL_OR_LATE = 192    /* likewise for the instants after the year 9999 */
};
/* The values of a query end with the bounds of those texts, and the first of those instants. */
enum { SQL_VALUES = SQL_CONDITIONS_MAX + 3 };
/* The kinds of KILN_ANY columns, in addition to kiln_type.  An inferred one may also hold booleans,
 * date-times and groups, which SQL shows as numbers and texts. */
#define SQL_NUMERIC ((kiln_type)32) /* with numeric affinity */
#define SQL_UNTYPED ((kiln_type)33) /* without affinity */
#define SQL_INFERRED ((kiln_type)34)
#define SQL_TEXTUAL ((kiln_type)35) /* with text affinity, so it holds texts and bytes */
enum { SQL_IN = 1 };                /* in addition to SQLITE_INDEX_CONSTRAINT_*, which start at 2 */

/* One term of the WHERE clause: column RELATION value. */
struct sql_condition {
    int column;         /* or SQL_ROWID */
    int relation;       /* SQLITE_INDEX_CONSTRAINT_* or SQL_IN */
    bool exact;         /* SQLite does not check it again */
    bool folded;        /* an equality by NOCASE or RTRIM, which only a hash join can use */
    bool literal;       /* the value is a constant of the statement */
    bool guarded;       /* the value may be a text from a column with numeric affinity */
    bool casts;         /* the value may have an affinity, as in a CAST */
    bool misses_arrays; /* the column may have arrays, of which kiln sees only the first value */
    bool passes_blobs;  /* it may be the upper bound of a pattern, which also matches blobs */
    uint8_t hint;       /* not 0: the equality stands for this hint of sql/read/sql_forms.h */
    uint32_t collation; /* not 0: a text search, or a comparison that an index with it serves */
};

/* Is it part of the key of a hash join? */
static inline bool
sql_condition_is_key(const struct sql_condition *condition)
{
    return condition->collation == 0 && !condition->literal && !condition->misses_arrays &&
           (condition->relation == SQLITE_INDEX_CONSTRAINT_EQ ||
            condition->relation == SQLITE_INDEX_CONSTRAINT_IS);
}

struct sql_binding {
    kiln_sql *sql;
    struct sql_arena *arena; /* for lists */
    uint32_t list_max;       /* a longer list gives SQL_ALWAYS */
};
/* False if SQLite certainly does not convert the text to a number, as for most dates and words. */
bool sql_may_be_number(const kiln_datum *text);
/* The operation for a value of the column's own type. */
uint8_t sql_op_of(int relation);
/* Converts SQLite's comparison with a value to one of kiln.  A text is borrowed from the value. */
kiln_status sql_condition_bind(const struct sql_binding *binding, kiln_type type, int relation,
                               sqlite3_value *value, uint8_t *op_out, kiln_datum *datum_out);
/* The same for a column of a table.  It allows for the affinity that the value may have. */
kiln_status sql_operand_bind(const struct sql_binding *binding, const struct sql_table *table,
                             const struct sql_condition *condition, sqlite3_value *value,
                             uint8_t *op_out, kiln_datum *datum_out);
/* Does a cheap search show that no value passes the comparison?  False after an error. */
bool sql_range_is_empty(const struct sql_table *table, int column, kiln_op op, kiln_datum bound);
/* Sets the last three of SQL_VALUES values. */
void sql_bounds_bind(kiln_datum *values);
/* May the statement have the column in a row value before an IN with this hazard? */
bool sql_may_be_in_row(kiln_sql *sql, const char *text, const char *column, uint32_t hazard);
/* The same for one text, without the views that it names.  `column` NULL is any. */
bool sql_text_has_in_row(kiln_sql *sql, const char *text, const char *column, uint32_t hazard);
/* Does a value satisfy a bound condition other than IN? */
bool sql_condition_holds(uint8_t op, const kiln_datum *value, const kiln_datum *operand);
/* Appends the terms of a bound condition; at most two, or five with an added flag. */
uint32_t sql_condition_terms(uint8_t op, kiln_path path, uint32_t parameter, kiln_term *terms);

/* ---- sql_forms.c, sql_join.c ----------------------------------------------------------------- */

static_assert((int)SQL_HINT_CONVERTED < (int)SQL_SEEK_CODE, "each hint has its own code");
/* sql_operand_bind for a hint. */
kiln_status sql_forms_bind(const struct sql_binding *binding, const struct sql_column *column,
                           const struct sql_condition *condition, sqlite3_value *value,
                           uint8_t *op_out, kiln_datum *datum_out);
/* The boolean or instant that SQL may show as this value.  False: there is none. */
bool sql_shown_twin(const kiln_datum *value, kiln_datum *twin_out);
bool sql_text_is_number(const kiln_datum *text, double *real_out);
/* Replaces a value with its loose key.  With `inferred`, all JSON has one key. */
void sql_key_loosen(kiln_datum *key, bool inferred);

/* ---- sql_affinities.c ------------------------------------------------------------------------ */

/* The value without the parentheses, COLLATE and likely() that pass its affinity on. */
const struct sql_node *sql_affinity_source(const struct sql_node *value);
/* May a CAST be an operand of one of the statement's comparisons? */
bool sql_may_compare_cast(kiln_sql *sql, const char *text);
/* May a parameter that is compared with the column have an affinity?  `text` NULL: unknown. */
bool sql_parameter_may_convert(kiln_sql *sql, const char *text, const struct sql_column *column);
/* May a bound of the column be a text from a column with numeric affinity?  `text` may be NULL. */
bool sql_may_meet_numeric_text(kiln_sql *sql, const char *text, const struct sql_column *column);

/* ---- sql_hazards.c --------------------------------------------------------------------------- */

/* The hazards under which a condition on a column of this type must be left to SQLite. */
uint32_t sql_condition_hazards(kiln_type type, const struct sql_condition *condition);
/* sql_tree_draws_for for a statement with its views. */
bool sql_statement_draws_for(kiln_sql *sql, const char *text, const char *column, bool is_list);
/* Refuses the running statements if a probe finds a random operand.  `is_seen`: xBestIndex had the
 * text when they were compiled. */
kiln_status sql_running_draws_check(kiln_sql *sql, bool is_seen);
/* sql_text_hazards for a statement with its views.  With NULL, for all that are running. */
uint32_t sql_statement_hazards(kiln_sql *sql, const char *text, uint32_t sought);

/* ---- sql_text.c ------------------------------------------------------------------------------ */

/* Is it a MATCH, or another constraint that an index with a transform serves? */
bool sql_text_constraint(const struct sql_table *table, sqlite3_index_info *info, int number,
                         uint32_t *collation_out);
/* sql_condition_bind for MATCH, LIKE and GLOB.  The last two become a wider KILN_OP_CONTAINS. */
kiln_status sql_search_bind(kiln_sql *sql, int relation, sqlite3_value *value, uint8_t *op_out,
                            kiln_datum *datum_out);

/* ---- sql_plan.c, sql_offer.c ----------------------------------------------------------------- */

enum {
    SQL_PLAN_MEASURES =
        1 << 17, /* an outlined column needs its size (sql/resolve/sql_outlines.h) */
    SQL_PLAN_NOT_INDEXED = 1 << 18,
    SQL_PLAN_GROUPS = 1, /* the order comes from hashing */
    SQL_PLAN_SORTS =
        2, /* the order needs a sort, which is done for a portion of the rows at a time */
    SQL_PLAN_LIMIT = 4,     /* LIMIT follows the conditions in the arguments of xFilter ... */
    SQL_PLAN_OFFSET = 8,    /* ... and then OFFSET */
    SQL_PLAN_JOINS = 16,    /* it may be the inner loop of a join on equality */
    SQL_PLAN_GROUP_BY = 32, /* the order is that of a GROUP BY, whatever provides it */
    SQL_PLAN_REFUSED = 64,  /* SQLite would compare a date-time column as a plain text */
    /* With these three, xFilter must inspect the statement (sql/read/sql_inspect.h). */
    SQL_PLAN_DOUBTS = 256,   /* a condition is open to a hazard */
    SQL_PLAN_MAY_DRAW = 512, /* a condition would be wrong with a random operand */
    SQL_PLAN_DRAWS = 1024    /* likewise, but xBestIndex has seen that the statement may have one */
};

/* What xBestIndex has decided. */
struct sql_choice {
    uint64_t used; /* sqlite3_index_info.colUsed */
    uint64_t
        unnamed; /* bit n: none of the last bit's columns whose number is n modulo 64 is read */
    uint64_t outlined; /* those of them whose large values are not read */
    uint32_t flags;
    uint32_t condition_count, order_count;
    uint32_t seek_count;            /* so many last conditions are a seek */
    uint32_t descending, null_high; /* a bit for each key of the order */
    uint32_t limit;                 /* a guess from the text, if SQLite offers none; 0: unknown */
    kiln_index index;               /* of an INDEXED BY; 0: kiln chooses */
    struct sql_condition conditions[SQL_CONDITIONS_MAX];
    int order[SQL_ORDER_MAX];
};

enum sql_purpose {
    SQL_FOR_ROWS,    /* in the order of the choice, unless that comes from hashing */
    SQL_FOR_ORDERED, /* always in that order */
    SQL_FOR_COUNT,
    SQL_FOR_TIES, /* from here on, the place of SQL_FOR_ROWS for each step of a seek */
    SQL_PURPOSES = SQL_FOR_TIES + SQL_SEEK_COLUMNS_MAX - 1
};

/* A compiled query, for one combination of bound conditions. */
struct sql_compiled {
    kiln_query *query;
    uint8_t ops[SQL_CONDITIONS_MAX];
};

/* A choice with its queries.  A cursor has it alone; between statements it waits in its table. */
struct sql_plan {
    struct sql_plan *next;
    struct sql_table *table;
    struct sql_choice choice;
    char *code;
    int *slots;           /* by column: its place in a row; -1: it is not selected */
    kiln_column *columns; /* of a row */
    uint32_t width;
    struct sql_compiled compiled[SQL_PURPOSES];
    uint8_t ops[SQL_CONDITIONS_MAX]; /* of the current run */
    uint32_t ties;                   /* they select the ties in so many columns of a seek */
    kiln_datum values[SQL_VALUES];
    uint32_t first_rows; /* the size of a run's first batch; 0: the default */
    struct sql_arena lists;
    struct sql_buckets buckets; /* the groups of a run, or the hash table of a join */

    /* sql_join.c.  These are valid while the three numbers are those of the session and table. */
    uint64_t statement_epoch, epoch, changes;
    uint64_t runs, record_count;
    uint64_t wasted;   /* reads of the runs that gave no row */
    uint64_t spent;    /* the cost of the runs, in the unit of kiln_plan.cost */
    uint64_t due;      /* at this cost a hash table is considered */
    uint64_t due_last; /* its last estimate, which may be that of an earlier statement */
    uint32_t fixed;    /* the conditions, as bits, that have had one value in all runs */
    uint8_t first_ops[SQL_CONDITIONS_MAX];
    kiln_datum first_values[SQL_CONDITIONS_MAX];
    struct sql_arena firsts;
    bool hashed, loose;
    struct sql_plan *next_join;
};

static inline kiln_type
sql_type_of(const struct sql_table *table, int column)
{
    if (column == SQL_ROWID)
        return KILN_INT;
    const struct sql_column *own = &table->columns[column];
    if (own->type != KILN_ANY)
        return own->type;
    if (sql_column_is_widened(own) || own->keeps_types)
        return SQL_INFERRED;
    if (own->declared == NULL && own->expression == NULL)
        return SQL_INFERRED;
    if (own->affinity == SQL_AFFINITY_TEXT)
        return SQL_TEXTUAL;
    return own->affinity != SQL_AFFINITY_NONE ? SQL_NUMERIC : SQL_UNTYPED;
}

/* Can the column hold a text that SQLite compares with a collation? */
static inline bool
sql_type_has_texts(kiln_type type)
{
    return type == KILN_TEXT || type >= SQL_NUMERIC;
}

static inline kiln_path
sql_path_of(const struct sql_table *table, int column)
{
    if (column == SQL_ROWID)
        return (kiln_path){0};
    return (kiln_path){table->columns[column].path, table->columns[column].path_count, 0};
}

int sql_vtab_best_index(sqlite3_vtab *vtab, sqlite3_index_info *info);
/* Notes whether the table has grown so much that the compiled statements need other plans. */
kiln_status sql_growth_check(struct sql_table *table);
/* An idle plan with this code, or a new one. */
kiln_status sql_plan_take(struct sql_table *table, const char *code, struct sql_plan **plan_out);
/* Without `stop` its queries keep their cursors, until the transaction ends. */
void sql_plan_return(struct sql_plan *plan, bool stop);
/* Options with the session's limits and progress callback. */
kiln_query_options sql_query_options(kiln_sql *sql, kiln_container container);
/* Converts the result of a query call; a cancellation keeps the reason that sql_poll has given. */
kiln_status sql_query_status(kiln_sql *sql, kiln_status status);
/* For kiln_query_expect.  `wanted` is LIMIT plus OFFSET, or 0.  SQLite reveals no LIMIT in a join,
 * so any ORDER BY counts as one that may stop early. */
uint64_t sql_rows_expected(const struct sql_choice *choice, uint64_t wanted);
static inline kiln_query_args
sql_plan_args(const struct sql_plan *plan)
{
    return (kiln_query_args){
        .size = sizeof(kiln_query_args), .values = plan->values, .value_count = SQL_VALUES};
}
/* The query for plan->ops, compiled if necessary. */
kiln_status sql_plan_query(struct sql_plan *plan, enum sql_purpose purpose, kiln_query **query_out);
/* For xBestIndex.  Counts the plan if a column that it uses converts. */
void sql_conversions_note(const struct sql_table *table, uint64_t used);
extern const sqlite3_module sql_table_module, sql_each_module;
void sql_plans_free(struct sql_table *table);

/* ---- sql_remote.c ---------------------------------------------------------------------------- */

/* Fetches the records that the current run may read. */
kiln_status sql_remote_fetch_run(const struct sql_plan *plan, uint64_t limit); /* 0: all */
/* A guess at the rows of a run.  The database's own records say nothing about them. */
double sql_remote_rows(const struct sql_table *table, const struct sql_choice *choice);

/* ---- sql_direct.c ---------------------------------------------------------------------------- */

/* For a statement that SQLite has just compiled.  NULL: it is not direct. */
struct sql_direct *sql_direct_new(kiln_sql *sql, const struct sql_tree *tree,
                                  sqlite3_stmt *compiled);
void sql_direct_free(struct sql_direct *direct);
/* Has its table been replaced? */
bool sql_direct_is_stale(const struct sql_direct *direct);
/* Begins a run, which counts as a cursor until sql_direct_end.  False: SQLite must do this run. */
bool sql_direct_begin(struct sql_direct *direct, const kiln_datum *parameters);
/* Moves to the next row; KILN_NOTFOUND after the last. */
kiln_status sql_direct_next(struct sql_direct *direct);
/* Copies the current row, with its texts in the arena.  Without an arena, they are borrowed until
 * the next call.  `keeps_instants` is as in kiln_sql_keep_instants. */
kiln_status sql_direct_read(struct sql_direct *direct, struct sql_arena *arena, bool keeps_instants,
                            kiln_datum *row_out);
void sql_direct_end(struct sql_direct *direct);

/* ---- sql_join.c ------------------------------------------------------------------------------ */

/* Before each run.  Decides whether the run uses the hash table (plan->hashed), and builds it. */
kiln_status sql_join_prepare(struct sql_plan *plan);
/* Forgets the earlier runs if they belong to another statement or to other data. */
void sql_join_validate(struct sql_plan *plan);
/* After a run that did not use the hash table.  Returns its reads. */
uint64_t sql_join_account(struct sql_plan *plan, const kiln_query *query);
/* The rows that may match; NULL: none. */
struct sql_bucket *sql_join_find(struct sql_plan *plan);
/* Does such a row satisfy the remaining conditions? */
bool sql_join_accepts(const struct sql_plan *plan, uint64_t id, const kiln_datum *row);
void sql_join_forget(struct sql_plan *plan);
/* Frees the hash tables of idle plans. */
void sql_joins_free(kiln_sql *sql);

#endif
