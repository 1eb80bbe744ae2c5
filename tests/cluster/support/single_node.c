/* SPDX-License-Identifier: Apache-2.0 */
/* tests/cluster/support/single_node.c -- a cluster of one in the test's own thread. */
#include "tests/cluster/support/single_node.h"

#include "replication/store/store.h"
#include "rfl/streams.h"
#include "tests/sim/cluster/store_memory.h"
#include "tests/support/simdisk.h"

static uint64_t
now_ms(void *context)
{
    return ((struct single_node *)context)->host.now_ms;
}

static uint64_t
wall_ms(void *context)
{
    return UINT64_C(1700000000000) + now_ms(context);
}

static void
submit(void *context, enum node_lane lane, struct node_job *job)
{
    struct single_node *single = context;

    (void)lane;
    job->next = NULL;
    *(single->first == NULL ? &single->first : &single->last->next) = job;
    single->last = job;
}

static bool
run_a_job(void *context)
{
    struct single_node *single = context;
    struct node_job *job = single->first;

    if (job == NULL)
        return false;
    single->first = job->next;
    job->run(job);
    job->done(job);
    return true;
}

/* Members that a client has it add are dialled, and never answer. */
static void *
dial(void *context, const char *address, struct node_link *link)
{
    (void)context;
    (void)address;
    return link;
}

static void
send_nowhere(void *context, void *socket, struct ftk_span bytes)
{
    (void)context;
    (void)socket;
    (void)bytes;
}

static size_t
nothing_queued(void *context, void *socket)
{
    (void)context;
    (void)socket;
    return 0;
}

static void
close_nothing(void *context, void *socket)
{
    (void)context;
    (void)socket;
}

void
single_node_open(struct single_node *single, bool found, struct server_options options)
{
    struct rfl_streams_options log = {.dir = "/log", .segment_bytes = 2 << 20};
    struct node_options node = {.host = {.context = single,
                                         .now_ms = now_ms,
                                         .wall_ms = wall_ms,
                                         .submit = submit,
                                         .dial = dial,
                                         .send = send_nowhere,
                                         .queued = nothing_queued,
                                         .close = close_nothing},
                                .seed = 1,
                                .found = found,
                                .peer_address = "127.0.0.1:17379",
                                .client_address = "127.0.0.1:7379"};
    ftk_status rc = FTK_OK;

    *single = (struct single_node){.host = {.now_ms = 1000, .work = run_a_job, .context = single},
                                   .disk = simdisk_new(NULL)};
    log.disk = simdisk_disk(single->disk);
    FTK_TRY(rfl_streams_open(&log, &single->streams));
    FTK_TRY(store_memory_open(&single->store));
    FTK_TRY(machine_open(single->store, &single->machine));
    node.streams = single->streams;
    node.machine = single->machine;
    FTK_TRY(node_open(&node, &single->node));
    options.node = single->node;
    FTK_TRY(manual_host_open(&single->host, options));
    manual_host_pass(&single->host, 1000);
    FTK_ASSERT((node_leader(single->node, 1) != 0) == found);
out:
    FTK_ASSERT_SOUND(rc == FTK_OK ? NULL : ftk_error_last()->text);
}

void
single_node_close(struct single_node *single)
{
    node_close(single->node);
    server_close(single->host.server);
    machine_close(single->machine);
    single->store->ops->close(single->store);
    rfl_streams_close(single->streams);
    simdisk_free(single->disk);
}
