/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_columns.c -- see sim_columns.h.
 *
 * One client adds, renames and drops columns of the table `stock`, while another replaces its rows.
 * A column's name is a letter and its default, and no statement gives it another value.  So every
 * row of every result must have the number in the column's name.
 */
#include "tests/sim/cluster/sim_columns.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/client_internal.h"
#include "protocol/net/net_credentials.h"

enum { ALTERER = SIM_PROCESSES_MAX - 1, WRITER = SIM_PROCESSES_MAX - 2 };
enum { ROWS = 24, OWN_COLUMNS = 2, PATIENCE_MS = 60000 };

struct sim_columns_totals sim_columns_totals;
static void (*play_bank)(struct sim *sim);
static bool has_table; /* with its rows */

static void
connect_anew(struct sim_teller *teller, uint32_t timeout_ms)
{
    kiln_client_options options = {.size = sizeof(options), .timeout_ms = timeout_ms};
    struct ftk_buffer url = {0};

    kiln_client_close(teller->client);
    teller->client = NULL;
    teller->process.cut_off = false;
    teller->life++;
    if (timeout_ms == 0)
        return;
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

/* reply_out may be NULL. */
__attribute__((format(printf, 3, 4))) static bool
sql_run(struct sim_teller *teller, kiln_reply **reply_out, const char *format, ...)
{
    kiln_reply *reply = NULL;
    va_list arguments;
    char text[256];

    if (teller->client == NULL || teller->process.cut_off)
        connect_anew(teller, 5000);
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    kiln_status rc = kiln_client_sql(teller->client, text, NULL, 0, NULL, &reply);

    SIM_TRACE(teller->process.sim, NULL, "%s: %s", text, kiln_status_name(rc));
    if (reply_out != NULL && rc == KILN_OK)
        *reply_out = reply;
    else
        kiln_client_reply_free(reply);
    return rc == KILN_OK;
}

/* Returns false if the table cannot be read.  `last` gets the name of its last added column. */
static bool
table_check(struct sim_teller *teller, char last[16])
{
    struct sim *sim = teller->process.sim;
    kiln_reply *reply = NULL;

    if (!sql_run(teller, &reply, "SELECT * FROM stock"))
        return false;
    const kiln_reply *names = &reply->elements[0].elements[1];
    const kiln_reply *rows = &reply->elements[0].elements[3];

    last[0] = 0;
    if (has_table && rows->count != ROWS)
        sim_fail(sim, "the table has %zu rows", (size_t)rows->count);
    for (size_t c = OWN_COLUMNS; c < names->count; c++) {
        const char *name = names->elements[c].data;

        snprintf(last, 16, "%s", name);
        for (size_t r = 0; r < rows->count; r++, sim_columns_totals.values++)
            if (rows->elements[r].elements[c].integer != strtol(name + 1, NULL, 10))
                sim_fail(sim, "row %zu lacks the default of column %s", r, name);
    }
    kiln_client_reply_free(reply);
    return true;
}

static void
alter(struct sim_process *process)
{
    struct sim_teller *teller = (struct sim_teller *)process;
    struct sim *sim = process->sim;
    struct sim_columns_totals *totals = &sim_columns_totals;
    char last[16];

    while (sim->bank->is_open && !has_table)
        has_table =
            sql_run(teller, NULL, "CREATE TABLE IF NOT EXISTS stock(id INTEGER PRIMARY KEY, n)") &&
            sql_run(teller, NULL,
                    "WITH k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < %d) "
                    "INSERT OR IGNORE INTO stock SELECT i, 0 FROM k",
                    ROWS);
    for (unsigned k = 1; sim->bank->is_open; k++, sim_process_sleep(process, 20 * SIM_MS)) {
        if (!table_check(teller, last))
            continue;
        if (last[0] == 0 || sim_chance(sim, 2))
            totals->added += sql_run(teller, NULL, "ALTER TABLE stock ADD a%u DEFAULT %u", k, k);
        else if (last[0] == 'a')
            totals->renamed +=
                sql_run(teller, NULL, "ALTER TABLE stock RENAME %s TO b%s", last, last + 1);
        else
            totals->dropped += sql_run(teller, NULL, "ALTER TABLE stock DROP %s", last);
    }
    connect_anew(teller, 0);
}

static void
replace(struct sim_process *process)
{
    struct sim_teller *teller = (struct sim_teller *)process;
    struct sim *sim = process->sim;

    for (unsigned n = 1; sim->bank->is_open; n++, sim_process_sleep(process, 10 * SIM_MS)) {
        const uint32_t id = 1 + sim_below(sim, ROWS - 1);

        if (has_table)
            sim_columns_totals.writes +=
                sql_run(teller, NULL, "REPLACE INTO stock(id, n) VALUES (%u, %u), (%u, %u)", id, n,
                        id + 1, n);
    }
    connect_anew(teller, 0);
}

static void
audit(struct sim_process *process)
{
    struct sim_teller *teller = (struct sim_teller *)process;
    char last[16];

    connect_anew(teller, PATIENCE_MS);
    if (!table_check(teller, last) ||
        !sql_run(teller, NULL, "ALTER TABLE stock ADD z7 DEFAULT 7") || !table_check(teller, last))
        sim_fail(process->sim, "all is healed, but the table cannot be read and altered");
    connect_anew(teller, 0);
}

static void
client_start(struct sim *sim, uint32_t number, void (*main)(struct sim_process *process))
{
    struct sim_process *process = &sim->bank->tellers[number].process;

    FTK_ASSERT(number >= sim->plan.clients);
    process->sim = sim;
    process->number = number;
    process->place = SIM_OUTSIDE;
    process->sending = sim_teller_sending;
    sim_process_start(process, main);
}

static void
on_opening(struct sim *sim, void *subject, uint64_t tag)
{
    if (sim->bank == NULL || !sim->bank->is_open) {
        sim_after(sim, 50 * SIM_MS, on_opening, subject, tag);
        return;
    }
    client_start(sim, ALTERER, alter);
    client_start(sim, WRITER, replace);
}

static bool
audit_has_ended(struct sim *sim)
{
    return sim->bank->tellers[ALTERER].process.main == NULL;
}

static void
play(struct sim *sim)
{
    has_table = false;
    sim_after(sim, 0, on_opening, NULL, 0);
    play_bank(sim);
    if (sim_failed(sim) || !has_table)
        return;
    client_start(sim, ALTERER, audit);
    sim_partitioned_await(sim, audit_has_ended, "the audit of the table does not end");
}

struct sim_plan
sim_plan_columns(uint64_t seed)
{
    static struct sim_owner owner;
    struct sim_plan plan = sim_plan_bank(seed);

    owner = *plan.owner;
    play_bank = owner.play;
    owner.play = play;
    plan.owner = &owner;
    plan.clients = 2;
    return plan;
}
