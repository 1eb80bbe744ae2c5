/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/formats/kiln_columnar.h -- --parquet and --arrow: a command's rows as such a file.
 *
 * The command prints its rows as a transfer (load/parquet/parquet_wire.h), also when a node runs
 * it.  The user's process passes that output to the plug-in, which writes the file to standard
 * output.  Only a command that succeeds ends the transfer, so any other leaves a file without a
 * footer.
 */
#ifndef UTILS_KILN_COLUMNAR_H
#define UTILS_KILN_COLUMNAR_H

#include "engine/arrow/arrow_out.h"
#include "utils/formats/kiln_output.h"

static inline bool
utils_is_columnar(const struct utils_call *call)
{
    return utils_given(call, UTILS_PARQUET) || utils_given(call, UTILS_ARROW);
}

/* Call `run` with the plug-in as its standard output.  Reports errors; returns an exit status. */
int utils_columnar_run(const struct utils_call *call, int (*run)(const struct utils_call *call));

/* For the command itself.  Start a result with the columns that `output` lists, or else with all.
 * `declared` has the types of SQL columns, and is NULL for records.
 * Release the result also after an error. */
ftk_status utils_columnar_begin(const struct utils_output *output, const char *const *declared,
                                struct arrow_out **result_out);
/* Print a finished result.  It leaves an error of standard output to utils_columnar_run. */
ftk_status utils_columnar_print(struct arrow_out *result);

#endif
