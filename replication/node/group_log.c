/* SPDX-License-Identifier: Apache-2.0 */
/* replication/node/group_log.c -- a group's log as the loop knows it. */
#include "replication/node/group_log.h"

#include "ftk/mem.h"

enum { RING_CAPACITY_MIN = 64 };

ftk_status
payload_new(struct ftk_span bytes, struct payload **payload_out)
{
    struct payload *payload;
    ftk_status rc = ftk_alloc(sizeof(*payload) + bytes.size, (void **)&payload);

    *payload_out = payload;
    if (rc != FTK_OK)
        return rc;
    payload->references = 1;
    payload->size = (uint32_t)bytes.size;
    if (bytes.size > 0)
        memcpy(payload->bytes, bytes.bytes, bytes.size);
    return FTK_OK;
}

struct payload *
payload_share(struct payload *payload)
{
    if (payload != NULL)
        payload->references++;
    return payload;
}

void
payload_drop(struct payload *payload)
{
    FTK_ASSERT(payload == NULL || payload->references > 0);
    if (payload != NULL && --payload->references == 0)
        ftk_free(payload);
}

struct ftk_span
payload_span(const struct payload *payload)
{
    return (struct ftk_span){payload->bytes, payload->size};
}

static struct group_entry *
slot(const struct group_log *log, uint64_t index)
{
    FTK_ASSERT(index > log->base && index <= log->last);
    return &log->ring[index & (log->ring_capacity - 1)];
}

static uint64_t
weight_end(const struct group_log *log, uint64_t index)
{
    if (index > log->last)
        index = log->last;
    return index <= log->base ? log->base_weight_end : slot(log, index)->weight_end;
}

static ftk_status
ring_resize(struct group_log *log, size_t capacity)
{
    struct group_entry *ring;
    ftk_status rc = FTK_NEW_ARRAY(&ring, capacity);

    if (rc != FTK_OK)
        return rc;
    for (uint64_t index = log->base + 1; index <= log->last; index++)
        ring[index & (capacity - 1)] = *slot(log, index);
    ftk_free(log->ring);
    log->ring = ring;
    log->ring_capacity = capacity;
    return FTK_OK;
}

static ftk_status
configuration_add(struct group_log *log, uint64_t index, const struct members *members)
{
    struct group_configuration added = {.index = index};
    ftk_status rc;

    FTK_TRY(ftk_realloc((void **)&log->configurations,
                        (log->configuration_count + 1) * sizeof(*log->configurations)));
    FTK_TRY(members_clone(members, &added.members));
    log->configurations[log->configuration_count++] = added;
out:
    return rc;
}

void
group_log_release(struct group_log *log)
{
    group_log_evict(log, log->last);
    ftk_free(log->ring);
    while (log->configuration_count > 0)
        ftk_free(log->configurations[--log->configuration_count].members);
    ftk_free(log->configurations);
    *log = (struct group_log){0};
}

ftk_status
group_log_reset(struct group_log *log, uint64_t base, uint64_t term, const struct members *members)
{
    FTK_ASSERT(base > 0 && term > 0);
    group_log_release(log);
    log->base = log->last = log->evicted = base;
    log->base_term = term;
    return configuration_add(log, base, members);
}

ftk_status
group_log_append(struct group_log *log, struct group_entry entry, const struct members *members)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(log->base > 0 && entry.term >= group_log_term(log, log->last));
    FTK_ASSERT((members != NULL) == (entry.type == MACHINE_NOTE));
    FTK_ASSERT(entry.payload != NULL || log->evicted == log->last);
    if (log->last - log->base == log->ring_capacity)
        FTK_TRY(ring_resize(log, log->ring == NULL ? RING_CAPACITY_MIN : 2 * log->ring_capacity));
    if (members != NULL)
        FTK_TRY(configuration_add(log, log->last + 1, members));
    entry.weight_end = weight_end(log, log->last) + entry.size + GROUP_LOG_ENTRY_WEIGHT;
    *slot(log, ++log->last) = entry;
    if (payload_share(entry.payload) == NULL)
        log->evicted = log->last;
out:
    return rc;
}

void
group_log_cut(struct group_log *log, uint64_t index)
{
    FTK_ASSERT(index > log->base);
    for (; log->last >= index; log->last--)
        payload_drop(slot(log, log->last)->payload);
    if (log->evicted > log->last)
        log->evicted = log->last;
    while (log->configurations[log->configuration_count - 1].index >= index)
        ftk_free(log->configurations[--log->configuration_count].members);
}

void
group_log_forget(struct group_log *log, uint64_t index)
{
    size_t older = (size_t)(group_log_configuration(log, index) - log->configurations);

    group_log_evict(log, index);
    log->base_term = slot(log, index)->term;
    log->base_weight_end = slot(log, index)->weight_end;
    log->base = index;
    for (size_t i = 0; i < older; i++)
        ftk_free(log->configurations[i].members);
    log->configuration_count -= older;
    memmove(log->configurations, log->configurations + older,
            log->configuration_count * sizeof(*log->configurations));
    /* A ring that cannot be made smaller serves as well. */
    if (log->ring_capacity > RING_CAPACITY_MIN && log->last - log->base < log->ring_capacity / 8)
        ring_resize(log, log->ring_capacity / 2);
}

void
group_log_evict(struct group_log *log, uint64_t index)
{
    while (log->evicted < index) {
        struct group_entry *entry = slot(log, ++log->evicted);

        payload_drop(entry->payload);
        entry->payload = NULL;
    }
}

const struct group_entry *
group_log_entry(const struct group_log *log, uint64_t index)
{
    return slot(log, index);
}

uint64_t
group_log_term(const struct group_log *log, uint64_t index)
{
    if (index < log->base || index > log->last)
        return 0;
    return index == log->base ? log->base_term : slot(log, index)->term;
}

uint64_t
group_log_weight(const struct group_log *log, uint64_t after, uint64_t last)
{
    return after < last ? weight_end(log, last) - weight_end(log, after) : 0;
}

uint64_t
group_log_tail(const struct group_log *log, uint64_t weight)
{
    uint64_t low = log->base, high = log->last;

    while (low < high) {
        uint64_t middle = low + (high - low) / 2;

        if (group_log_weight(log, middle, log->last) <= weight)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

const struct group_configuration *
group_log_configuration(const struct group_log *log, uint64_t index)
{
    static struct members nobody; /* never written; not const, to keep it out of the binary */
    static const struct group_configuration none = {0, &nobody};
    size_t count = log->configuration_count;

    while (count > 1 && log->configurations[count - 1].index > index)
        count--;
    return count == 0 ? &none : &log->configurations[count - 1];
}
