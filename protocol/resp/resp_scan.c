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

enum resp_scan
resp_scan(struct resp_scanner *scanner, struct ftk_span *input)
{
    while (input->size > 0) {
        size_t size = 1;
        bool valid = true;

        if (scanner->skip > 0) {
            size = scanner->skip < input->size ? (size_t)scanner->skip : input->size;
            scanner->skip -= size;
            scanner->values -= scanner->skip == 0;
        } else {
            valid = byte_take(scanner, input->bytes[0]);
        }
        input->bytes += size;
        input->size -= size;
        if (!valid || scanner->values == 0)
            return valid ? RESP_SCAN_END : RESP_SCAN_BROKEN;
    }
    return RESP_SCAN_MORE;
}
