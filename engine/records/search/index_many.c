/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/search/index_many.c -- entries of an index in batches, with their records. */
#include "engine/records/search/index_cursor.h"
#include "engine/records/search/records_search.h"
#include "ftk/mem.h"

enum {
    ROUND = 128,                /* entries whose records are fetched together */
    TEXTS_BYTES_MIN = 16 << 10, /* of a block: some hundred short texts */
};

/* A block of the texts of a batch.  Values point into it, so it never moves. */
struct index_texts {
    struct index_texts *older;
    size_t used, capacity;
    uint8_t bytes[];
};

/* ---- texts ----------------------------------------------------------------------------------- */

void
index_texts_free(struct index_texts *texts)
{
    while (texts != NULL) {
        struct index_texts *older = texts->older;
        ftk_free(texts);
        texts = older;
    }
}

/* The newest block serves the next batch. */
static void
texts_clear(struct index_texts *texts)
{
    if (texts == NULL)
        return;
    index_texts_free(texts->older);
    texts->older = NULL;
    texts->used = 0;
}

/* Room for so many bytes behind those in use. */
static inline ftk_status
texts_room(kiln_index_cursor *cursor, size_t bytes, uint8_t **room_out)
{
    struct index_texts *texts = cursor->texts;
    ftk_status rc = FTK_OK;

    if (FTK_UNLIKELY(texts == NULL || texts->capacity - texts->used < bytes)) {
        size_t capacity = bytes > TEXTS_BYTES_MIN ? bytes : TEXTS_BYTES_MIN;
        FTK_TRY(ftk_alloc(sizeof(*texts) + capacity, (void **)&texts));
        texts->older = cursor->texts;
        texts->used = 0;
        texts->capacity = capacity;
        cursor->texts = texts;
    }
    *room_out = texts->bytes + texts->used;
out:
    return rc;
}

/* Texts that lie in the entry's record, which the next move replaces. */
static ftk_status
texts_keep(kiln_index_cursor *cursor, const struct index_move *move)
{
    ftk_status rc = FTK_OK;
    uint8_t *room;

    for (uint32_t i = 0; i < move->value_count; i++) {
        kiln_slice *text = &move->values[i].data;
        if (!index_type_has_text(move->values[i].type))
            continue;
        FTK_TRY(texts_room(cursor, text->size, &room));
        text->data = memcpy(room, text->data, text->size);
        cursor->texts->used += text->size;
    }
out:
    return rc;
}

/* ---- batches --------------------------------------------------------------------------------- */

/* Entries of a batch, from number `first` on. */
struct round {
    size_t first, count;
    uint64_t ids[ROUND];
    kiln_container containers[ROUND];
};

/* The next entry, whose values become those of entry `number` of the batch. */
static inline ftk_status
entry_take(kiln_index_cursor *cursor, struct index_move *move, const kiln_index_entries *entries,
           size_t number)
{
    ftk_status rc;

    if (entries->value_count == 0)
        return index_cursor_move(cursor, move);
    move->values = entries->values + number * entries->value_count;
    FTK_TRY(texts_room(cursor, KILN_KEY_MAX, &move->text));
    FTK_TRY(index_cursor_move(cursor, move));
    for (uint32_t i = move->value_count; i < entries->value_count; i++)
        move->values[i] = (kiln_item){0};
    if (FTK_UNLIKELY(move->whole))
        rc = texts_keep(cursor, move);
    else
        cursor->texts->used += move->text_bytes;
out:
    return rc;
}

/* As many as the round and the batch have room for.  FTK_NOTFOUND: the range has ended before. */
static ftk_status
round_take(kiln_index_cursor *cursor, struct index_move *move, const kiln_index_entries *entries,
           struct round *round)
{
    size_t left = entries->capacity - round->first, most = left < ROUND ? left : ROUND, n;
    ftk_status rc = FTK_OK;

    for (n = 0; n < most; n++) {
        rc = entry_take(cursor, move, entries, round->first + n);
        if (rc != FTK_OK)
            break;
        round->ids[n] = move->id;
        round->containers[n] = move->container;
    }
    round->count = n;
    if (entries->ids != NULL)
        memcpy(entries->ids + round->first, round->ids, n * sizeof(*round->ids));
    if (entries->containers != NULL)
        memcpy(entries->containers + round->first, round->containers,
               n * sizeof(*round->containers));
    return rc;
}

/* The records of a round, each run of one container together. */
static ftk_status
round_fetch(const struct index_move *move, const struct round *round, kiln_record *const *records)
{
    const struct dict_container *container;
    ftk_status rc = FTK_OK;

    for (size_t i = 0, n; i < round->count && rc == FTK_OK; i += n) {
        for (n = 1; i + n < round->count && round->containers[i + n] == round->containers[i];)
            n++;
        rc = records_container(move->state, round->containers[i], &container);
        if (rc == FTK_OK)
            rc = records_read_many(move->state, container, round->ids + i, n, records + i, NULL);
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_FAIL(FTK_CORRUPT, "index '%s' has an entry without a record", move->index->name);
    return rc;
}

static ftk_status
entries_read(const kiln_index_entries *asked, kiln_index_entries *entries)
{
    ftk_status rc;

    if (asked == NULL)
        return FTK_FAIL(FTK_INVALID, "entries is NULL");
    kiln_index_entries_init(entries);
    FTK_TRY(extension_options_read(asked, "kiln_index_entries", entries, sizeof(*entries)));
    if (entries->capacity == 0 || entries->value_count > KILN_INDEX_PARTS_MAX ||
        entries->reserved != 0)
        rc = FTK_FAIL(FTK_INVALID, "entries: invalid capacity %zu, value_count %u or reserved %u",
                      entries->capacity, entries->value_count, entries->reserved);
    if (entries->values == NULL)
        entries->value_count = 0;
out:
    return rc;
}

/* Rounds, until the batch is full or the range ends.  An error leaves the place anywhere. */
static ftk_status
rounds_take(kiln_index_cursor *cursor, struct index_move *move, const kiln_index_entries *entries,
            size_t *count_out)
{
    struct round round;
    bool ended = false;
    ftk_status rc = FTK_OK;

    for (round.first = 0; round.first < entries->capacity && !ended; round.first += round.count) {
        rc = round_take(cursor, move, entries, &round);
        ended = rc == FTK_NOTFOUND;
        FTK_TRY(ended ? FTK_OK : rc);
        if (entries->records != NULL)
            FTK_TRY(round_fetch(move, &round, entries->records + round.first));
    }
    *count_out = round.first;
    if (round.first == 0)
        rc = FTK_ANSWER(FTK_NOTFOUND, "no further entry");
out:
    return rc;
}

static kiln_status
many(kiln_index_cursor *cursor, bool backward, const kiln_index_entries *asked, size_t *count_out)
{
    struct index_move move = {.backward = backward};
    kiln_index_entries entries;
    struct index_place before;
    ftk_status rc = index_cursor_resolve(&cursor);

    *count_out = 0;
    if (rc != FTK_OK)
        return rc;
    FTK_TRY(entries_read(asked, &entries));
    FTK_TRY(index_enter(cursor->txn, cursor->index, &move.state, &move.index));
    move.value_count =
        entries.value_count < move.index->part_count ? entries.value_count : move.index->part_count;
    move.text = cursor->text;
    texts_clear(cursor->texts);
    before.side = cursor->place.side;
    index_key_set(&before.key, cursor->place.key.data, cursor->place.key.size);
    rc = rounds_take(cursor, &move, &entries, count_out);
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        index_cursor_place(cursor, before.side, before.key.data, before.key.size);
out:
    return extension_answer(cursor->txn, rc);
}

kiln_status
kiln_index_cursor_next_many(kiln_index_cursor *cursor, const kiln_index_entries *entries,
                            size_t *count_out)
{
    return many(cursor, false, entries, count_out);
}

kiln_status
kiln_index_cursor_prev_many(kiln_index_cursor *cursor, const kiln_index_entries *entries,
                            size_t *count_out)
{
    return many(cursor, true, entries, count_out);
}
