/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_network.c -- connections between hosts.
 *
 * Each end of a connection has a queue of the packets that it has sent and that have not arrived,
 * and one event, for the first of them.  A connection is freed when both ends are closed and no
 * event names it.
 */
#include <stdlib.h>
#include <string.h>

#include "replication/node/frame_format.h"
#include "tests/sim/cluster/simulator.h"

#define RETRY (100 * SIM_MS) /* at most so long after a partition a packet is sent again */

enum packet_kind { PACKET_OPEN, PACKET_FRAME, PACKET_END };

struct packet {
    struct packet *next;
    enum packet_kind kind;
    uint64_t arrival;
    size_t size;
    uint8_t bytes[];
};

struct end {
    struct sim_connection *connection;
    struct sim_host *host;
    struct end *peer;
    struct node_link *link; /* NULL: its node is to hear nothing */
    uint64_t life;          /* of the host that was dialed, at that time */
    bool closed;
    bool ended;    /* it has sent PACKET_END */
    bool swallows; /* what it sends never arrives */
    bool has_event;
    struct packet *first, *last;
    struct packet *late; /* it joins the queue behind a later frame */
    uint64_t busy_until, delay;
    size_t queued;
    struct ftk_buffer pieces; /* of the frame that it is sending */
};

struct sim_connection {
    struct sim_connection *next, **link;
    struct end ends[2];
};

static void on_arrival(struct sim *sim, void *subject, uint64_t tag);

static struct packet *
packet_new(enum packet_kind kind, const uint8_t *bytes, size_t size)
{
    struct packet *packet = NULL;

    FTK_ASSERT(ftk_alloc(sizeof(*packet) + size, (void **)&packet) == FTK_OK);
    *packet = (struct packet){.kind = kind, .size = size};
    if (size > 0)
        memcpy(packet->bytes, bytes, size);
    return packet;
}

static struct packet *
dequeue(struct end *end)
{
    struct packet *packet = end->first;

    end->first = packet->next;
    end->queued -= packet->size;
    return packet;
}

static void
drop_queue(struct end *end)
{
    while (end->first != NULL)
        ftk_free(dequeue(end));
    ftk_free(end->late);
    end->late = NULL;
}

static void
connection_free(struct sim_connection *connection)
{
    drop_queue(&connection->ends[0]);
    drop_queue(&connection->ends[1]);
    ftk_buffer_release(&connection->ends[0].pieces);
    ftk_buffer_release(&connection->ends[1].pieces);
    *connection->link = connection->next;
    if (connection->next != NULL)
        connection->next->link = connection->link;
    ftk_free(connection);
}

static void
await(struct end *end, uint64_t at)
{
    struct sim *sim = end->host->sim;

    end->has_event = true;
    sim_after(sim, at > sim->now ? at - sim->now : 0, on_arrival, end, 0);
}

static void
enqueue(struct end *end, struct packet *packet)
{
    struct sim *sim = end->host->sim;
    uint64_t *busy_until = sim->plan.net_is_shared ? &end->host->net_busy_until : &end->busy_until;

    if (*busy_until < sim->now)
        *busy_until = sim->now;
    *busy_until += packet->size * SIM_MS / sim->plan.net_bytes_per_ms;
    packet->arrival = *busy_until + end->delay + sim_below(sim, end->delay);
    packet->arrival += sim->plan.net_distance;
    if (!sim->calm && sim_chance(sim, 200))
        packet->arrival += sim_spread(&sim->random, SIM_MS, 400 * SIM_MS);
    *(end->first == NULL ? &end->first : &end->last->next) = packet;
    end->last = packet;
    end->queued += packet->size;
    if (!end->has_event)
        await(end, packet->arrival);
}

static void
send_end(struct end *end)
{
    if (!end->ended)
        enqueue(end, packet_new(PACKET_END, NULL, 0));
    end->ended = true;
}

/* Returns whether the node at that end has been told anything. */
static bool
deliver(struct sim *sim, struct end *to, const struct packet *packet)
{
    struct node_link *link = to->link;
    size_t cut = 0;

    if (packet->kind == PACKET_OPEN && to->host->node != NULL && !to->ended) {
        to->link = node_link_accept(to->host->node, to);
        to->closed = to->link == NULL;
    }
    if (to->closed && packet->kind != PACKET_END)
        send_end(to);
    if (link == NULL)
        return to->link != NULL;
    if (packet->kind == PACKET_END) {
        to->link = NULL;
        node_link_closed(link, "the connection has ended");
        return true;
    }
    sim->counters[SIM_FRAMES]++;
    cut = sim_chance(sim, 16) ? sim_below(sim, packet->size) : 0;
    if (cut > 0)
        node_link_receive(link, (struct ftk_span){packet->bytes, cut});
    node_link_receive(link, (struct ftk_span){packet->bytes + cut, packet->size - cut});
    return true;
}

static void
on_arrival(struct sim *sim, void *subject, uint64_t tag)
{
    struct end *end = subject, *to = end->peer;
    struct sim_host *host = to->host;
    uint64_t again = 0;
    bool told = false;

    (void)tag;
    /* A process that was paused still finds in its backlog what a dead one has sent it. */
    if (end->closed && to->closed &&
        (end->first == NULL || end->first->kind != PACKET_OPEN || host->life != to->life))
        drop_queue(end);
    while (!end->swallows && again == 0 && end->first != NULL && end->first->arrival <= sim->now) {
        bool cut = sim_net_is_cut(sim, end->host->number, host->number) || !host->powered;
        struct packet *packet = NULL;

        if (cut && !(sim->plan.cuts_drop && end->first->kind == PACKET_FRAME)) {
            again = sim->now + 1 + sim_below(sim, RETRY);
        } else if (!cut && host->paused_until > sim->now) {
            again = host->paused_until + sim_below(sim, 2 * SIM_MS);
        } else {
            packet = dequeue(end);
            told |= !cut && deliver(sim, to, packet);
            ftk_free(packet);
        }
    }
    end->has_event = false;
    if (end->first != NULL && !end->swallows)
        await(end, again != 0 ? again : end->first->arrival);
    else if (end->closed && to->closed && !to->has_event)
        connection_free(end->connection);
    if (told)
        sim_host_wake(host);
}

void *
sim_net_dial(void *context, const char *address, struct node_link *link)
{
    struct sim_host *host = context;
    struct sim *sim = host->sim;
    struct sim_connection *connection = sim_new(sizeof(*connection));
    struct end *ends = connection->ends;
    unsigned long number = strtoul(address + 1, NULL, 10);

    FTK_ASSERT(address[0] == 'h' && number < sim->plan.hosts);
    for (int i = 0; i < 2; i++) {
        ends[i].connection = connection;
        ends[i].peer = &ends[1 - i];
        ends[i].delay = 1 + sim_below(sim, sim->plan.net_delay / 2);
    }
    ends[0].host = host;
    ends[0].link = link;
    ends[1].host = &sim->hosts[number];
    ends[1].life = ends[1].host->life;
    ends[1].closed = true; /* until it is accepted */
    connection->next = sim->connections;
    connection->link = &sim->connections;
    if (connection->next != NULL)
        connection->next->link = &connection->next;
    sim->connections = connection;
    enqueue(&ends[0], packet_new(PACKET_OPEN, NULL, 0));
    return &ends[0];
}

/* To the oracle and the script.  false: the script drops it. */
static bool
frame_show(struct sim *sim, struct end *end, uint8_t *bytes, size_t size)
{
    struct sim_host *from = end->host, *to = end->peer->host;
    const struct ftk_span frame = {bytes, size};

    (sim->plan.owner != NULL ? sim->plan.owner->frame : sim_oracle_frame)(from, to, frame);
    return sim->filter == NULL || sim->filter(sim, from->number, to->number, bytes, size);
}

/* A frame that travels in pieces is shown after its last one, unless the script has dropped one. */
static bool
piece_show(struct sim *sim, struct end *end, struct ftk_span bytes)
{
    struct frame piece;

    if (bytes.bytes[5] != FRAME_PIECE || frame_decode(bytes, &piece) != FTK_OK ||
        piece.bytes.size == 0)
        return true;
    if (piece.index == 0)
        ftk_buffer_clear(&end->pieces);
    ftk_buffer_add(&end->pieces, piece.bytes.bytes, piece.bytes.size);
    return piece.flags != FRAME_LAST ||
           frame_decode(ftk_buffer_span(&end->pieces), &piece) != FTK_OK ||
           frame_show(sim, end, end->pieces.bytes, end->pieces.size);
}

static void
send_frame(struct sim *sim, struct end *end, struct ftk_span frame)
{
    struct packet *packet = packet_new(PACKET_FRAME, frame.bytes, frame.size), *late = end->late;
    /* Most pieces are spared, or a large frame would hardly ever arrive. */
    const bool calm = sim->calm || (frame.bytes[5] == FRAME_PIECE && !sim_chance(sim, 8));

    sim_mix(sim, sim_hash(frame));
    if (!frame_show(sim, end, packet->bytes, frame.size) || !piece_show(sim, end, frame)) {
        ftk_free(packet);
        return;
    }
    if (!calm && sim_chance(sim, sim->plan.lose)) {
        ftk_free(packet);
    } else if (!calm && late == NULL && sim_chance(sim, sim->plan.delay)) {
        end->late = packet;
    } else if (!calm && late == NULL && sim_chance(sim, sim->plan.repeat)) {
        end->late = packet_new(PACKET_FRAME, frame.bytes, frame.size);
        enqueue(end, packet);
    } else {
        enqueue(end, packet);
        if (late != NULL && sim_chance(sim, 3)) {
            end->late = NULL;
            enqueue(end, late);
        }
        return;
    }
    sim->counters[SIM_MANGLED]++;
    if (sim->traces_frames)
        sim_print(sim, end->host, "  that frame is lost, doubled or late");
}

void
sim_net_send(void *context, void *socket, struct ftk_span bytes)
{
    struct sim_host *host = context;
    struct end *end = socket;
    struct ftk_reader reader = {bytes, false};

    FTK_ASSERT(end->host == host && (!end->closed || host->ending));
    while (reader.left.size > 0 && !end->ended && !end->closed) {
        struct ftk_span frame;

        FTK_ASSERT(reader.left.size >= 4);
        frame = ftk_reader_span(&reader, ftk_get_le32(reader.left.bytes));
        FTK_ASSERT(frame.size >= 4);
        send_frame(host->sim, end, frame);
    }
}

size_t
sim_net_queued(void *context, void *socket)
{
    size_t taken = ((struct sim_host *)context)->sim->plan.socket_bytes;
    struct end *end = socket;

    return end->queued > taken ? end->queued - taken : 0;
}

void
sim_net_close(void *context, void *socket)
{
    struct sim_host *host = context;
    struct end *end = socket;

    FTK_ASSERT(end->host == host && (!end->closed || host->ending));
    end->link = NULL;
    end->closed = true;
    if (!host->ending)
        send_end(end);
    if (!end->has_event)
        await(end, 0); /* which frees the connection if it is the last to name it */
}

/* A machine without power says nothing; its peers learn of it when they send to it after that. */
void
sim_net_abandon(struct sim_host *host, enum sim_end how)
{
    for (struct sim_connection *at = host->sim->connections; at != NULL; at = at->next) {
        for (struct end *end = at->ends; end < at->ends + 2; end++) {
            if (end->host != host || end->closed)
                continue;
            if (how != SIM_EXIT && !end->ended && sim_chance(host->sim, 2))
                drop_queue(end);
            if (how != SIM_POWER)
                send_end(end);
            end->closed = true;
            end->link = NULL;
        }
    }
}

bool
sim_net_is_cut(const struct sim *sim, uint32_t from, uint32_t to)
{
    return sim->cut_until[from * sim->plan.hosts + to] > sim->now;
}

void
sim_net_cut_pair(struct sim *sim, uint32_t from, uint32_t to, uint64_t duration)
{
    uint64_t *until = &sim->cut_until[from * sim->plan.hosts + to];

    if (*until < sim->now + duration)
        *until = sim->now + duration;
}

void
sim_net_cut(struct sim *sim, uint32_t from, uint32_t to, uint64_t duration)
{
    SIM_TRACE(sim, NULL, "nothing gets from hosts %#x to hosts %#x for %llu ms", from, to,
              (unsigned long long)(duration / SIM_MS));
    for (uint32_t i = 0; i < SIM_HOSTS; i++)
        for (uint32_t j = 0; j < SIM_HOSTS; j++)
            if ((from >> i & 1) && (to >> j & 1))
                sim_net_cut_pair(sim, i, j, duration);
}

void
sim_net_split(struct sim *sim, uint32_t side, uint64_t duration)
{
    sim->counters[SIM_PARTITIONS]++;
    sim_net_cut(sim, side, SIM_ALL & ~side, duration);
    sim_net_cut(sim, SIM_ALL & ~side, side, duration);
}

void
sim_net_heal(struct sim *sim)
{
    memset(sim->cut_until, 0, sizeof(*sim->cut_until) * sim->plan.hosts * sim->plan.hosts);
}

void
sim_net_break(struct sim *sim, bool silently)
{
    struct end *end = NULL;
    uint32_t seen = 0;

    for (struct sim_connection *at = sim->connections; at != NULL; at = at->next)
        if (at->ends[0].link != NULL && at->ends[1].link != NULL && sim_chance(sim, ++seen))
            end = &at->ends[sim_below(sim, 2)];
    if (end == NULL)
        return;
    SIM_TRACE(sim, end->host, "a connection with h%u %s", end->peer->host->number,
              silently ? "swallows all" : "is reset");
    sim->counters[silently ? SIM_HOLES : SIM_RESETS]++;
    if (silently) {
        end->swallows = true;
        end->peer->swallows |= sim_chance(sim, 2);
        return;
    }
    for (int i = 0; i < 2; i++, end = end->peer) {
        if (!end->ended && sim_chance(sim, 2))
            drop_queue(end);
        send_end(end);
    }
}

void
sim_net_release(struct sim *sim)
{
    while (sim->connections != NULL)
        connection_free(sim->connections);
}
