/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_arguments.c -- turns the text and parameters of a call into the arguments
 * of KILN.SQL.  It needs no database, so its errors are the same for every kind of database.
 */
#include "client/client_internal.h"
#include "client/sql/client_sql_internal.h"
#include "ftk/mem.h"

enum { VALUE_TEXT_BYTES = 48, NAME_SHOWN_MAX = 128 };
static_assert((int)VALUE_TEXT_BYTES >= (int)SQL_TIME_BYTES, "a date-time must fit");

ftk_status
client_sql_text_check(const char *text)
{
    kiln_sql_kind kind;

    for (size_t used; (kind = kiln_sql_classify(text, &used)) != KILN_SQL_EMPTY; text += used) {
        if (kind != KILN_SQL_READS && kind != KILN_SQL_WRITES)
            return FTK_FAIL(FTK_STATE, "BEGIN, COMMIT and ROLLBACK are not available, because no "
                                       "transaction spans calls");
        if (used - (text[used - 1] == ';') > KILN_SQL_UNTRUSTED_TEXT_MAX)
            return FTK_FAIL(FTK_TOOBIG, "the statement exceeds the limit of %d bytes",
                            KILN_SQL_UNTRUSTED_TEXT_MAX);
    }
    return FTK_OK;
}

/* Set a type and a value.  A number or a date-time is written to `text`. */
static ftk_status
item_write(const kiln_item *item, char text[VALUE_TEXT_BYTES], struct ftk_span words[2])
{
    kiln_item number = *item;

    words[1] = (struct ftk_span){(const uint8_t *)text, 0};
    if (item->type == 0) {
        words[0] = client__text("NULL");
    } else if (item->type == KILN_TEXT || item->type == KILN_BYTES) {
        words[0] = client__text(item->type == KILN_TEXT ? "TEXT" : "BYTES");
        if (item->data.size > 0)
            words[1] = (struct ftk_span){item->data.data, item->data.size};
    } else if (item->type == KILN_DATETIME) {
        words[0] = client__text("TEXT");
        words[1].size = sql_time_format(item->integer, text);
    } else if (item->type == KILN_INT || item->type == KILN_BOOL || item->type == KILN_DOUBLE) {
        words[0] = client__text(item->type == KILN_DOUBLE ? "DOUBLE" : "INT");
        if (item->type == KILN_BOOL)
            number = (kiln_item){.type = KILN_INT, .integer = item->integer != 0};
        return kiln_item_to_text(&number, text, VALUE_TEXT_BYTES, &words[1].size);
    } else {
        return FTK_FAIL(FTK_INVALID,
                        "a parameter must be text, bytes, a number, a bool, a date-time or NULL");
    }
    return FTK_OK;
}

/* The index of the value for a parameter, which has this number in the text. */
static ftk_status
name_find(struct sql_token name, size_t number, const char *const *names, size_t count,
          size_t *index_out)
{
    if (name.size == 0)
        return FTK_FAIL(FTK_INVALID,
                        "the parameter ? has no value: parameter %zu has no name, but the values "
                        "are given by name",
                        number);
    for (size_t i = 0; i < count; i++) {
        *index_out = i;
        if (names[i] == NULL)
            return FTK_FAIL(FTK_INVALID, "the name of value %zu is NULL", i + 1);
        if (strncmp(names[i], name.text + 1, name.size - 1) == 0 && names[i][name.size - 1] == 0)
            return FTK_OK;
    }
    return FTK_FAIL(FTK_INVALID, "the parameter %.*s has no value",
                    name.size < NAME_SHOWN_MAX ? (int)name.size : NAME_SHOWN_MAX, name.text);
}

static ftk_status
count_check(size_t wanted, size_t given)
{
    if (given < wanted)
        return FTK_FAIL(FTK_INVALID,
                        "the statement has %zu parameters, but %zu were given; parameter %zu has "
                        "no value",
                        wanted, given, given + 1);
    if (given > wanted)
        return FTK_FAIL(FTK_INVALID, "the statement has %zu parameters, but %zu were given%s",
                        wanted, given, wanted == 0 ? "; write a parameter as ? or :name" : "");
    return FTK_OK;
}

static ftk_status
size_check(const struct client_sql_arguments *arguments)
{
    size_t left = CLIENT_BATCH_BYTES_MAX;

    for (const struct ftk_span *at = arguments->words; at < arguments->words + arguments->count;
         at++) {
        if (left < CLIENT_WORD_BYTES || at->size > left - CLIENT_WORD_BYTES)
            return FTK_FAIL(FTK_TOOBIG, "the text and the parameters exceed 2 MiB");
        left -= CLIENT_WORD_BYTES + at->size;
    }
    return FTK_OK;
}

ftk_status
client_sql_parameters_find(const char *text, struct sql_token **names_out, size_t *count_out)
{
    ftk_status rc = sql_parameters_find(text, names_out, count_out);

    if (rc == FTK_TOOBIG)
        return FTK_FAIL(rc, "the text has more than %d parameters", SQL_PARAMETERS_MAX);
    return rc == FTK_OK ? rc : FTK_FAIL(rc, "out of memory for the parameters");
}

ftk_status
client_sql_arguments_build(const char *text, const kiln_item *items, size_t count,
                           const char *const *names, struct client_sql_arguments *arguments_out)
{
    struct sql_token *parameters = NULL;
    struct ftk_span *words;
    size_t wanted;
    ftk_status rc;

    *arguments_out = (struct client_sql_arguments){0};
    FTK_TRY(client_sql_text_check(text));
    FTK_TRY(client_sql_parameters_find(text, &parameters, &wanted));
    if (names == NULL)
        FTK_TRY(count_check(wanted, count));
    FTK_TRY(
        ftk_alloc((1 + 2 * wanted) * sizeof(*words) + wanted * VALUE_TEXT_BYTES, (void **)&words));
    *arguments_out = (struct client_sql_arguments){words, 1 + 2 * wanted};
    words[0] = client__text(text);
    for (size_t i = 0; i < wanted; i++) {
        size_t index = i;

        if (names != NULL)
            FTK_TRY(name_find(parameters[i], i + 1, names, count, &index));
        FTK_TRY(item_write(&items[index], (char *)(words + 1 + 2 * wanted) + i * VALUE_TEXT_BYTES,
                           &words[1 + 2 * i]));
    }
    rc = size_check(arguments_out);
out:
    sqlite3_free(parameters);
    return rc;
}
