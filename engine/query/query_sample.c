/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_sample.c -- how many records satisfy the conjuncts that no index serves.
 *
 * A sample is some *places*, spread evenly over the container, with a few consecutive ids each.
 * - The conjuncts that have values are tested together, so their correlation counts.
 * - For equalities without values, the share is the chance that two records agree in their fields.
 * - Any other conjunct is guessed.
 * The first round takes every fourth place.  The rest follow if it has found few matches.
 *
 * Each record is read by its id, so layers and deleted keys do not make a sample scan.  Large
 * records are left out.  The same data always gives the same sample.
 *
 * SQLite asks for many estimates while it compiles a join, each with a new query.  So all queries
 * share a *memo* of results.  A wrong entry only costs time, and the memo needs no lock.
 */
#include <stdlib.h>

#include "engine/query/query_large.h"
#include "engine/query/query_record.h"
#include "ftk/checksum.h"

enum {
    PLACES_MIN = 4,
    PLACES_MAX = 64,
    PLACE_IDS = 8,
    RECORDS_PER_PLACE = 128, /* of the container, between those two limits */
    FIRST_ROUND_STEP = 4,
    MATCHES_ENOUGH = 16,
    TYPICAL_LIST = 10,
    MEMO_ENTRIES = 1024
};

/* ---- the memo -------------------------------------------------------------------------------- */

static _Atomic uint64_t memo[MEMO_ENTRIES]; /* the upper half of a key, and the bits of a float */

/* A writer's entries last until it has changed about an eighth of the records. */
static uint64_t
memo_key(const struct kiln_query *query, uint64_t subject)
{
    const struct records_txn *state = query->state;
    const int bits = 64 - __builtin_clzll(query->record_count | 8);
    const uint64_t data[] = {(uintptr_t)extension_db(query->txn), query->options.container,
                             state->snapshot_id, (uint64_t)bits,
                             state->write ? 1 + (state->changes >> (bits - 4)) : 0};

    return ftk_checksum(data, sizeof(data), subject) | QUERY_SIGN;
}

double
query_memo_get(const struct kiln_query *query, uint64_t subject)
{
    const uint64_t key = memo_key(query, subject);
    const uint64_t entry = atomic_load_explicit(&memo[key % MEMO_ENTRIES], memory_order_relaxed);
    const uint32_t bits = (uint32_t)entry;
    float estimate;

    memcpy(&estimate, &bits, sizeof(estimate));
    return entry >> 32 == key >> 32 ? estimate : -1;
}

void
query_memo_put(const struct kiln_query *query, uint64_t subject, double *estimate_inout)
{
    const uint64_t key = memo_key(query, subject);
    const float estimate = (float)*estimate_inout;
    uint32_t bits;

    FTK_ASSERT(estimate >= 0);
    memcpy(&bits, &estimate, sizeof(bits));
    atomic_store_explicit(&memo[key % MEMO_ENTRIES], key >> 32 << 32 | bits, memory_order_relaxed);
    *estimate_inout = estimate;
}

static uint64_t
value_hash(const kiln_datum *value, uint64_t hash)
{
    if (query_type_is_text(value->type))
        return ftk_checksum(value->data, value->size, hash);
    return ftk_checksum(&value->integer, sizeof(value->integer), hash + value->type);
}

/* Of what the condition tests, with its values. */
static uint64_t
cond_hash(const struct kiln_query *query, const struct query_cond *cond, uint64_t hash)
{
    const struct query_slot *slot = &query->slots[cond->slot];
    const bool ranged = cond->test == TEST_INSIDE || cond->test == TEST_OUTSIDE;
    const uint64_t shape[] = {cond->op,
                              cond->test,
                              cond->collation,
                              slot->field,
                              query->slots[slot->parent].field,
                              ranged ? cond->low : 0,
                              ranged ? cond->high : 0};

    hash = ftk_checksum(shape, sizeof(shape), hash);
    if (cond->test == TEST_RANKS)
        hash = ftk_checksum(cond->ranks, cond->count * sizeof(*cond->ranks), hash);
    for (uint32_t i = 0; i < cond->count && cond->test >= TEST_TEXT; i++)
        hash = cond->test == TEST_VALUES
                   ? value_hash(&cond->values[i], hash)
                   : ftk_checksum(cond->texts[i].bytes, cond->texts[i].size, hash);
    for (const struct query_cond *child = cond->child; child != NULL; child = child->next)
        hash = cond_hash(query, child, hash);
    return hash;
}

/* ---- a sample -------------------------------------------------------------------------------- */

struct sample {
    struct kiln_query *query;
    uint64_t conjuncts;
    bool compares; /* they are equalities without values */
    uint32_t count, matches;
    uint64_t keys[PLACES_MAX * PLACE_IDS]; /* of each match: a hash, with its place below that */
};

static uint32_t
place_count(const struct kiln_query *query)
{
    const uint64_t count = query->record_count / RECORDS_PER_PLACE;

    return count < PLACES_MIN ? PLACES_MIN : count < PLACES_MAX ? (uint32_t)count : PLACES_MAX;
}

double
query_sample_cost(const struct kiln_query *query)
{
    return COST_FETCH * PLACE_IDS * place_count(query) / FIRST_ROUND_STEP +
           COST_SEEK * place_count(query);
}

/* Test the current record. */
static void
record_test(struct sample *sample, uint32_t place)
{
    const struct kiln_query *query = sample->query;
    uint64_t left = sample->conjuncts, hash = 0;

    sample->count++;
    for (const struct query_cond *cond = query->conjuncts; left != 0; cond = cond->next) {
        const struct query_cell *cell = &query->cells[cond->slot];

        if ((left & 1) != 0 &&
            (sample->compares ? cell->count == 0 : !query_cond_holds(query, cond)))
            return;
        if ((left & 1) != 0 && sample->compares)
            hash = ftk_checksum(cell->at, cell->size, hash);
        left >>= 1;
    }
    FTK_ASSERT(sample->matches < PLACES_MAX * PLACE_IDS);
    sample->keys[sample->matches++] = hash - hash % PLACES_MAX + place;
}

/* A malformed record is left for a run to report. */
static ftk_status
place_read(struct sample *sample, uint32_t place, uint64_t first, uint64_t end)
{
    struct kiln_query *query = sample->query;

    for (uint64_t id = first; id < end && id - first < PLACE_IDS; id++) {
        struct record_stored stored;
        struct extension_peek peek;
        uint8_t key[8];

        ftk_put_be64(key, id);
        ftk_put_le64(query->id, id);
        ftk_status rc = extension_peek(query->txn, query->container->coll,
                                       (kiln_slice){key, sizeof(key)}, &peek);
        if (rc == FTK_NOTFOUND || rc == FTK_TOOBIG)
            continue;
        if (rc != FTK_OK)
            return rc;
        kiln_slice body = peek.value;
        const bool is_whole = record_marks_get(&body, &stored) && !stored.in_parts;

        if (is_whole)
            rc = query_body_fill(query, &stored, &body);
        if (is_whole && rc == FTK_OK && query_record_split(query, body.data, body.size))
            record_test(sample, place);
        extension_peek_end(query->txn, &peek);
        if (rc != FTK_OK)
            return rc;
    }
    return FTK_OK;
}

/* The first id of each place, and then UINT64_MAX. */
static ftk_status
places_find(struct kiln_query *query, uint64_t ids_out[PLACES_MAX + 1], uint32_t *count_out)
{
    uint8_t bytes[PLACES_MAX * sizeof(uint64_t)];
    size_t offsets[2 * PLACES_MAX + 1];
    kiln_entries keys = {.size = sizeof(keys),
                         .bytes = bytes,
                         .bytes_capacity = sizeof(bytes),
                         .offsets = offsets,
                         .capacity = place_count(query) - 1};
    ftk_status rc = extension_keys_sample(query->txn, query->container->coll, &keys);

    ids_out[0] = 1;
    for (size_t i = 0; i < keys.count; i++) {
        const size_t size = offsets[2 * i + 1] - offsets[2 * i];
        uint8_t key[sizeof(uint64_t)] = {0};

        memcpy(key, bytes + offsets[2 * i], size < sizeof(key) ? size : sizeof(key));
        ids_out[i + 1] = ftk_get_be64(key);
    }
    ids_out[keys.count + 1] = UINT64_MAX;
    *count_out = (uint32_t)keys.count + 1;
    return rc;
}

/* Neighbours often agree, so only pairs from two places stand for the container.  A record agrees
 * at least with itself and with those neighbours.  *pairs_out: the former that agree. */
static double
agreement(struct sample *sample, uint32_t *pairs_out)
{
    const double count = sample->count;
    uint32_t equal = 0, near = 0, near_pairs = 0;

    qsort(sample->keys, sample->matches, sizeof(*sample->keys), ftk_u64_order);
    *pairs_out = 0;
    for (uint32_t i = 1; i < sample->matches; i++) {
        equal = sample->keys[i] / PLACES_MAX == sample->keys[i - 1] / PLACES_MAX ? equal + 1 : 0;
        near = sample->keys[i] == sample->keys[i - 1] ? near + 1 : 0;
        *pairs_out += equal - near;
        near_pairs += near;
    }
    return *pairs_out / (count * count / 2) +
           (1 + 2 * near_pairs / count) / (double)sample->query->record_count;
}

/* *share_inout is a guess.  It stays if no record can be read, or if none matches and it is low. */
static ftk_status
sample_take(struct sample *sample, double *share_inout)
{
    uint64_t ids[PLACES_MAX + 1];
    uint32_t places, found = 0;
    double share = *share_inout;
    ftk_status rc;

    sample->count = sample->matches = 0;
    FTK_TRY(places_find(sample->query, ids, &places));
    for (int round = 0; round < 2 && found < MATCHES_ENOUGH; round++) {
        for (uint32_t place = 0; place < places; place++)
            if ((place % FIRST_ROUND_STEP == FIRST_ROUND_STEP / 2) == (round == 0))
                FTK_TRY(place_read(sample, place, ids[place], ids[place + 1]));
        if (sample->count == 0)
            continue;
        found = sample->matches;
        share = sample->compares ? agreement(sample, &found)
                                 : (found > 0 ? found : 0.5) / sample->count;
    }
    if (sample->compares || found > 0 || share < *share_inout)
        *share_inout = share < 1 ? share : 1;
out:
    return rc;
}

/* ---- the estimate ---------------------------------------------------------------------------- */

static bool
has_values(const struct query_cond *cond)
{
    for (const struct query_cond *child = cond->child; child != NULL; child = child->next)
        if (!has_values(child))
            return false;
    return cond->test != TEST_TYPICAL;
}

/* Multiply *share_inout by the share of some conjuncts of one kind. */
static ftk_status
conjuncts_estimate(struct kiln_query *query, uint64_t conjuncts, bool compares, double *share_inout)
{
    uint64_t left = conjuncts, subject = 0;
    double guess = 1, values = 1, share;
    struct sample sample;
    ftk_status rc = FTK_OK;

    if (conjuncts == 0)
        return rc;
    for (const struct query_cond *cond = query->conjuncts; left != 0; cond = cond->next) {
        if ((left & 1) != 0) {
            subject = cond_hash(query, cond, subject);
            guess *= query_cond_selectivity(cond);
            values *= compares && cond->op == KILN_OP_IN ? TYPICAL_LIST : 1;
        }
        left >>= 1;
    }
    share = query_memo_get(query, subject);
    if (share < 0) {
        sample.query = query;
        sample.conjuncts = conjuncts;
        sample.compares = compares;
        share = guess;
        FTK_TRY(sample_take(&sample, &share));
        query_memo_put(query, subject, &share);
    }
    *share_inout *= values * share / (1 + (values - 1) * share); /* a list never has all values */
out:
    return rc;
}

ftk_status
query_sample_share(struct kiln_query *query, uint64_t known, double *share_out)
{
    uint64_t tested = 0, compared = 0, conjunct = 1;
    ftk_status rc;

    *share_out = 1;
    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next) {
        if ((known & conjunct) == 0) {
            if (conjunct != 0 && has_values(cond))
                tested |= conjunct;
            else if (conjunct != 0 && (cond->op == KILN_OP_EQ || cond->op == KILN_OP_IN))
                compared |= conjunct;
            else
                *share_out *= query_cond_selectivity(cond);
        }
        conjunct <<= 1;
    }
    FTK_TRY(conjuncts_estimate(query, tested, false, share_out));
    FTK_TRY(conjuncts_estimate(query, compared, true, share_out));
    FTK_ASSERT(*share_out >= 0 && *share_out <= 1.001);
out:
    return rc;
}
