/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_finish.c -- the batches that a node itself runs to finish parts (README.md). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "ftk/mem.h"
#include "protocol/resp/resp_parse.h"

struct finish {
    struct batch batch;
    struct ftk_span words[4];
    char home[12], serial[24];
    struct ftk_buffer reply;
};

bool
batch_may_finish_later(const struct batch *batch, struct batch_pending *part_out)
{
    int64_t home, serial;

    if (!batch->finishes || batch->count != 4 || batch->client.size > 0 ||
        !batch__is_word(batch->arguments[0], "finish") ||
        !batch__is_word(batch->arguments[3], "soon") || batch->arguments[1].size == 0 ||
        batch->arguments[2].size == 0 || !resp_number(batch->arguments[1], &home) ||
        !resp_number(batch->arguments[2], &serial))
        return false;
    *part_out = (struct batch_pending){.serial = (uint64_t)serial, .home = (uint32_t)home};
    return home >= 0 && home < batch->partition_count && serial > 0;
}

bool
batch_renews(const struct batch *batch, struct ftk_span *votes_out)
{
    const bool renews = batch->finishes && batch__is_word(batch->arguments[0], "renew");

    *votes_out = renews ? batch->arguments[1] : (struct ftk_span){0};
    return renews;
}

static void
finish_build(struct finish *finish, enum batch_part_step step, struct batch_pending part,
             const struct batch *place)
{
    snprintf(finish->home, sizeof(finish->home), "%" PRIu32, part.home);
    snprintf(finish->serial, sizeof(finish->serial), "%" PRIu64, part.serial);
    finish->words[0] = batch__text(step == BATCH_PART_RESOLVE ? "RESOLVE" : "FINISH");
    finish->words[1] = batch__text(finish->home);
    finish->words[2] = batch__text(finish->serial);
    finish->words[3] = batch__text(step == BATCH_PART_COMMIT ? "COMMIT" : "ABORT");
    finish->batch = (struct batch){.arguments = finish->words,
                                   .count = step == BATCH_PART_RESOLVE ? 3 : 4,
                                   .partition = place->partition,
                                   .partition_count = place->partition_count,
                                   .share = place->share,
                                   .is_successor = place->is_successor,
                                   .writes = true,
                                   .finishes = true,
                                   .full = place->full,
                                   .turn = place->turn,
                                   .journal = place->journal,
                                   .rows = place->rows,
                                   .out = {&finish->reply, false}};
}

void
batch_part_run(enum batch_part_step step, struct batch_pending part, const struct batch *place,
               kiln_db *db, struct ftk_buffer *reply)
{
    struct finish finish;

    finish_build(&finish, step, part, place);
    batch_run(&finish.batch, db, (struct resp_out){reply, false});
}

struct batch *
batch_run_after(struct ftk_span parts, const struct batch *place, struct batch *first, kiln_db *db)
{
    const struct batch_pending *at = (const void *)parts.bytes;
    const size_t count = parts.size / sizeof(*at);
    struct finish *finishes = NULL;
    struct batch *rest;

    if (count == 0 || FTK_NEW_ARRAY(&finishes, count) != FTK_OK)
        return first != NULL ? batch_run_together(first, db) : NULL;
    FTK_ASSERT(place->partition_count > 0);
    for (size_t i = 0; i < count; i++) {
        finish_build(&finishes[i], BATCH_PART_COMMIT, at[i], place);
        finishes[i].batch.next = i + 1 < count ? &finishes[i + 1].batch : first;
    }
    rest = batch_run_together(&finishes->batch, db);
    for (size_t i = 0; i < count; i++) {
        rest = rest == &finishes[i].batch ? first : rest;
        ftk_buffer_release(&finishes[i].reply);
    }
    ftk_free(finishes);
    return rest;
}
