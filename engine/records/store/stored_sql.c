/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/stored_sql.c -- see stored_sql.h. */
#include "engine/records/store/stored_sql.h"

#include <string.h>

static char
lower(char c)
{
    return (char)(c >= 'A' && c <= 'Z' ? c + ('a' - 'A') : c);
}

bool
stored_sql_names_match(const char *a, const char *b)
{
    while (*a != '\0' && lower(*a) == lower(*b))
        a++, b++;
    return lower(*a) == lower(*b);
}

static bool
is_word_byte(char c)
{
    return (lower(c) >= 'a' && lower(c) <= 'z') || (c >= '0' && c <= '9') || c == '_' || c == '$' ||
           (uint8_t)c >= 0x80;
}

static bool
skip(struct stored_sql *tokens, const char *text)
{
    const size_t size = strlen(text);
    const bool found =
        (size_t)(tokens->end - tokens->at) >= size && memcmp(tokens->at, text, size) == 0;

    tokens->at += found ? size : 0;
    return found;
}

bool
stored_sql_next(struct stored_sql *tokens)
{
    size_t size = 0;

    while (tokens->at < tokens->end && !is_word_byte(*tokens->at) &&
           (*tokens->at == '\0' || strchr("'\"`[", *tokens->at) == NULL)) {
        const char *close = skip(tokens, "--") ? "\n" : skip(tokens, "/*") ? "*/" : NULL;

        if (close == NULL) {
            tokens->depth += (*tokens->at == '(') - (*tokens->at == ')');
            tokens->commas += *tokens->at++ == ',' && tokens->depth == 1;
        }
        while (close != NULL && tokens->at < tokens->end && !skip(tokens, close))
            tokens->at++;
    }
    if (tokens->at == tokens->end)
        return false;
    tokens->quoted = !is_word_byte(*tokens->at);

    const char quote[2] = {(char)(*tokens->at == '[' ? ']' : *tokens->at)};

    for (tokens->at += tokens->quoted; tokens->at < tokens->end; tokens->at++) {
        if (!tokens->quoted && !is_word_byte(*tokens->at))
            break;
        if (tokens->quoted && skip(tokens, quote) &&
            (tokens->at == tokens->end || *tokens->at != *quote || *quote == ']'))
            break;
        if (size < sizeof(tokens->text) - 1)
            tokens->text[size++] = *tokens->at;
    }
    tokens->text[size] = '\0';
    return true;
}

bool
stored_sql_is_keyword(const struct stored_sql *tokens, const char *keyword)
{
    return !tokens->quoted && stored_sql_names_match(tokens->text, keyword);
}

static bool
ends_with(const struct stored_sql *tokens, const char *end)
{
    const size_t size = strlen(tokens->text), end_size = strlen(end);

    return size >= end_size && stored_sql_names_match(tokens->text + size - end_size, end);
}

/* Brackets are read as an empty quoted name. */
bool
stored_sql_is_array(const struct stored_sql *tokens)
{
    if (!tokens->quoted)
        return stored_sql_is_keyword(tokens, "ARRAY");
    return tokens->text[0] == '\0' || ends_with(tokens, " ARRAY") || ends_with(tokens, "[]");
}

bool
stored_sql_is_maybe_array(const struct stored_sql *tokens)
{
    return stored_sql_is_keyword(tokens, "MAYBE") || ends_with(tokens, " MAYBE ARRAY");
}

/* The row begins with a number, the object's name and its table's name. */
bool
stored_sql_object(struct stored_sql *tokens, const char **name_out, const char **table_out)
{
    const char *texts[3];

    for (size_t i = 0; i < 3; i++) {
        const char *zero = memchr(tokens->at, '\0', (size_t)(tokens->end - tokens->at));

        if (zero == NULL)
            return false;
        texts[i] = tokens->at;
        tokens->at = zero + 1;
    }
    *name_out = texts[1];
    *table_out = texts[2];
    return true;
}
