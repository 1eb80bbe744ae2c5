/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_parser_definitions.c -- parses CREATE, DROP and ALTER. */
#include "sql/syntax/sql_parser.h"

/* ---- constraints ----------------------------------------------------------------------------- */

static struct sql_token
token_since(const struct sql_parser *parser, const char *start)
{
    return (struct sql_token){SQL_OTHER, start,
                              parser->end > start ? (size_t)(parser->end - start) : 0};
}

/* The name becomes all that the parentheses enclose.  Only SQLite judges that expression, so that
 * no stored table depends on this parser knowing all of its grammar. */
static void
expression_add(struct sql_parser *parser, struct sql_node *constraint)
{
    sql_parser_expect(parser, "(");
    const char *start = parser->end;
    const bool was_whole = parser->tree->is_whole;

    sql_parser_add(parser, constraint, sql_parse_value(parser));
    parser->tree->is_whole = was_whole;
    sql_parser_close(parser, true);
    constraint->name = token_since(parser, start);
    if (constraint->name.size > 0)
        constraint->name.size--;
}

static void
action_read(struct sql_parser *parser, struct sql_node *constraint)
{
    if (!sql_token_is(parser->at, "ON") || !sql_token_is(sql_token_after(parser->at), "CONFLICT"))
        return;
    (void)sql_parser_advance(parser);
    (void)sql_parser_advance(parser);
    constraint->number = sql_parse_conflict(parser);
}

static void
key_read(struct sql_parser *parser, struct sql_node *key)
{
    const bool has_list = sql_parser_take(parser, "(");

    if (has_list)
        sql_parser_add(parser, key, sql_parse_keys(parser));
    else if (!sql_parser_take(parser, "ASC") && sql_parser_take(parser, "DESC"))
        key->flags |= TREE_KEY_DESCENDS;
    if (!has_list)
        action_read(parser, key);
    if (sql_parser_take(parser, "AUTOINCREMENT"))
        key->flags |= TREE_KEY_INCREMENTS;
    if (has_list) {
        sql_parser_close(parser, false);
        action_read(parser, key);
    }
}

static void
default_read(struct sql_parser *parser, struct sql_node *constraint)
{
    const char *start = parser->at.text;

    if (start[0] == '(') {
        expression_add(parser, constraint);
        return;
    }
    if (!sql_parser_take(parser, "-"))
        (void)sql_parser_take(parser, "+");
    if (parser->constant == TREE_NUMBER || parser->constant == TREE_BLOB)
        (void)sql_parser_advance(parser);
    else if (!sql_parser_take(parser, "NULL"))
        (void)sql_parser_name(parser);
    constraint->name = token_since(parser, start);
}

/* The columns of a foreign key.  SQLite once accepted an order for each, and still loads that. */
static void
columns_add(struct sql_parser *parser, struct sql_node *constraint)
{
    sql_parser_expect(parser, "(");
    sql_parser_add(parser, constraint, sql_parse_keys(parser));
    sql_parser_close(parser, false);
}

/* What follows the ON of a foreign key. */
static enum sql_constraint
reaction_read(struct sql_parser *parser, struct sql_node *constraint)
{
    const struct sql_token event = sql_parser_advance(parser);

    if (sql_parser_take(parser, "CASCADE")) {
        constraint->number = SQL_CASCADE;
    } else if (sql_parser_take(parser, "RESTRICT")) {
        constraint->number = SQL_RESTRICT;
    } else if (!sql_parser_take(parser, "SET")) {
        sql_parser_expect(parser, "NO");
        sql_parser_expect(parser, "ACTION");
    } else if (sql_parser_take(parser, "NULL")) {
        constraint->number = SQL_SET_NULL;
    } else {
        sql_parser_expect(parser, "DEFAULT");
        constraint->number = SQL_SET_DEFAULT;
    }
    if (sql_token_is(event, "DELETE"))
        return CONSTRAINT_ON_DELETE;
    return sql_token_is(event, "UPDATE") ? CONSTRAINT_ON_UPDATE : CONSTRAINT_IGNORED;
}

static enum sql_constraint
deferral_read(struct sql_parser *parser, bool may_defer)
{
    if (!sql_parser_take(parser, "INITIALLY") || sql_parser_take(parser, "IMMEDIATE"))
        return CONSTRAINT_IMMEDIATE;
    sql_parser_expect(parser, "DEFERRED");
    return may_defer ? CONSTRAINT_DEFERRED : CONSTRAINT_IMMEDIATE;
}

/* What follows the AS of a column. */
static enum sql_constraint
generation_read(struct sql_parser *parser, struct sql_node *constraint)
{
    expression_add(parser, constraint);
    if (sql_parser_take(parser, "STORED"))
        return CONSTRAINT_STORED;
    (void)sql_parser_take(parser, "VIRTUAL");
    return CONSTRAINT_VIRTUAL;
}

/* A constraint that begins with NOT or NULL, or with a word of a foreign key.  `word` has been
 * taken. */
static enum sql_constraint
rule_read(struct sql_parser *parser, struct sql_token word, struct sql_node *constraint)
{
    const bool is_not = sql_token_is(word, "NOT");

    if (is_not)
        word = sql_parser_advance(parser);
    if (sql_token_is(word, "DEFERRABLE"))
        return deferral_read(parser, !is_not);
    if (sql_token_is(word, "NULL")) {
        action_read(parser, constraint);
        return is_not ? CONSTRAINT_NOT_NULL : CONSTRAINT_IGNORED;
    }
    if (sql_token_is(word, "FOREIGN")) {
        sql_parser_expect(parser, "KEY");
        columns_add(parser, constraint);
        return CONSTRAINT_FOREIGN;
    }
    if (sql_token_is(word, "REFERENCES")) {
        constraint->name = sql_parser_name(parser);
        if (parser->at.text[0] == '(')
            columns_add(parser, constraint);
        return CONSTRAINT_REFERENCES;
    }
    if (sql_token_is(word, "ON"))
        return reaction_read(parser, constraint);
    if (sql_token_is(word, "MATCH"))
        (void)sql_parser_name(parser);
    else
        sql_parser_reject(parser, word);
    return CONSTRAINT_IGNORED;
}

static enum sql_constraint
constraint_read(struct sql_parser *parser, struct sql_node *constraint)
{
    const struct sql_token word = sql_parser_advance(parser);

    if (sql_token_is(word, "CONSTRAINT") || sql_token_is(word, "COLLATE")) {
        constraint->name = sql_parser_name(parser);
        return sql_token_is(word, "COLLATE") ? CONSTRAINT_COLLATE : CONSTRAINT_NAME;
    }
    if (sql_token_is(word, "PRIMARY")) {
        sql_parser_expect(parser, "KEY");
        key_read(parser, constraint);
        return CONSTRAINT_PRIMARY;
    }
    if (sql_token_is(word, "UNIQUE")) {
        key_read(parser, constraint);
        return CONSTRAINT_UNIQUE;
    }
    if (sql_token_is(word, "CHECK")) {
        expression_add(parser, constraint);
        action_read(parser, constraint);
        return CONSTRAINT_CHECK;
    }
    if (sql_token_is(word, "DEFAULT")) {
        default_read(parser, constraint);
        return CONSTRAINT_DEFAULT;
    }
    if (sql_token_is(word, "GENERATED")) {
        sql_parser_expect(parser, "ALWAYS");
        sql_parser_expect(parser, "AS");
        return generation_read(parser, constraint);
    }
    return sql_token_is(word, "AS") ? generation_read(parser, constraint)
                                    : rule_read(parser, word, constraint);
}

/* ---- tables and indexes ---------------------------------------------------------------------- */

/* As in SQLite, it takes the words GENERATED ALWAYS too. */
struct sql_token
sql_parse_type(struct sql_parser *parser)
{
    const char *start = parser->at.text;

    while (sql_token_is_name(parser->at))
        (void)sql_parser_advance(parser);
    if (parser->end > start && sql_parser_take(parser, "("))
        sql_parser_close(parser, true);
    return token_since(parser, start);
}

static struct sql_node *
item_read(struct sql_parser *parser)
{
    struct sql_node *item = sql_parser_begin(parser, TREE_ITEM);

    if (sql_token_is_name(parser->at)) {
        item->name = sql_parser_advance(parser);
        item->qualifier = sql_parse_type(parser);
    }
    while (!sql_parser_at_end(parser) && parser->at.text[0] != ',' && parser->at.text[0] != ')') {
        struct sql_node *constraint = sql_parser_begin(parser, TREE_CONSTRAINT);

        constraint->op = (uint8_t)constraint_read(parser, constraint);
        sql_parser_add(parser, item, sql_parser_end(parser, constraint));
    }
    if (item->name.size == 0 && item->count == 0)
        sql_parser_reject(parser, parser->at);
    return sql_parser_end(parser, item);
}

static void
table_fill(struct sql_parser *parser, struct sql_node *table, struct sql_head *head)
{
    sql_parser_expect(parser, "(");
    do
        sql_parser_add(parser, table, item_read(parser));
    while (sql_parser_take(parser, ","));
    sql_parser_close(parser, false);
    while (!sql_parser_at_end(parser)) {
        if (sql_parser_take(parser, ","))
            continue;
        if (sql_parser_take(parser, "WITHOUT"))
            head->without_rowid = sql_token_names(sql_parser_name(parser), "rowid");
        else if (sql_parser_take(parser, "STRICT"))
            head->is_strict = true;
        else
            return;
    }
}

static void
index_fill(struct sql_parser *parser, struct sql_node *index)
{
    columns_add(parser, index);
    if (sql_token_is(parser->at, "WHERE"))
        sql_parser_add(parser, index, sql_parse_clause(parser, TREE_WHERE));
}

/* False unless it adds a column, or adds or drops a constraint. */
static bool
alteration_fill(struct sql_parser *parser, struct sql_node *alteration)
{
    const bool drops_constraint =
        sql_token_is(parser->at, "DROP") && sql_token_is(sql_token_after(parser->at), "CONSTRAINT");

    if (!drops_constraint && !sql_token_is(parser->at, "ADD"))
        return false;
    (void)sql_parser_advance(parser);
    (void)sql_parser_take(parser, "COLUMN");
    sql_parser_add(parser, alteration, item_read(parser));
    return true;
}

/* ---- heads and triggers ---------------------------------------------------------------------- */

void
sql_parse_qualified(struct sql_parser *parser, struct sql_token *schema_out,
                    struct sql_token *name_out)
{
    *name_out = sql_parser_name(parser);
    if (sql_parser_take(parser, ".")) {
        *schema_out = *name_out;
        *name_out = sql_parser_name(parser);
    }
}

static enum sql_ddl_object
object_read(struct sql_parser *parser)
{
    if (sql_parser_take(parser, "VIRTUAL")) {
        sql_parser_expect(parser, "TABLE");
        return SQL_DDL_VIRTUAL_TABLE;
    }
    if (sql_parser_take(parser, "INDEX"))
        return SQL_DDL_INDEX;
    if (sql_parser_take(parser, "VIEW"))
        return SQL_DDL_VIEW;
    if (sql_parser_take(parser, "TRIGGER"))
        return SQL_DDL_TRIGGER;
    sql_parser_expect(parser, "TABLE");
    return SQL_DDL_TABLE;
}

static void
event_read(struct sql_parser *parser, struct sql_node *trigger, struct sql_head *head)
{
    if (sql_parser_take(parser, "INSTEAD")) {
        sql_parser_expect(parser, "OF");
        head->timing = SQL_INSTEAD;
    } else if (sql_parser_take(parser, "AFTER")) {
        head->timing = SQL_AFTER;
    } else {
        (void)sql_parser_take(parser, "BEFORE");
    }
    head->event.text = parser->at.text;
    if (sql_parser_take(parser, "UPDATE")) {
        head->event_verb = SQL_UPDATE;
    } else if (sql_parser_take(parser, "DELETE")) {
        head->event_verb = SQL_DELETE;
    } else {
        sql_parser_expect(parser, "INSERT");
    }
    if (parser->reads_definitions && sql_parser_take(parser, "OF"))
        sql_parser_add(parser, trigger, sql_parse_names(parser, TREE_NAMES));
    for (bool more = sql_parser_take(parser, "OF"); more; more = sql_parser_take(parser, ","))
        (void)sql_parser_name(parser);
    head->event.end = parser->end;
}

void
sql_parse_definition_head(struct sql_parser *parser, struct sql_node *statement,
                          struct sql_head *head)
{
    head->first = sql_parser_advance(parser);
    const bool creates = sql_token_is(head->first, "CREATE");

    head->verb = sql_token_is(head->first, "DROP") ? HEAD_DROP : HEAD_ALTER;
    if (creates) {
        head->verb = HEAD_CREATE;
        head->is_temporary =
            sql_parser_take(parser, "TEMP") || sql_parser_take(parser, "TEMPORARY");
        head->is_unique = sql_parser_take(parser, "UNIQUE");
    }
    head->object = object_read(parser);
    head->is_conditional = sql_parser_take(parser, "IF");
    if (head->is_conditional && creates)
        sql_parser_expect(parser, "NOT");
    if (head->is_conditional)
        sql_parser_expect(parser, "EXISTS");
    sql_parse_qualified(parser, &head->schema, &head->name);
    head->rest = parser->at;
    head->table = head->name;
    if (creates && head->object == SQL_DDL_TRIGGER)
        event_read(parser, statement, head);
    if (creates && (head->object == SQL_DDL_TRIGGER || head->object == SQL_DDL_INDEX)) {
        sql_parser_expect(parser, "ON");
        sql_parse_qualified(parser, &head->table_schema, &head->table);
    }
    head->is_whole = parser->tree->is_whole;
}

static void
trigger_fill(struct sql_parser *parser, struct sql_node *trigger)
{
    if (sql_parser_take(parser, "FOR")) {
        sql_parser_expect(parser, "EACH");
        sql_parser_expect(parser, "ROW");
    }
    if (sql_parser_take(parser, "WHEN"))
        sql_parser_add(parser, trigger, sql_parse_value(parser));
    sql_parser_expect(parser, "BEGIN");
    trigger->name = parser->at;
    do {
        sql_parser_add(parser, trigger, sql_parse_query_or_write(parser));
        sql_parser_statement_end(parser);
        sql_parser_expect(parser, ";");
    } while (parser->at.kind != SQL_END && !sql_token_is(parser->at, "END"));
    sql_parser_expect(parser, "END");
}

bool
sql_parse_definition(struct sql_parser *parser, struct sql_node *statement)
{
    const struct sql_token none = sql_token_at(parser->text_end);
    struct sql_head head = {.schema = none, .table_schema = none};
    bool is_read = true;

    sql_parse_definition_head(parser, statement, &head);
    const bool creates = head.verb == HEAD_CREATE;

    if (creates && head.object == SQL_DDL_VIEW && sql_parser_take(parser, "(")) {
        struct sql_node *names = sql_parse_names(parser, TREE_NAMES);

        names->span.text = head.rest.text;
        sql_parser_close(parser, false);
        sql_parser_add(parser, statement, sql_parser_end(parser, names));
    }
    if (creates && head.object == SQL_DDL_TRIGGER)
        trigger_fill(parser, statement);
    else if (creates && sql_parser_take(parser, "AS"))
        sql_parser_add(parser, statement, sql_parse_query_or_write(parser));
    else if (!parser->reads_definitions || head.object == SQL_DDL_VIRTUAL_TABLE)
        is_read = false;
    else if (creates && head.object == SQL_DDL_TABLE)
        table_fill(parser, statement, &head);
    else if (creates && head.object == SQL_DDL_INDEX)
        index_fill(parser, statement);
    else if (head.verb == HEAD_ALTER)
        is_read = alteration_fill(parser, statement);
    if (parser->tree->root->count == 0)
        parser->tree->head = head;
    return is_read;
}
