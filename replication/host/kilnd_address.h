/* SPDX-License-Identifier: Apache-2.0 */
/* replication/host/kilnd_address.h -- addresses as people write them: host:port, [::1]:port. */
#ifndef REPLICATION_KILND_ADDRESS_H
#define REPLICATION_KILND_ADDRESS_H

#include <stdbool.h>
#include <sys/socket.h>

#include "replication/members.h"

struct kilnd_address {
    char host[MEMBERS_ADDRESS_MAX]; /* without brackets */
    char port[sizeof("65535")];
};

/* Nothing is looked up.  false: it is no address; an IPv6 number must stand in brackets. */
bool kilnd_address_parse(const char *text, struct kilnd_address *address_out);
/* The host of `address` with this port.  false: that is no address, or too long. */
bool kilnd_address_join(const struct kilnd_address *address, unsigned port,
                        char text_out[MEMBERS_ADDRESS_MAX]);
unsigned kilnd_address_port(const struct kilnd_address *address);
/* It stands for all addresses of the machine, so nobody can be sent there. */
bool kilnd_address_is_wildcard(const struct kilnd_address *address);

/* Of an IPv4 or IPv6 socket. */
void kilnd_sockaddr_text(const struct sockaddr_storage *name, char text_out[MEMBERS_ADDRESS_MAX]);
bool kilnd_sockaddr_is_loopback(const struct sockaddr_storage *name);

#endif
