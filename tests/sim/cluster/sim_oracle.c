/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_oracle.c -- Raft's promises (the thesis, figure 3.2), checked at each event
 * that a node tells of, each frame that it sends, and each of its turns.
 *
 * All entries that any node has ever had form a tree, each below its predecessor.  A node's log is
 * the path to one of them, its *tip*, and what is committed is one path too.
 */
#include <inttypes.h>
#include <string.h>

#include "replication/node/frame_format.h"
#include "rfl/streams.h"
#include "tests/sim/cluster/simulator.h"

struct entry {
    struct entry *previous, *sibling; /* sibling: another one of this index */
    struct entry *configuration;      /* the one in force here */
    struct members *members;          /* of a configuration */
    uint64_t index, term, hash;
    uint64_t commit_term; /* of the leader that committed it; 0: none has */
    uint64_t holders;     /* a bit for each id, modulo 64, on whose disk it has been */
    uint32_t appends;
    enum machine_entry_type type;
    struct ftk_buffer bytes; /* until it is committed */
};

struct level {
    struct entry *entries, *committed;
};

/* What is known of one group on one host. */
struct replica {
    struct entry *tip;
    struct entry *durable; /* the last one of its log that it takes for synced; or NULL */
    uint64_t led_term, commit, applied, first;
    uint64_t vote_term, spoken_term; /* the latest in any frame */
    uint64_t term_min;               /* what it had spoken of when its process began */
    const struct sim_host *vote;
    bool compare, restored, fetching;
    bool opened; /* by the present process */
};

struct history {
    struct ftk_buffer levels;  /* by index */
    struct ftk_buffer leaders; /* ids by term */
    struct entry *committed;
    struct replica replicas[SIM_HOSTS];
};

struct sim_oracle {
    struct history groups[SIM_GROUPS + 1]; /* the first is that of the database */
};

#define BREACH(host, group, format, ...)                                                           \
    sim_fail((host)->sim, "h%u in group %u: " format, (host)->number, (group), __VA_ARGS__)

static struct history *
history_of(struct sim *sim, uint32_t group)
{
    return &sim->oracle->groups[group == SIM_DATABASE ? 0 : group];
}

static struct replica *
replica_of(struct sim_host *host, uint32_t group)
{
    return &history_of(host->sim, group)->replicas[host->number];
}

static struct level *
level_at(struct history *history, uint64_t index)
{
    return sim_element(&history->levels, sizeof(struct level), index);
}

static struct entry *
find_entry(struct history *history, uint64_t index, uint64_t term)
{
    struct entry *entry = level_at(history, index)->entries;

    while (entry != NULL && entry->term != term)
        entry = entry->sibling;
    return entry;
}

/* The entry of that index on the path to `tip`; NULL: the path is shorter. */
static struct entry *
entry_on_path(struct history *history, struct entry *tip, uint64_t index)
{
    while (tip != NULL && tip->index > index)
        tip = tip->commit_term != 0 ? level_at(history, index)->committed : tip->previous;
    return tip != NULL && tip->index == index ? tip : NULL;
}

static struct entry *
add_entry(struct history *history, struct entry *previous, const struct node_event *event)
{
    struct level *level = level_at(history, event->index);
    struct entry *entry = sim_new(sizeof(*entry));

    *entry = (struct entry){.previous = previous,
                            .sibling = level->entries,
                            .configuration = previous != NULL ? previous->configuration : NULL,
                            .index = event->index,
                            .term = event->term,
                            .hash = sim_hash(event->bytes),
                            .type = event->type};
    level->entries = entry;
    if (event->type == MACHINE_NOTE) {
        entry->configuration = entry;
        entry->members = sim_new(sizeof(*entry->members));
        FTK_ASSERT(members_decode(event->bytes, entry->members) == FTK_OK);
    } else {
        ftk_buffer_add(&entry->bytes, event->bytes.bytes, event->bytes.size);
    }
    return entry;
}

uint64_t
sim_committed(struct sim *sim, uint32_t group)
{
    const struct entry *entry = history_of(sim, group)->committed;

    return entry != NULL ? entry->index : 0;
}

uint32_t
sim_group_next(struct sim *sim, uint32_t group)
{
    if (group < sim->plan.node.groups)
        return group + 1;
    return group != SIM_DATABASE && sim_committed(sim, SIM_DATABASE) > 0 ? SIM_DATABASE : 0;
}

const struct members *
sim_members(struct sim *sim, uint32_t group)
{
    static const struct members none;
    const struct entry *entry = history_of(sim, group)->committed;

    return entry != NULL ? entry->configuration->members : &none;
}

/* ---- events ---- */

static void
on_elected(struct sim_host *host, const struct node_event *event)
{
    struct history *history = history_of(host->sim, event->group);
    struct replica *replica = replica_of(host, event->group);
    uint32_t *leader = sim_element(&history->leaders, sizeof(*leader), event->term);
    struct entry *owed = history->committed;

    if (*leader != 0 && *leader != host->number + 1)
        BREACH(host, event->group, "it leads term %" PRIu64 ", and so has h%u", event->term,
               *leader - 1);
    *leader = host->number + 1;
    while (owed->commit_term > event->term)
        owed = owed->previous;
    if (entry_on_path(history, replica->tip, owed->index) != owed)
        BREACH(host, event->group, "it leads term %" PRIu64 " without the committed entry %" PRIu64,
               event->term, owed->index);
    replica->led_term = event->term;
    host->sim->counters[SIM_ELECTIONS]++;
    sim_aim(host, SIM_AT_ELECTION);
}

/* A voter whose disk does not name it would refuse a vote that may be needed. */
static void
judge_voters(struct sim_host *host, uint32_t group, const struct entry *entry)
{
    const struct entry *before = entry->previous->configuration;

    for (uint32_t i = 0; i < entry->members->count; i++) {
        uint32_t id = entry->members->at[i].id;

        if (entry->members->at[i].voter && !members_is_voter(before->members, id) &&
            !(before->holders >> id % 64 & 1))
            BREACH(host, group, "it makes node %u a voter, which lacks the configuration", id);
    }
}

static void
on_appended(struct sim_host *host, const struct node_event *event)
{
    struct history *history = history_of(host->sim, event->group);
    struct replica *replica = replica_of(host, event->group);
    struct entry *previous = entry_on_path(history, replica->tip, event->index - 1);
    struct entry *entry = find_entry(history, event->index, event->term);
    struct entry *committed = level_at(history, event->index)->committed;

    if (previous == NULL || event->index <= replica->commit) {
        BREACH(host, event->group, "entry %" PRIu64 " leaves a gap, or replaces a committed one",
               event->index);
        return;
    }
    /* A sole voter may crash before anything of its term has left it, and take the term again. */
    if (entry != NULL && event->term == replica->led_term && entry->appends == 1 &&
        entry->holders == 0 && members_voters(previous->configuration->members) == 1)
        entry = NULL;
    if (entry == NULL)
        entry = add_entry(history, previous, event);
    if (entry->previous != previous || entry->type != event->type ||
        entry->hash != sim_hash(event->bytes))
        BREACH(host, event->group,
               "up to entry %" PRIu64 " of term %" PRIu64
               " its log differs from another with that entry",
               event->index, event->term);
    if (committed != NULL && committed != entry && event->term >= committed->commit_term)
        BREACH(host, event->group, "term %" PRIu64 " replaces the committed entry %" PRIu64,
               event->term, event->index);
    host->sim->counters[SIM_TRUNCATIONS] += replica->tip != previous;
    host->sim->counters[SIM_ROLLBACKS] += replica->tip->configuration != previous->configuration;
    if (entry->appends++ == 0 && entry->members != NULL)
        judge_voters(host, event->group, entry);
    replica->tip = entry;
    if (event->type == MACHINE_NOTE &&
        (event->term == replica->led_term || sim_chance(host->sim, 4)))
        sim_aim(host, SIM_AT_CONFIGURATION);
}

/* Only a leader is the first to know, and only of an entry of its own term that a majority of its
 * voters has on their disks (the thesis, 3.6.2).  A sole voter knows it of all that it has. */
static void
judge_commit(struct sim_host *host, uint32_t group, const struct entry *entry)
{
    const struct replica *replica = replica_of(host, group);
    const struct members *members = replica->tip->configuration->members;
    uint32_t holders = 0, voters = members_voters(members);

    for (uint32_t i = 0; i < members->count; i++)
        holders += members->at[i].voter && (entry->holders >> members->at[i].id % 64 & 1);
    if (holders <= voters / 2)
        BREACH(host, group, "it commits entry %" PRIu64 ", which %u of %u voters have on disk",
               entry->index, holders, voters);
    if (entry->term != replica->led_term && voters > 1)
        BREACH(host, group,
               "it commits entry %" PRIu64 " of term %" PRIu64 ", which it does not lead",
               entry->index, entry->term);
}

/* The first entry of the database is in no log: it is the configuration in the catalog. */
static void
found_database(struct sim *sim, struct ftk_span catalog)
{
    struct node_event event = {.index = 1, .term = 1, .type = MACHINE_NOTE};
    struct history *history = history_of(sim, SIM_DATABASE);
    struct catalog_database entry;

    if (history->committed != NULL) {
        sim_fail(sim, "the catalog changes after the database was created");
        return;
    }
    if (!catalog_find(catalog, "shop", &entry))
        return;
    event.bytes = entry.members;
    history->committed = add_entry(history, NULL, &event);
    history->committed->commit_term = 1;
    level_at(history, 1)->committed = history->committed;
}

static void
commit(struct sim *sim, uint32_t group, struct entry *newest)
{
    struct history *history = history_of(sim, group);
    uint64_t first = sim_committed(sim, group) + 1;

    for (struct entry *at = newest; at != history->committed; at = at->previous) {
        at->commit_term = newest->term;
        level_at(history, at->index)->committed = at;
    }
    history->committed = newest;
    for (uint64_t index = first; index <= newest->index; index++) {
        struct entry *entry = level_at(history, index)->committed;

        sim->counters[SIM_COMMITS]++;
        sim->counters[SIM_INHERITED] += entry->term < newest->term;
        if (entry->type == MACHINE_CATALOG) {
            found_database(sim, ftk_buffer_span(&entry->bytes));
            ftk_buffer_clear(&entry->bytes);
        }
        if (group == SIM_DATABASE)
            sim_versions_commit(sim, entry->term, ftk_buffer_span(&entry->bytes));
        else
            sim_model_commit(sim, group, index, entry->term, ftk_buffer_span(&entry->bytes));
        ftk_buffer_release(&entry->bytes);
    }
}

static void
on_committed(struct sim_host *host, const struct node_event *event)
{
    struct history *history = history_of(host->sim, event->group);
    struct replica *replica = replica_of(host, event->group);
    struct entry *entry = entry_on_path(history, replica->tip, event->index);
    uint64_t known = history->committed->index;
    uint64_t shared = event->index < known ? event->index : known;

    replica->commit = event->index;
    if (entry == NULL || entry->term != event->term ||
        entry_on_path(history, entry, shared) != level_at(history, shared)->committed) {
        BREACH(host, event->group,
               "it commits entry %" PRIu64 " of term %" PRIu64 ", against what is committed",
               event->index, event->term);
    } else if (event->index > known) {
        judge_commit(host, event->group, entry);
        commit(host->sim, event->group, entry);
        sim_aim(host, SIM_AT_COMMIT);
    }
}

/* The founder's first entry is in no log. */
static void
found(struct sim_host *host, uint32_t group)
{
    struct node_event event = {.index = 1, .term = 1, .type = MACHINE_NOTE};
    struct machine_position position;
    struct ftk_buffer note = {0};

    FTK_ASSERT(machine_position(host->machine, group, &position, &note) == FTK_OK);
    event.bytes = ftk_buffer_span(&note);
    commit(host->sim, group, add_entry(history_of(host->sim, group), NULL, &event));
    ftk_buffer_release(&note);
}

static void
on_state(struct sim_host *host, const struct node_event *event)
{
    struct history *history = history_of(host->sim, event->group);
    struct replica *replica = replica_of(host, event->group);
    bool starts = event->group == SIM_DATABASE ? !replica->opened : host->node == NULL;
    struct entry *entry = NULL;

    if (host->founder)
        found(host, event->group);
    entry = level_at(history, event->index)->committed;
    if (event->index > 0 && (entry == NULL || entry->term != event->term))
        BREACH(host, event->group,
               "its state is at entry %" PRIu64 " of term %" PRIu64 ", which is not committed",
               event->index, event->term);
    /* After an error or a wait for the writer lock, an unfinished transaction is applied again. */
    if (event->group == SIM_DATABASE && event->kind == NODE_APPLIED &&
        event->index <= replica->applied)
        replica->applied = event->index - 1;
    if (event->kind == NODE_APPLIED ? event->index != replica->applied + 1
                                    : !starts && event->index <= replica->applied)
        BREACH(host, event->group, "its state goes from entry %" PRIu64 " to %" PRIu64,
               replica->applied, event->index);
    replica->applied = event->index;
    replica->compare = replica->opened = true;
    replica->restored |= event->kind == NODE_RESTORED;
    if (starts) {
        replica->commit = event->index;
        if (entry != NULL && entry_on_path(history, replica->tip, entry->index) != entry)
            replica->tip = entry;
    } else if (event->kind == NODE_RESTORED) {
        host->sim->counters[event->group == SIM_DATABASE ? SIM_DB_SNAPSHOTS : SIM_SNAPSHOTS]++;
        sim_aim(host, SIM_AT_INSTALL);
    }
}

void
sim_oracle_observe(void *context, const struct node_event *event)
{
    static const char *const words[] = {"is elected", "appends", "commits", "applies", "restores"};
    struct sim_host *host = context;

    /* What a process does after the moment of its crash has never happened. */
    if (host->torn != NULL || host->stranger || sim_failed(host->sim))
        return;
    SIM_TRACE(host->sim, host, "group %u: %s index %" PRIu64 " term %" PRIu64 "%s", event->group,
              words[event->kind], event->index, event->term,
              event->type == MACHINE_NOTE ? ", a configuration" : "");
    sim_mix(host->sim, event->index << 8 | host->number << 4 | event->kind);
    switch (event->kind) {
    case NODE_ELECTED: on_elected(host, event); break;
    case NODE_APPENDED: on_appended(host, event); break;
    case NODE_COMMITTED: on_committed(host, event); break;
    default: on_state(host, event); break;
    }
}

/* ---- frames ---- */

static void
note_vote(struct sim_host *host, const struct frame *frame, const struct sim_host *candidate)
{
    struct replica *replica = replica_of(host, frame->group);

    if (frame->term == replica->vote_term && candidate != replica->vote)
        BREACH(host, frame->group, "it votes for h%u and for h%u in term %" PRIu64,
               replica->vote->number, candidate->number, frame->term);
    if (frame->term <= replica->vote_term)
        return;
    replica->vote_term = frame->term;
    replica->vote = candidate;
    sim_aim(host, candidate == host ? SIM_AT_CANDIDACY : SIM_AT_VOTE);
}

void
sim_oracle_frame(struct sim_host *host, struct sim_host *to, struct ftk_span bytes)
{
#define NAME(name, ...) [FRAME_##name] = #name,
    static const char *const names[] = {FRAME_KINDS(NAME, unused)};
    struct replica *replica = NULL;
    struct frame frame;

    FTK_ASSERT(frame_decode(bytes, &frame) == FTK_OK);
    if (host->sim->traces_frames)
        sim_print(host->sim, host,
                  "-> h%u %s group %u flags %u term %" PRIu64 " index %" PRIu64 "/%" PRIu64
                  " commit %" PRIu64 " rejected %" PRIu64 " number %" PRIu64 ", %zu bytes",
                  to->number, names[frame.kind], frame.group, frame.flags, frame.term, frame.index,
                  frame.index_term, frame.commit, frame.rejected, frame.number, frame.bytes.size);
    if (frame.kind == FRAME_REFUSE && frame.reason == FRAME_OLD_COPY && !to->stranger)
        sim_fail(host->sim, "h%u takes h%u for an old copy", host->number, to->number);
    if (frame.kind == FRAME_REFUSE && memmem(bytes.bytes, bytes.size, "consensus:", 10) != NULL)
        sim_fail(host->sim, "h%u says that h%u breaks the rules: %.*s", host->number, to->number,
                 (int)frame.bytes.size, (const char *)frame.bytes.bytes);
    if (frame.kind < FRAME_APPEND || frame.kind > FRAME_VOTED || host->stranger ||
        (frame.kind >= FRAME_VOTE && (frame.flags & FRAME_PRE_VOTE)))
        return;
    replica = replica_of(host, frame.group);
    if (frame.kind == FRAME_VOTED && !(frame.flags & FRAME_GRANTED))
        return;
    if (frame.term < replica->term_min)
        BREACH(host, frame.group,
               "it is in term %" PRIu64 ", and was in %" PRIu64 " before it started", frame.term,
               replica->term_min);
    if (frame.term > replica->spoken_term)
        replica->spoken_term = frame.term;
    if (frame.kind >= FRAME_VOTE)
        note_vote(host, &frame, frame.kind == FRAME_VOTE ? host : to);
}

/* ---- disks and turns ---- */

/* The last entry of the group on the host's disk; all before it is marked as held. */
static struct entry *
note_held(struct sim_host *host, uint32_t group)
{
    struct history *history = history_of(host->sim, group);
    uint32_t stream = group == SIM_DATABASE ? CATALOG_STREAM_FIRST : group;
    struct rfl_stream_info info = rfl_stream_info(host->streams, stream);
    uint64_t bit = UINT64_C(1) << host->id % 64;
    struct entry *last = level_at(history, info.first - 1)->committed;

    if (info.last >= info.first)
        last = find_entry(history, info.last,
                          rfl_stream_describe(host->streams, stream, info.last).term);
    if (last == NULL && info.last > 0)
        BREACH(host, group, "its disk has an entry %" PRIu64 " that nobody has made", info.last);
    for (struct entry *at = last; at != NULL && !(at->holders & bit); at = at->previous)
        at->holders |= bit;
    return last;
}

void
sim_oracle_written(struct sim_host *host)
{
    if (host->stranger || host->sim->plan.owner != NULL)
        return;
    SIM_EACH_GROUP (host->sim, group)
        note_held(host, group);
}

void
sim_oracle_starting(struct sim_host *host)
{
    if (host->stranger || host->sim->plan.owner != NULL)
        return;
    SIM_EACH_GROUP (host->sim, group) {
        struct replica *replica = replica_of(host, group);
        const struct entry *durable = replica->durable;

        replica->tip = note_held(host, group);
        if (durable != NULL &&
            entry_on_path(history_of(host->sim, group), replica->tip, durable->index) != durable)
            BREACH(host, group, "its disk has lost entry %" PRIu64 ", which was synced",
                   durable->index);
        replica->durable = NULL;
        replica->opened = false;
        replica->led_term = replica->commit = replica->applied = replica->first = 0;
        replica->term_min = replica->spoken_term;
    }
}

static bool
same_members(const struct members *a, const struct members *b)
{
    for (uint32_t i = 0; i < a->count && i < b->count; i++)
        if (a->at[i].id != b->at[i].id || a->at[i].voter != b->at[i].voter ||
            a->at[i].leaving != b->at[i].leaving)
            return false;
    return a->count == b->count;
}

static void
check_status(struct sim_host *host, uint32_t group)
{
    struct sim *sim = host->sim;
    struct replica *replica = replica_of(host, group);
    struct node_group_status status;

    node_group_status(host->node, group, &status);
    if (status.last < status.first) /* it may have begun its log anew behind a snapshot */
        replica->tip = level_at(history_of(sim, group), status.last)->committed;
    if (status.last != (replica->tip != NULL ? replica->tip->index : 0) ||
        (replica->tip != NULL &&
         !same_members(status.members, replica->tip->configuration->members)))
        BREACH(host, group,
               "its log up to %" PRIu64 ", or its members, are not what it has told of",
               status.last);
    if (status.first > status.checkpointed + 1 || status.commit > sim_committed(sim, group) ||
        status.checkpointed > status.applied.index || status.durable > status.last)
        BREACH(host, group, "the indexes of its log up to %" PRIu64 " are out of order",
               status.last);
    replica->durable = status.durable >= status.first
                           ? entry_on_path(history_of(sim, group), replica->tip, status.durable)
                           : NULL;
    sim->counters[SIM_RELEASES] += replica->first != 0 && status.first > replica->first;
    replica->first = status.first;
    if (status.fetching && (!replica->fetching || sim_chance(sim, 30)))
        sim_aim(host, SIM_AT_FETCH);
    replica->fetching = status.fetching;
    if (replica->restored || (replica->compare && sim_chance(sim, sim->plan.compare))) {
        if (group == SIM_DATABASE)
            sim_database_compare(host, replica->restored || sim_chance(sim, 4));
        else
            sim_model_compare(host, group, replica->restored);
    }
    replica->compare = replica->restored = false;
}

void
sim_oracle_turned(struct sim_host *host)
{
    if (host->sim->plan.owner != NULL)
        return;
    sim_database_turned(host);
    SIM_EACH_GROUP (host->sim, group) {
        if (!host->stranger && (group != SIM_DATABASE || replica_of(host, group)->opened))
            check_status(host, group);
    }
}

void
sim_oracle_forget(struct sim_host *host)
{
    for (uint32_t group = 0; group <= SIM_GROUPS && host->sim->plan.owner == NULL; group++)
        *replica_of(host, group) = (struct replica){0};
}

void
sim_oracle_open(struct sim *sim)
{
    sim->oracle = sim_new(sizeof(*sim->oracle));
}

void
sim_oracle_close(struct sim *sim)
{
    for (uint32_t group = 0; group <= SIM_GROUPS; group++) {
        struct history *history = history_of(sim, group);

        for (uint64_t index = 0; index < history->levels.size / sizeof(struct level); index++) {
            for (struct entry *entry = level_at(history, index)->entries, *next; entry;
                 entry = next) {
                next = entry->sibling;
                ftk_buffer_release(&entry->bytes);
                ftk_free(entry->members);
                ftk_free(entry);
            }
        }
        ftk_buffer_release(&history->levels);
        ftk_buffer_release(&history->leaders);
    }
    ftk_free(sim->oracle);
}
