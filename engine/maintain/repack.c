/* SPDX-License-Identifier: Apache-2.0 */
/* engine/maintain/repack.c -- see engine/maintain/repack.h. */
#include "engine/maintain/repack.h"

#include "engine/db/footprint.h"
#include "engine/db/txn.h"
#include "engine/maintain/pass.h"
#include "engine/tree/values/slab.h"
#include "ftk/mem.h"

enum {
    FILL_STEPS = 20,   /* rows are classed by their fill, in steps of 5 % */
    SPARSE_STEPS = 17, /* a row is sparse below 85 % */
    PASSES_MAX = 16,   /* a merge of layers can carry a value past the pass that looks for it */
};

struct repack {
    kiln_db *db;
    const struct repack_options *options;
    kiln_txn *reader;                    /* during a scan of the table */
    uint64_t live_bytes[FILL_STEPS + 1]; /* of the rows in each class */
    uint64_t pages[FILL_STEPS + 1];
    uint32_t victim_steps; /* rows of the classes below this one are victims */
    uint64_t victim_count;
    uint64_t room_bytes; /* that a pass may move */
    uint64_t born_max;   /* no victim is younger; a later slab may have the same page id */
    struct tree_move move;
    struct pass pass;
};

static ftk_status
poll_caller(const struct repack *repack, bool committed)
{
    const struct repack_options *options = repack->options;

    return options != NULL && options->poll != NULL ? options->poll(options->context, committed)
                                                    : FTK_OK;
}

/* ---- choosing the victims -------------------------------------------------------------------- */

static ftk_status
table_scan(struct repack *repack, ftk_status (*each)(void *context, const struct slab_cell *cells))
{
    ftk_status rc = txn_begin(repack->db, KILN_READ, KILN_DURABILITY_DEFAULT, 0, &repack->reader);

    if (rc != FTK_OK)
        return rc;
    rc = txn_catch_up(repack->reader);
    if (rc == FTK_OK)
        rc = slab_rows_each(repack->reader, each, repack);
    txn_abort(repack->reader);
    return rc;
}

struct row_fill {
    uint64_t pages, live_bytes;
    uint32_t step;
};

static struct row_fill
row_fill_of(const kiln_db *db, const struct slab_cell *cells)
{
    struct row_fill fill = {.step = FILL_STEPS};

    for (uint32_t i = 0; i < SLAB_ROW_PAGES; i++) {
        fill.pages += cells[i].live > 0;
        fill.live_bytes += cells[i].live;
    }
    const uint64_t content = fill.pages * slab_content_bytes(db->node_bytes);

    if (fill.live_bytes < content)
        fill.step = (uint32_t)(fill.live_bytes * FILL_STEPS / content);
    return fill;
}

static ftk_status
row_count(void *context, const struct slab_cell *cells)
{
    struct repack *repack = context;
    const struct row_fill fill = row_fill_of(repack->db, cells);

    repack->live_bytes[fill.step] += fill.live_bytes;
    repack->pages[fill.step] += fill.pages;
    return FTK_OK;
}

/* Whole pages that emptying the classes below `steps` would save. */
static uint64_t
pages_freed(const struct repack *repack, uint32_t steps)
{
    const uint32_t content = slab_content_bytes(repack->db->node_bytes);
    uint64_t pages = 0, live_bytes = 0;

    for (uint32_t step = 0; step < steps; step++) {
        pages += repack->pages[step];
        live_bytes += repack->live_bytes[step];
    }
    return pages - (live_bytes + content - 1) / content;
}

static void
victim_add(struct repack *repack, const struct slab_cell *cell)
{
    if (cell->page >= repack->move.victims_end)
        return;
    tree_move_victim_add(&repack->move, cell->page);
    repack->victim_count++;
}

/* Rows of the last class are taken while the budget lasts. */
static ftk_status
row_choose(void *context, const struct slab_cell *cells)
{
    struct repack *repack = context;
    const struct row_fill fill = row_fill_of(repack->db, cells);
    uint64_t *budget = &repack->live_bytes[fill.step];

    if (fill.step >= repack->victim_steps || *budget < fill.live_bytes)
        return FTK_OK;
    *budget -= fill.live_bytes;
    for (uint32_t i = 0; i < SLAB_ROW_PAGES; i++)
        if (cells[i].live > 0)
            victim_add(repack, &cells[i]);
    return FTK_OK;
}

/* Half of what the file and its disk have free beyond the pages that only deletes get.  The caller
 * has the writer lock. */
static uint64_t
room_bytes(kiln_db *db)
{
    uint64_t disk_free = UINT64_MAX, disk_total;
    struct space_stats space;

    space_stats(db->space, &space);
    if (db->dir == NULL || ftk_dir_space(db->dir, &disk_free, &disk_total) != FTK_OK)
        disk_free = UINT64_MAX; /* a pass that meets the limit fails with FTK_NOSPACE */
    uint64_t pages =
        disk_free / db->page_bytes + space.pages_avail + space.pages_file - space.pages_end;

    (void)space_ensure(db->space, 1, false); /* space_room knows a limit once the file has met it */
    if (space_is_full(db->space) && pages > space_room(db->space))
        pages = space_room(db->space);
    return pages > SPACE_KEPT_PAGES ? (pages - SPACE_KEPT_PAGES) * (db->page_bytes / 2) : 0;
}

/* Take the classes from the sparsest up.  Returns false if the budget does not cover them all. */
static bool
classes_choose(struct repack *repack, uint64_t budget)
{
    for (repack->victim_steps = 0; repack->victim_steps < SPARSE_STEPS;) {
        uint64_t *live_bytes = &repack->live_bytes[repack->victim_steps++];

        if (*live_bytes > budget) {
            *live_bytes = budget;
            return false;
        }
        budget -= *live_bytes;
    }
    return true;
}

/* Close the tail, so that no victim gains bytes, and note which slabs exist by then. */
static ftk_status
victims_begin(struct repack *repack)
{
    kiln_db *db = repack->db;
    struct space_stats space;
    kiln_txn *txn;
    ftk_status rc;

    FTK_TRY(pass_write_begin(&repack->pass, &txn));
    slab_tail_close(&db->slabs, 0, UINT64_MAX);
    repack->born_max = txn->snapshot.id;
    repack->room_bytes = room_bytes(db);
    txn_abort(txn);
    space_stats(db->space, &space);
    FTK_TRY(FTK_NEW_ARRAY(&repack->move.victims, space.pages_end / 64 + 1));
    repack->move.victims_end = space.pages_end;
out:
    return rc;
}

/* ---- the pass -------------------------------------------------------------------------------- */

static ftk_status
step_find(struct pass *pass, kiln_txn *txn, const struct tree *tree)
{
    struct tree_move *move = &((struct repack *)pass->context)->move;

    pass->ended =
        tree == &txn->catalog || (tree->flags & (CATALOG_ALL_SMALL | CATALOG_KEYS_ONLY)) != 0;
    if (pass->ended)
        return FTK_OK;
    const ftk_status rc = tree_move_find(txn, tree, move);

    pass->due = move->count > 0;
    pass->ended = move->ended;
    return rc;
}

static ftk_status
step_apply(struct pass *pass, kiln_txn *txn, struct tree *tree)
{
    struct tree_move *move = &((struct repack *)pass->context)->move;
    const ftk_status rc = tree_move_apply(txn, tree, move);

    pass->due = move->applied < move->count;
    return rc;
}

static ftk_status
step_poll(struct pass *pass)
{
    return poll_caller(pass->context, pass->committed);
}

static ftk_status
step_lock(void *context)
{
    const struct repack_options *options = ((struct repack *)context)->options;

    return options->lock(options->context);
}

/* ---- sparse slabs ---------------------------------------------------------------------------- */

static ftk_status
repack_new(kiln_db *db, const struct repack_options *options, struct repack **repack_out)
{
    const ftk_status rc = FTK_NEW(repack_out);
    struct repack *repack = *repack_out;

    if (rc != FTK_OK)
        return rc;
    repack->db = db;
    repack->options = options;
    repack->move.cut = repack->move.moved_max = UINT64_MAX;
    repack->move.all_leaves = true;
    repack->pass =
        (struct pass){.db = db,
                      .context = repack,
                      .next = &repack->move.next,
                      .find = step_find,
                      .apply = step_apply,
                      .poll = step_poll,
                      .lock = options != NULL && options->lock != NULL ? step_lock : NULL};
    return FTK_OK;
}

static void
repack_free(struct repack *repack)
{
    if (repack != NULL)
        ftk_free(repack->move.victims);
    ftk_free(repack);
}

ftk_status
repack_estimate(kiln_db *db, uint64_t *freed_bytes_out)
{
    struct repack *repack = NULL;
    ftk_status rc = FTK_OK;

    *freed_bytes_out = 0;
    if (!atomic_load(&db->slabs.used))
        goto out;
    FTK_TRY(repack_new(db, NULL, &repack));
    FTK_TRY(table_scan(repack, row_count));
    *freed_bytes_out = pages_freed(repack, SPARSE_STEPS) * db->page_bytes;
out:
    repack_free(repack);
    return rc;
}

static bool
has_room_for_all(const struct repack *repack)
{
    uint64_t live_bytes = 0;

    for (uint32_t step = 0; step <= FILL_STEPS; step++)
        live_bytes += repack->live_bytes[step];
    return live_bytes <= repack->room_bytes;
}

/* Only a pass that frees pages asks for another, so the caller's loop ends. */
static ftk_status
sparse_empty(kiln_db *db, const struct repack_options *options, bool converts, bool *more_out,
             bool *ordered_out)
{
    const uint64_t pages_before = footprint_pages_live(db);
    struct repack *repack = NULL;
    bool complete = true;
    ftk_status rc = FTK_OK;

    *more_out = *ordered_out = false;
    if (!converts && !atomic_load(&db->slabs.used))
        goto out;
    FTK_TRY(repack_new(db, options, &repack));
    FTK_TRY(table_scan(repack, row_count));
    const bool sparse = pages_freed(repack, SPARSE_STEPS) > 0;

    if (!sparse && !converts)
        goto out;
    FTK_TRY(victims_begin(repack));
    repack->move.orders = converts && has_room_for_all(repack);
    if (sparse) {
        const uint64_t room = repack->room_bytes;
        const bool cramped = room < options->moved_bytes_max;

        complete = classes_choose(repack, cramped ? room : options->moved_bytes_max) || !cramped;
        FTK_TRY(table_scan(repack, row_choose));
    }
    repack->move.converts = converts;
    repack->move.borrows = true;
    repack->pass.since = options->since;
    rc = pass_run(&repack->pass);
    *more_out = (!complete || rc == FTK_NOSPACE) && footprint_pages_live(db) < pages_before;
    *ordered_out = repack->move.scattered > 0;
out:
    repack_free(repack);
    return rc;
}

ftk_status
repack_run(kiln_db *db, const struct repack_options *options, bool *more_out)
{
    bool ordered;
    ftk_status rc = sparse_empty(db, options, options->converts, more_out, &ordered);

    if (rc == FTK_OK && ordered && !*more_out) /* the values that stay have left sparse slabs */
        rc = sparse_empty(db, options, false, more_out, &ordered);
    return rc;
}

/* ---- slabs with traces ----------------------------------------------------------------------- */

static bool
is_old_slab(const struct repack *repack, const struct slab_cell *cell)
{
    return cell->live > 0 && cell->birth <= repack->born_max;
}

static ftk_status
row_traces_find(void *context, const struct slab_cell *cells)
{
    struct repack *repack = context;
    kiln_txn *txn = repack->reader;
    uint64_t pages[SLAB_ROW_PAGES];
    size_t count = 0;
    ftk_status rc;

    for (const struct slab_cell *cell = cells; cell < cells + SLAB_ROW_PAGES; cell++)
        if (is_old_slab(repack, cell))
            pages[count++] = cell->page;
    FTK_TRY(txn_fetch_many(txn, pages, count, 0));
    for (const struct slab_cell *cell = cells; cell < cells + SLAB_ROW_PAGES; cell++) {
        if (!is_old_slab(repack, cell))
            continue;
        FTK_TRY(slab_pin(txn, page_ref_make(cell->page, cell->birth)));
        if (slab_piece_bytes(cache_address(txn->fast, cell->page)) > cell->live)
            victim_add(repack, cell);
        cache_unpin(txn->fast, cell->page);
    }
    rc = poll_caller(repack, false);
out:
    return rc;
}

static ftk_status
row_victims_count(void *context, const struct slab_cell *cells)
{
    struct repack *repack = context;

    for (const struct slab_cell *cell = cells; cell < cells + SLAB_ROW_PAGES; cell++)
        repack->victim_count +=
            is_old_slab(repack, cell) && tree_move_is_victim(&repack->move, cell->page);
    return FTK_OK;
}

/* Moving a value leaves a copy of live data in a slab that stays.  That is no trace yet, so an
 * erasure that is tried again has nothing to move. */
ftk_status
repack_traces(kiln_db *db, const struct repack_options *options)
{
    const uint64_t erased = atomic_load(&db->slabs.erased);
    struct repack *repack = NULL;
    ftk_status rc = FTK_OK;

    if (!atomic_load(&db->slabs.used) || (erased != 0 && atomic_load(&db->slabs.changed) <= erased))
        goto out;
    const uint64_t published = db_published_id(db); /* the scan sees at least this snapshot */

    FTK_TRY(repack_new(db, options, &repack));
    FTK_TRY(victims_begin(repack));
    FTK_TRY(table_scan(repack, row_traces_find));
    for (uint32_t passes = 0; repack->victim_count > 0; passes++) {
        if (passes == PASSES_MAX)
            FTK_TRY(FTK_FAIL(FTK_STATE, "cannot erase deleted data, because other writers keep "
                                        "moving large values between layers; try again"));
        FTK_TRY(pass_run(&repack->pass));
        repack->victim_count = 0;
        FTK_TRY(table_scan(repack, row_victims_count));
    }
    atomic_store(&db->slabs.erased, published);
out:
    repack_free(repack);
    return rc;
}
