/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/test_consensus.c -- one member's consensus, with the others played by
 * hand: each habit of libraft's core that replication/consensus.c makes up for.
 */
#include <stdio.h>

#include "replication/consensus.h"
#include "tests/support/test.h"

enum { ELECTION_MS = 300, LOG_MAX = 64 };

struct fixture {
    struct consensus *consensus;
    struct consensus_step step;
    uint64_t now_ms, base, last;
    uint64_t terms[LOG_MAX];
    const struct members *members[LOG_MAX];
};

static const struct members one_and_learner = {
    .id_next = 3, .count = 2, .at = {{.id = 1, .voter = true}, {.id = 2}}};
static const struct members three = {
    .id_next = 4,
    .count = 3,
    .at = {{.id = 1, .voter = true}, {.id = 2, .voter = true}, {.id = 3, .voter = true}}};
static const struct members two = {
    .id_next = 4, .count = 2, .at = {{.id = 1, .voter = true}, {.id = 2, .voter = true}}};
static const struct members second_alone = {
    .id_next = 4, .count = 1, .at = {{.id = 2, .voter = true}}};

static uint64_t
term_of(void *context, uint64_t index)
{
    struct fixture *f = context;

    return index >= f->base && index <= f->last ? f->terms[index] : 0;
}

static const struct members *
members_of(void *context, uint64_t index)
{
    return ((struct fixture *)context)->members[index];
}

/* Member `id` in `term`, whose log is a snapshot at index 5 of term 1. */
static void
start(struct fixture *f, uint32_t id, uint64_t term, const struct members *members)
{
    struct consensus_options options = {.id = id,
                                        .term = term,
                                        .log = {f, term_of, members_of, 5, 5, 5},
                                        .election_ms = ELECTION_MS,
                                        .seed = (uint32_t)test_seed()};

    *f = (struct fixture){.now_ms = 1000, .base = 5, .last = 5};
    f->terms[5] = 1;
    f->members[5] = members;
    REQUIRE_OK(consensus_open(&options, f->now_ms, &f->step, &f->consensus));
}

static ftk_status
receive(struct fixture *f, struct consensus_message message)
{
    ftk_status rc = consensus_receive(f->consensus, f->now_ms, &message, &f->step);

    for (uint32_t i = 0; i < f->step.append_count; i++) {
        f->last = f->step.append_index + i;
        f->terms[f->last] = f->step.barrier ? consensus_term(f->consensus) : message.entries_term;
    }
    return rc;
}

/* From the leader of `term`, node 1: `count` entries of that term behind `index`. */
static struct consensus_message
append(struct fixture *f, uint64_t term, uint64_t index, uint32_t count)
{
    return (struct consensus_message){.kind = CONSENSUS_APPEND,
                                      .peer = 1,
                                      .term = term,
                                      .index = index,
                                      .index_term = index < f->base ? 1 : f->terms[index],
                                      .entries_term = term,
                                      .count = count,
                                      .commit = 5};
}

static bool
grants(struct fixture *f, uint32_t peer, uint64_t term, bool pre_vote)
{
    REQUIRE_OK(receive(f, (struct consensus_message){.kind = CONSENSUS_VOTE,
                                                     .peer = peer,
                                                     .term = term,
                                                     .index = f->last,
                                                     .index_term = f->terms[f->last],
                                                     .pre_vote = pre_vote}));
    REQUIRE_EQ(f->step.message_count, 1);
    return f->step.messages[0].granted;
}

static void
time_out(struct fixture *f)
{
    f->now_ms = consensus_deadline(f->consensus);
    REQUIRE_OK(consensus_tick(f->consensus, f->now_ms, &f->step));
}

static void
sole_voter_leads_in_a_new_term(void)
{
    struct fixture f;

    start(&f, 1, 7, &one_and_learner);
    CHECK_EQ(consensus_role(f.consensus), CONSENSUS_LEADER);
    CHECK_EQ(consensus_term(f.consensus), 8);
    CHECK(f.step.save);
    consensus_close(f.consensus);
}

static void
refused_pre_vote_tells_the_later_term(void)
{
    struct fixture behind, ahead;

    start(&behind, 1, 2, &three);
    start(&ahead, 2, 9, &three);
    time_out(&behind);
    CHECK(!grants(&ahead, 1, behind.step.messages[0].term, true));
    ahead.step.messages[0].peer = 2;
    CHECK_OK(receive(&behind, ahead.step.messages[0]));
    CHECK_EQ(consensus_term(behind.consensus), 9);
    consensus_close(behind.consensus);
    consensus_close(ahead.consensus);
}

static void
append_below_the_snapshot_is_accepted(void)
{
    struct fixture f;
    struct consensus_message message;

    start(&f, 2, 1, &three);
    CHECK_OK(receive(&f, append(&f, 1, 2, 0)));
    CHECK(f.step.messages[0].rejected == 0 && f.step.messages[0].index == 5);
    CHECK_OK(receive(&f, append(&f, 1, 2, 5)));
    CHECK(f.step.append_index == 6 && f.step.append_count == 2);
    message = append(&f, 2, 2, 5); /* which gives committed entries another term */
    CHECK_STATUS(receive(&f, message), FTK_INVALID);
    CHECK_EQ(f.last, 7);
    consensus_close(f.consensus);
}

/* Back with three voters, it would need a vote that two voters do not have to give. */
static void
cut_goes_back_to_the_configuration_before(void)
{
    struct fixture f;
    struct consensus_message message;

    start(&f, 2, 1, &three);
    message = append(&f, 2, 5, 1);
    message.members = &two;
    CHECK_OK(receive(&f, message));
    message = append(&f, 2, 6, 1);
    message.members = &second_alone;
    CHECK_OK(receive(&f, message));
    CHECK_OK(receive(&f, append(&f, 3, 6, 1)));
    CHECK_OK(consensus_durable(f.consensus, f.now_ms, 7, &f.step));
    time_out(&f);
    CHECK_EQ(consensus_role(f.consensus), CONSENSUS_CANDIDATE);
    CHECK(f.step.message_count == 1 && f.step.messages[0].peer == 1);
    consensus_close(f.consensus);
}

static void
what_no_member_sends_is_refused(void)
{
    struct fixture f;
    struct consensus_message wrong[6];

    start(&f, 2, 3, &three);
    for (size_t i = 0; i < 6; i++)
        wrong[i] = append(&f, 3, 5, 2);
    wrong[0].members = &two; /* a configuration that is not alone */
    wrong[1].index_term = 0;
    wrong[2].entries_term = 0;
    wrong[3].entries_term = 4;
    wrong[4].term = UINT64_MAX;
    wrong[5].count = CONSENSUS_ENTRIES_MAX + 1;
    for (size_t i = 0; i < 6; i++)
        CHECK_MSG(receive(&f, wrong[i]) == FTK_INVALID && f.last == 5, "message %zu", i);
    consensus_close(f.consensus);
}

static void
vote_is_given_after_an_election_time_of_silence(void)
{
    struct fixture f;

    start(&f, 2, 1, &three);
    CHECK_OK(receive(&f, append(&f, 2, 5, 0)));
    f.now_ms += ELECTION_MS - 1;
    CHECK(!grants(&f, 3, 3, true));
    f.now_ms++;
    CHECK(grants(&f, 3, 3, true));
    CHECK(grants(&f, 3, 3, false) && f.step.save);
    CHECK(!grants(&f, 1, 3, false));
    consensus_close(f.consensus);
}

static void
learner_votes_when_asked_and_never_asks(void)
{
    struct fixture f;

    start(&f, 2, 1, &one_and_learner);
    CHECK(grants(&f, 1, 2, false));
    time_out(&f);
    CHECK_EQ(consensus_role(f.consensus), CONSENSUS_FOLLOWER);
    consensus_close(f.consensus);
}

static void
suspicion_brings_the_deadline_near_once_the_log_is_durable(void)
{
    struct fixture f;

    start(&f, 2, 1, &three);
    CHECK_OK(receive(&f, append(&f, 2, 5, 1)));
    consensus_suspect(f.consensus, f.now_ms, 10);
    CHECK_EQ(consensus_leader(f.consensus, f.now_ms), 0);
    CHECK(consensus_deadline(f.consensus) == UINT64_MAX);
    CHECK_OK(consensus_durable(f.consensus, f.now_ms, 6, &f.step));
    CHECK_EQ(consensus_deadline(f.consensus), f.now_ms + 10);
    time_out(&f);
    CHECK(f.step.message_count == 2 && f.step.messages[0].pre_vote && !f.step.save);
    consensus_close(f.consensus);
}

static void
rejection_skips_the_contradicted_term(void)
{
    struct fixture f;
    struct consensus_message message;

    start(&f, 2, 1, &three);
    CHECK_OK(receive(&f, append(&f, 2, 5, 3)));
    CHECK_OK(receive(&f, append(&f, 3, 8, 20)));
    message = append(&f, 5, 25, 0);
    message.index_term = 4;
    CHECK_OK(receive(&f, message));
    CHECK(f.step.messages[0].rejected == 25 && f.step.messages[0].index == 8);
    consensus_close(f.consensus);
}

static ftk_status
round_trip(const struct members *members, struct members *decoded, size_t *size_out)
{
    struct ftk_buffer bytes = {0};
    ftk_status rc;

    members_encode(members, &bytes);
    *size_out = bytes.size;
    rc = members_decode(ftk_buffer_span(&bytes), decoded);
    ftk_buffer_release(&bytes);
    return rc;
}

static void
largest_configuration_fits_once_it_is_abridged(void)
{
    static struct members cluster, members, decoded;
    size_t size;

    cluster.id_next = (cluster.count = MEMBERS_CLUSTER_MAX) + 1;
    for (uint32_t i = 0; i < cluster.count; i++) {
        struct member *member = &cluster.at[i];

        *member = (struct member){.id = i + 1, .voter = i < MEMBERS_MAX};
        snprintf(member->peer_address, MEMBERS_ADDRESS_MAX, "%0125u:1", i);
        snprintf(member->client_address, MEMBERS_ADDRESS_MAX, "%0125u:2", i);
    }
    CHECK_STATUS(round_trip(&cluster, &decoded, &size), FTK_CORRUPT);
    CHECK(size > MEMBERS_CLUSTER_BYTES_MAX && size == members_encoded_size(&cluster));
    members_copy(&members, &cluster);
    members_abridge(&members, &cluster);
    REQUIRE_OK(round_trip(&members, &decoded, &size));
    CHECK(size <= MEMBERS_BYTES_MAX && decoded.count == MEMBERS_CLUSTER_MAX);
    CHECK(member_is_brief(members_find(&decoded, MEMBERS_CLUSTER_MAX)));

    decoded.at[MEMBERS_MAX].voter = true;
    members_abridge(&decoded, &cluster);
    CHECK_STR(decoded.at[MEMBERS_MAX].peer_address, cluster.at[MEMBERS_MAX].peer_address);
    CHECK_STATUS(round_trip(&decoded, &members, &size), FTK_CORRUPT); /* a 17th voter */
}

TEST_MAIN("consensus", TEST(largest_configuration_fits_once_it_is_abridged),
          TEST(sole_voter_leads_in_a_new_term), TEST(refused_pre_vote_tells_the_later_term),
          TEST(append_below_the_snapshot_is_accepted),
          TEST(cut_goes_back_to_the_configuration_before), TEST(what_no_member_sends_is_refused),
          TEST(vote_is_given_after_an_election_time_of_silence),
          TEST(learner_votes_when_asked_and_never_asks),
          TEST(suspicion_brings_the_deadline_near_once_the_log_is_durable),
          TEST(rejection_skips_the_contradicted_term))
