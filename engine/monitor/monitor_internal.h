/* SPDX-License-Identifier: Apache-2.0 */
/* engine/monitor/monitor_internal.h -- what the files of this room share.  Rules: README.md. */
#ifndef ENGINE_MONITOR_INTERNAL_H
#define ENGINE_MONITOR_INTERNAL_H

#include "engine/monitor/monitor_client.h"
#include "engine/open/monitor_door.h"
#include "ftk/buffer.h"
#include "ftk/job.h"
#include "ftk/socket.h"

enum {
    CONTROL_LAST = CONTROL_JOB,
    CONTROL_REQUEST_MAX = CONTROL_BODY + KILN_COLLECTION_NAME_MAX + 1 + KILN_KEY_MAX,
    CONTROL_ANSWER_MAX = CONTROL_BODY + 1 + KILN_OWNER_VALUE_MAX,
    /* Rule 4.  Jobs leave room for clients that need none: 2 x 12 + 6 + 1 < 32.  Answers that are
     * not fetched take 32 x 4 MiB at most. */
    MONITOR_CLIENTS = 32,
    MONITOR_JOBS_OF_A_KIND = 12,
    MONITOR_JOBS_OF_GUESTS = 6,
};

/* ---- monitor_codec.c: bytes ---- */

void monitor__page_encode(const struct monitor_page *page, uint8_t bytes_out[STATUS_BYTES]);
/* report.alive is 1.  errors: FTK_FOREIGN, FTK_VERSION, FTK_CORRUPT. */
ftk_status monitor__page_decode(const uint8_t *bytes, size_t size, struct monitor_page *page_out);
/* Into the structs of a program, which may be NULL; with page NULL they are only checked.
 * errors: FTK_INVALID (a size is not set). */
ftk_status monitor__page_give(const struct monitor_page *page, kiln_report *report_inout,
                              kiln_stat *stat_inout);

void monitor__head_encode(uint8_t head_out[CONTROL_BODY], uint32_t code, size_t body_size);
/* *size_out: of the whole message.  errors: FTK_FOREIGN, FTK_VERSION, FTK_TOOBIG. */
ftk_status monitor__head_decode(const uint8_t head[CONTROL_BODY], size_t size_max,
                                uint32_t *code_out, size_t *size_out);

struct monitor_request {
    uint32_t code;          /* 0: more bytes must come */
    const char *collection; /* of CONTROL_GET; both are borrowed from the bytes */
    kiln_slice key;
    struct db_job job; /* of CONTROL_JOB */
};
/* From the bytes that have come so far.  errors: those of a head, FTK_UNSUPPORTED, FTK_INVALID. */
ftk_status monitor__request_decode(const uint8_t *bytes, size_t size,
                                   struct monitor_request *request_out);
/* `answer` has room for a head and then the body of a success.  It gets its head; after an error
 * the thread's last words become its body.  Where memory was refused it has failed. */
void monitor__answer_end(struct ftk_buffer *answer, ftk_status status);
/* Empty, with room for the head. */
void monitor__answer_begin(struct ftk_buffer *answer);

/* ---- monitor_jobs.c: requests that may wait, each in a thread of its own ---- */

struct monitor_jobs {
    kiln_db *db;
    struct ftk_job *server; /* is woken when a job is done; may be NULL */
    struct ftk_mutex mutex; /* guards what follows */
    struct ftk_cond fewer;
    uint32_t running[CONTROL_LAST + 1]; /* by request */
    uint32_t compacting_thread;         /* 0: none, or it has not begun */
    _Atomic uint32_t pauses;            /* read without the mutex, too */
};

struct monitor_job {
    struct monitor_jobs *jobs;
    struct monitor_request request;
    struct ftk_buffer answer; /* the job's until it is done */
    struct ftk_thread thread; /* to be joined by who has started it */
    _Atomic bool canceled, done;
    /* The progress of CONTROL_JOB, and whether the client has yet to be sent it. */
    _Atomic uint64_t progress_done, progress_total;
    _Atomic bool progress_due;
    uint64_t progress_ns; /* when it was last due */
};

ftk_status monitor__job_do(kiln_db *db, const struct db_job *job); /* on the calling thread */
void monitor__jobs_init(struct monitor_jobs *jobs, kiln_db *db, struct ftk_job *server);
void monitor__jobs_release(struct monitor_jobs *jobs);
/* As db_monitor.pause and .resume; they nest. */
void monitor__jobs_pause(struct monitor_jobs *jobs);
void monitor__jobs_resume(struct monitor_jobs *jobs);
/* job->request is set.  errors: FTK_WOULDBLOCK (not now), FTK_STATE, FTK_NOMEM. */
ftk_status monitor__job_start(struct monitor_jobs *jobs, struct monitor_job *job);

/* ---- monitor_watch.c: reports, and events that come of looking ---- */

/* What was seen at earlier looks. */
struct monitor_watch {
    uint64_t period_ns;
    uint64_t throttle_ns;        /* kiln_stat's, at the last look */
    uint64_t throttle_before_ns; /* ... and before the throttling began */
    uint64_t throttled_at_ns;    /* the last look that found more; 0: it has ended */
    uint64_t reader_told_id;     /* the snapshot that was too old */
    bool data_space_low, log_space_low;
};

/* Of any database, from any thread.  *reader_since_out: on the monotonic clock; 0: not known. */
void monitor__page_make(kiln_db *db, struct monitor_page *page_out, uint64_t *reader_since_out);
void monitor__watch_init(struct monitor_watch *watch, const kiln_db *db);
void monitor__watch_look(struct monitor_watch *watch, kiln_db *db, const struct monitor_page *page,
                         uint64_t reader_since_ns);
void monitor__watch_end(struct monitor_watch *watch, kiln_db *db);

/* ---- monitor_serve.c: clients ---- */

struct monitor_client;

struct monitor {
    kiln_db *db;
    struct ftk_job server; /* kiln-monitor */
    struct monitor_jobs jobs;
    bool (*_Atomic is_unchanged)(kiln_db *db); /* NULL: it is not dormant */
    _Atomic bool look_wanted;

    /* The server's own, until it is stopped. */
    struct monitor_watch watch;
    uint64_t look_ns; /* the time of the next look */
    struct ftk_file *page_file; /* NULL: none */
    struct ftk_file *page_lock; /* another open, which has the lock; NULL: `page_file` has it */
    bool page_written;          /* the file has `page_bytes` */
    uint8_t page_bytes[STATUS_BYTES];
    struct ftk_socket *listener; /* NULL: none */
    struct ftk_identity listener_identity;
    bool listener_named;       /* it has not removed the name */
    bool on_demand;            /* see monitor_listener.c */
    bool refuses, refusal_told; /* it could not create the socket since the last look */
    struct ftk_socket *wakeup; /* NULL: none */
    uint64_t accept_ns; /* not before: it has failed */
    struct monitor_client *clients[MONITOR_CLIENTS];
};

/* Do what can be done for clients without waiting.  Their sockets then wake the server.  Returns
 * when it must run even without a wake-up, or UINT64_MAX. */
uint64_t monitor__serve(struct monitor *monitor);
/* No job runs.  Answers go out as far as they can without waiting; all clients are closed. */
void monitor__serve_end(struct monitor *monitor);

/* ---- monitor_listener.c: the name of the socket ---- */

enum { WAKEUP_NAME_BYTES = 48 };
void monitor__wakeup_name(const struct ftk_file *page, char name_out[WAKEUP_NAME_BYTES]);

/* Remove a name of the database's directory, if it has one. */
ftk_status monitor__name_free(kiln_db *db, const char *name);
bool monitor__has_name(kiln_db *db, const char *name, const struct ftk_identity *identity);

/* After the status page is opened.  A failure is logged. */
void monitor__listener_begin(struct monitor *monitor);
/* Create the socket if a client waits for it, and reply to the wake-ups.  Returns false after a
 * shortage that leaves the wake-up socket readable. */
bool monitor__listener_offer(struct monitor *monitor, bool woken);
/* Remove the name of a socket on demand, unless a client waits for it. */
void monitor__listener_withdraw(struct monitor *monitor);
/* At each look: accept clients again after a failure. */
void monitor__listener_retry(struct monitor *monitor);
void monitor__listener_end(struct monitor *monitor);

bool monitor__reports_to_program(const kiln_options *options); /* see db_monitor_ops */

#endif
