/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group.c -- one group between its consensus, its log and its links: frames become
 * steps, and steps become changes of the log and frames.
 */
#include <inttypes.h>
#include <stdio.h>

#include "replication/machine/request.h"
#include "replication/node/cluster_node_internal.h"

enum {
    ENTRY_BYTES_MAX = 2 * REQUEST_BYTES_MAX + 4096, /* a full entry and one more request */
    RELUCTANCE_ELECTIONS = 3, /* for so long one that is behind leaves the lead to others */
};
_Static_assert(ENTRY_BYTES_MAX <= RFL_ENTRY_MAX, "the log takes every entry");
_Static_assert(MEMBERS_CLUSTER_BYTES_MAX <= MACHINE_NOTE_MAX &&
                   MEMBERS_CLUSTER_BYTES_MAX + 64 <= RFL_STATE_MAX,
               "the state machine and the state record hold every configuration");

struct group_name
group_name(const struct group *group)
{
    struct group_name name;

    if (group_is_database(group))
        snprintf(name.text, sizeof(name.text), "%s %s",
                 group_is_partition(group) ? "partition" : "database", group->database.entry.name);
    else
        snprintf(name.text, sizeof(name.text), "group %" PRIu32, group->id);
    return name;
}

const struct members *
group_members(const struct group *group)
{
    return group_log_configuration(&group->log, group->log.last)->members;
}

const struct members *
group_members_committed(const struct group *group)
{
    return group_log_configuration(&group->log, group->commit)->members;
}

bool
group_is_current(const struct group *group)
{
    return group->lead_term != 0 && group->commit >= group->lead_index;
}

uint32_t
group_leader(const struct group *group)
{
    if (group->consensus == NULL || group->node->stopped)
        return 0;
    if (group->quiet.leader != 0)
        return group->quiet.leader;
    return consensus_leader(group->consensus, group->node->now_ms - voters_slack_ms(group));
}

/* ---- sending ---- */

bool
group_may_send(const struct group *group)
{
    return group->node->writes_done >= group->save_write;
}

/* A frame with borrowed bytes cannot be held, so it is lost, as any frame may be. */
void
group_send(struct group *group, uint32_t to, struct frame frame)
{
    struct peer *peer = peer_find(group->node, to);

    frame.group = group->id;
    if (group_may_send(group)) {
        if (peer != NULL)
            link_send(peer->link, frame);
    } else if (group->held_count < HELD_MAX && frame.bytes.size == 0) {
        group->held[group->held_count].peer = to;
        group->held[group->held_count++].frame = frame;
    }
}

static uint64_t
unapplied_weight(const struct group *group)
{
    return group_log_weight(&group->log, group->applied.index, group->commit);
}

static void
message_send(struct group *group, const struct consensus_message *message)
{
    struct node *node = group->node;
    struct frame frame = {.term = message->term,
                          .index = message->index,
                          .index_term = message->index_term,
                          .rejected = message->rejected};
    /* A leader gives no partition back to a preferred node that is behind. */
    bool yields = group_is_partition(group) && node->now_ms < node->yield.return_ms &&
                  group->partition.layout->leader == node->identity.id;
    /* A borrower applies its own entries after its commit, which may need it for the quorum. */
    bool is_full = unapplied_weight(group) > node->log_budget && !group->database.loans.writes;

    switch (message->kind) {
    case CONSENSUS_APPENDED:
        frame.kind = FRAME_APPENDED;
        frame.wall_ms = node->options.host.wall_ms(node->options.host.context);
        frame.position = *identity_position(node);
        frame.flags = (is_full ? FRAME_FULL : 0) |
                      (unapplied_weight(group) > BEHIND_BYTES || yields ? FRAME_BEHIND : 0) |
                      (node__is_stalled(node) || node->retiring ? FRAME_STALLED : 0) |
                      (group_is_cramped(group) ? FRAME_CRAMPED : 0);
        break;
    case CONSENSUS_VOTE:
        frame.kind = FRAME_VOTE;
        frame.flags =
            (message->pre_vote ? FRAME_PRE_VOTE : 0) | (message->disrupt ? FRAME_DISRUPT : 0);
        break;
    case CONSENSUS_VOTED:
        frame.kind = FRAME_VOTED;
        frame.flags =
            (message->pre_vote ? FRAME_PRE_VOTE : 0) | (message->granted ? FRAME_GRANTED : 0);
        break;
    default: FTK_ASSERT(message->kind == CONSENSUS_TIMEOUT_NOW); frame.kind = FRAME_TIMEOUT_NOW;
    }
    group_send(group, message->peer, frame);
}

/* ---- steps ---- */

static void
entry_append(struct group *group, struct rfl_entry entry, const struct members *members)
{
    struct node *node = group->node;
    struct group_log *log = &group->log;
    struct group_entry kept = {.term = entry.term,
                               .time_ns = tail_time_ns(group),
                               .type = entry.type,
                               .size = (uint32_t)entry.bytes.size};

    FTK_ASSERT(entry.index > group->commit && entry.index <= log->last + 1);
    if (entry.index <= log->last) {
        ftk_log(node->options.log, FTK_LOG_INFO,
                "entries %" PRIu64 " to %" PRIu64 " of %s were not committed, and are replaced by "
                "the leader's",
                entry.index, log->last, group_name(group).text);
        group_log_cut(log, entry.index);
        /* What a write under way makes durable there is not what the log has now. */
        group->durable = min_u64(group->durable, log->last);
        group->writing_last = min_u64(group->writing_last, log->last);
        node->members_changed = true;
    }
    if (node__check(node, payload_new(entry.bytes, &kept.payload)) &&
        node__check(node, group_log_append(log, kept, members))) {
        struct rfl_change change = {.kind = RFL_APPEND, .stream = group->stream, .entry = entry};

        change.entry.bytes = payload_span(kept.payload);
        log_queue(node, change, kept.payload);
        node->appended += kept.size + GROUP_LOG_ENTRY_WEIGHT;
        group->held_since += kept.size + GROUP_LOG_ENTRY_WEIGHT;
        node->members_changed |= members != NULL;
        node__observe(group, (struct node_event){NODE_APPENDED, 0, entry.index, entry.term,
                                                 entry.type, entry.bytes});
    }
    payload_drop(kept.payload);
}

void
group_lead_end(struct group *group)
{
    if (group->lead_term == 0)
        return;
    ftk_log(group->node->options.log, FTK_LOG_INFO, "no longer leads %s: %s",
            group_name(group).text,
            group->transfer.asked                                  ? "leadership was transferred"
            : consensus_term(group->consensus) > group->lead_term  ? "there is a later term"
            : group->database.loans.spent_term == group->lead_term ? "a follower's write was lost"
            : group->database.spent_term == group->lead_term       ? "its log was full"
                                                                   : "no quorum responds");
    group->lead_term = 0;
    feeds_close(group);
    writes_lead_ended(group);
    reads_lead_ended(group);
}

/* Its first entry is its own, for until that is committed it does not know what else is. */
static void
lead_begin(struct group *group)
{
    struct node *node = group->node;
    uint64_t term = consensus_term(group->consensus);
    bool has_barrier = group_log_term(&group->log, group->log.last) == term;

    group->lead_term = term;
    group->lead_index = group->log.last + !has_barrier;
    group->beat_ms = node->now_ms + node->options.heartbeat_ms;
    group->beat_commit = NEVER;
    group->transfer = (struct transfer){0};
    if (group->id == 1)
        node->yield = (struct node_yield){0};
    node->counts.elections++;
    node__observe(group, (struct node_event){.kind = NODE_ELECTED, .term = term});
    feeds_renew(group, group->lead_index - 1);
    if (!has_barrier)
        group_propose(group, MACHINE_EMPTY, (struct ftk_span){0}, NULL);
}

static void
commit_advance(struct group *group)
{
    uint64_t commit = consensus_commit(group->consensus);

    if (commit <= group->commit)
        return;
    if (group_log_configuration(&group->log, commit)->index > group->commit)
        group->node->members_changed = true;
    group->commit = commit;
    node__observe(group, (struct node_event){.kind = NODE_COMMITTED,
                                             .index = commit,
                                             .term = group_log_term(&group->log, commit)});
}

/* The first part of a step: the term goes into the log before any entry of that term. */
static bool
step_save(struct group *group, ftk_status status, const struct consensus_step *step)
{
    if (node__check(group->node, status) && step->save)
        group->save_write = group_save(group);
    return !group->node->stopped;
}

/* The last part, behind its entries. */
static void
step_finish(struct group *group, const struct consensus_step *step)
{
    bool leads = consensus_role(group->consensus) == CONSENSUS_LEADER;

    if (group->node->stopped)
        return;
    quiet_stepped(group);
    for (uint32_t i = 0; i < step->message_count; i++)
        message_send(group, &step->messages[i]);
    if (!leads)
        group_lead_end(group);
    commit_advance(group);
    if (leads && group->lead_term == 0)
        lead_begin(group);
    FTK_ASSERT(!leads || group->lead_term == consensus_term(group->consensus));
}

static void
barrier_append(struct group *group, const struct consensus_step *step)
{
    if (step->barrier)
        entry_append(group,
                     (struct rfl_entry){.index = step->append_index,
                                        .term = consensus_term(group->consensus),
                                        .type = MACHINE_EMPTY},
                     NULL);
}

void
group_step(struct group *group, ftk_status status, const struct consensus_step *step)
{
    if (!step_save(group, status, step))
        return;
    FTK_ASSERT(step->append_count == step->barrier);
    barrier_append(group, step);
    step_finish(group, step);
}

void
group_propose(struct group *group, enum machine_entry_type type, struct ftk_span bytes,
              const struct members *members)
{
    struct node *node = group->node;
    struct consensus_step step;

    FTK_ASSERT(group->lead_term != 0 && bytes.size <= ENTRY_BYTES_MAX);
    if (node->stopped ||
        !node__check(node, consensus_submit(group->consensus, node->now_ms, members, &step)))
        return;
    FTK_ASSERT(!step.save && step.append_count == 1 && step.append_index == group->log.last + 1);
    entry_append(group,
                 (struct rfl_entry){step.append_index, group->lead_term, (uint8_t)type, bytes},
                 members);
    node->counts.entries++;
    if (members != NULL && !node->stopped)
        feeds_renew(group, group->log.last);
    step_finish(group, &step);
}

void
group_written(struct group *group)
{
    struct consensus_step step;

    if (group_may_send(group)) {
        for (uint32_t i = 0; i < group->held_count; i++)
            group_send(group, group->held[i].peer, group->held[i].frame);
        group->held_count = 0;
    }
    if (group->writing_last <= group->durable)
        return;
    group->durable = group->writing_last;
    group_step(group,
               consensus_durable(group->consensus, group->node->now_ms, group->durable, &step),
               &step);
}

/* ---- receiving ---- */

static struct rfl_entry
entry_read(struct ftk_reader *reader)
{
    struct rfl_entry entry = {.type = ftk_reader_u8(reader)};

    entry.bytes = ftk_reader_span(reader, ftk_reader_u32(reader));
    return entry;
}

bool
group_knows_entry(const struct group *group, uint8_t type)
{
    if (type == MACHINE_EMPTY || type == MACHINE_NOTE)
        return true;
    if (group_is_database(group))
        return type == MACHINE_CHANGES;
    return type == MACHINE_REQUESTS || (type == MACHINE_CATALOG && group->id == 1);
}

static ftk_status
entries_judge(const struct group *group, const struct frame *append,
              struct consensus_message *message, struct members *members)
{
    struct ftk_reader reader = {.left = append->bytes};

    while (reader.left.size > 0) {
        struct rfl_entry entry = entry_read(&reader);

        if (reader.failed || !group_knows_entry(group, entry.type) ||
            entry.bytes.size >
                (entry.type == MACHINE_CATALOG ? CATALOG_BYTES_MAX : ENTRY_BYTES_MAX))
            return FTK_ANSWER(FTK_CORRUPT, "an entry is malformed");
        message->count++;
        if (entry.type != MACHINE_NOTE)
            continue;
        if (members_decode(entry.bytes, members) != FTK_OK ||
            (group->id != 1 && entry.bytes.size > MEMBERS_BYTES_MAX))
            return FTK_ANSWER(FTK_CORRUPT, "a configuration is malformed");
        if (memcmp(members->cluster, group->node->identity.cluster, MEMBERS_UUID_BYTES) != 0)
            return FTK_ANSWER(FTK_CORRUPT, "a configuration belongs to another cluster");
        message->members = members;
    }
    return FTK_OK;
}

static void
entries_append(struct group *group, const struct frame *append,
               const struct consensus_message *message, const struct consensus_step *step)
{
    struct ftk_reader reader = {.left = append->bytes};

    FTK_ASSERT(step->append_index + step->append_count == append->index + message->count + 1);
    for (uint64_t index = append->index + 1; reader.left.size > 0; index++) {
        struct rfl_entry entry = entry_read(&reader);

        entry.index = index;
        entry.term = append->entries_term;
        if (index >= step->append_index && !group->node->stopped)
            entry_append(group, entry, message->members);
    }
}

static ftk_status
message_receive(struct group *group, const struct frame *frame, struct consensus_message *message)
{
    struct consensus_step step;
    ftk_status rc = consensus_receive(group->consensus, group->node->now_ms, message, &step);

    if (!step_save(group, rc == FTK_INVALID ? FTK_OK : rc, &step))
        return FTK_OK;
    barrier_append(group, &step);
    if (step.append_count > 0 && !step.barrier)
        entries_append(group, frame, message, &step);
    step_finish(group, &step);
    return rc;
}

static ftk_status
append_receive(struct group *group, const struct frame *frame, struct consensus_message message)
{
    const size_t queued = group->node->gathering.count;
    const bool same_term = consensus_term(group->consensus) == frame->term;
    const uint64_t first_new = same_term ? group->log.last + 1 : frame->index + 1;
    struct members members;
    ftk_status rc;

    /* A leader keeps to its window; but one leader after the other could fill the memory. */
    if (group_log_weight(&group->log, group->durable, group->log.last) < 4 * WINDOW_BYTES)
        FTK_TRY(entries_judge(group, frame, &message, &members));
    FTK_TRY(message_receive(group, frame, &message));
    if (group_leader(group) == message.peer && consensus_term(group->consensus) == frame->term) {
        group->keep = frame->keep;
        tail_note_late(group, first_new, frame->commit);
        if (frame->flags & FRAME_CURRENT)
            reads_note_commit(group, frame->commit);
        quiet_appended(group, frame, message.peer);
        if (group_is_partition(group) && same_term && frame->commit >= group->log.last)
            log_defer(group->node, queued);
    }
out:
    return rc;
}

ftk_status
group_receive(struct group *group, struct peer *from, const struct frame *frame)
{
    struct consensus_message message = {.peer = from->id,
                                        .term = frame->term,
                                        .index = frame->index,
                                        .index_term = frame->index_term,
                                        .rejected = frame->rejected,
                                        .commit = frame->commit,
                                        .entries_term = frame->entries_term,
                                        .pre_vote = frame->flags & FRAME_PRE_VOTE,
                                        .disrupt = frame->flags & FRAME_DISRUPT,
                                        .granted = frame->flags & FRAME_GRANTED};
    ftk_status rc = FTK_OK;

    if (partition_ignores(group, frame))
        return FTK_OK;
    quiet_credit(group);
    group_stir(group);
    switch (frame->kind) {
    case FRAME_PULSE: pulse_receive(group->node, from, frame); break;
    case FRAME_APPEND:
        message.kind = CONSENSUS_APPEND;
        return append_receive(group, frame, message);
    case FRAME_APPENDED:
        message.kind = CONSENSUS_APPENDED;
        rc = message_receive(group, frame, &message);
        if (rc == FTK_OK && frame->term == group->lead_term)
            feed_answered(group, from->id, frame);
        break;
    case FRAME_VOTE:
    case FRAME_VOTED:
    case FRAME_TIMEOUT_NOW:
        message.kind = frame->kind == FRAME_VOTE    ? CONSENSUS_VOTE
                       : frame->kind == FRAME_VOTED ? CONSENSUS_VOTED
                                                    : CONSENSUS_TIMEOUT_NOW;
        return message_receive(group, frame, &message);
    case FRAME_ROUND:
    case FRAME_CONFIRM: reads_receive(group, from->id, frame); break;
    case FRAME_ASK_LEAD: members_lead_asked(group, from->id); break;
    case FRAME_ASK_CREATE:
    case FRAME_ASK_DROP: catalog_asked(group->node, from->id, frame); break;
    case FRAME_REPORT:
    case FRAME_ASK_OVERVIEW:
    case FRAME_OVERVIEW:
    case FRAME_ASK_SCHEMA: return reports_receive(group->node, from->id, frame);
    case FRAME_LOAN: return loans_receive(group, from->id, frame);
    case FRAME_ASK_INDEX:
    case FRAME_INDEX: relay_receive(group, from->id, frame); break;
    case FRAME_NOTE: notes_receive(group->node, frame); break;
    case FRAME_SPLIT: splits_receive(group->node, frame); break;
    case FRAME_FETCH: serving_asked(group, from->id, frame); break;
    default: fetch_receive(group, from->id, frame);
    }
    return rc;
}

/*
 * The followers ask for votes one after the other, in the order of their ids.  Each database starts
 * at another place in that order, which spreads the new leaders.  If the leader lives after all,
 * those who still hear it refuse the pre-vote, and nothing has happened.
 */
static void
leader_suspect(struct group *group, uint32_t leader)
{
    const struct members *members = group_members(group);
    struct node *node = group->node;
    uint32_t before = 0, voters = 0;

    for (const struct member *at = members->at; at < members->at + members->count; at++) {
        voters += at->voter && at->id != leader;
        before += at->voter && at->id != leader && at->id < node->identity.id;
    }
    if (group_is_database(group) && voters > 0)
        before = (before + group->id) % voters;
    group_wake(group);
    consensus_suspect(group->consensus, node->now_ms,
                      (2 * before + 1) * (uint32_t)node->options.heartbeat_ms / 4);
}

/* The system closes the links of a process that dies, so its followers need not wait out an
 * election time. */
void
group_link_changed(struct group *group, uint32_t peer, bool up)
{
    struct feed *feed = feed_find(group, peer);

    if (feed != NULL || group->quiet.leader == peer)
        group_wake(group);
    if (feed != NULL && up)
        feed->probing = feed->beat = true;
    if (feed != NULL && !up)
        loans_disconnect(group, peer);
    if (!up && group_leader(group) == peer)
        leader_suspect(group, peer);
}

/* ---- the turn ---- */

/* The slowest of many groups would otherwise wait nearly two election timeouts before it asks. */
static void
silence_turn(struct group *group)
{
    uint64_t heard_ms;
    uint32_t leader = consensus_followed(group->consensus, &heard_ms);

    if (leader != 0 && node__due(group->node, heard_ms + group->node->options.election_ms) &&
        members_is_voter(group_members(group), group->node->identity.id))
        leader_suspect(group, leader);
}

/* A node drops the frames of a database that it has not opened yet.  So until the first election,
 * which ends term 1, the founder repeats its pre-vote at every heartbeat. */
static void
founder_hasten(struct group *group)
{
    struct node *node = group->node;

    if (node->stopped || !group_is_database(group) ||
        group->database.entry.founder != node->identity.id ||
        consensus_term(group->consensus) != 1 ||
        consensus_role(group->consensus) != CONSENSUS_CANDIDATE)
        return;
    consensus_hasten(group->consensus, node->now_ms, (uint32_t)node->options.heartbeat_ms);
    node__due(node, consensus_deadline(group->consensus));
}

static bool
timer_turn(struct group *group)
{
    struct node *node = group->node;
    struct consensus_step step;
    uint64_t deadline =
        group->lead_term != 0 ? group->beat_ms : consensus_deadline(group->consensus);

    if (group->lead_term == 0 && deadline != NEVER &&
        (node->retiring || node__is_stalled(node) || unapplied_weight(group) > BEHIND_BYTES))
        deadline += RELUCTANCE_ELECTIONS * node->options.election_ms;
    if (!node__due(node, deadline))
        return false;
    /* The heartbeats of all groups leave in one packet. */
    group->beat_ms =
        node__has_databases(node) ? node->quiet.beat_ms : node->now_ms + node->options.heartbeat_ms;
    group_step(group, consensus_tick(group->consensus, node->now_ms, &step), &step);
    founder_hasten(group);
    node__due(node, group->beat_ms);
    return true;
}

static void
leader_tell(struct group *group)
{
    uint32_t leader = group_leader(group);

    /* The moment between two leaders is not worth a warning. */
    if (leader != 0)
        group->led_ms = group->node->now_ms;
    if (leader == group->leader_told ||
        (leader == 0 && group->node->now_ms < group->led_ms + group->node->options.election_ms))
        return;
    group->leader_told = leader;
    if (leader == 0)
        ftk_log(group->node->options.log, FTK_LOG_WARNING, "%s has no leader",
                group_name(group).text);
    else
        ftk_log(group->node->options.log, FTK_LOG_INFO,
                "%s is led by node %" PRIu32 "%s in term %" PRIu64, group_name(group).text, leader,
                group->lead_term != 0 ? ", this one," : "", consensus_term(group->consensus));
}

void
group_turn(struct group *group)
{
    bool beat;

    if (group->consensus != NULL && group_is_database(group))
        silence_turn(group);
    beat = group->consensus != NULL && timer_turn(group) && group->lead_term != 0;
    if (beat && !group->node->stopped) {
        quiet_beat(group);
        feeds_beat(group);
        clock_beat(group);
    }
    if (group->lead_term != 0 && !group->node->stopped)
        members_turn(group, beat);
    if (group_is_database(group) && !group->node->stopped)
        database_turn(group);
    writes_turn(group);
    relay_turn(group);
    reads_turn(group);
    if (group->consensus == NULL || group->node->stopped)
        return;
    if (group->lead_term != 0)
        feeds_turn(group);
    fetch_turn(group);
    release_turn(group);
    leader_tell(group);
}
