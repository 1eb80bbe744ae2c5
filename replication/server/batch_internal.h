/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/batch_internal.h -- what the files with a batch's operations share. */
#ifndef REPLICATION_BATCH_INTERNAL_H
#define REPLICATION_BATCH_INTERNAL_H

#include "replication/server/batch.h"

#define BATCH_REQUESTS "kiln.requests" /* the collection of request ids */
#define BATCH_RULES "kiln.partition"   /* the collection with a partition's schema and rules */

enum { BATCH_LIMIT_MAX = 100000 };

/* Each ends with a row without a name. */
extern const struct batch_operation batch__key_operations[], batch__schema_operations[];

bool batch__is_word(struct ftk_span text, const char *word); /* in any case */
ftk_status batch__name(struct ftk_span text, char name[KILN_NAME_MAX + 1]);
ftk_status batch__number(struct ftk_span text, const char *what, int64_t max, uint64_t *number_out);
ftk_status batch__field(struct batch_step *step, struct ftk_span text, kiln_field *field_out);
ftk_status batch__index(struct batch_step *step, kiln_index *index_out); /* the first argument */

/* The parts of an index, from text such as "home.city,-age". */
struct batch_parts {
    uint32_t count;
    kiln_index_part at[KILN_INDEX_PARTS_MAX];
    kiln_field paths[KILN_INDEX_PARTS_MAX][KILN_RECORD_DEPTH_MAX];
};

ftk_status batch__parts(struct batch_step *step, struct ftk_span text, struct batch_parts *parts);
bool batch__is_reserved(const struct batch_step *step, const char *collection);

/* ---- batch_partition.c; call these only for a partition ---- */

/* The row BATCH_RULES_KEY is a head, and a rule for each container that has a key or is frozen. */
#define BATCH_RULES_KEY "rules"
void batch__rules_head_add(struct ftk_buffer *row, uint64_t version, kiln_field field_last);
void batch__rule_add(struct ftk_buffer *row, kiln_container container, kiln_field key, bool frozen);

ftk_status batch__rules_load(const struct batch *batch, struct batch_step *step);
kiln_field batch__key_of(const struct batch_step *step, kiln_container container);
/* Before an operation runs.  It sets rules.key. */
ftk_status batch__rules_check(const struct batch_operation *operation, struct batch_step *step);
/* Check a new record, and choose its id if *id_inout is 0.  `last` is the container's highest. */
ftk_status batch__record_place(struct batch_step *step, const kiln_item *items, size_t count,
                               uint64_t last, uint64_t *id_inout);
/* Fail if these items, of a PUT or PATCH, give the stored record step->id another key. */
ftk_status batch__key_keep(struct batch_step *step, const kiln_item *items, size_t count);
ftk_status batch__key_change_refuse(struct batch_step *step);
/* Write the fields that the batch has defined to step->text, as the error NOFIELD. */
ftk_status batch__fields_lacking(struct batch_step *step);

ftk_status batch__sql_run(const struct batch *batch, struct batch_step *step);

ftk_status batch__too_big(void);
/* These return `status`.  After an error the caller discards the whole reply. */
ftk_status batch__number_reply(struct batch_step *step, ftk_status status, const uint64_t *number);
ftk_status batch__ok_reply(struct batch_step *step, ftk_status status);
/* End a list whose elements are in `found`.  `status` is that of the cursor's last move. */
ftk_status batch__list_reply(struct batch_step *step, ftk_status status, struct ftk_buffer *found,
                             uint64_t count);

#endif
