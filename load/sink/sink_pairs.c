/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_pairs.c -- adds pairs to a partitioned database, and replaces no value.
 *
 * Pairs are sent in pages, each put after the condition that its key is absent.  After a conflict
 * the page is read first, and a pair that is already stored is left out.  So a page can be sent
 * again, though some partitions have committed it.  A key that occurs twice in a page conflicts
 * with itself, so each conflict also shrinks the page.
 */
#include "load/sink/load_sender.h"

enum {
    PAGE_PAIRS = 2048, /* their replies fit the 64 KiB that a request id stores */
    PAGE_BYTES = 512 << 10,
    CONFLICTS_MAX = 32, /* in a row; 12 shrink a page to one pair */
};

struct pair {
    uint64_t line;
    struct ftk_span key, value;
};

static struct pair
pair_read(struct ftk_reader *reader)
{
    struct pair pair = {.line = ftk_reader_varint(reader)};

    pair.key = ftk_reader_span(reader, ftk_reader_varint(reader));
    pair.value = ftk_reader_span(reader, ftk_reader_varint(reader));
    FTK_ASSERT(!reader->failed);
    return pair;
}

static bool
is_value(const kiln_reply *stored, struct ftk_span value)
{
    return ftk_bytes_compare(stored->data, stored->size, value.bytes, value.size) == 0;
}

static ftk_status
page_read(struct load_sender *sender, struct ftk_reader pairs, uint64_t count,
          kiln_reply **stored_out)
{
    ftk_status rc;

    for (uint64_t i = 0; i < count; i++)
        LOAD_ADD(sender, load_text("KEYGET"), load_text(sender->name), pair_read(&pairs).key);
    FTK_TRY(load_sender_split(sender, stored_out));
    rc = load_array_check(*stored_out, count);
out:
    return rc;
}

/* It consumes the page's pairs from `pairs`. */
static ftk_status
page_send(struct load_sender *sender, struct ftk_reader *pairs, uint64_t count)
{
    const struct ftk_span collection = load_text(sender->name);
    kiln_reply *stored = NULL;
    bool adds = false;
    ftk_status rc = FTK_OK;

    if (sender->reads_first)
        FTK_TRY(page_read(sender, *pairs, count, &stored));
    for (uint64_t i = 0; i < count; i++) {
        const struct pair pair = pair_read(pairs);
        const kiln_reply *old = stored != NULL ? &stored->elements[i] : NULL;

        if (old == NULL || old->type == KILN_REPLY_NULL) {
            LOAD_ADD(sender, load_text("KEYEXPECT"), collection, pair.key, load_text("ABSENT"));
            LOAD_ADD(sender, load_text("KEYPUT"), collection, pair.key, pair.value);
            adds = true;
        } else if (!is_value(old, pair.value)) {
            sender->line = pair.line;
            FTK_TRY(FTK_FAIL(FTK_EXISTS, "the key has another value"));
        }
    }
    if (adds)
        rc = load_sender_split(sender, &stored);
out:
    kiln_client_batch_clear(sender->batch);
    kiln_client_reply_free(stored);
    return rc;
}

/* After an error the pairs stay in the buffer, and count as queued. */
ftk_status
load_sender_pairs_send(struct load_sender *sender)
{
    struct ftk_reader pairs = {.left = ftk_buffer_span(&sender->pairs)};
    uint64_t page = PAGE_PAIRS;
    unsigned conflicts = 0;
    ftk_status rc = FTK_OK;

    if (sender->failed && sender->pairs.size > 0)
        return FTK_FAIL(FTK_STATE, "an earlier request of the load has failed");
    while (rc == FTK_OK && pairs.left.size > 0) {
        const uint64_t left = sender->queued - sender->committed;
        struct ftk_reader rest = pairs;

        page = page < left ? page : left;
        rc = page_send(sender, &rest, page);
        if (rc == FTK_OK) {
            pairs = rest;
            sender->committed += page;
            page *= 2;
            conflicts = 0;
        } else if (rc == FTK_CONFLICT && ++conflicts < CONFLICTS_MAX) {
            sender->reads_first = true;
            page = (page + 1) / 2;
            rc = FTK_OK;
        } else if (load_page_shrinks(rc, &page)) {
            rc = FTK_OK;
        }
    }
    sender->failed |= rc != FTK_OK;
    if (rc == FTK_OK)
        ftk_buffer_clear(&sender->pairs);
    return rc;
}

ftk_status
load_sender_key_add(struct load_sender *sender, const char *collection, kiln_slice key,
                    kiln_slice value)
{
    struct ftk_buffer *pairs = &sender->pairs;
    const size_t size = key.size + value.size + (size_t)3 * FTK_VARINT_MAX;
    ftk_status rc;

    FTK_ASSERT(sender->loader == NULL && sender->rounds == NULL);
    FTK_TRY(load_pair_check(key, value));
    if (sender->queued - sender->committed == PAGE_PAIRS || pairs->size + size > PAGE_BYTES)
        FTK_TRY(load_sender_pairs_send(sender));
    if (pairs->size == 0)
        snprintf(sender->name, sizeof(sender->name), "%s", collection);
    if (ftk_buffer_reserve(pairs, size) == NULL)
        FTK_TRY(ftk_buffer_status(pairs));
    ftk_buffer_varint(pairs, sender->line);
    ftk_buffer_varint(pairs, key.size);
    ftk_buffer_add(pairs, key.data, key.size);
    ftk_buffer_varint(pairs, value.size);
    ftk_buffer_add(pairs, value.data, value.size);
    sender->queued++;
out:
    return rc;
}
