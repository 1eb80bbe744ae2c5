/* SPDX-License-Identifier: Apache-2.0 */
/* replication/host/kilnd_address.c -- addresses as texts. */
#include "replication/host/kilnd_address.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LOOPBACK_NET 127 /* the first byte of all IPv4 loopback addresses */
#define MAPPED_OFFSET 12 /* of an IPv4 address in an IPv6 one (RFC 4291, 2.5.5.2) */

bool
kilnd_address_parse(const char *text, struct kilnd_address *address_out)
{
    const char *colon = strrchr(text, ':');
    bool bracketed = text[0] == '[';
    size_t size;

    *address_out = (struct kilnd_address){0};
    if (!members_address_is_sound(text) || strlen(colon + 1) >= sizeof(address_out->port))
        return false;
    size = (size_t)(colon - text);
    if (bracketed && (size < 3 || colon[-1] != ']'))
        return false;
    memcpy(address_out->host, text + bracketed, bracketed ? size - 2 : size);
    memcpy(address_out->port, colon + 1, strlen(colon + 1));
    return strpbrk(address_out->host, "[]") == NULL &&
           (strchr(address_out->host, ':') != NULL) == bracketed;
}

static bool
join(const char *host, unsigned port, char text_out[MEMBERS_ADDRESS_MAX])
{
    bool bracketed = strchr(host, ':') != NULL;

    return snprintf(text_out, MEMBERS_ADDRESS_MAX, "%s%s%s:%u", bracketed ? "[" : "", host,
                    bracketed ? "]" : "", port) < MEMBERS_ADDRESS_MAX;
}

bool
kilnd_address_join(const struct kilnd_address *address, unsigned port,
                   char text_out[MEMBERS_ADDRESS_MAX])
{
    return join(address->host, port, text_out) && members_address_is_sound(text_out);
}

unsigned
kilnd_address_port(const struct kilnd_address *address)
{
    return (unsigned)strtoul(address->port, NULL, 10);
}

bool
kilnd_address_is_wildcard(const struct kilnd_address *address)
{
    struct in6_addr six;
    struct in_addr four;

    if (inet_pton(AF_INET6, address->host, &six) == 1)
        return IN6_IS_ADDR_UNSPECIFIED(&six) ||
               (IN6_IS_ADDR_V4MAPPED(&six) && ftk_get_le32(six.s6_addr + MAPPED_OFFSET) == 0);
    return inet_aton(address->host, &four) != 0 && four.s_addr == INADDR_ANY;
}

/* An IPv4 address that an IPv6 socket shows in its own form is given as what it is. */
static int
sockaddr_split(const struct sockaddr_storage *name, struct in6_addr *host_out, unsigned *port_out)
{
    struct sockaddr_in6 six;
    struct sockaddr_in four;

    if (name->ss_family == AF_INET) {
        memcpy(&four, name, sizeof(four));
        memcpy(host_out, &four.sin_addr, sizeof(four.sin_addr));
        *port_out = ntohs(four.sin_port);
        return AF_INET;
    }
    memcpy(&six, name, sizeof(six));
    *host_out = six.sin6_addr;
    *port_out = ntohs(six.sin6_port);
    if (!IN6_IS_ADDR_V4MAPPED(&six.sin6_addr))
        return AF_INET6;
    memcpy(host_out, six.sin6_addr.s6_addr + MAPPED_OFFSET, sizeof(four.sin_addr));
    return AF_INET;
}

void
kilnd_sockaddr_text(const struct sockaddr_storage *name, char text_out[MEMBERS_ADDRESS_MAX])
{
    char text[INET6_ADDRSTRLEN] = "";
    struct in6_addr host;
    unsigned port;
    int family = sockaddr_split(name, &host, &port);

    inet_ntop(family, &host, text, sizeof(text));
    join(text, port, text_out);
}

bool
kilnd_sockaddr_is_loopback(const struct sockaddr_storage *name)
{
    struct in6_addr host;
    unsigned port;

    if (sockaddr_split(name, &host, &port) == AF_INET)
        return host.s6_addr[0] == LOOPBACK_NET;
    return IN6_IS_ADDR_LOOPBACK(&host);
}
