/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_claims.c -- a partition's side of global indexes (README.md, partition_claim.h).
 *
 * A write of a record releases all its claims before the operation, and takes all afterwards.  What
 * remains when those cancel are the batch's *own* changes.  They are settled at its end, as the
 * engine checks unique indexes at the commit, so records may swap their values.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/schema_change.h"
#include "engine/records/store/index_digest.h"
#include "protocol/partitions/partition_claim.h"

enum {
    CHANGES_MAX = 250000,    /* of a prepared part; 29 bytes each fit its reply */
    GATHERED_MAX = 1 << 22,  /* changes in memory, until those that cancel are removed */
    OWNER_SPACE = INT32_MAX, /* of the owner's locks; no container has this number */
};

static_assert(sizeof(((struct partition_claim *)0)->digest) == INDEX_DIGEST_BYTES, "its size");

struct global {
    kiln_index index;
    kiln_container container;
    bool is_pending; /* only the pending schema has it */
};

/* ---- the global indexes ---- */

static void
globals_add(struct batch_claims *claims, const struct partition_schema *schema,
            const struct partition_schema *current)
{
    for (uint32_t i = 0; i < schema->index_count; i++) {
        const struct partition_index *index = &schema->indexes[i];
        struct global global = {index->id, index->container, schema != current};

        if (partition_index_is_global(schema, index) &&
            (schema == current ||
             !partition_index_is_global(current, partition_index_of(current, index->id))))
            ftk_buffer_add(&claims->globals, &global, sizeof(global));
    }
    if (schema->id_last > claims->id_last)
        claims->id_last = schema->id_last;
}

static ftk_status
globals_load(struct batch_step *step)
{
    struct partition_schema current = {0}, pending = {0};
    struct batch_claims *claims = &step->claims;
    struct partition_schema_state state;
    kiln_slice row = {0};
    kiln_coll coll;
    ftk_status rc;

    if (claims->has_globals)
        return FTK_OK;
    if ((rc = kiln_coll_open(step->txn, BATCH_RULES, 0, &coll)) == FTK_OK)
        rc = kiln_get(step->txn, coll, BATCH_STATE_KEY, strlen(BATCH_STATE_KEY), &row);
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    FTK_TRY(partition_schema_state_decode((struct ftk_span){row.data, row.size}, &state));
    FTK_TRY(partition_schema_read(state.current, &current));
    FTK_TRY(partition_schema_read(state.pending, &pending));
    globals_add(claims, &current, &current);
    globals_add(claims, &pending, &current);
    FTK_TRY(ftk_buffer_status(&claims->globals));
    claims->has_globals = true;
out:
    partition_schema_release(&current);
    partition_schema_release(&pending);
    return rc;
}

static const struct global *
global_find(const struct batch_claims *claims, kiln_index index)
{
    const struct global *globals = (const void *)claims->globals.bytes;

    FTK_ASSERT(claims->has_globals);
    for (size_t i = 0; i < claims->globals.size / sizeof(*globals); i++)
        if (globals[i].index == index)
            return &globals[i];
    return NULL;
}

ftk_status
batch__claims_await(struct batch_step *step, kiln_index index)
{
    ftk_status rc = globals_load(step);

    if (rc == FTK_OK && index > step->claims.id_last)
        return FTK_ANSWER(FTK_NOT_LEADER, "the partition is changing its schema");
    return rc;
}

void
batch__claims_release(struct batch_claims *claims)
{
    ftk_buffer_release(&claims->globals);
    ftk_buffer_release(&claims->own);
    ftk_buffer_release(&claims->received);
    ftk_buffer_release(&claims->digests);
    *claims = (struct batch_claims){0};
}

ftk_status
batch_claim_key_set(kiln_index index, const kiln_datum *values, const uint32_t *collations,
                    uint32_t count, struct partition_claim *claim)
{
    ftk_put_be32(claim->index, index);
    return index_digest_of(values, collations, count, claim->digest);
}

/* ---- the batch's own changes ---- */

static int
digest_compare(const void *a, const void *b)
{
    return memcmp(a, b, INDEX_DIGEST_BYTES);
}

static int
holder_compare(const void *a, const void *b)
{
    return memcmp(a, b, offsetof(struct partition_claim, takes));
}

static ftk_status
own_cancel(struct ftk_buffer *own)
{
    struct partition_claim *claims = (void *)own->bytes;
    size_t count = own->size / sizeof(*claims), kept = 0;

    if (count > 1)
        qsort(claims, count, sizeof(*claims), holder_compare);
    for (size_t first = 0, end; first < count; first = end) {
        int sum = 0;

        for (end = first; end < count && holder_compare(&claims[first], &claims[end]) == 0; end++)
            sum += claims[end].takes ? 1 : -1;
        FTK_REQUIRE(sum >= -1 && sum <= 1);
        if (sum != 0) {
            claims[kept] = claims[first];
            claims[kept++].takes = sum > 0;
        }
    }
    own->size = kept * sizeof(*claims);
    return FTK_OK;
}

static ftk_status
changes_refuse(void)
{
    return FTK_FAIL(FTK_TOOBIG,
                    "a transaction changes at most %d values of unique indexes that lack the "
                    "partition key, in each partition",
                    CHANGES_MAX);
}

/* A value that the record repeats is one claim. */
ftk_status
batch__claims_gather(struct batch_step *step, kiln_index index, uint64_t id, bool takes)
{
    struct ftk_buffer *digests = &step->claims.digests, *own = &step->claims.own;
    struct partition_claim claim = {.takes = takes};
    ftk_status rc;

    ftk_buffer_clear(digests);
    rc = index_digests_add(step->txn, index, id, digests);
    if (rc != FTK_OK || digests->size == 0)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    if (own->size / sizeof(claim) > GATHERED_MAX) {
        if ((rc = own_cancel(own)) != FTK_OK)
            return rc;
        if (own->size / sizeof(claim) > GATHERED_MAX / 2)
            return changes_refuse();
    }
    qsort(digests->bytes, digests->size / INDEX_DIGEST_BYTES, INDEX_DIGEST_BYTES, digest_compare);
    ftk_put_be32(claim.index, index);
    ftk_put_be64(claim.id, id);
    for (size_t at = 0; at < digests->size; at += INDEX_DIGEST_BYTES) {
        if (at > 0 && digest_compare(claim.digest, digests->bytes + at) == 0)
            continue;
        memcpy(claim.digest, digests->bytes + at, INDEX_DIGEST_BYTES);
        ftk_buffer_add(own, &claim, sizeof(claim));
    }
    return ftk_buffer_status(own);
}

/* The owners of a prepared part's claims have parts of their own, so a replay gathers nothing. */
ftk_status
batch__claims_note(struct batch_step *step, uint64_t id, bool takes)
{
    const struct global *globals;
    ftk_status rc = FTK_OK;

    if (!step->rules.has_global || step->locks.mode == BATCH_REPLAYS)
        return rc;
    FTK_TRY(globals_load(step));
    globals = (const void *)step->claims.globals.bytes;
    for (size_t i = 0; i < step->claims.globals.size / sizeof(*globals); i++)
        if (globals[i].container == step->container && !globals[i].is_pending)
            FTK_TRY(batch__claims_gather(step, globals[i].index, id, takes));
out:
    return rc;
}

static ftk_status
claim_lock(struct batch_step *step, uint32_t space, const struct partition_claim *claim)
{
    return batch__lock(step,
                       (struct batch_lock){space, ftk_get_le32(claim->digest), BATCH_LOCK_WRITES});
}

/* The partition's index also checks its own records.  It must not refuse a value that a committed
 * part will remove, nor refuse such a part when it is finished.  So the values are locked here
 * too. */
static ftk_status
own_check(struct batch_step *step)
{
    const struct partition_claim *own = (const void *)step->claims.own.bytes;
    ftk_status rc;

    FTK_TRY(own_cancel(&step->claims.own));
    for (size_t i = 0; i < step->claims.own.size / sizeof(*own); i++) {
        const struct global *global = global_find(&step->claims, ftk_get_be32(own[i].index));

        FTK_REQUIRE(global != NULL);
        FTK_TRY(claim_lock(step, global->container, &own[i]));
    }
    rc = kiln_records_flush(step->txn);
out:
    return rc;
}

/* ---- the owner ---- */

static ftk_status
duplicate_refuse(struct batch_step *step, kiln_index index, uint64_t a, uint64_t b)
{
    kiln_index_info info = {.size = sizeof(info)};
    ftk_status rc = kiln_index_describe(step->txn, index, &info);

    if (rc != FTK_OK)
        return rc;
    return FTK_FAIL(FTK_EXISTS,
                    "index '%.150s' is unique: records %" PRIu64 " and %" PRIu64
                    " have the same values",
                    info.name, a < b ? a : b, a < b ? b : a);
}

/* *id_out is 0 if no record has the claim. */
static ftk_status
holder_read(struct batch_step *step, kiln_coll coll, const struct partition_claim *claim,
            uint64_t *id_out)
{
    kiln_slice value;
    ftk_status rc = kiln_get(step->txn, coll, claim, PARTITION_CLAIM_KEY_BYTES, &value);

    *id_out = 0;
    if (rc == FTK_OK && value.size != sizeof(claim->id))
        rc = FTK_FAIL(FTK_CORRUPT, "the collection " BATCH_CLAIMS " has an invalid entry");
    if (rc == FTK_OK)
        *id_out = ftk_get_be64(value.data);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* Repeating a change has no effect.  Neither has a change of an index that was dropped. */
static ftk_status
change_apply(struct batch_step *step, kiln_coll coll, const struct partition_claim *claim)
{
    kiln_index index = ftk_get_be32(claim->index);
    uint64_t id = ftk_get_be64(claim->id), holder = 0;
    ftk_status rc;

    if (global_find(&step->claims, index) == NULL)
        return FTK_OK;
    FTK_TRY(claim_lock(step, OWNER_SPACE, claim));
    batch__note(step, (struct batch_note){
                          .kind = BATCH_NOTE_KEY,
                          .collection = {(const uint8_t *)BATCH_CLAIMS, strlen(BATCH_CLAIMS)},
                          .key = partition_claim_key(claim)});
    if (claim->takes) {
        rc = kiln_put(step->txn, coll, claim, PARTITION_CLAIM_KEY_BYTES, claim->id,
                      sizeof(claim->id), KILN_PUT_INSERT);
        if (rc != FTK_EXISTS)
            goto out;
    }
    FTK_TRY(holder_read(step, coll, claim, &holder));
    if (!claim->takes && holder == id)
        rc = kiln_delete(step->txn, coll, claim, PARTITION_CLAIM_KEY_BYTES);
    else if (claim->takes && holder != id)
        rc = duplicate_refuse(step, index, holder, id);
out:
    return rc;
}

/* Releases come first. */
static ftk_status
changes_apply(struct batch_step *step, const struct ftk_buffer *changes)
{
    const struct partition_claim *claims = (const void *)changes->bytes;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(changes));
    FTK_TRY(kiln_coll_open(step->txn, BATCH_CLAIMS, KILN_COLL_CREATE, &coll));
    for (int takes = 0; takes <= 1; takes++)
        for (size_t i = 0; i < changes->size / sizeof(*claims); i++)
            if (claims[i].takes == takes)
                FTK_TRY(change_apply(step, coll, &claims[i]));
out:
    return rc;
}

static ftk_status
unclaimed_refuse(struct batch_step *step, const struct partition_claim *claim)
{
    kiln_index_info info = {.size = sizeof(info)};
    ftk_status rc = kiln_index_describe(step->txn, ftk_get_be32(claim->index), &info);

    if (rc != FTK_OK)
        return rc;
    step->code = "UNCLAIMED";
    return FTK_FAIL(FTK_INVALID,
                    "unique index '%.60s' spans all partitions, so the write needs a newer client, "
                    "or KILN.TXN with the name of the whole database",
                    info.name);
}

/* A prepared part cannot apply even the claims that it owns: another part may release them. */
ftk_status
batch__claims_settle(struct batch_step *step)
{
    struct batch_claims *claims = &step->claims;
    const struct partition_claim *own = (const void *)claims->own.bytes;
    ftk_status rc;

    FTK_TRY(own_check(step));
    for (size_t i = 0; i < claims->own.size / sizeof(*own); i++)
        if (step->locks.mode == BATCH_PREPARES || !batch__owns(step, partition_claim_key(&own[i])))
            FTK_TRY(unclaimed_refuse(step, &own[i]));
    ftk_buffer_add(&claims->received, own, claims->own.size);
    if (claims->received.size > 0 || claims->received.failed)
        FTK_TRY(changes_apply(step, &claims->received));
    ftk_buffer_clear(&claims->own);
    ftk_buffer_clear(&claims->received);
out:
    return rc;
}

/* ---- the operations ---- */

static bool
has_token(const struct batch *batch)
{
    const struct batch_operation *operation;

    for (size_t n = 0; n < batch->count; n += 1 + operation->arity)
        if ((operation = batch_operation_find(batch->arguments[n]))->id == BATCH_OP_TOKEN)
            return true;
    return false;
}

/* CLAIMS: the client takes the part's own changes to their owners. */
ftk_status
batch__claims_run(struct batch_step *step)
{
    struct ftk_buffer *own = &step->claims.own;
    ftk_status rc;

    if (step->locks.mode != BATCH_PREPARES || !batch__is_word(step->arguments[0], "prepare"))
        return FTK_FAIL(FTK_INVALID, "it is a step of the client's protocol between partitions");
    if (has_token(step->batch)) /* it would precede the commit of the records */
        return FTK_FAIL(FTK_INVALID, "a batch that changes a unique index without the partition "
                                     "key spans partitions, so it cannot have TOKEN");
    FTK_TRY(step->rules.lacks_fields ? FTK_OK : own_check(step));
    if (own->size / sizeof(struct partition_claim) > CHANGES_MAX)
        FTK_TRY(changes_refuse());
    resp_bulk(step->out, own->bytes, own->size);
    ftk_buffer_clear(own);
out:
    return rc;
}

/* An owner takes the claims of a backfill while the index is pending there, and those of
 * transactions afterwards.  So a late claim of a backfill never follows its release. */
static ftk_status
claim_receive(struct batch_step *step, const struct partition_claim *claim)
{
    const struct global *global = global_find(&step->claims, ftk_get_be32(claim->index));
    const bool is_pending = global != NULL && global->is_pending;
    const bool is_backfill = step->locks.mode == BATCH_OBEYS && !step->batch->decides;

    if (is_pending && !is_backfill)
        return FTK_ANSWER(FTK_NOT_LEADER, "the partition is changing its schema");
    if (is_pending || !is_backfill)
        ftk_buffer_add(&step->claims.received, claim, sizeof(*claim));
    return FTK_OK;
}

/* CLAIM changes */
ftk_status
batch__claim_run(struct batch_step *step)
{
    const struct ftk_span changes = step->arguments[0];
    const struct partition_claim *claims = (const void *)changes.bytes;
    ftk_status rc = FTK_OK;

    if (step->rules.count == 0 || changes.size % sizeof(*claims) != 0)
        return FTK_FAIL(FTK_INVALID, "it is a step of the client's protocol between partitions");
    for (size_t i = 0; i < changes.size / sizeof(*claims); i++) {
        if (claims[i].takes > 1 || ftk_get_be64(claims[i].id) == 0)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "a claim is malformed"));
        FTK_TRY(batch__claims_await(step, ftk_get_be32(claims[i].index)));
        if (!batch__owns(step, partition_claim_key(&claims[i]))) {
            step->code = "WRONGPARTITION";
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the claim belongs to another partition"));
        }
        FTK_TRY(claim_receive(step, &claims[i]));
    }
    resp_status(step->out, "CLAIMED");
out:
    return rc;
}

/* HOLDER ""|NONE key.  The claims of an index are exact only while it is committed. */
ftk_status
batch__holder_run(struct batch_step *step)
{
    const bool checks = batch__is_word(step->arguments[0], "none");
    const struct ftk_span key = step->arguments[1];
    struct partition_claim claim = {0};
    const struct global *global;
    uint64_t id = 0;
    kiln_coll coll;
    bool knows;
    ftk_status rc;

    if (step->rules.count == 0 || key.size != PARTITION_CLAIM_KEY_BYTES ||
        (!checks && step->arguments[0].size > 0))
        return FTK_FAIL(FTK_INVALID, "it is a step of the client's protocol between partitions");
    memcpy(&claim, key.bytes, key.size);
    FTK_TRY(globals_load(step));
    global = global_find(&step->claims, ftk_get_be32(claim.index));
    knows = global != NULL && !global->is_pending;
    FTK_TRY(batch__lock(step, (struct batch_lock){OWNER_SPACE, ftk_get_le32(claim.digest), 0}));
    if ((rc = kiln_coll_open(step->txn, BATCH_CLAIMS, 0, &coll)) != FTK_NOTFOUND)
        FTK_TRY(rc != FTK_OK ? rc : holder_read(step, coll, &claim, &id));
    if (checks && (!knows || id != 0))
        FTK_TRY(FTK_FAIL(FTK_CONFLICT, "a record has taken the unique value"));
    step->rows.found_id = id;
    step->rows.found_count = knows ? id != 0 : UINT64_MAX;
    if (checks)
        resp_status(step->out, "OK");
    else if (knows)
        resp_integer(step->out, (int64_t)id);
    else
        resp_null(step->out);
    rc = FTK_OK;
out:
    return rc;
}

ftk_status
batch__claims_drop(kiln_txn *txn, kiln_index index)
{
    uint8_t bounds[2][4];
    const kiln_slice low = {bounds[0], sizeof(bounds[0])}, high = {bounds[1], sizeof(bounds[1])};
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, BATCH_CLAIMS, 0, &coll);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    ftk_put_be32(bounds[0], index);
    ftk_put_be32(bounds[1], index + 1);
    return kiln_delete_range(txn, coll, &low, &high, NULL);
}
