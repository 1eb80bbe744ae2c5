/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_plan.h -- how a run finds its records.
 *
 * Terms
 *   atom       a condition that every matching record satisfies, and that an index may serve.
 *              One that needs a field to be *missing* is listed apart from those that need a value.
 *   range      the entries of one index that some atoms select, as spans of keys.
 *   id stream  record ids in ascending order, with a seek.  Streams can be intersected and united.
 *   section    a span whose entries are in the query's order, in a range whose entries are not.
 *              With a limit, only the first rows of each section need to be sorted.
 *   gap        the records that lack the first field of an index.  They sort before its range.
 *
 * A range or stream yields a superset of the matching records.  It is *exact* for a conjunct if
 * every record that it yields satisfies that conjunct.  Sets of conjuncts are bit masks.
 */
#ifndef ENGINE_QUERY_PLAN_H
#define ENGINE_QUERY_PLAN_H

#include "engine/records/store/index_traits.h"
#include "ftk/buffer.h"
#include "kiln.h"

struct kiln_query;
struct query_cond;
struct query_index;

/* Costs, in scans of one cached record. */
#define COST_ENTRY 0.7      /* the next entry of an index */
#define COST_COUNTED 0.01   /* an entry or record that is only counted */
#define COST_SEEK 12.0      /* a search of a tree */
#define COST_FETCH 7.0      /* a record by id, in a batch */
#define COST_FETCH_NEXT 5.0 /* the same, when the ids ascend */
#define COST_SET 0.6        /* an id that is collected and sorted */
#define COST_SORT 4.0       /* a row that is sorted */
#define COST_TOP 0.8        /* a row that is compared with the last one within the limit */

enum { QUERY_ATOMS_MAX = 64, QUERY_MISSING_MAX = 8, QUERY_ABSENT_MAX = 4096 };

struct query_atom {
    const struct query_cond *cond;
    const struct query_cond *within; /* the innermost WITHIN around it, or NULL */
    uint64_t conjunct;               /* the one that it is, or is part of */
};

struct query_atoms {
    uint32_t count, missing_count;
    uint64_t conjuncts; /* all that have a bit */
    bool complete;      /* every conjunct has a bit */
    bool impossible;    /* some atom cannot be true */
    struct query_atom at[QUERY_ATOMS_MAX];
    struct query_atom missing[QUERY_MISSING_MAX];
};

struct query_span {
    struct ftk_span start, end; /* [start, end) */
    size_t fixed_bytes;         /* every key begins with so many bytes: the fixed parts */
};

struct query_range {
    struct query_index *index;
    struct query_range *next; /* among the candidates */
    struct query_span *spans; /* in the order of the index; NULL when planning without values */
    uint32_t span_count;
    uint32_t fixed;    /* leading parts that have one value in each span */
    uint32_t single;   /* the parts, as bits, that have the same value in all spans */
    uint32_t missing;  /* those of them that have no value */
    uint32_t nans;     /* the parts whose entries a NaN may put out of order (query_nan.h) */
    uint32_t foreign;  /* the parts that have a foreign value in it (query_foreign.h) */
    uint32_t bounds;   /* conditions on the part after the fixed ones */
    bool narrowed;     /* it is not the whole index */
    bool once;         /* no record has two entries in it */
    bool was_searched; /* for foreign values, so it holds only for this run */
    uint64_t used, exact;
    double entries;                                       /* an estimate */
    struct ftk_span points[KILN_INDEX_PARTS_MAX];         /* of the single parts, as in a key */
    const struct query_cond *conds[KILN_INDEX_PARTS_MAX]; /* of the fixed parts */
};

/* A traversal of a range.  It shrinks the current span as it goes, which is its place. */
struct query_walk {
    struct query_range *range;
    uint32_t spans_done;
    uint32_t spans_deferred; /* it ends before so many last spans */
    bool backward;
    uint64_t steps; /* since the last seek */
    kiln_key *edge; /* holds the shrunk end of the current span */
};

struct query_stream;

struct query_stream_kind {
    const char *name;
    /* Before the first seek.  errors: FTK_TOOBIG (the ids do not fit the memory budget). */
    ftk_status (*open)(struct kiln_query *query, struct query_stream *stream);
    /* Move to the first id from `id` on, or set `ended`.  `id` is above the current one. */
    ftk_status (*seek)(struct kiln_query *query, struct query_stream *stream, uint64_t id);
};

struct query_stream {
    const struct query_stream_kind *kind;
    struct query_stream *child, *next; /* of an intersection or union */
    struct query_range *range;         /* of a stream over an index */
    struct query_index *index;         /* of a stream over its gap */
    uint64_t used, exact;
    bool unverified; /* it may yield an id that has no record */
    double rows;
    double startup, cost; /* of its open, and of reading all of it after that */

    uint64_t id; /* the current one; 0 before the first seek */
    bool ended;
    const uint64_t *ids; /* those in memory */
    size_t count, at;
    struct ftk_buffer memory;         /* holds `ids`, unless they are parameters */
    struct query_stream *next_loaded; /* of the streams that have memory */
    uint32_t block, hits;             /* of a keyed stream */
    uint32_t stepped; /* ids of its block that were read one by one, at 16 times the cost */
    bool last_block;
};

enum query_access {
    ACCESS_NOTHING, /* no record can match */
    ACCESS_SCAN,    /* the container, from id_low to id_high */
    ACCESS_INDEX,   /* a range, in the order of its index */
    ACCESS_IDS      /* a stream, from id_low to id_high */
};

struct query_plan {
    enum query_access access;
    uint64_t id_low, id_high;
    struct query_walk walk;
    struct query_stream *stream;
    bool backward;
    bool reads_records;
    bool counts;     /* it only asks the trees how many keys they have */
    bool first_only; /* the first matching record is enough */
    bool sorts;
    bool spools;        /* the rows pass through the sorter */
    uint32_t presorted; /* leading keys of scan_order that the access delivers in order */
    uint32_t sectioned; /* not 0: it has sections, and each delivers so many keys in order */
    bool splits;        /* each span is two sections: a part is missing, or has a value */
    uint64_t exact;
    bool narrowed;
    bool unproven; /* its whole index must be counted, to show that every record has an entry */
    double rows, cost, reads;
    double patience; /* not 0: it is a bet (query_plan.c), which is lost at this cost */
    const struct query_cond *guess; /* the key of a unique index, which may be the record's id */
    struct query_stream *gap;       /* it is read before or after the range; NULL: there is none */
    bool in_gap, gap_opened, gap_scans, half_done;

    bool opened, exhausted, lost;
    bool plain_rows;                /* query_row_add_plain suffices */
    const struct query_cond *sieve; /* a scan tests it before the whole filter; may be NULL */
    uint32_t sieve_pause;
    size_t set_bytes; /* memory of the streams */
    struct query_stream *loaded;
};

/* A plan that searches one index for equalities, kept so that later runs only build its key. */
struct query_repeat {
    struct query_plan plan;   /* before its run; `guess` is set even if that run did not guess */
    struct query_range range; /* `index` is NULL if no plan is kept */
    struct index_traits traits;
    uint64_t wanted, expected; /* of the run that chose it */
    uint32_t mirror;           /* likewise */
    bool unique;               /* it has the whole key of a unique index */
};

/* ---- query_plan.c ---------------------------------------------------------------------------- */

/* Choose query->plan.  `estimates`: its rows and cost are wanted too. */
ftk_status query_plan_choose(struct kiln_query *query, bool estimates);
/* Can the plan do without the records, if the slot `mirror` has their ids?  *filters_out: it must
 * still test some conjunct. */
bool query_plan_is_covered(const struct kiln_query *query, const struct query_plan *plan,
                           uint32_t mirror, bool *filters_out);
/* The index no longer tells enough about the records: read them. */
void query_plan_distrust(struct query_plan *plan);

/* ---- query_repeat.c -------------------------------------------------------------------------- */

/* Keep query->plan, which was chosen without estimates, if later runs can repeat it. */
void query_repeat_keep(struct kiln_query *query, bool unique);
/* Set query->plan to the kept one, if that suits this run. */
ftk_status query_repeat_take(struct kiln_query *query, bool *taken_out);
/* The equality on a unique index whose value may be the record's id; NULL: there is none. */
const struct query_cond *query_guess_find(const struct query_plan *plan);
/* Should this run try the guess? */
bool query_guess_is_due(const struct kiln_query *query, struct query_index *index);

/* ---- query_atoms.c --------------------------------------------------------------------------- */

/* The atoms of a conjunction: `first` and those linked to it, or with `alone` only `first`. */
void query_atoms_collect(const struct query_cond *first, bool alone, struct query_atoms *atoms_out);
/* Can it be tested on the id, its mirror and the parts of this index?  `index` may be NULL. */
bool query_cond_is_covered(const struct query_cond *cond, uint32_t mirror,
                           const struct query_index *index);
bool query_slot_is_covered(uint32_t slot, uint32_t mirror, const struct query_index *index);
/* Has every record that satisfies the atoms an entry, by the definition of the index? */
bool query_atoms_need_entry(const struct query_atoms *atoms, const struct query_index *index);
/* The atom that needs this slot to be missing; NULL: there is none. */
const struct query_atom *query_missing_find(const struct query_atoms *atoms, uint32_t slot);
/* A guess at the share of the records that satisfy it. */
double query_cond_selectivity(const struct query_cond *cond);

/* ---- query_sample.c -------------------------------------------------------------------------- */

/* The cost of the smallest sample of the container. */
double query_sample_cost(const struct kiln_query *query);
/* Estimate the share of the records that satisfy all conjuncts except those in `known`. */
ftk_status query_sample_share(struct kiln_query *query, uint64_t known, double *share_out);
/* Estimates that all queries remember while the data is about the same.  `subject` is a hash of
 * what was estimated.  The first returns a negative number if there is none.  The second rounds. */
double query_memo_get(const struct kiln_query *query, uint64_t subject);
void query_memo_put(const struct kiln_query *query, uint64_t subject, double *estimate_inout);

/* ---- query_range.c --------------------------------------------------------------------------- */

/* Is it an equality or an IN with at least one value? */
bool query_atom_has_points(const struct query_atom *atom);
/* Has it one value for each part of a unique index? */
bool query_range_is_unique(const struct query_range *range);
/* The range that the atoms select.  `lead`, if not NULL, is the atom for the first part. */
ftk_status query_range_build(struct kiln_query *query, struct query_index *index,
                             const struct query_atoms *atoms, const struct query_atom *lead,
                             struct query_range **range_out);
/* Give a range of equalities the span for this run's values.  *cut_out: a text was truncated. */
ftk_status query_range_renew(struct kiln_query *query, struct query_range *range, bool *cut_out);
ftk_status query_range_estimate(struct kiln_query *query, struct query_range *range);

/* ---- query_order.c --------------------------------------------------------------------------- */

/* How many leading keys of scan_order the range delivers, and in which direction. */
uint32_t query_order_match(const struct kiln_query *query, const struct query_range *range,
                           bool *backward_out);
/* Make the plan, which has an index, one with sections.  False: its spans are in no such order. */
bool query_order_section(const struct kiln_query *query, struct query_plan *plan);
/* Give the range of a plan that `splits` a span for each section. */
ftk_status query_order_split(struct kiln_query *query);
/* The range delivers the whole order.  Do ties come by id, in the direction of the last key? */
bool query_order_ties_by_id(const struct kiln_query *query, const struct query_range *range);
/* If the range's spans are in the order of the ids, replace it by a copy with query->plan's ids. */
ftk_status query_order_bound(struct kiln_query *query, struct query_range **range_inout);
/* Narrow the plan to what follows query->after. */
ftk_status query_order_resume(struct kiln_query *query);
/* The bytes of an index key that its first parts have; 0: it is malformed. */
size_t query_parts_measure(const struct dict_index *index, uint32_t count, struct ftk_span key);
/* Can the plan pass the rows of an offset without reading their records? */
bool query_order_can_skip(const struct kiln_query *query, const struct query_plan *plan);
/* Do so, before the first row.  It leaves those that tie with the first row of the result. */
ftk_status query_order_skip(struct kiln_query *query);

/* ---- query_walk.c ---------------------------------------------------------------------------- */

/* Walk from the beginning, or from where query_walk_pause left off. */
ftk_status query_walk_begin(struct kiln_query *query, struct query_walk *walk);
/* The next entry of the query's container.  The key is borrowed until the next call on the index.
 * errors: FTK_NOTFOUND at the end. */
ftk_status query_walk_next(struct kiln_query *query, struct query_walk *walk,
                           struct ftk_span *key_out, uint64_t *id_out);
/* Remember the place after this key, which was the last one, in case the cursor is lost. */
ftk_status query_walk_pause(struct kiln_query *query, struct query_walk *walk, struct ftk_span key);

/* ---- query_streams.c ------------------------------------------------------------------------- */

extern const struct query_stream_kind query_stream_list, /* `ids`, given by parameters */
    query_stream_keyed,     /* a range with one value for every part: its ids ascend */
    query_stream_collected, /* any range: its ids are collected and sorted */
    query_stream_absent,    /* the gap of an index */
    query_stream_intersection, query_stream_union,
    query_stream_collected_union; /* for many children */

static inline ftk_status
query_stream_seek(struct kiln_query *query, struct query_stream *stream, uint64_t id)
{
    return stream->ended || stream->id >= id ? FTK_OK : stream->kind->seek(query, stream, id);
}
void query_streams_release(struct query_plan *plan);

/* ---- query_combine.c ------------------------------------------------------------------------- */

/* The ranges that the atoms narrow, linked by `next`, without estimates. */
ftk_status query_ranges_list(struct kiln_query *query, const struct query_atoms *atoms,
                             struct query_range **ranges_out);
/* A stream of these ids, which ascend. */
ftk_status query_stream_of_ids(struct kiln_query *query, const uint64_t *ids, size_t count,
                               struct query_stream **stream_out);
/* Estimate a range, and make a stream of its ids. */
ftk_status query_stream_of_range(struct kiln_query *query, struct query_range *range,
                                 struct query_stream **stream_out);
/* Estimate the ranges, and choose the cheapest stream; NULL if no index helps.  *share_out: an
 * estimate of the share of the records that satisfy the conjuncts in *known_out. */
ftk_status query_stream_choose(struct kiln_query *query, const struct query_atoms *atoms,
                               struct query_range *ranges, struct query_stream **stream_out,
                               double *share_out, uint64_t *known_out);

/* ---- query_absent.c -------------------------------------------------------------------------- */

/* The size of an index's gap, by query->record_count; UINT64_MAX if it is not known.  It is exact
 * if it is at most QUERY_ABSENT_MAX and `estimates` is false. */
ftk_status query_absent_count(struct kiln_query *query, struct query_index *index, bool estimates,
                              uint64_t *count_out);
ftk_status query_stream_of_absent(struct kiln_query *query, struct query_index *index,
                                  uint64_t count, struct query_stream **stream_out);
/* errors: FTK_TOOBIG (the gap may have more than QUERY_ABSENT_MAX records). */
ftk_status query_absent_open(struct kiln_query *query, struct query_stream *stream);

/* ---- query_text.c ---------------------------------------------------------------------------- */

/* The cheapest stream for an atom that searches words or a substring; NULL if no index helps. */
ftk_status query_text_stream(struct kiln_query *query, const struct query_atoms *atoms,
                             const struct query_atom *atom, struct query_stream **stream_out);

/* ---- query_explain.c ------------------------------------------------------------------------- */

ftk_status query_plan_describe(struct kiln_query *query, kiln_plan *plan_out);

#endif
