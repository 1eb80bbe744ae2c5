/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/text/text_oracle.h -- random texts, and a brute-force evaluator for them.
 *
 * A text is a list of words from a table that also has each word's keys.  So the evaluator needs no
 * Unicode library, and shares no code with the engine, except for language collations.
 */
#ifndef TESTS_TEXT_ORACLE_H
#define TESTS_TEXT_ORACLE_H

#include <stdio.h>
#include <string.h>

#include "kiln.h"
#include "tests/support/test.h"

enum { FORM_FOLD = KILN_FOLD >> 8, FORMS, WORDS_MAX = 404, TEXT_BYTES = 16 * WORDS_MAX };

/* As written; then nocase, casefold, unaccent and fold. */
static const char *const vocabulary[][FORMS] = {
    {"red", "red", "red", "red", "red"},
    {"Red", "red", "red", "Red", "red"},
    {"redder", "redder", "redder", "redder", "redder"},
    {"fox", "fox", "fox", "fox", "fox"},
    {"R2", "r2", "r2", "R2", "r2"},
    {"cafe", "cafe", "cafe", "cafe", "cafe"},
    {"Caf\u00e9", "caf\u00e9", "caf\u00e9", "Cafe", "cafe"},
    {"CAFE\u0301", "cafe\u0301", "caf\u00e9", "CAFE", "cafe"},
    {"Straße", "straße", "strasse", "Straße", "strasse"},
    {"STRASSE", "strasse", "strasse", "STRASSE", "strasse"},
    {"Łódź", "Łódź", "łódź", "Lodz", "lodz"},
    {"Ärger", "Ärger", "ärger", "Arger", "arger"},
    {"Ζεύς", "Ζεύς", "ζεύσ", "Ζευς", "ζευσ"},
    {"Vi\u00ea\u0323t", "vi\u00ea\u0323t", "vi\u1ec7t", "Viet", "viet"},
    {"हिन्दी", "हिन्दी", "हिन्दी", "हिन्दी", "हिन्दी"},
    {"東", "東", "東", "東", "東"}};
enum { VOCABULARY = sizeof(vocabulary) / sizeof(*vocabulary) };

struct text {
    uint32_t count;
    uint8_t words[WORDS_MAX];
    const char *separator;
};

struct condition {
    uint32_t op, collation;
    bool on_tags, negated;
    struct text text; /* the parameter; for a pattern, its words */
    uint8_t joins[4]; /* of a pattern: what precedes each word */
    bool prefixes[4]; /* the word is cut to its first two folded bytes, if they are ASCII */
};
enum { JOIN_AND, JOIN_OR, JOIN_PHRASE, JOINS };

/* A long text is truncated in a key, and differs from other long ones only at its end. */
static inline struct text
text_draw(struct ftk_random *random, uint32_t most, bool may_be_long)
{
    static const char *const separators[] = {" ", " ", ", ", " \u2014 "};
    struct text text = {.separator = separators[ftk_random_below(random, 4)]};

    if (may_be_long && ftk_random_below(random, 12) == 0) {
        text.separator = " ";
        for (; text.count < WORDS_MAX - 4; text.count++)
            text.words[text.count] = (uint8_t)ftk_random_below(random, 2);
    }
    for (uint64_t more = ftk_random_below(random, most + 1); more > 0; more--)
        text.words[text.count++] = (uint8_t)ftk_random_below(random, VOCABULARY);
    return text;
}

/* The key of a built-in collation; for any other, the text itself. */
static inline char *
text_spell(const struct text *text, uint32_t collation, char out[TEXT_BYTES])
{
    uint32_t form = collation <= KILN_FOLD ? collation >> 8 : 0;
    char *to = out;

    *to = '\0';
    for (uint32_t i = 0; i < text->count; i++)
        to = stpcpy(stpcpy(to, i > 0 ? text->separator : ""), vocabulary[text->words[i]][form]);
    return out;
}

static inline int
texts_order(const struct text *a, const struct text *b, uint32_t collation)
{
    char x[TEXT_BYTES], y[TEXT_BYTES];
    int order = strcmp(text_spell(a, collation, x), text_spell(b, collation, y));

    if (collation > KILN_FOLD)
        REQUIRE_OK(kiln_text_compare(collation, (kiln_slice){x, strlen(x)},
                                     (kiln_slice){y, strlen(y)}, &order));
    return order;
}

static inline bool
word_is_cut(const struct condition *condition, uint32_t at)
{
    return condition->op == KILN_OP_MATCH && condition->prefixes[at] &&
           (uint8_t)vocabulary[condition->text.words[at]][FORM_FOLD][0] < 0x80;
}

static inline char *
condition_spell(const struct condition *condition, char out[TEXT_BYTES])
{
    static const char *const joins[JOINS] = {" ", " OR ", "-"};
    char *to = out;

    if (condition->op != KILN_OP_MATCH)
        return text_spell(&condition->text, 0, out);
    *to = '\0';
    for (uint32_t i = 0; i < condition->text.count; i++) {
        const char *const *forms = vocabulary[condition->text.words[i]];

        to = stpcpy(to, i > 0 ? joins[condition->joins[i]] : "");
        to += word_is_cut(condition, i) ? sprintf(to, "%.2s*", forms[FORM_FOLD])
                                        : sprintf(to, "%s", forms[0]);
    }
    return out;
}

static inline bool
phrase_is_in(const struct condition *condition, uint32_t first, uint32_t end,
             const struct text *text)
{
    for (uint32_t start = 0; start + end - first <= text->count; start++) {
        uint32_t at = first;

        while (at < end && strncmp(vocabulary[condition->text.words[at]][FORM_FOLD],
                                   vocabulary[text->words[start + at - first]][FORM_FOLD],
                                   word_is_cut(condition, at) ? 2 : 99) == 0)
            at++;
        if (at == end)
            return true;
    }
    return false;
}

static inline bool
pattern_holds(const struct condition *condition, const struct text *text)
{
    bool plain = condition->op == KILN_OP_WORDS, any = false, all = true;
    uint32_t count = condition->text.count;

    for (uint32_t first = 0, end = 1; first < count; first = end++) {
        while (!plain && end < count && condition->joins[end] == JOIN_PHRASE)
            end++;
        all &= phrase_is_in(condition, first, end, text);
        if (end == count || (!plain && condition->joins[end] == JOIN_OR)) {
            any |= all;
            all = true;
        }
    }
    return any || (plain && count == 0);
}

static inline bool
condition_holds(const struct condition *condition, const struct text *text)
{
    char key[TEXT_BYTES], part[TEXT_BYTES];

    switch (condition->op) {
    case KILN_OP_EQ: return texts_order(text, &condition->text, condition->collation) == 0;
    case KILN_OP_NE: return texts_order(text, &condition->text, condition->collation) != 0;
    case KILN_OP_LT: return texts_order(text, &condition->text, condition->collation) < 0;
    case KILN_OP_GE: return texts_order(text, &condition->text, condition->collation) >= 0;
    case KILN_OP_WORDS:
    case KILN_OP_MATCH: return pattern_holds(condition, text);
    default: break;
    }
    text_spell(text, condition->collation, key);
    text_spell(&condition->text, condition->collation, part);
    return condition->op == KILN_OP_PREFIX ? strstr(key, part) == key : strstr(key, part) != NULL;
}

#endif
