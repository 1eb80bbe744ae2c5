/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_clerks.c -- a teller's transfers in a SQL session, and in stages. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "client/client_internal.h"
#include "client/client_stage.h"
#include "client/sql/client_sql_workspace.h"
#include "sql/sql_for_update.h"
#include "tests/sim/cluster/sim_bank.h"
#include "tests/sim/cluster/sim_holds.h"

struct transfer {
    struct sim_teller *teller;
    uint32_t number, accounts[2];
    int64_t sums[2]; /* to add to what they store */
    struct client_sql_session *session;
    kiln_reply *reply; /* of the last statement */
};

static struct transfer
transfer_begin(struct sim_teller *teller, uint32_t from, uint32_t to, int64_t amount)
{
    struct sim *sim = teller->process.sim;
    struct transfer transfer = {teller, sim_book_add(sim), {from, to}, .session = NULL};
    struct sim_txn *txn = sim_book_at(sim, transfer.number);

    txn->writes = true;
    for (int i = 0; i < 2; i++) {
        txn->at[transfer.accounts[i]] =
            (struct sim_access){.writes = true, .amount = i == 0 ? -amount : amount};
        transfer.sums[i] = txn->at[transfer.accounts[i]].amount * SIM_BANK_UNIT + 1;
    }
    return transfer;
}

static bool
transfer_end(const struct transfer *transfer, ftk_status status)
{
    if (status != FTK_OK && status != FTK_TIMEOUT && status != FTK_CONFLICT &&
        status != FTK_IN_DOUBT)
        sim_fail(transfer->teller->process.sim, "transaction %u fails with %s: %s",
                 transfer->number, ftk_status_name(status), ftk_error_last()->text);
    return sim_teller_end(transfer->teller, transfer->number, (kiln_status)status);
}

static void
call_begin(const struct transfer *transfer, struct client_call *call)
{
    uint32_t pinned;

    FTK_ASSERT(client__call_begin(transfer->teller->client, NULL, call, &pinned) == FTK_OK);
}

/* ---- SQL ---- */

__attribute__((format(printf, 2, 3))) static ftk_status
statement_run(struct transfer *transfer, const char *format, ...)
{
    struct client_call call;
    va_list arguments;
    char text[256];
    ftk_status rc;

    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    SIM_TRACE(transfer->teller->process.sim, NULL, "transaction %u: %s", transfer->number, text);
    kiln_client_reply_free(transfer->reply);
    transfer->reply = NULL;
    call_begin(transfer, &call);
    rc = client_sql_session_run(transfer->session, &call,
                                &(struct client_sql_request){.text = text}, &transfer->reply);
    client__map_release(&call);
    return rc;
}

static ftk_status
account_update(struct transfer *transfer, int side, bool returns)
{
    struct sim *sim = transfer->teller->process.sim;
    const uint32_t account = transfer->accounts[side];
    struct sim_access *access, seen;
    ftk_status rc;

    FTK_TRY(statement_run(transfer,
                          "UPDATE item SET n = n + %" PRId64 " WHERE rowid = %" PRIu64
                          " AND n + %" PRId64 " >= 0%s",
                          transfer->sums[side], sim->bank->ids[account], transfer->sums[side],
                          returns ? " RETURNING n" : ""));
    if (client_reply_find(transfer->reply, "changes")->integer == 0)
        return FTK_FAIL(FTK_CONFLICT, "the balance is too low");
    if (!returns)
        return FTK_OK;
    seen =
        sim_account_access(client_reply_find(transfer->reply, "rows")->elements->elements->integer);
    access = &sim_book_at(sim, transfer->number)->at[account];
    *access = (struct sim_access){true, true, seen.version, seen.value, access->amount};
out:
    return rc;
}

bool
sim_clerk_sql(struct sim_teller *teller, uint32_t from, uint32_t to, int64_t amount)
{
    struct transfer transfer = transfer_begin(teller, from, to, amount);
    struct sim *sim = teller->process.sim;
    const int receipt_at = (int)sim_below(sim, 2);
    uint64_t receipt = 0;
    bool succeeded;
    ftk_status rc;

    FTK_TRY(client_sql_session_open(true, &transfer.session));
    FTK_TRY(statement_run(&transfer, "BEGIN"));
    for (int side = 0; side < 2; side++) {
        if (side == receipt_at) {
            FTK_TRY(statement_run(&transfer, "INSERT INTO item(owner, n) VALUES (%u, %u)",
                                  sim_below(sim, 1u << 20), transfer.number));
            receipt = (uint64_t)client_reply_find(transfer.reply, "last_id")->integer;
        }
        FTK_TRY(account_update(&transfer, side, sim_chance(sim, 2)));
        sim_process_sleep(&teller->process, sim_below(sim, 20 * SIM_MS));
    }
    rc = statement_run(&transfer, "COMMIT");
out:
    if ((succeeded = transfer_end(&transfer, rc)))
        sim_book_receipt(sim, transfer.number, receipt);
    else if (sim_chance(sim, 2)) /* otherwise its locks must expire */
        (void)statement_run(&transfer, "ROLLBACK");
    sim->counters[SIM_BANK_SQL_COMMITS] += succeeded;
    kiln_client_reply_free(transfer.reply);
    client_sql_session_close(transfer.session);
    return succeeded;
}

/* The locked account is not written, so only its lock keeps two holders from committing. */
void
sim_clerk_hold(struct sim_teller *teller, uint32_t account)
{
    static const char *const modes[] = {"", "/* kiln: NOWAIT */", "/* kiln: SKIP LOCKED */"};
    struct sim *sim = teller->process.sim;
    const bool writes = sim_chance(sim, 2), freezes = sim_chance(sim, 16);
    const uint32_t last = sim->plan.bank.accounts - 1;
    struct transfer transfer = writes ? transfer_begin(teller, 1 - account, last, 0)
                                      : (struct transfer){teller, .number = sim_book_add(sim)};
    struct sim_hold hold = {.row = account};
    uint64_t receipt = 0;
    ftk_status rc;

    FTK_TRY(client_sql_session_open(true, &transfer.session));
    FTK_TRY(statement_run(&transfer, "BEGIN"));
    FTK_TRY(statement_run(&transfer, "SELECT n FROM item WHERE rowid = %" PRIu64 " %s %s",
                          sim->bank->ids[account], SQL_FOR_UPDATE, modes[sim_below(sim, 3)]));
    if (client_reply_find(transfer.reply, "rows")->count == 0)
        FTK_TRY(FTK_FAIL(FTK_CONFLICT, "the account is locked"));
    hold.begin = sim->now;
    sim_process_sleep(&teller->process, freezes ? 7 * SIM_SECOND : sim_below(sim, 200 * SIM_MS));
    if (writes) {
        FTK_TRY(statement_run(&transfer, "INSERT INTO item(owner, n) VALUES (%u, %u)",
                              sim_below(sim, 1u << 20), transfer.number));
        receipt = (uint64_t)client_reply_find(transfer.reply, "last_id")->integer;
        for (int side = 0; side < 2; side++)
            FTK_TRY(account_update(&transfer, side, false));
    }
    hold.end = sim->now;
    FTK_TRY(statement_run(&transfer, "COMMIT"));
    sim_hold_add(sim, &sim->bank->holds, hold);
out:
    if (!transfer_end(&transfer, rc))
        (void)statement_run(&transfer, "ROLLBACK");
    else if (writes)
        sim_book_receipt(sim, transfer.number, receipt);
    kiln_client_reply_free(transfer.reply);
    client_sql_session_close(transfer.session);
}

/* What it has read joins the serial order, even if a later statement fails. */
void
sim_clerk_audit(struct sim_teller *teller, uint32_t first)
{
    struct sim *sim = teller->process.sim;
    struct transfer audit = {.teller = teller, .number = sim_book_add(sim)};
    ftk_status rc;

    FTK_TRY(client_sql_session_open(false, &audit.session));
    FTK_TRY(statement_run(&audit, "BEGIN"));
    for (uint32_t i = 0; i < sim->plan.bank.accounts; i++) {
        const uint32_t account = (first + i) % sim->plan.bank.accounts;

        FTK_TRY(statement_run(&audit, "SELECT n FROM item WHERE rowid = %" PRIu64,
                              sim->bank->ids[account]));
        sim_book_at(sim, audit.number)->at[account] =
            sim_account_access(client_reply_find(audit.reply, "rows")->elements->elements->integer);
        sim_process_sleep(&teller->process, sim_below(sim, 20 * SIM_MS));
    }
    FTK_TRY(statement_run(&audit, "ROLLBACK"));
    sim->counters[SIM_BANK_AUDITS]++;
out:
    (void)transfer_end(&audit, rc == FTK_CONFLICT || rc == FTK_TIMEOUT ? FTK_OK : rc);
    kiln_client_reply_free(audit.reply);
    client_sql_session_close(audit.session);
}

/* ---- stages ---- */

void
sim_clerk_staged(struct sim_teller *teller, uint32_t from, uint32_t to, int64_t amount)
{
    struct transfer transfer = transfer_begin(teller, from, to, amount);
    struct sim *sim = teller->process.sim;
    const struct ftk_span *spans;
    struct words words = {0};
    struct client_call call;
    char text[64];
    size_t count;
    ftk_status rc;

    for (int side = 0; side < 2; side++) {
        client_words_texts(&words, "INCREMENT", "item");
        client_words_number(&words, sim->bank->ids[transfer.accounts[side]]);
        snprintf(text, sizeof(text), "%" PRId64, transfer.sums[side]);
        client_words_texts(&words, "n", text);
        client_words_texts(&words, "0", NULL);
    }
    sim_book_at(sim, transfer.number)->adds_note = true;
    snprintf(text, sizeof(text), "{\"n\":%u}", transfer.number);
    client_words_texts(&words, "ADD", "note");
    client_words_texts(&words, text, NULL);
    call_begin(&transfer, &call);
    FTK_TRY(client_words_end(&words, &spans, &count));
    FTK_TRY(client__map_take(&call, UINT64_MAX));
    rc = client_stage_run(&call, spans, count);
    if (rc != FTK_OK && rc != FTK_IN_DOUBT && call.outdated) /* a partition was split */
        rc = FTK_CONFLICT;
out:
    sim->counters[SIM_BANK_STAGED] += transfer_end(&transfer, rc);
    client__map_release(&call);
    client_words_release(&words);
}
