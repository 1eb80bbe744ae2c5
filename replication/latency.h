/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/latency.h -- histograms of the time that a server takes for its clients' requests.
 *
 * A request's latency runs from the pass of the loop that parses it to the pass that hands the end
 * of its reply to the socket.  The clock is read once per pass, not once per request.  Only the
 * loop uses these functions.
 */
#ifndef REPLICATION_LATENCY_H
#define REPLICATION_LATENCY_H

#include <stdint.h>

enum latency_kind {
    LATENCY_NONE,  /* the request is not timed */
    LATENCY_READ,  /* of Redis data */
    LATENCY_WRITE, /* likewise */
    LATENCY_BATCH, /* KILN.TXN */
    LATENCY_SQL,   /* KILN.SQL */
    LATENCY_KINDS
};

enum { LATENCY_BOUNDS = 16 };

/* The inclusive upper bounds of the buckets, ascending.  A last bucket has no bound. */
extern const uint32_t latency_bounds_us[LATENCY_BOUNDS];

struct latency_histogram {
    uint64_t counts[LATENCY_BOUNDS + 1]; /* of each bucket alone */
    uint64_t sum_us;
};

/* All zero is empty. */
struct latency {
    uint64_t now_us; /* the owner sets it before each pass; it never goes back */
    struct latency_histogram of[LATENCY_KINDS];
};

/* All zero is a request that is not timed. */
struct latency_timer {
    uint64_t begun_us;
    enum latency_kind kind;
};

static inline struct latency_timer
latency_begin(const struct latency *latency, enum latency_kind kind)
{
    return (struct latency_timer){latency->now_us, kind};
}

void latency_count(struct latency_histogram *histogram, uint64_t took_us); /* by any thread */
void latency_end(struct latency *latency, struct latency_timer timer);
/* Of a command that is not run by the Redis state machine; `name` is in lower case. */
enum latency_kind latency_kind_of(const char *name);
const char *latency_kind_name(enum latency_kind kind);

#endif
