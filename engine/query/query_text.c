/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_text.c -- id streams from indexes of words and trigrams.
 *
 * Each word or trigram becomes a *probe*: an equality or prefix on the index part that has them.
 * The planner builds its range like any other, so the remaining atoms can fix the other parts.
 * The streams of the probes are then intersected, by seeks to (key, id).  An index has no
 * positions, so phrases and substrings are verified in the records.
 */
#include "engine/query/query_internal.h"
#include "engine/records/codec/record_utf8.h"

enum {
    TRIGRAMS_ESTIMATED = 12, /* of one substring */
    TRIGRAMS_USED = 4,       /* the rarest of those */
    LAZY_ALTERNATIVES_MAX = 16
};

struct search {
    struct kiln_query *query;
    struct query_index *index;
    uint32_t part;            /* that has the words or trigrams */
    struct query_atoms atoms; /* of the conjunction; the last one is the probe */
    struct query_cond probe;
    struct ftk_span key;          /* of the probe */
    struct query_stream *streams; /* of the current intersection, ascending by rows */
    bool fails;                   /* the index cannot serve the probes */
};

/* `key` NULL: planning without values. */
static ftk_status
probe_add(struct search *search, const struct ftk_span *key, bool prefix)
{
    struct query_stream *stream, **link = &search->streams;
    struct query_range *range;
    ftk_status rc;

    search->probe.op = prefix ? KILN_OP_PREFIX : KILN_OP_EQ;
    search->probe.test = key != NULL ? TEST_TEXT : TEST_TYPICAL;
    if (key != NULL)
        search->key = *key;
    search->probe.texts = &search->key;
    FTK_TRY(query_range_build(search->query, search->index, &search->atoms, NULL, &range));
    search->fails |= range->fixed + (range->bounds > 0) <= search->part;
    if (search->fails)
        goto out;
    FTK_TRY(query_stream_of_range(search->query, range, &stream));
    while (*link != NULL && (*link)->rows <= stream->rows)
        link = &(*link)->next;
    stream->next = *link;
    *link = stream;
out:
    return rc;
}

/* Intersect the first `most` streams.  Words are taken to be independent; each further trigram of
 * a substring is taken to halve the rows. */
static ftk_status
probes_intersect(struct search *search, uint32_t most, struct query_stream **stream_out)
{
    const struct kiln_query *query = search->query;
    double records = query->record_count > 0 ? (double)query->record_count : 1;
    struct query_stream *lead = search->streams, *both, *last = lead;
    ftk_status rc = FTK_OK;

    search->streams = NULL;
    *stream_out = lead;
    if (lead == NULL || lead->next == NULL)
        return rc;
    FTK_TRY(QUERY_NEW(&search->query->run, &both, 1));
    *both = *lead;
    for (; last->next != NULL && most > 1; most--) {
        double seeks = COST_SEEK * both->rows;

        last = last->next;
        both->startup += last->startup;
        both->cost += last->cost < seeks ? last->cost : seeks;
        both->exact |= last->exact;
        both->used |= last->used;
        if (search->probe.collation == KILN_TRIGRAMS)
            both->rows /= 2;
        else if (last->rows < records)
            both->rows *= last->rows / records;
    }
    last->next = NULL;
    both->kind = &query_stream_intersection;
    both->child = lead;
    both->next = NULL;
    both->range = NULL;
    *stream_out = both;
out:
    return rc;
}

/* ---- words ----------------------------------------------------------------------------------- */

/* Do the entries alone decide?  Several words must be in one occurrence of the field. */
static bool
words_are_exact(const struct search *search, const struct text_pattern *pattern)
{
    bool repeated = (search->index->traits.altered >> search->part & 1) != 0;

    if (repeated && (search->query->options.flags & KILN_QUERY_FIRST) != 0)
        return false;
    for (uint32_t i = 0; i < pattern->count; i++) {
        const struct text_word *word = &pattern->words[i];

        if (word->follows || word->unspaced || (repeated && i > 0 && !word->alternative) ||
            word->size + KEYCODE_CUT_BYTES > search->index->index->text_limit)
            return false;
    }
    return true;
}

static ftk_status
words_stream(struct search *search, const struct text_pattern *pattern,
             struct query_stream **stream_out)
{
    struct query_stream *any, *child;
    uint32_t count = 0;
    ftk_status rc;

    FTK_TRY(QUERY_NEW(&search->query->run, &any, 1));
    any->exact = UINT64_MAX;
    for (uint32_t i = 0; i < pattern->count; i++) {
        struct text_probe probes[TEXT_PROBES_MAX];
        uint32_t probe_count = text_pattern_probes(pattern, i, probes);

        for (uint32_t p = 0; p < probe_count && !search->fails; p++)
            FTK_TRY(probe_add(search, &probes[p].key, probes[p].prefix));
        if (search->fails)
            goto out;
        if (i + 1 < pattern->count && !pattern->words[i + 1].alternative)
            continue;
        FTK_TRY(probes_intersect(search, UINT32_MAX, &child));
        if (child == NULL) /* no probe narrows this alternative, so the index cannot serve */
            goto out;
        child->next = any->child;
        any->child = child;
        any->rows += child->rows;
        any->startup += child->startup;
        any->cost += child->cost;
        any->used |= child->used;
        any->exact &= child->exact;
        count++;
    }
    any->kind = count > LAZY_ALTERNATIVES_MAX ? &query_stream_collected_union : &query_stream_union;
    if (count > LAZY_ALTERNATIVES_MAX) {
        any->startup += any->cost + COST_SET * any->rows;
        any->cost = 0;
    }
    *stream_out = count > 1 ? any : any->child;
out:
    return rc;
}

/* ---- trigrams -------------------------------------------------------------------------------- */

/* Has every text that contains the parameter all of its folded trigrams? */
static bool
substring_folds(const struct query_cond *cond)
{
    const struct ftk_span *text = &cond->texts[0];

    if (cond->collation == KILN_CASEFOLD) /* it reorders marks */
        return record_utf8_is_ascii(text->bytes, text->size);
    return cond->collation != KILN_UNACCENT &&
           record_utf8_check(text->bytes, text->size) == text->size;
}

/* The trigrams that tile the substring, and its last one. */
static ftk_status
trigrams_stream(struct search *search, const struct query_cond *cond,
                struct query_stream **stream_out)
{
    struct ftk_buffer *folded = &search->query->folded;
    struct ftk_span left, trigram, next;
    bool more;
    ftk_status rc;

    ftk_buffer_clear(folded);
    text_fold(KILN_FOLD, cond->texts[0], folded);
    FTK_TRY(ftk_buffer_status(folded));
    left = ftk_buffer_span(folded);
    more = text_trigram_next(&left, &next);
    for (uint32_t i = 0; more && i < 3 * TRIGRAMS_ESTIMATED && !search->fails; i++) {
        trigram = next;
        more = text_trigram_next(&left, &next);
        if (i % 3 == 0 || !more)
            FTK_TRY(probe_add(search, &trigram, false));
    }
    rc = probes_intersect(search, TRIGRAMS_USED, stream_out);
out:
    return rc;
}

/* ---- the choice ------------------------------------------------------------------------------ */

static ftk_status
index_stream(struct search *search, const struct query_atom *atom, struct query_stream **stream_out)
{
    const struct query_cond *cond = atom->cond;
    bool words = cond->op != KILN_OP_CONTAINS, exact = words && atom->within == NULL;
    ftk_status rc = FTK_OK;

    *stream_out = search->streams = NULL;
    search->fails = false;
    if (cond->test == TEST_TYPICAL) {
        FTK_TRY(probe_add(search, NULL, false));
        *stream_out = search->streams;
    } else if (words) {
        FTK_TRY(words_stream(search, cond->pattern, stream_out));
        exact = exact && words_are_exact(search, cond->pattern);
    } else if (substring_folds(cond)) {
        FTK_TRY(trigrams_stream(search, cond, stream_out));
    }
    if (*stream_out != NULL) {
        (*stream_out)->used |= atom->conjunct;
        (*stream_out)->exact |= exact ? atom->conjunct : 0;
    }
out:
    return rc;
}

ftk_status
query_text_stream(struct kiln_query *query, const struct query_atoms *atoms,
                  const struct query_atom *atom, struct query_stream **stream_out)
{
    uint32_t transform = atom->cond->op == KILN_OP_CONTAINS ? KILN_TRIGRAMS : KILN_WORDS;
    struct search search = {.query = query, .atoms = *atoms};
    struct query_stream *stream;
    ftk_status rc = FTK_OK;

    *stream_out = NULL;
    if (atom->cond->test == TEST_TEXT && atom->cond->text_type == KILN_BYTES)
        return rc; /* the bytes of a KILN_ANY field have no trigrams */
    search.probe = (struct query_cond){
        .type = KILN_TEXT, .slot = atom->cond->slot, .collation = transform, .count = 1};
    search.atoms.count -= search.atoms.count == QUERY_ATOMS_MAX;
    search.atoms.at[search.atoms.count++] = (struct query_atom){.cond = &search.probe};
    for (uint32_t i = 0; i < query->index_count; i++) {
        search.index = &query->indexes[i];
        for (search.part = 0; search.part < search.index->index->part_count; search.part++) {
            if (!query_part_serves(search.index, search.part, search.probe.slot, transform))
                continue;
            FTK_TRY(index_stream(&search, atom, &stream));
            if (stream != NULL &&
                (*stream_out == NULL ||
                 stream->startup + stream->cost < (*stream_out)->startup + (*stream_out)->cost))
                *stream_out = stream;
        }
    }
out:
    return rc;
}
