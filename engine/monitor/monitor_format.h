/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/monitor/monitor_format.h -- the bytes of the status page and of the control socket.
 *
 * Numbers are little-endian.  A text is filled up with zero bytes, of which it has at least one.
 * docs/internals/format.md, section 5, has the same as tables.
 */
#ifndef ENGINE_MONITOR_FORMAT_H
#define ENGINE_MONITOR_FORMAT_H

#include <assert.h>

#define STATUS_MAGIC "kilnstat"
#define CONTROL_MAGIC "kiln"

enum {
    STATUS_FORMAT = 1,
    STATUS_BYTES = 4096,
};

/* Offsets in the status page. */
enum {
    STATUS_MAGIC_AT = 0,
    STATUS_VERSION = 8,     /* 4: STATUS_FORMAT */
    STATUS_STAT_COUNT = 12, /* 4: numbers at STATUS_STAT */
    STATUS_CHECKSUM = 16,   /* 8: XXH3 of all from STATUS_TIME on; the seed is the count */
    STATUS_TIME = 24,       /* 8 each, as in kiln_report */
    STATUS_OPENED = 32,
    STATUS_CHECKPOINT_TXN = 40,
    STATUS_READER_SINCE = 48,
    STATUS_PID = 56, /* 4 each */
    STATUS_READER_THREAD = 60,
    STATUS_FAILURE = 64,
    STATUS_RESERVED = 68,
    STATUS_PROGRAM = 72, /* texts, each up to the next */
    STATUS_LIBRARY = 88,
    STATUS_READER_NAME = 104,
    STATUS_READER_LABEL = 120,
    STATUS_FAILURE_TEXT = 152,
    STATUS_RFL_DIR = 408,
    STATUS_STAT = 1432, /* 8 each: the numbers of kiln_stat in their order; then zeros */
    STATUS_ARCHIVE_FAILURE_TEXT = 3840, /* a text, up to the end */
};
static_assert(STATUS_STAT % 8 == 0 && STATUS_BYTES - STATUS_STAT > 0, "numbers fill the rest");

/* Marks on the status page: shared byte-range locks, each of the byte at its number. */
enum {
    STATUS_MARK_ON_DEMAND = 1, /* by the owner: it creates its socket when a client waits */
    STATUS_MARK_DORMANT = 2,   /* by the owner: it has released the database's locks */
    STATUS_MARK_WAITING = 3,   /* by a client, until it has connected */
};

/* The abstract name of the wake-up socket, from the device and the inode of the status page. */
#define WAKEUP_NAME "kiln-%llx-%llx"

/* Offsets in a request and in an answer, which have the same head. */
enum {
    CONTROL_MAGIC_AT = 0,
    CONTROL_VERSION = 4,    /* 2: CONTROL_FORMAT */
    CONTROL_CODE = 6,       /* 2: of a request what is asked, of an answer a kiln_status */
    CONTROL_BODY_BYTES = 8, /* 4 */
    CONTROL_BODY = 12,
};

enum { CONTROL_FORMAT = 1 };

/* What is asked.  Frozen.  The body of an answer that is an error is its words. */
enum {
    CONTROL_REPORT = 1,     /* the answer is a status page */
    CONTROL_CHECKPOINT = 2, /* the answer is empty */
    CONTROL_COMPACT = 3,    /* likewise */
    CONTROL_GET = 4, /* the collection's name, a zero byte, the key; the answer is a byte 1 and the
                        value, or empty when there is no such key */
    CONTROL_SHARE = 5, /* create data.kdb.ring; the answer is empty */
    CONTROL_JOB = 6,   /* of a guest: JOB_* below.  The answer is empty, and may follow progress */
};

/* Offsets in the body of CONTROL_JOB.  Any later byte from the client cancels the job. */
enum {
    JOB_KIND = 0,  /* 4: an enum db_job_kind */
    JOB_WORK = 4,  /* 4 */
    JOB_BYTES = 8, /* DB_JOB_SECRET continues with its change */
};

/* A message before the answer to CONTROL_JOB, and the offsets in its body. */
enum {
    CONTROL_PROGRESS = 0xffff,
    PROGRESS_DONE = 0, /* 8 each */
    PROGRESS_TOTAL = 8,
    PROGRESS_BYTES = 16,
};

#endif
