/* SPDX-License-Identifier: Apache-2.0 */
/* utils/follow/follow_descent.c -- see utils/follow/follow_descent.h. */
#include "utils/follow/follow_descent.h"

#include "utils/follow/follow_notes.h"

static ftk_status
piece_note(void *context, uint64_t number, uint64_t bytes)
{
    struct follow_end *end = context;

    if (number != end->tip.number + 1)
        end->lost = number - 1;
    end->tip.number = number;
    end->weight += bytes + FOLLOW_PIECE_WEIGHT;
    return FTK_OK;
}

ftk_status
follow_end_read(const struct follow_prefix *prefix, const struct follow_catalog *catalog,
                struct follow_end *end_out)
{
    uint64_t number;
    ftk_status rc;

    *end_out = (struct follow_end){.base = follow_base_newest(catalog)};
    number = end_out->base.first;
    end_out->tip.number = number > 0 ? number - 1 : 0;
    FTK_TRY(follow_pieces_list(prefix, number, 0, piece_note, end_out));
    if (end_out->tip.number > number)
        number = end_out->tip.number;
    if (number != 0)
        rc = follow_piece_get(prefix, number, NULL, &end_out->tip);
    end_out->tip.number = number;
    if (rc == FTK_CORRUPT || rc == FTK_NOTFOUND) {
        end_out->lost = number;
        rc = FTK_OK;
    }
out:
    return rc;
}

bool
follow_end_is_empty(const struct follow_end *end)
{
    return end->base.number == 0 &&
           (end->tip.number == 0 || (end->tip.chain != 0 && !(end->tip.flags & FOLLOW_HAD_BASE)));
}

ftk_status
follow_rival_refusal(void)
{
    return FTK_FAIL(FTK_FOREIGN, "another copy of this database is backed up to this prefix; stop "
                                 "its follower and restore again, or use another prefix");
}

static ftk_status
stale_refusal(void)
{
    return FTK_FAIL(FTK_FOREIGN, "this database is stale: another copy of it has sent "
                                 "log that it lacks; move it away and restore it from the prefix, "
                                 "or use another prefix");
}

/* The source is not the database that last wrote to the prefix. */
static ftk_status
heir_check(const struct follow_source *source, const struct follow_prefix *prefix,
           const struct follow_end *end)
{
    struct follow_origin origin = source->origin;
    ftk_status rc = FTK_OK;

    if (source->read != NULL && follow_end_is_empty(end))
        return FTK_OK;
    if (source->kind == FOLLOW_PARTITIONED ||
        (end->base.number != 0 && end->base.kind != source->kind))
        return FTK_FAIL(FTK_FOREIGN,
                        "the prefix belongs to another database; a partitioned one, or "
                        "one of another kind, does not continue it, so use another prefix");
    if (source->kind == FOLLOW_REPLICATED)
        FTK_TRY(follow_origin_get(prefix->store, source->identity, &origin));
    if (end->base.number == 0 || !follow_identity_equal(origin.holder, end->base.identity))
        FTK_TRY(FTK_FAIL(FTK_FOREIGN,
                         "the prefix belongs to another database, or to a later "
                         "restore of this one; restore from it, or use another prefix"));
    if (origin.end.order != FOLLOW_ANY_END
            ? !follow_position_equal(origin.end, end->tip.to)
            : origin.end.detail != 0 && origin.end.detail != end->base.number)
        rc = stale_refusal();
out:
    return rc;
}

/* Returns FTK_GAP if the source's log does not continue at the position. */
static ftk_status
continuation_check(struct follow_source *source, struct follow_position at)
{
    struct ftk_buffer log = {0};
    const ftk_status rc =
        source->read(source, &(struct follow_read){.from = at, .to = at, .bytes = &log});

    ftk_buffer_release(&log);
    return rc;
}

ftk_status
follow_admit(struct follow_source *source, const struct follow_prefix *prefix,
             const struct follow_end *end, const struct follow_piece *known,
             struct follow_admission *admission_out)
{
    const struct follow_piece *tip = &end->tip;
    const bool has_tip = tip->chain != 0;
    const bool is_elsewhere = /* clusters have no place */
        has_tip &&
        (tip->place != source->place ||
         (source->place == 0 && !follow_identity_equal(tip->identity, source->identity)));
    const bool may_run = has_tip && !(tip->flags & FOLLOW_STOPPED);
    const uint8_t *holder = has_tip                 ? tip->identity
                            : end->base.number != 0 ? end->base.identity
                                                    : prefix->identity;
    const bool holds = follow_identity_equal(holder, source->identity) &&
                       (end->base.number == 0 || end->base.kind == source->kind);
    ftk_status rc = FTK_OK;

    *admission_out = (struct follow_admission){holds && has_tip, is_elsewhere && may_run};
    if (known != NULL && is_elsewhere)
        return follow_rival_refusal();
    if (!holds)
        FTK_TRY(heir_check(source, prefix, end));
    if (source->read == NULL && tip->number != 0)
        FTK_TRY(FTK_FAIL(FTK_FOREIGN, "the prefix holds a continuous backup; add --follow, or use "
                                      "another prefix"));
    /* Without a readable tip, the newest base is the last evidence of another copy. */
    if (holds && !has_tip && known == NULL && end->base.first != 0 && source->read != NULL &&
        source->sent != NULL && source->sent->order < end->base.position.order &&
        continuation_check(source, end->base.position) == FTK_GAP)
        FTK_TRY(stale_refusal());
    if (!admission_out->continues || source->read == NULL)
        goto out;
    if (source->has_sent != NULL ? known != NULL || source->has_sent(source, tip->to, !is_elsewhere)
                                 : known != NULL && tip->number <= known->number)
        goto out; /* the tip is this source's own, so a gap after it loses no rival's log */
    rc = continuation_check(source, tip->to);
    if (rc == FTK_GAP && source->has_sent != NULL)
        FTK_TRY(stale_refusal());
    if (rc == FTK_GAP) { /* a cluster keeps no receipt, so only a running rival is evidence */
        admission_out->claims = may_run;
        rc = known != NULL ? follow_rival_refusal() : FTK_OK;
    }
out:
    return rc;
}
