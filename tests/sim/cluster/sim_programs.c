/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_programs.c -- application threads that use the replicated database.
 *
 * A *program* runs one action at a time, on its own stack in the process of some host.  It pauses
 * inside its transactions, and while a commit waits, so any fault can occur there.
 */
#include <inttypes.h>
#include <stdio.h>

#include "engine/changes/changes_internal.h"
#include "tests/sim/cluster/sim_database.h"

enum {
    LARGE_BYTES_MIN = 270 << 10,
    LARGE_BYTES_MAX = 700 << 10,
    GROWTH_BYTES = 1100 << 10, /* more than is free in a compacted file */
};

static uint64_t
election_time(const struct sim *sim)
{
    return sim->plan.node.election_ms * SIM_MS;
}

static uint64_t
round_trip(struct sim *sim)
{
    return 1 + sim_below(sim, 2 * (sim->plan.net_delay + sim->plan.disk_delay));
}

/* errors: FTK_CANCELED (the process has ended). */
static ftk_status
pause_for(struct sim_program *program, uint64_t delay)
{
    return sim_job_pause(program->host, delay) ? FTK_OK
                                               : FTK_ANSWER(FTK_CANCELED, "the process has ended");
}

/* Sometimes cause a fault, and sometimes pause: briefly, or for as long as an election takes. */
ftk_status
sim_program_maybe_pause(struct sim_program *program, uint32_t rarity)
{
    struct sim *sim = program->sim;

    if (sim_chance(sim, sim->plan.database.aim * rarity)) {
        sim_aim_now(program->host);
        return pause_for(program, sim_spread(&sim->random, 1, 4 * election_time(sim)));
    }
    return sim_chance(sim, rarity) ? pause_for(program, round_trip(sim)) : FTK_OK;
}

/* As in a real node, a commit waits until some time after leadership is lost.  In a shared database
 * every wait is limited. */
bool
sim_program_pump(void *context)
{
    struct sim_host *host = context;
    struct sim *sim = host->sim;
    struct sim_program *program = (struct sim_program *)sim_job_current(sim);

    if (program == NULL) /* the simulator itself compacts, and cannot wait */
        return false;
    ftk_fault_disarm();
    program->polls++;
    if (program->doubt_at == 0 && sim->plan.database.shared)
        program->doubt_at = sim->now + (sim->calm ? 40 * election_time(sim)
                                                  : sim_spread(&sim->random, election_time(sim) / 4,
                                                               20 * election_time(sim)));
    /* Compaction may begin after the term has ended, and then waits behind that term's commits. */
    if (program->doubt_at == 0 && (host->writer_term != program->term || program->term == 0))
        program->doubt_at = sim->now + sim_spread(&sim->random, 1, 4 * election_time(sim));
    if (program->doubt_at != 0 && sim->now >= program->doubt_at)
        return false;
    return pause_for(program, round_trip(sim) + program->polls * program->polls) == FTK_OK;
}

/* ---- writers ---- */

static struct changes *
changes_of(const struct sim_program *program)
{
    return (struct changes *)program->host->replica->sink;
}

/* While its host is short of memory, allocations of the next call may fail.  Then disarm. */
static void
shortage_arm(struct sim_program *program)
{
    struct sim *sim = program->sim;

    if (program->host->short_until > sim->now && !sim->calm && sim_chance(sim, 3))
        ftk_fault_arm(FTK_FAULT_ALLOC, sim_spread(&sim->random, 1, 16), 1 + sim_below(sim, 3));
}

/* Two or three values that do not fit one entry: fragments leave while the transaction is open. */
static ftk_status
large_change(struct sim_program *program, kiln_txn *txn, struct sim_contents *contents)
{
    struct sim *sim = program->sim;
    ftk_status rc = FTK_OK;

    sim->database->large_left--;
    for (uint32_t n = sim_below(sim, 2); n < SIM_VALUES; n++) {
        uint64_t size = sim_spread(&sim->random, LARGE_BYTES_MIN,
                                   sim_chance(sim, 8) ? LARGE_BYTES_MAX : LARGE_BYTES_MIN + 9000);

        FTK_TRY(sim_contents_value_put(txn, contents, n, (uint32_t)size, sim_below(sim, 1000)));
    }
    if (sim_chance(sim, 2))
        sim_aim_now(program->host);
    rc = pause_for(program, sim_spread(&sim->random, SIM_MS, 3 * election_time(sim)));
out:
    return rc;
}

/* Enough for a dictionary.  Only digests and kiln_check read these values. */
static ftk_status
texts_put(struct sim *sim, kiln_txn *txn, kiln_coll coll)
{
    char text[600];
    ftk_status rc = FTK_OK;

    for (uint32_t left = 24; left > 0 && rc == FTK_OK; left--) {
        uint32_t n = sim_below(sim, 64);

        for (size_t at = 0; at + 21 <= sizeof(text); at += 20)
            snprintf(text + at, 21, "item %05u is sent; ", (uint16_t)sim_below(sim, 300));
        rc = kiln_put(txn, coll, &n, sizeof(n), text, strlen(text), 0);
    }
    return rc;
}

static ftk_status
compression_change(struct sim *sim, kiln_txn *txn)
{
    static const uint32_t modes[] = {KILN_COMPRESS_ON, KILN_COMPRESS_ON, KILN_COMPRESS_RETRAIN,
                                     KILN_COMPRESS_OFF};
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    uint32_t mode = modes[sim_below(sim, 4)], number;
    ftk_status rc;

    if (sim_chance(sim, 2)) {
        FTK_TRY(kiln_coll_open(txn, "texts", KILN_COLL_CREATE, &number));
        FTK_TRY(kiln_coll_compress(txn, number, mode));
        FTK_TRY(kiln_coll_compression(txn, number, KILN_MEASURE_NONE, &info));
        sim->dictionaries += info.dictionary_bytes > 0;
        rc = texts_put(sim, txn, number);
    } else if (sim_chance(sim, 2)) {
        FTK_TRY(kiln_coll_open(txn, "values", KILN_COLL_CREATE, &number));
        rc = kiln_coll_compress(txn, number, mode);
    } else {
        FTK_TRY(kiln_container_find(txn, "accounts", &number));
        rc = kiln_container_compress(txn, number, mode);
    }
out:
    return rc;
}

static ftk_status
changes_make(struct sim_program *program, kiln_txn *txn, struct sim_contents *contents)
{
    struct sim *sim = program->sim;
    struct sim_contents saved[2];
    uint32_t depth = 0;
    ftk_status rc = FTK_OK;

    for (uint64_t left = sim_spread(&sim->random, 1, 6); left > 0; left--) {
        if (depth < 2 && sim_chance(sim, 4)) {
            FTK_TRY(kiln_savepoint(txn));
            saved[depth++] = *contents;
        }
        if (sim->plan.compressed && sim->database->running && sim_chance(sim, 12))
            FTK_TRY(compression_change(sim, txn));
        if (sim->database->large_left > 0 && !sim->calm && sim_chance(sim, 30))
            FTK_TRY(large_change(program, txn, contents));
        shortage_arm(program);
        rc = sim_contents_change(sim, txn, contents);
        ftk_fault_disarm();
        FTK_TRY(rc);
        FTK_TRY(sim_program_maybe_pause(program, 6));
        if (depth > 0 && sim_chance(sim, 3)) {
            FTK_TRY(kiln_savepoint_rollback(txn));
            *contents = saved[--depth];
            sim->counters[SIM_DB_ROLLBACKS]++;
        } else if (depth > 0 && sim_chance(sim, 2)) {
            FTK_TRY(kiln_savepoint_release(txn));
            depth--;
        }
    }
out:
    return rc;
}

/* The version is known to the oracle before its commit record can reach a log. */
static ftk_status
version_commit(struct sim_program *program, kiln_txn *txn, const struct sim_version *version)
{
    uint32_t number = version->contents.version;
    struct sim *sim = program->sim;
    const bool borrows = extension_commit_is_forwarded(txn), is_large = txn->writer.fragments > 0;
    kiln_token token, expected = version->token;
    ftk_status rc;

    *sim_version_at(sim, number) = *version;
    if (sim_chance(sim, sim->plan.database.aim * 2))
        sim_aim_now(program->host);
    program->doubt_at = program->polls = 0;
    shortage_arm(program);
    rc = kiln_txn_commit_token(txn, &token);
    ftk_fault_disarm();
    SIM_TRACE(sim, program->host, "version %u, transaction %" PRIu64 " of term %" PRIu64 ": %s",
              number, expected.sequence, expected.term, kiln_status_name((kiln_status)rc));
    if (rc != FTK_IN_DOUBT && (rc == FTK_OK) != sim_version_is_committed(sim, number, expected))
        sim_fail(sim, "h%u: the commit of version %u returns %s, against the committed entries",
                 program->host->number, number, kiln_status_name((kiln_status)rc));
    if (rc != FTK_OK && rc != FTK_IN_DOUBT)
        expected = (kiln_token){0};
    if (token.term != expected.term || token.sequence != expected.sequence)
        sim_fail(sim, "h%u: version %u has a wrong token", program->host->number, number);
    sim_version_at(sim, number)->token = token;
    sim_version_at(sim, number)->in_doubt = rc == FTK_IN_DOUBT;
    sim_version_at(sim, number)->denied |= rc != FTK_OK && rc != FTK_IN_DOUBT;
    if (rc == FTK_OK && changes_published(changes_of(program)) < token.sequence)
        sim_fail(sim, "h%u: its readers do not see version %u", program->host->number, number);
    sim->counters[SIM_LOAN_COMMITS] += borrows && rc == FTK_OK;
    sim->counters[SIM_LOAN_LARGE] += borrows && rc == FTK_OK && is_large;
    sim->counters[SIM_LOAN_LOST] += borrows && rc == FTK_NOT_LEADER && program->polls > 0;
    sim->counters[SIM_LOAN_DOUBTS] += borrows && rc == FTK_IN_DOUBT;
    sim->counters[SIM_DB_COMMITS] += rc == FTK_OK;
    sim->counters[SIM_DB_REFUSED] += rc == FTK_NOT_LEADER;
    return rc;
}

static ftk_status
act_write(struct sim_program *program)
{
    kiln_txn_options options = {.size = sizeof(options), .kind = KILN_WRITE, .timeout_ms = 0};
    struct sim *sim = program->sim;
    struct sim_version version = {0};
    kiln_txn *txn = NULL;
    uint32_t number;
    ftk_status rc;

    FTK_TRY(kiln_txn_begin_with(program->host->replica, &options, &txn));
    number = sim_version_count(sim);
    version.token.term =
        sim->plan.database.shared ? changes_of(program)->writer_term : program->term;
    FTK_TRY(kiln_txn_applied(txn, &version.token.sequence));
    FTK_TRY(sim_contents_version(txn, &version.parent));
    version.token.sequence++;
    version.contents = sim_version_at(sim, version.parent)->contents;
    (void)sim_version_at(sim, number);
    SIM_TRACE(sim, program->host, "version %u begins at transaction %" PRIu64 ", version %u",
              number, version.token.sequence - 1, version.parent);
    if (sim_chance(sim, 4))
        FTK_TRY(sim_contents_compare(txn, &version.contents));
    FTK_TRY(sim_contents_begin(txn, &version.contents, number));
    if (sim->plan.database.shared)
        FTK_TRY(sim_contents_transfer(sim, txn, &version.contents));
    FTK_TRY(changes_make(program, txn, &version.contents));
    if (program->host->full && (!sim->database->running || sim_chance(sim, 4)))
        FTK_TRY(sim_contents_value_put(txn, &version.contents, 0, GROWTH_BYTES, number));
    if (!sim->database->running || !sim_chance(sim, 12))
        return version_commit(program, txn, &version);
out:
    shortage_arm(program);
    kiln_txn_abort(txn);
    ftk_fault_disarm();
    return rc;
}

/* Steps, compaction and kiln_check would wait in vain for the writer lock: there is one thread. */
static ftk_status
writer_lock_check(const struct sim_program *program)
{
    if (program->host->replica->queue_busy)
        return FTK_ANSWER(FTK_TIMEOUT, "a write transaction is open");
    return FTK_OK;
}

/* errors: also FTK_TIMEOUT (there may be more to do). */
static ftk_status
act_step(struct sim_program *program)
{
    struct sim *sim = program->sim;
    bool more = true;
    ftk_status rc = FTK_OK;

    if (program->host->replica->worker.busy)
        return FTK_ANSWER(FTK_TIMEOUT, "another step is in progress");
    for (uint32_t left = 1 + sim_below(sim, 3); left > 0 && more; left--) {
        FTK_TRY(writer_lock_check(program));
        FTK_TRY(kiln_tasks_step(program->host->replica,
                                sim->database->running ? 2 + sim_below(sim, 12) : 0, &more));
        if (more && sim_chance(sim, sim->plan.database.aim))
            sim_aim_now(program->host);
    }
    rc = more ? FTK_ANSWER(FTK_TIMEOUT, "the task continues") : FTK_OK;
out:
    return rc;
}

/* ---- readers ---- */

/* A reader that stays open keeps its snapshot through fall-backs and installed snapshots. */
static ftk_status
reader_run(struct sim_program *program, kiln_txn *txn, uint64_t sequence_min)
{
    struct sim *sim = program->sim;
    ftk_status rc;

    FTK_TRY(sim_reader_check(sim, txn, sequence_min));
    if (sim_chance(sim, 12)) {
        FTK_TRY(pause_for(program, sim_spread(&sim->random, SIM_MS, 12 * election_time(sim))));
        rc = sim_reader_check(sim, txn, sequence_min);
    }
out:
    kiln_txn_abort(txn);
    return rc;
}

static ftk_status
act_read(struct sim_program *program)
{
    struct sim *sim = program->sim;
    uint64_t committed = sim->database->committed;
    uint64_t behind = sim_chance(sim, 2) ? committed : sim_below(sim, 3);
    kiln_token token = {.sequence = behind < committed ? committed - behind : 0};
    kiln_txn *txn;
    ftk_status rc = kiln_txn_begin_after(program->host->replica, token, 0, &txn);

    sim->counters[SIM_DB_TOKEN_READS] += rc == FTK_OK && token.sequence > 0;
    return rc != FTK_OK ? rc : reader_run(program, txn, token.sequence);
}

static void
barrier_done(struct node_request *request)
{
    ((struct sim_program *)((char *)request - offsetof(struct sim_program, barrier)))->answered =
        true;
}

static ftk_status
act_read_linearizable(struct sim_program *program)
{
    struct sim *sim = program->sim;
    uint64_t committed = sim->database->committed;
    kiln_txn *txn;
    ftk_status rc = FTK_OK;

    program->answered = false;
    program->barrier = (struct node_request){.kind = NODE_READ,
                                             .group = SIM_DATABASE,
                                             .relays = sim->plan.database.shared,
                                             .done = barrier_done};
    if (!node_submit(program->host->node, &program->barrier))
        return FTK_ANSWER(FTK_TIMEOUT, "the node is busy");
    sim_database_wake(program->host);
    for (uint64_t polls = 0; !program->answered; polls++)
        FTK_TRY(pause_for(program, round_trip(sim) + polls * polls));
    if (program->barrier.outcome != NODE_DONE)
        return FTK_ANSWER(FTK_NOT_LEADER, "the read barrier has failed");
    FTK_TRY(kiln_txn_begin(program->host->replica, KILN_READ, &txn));
    sim->counters[SIM_DB_LINEARIZABLE]++;
    sim->counters[SIM_LOAN_READS] += program->barrier.relays && program->host->writer_term == 0;
    rc = reader_run(program, txn, committed);
out:
    return rc;
}

/* Recent commits in doubt are preferred. */
static ftk_status
act_look_up(struct sim_program *program)
{
    struct sim *sim = program->sim;

    for (uint32_t number = sim_version_count(sim); number-- > 0;) {
        const struct sim_version *version = sim_version_at(sim, number);

        if (version->token.term != 0 && sim_chance(sim, version->in_doubt ? 2 : 20))
            return sim_outcome_check(sim, program->host->replica, number);
    }
    return FTK_OK;
}

static ftk_status
act_maintain(struct sim_program *program)
{
    kiln_db *db = program->host->replica;
    ftk_status rc;

    if (!sim_chance(program->sim, 8))
        return kiln_checkpoint(db);
    FTK_TRY(writer_lock_check(program));
    if (!atomic_load(&db->compacting)) /* that one runs the simulator while it waits */
        rc = kiln_compact(db, NULL, NULL);
out:
    return rc;
}

/* ---- scheduling ---- */

ftk_status (*sim_program_write)(struct sim_program *program);

static void
program_run(struct node_job *job)
{
    struct sim_program *program = (struct sim_program *)job;
    ftk_status rc = program->status = program->act(program);
    const bool is_leaders = program->sim->plan.database.shared && rc != FTK_OK &&
                            rc != FTK_CORRUPT &&
                            strstr(ftk_error_last()->text, "the leader refused") != NULL;

    program->sim->counters[SIM_DB_NOSPACE] += rc == FTK_NOSPACE;
    if (rc == FTK_IN_DOUBT && program->act == act_write && program->polls == 0)
        sim_fail(program->sim, "h%u: a writer is in doubt, but has submitted no commit",
                 program->host->number);
    if (is_leaders && rc != FTK_NOT_LEADER)
        sim_database_refusal_check(program->sim, rc);
    else if (rc != FTK_NOT_LEADER && rc != FTK_IN_DOUBT && rc != FTK_TIMEOUT)
        (void)sim_database_check(program->host, rc, "a program");
    program->host = NULL;
}

/* Any node that accepts writers may be chosen, including a leader that has been deposed. */
static void
program_begin(struct sim_program *program, ftk_status (*act)(struct sim_program *), bool leads)
{
    struct sim *sim = program->sim;
    uint32_t seen = 0;

    leads &= !sim->plan.database.shared || act == act_step || act == act_maintain;
    for (struct sim_host *host = sim->hosts; host < sim->hosts + SIM_HOSTS; host++) {
        if (sim_host_runs(host) && (leads ? host->writer_term != 0 : !host->lost) &&
            sim_database_replica(host) != NULL && sim_chance(sim, ++seen))
            program->host = host;
    }
    program->status = FTK_NOT_LEADER;
    if (program->host == NULL)
        return;
    program->act = act;
    program->term = program->host->writer_term;
    program->doubt_at = program->polls = 0;
    sim_job_run_now(program->host, &program->job);
}

static void
on_due(struct sim *sim, void *subject, uint64_t tag)
{
    static const struct {
        uint32_t weight;
        ftk_status (*act)(struct sim_program *);
        bool leads;
    } actions[] = {{44, act_write, true},   {1, act_write, false},
                   {12, act_step, true},    {12, act_read_linearizable, true},
                   {17, act_read, false},   {2, act_read_linearizable, false},
                   {2, act_maintain, true}, {2, act_maintain, false},
                   {8, act_look_up, false}};
    struct sim_program *program = subject;
    uint32_t draw = sim_below(sim, 100), n = 0;

    if (!sim->database->running)
        return;
    sim_after(sim, 1 + sim_below(sim, 2 * sim->plan.database.think), on_due, program, tag);
    while (draw >= actions[n].weight)
        draw -= actions[n++].weight;
    if (program->host == NULL && n == 0 && sim_program_write != NULL && !sim_chance(sim, 8))
        program_begin(program, sim_program_write, true);
    else if (program->host == NULL)
        program_begin(program, actions[n].act, actions[n].leads);
}

void
sim_programs_start(struct sim *sim)
{
    sim->database->running = true;
    sim->database->large_left = sim->plan.database.large;
    for (uint32_t i = 0; i < sim->plan.database.programs; i++) {
        struct sim_program *program = &sim->database->programs[i];

        *program = (struct sim_program){.job.run = program_run, .sim = sim};
        sim_after(sim, 1 + sim_below(sim, sim->plan.database.think), on_due, program, 0);
    }
}

void
sim_program_do(struct sim *sim, bool steps)
{
    program_begin(&sim->database->programs[0], steps ? act_step : act_write, true);
}
