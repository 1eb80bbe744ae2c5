/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_directory.c -- the directories that the clients of this process have open.
 *
 * The clients of one directory share an *entry* of one table, and so one kiln_db.  An entry
 * is *busy* while one thread opens, closes or drops its database without the table's mutex.  Other
 * threads that need this directory wait.  A closed or dropped entry leaves the table, stays busy,
 * and is freed by its last client.  The hold of a cursor counts as a client, and as a call only while
 * the cursor reads.  Between its pages the hold is *paused*, and a job ends it if that lasts too long.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/client_internal.h"
#include "engine/api/api_unbound.h"
#include "ftk/clock.h"
#include "ftk/fork.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"

enum { PAUSE_NS = 1000000 }; /* between checks of a wait */

struct client_directory {
    struct client_directory *next;
    dev_t device;
    ino_t inode; /* 0: the directory is being created, so it may be any */
    kiln_db *db;
    uint32_t clients;
    struct client_hold *holds; /* that have not ended */
    /* A call counts itself and then reads `busy`; a drop sets `busy` and then reads the count. */
    atomic_uint calls;
    atomic_bool busy;
};

static struct {
    struct ftk_mutex mutex;
    struct client_directory *first;
} table;

unsigned client__forks;
uint64_t client__hold_idle_ms = CURSOR_IDLE_MS;

/* A forked child cannot use its parent's databases. */
static void
table_reset(void)
{
    ftk_mutex_init(&table.mutex);
    table.first = NULL;
    client__forks++;
}

FTK_AT_LOAD
table_load(void)
{
    table_reset();
    ftk_fork_in_child(table_reset);
}

/* Waits are rare, and must poll the thread's interrupt callback anyway. */
static ftk_status
pause_take(const char *path, uint64_t deadline_ms, const char *cause)
{
    if (client__now_ms() >= deadline_ms)
        return FTK_FAIL(FTK_TIMEOUT, "timed out waiting for %.150s: %s", path, cause);
    ftk_clock_sleep_ns(PAUSE_NS);
    return ftk_interrupt_check();
}

/* ---- entries; these need the table's mutex ---- */

/* Find the entry of `path` once it is not busy, or add a busy one without a database. */
static ftk_status
entry_take(const char *path, bool creates, uint64_t deadline_ms, struct client_directory **out)
{
    struct stat found;
    ftk_status rc;

    do {
        if (stat(path, &found) != 0) {
            if (errno == ENOENT && !creates)
                return FTK_FAIL(FTK_NOTFOUND, "there is no database %.200s", path);
            found = (struct stat){0}; /* the engine reports any other error */
        }
        for (*out = table.first; *out != NULL; *out = (*out)->next)
            if ((*out)->inode == 0 ||
                ((*out)->inode == found.st_ino && (*out)->device == found.st_dev))
                break;
        if (*out != NULL && !(*out)->busy)
            return FTK_OK;
        if (*out != NULL) {
            ftk_mutex_unlock(&table.mutex);
            rc = pause_take(path, deadline_ms, "another thread is opening, closing or dropping it");
            ftk_mutex_lock(&table.mutex);
            FTK_TRY(rc);
        }
    } while (*out != NULL);
    FTK_TRY(FTK_NEW(out));
    **out = (struct client_directory){table.first, found.st_dev, found.st_ino, .busy = true};
    table.first = *out;
out:
    return rc;
}

/* End the busy state.  An entry without a database leaves the table instead. */
static void
entry_settle(struct client_directory *entry)
{
    struct client_directory **link = &table.first;

    FTK_ASSERT(entry->busy);
    if (entry->db != NULL) {
        entry->busy = false;
        return;
    }
    while (*link != entry)
        link = &(*link)->next;
    *link = entry->next;
    if (entry->clients == 0)
        ftk_free(entry);
}

/* The last client closes the database.  What a failed close has not written is in the log. */
static void
entry_leave(struct client_directory *entry)
{
    const struct client_directory *listed = table.first;

    if (entry == NULL)
        return;
    FTK_ASSERT(entry->clients > 0);
    if (--entry->clients > 0)
        return;
    while (listed != NULL && listed != entry)
        listed = listed->next;
    if (listed == NULL) {
        ftk_free(entry);
        return;
    }
    FTK_ASSERT(!entry->busy); /* a drop counts as a client */
    /* The client has created another database at its path, while a call uses this one. */
    if (entry->calls > 0)
        return;
    entry->busy = true;
    ftk_mutex_unlock(&table.mutex);
    (void)kiln_close(entry->db);
    ftk_mutex_lock(&table.mutex);
    entry->db = NULL;
    entry_settle(entry);
}

/* Give the client another entry, or none. */
static void
entry_assign(kiln_client *client, struct client_directory *entry)
{
    struct client_directory *old = client->directory;

    if (entry != NULL)
        entry->clients++;
    ftk_mutex_lock(&client->mutex);
    client->directory = entry;
    ftk_mutex_unlock(&client->mutex);
    entry_leave(old);
}

/* The interrupt callback may call the client, so it must not run under the mutex. */
static void
hold_end(struct client_hold *hold)
{
    struct ftk_interrupt outer = ftk_interrupt_set(NULL, NULL);

    FTK_ASSERT(!hold->ended);
    if (hold->entry != NULL) {
        struct client_hold **link = &hold->entry->holds;

        FTK_ASSERT(hold->entry->db != NULL);
        while (*link != hold)
            link = &(*link)->next;
        *link = hold->next;
    }
    hold->ended = true;
    hold->end(hold);
    ftk_interrupt_set(outer.interrupted, outer.context);
}

/* ---- opening and dropping ---- */

/* `remedy` is for FTK_INUSE.  It replaces the start of a long path, not the end of the cause. */
static ftk_status
failure_explain(const char *path, ftk_status status, bool creates, const char *remedy)
{
    const size_t size_max = FTK_ERROR_TEXT_MAX - strlen(remedy) - sizeof("...; ");
    struct ftk_error cause;
    size_t size;

    if (status == FTK_NOTFOUND && !creates)
        return FTK_FAIL(status, "there is no database %.200s", path);
    if (status != FTK_INUSE)
        return status;
    ftk_error_copy(&cause, status);
    size = strlen(cause.text);
    return FTK_FAIL(status, "%s%s; %s", size > size_max ? "..." : "",
                    cause.text + (size > size_max ? size - size_max : 0), remedy);
}

/* A client needs the right secret even if another one has the database open.  A secondary reads the
 * current header, whichever process owns the database. */
static ftk_status
secret_check(const kiln_client *client)
{
    const kiln_options options = {
        .size = sizeof(options), .flags = KILN_SECONDARY, .secret = client->secret};
    kiln_db *db;
    kiln_status status = api_open_unbound(client->path, &options, &db);

    return status == KILN_OK ? kiln_close(db) : status;
}

ftk_status
client__directory_open(kiln_client *client, bool creates, uint64_t deadline_ms)
{
    kiln_options options = KILN_OPTIONS_INIT;
    struct client_directory *entry;
    struct stat created;
    ftk_status rc;

    options.flags = KILN_SHARED | (creates ? KILN_CREATE | KILN_EXCLUSIVE : 0);
    options.secret = client->secret;
    ftk_mutex_lock(&table.mutex);
    FTK_TRY(entry_take(client->path, creates, deadline_ms, &entry));
    if (!entry->busy && !creates && (client->secret != NULL || kiln_db_is_encrypted(entry->db))) {
        ftk_mutex_unlock(&table.mutex);
        rc = secret_check(client);
        ftk_mutex_lock(&table.mutex);
        FTK_TRY(rc);
        FTK_TRY(entry_take(client->path, creates, deadline_ms, &entry));
    }
    if (entry->busy) {
        ftk_mutex_unlock(&table.mutex);
        rc = api_open_unbound(client->path, &options, &entry->db);
        ftk_mutex_lock(&table.mutex);
        if (rc == FTK_OK && entry->inode == 0) {
            bool found = stat(client->path, &created) == 0; /* unless it was moved at once */

            entry->device = found ? created.st_dev : 0;
            entry->inode = found ? created.st_ino : (ino_t)-1;
        }
        entry_settle(entry);
        FTK_TRY(failure_explain(client->path, rc, creates,
                                "close it there, or use kiln_client_attach"));
    } else if (creates) {
        FTK_TRY(FTK_ANSWER(FTK_EXISTS, "it is open"));
    }
    entry_assign(client, entry);
out:
    ftk_mutex_unlock(&table.mutex);
    if (rc == FTK_EXISTS && creates)
        return FTK_FAIL(rc, "database %.200s already exists", client->path);
    return rc;
}

/* With the entry busy.  Directories that hold other files stay. */
static ftk_status
database_remove(const char *path, struct client_directory *entry, uint64_t deadline_ms)
{
    struct ftk_buffer log = {0};
    ftk_status rc;

    while (entry->calls > 0)
        FTK_TRY(pause_take(path, deadline_ms, "other calls still use it"));
    ftk_mutex_lock(&table.mutex);
    while (entry->holds != NULL)
        hold_end(entry->holds);
    ftk_mutex_unlock(&table.mutex);
    (void)kiln_close(entry->db);
    entry->db = NULL;
    FTK_TRY(failure_explain(path, kiln_remove(path, NULL), false,
                            "close the database in every other process before the drop"));
    ftk_buffer_printf(&log, "%s/rfl", path);
    if (!log.failed)
        (void)rmdir((const char *)log.bytes);
    (void)rmdir(path);
out:
    ftk_buffer_release(&log);
    return rc;
}

ftk_status
client__directory_drop(kiln_client *client, uint64_t deadline_ms)
{
    struct client_directory *entry, *own;
    ftk_status rc;

    ftk_mutex_lock(&table.mutex);
    FTK_TRY(entry_take(client->path, false, deadline_ms, &entry));
    if ((own = client->directory) != NULL && own != entry && !own->busy) {
        if (entry->busy)
            entry_settle(entry);
        FTK_TRY(FTK_FAIL(FTK_STATE,
                         "cannot drop %.170s: it was replaced since the client opened it",
                         client->path));
    }
    entry->busy = true;
    entry->clients++;
    ftk_mutex_unlock(&table.mutex);
    rc = database_remove(client->path, entry, deadline_ms);
    ftk_mutex_lock(&table.mutex);
    entry_settle(entry);
    entry_leave(entry);
out:
    ftk_mutex_unlock(&table.mutex);
    return rc;
}

void
client__directory_close(kiln_client *client)
{
    ftk_mutex_lock(&table.mutex);
    entry_assign(client, NULL);
    ftk_mutex_unlock(&table.mutex);
}

/* ---- calls ---- */

static bool
entry_enter(struct client_directory *entry)
{
    entry->calls++;
    if (!entry->busy)
        return true;
    entry->calls--;
    return false;
}

ftk_status
client__directory_use(kiln_client *client, uint64_t deadline_ms,
                      struct client_directory **entry_out, kiln_db **db_out)
{
    ftk_status rc;

    do {
        struct client_directory *entry;

        ftk_mutex_lock(&client->mutex);
        if ((entry = client->directory) != NULL && !entry_enter(entry))
            entry = NULL;
        ftk_mutex_unlock(&client->mutex);
        if ((*entry_out = entry) != NULL) {
            *db_out = entry->db;
            return FTK_OK;
        }
    } while ((rc = client__directory_open(client, false, deadline_ms)) == FTK_OK);
    return rc;
}

void
client__directory_release(struct client_directory *entry)
{
    if (entry != NULL)
        entry->calls--;
}

/* ---- holds ---- */

void
client__hold_add(struct client_hold *hold)
{
    ftk_mutex_lock(&table.mutex);
    FTK_ASSERT(hold->entry->calls > 0);
    hold->entry->clients++;
    hold->next = hold->entry->holds;
    hold->entry->holds = hold;
    ftk_mutex_unlock(&table.mutex);
}

static uint64_t
hold_expire(void *context)
{
    struct client_hold *hold = context;
    uint64_t due_ns;

    ftk_mutex_lock(&table.mutex);
    due_ns = hold->ended ? 0 : hold->due_ns;
    if (due_ns != 0 && ftk_clock_ns() >= due_ns) {
        hold->has_expired = true;
        hold_end(hold);
        due_ns = 0;
    }
    ftk_mutex_unlock(&table.mutex);
    return due_ns;
}

/* If no timer thread can be started, the next call tries again. */
void
client__hold_pause(struct client_hold *hold)
{
    const uint64_t due_ns = ftk_clock_ns() + client__hold_idle_ms * 1000000;

    if (!hold->has_job)
        hold->has_job =
            ftk_job_open(&hold->job, "kiln-cursor", FTK_JOB_DELAYABLE, hold_expire, hold) == FTK_OK;
    ftk_mutex_lock(&table.mutex);
    hold->due_ns = due_ns;
    ftk_mutex_unlock(&table.mutex);
    if (hold->has_job)
        ftk_job_wake_at(&hold->job, due_ns);
}

ftk_status
client__hold_use(struct client_hold *hold, const char *path, uint64_t deadline_ms)
{
    ftk_status rc = FTK_OK;
    bool has_expired;

    ftk_mutex_lock(&table.mutex);
    hold->due_ns = 0;
    has_expired = hold->has_expired;
    ftk_mutex_unlock(&table.mutex);
    if (has_expired)
        return FTK_FAIL(FTK_CONFLICT, CURSOR_IDLE_TEXT);
    while (rc == FTK_OK && hold->entry != NULL && !entry_enter(hold->entry)) {
        bool ended;

        ftk_mutex_lock(&table.mutex);
        ended = hold->ended;
        ftk_mutex_unlock(&table.mutex);
        rc = ended ? FTK_FAIL(FTK_NOTFOUND, "database %.200s has been dropped", path)
                   : pause_take(path, deadline_ms, "another thread is dropping it");
    }
    return rc;
}

void
client__hold_remove(struct client_hold *hold)
{
    if (hold->has_job)
        ftk_job_close(&hold->job);
    if (hold->entry == NULL) {
        if (!hold->ended)
            hold->end(hold);
        return;
    }
    ftk_mutex_lock(&table.mutex);
    if (!hold->ended)
        hold_end(hold);
    entry_leave(hold->entry);
    ftk_mutex_unlock(&table.mutex);
}
