/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_node_dir.c -- reading a node's directory; kiln cluster extract. */
#include "utils/cluster/kiln_node_dir.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "replication/offline/offline.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_secret.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_remote.h"
#include "utils/cluster/kiln_remote_backup.h"

enum { NONCE_DIGITS = 16 };

/* ---- finding a database in a node's directory ---- */

static bool
join(char path[PATH_MAX], const char *dir, const char *name)
{
    return snprintf(path, PATH_MAX, "%s/%s", dir, name) < PATH_MAX;
}

static bool
has(const char *dir, const char *name)
{
    char path[PATH_MAX];

    return join(path, dir, name) && access(path, F_OK) == 0;
}

static bool
has_node_files(const char *dir)
{
    return has(dir, OFFLINE_REDIS_DIR "/data.kdb") && has(dir, OFFLINE_LOG_FILE);
}

/* A recovered directory has no log yet. */
static bool
is_node(const char *dir)
{
    return !has(dir, "data.kdb") && has(dir, OFFLINE_REDIS_DIR "/data.kdb") &&
           (has(dir, OFFLINE_LOG_FILE) ||
            (has(dir, OFFLINE_DATABASES_DIR) && !has(dir, OFFLINE_REDIS_DIR "/rfl")));
}

/* The length of a directory's name without its nonce.  A partition's name contains a dot too. */
static size_t
name_length(const char *name)
{
    const char *dot = strrchr(name, '.');

    return dot != NULL ? (size_t)(dot - name) : strlen(name);
}

/* A replica is in NAME or NAME.NONCE, and has a position file.  Returns NULL after the last. */
static const char *
replica_next(DIR *listing, const char *databases)
{
    char path[PATH_MAX];

    for (struct dirent *entry; listing != NULL && (entry = readdir(listing)) != NULL;) {
        const char *dot = strrchr(entry->d_name, '.');

        if ((dot == NULL || strlen(dot + 1) == NONCE_DIGITS) &&
            join(path, databases, entry->d_name) && has(path, "position"))
            return entry->d_name;
    }
    return NULL;
}

/* Returns the number of replicas with this name.  `path` is that of the last. */
static int
replica_find(const char *databases, const char *name, char path[PATH_MAX])
{
    DIR *listing = opendir(databases);
    int count = 0;

    for (const char *found; (found = replica_next(listing, databases)) != NULL;) {
        if (name_length(found) == strlen(name) && strncmp(found, name, strlen(name)) == 0)
            count += join(path, databases, found);
    }
    if (listing != NULL)
        closedir(listing);
    return count;
}

/* These commands report on the files, or change them.  Any other shows or copies the data. */
static bool
needs_every_commit(const struct utils_call *call)
{
    int (*const run)(const struct utils_call *) = call->command->run;

    if (utils_given(call, UTILS_STALE) || !utils_command_takes(call->command, UTILS_STALE, false))
        return false;
    if (run == utils_check || run == utils_stat || run == utils_top || run == utils_checkpoint)
        return false;
    if (run == utils_compact || run == utils_settle || run == utils_recover)
        return false;
    return run == utils_sql || (call->command->flags & UTILS_LINK_WRITES) == 0;
}

/* kiln cluster recover has applied the log, and left an empty position. */
static bool
is_recovered(const char *node, const char *replica)
{
    char path[PATH_MAX];
    struct stat about;

    if (!is_node(node) || has(node, OFFLINE_LOG_FILE))
        return false;
    return join(path, replica, "position") && stat(path, &about) == 0 && about.st_size == 0;
}

static ftk_status
complete_check(const struct utils_call *call, const char *path)
{
    const bool is_replica = has(path, "position");
    char node[PATH_MAX], *name;
    const kiln_secret *secret;
    ftk_status rc;

    if (!has(path, "data.kdb")) /* the command reports it */
        return FTK_OK;
    if (realpath(path, node) == NULL)
        return utils_file_fail(path);
    name = strrchr(node, '/');
    *name++ = 0;
    if (is_replica && strchr(node, '/') != NULL)
        *strrchr(node, '/') = 0;
    if (!is_replica && (strcmp(name, OFFLINE_REDIS_DIR) != 0 || !has_node_files(node)))
        return FTK_OK;
    if (is_recovered(node, path))
        return FTK_OK;
    if (!has_node_files(node))
        return FTK_ANSWER(FTK_STATE, "it is a replica without its node's log");
    FTK_TRY(utils_secret_of_dir(call, path, UTILS_SECRET_OPENS, &secret));
    rc = offline_complete_check(node, is_replica ? name : NULL, secret);
out:
    return rc;
}

int
utils_replica_check(const struct utils_call *call, const char *path)
{
    const ftk_status status = needs_every_commit(call) ? complete_check(call, path) : FTK_OK;

    if (status == FTK_OK)
        return UTILS_OK;
    if (status == FTK_BAD_SECRET)
        return utils_fail(call, status, path);
    if (status == FTK_INUSE)
        return utils_complain(call,
                              "%s belongs to a running node, whose files may lack acknowledged "
                              "commits; give its address, kiln://HOST:PORT/DATABASE, or add "
                              "--stale to read the last checkpoint",
                              path);
    return utils_complain(call,
                          "%s may lack acknowledged commits: %s; give the cluster's address, "
                          "apply the log to a copy with kiln cluster recover, or add --stale to "
                          "read the last checkpoint",
                          path, ftk_error_last()->text);
}

bool
utils_changes_encryption(const struct utils_command *command)
{
    return command->run == utils_encrypt || command->run == utils_decrypt ||
           command->run == utils_key_change;
}

static bool
belongs_to_node(const char *dir)
{
    char node[PATH_MAX], *name;

    if (has(dir, "position"))
        return true;
    if (realpath(dir, node) == NULL || (name = strrchr(node, '/')) == node)
        return false;
    *name++ = 0;
    return strcmp(name, OFFLINE_REDIS_DIR) == 0 && is_node(node);
}

static int
command_run(const struct utils_call *call)
{
    if (utils_changes_encryption(call->command) && belongs_to_node(call->arguments[0]))
        return utils_complain(call, "%s belongs to a node; " UTILS_CLUSTER_KEY_ADVICE,
                              call->arguments[0]);
    if (call->command->run == utils_copy && utils_is_url(call->arguments[1]))
        return utils_remote_copy(call);
    return call->command->run(call);
}

static int
run_on(const struct utils_call *call, char *path)
{
    char *given = call->arguments[0];
    int result = utils_replica_check(call, path);

    if (result != UTILS_OK)
        return result;
    call->arguments[0] = path;
    result = command_run(call);
    call->arguments[0] = given;
    return result;
}

static bool
copies_database(const struct utils_command *command)
{
    return command->run == utils_backup || command->run == utils_copy ||
           command->run == utils_export || command->run == utils_rescue;
}

static bool
has_databases(const char *databases)
{
    DIR *listing = opendir(databases);
    const struct dirent *entry = NULL;

    if (listing == NULL)
        return errno != ENOENT;
    do
        entry = readdir(listing);
    while (entry != NULL && entry->d_name[0] == '.');
    closedir(listing);
    return entry != NULL;
}

/* kiln check covers the whole node.  kiln list names the databases that it does not cover. */
static int
node_run(const struct utils_call *call, const char *node)
{
    bool checks = call->command->run == utils_check,
         names = checks && !utils_given(call, UTILS_JSON);
    char databases[PATH_MAX], path[PATH_MAX];
    DIR *listing = NULL;
    int result;

    if (!join(path, node, OFFLINE_REDIS_DIR) || !join(databases, node, OFFLINE_DATABASES_DIR))
        return utils_complain(call, "%s: the path is too long", node);
    if (copies_database(call->command) && has_databases(databases))
        return utils_complain(call,
                              "%s is a node with several databases; name %s for its Redis data, "
                              "or %s/NAME.  kiln backup kiln://HOST:PORT saves all of them",
                              node, path, databases);
    if (names)
        printf("%s:\n", path);
    result = run_on(call, path);
    if (checks || call->command->run == utils_list)
        listing = opendir(databases);
    for (const char *name; (name = replica_next(listing, databases)) != NULL;) {
        if (!checks) {
            utils_complain(call, "note: the node also has the database %s/%.*s", databases,
                           (int)name_length(name), name);
        } else if (join(path, databases, name)) {
            if (names)
                printf("%s:\n", path);
            const int next = run_on(call, path);

            if (next != UTILS_OK && next != result)
                result = result == UTILS_OK ? next : UTILS_FAILED;
        }
    }
    if (listing != NULL)
        closedir(listing);
    return result;
}

static bool
opens_dir(const struct utils_call *call)
{
    return call->shell == NULL && call->argument_count > 0 &&
           strncmp(call->command->synopsis, "DIR", strlen("DIR")) == 0 &&
           call->command->run != utils_restore && !utils_given(call, UTILS_CREATE) &&
           !utils_is_url(call->arguments[0]) && strlen(call->arguments[0]) < PATH_MAX;
}

static int
dir_run(const struct utils_call *call)
{
    char parent[PATH_MAX], name[PATH_MAX], path[PATH_MAX];
    const char *databases;
    int count = 0;

    if (!opens_dir(call))
        return command_run(call);
    if (is_node(call->arguments[0]))
        return node_run(call, call->arguments[0]);
    if (has(call->arguments[0], "data.kdb") && has_node_files(call->arguments[0]))
        return utils_complain(call,
                              "%s is a node's directory, in which a program has also created a "
                              "database: name %s/" OFFLINE_REDIS_DIR ", or move data.kdb away",
                              call->arguments[0], call->arguments[0]);
    if (belongs_to_node(call->arguments[0]))
        return run_on(call, call->arguments[0]);
    memcpy(parent, call->arguments[0], strlen(call->arguments[0]) + 1);
    memcpy(name, call->arguments[0], strlen(call->arguments[0]) + 1);
    databases = dirname(parent);
    if (join(path, databases, "..") && (is_node(path) || has_node_files(path)))
        count = replica_find(databases, basename(name), path);
    if (count > 1)
        return utils_complain(call,
                              "%s: a dropped database has the same name; give the full name of a "
                              "directory in %s",
                              call->arguments[0], databases);
    return count == 1 ? run_on(call, path) : command_run(call);
}

/* Whether `path` begins with HOST:PORT, and no file has that name. */
static bool
resembles_address(const char *path)
{
    char first[UTILS_ADDRESS_MAX], host[UTILS_ADDRESS_MAX];
    int port;

    snprintf(first, sizeof(first), "%.*s", (int)strcspn(path, "/"), path);
    return access(first, F_OK) != 0 && net_address_split(first, host, &port) == FTK_OK;
}

int
utils_node_dir_run(const struct utils_call *call)
{
    int result = dir_run(call);

    if (result == UTILS_FAILED && call->shell == NULL && call->argument_count > 0 &&
        strncmp(call->command->synopsis, "DIR", strlen("DIR")) == 0 &&
        resembles_address(call->arguments[0]))
        utils_complain(call, "note: for a database of a cluster, write kiln://%s",
                       call->arguments[0]);
    return result;
}

/* ---- kiln cluster extract ---- */

static kiln_status
extract_into(kiln_db *source, const char *path, const kiln_secret *secret,
             struct offline_extracted *counts)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_txn *txn = NULL;
    struct ftk_error error;
    kiln_db *target;
    ftk_status rc;

    options.flags = KILN_CREATE | KILN_EXCLUSIVE;
    options.secret = secret;
    rc = kiln_open(path, &options, &target);
    if (rc != FTK_OK)
        return rc;
    rc = kiln_txn_begin(target, KILN_WRITE, &txn);
    if (rc == FTK_OK)
        rc = offline_extract(source, txn, counts);
    if (rc == FTK_OK) {
        rc = kiln_txn_commit(txn);
        txn = NULL;
    }
    if (rc == FTK_OK)
        return kiln_close(target);
    error = *ftk_error_last();
    kiln_txn_abort(txn);
    (void)kiln_close(target); /* the first error is reported */
    (void)kiln_remove(path, NULL);
    ftk_error_set(&error);
    return rc;
}

int
utils_cluster_extract(const struct utils_call *call)
{
    struct offline_extracted counts = {0};
    const kiln_secret *secret;
    kiln_status status;
    kiln_db *source;
    int result = utils_open_reading(call, &source);

    if (result != UTILS_OK)
        return result;
    status = utils_secret_of_dir(call, call->arguments[0], UTILS_SECRET_OPENS, &secret);
    if (status == KILN_OK)
        status = extract_into(source, call->arguments[1], secret, &counts);
    if (status != KILN_OK)
        result = utils_fail(call, status, call->arguments[0]);
    else
        printf("%s: %" PRIu64 " Redis keys and %" PRIu64 " items of ordered collections; %" PRIu64
               " of them are in \"overflow\"\n",
               call->arguments[1], counts.keys, counts.items, counts.overflows);
    (void)kiln_close(source); /* it has written nothing */
    return result;
}
