/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_routers.c -- clients of the partitioned database.
 *
 * A router runs one operation at a time, as partition_route.h directs.  Its number for a node is
 * that of the host.  Each operation writes its own number in the ledger as its value.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "protocol/partitions/partition_record.h"
#include "protocol/partitions/partition_route.h"
#include "tests/sim/cluster/sim_partitioned.h"

enum { HEDGE_MS = 20, MAP_PAUSE_MS = 20, MAP_WAIT_MS = 500, DEADLINE_ELECTIONS = 12 };

struct partition {
    struct route_group group;
    uint32_t nodes[PARTITION_MAP_COPIES_MAX];
};

struct sim_router {
    struct sim *sim;
    uint32_t number, place;
    uint64_t sequence;
    uint64_t timer; /* the tag of its one valid event */

    struct partition_map map;
    struct partition_schema schema;
    struct partition *partitions; /* NULL: it has no map yet */
    uint32_t generation_max;
    bool wants_map;
    struct sim_exchange *fetch;
    uint64_t fetch_ms; /* when the last one began */

    uint32_t operation; /* in the ledger; 0: none is in progress */
    uint64_t deadline;
    struct route_state route;
    bool fencing, conflicted;
    struct sim_exchange *attempts[SIM_HOSTS_MAX];
    uint64_t suspect_ms[SIM_HOSTS_MAX];
    int64_t seen[SIM_PARTITIONED_KEYS_MAX]; /* the last value of each key that it knows; or 0 */

    /* The audit: a record for each partition, then a read of each key.  Routers share the steps. */
    uint32_t audit_generation, audit_partitions, audit_step, audit_end;
};

static void advance(struct sim_router *router);

static uint64_t
now_ms(const struct sim_router *router)
{
    return 1 + router->sim->now / SIM_MS;
}

static uint32_t
host_at(const char *address)
{
    return (uint32_t)strtoul(address + 1, NULL, 10);
}

static void
on_timer(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_router *router = subject;

    (void)sim;
    if (tag == router->timer)
        advance(router);
}

static void
wake_after(struct sim_router *router, uint64_t delay)
{
    sim_after(router->sim, delay, on_timer, router, ++router->timer);
}

/* ---- the end of an operation ---- */

static void
finish(struct sim_router *router, enum sim_outcome outcome, int64_t result)
{
    struct sim *sim = router->sim;
    struct sim_operation *operation = sim_ledger_at(sim, router->operation);
    bool writes = operation->action >= SIM_KEY_PUT;

    for (uint32_t i = 0; i < router->route.count; i++) {
        sim_exchange_cancel(router->attempts[router->route.attempts[i].node]);
        router->attempts[router->route.attempts[i].node] = NULL;
    }
    operation->outcome = outcome;
    operation->result = result;
    operation->end = sim->now;
    SIM_TRACE(sim, NULL, "router %u: operation %u has outcome %d, result %" PRId64, router->number,
              router->operation, (int)outcome, result);
    sim->counters[SIM_PART_DOUBTS] += outcome == SIM_IN_DOUBT;
    if (outcome == SIM_SUCCEEDED) {
        sim->counters[writes ? SIM_PART_WRITES : SIM_PART_READS]++;
        sim->counters[SIM_PART_RETRIES] += router->route.in_doubt;
        if (operation->action == SIM_KEY_GET || operation->action == SIM_KEY_PUT)
            router->seen[operation->key] = writes ? router->operation : result;
        if (!writes)
            sim_ledger_check_read(sim, router->operation);
        if (operation->generation == router->audit_generation && router->deadline == UINT64_MAX)
            router->audit_step += sim->plan.clients;
    }
    router->operation = 0;
    wake_after(router, router->audit_end > 0 ? 1 : 1 + sim_below(sim, 2 * sim->plan.think));
}

static void
give_up(struct sim_router *router)
{
    finish(router, route_is_in_doubt(&router->route) ? SIM_IN_DOUBT : SIM_NO_EFFECT, 0);
}

/* ---- the map ---- */

static void
map_take(struct sim_router *router, struct partition_map *offer, enum route_map verdict)
{
    struct sim *sim = router->sim;

    if (offer->generation < router->generation_max || offer->epoch < router->map.epoch)
        sim_fail(sim, "router %u goes back to the map of epoch %" PRIu64 ", generation %u",
                 router->number, offer->epoch, offer->generation);
    router->generation_max = offer->generation;
    if (verdict == ROUTE_MAP_REPLACE) {
        if (router->operation != 0)
            give_up(router);
        sim->counters[SIM_PART_NEW_GENERATIONS] += router->partitions != NULL;
        ftk_free(router->partitions);
        router->partitions = sim_new(offer->partition_count * sizeof(struct partition));
    }
    partition_schema_release(&router->schema);
    partition_map_release(&router->map);
    router->map = *offer;
    FTK_ASSERT(partition_schema_decode(ftk_buffer_span(&offer->schema), &router->schema) == FTK_OK);
    for (uint32_t n = 0; n < offer->partition_count; n++) {
        struct partition *partition = &router->partitions[n];

        for (uint32_t i = 0; i < offer->partitions[n].count; i++)
            partition->nodes[i] = host_at(offer->nodes[offer->partitions[n].at[i]].address);
        route_group_update(&partition->group, partition->nodes, offer->partitions[n].count);
    }
}

static void
on_map(void *context, struct sim_host *from, struct ftk_span reply, bool sent)
{
    struct sim_router *router = context;
    struct sim_value value = reply.size > 0 ? sim_value_next(&reply) : (struct sim_value){0};
    struct partition_map offer;
    enum route_map verdict;

    (void)sent;
    router->fetch = NULL;
    if (value.type != '$')
        return;
    if (partition_map_decode(value.text, &offer) != FTK_OK) {
        sim_fail(router->sim, "h%u sends a bad map: %s", from->number, ftk_error_last()->text);
        return;
    }
    verdict = route_map_check(router->partitions != NULL ? &router->map : NULL, &offer);
    router->sim->counters[SIM_PART_OLD_MAPS] += verdict == ROUTE_MAP_IGNORE;
    router->wants_map = verdict == ROUTE_MAP_IGNORE;
    if (verdict == ROUTE_MAP_IGNORE)
        partition_map_release(&offer);
    else
        map_take(router, &offer, verdict);
    if (router->operation != 0)
        advance(router);
}

/* Any host is asked, so the map may be older than the router's own. */
static void
map_fetch(struct sim_router *router)
{
    struct sim *sim = router->sim;
    struct sim_message message = {
        .place = router->place, .commands = 1, .context = router, .done = on_map};

    if (!router->wants_map ||
        now_ms(router) < router->fetch_ms + (router->fetch != NULL ? MAP_WAIT_MS : MAP_PAUSE_MS))
        return;
    if (router->fetch != NULL)
        sim_exchange_cancel(router->fetch);
    do
        message.to = &sim->hosts[sim_below(sim, sim->plan.hosts)];
    while (message.to->disk == NULL);
    sim_command_add(&message.bytes, "KILN.DB MAP shop");
    router->fetch_ms = now_ms(router);
    router->fetch = sim_exchange_begin(sim, message);
}

/* ---- requests and replies ---- */

static void
record_format(uint32_t key, uint32_t number, char text[64])
{
    snprintf(text, 64, "{\"owner\":%u,\"n\":%u}", key, number);
}

static void
operations_format(struct sim_router *router, char text[128])
{
    const struct sim_operation *operation = sim_ledger_at(router->sim, router->operation);
    uint32_t key = operation->key, value = router->operation;
    char record[64];

    switch (operation->action) {
    case SIM_KEY_GET:
    case SIM_KEY_STALE_GET: snprintf(text, 128, "KEYGET keys k%u", key); break;
    case SIM_KEY_DELETE: snprintf(text, 128, "KEYDELETE keys k%u", key); break;
    case SIM_KEY_SWAP:
        if (operation->expected == LINEARIZABLE_ABSENT)
            snprintf(text, 128, "KEYEXPECT keys k%u ABSENT KEYPUT keys k%u %u", key, key, value);
        else
            snprintf(text, 128, "KEYEQUALS keys k%u %" PRId64 " KEYPUT keys k%u %u", key,
                     operation->expected, key, value);
        break;
    case SIM_RECORD_GET:
        snprintf(text, 128, "GET %s %" PRId64, sim_ledger_container(key),
                 sim_ledger_at(router->sim, (uint64_t)operation->expected)->result);
        break;
    case SIM_RECORD_ADD:
        record_format(key, value, record);
        snprintf(text, 128, "ADD %s %s", sim_ledger_container(key), record);
        break;
    default: snprintf(text, 128, "KEYPUT keys k%u %u", key, value); break;
    }
}

static struct route_view
view_of(struct sim_router *router)
{
    uint32_t partition = sim_ledger_at(router->sim, router->operation)->partition;

    return (struct route_view){&router->partitions[partition].group, router->suspect_ms,
                               now_ms(router), HEDGE_MS};
}

/* The fence has three operations, so its own reply differs from the stored one of any request. */
static void
result_take(struct sim_router *router, struct sim_value head, struct ftk_span rest)
{
    enum sim_action action = sim_ledger_at(router->sim, router->operation)->action;
    struct sim_value value = sim_value_next(&rest);

    if (router->fencing && head.number == 3)
        finish(router, router->conflicted ? SIM_SUCCEEDED : SIM_NO_EFFECT, 0);
    else if (action == SIM_MISROUTED_PUT)
        sim_fail(router->sim, "operation %u writes to the wrong partition", router->operation);
    else if (action == SIM_RECORD_GET)
        finish(router, SIM_SUCCEEDED, sim_record_field(value.text, "n"));
    else
        finish(router, SIM_SUCCEEDED, action == SIM_KEY_SWAP ? 1 : value.number);
}

static void
error_take(struct sim_router *router, struct sim_host *from, struct ftk_span error, bool is_final)
{
    struct sim *sim = router->sim;
    enum sim_action action = sim_ledger_at(sim, router->operation)->action;
    bool conflicts = action == SIM_KEY_SWAP && sim_text_begins(error, "CONFLICT");
    bool misrouted = action == SIM_MISROUTED_PUT && sim_text_begins(error, "WRONGPARTITION");
    /* A map may show a container before its ALTER is acknowledged, and a partition may lack it. */
    bool is_early = sim_ledger_at(sim, router->operation)->begin < sim->partitioned->altered &&
                    sim_text_begins(error, "NOTFOUND operation 1 (ADD): there is no container");
    bool is_gone = is_early || sim_text_begins(error, "NOTFOUND there is no database");
    bool is_full = from->was_full && sim_text_begins(error, "NOSPACE");

    sim->counters[SIM_PART_MISROUTED] += misrouted;
    router->wants_map |= is_gone;
    if (!conflicts && !misrouted && !is_gone && !is_full) {
        sim_fail(sim, "h%u refuses operation %u: %.*s", from->number, router->operation,
                 (int)error.size, (const char *)error.bytes);
    } else if (router->fencing) {
        finish(router, SIM_IN_DOUBT, 0);
    } else if (is_final) {
        finish(router, conflicts ? SIM_SUCCEEDED : SIM_NO_EFFECT, 0);
    } else {
        sim->counters[SIM_PART_FENCES]++;
        router->fencing = true;
        router->conflicted = conflicts;
    }
}

static void
on_reply(void *context, struct sim_host *from, struct ftk_span reply, bool sent)
{
    struct sim_router *router = context;
    struct route_view view = view_of(router);
    enum route_reply kind = reply.size > 0 ? ROUTE_RESULT : sent ? ROUTE_LOST : ROUTE_UNSENT;
    struct sim_value head = reply.size > 0 ? sim_value_next(&reply) : (struct sim_value){0};
    struct ftk_span address = {0};
    enum route_verdict verdict;

    router->attempts[from->number] = NULL;
    if (head.type == '-')
        kind = route_classify(head.text, &address);
    SIM_TRACE(router->sim, from, "replies to router %u: kind %d %.*s", router->number, (int)kind,
              (int)head.text.size, head.text.size > 0 ? (const char *)head.text.bytes : "");
    router->sim->counters[SIM_PART_STALE_MAPS] += kind == ROUTE_STALEMAP;
    verdict = route_reply(&router->route, &view, from->number, kind,
                          address.size > 0 ? host_at((const char *)address.bytes) : ROUTE_NO_NODE);
    if (verdict == ROUTE_IN_DOUBT)
        finish(router, SIM_IN_DOUBT, 0);
    else if (verdict != ROUTE_CONTINUE && kind == ROUTE_RESULT)
        result_take(router, head, reply);
    else if (verdict != ROUTE_CONTINUE)
        error_take(router, from, head.text, verdict == ROUTE_DONE);
    if (router->operation != 0)
        advance(router);
}

static void
attempt_send(struct sim_router *router, struct route_step step)
{
    const struct sim_operation *operation = sim_ledger_at(router->sim, router->operation);
    struct sim_message message = {.place = router->place,
                                  .to = &router->sim->hosts[step.node],
                                  .commands = 1,
                                  .context = router,
                                  .done = on_reply};
    struct partition_name name = {"shop", operation->partition, operation->generation};
    char database[PARTITION_NAME_BYTES], text[128] = "TOKEN", once[64] = "";
    bool is_request = step.action == ROUTE_SEND;

    partition_name_format(&name, database);
    if (is_request && router->fencing)
        snprintf(text, sizeof(text), "TOKEN TOKEN KEYDELETERANGE kiln.fence + -");
    else if (is_request)
        operations_format(router, text);
    if (is_request && router->route.kind == ROUTE_WRITE)
        snprintf(once, sizeof(once), "KILN.ONCE r%u %" PRIu64 " ", router->number,
                 router->sequence);
    if (router->route.kind == ROUTE_STALE_READ) {
        sim_command_add(&message.bytes, "READONLY");
        message.commands++;
    }
    SIM_TRACE(router->sim, message.to, "router %u sends %s%s %s", router->number, once, database,
              text);
    sim_command_add(&message.bytes, "%sKILN.TXN %s %s", once, database, text);
    router->attempts[step.node] = sim_exchange_begin(router->sim, message);
}

/* ---- choosing operations ---- */

static uint32_t
partition_of(const struct sim_router *router, uint32_t key)
{
    char text[16];
    size_t size = (size_t)snprintf(text, sizeof(text), "k%u", key);

    return partition_of_key((struct ftk_span){(const uint8_t *)text, size},
                            router->map.partition_count);
}

static bool
has_schema(const struct sim_router *router)
{
    return router->schema.container_count > 0;
}

static void
addition_choose(struct sim_router *router, struct sim_operation *operation)
{
    struct sim *sim = router->sim;
    struct ftk_buffer scratch = {0};
    char record[64];

    operation->key = sim_chance(sim, 2) ? 1 + sim_below(sim, 1u << 20) : 0;
    operation->partition = sim_below(sim, router->map.partition_count);
    if (operation->key == 0)
        return;
    record_format(operation->key, 0, record);
    FTK_ASSERT(
        partition_of_json((struct ftk_span){(const uint8_t *)record, strlen(record)},
                          partition_field_of(&router->schema, router->schema.containers->key),
                          &router->map, &scratch, &operation->partition) == FTK_OK);
    ftk_buffer_release(&scratch);
}

/* Read a record whose addition was acknowledged.  Returns false if none is found at once. */
static bool
lookup_choose(struct sim_router *router, struct sim_operation *operation)
{
    struct sim *sim = router->sim;

    for (uint32_t n = sim_ledger_count(sim), tries = 20; n > 0 && tries > 0; n--, tries--) {
        const struct sim_operation *added = sim_ledger_at(sim, n);

        if (added->action == SIM_RECORD_ADD && added->outcome == SIM_SUCCEEDED &&
            added->generation == operation->generation) {
            operation->key = added->key;
            operation->expected = n;
            operation->partition =
                partition_of_id((uint64_t)added->result, router->map.partition_count);
            return true;
        }
    }
    return false;
}

static void
operation_choose(struct sim_router *router, struct sim_operation *operation)
{
    static const enum sim_action actions[] = {
        SIM_KEY_GET,  SIM_KEY_GET,    SIM_KEY_GET,    SIM_KEY_STALE_GET, SIM_RECORD_GET,
        SIM_KEY_PUT,  SIM_KEY_PUT,    SIM_KEY_DELETE, SIM_KEY_SWAP,      SIM_KEY_SWAP,
        SIM_KEY_SWAP, SIM_RECORD_ADD, SIM_RECORD_ADD, SIM_RECORD_ADD};
    struct sim *sim = router->sim;
    uint32_t count = router->map.partition_count;

    operation->action = actions[sim_below(sim, sizeof(actions) / sizeof(actions[0]))];
    operation->key = sim_below(sim, sim->plan.partitioned.keys);
    operation->partition = partition_of(router, operation->key);
    operation->expected =
        router->seen[operation->key] > 0 ? router->seen[operation->key] : LINEARIZABLE_ABSENT;
    router->wants_map |= !has_schema(router) || sim_chance(sim, sim->plan.partitioned.refreshes);
    if (operation->action == SIM_KEY_PUT && count > 1 && sim_chance(sim, 10)) {
        operation->action = SIM_MISROUTED_PUT;
        operation->partition = (operation->partition + 1 + sim_below(sim, count - 1)) % count;
    } else if (operation->action == SIM_RECORD_ADD && has_schema(router)) {
        addition_choose(router, operation);
    } else if (operation->action == SIM_RECORD_ADD ||
               (operation->action == SIM_RECORD_GET && !lookup_choose(router, operation))) {
        operation->action = SIM_KEY_GET;
    }
}

static void
audit_choose(struct sim_router *router, struct sim_operation *operation)
{
    if (router->audit_step < router->audit_partitions) {
        operation->action = SIM_RECORD_ADD;
        operation->partition = router->audit_step % router->map.partition_count;
    } else {
        operation->action = SIM_KEY_GET;
        operation->key = router->audit_step - router->audit_partitions;
        operation->partition = partition_of(router, operation->key);
    }
}

/* Returns false if it has nothing to do now.  A step of the audit has no deadline. */
static bool
operation_begin(struct sim_router *router)
{
    struct sim *sim = router->sim;
    struct sim_operation operation = {
        .router = router->number, .generation = router->map.generation, .begin = sim->now};
    bool audits = router->audit_step < router->audit_end;
    enum route_kind kind = ROUTE_READ;

    if (!audits && !sim->partitioned->routing)
        return false;
    if (router->partitions == NULL || (audits && !has_schema(router))) {
        router->wants_map = true;
        map_fetch(router);
        wake_after(router, 2 * SIM_MS * MAP_PAUSE_MS);
        return false;
    }
    (audits ? audit_choose : operation_choose)(router, &operation);
    if (operation.action == SIM_KEY_STALE_GET)
        kind = ROUTE_STALE_READ;
    if (operation.action >= SIM_KEY_PUT)
        kind = !audits && sim_chance(sim, 8) ? ROUTE_BARE_WRITE : ROUTE_WRITE;
    router->operation = sim_ledger_count(sim) + 1;
    *sim_ledger_at(sim, router->operation) = operation;
    router->deadline = audits ? UINT64_MAX : sim->now + DEADLINE_ELECTIONS * sim_election_time(sim);
    router->sequence++;
    router->fencing = false;
    route_begin(&router->route, kind, now_ms(router), sim_below(sim, UINT32_MAX));
    return true;
}

static void
advance(struct sim_router *router)
{
    struct sim *sim = router->sim;
    struct route_view view;
    struct route_step step;
    uint64_t until_ms;

    if (router->operation == 0 && !operation_begin(router))
        return;
    if (sim->now >= router->deadline) {
        give_up(router);
        return;
    }
    view = view_of(router);
    while ((step = route_next(&router->route, &view)).action != ROUTE_WAIT) {
        if (step.action == ROUTE_CANCEL) {
            sim_exchange_cancel(router->attempts[step.node]);
            router->attempts[step.node] = NULL;
        } else {
            attempt_send(router, step);
        }
        route_take(&router->route, &view, step);
    }
    router->wants_map |= router->route.wants_map;
    router->route.wants_map = false;
    map_fetch(router);
    until_ms = view.now_ms + (router->wants_map ? MAP_PAUSE_MS : MAP_WAIT_MS);
    if (step.until_ms <= view.now_ms)
        sim_fail(sim, "router %u is told to wait until a time that has passed", router->number);
    wake_after(router,
               ((step.until_ms < until_ms ? step.until_ms : until_ms) - view.now_ms) * SIM_MS);
}

/* ---- all routers ---- */

void
sim_routers_start(struct sim *sim)
{
    sim->partitioned->routers = sim_new(sim->plan.clients * sizeof(struct sim_router));
    for (uint32_t i = 0; i < sim->plan.clients; i++) {
        struct sim_router *router = &sim->partitioned->routers[i];

        router->sim = sim;
        router->number = i;
        router->place = sim_chance(sim, 2) ? SIM_OUTSIDE : sim_below(sim, sim->plan.nodes);
    }
    sim_routers_resume(sim);
}

void
sim_routers_resume(struct sim *sim)
{
    sim->partitioned->routing = true;
    for (uint32_t i = 0; i < sim->plan.clients; i++)
        wake_after(&sim->partitioned->routers[i], 1 + sim_below(sim, sim->plan.think));
}

bool
sim_routers_idle(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->plan.clients; i++) {
        const struct sim_router *router = &sim->partitioned->routers[i];

        if (router->operation != 0 || router->audit_step < router->audit_end)
            return false;
    }
    return true;
}

/* The routers keep their maps, however old, so the audit also shows that they recover. */
void
sim_routers_audit(struct sim *sim, const struct layout_database *database)
{
    for (uint32_t i = 0; i < sim->plan.clients; i++) {
        struct sim_router *router = &sim->partitioned->routers[i];

        router->place = SIM_OUTSIDE;
        router->audit_generation = database->id;
        router->audit_partitions = database->partition_count;
        router->audit_step = i;
        router->audit_end = database->partition_count + sim->plan.partitioned.keys;
        wake_after(router, 1);
    }
}

void
sim_routers_release(struct sim *sim)
{
    for (uint32_t i = 0; sim->partitioned->routers != NULL && i < sim->plan.clients; i++) {
        struct sim_router *router = &sim->partitioned->routers[i];

        partition_schema_release(&router->schema);
        partition_map_release(&router->map);
        ftk_free(router->partitions);
    }
    ftk_free(sim->partitioned->routers);
}
