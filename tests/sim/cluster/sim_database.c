/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_database.c -- the replicated database of a run: its replicas on the hosts,
 * its creation, and the final checks.
 */
#include "tests/sim/cluster/sim_database.h"

#include <inttypes.h>

#include "engine/open/open.h"
#include "engine/txn/db_state.h"
#include "replication/database/databases.h"

enum { FULL_TRIES_MAX = 200 }; /* one every 20 ms */

/* ---- replicas ---- */

static void
on_wake(struct sim *sim, void *subject, uint64_t life)
{
    struct sim_host *host = subject;

    (void)sim;
    if (host->life == life && host->node != NULL && !sim_host_puts_off(host, on_wake, host, life))
        sim_host_wake(host);
}

/* The turn is an event of its own, because the caller is inside the engine. */
void
sim_database_wake(void *context)
{
    struct sim_host *host = context;

    ftk_fault_disarm();
    sim_after(host->sim, 1, on_wake, host, host->life);
}

static void
on_lead(void *context, const char *name, const struct node_leadership *leadership)
{
    (void)name;
    ((struct sim_host *)context)->writer_term = leadership->term;
}

static kiln_options
engine_options(void)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.page_bytes = 4096;
    options.io_depth = 8;
    return options;
}

ftk_status
sim_database_attach(struct sim_host *host, struct node_databases *table_out)
{
    const struct sim_owner *owner = host->sim->plan.owner;
    struct databases_options options = {
        .dir = "/databases",
        .place = {simdisk_disk(host->disk), true, host->sim->secret},
        .database = engine_options(),
        .log = &host->log,
        .context = host,
        .wake = sim_database_wake,
        .pump = owner != NULL ? owner->pump : sim_program_pump,
        .lead = on_lead};
    ftk_status rc;

    options.database.flags |= host->sim->plan.database.shared ? KILN_SHARED : 0;
    /* A compaction or a step takes the writer lock several times, and may yield in between.  If
     * another program has the lock then, it cannot run during the wait, so the wait must end. */
    if (owner == NULL)
        options.database.txn_timeout_ms = 1;
    rc = databases_open(&options, &host->databases);
    if (rc == FTK_OK)
        *table_out = databases_table(host->databases);
    return rc;
}

void
sim_database_detach(struct sim_host *host)
{
    (void)kiln_close(host->replica);
    if (databases_close(host->databases, true) == FTK_STATE)
        sim_fail(host->sim, "h%u: %s", host->number, ftk_error_last()->text);
    host->databases = NULL;
    host->replica = NULL;
    host->writer_term = 0;
}

kiln_db *
sim_database_replica(struct sim_host *host)
{
    if (host->replica == NULL && host->node != NULL)
        (void)databases_acquire(host->databases, SIM_DATABASE, &host->replica);
    return host->replica;
}

bool
sim_database_check(struct sim_host *host, ftk_status status, const char *what)
{
    bool explained = host->ending || host->torn != NULL ||
                     (status == FTK_NOSPACE && host->was_full) ||
                     (status == FTK_NOMEM && host->short_until != 0) ||
                     (status != FTK_CORRUPT && sim_host_disk_failed(host));

    if (status != FTK_OK)
        SIM_TRACE(host->sim, host, "%s: %s", what, ftk_error_last()->text);
    if (status != FTK_OK && !explained)
        sim_fail(host->sim, "h%u: %s: %s: %s", host->number, what,
                 kiln_status_name((kiln_status)status), ftk_error_last()->text);
    return status == FTK_OK;
}

void
sim_database_refusal_check(struct sim *sim, ftk_status status)
{
    const char *text = ftk_error_last()->text;
    bool explained = false;

    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++)
        explained |=
            (status == FTK_NOSPACE && host->was_full) || (status == FTK_NOMEM && host->ever_short);
    /* A disk error leaves no trace once its host has restarted. */
    if (!explained && (status != FTK_STATE || strstr(text, "log ") != NULL))
        sim_fail(sim, "%s: %s", kiln_status_name((kiln_status)status), text);
}

static ftk_status
digest_check(struct sim *sim, kiln_txn *txn)
{
    struct sim_commit *commit;
    uint64_t sequence, digest;
    ftk_status rc;

    FTK_TRY(kiln_txn_applied(txn, &sequence));
    FTK_TRY(sim_contents_digest(txn, &digest));
    commit = sim_commit_at(sim, sequence);
    if (commit->digest != 0 && commit->digest != digest)
        rc = FTK_FAIL(FTK_CORRUPT, "it differs from another replica at transaction %" PRIu64,
                      sequence);
    sim_mix(sim, commit->digest = digest);
out:
    return rc;
}

void
sim_database_compare(struct sim_host *host, bool digests)
{
    kiln_db *db = sim_database_replica(host);
    kiln_txn *txn = NULL;
    ftk_status rc;

    if (db == NULL)
        return;
    host->sim->counters[SIM_DB_STATES]++;
    FTK_TRY(kiln_txn_begin(db, KILN_READ, &txn));
    FTK_TRY(sim_reader_check(host->sim, txn, 0));
    if (digests)
        rc = digest_check(host->sim, txn);
out:
    (void)sim_database_check(host, rc, "its replica");
    kiln_txn_abort(txn);
}

static void lender_schedule(struct sim_host *host);

/* In place of the lender's thread. */
static void
on_lend(struct sim *sim, void *subject, uint64_t life)
{
    struct sim_host *host = subject;

    if (host->life != life || host->node == NULL || sim_host_puts_off(host, on_lend, host, life))
        return;
    sim->database->lends[host->number] = 0;
    if (host->short_until > sim->now && !sim->calm && sim_chance(sim, 3))
        ftk_fault_arm(FTK_FAULT_ALLOC, sim_spread(&sim->random, 1, 16), 1 + sim_below(sim, 3));
    changes_lender_step((struct changes *)host->replica->sink);
    ftk_fault_disarm();
    if (!sim_host_ends_torn(host))
        lender_schedule(host);
}

static void
lender_schedule(struct sim_host *host)
{
    struct sim *sim = host->sim;

    if (!sim->plan.database.shared || sim->database->lends[host->number] == host->life + 1 ||
        sim_database_replica(host) == NULL ||
        !changes_lender_is_due((struct changes *)host->replica->sink))
        return;
    sim->database->lends[host->number] = host->life + 1;
    sim_after(sim, 1 + sim_below(sim, SIM_MS + sim->plan.disk_delay), on_lend, host, host->life);
}

void
sim_database_turned(struct sim_host *host)
{
    lender_schedule(host);
    if (host->writer_term != 0 && host->replica != NULL && host->replica->failed != FTK_OK)
        sim_fail(host->sim, "h%u still leads, although its replica refuses writes", host->number);
}

/* A data file grows ahead of need, so a full disk would go unnoticed without this. */
void
sim_database_shrink(struct sim_host *host)
{
    kiln_db *db = host->databases != NULL ? sim_database_replica(host) : NULL;
    ftk_status rc;

    if (db == NULL || db->queue_busy || atomic_load(&db->compacting) || host->tear_in > 0)
        return;
    rc = kiln_compact(db, NULL, NULL);
    (void)sim_database_check(host, rc == FTK_IN_DOUBT ? FTK_OK : rc, "a compaction");
}

/* ---- creation ---- */

/* The seed is an embedded database with one collection. */
static ftk_status
seed_write(struct sim_host *host, const struct catalog_database *wish)
{
    struct simdisk *disk = simdisk_new(NULL);
    struct db_environment environment = {
        .disk = simdisk_disk(disk), .manual = true, .external_log = true};
    kiln_options options = engine_options();
    kiln_db *source = NULL;
    kiln_txn *txn;
    ftk_status rc;

    options.flags = KILN_CREATE;
    FTK_ASSERT(db_open("/seed", &options, &environment, &source) == FTK_OK &&
               kiln_txn_begin(source, KILN_WRITE, &txn) == KILN_OK &&
               kiln_coll_open(txn, "seed", KILN_COLL_CREATE, &(kiln_coll){0}) == KILN_OK &&
               kiln_txn_commit(txn) == KILN_OK);
    rc = databases_seed(host->databases, wish, source, NULL);
    (void)kiln_close(source);
    simdisk_free(disk);
    return rc;
}

/* Any member is asked, until the catalog has the database. */
static void
on_create(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_host *host = &sim->hosts[sim_below(sim, sim->plan.nodes + 2)];
    struct catalog_database wish = {
        .name = "shop", .nonce = 1 + host->number, .seeded = sim->plan.database.seeded};

    if (sim_committed(sim, SIM_DATABASE) > 0)
        return;
    sim_after(sim, sim_spread(&sim->random, SIM_MS, 50 * SIM_MS), on_create, subject, tag);
    if (!sim_host_runs(host) || host->id == 0)
        return;
    if (wish.seeded && !host->seeded) {
        host->seeded = true;
        (void)sim_database_check(host, seed_write(host, &wish), "its seed");
    }
    (void)node_database_create(host->node, &wish);
    sim_host_wake(host);
}

static bool
has_a_replica(struct sim *sim)
{
    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++) {
        if (sim_database_replica(host) != NULL)
            return true;
    }
    return false;
}

/* A restart abandons an import that has no replica yet, so faults begin after that. */
void
sim_database_start(struct sim *sim)
{
    sim->counters[SIM_DB_SEEDED] += sim->plan.database.seeded;
    sim_after(sim, 1, on_create, NULL, 0);
    if (sim->plan.database.seeded)
        sim_await(sim, has_a_replica, "the database is not imported");
    sim_programs_start(sim);
}

bool
sim_database_is_on_all_members(struct sim *sim)
{
    const struct members *members = sim_members(sim, SIM_DATABASE), *all = sim_members(sim, 1);

    return members->id_next == all->id_next && members->count == all->count &&
           members_voters(members) == members_voters(all);
}

/* ---- the end of a run ---- */

static bool
programs_are_idle(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_PROGRAMS; i++) {
        if (sim->database->programs[i].host != NULL)
            return false;
    }
    return true;
}

static bool
program_has_succeeded(struct sim *sim, bool steps)
{
    const struct sim_program *program = &sim->database->programs[0];

    if (program->host == NULL && program->status != FTK_OK)
        sim_program_do(sim, steps);
    return program->host == NULL && program->status == FTK_OK;
}

/* A quorum has space now, so a leader that has none must hand over. */
static bool
has_committed(struct sim *sim)
{
    const struct sim_program *program = &sim->database->programs[0];

    if (program->host == NULL && program->status == FTK_NOSPACE &&
        ++sim->database->full_tries > FULL_TRIES_MAX)
        sim_fail(sim, "a leader with a full disk does not hand over");
    return program_has_succeeded(sim, false);
}

static bool
has_no_tasks(struct sim *sim)
{
    return program_has_succeeded(sim, true);
}

static bool
nothing_is_lent(struct sim *sim)
{
    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++) {
        if (host->writer_term != 0 && host->replica != NULL && host->replica->queue_busy)
            return false;
    }
    return true;
}

void
sim_database_stop(struct sim *sim)
{
    sim->database->running = false;
}

void
sim_database_serve(struct sim *sim)
{
    sim_await(sim, programs_are_idle, "a transaction never ends");
    sim->database->programs[0].status = FTK_TIMEOUT;
    sim_await(sim, has_committed, "the database accepts no transaction");
    sim->database->programs[0].status = FTK_TIMEOUT;
    sim_await(sim, has_no_tasks, "an index build never ends");
    if (sim->plan.database.shared) /* kiln_check needs the writer lock */
        sim_await(sim, nothing_is_lent, "a loan never ends");
}

static void
on_finding(void *context, const char *text)
{
    struct sim_host *host = context;

    if (!sim_host_disk_failed(host))
        sim_fail(host->sim, "h%u: kiln_check: %s", host->number, text);
}

void
sim_database_verify(struct sim_host *host)
{
    kiln_check_options check = {.size = sizeof(check), .finding = on_finding, .context = host};
    kiln_db *db = sim_database_replica(host);
    struct sim *sim = host->sim;
    kiln_txn *txn = NULL;

    if (db == NULL) {
        sim_fail(sim, "h%u has no replica", host->number);
        return;
    }
    sim_database_compare(host, true);
    (void)sim_database_check(
        host, kiln_txn_begin_after(db, (kiln_token){0, sim->database->committed}, 0, &txn),
        "a read of the last commit");
    kiln_txn_abort(txn);
    for (uint32_t number = 1; number < sim_version_count(sim); number++) {
        if (sim_version_at(sim, number)->in_doubt)
            (void)sim_database_check(host, sim_outcome_check(sim, db, number), "a commit in doubt");
    }
    (void)sim_database_check(host, kiln_check(db, &check), "kiln_check");
}

void
sim_database_open(struct sim *sim)
{
    sim->database = sim_new(sizeof(*sim->database));
    (void)sim_version_at(sim, 0);
}

void
sim_database_close(struct sim *sim)
{
    ftk_buffer_release(&sim->database->versions);
    ftk_buffer_release(&sim->database->commits);
    ftk_buffer_release(&sim->database->receipts);
    ftk_buffer_release(&sim->database->holds);
    ftk_free(sim->database);
}
