/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_parts.h -- check that the files of one load belong together.
 *
 * A *part* is a file of a load, or a member of an archive.  Each part is read by itself, so these
 * checks can refuse a part, but never change how it is read.
 */
#ifndef LOAD_INPUT_PARTS_H
#define LOAD_INPUT_PARTS_H

#include "load/base/load_names.h"

/* What the parts of a load have shown so far.  Begin with all zeros. */
struct input_parts {
    struct load_names header; /* of the first CSV part that has one */
    size_t width;             /* of that header; 0: there is none yet */
    bool is_proven;           /* one of its words stands above numbers, so it is no row of data */
    bool selects, names; /* --fields has selected columns of a part; has named those of a part */
    bool selects_csv;
};

void input_parts_release(struct input_parts *parts);
/* After the survey.  Returns FTK_CONFLICT if --fields has two meanings. */
ftk_status input_parts_check(const struct input_parts *parts);

#endif
