/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_server_session.c -- any bytes from two clients of a real node: no crash, a third
 * client is still served, and all memory comes back.
 *
 * Input: a byte that picks the options, then bytes for the client whose turn it is.  Bytes from
 * ACTIONS on stand for what a fuzzer would not find: see `act`.
 */
#include <stdlib.h>

#include "ftk/mem.h"
#include "tests/cluster/support/single_node.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { ACTIONS = 0xf8, LARGE_VALUES_MAX = 4, LARGE_BYTES = 140000 };

struct scene {
    struct single_node single;
    struct manual_client clients[3], *speaker;
    unsigned large_values;
};

static void
require(bool held)
{
    if (!held)
        abort();
}

static void
act(struct scene *scene, int action)
{
    struct manual_client *client = scene->speaker;

    switch (action) {
    case 0: scene->speaker = &scene->clients[client == &scene->clients[0]]; break;
    case 1: manual_host_pass(&scene->single.host, 200); break;
    case 2: server_turn(scene->single.host.server); break;
    case 3: scene->single.host.work(&scene->single); break;
    case 4:
        client->deaf = !client->deaf;
        manual_drain(client);
        break;
    case 5:
        if (scene->large_values++ < LARGE_VALUES_MAX) {
            manual_send(client, "$140000\r\n");
            manual_send_value(client, 0, LARGE_BYTES);
            manual_send(client, "\r\n");
        }
        break;
    default:
        if (client->session != NULL)
            session_ended(client->session, action == 7);
    }
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint64_t heap_bytes = ftk_mem_bytes();
    struct scene scene = {.speaker = &scene.clients[0]};
    struct manual_client *third = &scene.clients[2];

    if (size == 0)
        return 0;
    single_node_open(&scene.single, (data[0] & 0x1c) != 0x1c,
                     (struct server_options){.cross_slot = data[0] & 1,
                                             .password = data[0] & 2 ? "p" : NULL,
                                             .client_bytes_max = data[0] & 0x80 ? 300000 : 0,
                                             .stall_ms_max = 500});
    manual_connect(&scene.single.host, &scene.clients[0]);
    manual_connect(&scene.single.host, &scene.clients[1]);
    for (size_t i = 1; i < size; i++) {
        if (data[i] >= ACTIONS)
            act(&scene, data[i] - ACTIONS);
        else if (scene.speaker->session != NULL)
            session_receive(scene.speaker->session, (struct ftk_span){data + i, 1});
    }
    manual_host_settle(&scene.single.host);
    manual_connect(&scene.single.host, third);
    require(strcmp(manual_ask(third, "auth default p\nping\n"), "+OK|+PONG|") == 0);
    single_node_close(&scene.single);
    for (size_t i = 0; i < 3; i++)
        manual_release(&scene.clients[i]);
    require(ftk_mem_bytes() == heap_bytes);
    return 0;
}
