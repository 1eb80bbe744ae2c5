/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_open.c -- a group's state record, and how log and state machine are
 * brought together: at a start, and after a snapshot.
 *
 * The record is the state of the group's stream (docs/internals/format.md): term, vote, and of the
 * entry before the stream's first its term and the configuration in force.  How far the entries are
 * applied is known to the state machine alone, which has it in the transaction that applies them.
 */
#include <inttypes.h>

#include "replication/node/cluster_node_internal.h"

/* The record of a database begins with its name instead, because streams are used again. */
enum { FORMAT = 1 };

struct ballot {
    uint64_t term;
    uint32_t vote;
};

static uint64_t
record_queue(struct group *group, enum rfl_change_kind kind, struct ballot ballot)
{
    struct ftk_buffer *record = &group->node->scratch;
    const struct group_log *log = &group->log;

    ftk_buffer_clear(record);
    if (group_is_database(group))
        catalog_owner_write(&group->database.entry, record);
    else
        ftk_buffer_u8(record, FORMAT);
    ftk_buffer_u64(record, ballot.term);
    ftk_buffer_u32(record, ballot.vote);
    ftk_buffer_u64(record, log->base_term);
    if (log->base > 0)
        members_encode(group_log_configuration(log, log->base)->members, record);
    return log_queue_state(
        group->node,
        (struct rfl_change){.kind = kind, .stream = group->stream, .first = log->base + 1});
}

static struct ballot
ballot_of(const struct group *group)
{
    return (struct ballot){consensus_term(group->consensus), consensus_vote(group->consensus)};
}

uint64_t
group_save(struct group *group)
{
    return record_queue(group, RFL_STATE, ballot_of(group));
}

/* ---- consensus begins ---- */

static uint64_t
term_of(void *context, uint64_t index)
{
    return group_log_term(context, index);
}

static const struct members *
members_of(void *context, uint64_t index)
{
    const struct group_log *log = context;

    if (index > log->base && group_log_entry(log, index)->type != MACHINE_NOTE)
        return NULL;
    return group_log_configuration(log, index)->members;
}

static void
consensus_begin(struct group *group, struct ballot ballot)
{
    struct node *node = group->node;
    struct group_log *log = &group->log;
    struct consensus_options options = {
        .id = node->identity.id,
        .term = ballot.term,
        .vote = ballot.vote,
        .log = {log, term_of, members_of, log->base, log->last, group->commit},
        .election_ms = (uint32_t)node->options.election_ms,
        .seed = (uint32_t)ftk_random_next(&node->random),
    };
    struct consensus_step step;

    FTK_ASSERT(group->lead_term == 0);
    group->durable = log->last;
    group->writing_last = 0;
    node->members_changed = true;
    consensus_close(group->consensus);
    group_step(group, consensus_open(&options, node->now_ms, &step, &group->consensus), &step);
}

void
group_join(struct group *group)
{
    consensus_begin(group, (struct ballot){0});
}

void
group_resign(struct group *group)
{
    FTK_ASSERT(group->lead_term != 0 && group->durable == group->log.last);
    group_lead_end(group);
    consensus_begin(group, ballot_of(group));
}

/*
 * A log that lacks an entry which is committed has nothing behind it that could be, and what it has
 * before it is in the state machine's checkpoint (the thesis, 5.1).
 */
static ftk_status
log_restart(struct group *group, const struct machine_position *at, const struct members *members,
            struct ballot *ballot)
{
    ftk_status rc = group_log_reset(&group->log, at->index, at->term, members);

    if (ballot->term < at->term)
        *ballot = (struct ballot){.term = at->term};
    if (rc == FTK_OK)
        group->save_write = record_queue(group, RFL_RESET, *ballot);
    group->commit = at->index;
    return rc;
}

void
group_restore(struct group *group, const struct machine_position *at, const struct members *members)
{
    struct ballot ballot = ballot_of(group);

    FTK_ASSERT(group->checkpointed >= at->index);
    /* A leader has every committed entry, unless it is of a term that is over. */
    if (group->commit >= at->index || group_log_term(&group->log, at->index) == at->term)
        return;
    group_lead_end(group);
    if (node__check(group->node, log_restart(group, at, members, &ballot)))
        consensus_begin(group, ballot);
}

/* ---- a start ---- */

static ftk_status
members_take(const struct group *group, struct ftk_span bytes, struct members *members_out)
{
    ftk_status rc = members_decode(bytes, members_out);

    if (rc == FTK_OK &&
        memcmp(members_out->cluster, group->node->identity.cluster, MEMBERS_UUID_BYTES) != 0)
        rc = FTK_FAIL(FTK_FOREIGN, "the node's database and its log belong to different clusters");
    return rc;
}

static ftk_status
entry_recover(struct group *group, uint64_t index, uint64_t term_max)
{
    struct rfl_entry found =
        rfl_stream_describe(group->node->options.streams, group->stream, index);
    struct group_entry entry = {.term = found.term,
                                .type = found.type,
                                .size = (uint32_t)found.bytes.size,
                                .time_ns = tail_time_ns(group),
                                .is_late = true};
    struct payload *note = NULL;
    struct members members;
    ftk_status rc = FTK_OK;

    if (group->log.base == 0 || found.term < group_log_term(&group->log, index - 1) ||
        found.term > term_max || !group_knows_entry(group, found.type))
        return FTK_FAIL(FTK_CORRUPT, "entry %" PRIu64 " of %s is out of sequence", index,
                        group_name(group).text);
    if (found.type == MACHINE_NOTE) {
        FTK_TRY(log_load(group->node, group->stream, index, 1, &note));
        FTK_TRY(members_take(group, payload_span(note), &members));
    }
    FTK_TRY(group_log_append(&group->log, entry, note != NULL ? &members : NULL));
out:
    payload_drop(note);
    return rc;
}

static ftk_status
log_recover(struct group *group, struct ballot *ballot)
{
    struct rfl_stream_info stream = rfl_stream_info(group->node->options.streams, group->stream);
    struct ftk_reader reader = {.left = stream.state};
    bool known = group_is_database(group) ? catalog_owner_read(&group->database.entry, &reader)
                                          : ftk_reader_u8(&reader) == FORMAT;
    struct members members;
    uint64_t base_term;
    ftk_status rc = FTK_OK;

    ballot->term = ftk_reader_u64(&reader);
    ballot->vote = ftk_reader_u32(&reader);
    base_term = ftk_reader_u64(&reader);
    if ((stream.state.size > 0 && (reader.failed || !known)) ||
        (base_term != 0) != (stream.first > 1) || base_term > ballot->term ||
        (ballot->term == 0 && ballot->vote != 0))
        return FTK_FAIL(FTK_CORRUPT, "the record of %s is malformed", group_name(group).text);
    if (stream.first > 1) {
        FTK_TRY(members_take(group, reader.left, &members));
        FTK_TRY(group_log_reset(&group->log, stream.first - 1, base_term, &members));
    }
    for (uint64_t index = stream.first; index <= stream.last; index++)
        FTK_TRY(entry_recover(group, index, ballot->term));
out:
    return rc;
}

/* The only voter fetches no snapshot, and has no peer that would notice what it has forgotten.  It
 * starts all the same, for nobody has more than its database. */
static void
loss_tell(const struct group *group, const struct members *members)
{
    if (group->applied.index > 1 && members_voters(members) == 1 &&
        members_is_voter(members, group->node->identity.id))
        ftk_log(group->node->options.log, FTK_LOG_ERROR,
                "the log is older than the database, or has lost its end: everything after "
                "entry %" PRIu64 " is lost",
                group->applied.index);
}

/* The log is recovered: consensus begins.  A database is opened at its last checkpoint. */
static ftk_status
group_resume(struct group *group, struct ballot ballot, bool founded)
{
    struct machine_position *at = &group->applied;
    struct ftk_buffer note = {0};
    struct members members;
    ftk_status rc;

    FTK_TRY(group->machine.ops->position(group->machine.state, group->id, at, &note));
    if (at->index < group->log.base)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT,
                         "the database is older than the log: it has the entries up to "
                         "%" PRIu64 ", but the log starts after %" PRIu64 "; replace this node",
                         at->index, group->log.base));
    if (at->index > 0)
        FTK_TRY(members_take(group, ftk_buffer_span(&note), &members));
    FTK_TRY(fetch_open(group));
    if (!group_is_database(group))
        FTK_TRY(group->machine.ops->checkpoint(group->machine.state));
    group->commit = group->checkpointed = at->index;
    if (group_log_term(&group->log, at->index) != at->term) {
        if (!founded)
            loss_tell(group, &members);
        FTK_TRY(log_restart(group, at, &members, &ballot));
    }
    node__observe(group,
                  (struct node_event){.kind = NODE_RESTORED, .index = at->index, .term = at->term});
    consensus_begin(group, ballot);
out:
    ftk_buffer_release(&note);
    return rc;
}

ftk_status
group_open(struct group *group)
{
    struct node *node = group->node;
    struct ballot ballot;
    bool founded = false;
    ftk_status rc;

    if (node->identity.id == 0)
        return FTK_OK;
    FTK_TRY(log_recover(group, &ballot));
    if (node->identity.founder && ballot.term == 0)
        FTK_TRY(group_found(group, &founded));
    rc = group_resume(group, ballot, founded);
out:
    return rc;
}

ftk_status
group_open_database(struct group *group, bool fresh)
{
    struct ballot ballot = {.term = partition_first_term(group)};
    ftk_status rc = FTK_OK;

    if (!fresh) {
        tail_resume(group);
        rc = log_recover(group, &ballot);
    } else {
        group->save_write = record_queue(group, RFL_RESET, ballot);
    }
    return rc == FTK_OK ? group_resume(group, ballot, false) : rc;
}
