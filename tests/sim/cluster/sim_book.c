/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_book.c -- the bank's history, and its checks.
 *
 * The versions order the transactions on each object.  The history is strictly serializable if
 * those orders and real time have no cycle together (Kingsbury and Alvaro, "Elle", 2020).
 */
#include <inttypes.h>
#include <stdlib.h>

#include "client/client.h"
#include "tests/sim/cluster/sim_bank.h"

static uint32_t
book_count(const struct sim *sim)
{
    return (uint32_t)(sim->bank->book.size / sizeof(struct sim_txn));
}

struct sim_txn *
sim_book_at(struct sim *sim, uint32_t number)
{
    return sim_element(&sim->bank->book, sizeof(struct sim_txn), number - 1);
}

uint32_t
sim_book_add(struct sim *sim)
{
    uint32_t number = book_count(sim) + 1;

    FTK_ASSERT(number < SIM_BANK_UNIT);
    *sim_book_at(sim, number) = (struct sim_txn){.begin = sim->now, .end = UINT64_MAX};
    return number;
}

struct sim_access
sim_account_access(int64_t stored)
{
    return (struct sim_access){
        .is_known = true, .version = stored % SIM_BANK_UNIT, .value = stored / SIM_BANK_UNIT};
}

/* Each element is a transaction's number and a comma. */
struct sim_access
sim_list_access(struct ftk_span text)
{
    struct sim_access access = {.is_known = true, .value = (int64_t)sim_hash(text)};

    for (size_t i = 0; i < text.size; i++)
        access.version += text.bytes[i] == ',';
    return access;
}

/* A transaction has ended, at the latest, when some client sees its receipt. */
void
sim_book_receipt(struct sim *sim, int64_t number, uint64_t id)
{
    struct sim_txn *txn =
        number >= 1 && number <= book_count(sim) ? sim_book_at(sim, (uint32_t)number) : NULL;

    if (txn == NULL || !txn->writes) {
        sim_fail(sim, "no transaction has added the receipt %" PRId64, number);
        return;
    }
    if (txn->receipt != 0 && txn->receipt != id)
        sim_fail(sim, "the receipt %" PRId64 " has the ids %" PRIu64 " and %" PRIu64, number,
                 txn->receipt, id);
    txn->receipt = id;
    txn->end = sim->now < txn->end ? sim->now : txn->end;
}

/* ---- a census ---- */

static bool *
found_at(struct sim_census *census, uint32_t number)
{
    return sim_element(&census->found, sizeof(bool), number);
}

static void
object_take(struct sim_census *census, uint32_t object, struct sim_access access)
{
    struct sim_access *own = &sim_book_at(census->sim, census->number)->at[object];

    if (own->is_known)
        sim_fail(census->sim, "read %u has the object %u twice", census->number, object);
    *own = access;
}

/* The owners of accounts are negative. */
static void
record_take(struct sim_census *census, struct ftk_span json)
{
    int64_t owner = sim_record_field(json, "owner"), n = sim_record_field(json, "n");
    uint64_t id = (uint64_t)sim_record_field(json, "$id");
    struct sim *sim = census->sim;

    if (owner < 0) {
        uint32_t account = (uint32_t)(-owner - 1) % SIM_ACCOUNTS_MAX;

        if (id != sim->bank->ids[account])
            sim_fail(sim, "account %u now has the id %" PRIu64, account, id);
        object_take(census, account, sim_account_access(n));
        return;
    }
    sim_book_receipt(sim, n, id);
    if (sim_failed(sim))
        return;
    if (*found_at(census, (uint32_t)n))
        sim_fail(sim, "read %u has the receipt %" PRId64 " twice", census->number, n);
    *found_at(census, (uint32_t)n) = true;
}

void
sim_census_add(struct sim_census *census, const kiln_reply *replies)
{
    FTK_ASSERT(replies->count == 3);
    for (const kiln_reply *scan = replies->elements; scan < replies->elements + 2; scan++) {
        for (size_t i = 0; i < scan->count; i++)
            record_take(census, client_reply_span(&scan->elements[i]));
    }
    for (size_t i = 0; i < replies->elements[2].count; i++) {
        const kiln_reply *pair = replies->elements[2].elements[i].elements;
        uint32_t list = (uint32_t)strtoul(pair[0].data + 1, NULL, 10) % SIM_LISTS_MAX;

        object_take(census, SIM_ACCOUNTS_MAX + list, sim_list_access(client_reply_span(&pair[1])));
        ftk_buffer_add(&census->lists[list], pair[1].data, pair[1].size);
    }
}

static bool
exists(const struct sim *sim, uint32_t object)
{
    return object < SIM_ACCOUNTS_MAX ? object < sim->plan.bank.accounts
                                     : object - SIM_ACCOUNTS_MAX < sim->plan.bank.lists;
}

void
sim_census_check_complete(struct sim_census *census)
{
    struct sim *sim = census->sim;
    const struct sim_txn *own = sim_book_at(sim, census->number);

    for (uint32_t object = 0; object < SIM_OBJECTS_MAX; object++) {
        if (exists(sim, object) && !own->at[object].is_known)
            sim_fail(sim, "read %u lacks the object %u", census->number, object);
    }
    for (uint32_t n = 1; n <= book_count(sim); n++) {
        const struct sim_txn *txn = sim_book_at(sim, n);

        if (txn->receipt != 0 && txn->end < own->begin && !*found_at(census, n))
            sim_fail(sim, "read %u lacks the earlier receipt %u", census->number, n);
    }
}

void
sim_census_check_balance(struct sim_census *census)
{
    struct sim *sim = census->sim;

    for (uint32_t object = 0; object < SIM_OBJECTS_MAX; object++) {
        const struct sim_access *own = &sim_book_at(sim, census->number)->at[object];
        int64_t version = 0, balance = SIM_OPENING_BALANCE;

        for (uint32_t n = 1; n <= book_count(sim); n++) {
            const struct sim_access *access = &sim_book_at(sim, n)->at[object];

            version += *found_at(census, n) && access->writes;
            balance += *found_at(census, n) ? access->amount : 0;
        }
        if (exists(sim, object) &&
            (own->version != version || (object < SIM_ACCOUNTS_MAX && own->value != balance)))
            sim_fail(sim,
                     "snapshot %u does not balance: object %u has version %" PRId64
                     " and value %" PRId64 ", but the receipts give %" PRId64 " and %" PRId64,
                     census->number, object, own->version, own->value, version, balance);
    }
}

void
sim_census_release(struct sim_census *census)
{
    ftk_buffer_release(&census->found);
    for (uint32_t list = 0; list < SIM_LISTS_MAX; list++)
        ftk_buffer_release(&census->lists[list]);
}

/* ---- the history ---- */

static bool
took_effect(const struct sim_txn *txn)
{
    return txn->writes ? txn->receipt != 0 : txn->outcome == SIM_SUCCEEDED;
}

/* The first `length` elements, or all. */
static struct ftk_span
list_prefix(const struct ftk_buffer *list, int64_t length)
{
    struct ftk_span prefix = {list->bytes, 0};

    while (prefix.size < list->size && length > 0)
        length -= list->bytes[prefix.size++] == ',';
    return prefix;
}

/* `one` has a version that is not lower than that of `other`. */
static bool
values_agree(const struct sim_access *one, const struct sim_access *other, bool is_account)
{
    if (one->version == other->version)
        return one->value == other->value && !(one->writes && other->writes);
    return !is_account || !one->writes || one->version > other->version + 1 ||
           one->value == other->value + one->amount;
}

static void
access_check(struct sim_census *last, uint32_t number, uint32_t object)
{
    struct sim *sim = last->sim;
    const struct sim_access *access = &sim_book_at(sim, number)->at[object];
    bool is_account = object < SIM_ACCOUNTS_MAX;

    if (is_account
            ? access->value < 0 || access->version < 0
            : access->value != sim_list_access(list_prefix(&last->lists[object - SIM_ACCOUNTS_MAX],
                                                           access->version))
                                   .value)
        sim_fail(sim, "transaction %u has a state of object %u that never existed", number, object);
    for (uint32_t n = 1; n <= book_count(sim); n++) {
        const struct sim_access *other = &sim_book_at(sim, n)->at[object];

        if (n != number && took_effect(sim_book_at(sim, n)) && other->is_known &&
            other->version <= access->version && !values_agree(access, other, is_account))
            sim_fail(sim, "transactions %u and %u disagree about version %" PRId64 " of object %u",
                     n, number, access->version, object);
    }
}

/* The writer of a version precedes its readers, and they precede the next writer. */
static bool
precedes(const struct sim_txn *one, const struct sim_txn *other)
{
    for (uint32_t object = 0; object < SIM_OBJECTS_MAX; object++) {
        const struct sim_access *a = &one->at[object], *b = &other->at[object];

        if (a->is_known && b->is_known && 2 * a->version - a->writes < 2 * b->version - b->writes)
            return true;
    }
    return one->end < other->begin;
}

/* Place transactions that have no unplaced predecessor.  Any that remain follow a cycle. */
static void
order_check(struct sim *sim)
{
    const struct sim_txn *book = sim_book_at(sim, 1);
    uint32_t count = book_count(sim), *waits = sim_new(count * sizeof(*waits)), at = 0;

    for (uint32_t a = 0; a < count; a++) {
        for (uint32_t b = 0; took_effect(&book[a]) && b < count; b++)
            waits[a] += a == b || (took_effect(&book[b]) && precedes(&book[b], &book[a]));
    }
    for (uint32_t a = 0; a < count;) { /* 0: it is placed; otherwise 1 + its predecessors */
        if (waits[a] != 1) {
            a++;
            continue;
        }
        waits[a] = 0;
        for (uint32_t b = 0; b < count; b++)
            waits[b] -= waits[b] > 1 && precedes(&book[a], &book[b]);
        a = 0;
    }
    while (at < count && waits[at] == 0)
        at++;
    if (at < count)
        sim_fail(sim, "the history is not strictly serializable: %u", at + 1);
    for (uint32_t before; at < count && waits[at] != UINT32_MAX; at = before) {
        waits[at] = UINT32_MAX;
        for (before = 0; waits[before] == 0 || !precedes(&book[before], &book[at]);)
            before++;
        ftk_buffer_printf(&sim->failure, " follows %u", before + 1);
    }
    ftk_free(waits);
}

void
sim_book_check(struct sim_census *last)
{
    struct sim *sim = last->sim;

    for (uint32_t n = 1; n <= book_count(sim); n++) {
        const struct sim_txn *txn = sim_book_at(sim, n);

        if (txn->outcome == SIM_NO_EFFECT && txn->receipt != 0)
            sim_fail(sim, "transaction %u was refused, but has taken effect", n);
        if (txn->writes && txn->outcome == SIM_IN_DOUBT)
            sim->counters[took_effect(txn) ? SIM_BANK_KEPT : SIM_BANK_LOST]++;
        for (uint32_t object = 0; took_effect(txn) && object < SIM_OBJECTS_MAX; object++) {
            if (txn->at[object].is_known)
                access_check(last, n, object);
        }
    }
    if (!sim_failed(sim))
        order_check(sim);
}
