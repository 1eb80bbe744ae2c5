/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/resp/resp_scan.c -- see resp_scan.h. */
#include "protocol/resp/resp_scan.h"

#define NUMBER_MAX (UINT64_C(1) << 40) /* of a length, and of the values that are to come */

enum { STRING = 1, AGGREGATE, SIMPLE };

/* By the first byte of a value; 0: no value begins with it. */
static const uint8_t kinds[256] = {
    ['$'] = STRING,    ['='] = STRING,    ['!'] = STRING, ['*'] = AGGREGATE, ['~'] = AGGREGATE,
    ['>'] = AGGREGATE, ['%'] = AGGREGATE, ['+'] = SIMPLE, ['-'] = SIMPLE,    [':'] = SIMPLE,
    ['_'] = SIMPLE,    [','] = SIMPLE,    ['#'] = SIMPLE, ['('] = SIMPLE};

static void
line_end(struct resp_scanner *scanner)
{
    bool sized = !scanner->negative;

    if (sized && kinds[scanner->type] == STRING)
        scanner->skip = scanner->number + 2;
    else
        scanner->values--;
    if (sized && kinds[scanner->type] == AGGREGATE)
        scanner->values += scanner->type == '%' ? 2 * scanner->number : scanner->number;
    scanner->type = 0;
    scanner->number = 0;
    scanner->negative = false;
}

/* Returns false if the byte cannot be there. */
static bool
byte_take(struct resp_scanner *scanner, uint8_t byte)
{
    if (scanner->type == 0) {
        scanner->type = byte;
        scanner->values += scanner->values == 0;
        return kinds[byte] != 0;
    }
    if (byte == '\n')
        line_end(scanner);
    else if (byte == '\r' || kinds[scanner->type] == SIMPLE)
        return true;
    else if (byte == '-')
        scanner->negative = true;
    else if (byte >= '0' && byte <= '9')
        scanner->number = 10 * scanner->number + (uint64_t)(byte - '0');
    else
        return false;
    return scanner->number <= NUMBER_MAX && scanner->values <= NUMBER_MAX;
}

/* It works on a copy of the scanner, which the compiler can keep in registers. */
enum resp_scan
resp_scan(struct resp_scanner *scanner, struct ftk_span *input)
{
    struct resp_scanner own = *scanner;
    const struct ftk_span all = *input;
    enum resp_scan result = RESP_SCAN_MORE;
    size_t at = 0;

    if (all.size == 0)
        return result;
    while (at < all.size && result == RESP_SCAN_MORE) {
        if (own.skip > 0) {
            const size_t size = own.skip < all.size - at ? (size_t)own.skip : all.size - at;

            at += size;
            own.skip -= size;
            own.values -= own.skip == 0;
        } else if (!byte_take(&own, all.bytes[at++])) {
            result = RESP_SCAN_BROKEN;
            break;
        }
        if (own.values == 0)
            result = RESP_SCAN_END;
    }
    *scanner = own;
    *input = (struct ftk_span){all.bytes + at, all.size - at};
    return result;
}
