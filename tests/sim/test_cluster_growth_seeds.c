/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/test_cluster_growth_seeds.c -- slow commits, large reads and lookups at the owners of
 * unique values, through the real client.  The cluster and its faults are the bank's (sim_bank.h).
 *
 * `item` has enough records with n = 0 to make each scan a large read.  Three kinds of statement
 * break a rule if a check of their reads is wrong:
 *   - one adds the next of the numbers 1, 2, 3..., which it finds by counting;
 *   - one uses up the lowest *ticket* -t, by replacing it with -t - USED;
 *   - one adds 2k or 2k + 1 to `note`, unless the other is there.
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "batch/batch.h"
#include "client/client_internal.h"
#include "protocol/net/net_credentials.h"
#include "replication/database/databases.h"
#include "tests/sim/cluster/sim_bank.h"
#include "tests/support/test.h"

enum { FILLERS = 1200, TICKETS = 200, USED = 1000, PATIENCE_MS = 60000 };

#define NUMBERS "WITH c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT %d) "
#define IS_TICKET "n BETWEEN -999 AND -1"
#define SLOW (5 * SIM_SECOND)      /* longer than a part waits for a silent client */
#define LOCK_TIME (6 * SIM_SECOND) /* for which a dead client may keep its locks */

static struct {
    int64_t counted;  /* statements of the first kind that were acknowledged */
    const char *step; /* that slow_sending delays */
    uint32_t sends;   /* of that step */
    kiln_status status;
} growth;

/* ---- processes ---- */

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

static void
teller_disconnect(struct sim_teller *teller)
{
    kiln_client_close(teller->client);
    teller->client = NULL;
    teller->process.cut_off = false;
    teller->life++;
}

/* *value_out is the first value of the text's first statement, if it has one. */
__attribute__((format(printf, 3, 4))) static kiln_status
sql_run(struct sim_teller *teller, int64_t *value_out, const char *format, ...)
{
    const kiln_reply *rows;
    kiln_reply *reply = NULL;
    struct client_call call;
    va_list arguments;
    uint32_t pinned;
    char text[512];
    kiln_status rc;

    va_start(arguments, format);
    FTK_ASSERT(vsnprintf(text, sizeof(text), format, arguments) < (int)sizeof(text));
    va_end(arguments);
    FTK_ASSERT(client__call_begin(teller->client, NULL, &call, &pinned) == FTK_OK);
    rc = (kiln_status)client_run(&call, CLIENT_RUN_SQL, pinned,
                                 (struct ftk_span[]){client__text(text)}, 1, &reply);
    SIM_TRACE(teller->process.sim, NULL, "teller %u: %s returns %s %s", teller->process.number,
              text, kiln_client_status_name(rc), rc != KILN_OK ? ftk_error_last()->text : "");
    if (rc == KILN_OK && value_out != NULL &&
        (rows = client_reply_find(reply->elements, "rows"))->count > 0)
        *value_out = rows->elements->elements->integer;
    kiln_client_reply_free(reply);
    return rc;
}

static void
tables_fill(struct sim_process *process)
{
    struct sim_teller *teller = (struct sim_teller *)process;
    const char *const adds[] = {"ADD", "item", "{\"owner\":0,\"n\":0}",
                                "ADD", "note", "{\"n\":-1}"};
    kiln_client_batch *batch;

    teller_connect(teller, PATIENCE_MS);
    FTK_ASSERT(kiln_client_batch_new(&batch) == KILN_OK);
    for (size_t at = 0; at < 6; at += 3) /* SQL takes the columns from these */
        (void)kiln_client_batch_words(batch, 3, adds + at, NULL);
    if (kiln_client_split(teller->client, batch, NULL, NULL) != KILN_OK ||
        sql_run(teller, NULL, NUMBERS "INSERT INTO item(owner, n) SELECT i, -i * (i <= %d) FROM c",
                FILLERS, TICKETS) != KILN_OK)
        sim_fail(process->sim, "the tables cannot be filled: %s", ftk_error_last()->text);
    kiln_client_batch_free(batch);
    teller_disconnect(teller);
}

static kiln_status
statement_run(struct sim_teller *teller)
{
    struct sim *sim = teller->process.sim;
    const uint32_t owner = sim_below(sim, 1000), kind = sim_below(sim, 4);
    /* Tellers that begin at about the same time choose the same pair. */
    const uint32_t value = (uint32_t)(sim->now / (2 * sim->plan.think)) * 2 + sim_below(sim, 2);
    kiln_status rc;

    if (kind >= 2)
        return sql_run(teller, NULL,
                       "INSERT OR IGNORE INTO note(n) SELECT %u "
                       "WHERE NOT EXISTS (SELECT 1 FROM note WHERE n = %u)",
                       value, value ^ 1);
    if (kind == 1)
        return sql_run(teller, NULL,
                       "INSERT INTO item(owner, n) SELECT %u, n - %d FROM item WHERE " IS_TICKET
                       " ORDER BY n LIMIT 1; "
                       "DELETE FROM item WHERE " IS_TICKET " AND n + 0 = (SELECT min(n) FROM item "
                       "WHERE " IS_TICKET ")",
                       owner, USED);
    /* The first record chooses the home, so the number is often written by a prepared part. */
    rc = sql_run(teller, NULL,
                 "INSERT INTO item(owner, n) VALUES (%u, 0); "
                 "INSERT INTO item(owner, n) SELECT %u, count(*) + 1 FROM item WHERE n > 0",
                 sim_below(sim, 1000), owner);
    growth.counted += rc == KILN_OK;
    return rc;
}

static void
teller_work(struct sim_process *process)
{
    struct sim_teller *teller = (struct sim_teller *)process;
    struct sim *sim = process->sim;

    while (sim->bank->is_open) {
        kiln_status rc;

        if (teller->client == NULL)
            teller_connect(teller, (uint32_t)sim_spread(&sim->random, 800, 6400));
        rc = statement_run(teller);
        sim->counters[SIM_BANK_COMMITS] += rc == KILN_OK;
        if (rc != KILN_OK && rc != KILN_TIMEOUT && rc != KILN_IN_DOUBT)
            sim_fail(sim, "a statement fails with %s: %s", kiln_client_status_name(rc),
                     ftk_error_last()->text);
        sim_process_sleep(process, sim_below(sim, 2 * sim->plan.think));
        if (process->cut_off)
            teller_disconnect(teller);
    }
    teller_disconnect(teller);
}

static void
audit(struct sim_process *process)
{
    static const char *const rules[] = {
        "count(*) = count(DISTINCT n) AND count(*) = coalesce(max(n), 0) FROM item WHERE n > 0",
        "count(*) = 200 AND count(DISTINCT n % 1000) = 200 FROM item WHERE n < 0",
        "count(*) = count(DISTINCT n / 2) FROM note WHERE n >= 0",
    };
    struct sim_teller *teller = (struct sim_teller *)process;
    int64_t value = 0;

    teller_connect(teller, PATIENCE_MS);
    for (size_t i = 0; i < sizeof(rules) / sizeof(rules[0]); i++)
        if (sql_run(teller, &value, "SELECT %s", rules[i]) != KILN_OK || value != 1)
            sim_fail(process->sim, "this does not hold: %s", rules[i]);
    if (sql_run(teller, &value, "SELECT count(*) FROM item WHERE n > 0") != KILN_OK ||
        value < growth.counted)
        sim_fail(process->sim, "an acknowledged statement is lost");
    teller_disconnect(teller);
}

/* Each attempt has one step that takes longer than the partitions wait for a silent client. */
static uint64_t
slow_sending(struct sim_process *process, struct sim_host *to, struct ftk_span bytes)
{
    (void)process, (void)to;
    if (memmem(bytes.bytes, bytes.size, growth.step, strlen(growth.step)) == NULL)
        return 0;
    return growth.sends++ % 2 == 0 || growth.step[0] == 'D' ? SLOW : 0;
}

static void
slow_commit(struct sim_process *process)
{
    struct sim_teller *teller = (struct sim_teller *)process;

    teller_connect(teller, PATIENCE_MS);
    growth.status = sql_run(teller, NULL, "UPDATE item SET n = n - 1 WHERE n < 0");
    teller_disconnect(teller);
}

/* ---- runs ---- */

static void
teller_start(struct sim *sim, uint32_t number, void (*main)(struct sim_process *process))
{
    struct sim_process *process = &sim->bank->tellers[number].process;

    process->sim = sim;
    process->number = number;
    process->place = SIM_OUTSIDE;
    process->sending = main == slow_commit ? slow_sending : sim_teller_sending;
    sim_process_start(process, main);
}

static bool
tellers_are_idle(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_PROCESSES_MAX; i++)
        if (sim->bank->tellers[i].process.main != NULL)
            return false;
    return true;
}

static void
teller_run(struct sim *sim, void (*main)(struct sim_process *process))
{
    if (sim_failed(sim))
        return;
    teller_start(sim, 0, main);
    sim_partitioned_await(sim, tellers_are_idle, "a client does not end");
}

static void
begin(struct sim *sim)
{
    growth.counted = 0;
    sim->bank = sim_new(sizeof(*sim->bank));
    sim_partitioned_begin(sim);
    teller_run(sim, tables_fill);
}

static void
play_faults(struct sim *sim)
{
    begin(sim);
    sim->bank->is_open = true;
    for (uint32_t i = 0; i < sim->plan.clients && !sim_failed(sim); i++)
        teller_start(sim, i, teller_work);
    sim_outages_start(sim);
    sim_splits_start(sim);
    sim_run_for(sim, sim->plan.duration);
    if (sim_failed(sim))
        return;
    sim_faults_heal(sim);
    sim->bank->is_open = false;
    sim_partitioned_await(sim, sim_admin_idle, "a change does not end");
    sim_partitioned_await(sim, tellers_are_idle, "a transaction does not end");
    sim_partitioned_await_rest(sim);
    if (sim_partitioned_database(sim) != NULL)
        sim->counters[SIM_BANK_SPLITS] +=
            sim_partitioned_database(sim)->partition_count - sim->plan.partitioned.partitions;
    teller_run(sim, audit);
}

static bool
nothing_is_locked(struct sim *sim)
{
    bool any = false;

    SIM_EACH_HOST(sim, host)
    {
        for (uint32_t group = CATALOG_ID_FIRST;
             !any && host->node != NULL && group < sim_layouts_group_end(sim); group++) {
            kiln_txn *txn = NULL;
            kiln_db *db = NULL;

            if (node_has_group(host->node, group) &&
                databases_acquire(host->databases, group, &db) == FTK_OK &&
                kiln_txn_begin(db, KILN_READ, &txn) == KILN_OK)
                FTK_ASSERT(batch_pending_any(txn, &any) == FTK_OK);
            kiln_txn_abort(txn);
            (void)kiln_close(db);
        }
    }
    return !any;
}

static void
slow_begin(struct sim *sim, const char *step)
{
    growth.step = step;
    growth.sends = 0;
    teller_start(sim, 0, slow_commit);
}

/* There are three partitions, so an attempt has two prepares. */
static void
play_slowly(struct sim *sim)
{
    struct sim_teller *teller;

    begin(sim);
    teller = sim->bank->tellers;
    for (uint32_t sends = 2; sends > 0 && !sim_failed(sim); sends--) {
        slow_begin(sim, sends == 2 ? "PREPARE" : "DECIDE");
        sim_partitioned_await(sim, tellers_are_idle, "a slow commit does not end");
        if (growth.status != KILN_OK || growth.sends != sends)
            sim_fail(sim, "a commit with a slow %s returns %s after %u of those", growth.step,
                     kiln_client_status_name(growth.status), growth.sends);
    }
    if (sim_failed(sim))
        return;
    slow_begin(sim, "PREPARE");
    sim_run_for(sim, SLOW - SIM_SECOND);
    if (nothing_is_locked(sim))
        sim_fail(sim, "a client that is alive has lost its locks");
    client_interrupt(teller->client);
    sim_process_cut_off(&teller->process);
    if (!sim_run_until(sim, nothing_is_locked, 100 * SIM_MS, LOCK_TIME))
        sim_fail(sim, "a client that has died keeps its locks");
    sim_partitioned_await(sim, tellers_are_idle, "a client does not end");
}

static struct sim_plan
plan_with(uint64_t seed, void (*play)(struct sim *sim))
{
    static struct sim_owner owner;
    struct sim_plan plan = sim_plan_bank(seed);

    owner = *plan.owner;
    owner.play = play;
    plan.owner = &owner;
    plan.bank.unique = true;
    plan.partitioned.partitions = 2 + seed % 2;
    return plan;
}

static void
seeds_keep_statements_serializable(void)
{
    const uint64_t seeds = getenv("KILN_TEST_LONG") != NULL ? 1000 : test_rounds(30);
    const char *only = getenv("KILN_SIM_SEEDS");
    struct sim_totals totals = {0};

    for (uint64_t seed = 1; seed <= seeds; seed++) {
        struct sim_plan plan =
            plan_with(only != NULL ? strtoull(only, NULL, 10) : seed, play_faults);

        REQUIRE(sim_run(&plan, &totals));
        if (only != NULL)
            return;
    }
    CHECK(totals.counters[SIM_BANK_COMMITS] > 10 * seeds && totals.counters[SIM_BANK_DEATHS] > 0);
    CHECK(totals.counters[SIM_BANK_SPLITS] > 0);
}

/* With this seed, a large read is checked after an earlier batch of its transaction. */
static void
a_check_sees_the_writes_of_its_own_run(void)
{
    struct sim_plan plan = plan_with(46, play_faults);

    CHECK(sim_run(&plan, &(struct sim_totals){0}));
}

static void
a_slow_commit_succeeds_and_a_dead_client_frees_its_locks(void)
{
    struct sim_plan plan = plan_with(1, play_slowly);
    struct sim_totals totals = {0};

    plan.partitioned.is_drawn = false;
    CHECK(sim_run(&plan, &totals));
}

TEST_MAIN("cluster_growth_seeds", TEST(seeds_keep_statements_serializable),
          TEST(a_check_sees_the_writes_of_its_own_run),
          TEST(a_slow_commit_succeeds_and_a_dead_client_frees_its_locks))
