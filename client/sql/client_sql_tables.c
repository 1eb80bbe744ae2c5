/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_tables.c -- the columns of tables, which all partitions must agree on.
 *
 * The partitions' surveys (sql_partitions.h) are merged into the survey that one database with all
 * the records would make.  A client keeps the merged surveys of recent tables, so that a statement
 * for one partition need not ask the others.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "client/client_internal.h"
#include "client/client_snapshot.h"
#include "client/sql/client_sql_internal.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "protocol/partitions/partition_columns.h"
#include "sql/catalog/sql_marks.h"
#include "sql/syntax/sql_tree.h"

enum { UNKNOWN_RECORDS = 20000 };

/* ---- merging surveys ---- */

struct node {
    struct sql_survey_node path;
    uint32_t place;  /* in the survey of the partition that has its first record */
    uint32_t number; /* before the nodes are sorted */
};

struct merger {
    struct ftk_buffer nodes;
    struct ftk_buffer numbers; /* of a survey's nodes in `nodes`, from 1 */
    bool grew;                 /* a survey has added a path, a repetition or a type */
};

static ftk_status
node_merge(struct merger *merger, struct node added)
{
    struct node *nodes = (void *)merger->nodes.bytes;
    uint32_t count = (uint32_t)(merger->nodes.size / sizeof(*nodes)), at = 0;

    for (uint32_t i = 0; i < count && at == 0; i++) {
        const struct node *node = &nodes[(added.place + i) % count];

        if (node->path.parent == added.path.parent && node->path.field == added.path.field)
            at = node->number;
    }
    added.number = at != 0 ? at : count + 1;
    ftk_buffer_add(&merger->numbers, &added.number, sizeof(added.number));
    if (at != 0) {
        bool repeated = nodes[at - 1].path.repeated;
        const uint8_t lacks = nodes[at - 1].path.lacks & added.path.lacks;

        merger->grew |= (added.path.repeated && !repeated) || lacks != nodes[at - 1].path.lacks;
        if (added.path.id < nodes[at - 1].path.id)
            nodes[at - 1] = added;
        nodes[at - 1].path.repeated = repeated || added.path.repeated;
        nodes[at - 1].path.lacks = lacks;
    } else if (count + 1 == SQL_SURVEY_NODES_MAX) {
        return FTK_FAIL(FTK_TOOBIG, "the records of a table have over %d paths",
                        SQL_SURVEY_NODES_MAX - 1);
    } else {
        merger->grew = true;
        ftk_buffer_add(&merger->nodes, &added, sizeof(added));
    }
    merger->nodes.failed |= merger->numbers.failed;
    return ftk_buffer_status(&merger->nodes);
}

static struct sql_survey_node
node_read(struct ftk_reader *reader)
{
    struct sql_survey_node node = {.id = ftk_reader_varint(reader)};

    node.parent = (uint32_t)ftk_reader_varint(reader);
    node.field = (kiln_field)ftk_reader_varint(reader);
    sql_survey_previous_set(&node, ftk_reader_varint(reader));
    node.repeated = ftk_reader_u8(reader) != 0;
    return node;
}

static ftk_status
survey_merge(struct merger *merger, struct ftk_span survey)
{
    struct ftk_reader reader = {.left = survey};
    ftk_status rc = FTK_OK;

    ftk_buffer_clear(&merger->numbers);
    for (uint32_t place = 0; reader.left.size > 0 && rc == FTK_OK; place++) {
        struct node node = {.path = node_read(&reader), .place = place};
        uint32_t parent = node.path.parent;

        if (reader.failed || parent > place)
            return client_answer_malformed();
        if (parent != 0)
            node.path.parent = ((uint32_t *)(void *)merger->numbers.bytes)[parent - 1];
        rc = node_merge(merger, node);
    }
    return rc;
}

static int
node_compare(const void *left, const void *right)
{
    const struct node *a = left, *b = right;

    if (a->path.id != b->path.id)
        return a->path.id < b->path.id ? -1 : 1;
    return (a->place > b->place) - (a->place < b->place);
}

static ftk_status
merger_write(struct merger *merger, struct ftk_buffer *survey)
{
    struct node *nodes = (void *)merger->nodes.bytes;
    uint32_t count = (uint32_t)(merger->nodes.size / sizeof(*nodes)), *sorted = NULL;
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&sorted, count + 1));
    if (count > 0)
        qsort(nodes, count, sizeof(*nodes), node_compare);
    for (uint32_t i = 0; i < count; i++) {
        sorted[nodes[i].number] = i + 1;
        ftk_buffer_varint(survey, nodes[i].path.id);
        ftk_buffer_varint(survey, sorted[nodes[i].path.parent]);
        ftk_buffer_varint(survey, nodes[i].path.field);
        ftk_buffer_varint(survey, sql_survey_previous_of(&nodes[i].path));
        ftk_buffer_u8(survey, nodes[i].path.repeated);
    }
    rc = ftk_buffer_status(survey);
out:
    ftk_free(sorted);
    return rc;
}

/* ---- columns ---- */

static const char *
rowid_name(const struct remote_table *table)
{
    static const char *const names[] = {"rowid", "_rowid_", "oid"};

    for (size_t n = 0; n < sizeof(names) / sizeof(names[0]); n++) {
        uint32_t i = 0;

        while (i < table->column_count && sqlite3_stricmp(table->columns[i].name, names[n]) != 0)
            i++;
        if (i == table->column_count)
            return names[n];
    }
    return NULL;
}

/* SQLite's rule, for the tokens of a declared type.  Without one, there is no affinity. */
static bool
has_numeric_affinity(struct sql_token type)
{
    static const char *const others[] = {"%CHAR%", "%CLOB%", "%TEXT%", "%BLOB%"};
    char word[SQL_NAME_BYTES];
    bool is_numeric = false, is_other = false;

    for (struct sql_token at = sql_token_at(type.text); at.text < type.text + type.size;
         at = sql_token_after(at)) {
        (void)sql_token_name(at, word);
        if (sqlite3_strlike("%INT%", word, 0) == 0)
            return true;
        for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++)
            is_other |= sqlite3_strlike(others[i], word, 0) == 0;
        is_numeric = true;
    }
    return is_numeric && !is_other;
}

static ftk_status
declaration_read(struct remote_table *table)
{
    struct remote_column *column = table->columns;
    struct sql_tree *tree;

    if (sql_tree_parse_definition(sql_span_of(table->declaration), &tree) != KILN_OK)
        return FTK_FAIL(FTK_NOMEM, "out of memory");
    table->collated = false;
    SQL_EACH_NODE (item, tree->root, TREE_BIT(TREE_ITEM)) {
        const struct sql_node *collation = sql_item_constraint(item, CONSTRAINT_COLLATE);

        if (column == table->columns + table->column_count)
            break;
        if (collation != NULL && !sql_token_names(collation->name, SQL_TIME_COLLATION))
            table->collated = true;
        if (column->type == 0) {
            column->converts = has_numeric_affinity(item->qualifier);
            column->lacks |= sql_mark_read(item->name.text);
            column->is_widened = column->lacks != 0;
        }
        column++;
    }
    sql_tree_release(tree);
    return FTK_OK;
}

/* The INTEGER PRIMARY KEY, if the column rowid or _rowid_ is an alias of it; otherwise -1. */
static int
aliased_column(const kiln_reply *list)
{
    for (size_t last = list->count; last-- > 0;) {
        const kiln_reply *alias = list->elements[last].elements;

        if (sqlite3_stricmp(alias[0].data, "rowid") != 0 &&
            sqlite3_stricmp(alias[0].data, "_rowid_") != 0)
            continue;
        for (size_t i = 0; i < last && alias[2].integer != 0; i++)
            if (list->elements[i].elements[2].integer == alias[2].integer)
                return (int)i;
    }
    return -1;
}

/* Take the reply to SQLTABLE ... COLUMNS. */
static ftk_status
columns_take(struct remote_table *table, struct ftk_span bytes)
{
    const struct partition_container *container;
    const kiln_reply *list;
    ftk_status rc;

    kiln_client_reply_free(table->described);
    ftk_free(table->columns);
    table->described = NULL;
    table->columns = NULL;
    table->column_count = 0;
    table->key_column = table->id_column = -1;
    FTK_TRY(client_reply_parse(bytes, &table->described));
    if (table->described->count != 3)
        FTK_TRY(client_answer_malformed());
    table->declaration = table->described->elements[1].data;
    list = &table->described->elements[2];
    container = partition_container_find(&table->sql->schema,
                                         client_reply_span(&table->described->elements[0]));
    FTK_TRY(FTK_NEW_ARRAY(&table->columns, list->count + 1));
    for (; table->column_count < list->count; table->column_count++) {
        const kiln_reply *column = list->elements[table->column_count].elements;
        const size_t count = list->elements[table->column_count].count;

        if (count != 3 && count != 4)
            FTK_TRY(client_answer_malformed());
        table->columns[table->column_count] = (struct remote_column){
            .name = column[0].data,
            .lacks = count == 4 ? (uint8_t)column[3].integer : 0,
            .type = column[1].integer != KILN_ANY ? (uint32_t)column[1].integer : 0};
        if (container == NULL || column[2].integer == 0) /* an alias follows its column */
            continue;
        if (container->key == column[2].integer && table->key_column < 0)
            table->key_column = (int)table->column_count;
        if (container->id_field == column[2].integer && table->id_column < 0)
            table->id_column = (int)table->column_count;
    }
    FTK_TRY(declaration_read(table));
    if (table->declared)
        FTK_TRY(client_sql_hidden_add(table, aliased_column(list)));
    if (container != NULL)
        client_guard_init(&table->guard, container, NULL);
    table->rowid = rowid_name(table);
    if (table->rowid == NULL)
        FTK_TRY(FTK_FAIL(FTK_UNSUPPORTED,
                         "table %.64s has columns named rowid, _rowid_ and oid, "
                         "so SQL cannot merge its partitions",
                         table->name));
    rc = client_sql_table_register(table);
out:
    return rc;
}

/* ---- the client's cache ---- */

/* An entry is this number, the count of records, the survey, and the reply with the columns. */
static uint64_t
cache_key(const struct remote_table *table)
{
    const struct partition_map *map = table->sql->reading->call->map;

    return ftk_checksum(table->name, strlen(table->name),
                        ftk_checksum(map->schema.bytes, map->schema.size, map->generation));
}

/* With the mutex held.  NULL: there is none. */
static struct ftk_buffer *
cache_find(kiln_client *client, uint64_t key)
{
    for (struct ftk_buffer *at = client->tables; at < client->tables + CLIENT_TABLES_MAX; at++)
        if (at->size > 0 && !at->failed && ftk_get_le64(at->bytes) == key)
            return at;
    return NULL;
}

static void
cache_store(const struct remote_table *table)
{
    kiln_client *client = table->sql->reading->call->client;
    uint64_t key = cache_key(table);
    struct ftk_buffer *entry;

    ftk_mutex_lock(&client->mutex);
    entry = cache_find(client, key);
    if (entry == NULL)
        entry = &client->tables[client->tables_stored++ % CLIENT_TABLES_MAX];
    ftk_buffer_clear(entry);
    ftk_buffer_u64(entry, key);
    ftk_buffer_u64(entry, table->records);
    partition_span_put(entry, ftk_buffer_span(&table->survey));
    client_reply_write(table->described, (struct resp_out){entry, true});
    ftk_mutex_unlock(&client->mutex);
}

/* table->described stays NULL if the cache lacks the table. */
static ftk_status
cache_load(struct remote_table *table)
{
    kiln_client *client = table->sql->reading->call->client;
    uint64_t key = cache_key(table);
    struct ftk_buffer copy = {0};
    const struct ftk_buffer *entry;
    struct ftk_reader reader;
    struct ftk_span survey;
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&client->mutex);
    if ((entry = cache_find(client, key)) != NULL)
        client_sql_append(&copy, entry);
    ftk_mutex_unlock(&client->mutex);
    if (copy.size == 0)
        goto out;
    reader = (struct ftk_reader){.left = ftk_buffer_span(&copy)};
    (void)ftk_reader_u64(&reader);
    table->records = ftk_reader_u64(&reader);
    survey = partition_span_get(&reader);
    ftk_buffer_add(&table->survey, survey.bytes, survey.size);
    FTK_TRY(ftk_buffer_status(&table->survey));
    rc = columns_take(table, reader.left);
out:
    ftk_buffer_release(&copy);
    return rc;
}

/* ---- asking the partitions ---- */

static ftk_status
surveys_merge(struct remote_table *table, const char *action,
              const struct client_partitions *partitions, struct merger *merger,
              uint64_t *records_out)
{
    struct ftk_span words[] = {client__text("SQLTABLE"), client__text(table->name),
                               client__text(action), client__text("")};
    struct client_answers answers = {0};
    ftk_status rc;

    *records_out = 0;
    if (partitions == NULL || client_partitions_count(partitions) > 1) /* it fits the rows then */
        FTK_TRY(client__snapshot_need(table->sql->reading->call, partitions));
    FTK_TRY(client_ask(table->sql->reading, partitions, words, 4, &table->guard, &answers));
    for (size_t i = 0; i < answers.count; i++) {
        const kiln_reply *answer = client_answer(&answers, i);

        if (answer->count != 2)
            FTK_TRY(client_answer_malformed());
        *records_out += (uint64_t)answer->elements[0].integer;
        FTK_TRY(survey_merge(merger, client_reply_span(&answer->elements[1])));
    }
out:
    client_answers_release(&answers);
    return rc;
}

/* A partition whose leader has an idle connection; otherwise the first. */
static uint32_t
partition_at_hand(const struct client_call *call)
{
    kiln_client *client = call->client;
    uint32_t found = 0;

    ftk_mutex_lock(&client->mutex);
    for (uint32_t p = call->map->partition_count;
         client->idle != NULL && client__view(call) == client->view && p-- > 0;)
        found = client->groups[p].leader == client->idle->node ? p : found;
    ftk_mutex_unlock(&client->mutex);
    return found;
}

/* The columns are cached for the map's schema, so SQLGUARD keeps a partition that lags from giving them. */
static ftk_status
columns_ask(struct remote_table *table)
{
    static const uint8_t place[8]; /* a node ignores it */
    struct client_reading *reading = table->sql->reading;
    const bool guards = table->declared && !reading->call->shares_snapshot && !reading->call->stale;
    const struct ftk_span words[] = {
        client__text("SQLGUARD"),       {reading->schema, sizeof(reading->schema)},
        {place, sizeof(place)},         client__text("SQLTABLE"),
        client__text(table->name),      client__text("COLUMNS"),
        ftk_buffer_span(&table->survey)};
    struct client_partitions first = {0};
    struct ftk_span guard[CLIENT_GUARD_WORDS];
    struct client_answers answers;
    struct ftk_buffer bytes = {0};
    ftk_status rc;

    client_partitions_add(&first, guards ? partition_at_hand(reading->call) : 0);
    reading->doubts_schema &= !guards;
    rc = client_ask(reading, &first, guards ? words : words + 3, guards ? 7 : 4, NULL, &answers);
    reading->call->outdated |= guards && rc == FTK_STATE;
    FTK_TRY(rc);
    client_reply_write(client_answer(&answers, 0) + guards, (struct resp_out){&bytes, true});
    FTK_TRY(ftk_buffer_status(&bytes));
    FTK_TRY(columns_take(table, ftk_buffer_span(&bytes)));
    /* An obsolete map must show now, while the statement can still be planned again. */
    client_answers_release(&answers);
    if (!guards && client_guard_words(&table->guard, guard) > 0)
        rc = client_ask(table->sql->reading, &first, guard, CLIENT_GUARD_WORDS, NULL, &answers);
out:
    ftk_buffer_release(&bytes);
    client_answers_release(&answers);
    return rc;
}

/* Have these partitions no columns but the cached ones? */
static ftk_status
cache_confirm(struct remote_table *table, const struct client_partitions *partitions,
              bool *confirmed_out)
{
    struct merger merger = {0};
    ftk_status rc;

    FTK_TRY(survey_merge(&merger, ftk_buffer_span(&table->survey)));
    merger.grew = false;
    FTK_TRY(surveys_merge(table, "FEW", partitions, &merger, &(uint64_t){0}));
    *confirmed_out = !merger.grew;
out:
    ftk_buffer_release(&merger.nodes);
    ftk_buffer_release(&merger.numbers);
    return rc;
}

static ftk_status
table_survey(struct remote_table *table, bool *changed_out)
{
    struct merger merger = {0};
    struct ftk_buffer survey = {0};
    ftk_status rc;

    FTK_TRY(surveys_merge(table, "ALL", NULL, &merger, &table->records));
    FTK_TRY(merger_write(&merger, &survey));
    table->is_surveyed = true;
    if (table->described == NULL ||
        ftk_bytes_compare(survey.bytes, survey.size, table->survey.bytes, table->survey.size) !=
            0) {
        ftk_buffer_release(&table->survey);
        table->survey = survey;
        survey = (struct ftk_buffer){0};
        *changed_out = true;
        FTK_TRY(columns_ask(table));
    }
    cache_store(table);
out:
    ftk_buffer_release(&survey);
    ftk_buffer_release(&merger.nodes);
    ftk_buffer_release(&merger.numbers);
    return rc;
}

/* Of a plain table, a survey gives only the size.  A split has one scan, and so no use for that. */
static bool
needs_survey(const struct remote_table *table)
{
    if (table->kind != REMOTE_RECORDS || table->is_surveyed)
        return false;
    return !table->is_plain || table->sql->split.kind == SPLIT_NONE;
}

ftk_status
client_sql_tables_survey(struct client_sql *sql, const struct client_partitions *partitions,
                         bool *changed_out)
{
    ftk_status rc = FTK_OK;

    *changed_out = false;
    for (struct remote_table *table = sql->tables; table != NULL; table = table->next) {
        bool confirmed = !needs_survey(table);

        if (!confirmed && partitions != NULL)
            FTK_TRY(cache_confirm(table, partitions, &confirmed));
        if (!confirmed)
            FTK_TRY(table_survey(table, changed_out));
    }
out:
    return rc;
}

ftk_status
client_sql_survey_fetch(struct client_reading *reading, const char *name, struct ftk_buffer *nodes)
{
    struct remote_table table = {.sql = &(struct client_sql){.reading = reading}};
    struct ftk_buffer survey = {0};
    struct merger merger = {0};
    ftk_status rc;

    sqlite3_snprintf(sizeof(table.name), table.name, "%s", name);
    FTK_TRY(surveys_merge(&table, "ALL", NULL, &merger, &table.records));
    FTK_TRY(merger_write(&merger, &survey));
    for (struct ftk_reader reader = {.left = ftk_buffer_span(&survey)}; reader.left.size > 0;) {
        struct sql_survey_node node = node_read(&reader);

        ftk_buffer_add(nodes, &node, sizeof(node));
    }
    rc = ftk_buffer_status(nodes);
out:
    ftk_buffer_release(&survey);
    ftk_buffer_release(&merger.nodes);
    ftk_buffer_release(&merger.numbers);
    return rc;
}

/* ---- the tables of a statement ---- */

static void
declaration_find(struct remote_table *table)
{
    const struct partition_schema *schema = &table->sql->schema;
    size_t size = strlen(table->name);

    for (uint32_t i = 0; i < schema->text_count; i++) {
        const struct partition_text *text = &schema->texts[i];

        if (text->key.size != 1 + size || text->key.bytes[0] != SQL_TEXT_DECLARATION[0] ||
            sqlite3_strnicmp((const char *)text->key.bytes + 1, table->name, (int)size) != 0)
            continue;
        table->declared = table->is_plain = true;
        for (uint32_t f = 0; f < schema->field_count; f++)
            if (schema->fields[f].type == PARTITION_GROUP &&
                (schema->fields[f].container == text->container ||
                 schema->fields[f].container == 0))
                table->is_plain = false;
    }
}

ftk_status
client_sql_table_register(struct remote_table *table)
{
    if (sqlite3_create_module(table->sql->sqlite, table->name, &client_sql_module, table) !=
        SQLITE_OK)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a table");
    return FTK_OK;
}

struct remote_table *
client_sql_table_find(const struct client_sql *sql, const char *name)
{
    struct remote_table *table = sql->tables;

    while (table != NULL && sqlite3_stricmp(table->name, name) != 0)
        table = table->next;
    return table;
}

static ftk_status
builtin_load(struct remote_table *table)
{
    static const struct remote_column each[] = {{"record", .type = KILN_INT},
                                                {"position", .type = KILN_INT},
                                                {"value", .type = 0},
                                                {"table_name", .type = KILN_TEXT},
                                                {"path", .type = KILN_TEXT}};
    static const struct remote_column schema[] = {{"type", .type = KILN_TEXT},
                                                  {"name", .type = KILN_TEXT},
                                                  {"tbl_name", .type = KILN_TEXT},
                                                  {"sql", .type = KILN_TEXT}};
    static const struct remote_column master[] = {{"type", .type = KILN_TEXT},
                                                  {"name", .type = KILN_TEXT},
                                                  {"tbl_name", .type = KILN_TEXT},
                                                  {"rootpage", .type = KILN_INT},
                                                  {"sql", .type = KILN_TEXT}};
    bool is_each = table->kind == REMOTE_EACH, is_master = strchr(table->name, '$') != NULL;
    ftk_status rc;

    table->declaration = is_each     ? SQL_EACH_DECLARATION
                         : is_master ? SQL_MASTER_DECLARATION
                                     : SQL_SCHEMA_DECLARATION;
    table->rowid = is_each ? "record" : "rowid";
    table->records = is_each ? UNKNOWN_RECORDS : 1;
    table->key_column = table->id_column = -1;
    FTK_TRY(ftk_alloc(sizeof(each) + sizeof(master), (void **)&table->columns));
    size_t size = is_each ? sizeof(each) : is_master ? sizeof(master) : sizeof(schema);
    table->column_count = (uint32_t)(size / sizeof(each[0]));
    memcpy(table->columns, is_each ? each : is_master ? master : schema, size);
    rc = client_sql_table_register(table);
out:
    return rc;
}

static ftk_status
table_add(struct client_sql *sql, const char *name)
{
    struct remote_table *table;
    bool changed;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&table));
    table->next = sql->tables;
    table->sql = sql;
    sql->tables = table;
    sqlite3_snprintf(sizeof(table->name), table->name, "%s", name);
    table->kind = sqlite3_stricmp(name, "kiln_each") == 0 ? REMOTE_EACH
                  : client_sql_lists_schema(name)         ? REMOTE_SCHEMA
                                                          : REMOTE_RECORDS;
    declaration_find(table);
    if (table->kind != REMOTE_RECORDS)
        FTK_TRY(builtin_load(table));
    else
        FTK_TRY(cache_load(table));
    /* Of a plain table, a survey gives only the size, and only a join needs that for its plan. */
    if (table->declaration == NULL && table->is_plain && table->next == NULL) {
        table->records = UNKNOWN_RECORDS;
        FTK_TRY(columns_ask(table));
        cache_store(table);
    }
    for (struct remote_table *at = table; at != NULL; at = at->next)
        if (at->declaration == NULL || (table->next != NULL && at->is_plain &&
                                        at->survey.size == 0 && at->records == UNKNOWN_RECORDS))
            FTK_TRY(table_survey(at, &changed));
out:
    return rc;
}

ftk_status
client_sql_tables_add_all(struct client_sql *sql)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < sql->schema.container_count && rc == FTK_OK; i++)
        if (client_sql_table_find(sql, sql->schema.containers[i].name) == NULL)
            rc = table_add(sql, sql->schema.containers[i].name);
    return rc;
}

/* kiln_schema shows the columns of every table. */
ftk_status
client_sql_table_add(struct client_sql *sql, const char *name)
{
    ftk_status rc = table_add(sql, name);

    return rc == FTK_OK && sql->tables->kind == REMOTE_SCHEMA ? client_sql_tables_add_all(sql) : rc;
}

bool
client_sql_lists_schema(const char *name)
{
    return sqlite3_stricmp(name, "kiln_schema") == 0 ||
           sqlite3_stricmp(name, "sqlite$master") == 0 ||
           sqlite3_stricmp(name, "sqlite$schema") == 0;
}

bool
client_sql_schema_has(const struct client_sql *sql, const char *name)
{
    const struct partition_schema *schema = &sql->schema;

    for (uint32_t i = 0; i < schema->container_count; i++)
        if (sqlite3_stricmp(name, schema->containers[i].name) == 0)
            return true;
    return false;
}

void
client_sql_surveys_write(const struct client_sql *sql, const struct remote_table *only,
                         struct ftk_buffer *bytes)
{
    for (const struct remote_table *table = sql->tables; table != NULL; table = table->next) {
        if (table->kind != REMOTE_RECORDS || (only != NULL && table != only))
            continue;
        partition_span_put(bytes, client__text(table->name));
        partition_span_put(bytes, ftk_buffer_span(&table->survey));
    }
}

void
client_sql_revision_write(const struct remote_table *table, struct ftk_buffer *text)
{
    uint32_t container = (uint32_t)strtoul(table->guard.numbers[1], NULL, 10);

    if (table->kind == REMOTE_RECORDS)
        ftk_buffer_printf(text, " " PARTITION_REVISION_COMMENT "%" PRIu32 " %" PRIu64 "*/",
                          container, partition_revision_of(&table->sql->schema, container));
}

void
client_sql_tables_free(struct client_sql *sql)
{
    while (sql->tables != NULL) {
        struct remote_table *table = sql->tables;

        sql->tables = table->next;
        ftk_buffer_release(&table->survey);
        ftk_buffer_release(&table->paths);
        kiln_client_reply_free(table->described);
        ftk_free(table->columns);
        ftk_free(table);
    }
    partition_schema_release(&sql->schema);
}
