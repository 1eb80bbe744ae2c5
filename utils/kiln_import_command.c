/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kiln_import_command.c -- kiln import: tells an export from a SQLite file, and routes it.
 *
 * A SQLite file is always read in this process, by its path, because its latest commits may be in
 * its write-ahead log.  For an address it is first converted to an export, through a temporary
 * database.  So a node never parses a SQLite file.
 */
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/temp_file.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_diversion.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_link.h"
#include "utils/commands/kiln_export.h"
#include "utils/commands/kiln_sqlite_file.h"

#define UNCHANGED "nothing was imported"

static bool
is_remote(const struct utils_call *call)
{
    return call->shell != NULL ? call->shell->link != NULL : utils_is_url(call->arguments[0]);
}

/* Copy the file, and report its conversions if that succeeds. */
static ftk_status
file_copy(const struct utils_call *call, sqlite3 *file, kiln_db *db, kiln_txn *txn,
          const char *stage, uint64_t *rows_out)
{
    struct utils_progress progress = utils_progress_begin(call, "rows");
    struct ftk_buffer notes = {0};
    ftk_status status;

    progress.stage = stage != NULL ? stage : progress.stage;
    status = utils_sqlite_file_copy(file, db, txn, &progress, &notes, rows_out);
    utils_progress_end(&progress);
    for (size_t at = 0, size; status == FTK_OK && at < notes.size; at += size + 1) {
        const char *line = (const char *)notes.bytes + at;

        size = (size_t)((const char *)memchr(line, '\n', notes.size - at) - line);
        utils_complain(call, "%.*s", (int)size, line);
    }
    ftk_buffer_release(&notes);
    return status;
}

static int
local_copy(const struct utils_call *call, sqlite3 *file)
{
    struct utils_session session;
    uint64_t rows;
    ftk_status status;
    int result = utils_begin_database(call, KILN_WRITE, &session);

    if (result != UTILS_OK)
        return result;
    status = file_copy(call, file, session.db, session.txn, NULL, &rows);
    result = utils_end(call, &session,
                       status == FTK_OK ? UTILS_OK : utils_fail(call, status, UNCHANGED));
    return result != UTILS_OK ? result : utils_change_answer(call, "count", rows);
}

static ftk_status
file_convert(const struct utils_call *call, sqlite3 *file, const char *dir, FILE *export,
             bool encrypted)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db = NULL;
    kiln_txn *txn = NULL;
    uint64_t rows;
    ftk_status rc;

    options.flags = KILN_CREATE | KILN_MANUAL_TASKS;
    options.durability = KILN_LAZY;
    if (encrypted)
        FTK_TRY(utils_secret_random(&options.secret));
    FTK_TRY(kiln_open(dir, &options, &db));
    FTK_TRY(kiln_txn_begin(db, KILN_WRITE, &txn));
    FTK_TRY(file_copy(call, file, db, txn, "converting ", &rows));
    FTK_TRY(kiln_records_flush(txn));
    rc = utils_export_write(txn, export, NULL, NULL, 1);
out:
    kiln_txn_abort(txn);
    if (db != NULL)
        (void)kiln_close(db); /* it is discarded */
    return rc;
}

/* Signals are caught, so that the directory is removed. */
static int
file_spool(const struct utils_call *call, void *file, FILE *export, bool encrypted)
{
    char dir[PATH_MAX];
    ftk_status status;

    if (call->shell == NULL)
        utils_endings_catch();
    status = ftk_temp_dir_create(NULL, "import", dir);
    if (status == FTK_OK) {
        status = file_convert(call, file, dir, export, encrypted);
        if (ftk_tree_remove(dir) != FTK_OK)
            utils_complain(call, "warning: %s", ftk_error_last()->text);
    }
    return status == FTK_OK ? UTILS_OK : utils_fail(call, status, UNCHANGED);
}

static int
input_import(const struct utils_call *call)
{
    char path[PATH_MAX];
    sqlite3 *file = NULL;
    ftk_status status;
    int result;

    if (!utils_is_sqlite_file(STDIN_FILENO))
        return is_remote(call) ? utils_link_run(call) : utils_export_import(call);
    if ((utils_given(call, UTILS_NEW_IDS) || utils_given(call, UTILS_ID_MAP)) && !is_remote(call))
        return utils_export_import(call); /* it refuses the option */
    if (realpath("/proc/self/fd/0", path) == NULL)
        return utils_complain(call, "cannot find the path of the SQLite file: %s", strerror(errno));
    status = utils_sqlite_file_open(path, &file);
    result = status != FTK_OK ? utils_fail(call, status, UNCHANGED)
             : is_remote(call)
                 ? utils_link_run_with(call, &(struct utils_link_input){file_spool, file})
                 : local_copy(call, file);
    sqlite3_close(file);
    return result;
}

int
utils_import(const struct utils_call *call)
{
    const char *path = call->argument_count > 1 ? call->arguments[1] : NULL;
    struct utils_call own = *call;

    own.argument_count = 1;
    if (call->mirror != NULL)
        return utils_export_import(&own);
    if (path != NULL)
        own.values[UTILS_CREATE] = "";
    if (path == NULL || strcmp(path, "-") == 0)
        return input_import(&own);
    return utils_run_with_input(&own, input_import, fopen(path, "re"), path);
}
