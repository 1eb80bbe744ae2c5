/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_partition_restore.c -- kiln restore of a partitioned database.
 *
 * The cluster creates the database, but refuses clients until KILN.RESTORE COMMIT.  It drops the
 * database if this command aborts the restore, or stops renewing it.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_partition_jobs.h"
#include "utils/cluster/kiln_remote_backup.h"
#include "utils/cluster/kiln_set_seal.h"

enum {
    RENEW_MS = 2000,
    ANSWER_MS = 10000,   /* COMMIT replies within five seconds */
    STAGING_THREADS = 4, /* each needs the space of a partition */
};

struct restore {
    struct utils_jobs jobs;
    struct utils_chain chain;
    struct utils_secrets secrets;
    struct utils_set *last;
    uint64_t copies;
    uint32_t generation; /* 0: the database is not created yet */
    uint64_t renew_ns;
    bool sends_plain;
    bool committing;
    struct partition_map map;
};

/* ---- one partition ---- */

/* Send `db`, or if it is NULL the last set's file. */
static ftk_status
stream_run(struct utils_job *job, kiln_db *db)
{
    const struct restore *restore = job->jobs->context;
    const struct client_target copies = {CLIENT_TO_COPIES, job->stream.patience_ms, job->partition,
                                         .reserves = true};
    char path[PATH_MAX];
    int descriptor = -1;
    ftk_status rc;

    FTK_TRY(utils_set_path(restore->last, job->partition, path));
    if (db == NULL && (descriptor = open(path, O_RDONLY | O_CLOEXEC)) < 0)
        FTK_TRY(utils_file_fail(path));
    FTK_TRY(client_channel_route(&job->channel, copies,
                                 CLIENT_WORDS("KILN.RESTORE", "BEGIN", job->name),
                                 KILN_REPLY_STATUS));
    utils_job_stream(job);
    rc = utils_stream_send(&job->stream, db, KILN_BACKUP_URGENT, descriptor);
out:
    if (descriptor >= 0)
        close(descriptor);
    return rc;
}

static void
staging_free(struct utils_job *job)
{
    if (job->kept != NULL)
        utils_staging_remove(job->kept);
    ftk_free(job->kept);
    job->kept = NULL;
}

static ftk_status
partition_attempt(struct utils_job *job)
{
    const struct restore *restore = job->jobs->context;
    struct utils_staging *staging = job->kept;
    ftk_status rc;

    if (!restore->last->parts[job->partition].incremental && !restore->secrets.converts)
        return stream_run(job, NULL);
    if (staging == NULL || staging->db == NULL) {
        staging_free(job);
        FTK_TRY(FTK_NEW(&staging));
        job->kept = staging;
        FTK_TRY(utils_chain_restore(&restore->chain, job->partition, &restore->secrets, staging));
    }
    rc = stream_run(job, staging->db);
out:
    return rc;
}

/* ---- the cluster's leader ---- */

enum { SHARES_TEXT_BYTES = PARTITIONS_MAX * sizeof("4096:4095") };

static bool
is_wanted(void *context)
{
    (void)context;
    return !utils_interrupted();
}

/* KILN.RESTORE `verb`, for the database's generation.  `schema` has NULL bytes if it takes none. */
static ftk_status
leader_ask(struct restore *restore, const char *verb, struct ftk_span schema, uint64_t patience_ms)
{
    struct utils_remote *remote = restore->jobs.remote;
    const char *const *texts =
        CLIENT_TEXTS("KILN.RESTORE", verb, remote->name.database, UTILS_WORD(restore->generation));

    return client_leader_ask(&remote->channel, (struct client_words){texts, schema},
                             KILN_REPLY_STATUS, true, patience_ms);
}

/* The number of partitions, or else their shares: "4:0,2:1,4:2". */
static const char *
partitions_text(const struct utils_set *set, char text_out[SHARES_TEXT_BYTES])
{
    int size = 0;

    snprintf(text_out, SHARES_TEXT_BYTES, "%" PRIu32, set->count);
    for (uint32_t n = 0; n < set->count && set->parts[n].share.modulus != 0; n++)
        size +=
            snprintf(text_out + size, SHARES_TEXT_BYTES - (size_t)size, "%s%" PRIu32 ":%" PRIu32,
                     n > 0 ? "," : "", set->parts[n].share.modulus, set->parts[n].share.remainder);
    return text_out;
}

static ftk_status
database_create(struct restore *restore, struct ftk_span schema)
{
    char partitions[SHARES_TEXT_BYTES];
    struct utils_remote *remote = restore->jobs.remote;
    const char *const *texts =
        CLIENT_TEXTS("KILN.RESTORE", "CREATE", remote->name.database,
                     partitions_text(restore->last, partitions), UTILS_WORD(restore->copies));
    struct utils_view leader;
    ftk_status rc;

    if ((rc = utils_leader_view(remote, &leader)) != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    FTK_TRY(client_leader_ask(&remote->channel, (struct client_words){texts, schema},
                              KILN_REPLY_INT, true, utils_jobs_patience_ms(restore->jobs.call)));
    restore->generation = (uint32_t)remote->channel.reply->integer;
    FTK_TRY(utils_map_ask(remote, remote->channel.address, &restore->map));
    if (restore->map.generation != restore->generation ||
        restore->map.partition_count != restore->last->count)
        rc = FTK_FAIL(FTK_NOTFOUND, "database %s was dropped meanwhile", remote->name.database);
out:
    return rc;
}

/* Only a refusal ends the restore.  After any other failure the next renewal may succeed. */
static ftk_status
lease_renew(struct utils_jobs *jobs)
{
    struct restore *restore = jobs->context;
    ftk_status rc;

    if (ftk_clock_ns() < restore->renew_ns)
        return FTK_OK;
    restore->renew_ns = ftk_clock_ns() + UINT64_C(1000000) * RENEW_MS;
    rc = leader_ask(restore, "RENEW", (struct ftk_span){0}, RENEW_MS);
    return client_channel_may_retry(&jobs->remote->channel) ? FTK_OK : rc;
}

/* ---- the command ---- */

/* The first partition's backup stands for all. */
static ftk_status
secrets_prepare(struct restore *restore, bool stages)
{
    const struct utils_call *call = restore->jobs.call;
    kiln_backup_info info = {.size = sizeof(info)};
    char path[PATH_MAX];
    ftk_status rc;

    FTK_TRY(utils_set_path(&restore->chain.sets[0], 0, path));
    if (!stages)
        FTK_TRY(utils_secret_option_check(call, path));
    if (stages || utils_secret_given(call))
        FTK_TRY(utils_chain_secrets(call, &restore->chain, &restore->secrets));
    restore->sends_plain = !utils_conversion_given(call) &&
                           kiln_backup_info_read(path, &info) == KILN_OK &&
                           (info.flags & KILN_BACKUP_ENCRYPTED) == 0;
out:
    return rc;
}

static ftk_status
restore_run(struct restore *restore)
{
    struct utils_jobs *jobs = &restore->jobs;
    const struct utils_call *call = jobs->call;
    struct ftk_span schema = {(const uint8_t *)"", 0};
    bool stages = call->argument_count > 2 || utils_conversion_given(call);
    ftk_status rc;

    if (jobs->remote->name.database[0] == 0)
        return FTK_ANSWER(FTK_INVALID, "the address must end with /DATABASE");
    FTK_TRY(
        utils_chain_read(call->arguments + 1, (size_t)call->argument_count - 1, &restore->chain));
    if (restore->chain.sets[0].since != 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "%.150s is incremental; list its full backup first",
                         call->arguments[1]));
    restore->last = &restore->chain.sets[restore->chain.count - 1];
    restore->copies = restore->copies != 0 ? restore->copies : restore->last->copies;
    FTK_TRY(secrets_prepare(restore, stages));
    if (stages || restore->secrets.old != NULL)
        FTK_TRY(utils_chain_unseal(call, &restore->chain, restore->chain.count - 1,
                                   restore->secrets.old));
    else
        FTK_TRY(utils_set_unseal_by_node(call, jobs->remote, restore->last));
    if (restore->last->schema.size > 0)
        schema = ftk_buffer_span(&restore->last->schema);
    FTK_TRY(database_create(restore, schema));
    jobs->map = &restore->map;
    jobs->context = restore;
    jobs->attempt = partition_attempt;
    jobs->release = staging_free;
    jobs->tick = lease_renew;
    FTK_TRY(utils_jobs_run(jobs, stages ? STAGING_THREADS : UINT32_MAX));
    restore->committing = true;
    do
        FTK_TRY(leader_ask(restore, "COMMIT", schema, utils_jobs_patience_ms(call)));
    while (strcmp(jobs->remote->channel.reply->data, "OK") != 0 &&
           (rc = utils_interrupt_status()) == FTK_OK);
out:
    return rc;
}

static int
failure_report(struct restore *restore, ftk_status status)
{
    const struct utils_call *call = restore->jobs.call;
    struct client_channel *channel = &restore->jobs.remote->channel;
    /* STATE is the reply if there are too few zones. */
    bool lacks_zones = restore->generation == 0 && utils_reply_is(channel->reply, "STATE");
    int result = status == FTK_BAD_SECRET
                     ? utils_secret_mismatch_report(call, restore->sends_plain)
                     : utils_complain(call, "%s%s", ftk_error_last()->text,
                                      lacks_zones ? "; --copies restores with fewer copies" : "");

    channel->continues = NULL;
    if (restore->generation == 0 ||
        leader_ask(restore, "ABORT", (struct ftk_span){0}, utils_jobs_patience_ms(call)) == FTK_OK)
        return result;
    utils_complain(call, restore->committing
                             ? "the database may still be created whole: see kiln cluster list"
                             : "the cluster will remove the incomplete database by itself");
    return restore->committing ? UTILS_UNFINISHED : result;
}

int
utils_partitions_restore(const struct utils_call *call, struct utils_remote *remote)
{
    static const struct ftk_number_rule copies = {FTK_NUMBER_COUNT, 1, PARTITION_COPIES_MAX};
    struct restore restore = {.jobs = {.call = call, .remote = remote}};
    int result = UTILS_OK;
    ftk_status rc;

    if (!utils_number(call, UTILS_COPIES, copies, &restore.copies))
        return UTILS_USAGE;
    if (call->shell == NULL)
        utils_endings_catch();
    remote->channel.wait_ms = ANSWER_MS;
    remote->channel.continues = is_wanted;
    if ((rc = restore_run(&restore)) != FTK_OK)
        result = failure_report(&restore, rc);
    else
        printf("database %s is created, with %" PRIu32 " partitions of %" PRIu64 " %s\n",
               remote->name.database, restore.last->count, restore.copies,
               restore.copies == 1 ? "copy" : "copies");
    utils_secrets_release(&restore.secrets);
    utils_chain_release(&restore.chain);
    partition_map_release(&restore.map);
    return result;
}
