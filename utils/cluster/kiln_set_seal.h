/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_set_seal.h -- seals and unseals the manifest of an encrypted backup set
 * (engine/backup/set_cipher.h).  A backup and a plain restore have no secret, so they ask a node.
 */
#ifndef UTILS_KILN_SET_SEAL_H
#define UTILS_KILN_SET_SEAL_H

#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_remote.h"

/* Have a node encrypt the schema of a sealed set whose parts are complete.  The node at `address`
 * is asked first, unless that is NULL.
 * errors: FTK_BAD_SECRET, and those of client_channel.h. */
ftk_status utils_set_seal(const struct utils_call *call, struct utils_remote *remote,
                          const char *address, struct utils_set *set);
/* Print a warning if a set that is not sealed is encrypted. */
void utils_set_unsealed_warn(const struct utils_call *call, const struct utils_set *set);

/*
 * Authenticate a set's manifest, and decrypt its schema.  For a set that is not sealed they only
 * call utils_set_unsealed_warn.
 *
 * errors: FTK_CORRUPT, FTK_BAD_SECRET, and for the first those of utils_set_seal.
 */
ftk_status utils_set_unseal_by_node(const struct utils_call *call, struct utils_remote *remote,
                                    struct utils_set *set);
ftk_status utils_chain_unseal(const struct utils_call *call, struct utils_chain *chain,
                              size_t index, const kiln_secret *secret);

#endif
