/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/backup/backup_walk.c -- a checkpoint is walked from its root, but read in the order of the
 * file: the catalog, then the inner pages of all trees a level at a time, then all leaves in one
 * pass, and the large values that they name (README.md, rules 2 to 4).  The slab table comes after
 * the catalog, and the slabs that it lists are read with the leaves.
 *
 * What is still to be read is a set of page ids.  The births and levels that the references name
 * are not kept one by one: a hash of each is added to the balance of its 64 pages, and taken off
 * again, made of the page's own header, when that arrives.  Every balance must end as zero.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/backup/backup_internal.h"
#include "engine/page/node.h"
#include "engine/page/page_checksum.h"
#include "engine/page/slab_format.h"
#include "ftk/buffer.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"

enum { RUNS_BYTES_MAX = 8 << 20 }; /* of runs that wait to be read: 350,000 of them */
#define BIRTH_MASK (UINT64_MAX >> PAGE_REF_ID_BITS)

struct walk {
    const struct backup_walk_options *options;
    struct backup_seal seal;
    struct backup_ring *ring;
    size_t words;
    uint64_t *reached;      /* by a reference so far */
    uint64_t *now, *next;   /* of this round, and of the next */
    uint64_t *leaves;       /* of the last round */
    uint32_t *balances;     /* one for each word */
    bool more;              /* `next` is not empty */
    bool catalog;           /* its pages are what arrives */
    uint64_t *roots;        /* inner pages that the catalog names */
    struct ftk_buffer runs; /* of struct backup_piece */

    struct page_ref table_root; /* of the slab table */
    uint32_t table_height;
    bool table; /* its pages are what arrives */
};

static ftk_status
damaged(const struct walk *walk, uint64_t page, const char *what)
{
    return FTK_FAIL(FTK_CORRUPT, "%s: page %llu %s", walk->options->file->path,
                    (unsigned long long)page, what);
}

static uint32_t
ref_hash(struct page_ref ref, uint32_t level)
{
    return (uint32_t)ftk_checksum(&ref.bits, sizeof(ref.bits), level);
}

static ftk_status
reach(struct walk *walk, uint64_t first, uint32_t pages)
{
    for (uint64_t page = first; page < first + pages; page++) {
        if (page >= walk->options->header->pages_end || !backup__has(walk->options->live, page))
            return damaged(walk, page, "is free but still referenced");
        if (backup__has(walk->reached, page))
            return damaged(walk, page, "is referenced twice, or is a header or map page");
        backup__add(walk->reached, page);
    }
    return FTK_OK;
}

/* No birth behind `since` has the bits that the reference has. */
static bool
is_surely_old(const struct walk *walk, struct page_ref ref)
{
    uint64_t since = walk->options->since, newer = walk->options->header->snapshot.id - since;

    return since > 0 && (((ref.bits >> PAGE_REF_ID_BITS) - since - 1) & BIRTH_MASK) >= newer;
}

static ftk_status
ref_note(struct walk *walk, struct page_ref ref, uint32_t level, uint64_t *set)
{
    uint64_t page = page_ref_id(ref);
    ftk_status rc = reach(walk, page, 1);

    if (rc != FTK_OK || is_surely_old(walk, ref))
        return rc;
    walk->balances[page / 64] += ref_hash(ref, level);
    walk->more |= set == walk->next;
    backup__add(set, page);
    return FTK_OK;
}

static ftk_status
run_note(struct walk *walk, const struct backup_piece *run)
{
    ftk_status rc = reach(walk, run->first, backup__piece_pages(run, &walk->seal));

    if (rc != FTK_OK)
        return rc;
    ftk_buffer_add(&walk->runs, run, sizeof(*run));
    return ftk_buffer_status(&walk->runs);
}

static ftk_status
value_note(struct walk *walk, uint64_t leaf, const uint8_t *ref)
{
    uint64_t size = ftk_get_le64(ref + LARGE_REF_SIZE);
    struct backup_piece run = {.first = page_get_le48(ref + LARGE_REF_PAGE),
                               .birth = ftk_get_le64(ref + LARGE_REF_BIRTH),
                               .value_bytes = (uint32_t)size};

    if (size == 0 || size > KILN_VALUE_MAX || run.birth > walk->options->header->snapshot.id)
        return damaged(walk, leaf, "has an invalid reference to a large value");
    if (run.birth <= walk->options->since)
        return FTK_OK;
    if (size > LARGE_PIECE_BYTES) {
        run.listed = (uint32_t)size;
        run.value_bytes = (uint32_t)((size - 1) / LARGE_PIECE_BYTES + 1) * LARGE_ID_BYTES;
    }
    return run_note(walk, &run);
}

/* The table names the slabs.  A value must only not refer to a free page. */
static ftk_status
pieces_check(const struct walk *walk, uint64_t leaf, struct node node, const uint8_t *ref)
{
    struct slab_value value;

    if (slab_ref_decode(ref, node.bytes, &value) != FTK_OK)
        return damaged(walk, leaf, "has an invalid reference to a large value");
    for (uint32_t i = 0; i < value.count; i++) {
        const uint64_t page = page_ref_id(value.pieces[i].slab);

        if (page >= walk->options->header->pages_end || !backup__has(walk->options->live, page))
            return damaged(walk, page, "is free but still referenced");
    }
    return FTK_OK;
}

static ftk_status
table_look(struct walk *walk, uint64_t page, struct node leaf)
{
    struct slab_cell cells[SLAB_ROW_PAGES];
    ftk_status rc = FTK_OK;

    for (uint32_t pos = 0; pos < node_count(leaf.page); pos++) {
        if (!slab_row_decode(leaf, pos, cells))
            return damaged(walk, page, "has a malformed row of the slab table");
        for (const struct slab_cell *cell = cells; cell < cells + SLAB_ROW_PAGES; cell++)
            if (cell->live > 0)
                FTK_TRY(ref_note(walk, page_ref_make(cell->page, cell->birth), 0, walk->leaves));
    }
out:
    return rc;
}

static ftk_status
list_look(struct walk *walk, const struct backup_piece *list, const uint8_t *memory)
{
    ftk_status rc = FTK_OK;

    memory += walk->seal.encrypted ? VALUE_PAGE_HEADER_BYTES : 0; /* a list fits in one page */
    for (uint32_t left = list->listed; left > 0 && rc == FTK_OK; memory += LARGE_ID_BYTES) {
        struct backup_piece run = {.first = page_get_le48(memory), .birth = list->birth};
        run.value_bytes = left < LARGE_PIECE_BYTES ? left : LARGE_PIECE_BYTES;
        left -= run.value_bytes;
        rc = run_note(walk, &run);
    }
    return rc;
}

static ftk_status
catalog_look(struct walk *walk, uint64_t page, struct node leaf)
{
    ftk_status rc = FTK_OK;

    for (uint32_t pos = 0; pos < node_count(leaf.page) && rc == FTK_OK; pos++) {
        uint8_t key[NODE_KEY_BUFFER];
        struct node_entry entry;
        node_entry(leaf, pos, &entry);
        uint32_t trees = node_key(leaf, pos, key) == 0 ? 0 : catalog_row_trees(key[0]);
        if (trees > 0 && (entry.large || entry.value_size <= trees * CATALOG_NAME))
            return damaged(walk, page, "has a malformed catalog entry");
        for (const uint8_t *head = entry.value; trees-- > 0 && rc == FTK_OK; head += CATALOG_NAME) {
            uint32_t height = head[CATALOG_HEIGHT];
            if (key[0] == SLAB_TABLE_KEY) {
                walk->table_root = page_ref_get(head + CATALOG_ROOT);
                walk->table_height = height;
            } else if (height > 0)
                rc = ref_note(walk, page_ref_get(head + CATALOG_ROOT), height - 1,
                              height > 1 ? walk->roots : walk->leaves);
        }
    }
    return rc;
}

/* A leaf that has no large value, as far as can be seen without trusting it. */
static bool
leads_nowhere(struct node node)
{
    const uint8_t *page = node.page;
    const uint32_t count = node_count(page);
    const size_t offsets =
        node_heads_at(page) + (size_t)node_capacity(page) * page[PAGE_HEAD_BYTES];
    bool large = false;

    if (page[PAGE_TYPE] != PAGE_LEAF || offsets + (size_t)2 * count > node.bytes)
        return false;
    if (page[PAGE_FLAGS] & PAGE_KEYS_ONLY)
        return true;
    for (size_t i = 0; i < count; i++) {
        const uint32_t at = ftk_get_le16(page + offsets + 2 * i);

        large |= page[at < node.bytes ? at : 0] >> 3 == BODY_VALUE_LARGE;
    }
    return !large;
}

/* What a page refers to is noted. */
static ftk_status
page_look(struct walk *walk, uint64_t page, struct node node)
{
    const uint32_t level = node_level(node.page), count = node_count(node.page);
    struct node_entry entry;
    const bool inner_rounds = walk->catalog || walk->table; /* they include the leaves */
    ftk_status rc;

    if (!inner_rounds && node.page[PAGE_TYPE] == PAGE_SLAB)
        return page_validate(node.page, node.bytes, page);
    if (!inner_rounds && leads_nowhere(node))
        return FTK_OK;
    FTK_TRY(node_validate(node.page, node.bytes, page, true));
    if (node.page[PAGE_TYPE] == PAGE_INNER) {
        uint64_t *set = level > 1 || inner_rounds ? walk->next : walk->leaves;
        for (uint32_t pos = 0; pos < count; pos++)
            FTK_TRY(ref_note(walk, node_child(node.page, pos), level - 1, set));
        goto out;
    }
    if (walk->table)
        FTK_TRY(table_look(walk, page, node));
    if (walk->catalog)
        FTK_TRY(catalog_look(walk, page, node));
    for (uint32_t pos = 0; (pos = node_next_large(node, pos)) < count; pos++) {
        node_entry(node, pos, &entry);
        FTK_TRY(slab_ref_is(entry.value) ? pieces_check(walk, page, node, entry.value)
                                         : value_note(walk, page, entry.value));
    }
out:
    return rc;
}

static ftk_status
piece_look(struct walk *walk, const struct backup_piece *piece, uint8_t *memory, bool *new_out)
{
    const struct backup_walk_options *options = walk->options;
    ftk_status rc = backup__piece_verify(piece, memory, &walk->seal, options->file->path);
    uint64_t birth = node_birth(memory);

    *new_out = true;
    if (rc != FTK_OK || piece->value_bytes > 0)
        return rc != FTK_OK ? rc : list_look(walk, piece, memory);
    if (birth == 0 || birth > options->header->snapshot.id)
        return damaged(walk, piece->first,
                       "has a transaction number outside the checkpoint's range");
    walk->balances[piece->first / 64] -=
        ref_hash(page_ref_make(piece->first, birth), node_level(memory));
    *new_out = birth > options->since;
    return *new_out ? page_look(walk, piece->first,
                                (struct node){memory, page_node_bytes(walk->seal.page_bytes,
                                                                      walk->seal.encrypted)})
                    : FTK_OK;
}

/* The pieces that are new move together. */
static ftk_status
arrived(void *context, struct backup_batch *batch)
{
    struct walk *walk = context;
    const uint32_t count = batch->count, page_bytes = walk->seal.page_bytes;
    const size_t read_bytes = batch->bytes;
    ftk_status rc;

    batch->count = 0;
    batch->bytes = 0;
    for (uint32_t i = 0; i < count; i++) {
        size_t bytes = (size_t)backup__piece_pages(&batch->pieces[i], &walk->seal) * page_bytes;
        bool is_new;
        FTK_TRY(piece_look(walk, &batch->pieces[i], batch->memory + batch->at[i], &is_new));
        if (!is_new)
            continue;
        if (batch->bytes != batch->at[i])
            memmove(batch->memory + batch->bytes, batch->memory + batch->at[i], bytes);
        batch->pieces[batch->count] = batch->pieces[i];
        batch->at[batch->count++] = (uint32_t)batch->bytes;
        batch->bytes += bytes;
    }
    rc = walk->options->found(walk->options->context, batch, read_bytes);
out:
    return rc;
}

static int
run_compare(const void *left, const void *right)
{
    const struct backup_piece *a = left, *b = right;

    return ftk_u64_order(&a->first, &b->first);
}

/* Those that are noted meanwhile wait for the next call. */
static ftk_status
runs_ask(struct walk *walk)
{
    struct ftk_buffer taken = walk->runs;
    struct backup_piece *runs = (struct backup_piece *)(void *)taken.bytes;
    size_t count = taken.size / sizeof(*runs);
    ftk_status rc = FTK_OK;

    walk->runs = (struct ftk_buffer){0};
    qsort(runs, count, sizeof(*runs), run_compare);
    for (size_t i = 0; i < count && rc == FTK_OK; i++)
        rc = backup__ring_add(walk->ring, &runs[i]);
    ftk_buffer_release(&taken);
    return rc;
}

/* The pages of a set are read, which leaves it empty; what they refer to comes into `next`. */
static ftk_status
round_run(struct walk *walk, uint64_t *set)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(set != walk->next);
    for (size_t word = 0; word < walk->words; word++) {
        uint64_t bits = set[word];
        set[word] = 0;
        for (; bits != 0; bits &= bits - 1) {
            struct backup_piece page = {.first = word * 64 + (uint64_t)__builtin_ctzll(bits)};
            FTK_TRY(backup__ring_add(walk->ring, &page));
        }
        if (walk->runs.size >= RUNS_BYTES_MAX)
            FTK_TRY(runs_ask(walk));
    }
    rc = backup__ring_drain(walk->ring);
out:
    return rc;
}

/* Until `next` stays empty.  It ends, for no page is reached twice. */
static ftk_status
rounds_run(struct walk *walk)
{
    ftk_status rc = FTK_OK;

    while (walk->more && rc == FTK_OK) {
        uint64_t *empty = walk->now;
        walk->now = walk->next;
        walk->next = empty;
        walk->more = false;
        rc = round_run(walk, walk->now);
    }
    return rc;
}

static ftk_status
accounts_check(const struct walk *walk)
{
    const struct backup_walk_options *options = walk->options;

    for (size_t word = 0; word < walk->words; word++)
        if (walk->balances[word] != 0)
            return damaged(walk, word * 64,
                           "or one of the next 63 is not the version that its parent refers to");
    for (size_t word = 0; word < walk->words && options->since == 0; word++) {
        uint64_t lost = options->live[word] & ~walk->reached[word];
        if (lost != 0)
            return damaged(walk, word * 64 + (uint64_t)__builtin_ctzll(lost),
                           "is in use but not referenced");
    }
    return FTK_OK;
}

static ftk_status
walk_run(struct walk *walk)
{
    const struct db_snapshot *snapshot = &walk->options->header->snapshot;
    ftk_status rc;

    for (size_t word = 0; word < walk->words; word++)
        walk->reached[word] = backup__fixed_bits(walk->seal.page_bytes, word);
    walk->catalog = true;
    if (snapshot->catalog_height > 0)
        FTK_TRY(ref_note(walk, snapshot->catalog_root, snapshot->catalog_height - 1, walk->next));
    FTK_TRY(rounds_run(walk));
    walk->catalog = false;
    walk->table = true;
    if (walk->table_height > 0)
        FTK_TRY(ref_note(walk, walk->table_root, walk->table_height - 1, walk->next));
    FTK_TRY(rounds_run(walk));
    walk->table = false;
    FTK_TRY(round_run(walk, walk->roots));
    FTK_TRY(rounds_run(walk));
    FTK_TRY(round_run(walk, walk->leaves));
    while (walk->runs.size > 0) {
        FTK_TRY(runs_ask(walk));
        FTK_TRY(backup__ring_drain(walk->ring));
    }
    rc = accounts_check(walk);
out:
    return rc;
}

ftk_status
backup__walk(const struct backup_walk_options *options)
{
    struct walk walk = {.options = options,
                        .seal = backup__seal_of(options->header),
                        .words = backup__words(options->header->pages_end)};
    struct backup_ring_options ring = {.file = options->file,
                                       .aio_kind = options->aio_kind,
                                       .seal = walk.seal,
                                       .pages_end = options->header->pages_end,
                                       .arrived = arrived,
                                       .context = &walk};
    uint64_t *sets = NULL;
    ftk_status rc;

    FTK_ASSERT(options->since <= options->header->snapshot.id);
    FTK_TRY(FTK_NEW_ARRAY(&sets, 5 * walk.words));
    walk.reached = sets;
    walk.now = sets + walk.words;
    walk.next = sets + 2 * walk.words;
    walk.roots = sets + 3 * walk.words;
    walk.leaves = sets + 4 * walk.words;
    FTK_TRY(FTK_NEW_ARRAY(&walk.balances, walk.words));
    FTK_TRY(backup__ring_open(&ring, &walk.ring));
    rc = walk_run(&walk);
out:
    backup__ring_close(walk.ring);
    ftk_buffer_release(&walk.runs);
    ftk_free(walk.balances);
    ftk_free(sets);
    return rc;
}
