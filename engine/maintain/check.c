/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/maintain/check.c -- is everything what it says?  Walks one snapshot of a live database.
 *
 * Checked: every page's checksum and structure (when it is read), order of keys inside and across
 * pages against the separators above, levels, key counts, large values, the slab table against the
 * pieces, that no page is reached twice, and the space map against what is reached; then records
 * and indexes.
 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "engine/compress/compress.h"
#include "engine/db/extension.h"
#include "engine/db/feed_hooks.h"
#include "engine/db/txn.h"
#include "engine/tree/detached.h"
#include "engine/tree/layers/layers.h"
#include "engine/tree/values/slab.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"

enum { SPACE_FINDINGS = 10 }; /* of the space map: the first ones tell */
enum { SLABS_AHEAD = 256 };

struct check {
    kiln_db *db;
    kiln_txn *txn;
    const kiln_check_options *options;
    uint64_t *seen;   /* bitmap by page id */
    uint64_t *cached; /* the same, of pages that were in the cache when the check began */
    /* For each 64 pages: a hash of the pieces in their slabs, less that of the table's counts. */
    uint32_t *balances;
    struct page_ref slabs[SLABS_AHEAD]; /* to be read together */
    uint32_t slab_count;
    uint64_t pages_end;
    uint64_t done, total; /* pages, then records and entries */
    uint64_t findings;
    uint64_t keys; /* of the tree being walked */
    bool large;    /* it has a large value */
};

static void finding(struct check *check, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static void
finding(struct check *check, const char *format, ...)
{
    char text[512];
    va_list args;

    check->findings++;
    if (check->options->finding == NULL)
        return;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    check->options->finding(check->options->context, text);
}

static void
extension_finding(void *context, const char *text)
{
    finding(context, "%s", text);
}

/* Note that the snapshot reaches a page. */
static void
reach(struct check *check, uint64_t page, uint32_t count)
{
    FTK_ASSERT(count > 0);
    for (; count > 0; count--, page++) {
        uint64_t bit = UINT64_C(1) << (page % 64);
        if (page >= check->pages_end) {
            finding(check, "page %llu is referenced but lies past the end of the file",
                    (unsigned long long)page);
            return;
        }
        if (check->seen[page / 64] & bit)
            finding(check, "page %llu is referenced twice", (unsigned long long)page);
        check->seen[page / 64] |= bit;
    }
}

static ftk_status
check_progress(void *context, uint64_t count)
{
    struct check *check = context;
    const kiln_check_options *options = check->options;
    uint64_t before = check->done;

    check->done += count;
    if (options->progress == NULL || check->done / 256 == before / 256 ||
        options->progress(options->progress_context, check->done, check->total) == 0)
        return FTK_OK;
    return FTK_FAIL(FTK_CANCELED, "the check was canceled");
}

static ftk_status
check_run(void *context, const struct value_run *run)
{
    struct check *check = context;
    ftk_status rc = value_check_run(check->txn, run);

    reach(check, run->first, run->pages);
    if (rc == FTK_CORRUPT) {
        finding(check, "%s", ftk_error_last()->text);
        rc = FTK_OK;
    }
    return rc == FTK_OK ? check_progress(check, run->pages) : rc;
}

/* ---- slabs ----------------------------------------------------------------------------------- */

static uint32_t
slab_weight(struct page_ref slab)
{
    return (uint32_t)ftk_checksum(&slab.bits, sizeof(slab.bits), 0) | 1;
}

static ftk_status
pieces_count(struct check *check, const uint8_t *ref)
{
    struct slab_value value;
    ftk_status rc = slab_locate(check->db, ref, &value);

    for (uint32_t i = 0; rc == FTK_OK && i < value.count; i++) {
        const struct slab_piece *piece = &value.pieces[i];
        const uint64_t page = page_ref_id(piece->slab);

        if (page >= check->pages_end)
            return FTK_FAIL(FTK_CORRUPT, "invalid reference to a large value at page %llu",
                            (unsigned long long)page);
        check->balances[page / 64] += slab_weight(piece->slab) * piece->bytes;
    }
    return rc;
}

static ftk_status
slabs_verify(struct check *check)
{
    const uint32_t count = check->slab_count;
    uint64_t pages[SLABS_AHEAD] = {0};

    check->slab_count = 0;
    for (uint32_t i = 0; i < count; i++)
        pages[i] = page_ref_id(check->slabs[i]);
    (void)cache_fetch_many(check->txn->cache, pages, count, CACHE_SCAN);
    for (uint32_t i = 0; i < count; i++) {
        const ftk_status rc = slab_pin(check->txn, check->slabs[i]);

        if (rc == FTK_OK)
            cache_unpin(check->txn->fast, pages[i]);
        else if (rc == FTK_CORRUPT)
            finding(check, "%s", ftk_error_last()->text);
        else
            return rc;
    }
    return check_progress(check, count);
}

static ftk_status
slab_row_check(void *context, const struct slab_cell *cells)
{
    struct check *check = context;

    for (const struct slab_cell *cell = cells; cell < cells + SLAB_ROW_PAGES; cell++) {
        const struct page_ref slab = page_ref_make(cell->page, cell->birth);

        if (cell->live > 0)
            reach(check, cell->page, 1);
        if (cell->live == 0 || cell->page >= check->pages_end)
            continue;
        if (cell->birth > check->txn->snapshot.id) /* a reference has only its low bits */
            finding(check, "the slab table has an invalid transaction number for page %llu",
                    (unsigned long long)cell->page);
        check->balances[cell->page / 64] -= slab_weight(slab) * cell->live;
        check->slabs[check->slab_count++] = slab;
    }
    /* They must stay in the cache until they are looked at. */
    if (check->slab_count + SLAB_ROW_PAGES <= SLABS_AHEAD &&
        (uint64_t)check->slab_count * check->db->page_bytes < cache_limit() / 16)
        return FTK_OK;
    return slabs_verify(check);
}

/* ---- trees ----------------------------------------------------------------------------------- */

/* The bounds a page's keys must keep, from the separators above it; NULL: none. */
struct bounds {
    const uint8_t *low, *high;
    uint32_t low_size, high_size;
};

static ftk_status
check_leaf(struct check *check, struct node node, uint64_t page_id)
{
    uint32_t ahead = 0; /* large values from here on that a batch has dealt with */

    for (uint32_t i = node_next_large(node, 0); i < node_count(node.page);
         i = node_next_large(node, i + 1)) {
        struct node_entry entry;
        ftk_status rc;
        node_entry(node, i, &entry);
        check->large = true;
        if (ahead == 0 && !slab_ref_is(entry.value) && value_is_absent(check->txn, entry.value))
            ahead = value_batch_leaf(check->txn, node, i, node_count(node.page) - 1, UINT32_MAX);
        if (ahead > 0)
            ahead--;
        rc = slab_ref_is(entry.value) ? pieces_count(check, entry.value)
                                      : value_each_run(check->txn, entry.value, check_run, check);
        if (rc == FTK_CORRUPT)
            finding(check, "page %llu entry %u: %s", (unsigned long long)page_id, i,
                    ftk_error_last()->text);
        else if (rc != FTK_OK)
            return rc;
    }
    check->keys += node_count(node.page);
    return FTK_OK;
}

/* A page that is absent now is validated when it is read, on another thread. */
static void
cached_note(struct check *check)
{
    for (uint64_t page = 0; page < check->pages_end && page < check->txn->fast->pages_max; page++)
        check->cached[page / 64] |= (uint64_t)!cache_is_absent(check->txn->fast, page) << page % 64;
}

static bool
was_cached(const struct check *check, uint64_t page)
{
    return page >= check->pages_end || (check->cached[page / 64] >> (page % 64) & 1);
}

static void
check_order(struct check *check, struct node node, uint64_t page_id, const struct bounds *bounds)
{
    uint32_t first = node.page[PAGE_TYPE] == PAGE_INNER ? 1 : 0;
    uint32_t count = node_count(node.page);

    if (was_cached(check, page_id) &&
        node_validate(node.page, node.bytes, page_id, true) != FTK_OK) {
        finding(check, "%s", ftk_error_last()->text);
        return;
    }
    if (count <= first)
        return;
    if (bounds->low != NULL && node_compare(node, first, bounds->low, bounds->low_size) < 0)
        finding(check, "page %llu: first key lies below its parent's separator",
                (unsigned long long)page_id);
    if (bounds->high != NULL && node_compare(node, count - 1, bounds->high, bounds->high_size) >= 0)
        finding(check, "page %llu: last key lies above its parent's next separator",
                (unsigned long long)page_id);
}

static ftk_status check_page(struct check *check, struct page_ref ref, uint32_t level,
                             const struct bounds *bounds);

static ftk_status
check_children(struct check *check, struct node node, uint32_t level, const struct bounds *bounds)
{
    uint8_t keys[2][NODE_KEY_MAX];
    struct bounds inner = *bounds;
    uint32_t count = node_count(node.page);
    struct page_ref *children = NULL;
    ftk_status rc;

    FTK_ASSERT(level > 0 && level < TREE_HEIGHT_MAX);
    rc = FTK_NEW_ARRAY(&children, count);
    for (uint32_t i = 0; i < count && rc == FTK_OK; i++)
        children[i] = node_child(node.page, i);
    for (uint32_t i = 0; i < count && rc == FTK_OK; i++) {
        tree_children_ahead(check->txn, level, children, count, i);
        if (i > 0) {
            inner.low = keys[i % 2];
            inner.low_size = node_key(node, i, keys[i % 2]);
        }
        if (i + 1 < count) {
            inner.high = keys[(i + 1) % 2];
            inner.high_size = node_key(node, i + 1, keys[(i + 1) % 2]);
        } else {
            inner.high = bounds->high;
            inner.high_size = bounds->high_size;
        }
        rc = check_page(check, children[i], level - 1, &inner);
    }
    ftk_free(children);
    return rc;
}

static void
check_more(void *context, uint64_t count)
{
    struct check *check = context;

    check->total += count;
}

static ftk_status
check_page(struct check *check, struct page_ref ref, uint32_t level, const struct bounds *bounds)
{
    kiln_txn *txn = check->txn;
    uint64_t page_id = page_ref_id(ref);
    ftk_status rc;

    FTK_ASSERT(level < TREE_HEIGHT_MAX);
    rc = check_progress(check, 1);
    if (rc != FTK_OK)
        return rc;
    reach(check, page_id, 1);
    rc = page_id < txn->fast->pages_max
             ? cache_fetch(txn->cache, page_id, CACHE_SCAN)
             : FTK_FAIL(FTK_CORRUPT, "invalid reference to page %llu", (unsigned long long)page_id);
    if (rc == FTK_OK) {
        rc = tree_check_page(txn, ref, level);
        if (rc == FTK_OK) {
            struct node node = tree_node(txn, page_id);
            check_order(check, node, page_id, bounds);
            rc = level > 0 ? check_children(check, node, level, bounds)
                           : check_leaf(check, node, page_id);
        }
        cache_unpin(txn->fast, page_id);
    }
    if (rc == FTK_CORRUPT) {
        finding(check, "%s", ftk_error_last()->text);
        rc = FTK_OK;
    }
    return rc;
}

/* False: the catalog has only an estimate, or a detached tree is damaged, which is found later. */
static bool
keys_expected(const struct check *check, const struct tree *tree, uint64_t *keys_out)
{
    *keys_out = tree->keys;
    if (tree_is_counted(tree))
        return true;
    return tree->id != DETACHED_COLL && tree_count_pending(check->txn, tree, keys_out) == FTK_OK;
}

static ftk_status
check_tree(struct check *check, const struct tree *tree, const char *name)
{
    struct bounds none = {0};
    uint64_t findings = check->findings, keys;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(page_ref_is_none(tree->root) == (tree->height == 0));
    check->keys = 0;
    check->large = false;
    if (!page_ref_is_none(tree->root))
        rc = check_page(check, tree->root, tree->height - 1u, &none);
    if (rc != FTK_OK || check->findings != findings)
        return rc;
    if (keys_expected(check, tree, &keys) && check->keys != keys)
        finding(check, "%s: has %llu keys, but the catalog says %llu", name,
                (unsigned long long)check->keys, (unsigned long long)keys);
    else if (check->large && (tree->flags & CATALOG_ALL_SMALL))
        finding(check, "%s: has a large value, but the catalog says it has none", name);
    return rc;
}

static ftk_status
check_layers(struct check *check, const struct tree *tree)
{
    static const char *const names[LAYER_TREES] = {"puts", "deletes", "filter"};
    const uint64_t findings = check->findings;
    const struct tree *part;
    ftk_status rc = FTK_OK;
    char text[64];

    for (uint32_t i = 0; (part = tree_part(tree, i)) != NULL; i++) {
        snprintf(text, sizeof(text), "collection %u, %s of layer %u", tree->id,
                 names[i % LAYER_TREES], i / LAYER_TREES);
        FTK_TRY(check_tree(check, part, text));
    }
    if (check->findings == findings)
        rc = layers_check(check->txn, tree);
    if (rc == FTK_CORRUPT) {
        finding(check, "%s", ftk_error_last()->text);
        rc = FTK_OK;
    }
out:
    return rc;
}

static ftk_status
check_coll(void *context, kiln_coll coll, const struct tree *tree, const uint8_t *name,
           size_t name_size)
{
    struct check *check = context;
    char text[64];

    (void)name;
    (void)name_size;
    snprintf(text, sizeof(text), "collection %u", coll);
    if (coll >= check->txn->snapshot.coll_next)
        finding(check, "%s: its number is not allocated yet; the next number is %u", text,
                check->txn->snapshot.coll_next);
    return tree->layers != NULL ? check_layers(check, tree) : check_tree(check, tree, text);
}

static ftk_status
check_detached(struct check *check)
{
    struct detached row;
    char text[64];
    ftk_status rc;

    for (uint64_t after = 0;; after = row.number) {
        rc = detached_next(check->txn, after, &row);
        snprintf(text, sizeof(text), "detached tree %llu", (unsigned long long)row.number);
        if (rc == FTK_OK)
            FTK_TRY(check_tree(check, &row.tree, text));
        else if (rc == FTK_CORRUPT)
            finding(check, "%s", ftk_error_last()->text);
        if (row.number == 0)
            break;
    }
out:
    return rc == FTK_NOTFOUND || rc == FTK_CORRUPT ? FTK_OK : rc;
}

/* After all other trees.  If a tree is damaged, its pieces are missing from the balances. */
static ftk_status
check_slabs(struct check *check)
{
    struct tree *table;
    ftk_status rc = slab_table(check->txn, &table);

    if (rc == FTK_OK)
        rc = check_tree(check, table, "slab table");
    if (rc == FTK_OK)
        rc = slab_rows_each(check->txn, slab_row_check, check);
    if (rc == FTK_OK)
        rc = slabs_verify(check);
    if (rc == FTK_CORRUPT)
        finding(check, "%s", ftk_error_last()->text);
    for (uint64_t word = 0; rc == FTK_OK && check->findings == 0 && word <= check->pages_end / 64;
         word++)
        if (check->balances[word] != 0)
            finding(check, "the slab table does not match the large values in pages %llu to %llu",
                    (unsigned long long)word * 64, (unsigned long long)word * 64 + 63);
    return rc == FTK_CORRUPT ? FTK_OK : rc;
}

static bool
is_reached(const struct check *check, uint64_t page)
{
    return check->seen[page / 64] >> (page % 64) & 1;
}

/* The space map against what was reached; only while the snapshot is the newest.  The program's
 * function is called behind it: it may begin transactions, which need the map. */
static void
check_space(struct check *check)
{
    uint64_t wrong[SPACE_FINDINGS];
    uint32_t count = 0;

    space_compare_begin(check->db->space);
    if (check->db->newest.id == check->txn->snapshot.id)
        for (uint64_t page = 0; page < check->pages_end && count < SPACE_FINDINGS; page++)
            if (is_reached(check, page) != space_is_live(check->db->space, page) &&
                !space_is_fixed(check->db->space, page))
                wrong[count++] = page;
    space_compare_end(check->db->space);
    for (uint32_t i = 0; i < count; i++)
        finding(check,
                is_reached(check, wrong[i])
                    ? "page %llu is in use but marked free in the space map"
                    : "page %llu is allocated in the space map but not referenced",
                (unsigned long long)wrong[i]);
}

kiln_status
kiln_check(kiln_db *db, const kiln_check_options *options)
{
    kiln_check_options known = KILN_CHECK_OPTIONS_INIT;
    struct check check = {.options = &known};
    struct extension_check_calls calls = {extension_finding, check_progress, check_more, &check};
    struct space_stats space;
    ftk_status rc;

    if (options != NULL)
        FTK_TRY(struct_options_read(options, "kiln_check_options", &known, sizeof(known)));
    if ((known.flags & ~(uint32_t)KILN_CHECK_PAGES) != 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "check: unknown flags %#x", known.flags));
    FTK_TRY(txn_begin(db, KILN_READ, KILN_DURABILITY_DEFAULT, 0, &check.txn));
    FTK_TRY(txn_catch_up(check.txn));
    FTK_TRY(window_settle_all(check.txn));
    check.db = check.txn->db; /* a guest's handle has no storage */
    space_stats(check.db->space, &space);
    check.pages_end = space.pages_end;
    if ((known.flags & KILN_CHECK_PAGES) != 0 ||
        db_extension_records.count(check.txn, &check.total) != FTK_OK)
        check.total = 0; /* the check itself tells why */
    check.total += space.pages_live;
    FTK_TRY(FTK_NEW_ARRAY(&check.seen, check.pages_end / 64 + 1));
    FTK_TRY(FTK_NEW_ARRAY(&check.cached, check.pages_end / 64 + 1));
    FTK_TRY(FTK_NEW_ARRAY(&check.balances, check.pages_end / 64 + 1));
    cached_note(&check);
    FTK_TRY(check_tree(&check, &check.txn->catalog, "catalog"));
    FTK_TRY(coll_each(check.txn, check_coll, &check));
    FTK_TRY(check_detached(&check));
    FTK_TRY(check_slabs(&check));
    check_space(&check);
    check.done = space.pages_live; /* also those that no tree reaches */
    if ((known.flags & KILN_CHECK_PAGES) == 0 &&
        (rc = compress_check(check.txn, &calls)) == FTK_OK &&
        (rc = feed_hooks.check(check.txn, &calls)) == FTK_OK)
        rc = db_extension_records.check(check.txn, &calls);
    if (rc == FTK_CORRUPT) /* counted */
        rc = FTK_OK;
    if (rc == FTK_OK && known.progress != NULL) /* the whole, exactly */
        known.progress(known.progress_context, check.total, check.total);
out:
    ftk_free(check.balances);
    ftk_free(check.cached);
    ftk_free(check.seen);
    if (rc == FTK_OK && check.findings > 0)
        rc = FTK_FAIL(FTK_CORRUPT, "%llu findings", (unsigned long long)check.findings);
    rc = db_answer(db, rc);
    if (check.txn != NULL)
        txn_abort(check.txn); /* last: then the database may be closed */
    return rc;
}
