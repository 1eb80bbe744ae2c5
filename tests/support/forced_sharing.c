/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/forced_sharing.c -- see tests/support/forced_sharing.h. */
#include "tests/support/forced_sharing.h"

#include <stdlib.h>
#include <string.h>

#include "engine/share/ownership.h"

enum test_sharing
test_sharing_choose(enum test_sharing usually)
{
    const char *text = getenv("KILN_TEST_SHARING");

    return text == NULL ? usually : strcmp(text, "guest") == 0 ? TEST_GUEST : TEST_HANDOVERS;
}

kiln_status
test_sharing_open(enum test_sharing sharing, const char *path, kiln_options options,
                  kiln_db **first_inout, kiln_db **second_out)
{
    kiln_status status = KILN_OK;

    ownership_pace_set(sharing == TEST_GUEST ? OWNERSHIP_STEADY : OWNERSHIP_RESTLESS);
    options.flags |= KILN_SHARED;
    if (*first_inout == NULL)
        status = kiln_open(path, &options, first_inout);
    if (status == KILN_OK && sharing == TEST_GUEST)
        status = (kiln_status)ownership_acquire((*first_inout)->guest);
    return status == KILN_OK ? kiln_open(path, &options, second_out) : status;
}
