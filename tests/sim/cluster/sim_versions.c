/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_versions.c -- the history of the replicated database.
 *
 * The committed entries give the only possible serial order of transactions, so no search is
 * needed.  A history is strictly serializable if:
 *   - each committed writer has read the version of its predecessor in that order;
 *   - a writer is in that order when its commit returns, and a refused one never is;
 *   - each reader sees a version of that order, and a linearizable one sees at least the last that
 *     was committed when it began.
 */
#include <inttypes.h>

#include "engine/changes/changes.h"
#include "engine/changes/changes_format.h"
#include "tests/sim/cluster/sim_database.h"

struct sim_version *
sim_version_at(struct sim *sim, uint32_t number)
{
    return sim_element(&sim->database->versions, sizeof(struct sim_version), number);
}

uint32_t
sim_version_count(struct sim *sim)
{
    return (uint32_t)(sim->database->versions.size / sizeof(struct sim_version));
}

struct sim_commit *
sim_commit_at(struct sim *sim, uint64_t sequence)
{
    return sim_element(&sim->database->commits, sizeof(struct sim_commit), sequence);
}

bool
sim_version_is_committed(struct sim *sim, uint32_t number, kiln_token token)
{
    return token.sequence <= sim->database->committed &&
           sim_commit_at(sim, token.sequence)->term == token.term &&
           sim_commit_at(sim, token.sequence)->version == number;
}

static void
commit_add(struct sim *sim, uint64_t term, uint64_t sequence)
{
    uint32_t before = sim_commit_at(sim, sim->database->committed)->version;
    uint32_t number = sim_version_count(sim);
    const struct sim_version *version;

    do
        version = sim_version_at(sim, --number);
    while (number > 0 && (version->token.term != term || version->token.sequence != sequence));
    if (sim->plan.database.shared) { /* several writers may have tried to commit with this token */
        number = sim->database->open_version;
        version = sim_version_at(sim, number);
    }
    SIM_TRACE(sim, NULL, "transaction %" PRIu64 " of term %" PRIu64 " is committed: version %u",
              sequence, term, number);
    if (sequence != ++sim->database->committed)
        sim_fail(sim, "transaction %" PRIu64 " is committed out of order", sequence);
    if (number > 0 && version->parent != before)
        sim_fail(sim, "version %u has read version %u, but is committed after version %u", number,
                 version->parent, before);
    if (version->denied)
        sim_fail(sim, "version %u is committed, after a replica reported it as lost", number);
    if (number == 0 && sequence > 1)
        sim->counters[SIM_DB_STEPS]++;
    *sim_commit_at(sim, sequence) = (struct sim_commit){term, number > 0 ? number : before, 0};
}

void
sim_versions_commit(struct sim *sim, uint64_t term, struct ftk_span entry)
{
    struct sim_database *database = sim->database;
    struct ftk_reader reader = {.left = entry};

    if (database->open_term != 0 && database->open_term != term) {
        sim->counters[SIM_DB_INTERRUPTED]++;
        database->open_term = 0;
    }
    sim->counters[SIM_LOAN_VOIDS] += changes_entry_is_void(entry);
    if (entry.size > 0)
        (void)ftk_reader_u8(&reader);
    while (reader.left.size > 0 && !reader.failed) {
        uint8_t flags = ftk_reader_u8(&reader);
        uint64_t sequence = ftk_reader_varint(&reader);
        struct ftk_span ops = ftk_reader_span(&reader, ftk_reader_varint(&reader));

        if ((flags & PIECE_FIRST) && sim->plan.database.shared)
            database->open_version = sim_contents_logged_version(ops);
        sim->counters[SIM_DB_LARGE] += (flags & (PIECE_FIRST | PIECE_COMMIT)) == PIECE_COMMIT;
        database->open_term = flags & (PIECE_COMMIT | PIECE_ABORT) ? 0 : term;
        if (flags & PIECE_COMMIT)
            commit_add(sim, term, sequence);
    }
}

ftk_status
sim_reader_check(struct sim *sim, kiln_txn *txn, uint64_t sequence_min)
{
    uint64_t sequence;
    ftk_status rc = kiln_txn_applied(txn, &sequence);

    if (rc != FTK_OK)
        return rc;
    if (sequence < sequence_min || sequence > sim->database->committed)
        return FTK_FAIL(FTK_CORRUPT,
                        "it sees transaction %" PRIu64 ", but must see at least %" PRIu64
                        ", and only %" PRIu64 " are committed",
                        sequence, sequence_min, sim->database->committed);
    return sim_contents_compare(
        txn, &sim_version_at(sim, sim_commit_at(sim, sequence)->version)->contents);
}

ftk_status
sim_outcome_check(struct sim *sim, kiln_db *db, uint32_t number)
{
    struct sim_version *version = sim_version_at(sim, number);
    ftk_status rc = kiln_token_wait(db, version->token, 0);
    kiln_txn *txn = NULL;

    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    if ((rc == FTK_OK) != sim_version_is_committed(sim, number, version->token))
        return FTK_FAIL(FTK_CORRUPT, "the commit of version %u is wrongly reported as %s", number,
                        rc == FTK_OK ? "done" : "lost");
    version->denied = rc == FTK_NOTFOUND;
    sim->counters[version->denied ? SIM_DB_LOST : SIM_DB_KEPT] += version->in_doubt;
    if (version->denied)
        return FTK_OK;
    FTK_TRY(kiln_txn_begin(db, KILN_READ, &txn));
    rc = sim_reader_check(sim, txn, version->token.sequence);
out:
    kiln_txn_abort(txn);
    return rc;
}
