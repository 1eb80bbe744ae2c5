/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/forced_encryption.h -- encrypts the databases of a share of a test's rounds. */
#ifndef TESTS_SUPPORT_FORCED_ENCRYPTION_H
#define TESTS_SUPPORT_FORCED_ENCRYPTION_H

#include <stdlib.h>

#include "engine/open/keys.h"

/* The key is the text that `context` points to, padded with zeros. */
static inline kiln_status
test_key_give(void *context, uint8_t *key_out)
{
    memset(key_out, 0, KILN_SECRET_KEY_BYTES);
    memcpy(key_out, context, strnlen(context, KILN_SECRET_KEY_BYTES));
    return KILN_OK;
}

#define TEST_SECRET(text)                                                                          \
    {                                                                                              \
        .size = sizeof(kiln_secret), .callback = test_key_give, .context = (char[]){text},         \
    }

static inline bool
test_encryption_set(bool usually)
{
    static char key[] = "the key of forced encryption";
    static const kiln_secret secret = {
        .size = sizeof(secret), .callback = test_key_give, .context = key};
    const char *text = getenv("KILN_TEST_ENCRYPT");
    const bool forced = text != NULL ? strtoull(text, NULL, 10) != 0 : usually;

    keys_test_secret = forced ? &secret : NULL;
    return forced;
}

/* Call before a round opens its databases.  The third of every three rounds is encrypted.
 * KILN_TEST_ENCRYPT=1 encrypts every round, and 0 none.  Returns whether this round is. */
static inline bool
test_encryption_choose(uint64_t round)
{
    return test_encryption_set(round % 3 == 2);
}

/* Call after the last round, so that later cases do not depend on it. */
static inline void
test_encryption_reset(void)
{
    (void)test_encryption_set(false);
}

#endif
