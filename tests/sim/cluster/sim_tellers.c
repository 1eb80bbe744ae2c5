/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_tellers.c -- the bank's clients, and the faults that are aimed at them. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "client/client_internal.h"
#include "client/client_snapshot.h"
#include "protocol/net/net_credentials.h"
#include "tests/sim/cluster/sim_bank.h"

#define EVERYTHING "SCAN item 1 9999 SCAN note 1 9999 KEYRANGE lists - + 99"

enum { WORDS_MAX = 6 * SIM_OBJECTS_MAX + 8, PATIENCE_MS = 60000 };

/* How a batch is sent. */
enum manner {
    TRANSACT,
    ONCE,       /* with a request id of the program, as by the gateway */
    ONCE_ALONE, /* likewise, and no later request has its client name */
    SPLIT,
    SNAPSHOT,
};

/* ---- faults ---- */

/* The library still runs, without a network, until its call has returned. */
static void
on_death(struct sim *sim, void *subject, uint64_t life)
{
    struct sim_teller *teller = subject;

    if (teller->life != life || teller->client == NULL)
        return;
    SIM_TRACE(sim, NULL, "teller %u is killed", teller->process.number);
    sim->counters[SIM_BANK_DEATHS]++;
    client_interrupt(teller->client);
    sim_process_cut_off(&teller->process);
}

static bool
has_word(struct ftk_span bytes, const char *word)
{
    return memmem(bytes.bytes, bytes.size, word, strlen(word)) != NULL;
}

/* Delays reach beyond the time after which a partition asks the home, or a hold expires. */
uint64_t
sim_teller_sending(struct sim_process *process, struct sim_host *to, struct ftk_span bytes)
{
    struct sim_teller *teller = (struct sim_teller *)process;
    struct sim *sim = process->sim;
    bool prepares = has_word(bytes, "PREPARE");
    uint64_t delay;

    sim->counters[SIM_BANK_PREPARES] += prepares;
    sim->counters[SIM_BANK_SHARES] += has_word(bytes, "ADOPT");
    sim->counters[SIM_BANK_SUBSETS] += has_word(bytes, "SOME");
    if (!sim->calm && has_word(bytes, "AFTER") && sim_chance(sim, 2)) { /* a source falls behind */
        to->slow_delay = 50 * SIM_MS;
        to->slow_until = sim->now + 300 * SIM_MS;
    }
    if (sim->calm ||
        !(prepares || has_word(bytes, "DECIDE") || has_word(bytes, "FINISH") ||
          has_word(bytes, "STAGE") || has_word(bytes, "LOCK") ||
          has_word(bytes, "KILN.SNAPSHOT")) ||
        !sim_chance(sim, sim->plan.bank.aim))
        return 0;
    delay = sim_chance(sim, 2) ? sim_below(sim, 4 * SIM_SECOND) : sim_below(sim, 400 * SIM_MS);
    switch (sim_below(sim, 6)) {
    case 0: on_death(sim, teller, teller->life); return 0;
    case 1: sim_after(sim, 1, on_death, teller, teller->life); return sim_chance(sim, 2) * delay;
    case 2: sim_outage_follow(to); return 0;
    case 3: sim->counters[SIM_BANK_STALLS]++; return delay;
    default:
        SIM_TRACE(sim, NULL, "teller %u is paused", process->number);
        sim->counters[SIM_BANK_STALLS]++;
        sim_process_sleep(process, delay);
        return 0;
    }
}

/* ---- the client ---- */

static void
teller_disconnect(struct sim_teller *teller)
{
    kiln_client_close(teller->client);
    teller->client = NULL;
    teller->process.cut_off = false;
    teller->life++;
}

static void
teller_connect(struct sim_teller *teller, uint32_t timeout_ms)
{
    kiln_client_options options = {.size = sizeof(options), .timeout_ms = timeout_ms};
    struct ftk_buffer url = {0};

    SIM_EACH_HOST(teller->process.sim, host)
    {
        if (host->disk != NULL)
            ftk_buffer_printf(&url, "%s%s", url.size == 0 ? "kiln://" : ",", host->address);
    }
    ftk_buffer_printf(&url, "/shop");
    FTK_ASSERT(client_open((const char *)url.bytes, &options, &(struct net_credentials){0},
                           &teller->client) == FTK_OK);
    ftk_buffer_release(&url);
}

/* Words are separated by single spaces, so two spaces enclose an empty one. */
static kiln_status
batch_send(struct sim_teller *teller, uint32_t number, const char *text, enum manner manner,
           kiln_reply **reply_out)
{
    kiln_client_call options = {.size = sizeof(options),
                                .flags = manner == SNAPSHOT ? KILN_CLIENT_SNAPSHOT : 0};
    struct ftk_span words[WORDS_MAX];
    struct client_call call;
    size_t count = 0;
    uint32_t pinned;
    char name[16];

    for (const char *at = text; count == 0 || at[-1] != 0; at += words[count++].size + 1) {
        FTK_ASSERT(count < WORDS_MAX);
        words[count] = (struct ftk_span){(const uint8_t *)at, strcspn(at, " ")};
    }
    FTK_ASSERT(client__call_begin(teller->client, &options, &call, &pinned) == FTK_OK);
    if (manner == ONCE || manner == ONCE_ALONE) {
        snprintf(name, sizeof(name), "teller%u", manner == ONCE ? teller->process.number : number);
        call.id_client = client__text(name);
        call.id_sequence = number;
    }
    return (kiln_status)client_run(&call, manner < SPLIT ? CLIENT_RUN_TRANSACT : CLIENT_RUN_SPLIT,
                                   pinned, words, count, reply_out);
}

/* A program may repeat its request id at any time, also after its own death.  An error of the
 * repetition says nothing about the first attempt, but it must not contradict a success. */
static kiln_status
batch_repeat(struct sim_teller *teller, uint32_t number, const char *text, kiln_status first,
             kiln_reply **reply_inout)
{
    struct sim *sim = teller->process.sim;
    kiln_reply *reply = NULL;
    kiln_status rc;

    sim_process_sleep(&teller->process, sim_below(sim, 4 * sim->plan.think));
    for (int i = sim_chance(sim, 2) ? 100 : 0; i > 0 && sim->bank->split.id != 0; i--)
        sim_process_sleep(&teller->process, 10 * SIM_MS); /* the successors get the repetition */
    if (teller->process.cut_off) {
        teller_disconnect(teller);
        teller_connect(teller, 3000);
    }
    rc = batch_send(teller, number, text, ONCE, &reply);
    SIM_TRACE(sim, NULL, "transaction %u is repeated: %s", number, kiln_client_status_name(rc));
    if (first == KILN_OK && rc != KILN_OK && rc != KILN_TIMEOUT && rc != KILN_IN_DOUBT)
        sim_fail(sim, "the repetition of transaction %u fails: %s", number, ftk_error_last()->text);
    if (rc != KILN_OK)
        return first;
    for (size_t i = 0; first == KILN_OK && i < reply->count; i++) {
        if (reply->elements[i].integer != (*reply_inout)->elements[i].integer)
            sim_fail(sim, "the repetition of transaction %u has another reply", number);
    }
    sim->counters[SIM_BANK_REPEATS]++;
    kiln_client_reply_free(*reply_inout);
    *reply_inout = reply;
    return rc;
}

bool
sim_teller_end(struct sim_teller *teller, uint32_t number, kiln_status status)
{
    struct sim *sim = teller->process.sim;
    struct sim_txn *txn = sim_book_at(sim, number);

    SIM_TRACE(sim, NULL, "teller %u: transaction %u returns %s %s", teller->process.number, number,
              kiln_client_status_name(status), status != KILN_OK ? ftk_error_last()->text : "");
    sim_mix(sim, (uint64_t)status);
    txn->outcome = status == KILN_OK         ? SIM_SUCCEEDED
                   : status == KILN_IN_DOUBT ? SIM_IN_DOUBT
                                             : SIM_NO_EFFECT;
    if (status == KILN_OK && !txn->writes)
        txn->end = sim->now;
    return status == KILN_OK;
}

static bool
txn_send(struct sim_teller *teller, uint32_t number, const char *text, enum manner manner,
         kiln_reply **reply_out)
{
    struct sim *sim = teller->process.sim;
    kiln_status rc;

    SIM_TRACE(sim, NULL, "teller %u: transaction %u is %s", teller->process.number, number, text);
    rc = batch_send(teller, number, text, manner, reply_out);
    sim->counters[SIM_BANK_CONFLICTS] += rc == KILN_CONFLICT;
    if (rc != KILN_OK && rc != KILN_TIMEOUT && rc != KILN_CONFLICT &&
        !(sim_book_at(sim, number)->writes && rc == KILN_IN_DOUBT))
        sim_fail(sim, "transaction %u fails with %s: %s", number, kiln_client_status_name(rc),
                 ftk_error_last()->text);
    if (manner == ONCE && (rc == KILN_OK || rc == KILN_IN_DOUBT))
        rc = batch_repeat(teller, number, text, rc, reply_out);
    return sim_teller_end(teller, number, rc);
}

/* ---- transactions ---- */

/* The operations of a transaction, and the object of each one's reply. */
struct draft {
    struct sim_teller *teller;
    uint32_t number, count;
    struct ftk_buffer text;
    uint32_t objects[2 * SIM_OBJECTS_MAX + 2];
};

enum { NO_OBJECT = SIM_OBJECTS_MAX, RECEIPT };

__attribute__((format(printf, 3, 4))) static void
operation_add(struct draft *draft, uint32_t object, const char *format, ...)
{
    char text[8192];
    va_list arguments;

    va_start(arguments, format);
    FTK_ASSERT(vsnprintf(text, sizeof(text), format, arguments) < (int)sizeof(text));
    va_end(arguments);
    ftk_buffer_printf(&draft->text, "%s%s", draft->count > 0 ? " " : "", text);
    draft->objects[draft->count++] = object;
}

/* There is no operation that appends, so it replaces the list that the teller last saw. */
static void
append_add(struct draft *draft, uint32_t list, struct sim_access *access)
{
    const struct ftk_buffer *seen = &draft->teller->lists[list];
    struct ftk_buffer text = {0};

    ftk_buffer_add(&text, seen->bytes, seen->size);
    ftk_buffer_printf(&text, "%u,", draft->number);
    operation_add(draft, NO_OBJECT, "KEYEQUALS lists l%u %.*s", list, (int)seen->size, text.bytes);
    operation_add(draft, NO_OBJECT, "KEYPUT lists l%u %s", list, text.bytes);
    *access = sim_list_access(ftk_buffer_span(&text));
    access->writes = true;
    ftk_buffer_release(&text);
}

static void
access_add(struct draft *draft, uint32_t object, struct sim_access *access)
{
    const uint64_t *ids = draft->teller->process.sim->bank->ids;

    if (object < SIM_ACCOUNTS_MAX && access->writes)
        operation_add(draft, object, "INCREMENT item %" PRIu64 " n %" PRId64 " 0", ids[object],
                      access->amount * SIM_BANK_UNIT + 1);
    else if (object < SIM_ACCOUNTS_MAX)
        operation_add(draft, object, "GET item %" PRIu64, ids[object]);
    else if (access->writes)
        append_add(draft, object - SIM_ACCOUNTS_MAX, access);
    else
        operation_add(draft, object, "KEYGET lists l%u", object - SIM_ACCOUNTS_MAX);
}

static void
reply_take(struct draft *draft, uint32_t object, const kiln_reply *reply)
{
    struct sim *sim = draft->teller->process.sim;
    struct sim_access *access, seen;

    if (object == RECEIPT)
        sim_book_receipt(sim, draft->number, (uint64_t)reply->integer);
    if (object >= NO_OBJECT)
        return;
    if (reply->type == KILN_REPLY_NULL)
        sim_fail(sim, "transaction %u does not find the object %u", draft->number, object);
    access = &sim_book_at(sim, draft->number)->at[object];
    if (object < SIM_ACCOUNTS_MAX) {
        seen = sim_account_access(access->writes ? reply->integer
                                                 : sim_record_field(client_reply_span(reply), "n"));
    } else {
        seen = sim_list_access(client_reply_span(reply));
        ftk_buffer_clear(&draft->teller->lists[object - SIM_ACCOUNTS_MAX]);
        ftk_buffer_add(&draft->teller->lists[object - SIM_ACCOUNTS_MAX], reply->data, reply->size);
    }
    *access = (struct sim_access){access->writes, true, seen.version, seen.value, access->amount};
}

/* `used` and `written` have a bit for each object.  The written accounts exchange money. */
static bool
transact(struct sim_teller *teller, uint32_t used, uint32_t written)
{
    struct sim *sim = teller->process.sim;
    struct draft draft = {.teller = teller, .number = sim_book_add(sim)};
    struct sim_txn *txn = sim_book_at(sim, draft.number);
    uint32_t first = sim_below(sim, SIM_OBJECTS_MAX); /* so that the home varies */
    int payers = __builtin_popcount(written % (1u << SIM_ACCOUNTS_MAX));
    bool is_across = __builtin_popcount(used) > 1, succeeded;
    kiln_reply *reply = NULL;
    int64_t sum = 0;

    txn->writes = written != 0;
    if (is_across && sim_chance(sim, 2)) /* it is optional */
        operation_add(&draft, NO_OBJECT, "ACROSS");
    for (uint32_t i = 0; i < SIM_OBJECTS_MAX; i++) {
        uint32_t object = (first + i) % SIM_OBJECTS_MAX;
        struct sim_access *access = &txn->at[object];

        access->writes = written >> object & 1;
        if (access->writes && object < SIM_ACCOUNTS_MAX)
            sum += access->amount = --payers > 0 ? (int64_t)sim_below(sim, 61) - 30 : -sum;
        if (used >> object & 1)
            access_add(&draft, object, access);
    }
    txn->adds_note = txn->writes && !(is_across && sim_chance(sim, 2));
    if (txn->writes && !txn->adds_note)
        operation_add(&draft, RECEIPT, "ADD item {\"owner\":%u,\"n\":%u}", sim_below(sim, 1u << 20),
                      draft.number);
    else if (txn->writes)
        operation_add(&draft, RECEIPT, "ADD note {\"n\":%u}", draft.number);
    succeeded = txn_send(teller, draft.number, (const char *)draft.text.bytes,
                         written != 0 && sim_chance(sim, 4) ? ONCE : TRANSACT, &reply);
    for (uint32_t i = 0; succeeded && i < draft.count; i++)
        reply_take(&draft, draft.objects[i], &reply->elements[i]);
    sim->counters[written != 0 ? SIM_BANK_COMMITS : SIM_BANK_READS] += succeeded;
    kiln_client_reply_free(reply);
    ftk_buffer_release(&draft.text);
    return succeeded;
}

/* ---- reads of everything ---- */

/* As for an incremental backup, some sources are followers. */
static uint32_t
source_choose(void *context, uint32_t partition)
{
    struct sim *sim = context;

    (void)partition;
    return sim->hosts[sim_below(sim, sim->plan.nodes)].id;
}

/* The call has no option, or borrows a snapshot that was taken in advance, as for a backup. */
static bool
snapshot_take(struct sim_teller *teller, bool borrows, bool is_last)
{
    struct sim *sim = teller->process.sim;
    struct sim_census census = {.sim = sim, .number = sim_book_add(sim)};
    struct client_snapshot shared = {.client = teller->client,
                                     .use = CLIENT_SNAPSHOT_EXPORT,
                                     .preferred = source_choose,
                                     .context = sim};
    kiln_reply *reply = NULL;
    bool succeeded = true;

    if (borrows) {
        succeeded = client_snapshot_take(&shared, 1000) == FTK_OK;
        if (succeeded)
            client_snapshot_share(&shared);
    }
    if (succeeded)
        succeeded = txn_send(teller, census.number, EVERYTHING, borrows ? SNAPSHOT : SPLIT, &reply);
    if (succeeded) {
        sim_census_add(&census, reply);
        sim_census_check_complete(&census);
        sim_census_check_balance(&census);
        sim->counters[SIM_BANK_SNAPSHOTS]++;
    }
    if (succeeded && is_last)
        sim_book_check(&census);
    kiln_client_reply_free(reply);
    client_snapshot_release(&shared);
    sim_census_release(&census);
    return succeeded;
}

/* ---- processes ---- */

static uint32_t
some_account(struct sim *sim)
{
    return 1u << sim_below(sim, sim->plan.bank.accounts);
}

static uint32_t
some_list(struct sim *sim)
{
    return 1u << (SIM_ACCOUNTS_MAX + sim_below(sim, sim->plan.bank.lists));
}

static uint32_t
some_objects(struct sim *sim, uint32_t (*choose)(struct sim *sim), uint32_t count)
{
    uint32_t objects = 0;

    while (count-- > 0)
        objects |= choose(sim);
    return objects;
}

/* Readers that begin at about the same time share a snapshot, and some just miss one. */
static void
crowd_join(struct sim_teller *teller)
{
    struct sim *sim = teller->process.sim;
    const uint64_t period = 4 * sim->plan.think + 1;

    sim_process_sleep(&teller->process, period - sim->now % period + sim_below(sim, 10 * SIM_MS));
    (void)snapshot_take(teller, false, false);
}

static void
step_run(struct sim_teller *teller)
{
    struct sim *sim = teller->process.sim;
    uint32_t accounts = some_objects(sim, some_account, 2 + sim_below(sim, 2));
    uint32_t lists = some_objects(sim, some_list, 1 + sim_below(sim, 2));
    uint32_t one = sim_chance(sim, 2) ? some_account(sim) : some_list(sim);

    switch (sim_below(sim, 10)) {
    case 0: (void)snapshot_take(teller, sim_chance(sim, 2), false); break;
    case 1: sim_chance(sim, 2) ? crowd_join(teller) : (void)transact(teller, one, one); break;
    case 2: (void)transact(teller, one, 0); break;
    case 3: (void)transact(teller, accounts | lists, 0); break;
    case 4:
    case 5:
        if (transact(teller, lists, 0))
            (void)transact(teller, lists | one, sim_chance(sim, 2) ? lists : lists | one);
        break;
    case 6: (void)transact(teller, accounts | one, accounts); break;
    default: (void)transact(teller, accounts, accounts); break;
    }
}

/* Most transfers involve the first account. */
static void
clerk_step_run(struct sim_teller *teller)
{
    struct sim *sim = teller->process.sim;
    const uint32_t count = sim->plan.bank.accounts;
    const uint32_t from = sim_chance(sim, 4) ? sim_below(sim, count) : 0;
    const uint32_t to = (from + 1 + sim_below(sim, count - 1)) % count;
    const int64_t amount = (int64_t)sim_below(sim, 41) - 20;

    if (sim_chance(sim, 4))
        sim_clerk_audit(teller, from);
    else if (sim_chance(sim, 3))
        sim_clerk_staged(teller, from, to, amount);
    else
        (void)sim_clerk_sql(teller, from, to, amount);
}

void
sim_teller_hot(struct sim_process *process)
{
    struct sim_teller *teller = (struct sim_teller *)process;

    teller_connect(teller, PATIENCE_MS);
    for (int i = 0; i < SIM_HOT_TRANSFERS; i++)
        if (!sim_clerk_sql(teller, 0, 1, 1))
            sim_fail(process->sim, "a transfer on hot rows fails: %s", ftk_error_last()->text);
    teller_disconnect(teller);
}

void
sim_teller_work(struct sim_process *process)
{
    struct sim_teller *teller = (struct sim_teller *)process;
    struct sim *sim = process->sim;

    while (sim->bank->is_open) {
        if (teller->client == NULL)
            teller_connect(teller, (uint32_t)sim_spread(&sim->random, 400, 6400));
        if (sim->plan.bank.holders && !sim_chance(sim, 4))
            sim_clerk_hold(teller, sim_below(sim, 2));
        else if (sim->plan.bank.clerks && !sim_chance(sim, 3))
            clerk_step_run(teller);
        else
            step_run(teller);
        /* Splits are short, so the tellers hurry to meet them. */
        sim_process_sleep(process,
                          sim_below(sim, 2 * sim->plan.think) / (sim->bank->split.id != 0 ? 4 : 1));
        if (process->cut_off)
            teller_disconnect(teller);
    }
    teller_disconnect(teller);
}

void
sim_teller_open_accounts(struct sim_process *process)
{
    struct draft draft = {.teller = (struct sim_teller *)process};
    struct sim *sim = process->sim;
    kiln_reply *reply = NULL;

    for (uint32_t i = 0; i < sim->plan.bank.accounts; i++)
        operation_add(&draft, i, "ADD item {\"owner\":-%u,\"n\":%d}",
                      1 + i + SIM_ACCOUNTS_MAX * sim_below(sim, 1000),
                      SIM_OPENING_BALANCE * SIM_BANK_UNIT);
    for (uint32_t i = 0; i < sim->plan.bank.lists; i++)
        operation_add(&draft, NO_OBJECT, "KEYPUT lists l%u ", i);
    teller_connect(draft.teller, PATIENCE_MS);
    if (batch_send(draft.teller, 0, (const char *)draft.text.bytes, SPLIT, &reply) != KILN_OK)
        sim_fail(sim, "the accounts cannot be opened: %s", ftk_error_last()->text);
    for (uint32_t i = 0; !sim_failed(sim) && i < sim->plan.bank.accounts; i++)
        sim->bank->ids[i] = (uint64_t)reply->elements[i].integer;
    teller_disconnect(draft.teller);
    kiln_client_reply_free(reply);
    ftk_buffer_release(&draft.text);
}

/* Each request adds three records.  In a second run it must return the same ids, or a doubt. */
void
sim_teller_repeat(struct sim_process *process)
{
    struct sim_teller *teller = (struct sim_teller *)process;
    struct sim *sim = process->sim;

    teller_connect(teller, PATIENCE_MS);
    for (uint32_t n = 1; n <= SIM_REPEATED && !sim_failed(sim); n++) {
        int64_t *ids = sim->bank->repeated[n - 1];
        struct ftk_buffer text = {0};
        kiln_reply *reply = NULL;
        kiln_status rc;

        ftk_buffer_printf(&text, "ACROSS");
        for (uint32_t i = 0; i < 3; i++)
            ftk_buffer_printf(&text, " ADD item {\"owner\":%u}", 3 * n + i);
        rc = batch_send(teller, n, (const char *)text.bytes, ONCE_ALONE, &reply);
        if (rc != KILN_OK && (rc != KILN_IN_DOUBT || ids[0] == 0))
            sim_fail(sim, "request %u fails: %s", n, ftk_error_last()->text);
        sim->counters[SIM_BANK_REPEATS] += rc == KILN_OK && ids[0] != 0;
        for (uint32_t i = 0; rc == KILN_OK && i < 3; i++) {
            if (ids[i] != 0 && ids[i] != reply->elements[1 + i].integer)
                sim_fail(sim, "the repetition of request %u has another reply", n);
            ids[i] = reply->elements[1 + i].integer;
        }
        kiln_client_reply_free(reply);
        ftk_buffer_release(&text);
    }
    teller_disconnect(teller);
}

/* The index must have exactly the receipts that exist. */
static void
claims_check(struct sim_teller *teller)
{
    struct sim *sim = teller->process.sim;

    for (uint32_t n = 1; n <= sim->bank->book.size / sizeof(struct sim_txn); n++) {
        const struct sim_txn *txn = sim_book_at(sim, n);
        kiln_reply *reply = NULL;
        char text[32];
        kiln_status rc;

        if (!txn->adds_note || sim_failed(sim))
            continue;
        snprintf(text, sizeof(text), "ADD note {\"n\":%u}", n);
        rc = batch_send(teller, 0, text, TRANSACT, &reply);
        if (rc != (txn->receipt != 0 ? KILN_EXISTS : KILN_OK))
            sim_fail(sim, "adding the receipt %u again gives %s", n, kiln_client_status_name(rc));
        sim->counters[SIM_BANK_CLAIMS] += rc == KILN_EXISTS;
        kiln_client_reply_free(reply);
    }
}

/* Every object can be locked again, and the last snapshot shows the outcome of all transactions. */
void
sim_teller_audit(struct sim_process *process)
{
    struct sim_teller *teller = (struct sim_teller *)process;
    struct sim *sim = process->sim;
    uint32_t lists = ((1u << sim->plan.bank.lists) - 1) << SIM_ACCOUNTS_MAX;
    uint32_t all = ((1u << sim->plan.bank.accounts) - 1) | lists;

    teller_connect(teller, PATIENCE_MS);
    if (!transact(teller, all, 0) || !snapshot_take(teller, false, true))
        sim_fail(sim, "all is healed, but the audit fails: %s", ftk_error_last()->text);
    if (sim->plan.bank.unique)
        claims_check(teller);
    teller_disconnect(teller);
}
