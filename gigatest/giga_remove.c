/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_remove.c -- see giga_remove.h. */
#include "gigatest/giga_remove.h"

#include <dirent.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static bool
is_there(const char *directory, const char *name)
{
    char path[GIGA_PATH_BYTES];

    snprintf(path, sizeof(path), "%s/%s", directory, name);
    return access(path, F_OK) == 0;
}

bool
giga_database_exists(const struct giga_options *options)
{
    return is_there(options->db, "data.kdb") ||
           is_there(options->db, "data.kdb.removed"); /* a removal was interrupted: it goes on */
}

static bool
has_segments(const char *path)
{
    struct dirent *entry;
    DIR *directory = opendir(path);
    bool found = false;

    while (directory != NULL && !found && (entry = readdir(directory)) != NULL)
        found = strspn(entry->d_name, "0123456789abcdef") == 16 &&
                strcmp(entry->d_name + 16, ".rfl") == 0;
    if (directory != NULL)
        closedir(directory);
    return found;
}

bool
giga_database_may_make(const struct giga_options *options)
{
    return options->rfl_dir == NULL || !has_segments(options->rfl_dir) ||
           is_there(options->db, "data.kdb.new"); /* begun: the log is its own */
}

/* At the end nobody shows notes any more. */
static void
on_last_log(void *context, kiln_log_level level, const char *text)
{
    (void)context;
    (void)level;
    fprintf(stderr, "gigatest: %s\n", text);
}

bool
giga_database_may_remove(const struct giga_options *options, char *reason, size_t reason_size)
{
    kiln_options asked = KILN_OPTIONS_INIT;

    asked.flags = KILN_OPEN_READONLY | KILN_CREATE; /* another is made there then */
    asked.rfl_dir = options->rfl_dir;
    if (kiln_remove(options->db, &asked) == KILN_OK)
        return true;
    snprintf(reason, reason_size, "--overwrite cannot remove it: %s", kiln_error_last()->text);
    return false;
}

bool
giga_database_remove(struct giga_run *run)
{
    const char *db = run->options->db;
    kiln_options asked = KILN_OPTIONS_INIT;
    char path[GIGA_PATH_BYTES];
    kiln_status rc;

    /* A copy of another database names the same log: it goes only if this run has made it, or if
     * the command line says where it is. */
    asked.rfl_dir = run->made_here ? run->log_dir : run->options->rfl_dir;
    asked.flags = run->log_dir[0] != 0 ? 0 : KILN_CREATE; /* it was opened: this is the end */
    asked.log = run->log_dir[0] != 0 ? on_last_log : giga_run_log;
    asked.log_context = run;
    asked.log_level = KILN_LOG_WARNING;
    rc = kiln_remove(db, &asked);
    if (rc != KILN_OK)
        return giga_fail(run, rc, "cannot remove the database in %s", db);
    snprintf(path, sizeof(path), "%s/rfl", db);
    if (run->log_dir[0] != 0) { /* nothing comes after it */
        (void)rmdir(path);
        (void)rmdir(db);
    }
    return true;
}
