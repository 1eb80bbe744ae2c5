/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_query.h -- queries over one container: filter, order, select and group.
 * A part of kiln.h, which is the header to include and has the conventions.
 *
 * A query is compiled once and run any number of times, in any transactions of one database:
 *
 *      kiln_query_new(txn, &options, &query);
 *      kiln_query_start(query, txn, &args);          binds parameters and chooses a plan
 *      while (kiln_query_next(query, txn, 0, &rows) == KILN_OK) ...
 *      kiln_query_free(query);
 *
 * One thread at a time may use a query, except for kiln_query_cancel.
 */
#ifndef KILN_QUERY_H
#define KILN_QUERY_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

typedef struct kiln_query kiln_query;

#define KILN_QUERY_TERMS_MAX 4096      /* terms of a filter; also parameters */
#define KILN_QUERY_DEPTH_MAX 64        /* nesting of AND, OR, NOT and WITHIN */
#define KILN_QUERY_COLUMNS_MAX 2048    /* selected columns */
#define KILN_QUERY_KEYS_MAX 64         /* keys of the order; also of the grouping */
#define KILN_QUERY_LIST_MAX 1048576    /* values in all IN lists of a run together */
#define KILN_QUERY_TEXT_BYTES_MAX 1073741824 /* of the parameters, counted for each comparison */
#define KILN_QUERY_WORDS_MAX 256       /* in one parameter of KILN_OP_WORDS or KILN_OP_MATCH */
#define KILN_QUERY_MEMORY_MIN 65536    /* kiln_query_options.memory_bytes */

/* ---- values ---------------------------------------------------------------------------------- */

enum { /* kiln_datum.type, in addition to the values of kiln_type */
    KILN_DATUM_NULL = 0,  /* no value */
    KILN_DATUM_LIST = 16, /* `size` values at `list`; none of them is a list */
    KILN_DATUM_ID = 17    /* only as a parameter: `integer` is unsigned, for ids from 2^63 on */
};

/*
 * A parameter, or one column of a result row.
 *
 * A parameter has the type of the field that it is compared with, with one exception: integers and
 * doubles are compared with each other, exactly.  Texts and bytes compare bytewise.  As in indexes,
 * -0.0 equals 0.0, and NaN equals itself and is greater than infinity.
 *
 * A KILN_ANY field is compared with a parameter of any type, in the order of kiln_records.h, so
 * every text is greater than every number.  PREFIX and the text searches are false for a value of
 * another type than their parameter's.  A result has the type of the stored value.
 */
typedef struct kiln_datum {
    uint32_t type; /* a kiln_type or KILN_DATUM_* */
    uint32_t size; /* bytes of a text or of bytes; values of a list */
    union {
        int64_t integer;               /* KILN_INT, KILN_DATETIME, KILN_BOOL (0 or 1) */
        double real;                   /* KILN_DOUBLE */
        const void *data;              /* KILN_TEXT, KILN_BYTES: no terminating zero */
        const struct kiln_datum *list; /* KILN_DATUM_LIST */
    };
} kiln_datum;

/* The groups from the top level down, then the field.  With count 0 it is the record id, whose
 * type is KILN_INT.  Ids compare and sort as unsigned numbers. */
typedef struct kiln_path {
    const kiln_field *fields;
    uint32_t count;
    uint32_t collation; /* how texts compare and sort (kiln_transforms.h); 0: bytewise.  Group
                           keys and aggregates have none; PREFIX and CONTAINS no language one */
} kiln_path;

/* ---- filters --------------------------------------------------------------------------------- */

/*
 * A filter has three truth values, as in SQL, and a record matches if it is true.  A comparison is
 * true if any occurrence of a repeated field satisfies it.  It is unknown if the record lacks the
 * field or the parameter is null.  So for tags [a, b], `tags NE a` is true and `NOT tags EQ a` is
 * false.
 */
typedef enum kiln_op {
    KILN_OP_EQ = 1,
    KILN_OP_NE = 2,
    KILN_OP_LT = 3,
    KILN_OP_LE = 4,
    KILN_OP_GT = 5,
    KILN_OP_GE = 6,
    KILN_OP_IN = 7,       /* the parameter is a list or one value; an empty list gives false, and
                             a null in the list turns false into unknown */
    KILN_OP_PREFIX = 8,   /* a text or bytes value begins with the parameter */
    KILN_OP_CONTAINS = 9, /* ... has the parameter as a substring */
    KILN_OP_WORDS = 10,   /* a text has every word of the parameter, in any order; case and accents
                             are ignored */
    KILN_OP_EXISTS = 11,  /* the field or group occurs; no parameter; never unknown */
    KILN_OP_MATCH = 12,   /* a text matches a search pattern with OR, phrases and prefixes, as in
                             kiln_text_match */
    KILN_OP_AND = 32,     /* of the last `operands` conditions, at least one */
    KILN_OP_OR = 33,
    KILN_OP_NOT = 34,     /* of the last condition */
    KILN_OP_WITHIN = 35   /* the last condition holds within one occurrence of `path`, a group or
                             a field; every path in the condition must begin with `path` */
} kiln_op;

/* A filter is an array of terms in postfix order: a = ?0 AND NOT b < ?1 is EQ, LT, NOT, AND(2). */
typedef struct kiln_term {
    uint32_t op;        /* a kiln_op */
    uint32_t operands;  /* AND, OR */
    uint32_t parameter; /* comparisons: an index into kiln_query_args.values */
    uint32_t reserved;  /* zero */
    kiln_path path;     /* comparisons, EXISTS, WITHIN */
} kiln_term;

/* ---- columns --------------------------------------------------------------------------------- */

typedef enum kiln_select {
    KILN_SELECT_FIRST = 0, /* the first occurrence, or null; a group has its type and no value */
    KILN_SELECT_ALL = 1,   /* the same, but a list if the field occurs more than once */
    /* Aggregates use every occurrence.  SUM, MIN and MAX of no values are null. */
    KILN_SELECT_COUNT = 2, /* of the record id: the number of records */
    KILN_SELECT_SUM = 3,   /* of integers or doubles; in the type of the field.  Of a KILN_ANY
                              field: a double if a value is one; KILN_INVALID for a non-number */
    KILN_SELECT_MIN = 4,
    KILN_SELECT_MAX = 5
} kiln_select;

/* A selected column, or a key of the order. */
typedef struct kiln_column {
    uint32_t select; /* a kiln_select; in the order, not KILN_SELECT_ALL */
    uint32_t flags;  /* in the order: KILN_DESCENDING.  Null sorts below every value */
    kiln_path path;
} kiln_column;

/* ---- compiling ------------------------------------------------------------------------------- */

enum { /* kiln_query_options.flags */
    KILN_QUERY_PAGED = 1,   /* The order is total, so that a run has a position.  Ties are ordered
                               by id, or by the group keys, in the direction of the last key.
                               Without this flag the plan decides the order of ties */
    KILN_QUERY_STABLE = 2,  /* the first kiln_query_next computes the whole result, so later
                               writes do not affect it */
    KILN_QUERY_NO_INDEX = 4, /* use no index */
    KILN_QUERY_FIRST = 8    /* comparisons see only the first occurrence of a repeated field */
};

/* The work of the current run. */
typedef struct kiln_query_stat {
    size_t size;
    uint64_t entries_read;   /* of indexes */
    uint64_t records_read;
    uint64_t reads_expected; /* the planner's estimate of the sum of both, for progress */
    uint64_t rows_returned;
    uint64_t bytes_spilled;  /* written to temporary files */
} kiln_query_stat;
static inline void kiln_query_stat_init(kiln_query_stat *stat) { KILN_SIZED(stat); }

/*
 * A query with group keys or an aggregate returns one row for each group; without group keys that
 * is exactly one row.  Records are grouped by the first occurrence of each key.  Every column and
 * order key of such a query is an aggregate, or KILN_SELECT_FIRST of a group key.
 */
typedef struct kiln_query_options {
    size_t size;
    kiln_container container;
    uint32_t flags;
    const kiln_term *where;     /* none: every record matches */
    const kiln_column *columns; /* none: the rows have only ids */
    const kiln_column *order;
    const kiln_path *group;
    uint32_t where_count;
    uint32_t column_count;
    uint32_t order_count;
    uint32_t group_count;
    kiln_index index;           /* not 0: use this index if it applies, and no other */
    uint32_t reserved;          /* zero */
    uint64_t memory_bytes;      /* for sorts and groups, which spill beyond it; 0: 64 MiB */
    const char *temp_dir;       /* for nameless spill files; NULL: $TMPDIR, /var/tmp or /tmp */
    /* May be NULL.  Called after every few thousand records, entries or sorted rows.  A return
     * other than 0 cancels the run.  It must not use the query or the transaction. */
    int (*progress)(void *context, const kiln_query_stat *stat);
    void *progress_context;
} kiln_query_options;
#define KILN_QUERY_OPTIONS_INIT {.size = sizeof(kiln_query_options)}
static inline void kiln_query_options_init(kiln_query_options *options) { KILN_SIZED(options); }

/*
 * Compile a query.  The options are copied.  The query outlives the transaction, and each run uses
 * the indexes that its own transaction sees.  It is owned: free it with kiln_query_free, at any
 * time, also after the database is closed.
 *
 * Returns:
 *   KILN_NOTFOUND    no such container, field or index
 *   KILN_CONSTRAINT  the container does not see a field, which is local to another one or hidden
 *   KILN_INVALID     the filter is malformed, or an operation does not suit the type of its field
 *   KILN_TOOBIG      a limit above is exceeded
 */
KILN_API kiln_status kiln_query_new(kiln_txn *txn, const kiln_query_options *options,
                                    kiln_query **query_out);
KILN_API void kiln_query_free(kiln_query *query); /* NULL is fine */

/* ---- running --------------------------------------------------------------------------------- */

typedef struct kiln_query_args {
    size_t size;
    const kiln_datum *values; /* the parameters */
    uint32_t value_count;
    uint32_t reserved;        /* zero */
    uint64_t limit;           /* at most this many rows; 0: no limit */
    uint64_t offset;          /* rows to skip first */
    kiln_slice after;         /* from kiln_query_position: only the rows after it; size 0: all */
} kiln_query_args;
#define KILN_QUERY_ARGS_INIT {.size = sizeof(kiln_query_args)}
static inline void kiln_query_args_init(kiln_query_args *args) { KILN_SIZED(args); }

/*
 * Start a run, and end the previous one.  `args` may be NULL.  The arguments are copied, and may be
 * borrowed from the query's last rows.  Buffers and cursors are reused, so a restart costs about as
 * much as an index search.
 *
 * Returns:
 *   KILN_INVALID  a parameter is missing or has the wrong type (the message names both types), or
 *                 `after` is not a position of a query with this container and order
 *   KILN_TOOBIG   the lists, texts or words exceed a limit above
 *   KILN_STATE    the container or a field has been dropped
 */
KILN_API kiln_status kiln_query_start(kiln_query *query, kiln_txn *txn,
                                      const kiln_query_args *args);

/* A batch of rows.  It is borrowed until the query's next start, next, stop or free.  Writes and
 * the end of the transaction do not affect it. */
typedef struct kiln_rows {
    const kiln_datum *values; /* [count][column_count] */
    const uint64_t *ids;      /* [count]; 0 for a group */
    uint32_t count;
    uint32_t last;            /* not 0: no batch follows.  0 does not mean that one does */
} kiln_rows;

/*
 * The next 1 to row_max rows.  With row_max 0, batches start small and grow.
 *
 * The transaction need not be the one that started the run: the run continues from its place in
 * whichever is passed.  The transaction may also write, roll back or be renewed between calls.  A
 * record that no such change touches is returned exactly once.  A changed record may be returned in
 * its old or new state, not at all, or twice; KILN_QUERY_STABLE prevents that.
 *
 * Returns:
 *   KILN_NOTFOUND  there are no more rows
 *   KILN_CANCELED  by kiln_query_cancel or the progress callback
 *   KILN_TOOBIG    a sum of integers does not fit in 64 bits
 *   KILN_STATE     no run is active, or the container, a field or an index in use has been dropped
 *   KILN_IO, KILN_NOSPACE  also for a spill file
 * Any error except KILN_NOTFOUND ends the run.  The query can be started again.
 */
KILN_API kiln_status kiln_query_next(kiln_query *query, kiln_txn *txn, uint32_t row_max,
                                     kiln_rows *rows_out);

/* End the run early: release its cursors, spill files and large buffers.  If the transaction of its
 * last call is still open, this uses that transaction, as kiln_query_free does. */
KILN_API void kiln_query_stop(kiln_query *query);

/* Make the current run return KILN_CANCELED soon.  Any thread or signal handler may call it.  It
 * does not affect a run that starts later. */
KILN_API void kiln_query_cancel(kiln_query *query);

/*
 * The position after the last row that was returned, for kiln_query_args.after.  It is valid in any
 * transaction and process, and with any plan.  It holds the row's order keys and id, unencrypted.
 * Before the first row it is the run's own `after`.  It is borrowed until the query's next start,
 * next or free.
 *
 * Returns KILN_STATE for a query without KILN_QUERY_PAGED.
 */
KILN_API kiln_status kiln_query_position(kiln_query *query, kiln_slice *position_out);

/* Set stat_inout->size first.  Returns KILN_INVALID if it is not set. */
KILN_API kiln_status kiln_query_stat_get(const kiln_query *query, kiln_query_stat *stat_inout);

/* ---- plans ----------------------------------------------------------------------------------- */

enum { /* kiln_plan.flags */
    KILN_PLAN_SORTS = 1,      /* the order needs a sort; otherwise it is free */
    KILN_PLAN_INDEX_ONLY = 2, /* no record is read */
    KILN_PLAN_ONE_ROW = 4,    /* at most one row, by a record id or an aggregate without groups */
    KILN_PLAN_FULL_SCAN = 8   /* no condition narrows the records or entries that are read */
};

typedef struct kiln_plan {
    size_t size;
    double rows;      /* an estimate, before limit and offset */
    double cost;      /* an estimate; scanning one cached record costs 1 */
    uint32_t flags;
    kiln_index index; /* the first index that is used; 0: none */
    const char *text; /* one line, for people; borrowed until the query's next call */
} kiln_plan;
static inline void kiln_plan_init(kiln_plan *plan) { KILN_SIZED(plan); }

/*
 * The plan that kiln_query_start would choose.  It ends the current run.  If `args` or its `values`
 * is NULL, the estimates are for typical values, from samples of the indexes.  Set plan_inout->size
 * first.  Errors are those of kiln_query_start.
 */
KILN_API kiln_status kiln_query_plan(kiln_query *query, kiln_txn *txn, const kiln_query_args *args,
                                     kiln_plan *plan_inout);

#ifdef __cplusplus
}
#endif

#endif
