/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/load_receive.h -- a node's side of a load whose files the client reads.
 *
 * These are internal commands of KILN.SHELL.  Their argument is the container, and their input and
 * output are the packets of load/sink/kiln_shipment.h.
 */
#ifndef UTILS_LOAD_RECEIVE_H
#define UTILS_LOAD_RECEIVE_H

#include "utils/base/kiln_command.h"

extern const struct utils_command load_describe_command, load_store_command;

/* The one of them that begins with these two words, or NULL. */
const struct utils_command *load_command_find(const char *first, const char *second);

#endif
