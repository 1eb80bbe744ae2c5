/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_options.h -- the options of a load by name, for the kiln command and the bindings. */
#ifndef LOAD_OPTIONS_H
#define LOAD_OPTIONS_H

#include "ftk/status.h"

/* docs/reference/transfer.md describes them, and utils/base/kiln_options.h has their help. */
#define LOAD_FLAGS                                                                                 \
    "insert csv dry-run no-header keep-spaces short-rows new-ids long-rows compress restart "      \
    "allow-changes raw-text replace row-names no-foreign-keys source-columns trim "                \
    "escape-formulas"
#define LOAD_SETTINGS                                                                              \
    "batch fields separator threads encoding type null decimal date-format skip quote member "     \
    "max-record comment escape orient totals rejects max-rejects"

struct load_request;
struct load_sink;

/* `find` returns an option's value, or NULL if it is not given.  That of a flag is "". */
struct load_option_values {
    const char *(*find)(const void *context, const char *name);
    const void *context;
};

/* Set the members that the options decide.  request->paths and path_count must be set already.
 * Both structs then borrow the values.  Returns FTK_INVALID for a bad value or combination. */
ftk_status load_options_take(struct load_option_values values, struct load_request *request,
                             struct load_sink *sink);

#endif
