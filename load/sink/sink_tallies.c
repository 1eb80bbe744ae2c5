/* SPDX-License-Identifier: Apache-2.0 */
/* load/sink/sink_tallies.c -- see sink_tallies.h. */
#include "load/sink/sink_tallies.h"

#include <inttypes.h>

#include "ftk/mem.h"
#include "ftk/random.h"
#include "protocol/partitions/partition_page.h"

enum { CLAIMS_MAX = 16, CLAIM_WORDS = 8, NAME_BYTES = 8, PREFIX_BYTES = 24 };

/* ---- requests ---- */

ftk_status
sink__ledger_open(struct sink_ledger *ledger, kiln_client *client, const kiln_client_call *options)
{
    *ledger = (struct sink_ledger){.client = client, .options = *options};
    if (ledger->options.timeout_ms == 0)
        ledger->options.timeout_ms = LOAD_PATIENCE_MS;
    return kiln_client_batch_new(&ledger->batch);
}

void
sink__ledger_close(struct sink_ledger *ledger)
{
    kiln_client_batch_free(ledger->batch);
    ledger->batch = NULL;
}

void
sink__ledger_add(struct sink_ledger *ledger, const char *name, struct ftk_span key,
                 struct ftk_span word)
{
    const struct ftk_span words[] = {load_text(name), load_text(LOAD_MARKS), key, word};
    const size_t count = word.bytes != NULL ? 4 : 3;

    if (ledger->spool != NULL)
        (void)load_spool_add(ledger->spool, words, count);
    else
        client_batch_add(ledger->batch, words, count);
}

void
sink__ledger_expect(struct sink_ledger *ledger, struct ftk_span key, struct ftk_span value)
{
    if (value.bytes != NULL)
        sink__ledger_add(ledger, "KEYEQUALS", key, value);
    else
        sink__ledger_add(ledger, "KEYEXPECT", key, load_text("ABSENT"));
}

ftk_status
sink__ledger_overtaken(void)
{
    return FTK_FAIL(
        FTK_CONFLICT,
        "another command is loading the same file, or began while the container was empty; let that one finish");
}

ftk_status
sink__ledger_run(struct sink_ledger *ledger, kiln_reply **reply_out)
{
    ftk_status rc;

    FTK_ASSERT(ledger->spool == NULL || reply_out == NULL);
    if (ledger->spool != NULL)
        return FTK_OK;
    rc = load_batch_run(ledger->client, ledger->outer, ledger->batch, &ledger->options, reply_out);
    kiln_client_batch_clear(ledger->batch);
    return rc == FTK_CONFLICT ? sink__ledger_overtaken() : load_plain(rc);
}

ftk_status
sink__ledger_read(struct sink_ledger *ledger, struct ftk_span prefix, struct ftk_buffer *rows)
{
    struct ftk_buffer low = {0}, high = {0};
    uint64_t limit = LOAD_PAGE_ROWS;
    kiln_reply *reply = NULL;
    bool more = true;
    ftk_status rc;

    ftk_buffer_u8(&low, '[');
    ftk_buffer_add(&low, prefix.bytes, prefix.size);
    ftk_buffer_u8(&high, '(');
    ftk_buffer_add(&high, prefix.bytes, prefix.size);
    if (prefix.size == 0) /* all marks, and no witness */
        ftk_buffer_u8(&high, LOAD_WITNESS_PREFIX - 1);
    FTK_TRY(ftk_buffer_status(&high));
    while (high.bytes[high.size - 1] == UINT8_MAX)
        high.size--;
    FTK_ASSERT(high.size > 1);
    high.bytes[high.size - 1]++;
    while (more && (rc = ftk_buffer_status(&low)) == FTK_OK) {
        char number[LOAD_NUMBER_BYTES];
        const size_t sizes[] = {strlen("KEYRANGE"), strlen(LOAD_MARKS), low.size, high.size,
                                load_number(number, limit).size};
        const char *texts[] = {"KEYRANGE", LOAD_MARKS, (char *)low.bytes, (char *)high.bytes,
                               number};

        kiln_client_reply_free(reply);
        (void)kiln_client_batch_words(ledger->batch, 5, texts, sizes);
        if (load_page_shrinks(rc = sink__ledger_run(ledger, &reply), &limit))
            continue;
        FTK_TRY(rc);
        FTK_TRY(load_array_check(reply, 1));
        for (size_t i = 0; i < reply->elements->count; i++) {
            const kiln_reply *pair = &reply->elements->elements[i];

            FTK_TRY(load_array_check(pair, 2));
            partition_span_put(rows, client_reply_span(&pair->elements[0]));
            partition_span_put(rows, client_reply_span(&pair->elements[1]));
            ftk_buffer_clear(&low);
            ftk_buffer_u8(&low, '(');
            ftk_buffer_add(&low, pair->elements[0].data, pair->elements[0].size);
        }
        more = reply->elements->count == limit;
    }
out:
    kiln_client_reply_free(reply);
    ftk_buffer_release(&low);
    ftk_buffer_release(&high);
    return rc != FTK_OK ? rc : ftk_buffer_status(rows);
}

/* ---- tallies ---- */

static ftk_status
row_invalid(void)
{
    return FTK_FAIL(FTK_CORRUPT, "the collection " LOAD_MARKS " has an invalid row; --restart "
                                 "loads the file from its beginning");
}

/* `kind` is t for the tallies, and w for the witnesses. */
static void
prefix_write(char kind, struct ftk_span head, char prefix[PREFIX_BYTES])
{
    snprintf(prefix, PREFIX_BYTES, "%c%016" PRIx64 "/", kind,
             ftk_reader_u64(&(struct ftk_reader){.left = head}));
}

void
sink__tallies_delete(struct sink_ledger *ledger, struct ftk_span head)
{
    char low[1 + PREFIX_BYTES] = "[", high[1 + PREFIX_BYTES] = "(";

    for (const char *kind = "tw"; *kind != 0; kind++) {
        prefix_write(*kind, head, low + 1);
        prefix_write(*kind, head, high + 1);
        high[strlen(high) - 1]++;
        sink__ledger_add(ledger, "KEYDELETERANGE", load_text(low), load_text(high));
    }
}

ftk_status
sink__witnesses_read(struct sink_ledger *ledger, struct ftk_span head, struct ftk_buffer *rows)
{
    char prefix[PREFIX_BYTES];

    prefix_write('w', head, prefix);
    return sink__ledger_read(ledger, load_text(prefix), rows);
}

void
sink__tally_value(const struct sink_tallies *tallies, uint32_t partition, uint64_t next,
                  uint8_t value[24])
{
    const struct partition_share share = partition_map_share(&tallies->map, partition);

    ftk_put_le64(value, next);
    ftk_put_le32(value + 8, share.modulus);
    ftk_put_le32(value + 12, share.remainder);
    ftk_put_le64(value + 16, tallies->owner);
}

/* Set a partition's tally from the stored ones, which include those of the partitions that it was
 * split from.  `words` become the operations that claim it. */
static ftk_status
tally_prepare(struct sink_tallies *tallies, uint32_t partition, struct ftk_span stored,
              struct ftk_span words[CLAIM_WORDS])
{
    const struct partition_share share = partition_map_share(&tallies->map, partition);
    struct sink_tally *tally = &tallies->tallies[partition];
    struct ftk_reader rows = {.left = stored};
    char prefix[PREFIX_BYTES];
    uint32_t tag = 0;

    while (partition_of_integer(tag, share.modulus) != share.remainder)
        tag++;
    prefix_write('t', ftk_buffer_span(&tallies->head), prefix);
    snprintf(tally->key, sizeof(tally->key), "%s%" PRIu32 "{%" PRIu32 "}", prefix, share.modulus,
             tag);
    memcpy(tally->witness_key, tally->key, sizeof(tally->key));
    tally->witness_key[0] = 'w';
    words[0] = load_text("KEYEXPECT");
    words[1] = words[5] = load_text(LOAD_MARKS);
    words[2] = words[6] = load_text(tally->key);
    words[3] = load_text("ABSENT");
    words[4] = load_text("KEYPUT");
    words[7] = (struct ftk_span){tally->value, sizeof(tally->value)};
    while (rows.left.size > 0) {
        (void)partition_span_get(&rows);
        const struct ftk_span value = partition_span_get(&rows);
        struct ftk_reader reader = {.left = value};
        const uint64_t next = ftk_reader_u64(&reader);
        const uint32_t modulus = ftk_reader_u32(&reader);
        const struct partition_share of = {modulus, ftk_reader_u32(&reader)};

        if (value.size != sizeof(tally->value) || of.remainder >= of.modulus)
            return row_invalid();
        if (!partition_share_covers(of, share))
            continue;
        tally->next = next > tally->next ? next : tally->next;
        if (of.modulus == share.modulus) {
            words[0] = load_text("KEYEQUALS");
            words[3] = value;
        }
    }
    sink__tally_value(tallies, partition, tally->next, tally->value);
    return FTK_OK;
}

/* The map is fetched first.  The partitions that it no longer has are then sealed, so their tallies
 * are final.  Without `reads`, the tallies are expected to be absent. */
static ftk_status
claim_try(struct sink_tallies *tallies, bool reads, bool *again_out)
{
    struct sink_ledger *ledger = &tallies->ledger;
    struct client_request *requests = NULL;
    struct ftk_buffer stored = {0};
    struct ftk_span *words = NULL;
    char prefix[PREFIX_BYTES];
    uint32_t count = 0;
    ftk_status rc;

    *again_out = false;
    partition_map_release(&tallies->map);
    ftk_free(tallies->tallies);
    tallies->tallies = NULL;
    FTK_TRY(client_map_fetch(ledger->client, &ledger->options, &tallies->map));
    FTK_TRY(FTK_NEW_ARRAY(&tallies->tallies, tallies->map.partition_count));
    FTK_TRY(FTK_NEW_ARRAY(&words, (size_t)CLAIM_WORDS * tallies->map.partition_count));
    FTK_TRY(FTK_NEW_ARRAY(&requests, tallies->map.partition_count));
    prefix_write('t', ftk_buffer_span(&tallies->head), prefix);
    if (reads)
        FTK_TRY(sink__ledger_read(ledger, load_text(prefix), &stored));
    for (; count < tallies->map.partition_count; count++) {
        struct ftk_span *own = words + (size_t)CLAIM_WORDS * count;

        FTK_TRY(tally_prepare(tallies, count, ftk_buffer_span(&stored), own));
        requests[count] =
            (struct client_request){.partition = count, .arguments = own, .count = CLAIM_WORDS};
    }
    rc = client_parts_send(ledger->client, &ledger->options, &tallies->map, requests, count);
    *again_out = rc == FTK_CONFLICT;
    rc = rc == FTK_CONFLICT ? sink__ledger_overtaken() : load_plain(rc);
out:
    for (uint32_t i = 0; i < count; i++) {
        *again_out |= requests[i].retired;
        kiln_client_reply_free(requests[i].reply);
    }
    ftk_free(requests);
    ftk_free(words);
    ftk_buffer_release(&stored);
    return rc;
}

/* A run that finishes a file deletes the head before the tallies.  So if the head still exists
 * after the claim, no tally was missing for that reason. */
static ftk_status
claim(struct sink_tallies *tallies, bool is_new)
{
    bool again = true;
    ftk_status rc = FTK_OK;

    ftk_random_system(&tallies->owner, sizeof(tallies->owner));
    for (unsigned tries = 0; again && tries < CLAIMS_MAX; tries++)
        rc = claim_try(tallies, !is_new || tries > 0, &again);
    if (rc != FTK_OK)
        return rc;
    sink__ledger_expect(&tallies->ledger, ftk_buffer_span(&tallies->head_key),
                        ftk_buffer_span(&tallies->head));
    return sink__ledger_run(&tallies->ledger, NULL);
}

ftk_status
sink__tallies_claim(struct sink_tallies *tallies)
{
    return tallies->head.size < NAME_BYTES ? row_invalid() : claim(tallies, false);
}

/* ---- heads ---- */

/* Replace the head `old`, on the condition that the mark is the one that this run knows. */
static ftk_status
head_store(struct sink_tallies *tallies, const struct sink_file *file, struct ftk_span old)
{
    const kiln_slice identity = file->place->identity;
    ftk_status rc;

    tallies->head.size = NAME_BYTES;
    ftk_buffer_add(&tallies->head, identity.data, identity.size);
    FTK_TRY(ftk_buffer_status(&tallies->head));
    sink__ledger_expect(&tallies->ledger, file->progress_key, file->progress);
    sink__ledger_expect(&tallies->ledger, file->head_key, old);
    sink__ledger_add(&tallies->ledger, "KEYPUT", file->head_key, ftk_buffer_span(&tallies->head));
    rc = sink__ledger_run(&tallies->ledger, NULL);
out:
    return rc;
}

static bool
has_identity(struct ftk_span head, const struct load_place *place)
{
    return head.bytes != NULL && head.size == NAME_BYTES + place->identity.size &&
           memcmp(head.bytes + NAME_BYTES, place->identity.data, place->identity.size) == 0;
}

/* Rows beyond the mark are known only by their numbers, so the file must be the same. */
static ftk_status
identity_check(const struct sink_tallies *tallies, const struct load_place *place)
{
    uint64_t last = 0;

    for (uint32_t i = 0; i < tallies->map.partition_count; i++)
        last = tallies->tallies[i].next > last ? tallies->tallies[i].next : last;
    if (last <= place->row || has_identity(ftk_buffer_span(&tallies->head), place))
        return FTK_OK;
    return FTK_FAIL(FTK_CONFLICT,
                    "the file or its options have changed since some of its records %" PRIu64
                    " to %" PRIu64 " were stored; undo that, leave the file out, or load "
                    "it again with --restart",
                    place->row + 1, last);
}

ftk_status
sink__tallies_open(struct sink_tallies *tallies, const struct sink_file *file)
{
    struct ftk_span old = {0};
    kiln_reply *reply = NULL;
    uint64_t name;
    ftk_status rc;

    ftk_buffer_add(&tallies->head_key, file->head_key.bytes, file->head_key.size);
    FTK_TRY(ftk_buffer_status(&tallies->head_key));
    sink__ledger_add(&tallies->ledger, "KEYGET", file->head_key, old);
    FTK_TRY(sink__ledger_run(&tallies->ledger, &reply));
    FTK_TRY(load_array_check(reply, 1));
    if (reply->elements->type != KILN_REPLY_NULL)
        old = client_reply_span(reply->elements);
    if (old.bytes != NULL && (!file->place->may_differ || has_identity(old, file->place))) {
        ftk_buffer_add(&tallies->head, old.bytes, old.size);
        FTK_TRY(ftk_buffer_status(&tallies->head));
        FTK_TRY(sink__tallies_claim(tallies));
        FTK_TRY(identity_check(tallies, file->place));
        rc = head_store(tallies, file, old);
        goto out;
    }
    ftk_random_system(&name, sizeof(name));
    ftk_buffer_u64(&tallies->head, name);
    FTK_TRY(ftk_buffer_status(&tallies->head));
    FTK_TRY(head_store(tallies, file, old));
    if (old.bytes != NULL) {
        sink__tallies_delete(&tallies->ledger, old);
        FTK_TRY(sink__ledger_run(&tallies->ledger, NULL));
    }
    rc = claim(tallies, true);
out:
    kiln_client_reply_free(reply);
    return rc;
}

void
sink__tallies_release(struct sink_tallies *tallies)
{
    sink__ledger_close(&tallies->ledger);
    ftk_buffer_release(&tallies->head_key);
    ftk_buffer_release(&tallies->head);
    partition_map_release(&tallies->map);
    ftk_free(tallies->tallies);
    tallies->tallies = NULL;
}
