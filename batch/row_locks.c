/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/row_locks.c -- see row_locks.h, whose rules the assertions cite.
 *
 * The keys of a bucket share one list of *places*, in the order of their arrival.  The table's
 * *clock* counts events.  Each bucket has the time at which a holder or a writer last left it,
 * which tells a new holder whether its snapshot is recent enough.
 */
#include "batch/row_locks.h"

#include <stdatomic.h>

#include "ftk/mem.h"
#include "ftk/thread.h"

enum { FORGET_MS = 60000, SWEEP_MS = 1000 }; /* for the locks of a silent owner that none wants */

struct place {
    struct place *next;               /* in its bucket */
    struct place *sibling, **to_self; /* among the places of its owner */
    struct owner *owner;
    struct row_key key;
    bool is_weak, holds;
    bool is_granted;   /* it holds, and rule 3 is met */
    uint64_t clock;    /* when it began to hold; once granted, the bucket's time */
    uint64_t since_ms; /* when it began to hold, or to wait for `awaited` */
    uint64_t awaited;  /* the id of the holder, or 0 */
    uint64_t asked_ms;
};

struct owner {
    struct owner *next;
    uint64_t id, token, label;
    uint64_t part; /* the serial of its prepared part, or 0 */
    uint64_t begun_ms, heard_ms;
    struct place *places;
    struct place *waiting; /* the one that does not hold, or NULL */
    uint32_t count;
    struct row_client client;
};

struct row_locks {
    atomic_uint references;
    bool has_leases;
    struct ftk_mutex mutex; /* guards the rest */
    bool is_closed;
    uint64_t token, clock, swept_ms;
    uint32_t count, strong_count; /* of the places */
    struct owner *owners;
    struct row_writer *writers;
    struct {
        struct place *first;
        uint64_t left_clock;
    } buckets[ROW_LOCKS_BUCKETS];
};

static uint32_t
bucket_of(struct row_key key)
{
    const uint64_t mixed = (key.item ^ (uint64_t)key.container << 40) * 0x9e3779b97f4a7c15;

    return (uint32_t)(mixed >> 32) % ROW_LOCKS_BUCKETS;
}

static bool
has_key(const struct place *place, struct row_key key)
{
    return place->key.item == key.item && place->key.container == key.container &&
           place->key.is_value == key.is_value;
}

/* ---- owners and places ---- */

static void
place_remove(struct row_locks *table, struct place *place)
{
    const uint32_t bucket = bucket_of(place->key);
    struct place **link = &table->buckets[bucket].first;

    for (; *link != place; link = &(*link)->next)
        FTK_ASSERT(*link != NULL);
    *link = place->next;
    if ((*place->to_self = place->sibling) != NULL)
        place->sibling->to_self = place->to_self;
    if (place->holds)
        table->buckets[bucket].left_clock = ++table->clock;
    else
        place->owner->waiting = NULL;
    place->owner->count--;
    table->count--;
    table->strong_count -= !place->is_weak;
    ftk_free(place);
}

static struct owner *
owner_find(const struct row_locks *table, uint64_t id)
{
    struct owner *owner = table->owners;

    while (owner != NULL && owner->id != id)
        owner = owner->next;
    return owner;
}

static void
owner_remove(struct row_locks *table, struct owner *owner)
{
    struct owner **link = &table->owners;

    for (struct place *place = owner->places, *next; place != NULL; place = next) {
        next = place->sibling;
        place_remove(table, place);
    }
    FTK_ASSERT(owner->count == 0 && owner->waiting == NULL);
    for (; *link != owner; link = &(*link)->next)
        FTK_ASSERT(*link != NULL);
    *link = owner->next;
    ftk_free(owner);
}

static bool
is_silent(const struct row_locks *table, const struct owner *owner, uint64_t now_ms, uint64_t ms)
{
    return table->has_leases && now_ms >= owner->heard_ms + ms;
}

static void
owners_sweep(struct row_locks *table, uint64_t now_ms)
{
    if (now_ms < table->swept_ms + SWEEP_MS)
        return;
    table->swept_ms = now_ms;
    for (struct owner *owner = table->owners, *next; owner != NULL; owner = next) {
        next = owner->next;
        if (is_silent(table, owner, now_ms, FORGET_MS))
            owner_remove(table, owner);
    }
}

static void
owner_hear(struct owner *owner, const struct row_asker *asker)
{
    if (asker->now_ms > owner->heard_ms)
        owner->heard_ms = asker->now_ms;
    if (asker->label > owner->label) /* labels only grow, and requests may overtake each other */
        owner->label = asker->label;
}

/* NULL: out of memory. */
static struct owner *
owner_take(struct row_locks *table, const struct row_asker *asker)
{
    struct owner *owner = owner_find(table, asker->id);

    if (owner == NULL) {
        if (FTK_NEW(&owner) != FTK_OK)
            return NULL;
        *owner = (struct owner){table->owners, asker->id, .begun_ms = asker->now_ms};
        while (owner->token == 0)
            owner->token = ++table->token;
        if (asker->client != NULL)
            owner->client = *asker->client;
        table->owners = owner;
    }
    owner_hear(owner, asker);
    return owner;
}

/* ---- one queue ---- */

/* Remove the silent owners and the absent waiters of a key.  Returns its first place, or NULL. */
static struct place *
queue_first(struct row_locks *table, struct row_key key, const struct row_asker *asker)
{
    struct place *const *const first = &table->buckets[bucket_of(key)].first;
    struct place *place = *first;

    while (place != NULL) {
        if (!has_key(place, key)) {
            place = place->next;
            continue;
        }
        if (place->owner->id == asker->id)
            break;
        if (is_silent(table, place->owner, asker->now_ms, ROW_LOCKS_LEASE_MS))
            owner_remove(table, place->owner);
        else if (!place->holds && asker->now_ms >= place->asked_ms + ROW_LOCKS_PLACE_MS)
            place_remove(table, place);
        else
            break;
        place = *first;
    }
    return place;
}

/* Find or add the owner's place.  NULL: a limit, or out of memory. */
static struct place *
queue_join(struct row_locks *table, struct owner *owner, struct row_key key, uint32_t *ahead_out)
{
    struct place **link = &table->buckets[bucket_of(key)].first, *place;

    for (*ahead_out = 0; (place = *link) != NULL; link = &place->next) {
        if (!has_key(place, key))
            continue;
        FTK_ASSERT(!place->holds || *ahead_out == 0); /* rule 1 */
        if (place->owner == owner)
            return place;
        ++*ahead_out;
    }
    if (owner->count == ROW_LOCKS_OWNER_MAX || table->count == ROW_LOCKS_TABLE_MAX ||
        FTK_NEW(&place) != FTK_OK)
        return NULL;
    *place = (struct place){NULL, owner->places, &owner->places, owner, key, .is_weak = true};
    if (place->sibling != NULL)
        place->sibling->to_self = &place->sibling;
    place->since_ms = owner->heard_ms;
    *link = owner->places = owner->waiting = place;
    owner->count++;
    table->count++;
    return place;
}

static bool
has_earlier_writer(const struct row_locks *table, const struct place *place)
{
    const uint32_t bucket = bucket_of(place->key);

    for (const struct row_writer *writer = table->writers; writer != NULL; writer = writer->next)
        if (writer->clock < place->clock && (writer->buckets[bucket / 64] >> bucket % 64 & 1) != 0)
            return true;
    return false;
}

/* The place is the first of its queue. */
static enum row_outcome
place_grant(struct row_locks *table, struct place *place, const struct row_asker *asker)
{
    if (!place->holds) {
        place->holds = true;
        place->owner->waiting = NULL;
        place->clock = ++table->clock;
        place->since_ms = asker->now_ms;
    }
    if (!place->is_granted) {
        if (has_earlier_writer(table, place) && !place->is_weak)
            return ROW_WAITS;
        place->is_granted = true;
        place->clock = table->buckets[bucket_of(place->key)].left_clock;
    }
    return place->clock > asker->clock ? ROW_STALE : ROW_GRANTED;
}

/* A weak lock has kept no writer away, so it must be granted again. */
static void
place_strengthen(struct row_locks *table, struct place *place)
{
    place->is_weak = place->is_granted = false;
    place->clock = ++table->clock;
    table->strong_count++;
}

static struct row_answer
queue_ask(struct row_locks *table, struct owner *owner, const struct row_asker *asker,
          const struct row_request *request)
{
    struct place *first = queue_first(table, request->key, asker);
    struct row_answer answer = {.outcome = ROW_WAITS};
    struct place *own = queue_join(table, owner, request->key, &answer.ahead);
    struct place *holder = first != NULL && first->holds && first != own ? first : NULL;

    if (own == NULL)
        return (struct row_answer){.outcome = ROW_FULL};
    if (own->is_weak && request->mode != ROW_WEAK)
        place_strengthen(table, own);
    if (holder != NULL && own->awaited != holder->owner->id)
        own->since_ms = asker->now_ms;
    own->awaited = holder != NULL ? holder->owner->id : 0;
    own->asked_ms = asker->now_ms;
    const bool is_impatient =
        request->mode == ROW_NOWAIT || asker->now_ms >= own->since_ms + request->patience_ms;

    if (holder != NULL && holder->is_weak) {
        if (asker->now_ms >= holder->since_ms + ROW_LOCKS_WEAK_MS ||
            (is_impatient && !own->is_weak)) {
            place_remove(table, holder);
            answer.ahead--;
        }
        holder = NULL;
    }
    if (answer.ahead == 0) {
        answer.outcome = place_grant(table, own, asker);
    } else if (request->mode == ROW_NOWAIT || (own->is_weak && is_impatient)) {
        place_remove(table, own);
        answer.outcome = ROW_BUSY;
    } else if (holder != NULL && !own->is_weak) {
        answer.holder = holder->owner->id;
        answer.label = holder->owner->label;
    }
    return answer;
}

/* ---- the table ---- */

struct row_locks *
row_locks_new(uint64_t name, bool has_leases)
{
    struct row_locks *table;

    if (FTK_NEW(&table) != FTK_OK)
        return NULL;
    table->references = 1;
    table->has_leases = has_leases;
    table->token = name;
    ftk_mutex_init(&table->mutex);
    return table;
}

struct row_locks *
row_locks_hold(struct row_locks *table)
{
    if (table != NULL)
        table->references++;
    return table;
}

void
row_locks_release(struct row_locks *table)
{
    if (table == NULL || --table->references > 0)
        return;
    row_locks_close(table);
    FTK_ASSERT(table->writers == NULL && table->count == 0 && table->strong_count == 0);
    ftk_mutex_release(&table->mutex);
    ftk_free(table);
}

void
row_locks_close(struct row_locks *table)
{
    if (table == NULL)
        return;
    ftk_mutex_lock(&table->mutex);
    table->is_closed = true;
    while (table->owners != NULL)
        owner_remove(table, table->owners);
    ftk_mutex_unlock(&table->mutex);
}

uint64_t
row_locks_clock(struct row_locks *table)
{
    ftk_mutex_lock(&table->mutex);
    const uint64_t clock = table->clock;

    ftk_mutex_unlock(&table->mutex);
    return clock;
}

struct row_answer
row_locks_ask(struct row_locks *table, const struct row_asker *asker,
              const struct row_request *request)
{
    struct row_answer answer = {.outcome = ROW_WAITS};
    struct owner *owner;

    FTK_ASSERT(asker->id != 0 && request->mode < ROW_MODES);
    ftk_mutex_lock(&table->mutex);
    owners_sweep(table, asker->now_ms);
    if (table->is_closed) /* the owner's next request reaches the new leader */
        goto out;
    answer.outcome = ROW_FULL;
    if ((owner = owner_take(table, asker)) == NULL)
        goto out;
    if (owner->waiting != NULL && !has_key(owner->waiting, request->key))
        place_remove(table, owner->waiting);
    answer = queue_ask(table, owner, asker, request);
    if (owner->count == 0)
        owner_remove(table, owner);
out:
    ftk_mutex_unlock(&table->mutex);
    return answer;
}

uint64_t
row_locks_renew(struct row_locks *table, const struct row_asker *asker)
{
    ftk_mutex_lock(&table->mutex);
    struct owner *owner = owner_find(table, asker->id);
    const uint64_t token = owner != NULL ? owner->token : 0;

    if (owner != NULL)
        owner_hear(owner, asker);
    ftk_mutex_unlock(&table->mutex);
    return token;
}

uint64_t
row_locks_leave(struct row_locks *table, uint64_t id)
{
    ftk_mutex_lock(&table->mutex);
    struct owner *owner = owner_find(table, id);
    const uint64_t token = owner != NULL ? owner->token : 0;

    if (owner != NULL)
        owner_remove(table, owner);
    ftk_mutex_unlock(&table->mutex);
    return token;
}

void
row_locks_part_note(struct row_locks *table, uint64_t id, uint64_t serial)
{
    ftk_mutex_lock(&table->mutex);
    struct owner *owner = owner_find(table, id);

    if (owner != NULL)
        owner->part = serial;
    ftk_mutex_unlock(&table->mutex);
}

void
row_locks_part_leave(struct row_locks *table, uint64_t serial)
{
    struct owner *owner;

    FTK_ASSERT(serial != 0);
    ftk_mutex_lock(&table->mutex);
    for (owner = table->owners; owner != NULL && owner->part != serial;)
        owner = owner->next;
    if (owner != NULL)
        owner_remove(table, owner);
    ftk_mutex_unlock(&table->mutex);
}

/* ---- writers ---- */

static void
writer_link(struct row_locks *table, struct row_writer *writer)
{
    if (writer->clock != 0)
        return;
    writer->clock = ++table->clock;
    writer->next = table->writers;
    table->writers = writer;
}

bool
row_locks_admit(struct row_locks *table, struct row_writer *writer, const struct row_asker *asker,
                struct row_key key)
{
    const uint32_t bucket = bucket_of(key);

    ftk_mutex_lock(&table->mutex);
    const struct place *first = queue_first(table, key, asker);
    const bool is_held = first != NULL && first->holds && !first->is_weak;
    const bool admits = !is_held || first->owner->id == asker->id;

    if (admits) {
        writer_link(table, writer);
        writer->buckets[bucket / 64] |= UINT64_C(1) << bucket % 64;
    }
    ftk_mutex_unlock(&table->mutex);
    return admits;
}

bool
row_locks_admit_all(struct row_locks *table, struct row_writer *writer)
{
    ftk_mutex_lock(&table->mutex);
    const bool admits = table->strong_count == 0;

    if (admits) {
        writer_link(table, writer);
        memset(writer->buckets, 0xff, sizeof(writer->buckets));
    }
    ftk_mutex_unlock(&table->mutex);
    return admits;
}

void
row_locks_writer_end(struct row_locks *table, struct row_writer *writer)
{
    struct row_writer **link;

    if (writer->clock == 0)
        return;
    ftk_mutex_lock(&table->mutex);
    for (link = &table->writers; *link != writer; link = &(*link)->next)
        FTK_ASSERT(*link != NULL);
    *link = writer->next;
    table->clock++;
    for (uint32_t word = 0; word < ROW_LOCKS_BUCKETS / 64; word++)
        for (uint64_t bits = writer->buckets[word]; bits != 0; bits &= bits - 1)
            table->buckets[word * 64 + (uint32_t)__builtin_ctzll(bits)].left_clock = table->clock;
    ftk_mutex_unlock(&table->mutex);
    *writer = (struct row_writer){0};
}

void
row_locks_list(struct row_locks *table, uint64_t now_ms, struct ftk_buffer *views)
{
    ftk_mutex_lock(&table->mutex);
    owners_sweep(table, now_ms);
    for (const struct owner *owner = table->owners; owner != NULL; owner = owner->next) {
        const struct place *waiting = owner->waiting;
        struct row_owner_view view = {.id = owner->id,
                                      .begun_ms = owner->begun_ms,
                                      .heard_ms = owner->heard_ms,
                                      .held = owner->count - (waiting != NULL),
                                      .client = owner->client};

        view.waits = waiting != NULL && now_ms < waiting->asked_ms + ROW_LOCKS_PLACE_MS;
        view.awaited = view.waits ? waiting->awaited : 0;
        if (view.held > 0 || view.waits)
            ftk_buffer_add(views, &view, sizeof(view));
    }
    ftk_mutex_unlock(&table->mutex);
}
