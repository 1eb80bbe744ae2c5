/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_claims.h -- the client's side of global indexes (batch/README.md). */
#ifndef CLIENT_CLAIMS_H
#define CLIENT_CLAIMS_H

#include "client/client_internal.h"

/* Changes of claims on their way to the owners.  All zero can be released. */
struct client_claims {
    const struct partition_map *map;
    struct ftk_buffer *changes; /* by owner */
    struct ftk_buffer *unheld;  /* likewise: the keys of claims that must have no holder */
    struct client_job *jobs;    /* likewise */
};

ftk_status client__claims_open(struct client_claims *claims, const struct partition_map *map);
/* Take the changes that a partition has reported.  errors: FTK_CORRUPT, FTK_NOMEM. */
ftk_status client__claims_add(struct client_claims *claims, const kiln_reply *changes);
/* Take the keys of claims that must have no holder.  errors: FTK_NOMEM. */
ftk_status client__claims_expect(struct client_claims *claims, struct ftk_span keys);
/* Can every owner take its job?  errors: FTK_TOOBIG. */
ftk_status client__claims_check(const struct client_claims *claims);
/* Build the owner's job: CLAIM, and a HOLDER for each of those keys.  Call it once for an owner. */
struct client_job *client__claims_job(struct client_claims *claims, uint32_t owner,
                                      uint64_t deadline_ms);
void client__claims_close(struct client_claims *claims);

/* Does this reply to a batch ask for a commit with claims?  It is the error UNCLAIMED, or the reply
 * that such a commit has stored under the program's request id. */
bool client__claims_wanted(const kiln_reply *reply);
/* If the reply of a job that is done asks for it, commit the job's operations with their claims.
 * The job then has the reply that one partition would give.  It is retired if the commit has met
 * a split, also that of an owner. */
void client__claims_commit(struct client_call *call, struct client_job *job);
/* As client_send, for client_parts_commit. */
ftk_status client__claims_send(struct client_call *call, struct client_request *requests,
                               size_t count);

/* ---- client_exchange.c ---- */

void client__job_of_request(const struct client_call *call, const struct client_request *request,
                            struct client_job *job_out);

/* ---- client_backfill.c ---- */

/* Is the request a schema change with UNIQUE, which may need a backfill? */
bool client__defines_unique(const struct client_request *request);
/* Drive an exchange until its schema change is done.  Meanwhile, take the claims of existing
 * records in the change's global indexes to their owners, and keep a patient call from timing out. */
void client__change_await(struct client_exchange *exchange, struct client_job *change,
                          bool backfills);

#endif
