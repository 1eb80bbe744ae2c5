/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/command_lcs.c -- LCS, the longest common subsequence of two values.
 * source: Wagner and Fischer, The string-to-string correction problem, 1974.  Of the table only two
 * rows are kept, and for each cell one bit that says which way leads back.
 */
#include "ftk/mem.h"
#include "replication/machine/machine_internal.h"

struct lcs {
    bool wants_length, wants_matches, wants_match_length;
    int64_t match_min;
    size_t a_size, b_size, length;
    uint32_t *lengths; /* the start of one allocation */
    uint8_t *a, *b, *common, *up;
};

static bool
options_read(struct run *run, struct lcs *lcs)
{
    for (size_t n = 3; n < run->count; n++) {
        struct ftk_span word = run->args[n].bytes;

        if (text__is(word, "len")) {
            lcs->wants_length = true;
        } else if (text__is(word, "idx")) {
            lcs->wants_matches = true;
        } else if (text__is(word, "withmatchlen")) {
            lcs->wants_match_length = true;
        } else if (!text__is(word, "minmatchlen") || ++n == run->count) {
            run__syntax_error(run);
            return false;
        } else if (!run__integer(run, n, &lcs->match_min)) {
            return false;
        }
    }
    if (lcs->wants_length && lcs->wants_matches)
        resp_error(run->out, "ERR If you want both the length and indexes, please just use IDX.");
    return !(lcs->wants_length && lcs->wants_matches);
}

static void
table_fill(struct lcs *lcs)
{
    uint32_t *above = lcs->lengths, *row = above + lcs->b_size + 1;
    size_t cell = 0;

    for (size_t i = 0; i < lcs->a_size; i++) {
        uint32_t *done = row;

        for (size_t j = 0; j < lcs->b_size; j++, cell++) {
            bool up = above[j + 1] > row[j];

            row[j + 1] = lcs->a[i] == lcs->b[j] ? above[j] + 1 : up ? above[j + 1] : row[j];
            lcs->up[cell / 8] |= (uint8_t)(up << cell % 8);
        }
        row = above;
        above = done;
    }
    lcs->length = above[lcs->b_size];
}

static void
match_reply(struct run *run, const struct lcs *lcs, const size_t first[2], size_t size)
{
    resp_array(run->out, 2 + lcs->wants_match_length);
    for (size_t n = 0; n < 2; n++) {
        resp_array(run->out, 2);
        resp_integer(run->out, (int64_t)first[n]);
        resp_integer(run->out, (int64_t)(first[n] + size - 1));
    }
    if (lcs->wants_match_length)
        resp_integer(run->out, (int64_t)size);
}

/* Fills `common`, replies the matches if they are wanted, the last first, and counts them. */
static uint64_t
walk_back(struct run *run, struct lcs *lcs)
{
    size_t i = lcs->a_size, j = lcs->b_size, left = lcs->length;
    uint64_t matches = 0;

    while (i > 0 && j > 0) {
        size_t size = 0, cell = (i - 1) * lcs->b_size + j - 1;

        for (; i > 0 && j > 0 && lcs->a[i - 1] == lcs->b[j - 1]; i--, j--, size++)
            lcs->common[--left] = lcs->a[i - 1];
        if (size == 0) {
            *(lcs->up[cell / 8] >> cell % 8 & 1 ? &i : &j) -= 1;
        } else if (lcs->wants_matches && (int64_t)size >= lcs->match_min) {
            match_reply(run, lcs, (size_t[]){i, j}, size);
            matches++;
        }
    }
    FTK_ASSERT(left == 0);
    return matches;
}

static void
lcs_reply(struct run *run, struct lcs *lcs)
{
    struct reply_mark mark;

    if (lcs->wants_matches) {
        resp_map(run->out, 2);
        resp_text(run->out, "matches");
        mark = reply__mark(run);
        reply__array_at(run, mark, walk_back(run, lcs));
        resp_text(run->out, "len");
    }
    if (lcs->wants_matches || lcs->wants_length) {
        resp_integer(run->out, (int64_t)lcs->length);
    } else {
        walk_back(run, lcs);
        resp_bulk(run->out, lcs->common, lcs->length);
    }
}

void
command__lcs(struct run *run)
{
    struct lcs lcs = {0};
    struct key a, b;
    uint64_t cells;
    size_t size;

    if (!options_read(run, &lcs))
        return;
    key__find(run, run->args[1].bytes, &a);
    key__find(run, run->args[2].bytes, &b);
    lcs.a_size = a.record.value.bytes.size;
    lcs.b_size = b.record.value.bytes.size;
    cells = (uint64_t)lcs.a_size * lcs.b_size;
    if (cells > LCS_CELLS_MAX || lcs.a_size > LCS_VALUE_MAX || lcs.b_size > LCS_VALUE_MAX) {
        resp_error(run->out, "ERR String too long for LCS");
        return;
    }
    size = 8 * (lcs.b_size + 1) + 2 * lcs.a_size + lcs.b_size + (size_t)cells / 8 + 1;
    run->work += WORK_STEP * cells + size;
    if (run__is_spent(run))
        return;
    view__fail(&run->view, ftk_zalloc(size, (void **)&lcs.lengths));
    if (lcs.lengths == NULL)
        return;
    lcs.a = (uint8_t *)(lcs.lengths + 2 * (lcs.b_size + 1));
    lcs.b = lcs.a + lcs.a_size;
    lcs.common = lcs.b + lcs.b_size;
    lcs.up = lcs.common + lcs.a_size;
    value__load(run, &a.record.value, 0, lcs.a_size, lcs.a);
    value__load(run, &b.record.value, 0, lcs.b_size, lcs.b);
    table_fill(&lcs);
    lcs_reply(run, &lcs);
    ftk_free(lcs.lengths);
}
