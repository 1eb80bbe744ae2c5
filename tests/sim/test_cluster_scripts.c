/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/test_cluster_scripts.c -- histories that have broken implementations of Raft, and nodes
 * that must be refused, played step by step in the simulator.  Its oracle watches all along.
 *
 * Host n is the member with the id n + 1, and host 0 leads at first.
 */
#include <string.h>

#include "replication/machine/machine_format.h"
#include "replication/node/frame_format.h"
#include "tests/sim/cluster/sim_script.h"
#include "tests/support/test.h"

#define BIT(n) (1u << (n))
#define MOMENT (50 * SIM_MS) /* many round trips, and far less than an election time */

/* Which frames get through; the links stay up whatever it says. */
static struct script {
    uint32_t candidates;             /* who may ask for votes */
    uint32_t reaches[SIM_HOSTS];     /* whom each reaches with the frames of a group */
    uint32_t feeds[SIM_HOSTS];       /* ... and with entries */
    bool old_terms_only;             /* no leader gets an entry of its own term across */
    uint32_t from_the_future;        /* who greets with versions that nobody has */
    uint32_t awaited;                /* the host that a condition is about */
    uint64_t chunks, first_chunks;   /* of snapshots, that were sent */
    bool last_chunk_ends_all, ended; /* it is lost, and so is every later frame of a bulk link */
    bool first_fetch_only;           /* requests for later chunks are lost */
    uint64_t chunk_max;              /* the highest number of a chunk that was sent */
} script;

static bool
filter(struct sim *sim, uint32_t from, uint32_t to, uint8_t *bytes, size_t size)
{
    struct frame frame;

    (void)sim;
    FTK_ASSERT(frame_decode((struct ftk_span){bytes, size}, &frame) == FTK_OK);
    if (frame.kind == FRAME_HELLO && (script.from_the_future & BIT(from))) {
        ftk_put_le64(bytes + FRAME_HEADER_BYTES, 90);
        ftk_put_le64(bytes + FRAME_HEADER_BYTES + 8, 99);
        frame_end(&(struct ftk_buffer){.bytes = bytes, .size = size}, 0);
    }
    if (frame.kind == FRAME_FETCH && frame.number > 0 && script.first_fetch_only)
        return false;
    if (frame.kind == FRAME_CHUNK && frame.number > script.chunk_max)
        script.chunk_max = frame.number;
    script.ended |=
        script.last_chunk_ends_all && frame.kind == FRAME_CHUNK && frame.flags == FRAME_LAST;
    if (script.ended && frame.kind >= FRAME_FETCH)
        return false;
    script.chunks += frame.kind == FRAME_CHUNK;
    script.first_chunks += frame.kind == FRAME_CHUNK && frame.number == 0;
    if (frame.kind == FRAME_VOTE && !(script.candidates & BIT(from)))
        return false;
    if (frame.kind == FRAME_APPEND && frame.bytes.size > 0 &&
        (!(script.feeds[from] & BIT(to)) ||
         (script.old_terms_only && frame.entries_term == frame.term)))
        return false;
    return frame.kind < FRAME_APPEND || (script.reaches[from] & BIT(to));
}

static void
let_all_pass(void)
{
    script = (struct script){.candidates = SIM_ALL};
    for (uint32_t i = 0; i < SIM_HOSTS; i++)
        script.reaches[i] = script.feeds[i] = SIM_ALL;
}

#define AWAIT(sim, holds)                                                                          \
    do {                                                                                           \
        bool held_ = sim_run_until((sim), (holds), 0, 20 * SIM_SECOND);                            \
        REQUIRE_MSG(held_, "%s", failure_of(sim));                                                 \
    } while (0)

static bool
awaited_leads(struct sim *sim)
{
    return status_of(H(script.awaited)).role == NODE_LEADER;
}

static bool
awaited_has_stopped(struct sim *sim)
{
    return H(script.awaited)->node == NULL;
}

static void
elect(struct sim *sim, uint32_t host)
{
    script.candidates = BIT(host);
    script.awaited = host;
    AWAIT(sim, awaited_leads);
}

static void
hand_over(struct sim *sim, uint32_t host)
{
    sim_run_for(sim, SIM_SECOND);
    sim_operator_transfer(sim, 1, H(host)->id);
    elect(sim, host);
    let_all_pass();
}

static struct sim *
begin_plan(const struct sim_plan *plan)
{
    struct sim *sim = sim_open(plan);

    sim->keeps_lines = true;
    sim->filter = filter;
    let_all_pass();
    sim_operator_form(sim);
    AWAIT(sim, sim_operator_idle);
    sim_run_for(sim, SIM_SECOND);
    REQUIRE(sim_leader(sim, 1) == H(0));
    return sim;
}

static struct sim *
begin(uint32_t nodes, uint32_t groups, bool kiln)
{
    struct sim_plan plan = sim_plan_quiet(1, nodes);

    plan.node.groups = groups;
    plan.kiln = kiln;
    return begin_plan(&plan);
}

static void
end(struct sim *sim)
{
    let_all_pass();
    sim_finish(sim);
    CHECK_MSG(!sim_failed(sim), "%s", failure_of(sim));
    sim_close(sim);
}

/* Whether it is acknowledged at once; else that client goes on waiting. */
static bool
set(struct sim *sim, uint32_t client, uint32_t host, int64_t value)
{
    sim_client_do(sim, client, H(host), 1, (struct sim_command){SIM_SET, 1, value, 0});
    sim_run_for(sim, MOMENT);
    return sim_client_result(sim, client, &value);
}

static int64_t
get(struct sim *sim, uint32_t host)
{
    int64_t value = 0;

    sim_client_do(sim, 0, H(host), 1, (struct sim_command){SIM_GET, 1, 0, 0});
    sim_run_for(sim, MOMENT);
    REQUIRE_MSG(sim_client_result(sim, 0, &value), "%s", failure_of(sim));
    return value;
}

static const char *
said_by(struct sim_host *host)
{
    return host->said.size > 0 ? (const char *)host->said.bytes : "";
}

/* ---- Raft's counter-examples ---- */

/* Figure 8 of Ongaro and Ousterhout, 2014. */
static void
an_old_entry_on_a_majority_is_not_committed_by_that(void)
{
    struct sim *sim = begin(5, 1, false);
    uint64_t before = sim_committed(sim, 1);

    script.feeds[0] = BIT(1);
    CHECK(!set(sim, 1, 0, 100));
    sim_host_halt(H(0), SIM_KILL);
    script.feeds[4] = 0;
    elect(sim, 4);
    sim_run_for(sim, MOMENT);
    CHECK_EQ(status_of(H(4)).durable, before + 1); /* its first entry, where the write is */
    sim_host_halt(H(4), SIM_KILL);

    script.feeds[0] = SIM_ALL;
    script.old_terms_only = true;
    sim_host_start(H(0));
    elect(sim, 0);
    sim_run_for(sim, 4 * MOMENT);
    for (uint32_t i = 1; i < 4; i++)
        CHECK_EQ(status_of(H(0)).progress[i].match, before + 1);
    CHECK_EQ(sim_committed(sim, 1), before);
    sim_host_halt(H(0), SIM_KILL);

    let_all_pass();
    sim_host_start(H(4));
    elect(sim, 4);
    CHECK_EQ(get(sim, 4), LINEARIZABLE_ABSENT);
    CHECK_EQ(sim->counters[SIM_TRUNCATIONS], 3);
    sim_host_start(H(0));
    end(sim);
}

static void
a_stale_tail_is_not_taken_for_the_leaders_entries(void)
{
    struct sim *sim = begin(3, 1, false);
    uint64_t before = 0;
    int64_t result = 0;

    script.feeds[0] = 0;
    for (uint32_t client = 1; client <= 4; client++)
        CHECK(!set(sim, client, 0, client));
    sim_host_halt(H(0), SIM_POWER);
    script.feeds[1] = 0;
    elect(sim, 1);
    before = sim_committed(sim, 1);
    sim_host_start(H(0));
    CHECK(!set(sim, 5, 1, 100));
    sim_run_for(sim, SIM_SECOND);
    CHECK(status_of(H(0)).leader == 2 && status_of(H(0)).durable > status_of(H(1)).last);
    CHECK_EQ(status_of(H(1)).progress[0].match, before);
    CHECK_EQ(sim_committed(sim, 1), before);

    script.feeds[1] = BIT(0);
    sim_run_for(sim, 4 * MOMENT);
    CHECK(sim_client_result(sim, 5, &result));
    CHECK_EQ(get(sim, 1), 100);
    end(sim);
}

static void
who_got_a_configuration_behind_other_entries_can_change_it(void)
{
    struct sim *sim = begin(3, 1, false);

    script.feeds[0] = SIM_ALL & ~BIT(2);
    CHECK(set(sim, 0, 0, 1) && set(sim, 0, 0, 2));
    sim_operator_join(sim, H(3), 0);
    AWAIT(sim, sim_operator_idle);
    CHECK_EQ(status_of(H(2)).members->count, 3);
    let_all_pass();
    hand_over(sim, 2);
    sim_operator_remove(sim, 1);
    AWAIT(sim, sim_operator_idle);
    CHECK(sim_leader(sim, 1) == H(2));
    end(sim);
}

static bool
the_last_is_leaving(struct sim *sim)
{
    return sim_members(sim, 1)->at[4].leaving;
}

static bool
awaited_has_five_members(struct sim *sim)
{
    return status_of(H(script.awaited)).members->count == 5;
}

static void
a_configuration_behind_other_entries_is_rolled_back_with_them(void)
{
    struct sim *sim = begin(5, 1, false);
    uint64_t before = 0;

    sim_operator_remove(sim, 5);
    AWAIT(sim, the_last_is_leaving);
    before = sim_committed(sim, 1);
    script.feeds[0] = 0;
    CHECK(!set(sim, 1, 0, 100));
    sim_run_for(sim, MOMENT);
    REQUIRE(status_of(H(0)).last == before + 2 && status_of(H(0)).members->count == 4);
    script.feeds[0] = BIT(1);
    sim_run_for(sim, 2 * MOMENT);
    REQUIRE_EQ(status_of(H(1)).members->count, 4);
    sim_host_halt(H(0), SIM_KILL);

    elect(sim, 2);
    script.awaited = 1;
    AWAIT(sim, awaited_has_five_members);
    CHECK_EQ(sim->counters[SIM_ROLLBACKS], 1);
    /* Whatever it commits as leader, the oracle counts by the configuration of its log. */
    script.feeds[2] = 0;
    sim_run_for(sim, MOMENT);
    sim_host_halt(H(2), SIM_KILL);
    elect(sim, 1);
    sim_host_start(H(0));
    sim_host_start(H(2));
    AWAIT(sim, sim_operator_idle);
    end(sim);
}

static void
the_new_leader_of_an_idle_cluster_reads_at_once(void)
{
    struct sim *sim = begin(3, 1, false);

    CHECK(set(sim, 0, 0, 7));
    sim_run_for(sim, SIM_SECOND);
    CHECK_EQ(status_of(H(1)).commit, status_of(H(1)).last);
    sim_host_halt(H(0), SIM_POWER);
    elect(sim, 1);
    CHECK_EQ(get(sim, 1), 7);
    sim_host_start(H(0));
    end(sim);
}

/* ---- disks ---- */

static bool
is_acknowledged(struct sim *sim)
{
    int64_t result;

    return sim_client_result(sim, 0, &result);
}

/* One key is written again and again, twice as much in all as the disks take. */
static void
outgrow_the_disks(uint32_t nodes)
{
    enum { ROOM = 8 << 20, VALUE_MEAN = 33000 };
    struct sim *sim = begin(nodes, 1, false);
    uint32_t living = nodes / 2 + 1, refused = 0;

    for (uint32_t i = 0; i < nodes; i++) {
        if (i < living)
            simdisk_capacity(H(i)->disk, simdisk_used(H(i)->disk) + ROOM);
        else
            sim_host_halt(H(i), SIM_KILL);
    }
    for (int64_t value = 1, count = 0; count < 2 * ROOM / VALUE_MEAN; value++) {
        if (sim_large_pieces(value) > 0)
            continue;
        sim_client_do(sim, 0, sim_leader(sim, 1), 1,
                      (struct sim_command){SIM_SET, SIM_KEY_LARGE, value, 0});
        refused = sim_run_until(sim, is_acknowledged, 0, 20 * SIM_SECOND) ? 0 : refused + 1;
        REQUIRE_MSG(refused < 2, "%s", failure_of(sim)); /* once, for the lead is handed over */
        count++;
    }
    CHECK_HAS(said_by(H(0)), "the log is writable again");
    for (uint32_t i = 0; i < nodes; i++) {
        sim_host_halt(H(i), SIM_POWER);
        sim_host_start(H(i));
    }
    end(sim);
}

static void
a_log_that_has_filled_the_disk_is_let_go(void)
{
    outgrow_the_disks(1);
    outgrow_the_disks(3);
}

static void
large_value_set(struct sim *sim, int64_t *value_inout)
{
    while (sim_large_pieces(++*value_inout) > 0)
        continue;
    REQUIRE_MSG(*value_inout < 5000, "%s", said_by(H(2)));
    sim_client_do(sim, 0, H(0), 1, (struct sim_command){SIM_SET, SIM_KEY_LARGE, *value_inout, 0});
    AWAIT(sim, is_acknowledged);
}

static bool
third_has_installed(struct sim *sim)
{
    return strstr(said_by(H(2)), "has installed a snapshot") != NULL;
}

/* Host 2 installs a snapshot while entries wait for its full log.  Its next write is delayed. */
static struct sim *
begin_with_a_snapshot_on_a_full_log(void)
{
    struct sim_plan plan = sim_plan_quiet(1, 3);
    struct sim *sim;
    int64_t value = 0;

    plan.node.log_bytes_max = 512u << 10;
    sim = begin_plan(&plan);
    ftk_buffer_clear(&H(2)->said);
    H(2)->lane_delay[NODE_LANE_CHECKPOINT] = 10 * SIM_SECOND;
    simdisk_capacity(H(2)->disk, simdisk_used(H(2)->disk) + (3 << 20)); /* a third segment */
    while (strstr(said_by(H(2)), "cannot write the log") == NULL)
        large_value_set(sim, &value);
    H(2)->lane_delay[NODE_LANE_CHECKPOINT] = 0;
    H(2)->lane_delay[NODE_LANE_LOG] = 15 * SIM_SECOND;
    script.reaches[0] &= ~BIT(2);
    while (status_of(H(0)).first <= status_of(H(2)).last + 8)
        large_value_set(sim, &value);
    let_all_pass();
    AWAIT(sim, third_has_installed);
    REQUIRE(strstr(said_by(H(2)), "the log is writable again") == NULL);
    H(2)->lane_delay[NODE_LANE_LOG] = 0;
    large_value_set(sim, &value);
    return sim;
}

static bool
third_is_writable_or_torn(struct sim *sim)
{
    return sim->counters[SIM_TORN] > 0 ||
           strstr(said_by(H(2)), "the log is writable again") != NULL;
}

/* The power fails at each step of the disk in turn.  The last round has no failure. */
static void
a_snapshot_frees_a_full_log(void)
{
    uint64_t step = 1;

    for (bool torn = true; torn; step++) {
        struct sim *sim = begin_with_a_snapshot_on_a_full_log();

        H(2)->tear_in = step;
        AWAIT(sim, third_is_writable_or_torn);
        torn = sim->counters[SIM_TORN] > 0;
        H(2)->tear_in = 0;
        sim_run_for(sim, 5 * SIM_SECOND);
        REQUIRE_MSG(H(2)->node != NULL && step < 50, "%s", said_by(H(2)));
        CHECK_EQ(status_of(H(2)).durable, sim_committed(sim, 1));
        end(sim);
    }
    CHECK(step > 4);
}

static bool
a_fourth_is_admitted(struct sim *sim)
{
    return sim_members(sim, 1)->count == 4;
}

/* Its snapshot of group 2 has all that is committed, but not yet its own entry. */
static void
a_learner_that_lacks_its_own_entry_is_not_promoted(void)
{
    struct sim *sim = begin(3, 2, false);
    struct node_group_status status;

    sim_operator_join(sim, H(3), 0);
    AWAIT(sim, a_fourth_is_admitted);
    script.feeds[0] = 0;
    sim_run_for(sim, 10 * MOMENT);
    script.feeds[0] = SIM_ALL & ~BIT(3);
    sim_run_for(sim, SIM_SECOND);
    node_group_status(H(3)->node, 2, &status);
    CHECK_EQ(status.members->count, 3);
    CHECK_EQ(sim_members(sim, 2)->count, 4);
    CHECK_EQ(members_voters(sim_members(sim, 2)), 3);
    end(sim);
}

static void
a_start_throws_away_half_a_snapshot_that_the_log_overtakes(void)
{
    struct sim *sim = begin(3, 1, true);
    struct machine_export *export;
    struct machine_position position;
    struct ftk_buffer chunk = {0};
    struct machine_import left;
    bool last;

    CHECK(set(sim, 0, 0, 1));
    REQUIRE_OK(machine_export_open(H(0)->machine, 1, &position, &export));
    CHECK_OK(machine_export_next(export, 1, &chunk, &last));
    machine_export_close(export);
    CHECK_OK(machine_import_begin(H(2)->machine, 1));
    CHECK_OK(machine_import_chunk(H(2)->machine, 1, ftk_buffer_span(&chunk)));
    ftk_buffer_release(&chunk);
    CHECK_OK(machine_checkpoint(H(2)->machine));
    CHECK(machine_import_left(H(2)->machine, 1, &left, NULL) == FTK_OK && left.chunks == 1);
    sim_host_halt(H(2), SIM_KILL);
    sim_host_start(H(2));
    sim_run_for(sim, SIM_SECOND);
    CHECK(machine_import_left(H(2)->machine, 1, &left, NULL) == FTK_OK && left.chunks == 0);
    end(sim);
}

static void
a_lone_node_says_that_its_log_is_older_than_its_database(void)
{
    struct sim *sim = begin(1, 1, false); /* so the disk has the log alone */
    struct simdisk *copy = simdisk_clone(H(0)->disk, 1);

    CHECK(set(sim, 0, 0, 1));
    CHECK_OK(machine_checkpoint(H(0)->machine));
    sim_host_halt(H(0), SIM_KILL);
    CHECK(strstr(said_by(H(0)), "older") == NULL);
    simdisk_free(H(0)->disk);
    H(0)->disk = copy;
    H(0)->stranger = true;
    sim_host_start(H(0));
    CHECK_HAS(said_by(H(0)), "the log is older than the database");
    sim_close(sim);
}

/* ---- large snapshots ---- */

enum { BALLAST_CHUNKS = 96, BALLAST_BYTES = BALLAST_CHUNKS * CHUNK_BYTES };

/* The model knows a few keys only, so the leader's state gets a row that no key owns. */
static void
ballast_add(struct store *store)
{
    static const uint8_t value[CHUNK_BYTES];
    uint8_t key[CHUNK_KEY_BYTES] = {0x7f};
    struct store_txn *txn;
    uint32_t coll;

    REQUIRE_OK(store->ops->begin(store, true, &txn));
    REQUIRE_OK(txn->ops->open(txn, "shard.1.0.g", true, &coll));
    for (uint32_t n = 0; n < BALLAST_CHUNKS; n++) {
        ftk_put_be32(key + 8, n);
        REQUIRE_OK(txn->ops->put(txn, coll, (struct ftk_span){key, sizeof(key)},
                                 (struct ftk_span){value, sizeof(value)}));
    }
    REQUIRE_OK(txn->ops->commit(txn, txn->ops->applied(txn) + 1));
}

/* Host 2 is halted, and needs a snapshot that takes three seconds. */
static struct sim *
begin_behind(void)
{
    struct sim_plan plan = sim_plan_quiet(1, 3);
    struct sim *sim = NULL;
    uint64_t last = 0;

    plan.kiln = true;
    plan.node.log_bytes_max = 4u << 10;
    plan.node.snapshot_chunk_bytes = CHUNK_BYTES;
    plan.node.snapshot_bytes_per_s = BALLAST_BYTES / 3;
    sim = begin_plan(&plan);
    last = status_of(H(2)).last;
    sim_host_halt(H(2), SIM_EXIT);
    for (int64_t value = 0; status_of(H(0)).first <= last + 1; value++)
        REQUIRE(set(sim, 0, 0, value));
    ballast_add(&H(0)->store.base);
    let_all_pass();
    return sim;
}

static bool
the_third_is_level(struct sim *sim)
{
    return H(2)->node != NULL && status_of(H(2)).applied.index == sim_committed(sim, 1) &&
           !status_of(H(2)).fetching;
}

static void
end_level(struct sim *sim)
{
    struct store_txn *txn;
    uint64_t count = 0;
    uint32_t coll;

    AWAIT(sim, the_third_is_level);
    REQUIRE_OK(H(2)->store.ops.begin(&H(2)->store.base, false, &txn));
    CHECK(txn->ops->open(txn, "shard.1.0.g", false, &coll) == FTK_OK &&
          txn->ops->count(txn, coll, &count) == FTK_OK && count == BALLAST_CHUNKS);
    txn->ops->abort(txn);
    end(sim);
}

static void
a_fetch_goes_on_behind_what_a_checkpoint_had(void)
{
    struct sim *sim = begin_behind();

    for (uint32_t round = 0; round < 3; round++) {
        sim_host_start(H(2));
        sim_run_for(sim, 800 * SIM_MS);
        CHECK(status_of(H(2)).fetching);
        sim_host_halt(H(2), round == 1 ? SIM_KILL : SIM_POWER);
        CHECK(set(sim, 0, 0, round));
    }
    sim_host_start(H(2));
    AWAIT(sim, the_third_is_level);
    CHECK_HAS(said_by(H(2)), "resuming the snapshot");
    CHECK_EQ(script.first_chunks, 1);
    CHECK(script.chunks < BALLAST_CHUNKS + 16);
    end_level(sim);
}

static void
a_fetch_begins_anew_when_its_source_has_let_go(void)
{
    struct sim *sim = begin_behind();

    sim_host_start(H(2));
    sim_run_for(sim, SIM_SECOND);
    sim_host_halt(H(2), SIM_POWER);
    sim_run_for(sim, 31 * SIM_SECOND);
    sim_host_start(H(2));
    AWAIT(sim, the_third_is_level);
    CHECK_HAS(said_by(H(2)), "its source has released it");
    CHECK_EQ(script.first_chunks, 2);
    end_level(sim);
}

static void
a_source_sends_a_window_of_chunks_in_one_round_trip(void)
{
    const uint64_t chunks = 16;
    struct sim *sim = begin_behind();

    script.first_fetch_only = true;
    sim_host_start(H(2));
    sim_run_for(sim, 3 * SIM_SECOND);
    CHECK_EQ(script.chunk_max + 1, chunks);
    script.first_fetch_only = false;
    AWAIT(sim, the_third_is_level);
    end_level(sim);
}

static bool
the_last_chunk_is_lost(struct sim *sim)
{
    (void)sim;
    return script.ended;
}

static void
no_log_is_kept_for_a_snapshot_that_it_has_left_behind(void)
{
    struct sim *sim = begin_behind();
    struct node_status status;
    uint64_t index = status_of(H(0)).last;
    int64_t value = 0;

    script.last_chunk_ends_all = true;
    sim_host_start(H(2));
    AWAIT(sim, the_last_chunk_is_lost);
    while (status_of(H(0)).first <= index + 1)
        REQUIRE(set(sim, 0, 0, value++));
    for (int64_t more = value; more > 0; more--) {
        REQUIRE(set(sim, 0, 0, value++));
        node_status(H(0)->node, &status);
        REQUIRE(status.log_bytes < 2 * sim->plan.node.log_bytes_max);
    }
    end(sim);
}

static void
wait_for_room(uint64_t room_bytes, uint64_t tries)
{
    struct sim *sim = begin_behind();
    const char *said = NULL;
    uint64_t capacity = 0;

    sim_host_start(H(2));
    capacity = simdisk_used(H(2)->disk) + room_bytes;
    simdisk_capacity(H(2)->disk, capacity);
    sim_run_for(sim, 60 * SIM_SECOND);
    CHECK_EQ(script.first_chunks, tries);
    said = strstr(said_by(H(2)), "waiting for disk space");
    CHECK(said != NULL && strstr(said + 1, "waiting for disk space") == NULL);
    CHECK(!status_of(H(2)).fetching && status_of(H(2)).lacks_bytes > 0);
    simdisk_capacity(H(2)->disk, capacity + status_of(H(2)).lacks_bytes);
    AWAIT(sim, the_third_is_level);
    CHECK_EQ(script.first_chunks, tries + 1);
    CHECK_EQ(status_of(H(2)).lacks_bytes, 0);
    simdisk_capacity(H(2)->disk, 0);
    end_level(sim);
}

static void
no_fetch_begins_that_cannot_fit(void)
{
    wait_for_room(BALLAST_BYTES / 24, 0);
}

static void
a_fetch_that_has_filled_the_disk_is_not_repeated(void)
{
    wait_for_room(BALLAST_BYTES / 3 * 2, 1);
}

/* ---- refusals ---- */

static void
check_both_say(struct sim *sim, const char *words)
{
    sim_run_for(sim, 3 * SIM_SECOND);
    CHECK_HAS(said_by(H(0)), words);
    CHECK_HAS(said_by(H(2)), words);
    CHECK(!status_of(H(0)).progress[2].connected);
    CHECK(set(sim, 0, 0, 1000));
}

static void
replace_the_third(struct sim *sim)
{
    sim_host_wipe(H(2));
    sim_operator_join(sim, H(2), 3);
    AWAIT(sim, sim_operator_idle);
    CHECK_EQ(H(2)->id, 4);
    end(sim);
}

static void
a_node_of_another_cluster_is_refused(void)
{
    struct sim *sim = begin(3, 1, false);

    sim_host_wipe(H(2));
    H(2)->stranger = H(2)->founder = true;
    sim_host_start(H(2));
    check_both_say(sim, "h0:1 belongs to cluster");
    CHECK_EQ(status_of(H(2)).members->count, 1);
    replace_the_third(sim);
}

static void
a_wiped_disk_does_not_get_its_old_id(void)
{
    struct sim *sim = begin(3, 1, false);
    struct node_change change = {
        NODE_JOIN, 1, {.id = 3, .peer_address = "h2:1", .client_address = "h2:1"}};
    uint32_t id = 0;

    sim_host_wipe(H(2));
    sim_host_start(H(2));
    check_both_say(sim, "h2:1 is not node 3");
    CHECK_EQ(H(2)->id, 0);
    memcpy(change.member.uuid, H(2)->uuid, MEMBERS_UUID_BYTES);
    CHECK_STATUS(node_change(H(0)->node, &change, &id), FTK_INVALID);
    CHECK_HAS(ftk_error_last()->text, "replace it");
    replace_the_third(sim);
}

static void
refuse_old_copy(bool restarts_between)
{
    struct sim *sim = begin(3, 1, true);
    struct simdisk *copy = simdisk_clone(H(2)->disk, 1);

    if (restarts_between)
        sim_host_end(H(2), SIM_EXIT, 1);
    sim_run_for(sim, SIM_SECOND);
    CHECK(set(sim, 0, 0, 1));
    sim_host_halt(H(2), SIM_KILL);
    simdisk_free(H(2)->disk);
    H(2)->disk = copy;
    H(2)->stranger = true;
    sim_host_start(H(2));
    script.awaited = 2;
    AWAIT(sim, awaited_has_stopped);
    CHECK_EQ(H(2)->failure.status, FTK_STATE);
    check_both_say(sim, "node 3 at h2:1 runs on an old copy");
    sim_host_start(H(2));
    CHECK(H(2)->node == NULL);
    CHECK_HAS(H(2)->failure.text, "was found to be an old copy");
    replace_the_third(sim);
}

static void
an_old_copy_of_a_directory_is_refused(void)
{
    refuse_old_copy(false);
    refuse_old_copy(true);
}

static void
a_version_out_of_range_is_refused(void)
{
    struct sim *sim = begin(3, 1, false);

    script.from_the_future = BIT(2);
    sim_host_end(H(2), SIM_EXIT, 1);
    check_both_say(sim, "the other node 90 to 99");
    end(sim);
}

TEST_MAIN("cluster_scripts", TEST(an_old_entry_on_a_majority_is_not_committed_by_that),
          TEST(a_stale_tail_is_not_taken_for_the_leaders_entries),
          TEST(who_got_a_configuration_behind_other_entries_can_change_it),
          TEST(a_configuration_behind_other_entries_is_rolled_back_with_them),
          TEST(the_new_leader_of_an_idle_cluster_reads_at_once),
          TEST(a_log_that_has_filled_the_disk_is_let_go), TEST(a_snapshot_frees_a_full_log),
          TEST(a_learner_that_lacks_its_own_entry_is_not_promoted),
          TEST(a_start_throws_away_half_a_snapshot_that_the_log_overtakes),
          TEST(a_lone_node_says_that_its_log_is_older_than_its_database),
          TEST(a_fetch_goes_on_behind_what_a_checkpoint_had),
          TEST(a_fetch_begins_anew_when_its_source_has_let_go),
          TEST(no_log_is_kept_for_a_snapshot_that_it_has_left_behind),
          TEST(a_source_sends_a_window_of_chunks_in_one_round_trip),
          TEST(no_fetch_begins_that_cannot_fit),
          TEST(a_fetch_that_has_filled_the_disk_is_not_repeated),
          TEST(a_node_of_another_cluster_is_refused), TEST(a_wiped_disk_does_not_get_its_old_id),
          TEST(an_old_copy_of_a_directory_is_refused), TEST(a_version_out_of_range_is_refused))
