/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_internal.h -- a compiled query and the state of its run.
 *
 * Terms
 *   slot       one distinct path of the query.  The slots form a tree, like the record.
 *   cell       what the current record has for a slot: its first occurrence, and their number.
 *   condition  a node of the filter.
 *   conjunct   a condition that must itself be true: a child of the top AND, or the whole filter.
 *   rank       a number, boolean, date-time or id as a uint64_t that compares as the value does.
 */
#ifndef ENGINE_QUERY_INTERNAL_H
#define ENGINE_QUERY_INTERNAL_H

#include <stdatomic.h>

#include "engine/db/extension_run.h"
#include "engine/query/query_arena.h"
#include "engine/query/query_group.h"
#include "engine/query/query_plan.h"
#include "engine/query/query_sort.h"
#include "engine/records/store/index_traits.h"
#include "engine/records/store/records_state.h"
#include "engine/text/text_pattern.h"

enum { QUERY_SLOT_ID = 0 }; /* the record id, of type KILN_DATUM_ID; also the root of the tree */

struct query_slot {
    kiln_field field;
    uint32_t parent, child, sibling; /* child, sibling: 0 if there is none */
    uint32_t depth;                  /* fields in its path */
    uint32_t size_max;               /* of a well-formed payload */
    uint32_t plain_end;              /* an item that is shorter and no group is of type `plain` */
    uint8_t plain;
    uint8_t type;
    uint8_t base;         /* of a KILN_ANY field: its base type (records_format.h, 3) */
    uint8_t column;       /* likewise: its type in this container */
    bool output;          /* a column, order key or group key reads it */
    bool whole;           /* one of them needs more than an outline */
    bool hides_nan;       /* query_nan.h */
    uint32_t next_hiding; /* the next such slot; 0: none */
    bool is_shown;        /* query_foreign.h */
    uint32_t next_shown;  /* the next such slot; 0: none */
};

struct query_cell {
    const uint8_t *at; /* the stored payload (records_format.h, 3) */
    uint32_t size;
    uint32_t count;
    uint32_t type; /* that of the slot, or of the occurrence if that is KILN_ANY */
};

/* What a comparison does with the parameters of this run. */
enum query_test {
    TEST_NONE,    /* it is not a comparison */
    TEST_TYPICAL, /* planning without values */
    TEST_UNKNOWN, /* the parameter is null */
    TEST_FALSE,   /* the list is empty */
    TEST_NEVER,   /* no value satisfies it */
    TEST_INSIDE,  /* the rank is in [low, high] */
    TEST_OUTSIDE,
    TEST_RANKS, /* the rank is one of `ranks` */
    TEST_TEXT,  /* `op` applied to texts[0] */
    TEST_TEXTS, /* the text is one of `texts` */
    TEST_WORDS, /* the text matches `pattern` */
    TEST_VALUES /* of a KILN_ANY field: `op` applied to values[0], or the value is one of them */
};

struct query_cond {
    uint8_t op;   /* kiln_op */
    uint8_t type; /* of the slot */
    uint8_t test; /* enum query_test */
    bool list_has_null;
    bool needs_missing; /* it is NOT EXISTS, in a filter without WITHIN */
    uint8_t text_type;  /* of texts[0], if the field is KILN_ANY */
    uint32_t slot, parameter, collation;
    struct query_cond *child, *child_last, *next;
    uint32_t depth;
    uint32_t count; /* of ranks, texts or values; lists are ascending and distinct */
    uint64_t low, high;
    const uint64_t *ranks;
    const struct ftk_span *texts; /* as keys of the collation */
    const kiln_datum *values;     /* likewise */
    const struct text_pattern *pattern;
    const struct text_transform *transform; /* applied to a text before its test; may be NULL */
    struct ftk_buffer *folded;              /* for the result: that of the query */
};

/* A selected column, an order key, a group key or an aggregate. */
struct query_column {
    uint32_t slot, collation;
    uint32_t item;  /* of a grouped query: its index in groups.values */
    uint8_t select; /* kiln_select */
    uint8_t type;   /* of its values */
    bool descending, null_high;
    const struct text_transform *transform; /* of the collation */
};

struct query_columns {
    struct query_column *at;
    uint32_t count;
};

/* A cursor that is kept from run to run while its transaction lasts. */
struct query_cursor {
    kiln_cursor *handle;
    bool stepping; /* it is at the last item that the run has taken */
};

/* A ready index that has a part for some slot. */
struct query_index {
    const struct dict_index *index;
    uint32_t slots[KILN_INDEX_PARTS_MAX]; /* by part; 0: the query does not use the part */
    struct index_traits traits;           /* as query_index_prepare adapts them to transforms */
    uint32_t nan_parts;                   /* query_nan_parts */
    uint32_t foreign_parts;               /* those with a shown slot, unless the table is marked */
    uint64_t traits_epoch;                /* query->epoch when they were read */
    uint64_t flush_epoch;                 /* and when its buffered changes were applied */
    uint64_t mirror_epoch;                /* and when its field was last proven to be a mirror */
    int64_t mirror_credit;                /* for extension_prove */
    bool used;                            /* by the plan of this run */
    uint8_t guesses_missed;               /* runs since a key was last found to be the id */
    struct query_cursor cursor;
    bool has_few; /* while the cursor is `stepping`: it has no position, and `few` has the span */
    struct extension_few few;
};

/* Has the part the values of this slot, as keys of this collation or other transform? */
static inline bool
query_part_serves(const struct query_index *index, uint32_t part, uint32_t slot, uint32_t collation)
{
    return index->slots[part] == slot &&
           text_number(index->index->parts[part].transform) == collation;
}

/* Has it an entry also for a record that lacks all of its parts? */
static inline bool
query_index_is_total(const struct query_index *index)
{
    return index->index->total;
}

enum { QUERY_FETCH_MAX = 256 };

/* Records that are read together by id, and then visited in the order of `ids`. */
struct query_fetch {
    uint32_t count, next;
    uint32_t first;  /* the ids before it have been read from one leaf */
    uint32_t misses; /* such reads in a row that have saved no search, and rounds since then */
    uint32_t wanted; /* ids for the next round */
    uint64_t ids[QUERY_FETCH_MAX];
    uint32_t offsets[QUERY_FETCH_MAX], sizes[QUERY_FETCH_MAX]; /* in `values` */
    struct ftk_buffer values;
};

/* Result rows that wait for kiln_query_next. */
struct query_batch {
    kiln_datum *values;
    uint64_t *ids;
    struct ftk_span *keys; /* of a paged query */
    uint32_t count, next, capacity;
    uint32_t target; /* it is full with this many */
    struct query_arena arena;
};

struct kiln_query {
    /* Compiled.  The arrays are in `compiled`. */
    struct query_arena compiled;
    kiln_query_options options; /* without its arrays */
    struct query_slot *slots;
    struct query_cell *cells;
    uint32_t slot_count, slot_capacity;
    uint32_t *roots; /* by top-level field: its slot, or 0 */
    uint32_t root_count;
    uint32_t first_hiding; /* of the slots with `hides_nan`; 0: there is none */
    uint32_t first_shown;  /* likewise for `is_shown` */
    uint32_t roots_needed; /* the rest of a record is skipped after this many distinct fields */
    struct query_cond *conds;
    uint32_t cond_count, parameter_count;
    struct query_cond *conjuncts; /* the first; they are linked by `next` */
    struct query_columns columns, order, group, aggregates;
    struct query_columns scan_order; /* the order in which the plan should deliver records */
    bool grouped;
    bool counts_only;   /* every aggregate counts records, and there is no group key */
    bool has_lists;     /* a column selects all occurrences */
    bool extreme_only;  /* the first record in scan_order decides the only aggregate */
    bool wide_sums;     /* query_merging_sums_widen */
    uint64_t signature; /* of container and order, for positions */

    /* Bound to a dictionary. */
    struct dict *dict;
    struct query_index *indexes;
    uint32_t index_count;
    uint32_t partial_count, excluded_count; /* query_partial.h; the excluded follow index_count */
    bool may_have_foreign;                  /* an index may, in a shown slot (query_foreign.h) */
    struct query_cursor records;

    /* The transaction of the current or last call. */
    kiln_txn *txn;
    struct records_txn *state;
    const struct dict_container *container;
    uint64_t snapshot_id;
    uint64_t epoch; /* grows whenever the data may have changed */

    /* The run. */
    struct query_arena run; /* parameters and plan */
    struct query_plan plan;
    struct query_repeat repeat;
    const struct query_index *favourite; /* the last run read few entries, of this index alone */
    uint64_t record_count;               /* of the container, when a plan last needed it */
    uint32_t mirror;                     /* the slot of one that this run uses; else 0 */
    uint64_t plain_reads;                /* of the last run that used none */
    enum { RUN_NONE, RUN_PLANNED, RUN_READING, RUN_DRAINING, RUN_DONE } phase;
    bool source_done;
    bool wary;                         /* it has lost a bet (query_plan.c) */
    uint64_t skip, left;               /* rows of the offset, and of the limit */
    uint64_t wanted;                   /* their sum at the start; UINT64_MAX: no limit */
    uint64_t expected;                 /* kiln_query_expect */
    uint64_t spooled;                  /* rows offered to the sorter */
    struct ftk_buffer after, position; /* each a position, or empty */
    struct ftk_buffer key, row, boundary;
    struct ftk_buffer folded; /* a transformed text; a failure is reported after each step */
    struct query_arena scratch;
    struct query_fetch fetch;
    struct query_batch batch;
    struct query_sorter sorter;
    struct query_groups groups;
    struct ftk_buffer plan_text;
    kiln_query_stat stat;
    uint32_t work; /* since the last poll */
    _Atomic bool canceled;

    /* The current record. */
    uint8_t id[8];       /* little-endian: the payload of QUERY_SLOT_ID */
    uint8_t mirrored[8]; /* the payload of the mirror, if the record is not read */
    struct ftk_span body;
    struct kiln_record large; /* holds one that does not lie in a leaf */
    uint64_t filled_id;       /* that of the container, if the query names a filled field; else 0 */
    bool names_large;         /* the query needed much of the last such record */
    struct query_arena twins; /* the texts that stand for its foreign values */
    ftk_status twin_status;   /* a failure to make one is reported after each step */
};

/* Is it the id, or a mirror of that (engine/query/query_mirror.h)? */
static inline bool
query_slot_is_id(const struct kiln_query *query, uint32_t slot)
{
    return slot == QUERY_SLOT_ID || slot == query->mirror;
}

static inline bool
query_type_is_text(uint32_t type)
{
    return type == KILN_TEXT || type == KILN_BYTES;
}

static inline bool
query_op_compares(uint32_t op)
{
    return op >= KILN_OP_EQ && op <= KILN_OP_MATCH && op != KILN_OP_EXISTS;
}

static inline bool
query_op_searches(uint32_t op)
{
    return op == KILN_OP_CONTAINS || op == KILN_OP_WORDS || op == KILN_OP_MATCH;
}

/* ---- query.c --------------------------------------------------------------------------------- */

enum { QUERY_POLL_WORK = 4096 };
/* Report progress.  errors: FTK_CANCELED. */
ftk_status query_poll(struct kiln_query *query);

/* Count units of work, and poll now and then. */
static inline ftk_status
query_tick(struct kiln_query *query, uint32_t work)
{
    query->work += work;
    return FTK_LIKELY(query->work < QUERY_POLL_WORK) ? FTK_OK : query_poll(query);
}

/* ---- query_compile.c ------------------------------------------------------------------------- */

ftk_status query_compile(struct kiln_query *query, const kiln_query_options *options);
const char *query_op_name(uint32_t op);
const char *query_type_name(uint32_t type);
/* Append the dotted path of a slot. */
void query_slot_print(const struct kiln_query *query, uint32_t slot, struct ftk_buffer *text);
/* The name of its last field, for error messages. */
const char *query_slot_name(const struct kiln_query *query, uint32_t slot);

/* ---- query_context.c ------------------------------------------------------------------------- */

/* Begin a call that reads the transaction.  At the start of a run the query moves to the
 * transaction's dictionary.  errors: FTK_STATE (something that it uses was dropped). */
ftk_status query_enter(struct kiln_query *query, kiln_txn *txn, bool starts);
/* Apply the buffered changes of an index. */
ftk_status query_index_flush(struct kiln_query *query, struct query_index *index);
/* The same, and bring its traits up to date. */
ftk_status query_index_prepare(struct kiln_query *query, struct query_index *index);
/* Bring query->record_count up to date.  It reads no records. */
ftk_status query_records_count(struct kiln_query *query);
/* Make cursor->handle usable in the current transaction. */
ftk_status query_cursor_open(struct kiln_query *query, struct query_cursor *cursor, kiln_coll coll);
void query_cursors_close(struct kiln_query *query);
void query_context_release(struct kiln_query *query);

/* ---- query_bind.c ---------------------------------------------------------------------------- */

/* Give every comparison its test.  With `estimates`, that is TEST_TYPICAL if there are no values,
 * or if the value is of type KILN_ANY.  errors: as kiln_query_start. */
ftk_status query_bind(struct kiln_query *query, const kiln_query_args *args, bool estimates);

/* ---- query_invariants.c ---------------------------------------------------------------------- */

/* Assert the invariants of a query whose run is planned, and has read nothing yet. */
void query_invariants_check(const struct kiln_query *query);

/* ---- query_access.c -------------------------------------------------------------------------- */

/* Visit some more records, or set source_done. */
ftk_status query_access_step(struct kiln_query *query);

/* ---- query_rows.c ---------------------------------------------------------------------------- */

enum {
    QUERY_RUN_MAX = 128, /* records of one step of a scan; a batch has this much extra capacity */
    QUERY_BATCH_BYTES = 256 << 10
};

/* Add the current record or group to the batch, or to the sorter. */
ftk_status query_row_add(struct kiln_query *query);
/* The same without groups, lists, a sorter, an offset or positions. */
ftk_status query_row_add_plain(struct kiln_query *query);
/* Move the next row of the sorter to the batch.  errors: FTK_NOTFOUND at the end. */
ftk_status query_row_unspool(struct kiln_query *query);
/* Empty the batch, and prepare it for `target` rows. */
ftk_status query_batch_begin(struct kiln_query *query, uint32_t target);
void query_batch_release(struct query_batch *batch);

static inline bool
query_batch_is_full(const struct kiln_query *query)
{
    return query->batch.count >= query->batch.target ||
           query->batch.arena.used >= QUERY_BATCH_BYTES;
}

/* ---- query_codec.c --------------------------------------------------------------------------- */

/* Append a value so that the bytes sort as the values do.  No encoding begins another. */
void query_key_put(struct ftk_buffer *key, const struct query_column *column,
                   const kiln_datum *value);
/* Take the bytes of one such value off a key.  False: it is malformed. */
bool query_key_take(struct ftk_span *key_inout, const struct query_column *column,
                    struct ftk_span *value_out);
/* Append a value to a row for the sorter, and read it back.  Texts are borrowed from the row, and
 * lists are allocated in `arena`.  errors: FTK_NOMEM, FTK_IO (the spill file was damaged). */
void query_datum_put(struct ftk_buffer *row, const kiln_datum *value);
ftk_status query_datum_get(struct ftk_reader *row, struct query_arena *arena,
                           kiln_datum *value_out);

/* A position is a checksum of 4 bytes, a form byte and a row's key. */
enum { QUERY_POSITION_HEAD = 5 };
ftk_status query_position_set(const struct kiln_query *query, struct ftk_span key,
                              struct ftk_buffer *position);
ftk_status query_position_check(const struct kiln_query *query, kiln_slice position);

static inline struct ftk_span
query_after_key(const struct kiln_query *query)
{
    return (struct ftk_span){query->after.bytes + QUERY_POSITION_HEAD,
                             query->after.size - QUERY_POSITION_HEAD};
}

#endif
