/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_rank_mean.c -- the mean length of a table's documents, kept from search to search.
 *
 * A *census* divides all record ids into *pieces*.  A piece has the words of its first
 * PIECE_RECORDS records, and the stamp of its ids (kiln_container_stamp).  Up to MEAN_RECORDS_MAX
 * records, it has no further ones, so the mean is exact.  In a larger table the pieces are a sample.
 *
 * A search reads only the pieces whose stamps have changed.  It finds them from the top down: it
 * compares the stamp of the table, then those of *groups* of pieces, then those of the pieces.
 *
 * A census never changes, and is validated against the data alone.  So any session may use it, on
 * any snapshot, and it does not matter who has written.  The process keeps the latest ones, because
 * a node opens a session for each request.
 */
#include <math.h>
#include <stdlib.h>

#include "sql/read/sql_rank_internal.h"

enum {
    MEAN_RECORDS_MAX = 100000,
    PIECE_RECORDS = 32,
    GROUP_PIECES = 32,
    PIECES_MAX = 4 * MEAN_RECORDS_MAX / PIECE_RECORDS, /* with more, most are nearly empty */
    CENSUSES_KEPT = 32,
    LOCK_TRIES = 10000,
};

struct piece {
    uint64_t id_first; /* it ends before the next piece */
    uint64_t records, words;
    uint64_t stamp;       /* 0: it matches nothing */
    uint64_t group_stamp; /* if it is the first of a group */
};

struct census {
    atomic_uint references;
    const kiln_db *db; /* only to find it; the stamps tell databases at one address apart */
    kiln_container container;
    struct sql_scorer_path paths[SQL_SCORER_COLUMNS_MAX];
    uint64_t stride; /* one record in so many is read */
    uint64_t stamp;
    double mean;
    struct piece *pieces;
    uint32_t count, capacity;
};

/* ---- the censuses of the process ------------------------------------------------------------- */

static struct {
    atomic_flag locked;
    struct census *at[CENSUSES_KEPT]; /* the one that was used last comes first */
} kept = {.locked = ATOMIC_FLAG_INIT};

/* A thread that cannot get the lock does without, so none waits for ever after a fork. */
static bool
kept_lock(void)
{
    for (int tries = 0; tries < LOCK_TRIES; tries++)
        if (!atomic_flag_test_and_set(&kept.locked))
            return true;
    return false;
}

static void
census_release(struct census *census)
{
    if (census == NULL || atomic_fetch_sub(&census->references, 1) != 1)
        return;
    free(census->pieces);
    free(census);
}

/* The extension can be unloaded. */
__attribute__((destructor)) static void
kept_release(void)
{
    if (!kept_lock())
        return;
    for (int i = 0; i < CENSUSES_KEPT; i++) {
        census_release(kept.at[i]);
        kept.at[i] = NULL;
    }
    atomic_flag_clear(&kept.locked);
}

/* Returns the scorer's kept census with a reference, or NULL.  `newer`, unless it is NULL, takes its
 * place. */
static struct census *
census_exchange(const struct sql_scorer *scorer, struct census *newer)
{
    struct census *found = NULL, *dropped = NULL;
    int place = 0;

    if (!kept_lock())
        return NULL;
    for (; place < CENSUSES_KEPT && found == NULL; place++) {
        struct census *census = kept.at[place];

        if (census != NULL && census->db == scorer->sql->db &&
            census->container == scorer->container &&
            memcmp(census->paths, scorer->paths, sizeof(census->paths)) == 0)
            found = census;
    }
    if (found != NULL || newer != NULL) {
        dropped = found == NULL ? kept.at[place - 1] : NULL;
        memmove((void *)(kept.at + 1), (void *)kept.at, (size_t)(place - 1) * sizeof(*kept.at));
        kept.at[0] = newer != NULL ? newer : found;
        atomic_fetch_add(&kept.at[0]->references, 1);
    }
    atomic_flag_clear(&kept.locked);
    census_release(dropped);
    return found;
}

/* ---- taking a census ------------------------------------------------------------------------- */

struct taking {
    struct sql_scorer *scorer;
    struct census *census;
    uint64_t id_read; /* the last one */
};

static kiln_status
piece_add(struct taking *taking, struct piece piece)
{
    struct census *census = taking->census;

    SQL_REQUIRE(taking->scorer->sql,
                census->count == 0 ? piece.id_first == 1
                                   : piece.id_first > census->pieces[census->count - 1].id_first);
    if (census->count == census->capacity) {
        uint32_t capacity = 2 * census->capacity + GROUP_PIECES;
        struct piece *pieces = realloc(census->pieces, capacity * sizeof(*pieces));

        if (pieces == NULL)
            return sql_no_memory(taking->scorer->sql);
        census->pieces = pieces;
        census->capacity = capacity;
    }
    census->pieces[census->count++] = piece;
    return KILN_OK;
}

/* The stamp of up to `count` pieces. */
static kiln_status
pieces_stamp(const struct sql_scorer *scorer, const struct census *census, uint32_t first,
             uint32_t count, uint64_t *stamp_out)
{
    const uint64_t id_last =
        count < census->count - first ? census->pieces[first + count].id_first - 1 : UINT64_MAX;

    return sql_kiln(scorer->sql,
                    kiln_container_stamp(scorer->sql->txn, scorer->container,
                                         census->pieces[first].id_first, id_last, stamp_out));
}

static kiln_status
document_add(void *context, uint64_t id, uint64_t words)
{
    struct taking *taking = context;
    struct census *census = taking->census;
    kiln_status rc = KILN_OK;

    if (census->pieces[census->count - 1].records == PIECE_RECORDS)
        SQL_TRY(piece_add(taking, (struct piece){.id_first = id}));
    census->pieces[census->count - 1].records++;
    census->pieces[census->count - 1].words += words;
    taking->id_read = id;
out:
    return rc;
}

/* Add the pieces of these ids.  A sample reads the records of one, and then skips as many ids as
 * stride - 1 pieces would have. */
static kiln_status
ids_read(struct taking *taking, uint64_t id_first, uint64_t id_last)
{
    const uint64_t skipped = PIECE_RECORDS * (taking->census->stride - 1);
    kiln_status rc;

    SQL_TRY(piece_add(taking, (struct piece){.id_first = id_first}));
    do {
        taking->id_read = 0;
        SQL_TRY(sql_scorer_lengths(taking->scorer, id_first, id_last,
                                   skipped > 0 ? PIECE_RECORDS : 0, document_add, taking));
        id_first = taking->id_read + skipped + 1;
    } while (skipped > 0 && taking->id_read != 0 && id_last - taking->id_read > skipped);
out:
    return rc;
}

/* Copy the pieces that are unchanged, and read each run of the others again. */
static kiln_status
pieces_renew(struct taking *taking, const struct census *old)
{
    uint64_t stale_first = 0, stamp;
    bool group_holds = false;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < old->count; i++) {
        const struct piece *piece = &old->pieces[i];

        if (i % GROUP_PIECES == 0) {
            SQL_TRY(pieces_stamp(taking->scorer, old, i, GROUP_PIECES, &stamp));
            group_holds = stamp != 0 && stamp == piece->group_stamp;
        }
        if (!group_holds)
            SQL_TRY(pieces_stamp(taking->scorer, old, i, 1, &stamp));
        if (!group_holds && (stamp == 0 || stamp != piece->stamp)) {
            stale_first = stale_first != 0 ? stale_first : piece->id_first;
            continue;
        }
        if (stale_first != 0)
            SQL_TRY(ids_read(taking, stale_first, piece->id_first - 1));
        stale_first = 0;
        SQL_TRY(piece_add(taking, *piece));
    }
    if (stale_first != 0)
        rc = ids_read(taking, stale_first, UINT64_MAX);
out:
    return rc;
}

/* Stamp the new pieces and all groups, and compute the mean. */
static kiln_status
census_complete(const struct sql_scorer *scorer, struct census *census)
{
    uint64_t records = 0, words = 0;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < census->count; i++) {
        struct piece *piece = &census->pieces[i];

        SQL_REQUIRE(scorer->sql, piece->records <= PIECE_RECORDS);
        if (i % GROUP_PIECES == 0)
            SQL_TRY(pieces_stamp(scorer, census, i, GROUP_PIECES, &piece->group_stamp));
        if (piece->stamp == 0)
            SQL_TRY(pieces_stamp(scorer, census, i, 1, &piece->stamp));
        records += piece->records;
        words += piece->words;
    }
    /* A sample may miss every text, although a record matches. */
    census->mean = fmax((double)words, 1) / fmax((double)records, 1);
out:
    return rc;
}

kiln_status
sql_scorer_mean_find(struct sql_scorer *scorer, uint64_t records)
{
    const uint64_t stride = records > 0 ? (records - 1) / MEAN_RECORDS_MAX + 1 : 1;
    kiln_sql *sql = scorer->sql;
    struct census *old = census_exchange(scorer, NULL), *census = NULL;
    const bool builds_on = old != NULL && old->stride == stride && old->count <= PIECES_MAX;
    uint64_t stamp;
    kiln_status rc;

    SQL_KILN(sql, kiln_container_stamp(sql->txn, scorer->container, 1, UINT64_MAX, &stamp));
    if (builds_on && stamp != 0 && stamp == old->stamp) {
        scorer->length_mean = old->mean;
        goto out;
    }
    census = calloc(1, sizeof(*census));
    if (census == NULL) {
        rc = sql_no_memory(sql);
        goto out;
    }
    atomic_init(&census->references, 1);
    census->db = sql->db;
    census->container = scorer->container;
    memcpy(census->paths, scorer->paths, sizeof(census->paths));
    census->stride = stride;
    census->stamp = stamp;
    struct taking taking = {scorer, census, 0};
    SQL_TRY(builds_on ? pieces_renew(&taking, old) : ids_read(&taking, 1, UINT64_MAX));
    SQL_TRY(census_complete(scorer, census));
    scorer->length_mean = census->mean;
    census_release(census_exchange(scorer, census));
out:
    census_release(census);
    census_release(old);
    return rc;
}
