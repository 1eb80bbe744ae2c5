/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_processes.c -- see sim_processes.h. */
#include "tests/sim/cluster/sim_processes.h"

#include <poll.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <ucontext.h>

#include "ftk/interrupt.h"
#include "protocol/net/net_stream.h"
#include "replication/server/server.h"
#include "sql/sql_common.h"

#define RETRY (100 * SIM_MS)          /* at most so long until a lost packet is sent again */
#define UNREACHABLE (15 * SIM_SECOND) /* after which the kernel breaks a connection */

enum { STACK_BYTES = 1 << 20, GUARD_BYTES = 64 << 10, FD_FIRST = 1 << 24 /* no real descriptor */ };

/* One direction of a connection.  It has at most one event, which delivers all its bytes. */
struct pipe {
    struct ftk_buffer bytes;
    uint64_t since; /* when that event was first due */
    bool has_event, ends;
};

struct socket {
    struct sim_caller caller; /* first */
    struct sim_process *process;
    struct sim_host *host;
    uint32_t place;
    struct session *session;
    struct pipe up, down; /* to the server; to the client */
    struct ftk_buffer arrived;
    bool accepted, connected;
    bool broken; /* after `arrived`, the client gets an error */
};

/* The wrapped calls have no argument for these.  The stacks stay from one run to the next. */
static struct sim_process *running;
static struct ftk_buffer sockets; /* struct socket *, by descriptor */
static struct {
    uint8_t *stack;
    ucontext_t inside;
} contexts[SIM_PROCESSES_MAX];
static ucontext_t outside;

/* ---- processes ---- */

static void
on_resume(struct sim *sim, void *subject, uint64_t tag)
{
    struct sim_process *process = subject;
    struct ftk_interrupt outer;

    if (tag != process->timer)
        return;
    FTK_ASSERT(running == NULL && sim->thread == NULL && process->main != NULL);
    outer = ftk_interrupt_set(NULL, NULL); /* that of a server's job which rests */
    process->timer++;
    running = process;
    FTK_ASSERT(swapcontext(&outside, &contexts[process->number].inside) == 0);
    running = NULL;
    (void)ftk_interrupt_set(outer.interrupted, outer.context);
}

static void
resume_after(struct sim_process *process, uint64_t delay)
{
    sim_after(process->sim, delay, on_resume, process, ++process->timer);
}

static void
process_enter(void)
{
    running->main(running);
    running->main = NULL;
}

void
sim_process_start(struct sim_process *process, void (*main)(struct sim_process *process))
{
    ucontext_t *inside = &contexts[process->number].inside;
    uint8_t **stack = &contexts[process->number].stack;

    FTK_ASSERT(process->number < SIM_PROCESSES_MAX && process->main == NULL);
    if (*stack == NULL) {
        *stack = mmap(NULL, GUARD_BYTES + STACK_BYTES, PROT_READ | PROT_WRITE,
                      MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
        FTK_ASSERT(*stack != MAP_FAILED && mprotect(*stack, GUARD_BYTES, PROT_NONE) == 0);
    }
    FTK_ASSERT(getcontext(inside) == 0);
    inside->uc_stack.ss_sp = *stack + GUARD_BYTES;
    inside->uc_stack.ss_size = STACK_BYTES;
    inside->uc_link = &outside;
    makecontext(inside, process_enter, 0);
    process->main = main;
    resume_after(process, 1);
}

void
sim_process_sleep(struct sim_process *process, uint64_t duration)
{
    struct ftk_error error = *ftk_error_last(); /* a true process has its own */
    struct sql_clock *clock = sim_sql_clock_exchange(NULL);

    FTK_ASSERT(process == running);
    resume_after(process, 1 + duration);
    FTK_ASSERT(swapcontext(&contexts[process->number].inside, &outside) == 0);
    (void)sim_sql_clock_exchange(clock);
    ftk_error_set(&error);
}

/* ---- packets ---- */

static void
pipe_await(struct socket *socket, struct pipe *pipe, uint64_t delay,
           void (*run)(struct sim *, void *, uint64_t))
{
    struct sim *sim = socket->host->sim;

    if (pipe->has_event)
        return;
    pipe->has_event = true;
    pipe->since = sim->now + delay;
    sim_after(sim, delay + 1 + sim_below(sim, sim->plan.net_delay), run, socket, 0);
}

static void
socket_notify(struct socket *socket)
{
    if (socket->process != NULL && socket->process->polls)
        resume_after(socket->process, 1);
}

static void
on_down(struct sim *sim, void *subject, uint64_t tag)
{
    struct socket *socket = subject;
    struct pipe *down = &socket->down;

    if (socket->process != NULL && socket->place != SIM_OUTSIDE &&
        sim_net_is_cut(sim, socket->host->number, socket->place)) {
        sim_after(sim, 1 + sim_below(sim, RETRY), on_down, socket, tag);
        return;
    }
    down->has_event = false;
    socket->broken |= !sim->calm && sim_chance(sim, 4 * sim->plan.partitioned.resets);
    if (socket->process != NULL && !socket->broken)
        ftk_buffer_add(&socket->arrived, down->bytes.bytes, down->bytes.size);
    ftk_buffer_clear(&down->bytes);
    socket->connected = socket->accepted;
    socket->broken |= down->ends;
    socket_notify(socket);
}

static void
socket_receive(struct sim_caller *caller, struct ftk_span bytes)
{
    struct socket *socket = (struct socket *)caller;

    if (socket->host->torn != NULL || socket->host->ending) /* it has crashed before */
        return;
    ftk_buffer_add(&socket->down.bytes, bytes.bytes, bytes.size);
    pipe_await(socket, &socket->down, 0, on_down);
}

/* After a power cut, the other end notices only much later. */
static uint64_t
end_delay(struct sim *sim)
{
    return sim_chance(sim, 2) ? 0 : sim_below(sim, 2 * SIM_SECOND);
}

static void
socket_closed(struct sim_caller *caller)
{
    struct socket *socket = (struct socket *)caller;

    socket->session = NULL;
    socket->down.ends = true;
    pipe_await(socket, &socket->down, socket->host->ending ? end_delay(socket->host->sim) : 0,
               on_down);
}

static bool
is_reachable(const struct socket *socket)
{
    const struct sim_host *host = socket->host;

    return host->powered && host->paused_until <= host->sim->now &&
           (socket->place == SIM_OUTSIDE ||
            !sim_net_is_cut(host->sim, socket->place, host->number));
}

static void
on_up(struct sim *sim, void *subject, uint64_t tag)
{
    struct socket *socket = subject;
    struct sim_host *host = socket->host;
    struct pipe *up = &socket->up;

    if (!is_reachable(socket)) {
        if (socket->session == NULL && (up->ends || sim->now > up->since + UNREACHABLE)) {
            socket->broken = true;
            socket_notify(socket);
        } else {
            sim_after(sim, 1 + sim_below(sim, RETRY), on_up, socket, tag);
        }
        return;
    }
    up->has_event = false;
    if (!socket->accepted && !socket->down.ends) {
        if (host->server != NULL)
            socket->session = server_accept(host->server, socket, "client:1");
        socket->accepted = socket->session != NULL;
        socket->down.ends = !socket->accepted;
        pipe_await(socket, &socket->down, 0, on_down);
    }
    if (socket->session == NULL)
        return;
    if (up->bytes.size > 0) {
        session_receive(socket->session, ftk_buffer_span(&up->bytes));
        ftk_buffer_clear(&up->bytes);
        if (up->ends) /* the request has some time to run */
            pipe_await(socket, up, end_delay(sim), on_up);
    } else if (up->ends) {
        session_ended(socket->session, true);
    }
    sim_host_wake(host);
}

static void
socket_end(struct socket *socket, uint64_t delay)
{
    socket->up.ends = socket->broken = true;
    ftk_buffer_release(&socket->arrived);
    pipe_await(socket, &socket->up, delay, on_up);
}

static size_t
socket_count(void)
{
    return sockets.size / sizeof(struct socket *);
}

static struct socket *
socket_at(size_t index)
{
    FTK_ASSERT(index < socket_count());
    return ((struct socket **)(void *)sockets.bytes)[index];
}

void
sim_process_cut_off(struct sim_process *process)
{
    uint64_t delay = end_delay(process->sim);

    process->cut_off = true;
    for (size_t i = 0; i < socket_count(); i++) {
        if (socket_at(i)->process == process) {
            socket_end(socket_at(i), delay);
            socket_notify(socket_at(i));
        }
    }
}

void
sim_processes_release(void)
{
    for (size_t i = 0; i < socket_count(); i++) {
        ftk_buffer_release(&socket_at(i)->up.bytes);
        ftk_buffer_release(&socket_at(i)->down.bytes);
        ftk_buffer_release(&socket_at(i)->arrived);
        ftk_free(socket_at(i));
    }
    ftk_buffer_release(&sockets);
}

/* ---- the wrapped calls ---- */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
int __real_poll(struct pollfd *polls, nfds_t count, int wait_ms);
void __real_ftk_clock_sleep_ns(uint64_t ns);
typeof(__real_poll) __wrap_poll;
typeof(__real_ftk_clock_sleep_ns) __wrap_ftk_clock_sleep_ns;
typeof(net_resolve) __wrap_net_resolve;
typeof(net_stream_open) __wrap_net_stream_open;
typeof(net_stream_close) __wrap_net_stream_close, __wrap_net_stream_abort;
typeof(net_stream_write) __wrap_net_stream_write;
typeof(net_stream_read) __wrap_net_stream_read;
typeof(net_stream_is_quiet) __wrap_net_stream_is_connected, __wrap_net_stream_is_quiet;

static struct socket *
socket_of(int fd)
{
    return socket_at((size_t)(fd - FD_FIRST));
}

static int
ready_count(struct pollfd *polls, nfds_t count)
{
    int ready = 0;

    for (struct pollfd *at = polls; at < polls + count; at++) {
        const struct socket *socket = socket_of(at->fd);
        bool is_ready = at->events == POLLOUT ? socket->connected : socket->arrived.size > 0;

        at->revents = (short)(is_ready || socket->broken ? at->events : 0);
        ready += at->revents != 0;
    }
    return ready;
}

/* Some time always passes, so that a loop around it ends. */
int
__wrap_poll(struct pollfd *polls, nfds_t count, int wait_ms)
{
    struct sim_process *process = running;

    if (process == NULL)
        return __real_poll(polls, count, wait_ms);
    FTK_ASSERT(wait_ms >= 0);
    process->polls = true;
    sim_process_sleep(process, ready_count(polls, count) > 0 ? 0 : (uint64_t)wait_ms * SIM_MS + 20);
    process->polls = false;
    return ready_count(polls, count);
}

void
__wrap_ftk_clock_sleep_ns(uint64_t ns)
{
    if (running != NULL)
        sim_process_sleep(running, ns / 1000);
    else
        __real_ftk_clock_sleep_ns(ns);
}

/* The address "h3:1" is host 3, whose number takes the place of the port. */
ftk_status
__wrap_net_resolve(const char *address, struct net_endpoints *endpoints_out)
{
    *endpoints_out = (struct net_endpoints){.count = 1};
    endpoints_out->at[0].v4.sin_port = (uint16_t)strtoul(address + 1, NULL, 10);
    return FTK_OK;
}

ftk_status
__wrap_net_stream_open(struct net_stream *stream, const union net_endpoint *endpoint, SSL_CTX *tls,
                       const char *address)
{
    struct socket *socket;

    FTK_ASSERT(tls == NULL && endpoint->v4.sin_port < running->sim->plan.hosts);
    *stream = (struct net_stream){.fd = -1};
    if (running->cut_off)
        return FTK_FAIL(FTK_IO, "%s is unreachable", address);
    socket = sim_new(sizeof(*socket));
    *socket = (struct socket){.caller = {socket_receive, socket_closed},
                              .process = running,
                              .host = &running->sim->hosts[endpoint->v4.sin_port],
                              .place = running->place};
    stream->fd = FD_FIRST + (int)socket_count();
    *(struct socket **)sim_element(&sockets, sizeof(struct socket *), socket_count()) = socket;
    pipe_await(socket, &socket->up, 0, on_up);
    return FTK_OK;
}

void
__wrap_net_stream_close(struct net_stream *stream)
{
    if (stream->fd >= 0) {
        if (!socket_of(stream->fd)->up.ends)
            socket_end(socket_of(stream->fd), 0);
        socket_of(stream->fd)->process = NULL;
    }
    *stream = (struct net_stream){.fd = -1};
}

void
__wrap_net_stream_abort(struct net_stream *stream)
{
    __wrap_net_stream_close(stream);
}

ftk_status
__wrap_net_stream_write(struct net_stream *stream, struct ftk_span *bytes)
{
    struct socket *socket = socket_of(stream->fd);
    uint64_t delay = 0;

    if (bytes->size > 0 && socket->connected && !socket->broken)
        delay = running->sending(running, socket->host, *bytes);
    if (bytes->size > 0 && socket->broken)
        return FTK_FAIL(FTK_IO, "the connection is broken");
    if (bytes->size > 0 && socket->connected) {
        ftk_buffer_add(&socket->up.bytes, bytes->bytes, bytes->size);
        pipe_await(socket, &socket->up, delay, on_up);
        bytes->bytes += bytes->size;
        bytes->size = 0;
    }
    stream->events = bytes->size > 0 ? POLLOUT : POLLIN;
    return FTK_OK;
}

ftk_status
__wrap_net_stream_read(struct net_stream *stream, struct ftk_buffer *input)
{
    struct socket *socket = socket_of(stream->fd);

    stream->events = POLLIN;
    if (socket->arrived.size == 0)
        return socket->broken ? FTK_FAIL(FTK_IO, "the connection is broken") : FTK_OK;
    ftk_buffer_add(input, socket->arrived.bytes, socket->arrived.size);
    ftk_buffer_clear(&socket->arrived);
    return ftk_buffer_status(input);
}

bool
__wrap_net_stream_is_connected(const struct net_stream *stream)
{
    return stream->fd >= 0 && socket_of(stream->fd)->connected;
}

bool
__wrap_net_stream_is_quiet(const struct net_stream *stream)
{
    return !socket_of(stream->fd)->broken && socket_of(stream->fd)->arrived.size == 0;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
