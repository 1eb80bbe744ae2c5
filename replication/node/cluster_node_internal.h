/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/cluster_node_internal.h -- what the files of a node share.
 *
 * All of it belongs to the loop, but for the fields of a job between its submit and its done.
 */
#ifndef REPLICATION_NODE_INTERNAL_H
#define REPLICATION_NODE_INTERNAL_H

#include "ftk/mem.h"
#include "ftk/random.h"
#include "protocol/partitions/placement.h"
#include "replication/consensus.h"
#include "replication/node/cluster_node.h"
#include "replication/node/frame_format.h"
#include "replication/node/group_log.h"
#include "replication/node/node_overview.h"
#include "rfl/streams.h"

#define NEVER UINT64_MAX
#define PEERS_MAX ((size_t)2 * MEMBERS_CLUSTER_MAX) /* members, and those not known as removed */
#define REQUEST_WAIT_MS 10000                       /* after which a request is given up */
#define RETRY_MS 200                                /* of a write that found no room */
#define WINDOW_BYTES (UINT64_C(8) << 20) /* of entries that a member has not acknowledged */
#define BEHIND_BYTES (2 * WINDOW_BYTES)  /* of entries that a member lacks, or has to apply */

static inline uint64_t
min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t
max_u64(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Requests, first in, first out. */
struct queue {
    struct node_request *head, *tail;
};

/* The beginning of every job.  It is freed after `done`, or by node_close. */
struct job {
    struct node_job base;
    struct node *node;
    struct group *group;                /* that must outlive it (group__job_submit); or NULL */
    ftk_status (*run)(struct job *job); /* on the lane's thread */
    void (*done)(struct job *job);      /* the thread's last error is that of run */
    void (*release)(struct job *job);   /* may be NULL */
    ftk_status status;
    struct ftk_error error;
    struct job *before, *after;
};

/* ---- links ---- */

enum link_state {
    LINK_GREETING, /* the other's HELLO has not come */
    LINK_UP,
    LINK_ENDED, /* the next turn sends what is left, and closes it */
};

/* node_pacing.c has the terms. */
struct link_pacing {
    struct held_frame *held;
    size_t held_bytes, passed;          /* `passed`: data sent whole since the last piece */
    uint64_t acknowledged, asked, sent; /* bytes of data; receipts are due up to `asked` */
    uint64_t asked_ms, round_trip_ms;
    bool measured; /* the round trip is of this epoch */
    uint64_t period_start_ms, period_bytes, last_period_bytes;
    uint64_t sending, receiving; /* the numbers of the frames that travel in pieces */
    struct ftk_buffer pieces;    /* of the one that arrives */
};

struct node_link {
    struct node *node;
    struct node_link *next;
    void *socket;
    enum link_state state;
    bool dialed, bulk;
    bool identifies; /* it was dialed by node_identify */
    bool introduced; /* an embedded node has said on it that it is one */
    bool hello_owed; /* nothing is sent before it */
    uint32_t version;
    struct peer *peer; /* NULL: not known yet, or ended */
    struct ftk_buffer in, out;
    struct link_pacing pacing;
    size_t queued;   /* by the host, as of the last turn */
    uint64_t starts; /* of the peer, in its greeting */
    uint64_t heard_ms, sent_ms;
    uint64_t wanted_ms; /* when it was last needed; the node that dialed it closes it later */
};

/* The newest run of a peer that this node has met. */
struct sighting {
    uint64_t starts;
    struct frame_start start;
};

/* The quiet groups that this node shares with a peer (group_quiet.c). */
struct peer_pulse {
    uint64_t led, followed; /* digests of those that this node leads, and that the peer leads */
    uint64_t vouched_ms;    /* of the last pulse that matched */
    uint64_t heard_ms;      /* the same, or when pulses began to be expected */
    bool expected;          /* there are such groups */
    bool objects;           /* the next pulse has FRAME_WAKE */
};

enum { PEER_LINKS = 5 };

struct peer {
    uint32_t id; /* 0: the place is free */
    uint8_t uuid[MEMBERS_UUID_BYTES];
    char peer_address[MEMBERS_ADDRESS_MAX], client_address[MEMBERS_ADDRESS_MAX];
    bool wanted;    /* this node needs a link to it, and keeps one up */
    bool announced; /* the addresses are its own word or an operator's, not the configuration's */
    union {
        struct {
            struct node_link *link, *bulk_in, *bulk_out; /* up */
            struct node_link *dialing, *bulk_dialing;
        };
        struct node_link *links[PEER_LINKS];
    };
    uint32_t version;               /* of frames, by its last greeting; 0: there was none */
    uint64_t epoch;                 /* of its catalog, by its last report */
    bool embedded;                  /* likewise: node_options.embedded */
    uint64_t dial_ms, bulk_dial_ms; /* not before */
    uint64_t greeting_ms;           /* from the last dial that was answered to that answer */
    struct peer_pulse pulse;
    struct sighting seen;
    uint64_t earlier[FRAME_STARTS_MAX - 1]; /* nonces of the runs before it, by its greeting */
};

/* ---- groups ---- */

/* How far a replica's log is behind the commit index (group_health.c). */
struct lag_watch {
    uint64_t index, noted_ms; /* the commit index that it waits for, and since when */
    uint64_t reached_ms;      /* it has all that was committed then; 0: it is not known */
};

/* What a leader knows of another member, and sends it. */
struct feed {
    uint32_t id;
    bool voter;     /* in the newest configuration */
    bool distant;   /* a standby of a large group, which gets few frames (group_voters.c) */
    uint64_t told;  /* the commit index in the last frame that it was sent */
    uint64_t match; /* it has the leader's log up to here, durable */
    uint64_t sent;  /* the entries up to here are on their way */
    bool probing;   /* it is not known whether it has `sent`: no entries go until it says so */
    uint64_t sent_before; /* `sent` before the last frame with entries, which its link may hold */
    bool lacks_base, full, behind, stalled, cramped;
    bool is_empty;     /* its log has neither an entry nor a snapshot */
    uint64_t lacks_ms; /* since when it lacks the base */
    bool outrun;       /* the log was compacted past its snapshot, and it has not caught up since */
    bool quiet;        /* it has been told that the group is quiet */
    bool beat;         /* a frame is to go, with entries or without */
    uint64_t heard_ms, sent_ms;
    uint64_t entries_ms; /* when it was last sent entries */
    uint64_t wall_ms; /* its clock as heard at heard_ms, or the leader's then if that was behind */
    struct lag_watch lag;
    uint64_t round;                     /* the last round of reads that it has confirmed */
    uint64_t index_asked, index_served; /* its reads that wait for a round, and that are in one */
    uint64_t borrows_ms; /* until then it counts as a writer, and gets all news at once */
    bool loading;
    uint64_t load_ms; /* not before */
    uint64_t loaded_first;
    size_t loaded_count;
    struct payload **loaded; /* entries that were read back for it */
};

enum { HELD_MAX = 4 * MEMBERS_MAX };

struct freshness {
    uint64_t index, at_ms; /* at this time no more than this was committed */
};

enum fetch_state {
    FETCH_NONE,
    FETCH_INTERRUPTED, /* a start has found chunks; it goes on when a snapshot is offered */
    FETCH_RUNNING,
    FETCH_INSTALLING, /* all chunks are imported */
    FETCH_SETTLING,   /* installed; the log goes on from it after a checkpoint */
    FETCH_DISCARDING,
};

#define FETCH_CHUNKS ((size_t)2 * NODE_SNAPSHOT_WINDOW_MAX)

struct fetch {
    enum fetch_state state;
    uint32_t source;
    uint64_t snapshot, index;
    uint64_t received; /* chunks */
    uint64_t ask_ms, progress_ms;
    uint64_t taken; /* by the import; the others wait in `chunks`, a ring */
    struct payload *chunks[FETCH_CHUNKS];
    struct ftk_buffer bookmark; /* of the import that a start has found, until a chunk follows it */
    uint64_t offered_bytes;
    uint64_t data_bytes;    /* of this node, when it began */
    uint64_t unsaved_bytes; /* of the chunks that no checkpoint has */
    bool last, importing;
    struct machine_position position; /* FETCH_SETTLING: these two are the snapshot's */
    struct members *members;
};

/* What is known of the room for a snapshot that the group needs. */
struct shortage {
    uint64_t lacks_bytes; /* not 0: it waits for room */
    uint64_t index;       /* ... unless its log gets this entry after all */
    /* Of the last fetch that has filled the disk: the room that it had, and what was offered. */
    uint64_t had_bytes, offered_bytes;
    uint64_t rest_ms, again_ms;
};

struct transfer {
    uint32_t to; /* 0: none is under way; while one is, no entries are made */
    bool asked;  /* that member has been told to take over */
    uint64_t until_ms, again_ms;
};

/* A shard's time while the leader advances it by the monotonic clock (group_clock.c). */
struct group_clock {
    uint64_t term;              /* in which this node last found that time ahead */
    uint64_t base_ms, since_ms; /* the shard's time at a monotonic time; base 0: not advancing */
};

/* A leader's log write, timed against its followers (group_disk.c). */
struct disk_watch {
    uint64_t term;
    uint64_t index;        /* the last entry of the write; 0: none is being timed */
    uint64_t since_ms;     /* when the write began */
    uint64_t followers_ms; /* when a quorum of followers had that entry; NEVER: not yet */
    uint32_t late_writes;  /* in a row */
};

/* What only the group of a database has. */
struct group_database {
    struct catalog_database entry;
    struct payload *members; /* entry.members borrows from it */
    uint64_t writer_term;    /* as the machine was last told, like `leader` */
    uint32_t leader;
    bool busy, saving;   /* a job opens, applies or imports; a job writes a checkpoint */
    bool full;           /* the last job lacked space or memory */
    bool cramped;        /* as of its last turn */
    bool reverts;        /* its unconfirmed commits keep it from compacting a full log */
    uint64_t spent_term; /* it has undone commits of this term, and accepts no more writers in it */
    bool dropped;
    uint64_t commit_told, entry_ms; /* of the last empty frames; of the last proposal */
    uint64_t expects_ms;            /* until then more commits are expected (node_commits_expect) */
    uint64_t gather_ms;             /* the queued ones wait for them until then; 0: none waits */
    uint64_t retry_ms, moved_ms, checkpoint_ms, save_retry_ms, apply_ms;
    uint64_t health_ms;       /* of the next check; 0 once the engine has woken the node */
    uint64_t saved_at;        /* node.appended when a checkpoint last had all that is applied */
    uint64_t trimmed;         /* the sum of the applied and checkpointed indexes at the last trim */
    uint64_t full_ms;         /* until then it counts as full, because a writer has lacked space */
    uint64_t hold_ms;         /* until then it keeps its log for continuous backups */
    struct loan_report loans; /* of the last turn */
};

/* Linearizable reads on followers (group_relay.c). */
struct group_relay {
    struct queue waiting, asking; /* on a follower; `asking` share the question `number` */
    uint64_t number, ask_ms;
    struct node_request barrier; /* on the leader: it serves the questions of all followers */
    bool submitted;
};

struct group_quiet {
    struct group *next;   /* in the list of active groups */
    bool listed;          /* it is in that list */
    uint32_t leader;      /* 0: the group is not quiet */
    uint64_t pause_ms;    /* until then it skips its turns between heartbeats */
    uint64_t term, index; /* the current term and the last index */
    uint64_t since_ms;    /* when they last changed, or the group last woke */
};

/* What only the group of a partition has. */
struct group_partition {
    const struct layout_database *database; /* both are in the node's layout; NULL after a drop */
    const struct layout_partition *layout;
    uint64_t schema_version;
    uint64_t reported_term, reported_index; /* of its leadership and its configuration */
    uint64_t lead_term;
    uint64_t return_ms;      /* when it may hand leadership to the preferred node */
    uint32_t returns;        /* recent times that it has led instead of that node */
    uint32_t revivals_heard; /* the most that a frame's term has shown */
    uint64_t wary_ms;        /* until then it wins no election without the newest catalog */
};

struct group {
    struct node *node;
    struct group *next; /* shards come first, then databases */
    uint32_t id, stream;
    uint32_t jobs; /* that refer to it */
    struct group_quiet quiet;
    struct node_machine machine; /* ops NULL: a database that is not open yet */
    struct group_database database;
    struct group_partition partition;
    uint64_t held_since; /* node.appended less its own share, when its log last held nothing old */
    struct consensus *consensus; /* NULL: the node is no member yet */
    struct group_log log;
    uint64_t durable, commit, checkpointed;
    uint64_t writing_last; /* the write that is under way makes the log durable up to here */
    uint64_t keep;         /* every member has the entries up to here */
    uint64_t roomy_ms;     /* when the node last had room */
    struct machine_position applied;

    /* Frames wait here until the write that has term and vote is durable. */
    uint64_t save_write;
    uint32_t held_count;
    struct {
        uint32_t peer;
        struct frame frame;
    } held[HELD_MAX];

    uint64_t lead_term;  /* that it leads; 0: it does not */
    uint64_t lead_index; /* of its first entry in that term */
    uint64_t beat_ms, beat_commit;
    uint32_t leader_told; /* to the operator */
    uint64_t led_ms;      /* when it last knew of a leader */
    struct feed *feeds;
    uint32_t feed_count;
    struct transfer transfer;
    struct group_clock clock;
    struct disk_watch disk;

    struct queue proposals; /* writes that are in no entry yet */
    uint64_t proposal_bytes, entry_ms;
    struct queue waiters; /* writes in entries, by term and index */
    uint64_t answered;    /* the last entry whose writes were answered before it was applied */
    uint64_t answered_ms; /* ... and when */

    struct queue reads, reads_asking, reads_confirmed, reads_local;
    uint64_t round, round_ms;
    struct group_relay relay;
    struct freshness fresh, fresh_next, fresh_newest;
    struct lag_watch lag;

    struct fetch fetch;
    struct shortage shortage;
};

/* ---- the node ---- */

/* Why a node must never serve again.  The values are flags of its record. */
enum identity_ban { BAN_NONE = 0, BAN_OLD_COPY = 2, BAN_REPLACED = 4 };

struct identity {
    uint8_t uuid[MEMBERS_UUID_BYTES], cluster[MEMBERS_UUID_BYTES];
    uint32_t id;
    uint32_t version; /* of the cluster */
    bool founder;
    enum identity_ban ban;
    uint64_t starts;
    uint32_t start_count;
    struct frame_start history[FRAME_STARTS_MAX]; /* the last is this run */
};

/* Changes for one write of the log, and the payloads that they borrow from. */
struct batch {
    struct rfl_change *changes;
    struct payload **payloads;
    size_t count, capacity, done;
    size_t deferred; /* the first changes, which no commit waits for */
    uint64_t due_ms; /* when those are written even if no other change follows */
    bool has_groups;
    bool awaited; /* a change has moved to an earlier write, so this one is due even if empty */
};

struct node_quiet {
    struct group *active;       /* the groups that take turns */
    uint64_t beat_ms, sweep_ms; /* of the next ones */
    uint64_t checked_ms;        /* when pulses last showed that its quiet groups have a quorum */
    uint64_t members_index;     /* of the first group's committed configuration */
    bool changed;               /* the peers' digests are out of date */
    bool restless;              /* as of the last turn */
};

struct node_reports {
    uint64_t term, hash;        /* of group 1, and of the last report that this node sent in it */
    uint64_t due_ms, repeat_ms; /* of the next report if it differs, and if it does not */
    struct overview overview;
    uint64_t lead_term; /* in which this node has collected the overview's nodes; or 0 */
    uint32_t capacity;  /* of its partitions */
    bool arrived, wanted;
    uint64_t arrived_ms, renewed_ms, ask_ms, introduce_ms;
};

/* What the cluster's leader knows about splits (node_splits.c). */
struct node_splits {
    uint32_t groups[2]; /* the successors that have reported these stages */
    enum node_split_stage stages[2];
    uint64_t commits[2]; /* their commit indexes at that time */
    char problem[LAYOUT_PROBLEM_MAX + 1];
    uint32_t watched; /* the split that `seals`, `term` and `alive_ms` belong to */
    bool seals;
    uint64_t term, alive_ms;
    uint64_t rest_ms; /* until then, no split begins automatically */
};

struct node_placement {
    uint64_t due_ms, next_ms; /* of the next review of the layout, at the latest and the earliest */
    uint64_t yield_ms;        /* until then, other changes of the catalog go first */
    bool moving;
    struct node_splits splits;
};

/* An operator has moved the cluster's leadership away from this node (group_members.c). */
struct node_yield {
    uint32_t to;
    uint64_t until_ms;  /* it hands over its databases and partitions until then, */
    uint64_t return_ms; /* and takes no partition back before then */
};

enum { COMPLAINTS_MAX = 16, GROUP_HINTS = 1024 };

struct node {
    struct node_options options;
    char peer_address[MEMBERS_ADDRESS_MAX], client_address[MEMBERS_ADDRESS_MAX];
    struct ftk_random random;
    uint64_t now_ms, wake_ms;
    uint64_t dazed_ms; /* until then, what it hears and believes may be from before a pause */
    bool stopped, retiring;
    uint64_t retire_ms;
    struct ftk_error failure;
    struct node_status counts;
    struct job *jobs;
    struct queue finished, reads_more;
    uint64_t request_count, read_bytes;
    uint32_t loop_read_tries; /* in this turn */
    struct ftk_buffer scratch;

    struct identity identity;
    uint64_t identity_write; /* that no HELLO may overtake */
    uint64_t remember_ms;    /* when the peers' positions are next written down */

    struct batch gathering, writing;
    uint64_t writes_begun, writes_done;
    bool log_busy, log_full;
    uint64_t log_since_ms, log_retry_ms;

    bool apply_busy, apply_full, import_next;
    uint64_t apply_since_ms, apply_retry_ms;
    bool checkpoint_busy, checkpoint_full;
    uint64_t checkpoint_ms, checkpoint_retry_ms;
    uint64_t checkpoint_at; /* `appended` when the shards last had nothing to checkpoint */
    bool cramped;           /* as the host has said */
    uint64_t cramped_ms;    /* it is not asked again before */
    struct node_disk disk;
    uint64_t log_budget; /* options.log_bytes_max, or less on a small disk */

    struct node_link *links;
    uint64_t links_ms; /* until then no link or peer needs attention */
    struct peer peers[PEERS_MAX];
    uint32_t peer_end;              /* all places from here on are free */
    uint16_t peer_hints[PEERS_MAX]; /* by id modulo PEERS_MAX: where that peer was last found */
    bool members_changed;
    struct {
        uint64_t hash, at_ms;
    } complaints[COMPLAINTS_MAX];
    uint32_t complaint_next;

    struct tail_report *tail_reports; /* node_tail.h */
    size_t tail_report_count;

    struct serving *servings;
    uint64_t serve_us; /* the rate allows the next chunk at this time */

    struct group *groups;                   /* the shards; groups[0] is group 1 */
    struct group *group_hints[GROUP_HINTS]; /* by id modulo their number; never a dropped one */
    struct group *dropped;                  /* databases whose files are not removed yet */
    uint64_t appended;                      /* weight of all entries of this run */
    bool databases_full;
    struct node_quiet quiet;

    struct node_reports reports;
    struct node_placement placement;
    struct node_yield yield;
    bool catalog_is_recent; /* it has acted on the newest catalog at some time in this run */
    struct layout layout;   /* of `catalog` */
    struct ftk_buffer catalog;
    bool catalog_stale, catalog_loading;    /* a newer one is applied; a checkpoint job reads it */
    uint64_t catalog_term, catalog_index;   /* of the last one that this node proposed */
    struct node_note notes[NODE_NOTES_MAX]; /* received, and not taken yet */
    uint32_t note_count;
    uint64_t version_greeted; /* the highest cluster version in an accepted greeting */
    bool deriving;            /* a job derives the key for another node's sample */

    struct {
        char address[MEMBERS_ADDRESS_MAX];
        uint64_t dial_ms; /* not before */
        uint64_t kept_ms; /* until then, no other address takes its place */
        bool wanted, answered;
        struct member member;
        uint8_t version; /* the highest that the new node supports; 0: it has not said */
        char refusal[FTK_ERROR_TEXT_MAX]; /* not empty: the answer is that the secrets differ */
    } identify;
};

#define EACH_GROUP(node, group)                                                                    \
    for (struct group *group = (node)->groups; group != NULL; group = group->next)
#define EACH_DATABASE(node, group)                                                                 \
    for (struct group *group = (node)->groups[(node)->options.groups - 1].next; group != NULL;     \
         group = group->next)
#define EACH_ACTIVE(node, group)                                                                   \
    for (struct group *group = (node)->quiet.active; group != NULL; group = group->quiet.next)
#define EACH_SHARD(node, group)                                                                    \
    for (struct group *group = (node)->groups; group < (node)->groups + (node)->options.groups;    \
         group++)

static inline bool
group_is_database(const struct group *group)
{
    return group->id >= CATALOG_ID_FIRST;
}

static inline bool
node__has_databases(const struct node *node)
{
    return node->groups[node->options.groups - 1].next != NULL;
}

static inline bool
group_is_partition(const struct group *group)
{
    return group->database.entry.partitions != 0;
}

/* cluster_node.c */
void node__clock(struct node *node);
/* Has the time come?  If not, the next turn is no later. */
bool node__due(struct node *node, uint64_t at_ms);
/* Unless the status is FTK_OK, the node stops for good with the thread's last error. */
bool node__check(struct node *node, ftk_status status);
bool node__lacks_room(const struct node *node);
bool node__is_stalled(const struct node *node);
void node__observe(struct group *group, struct node_event event);
/* A warning that is not repeated for some time. */
void node__complain(struct node *node, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void *node__job_new(struct node *node, size_t size); /* zeroed; NULL: the node has stopped */
void node__job_submit(struct job *job, enum node_lane lane);
void group__job_submit(struct group *group, struct job *job, enum node_lane lane);
void group_abandon(struct group *group); /* it takes no part any more: its requests are answered */
void group_release(struct group *group);
void queue_add(struct queue *queue, struct node_request *request);
struct node_request *queue_take(struct queue *queue);  /* NULL: it is empty */
void queue_move(struct queue *to, struct queue *from); /* all, behind those of `to` */
void node__finish(struct node *node, struct node_request *request, enum node_outcome outcome);
void node__finish_all(struct node *node, struct queue *queue, enum node_outcome outcome);
/* Those at the head whose deadline has come. */
void node__finish_late(struct node *node, struct queue *queue, enum node_outcome outcome);

/* node_space.c */
void room_turn(struct node *node);
void room_database_turn(struct group *group);
bool group_is_cramped(const struct group *group);   /* this node's replica */
uint64_t node__free_bytes(const struct node *node); /* beyond the reserve; UINT64_MAX: not known */

/* node_identity.c */
ftk_status identity_open(struct node *node);
uint64_t identity_save(struct node *node); /* the write that has it */
void identity_turn(struct node *node);
void identity_hello(const struct node *node, const struct peer *to, struct frame_hello *hello_out);
/* It is of a run that is over, and has been overtaken by the greeting of a later one. */
bool identity_is_late(struct node *node, const struct frame_hello *hello);
/* The peer that a HELLO is from; or NULL, with a reason and the thread's last error.  With
 * FRAME_LATER the link ends without a refusal. */
struct peer *identity_judge(struct node *node, const struct frame_hello *hello,
                            enum frame_reason *reason_out);
void identity_refused(struct node *node, uint32_t by, enum frame_reason reason);
/* The node at `address`, which is that of a member, has reported this successor. */
void identity_replaced(struct node *node, const char *address, const uint8_t *successor);
void identity_note_position(struct node *node, struct peer *peer, uint64_t position);
uint64_t *identity_position(struct node *node);

/* node_secret.c */
struct ftk_span secret_sample(const struct node *node); /* empty: it is not encrypted */
/* errors: FTK_BAD_SECRET; FTK_WOULDBLOCK (end the link, and the sender will dial again). */
ftk_status secret_sample_check(struct node *node, struct ftk_span sample, const char *sender);

/* node_links.c */
struct peer *peer_find(struct node *node, uint32_t id); /* NULL: none */
struct peer *peer_add(struct node *node, uint32_t id);  /* or find; NULL: too many */
bool link_is_ready(const struct node_link *link);       /* NULL is not */
/* Has every member greeted this node with at least this version?  A silent member may have only
 * FRAME_VERSION_MIN, so no request may fail because this is false. */
bool peers_have_version(const struct node *node, uint32_t version);
/* May the group send another large frame?  It has one held at a time, so groups take turns. */
bool link_takes_data(const struct node_link *link, uint32_t group);
void link_add(struct node_link *link, struct frame *frame); /* without any limit or pacing */
/* Frames may be lost: on a link that is not ready or too far behind, this one is. */
void link_send(struct node_link *link, struct frame frame);
void links_want_bulk(struct node *node, struct peer *peer);
void links_turn(struct node *node);
void links_flush(struct node *node);
void links_end(struct node *node);

/* node_pacing.c */
/* Count or hold the frame of data that ends link->out, and begins at `place`. */
void pacing_admit(struct node_link *link, uint32_t group, size_t place);
struct held_frame *pacing_last_held(const struct node_link *link, uint32_t group); /* or NULL */
void pacing_send(struct node_link *link); /* add to link->out what the window allows */
void pacing_receipt_receive(struct node_link *link, const struct frame *receipt);
/* true: link->pacing.pieces is a complete frame. */
bool pacing_piece_receive(struct node_link *link, const struct frame *piece);
void pacing_release(struct node_link *link);

/* node_log.c: `change` borrows from `payload`.  Returns the write that will have it. */
uint64_t log_queue(struct node *node, struct rfl_change change, struct payload *payload);
/* A state record, from node->scratch. */
uint64_t log_queue_state(struct node *node, struct rfl_change change);
/* The changes queued since `gathering` had `count` may wait briefly to share a later sync. */
void log_defer(struct node *node, size_t count);
void log_turn(struct node *node);
ftk_status log_write_now(struct node *node); /* at the open */
void log_close(struct node *node);
/* On a lane's thread: entries from `first` on into payloads[0..count). */
ftk_status log_load(struct node *node, uint32_t stream, uint64_t first, size_t count,
                    struct payload **payloads);

/* group_open.c */
ftk_status group_open(struct group *group);
/* Its machine is open.  `fresh`: it is new to this node, and its stream is not read. */
ftk_status group_open_database(struct group *group, bool fresh);
void group_join(struct group *group); /* the node has just become a member */
/* The state machine has a checkpoint at this entry: the log goes on from there, if it lacks it. */
void group_restore(struct group *group, const struct machine_position *at,
                   const struct members *members);
/* A leader whose log is durable becomes a follower, as after a restart. */
void group_resign(struct group *group);
uint64_t group_save(struct group *group); /* the write that has its state record */

/* group_found.c */
/* Can the directory's contents found a cluster?  If they come from a recovery, that cluster
 * succeeds the one whose id predecessor_out gets. */
ftk_status found_check(const struct node *node, uint8_t predecessor_out[MEMBERS_UUID_BYTES],
                       bool *succeeds_out);
/* On the founder, while the group's log is empty: create its first state, unless that is done. */
ftk_status group_found(struct group *group, bool *founded_out);

/* group.c */
struct group_name {
    char text[sizeof("partition ") + PARTITION_NAME_BYTES];
};
/* For messages: "database shop", "partition shop.3", or "group 1" for a shard. */
struct group_name group_name(const struct group *group);
const struct members *group_members(const struct group *group);
const struct members *group_members_committed(const struct group *group);
bool group_is_current(const struct group *group); /* it leads, and has committed in its term */
uint32_t group_leader(const struct group *group);
/* Act on a step whose entries, if it has any, are a barrier. */
void group_step(struct group *group, ftk_status status, const struct consensus_step *step);
void group_propose(struct group *group, enum machine_entry_type type, struct ftk_span bytes,
                   const struct members *members);
void group_send(struct group *group, uint32_t peer, struct frame frame);
bool group_may_send(const struct group *group);
bool group_knows_entry(const struct group *group, uint8_t type);
/* errors: FTK_CORRUPT, FTK_INVALID (the frame is refused). */
ftk_status group_receive(struct group *group, struct peer *from, const struct frame *frame);
void group_lead_end(struct group *group);
void group_written(struct group *group);
void group_link_changed(struct group *group, uint32_t peer, bool up);
void group_turn(struct group *group);

/* group_feed.c */
struct feed *feed_find(struct group *group, uint32_t id); /* NULL: none */
bool feed_is_alive(const struct group *group, const struct feed *feed);
/* The members or the lead have changed; new feeds probe at `guess`. */
void feeds_renew(struct group *group, uint64_t guess);
void feeds_close(struct group *group);
void feed_answered(struct group *group, uint32_t id, const struct frame *appended);
bool feeds_lag(const struct group *group); /* a member that could catch up is behind */
/* The node's clock; a leader's as far as a majority of the voters bears it out. */
uint64_t feeds_quorum_wall_ms(const struct group *group);
/* The time for entries and reads: the later of that clock and clock_floor_ms. */
uint64_t feeds_wall_ms(const struct group *group);
bool feeds_await_checkpoint(const struct group *group); /* before a snapshot is offered */
void feeds_beat(struct group *group);
void feeds_turn(struct group *group);

/* group_quiet.c */
void groups_turn(struct node *node);     /* of the active groups */
void group_stir(struct group *group);    /* it gets a turn, and stays quiet if it is */
void group_wake(struct group *group);    /* it gets turns and heartbeats for an election timeout */
void quiet_forget(struct group *group);  /* it takes no more turns */
void quiet_credit(struct group *group);  /* before the group's timers are used */
void quiet_stepped(struct group *group); /* after each step of its consensus */
void quiet_beat(struct group *group);    /* at each heartbeat of a leader */
/* After an APPEND from the leader. */
void quiet_appended(struct group *group, const struct frame *append, uint32_t from);
uint64_t quiet_fresh_ms(const struct group *group, struct freshness mark); /* its at_ms by now */
void pulse_receive(struct node *node, struct peer *peer, const struct frame *pulse);

/* group_health.c */
void lag_note(struct lag_watch *watch, uint64_t durable, uint64_t commit, uint64_t now_ms);
bool feed_lags(const struct group *group, const struct feed *feed);
enum node_replica_state group_replica_state(const struct group *group, uint64_t now_ms);

/* group_clock.c */
uint64_t clock_floor_ms(const struct group *group); /* 0: the wall clocks alone set the time */
void clock_beat(struct group *group);               /* at each heartbeat of a leader */

/* group_disk.c: at each turn of a leader.  true: a write has just shown that its disk is slow. */
bool disk_turn(struct group *group);

/* group_write.c */
bool writes_submit(struct group *group, struct node_request *request);
bool writes_may_propose(const struct group *group);
void writes_turn(struct group *group);
void writes_lead_ended(struct group *group);
/* The index of an entry, made now, that brings the clock up to keys that are due; or 0. */
uint64_t writes_tick_for_reads(struct group *group);

/* group_read.c */
bool reads_submit(struct node *node, struct node_request *request);
void reads_receive(struct group *group, uint32_t peer, const struct frame *frame);
void reads_lead_ended(struct group *group);
bool reads_may_vouch(const struct group *group);
void reads_note_commit(struct group *group, uint64_t commit);
uint64_t reads_stale_ms(const struct group *group, uint64_t now_ms);
void reads_turn(struct group *group);
void reads_more_turn(struct node *node);

/* node_apply.c */
void apply_turn(struct node *node);
uint64_t apply_last(const struct group *group); /* the last entry that the next job takes */
/* A job of the apply lane has ended.  false: it has failed; unless it has `changed` the state
 * it may be made again later. */
bool apply_ended(struct job *job, bool changed);
void checkpoint_turn(struct node *node);
void release_turn(struct group *group);

/* node_tail.c */
uint64_t tail_time_ns(const struct group *group); /* for a new entry */
void tail_resume(struct group *group);            /* at a start */
/* The entries from `first` on have arrived in a frame with this commit index. */
void tail_note_late(struct group *group, uint64_t first, uint64_t commit);
uint64_t tail_release_max(const struct group *group); /* NEVER: no backup needs its log */

/* group_snapshot.c */
ftk_status fetch_open(struct group *group); /* at a start */
void fetch_close(struct group *group);
void fetch_receive(struct group *group, uint32_t peer, const struct frame *frame);
void fetch_turn(struct group *group);
bool fetch_import(struct group *group);            /* has it taken the apply lane? */
uint64_t serving_bytes(const struct group *group); /* for an offer */
void serving_asked(struct group *group, uint32_t peer, const struct frame *fetch);
uint64_t servings_oldest(const struct group *group); /* index of a snapshot; NEVER: none */
bool servings_drop(const struct group *group);       /* false: none is left */
void servings_turn(struct node *node);
void servings_close(struct node *node);

/* group_members.c */
bool group_takes_requests(struct group *group); /* else they are sent to the leader */
bool group_is_handing_over(const struct group *group);
uint32_t members_heir(struct group *group); /* that node.yield makes its next leader; 0: none */
void members_turn(struct group *group, bool beat);
void members_lead_asked(struct group *group, uint32_t peer);
bool members_can_spare(struct group *group, uint32_t id, bool all);
bool members_has_caught_up(struct group *group, uint32_t id); /* on the leader */
/* As far as this node knows, the member has its role in every group that follows the first; or,
 * without `stays`, all have removed it. */
bool members_others_agree(const struct node *node, uint32_t id, bool stays);

/* group_voters.c */
/* The first group has committed that the member is not to vote in `group`. */
bool voters_exclude(const struct group *group, uint32_t id);
bool voters_are_chosen(const struct node *node); /* the cluster version has standbys */
/* On the leader of group 1: make the next change of standbys in `members`, and describe it.
 * NULL: there is none. */
const char *voters_advance(struct group *first, struct members *members, uint32_t *id_out);
bool voters_is_distant(const struct group *group, const struct feed *feed);
uint64_t voters_slack_ms(const struct group *group); /* that this node allows a silent leader */

/* node_catalog.c */
struct group *group_find(const struct node *node, uint32_t id);  /* NULL: none */
ftk_status catalog_open(struct node *node);                      /* at a start, after the shards */
void catalog_adopt(struct node *node, struct ftk_buffer *newer); /* a checkpoint has it; moved */
void catalog_asked(struct node *node, uint32_t peer, const struct frame *frame);
/* On the leader of group 1.  errors: FTK_INUSE (ask again). */
ftk_status catalog_version_require(struct node *node);
/* The steps of a change, on the leader of group 1.  errors: FTK_INUSE (ask again),
 * FTK_EXISTS. */
ftk_status catalog_change_check(struct node *node);
ftk_status catalog_absence_check(const struct node *node, const char *name);
void catalog_propose(struct node *node, const struct ftk_buffer *next);
ftk_status catalog_leader_ask(struct node *node, struct frame frame); /* on any other node */
void catalog_turn(struct node *node);
void catalog_close(struct node *node);

/* node_placement.c: on the leader of group 1 */
bool node__reaches(struct node *node, uint32_t id); /* it is this node, or has a link to it */
bool node__reaches_quorum(struct node *node, const uint32_t *ids, uint32_t count);
uint32_t placement_copies_max(const struct node *node);     /* that one node can host */
ftk_status placement_stream_check(const struct node *node); /* for one more database: FTK_TOOBIG */
ftk_status placement_drop(struct node *node, uint32_t id);
void placement_schema_asked(struct node *node, const struct frame *frame);
/* Can the other members take over the copies of this one?  errors: FTK_INUSE, FTK_STATE. */
ftk_status placement_may_lose(struct node *node, uint32_t id);
ftk_status placement_may_replace(struct node *node, uint32_t id);  /* no quorum: FTK_STATE */
bool placement_has_released(const struct node *node, uint32_t id); /* no copy is left on it */
bool placement_has_inherited(struct node *node, const struct member *heir);
/* The heir is embedded, and the other nodes have too few zones for its copies.  It logs that. */
bool placement_refuses_heir(struct node *node, const struct member *heir);
void placement_hasten(struct node *node); /* a report has arrived */
void placement_turn(struct node *node);

/* node_repair.c: on the leader of group 1 */
/* Mark the members that are lost, and plan their copies on the others.  errors: FTK_NOMEM. */
ftk_status repair_plan(struct node *node, struct layout *layout,
                       const struct placement_nodes *members);
bool repair_is_lost(const struct node *node, uint32_t id);

/* ---- node_splits.c ---- */

void splits_receive(struct node *node, const struct frame *frame);
/* Returns true if it has sealed, ended or cancelled a split. */
bool splits_advance(struct node *node, struct layout *layout,
                    const struct placement_nodes *members);
void splits_begin(struct node *node, struct layout *layout);
ftk_status splits_edit(struct node *node, struct layout *layout,
                       const struct node_plan_change *change);

/* node_revival.c; those that return a bool accept any group */
/* On the leader of group 1.  errors: FTK_NOTFOUND, FTK_STATE. */
ftk_status revival_plan(struct node *node, struct layout *layout,
                        const struct node_plan_change *change);
/* Likewise: the partition has a leader, although most of its copies may be down. */
bool revival_lacks_voters(const struct node *node, const struct layout_database *database,
                          uint32_t n);
bool revival_ignores(struct group *group, const struct frame *frame);
bool revival_needs_checkpoint(const struct group *group); /* before it offers a snapshot */
bool revival_is_due(const struct group *group); /* this copy is a survivor, and has yet to act */
void revival_turn(struct group *group);
void revival_discard_log(const struct group *group); /* the node's new layout lacks this copy */
/* As partition_advance: give a copy that a revival has emptied its vote again. */
const char *revival_advance(struct group *group, struct members *members, uint32_t *id_out);

/* node_reports.c */
ftk_status reports_receive(struct node *node, uint32_t from, const struct frame *frame);
void reports_hasten(struct node *node);
void reports_turn(struct node *node);
void reports_close(struct node *node);

/* group_partition.c; those that return a bool or a number accept any group */
/* The first configuration.  errors: FTK_WOULDBLOCK (group 1 lags), FTK_NOMEM. */
ftk_status partition_founders(const struct group *group, struct ftk_buffer *bytes);
/* A configuration in which these nodes, one for each copy, vote.  errors: FTK_WOULDBLOCK. */
ftk_status partition_members(const struct group *group, const uint32_t *ids,
                             struct members *members_out);
uint64_t partition_first_term(const struct group *group); /* of a copy without a log */
bool partition_ignores(const struct group *group, const struct frame *frame);
bool partition_needs_checkpoint(const struct group *group);
/* On the leader: make the next change of a move in `members`, and describe it; NULL: none. */
const char *partition_advance(struct group *group, struct members *members, uint32_t *id_out);
bool partition_has_work(const struct group *group); /* it must not go quiet */
bool partition_is_departing(const struct group *group, uint32_t id);
uint32_t partition_preferred(struct group *group); /* that should take over now; 0: none */
void partition_turn(struct group *group);

/* group_loans.c */
ftk_status loans_receive(struct group *group, uint32_t peer, const struct frame *frame);
void loans_disconnect(struct group *group, uint32_t peer);
void loans_turn(struct group *group);
bool feed_borrows(const struct group *group, const struct feed *feed);
/* Higher than every number that the node has chosen in an earlier run. */
uint64_t node__first_number(const struct node *node);

/* group_relay.c */
void relay_receive(struct group *group, uint32_t peer, const struct frame *frame);
void relay_turn(struct group *group);

/* group_database.c */
void database_turn(struct group *group);
void notes_receive(struct node *node, const struct frame *frame);

void database_role_turn(struct group *group);
bool database_job_ended(struct job *job, bool changed); /* as apply_ended */

#endif
