/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_shares.c -- see kilnd_shares.h. */
#include "utils/kilnd/kilnd_shares.h"

#include "ftk/mem.h"

bool
kilnd_share_may_take(size_t by_all, size_t by_user, size_t by_share)
{
    FTK_ASSERT(by_share <= by_user);
    return by_all < KILND_PLACES || (by_share < KILND_SHARE_PLACES && by_user < KILND_USER_PLACES &&
                                     by_all < KILND_PLACES_MAX);
}

static struct kilnd_share *
share_find(struct kilnd_shares *shares, struct server_owner owner)
{
    struct kilnd_share *share;
    size_t user_running = 0;

    if (owner.user == 0)
        return &shares->own;
    for (share = shares->own.next; share != NULL; share = share->next) {
        if (server_owner_equals(share->owner, owner))
            return share;
        if (share->owner.user == owner.user)
            user_running = share->user_running;
    }
    if (FTK_NEW(&share) != FTK_OK)
        return &shares->own;
    *share = (struct kilnd_share){
        .next = shares->own.next, .owner = owner, .user_running = user_running};
    shares->others++;
    return shares->own.next = share;
}

void
kilnd_shares_add(struct kilnd_shares *shares, struct node_job *job, struct server_owner owner)
{
    struct kilnd_share *share = share_find(shares, owner);

    if (share->first == NULL)
        share->turn = ++shares->turns;
    job->next = NULL;
    *(share->first != NULL ? &share->last->next : &share->first) = job;
    share->last = job;
    shares->waiting++;
}

static bool
precedes(const struct kilnd_share *a, const struct kilnd_share *b)
{
    if (a->user_running != b->user_running)
        return a->user_running < b->user_running;
    return a->running != b->running ? a->running < b->running : a->turn < b->turn;
}

struct kilnd_share *
kilnd_shares_next(struct kilnd_shares *shares, size_t excused)
{
    size_t held = shares->running > excused ? shares->running - excused : 0;
    struct kilnd_share *best = NULL;

    if (shares->waiting == 0)
        return NULL;
    for (struct kilnd_share *share = &shares->own; share != NULL; share = share->next)
        if (share->first != NULL && (best == NULL || precedes(share, best)) &&
            kilnd_share_may_take(held, share->user_running, share->running))
            best = share;
    return best;
}

static void
user_running_set(struct kilnd_shares *shares, uint64_t user, size_t running)
{
    for (struct kilnd_share *share = &shares->own; share != NULL; share = share->next)
        if (share->owner.user == user)
            share->user_running = running;
}

struct node_job *
kilnd_shares_begin(struct kilnd_shares *shares, struct kilnd_share *share)
{
    struct node_job *job = share->first;

    FTK_ASSERT(job != NULL && shares->waiting > 0);
    share->first = job->next;
    share->turn = ++shares->turns;
    share->running++;
    user_running_set(shares, share->owner.user, share->user_running + 1);
    shares->waiting--;
    shares->running++;
    return job;
}

void
kilnd_shares_end(struct kilnd_shares *shares, struct kilnd_share *share)
{
    struct kilnd_share **link = &shares->own.next;

    FTK_ASSERT(share->running > 0 && share->running <= share->user_running);
    FTK_ASSERT(share->user_running <= shares->running);
    share->running--;
    user_running_set(shares, share->owner.user, share->user_running - 1);
    shares->running--;
    if (share == &shares->own || share->running > 0 || share->first != NULL)
        return;
    for (; *link != share; link = &(*link)->next)
        FTK_ASSERT(*link != NULL);
    *link = share->next;
    shares->others--;
    ftk_free(share);
}
