/* SPDX-License-Identifier: Apache-2.0 */
/* tests/cluster/support/manual_host.c -- the host of a server in a test. */
#include "tests/cluster/support/manual_host.h"

static uint64_t
host_now_ms(void *context)
{
    return ((struct manual_host *)context)->now_ms;
}

static uint64_t
host_wall_us(void *context)
{
    return (UINT64_C(1700000000000) + host_now_ms(context)) * 1000;
}

static struct manual_client *
client_of(void *context, void *socket)
{
    struct manual_client *client = socket;

    FTK_ASSERT(client->session != NULL && client->host == context);
    client->host->calls++;
    return client;
}

static void
host_send(void *context, void *socket, struct ftk_span bytes)
{
    struct manual_client *client = client_of(context, socket);

    ftk_buffer_add(&client->heard, bytes.bytes, bytes.size);
    client->queued += client->deaf ? bytes.size : 0;
    client->sends++;
}

static size_t
host_queued(void *context, void *socket)
{
    return client_of(context, socket)->queued;
}

static void
host_pause(void *context, void *socket, bool paused)
{
    client_of(context, socket)->paused = paused;
}

static void
host_close(void *context, void *socket, bool flush)
{
    struct manual_client *client = client_of(context, socket);

    client->session = NULL;
    client->flushed = flush;
}

static void
host_info(void *context, const char *section, struct ftk_buffer *text)
{
    (void)context;
    ftk_buffer_printf(text, "host_section:%s\r\n", section);
}

static bool
host_setting(void *context, size_t n, const char **name_out, const char **value_out)
{
    (void)context;
    *name_out = "heartbeat";
    *value_out = "50ms";
    return n == 0;
}

static void
host_reset_counts(void *context)
{
    (void)context;
}

static void
host_shutdown(void *context)
{
    ((struct manual_host *)context)->shutdown = true;
}

ftk_status
manual_host_open(struct manual_host *host, struct server_options options)
{
    options.host = (struct server_host){.context = host,
                                        .now_ms = host_now_ms,
                                        .wall_us = host_wall_us,
                                        .send = host_send,
                                        .queued = host_queued,
                                        .pause = host_pause,
                                        .close = host_close,
                                        .info = host_info,
                                        .setting = host_setting,
                                        .reset_counts = host_reset_counts,
                                        .shutdown = host_shutdown};
    return server_open(&options, &host->server);
}

void
manual_host_settle(struct manual_host *host)
{
    bool more = true;

    for (unsigned turns = 0; more; turns++) {
        FTK_ASSERT(turns < 1000000); /* a server that always wants another turn */
        more = server_turn(host->server) <= host->now_ms;
        more |= host->work != NULL && host->work(host->context);
    }
}

void
manual_host_pass(struct manual_host *host, uint64_t ms)
{
    manual_host_settle(host);
    while (ms > 0) {
        uint64_t step = ms < 50 ? ms : 50;

        host->now_ms += step;
        ms -= step;
        manual_host_settle(host);
    }
}

void
manual_connect(struct manual_host *host, struct manual_client *client)
{
    *client = (struct manual_client){.host = host};
    client->session = server_accept(host->server, client, "127.0.0.1:50000");
}

void
manual_release(struct manual_client *client)
{
    FTK_ASSERT(client->session == NULL);
    ftk_buffer_release(&client->heard);
    ftk_buffer_release(&client->text);
}

void
manual_send(struct manual_client *client, const char *text)
{
    if (client->session != NULL)
        session_receive(client->session, (struct ftk_span){(const uint8_t *)text, strlen(text)});
}

uint8_t
manual_value_byte(size_t offset)
{
    return (uint8_t)('a' + (offset + offset / 1009) % 26);
}

size_t
manual_send_value(struct manual_client *client, size_t offset, size_t size)
{
    uint8_t part[50000];
    size_t sent = 0;

    while (sent < size && client->session != NULL && !client->paused) {
        size_t bytes = size - sent < sizeof(part) ? size - sent : sizeof(part);

        for (size_t i = 0; i < bytes; i++)
            part[i] = manual_value_byte(offset + sent + i);
        session_receive(client->session, (struct ftk_span){part, bytes});
        sent += bytes;
        manual_host_settle(client->host);
    }
    return sent;
}

void
manual_drain(struct manual_client *client)
{
    client->queued = 0;
    if (client->session != NULL)
        session_drained(client->session);
}

const char *
manual_hear(struct manual_client *client)
{
    manual_host_settle(client->host);
    ftk_buffer_clear(&client->text);
    for (size_t i = 0; i < client->heard.size; i++) {
        const uint8_t *at = client->heard.bytes + i;
        bool line_end = at[0] == '\r' && i + 1 < client->heard.size && at[1] == '\n';

        ftk_buffer_u8(&client->text, line_end ? '|' : at[0]);
        i += line_end;
    }
    ftk_buffer_u8(&client->text, 0);
    ftk_buffer_clear(&client->heard);
    return client->text.failed ? "" : (const char *)client->text.bytes;
}

const char *
manual_ask(struct manual_client *client, const char *text)
{
    manual_send(client, text);
    return manual_hear(client);
}
