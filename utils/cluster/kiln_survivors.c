/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_survivors.c -- kiln cluster recover, and its report. */
#include <inttypes.h>
#include <limits.h>

#include "protocol/partitions/partition_claim.h"
#include "replication/offline/offline.h"
#include "utils/base/kiln_secret.h"
#include "utils/cluster/kiln_node_dir.h"

struct summary {
    bool names_survivors; /* there are several */
    uint32_t voters;
    uint32_t copies; /* the most that a partitioned database has; 0: there is none */
    bool losses;
};

static void
group_print(const struct summary *summary, const struct offline_result *result)
{
    printf(", up to entry %" PRIu64 " of term %" PRIu64 "; %" PRIu64 " entries came from the log",
           result->index, result->term, result->replayed);
    if (summary->names_survivors)
        printf(" of %s", result->dir);
    putchar('\n');
    if (result->warning != NULL)
        printf("  LOST: later commits, because %s\n", result->warning);
}

static void
global_indexes_print(const struct offline_result *result)
{
    struct partition_schema schema;

    if (result->count == 1 || partition_schema_decode(result->schema, &schema) != FTK_OK)
        return;
    for (uint32_t i = 0; i < schema.index_count; i++) {
        if (partition_index_is_global(&schema, &schema.indexes[i]))
            printf("  the unique index '%s' spans partitions, so lost writes can break it\n",
                   schema.indexes[i].name);
    }
    partition_schema_release(&schema);
}

static void
partitioned_print(struct summary *summary, const struct offline_result *result)
{
    printf("database %s: %" PRIu64 " of its %" PRIu64 " partitions\n", result->name,
           result->count - result->missing, result->count);
    if (result->missing > 0)
        printf("  LOST: all rows of the other %" PRIu32 ", which start EMPTY; recover again with "
               "more survivors,\n  or drop the database and restore a backup\n",
               result->missing);
    printf("  transactions in flight: %" PRIu64 " prepared parts will be committed, and %" PRIu64
           " rolled back\n",
           result->decided, result->prepared - result->decided);
    global_indexes_print(result);
    if (result->copies > summary->copies)
        summary->copies = result->copies;
}

static void
result_print(void *context, const struct offline_result *result)
{
    const char *kind = result->kind == OFFLINE_PARTITION ? "partition" : "database";
    struct summary *summary = context;

    summary->losses |= result->lost != NULL || result->warning != NULL;
    if (result->lost != NULL) {
        printf("%s %s: LOST: %s\n", kind, result->name, result->lost);
    } else if (result->kind == OFFLINE_PARTITIONED) {
        partitioned_print(summary, result);
    } else if (result->kind == OFFLINE_REDIS) {
        summary->voters = result->voters;
        printf("Redis data: %" PRIu64 " keys", result->count);
        group_print(summary, result);
    } else {
        printf("%s %s: transaction %" PRIu64, kind, result->name, result->count);
        group_print(summary, result);
    }
    if (result->dropped && result->lost == NULL)
        printf("  it was being dropped, and is kept: drop it again if that was intended\n");
    fflush(stdout);
}

static const char *
secret_option(const kiln_secret *secret)
{
    if (secret == NULL)
        return "";
    return secret->passphrase != NULL ? " --passphrase-file FILE" : " --key-file FILE";
}

static void
advice_print(const struct summary *summary, const struct offline_recovery *recovery)
{
    if (recovery->without_log)
        printf("\nLOST: every commit after these checkpoints, because the log was not read.");
    printf("\nMay be lost: writes that the old cluster (%" PRIu32
           " voter%s) acknowledged, but that "
           "had not\nreached a survivor.\n"
           "May be new: the last entries from the log, which may never have been acknowledged.\n"
           "A transaction that had not begun to commit is rolled back.\n",
           summary->voters, summary->voters == 1 ? "" : "s");
    if (summary->copies > 0)
        printf(
            "One across partitions is committed if its decision has survived, and otherwise "
            "rolled back.\nIt may be half applied if writes are lost. If so, export the database "
            "and import it into\na new one, which builds its unique indexes again.\n");
    printf(
        "\nKeep the old members stopped. Create the new cluster, at a survivor's addresses, with\n"
        "    kilnd --dir %s --new%s\n"
        "or KILN_NODE_FOUND, then add empty nodes with kiln cluster join.\n",
        recovery->new_dir, secret_option(recovery->secret));
    if (summary->copies > 1)
        printf("The partitions get their other copies once the cluster has %" PRIu32 " zones.\n",
               summary->copies);
}

int
utils_cluster_recover(const struct utils_call *call)
{
    const size_t count = (size_t)call->argument_count - 1;
    struct summary summary = {.names_survivors = count > 1,
                              .losses = utils_given(call, UTILS_WITHOUT_LOG)};
    struct offline_recovery recovery = {.dirs = (const char *const *)call->arguments,
                                        .count = count,
                                        .new_dir = call->arguments[count],
                                        .without_log = utils_given(call, UTILS_WITHOUT_LOG),
                                        .report = result_print,
                                        .context = &summary};
    char redis[PATH_MAX];
    ftk_status rc = FTK_OK;

    if (snprintf(redis, sizeof(redis), "%s/" OFFLINE_REDIS_DIR, recovery.dirs[0]) < PATH_MAX)
        rc = utils_secret_of_dir(call, redis, UTILS_SECRET_OPENS, &recovery.secret);
    if (rc == FTK_OK)
        rc = offline_recover(&recovery);
    if (rc != FTK_OK)
        return utils_fail(call, rc, "nothing was recovered");
    advice_print(&summary, &recovery);
    return summary.losses ? UTILS_LOSSES : UTILS_OK;
}
