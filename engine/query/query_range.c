/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_range.c -- from atoms to the spans of an index, and their size.
 *
 * Equalities and IN lists fix leading parts, with one span for each combination of their values.
 * So does a missing field, if the index has entries for such records.
 * Inequalities and prefixes then bound the next part.  Two bounds on a repeated field may be
 * satisfied by different occurrences, so only one of them narrows the range.
 */
#include "engine/query/query_nan.h"
#include "engine/query/query_record.h"
#include "engine/records/search/index_range.h"
#include "ftk/checksum.h"

enum {
    SPANS_MAX = 4096,   /* unless a single list is longer */
    TYPICAL_LIST = 10,  /* values, when they are not known */
    SPANS_SAMPLED = 16, /* for an estimate */
    KEYS_SAMPLED = 5,   /* for an estimate without values */
    HASH_BYTES = KEYCODE_CUT_BYTES - 2,
};

struct builder {
    struct kiln_query *query;
    const struct query_atoms *atoms;
    struct query_range *range;
    const struct dict_index *index;
    uint32_t nans;  /* the parts that a missing field must not fix, because they have a NaN */
    bool typical;   /* there are no values */
    bool has_bound; /* a comparison bounds the part after the fixed ones */
    bool cut;       /* a text of the current atom is too long for a key */
    /* The bounds of the next part.  The first byte stands for the fixed parts: 0 for their key, and
     * 1 for the least key above all that begin with it. */
    kiln_key start, end;
};

static bool
is_descending(const struct dict_index *index, uint32_t part)
{
    return (index->parts[part].flags & KILN_DESCENDING) != 0;
}

static bool
is_repeated(const struct builder *builder, uint32_t part)
{
    return (builder->range->index->traits.repeated >> part & 1) != 0;
}

/* Would the part miss records that satisfy the condition, because it has foreign values? */
static bool
misses_twins(const struct builder *builder, uint32_t part, const struct query_cond *cond)
{
    return (builder->range->foreign >> part & 1) != 0 && query_cond_may_find_twin(cond);
}

/* ---- values as key parts --------------------------------------------------------------------- */

static void
appended(const struct builder *builder, uint32_t part, kiln_key *key, uint8_t *end)
{
    if (is_descending(builder->index, part))
        keycode_invert(key->data + key->size, end);
    key->size = (size_t)(end - key->data);
}

/* A bound may be a rank that no value has, so it is clamped to those of the type. */
static void
rank_append(const struct builder *builder, uint32_t part, uint64_t rank, kiln_key *key)
{
    uint8_t *to = key->data + key->size;

    if (builder->index->parts[part].type == KILN_DOUBLE) {
        ftk_put_be64(to, rank < QUERY_RANK_DOUBLE_MIN ? QUERY_RANK_DOUBLE_MIN - 1 : rank);
        to += 8;
    } else if (builder->index->parts[part].type == KILN_BOOL) {
        *to++ = rank < QUERY_SIGN ? 0 : rank - QUERY_SIGN < 2 ? (uint8_t)(rank + 1) : 3;
    } else {
        to = keycode_int_put(to, (int64_t)(rank ^ QUERY_SIGN));
    }
    appended(builder, part, key, to);
}

/* Are the parameters of the condition texts or values of any type, and not ranks? */
static bool
has_values(const struct query_cond *cond)
{
    return query_type_is_text(cond->type) || cond->type == KILN_ANY;
}

/* Append the nth of these.  True: it is a text that was truncated. */
static bool
value_append(struct builder *builder, uint32_t part, const struct query_cond *cond, uint32_t nth,
             kiln_key *key)
{
    const size_t limit = builder->index->text_limit;
    uint8_t *to = key->data + key->size;
    kiln_datum value;
    bool cut = false;

    if (cond->test == TEST_VALUES)
        value = cond->values[nth];
    else
        value = (kiln_datum){cond->type == KILN_ANY ? cond->text_type : cond->type,
                             (uint32_t)cond->texts[nth].size, .data = cond->texts[nth].bytes};
    appended(builder, part, key,
             builder->index->parts[part].type == KILN_ANY
                 ? keycode_any_put(to, &value, limit, &cut)
                 : keycode_text_put(to, value.data, value.size, limit, &cut));
    builder->cut |= cut;
    return cut;
}

/* The nth value of a fixed part, in the order of the index. */
static void
point_append(struct builder *builder, uint32_t part, uint32_t nth, kiln_key *key)
{
    const struct query_cond *cond = builder->range->conds[part];

    if (cond->needs_missing) {
        appended(builder, part, key,
                 keycode_missing_put(key->data + key->size,
                                     (kiln_type)builder->index->parts[part].type));
        return;
    }
    FTK_ASSERT(nth < cond->count && (cond->test != TEST_INSIDE || cond->low == cond->high));
    if (is_descending(builder->index, part))
        nth = cond->count - 1 - nth;
    if (has_values(cond))
        value_append(builder, part, cond, nth, key);
    else
        rank_append(builder, part, cond->test == TEST_RANKS ? cond->ranks[nth] : cond->low, key);
}

static void
atom_use(struct builder *builder, const struct query_atom *atom, uint32_t part)
{
    bool any_occurrence = (builder->query->options.flags & KILN_QUERY_FIRST) == 0;

    /* Invariant 2: a part serves only its own collation. */
    FTK_ASSERT(
        query_part_serves(builder->range->index, part, atom->cond->slot, atom->cond->collation));
    builder->range->narrowed |= atom->cond->op != KILN_OP_EXISTS;
    builder->range->used |= atom->conjunct;
    builder->typical |= atom->cond->test == TEST_TYPICAL;
    if (atom->within == NULL && !builder->cut &&
        (any_occurrence || !is_repeated(builder, part) || atom->cond->op == KILN_OP_EXISTS))
        builder->range->exact |= atom->conjunct;
    builder->cut = false;
}

/* ---- fixed parts ----------------------------------------------------------------------------- */

bool
query_atom_has_points(const struct query_atom *atom)
{
    return atom->cond->op == KILN_OP_EQ || atom->cond->op == KILN_OP_IN;
}

bool
query_range_is_unique(const struct query_range *range)
{
    const struct dict_index *index = range->index->index;

    return (index->flags & KILN_UNIQUE) != 0 && range->missing == 0 &&
           range->single == (1u << index->part_count) - 1;
}

static uint32_t
point_count(const struct query_cond *cond)
{
    if (cond->needs_missing)
        return 1;
    return cond->test == TEST_TYPICAL && cond->op == KILN_OP_IN ? TYPICAL_LIST : cond->count;
}

/* The atom with the fewest values for a part; NULL if none fixes it. */
static const struct query_atom *
points_find(const struct builder *builder, uint32_t part)
{
    uint32_t slot = builder->range->index->slots[part];
    const struct query_atom *best = NULL;

    for (uint32_t i = 0; i < builder->atoms->count && slot != 0; i++) {
        const struct query_atom *atom = &builder->atoms->at[i];
        if (query_part_serves(builder->range->index, part, atom->cond->slot,
                              atom->cond->collation) &&
            query_atom_has_points(atom) &&
            (best == NULL || point_count(atom->cond) < point_count(best->cond)))
            best = atom;
    }
    return best;
}

/* Will the key of one of its texts be truncated? */
static bool
points_are_cut(struct builder *builder, uint32_t part)
{
    const struct query_cond *cond = builder->range->conds[part];
    kiln_key key;

    if (!has_values(cond) || cond->test == TEST_TYPICAL)
        return false;
    for (uint32_t i = 0; i < cond->count; i++) {
        size_t size = cond->test == TEST_VALUES ? cond->values[i].size : cond->texts[i].size;

        key.size = 0;
        if (2 * size + KEYCODE_CUT_BYTES > builder->index->text_limit &&
            value_append(builder, part, cond, i, &key))
            return true;
    }
    return false;
}

static bool
has_many_keys(const struct dict_index *index)
{
    for (uint32_t part = 0; part < index->part_count; part++)
        if (text_has_many_keys(index->parts[part].transform))
            return true;
    return false;
}

/* Fix the next part to "missing", if an atom asks for that. */
static bool
missing_fix(struct builder *builder)
{
    struct query_range *range = builder->range;
    const uint32_t part = range->fixed;
    const struct query_atom *atom = query_missing_find(builder->atoms, range->index->slots[part]);

    if (atom == NULL || has_many_keys(builder->index) || (builder->nans >> part & 1) != 0 ||
        !query_atoms_need_entry(builder->atoms, range->index))
        return false;
    range->conds[range->fixed++] = atom->cond;
    range->single |= 1u << part;
    range->missing |= 1u << part;
    range->narrowed = true;
    range->used |= atom->conjunct;
    range->exact |= atom->conjunct;
    return true;
}

static void
parts_fix(struct builder *builder, const struct query_atom *lead)
{
    struct query_range *range = builder->range;

    for (uint32_t part = 0; part < builder->index->part_count; part++) {
        const struct query_atom *atom =
            part == 0 && lead != NULL ? lead : points_find(builder, part);
        uint32_t count = atom != NULL ? point_count(atom->cond) : 0;

        if (atom != NULL && misses_twins(builder, part, atom->cond))
            break;
        if (atom == NULL && missing_fix(builder))
            continue;
        if (count == 0 ||
            (count > 1 && range->span_count > 1 && (uint64_t)count * range->span_count > SPANS_MAX))
            break;
        builder->range->conds[range->fixed++] = atom->cond;
        builder->cut = points_are_cut(builder, part);
        range->span_count *= count;
        range->single |= (uint32_t)(count == 1) << part;
        atom_use(builder, atom, part);
    }
}

/* ---- bounds ---------------------------------------------------------------------------------- */

/* Bound the values from below or above by those that begin with `key`, which are kept or not. */
static void
narrow(struct builder *builder, const kiln_key *key, bool below, bool keeps)
{
    bool at_start = below != is_descending(builder->index, builder->range->fixed);
    kiln_key *edge = at_start ? &builder->start : &builder->end;
    kiln_key passed;
    int order;

    if (at_start != keeps) {
        index_key_set(&passed, key->data, key->size);
        index_key_pass(&passed);
        key = &passed;
    }
    order = index_key_compare(key, edge);
    if (at_start ? order > 0 : order < 0)
        index_key_set(edge, key->data, key->size);
}

/* Truncated texts that begin alike are in no order, so a bound keeps all of them. */
static void
text_narrow(struct builder *builder, const struct query_cond *cond, kiln_key *key)
{
    bool cut = value_append(builder, builder->range->fixed, cond, 0, key);

    key->size -= cut ? HASH_BYTES : cond->op == KILN_OP_PREFIX;
    if (cond->op != KILN_OP_LT && cond->op != KILN_OP_LE)
        narrow(builder, key, true, cut || cond->op != KILN_OP_GT);
    if (cond->op != KILN_OP_GT && cond->op != KILN_OP_GE)
        narrow(builder, key, false, cut || cond->op != KILN_OP_LT);
}

static void
atom_narrow(struct builder *builder, const struct query_cond *cond)
{
    uint32_t part = builder->range->fixed;
    kiln_key key;

    FTK_ASSERT(part < builder->index->part_count);
    key.data[0] = 0;
    key.size = 1;
    if (builder->range->bounds++ == 0) { /* no bound admits a missing value */
        appended(builder, part, &key, keycode_missing_put(key.data + 1, (kiln_type)cond->type));
        narrow(builder, &key, true, false);
        key.size = 1;
    }
    if (cond->type == KILN_DOUBLE && (builder->range->index->nan_parts >> part & 1) != 0) {
        rank_append(builder, part, KEYCODE_DOUBLE_NAN, &key); /* nor a hidden NaN */
        narrow(builder, &key, false, false);
        key.size = 1;
    }
    if (cond->test == TEST_TEXT || cond->test == TEST_VALUES)
        text_narrow(builder, cond, &key);
    if (cond->test == TEST_INSIDE && cond->low > 0) {
        rank_append(builder, part, cond->low, &key);
        narrow(builder, &key, true, true);
        key.size = 1;
    }
    if (cond->test == TEST_INSIDE && cond->high < UINT64_MAX) {
        rank_append(builder, part, cond->high, &key);
        narrow(builder, &key, false, true);
    }
}

static bool
op_bounds(uint32_t op)
{
    return (op >= KILN_OP_LT && op <= KILN_OP_GE) || op == KILN_OP_PREFIX || op == KILN_OP_EXISTS;
}

/* Must the two atoms be satisfied by the same occurrence? */
static bool
share_occurrence(const struct builder *builder, const struct query_atom *a,
                 const struct query_atom *b)
{
    if (!is_repeated(builder, builder->range->fixed))
        return true;
    return a->within == b->within && ((builder->query->options.flags & KILN_QUERY_FIRST) != 0 ||
                                      (a->within != NULL && a->within->slot == a->cond->slot));
}

static void
part_bound(struct builder *builder)
{
    uint32_t part = builder->range->fixed, slot = builder->range->index->slots[part];
    const struct query_atom *first = NULL;

    /* EXISTS comes in a second round, so that it does not displace a real bound. */
    for (uint32_t i = 0; i < 2 * builder->atoms->count && slot != 0; i++) {
        bool second_round = i >= builder->atoms->count;
        const struct query_atom *atom =
            &builder->atoms->at[second_round ? i - builder->atoms->count : i];
        const struct query_cond *cond = atom->cond;

        if (!query_part_serves(builder->range->index, part, cond->slot, cond->collation) ||
            !op_bounds(cond->op) || (cond->op == KILN_OP_EXISTS) != second_round)
            continue;
        if (first != NULL && !second_round && !share_occurrence(builder, first, atom))
            continue;
        if (misses_twins(builder, part, cond))
            continue;
        builder->has_bound |= query_cond_may_find_twin(cond);
        first = first != NULL ? first : atom;
        atom_narrow(builder, cond);
        atom_use(builder, atom, part);
    }
}

/* ---- spans ----------------------------------------------------------------------------------- */

static ftk_status
edge_make(struct builder *builder, const kiln_key *fixed, const kiln_key *bound,
          struct ftk_span *edge_out)
{
    size_t size = fixed->size + bound->size - 1;
    uint8_t *bytes;
    ftk_status rc;

    FTK_ASSERT(bound->size > 0 && bound->data[0] <= 1);
    FTK_TRY(query_arena_alloc(&builder->query->run, size, (void **)&bytes));
    memcpy(bytes, fixed->data, fixed->size);
    memcpy(bytes + fixed->size, bound->data + 1, bound->size - 1);
    if (bound->data[0] != 0)
        size = ftk_bytes_prefix_end(bytes, fixed->size, bytes);
    if (bound->data[0] != 0 && size == 0) { /* above all keys, because no id begins with ff */
        size = KILN_KEY_MAX;
        FTK_TRY(query_arena_alloc(&builder->query->run, size, (void **)&bytes));
        memset(bytes, 0xff, size);
    }
    *edge_out = (struct ftk_span){bytes, size};
out:
    return rc;
}

static ftk_status
spans_make(struct builder *builder)
{
    struct query_range *range = builder->range;
    size_t starts[KILN_INDEX_PARTS_MAX + 1] = {0};
    const void *first;
    kiln_key fixed;
    ftk_status rc;

    fixed.size = 0;
    FTK_TRY(query_arena_alloc(&builder->query->run, range->span_count * sizeof(*range->spans),
                              (void **)&range->spans));
    for (uint32_t i = 0; i < range->span_count; i++) {
        uint32_t stride = range->span_count;

        fixed.size = 0;
        for (uint32_t part = 0; part < range->fixed; part++) {
            uint32_t count = point_count(range->conds[part]);
            starts[part] = fixed.size;
            if (count > 1)
                stride /= count;
            FTK_ASSERT(stride > 0); /* span_count is the product of the counts */
            point_append(builder, part, count > 1 ? i / stride % count : 0, &fixed);
        }
        starts[range->fixed] = range->spans[i].fixed_bytes = fixed.size;
        FTK_TRY(edge_make(builder, &fixed, &builder->start, &range->spans[i].start));
        FTK_TRY(edge_make(builder, &fixed, &builder->end, &range->spans[i].end));
    }
    first = fixed.data;
    FTK_TRY(query_arena_copy(&builder->query->run, fixed.size, &first));
    for (uint32_t part = 0; part < range->fixed; part++)
        range->points[part] = (struct ftk_span){(const uint8_t *)first + starts[part],
                                                starts[part + 1] - starts[part]};
out:
    return rc;
}

/* Parts that an earlier attempt has found to have such values. */
struct strays {
    uint32_t nans, foreign;
};

/* The range is built again if it relies on a part that has such a value. */
static ftk_status
range_build(struct kiln_query *query, struct query_index *index, const struct query_atoms *atoms,
            const struct query_atom *lead, struct strays strays, struct query_range **range_out)
{
    struct query_range *range;
    struct builder builder;
    uint32_t found;
    ftk_status rc;

    FTK_TRY(query_index_prepare(query, index));
    FTK_TRY(query_arena_alloc(&query->run, sizeof(*range), (void **)&range));
    memset(range, 0, offsetof(struct query_range, points));
    *range_out = range;
    range->index = index;
    range->span_count = 1;
    range->foreign = strays.foreign;
    range->was_searched = strays.foreign != 0;
    builder.query = query;
    builder.atoms = atoms;
    builder.range = range;
    builder.index = index->index;
    builder.nans = strays.nans;
    builder.typical = builder.cut = builder.has_bound = false;
    index_key_set(&builder.start, "\0", 1);
    index_key_set(&builder.end, "\1", 1);
    parts_fix(&builder, lead);
    const uint64_t fixed_exact = range->exact;

    if (range->fixed < index->index->part_count)
        part_bound(&builder);
    range->once =
        (index->traits.repeated & ~range->single & ((1u << index->index->part_count) - 1)) == 0;
    if (!builder.typical)
        FTK_TRY(spans_make(&builder));
    if (FTK_UNLIKELY(index->foreign_parts != 0)) {
        FTK_TRY(query_foreign_range_search(query, range, builder.has_bound, &found));
        strays.foreign |= found;
        if (found != 0) {
            rc = range_build(query, index, atoms, lead, strays, range_out);
            goto out;
        }
    }
    if (FTK_LIKELY(index->nan_parts == 0))
        goto out;
    FTK_TRY(query_nan_range_search(query, range, &range->nans));
    if ((range->nans & range->missing) != 0) {
        strays.nans |= range->nans;
        rc = range_build(query, index, atoms, lead, strays, range_out);
    } else if (range->bounds > 0 && (range->nans >> range->fixed & 1) != 0) {
        range->exact = fixed_exact;
        range->nans &= ~(1u << range->fixed); /* the filter drops those records */
    }
out:
    return rc;
}

ftk_status
query_range_build(struct kiln_query *query, struct query_index *index,
                  const struct query_atoms *atoms, const struct query_atom *lead,
                  struct query_range **range_out)
{
    return range_build(query, index, atoms, lead, (struct strays){0}, range_out);
}

ftk_status
query_range_renew(struct kiln_query *query, struct query_range *range, bool *cut_out)
{
    struct builder builder;
    struct query_span *span;
    kiln_key key;
    ftk_status rc;

    FTK_ASSERT(range->span_count == 1 && range->bounds == 0 && range->fixed > 0);
    builder.query = query;
    builder.range = range;
    builder.index = range->index->index;
    builder.cut = false;
    key.size = 0;
    for (uint32_t part = 0; part < range->fixed; part++)
        point_append(&builder, part, 0, &key);
    *cut_out = builder.cut;
    FTK_TRY(query_arena_alloc(&query->run, sizeof(*span) + 2 * key.size, (void **)&span));
    uint8_t *start = memcpy(span + 1, key.data, key.size), *end = start + key.size;
    *span = (struct query_span){
        {start, key.size}, {end, ftk_bytes_prefix_end(start, key.size, end)}, key.size};
    range->spans = span;
    if (span->end.size == 0) {
        index_key_set(&builder.end, "\1", 1);
        rc = edge_make(&builder, &key, &builder.end, &span->end);
    }
out:
    return rc;
}

/* ---- estimates ------------------------------------------------------------------------------- */

static ftk_status
span_estimate(struct kiln_query *query, const struct query_range *range,
              const struct query_span *span, double *entries_out)
{
    uint64_t count;
    ftk_status rc = kiln_range_estimate(query->txn, range->index->index->coll,
                                        (kiln_slice){span->start.bytes, span->start.size},
                                        (kiln_slice){span->end.bytes, span->end.size}, &count);

    *entries_out = (double)count;
    return rc;
}

/* The entries that share the fixed parts of a key. */
static ftk_status
equals_estimate(struct kiln_query *query, const struct query_range *range, struct ftk_span key,
                double *entries_out)
{
    const struct dict_index *index = range->index->index;
    const uint8_t *at = key.bytes;
    struct keycode_part part;
    kiln_key end;

    for (uint32_t p = 0; p < range->fixed && at != NULL; p++)
        at = keycode_part_get(at, key.bytes + key.size, (kiln_type)index->parts[p].type,
                              is_descending(index, p), end.data, &part);
    if (at == NULL)
        return FTK_FAIL(FTK_CORRUPT, "index '%s': malformed key", index->name);
    key.size = (size_t)(at - key.bytes);
    index_key_set(&end, key.bytes, key.size);
    index_key_pass(&end);
    return span_estimate(query, range, &(struct query_span){key, {end.data, end.size}, 0},
                         entries_out);
}

/* The entries per distinct value of the fixed parts.  A sampled key is more likely to have a common
 * value, and the harmonic mean corrects exactly that bias. */
static ftk_status
typical_estimate(struct kiln_query *query, const struct query_range *range, double *entries_out)
{
    uint8_t bytes[KEYS_SAMPLED * KILN_KEY_MAX];
    size_t offsets[2 * KEYS_SAMPLED + 1];
    kiln_entries keys = {.size = sizeof(keys),
                         .bytes = bytes,
                         .bytes_capacity = sizeof(bytes),
                         .offsets = offsets,
                         .capacity = KEYS_SAMPLED};
    const uint32_t parts[] = {range->index->index->number, range->fixed};
    const uint64_t subject = ftk_checksum(parts, sizeof(parts), 0);
    double inverse_sum = 0, entries;
    ftk_status rc = FTK_OK;

    *entries_out = (range->index->index->flags & KILN_UNIQUE) != 0 && range->missing == 0 &&
                           range->fixed == range->index->index->part_count
                       ? 1
                       : query_memo_get(query, subject);
    if (*entries_out >= 0)
        return rc;
    FTK_TRY(extension_keys_sample(query->txn, range->index->index->coll, &keys));
    for (size_t i = 0; i < keys.count; i++) {
        struct ftk_span key = {bytes + offsets[2 * i], offsets[2 * i + 1] - offsets[2 * i]};
        FTK_TRY(equals_estimate(query, range, key, &entries));
        inverse_sum += 1 / (entries < 1 ? 1 : entries);
    }
    *entries_out = keys.count > 0 ? (double)keys.count / inverse_sum : 1;
    query_memo_put(query, subject, entries_out);
out:
    return rc;
}

ftk_status
query_range_estimate(struct kiln_query *query, struct query_range *range)
{
    uint32_t samples = range->span_count < SPANS_SAMPLED ? range->span_count : SPANS_SAMPLED;
    double entries, sum = 0;
    uint64_t total;
    bool exact;
    ftk_status rc;

    FTK_TRY(extension_count_estimate(query->txn, range->index->index->coll, &total, &exact));
    range->entries = (double)total;
    if (range->used == 0 && !range->narrowed) /* the whole index */
        goto out;
    if (range->spans == NULL) {
        sum = (double)total;
        samples = 1;
        if (range->fixed > 0)
            FTK_TRY(typical_estimate(query, range, &sum));
        sum *= range->bounds == 0 ? 1 : range->bounds == 1 ? 0.25 : 1.0 / 64;
    }
    for (uint32_t i = 0; i < samples && range->spans != NULL; i++) {
        FTK_TRY(span_estimate(query, range,
                              &range->spans[(uint64_t)i * range->span_count / samples], &entries));
        sum += entries;
    }
    range->entries = sum / samples * range->span_count;
    if (range->entries > (double)total)
        range->entries = (double)total;
out:
    return rc;
}
