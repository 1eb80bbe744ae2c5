/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_sessions.c -- concurrent and locking SQL sessions on a replicated database.
 *
 * A program runs a node's session itself, and pauses between the statements.  Each transaction
 * keeps the rules of AUDIT if it runs alone, and inserts its number as a *receipt*.
 */
#include <inttypes.h>
#include <stdio.h>

#include "batch/batch_sql_session.h"
#include "client/client.h"
#include "sql/sql_for_update.h"
#include "tests/sim/cluster/sim_database.h"
#include "tests/sim/cluster/sim_holds.h"
#include "utils/kilnd/kilnd_concurrent.h"

/* Write skew, a phantom, and lost updates of a value that was read, and of one that was not. */
#define AUDIT                                                                                      \
    "SELECT ((SELECT sum(works) FROM doctors) = 0) + 2 * ((SELECT count(*) FROM bookings) > 1) + " \
    "4 * ((SELECT sum(n) FROM counters) != (SELECT total(counts) FROM receipts))"

struct receipt {
    int64_t key;
    ftk_status status; /* of its commit */
};

struct visit {
    struct sim_program *program;
    struct batch_sql_session session;
    ftk_status status; /* after an error, no further statement runs */
};

/* Returns the first value of the result, or 0.  A '?' in the text stands for `number`. */
static int64_t
ask(struct visit *visit, const char *text, int64_t number)
{
    struct sim *sim = visit->program->sim;
    struct batch_sql_session *session = &visit->session;
    const char *mark = strchrnul(text, '?');
    struct batch_sql_request request = {.writes = true, .resp3 = true};
    kiln_reply *reply;
    char filled[512];

    if (visit->status == FTK_OK)
        visit->status = sim_program_maybe_pause(visit->program, 3);
    if (visit->status != FTK_OK)
        return 0;
    if (*mark != 0)
        snprintf(filled, sizeof(filled), "%.*s%" PRId64 "%s", (int)(mark - text), text, number,
                 mark + 1);
    request.text = client__text(*mark != 0 ? filled : text);
    visit->program->doubt_at = visit->program->polls = 0;
    FTK_ASSERT(batch_sql_session_run(session, &request) == FTK_OK);
    ftk_buffer_add(&session->head, session->rows.bytes, session->rows.size);
    FTK_ASSERT(client_reply_parse(ftk_buffer_span(&session->head), &reply) == FTK_OK);
    const kiln_reply *rows = client_reply_find(reply, "rows");

    number = rows->count > 0 ? rows->elements->elements->integer : 0;
    if ((visit->status = (ftk_status)client_reply_find(reply, "status")->integer) != FTK_OK)
        (void)FTK_FAIL(visit->status, "%s", client_reply_find(reply, "message")->data);
    SIM_TRACE(sim, visit->program->host, "program %td: %s: %s, %" PRId64,
              visit->program - sim->database->programs, (const char *)request.text.bytes,
              ftk_status_name(visit->status), number);
    kiln_client_reply_free(reply);
    return number;
}

static void
tables_create(struct visit *visit)
{
    static const char *const texts[] = {
        "CREATE TABLE doctors(id INTEGER PRIMARY KEY, works INTEGER)",
        "INSERT INTO doctors VALUES (1, 1), (2, 1)",
        "CREATE TABLE counters(id INTEGER PRIMARY KEY, n INTEGER)",
        "INSERT INTO counters VALUES (1, 0), (2, 0)",
        "CREATE TABLE bookings(room INTEGER)",
        "CREATE TABLE gates(id INTEGER PRIMARY KEY)",
        "INSERT INTO gates VALUES (1)",
        "CREATE TABLE receipts(id INTEGER PRIMARY KEY AUTOINCREMENT, number INTEGER, counts)"};

    if (ask(visit, "SELECT count(*) FROM sqlite_master WHERE name = 'receipts'", 0) == 0)
        for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
            ask(visit, texts[i], 0);
}

/* Returns whether it has raised a counter. */
static bool
rows_change(struct visit *visit)
{
    struct sim *sim = visit->program->sim;
    const uint32_t kind = sim_below(sim, 6), id = 1 + sim_below(sim, 2);

    if (kind == 0 && ask(visit, "SELECT sum(works) FROM doctors", 0) == 2)
        ask(visit, "UPDATE doctors SET works = 0 WHERE id = ?", id);
    else if (kind <= 1)
        ask(visit, "UPDATE doctors SET works = (SELECT sum(works) < 2 FROM doctors) WHERE id = ?",
            id);
    else if (kind == 2 && ask(visit, "SELECT count(*) FROM bookings WHERE room = 1", 0) == 0)
        ask(visit, "INSERT INTO bookings VALUES (1)", 0);
    else if (kind == 2)
        ask(visit, "DELETE FROM bookings", 0);
    else if (kind == 3)
        ask(visit, "INSERT INTO bookings SELECT 1 WHERE 1 NOT IN (SELECT room FROM bookings)", 0);
    else if (kind == 4)
        ask(visit, "UPDATE counters SET n = n + 1 WHERE id = ?", id);
    else
        ask(visit, "UPDATE counters SET n = ? WHERE id = 1",
            ask(visit, "SELECT n + 1 FROM counters WHERE id = 1", 0));
    return kind >= 4;
}

static struct receipt *
receipt_at(struct sim *sim, uint32_t number)
{
    return (struct receipt *)(void *)sim->database->receipts.bytes + number;
}

/* After its commit, the host must show the outcome of a transaction that had ended before. */
static void
transaction_run(struct visit *visit)
{
    struct sim *sim = visit->program->sim;
    const uint32_t number = (uint32_t)(sim->database->receipts.size / sizeof(struct receipt));
    const uint32_t other = number - sim_below(sim, number < 12 ? number + 1 : 12);
    struct receipt own = {0, FTK_IN_DOUBT}, earlier;
    int64_t found;

    ftk_buffer_add(&sim->database->receipts, &own, sizeof(own));
    ask(visit, sim_chance(sim, 6) ? "BEGIN IMMEDIATE" : "BEGIN CONCURRENT", 0);
    tables_create(visit);
    own.key = ask(visit, "INSERT INTO receipts(number) VALUES (?) RETURNING id", number);
    if (rows_change(visit))
        ask(visit, "UPDATE receipts SET counts = 1 WHERE id = ?", own.key);
    if (visit->status == FTK_OK &&
        kilnd_concurrent_is_open(&visit->session)) /* so that others commit */
        (void)sim_job_pause(visit->program->host, 1 + sim_below(sim, 2 * sim->plan.database.think));
    earlier = *receipt_at(sim, other);
    ask(visit, "COMMIT", 0);
    if (visit->status == FTK_OK || visit->status == FTK_CONFLICT || visit->status == FTK_NOT_LEADER)
        own.status = visit->status;
    *receipt_at(sim, number) = own;
    sim->counters[SIM_BANK_SQL_COMMITS] += own.status == FTK_OK;
    if ((found = ask(visit, AUDIT, 0)) != 0)
        sim_fail(sim, "after transaction %u, the rules %" PRId64 " are broken", number, found);
    found = ask(visit, "SELECT sum(id) FROM receipts WHERE number = ?", other);
    if (visit->status == FTK_OK && earlier.status != FTK_IN_DOUBT &&
        found != (earlier.status == FTK_OK ? earlier.key : 0))
        sim_fail(sim, "transaction %u has the wrong receipt %" PRId64, other, found);
}

static uint64_t
term_of(const struct visit *visit)
{
    struct node_group_status status = {0};
    struct node *node = visit->program->host->node;

    if (node != NULL && node_has_group(node, SIM_DATABASE))
        node_group_status(node, SIM_DATABASE, &status);
    return status.role == NODE_LEADER ? status.term : 0;
}

/* No transaction changes the gate, so only its lock keeps two holders from committing.  As kilnd
 * does, it ends the session once its node knows that it has lost the lead. */
static void
gate_hold(struct visit *visit)
{
    struct sim *sim = visit->program->sim;
    const uint64_t term = term_of(visit);

    if (ask(visit, "SELECT count(*) FROM sqlite_master WHERE name = 'gates'", 0) == 0)
        return;
    ask(visit, "BEGIN CONCURRENT", 0);
    if (ask(visit, "SELECT id FROM gates " SQL_FOR_UPDATE " /* kiln: SKIP LOCKED */", 0) == 0)
        return;
    struct sim_hold hold = {.begin = sim->now};

    (void)sim_job_pause(visit->program->host, 1 + sim_below(sim, 4 * sim->plan.database.think));
    hold.end = sim->now;
    if (term == 0 || term != term_of(visit))
        return;
    ask(visit, "COMMIT", 0);
    if (visit->status == FTK_OK)
        sim_hold_add(sim, &sim->database->holds, hold);
}

static bool
never_hold(void *context, kiln_db *db)
{
    (void)context, (void)db;
    return false;
}

ftk_status
sim_session_act(struct sim_program *program)
{
    static atomic_bool never, adding;
    struct visit visit = {program,
                          .session = {.client = {.db = program->host->replica, .is_session = true},
                                      .canceled = &never,
                                      .full = &never,
                                      .adding = &adding,
                                      .router = kilnd_concurrent_route}};

    FTK_ASSERT(batch_sql_pool_open(never_hold, NULL, &visit.session.client.pool) == FTK_OK);
    transaction_run(&visit);
    gate_hold(&visit);
    batch_sql_session_end(&visit.session);
    batch_sql_pool_close(visit.session.client.pool);
    return visit.status == FTK_CONFLICT ? FTK_OK : visit.status;
}
