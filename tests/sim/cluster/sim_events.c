/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_events.c -- time: the queue of what is to happen, and the trace of it. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

#include "engine/open/secret_held.h"
#include "ftk/clock.h"
#include "tests/sim/cluster/simulator.h"
#include "tests/support/forced_encryption.h"

void *
sim_new(size_t size)
{
    void *memory = NULL;

    FTK_ASSERT(ftk_zalloc(size, &memory) == FTK_OK);
    return memory;
}

void *
sim_element(struct ftk_buffer *array, size_t size, uint64_t n)
{
    if (array->size < (n + 1) * size) {
        size_t more = (n + 1) * size - array->size;
        uint8_t *room = ftk_buffer_reserve(array, more);

        FTK_ASSERT(room != NULL);
        memset(room, 0, more);
        array->size += more;
    }
    return array->bytes + n * size;
}

uint64_t
sim_spread(struct ftk_random *random, uint64_t low, uint64_t high)
{
    uint64_t doublings = (uint64_t)(64 - __builtin_clzll(high / low));
    uint64_t from = low << ftk_random_below(random, doublings);

    FTK_ASSERT(low <= high);
    return from + ftk_random_below(random, (2 * from < high ? 2 * from : high) - from + 1);
}

uint64_t
sim_hash(struct ftk_span bytes)
{
    return XXH3_64bits(bytes.bytes, bytes.size);
}

void
sim_mix(struct sim *sim, uint64_t number)
{
    sim->hash = ((sim->hash << 23 | sim->hash >> 41) ^ number) * 0x9e3779b97f4a7c15u;
}

void
sim_print(struct sim *sim, const struct sim_host *host, const char *format, ...)
{
    va_list arguments;

    printf("%4" PRIu64 ".%06" PRIu64 " ", sim->now / SIM_SECOND, sim->now % SIM_SECOND);
    if (host != NULL)
        printf("h%u/%u ", host->number, host->id);
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    putchar('\n');
    fflush(stdout);
}

void
sim_fail(struct sim *sim, const char *format, ...)
{
    char text[4096];
    va_list arguments;

    if (sim_failed(sim))
        return;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    ftk_buffer_printf(&sim->failure, "at %" PRIu64 ".%06" PRIu64 " s: %s", sim->now / SIM_SECOND,
                      sim->now % SIM_SECOND, text);
    SIM_TRACE(sim, NULL, "FAILURE: %s", text);
}

/* ---- the queue ---- */

static bool
is_before(const struct sim_event *a, const struct sim_event *b)
{
    return a->at != b->at ? a->at < b->at : a->order < b->order;
}

void
sim_after(struct sim *sim, uint64_t delay, void (*run)(struct sim *, void *, uint64_t),
          void *subject, uint64_t tag)
{
    struct sim_event event = {sim->now + delay, sim->order++, run, subject, tag}, *heap = NULL;
    size_t at = sim->events.size / sizeof(event);

    FTK_ASSERT(ftk_buffer_reserve(&sim->events, sizeof(event)) != NULL);
    sim->events.size += sizeof(event);
    heap = (void *)sim->events.bytes;
    for (; at > 0 && is_before(&event, &heap[(at - 1) / 2]); at = (at - 1) / 2)
        heap[at] = heap[(at - 1) / 2];
    heap[at] = event;
}

static struct sim_event
take_first(struct sim *sim)
{
    struct sim_event *heap = (void *)sim->events.bytes, first = heap[0];
    size_t count = (sim->events.size -= sizeof(first)) / sizeof(first), at = 0;

    for (size_t child = 1; child < count; at = child, child = 2 * at + 1) {
        child += child + 1 < count && is_before(&heap[child + 1], &heap[child]);
        if (!is_before(&heap[child], &heap[count]))
            break;
        heap[at] = heap[child];
    }
    heap[at] = heap[count];
    return first;
}

static bool
step_before(struct sim *sim, uint64_t end)
{
    struct sim_event event;

    if (sim_failed(sim))
        return false;
    if (sim->events.size == 0 || ((struct sim_event *)(void *)sim->events.bytes)->at > end) {
        sim->now = end;
        return false;
    }
    event = take_first(sim);
    sim->now = event.at;
    sim->counters[SIM_STEPS]++;
    sim_mix(sim, event.at);
    event.run(sim, event.subject, event.tag);
    return true;
}

void
sim_run_for(struct sim *sim, uint64_t duration)
{
    uint64_t end = sim->now + duration;

    while (step_before(sim, end))
        continue;
}

bool
sim_run_until(struct sim *sim, bool (*holds)(struct sim *sim), uint64_t pace, uint64_t limit)
{
    uint64_t end = sim->now + limit;

    while (!sim_failed(sim) && !holds(sim)) {
        if (sim->now >= end)
            return false;
        if (pace > 0)
            sim_run_for(sim, pace);
        else
            step_before(sim, end);
    }
    return !sim_failed(sim);
}

/* ---- a simulation's life ---- */

static uint64_t
clock_ns(void *context)
{
    return (SIM_SECOND + ((struct sim *)context)->now) * 1000;
}

/* Who sleeps holds up the one thread, so no time passes for the others. */
static void
clock_sleep(void *context, uint64_t ns)
{
    (void)context;
    (void)ns;
}

static void
fill_randomly(void *context, void *memory, size_t size)
{
    for (size_t i = 0; i < size; i++)
        ((uint8_t *)memory)[i] = (uint8_t)sim_below(context, 256);
}

struct sim *
sim_open(const struct sim_plan *plan)
{
    static const struct ftk_clock_ops clock = {clock_ns, clock_ns, clock_sleep};
    struct sim *sim = sim_new(sizeof(*sim));
    const char *trace = getenv("KILN_SIM_TRACE");

    sim->plan = *plan;
    sim->hosts = sim_new(plan->hosts * sizeof(*sim->hosts));
    sim->cut_until = sim_new(sizeof(*sim->cut_until) * plan->hosts * plan->hosts);
    sim->calm = true;
    sim->tracing = trace != NULL && atoi(trace) > 0;
    sim->traces_frames = trace != NULL && atoi(trace) > 1;
    ftk_random_seed(&sim->random, plan->seed);
    ftk_clock_use(&clock, sim);
    ftk_random_system_use(fill_randomly, sim);
    if (plan->encrypted) {
        FTK_ASSERT(secret_hold(&(kiln_secret)TEST_SECRET("simulated"), &sim->secret) == FTK_OK);
        FTK_ASSERT(ftk_cipher_open(NULL, &sim->log_key) == FTK_OK);
    }
    sim_oracle_open(sim);
    sim_model_open(sim);
    sim_clients_open(sim);
    sim_database_open(sim);
    sim_operator_open(sim);
    for (uint32_t i = 0; i < plan->hosts; i++)
        sim_host_init(sim, i);
    return sim;
}

void
sim_close(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->plan.hosts; i++)
        sim_host_release(&sim->hosts[i]);
    if (sim->plan.owner != NULL)
        sim->plan.owner->release(sim);
    sim_net_release(sim);
    sim_operator_close(sim);
    sim_database_close(sim);
    sim_clients_close(sim);
    sim_model_close(sim);
    sim_oracle_close(sim);
    secret_held_release(sim->secret);
    ftk_cipher_close(sim->log_key);
    ftk_random_system_use(NULL, NULL);
    ftk_clock_use(NULL, NULL);
    ftk_buffer_release(&sim->events);
    ftk_buffer_release(&sim->failure);
    ftk_free(sim->cut_until);
    ftk_free(sim->hosts);
    ftk_free(sim);
}
