/* SPDX-License-Identifier: Apache-2.0 */
/* utils/follow/follow_cluster.h -- continuous backup of replicated and partitioned databases. */
#ifndef UTILS_FOLLOW_CLUSTER_H
#define UTILS_FOLLOW_CLUSTER_H

#include "utils/cluster/kiln_backup_stream.h"
#include "utils/follow/follow.h"

/* ---- follow_cluster.c: the address is call->arguments[0] ---- */

/* These report their errors, and return an exit status. */
int follow_cluster_open(const struct utils_call *call, struct follow_source **source_out);
int follow_cluster_unfollow(const struct utils_call *call);
ftk_status follow_cluster_identify(const struct utils_call *call, uint8_t identity_out[16]);

/* ---- follow_cluster_restore.c ---- */

/* A restorer for a kind other than FOLLOW_DIRECTORY, and for any kind to an address. */
ftk_status follow_cluster_restore(enum follow_kind kind, struct follow_restore *restore);

/* ---- follow_sets.c: the base of a partitioned database is a backup set in one stream ---- */

/* The set is first written to the temporary directory, under a name that has `backup` in it. */
ftk_status follow_set_save(struct utils_remote *remote, const struct utils_stream *stream,
                           uint64_t backup, struct follow_base *base);
/* Write the set's files into an empty directory. */
ftk_status follow_set_unpack(struct follow_fetch *fetch, const char *dir);

#endif
