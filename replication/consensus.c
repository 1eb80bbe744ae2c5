/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/consensus.c -- libraft 0.22's core behind consensus.h.
 *
 * The core asserts on what it receives, and has habits that cost safety or progress.  Each is met
 * here, marked "Core:", and has a case in tests/unit/replication/test_consensus.c.
 */
#include "replication/consensus.h"

#include <assert.h>
#include <inttypes.h>
#include <raft.h>
#include <stdio.h>

#include "ftk/mem.h"

static_assert(RAFT_VERSION_NUMBER >= 2201 && RAFT_VERSION_NUMBER < 2300,
              "earlier versions lose entries, later ones own the memory of events differently");

/* The core wants addresses, and only compares them. */
#define ADDRESS "-"
/* Its own APPENDs are not sent, so it is told to think of few. */
#define HEARTBEAT_NEVER_MS (1u << 30)
#define MESSAGE_VERSION 2 /* of votes: they say whether they are pre-votes */
#define DOUBLINGS_MAX 3   /* of the wait between elections: consensus_deadline */

struct consensus {
    struct raft raft;
    struct consensus_log log;
    uint64_t last;     /* of the log */
    uint64_t commit;   /* the core's own begins lower after a start */
    uint64_t ahead_ms; /* of the core's clock over the owner's: consensus_suspect, _hasten */
    uint32_t leader;   /* of the present term, last heard at heard_ms; or 0 */
    uint64_t heard_ms;
    uint32_t vain_terms; /* that it has entered since it last knew a leader */
};

static ftk_status
core_failure(int code)
{
    return FTK_FAIL(code == RAFT_NOMEM ? FTK_NOMEM : FTK_INVALID, "consensus: %s",
                    code == RAFT_SHUTDOWN ? "a leader's log contradicts committed entries"
                                          : raft_strerror(code));
}

static uint64_t
term_of(const struct consensus *c, uint64_t index)
{
    return c->log.term_of(c->log.context, index);
}

/* ---- configurations ---- */

/* The core's work grows with the square of its servers, and non-voters decide nothing.  So of a
 * large configuration it gets only the voters and this node. */
static int
configuration_of(const struct consensus *c, const struct members *members,
                 struct raft_configuration *configuration_out)
{
    int code = 0;

    raft_configuration_init(configuration_out);
    for (uint32_t i = 0; code == 0 && i < members->count; i++) {
        char name[16];

        if (members_are_large(members) && !members->at[i].voter && members->at[i].id != c->raft.id)
            continue;
        snprintf(name, sizeof(name), "%" PRIu32, members->at[i].id);
        code = raft_configuration_add(configuration_out, members->at[i].id, name,
                                      members->at[i].voter ? RAFT_VOTER : RAFT_STANDBY);
    }
    if (code != 0) {
        raft_configuration_close(configuration_out);
        raft_configuration_init(configuration_out);
    }
    return code;
}

/* An entry as the core takes it; it is its own batch, to be freed with raft_free. */
static int
entry_of(const struct consensus *c, uint64_t term, const struct members *members,
         struct raft_entry *entry_out)
{
    struct raft_configuration configuration;
    int code;

    *entry_out = (struct raft_entry){.term = term, .type = RAFT_COMMAND};
    if (members == NULL) {
        entry_out->batch = raft_malloc(1);
        return entry_out->batch == NULL ? RAFT_NOMEM : 0;
    }
    entry_out->type = RAFT_CHANGE;
    code = configuration_of(c, members, &configuration);
    if (code == 0)
        code = raft_configuration_encode(&configuration, &entry_out->buf);
    raft_configuration_close(&configuration);
    entry_out->batch = code == 0 ? entry_out->buf.base : NULL;
    return code;
}

/* Tell the core that its newest configuration is committed, if it lies at or below `index`. */
static int
configuration_settle(struct consensus *c, uint64_t index)
{
    struct raft_event event = {.time = c->raft.now, .type = RAFT_CONFIGURATION};
    const struct raft_configuration *newest = &c->raft.configuration;
    struct raft_update update;
    int code = 0;

    event.configuration.index = c->raft.configuration_uncommitted_index;
    if (event.configuration.index == 0 || event.configuration.index > index)
        return 0;
    raft_configuration_init(&event.configuration.conf);
    for (unsigned i = 0; code == 0 && i < newest->n; i++)
        code = raft_configuration_add(&event.configuration.conf, newest->servers[i].id,
                                      newest->servers[i].address, newest->servers[i].role);
    if (code == 0)
        return raft_step(&c->raft, &event, &update);
    raft_configuration_close(&event.configuration.conf);
    return code;
}

static struct raft_server *
own_server(struct consensus *c)
{
    for (unsigned i = 0; i < c->raft.configuration.n; i++) {
        if (c->raft.configuration.servers[i].id == c->raft.id)
            return &c->raft.configuration.servers[i];
    }
    return NULL;
}

/* ---- steps ---- */

static void
step_begin(struct consensus_step *step)
{
    step->save = step->barrier = false;
    step->append_index = 0;
    step->append_count = step->message_count = 0;
}

static void
step_add(struct consensus_step *step, struct consensus_message message)
{
    FTK_ASSERT(step->message_count < MEMBERS_MAX);
    step->messages[step->message_count++] = message;
}

static void
message_take(const struct consensus *c, const struct raft_message *from,
             struct consensus_step *step)
{
    struct consensus_message to = {.peer = (uint32_t)from->server_id};

    switch (from->type) {
    case RAFT_APPEND_ENTRIES_RESULT:
        to.kind = CONSENSUS_APPENDED;
        to.term = from->append_entries_result.term;
        to.index = from->append_entries_result.last_log_index;
        to.rejected = from->append_entries_result.rejected;
        break;
    case RAFT_REQUEST_VOTE:
        to.kind = CONSENSUS_VOTE;
        to.term = from->request_vote.term;
        to.index = from->request_vote.last_log_index;
        to.index_term = from->request_vote.last_log_term;
        to.pre_vote = from->request_vote.pre_vote;
        to.disrupt = from->request_vote.disrupt_leader;
        break;
    case RAFT_REQUEST_VOTE_RESULT:
        to.kind = CONSENSUS_VOTED;
        to.term = from->request_vote_result.term;
        to.pre_vote = from->request_vote_result.pre_vote;
        to.granted = from->request_vote_result.vote_granted;
        /* Core: it refuses a pre-vote of an old term in that old term, so the member with the best
         * log may never learn why nobody votes for it. */
        if (!to.granted && to.term < c->raft.current_term)
            to.term = c->raft.current_term;
        break;
    case RAFT_TIMEOUT_NOW:
        to.kind = CONSENSUS_TIMEOUT_NOW;
        to.term = from->timeout_now.term;
        to.index = from->timeout_now.last_log_index;
        to.index_term = from->timeout_now.last_log_term;
        break;
    default: return; /* entries and snapshots are sent by the owner */
    }
    step_add(step, to);
}

static int
core_step(struct consensus *c, uint64_t now_ms, struct raft_event *event,
          struct consensus_step *step)
{
    bool followed = c->raft.state == RAFT_FOLLOWER;
    uint64_t term = c->raft.current_term;
    struct raft_update update;
    int code;

    event->time = now_ms + c->ahead_ms;
    FTK_ASSERT(event->time >= c->raft.now);
    code = raft_step(&c->raft, event, &update);
    if (update.flags & (RAFT_UPDATE_CURRENT_TERM | RAFT_UPDATE_VOTED_FOR))
        step->save = true;
    if ((update.flags & RAFT_UPDATE_CURRENT_TERM) || c->raft.state != RAFT_FOLLOWER)
        c->leader = 0;
    if (c->raft.state == RAFT_LEADER)
        c->vain_terms = 0;
    else if (c->raft.current_term > term && c->vain_terms <= DOUBLINGS_MAX)
        c->vain_terms++;
    /* Core: a sole voter takes the lead in the term that it has.  After a crash it could give an
     * index and term that a learner has already to another entry. */
    if (followed && c->raft.state == RAFT_LEADER) {
        c->raft.current_term++;
        c->raft.voted_for = c->raft.id;
        step->save = true;
    }
    if (update.flags & RAFT_UPDATE_ENTRIES) {
        step->append_index = update.entries.index;
        step->append_count = update.entries.n;
        step->barrier = update.entries.batch[0].type == RAFT_BARRIER;
        c->last = update.entries.index + update.entries.n - 1;
        raft_free(update.entries.batch[0].batch);
    }
    for (unsigned i = 0; i < update.messages.n; i++)
        message_take(c, &update.messages.batch[i], step);
    if (c->raft.commit_index > c->commit)
        c->commit = c->raft.commit_index;
    FTK_ASSERT(c->commit <= c->last);
    return code != 0 ? code : configuration_settle(c, c->commit);
}

static ftk_status
step_run(struct consensus *c, uint64_t now_ms, struct raft_event *event,
         struct consensus_step *step)
{
    int code;

    step_begin(step);
    code = core_step(c, now_ms, event, step);
    return code == 0 ? FTK_OK : core_failure(code);
}

/* ---- open ---- */

static int
start(struct consensus *c, const struct consensus_options *options, uint64_t now_ms,
      struct consensus_step *step)
{
    const struct consensus_log *log = &options->log;
    struct raft_snapshot_metadata base = {log->base, term_of(c, log->base), {0}, log->base};
    struct raft_event event = {.type = RAFT_START};
    struct raft_entry *entries = NULL;
    size_t count = (size_t)(log->last - log->base);
    int code = FTK_NEW_ARRAY(&entries, count + 1) == FTK_OK ? 0 : RAFT_NOMEM;

    for (size_t i = 0; code == 0 && i < count; i++) {
        const struct members *members = log->members_of(log->context, log->base + 1 + i);

        entries[i] =
            (struct raft_entry){.term = term_of(c, log->base + 1 + i), .type = RAFT_COMMAND};
        if (members != NULL)
            code = entry_of(c, entries[i].term, members, &entries[i]);
        entries[i].batch = NULL; /* or the core frees it when it fails */
    }
    if (code == 0 && log->base > 0)
        code = configuration_of(c, log->members_of(log->context, log->base), &base.configuration);
    if (code == 0) {
        event.start.term = options->term;
        event.start.voted_for = options->vote;
        event.start.metadata = log->base > 0 ? &base : NULL;
        event.start.start_index = log->base + 1;
        event.start.entries = entries;
        event.start.n_entries = (unsigned)count;
        code = core_step(c, now_ms, &event, step);
    }
    for (size_t i = 0; entries != NULL && i < count; i++)
        raft_free(entries[i].buf.base);
    ftk_free(entries);
    return code;
}

ftk_status
consensus_open(const struct consensus_options *options, uint64_t now_ms,
               struct consensus_step *step, struct consensus **consensus_out)
{
    struct consensus *c = NULL;
    int code;

    FTK_ASSERT(options->id != 0 && (options->log.base > 0 || options->log.last == 0));
    FTK_ASSERT(options->log.base <= options->log.commit &&
               options->log.commit <= options->log.last);
    *consensus_out = NULL;
    step_begin(step);
    if (FTK_NEW(&c) != FTK_OK)
        return core_failure(RAFT_NOMEM);
    code = raft_init(&c->raft, NULL, NULL, options->id, ADDRESS);
    if (code != 0) {
        ftk_free(c);
        return core_failure(code);
    }
    c->raft.tracer = NULL; /* it would format every message */
    c->log = options->log;
    c->last = options->log.last;
    c->commit = options->log.commit;
    raft_seed(&c->raft, options->seed);
    raft_set_pre_vote(&c->raft, true);
    raft_set_heartbeat_timeout(&c->raft, HEARTBEAT_NEVER_MS);
    raft_set_election_timeout(&c->raft, options->election_ms);
    code = start(c, options, now_ms, step);
    if (code != 0) {
        consensus_close(c);
        return core_failure(code);
    }
    c->vain_terms = 0;
    *consensus_out = c;
    return FTK_OK;
}

void
consensus_close(struct consensus *c)
{
    if (c != NULL)
        raft_close(&c->raft, NULL);
    ftk_free(c);
}

/* ---- receive ---- */

static int
core_receive(struct consensus *c, uint64_t now_ms, struct raft_message *message, uint32_t peer,
             struct consensus_step *step)
{
    struct raft_event event = {.type = RAFT_RECEIVE, .receive.message = message};

    message->server_id = peer;
    message->server_address = ADDRESS;
    return core_step(c, now_ms, &event, step);
}

/* The entry before the first of `index`'s term: where a leader that contradicts it may go on. */
static uint64_t
before_term_of(const struct consensus *c, uint64_t index)
{
    uint64_t term = term_of(c, index), low = c->commit, high = index;

    while (low + 1 < high) {
        uint64_t middle = low + (high - low) / 2;

        if (term_of(c, middle) < term)
            low = middle;
        else
            high = middle;
    }
    return low;
}

/*
 * Core: it rejects an APPEND that begins below its oldest entry, for ever, and lets one that ends
 * below its commit index lower that.  What is committed is the leader's too, so it is left out.
 */
static bool
append_trim(const struct consensus *c, struct consensus_message *m)
{
    uint64_t skipped;

    if (m->index >= c->commit)
        return true;
    skipped = c->commit - m->index;
    if (skipped <= m->count && m->entries_term != term_of(c, c->commit))
        return false;
    m->count = skipped < m->count ? m->count - (uint32_t)skipped : 0;
    m->index = c->commit;
    m->index_term = term_of(c, c->commit);
    return true;
}

static int
append_deliver(struct consensus *c, uint64_t now_ms, const struct consensus_message *m,
               struct consensus_step *step)
{
    struct raft_entry entries[CONSENSUS_ENTRIES_MAX];
    struct raft_message message = {.type = RAFT_APPEND_ENTRIES};
    int code = 0;

    /* Core: it remembers one configuration to go back to.  A leader makes a second one only when
     * the first is committed, so the coming of the second says so. */
    if (m->count > 0 && m->members != NULL && term_of(c, m->index) == m->index_term)
        code = configuration_settle(c, m->index);
    if (code == 0 && m->count > 0)
        code = entry_of(c, m->entries_term, m->members, &entries[0]);
    if (code != 0)
        return code;
    for (uint32_t i = 1; i < m->count; i++)
        entries[i] = entries[0];
    message.append_entries = (struct raft_append_entries){
        0, m->term, m->index, m->index_term, m->commit, m->count > 0 ? entries : NULL, m->count};
    return core_receive(c, now_ms, &message, m->peer, step);
}

static int
append_receive(struct consensus *c, uint64_t now_ms, struct consensus_message m,
               struct consensus_step *step)
{
    int code;

    /* Core: it notes a configuration under the index of the first entry that came with it. */
    if (m.index == 0 || m.index_term == 0 || m.index_term > m.term ||
        m.count > (m.members != NULL ? 1 : CONSENSUS_ENTRIES_MAX) ||
        (m.count > 0 && (m.entries_term < m.index_term || m.entries_term > m.term)))
        return RAFT_MALFORMED;
    if (m.term < c->raft.current_term) {
        step_add(step, (struct consensus_message){.kind = CONSENSUS_APPENDED,
                                                  .peer = m.peer,
                                                  .term = c->raft.current_term,
                                                  .index = m.index - 1,
                                                  .rejected = m.index});
        return 0;
    }
    if (m.term == c->raft.current_term && c->raft.state == RAFT_LEADER)
        return RAFT_MALFORMED;
    if (!append_trim(c, &m) || (m.index == c->commit && m.index_term != term_of(c, m.index)))
        return RAFT_SHUTDOWN;
    code = append_deliver(c, now_ms, &m, step);
    if (code != 0)
        return code;
    c->leader = m.peer;
    c->heard_ms = now_ms;
    c->vain_terms = 0;
    if (step->message_count > 0 && step->messages[0].rejected != 0 && m.index <= c->last)
        step->messages[0].index = before_term_of(c, m.index);
    return 0;
}

/* A rejection tells the core no more than that the member lives, and its term. */
static int
appended_receive(struct consensus *c, uint64_t now_ms, const struct consensus_message *m,
                 struct consensus_step *step)
{
    struct raft_message message = {.type = RAFT_APPEND_ENTRIES_RESULT};

    if (c->raft.state != RAFT_LEADER)
        return 0;
    if (m->term == c->raft.current_term && m->rejected == 0 && m->index > c->last)
        return RAFT_MALFORMED;
    message.append_entries_result.term = m->term;
    message.append_entries_result.last_log_index = m->rejected == 0 ? m->index : 0;
    return core_receive(c, now_ms, &message, m->peer, step);
}

static int
vote_receive(struct consensus *c, uint64_t now_ms, const struct consensus_message *m,
             struct consensus_step *step)
{
    struct raft_message message = {.type = RAFT_REQUEST_VOTE};
    struct raft_server *self = own_server(c);
    int role = self != NULL ? self->role : RAFT_VOTER;
    int code;

    /* Core: it stands by a leader until its own timer runs out.  An election time of silence is
     * enough (the thesis, 4.2.3), so that the first timer decides and not the last. */
    message.request_vote = (struct raft_request_vote){
        MESSAGE_VERSION, m->term,       m->peer,
        m->index,        m->index_term, m->disrupt || consensus_leader(c, now_ms) == 0,
        m->pre_vote};
    /* Core: a learner does not vote.  But it is asked only when it has been promoted, which it may
     * not have heard, and then its vote may be needed (the thesis, 4.1). */
    if (self != NULL)
        self->role = RAFT_VOTER;
    code = core_receive(c, now_ms, &message, m->peer, step);
    if (self != NULL)
        self->role = role;
    return code;
}

static int
voted_receive(struct consensus *c, uint64_t now_ms, const struct consensus_message *m,
              struct consensus_step *step)
{
    struct raft_message message = {.type = RAFT_REQUEST_VOTE_RESULT};

    if (c->raft.state != RAFT_CANDIDATE)
        return 0;
    if (m->granted && m->term > c->raft.current_term + m->pre_vote)
        return RAFT_MALFORMED;
    message.request_vote_result =
        (struct raft_request_vote_result){MESSAGE_VERSION, m->term, m->granted, m->pre_vote, 0, 0};
    return core_receive(c, now_ms, &message, m->peer, step);
}

static int
timeout_now_receive(struct consensus *c, uint64_t now_ms, const struct consensus_message *m,
                    struct consensus_step *step)
{
    struct raft_message message = {.type = RAFT_TIMEOUT_NOW};

    if (m->term != c->raft.current_term)
        return 0;
    message.timeout_now = (struct raft_timeout_now){0, m->term, m->index, m->index_term};
    return core_receive(c, now_ms, &message, m->peer, step);
}

ftk_status
consensus_receive(struct consensus *c, uint64_t now_ms, const struct consensus_message *m,
                  struct consensus_step *step)
{
    int code = RAFT_MALFORMED;

    FTK_ASSERT(m->peer != 0 && m->peer != c->raft.id);
    step_begin(step);
    if (m->term == 0 || m->term > CONSENSUS_NUMBER_MAX || m->index > CONSENSUS_NUMBER_MAX)
        return core_failure(code);
    switch (m->kind) {
    case CONSENSUS_APPEND: code = append_receive(c, now_ms, *m, step); break;
    case CONSENSUS_APPENDED: code = appended_receive(c, now_ms, m, step); break;
    case CONSENSUS_VOTE: code = vote_receive(c, now_ms, m, step); break;
    case CONSENSUS_VOTED: code = voted_receive(c, now_ms, m, step); break;
    case CONSENSUS_TIMEOUT_NOW: code = timeout_now_receive(c, now_ms, m, step); break;
    }
    return code == 0 ? FTK_OK : core_failure(code);
}

/* ---- the owner's calls ---- */

ftk_status
consensus_tick(struct consensus *c, uint64_t now_ms, struct consensus_step *step)
{
    /* Core: a candidate whose election fails begins the next without a pre-vote.  Cut off, it comes
     * back with a term that deposes the leader; on a slow disk, it has a new term to save before
     * the last is durable, and never sends anything again. */
    if (c->raft.state == RAFT_CANDIDATE && now_ms + c->ahead_ms >= raft_timeout(&c->raft)) {
        c->raft.candidate_state.in_pre_vote = true;
        c->raft.candidate_state.disrupt_leader = false;
    }
    return step_run(c, now_ms, &(struct raft_event){.type = RAFT_TIMEOUT}, step);
}

ftk_status
consensus_durable(struct consensus *c, uint64_t now_ms, uint64_t index, struct consensus_step *step)
{
    struct raft_event event = {.type = RAFT_PERSISTED_ENTRIES, .persisted_entries.index = index};

    FTK_ASSERT(index > c->raft.last_stored && index <= c->last);
    /* Under another index the core would not go back with the log, or would never settle it. */
    FTK_ASSERT(c->raft.configuration_uncommitted_index == 0 ||
               c->log.members_of(c->log.context, c->raft.configuration_uncommitted_index) != NULL);
    return step_run(c, now_ms, &event, step);
}

ftk_status
consensus_submit(struct consensus *c, uint64_t now_ms, const struct members *members,
                 struct consensus_step *step)
{
    struct raft_entry entry;
    struct raft_event event = {.type = RAFT_SUBMIT, .submit = {&entry, 1}};
    int code = entry_of(c, c->raft.current_term, members, &entry);

    FTK_ASSERT(consensus_may_submit(c));
    FTK_ASSERT(members == NULL || (c->raft.configuration_uncommitted_index == 0 &&
                                   members_is_voter(members, (uint32_t)c->raft.id)));
    step_begin(step);
    if (code == 0)
        code = core_step(c, now_ms, &event, step);
    if (step->append_count == 0)
        raft_free(entry.batch);
    return code == 0 ? FTK_OK : core_failure(code);
}

ftk_status
consensus_transfer(struct consensus *c, uint64_t now_ms, uint32_t id, struct consensus_step *step)
{
    struct raft_event event = {.type = RAFT_TRANSFER, .transfer.server_id = id};

    FTK_ASSERT(consensus_may_submit(c));
    return step_run(c, now_ms, &event, step);
}

void
consensus_release(struct consensus *c, uint64_t now_ms, uint64_t index)
{
    struct raft_event event = {.time = now_ms + c->ahead_ms, .type = RAFT_SNAPSHOT};
    struct raft_update update;
    int code;

    FTK_ASSERT(index <= c->commit && index <= c->raft.last_stored);
    event.snapshot.metadata.index = index;
    code = raft_step(&c->raft, &event, &update);
    FTK_ASSERT(code == 0 && update.messages.n == 0);
}

void
consensus_suspect(struct consensus *c, uint64_t now_ms, uint32_t delay_ms)
{
    uint64_t soon = now_ms + c->ahead_ms + delay_ms;

    FTK_ASSERT(c->raft.state == RAFT_FOLLOWER);
    c->leader = 0;
    /* An earlier timer is put off: it could coincide with another member's, and split the vote. */
    if (raft_timeout(&c->raft) > soon)
        c->ahead_ms += raft_timeout(&c->raft) - soon;
    else if (soon - c->raft.election_timer_start <= UINT64_C(2) * c->raft.election_timeout)
        c->raft.follower_state.randomized_election_timeout =
            (unsigned)(soon - c->raft.election_timer_start);
}

void
consensus_hasten(struct consensus *c, uint64_t now_ms, uint32_t delay_ms)
{
    uint64_t soon = now_ms + c->ahead_ms + delay_ms;

    FTK_ASSERT(c->raft.state == RAFT_CANDIDATE && c->raft.candidate_state.in_pre_vote);
    if (raft_timeout(&c->raft) > soon)
        c->ahead_ms += raft_timeout(&c->raft) - soon;
}

void
consensus_heard(struct consensus *c, uint64_t now_ms, uint64_t at_ms)
{
    /* Core: a leader's timer starts only when its contacts are an election time old. */
    if (c->raft.state == RAFT_LEADER)
        at_ms += c->raft.election_timeout;
    if (at_ms > now_ms)
        at_ms = now_ms;
    if (at_ms > c->heard_ms)
        c->heard_ms = at_ms;
    if (at_ms + c->ahead_ms > c->raft.election_timer_start)
        c->raft.election_timer_start = at_ms + c->ahead_ms;
}

enum consensus_role
consensus_role(const struct consensus *c)
{
    return c->raft.state == RAFT_LEADER      ? CONSENSUS_LEADER
           : c->raft.state == RAFT_CANDIDATE ? CONSENSUS_CANDIDATE
                                             : CONSENSUS_FOLLOWER;
}

uint64_t
consensus_term(const struct consensus *c)
{
    return c->raft.current_term;
}

uint32_t
consensus_vote(const struct consensus *c)
{
    return (uint32_t)c->raft.voted_for;
}

uint64_t
consensus_commit(const struct consensus *c)
{
    return c->commit;
}

bool
consensus_may_submit(const struct consensus *c)
{
    return c->raft.state == RAFT_LEADER && raft_transferee(&c->raft) == 0;
}

uint32_t
consensus_leader(const struct consensus *c, uint64_t now_ms)
{
    if (c->raft.state == RAFT_LEADER)
        return (uint32_t)c->raft.id;
    return now_ms < c->heard_ms + c->raft.election_timeout ? c->leader : 0;
}

uint32_t
consensus_followed(const struct consensus *c, uint64_t *heard_ms_out)
{
    *heard_ms_out = c->heard_ms;
    return c->leader;
}

uint64_t
consensus_deadline(const struct consensus *c)
{
    uint64_t deadline = raft_timeout(&c->raft);

    FTK_ASSERT(c->raft.state != RAFT_LEADER);
    /* Core: it would answer a tick by waiting another whole election time. */
    if (c->raft.last_stored < c->last)
        return UINT64_MAX;
    /* An election takes two syncs, one after the other.  If that is longer than the wait, each is
     * ended by the next; so the wait doubles with each term after the first that has no leader. */
    if (c->vain_terms > 1)
        deadline += (deadline - c->raft.election_timer_start) * ((1u << (c->vain_terms - 1)) - 1);
    return deadline > c->ahead_ms ? deadline - c->ahead_ms : 0;
}
