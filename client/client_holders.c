/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_holders.c -- see client_holders.h. */
#include "client/client_holders.h"

#include "batch/batch.h"
#include "client/client_internal.h"
#include "ftk/mem.h"

enum { GUARD_WORDS_MAX = 1 + BATCH_ARITY_MAX, HOLDER_WORDS = 3 };

/* ---- the claims of the values ---- */

/* Do equal values have equal digests?  The keys of other collations depend on a node's release. */
static bool
equality_fits(const struct partition_schema *schema, const struct partition_index_part *part,
              const struct client_equality *equality)
{
    const struct partition_field *field = partition_field_of(schema, part->field);
    const char *collation = equality->collation == KILN_NOCASE ? "nocase" : "";

    if (field == NULL || part->path_count != 0 || part->field != equality->field ||
        (equality->collation != 0 && equality->collation != KILN_NOCASE) ||
        strcmp(part->transform, collation) != 0)
        return false;
    for (uint32_t i = 0; i < equality->count; i++) {
        const uint32_t type = equality->values[i].type;

        if (type == KILN_DATUM_NULL || type >= KILN_GROUP ||
            (type != field->type && field->type != PARTITION_ANY))
            return false;
    }
    return true;
}

/* Choose an equality for each part.  Returns the number of combinations of their values, or 0 if
 * the index does not serve them. */
static uint64_t
index_match(const struct client_holders *holders, const struct partition_index *index,
            const struct client_equality *equalities, uint32_t count, uint32_t *chosen_out)
{
    uint64_t combinations = 1;

    if (index->container != holders->container || index->background ||
        !partition_index_is_global(holders->schema, index))
        return 0;
    for (uint32_t p = 0; p < index->part_count; p++) {
        uint32_t n = 0;

        while (n < count && !equality_fits(holders->schema, &index->parts[p], &equalities[n]))
            n++;
        if (n == count)
            return 0;
        chosen_out[p] = n;
        if ((combinations *= equalities[n].count) > holders->call->map->partition_count / 2)
            return 0;
    }
    return combinations;
}

static int
claim_compare(const void *a, const void *b)
{
    return memcmp(a, b, PARTITION_CLAIM_KEY_BYTES);
}

static ftk_status
claim_add(struct client_holders *holders, const struct partition_index *index,
          const struct client_equality *equalities, const uint32_t *chosen, uint64_t combination)
{
    const struct partition_claim *claims = (const void *)holders->claims.bytes;
    uint32_t collations[PARTITION_SCHEMA_PARTS_MAX];
    kiln_datum values[PARTITION_SCHEMA_PARTS_MAX];
    struct partition_claim claim = {0};
    ftk_status rc;

    for (uint32_t p = 0; p < index->part_count; p++) {
        const struct client_equality *equality = &equalities[chosen[p]];

        values[p] = equality->values[combination % equality->count];
        collations[p] = equality->collation;
        combination /= equality->count;
    }
    FTK_TRY(batch_claim_key_set(index->id, values, collations, index->part_count, &claim));
    for (size_t i = 0; i < holders->claims.size / sizeof(claim); i++)
        if (claim_compare(&claims[i], &claim) == 0)
            goto out;
    ftk_buffer_add(&holders->claims, &claim, sizeof(claim));
    rc = ftk_buffer_status(&holders->claims);
out:
    return rc;
}

/* ---- asking the owners ---- */

/* Returns false if the owner cannot tell. */
static bool
holder_take(const kiln_reply *reply, size_t at, struct partition_claim *claim)
{
    const kiln_reply *holder = reply != NULL && reply->type == KILN_REPLY_ARRAY && reply->count > at
                                   ? &reply->elements[at]
                                   : NULL;

    if (holder == NULL || holder->type != KILN_REPLY_INT)
        return false;
    ftk_put_be64(claim->id, (uint64_t)holder->integer);
    return true;
}

static ftk_status
owners_ask(struct client_holders *holders)
{
    struct partition_claim *claims = (void *)holders->claims.bytes;
    const size_t count = holders->claims.size / sizeof(*claims);
    const size_t rider_count = count == 1 ? holders->rider_count : 0;
    const size_t word_count = holders->guard_count + HOLDER_WORDS + rider_count;
    const size_t holder_at = holders->guard_count > 0;
    struct client_request *requests = NULL;
    struct ftk_span *words = NULL;
    ftk_status rc;

    FTK_ASSERT(count > 0 && holders->guard_count <= GUARD_WORDS_MAX);
    FTK_TRY(FTK_NEW_ARRAY(&requests, count));
    FTK_TRY(FTK_NEW_ARRAY(&words, count * word_count));
    for (size_t i = 0; i < count; i++) {
        struct ftk_span *at = words + i * word_count;
        const struct ftk_span key = partition_claim_key(&claims[i]);

        requests[i] =
            (struct client_request){.command = CLIENT_TXN,
                                    .partition = partition_map_of_key(holders->call->map, key),
                                    .arguments = at,
                                    .count = word_count};
        for (size_t n = 0; n < holders->guard_count; n++)
            *at++ = holders->guard[n];
        at[0] = client__text("HOLDER");
        at[1] = client__text("");
        at[2] = key;
        for (size_t n = 0; n < rider_count; n++)
            at[HOLDER_WORDS + n] = holders->rider[n];
    }
    rc = client_send(holders->call, requests, count);
    if (rc == FTK_OK && rider_count > 0 && requests->reply->count == holder_at + 2)
        rc = holders->rider_take(holders->context, requests->partition,
                                 &requests->reply->elements[holder_at + 1]);
    for (size_t i = 0; i < count; i++) {
        if (!holder_take(requests[i].reply, holder_at, &claims[i]))
            holders->used = 0;
        if (requests[i].retired)
            rc = FTK_OK;
        kiln_client_reply_free(requests[i].reply);
    }
out:
    ftk_free(requests);
    ftk_free(words);
    return rc;
}

ftk_status
client_holders_find(struct client_holders *holders, const struct client_equality *equalities,
                    uint32_t count)
{
    const struct partition_schema *schema = holders->schema;
    uint32_t chosen[PARTITION_SCHEMA_PARTS_MAX];
    ftk_status rc = FTK_OK;

    FTK_ASSERT(count <= 32 && holders->used == 0 && holders->claims.size == 0);
    for (uint32_t i = 0; i < schema->index_count; i++) {
        const struct partition_index *index = &schema->indexes[i];
        const uint64_t combinations = index_match(holders, index, equalities, count, chosen);

        if (combinations == 0)
            continue;
        for (uint64_t n = 0; n < combinations; n++)
            FTK_TRY(claim_add(holders, index, equalities, chosen, n));
        for (uint32_t p = 0; p < index->part_count; p++)
            holders->used |= UINT32_C(1) << chosen[p];
        return owners_ask(holders);
    }
out:
    return rc;
}
