/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/django/sql_django_pattern.c -- translates a pattern of Python's `re` for PCRE2.
 *
 * The two syntaxes look alike, but differ in \Z, \s, \w, \v, {,n}, [[:alpha:]] and more.  So nothing
 * is copied: each element is written in a form that has Python's meaning in every release of PCRE2.
 * A user therefore cannot reach PCRE2's own verbs, options or recursion.
 */
#include <stdlib.h>

#include "sql/django/sql_django.h"

enum { DEPTH_MAX = 64, GROUPS_MAX = 99, END = -1 };
enum { ASCII = 1, IGNORECASE = 2, MULTILINE = 4, DOTALL = 8, VERBOSE = 16, UNICODE = 32 };
#define FLAG_LETTERS "aimsxu" /* in the order of their bits */

struct translation {
    const char *at, *end;
    sqlite3_str *text;
    const char *refusal;
    bool may_repeat; /* a quantifier may follow */
    bool has_begun;  /* so global flags may not */
    uint32_t depth;
    struct {
        uint32_t flags;
        uint32_t group; /* 0: it does not capture */
        bool looks_behind;
    } open[DEPTH_MAX + 1];
    uint32_t group_count;
    struct {
        const char *name; /* NULL: it has none */
        size_t size;
        bool is_closed;
    } groups[GROUPS_MAX + 1];
};

static void
refuse(struct translation *t, const char *reason)
{
    t->refusal = t->refusal != NULL ? t->refusal : reason;
    t->at = t->end;
}

static void
put(struct translation *t, const char *text)
{
    sqlite3_str_appendall(t->text, text);
}

static bool
has(const struct translation *t, uint32_t flag)
{
    return (t->open[t->depth].flags & flag) != 0;
}

static bool
takes(struct translation *t, const char *text)
{
    const size_t size = strlen(text);
    const bool found = (size_t)(t->end - t->at) >= size && memcmp(t->at, text, size) == 0;

    t->at += found ? size : 0;
    return found;
}

static int32_t
character_take(struct translation *t)
{
    if (t->at == t->end)
        return END;
    int32_t code = (unsigned char)*t->at++;
    int more = code >= 0xf0 ? 3 : code >= 0xe0 ? 2 : code >= 0xc0 ? 1 : 0;

    code &= more > 0 ? 0x3f >> more : 0xff;
    for (; more > 0 && t->at < t->end; more--)
        code = code << 6 | (*t->at++ & 0x3f);
    return code;
}

static bool
is_among(int32_t code, const char *letters)
{
    return code > 0 && code < 128 && strchr(letters, code) != NULL;
}

static bool
is_alphanumeric(int32_t code)
{
    return (code >= '0' && code <= '9') || (code < 128 && (code | 32) >= 'a' && (code | 32) <= 'z');
}

/* ---- characters ------------------------------------------------------------------------------ */

/* The members of \d, \s or \w, for a set. */
static const char *
category_members(const struct translation *t, int32_t letter)
{
    switch (letter | 32) {
    case 'd': return has(t, ASCII) ? "0-9" : "\\p{Nd}";
    case 'w': return has(t, ASCII) ? "0-9A-Za-z_" : "\\p{L}\\p{N}_";
    default:
        return has(t, ASCII) ? "\\t-\\r "
                             : "\\t-\\r\\x1c-\\x20\\x85\\xa0\\x{1680}\\x{2000}-\\x{200a}\\x{2028}"
                               "\\x{2029}\\x{202f}\\x{205f}\\x{3000}";
    }
}

static void
members_put(struct translation *t, int32_t low, int32_t high)
{
    if (low <= high)
        sqlite3_str_appendf(t->text, low < high ? "\\x{%x}-\\x{%x}" : "\\x{%x}", low, high);
}

/* Write members of a set.  PCRE2 adds their other cases, except for these, and for ASCII alone. */
static void
range_put(struct translation *t, int32_t low, int32_t high)
{
    static const int32_t alike[][4] = {
        {'I', 'i', 0x130, 0x131}, {0x390, 0x1fd3}, {0x3b0, 0x1fe3}, {0xfb05, 0xfb06}};

    members_put(t, low, high);
    if (has(t, IGNORECASE) && has(t, ASCII)) {
        members_put(t, (low > 'A' ? low : 'A') + 32, (high < 'Z' ? high : 'Z') + 32);
        members_put(t, (low > 'a' ? low : 'a') - 32, (high < 'z' ? high : 'z') - 32);
    } else if (has(t, IGNORECASE)) {
        for (size_t row = 0; row < sizeof(alike) / sizeof(alike[0]); row++) {
            bool found = false;

            for (int i = 0; i < 4 && alike[row][i] != 0; i++)
                found |= alike[row][i] >= low && alike[row][i] <= high;
            for (int i = 0; found && i < 4 && alike[row][i] != 0; i++)
                members_put(t, alike[row][i], alike[row][i]);
        }
    }
}

/* Continue a number with `min` to `max` digits. */
static int32_t
digits_take(struct translation *t, int64_t number, int base, int min, int max)
{
    const char *digits = base == 8 ? "01234567" : "0123456789abcdefABCDEF";
    int count = 0;

    for (; count < max && t->at < t->end && is_among(*t->at, digits); count++)
        number = number * base + strtol((char[]){*t->at++, 0}, NULL, base);
    if (count < min || number > (base == 8 ? 0xff : 0x10ffff)) {
        refuse(t, "an escape is incomplete or out of range");
        return 0;
    }
    return (int32_t)number;
}

/* The character of an escape whose first letter has been taken. */
static int32_t
escape_take(struct translation *t, int32_t letter)
{
    static const char letters[] = "abfnrtv", codes[] = "\a\b\f\n\r\t\v";

    if (is_among(letter, letters))
        return codes[strchr(letters, letter) - letters];
    if (is_among(letter, "xuU")) {
        const int count = letter == 'x' ? 2 : letter == 'u' ? 4 : 8;

        return digits_take(t, 0, 16, count, count);
    }
    if (is_among(letter, "01234567"))
        return digits_take(t, letter - '0', 8, 0, 2);
    if (letter == 'N')
        refuse(t, "\\N{name} is not supported; write the character");
    else if (letter == END || is_alphanumeric(letter))
        refuse(t, "it has a bad escape");
    return letter != END ? letter : 0;
}

/* ---- sets ------------------------------------------------------------------------------------ */

/* Returns a character, or the negated letter of a category. */
static int32_t
member_take(struct translation *t)
{
    int32_t code = character_take(t);

    if (code == END) {
        refuse(t, "a set is not closed");
        return 0;
    }
    if (code != '\\')
        return code;
    code = character_take(t);
    return is_among(code, "dDsSwW") ? -code : escape_take(t, code);
}

/* Write the members in brackets, and after them an alternative for each of \D, \S and \W. */
static void
members_translate(struct translation *t, const char *opening)
{
    bool negated[3] = {false};

    put(t, opening);
    do {
        const int32_t low = member_take(t);
        const bool is_range = t->end - t->at > 1 && t->at[1] != ']' && takes(t, "-");
        const int32_t high = is_range ? member_take(t) : low;

        if (is_range && (low < 0 || high < low))
            refuse(t, "a set has a bad range");
        else if (low >= 0)
            range_put(t, low, high);
        else if (-low >= 'a')
            put(t, category_members(t, -low));
        else {
            negated[-low == 'D' ? 0 : -low == 'S' ? 1 : 2] = true;
            put(t, "\\p{Cs}"); /* no character: PCRE2 has no empty set */
        }
    } while (t->refusal == NULL && !takes(t, "]"));
    put(t, "]");
    for (int i = 0; i < 3; i++)
        if (negated[i])
            sqlite3_str_appendf(t->text, "|[^%s]", category_members(t, "dsw"[i]));
}

static bool
has_negated_category(const struct translation *t)
{
    for (const char *at = t->at; at < t->end && (*at != ']' || at == t->at); at++)
        if (*at == '\\' && is_among(*++at, "DSW"))
            return true;
    return false;
}

static void
set_translate(struct translation *t)
{
    const bool is_negated = takes(t, "^");

    if (!has_negated_category(t)) {
        members_translate(t, is_negated ? "[^" : "[");
        return;
    }
    members_translate(t, is_negated ? "(?:(?![" : "(?>[");
    put(t, is_negated ? ")(?s:.))" : ")");
}

/* ---- groups ---------------------------------------------------------------------------------- */

static void
reference_put(struct translation *t, uint32_t group)
{
    if (group == 0 || group > t->group_count || !t->groups[group].is_closed)
        refuse(t, "it refers to a group that is unknown or open");
    else if (has(t, IGNORECASE))
        refuse(t, "a reference to a group cannot ignore case");
    sqlite3_str_appendf(t->text, "\\g{%u}", group);
}

/* Take a name and the character after it.  Returns the group that has it, or 0. */
static uint32_t
name_take(struct translation *t, const char *after, const char **name_out, size_t *size_out)
{
    *name_out = t->at;
    while (t->at < t->end && (is_alphanumeric(*t->at) || *t->at == '_' || (*t->at & 0x80) != 0))
        t->at++;
    *size_out = (size_t)(t->at - *name_out);
    if (*size_out == 0 || is_among(**name_out, "0123456789") || !takes(t, after))
        refuse(t, "a group has a bad name");
    for (uint32_t group = 1; group <= t->group_count; group++)
        if (t->groups[group].name != NULL && t->groups[group].size == *size_out &&
            memcmp(t->groups[group].name, *name_out, *size_out) == 0)
            return group;
    return 0;
}

static void
group_open(struct translation *t, const char *opening, uint32_t flags)
{
    if (t->depth == DEPTH_MAX) {
        refuse(t, "it is nested more than 64 deep");
        return;
    }
    put(t, opening);
    t->depth++;
    t->open[t->depth].flags = flags;
    t->open[t->depth].group = 0;
    t->open[t->depth].looks_behind = strncmp(opening, "(?<", 3) == 0;
    t->may_repeat = false;
}

static void
capture_open(struct translation *t, const char *name, size_t size)
{
    group_open(t, "(", t->open[t->depth].flags);
    if (t->group_count == GROUPS_MAX) {
        refuse(t, "it has more than 99 groups that capture; use (?:...)");
        return;
    }
    t->open[t->depth].group = ++t->group_count;
    t->groups[t->group_count].name = name;
    t->groups[t->group_count].size = size;
}

static uint32_t
flags_take(struct translation *t)
{
    uint32_t flags = 0;

    while (t->at < t->end && is_among(*t->at, FLAG_LETTERS))
        flags |= 1U << (strchr(FLAG_LETTERS, *t->at++) - FLAG_LETTERS);
    return flags;
}

static void
flags_translate(struct translation *t, bool is_first)
{
    const uint32_t on = flags_take(t);
    const bool removes = takes(t, "-");
    const uint32_t off = removes ? flags_take(t) : 0;
    const uint32_t flags = ((t->open[t->depth].flags & ~(on & UNICODE ? ASCII : 0U)) | on) & ~off;
    const bool folds = (flags & (IGNORECASE | ASCII)) == IGNORECASE;

    if ((removes ? off : on) == 0 || (on & off) != 0 || (off & (ASCII | UNICODE)) != 0 ||
        (on & (ASCII | UNICODE)) == (ASCII | UNICODE)) {
        refuse(t, "it has an unknown extension, bad flags, or a condition");
    } else if (takes(t, ":")) {
        group_open(t, folds ? "(?i:" : "(?-i:", flags);
    } else if (!removes && is_first && takes(t, ")")) {
        t->open[0].flags = flags;
        put(t, folds ? "(?i)" : "(?-i)");
        t->may_repeat = t->has_begun = false;
    } else {
        refuse(t, "global flags must be at its start");
    }
}

/* A look behind has an inner group, so that its branches need one length, as in Python. */
static void
group_translate(struct translation *t, bool is_first)
{
    static const char *const kinds[][2] = {{"?:", "(?:"}, {"?=", "(?="},      {"?!", "(?!"},
                                           {"?>", "(?>"}, {"?<=", "(?<=(?:"}, {"?<!", "(?<!(?:"}};
    const char *name = NULL;
    size_t size = 0;

    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++)
        if (takes(t, kinds[i][0])) {
            group_open(t, kinds[i][1], t->open[t->depth].flags);
            return;
        }
    if (takes(t, "?P=")) {
        reference_put(t, name_take(t, ")", &name, &size));
    } else if (takes(t, "?P<")) {
        if (name_take(t, ">", &name, &size) != 0)
            refuse(t, "two groups have the same name");
        capture_open(t, name, size);
    } else if (takes(t, "?")) {
        flags_translate(t, is_first);
    } else {
        capture_open(t, NULL, 0);
    }
}

static void
group_close(struct translation *t)
{
    if (t->depth == 0) {
        refuse(t, "its parentheses are unbalanced");
        return;
    }
    put(t, t->open[t->depth].looks_behind ? "))" : ")");
    t->groups[t->open[t->depth--].group].is_closed = true;
}

/* ---- elements -------------------------------------------------------------------------------- */

static void
literal_put(struct translation *t, int32_t code)
{
    put(t, "[");
    range_put(t, code, code);
    put(t, "]");
}

static void
anchor_put(struct translation *t, const char *anchor)
{
    put(t, anchor);
    t->may_repeat = false;
}

/* Three octal digits are a character.  One or two other digits are a group. */
static void
escape_translate(struct translation *t)
{
    const int32_t letter = character_take(t);
    const char *word = category_members(t, 'w');

    if (is_among(letter, "dDsSwW")) {
        sqlite3_str_appendf(t->text, "[%s%s]", letter < 'a' ? "^" : "",
                            category_members(t, letter));
    } else if (is_among(letter, "AZz")) {
        anchor_put(t, letter == 'A' ? "\\A" : "\\z");
    } else if (is_among(letter, "bB")) {
        sqlite3_str_appendf(t->text,
                            letter == 'b' ? "(?(?<=[%s])(?![%s])|(?=[%s]))"
                                          : "(?!\\A\\z)(?(?<=[%s])(?=[%s])|(?![%s]))",
                            word, word, word);
        t->may_repeat = false;
    } else if (is_among(letter, "123456789") && (letter > '7' || strspn(t->at, "01234567") < 2)) {
        uint32_t group = (uint32_t)(letter - '0');

        if (is_among(*t->at, "0123456789"))
            group = 10 * group + (uint32_t)(*t->at++ - '0');
        reference_put(t, group);
    } else {
        literal_put(t, escape_take(t, letter));
    }
}

/* Returns false if there is none.  A brace that begins none is a literal. */
static bool
quantifier_translate(struct translation *t)
{
    const char *at = t->at;

    if (*at == '{') {
        const int low = (int)strspn(at + 1, "0123456789");
        const int rest = at[1 + low] == ',' ? 1 + (int)strspn(at + 2 + low, "0123456789") : 0;

        if (at[1 + low + rest] != '}' || low + rest == 0)
            return false;
        sqlite3_str_appendf(t->text, "{%s%.*s}", low == 0 ? "0" : "", low + rest, at + 1);
        t->at += 2 + low + rest;
    } else if (is_among(*at, "*+?")) {
        sqlite3_str_appendchar(t->text, 1, *t->at++);
    } else {
        return false;
    }
    if (!t->may_repeat)
        refuse(t, "a quantifier has nothing to repeat");
    put(t, takes(t, "?") ? "?(?C)" : takes(t, "+") ? "+(?C)" : "(?C)");
    t->may_repeat = false;
    return true;
}

static bool
comment_skip(struct translation *t)
{
    const bool is_group = takes(t, "(?#");

    if (!is_group && has(t, VERBOSE) && is_among(*t->at, " \t\n\r\v\f")) {
        t->at++;
        return true;
    }
    if (!is_group && !(has(t, VERBOSE) && takes(t, "#")))
        return false;
    while (t->at < t->end && *t->at != (is_group ? ')' : '\n'))
        t->at += *t->at == '\\' && t->at + 1 < t->end ? 2 : 1;
    if (is_group && !takes(t, ")"))
        refuse(t, "a comment is not closed");
    return true;
}

static void
element_translate(struct translation *t)
{
    const bool is_first = !t->has_begun;
    const int32_t code = character_take(t);

    t->may_repeat = t->has_begun = true;
    switch (code) {
    case '\\': escape_translate(t); break;
    case '[': set_translate(t); break;
    case '(': group_translate(t, is_first); break;
    case ')': group_close(t); break;
    case '|': anchor_put(t, "|(?C)"); break;
    case '.': put(t, has(t, DOTALL) ? "." : "[^\\n]"); break;
    case '^': anchor_put(t, has(t, MULTILINE) ? "(?<![^\\n])" : "\\A"); break;
    case '$': anchor_put(t, has(t, MULTILINE) ? "(?![^\\n])" : "(?=\\n?\\z)"); break;
    default: literal_put(t, code); break;
    }
}

const char *
sql_pattern_translate(const char *pattern, size_t size, sqlite3_str *text)
{
    struct translation t = {.at = pattern, .end = pattern + size, .text = text};

    if (size > SQL_PATTERN_BYTES_MAX)
        return "it is longer than 8,192 bytes";
    put(&t, "(?s)(?C)");
    while (t.at < t.end)
        if (!comment_skip(&t) && !quantifier_translate(&t))
            element_translate(&t);
    if (t.depth > 0)
        refuse(&t, "its parentheses are unbalanced");
    return t.refusal;
}
