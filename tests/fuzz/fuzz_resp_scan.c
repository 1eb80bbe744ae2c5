/* SPDX-License-Identifier: Apache-2.0 */
/* tests/fuzz/fuzz_resp_scan.c -- replies end at the same bytes, however the stream is split. */
#include "protocol/resp/resp_scan.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns a hash of the offsets at which replies end or break. */
static uint64_t
scan(const uint8_t *data, size_t size, size_t step)
{
    struct resp_scanner scanner = {0};
    uint64_t hash = 0;

    for (size_t offset = 0; offset < size;) {
        size_t offered = size - offset < step ? size - offset : step;
        struct ftk_span input = {data + offset, offered};
        enum resp_scan result = resp_scan(&scanner, &input);

        FTK_ASSERT(input.size < offered && (result != RESP_SCAN_MORE || input.size == 0));
        offset += offered - input.size;
        if (result != RESP_SCAN_MORE)
            hash = hash * 1000003 + 3 * offset + result;
        if (result == RESP_SCAN_BROKEN)
            break;
        FTK_ASSERT((result == RESP_SCAN_END) == (scanner.values == 0));
    }
    return hash;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint64_t whole = scan(data, size, SIZE_MAX);

    FTK_ASSERT(whole == scan(data, size, 1) && whole == scan(data, size, 7));
    return 0;
}
