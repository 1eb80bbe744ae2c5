/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_database.h -- making, opening and closing the database; its dictionary;
 * and the collection "gigatest" that says what the database is to hold. */
#ifndef GIGATEST_GIGA_DATABASE_H
#define GIGATEST_GIGA_DATABASE_H

#include "gigatest/giga_run.h"

/* All of these that take a run note what goes wrong in run->fault and return false then. */

/*
 * Open the database and learn its plan.  `create`: it must not exist; the plan of the command line
 * is stored in the first transaction.  Else the plan found is compared with what the command line
 * says, and becomes run->model with its rounds and what is loaded.
 */
bool giga_database_open(struct giga_run *run, bool create);
/* Finish the compression and merge all layers, unless the run is stopping. */
bool giga_database_settle(struct giga_run *run);
/* Settle, checkpoint, statistics, close. */
bool giga_database_finish(struct giga_run *run);
/* Close after trouble or a stop: what is committed stays, and a second fault is not noted. */
void giga_database_abandon(struct giga_run *run);

/* Round `number` of the model as the database has it, read in txn. */
bool giga_round_read(struct giga_run *run, kiln_txn *txn, uint32_t number,
                     struct giga_round *round);
bool giga_round_write(struct giga_run *run, kiln_txn *txn, uint32_t number,
                      const struct giga_round *round);

/* Texts of the collection; parse returns false for anything that plan_text did not write. */
#define GIGA_PLAN_BYTES 256
int giga_plan_text(const struct giga_plan *plan, char text[GIGA_PLAN_BYTES]);
bool giga_plan_parse(const char *text, size_t text_size, struct giga_plan *plan_out);
int giga_round_text(const struct giga_round *round, char text[GIGA_PLAN_BYTES]);
/* Fills kind, target, walked and done. */
bool giga_round_parse(const char *text, size_t text_size, struct giga_round *round_out);

#endif
