/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/syntax/sql_lexer.c -- splits SQL into words, quoted texts and other characters.
 *
 * It serves the parser, and the searches of a text for a word.  It validates nothing.
 */
#include "sql/base/sql_errors.h"

static const bool word_bytes[256] = {['a' ... 'z'] = true, ['A' ... 'Z'] = true,
                                     ['0' ... '9'] = true, ['_'] = true,
                                     ['$'] = true,         [0x80 ... 0xff] = true};

bool
sql_is_word_byte(char byte)
{
    return word_bytes[(uint8_t)byte];
}

static const char *
blanks_skip(const char *at)
{
    for (;;) {
        const char *first = at; /* as in SQLite, a vertical tab can only continue blanks */

        while (*at == ' ' || (*at >= '\t' && *at <= '\r' && (*at != '\v' || at != first)))
            at++;
        if (at[0] == '-' && at[1] == '-') {
            at += strcspn(at, "\n");
        } else if (at[0] == '/' && at[1] == '*') {
            const char *end = strstr(at + 2, "*/");
            at = end != NULL ? end + 2 : at + strlen(at);
        } else if (at[0] == '\xef' && at[1] == '\xbb' && at[2] == '\xbf') { /* a byte order mark */
            at += 3;
        } else {
            return at;
        }
    }
}

static struct sql_token
quoted_read(const char *first)
{
    int close = *first == '[' ? ']' : *first;
    const char *end = first + 1;

    while ((end = strchr(end, close)) != NULL && close != ']' && end[1] == close)
        end += 2;
    if (end == NULL)
        return (struct sql_token){SQL_OTHER, first, strlen(first)};
    return (struct sql_token){SQL_QUOTED, first, (size_t)(end + 1 - first)};
}

struct sql_token
sql_token_at(const char *at)
{
    const char *first = blanks_skip(at), *end = first + 1;
    bool is_word = word_bytes[(uint8_t)*first];

    if (is_word || *first == ':' || *first == '@' || *first == '#') {
        while (word_bytes[(uint8_t)*end])
            end++;
        /* The name of a parameter is no keyword. */
        return (struct sql_token){is_word ? SQL_WORD : SQL_OTHER, first, (size_t)(end - first)};
    }
    if (*first == '\'' || *first == '"' || *first == '`' || *first == '[')
        return quoted_read(first);
    return (struct sql_token){*first == '\0' ? SQL_END : SQL_OTHER, first, *first != '\0'};
}

bool
sql_contains(const char *text, const char *word)
{
    const size_t size = strlen(word);

    for (const char first = (char)(word[0] | 0x20); *text != '\0'; text++)
        if ((*text | 0x20) == first && (text[1] | 0x20) == (word[1] | 0x20) &&
            sqlite3_strnicmp(text, word, (int)size) == 0)
            return true;
    return false;
}

bool
sql_text_may_name_path(const char *text)
{
    if (strpbrk(text, "\"`[") == NULL)
        return false;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at))
        if (at.kind == SQL_QUOTED && at.text[0] != '\'' && memchr(at.text, '.', at.size) != NULL)
            return true;
    return false;
}

bool
sql_token_among(struct sql_token token, const char *const *words)
{
    if (token.kind != SQL_WORD)
        return false;
    const int first = token.text[0] | 0x20;
    while (*words != NULL && ((**words | 0x20) != first || !sql_token_is(token, *words)))
        words++;
    return *words != NULL;
}

/* SQLite takes its other keywords for names where they do not fit as keywords. */
bool
sql_token_is_name(struct sql_token token)
{
    /* clang-format off */
    static const char *const reserved[] = {
        "FROM", "WHERE", "SELECT", "AND", "AS", "ON", "OR", "NOT", "NULL", "IN", "IS", "JOIN",
        "ORDER", "GROUP", "LIMIT", "SET", "VALUES", "CASE", "WHEN", "THEN", "ELSE", "ADD", "ALL",
        "ALTER", "AUTOINCREMENT", "BETWEEN", "CHECK", "COLLATE", "COMMIT", "CONSTRAINT", "CREATE",
        "DEFAULT", "DEFERRABLE", "DELETE", "DISTINCT", "DROP", "ESCAPE", "EXCEPT", "EXISTS",
        "FOREIGN", "HAVING", "INDEX", "INSERT", "INTERSECT", "INTO", "ISNULL", "NOTHING", "NOTNULL",
        "PRIMARY", "REFERENCES", "RETURNING", "TABLE", "TO", "TRANSACTION", "UNION", "UNIQUE",
        "UPDATE", "USING", NULL};
    /* clang-format on */

    if (token.kind != SQL_WORD)
        return token.kind == SQL_QUOTED;
    if ((token.text[0] >= '0' && token.text[0] <= '9') || token.text[0] == '$')
        return false;
    return !sqlite3_keyword_check(token.text, (int)token.size) || !sql_token_among(token, reserved);
}

void
sql_token_unquote(struct sql_token token, char *name_out)
{
    const size_t quotes = token.kind == SQL_QUOTED;

    for (size_t i = quotes; i < token.size - quotes; i++) {
        *name_out++ = token.text[i];
        if (quotes > 0 && token.text[0] != '[' && token.text[i] == token.text[0])
            i++;
    }
    *name_out = '\0';
}

bool
sql_token_name(struct sql_token token, char name_out[SQL_NAME_BYTES])
{
    char whole[2 * SQL_NAME_BYTES + 2]; /* every character may be a doubled quote */
    const bool is_short = token.size < SQL_NAME_BYTES;

    name_out[0] = '\0';
    if (token.kind != SQL_WORD && token.kind != SQL_QUOTED)
        return false;
    if (is_short) {
        sql_token_unquote(token, name_out);
        return true;
    }
    if (token.size >= sizeof(whole))
        token.size = sizeof(whole) - 1;
    sql_token_unquote(token, whole);
    sqlite3_snprintf(SQL_NAME_BYTES, name_out, "%s", whole);
    return strlen(whole) < SQL_NAME_BYTES;
}

bool
sql_token_names(struct sql_token token, const char *name)
{
    char own[SQL_NAME_BYTES];

    return sql_token_name(token, own) && sqlite3_stricmp(own, name) == 0;
}

bool
sql_tokens_name_alike(struct sql_token a, struct sql_token b)
{
    char name[SQL_NAME_BYTES];

    if (a.size == 0 || b.size == 0 || (a.kind == SQL_WORD && b.kind == SQL_WORD))
        return a.size > 0 && a.size == b.size && sqlite3_strnicmp(a.text, b.text, (int)a.size) == 0;
    return sql_token_name(a, name) && sql_token_names(b, name);
}

bool
sql_token_names_rowid(struct sql_token token)
{
    return sql_token_names(token, "rowid") || sql_token_names(token, "oid") ||
           sql_token_names(token, "_rowid_");
}

bool
sql_mentions(const char *text, const char *name)
{
    struct sql_token token = sql_token_at(text);

    while (token.kind != SQL_END && !sql_token_names(token, name))
        token = sql_token_after(token);
    return token.kind != SQL_END;
}

struct sql_token
sql_token_skip(struct sql_token token)
{
    for (size_t depth = token.text[0] == '('; depth > 0 && token.kind != SQL_END;) {
        token = sql_token_after(token);
        depth += token.text[0] == '(';
        depth -= token.text[0] == ')';
    }
    return sql_token_after(token);
}

struct sql_token
sql_token_verb(const char *text)
{
    struct sql_token at = sql_token_at(text);
    bool closed = !sql_token_is(at, "WITH");

    while (at.kind != SQL_END && at.text[0] != ';' &&
           (!closed || at.text[0] == ',' || sql_token_is(at, "AS"))) {
        closed = at.text[0] == '(';
        at = sql_token_skip(at);
    }
    return at;
}

bool
sql_has_keyword(const char *text, const char *word)
{
    struct sql_token token = sql_token_at(text);

    while (token.kind != SQL_END && !sql_token_is(token, word))
        token = sql_token_after(token);
    return token.kind != SQL_END;
}

bool
sql_token_defines(struct sql_token token)
{
    return sql_token_is(token, "CREATE") || sql_token_is(token, "DROP") ||
           sql_token_is(token, "ALTER");
}

/* The body of a trigger has semicolons, and ends with one that is followed by END. */
const char *
sql_statement_end(const char *text)
{
    struct sql_token at = sql_token_at(text), second = sql_token_after(at);
    bool in_trigger = sql_token_is(at, "CREATE") &&
                      (sql_token_is(second, "TRIGGER") ||
                       ((sql_token_is(second, "TEMP") || sql_token_is(second, "TEMPORARY")) &&
                        sql_token_is(sql_token_after(second), "TRIGGER")));

    for (; at.kind != SQL_END; at = sql_token_after(at)) {
        if (at.text[0] != ';')
            continue;
        if (!in_trigger)
            break;
        in_trigger = !sql_token_is(sql_token_after(at), "END");
    }
    return at.text;
}

/* SQLite gives no offset for a column in the list of an INSERT, a SET or a USING. */
bool
sql_blamed_each(const char *text, int offset,
                bool (*visit)(void *context, const char *column, const char *field), void *context)
{
    struct sql_token at = sql_token_at(offset >= 0 ? text + offset : text);
    bool listed = offset >= 0 || sql_token_defines(at), found = false;
    char name[SQL_NAME_BYTES];

    for (; at.kind != SQL_END; at = sql_token_after(at)) {
        if (sql_token_is(sql_token_after(at), ".") || sql_token_is(at, "."))
            continue;
        if (listed && sql_token_name(at, name)) {
            const char *dot = strrchr(name, '.');

            found |= visit(context, name, dot != NULL ? dot + 1 : name);
        }
        if (offset >= 0)
            break;
        listed |= sql_token_is(at, "INTO") || sql_token_is(at, "SET") || sql_token_is(at, "USING");
        listed &= !sql_token_is(at, "VALUES");
    }
    return found;
}
