/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/batch_internal.h -- what the files with a batch's operations share. */
#ifndef REPLICATION_BATCH_INTERNAL_H
#define REPLICATION_BATCH_INTERNAL_H

#include "replication/server/batch.h"

#define BATCH_REQUESTS "kiln.requests" /* the collection of request ids */

enum { BATCH_LIMIT_MAX = 100000 };

/* Each ends with a row without a name. */
extern const struct batch_operation batch__key_operations[], batch__schema_operations[];

bool batch__is_word(struct ftk_span text, const char *word); /* in any case */
ftk_status batch__name(struct ftk_span text, char name[KILN_NAME_MAX + 1]);
ftk_status batch__number(struct ftk_span text, const char *what, int64_t max, uint64_t *number_out);
ftk_status batch__field(struct batch_step *step, struct ftk_span text, kiln_field *field_out);
ftk_status batch__index(struct batch_step *step, kiln_index *index_out); /* the first argument */

ftk_status batch__sql_run(const struct batch *batch, struct batch_step *step);

ftk_status batch__too_big(void);
/* These return `status`.  After an error the caller discards the whole reply. */
ftk_status batch__number_reply(struct batch_step *step, ftk_status status, const uint64_t *number);
ftk_status batch__ok_reply(struct batch_step *step, ftk_status status);
/* End a list whose elements are in `found`.  `status` is that of the cursor's last move. */
ftk_status batch__list_reply(struct batch_step *step, ftk_status status, struct ftk_buffer *found,
                             uint64_t count);

#endif
