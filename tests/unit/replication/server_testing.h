/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/server_testing.h -- a server whose node is played by the test, which so
 * decides every outcome and its moment.  The node's functions below take the place of the real ones
 * at the link, so one file of a program includes this.
 */
#ifndef TESTS_UNIT_SERVER_TESTING_H
#define TESTS_UNIT_SERVER_TESTING_H

#include <stdio.h>

#include "replication/machine/request.h"
#include "replication/node/node_overview.h"
#include "replication/node/node_tail.h"
#include "tests/cluster/support/manual_host.h"
#include "tests/support/test.h"

enum { HELD_MAX = 32768 };

static struct node {
    uint32_t id, groups, leaders[2];
    bool busy, failed, full, lacks_users;
    struct members members;
    uint64_t match, index;
    struct node_request *held[HELD_MAX]; /* in the order of node_submit */
    size_t count;
    struct node_change change;
    ftk_status change_status;
} played;

static struct manual_host host;
static struct manual_client client, other;
static uint64_t heap_bytes;

/* ---- the node ---- */

uint64_t
node_turn(struct node *node)
{
    (void)node;
    return UINT64_MAX;
}

bool
node_submit(struct node *node, struct node_request *request)
{
    if (node->busy || node->count == HELD_MAX)
        return false;
    CHECK(request->kind != NODE_WRITE || request->bytes.size <= REQUEST_BYTES_MAX);
    node->held[node->count++] = request;
    return true;
}

const struct ftk_error *
node_failure(const struct node *node)
{
    static const struct ftk_error error = {.status = FTK_STATE, .text = "removed"};

    return node->failed ? &error : NULL;
}

uint32_t
node_group_of_slot(const struct node *node, uint32_t slot)
{
    return 1 + slot * node->groups / REQUEST_SLOTS;
}

uint32_t
node_leader(const struct node *node, uint32_t group)
{
    return node->leaders[group - 1];
}

bool
node_is_full(const struct node *node, uint32_t group)
{
    (void)group;
    return node->full;
}

ftk_status
node_change(struct node *node, const struct node_change *change, uint32_t *id_out)
{
    node->change = *change;
    *id_out = 4;
    return node->change_status == FTK_OK ? FTK_OK : FTK_FAIL(node->change_status, "a reason");
}

ftk_status
node_identify(struct node *node, const char *peer_address, struct member *member_out)
{
    (void)node;
    (void)peer_address;
    *member_out = (struct member){0};
    return FTK_OK;
}

/* The mock node has no databases. */
struct ftk_span
node_catalog(const struct node *node)
{
    (void)node;
    return (struct ftk_span){0};
}

bool
node_catalog_is_current(const struct node *node)
{
    (void)node;
    return true;
}

bool
node_knows_users(const struct node *node)
{
    return !node->lacks_users;
}

bool
node_has_older_member(const struct node *node)
{
    (void)node;
    return false;
}

uint32_t
node_unreachable_members(struct node *node)
{
    (void)node;
    return 0;
}

ftk_status
node_users_set(struct node *node, struct ftk_span users)
{
    (void)node;
    (void)users;
    return FTK_UNSUPPORTED;
}

struct node_member_status
node_member_status(const struct node *node, uint32_t id)
{
    (void)node;
    (void)id;
    return (struct node_member_status){0};
}

/* It has no databases, and so no continuous backups. */
ftk_status
node_tail_report(struct node *node, const struct tail_report *report)
{
    (void)node, (void)report;
    return FTK_UNSUPPORTED;
}

void
node_tail_forget(struct node *node, uint32_t database)
{
    (void)node, (void)database;
}

const struct tail_report *
node_tail_lag(const struct node *node, uint32_t database, uint64_t *bytes_out)
{
    (void)node, (void)database;
    *bytes_out = 0;
    return NULL;
}

bool
node_tail_is_running(const struct node *node, const struct tail_report *report)
{
    (void)node, (void)report;
    return false;
}

ftk_status
node_tail_choose(struct node *node, uint32_t group, uint64_t after, struct tail *tail_out)
{
    (void)node, (void)group, (void)after, (void)tail_out;
    return FTK_UNSUPPORTED;
}

ftk_status
node_tail_read(const struct tail *tail,
               ftk_status (*each)(void *context, uint64_t index, struct ftk_span bytes),
               void *context)
{
    (void)tail, (void)each, (void)context;
    return FTK_UNSUPPORTED;
}

bool
node_has_group(const struct node *node, uint32_t group)
{
    (void)node;
    return group == 1;
}

ftk_status
node_database_create(struct node *node, const struct catalog_database *wish)
{
    (void)node;
    (void)wish;
    return FTK_UNSUPPORTED;
}

ftk_status
node_database_drop(struct node *node, uint32_t id)
{
    (void)node;
    (void)id;
    return FTK_UNSUPPORTED;
}

const struct layout *
node_layout(const struct node *node)
{
    static const struct layout layout;

    (void)node;
    return &layout;
}

const struct overview *
node_overview(struct node *node)
{
    static const struct overview overview;

    (void)node;
    return &overview;
}

struct overview_node *
overview_node_find(const struct overview *overview, uint32_t id)
{
    (void)overview, (void)id;
    return NULL;
}

bool
overview_is_full(const struct overview *overview, uint32_t id)
{
    (void)overview, (void)id;
    return false;
}

const struct overview_partition *
overview_find(const struct overview *overview, uint32_t group)
{
    (void)overview;
    (void)group;
    return NULL;
}

ftk_status
node_partitions_create(struct node *node, const struct layout_database *wish)
{
    (void)node;
    (void)wish;
    return FTK_UNSUPPORTED;
}

ftk_status
node_plan_change(struct node *node, const struct node_plan_change *change,
                 struct layout *result_out)
{
    (void)node;
    (void)change;
    *result_out = (struct layout){0};
    return FTK_UNSUPPORTED;
}

ftk_status
node_schema_swap(struct node *node, uint32_t id, uint64_t version, struct ftk_span schema)
{
    (void)node, (void)id, (void)version, (void)schema;
    return FTK_ANSWER(FTK_NOTFOUND, "the mock has no partitions");
}

ftk_status
node_schema_report(struct node *node, uint32_t group, uint64_t version)
{
    (void)node, (void)group, (void)version;
    return FTK_ANSWER(FTK_NOTFOUND, "the mock has no partitions");
}

void
node_note_send(struct node *node, struct node_note note)
{
    (void)node, (void)note;
}

void
node_split_report(struct node *node, uint32_t group, enum node_split_stage stage,
                  const char *problem)
{
    (void)node, (void)group, (void)stage, (void)problem;
}

bool
node_note_take(struct node *node, struct node_note *note_out)
{
    (void)node, (void)note_out;
    return false;
}

ftk_status
node_locate(struct node *node, uint32_t id, const char *peer_address)
{
    node->change.member.id = id;
    snprintf(node->change.member.peer_address, MEMBERS_ADDRESS_MAX, "%s", peer_address);
    return id == 2 ? FTK_OK : FTK_FAIL(FTK_NOTFOUND, "a reason");
}

void
node_status(const struct node *node, struct node_status *status_out)
{
    *status_out = (struct node_status){
        .id = node->id, .groups = node->groups, .peer_address = "a:11", .client_address = "a:1"};
}

void
node_group_status(const struct node *node, uint32_t group, struct node_group_status *status_out)
{
    *status_out = (struct node_group_status){
        .role = node_leader(node, group) == node->id ? NODE_LEADER : NODE_FOLLOWER,
        .leader = node_leader(node, group),
        .slot_first = (group - 1) * REQUEST_SLOTS / node->groups,
        .slot_last = group * REQUEST_SLOTS / node->groups - 1,
        .applied = {.index = node->index},
        .members = &node->members,
        .members_committed = &node->members,
        .progress = {{.connected = true, .match = node->index},
                     {.connected = true, .match = node->match}}};
}

/* ---- the play ---- */

static inline void
begin_with(uint32_t groups, struct server_options options)
{
    heap_bytes = ftk_mem_bytes();
    played = (struct node){.id = 1,
                           .groups = groups,
                           .leaders = {1, 1},
                           .members = {.id_next = 4,
                                       .count = 3,
                                       .at = {{.id = 1,
                                               .uuid = {1},
                                               .voter = true,
                                               .peer_address = "a:11",
                                               .client_address = "a:1"},
                                              {.id = 2,
                                               .uuid = {2},
                                               .voter = true,
                                               .peer_address = "[::1]:12",
                                               .client_address = "[::1]:2"},
                                              {.id = 3,
                                               .uuid = {3},
                                               .voter = true,
                                               .peer_address = "c:13",
                                               .client_address = "c:3"}}}};
    host = (struct manual_host){.now_ms = 1000};
    options.node = &played;
    REQUIRE_OK(manual_host_open(&host, options));
    manual_connect(&host, &client);
    manual_connect(&host, &other);
}

static inline void
begin(void)
{
    begin_with(1, (struct server_options){0});
}

static inline void
end(void)
{
    server_close(host.server);
    manual_release(&client);
    manual_release(&other);
    CHECK_EQ(ftk_mem_bytes(), heap_bytes);
}

/* A letter for each request that the node has: Write, Read, Local read. */
static inline const char *
held(void)
{
    static char letters[HELD_MAX + 1];

    manual_host_settle(&host);
    for (size_t i = 0; i < played.count; i++)
        letters[i] = "WRLM"[played.held[i]->kind];
    letters[played.count] = 0;
    return letters;
}

static inline void
finish(size_t n, enum node_outcome outcome, const char *reply)
{
    struct node_request *request = played.held[n];

    REQUIRE(n < played.count);
    memmove(&played.held[n], &played.held[n + 1], (--played.count - n) * sizeof(request));
    request->outcome = outcome;
    request->index = request->kind == NODE_WRITE ? ++played.index : played.index;
    if (reply != NULL)
        ftk_buffer_printf(&request->reply.bytes, "%s\r\n", reply);
    request->done(request);
}

static inline void
finish_all(enum node_outcome outcome, const char *reply)
{
    while (played.count > 0)
        finish(0, outcome, reply);
}

#endif
