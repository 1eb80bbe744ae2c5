/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_sql_script.c -- see batch_sql_script.h. */
#include "batch/batch_sql_script.h"

#include <inttypes.h>
#include <string.h>

#include "batch/batch_sql.h"
#include "protocol/partitions/partition_page.h"
#include "protocol/resp/resp_parse.h"
#include "sql/sql_partitions.h"
#include "sql/sql_words.h"

#define OPENING BATCH_SQL_PACKED "/*script "
#define CLOSING "*/"

void
batch_sql_script_write(const struct batch_sql_script *script, struct ftk_buffer *text)
{
    ftk_buffer_printf(text, OPENING "%" PRIu32 " %" PRId64 " %" PRId64 " " CLOSING, script->flags,
                      script->changes, script->total_changes);
}

static bool
literal_take(struct ftk_reader *reader, const char *literal)
{
    const struct ftk_span found = ftk_reader_span(reader, strlen(literal));

    return !reader->failed && memcmp(found.bytes, literal, found.size) == 0;
}

/* A space follows the number. */
static bool
number_take(struct ftk_reader *reader, int64_t *number_out)
{
    const uint8_t *space = memchr(reader->left.bytes, ' ', reader->left.size);

    if (space == NULL)
        return false;
    const struct ftk_span digits = ftk_reader_span(reader, (size_t)(space - reader->left.bytes));

    (void)ftk_reader_u8(reader);
    return resp_number(digits, number_out) && *number_out >= 0 && *number_out <= INT64_MAX / 2;
}

struct batch_sql_script
batch_sql_script_read(struct ftk_span *text_inout)
{
    struct ftk_reader reader = {.left = *text_inout};
    int64_t numbers[3];

    if (!literal_take(&reader, OPENING))
        return (struct batch_sql_script){0};
    for (size_t i = 0; i < 3; i++)
        if (!number_take(&reader, &numbers[i]))
            return (struct batch_sql_script){0};
    if (!literal_take(&reader, CLOSING))
        return (struct batch_sql_script){0};
    *text_inout = reader.left;
    return (struct batch_sql_script){true, (uint32_t)numbers[0], numbers[1], numbers[2]};
}

/* Append a kiln_datum for each word to `datums`.  They point into `texts`, which adds the zeros. */
static ftk_status
words_read(struct ftk_span words, struct ftk_buffer *texts, struct ftk_buffer *datums)
{
    struct ftk_reader reader = {.left = words};
    char *to = (char *)ftk_buffer_reserve(texts, words.size + 1); /* a word's head has 2 bytes */

    if (to == NULL)
        return ftk_buffer_status(texts);
    while (reader.left.size > 0) {
        kiln_datum word = partition_datum_get(&reader);

        if (word.type != KILN_TEXT || memchr(word.data, 0, word.size) != NULL)
            return FTK_FAIL(FTK_INVALID, "a word must be a text without a zero byte");
        word.data = memcpy(to, word.data, word.size);
        to += word.size;
        *to++ = 0;
        ftk_buffer_add(datums, &word, sizeof(word));
    }
    return ftk_buffer_status(datums);
}

ftk_status
batch_sql_words_type(kiln_sql *sql, struct ftk_span text, struct ftk_span words,
                     struct ftk_buffer *typed)
{
    struct ftk_buffer texts = {0}, datums = {0};
    ftk_status rc;

    FTK_TRY(words_read(words, &texts, &datums));
    kiln_datum *values = (void *)datums.bytes;
    const size_t count = datums.size / sizeof(*values);

    rc = sql_words_type(sql, (kiln_slice){text.bytes, text.size}, values, count);
    if (rc != FTK_OK)
        FTK_TRY(FTK_FAIL(rc, "%s", kiln_sql_error(sql)));
    for (size_t i = 0; i < count; i++)
        partition_datum_put(typed, &values[i]);
    rc = ftk_buffer_status(typed);
out:
    ftk_buffer_release(&texts);
    ftk_buffer_release(&datums);
    return rc;
}

kiln_status
batch_sql_outermost_prepare(kiln_sql *sql, const char *statement)
{
    if (sql_token_is(sql_token_at(statement), "RELEASE"))
        return sql_deferred_check(sql);
    return sql_references_switch(sql, statement);
}
