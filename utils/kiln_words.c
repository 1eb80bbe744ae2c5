/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_words.c -- see kiln_words.h. */
#include "utils/kiln_words.h"

#include <limits.h>
#include <string.h>

#include "ftk/mem.h"
#include "load/base/kiln_text.h"

static const char blanks[] = " \t\r\n", signs[] = "!\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~ ";

struct split {
    const char *line, *at, *end;
    char *to;   /* no word is longer than its text, so there is room */
    char quote; /* or a brace */
};

static bool
is_among(char c, const char *set)
{
    return c != 0 && strchr(set, c) != NULL;
}

static ftk_status
fault(const struct split *split, const char *words)
{
    return FTK_FAIL(FTK_INVALID, "column %zu: %s", (size_t)(split->at - split->line) + 1, words);
}

static ftk_status
escape_take(struct split *split)
{
    size_t left = (size_t)(split->end - split->at), size = left > 1 && split->at[1] == 'x' ? 4 : 2;
    size_t bytes;
    char copy[4];

    if (left >= 2 && is_among(split->at[1], signs))
        copy[0] = split->at[1];
    else if (left < size || !load_read_escaped(memcpy(copy, split->at, size), size, &bytes))
        return fault(split,
                     "invalid escape: a backslash must be followed by t, n, r, xHH, punctuation "
                     "or a space");
    if (copy[0] == 0)
        return fault(split, "an argument must not contain a zero byte; see --hex");
    *split->to++ = copy[0];
    split->at += size;
    return FTK_OK;
}

static void
json_take(struct split *split)
{
    bool in_string = false, escaped = false;
    size_t depth = 0;

    do {
        char c = *split->to++ = *split->at++;

        if (c == '"' && !escaped)
            in_string = !in_string;
        escaped = in_string && c == '\\' && !escaped;
        if (!in_string && (c == '{' || c == '}'))
            depth = c == '{' ? depth + 1 : depth - 1;
    } while (depth > 0 && split->at < split->end);
    split->quote = depth > 0 ? '{' : 0;
}

static ftk_status
word_take(struct split *split)
{
    ftk_status rc = FTK_OK;

    if (*split->at == '{')
        json_take(split);
    while (split->at < split->end && (split->quote != 0 || !is_among(*split->at, blanks))) {
        char c = *split->at;

        if (c == '\\' && split->quote != '\'') {
            FTK_TRY(escape_take(split));
            continue;
        }
        if (c == split->quote)
            split->quote = 0;
        else if (split->quote == 0 && (c == '"' || c == '\''))
            split->quote = c;
        else
            *split->to++ = c;
        split->at++;
    }
    *split->to++ = 0;
out:
    return rc;
}

/* *file_inout: where the next word goes. */
static ftk_status
arrow_take(struct split *split, struct utils_words *words, const char ***file_inout)
{
    const char **file = *split->at == '<' ? &words->input : &words->output;

    if (*file_inout != NULL || *file != NULL)
        return fault(split, "< and > each take one file, and may appear only once");
    *file_inout = file;
    if (*split->at++ == '>' && split->at < split->end && *split->at == '>') {
        words->appends = true;
        split->at++;
    }
    return FTK_OK;
}

ftk_status
utils_words_split(const char *line, size_t size, bool unfinished, struct utils_words *words)
{
    struct split split = {.line = line, .at = line, .end = line + size};
    const char **file = NULL;
    ftk_status rc;

    *words = (struct utils_words){.last = ""};
    if (size > INT_MAX || memchr(line, 0, size) != NULL)
        return FTK_FAIL(FTK_INVALID, "a line must be shorter than 2 GiB and contain no zero byte");
    FTK_TRY(FTK_NEW_ARRAY(&words->text, size + 1));
    FTK_TRY(FTK_NEW_ARRAY(&words->words, size / 2 + 2));
    split.to = words->text;
    while (split.at < split.end && *split.at != '#') {
        char *word = split.to;

        if (is_among(*split.at, blanks)) {
            split.at++;
        } else if (*split.at == '<' || *split.at == '>') {
            FTK_TRY(arrow_take(&split, words, &file));
        } else {
            FTK_TRY(word_take(&split));
            if (unfinished && split.at == split.end) {
                words->last = word;
                break;
            }
            if (file != NULL)
                *file = word;
            else
                words->words[words->count++] = word;
            file = NULL;
        }
    }
    FTK_ASSERT(split.to <= words->text + size + 1 && (size_t)words->count < size / 2 + 2);
    words->words[words->count] = NULL;
    words->last_is_file = file != NULL;
    words->quote = split.quote;
    if (!unfinished && split.quote != 0)
        rc = fault(&split, split.quote == '{' ? "a brace is not closed" : "a quote is not closed");
    else if (!unfinished && file != NULL)
        rc = fault(&split, "the file name is missing");
out:
    return rc;
}

void
utils_words_release(struct utils_words *words)
{
    ftk_free(words->text);
    ftk_free(words->words);
    *words = (struct utils_words){.last = ""};
}

void
utils_word_quote(struct ftk_buffer *out, const char *text, size_t size, char quote)
{
    for (size_t i = 0; i < size; i++) {
        if (quote == '\'' && text[i] == '\'')
            ftk_buffer_printf(out, "'\\''");
        else if (quote == 0 && is_among(text[i], "\t\r\n"))
            ftk_buffer_printf(out, "\\x%02x", text[i]);
        else if (quote != '\'' && is_among(text[i], quote == 0 ? " \\\"'#<>{" : "\\\""))
            ftk_buffer_printf(out, "\\%c", text[i]);
        else
            ftk_buffer_u8(out, (uint8_t)text[i]);
    }
}
