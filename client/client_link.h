/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_link.h -- runs commands of kiln on the leader of a database without partitions.
 *
 * A *link* sends the words and the input with KILN.SHELL (docs/reference/commands.md).  It follows
 * the leader, and repeats a command under the same request id until the outcome is known.
 */
#ifndef CLIENT_LINK_H
#define CLIENT_LINK_H

#include <stdio.h>

#include "client/client_channel.h"

enum {
    CLIENT_LINK_REPLY_MS = 10000, /* a node that works replies every second */
    CLIENT_LINK_RETRY_MS = 30000, /* without a timeout */
};

enum client_link_txn {
    CLIENT_LINK_IDLE,
    CLIENT_LINK_READING,
    CLIENT_LINK_WRITING,
    CLIENT_LINK_LOST, /* it ended with its connection; commands fail until commit or abort */
};

struct client_link {
    struct client_channel *channel;
    struct partition_name name;
    char database[PARTITION_NAME_BYTES]; /* that name */
    char client[24];                     /* the name in its request ids */
    enum client_link_txn txn;
    bool partitioned; /* its map says so, and then no command is sent */
    bool knows_encrypted, encrypted;
};

/* One command, over all its attempts.  Zero it, and set the first members. */
struct client_errand {
    struct client_link *link;
    uint64_t patience_ms; /* without a sign of life from a leader */
    bool is_bounded;      /* only accepted input and new output count as such signs */
    bool writes, commits;
    bool creates; /* the database, if it is missing */
    bool probes;  /* it only gets the map */
    FILE *input;  /* it can be read again; NULL: there is no input */
    off_t input_start;
    bool (*interrupted)(void);
    /* Without `captured`, it gets the output and the messages.  false: no more can be written. */
    bool (*print)(bool is_output, struct ftk_span bytes);
    struct ftk_buffer *captured; /* NULL, or two buffers that get them instead */

    struct ftk_buffer words; /* each ends with a zero byte */
    int word_count;
    uint64_t sequence; /* of its request id; 0: not chosen yet */
    uint64_t due_ms;   /* when its patience ends */
    uint64_t input_sum;
    bool is_late;   /* it was still running then, and was canceled */
    bool has_begun; /* the current attempt's command runs on the node */
    bool in_doubt;  /* an attempt may have changed the database */
    bool printed;   /* to standard output, so the command cannot start again */
    bool is_cut;    /* `print` has failed */
    int result;     /* the exit status */
};

/* The link borrows the channel. */
void client_link_init(struct client_link *link, struct client_channel *channel,
                      const struct partition_name *name);
/* The nodes encrypt their files, or none has answered the question. */
bool client_link_is_encrypted(struct client_link *link);

/* Add the words before those of the command.  `line` is that of a script, or -1.  Bit n of
 * `terminals` says that descriptor n is one. */
void client_errand_begin(struct client_errand *errand, const char *address, int64_t line,
                         int terminals);
void client_errand_add(struct client_errand *errand, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Run the command, and release its words.  errors: those of the connection. */
ftk_status client_errand_run(struct client_errand *errand);

#endif
