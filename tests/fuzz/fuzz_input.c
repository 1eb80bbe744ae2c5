/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_input.c -- the reader of kiln record load.  The first byte selects the options.
 * Any input is read or refused with a message of one line, and the records do not depend on where
 * the input is cut into chunks.
 */
#include "tests/support/input_testing.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct input_result
read_once(const uint8_t *data, size_t size, const struct load_input_options *options)
{
    kiln_txn *txn = transfer_fuzz_begin();
    struct input_result result = input_read_all(txn, data, size, options);

    kiln_txn_abort(txn);
    FTK_ASSERT(result.status == FTK_OK || result.status == FTK_INVALID ||
               result.status == FTK_TOOBIG || result.status == FTK_NOTFOUND);
    FTK_ASSERT(strchr(result.error, '\n') == NULL);
    return result;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct load_input_options choices[] = {
        {0},
        {.csv = true},
        {.orient = LOAD_INPUT_ORIENT_RECORDS},
        {.member = "rows"},
        {.decimal = ',', .nulls = "NA", .date_format = "dmy"},
        {.csv = true, .no_header = true, .short_rows = true, .quote = '\''},
        {.csv = true, .fields = "a:int,b:datetime,c:group", .date_format = "excel"},
        {.types = "*:double", .skip_given = true, .skip = 1},
        {.csv = true, .escape = LOAD_INPUT_ESCAPE_BACKSLASH, .comment = "#", .long_rows = true},
        {.csv = true, .escape = LOAD_INPUT_ESCAPE_NONE, .short_rows = true},
        {.csv = true, .separator = LOAD_INPUT_SPACES, .short_rows = true},
        {.orient = LOAD_INPUT_ORIENT_INDEX},
        {.orient = LOAD_INPUT_ORIENT_COLUMNS},
        {.orient = LOAD_INPUT_ORIENT_SPLIT},
        {.orient = LOAD_INPUT_ORIENT_VALUES},
        {.member = "a.b"},
        {.csv = true, .escape = LOAD_INPUT_ESCAPE_POSTGRES, .fields = "a,b:bytes,c:bool"},
        {.csv = true, .escape = LOAD_INPUT_ESCAPE_POSTGRES},
        {.csv = true, .escape = LOAD_INPUT_ESCAPE_MYSQL, .no_header = true},
        {.csv = true, .escape = LOAD_INPUT_ESCAPE_MYSQL, .separator = ',', .quote = '"'},
        {.csv = true, .row_names = true},
    };
    struct load_input_options options;
    struct input_result whole, cut;

    if (size == 0)
        return 0;
    options = choices[(uint8_t)(data[0] - '0') % (sizeof(choices) / sizeof(choices[0]))];
    options.record_bytes_max = 1 << 16;
    whole = read_once(data + 1, size - 1, &options);
    options.chunk_bytes = 1 + size % 23;
    cut = read_once(data + 1, size - 1, &options);
    if (strstr(whole.error, "not UTF-8") == NULL && strstr(cut.error, "not UTF-8") == NULL)
        FTK_ASSERT((whole.status == FTK_OK) == (cut.status == FTK_OK));
    if (whole.status == FTK_OK && cut.status == FTK_OK)
        FTK_ASSERT(whole.count == cut.count && whole.sum == cut.sum);
    return 0;
}
