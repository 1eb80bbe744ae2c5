/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/partitions/partition_route.c -- see partition_route.h. */
#include "protocol/partitions/partition_route.h"

#include <string.h>

#include "protocol/cluster_id.h"
#include "protocol/resp/resp_code.h"

enum {
    SILENCE_MS = 100,  /* of the leader, until probes begin */
    PAUSE_MS_MIN = 10, /* between attempts */
    PAUSE_MS_MAX = 250,
    SUSPECT_MS = 1000, /* for which a failed or slow node is avoided */
    ATTEMPT_MS = 2000, /* until the oldest of ROUTE_ATTEMPTS_MAX silent attempts is replaced */
};

void
route_begin(struct route_state *route, enum route_kind kind, uint64_t now_ms, uint32_t random)
{
    *route = (struct route_state){.kind = kind,
                                  .cursor = kind == ROUTE_STALE_READ ? random >> 1 : 0,
                                  .hint = ROUTE_NO_NODE,
                                  .start_ms = now_ms};
}

static bool
writes(const struct route_state *route)
{
    return route->kind == ROUTE_WRITE || route->kind == ROUTE_BARE_WRITE;
}

static const struct route_attempt *
attempt_at(const struct route_state *route, uint32_t node)
{
    for (uint32_t i = 0; i < route->count; i++)
        if (route->attempts[i].node == node)
            return &route->attempts[i];
    return NULL;
}

static const struct route_attempt *
oldest(const struct route_state *route, bool is_probe)
{
    for (uint32_t i = 0; i < route->count; i++)
        if (route->attempts[i].is_probe == is_probe)
            return &route->attempts[i];
    return NULL;
}

static struct route_attempt
attempt_remove(struct route_state *route, uint32_t node)
{
    const struct route_attempt *found = attempt_at(route, node);
    struct route_attempt attempt;
    size_t index;

    FTK_ASSERT(found != NULL);
    attempt = *found;
    index = (size_t)(found - route->attempts);
    memmove(&route->attempts[index], found + 1, (--route->count - index) * sizeof(attempt));
    return attempt;
}

bool
route_is_in_doubt(const struct route_state *route)
{
    return route->in_doubt || (writes(route) && oldest(route, false) != NULL);
}

/* It grows with the request's age, so it adds at most a sixteenth to the time of a failover. */
static uint64_t
pause_ms(const struct route_state *route, uint64_t now_ms)
{
    uint64_t pause = (now_ms - route->start_ms) / 16;

    return pause < PAUSE_MS_MIN ? PAUSE_MS_MIN : pause > PAUSE_MS_MAX ? PAUSE_MS_MAX : pause;
}

/* ---- what to send ---- */

/* The next node without an attempt.  A suspect is chosen only in every other round of failures. */
static uint32_t
node_next(const struct route_state *route, const struct route_view *view)
{
    const struct route_group *group = view->group;
    bool avoids = route->failures / group->count % 2 == 0;
    uint32_t suspect = ROUTE_NO_NODE;

    if (route->hint != ROUTE_NO_NODE && attempt_at(route, route->hint) == NULL)
        return route->hint;
    for (uint32_t i = 0; i < group->count; i++) {
        uint32_t node = group->nodes[(route->cursor + i) % group->count];

        if (attempt_at(route, node) != NULL)
            continue;
        if (!avoids || view->suspect_ms[node] <= view->now_ms)
            return node;
        if (suspect == ROUTE_NO_NODE)
            suspect = node;
    }
    return suspect;
}

static struct route_step
wait_until(uint64_t until_ms)
{
    return (struct route_step){ROUTE_WAIT, ROUTE_NO_NODE, until_ms};
}

/* Add an attempt at `due_ms`.  A full route first gives up its oldest attempt of that type. */
static struct route_step
attempt_add(const struct route_state *route, const struct route_view *view, bool is_probe,
            uint64_t due_ms)
{
    uint32_t node = node_next(route, view);
    const struct route_attempt *old = oldest(route, is_probe);

    if (view->now_ms < due_ms)
        return wait_until(due_ms);
    if (node == ROUTE_NO_NODE)
        return wait_until(view->now_ms + pause_ms(route, view->now_ms));
    if (route->count < ROUTE_ATTEMPTS_MAX)
        return (struct route_step){is_probe ? ROUTE_PROBE : ROUTE_SEND, node, 0};
    FTK_ASSERT(old != NULL);
    if (view->now_ms < old->start_ms + ATTEMPT_MS)
        return wait_until(old->start_ms + ATTEMPT_MS);
    return (struct route_step){ROUTE_CANCEL, old->node, 0};
}

static uint64_t
later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Each further copy is asked after eight times the delay, so a long scan rarely runs on all. */
static struct route_step
stale_next(const struct route_state *route, const struct route_view *view)
{
    uint64_t due_ms = route->pause_ms;

    if (route->count > 0)
        due_ms = later(due_ms, route->attempts[route->count - 1].start_ms + route->patience_ms +
                                   ((uint64_t)view->hedge_ms << (3 * (route->count - 1))));
    return attempt_add(route, view, false, due_ms);
}

struct route_step
route_next(const struct route_state *route, const struct route_view *view)
{
    const struct route_group *group = view->group;
    const struct route_attempt *request = oldest(route, false);
    uint64_t due_ms =
        route->hint != ROUTE_NO_NODE ? route->pause_ms : later(route->pause_ms, group->probe_ms);

    FTK_ASSERT(group->count > 0 && route->count <= ROUTE_ATTEMPTS_MAX);
    if (route->kind == ROUTE_STALE_READ)
        return stale_next(route, view);
    if (request == NULL && group->leader != ROUTE_NO_NODE) {
        if (view->now_ms < route->pause_ms)
            return wait_until(route->pause_ms);
        if (attempt_at(route, group->leader) != NULL)
            return (struct route_step){ROUTE_CANCEL, group->leader, 0};
        if (route->count == ROUTE_ATTEMPTS_MAX)
            return (struct route_step){ROUTE_CANCEL, route->attempts[0].node, 0};
        return (struct route_step){ROUTE_SEND, group->leader, 0};
    }
    if (request == NULL)
        return attempt_add(route, view, true, due_ms);
    if (group->leader != request->node && group->confirmed_ms > request->start_ms &&
        route->kind != ROUTE_BARE_WRITE)
        return (struct route_step){ROUTE_CANCEL, request->node, 0};
    /* A leader that answers other requests is slow, not silent. */
    if (view->suspect_ms[request->node] <= view->now_ms)
        due_ms = later(due_ms, later(request->start_ms + route->patience_ms, group->confirmed_ms) +
                                   SILENCE_MS);
    return attempt_add(route, view, true, due_ms);
}

void
route_take(struct route_state *route, const struct route_view *view, struct route_step step)
{
    struct route_group *group = view->group;

    if (step.action == ROUTE_CANCEL && !attempt_remove(route, step.node).is_probe) {
        route->in_doubt |= writes(route);
        view->suspect_ms[step.node] = view->now_ms + SUSPECT_MS;
    }
    if (step.action != ROUTE_SEND && step.action != ROUTE_PROBE)
        return;
    FTK_ASSERT(route->count < ROUTE_ATTEMPTS_MAX && attempt_at(route, step.node) == NULL);
    FTK_ASSERT(step.node != ROUTE_NO_NODE);
    /* A stale read needs no leader, and only it may be in flight to several nodes. */
    FTK_ASSERT(route->kind != ROUTE_STALE_READ || step.action == ROUTE_SEND);
    FTK_ASSERT(route->kind == ROUTE_STALE_READ || step.action == ROUTE_PROBE ||
               oldest(route, false) == NULL);
    FTK_ASSERT(route->kind != ROUTE_BARE_WRITE || step.action == ROUTE_PROBE || !route->in_doubt);
    /* If no copy answers, all may have moved. */
    route->wants_map |= route->count > 0 && route->count + 1 >= group->count &&
                        view->now_ms - route->attempts[route->count - 1].start_ms >= PAUSE_MS_MIN;
    route->attempts[route->count++] =
        (struct route_attempt){step.node, step.action == ROUTE_PROBE, view->now_ms};
    route->hint = ROUTE_NO_NODE;
    if (step.action == ROUTE_PROBE)
        group->probe_ms = view->now_ms + 2 * pause_ms(route, view->now_ms);
    for (uint32_t i = 0; i < group->count; i++)
        if (group->nodes[i] == step.node)
            route->cursor = i + 1;
}

/* ---- replies ---- */

static void
leader_presume(struct route_group *group, uint32_t node)
{
    if (group->leader != node)
        group->confirmed_ms = 0;
    group->leader = node;
}

static enum route_verdict
answered(struct route_state *route, const struct route_view *view, struct route_attempt attempt,
         bool is_result)
{
    struct route_group *group = view->group;

    if (route->kind == ROUTE_STALE_READ) {
        for (uint32_t i = 0; i < route->count; i++)
            if (route->attempts[i].start_ms <= attempt.start_ms)
                view->suspect_ms[route->attempts[i].node] = view->now_ms + SUSPECT_MS;
        return ROUTE_DONE;
    }
    if (is_result) {
        group->leader = attempt.node;
        group->confirmed_ms = view->now_ms;
    } else if (group->leader == ROUTE_NO_NODE) {
        leader_presume(group, attempt.node); /* the request will get its own error there */
    }
    if (attempt.is_probe)
        return ROUTE_CONTINUE;
    if (is_result || !route->in_doubt)
        return ROUTE_DONE;
    return ROUTE_FENCE;
}

/*
 * The first two refusals are followed at once.  After them a named leader is probed first, so that
 * a large request is not sent back and forth during an election.
 */
static void
refused(struct route_state *route, const struct route_view *view, struct route_attempt attempt,
        enum route_reply reply, uint32_t named)
{
    struct route_group *group = view->group;
    bool is_stale = route->kind == ROUTE_STALE_READ;
    bool is_eager = ++route->failures <= (is_stale ? group->count : 2) && reply != ROUTE_TRYAGAIN;

    if (named != ROUTE_NO_NODE && (attempt_at(route, named) != NULL || named == attempt.node))
        named = ROUTE_NO_NODE;
    if (!is_stale && group->leader == attempt.node && reply != ROUTE_TRYAGAIN)
        leader_presume(group, is_eager ? named : ROUTE_NO_NODE);
    if (named != ROUTE_NO_NODE && (view->suspect_ms[named] <= view->now_ms || !is_eager))
        route->hint = named;
    if (!is_eager &&
        (route->hint == ROUTE_NO_NODE || !attempt.is_probe ||
         view->suspect_ms[named == ROUTE_NO_NODE ? attempt.node : named] > view->now_ms ||
         route->failures % 2 == 0))
        route->pause_ms = view->now_ms + pause_ms(route, view->now_ms);
    route->wants_map |= reply == ROUTE_STALEMAP || route->failures % (4 * group->count) == 0;
}

enum route_verdict
route_reply(struct route_state *route, const struct route_view *view, uint32_t node,
            enum route_reply reply, uint32_t named)
{
    struct route_attempt attempt = attempt_remove(route, node);
    bool is_down = reply == ROUTE_UNSENT || reply == ROUTE_LOST;

    view->suspect_ms[node] = is_down ? view->now_ms + SUSPECT_MS : 0;
    if (reply == ROUTE_RESULT || reply == ROUTE_ERROR)
        return answered(route, view, attempt, reply == ROUTE_RESULT);
    if (!attempt.is_probe && writes(route) && (reply == ROUTE_LOST || reply == ROUTE_UNKNOWN))
        route->in_doubt = true;
    refused(route, view, attempt, reply, reply == ROUTE_NOTLEADER ? named : ROUTE_NO_NODE);
    return route->in_doubt && route->kind == ROUTE_BARE_WRITE ? ROUTE_IN_DOUBT : ROUTE_CONTINUE;
}

enum route_reply
route_classify(struct ftk_span error, struct ftk_span *address_out)
{
    static const struct {
        const char *code;
        enum route_reply reply;
    } codes[] = {
        {"NOTLEADER", ROUTE_NOTLEADER},   {"MOVED", ROUTE_NOTLEADER},
        {"TRYAGAIN", ROUTE_TRYAGAIN},     {"CLUSTERDOWN", ROUTE_CLUSTERDOWN},
        {"NOTMEMBER", ROUTE_CLUSTERDOWN}, {"STALEMAP", ROUTE_STALEMAP},
        {"UNKNOWN", ROUTE_UNKNOWN},
    };

    *address_out = (struct ftk_span){0};
    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++) {
        const uint8_t *space;

        if (!resp_code_is(error, codes[i].code))
            continue;
        space = memrchr(error.bytes, ' ', error.size);
        if (codes[i].reply == ROUTE_NOTLEADER && space != NULL)
            *address_out =
                (struct ftk_span){space + 1, (size_t)(error.bytes + error.size - space - 1)};
        return codes[i].reply;
    }
    return ROUTE_ERROR;
}

/* ---- maps ---- */

enum route_map
route_map_check(const struct partition_map *own, const struct partition_map *offer)
{
    if (own != NULL && cluster_prefix_succeeds(own->cluster, offer->cluster))
        return ROUTE_MAP_IGNORE;
    if (own != NULL && offer->cluster != own->cluster)
        return ROUTE_MAP_REPLACE; /* the cluster was rebuilt at the same addresses */
    if (own != NULL && offer->epoch < own->epoch)
        return ROUTE_MAP_IGNORE;
    if (own == NULL || offer->generation != own->generation ||
        offer->partitioned != own->partitioned || offer->partition_count < own->partition_count ||
        (offer->partition_count > own->partition_count && offer->slots == NULL))
        return ROUTE_MAP_REPLACE;
    return ROUTE_MAP_UPDATE;
}

/* What the copies themselves have said about the leader is fresher than any map. */
void
route_group_update(struct route_group *group, const uint32_t *nodes, uint32_t count)
{
    bool keeps = group->count > 0 && group->leader == ROUTE_NO_NODE;

    for (uint32_t i = 0; group->count > 0 && i < count; i++)
        keeps |= nodes[i] == group->leader;
    if (!keeps)
        leader_presume(group, nodes[0]);
    group->nodes = nodes;
    group->count = count;
}
