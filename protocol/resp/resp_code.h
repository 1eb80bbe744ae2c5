/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/resp/resp_code.h -- the code of an error reply, which is its first word.  Programs may
 * decide by the code.  The message that follows is for people, and can change in any release.
 */
#ifndef RESP_CODE_H
#define RESP_CODE_H

#include <string.h>

#include "ftk/buffer.h"

/* Is `code` the whole first word of `error`?  For a reply as it is sent, begin `code` with '-'. */
static inline bool
resp_code_is(struct ftk_span error, const char *code)
{
    size_t size = strlen(code);

    return error.size >= size && memcmp(error.bytes, code, size) == 0 &&
           (error.size == size || error.bytes[size] <= ' ');
}

#endif
