/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/dict_numbers.h -- gives a definition the same number in many databases. */
#ifndef ENGINE_DICT_NUMBERS_H
#define ENGINE_DICT_NUMBERS_H

#include "kiln.h"

enum dict_numbered { DICT_NUMBERED_FIELD, DICT_NUMBERED_CONTAINER, DICT_NUMBERED_INDEX };

/*
 * The next new definition of this kind gets `number`, even if an aborted transaction has had it.
 * The caller must therefore keep no numbers from aborted transactions.  The caller also checks the
 * result: the number is not given if the dictionary has had that or a higher one, or if it would
 * leave more than 65,536 field numbers unused.
 */
kiln_status dict_number_next_set(kiln_txn *txn, enum dict_numbered kind, uint32_t number);
/* Give a new database the dictionary that `from` sees.  Commit `to` before it uses records. */
kiln_status dict_rows_copy(kiln_txn *from, kiln_txn *to);

#endif
