/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_plain.c -- reads plain definitions without SQLite.
 *
 * A shadow is a database of its own, and a session may load thousands of tables.  A *plain*
 * statement has only the forms whose meaning is evident from their tokens.  These are not plain:
 *
 * - generated columns, STRICT, WITHOUT ROWID, ON CONFLICT and MATCH
 * - a collation that SQLite does not have itself, and a type in quotes or with a keyword
 * - a key with an expression, DESC or COLLATE, or one that repeats another
 * - a partial index
 *
 * Each function returns false at anything that it does not expect, and the caller then asks SQLite.
 * tests/unit/sql/test_sql_schema.c compares the results with those of SQLite.
 */
#include "sql/sql_schema_internal.h"

struct reader {
    struct sql_token at;
    const char *end; /* of the token before */
    struct sql_arena *arena;
    struct sql_definition *table;
    uint32_t key_count;
    bool has_primary;
};

/* ---- tokens ---------------------------------------------------------------------------------- */

static bool
advance(struct reader *reader)
{
    reader->end = reader->at.text + reader->at.size;
    reader->at = sql_token_after(reader->at);
    return true;
}

static bool
take(struct reader *reader, const char *word)
{
    return sql_token_is(reader->at, word) && advance(reader);
}

static bool
is_number(struct sql_token at)
{
    return at.kind == SQL_WORD && strspn(at.text, "0123456789") == at.size;
}

static bool
is_identifier(struct sql_token at)
{
    return at.kind == SQL_WORD && sql_token_is_name(at) &&
           !sqlite3_keyword_check(at.text, (int)at.size);
}

/* A name in single quotes, or one that is a keyword, may mean something else in an expression. */
static bool
name_take(struct reader *reader, const char **name_out)
{
    char name[SQL_NAME_BYTES];
    struct sql_token at = reader->at;

    if (!(at.kind == SQL_QUOTED ? at.text[0] != '\'' : is_identifier(at)) ||
        !sql_token_name(at, name))
        return false;
    *name_out = sql_arena_text(reader->arena, name, strlen(name));
    return *name_out != NULL && advance(reader);
}

/* The rest of the head of a CREATE statement.  *first_out is the start of the name. */
static bool
head_take(struct reader *reader, const char **name_out, const char **first_out)
{
    if (take(reader, "IF") && !(take(reader, "NOT") && take(reader, "EXISTS")))
        return false;
    *first_out = reader->at.text;
    return name_take(reader, name_out) && sqlite3_strnicmp(*name_out, "sqlite_", 7) != 0;
}

static char *
text_join(struct sql_arena *arena, const char *head, const char *first, const char *end)
{
    size_t head_size = strlen(head), size = (size_t)(end - first);
    char *text = sql_arena_take(arena, head_size + size + 1);

    if (text != NULL) {
        memcpy(text, head, head_size);
        memcpy(text + head_size, first, size);
        text[head_size + size] = '\0';
    }
    return text;
}

/* The number of items in the list that begins at the reader; 0: none does. */
static uint32_t
items_count(const struct reader *reader)
{
    struct sql_token at = reader->at;
    struct sql_span item;
    uint32_t count = 0;

    while (reader->at.text[0] == '(' && sql_list_next(&at, &item))
        count++;
    return count <= SQL_COLUMNS_MAX ? count : 0;
}

/* Takes the "(" or "," before item `number` of a list. */
static bool
item_begin(struct reader *reader, uint32_t number)
{
    return take(reader, number == 0 ? "(" : ",");
}

static bool
collation_take(struct reader *reader, const char **collation_out)
{
    return name_take(reader, collation_out) && (sqlite3_stricmp(*collation_out, "NOCASE") == 0 ||
                                                sqlite3_stricmp(*collation_out, "BINARY") == 0 ||
                                                sqlite3_stricmp(*collation_out, "RTRIM") == 0);
}

/* Takes an expression in parentheses.  The span has no blanks at its ends. */
static bool
expression_take(struct reader *reader, struct sql_span *span_out)
{
    struct sql_token at = reader->at;

    if (at.text[0] != '(' || !sql_list_next(&at, span_out) || at.text[0] != ')')
        return false;
    span_out->text = reader->at.text + 1;
    span_out->text += strspn(span_out->text, " \t\n\v\f\r");
    while (span_out->end > span_out->text && strchr(" \t\n\v\f\r", span_out->end[-1]) != NULL)
        span_out->end--;
    reader->at = at;
    reader->table->has_expressions = true;
    return advance(reader);
}

/* ---- constraints ----------------------------------------------------------------------------- */

static int
column_find(const struct sql_definition *table, const char *name)
{
    for (uint32_t i = 0; i < table->column_count; i++)
        if ((table->columns[i].name[0] | 0x20) == (name[0] | 0x20) &&
            sqlite3_stricmp(table->columns[i].name, name) == 0)
            return (int)i;
    return -1;
}

static bool
column_take(struct reader *reader, int *column_out)
{
    const char *name;

    return name_take(reader, &name) && (*column_out = column_find(reader->table, name)) >= 0;
}

static bool
keys_equal(const struct sql_key *a, const struct sql_key *b)
{
    uint32_t same = 0;

    while (a->count == b->count && same < a->count &&
           a->parts[same].column == b->parts[same].column)
        same++;
    return same == a->count;
}

/* Reads the list of a key's columns.  A column's own constraint has none, and gives `column`. */
static bool
key_parts_take(struct reader *reader, int column, struct sql_key *key)
{
    key->count = column >= 0 ? 1 : items_count(reader);
    key->parts = sql_arena_take(reader->arena, key->count * sizeof(*key->parts));
    if (key->count == 0 || key->parts == NULL)
        return false;
    for (uint32_t i = 0; i < key->count; i++) {
        key->parts[i] = (struct sql_key_part){.column = column};
        if (column < 0 && !(item_begin(reader, i) && column_take(reader, &key->parts[i].column)))
            return false;
        for (uint32_t k = 0; k < i; k++)
            if (key->parts[k].column == key->parts[i].column)
                return false;
    }
    return column >= 0 || take(reader, ")");
}

static bool
key_take(struct reader *reader, int origin, int column)
{
    struct sql_definition *table = reader->table;
    struct sql_key *key = sql_arena_take(reader->arena, sizeof(*key));
    char name[2 * SQL_NAME_BYTES];

    if (key == NULL || (origin == 'p' && reader->has_primary))
        return false;
    *key = (struct sql_key){.next = table->keys, .origin = origin, .unique = true};
    if (!key_parts_take(reader, column, key))
        return false;
    reader->has_primary |= origin == 'p';
    for (uint32_t i = 0; i < key->count && origin == 'p'; i++)
        table->columns[key->parts[i].column].primary = i + 1;
    if (origin == 'p' && key->count == 1 &&
        strcmp(table->columns[key->parts[0].column].type, "INTEGER") == 0) {
        table->key_column = key->parts[0].column;
        table->autoincrement = column >= 0 && take(reader, "AUTOINCREMENT");
        return true;
    }
    for (const struct sql_key *other = table->keys; other != NULL; other = other->next)
        if (keys_equal(key, other))
            return false;
    sqlite3_snprintf(sizeof(name), name, "sqlite_autoindex_%s_%u", table->name,
                     ++reader->key_count);
    table->keys = key;
    return (key->name = sql_arena_text(reader->arena, name, strlen(name))) != NULL;
}

static bool
action_take(struct reader *reader, const char **action_out)
{
    if (take(reader, "SET"))
        *action_out = take(reader, "NULL")      ? "SET NULL"
                      : take(reader, "DEFAULT") ? "SET DEFAULT"
                                                : NULL;
    else if (take(reader, "NO"))
        *action_out = take(reader, "ACTION") ? "NO ACTION" : NULL;
    else
        *action_out = take(reader, "CASCADE")    ? "CASCADE"
                      : take(reader, "RESTRICT") ? "RESTRICT"
                                                 : NULL;
    return *action_out != NULL;
}

/* What follows REFERENCES.  sql_reference_is_deferred reads the DEFERRABLE. */
static bool
parent_take(struct reader *reader, struct sql_foreign_key *key)
{
    if (!name_take(reader, &key->parent))
        return false;
    bool lists = reader->at.text[0] == '(';
    for (uint32_t i = 0; i < key->count && lists; i++)
        if (!item_begin(reader, i) || !name_take(reader, &key->parts[i].to))
            return false;
    if (lists && !take(reader, ")"))
        return false;
    while (take(reader, "ON"))
        if (!(take(reader, "DELETE")
                  ? action_take(reader, &key->on_delete)
                  : take(reader, "UPDATE") && action_take(reader, &key->on_update)))
            return false;
    if (sql_token_is(sql_token_after(reader->at), "DEFERRABLE"))
        (void)take(reader, "NOT");
    return !take(reader, "DEFERRABLE") || !take(reader, "INITIALLY") || take(reader, "DEFERRED") ||
           take(reader, "IMMEDIATE");
}

/* `column` is as for key_parts_take. */
static bool
foreign_key_take(struct reader *reader, int column)
{
    uint32_t count = column >= 0 ? 1 : items_count(reader);
    struct sql_foreign_key *key = sql_arena_take(reader->arena, sizeof(*key));
    struct sql_foreign_part *parts = sql_arena_take(reader->arena, count * sizeof(*parts));

    if (key == NULL || parts == NULL || count == 0)
        return false;
    *key = (struct sql_foreign_key){
        reader->table->foreign_keys, NULL, "NO ACTION", "NO ACTION", parts, count};
    reader->table->foreign_keys = key;
    for (uint32_t i = 0; i < count; i++) {
        parts[i] = (struct sql_foreign_part){.from = column};
        if (column < 0 && !(item_begin(reader, i) && column_take(reader, &parts[i].from)))
            return false;
    }
    return (column >= 0 || (take(reader, ")") && take(reader, "REFERENCES"))) &&
           parent_take(reader, key);
}

static bool
constraint_name_skip(struct reader *reader)
{
    const char *name;

    return !take(reader, "CONSTRAINT") || name_take(reader, &name);
}

static bool
table_constraint_take(struct reader *reader)
{
    struct sql_span check;

    if (!constraint_name_skip(reader))
        return false;
    if (take(reader, "PRIMARY"))
        return take(reader, "KEY") && key_take(reader, 'p', -1);
    if (take(reader, "UNIQUE"))
        return key_take(reader, 'u', -1);
    if (take(reader, "FOREIGN"))
        return take(reader, "KEY") && foreign_key_take(reader, -1);
    return take(reader, "CHECK") && expression_take(reader, &check);
}

/* ---- columns --------------------------------------------------------------------------------- */

/* An integer or a decimal fraction, with or without a sign. */
static bool
number_take(struct reader *reader)
{
    (void)(take(reader, "-") || take(reader, "+"));
    if (!is_number(reader->at))
        return false;
    (void)advance(reader);
    if (reader->end[0] != '.')
        return true;
    (void)advance(reader);
    return reader->at.text == reader->end && is_number(reader->at) && advance(reader);
}

static bool
default_take(struct reader *reader, struct sql_defined_column *column)
{
    static const char *const words[] = {
        "NULL", "TRUE", "FALSE", "CURRENT_TIME", "CURRENT_DATE", "CURRENT_TIMESTAMP", NULL};
    struct sql_span span = {reader->at.text, NULL};

    if (span.text[0] == '(') {
        if (!expression_take(reader, &span))
            return false;
    } else {
        bool is_text = reader->at.kind == SQL_QUOTED && span.text[0] == '\'';
        if (!(is_text || sql_token_among(reader->at, words) ? advance(reader)
                                                            : number_take(reader)))
            return false;
        span.end = reader->end;
    }
    column->default_text = sql_arena_text(reader->arena, span.text, (size_t)(span.end - span.text));
    return column->default_text != NULL;
}

/* SQLite reports the types of STRICT tables in upper case, in any table. */
static bool
type_take(struct reader *reader, struct sql_defined_column *column)
{
    static const char *const standard[] = {"INTEGER", "TEXT", "INT", "REAL", "BLOB", "ANY"};
    const char *first = reader->at.text;

    column->type = "";
    if (!is_identifier(reader->at))
        return true;
    while (is_identifier(reader->at))
        (void)advance(reader);
    if (take(reader, "(") &&
        !(number_take(reader) && (!take(reader, ",") || number_take(reader)) && take(reader, ")")))
        return false;
    struct sql_token type = {SQL_WORD, first, (size_t)(reader->end - first)};
    for (size_t i = 0; i < sizeof(standard) / sizeof(*standard); i++)
        if (sql_token_is(type, standard[i]))
            column->type = standard[i];
    if (column->type[0] == '\0')
        column->type = sql_arena_text(reader->arena, first, type.size);
    /* SQLite would cut this off, as a part of GENERATED ALWAYS. */
    return column->type != NULL && !sql_contains(column->type, "always");
}

static bool
column_constraint_take(struct reader *reader, int number)
{
    struct sql_defined_column *column = &reader->table->columns[number];
    struct sql_span check;

    if (!constraint_name_skip(reader))
        return false;
    if (take(reader, "NOT"))
        return column->not_null = take(reader, "NULL");
    if (take(reader, "PRIMARY"))
        return take(reader, "KEY") && key_take(reader, 'p', number);
    if (take(reader, "REFERENCES"))
        return foreign_key_take(reader, number);
    if (take(reader, "DEFAULT"))
        return default_take(reader, column);
    if (take(reader, "UNIQUE"))
        return key_take(reader, 'u', number);
    if (take(reader, "COLLATE"))
        return collation_take(reader, &column->collation);
    return take(reader, "NULL") || (take(reader, "CHECK") && expression_take(reader, &check));
}

static bool
column_read(struct reader *reader)
{
    struct sql_definition *table = reader->table;
    struct sql_defined_column *column = &table->columns[table->column_count];

    *column = (struct sql_defined_column){.collation = "BINARY"};
    if (!name_take(reader, &column->name) || column_find(table, column->name) >= 0 ||
        !type_take(reader, column))
        return false;
    table->column_count++;
    while (reader->at.text[0] != ',' && reader->at.text[0] != ')')
        if (!column_constraint_take(reader, (int)table->column_count - 1))
            return false;
    return true;
}

/* ---- statements ------------------------------------------------------------------------------ */

bool
sql_plain_table_read(const char *text, struct sql_definition *table)
{
    static const char *const constraints[] = {"CONSTRAINT", "PRIMARY", "UNIQUE",
                                              "FOREIGN",    "CHECK",   NULL};
    struct reader reader = {.at = sql_token_at(text), .arena = &table->arena, .table = table};
    const char *first;

    if (!take(&reader, "CREATE") || !take(&reader, "TABLE") ||
        !head_take(&reader, &table->name, &first))
        return false;
    uint32_t count = items_count(&reader);
    table->key_column = -1;
    table->columns = sql_arena_take(reader.arena, count * sizeof(*table->columns));
    for (uint32_t i = 0; i < count; i++) {
        if (table->columns == NULL || !item_begin(&reader, i))
            return false;
        bool is_column = table->column_count == i && !sql_token_among(reader.at, constraints);
        if (!(is_column ? column_read(&reader) : table_constraint_take(&reader)))
            return false;
    }
    if (table->column_count == 0 || !take(&reader, ")") || reader.at.kind != SQL_END)
        return false;
    table->text = text_join(reader.arena, "CREATE TABLE ", first, reader.end);
    return table->text != NULL;
}

static bool
index_part_take(struct reader *reader, const struct sql_table *table, struct sql_key_part *part)
{
    const char *name;

    if (!name_take(reader, &name) || (part->column = sql_column_find(table, name)) < 0)
        return false;
    part->collation = NULL;
    if (take(reader, "COLLATE") && !collation_take(reader, &part->collation))
        return false;
    part->descending = !take(reader, "ASC") && take(reader, "DESC");
    return true;
}

bool
sql_plain_index_read(const struct sql_table *table, const char *text, struct sql_arena *arena,
                     struct sql_key **key_out, const char **text_out)
{
    struct reader reader = {.at = sql_token_at(text), .arena = arena};
    struct sql_key *key = *key_out = sql_arena_take(arena, sizeof(*key));
    const char *first, *owner;

    if (key == NULL || !take(&reader, "CREATE"))
        return false;
    *key = (struct sql_key){.origin = 'c', .unique = take(&reader, "UNIQUE")};
    if (!take(&reader, "INDEX") || !head_take(&reader, &key->name, &first) ||
        !take(&reader, "ON") || !name_take(&reader, &owner) ||
        sqlite3_stricmp(owner, table->name) != 0 || sqlite3_stricmp(owner, key->name) == 0 ||
        sqlite3_strnicmp(owner, "sqlite_", 7) == 0)
        return false;
    key->count = items_count(&reader);
    key->parts = sql_arena_take(arena, key->count * sizeof(*key->parts));
    for (uint32_t i = 0; i < key->count; i++)
        if (key->parts == NULL || !item_begin(&reader, i) ||
            !index_part_take(&reader, table, &key->parts[i]))
            return false;
    if (key->count == 0 || !take(&reader, ")") || reader.at.kind != SQL_END)
        return false;
    *text_out = text_join(arena, key->unique ? "CREATE UNIQUE INDEX " : "CREATE INDEX ", first,
                          reader.at.text);
    return *text_out != NULL;
}
