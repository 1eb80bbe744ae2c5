/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_snapshot.c -- a member that is behind the leader's log fetches a snapshot.
 *
 * It asks on a bulk link for the first numbered chunk that it lacks, and the source sends a window
 * of chunks from there.  It asks again when none comes, so a fetch outlives lost links and changes
 * of leader.  The source pins its state meanwhile and keeps the chunks of the window.
 * Consensus goes on with the old log on both sides.  Only when the new state is
 * installed and has a checkpoint is the log begun anew behind it (group_restore).
 *
 * After a start the member shows the bookmark of the chunks that its checkpoint had.  A source that
 * still pins that state goes on from there; else the chunks are thrown away.
 *
 * The old state stays until the new one is whole (rule 3), so the disk must hold both.  A member
 * whose disk cannot does not fetch: it says what it lacks, and looks again at each offer.
 */
#include <inttypes.h>

#include "ftk/number.h"
#include "replication/node/cluster_node_internal.h"

enum {
    PATIENCE_MS = 30000,  /* either side gives up when nothing has moved for so long */
    ASK_ELECTIONS = 2,    /* until a chunk is asked for again */
    DESERT_ELECTIONS = 8, /* patience with a source that does not lead any more */
    REST_MS_MIN = 1000,   /* behind a fetch that has filled the disk; it doubles with each one */
    REST_MS_MAX = 3600000,
    SPARE_BYTES = 64 << 20, /* for a database's reserve, and the steps by which it grows */
};

static struct node_space
space_of(const struct node *node)
{
    const struct node_host *host = &node->options.host;

    return host->space != NULL ? host->space(host->context) : (struct node_space){0, UINT64_MAX};
}

/* ---- the source ---- */

struct serving {
    struct serving *next;
    struct group *group;
    uint32_t peer;
    uint64_t snapshot;
    uint64_t index;  /* the member needs the log behind it */
    uint64_t wanted; /* the chunk that was last asked for */
    uint64_t sent;   /* the next chunk to send */
    uint64_t asked_ms;
    bool owed, busy, dropped;
    /* The job's while `busy`. */
    void *export;
    struct ftk_buffer chunks[NODE_SNAPSHOT_WINDOW_MAX]; /* the last that were made; a ring */
    uint64_t made, pinned;
    bool last;
};

struct export_job {
    struct job job;
    struct serving *serving;
};

static uint32_t
window_of(const struct group *group)
{
    return group->machine.ops->snapshot_window;
}

static struct ftk_buffer *
serving_chunk(struct serving *serving, uint64_t number)
{
    return &serving->chunks[number % window_of(serving->group)];
}

static void
bulk_send(struct group *group, uint32_t to, struct frame frame)
{
    struct peer *peer = peer_find(group->node, to);

    frame.group = group->id;
    if (peer != NULL)
        link_send(frame.kind == FRAME_FETCH ? peer->bulk_out : peer->bulk_in, frame);
}

uint64_t
serving_bytes(const struct group *group)
{
    if (group->machine.ops->data_bytes != NULL)
        return group->machine.ops->data_bytes(group->machine.state);
    return space_of(group->node).data_bytes / group->node->options.groups;
}

/* The fetch of a member that has started again takes over what was served to its last run. */
static void
serving_resume(struct serving *serving, const struct frame *fetch)
{
    const struct node_machine_ops *ops = serving->group->machine.ops;

    if (serving->export == NULL || ops->export_seek == NULL ||
        ops->export_seek(serving->export, fetch->number, fetch->bytes) != FTK_OK)
        return;
    serving->snapshot = fetch->snapshot;
    serving->wanted = serving->made = fetch->number;
}

void
serving_asked(struct group *group, uint32_t peer, const struct frame *fetch)
{
    struct node *node = group->node;
    const struct node_link *link = peer_find(node, peer)->bulk_in;
    const bool is_sending = link != NULL && pacing_last_held(link, group->id) != NULL;
    struct serving *serving = node->servings;

    while (serving != NULL &&
           (serving->group != group || serving->peer != peer || serving->dropped))
        serving = serving->next;
    if (serving != NULL && serving->snapshot != fetch->snapshot && fetch->bytes.size > 0) {
        if (serving->busy)
            return; /* it asks again */
        serving_resume(serving, fetch);
    }
    if (serving == NULL || serving->snapshot != fetch->snapshot) {
        bool may_begin = fetch->number == 0 && group->applied.index > 0;

        if (serving != NULL && may_begin)
            serving->dropped = true;
        if (serving != NULL && serving->busy && may_begin)
            return; /* it asks again, and no peer has two jobs */
        if (!may_begin || FTK_NEW(&serving) != FTK_OK) {
            bulk_send(group, peer, (struct frame){.kind = FRAME_GONE, .snapshot = fetch->snapshot});
            return;
        }
        *serving = (struct serving){.next = node->servings,
                                    .group = group,
                                    .peer = peer,
                                    .snapshot = fetch->snapshot,
                                    .index = group->applied.index};
        node->servings = serving;
        ftk_log(node->options.log, FTK_LOG_INFO, "sending node %" PRIu32 " a snapshot of %s", peer,
                group_name(group).text);
    }
    serving->asked_ms = node->now_ms;
    if (fetch->number >= serving->wanted) {
        if ((fetch->number == serving->wanted && !is_sending) || fetch->number > serving->sent)
            serving->sent = fetch->number; /* a repeated request: the window was lost */
        serving->wanted = fetch->number;
        serving->owed = true;
    }
}

static ftk_status
export_run(struct job *job)
{
    struct serving *serving = ((struct export_job *)job)->serving;
    const struct node_options *options = &job->node->options;
    const struct node_machine *machine = &serving->group->machine;
    struct ftk_buffer *chunk = serving_chunk(serving, serving->made);
    struct machine_position position;
    ftk_status rc = FTK_OK;

    if (serving->made == 0) {
        FTK_TRY(machine->ops->export_open(machine->state, serving->group->id, &position,
                                          &serving->export));
        serving->pinned = position.index;
    }
    ftk_buffer_clear(chunk);
    FTK_TRY(machine->ops->export_next(serving->export, options->snapshot_chunk_bytes, chunk,
                                      &serving->last));
    serving->made++;
    if (serving->last) {
        machine->ops->export_close(serving->export);
        serving->export = NULL;
    }
out:
    return rc;
}

static void
export_done(struct job *job)
{
    struct serving *serving = ((struct export_job *)job)->serving;
    struct node *node = job->node;
    size_t size = serving_chunk(serving, serving->made - 1)->size;

    serving->busy = false;
    if (job->status != FTK_OK) {
        node__complain(node, "cannot read a snapshot of %s: %s", group_name(serving->group).text,
                       job->error.text);
        serving->dropped = true;
        return;
    }
    serving->index = serving->pinned;
    node->counts.snapshots_served += serving->last;
    node->counts.snapshot_bytes += size;
    /* Time that was not used counts for one heartbeat. */
    node->serve_us =
        max_u64(node->serve_us + 1000 * node->options.heartbeat_ms, 1000 * node->now_ms) +
        size * 1000000 / node->options.snapshot_bytes_per_s;
    node->serve_us -= min_u64(node->serve_us, 1000 * node->options.heartbeat_ms);
}

/* false: the link has no room for the rest yet. */
static bool
serving_send(struct node *node, struct serving *serving)
{
    const struct peer *peer = peer_find(node, serving->peer);

    for (; serving->sent < serving->made; serving->sent++) {
        bool last = serving->last && serving->sent + 1 == serving->made;

        if (serving->sent > serving->wanted && peer != NULL && link_is_ready(peer->bulk_in) &&
            !link_takes_data(peer->bulk_in, serving->group->id)) {
            node__due(node, node->now_ms + 1);
            return false;
        }
        bulk_send(serving->group, serving->peer,
                  (struct frame){.kind = FRAME_CHUNK,
                                 .flags = last ? FRAME_LAST : 0,
                                 .snapshot = serving->snapshot,
                                 .number = serving->sent,
                                 .index = serving->pinned,
                                 .bytes = ftk_buffer_span(serving_chunk(serving, serving->sent))});
    }
    return true;
}

static void
serving_turn(struct node *node, struct serving *serving)
{
    struct export_job *export;

    if (serving->wanted > serving->made || (serving->wanted == serving->made && serving->last)) {
        serving->dropped = true;
    } else if (!serving_send(node, serving)) {
        return;
    } else if (serving->last || serving->made >= serving->wanted + window_of(serving->group)) {
        serving->owed = false;
    } else if (node__due(node, node->serve_us / 1000) &&
               (export = node__job_new(node, sizeof(*export))) != NULL) {
        export->job.run = export_run;
        export->job.done = export_done;
        export->serving = serving;
        serving->busy = true;
        node__job_submit(&export->job, NODE_LANE_READ);
    }
}

static void
serving_free(struct serving **place)
{
    struct serving *serving = *place;

    *place = serving->next;
    serving->group->machine.ops->export_close(serving->export);
    for (size_t i = 0; i < NODE_SNAPSHOT_WINDOW_MAX; i++)
        ftk_buffer_release(&serving->chunks[i]);
    ftk_free(serving);
}

/* A member that has all chunks still needs the log behind them, until it is well within the
 * budget.  Else the log would be cut while it installs or catches up, and it would begin anew. */
static void
serving_follow(struct node *node, struct serving *serving)
{
    struct group *group = serving->group;
    const struct feed *feed = feed_find(group, serving->peer);
    uint64_t budget = node->log_budget / node->options.groups;

    if (feed == NULL || !feed_is_alive(group, feed))
        return;
    serving->asked_ms = node->now_ms;
    if (feed->match < serving->index) {
        serving->dropped = serving->index < group->log.base;
        return;
    }
    serving->index = feed->match;
    serving->dropped = group_log_weight(&group->log, feed->match, group->log.last) <= budget / 2;
}

void
servings_turn(struct node *node)
{
    for (struct serving **place = &node->servings, *serving; (serving = *place) != NULL;) {
        if (!serving->busy && !serving->dropped && serving->owed)
            serving_turn(node, serving);
        if (!serving->busy && !serving->dropped && serving->last)
            serving_follow(node, serving);
        if (!serving->busy &&
            (serving->dropped || node__due(node, serving->asked_ms + PATIENCE_MS)))
            serving_free(place);
        else
            place = &serving->next;
    }
}

uint64_t
servings_oldest(const struct group *group)
{
    uint64_t oldest = NEVER;

    for (const struct serving *serving = group->node->servings; serving; serving = serving->next) {
        if (serving->group == group && !serving->dropped)
            oldest = min_u64(oldest, serving->index);
    }
    return oldest;
}

bool
servings_drop(const struct group *group)
{
    bool some = false;

    for (struct serving *serving = group->node->servings; serving; serving = serving->next) {
        some |= serving->group == group;
        serving->dropped |= serving->group == group;
    }
    return some;
}

void
servings_close(struct node *node)
{
    while (node->servings != NULL)
        serving_free(&node->servings);
}

/* ---- who fetches ---- */

struct import_job {
    struct job job;
    struct group *group;
    enum fetch_state state; /* what it was begun for */
    struct payload *chunk;
    bool first, last, installed;
    struct machine_position position;
    struct members *members; /* a clone */
};

ftk_status
fetch_open(struct group *group)
{
    struct fetch *fetch = &group->fetch;
    struct machine_import left = {0};
    ftk_status rc = FTK_OK;

    if (group->machine.ops->import_left != NULL)
        rc = group->machine.ops->import_left(group->machine.state, group->id, &left,
                                             &fetch->bookmark);

    if (rc == FTK_OK && left.chunks > 0) {
        fetch->state = FETCH_INTERRUPTED;
        fetch->received = fetch->taken = left.chunks;
        fetch->index = left.index;
        fetch->last = left.ended;
        fetch->progress_ms = group->node->now_ms;
    }
    return rc;
}

void
fetch_close(struct group *group)
{
    for (struct fetch *fetch = &group->fetch; fetch->taken < fetch->received; fetch->taken++)
        payload_drop(fetch->chunks[fetch->taken % FETCH_CHUNKS]);
    ftk_buffer_release(&group->fetch.bookmark);
    ftk_free(group->fetch.members);
    group->fetch.members = NULL;
}

static void
fetch_give_up(struct group *group, const char *reason)
{
    struct fetch *fetch = &group->fetch;

    ftk_log(group->node->options.log, FTK_LOG_WARNING, "abandoning the snapshot of %s: %s",
            group_name(group).text, reason);
    fetch_close(group);
    fetch->state = FETCH_DISCARDING;
}

/* ---- room for two states ---- */

/*
 * The room without which a fetch is not begun.  An import fills its pages, and the source's may be
 * half empty, so half of what is offered is worth a try.  Where a try has failed it takes an eighth
 * more than that had, or an offer that is an eighth smaller; and twice the offer is always enough.
 */
static uint64_t
room_wanted(const struct shortage *shortage, uint64_t offered_bytes)
{
    if (shortage->rest_ms == 0 ||
        offered_bytes < shortage->offered_bytes - shortage->offered_bytes / 8)
        return offered_bytes / 2;
    return max_u64(offered_bytes / 2, min_u64(shortage->had_bytes + shortage->had_bytes / 8 + 1,
                                              2 * offered_bytes + SPARE_BYTES));
}

static bool
room_suffices(struct group *group, uint64_t index, uint64_t offered_bytes, uint64_t room_bytes)
{
    struct shortage *shortage = &group->shortage;
    uint64_t wanted = room_wanted(shortage, offered_bytes);
    uint64_t needed = max_u64(wanted, offered_bytes + SPARE_BYTES); /* so that it is sure to fit */
    char texts[3][FTK_NUMBER_TEXT_MAX];

    if (room_bytes >= wanted) {
        shortage->lacks_bytes = 0;
        return group->node->now_ms >= shortage->again_ms;
    }
    if (shortage->lacks_bytes == 0)
        ftk_log(group->node->options.log, FTK_LOG_WARNING,
                "waiting for disk space: a snapshot of %s needs up to %s in "
                "addition to the old data, but the disk has %s; free %s more, or empty this "
                "node and replace it",
                group_name(group).text, ftk_bytes_text(texts[0], needed),
                ftk_bytes_text(texts[1], room_bytes),
                ftk_bytes_text(texts[2], needed - room_bytes));
    shortage->lacks_bytes = needed - room_bytes;
    shortage->index = index;
    return false;
}

/* The rest is for limits that the host does not see, such as a quota. */
static void
room_ran_out(struct group *group)
{
    struct shortage *shortage = &group->shortage;
    struct node_space space = space_of(group->node);
    uint64_t taken = space.data_bytes - min_u64(space.data_bytes, group->fetch.data_bytes);

    shortage->had_bytes = min_u64(space.room_bytes, INT64_MAX) + taken;
    shortage->offered_bytes = group->fetch.offered_bytes;
    shortage->rest_ms = min_u64(max_u64(2 * shortage->rest_ms, REST_MS_MIN), REST_MS_MAX);
    shortage->again_ms = group->node->now_ms + shortage->rest_ms;
}

/* ---- chunks come ---- */

static void
fetch_begin(struct group *group, uint32_t peer, const struct frame *offer)
{
    struct node *node = group->node;
    struct fetch *fetch = &group->fetch;
    uint64_t offered_bytes = min_u64(offer->data_bytes, UINT64_MAX / 4);
    struct node_space space;

    if ((fetch->state != FETCH_NONE && fetch->state != FETCH_INTERRUPTED) ||
        offer->term != consensus_term(group->consensus) || group_leader(group) != peer ||
        group->applied.index >= offer->index || group->commit >= offer->index ||
        group_log_term(&group->log, offer->index) == offer->index_term)
        return;
    space = space_of(node);
    if (fetch->state == FETCH_INTERRUPTED) {
        ftk_log(node->options.log, FTK_LOG_INFO,
                "resuming the snapshot of %s after its first %" PRIu64 " chunks",
                group_name(group).text, fetch->received);
    } else if (room_suffices(group, offer->index, offered_bytes, space.room_bytes)) {
        fetch_close(group);
        *fetch = (struct fetch){0};
        ftk_log(node->options.log, FTK_LOG_INFO,
                "fetching a snapshot of %s from node %" PRIu32 ", whose log "
                "begins after entry %" PRIu64,
                group_name(group).text, peer, offer->index);
    } else {
        return;
    }
    fetch->state = fetch->last ? FETCH_INSTALLING : FETCH_RUNNING;
    fetch->source = peer;
    fetch->snapshot = ftk_random_next(&node->random);
    fetch->progress_ms = node->now_ms;
    fetch->offered_bytes = offered_bytes;
    fetch->data_bytes = space.data_bytes;
}

void
fetch_receive(struct group *group, uint32_t peer, const struct frame *frame)
{
    struct fetch *fetch = &group->fetch;

    if (frame->kind == FRAME_OFFER)
        fetch_begin(group, peer, frame);
    if (frame->kind == FRAME_OFFER || fetch->state != FETCH_RUNNING || fetch->last ||
        peer != fetch->source || frame->snapshot != fetch->snapshot)
        return;
    if (frame->kind == FRAME_GONE) {
        fetch_give_up(group, "its source has released it");
    } else if (frame->number == fetch->received &&
               fetch->received - fetch->taken < 2 * (uint64_t)window_of(group) - 1 &&
               payload_new(frame->bytes, &fetch->chunks[fetch->received % FETCH_CHUNKS]) ==
                   FTK_OK) {
        ftk_buffer_release(&fetch->bookmark);
        fetch->received++;
        fetch->index = frame->index;
        fetch->last = frame->flags & FRAME_LAST;
        fetch->ask_ms = 0;
        fetch->progress_ms = group->node->now_ms;
    }
}

static ftk_status
import_run(struct job *job)
{
    struct import_job *import = (struct import_job *)job;
    const struct node_machine_ops *ops = import->group->machine.ops;
    void *machine = import->group->machine.state;
    uint32_t shard = import->group->id;
    struct ftk_buffer note = {0};
    struct members members;
    ftk_status rc = FTK_OK;

    if (import->first || import->state == FETCH_DISCARDING)
        FTK_TRY(ops->import_begin(machine, shard));
    if (import->state == FETCH_RUNNING)
        FTK_TRY(ops->import_chunk(machine, shard, payload_span(import->chunk)));
    if (import->state == FETCH_INSTALLING) {
        FTK_TRY(ops->import_end(machine, shard));
        import->installed = true;
        FTK_TRY(ops->position(machine, shard, &import->position, &note));
        FTK_TRY(members_decode(ftk_buffer_span(&note), &members));
        FTK_TRY(members_clone(&members, &import->members));
    }
out:
    ftk_buffer_release(&note);
    return rc;
}

static void
import_installed(struct group *group, struct import_job *import)
{
    struct fetch *fetch = &group->fetch;
    const struct machine_position *at = &import->position;

    if (at->index != fetch->index || at->term == 0 || at->term > CONSENSUS_NUMBER_MAX) {
        node__check(group->node,
                    FTK_FAIL(FTK_CORRUPT, "the snapshot is not the one that was announced"));
        return;
    }
    fetch->state = FETCH_SETTLING;
    fetch->position = group->applied = *at;
    fetch->members = import->members;
    import->members = NULL;
    group->node->catalog_stale |= group->id == 1;
    node__finish_all(group->node, &group->waiters, NODE_UNKNOWN);
    node__observe(group,
                  (struct node_event){.kind = NODE_RESTORED, .index = at->index, .term = at->term});
}

static void
import_done(struct job *job)
{
    struct import_job *import = (struct import_job *)job;
    struct group *group = import->group;
    struct fetch *fetch = &group->fetch;
    /* A chunk is the source's word, and no fault of this node. */
    bool refused =
        job->status == FTK_INVALID && !import->installed && import->state != FETCH_DISCARDING;
    bool imported;

    if (refused)
        job->status = FTK_OK;
    imported = group_is_database(group) ? database_job_ended(job, import->installed)
                                        : apply_ended(job, import->installed);
    fetch->importing = false;
    if (imported && import->chunk != NULL)
        fetch->unsaved_bytes += import->chunk->size;
    if (fetch->state != import->state || job->node->stopped || group->database.dropped)
        return;
    if (job->status == FTK_NOSPACE && fetch->state == FETCH_RUNNING)
        room_ran_out(group);
    fetch->progress_ms = job->node->now_ms;
    if (refused || (!imported && fetch->state == FETCH_RUNNING))
        fetch_give_up(group, job->error.text);
    else if (imported && fetch->state == FETCH_DISCARDING)
        fetch->state = FETCH_NONE;
    else if (imported && fetch->state == FETCH_INSTALLING)
        import_installed(group, import);
    else if (imported && import->last)
        fetch->state = FETCH_INSTALLING;
}

static void
import_release(struct job *job)
{
    payload_drop(((struct import_job *)job)->chunk);
    ftk_free(((struct import_job *)job)->members);
}

bool
fetch_import(struct group *group)
{
    struct fetch *fetch = &group->fetch;
    struct import_job *import;

    /* No apply is under way, so this is the last word: the state never goes back. */
    if (fetch->state == FETCH_INSTALLING &&
        fetch->index <= max_u64(group->commit, group->applied.index))
        fetch_give_up(group, "the log has caught up");
    if (fetch->state == FETCH_NONE || fetch->state == FETCH_INTERRUPTED ||
        fetch->state == FETCH_SETTLING ||
        (fetch->state == FETCH_RUNNING && fetch->taken == fetch->received) ||
        (import = node__job_new(group->node, sizeof(*import))) == NULL)
        return false;
    import->job.run = import_run;
    import->job.done = import_done;
    import->job.release = import_release;
    import->group = group;
    import->state = fetch->state;
    if (fetch->state == FETCH_RUNNING)
        import->chunk = fetch->chunks[fetch->taken++ % FETCH_CHUNKS];
    import->first = fetch->state == FETCH_RUNNING && fetch->taken == 1;
    import->last = fetch->last && fetch->taken == fetch->received;
    fetch->importing = true;
    group__job_submit(group, &import->job,
                      group_is_database(group) ? NODE_LANE_READ : NODE_LANE_APPLY);
    node__due(group->node, group->node->now_ms + 1); /* to ask for the next chunk meanwhile */
    return true;
}

static void
fetch_ask(struct group *group)
{
    struct node *node = group->node;
    struct fetch *fetch = &group->fetch;
    struct peer *peer = peer_find(node, fetch->source);
    uint64_t patience_ms = group_leader(group) == fetch->source || group_leader(group) == 0
                               ? PATIENCE_MS
                               : DESERT_ELECTIONS * node->options.election_ms;

    if (peer == NULL || (!fetch->importing && node__due(node, fetch->progress_ms + patience_ms))) {
        fetch_give_up(group, "its source does not respond");
        return;
    }
    links_want_bulk(node, peer);
    if (!link_is_ready(peer->bulk_out)) {
        fetch->ask_ms = 0;
    } else if (node__due(node, fetch->ask_ms)) {
        fetch->ask_ms = node->now_ms + ASK_ELECTIONS * node->options.election_ms;
        bulk_send(group, fetch->source,
                  (struct frame){.kind = FRAME_FETCH,
                                 .snapshot = fetch->snapshot,
                                 .number = fetch->received,
                                 .bytes = ftk_buffer_span(&fetch->bookmark)});
    }
}

void
fetch_turn(struct group *group)
{
    struct fetch *fetch = &group->fetch;

    if (group->commit >= group->shortage.index)
        group->shortage.lacks_bytes = 0;
    if ((fetch->state == FETCH_RUNNING || fetch->state == FETCH_INTERRUPTED) &&
        fetch->received > 0 && fetch->index <= group->commit)
        fetch_give_up(group, "the log has caught up");
    if (fetch->state == FETCH_INTERRUPTED &&
        node__due(group->node, fetch->progress_ms + PATIENCE_MS))
        fetch_give_up(group, "no node offers the remaining chunks");
    if (fetch->state == FETCH_RUNNING && !fetch->last &&
        fetch->received - fetch->taken < window_of(group))
        fetch_ask(group);
    if (fetch->state == FETCH_SETTLING && group->checkpointed >= fetch->index) {
        fetch->state = FETCH_NONE;
        group->shortage = (struct shortage){0};
        group->node->counts.snapshots_installed++;
        ftk_log(group->node->options.log, FTK_LOG_INFO,
                "has installed a snapshot of %s at entry %" PRIu64, group_name(group).text,
                fetch->index);
        group_restore(group, &fetch->position, fetch->members);
        fetch_close(group);
        node__due(group->node, group->node->now_ms + 1);
    }
}
