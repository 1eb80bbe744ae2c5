/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/forced_sharing.h -- runs a test through a second handle. */
#ifndef TESTS_SUPPORT_FORCED_SHARING_H
#define TESTS_SUPPORT_FORCED_SHARING_H

#include "kiln.h"

enum test_sharing {
    TEST_ALONE,
    TEST_GUEST,     /* the first handle is the owner and stays it; the second does all the work */
    TEST_HANDOVERS, /* both work in turn, and the ownership moves every few milliseconds */
};

/* KILN_TEST_SHARING=guest or handovers replaces `usually`. */
enum test_sharing test_sharing_choose(enum test_sharing usually);

/* Open the second handle, and before it the first if that is NULL.  After an error the first may be
 * open. */
kiln_status test_sharing_open(enum test_sharing sharing, const char *path, kiln_options options,
                              kiln_db **first_inout, kiln_db **second_out);

#endif
