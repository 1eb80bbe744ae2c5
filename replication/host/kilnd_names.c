/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/host/kilnd_names.c -- name lookups, and the last good addresses of each name.
 *
 * 1. Each dial starts a lookup unless one of that name is in flight.  The lookup belongs to the
 *    name and continues when the dial is closed, so a slow one serves a later dial.
 * 2. A dial waits only if the name has never resolved.  A lookup that fails keeps the addresses.
 * 3. Each lookup has its own thread.  libuv's pool runs two at a time, so the names of dead members
 *    would delay the others.
 * 4. `result` and `error` belong to the thread until it sets `done`.
 */
#include <stdatomic.h>
#include <string.h>

#include "ftk/mem.h"
#include "ftk/thread.h"
#include "replication/host/kilnd_net_internal.h"

enum { NAMES_MAX = 1024 }; /* beyond it the least recently dialled idle name is forgotten */

struct net_name {
    struct net_name *next; /* the most recently dialled first */
    struct kilnd_net *net;
    struct kilnd_address address;
    struct net_addresses known;
    struct net_waiter *waiters;
    struct ftk_thread thread;
    bool looking;
    _Atomic bool done;
    struct net_addresses result;
    int error;
};

/* Returns 0 or an error of libuv. */
static int
resolve(const struct kilnd_address *address, int flags, struct net_addresses *addresses_out)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV | flags}, *list;
    int error = getaddrinfo(address->host, address->port, &hints, &list);

    addresses_out->count = 0;
    if (error != 0)
        return error == EAI_NONAME   ? UV_EAI_NONAME
               : error == EAI_AGAIN  ? UV_EAI_AGAIN
               : error == EAI_MEMORY ? UV_EAI_MEMORY
                                     : UV_EAI_FAIL;
    for (const struct addrinfo *at = list; at != NULL; at = at->ai_next) {
        struct net_address *to = &addresses_out->at[addresses_out->count];
        if (addresses_out->count == NET_ADDRESSES_MAX || at->ai_addrlen > sizeof(to->as))
            continue;
        memcpy(&to->as, at->ai_addr, at->ai_addrlen);
        to->size = at->ai_addrlen;
        addresses_out->count++;
    }
    freeaddrinfo(list);
    return addresses_out->count > 0 ? 0 : UV_EAI_NODATA;
}

static void
lookup_run(void *context)
{
    struct net_name *name = context;

    name->error = resolve(&name->address, 0, &name->result);
    atomic_store(&name->done, true);
    uv_async_send(&name->net->looked_up);
}

static void
on_looked_up(uv_async_t *async)
{
    struct kilnd_net *net = async->data;

    for (struct net_name *name = net->names; name != NULL; name = name->next) {
        if (!atomic_exchange(&name->done, false))
            continue;
        ftk_thread_join(&name->thread);
        name->looking = false;
        net->held--;
        if (name->error == 0)
            name->known = name->result;
        while (name->waiters != NULL) {
            struct net_waiter *waiter = name->waiters;
            net__name_cancel(waiter);
            waiter->addresses = name->known;
            net__dial_resolved(waiter->socket, name->error);
        }
    }
}

/* Find or create the name and move it to the front.  Returns NULL if there is no memory for it. */
static struct net_name *
name_get(struct kilnd_net *net, const struct kilnd_address *address)
{
    struct net_name **link = &net->names, **idle = NULL, *name;
    uint32_t count = 0;

    for (; (name = *link) != NULL; link = &name->next, count++) {
        if (strcmp(name->address.host, address->host) == 0 &&
            strcmp(name->address.port, address->port) == 0)
            break;
        if (!name->looking)
            idle = link;
    }
    if (name != NULL) {
        *link = name->next;
    } else {
        if (count >= NAMES_MAX && idle != NULL) {
            name = *idle;
            *idle = name->next;
        } else if (count >= NAMES_MAX || FTK_NEW(&name) != FTK_OK) {
            return NULL;
        }
        name->net = net;
        name->address = *address;
        name->known.count = 0;
    }
    name->next = net->names;
    net->names = name;
    return name;
}

int
net__name_resolve(struct kilnd_net *net, const struct kilnd_address *address,
                  struct net_waiter *waiter)
{
    struct net_name *name;

    if (resolve(address, AI_NUMERICHOST, &waiter->addresses) == 0)
        return 0;
    name = name_get(net, address);
    if (name == NULL)
        return UV_ENOMEM;
    if (!name->looking &&
        ftk_thread_start(&name->thread, "kilnd-lookup", lookup_run, name) == FTK_OK) {
        name->looking = true;
        net->held++;
    }
    waiter->addresses = name->known;
    if (name->known.count > 0)
        return 0;
    if (!name->looking)
        return UV_EAGAIN;
    waiter->name = name;
    waiter->next = name->waiters;
    name->waiters = waiter;
    return 0;
}

void
net__name_cancel(struct net_waiter *waiter)
{
    struct net_waiter **link;

    if (waiter->name == NULL)
        return;
    for (link = &waiter->name->waiters; *link != waiter;)
        link = &(*link)->next;
    *link = waiter->next;
    waiter->name = NULL;
}

ftk_status
net__names_open(struct kilnd_net *net)
{
    int error = uv_async_init(net->options.loop, &net->looked_up, on_looked_up);

    if (error != 0)
        return FTK_FAIL(FTK_NOMEM, "cannot prepare name lookups: %s", uv_strerror(error));
    net->looked_up.data = net;
    return FTK_OK;
}

void
net__names_close(struct kilnd_net *net)
{
    if (net->looked_up.data != NULL)
        uv_close((uv_handle_t *)&net->looked_up, NULL);
    while (net->names != NULL) {
        struct net_name *name = net->names;
        FTK_ASSERT(!name->looking && name->waiters == NULL);
        net->names = name->next;
        ftk_free(name);
    }
}
