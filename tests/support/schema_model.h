/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/support/schema_model.h -- a database with tasks whose every state is known.
 *
 * Its history is a function of the seed.  Commit 1 fills two containers; each later one changes
 * some records, and some also change the dictionary (schema_model.c has the plan).  The database
 * holds the number of its last commit, so after a crash the model finds out where it is.
 *
 * Calls return what kiln has said, FTK_CORRUPT with words where the database differs from the
 * model.  They check nothing by themselves, and so serve any thread and any harness.
 */
#ifndef TESTS_SUPPORT_SCHEMA_MODEL_H
#define TESTS_SUPPORT_SCHEMA_MODEL_H

#include "ftk/status.h"
#include "kiln.h"

enum {
    SCHEMA_IDS_MAX = 40000,
    SCHEMA_ROUND = 24, /* commits after which the changes of the dictionary repeat */
};

struct schema_model {
    uint64_t seed;
    uint32_t ids;     /* of each container: 1 .. ids */
    uint32_t changes; /* of a commit, at most */
    uint64_t commits;
    uint32_t values[2][SCHEMA_IDS_MAX + 1]; /* what a record is made of; 0: there is none */
    uint32_t extras[2][SCHEMA_IDS_MAX + 1]; /* the round whose field `extra` it was given */
};

void schema_model_init(struct schema_model *model, uint64_t seed, uint32_t ids, uint32_t changes);
/* The next commit, in the database and, if that succeeds, in the model.  With `commit` false other
 * changes are made and aborted. */
ftk_status schema_model_write(struct schema_model *model, kiln_db *db, bool commit);
/* The model goes on to the last commit that the database has. */
ftk_status schema_model_follow(struct schema_model *model, kiln_db *db);
/* Records and ready indexes are the model's, and kiln_check finds nothing. */
ftk_status schema_model_compare(const struct schema_model *model, kiln_db *db);
/* Wait for all tasks; then also: no build is left, and no stored record has a dropped field. */
ftk_status schema_model_finish(const struct schema_model *model, kiln_db *db);

#endif
