/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_search.c -- kiln index search, kiln index count: ranges of an index. */
#include <string.h>

#include "ftk/json.h"
#include "sql/sql_words.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_sql_options.h"
#include "utils/base/kiln_terminal.h"
#include "load/base/kiln_text.h"
#include "utils/formats/kiln_output.h"
#include "utils/formats/kiln_record_json.h"
#include "load/base/kiln_value.h"
#include "utils/mirror/kiln_mirror.h"

/* Places of values: the equal ones come first. */
enum { LOW = KILN_INDEX_PARTS_MAX, HIGH, PREFIX, VALUES_MAX };

enum { MATCHES_MAX = 8192 }; /* ids of a text search that are fetched together */

struct search {
    const struct utils_call *call;
    kiln_txn *txn;
    kiln_index_info index;
    kiln_index_range range;
    kiln_item values[VALUES_MAX];
    struct ftk_buffer scratch[VALUES_MAX]; /* what they borrow */
    const char *texts[VALUES_MAX];         /* their text forms; NULL: none is given */
    struct ftk_buffer words[VALUES_MAX];   /* those that differ from the arguments */
    uint64_t limit;                        /* entries */
    char after[2 * KILN_INDEX_POSITION_MAX + 1];
    size_t after_size;
    struct ftk_buffer line;
    struct utils_output output;
    kiln_record *record;
    const char *pattern; /* of a text search, which uses no cursor; else NULL */
    uint64_t ids[MATCHES_MAX], id_after;
    size_t id_count, id_next;
    const struct utils_session *session;
    struct utils_find *find; /* in place of a cursor, if the session has a mirror */
};

/* ---- the range ------------------------------------------------------------------------------- */

/* The engine has the type "any" for a column such as NUMERIC, so only SQL knows whether 007 means
 * 7 there.  Where SQL does not know either, the word stays as it is. */
static ftk_status
word_respell(struct search *search, const char *column, uint32_t place)
{
    const kiln_sql_options options = utils_sql_options();
    const char *text = search->texts[place];
    kiln_datum word = {KILN_TEXT, (uint32_t)strlen(text), .data = text};
    struct ftk_buffer *out = &search->words[place];
    char table[KILN_NAME_MAX + 1];
    kiln_sql *sql = NULL;
    ftk_status rc;

    FTK_TRY(kiln_container_name(search->txn, search->index.container, table, sizeof(table)));
    FTK_TRY(kiln_sql_open(search->session->db, &options, &sql));
    FTK_TRY(kiln_sql_use(sql, search->txn));
    if (sql_word_type_for(sql, table, column, &word) != KILN_OK)
        goto out;
    if (word.type == KILN_TEXT)
        ftk_buffer_printf(out, "\"%s\"", text);
    else if (word.type == KILN_INT)
        ftk_buffer_printf(out, "%" PRId64, word.integer);
    else
        load_value_write(out, &(kiln_item){.type = KILN_DOUBLE, .real = word.real});
    ftk_buffer_add(out, "", 1);
    FTK_TRY(ftk_buffer_status(out));
    search->texts[place] = (const char *)out->bytes;
out:
    kiln_sql_close(sql);
    return rc;
}

/* Is the word a value of a table's column, and does it begin as a number does? */
static bool
may_be_sql_number(const struct search *search, uint32_t part, uint32_t place)
{
    const kiln_index_part *about = &search->index.parts[part];
    const uint32_t transform = about->flags & KILN_TRANSFORM_MASK;

    if (search->index.container == 0 || about->path_count > 0 || place == PREFIX)
        return false;
    if (transform == KILN_WORDS || transform == KILN_TRIGRAMS)
        return false;
    return strspn(search->texts[place], "0123456789+-.") > 0;
}

/* A text as the value of a part; NULL is none. */
static ftk_status
value_take(struct search *search, const char *text, uint32_t part, uint32_t place)
{
    kiln_field_info field = {.size = sizeof(field)};
    ftk_status rc;

    if (text == NULL)
        return FTK_OK;
    if (part >= search->index.part_count)
        return FTK_FAIL(FTK_INVALID, "the index has no part %u for \"%s\"", part + 1, text);
    FTK_TRY(kiln_field_describe(search->txn, search->index.parts[part].field, &field));
    FTK_TRY(kiln_container_field_find(search->txn, search->index.container, field.name, NULL,
                                      &field.type));
    search->texts[place] = text;
    if (field.type == KILN_ANY && may_be_sql_number(search, part, place))
        FTK_TRY(word_respell(search, field.name, place));
    text = search->texts[place];
    rc = load_value_read(field.type, text, strlen(text), &search->scratch[place],
                         &search->values[place]);
    rc = load_error_at(rc, "%s", field.name);
out:
    return rc;
}

static bool
starts_with_text_keys(const kiln_index_info *index)
{
    uint32_t transform = index->parts[0].flags & KILN_TRANSFORM_MASK;

    return transform == KILN_WORDS || transform == KILN_TRIGRAMS;
}

/* One value for an index of words or trigrams is a text to search for. */
static const char *
pattern_of(const struct search *search)
{
    const struct utils_call *call = search->call;

    if (!starts_with_text_keys(&search->index) || call->argument_count != 3 ||
        search->index.container == 0 || utils_given(call, UTILS_KEYS) ||
        search->range.low_count + search->range.high_count > 0 || search->range.prefix.data != NULL)
        return NULL;
    return call->arguments[2];
}

static ftk_status
range_take(struct search *search)
{
    const struct utils_call *call = search->call;
    const char *to = call->values[UTILS_TO], *high = to != NULL ? to : call->values[UTILS_THROUGH];
    uint32_t equal_count = (uint32_t)call->argument_count - 2;
    kiln_index index;
    ftk_status rc;

    FTK_ASSERT(equal_count <= KILN_INDEX_PARTS_MAX);
    FTK_TRY(kiln_index_find(search->txn, call->arguments[1], &index));
    FTK_TRY(kiln_index_describe(search->txn, index, &search->index));
    for (uint32_t i = 0; i < equal_count; i++)
        FTK_TRY(value_take(search, call->arguments[2 + i], i, i));
    FTK_TRY(value_take(search, call->values[UTILS_FROM], equal_count, LOW));
    FTK_TRY(value_take(search, high, equal_count, HIGH));
    FTK_TRY(value_take(search, call->values[UTILS_PREFIX], equal_count, PREFIX));
    search->range = (kiln_index_range){.size = sizeof(search->range),
                                       .equal = search->values,
                                       .equal_count = equal_count,
                                       .low = &search->values[LOW],
                                       .low_count = utils_given(call, UTILS_FROM),
                                       .high = &search->values[HIGH],
                                       .high_count = high != NULL,
                                       .flags = to != NULL ? KILN_HIGH_EXCLUSIVE : 0,
                                       .prefix = search->values[PREFIX].data};
    if (utils_given(call, UTILS_PREFIX) && search->range.prefix.data == NULL)
        search->range.prefix.data = ""; /* the library refuses it for a part that has none */
    search->pattern = pattern_of(search);
    if (search->pattern != NULL && utils_given(call, UTILS_REVERSE))
        rc = FTK_FAIL(FTK_INVALID, "a text search cannot be reversed");
    else if (search->pattern != NULL && utils_given(call, UTILS_AFTER) &&
             !utils_mirror_is_partitioned(call->mirror) &&
             search->after_size != sizeof(uint64_t))
        rc = FTK_FAIL(FTK_INVALID, "--after: the token is not that of a text search");
out:
    return rc;
}

static struct utils_find_options
find_options(const struct search *search)
{
    const struct utils_call *call = search->call;
    const bool excludes_high = utils_given(call, UTILS_TO);

    return (struct utils_find_options){.index = call->arguments[1],
                                       .equal = search->texts,
                                       .equal_count = (size_t)call->argument_count - 2,
                                       .from = search->texts[LOW],
                                       .to = excludes_high ? search->texts[HIGH] : NULL,
                                       .through = excludes_high ? NULL : search->texts[HIGH],
                                       .prefix = call->values[UTILS_PREFIX],
                                       .is_text = search->pattern != NULL,
                                       .reverse = utils_given(call, UTILS_REVERSE),
                                       .keys = utils_given(call, UTILS_KEYS),
                                       .estimate = utils_given(call, UTILS_ESTIMATE),
                                       .limit = search->limit,
                                       .after = {search->after, search->after_size}};
}

/* ---- entries --------------------------------------------------------------------------------- */

/* Print and clear search->line, unless the call that has filled it failed. */
static ftk_status
line_print(struct search *search, ftk_status status)
{
    if (status == FTK_OK && search->line.size > 0)
        fwrite(search->line.bytes, 1, search->line.size, stdout);
    ftk_buffer_clear(&search->line);
    return status;
}

/* An entry has none of a group's members. */
static void
value_write(struct ftk_buffer *line, const kiln_item *value, bool is_json)
{
    if (value->type == KILN_GROUP)
        ftk_buffer_printf(line, "{}");
    else if (is_json)
        load_value_json(line, value);
    else if (value->type != 0)
        load_value_write(line, value);
}

static ftk_status
entry_write_json(struct search *search, uint64_t id, const char *container, const kiln_item *values)
{
    const kiln_item name = {.type = KILN_TEXT, .data = {container, strlen(container)}};
    struct ftk_buffer *line = &search->line;

    ftk_buffer_printf(line, "{\"id\":");
    utils_id_json(line, id);
    ftk_buffer_printf(line, ",\"container\":");
    load_value_json(line, &name);
    for (uint32_t i = 0; i < search->index.part_count; i++) {
        ftk_buffer_printf(line, i == 0 ? ",\"values\":[" : ",");
        value_write(line, &values[i], true);
    }
    ftk_buffer_printf(line, "]}\n");
    return line_print(search, ftk_buffer_status(line));
}

/* An entry without its record: id, container and values. */
static ftk_status
entry_write(struct search *search, uint64_t id, kiln_container container, const kiln_item *values)
{
    char name[KILN_NAME_MAX + 1];
    ftk_status rc = kiln_container_name(search->txn, container, name, sizeof(name));

    if (rc != FTK_OK || utils_given(search->call, UTILS_JSON))
        return rc != FTK_OK ? rc : entry_write_json(search, id, name, values);
    printf("%" PRIu64 "\t", id);
    load_write_escaped(stdout, name, strlen(name));
    for (uint32_t i = 0; i < search->index.part_count; i++) {
        ftk_buffer_clear(&search->line);
        value_write(&search->line, &values[i], false);
        FTK_TRY(ftk_buffer_status(&search->line));
        putchar('\t');
        load_write_escaped(stdout, search->line.bytes, search->line.size);
    }
    putchar('\n');
out:
    return rc;
}

/* The next record of a text search.  Its token is search->id_after, big-endian. */
static ftk_status
match_step(struct search *search, uint64_t *id_out)
{
    kiln_slice text = {search->pattern, strlen(search->pattern)};
    ftk_status rc = FTK_OK;

    if (search->id_next == MATCHES_MAX) {
        search->id_next = 0;
        search->id_count = MATCHES_MAX;
        FTK_TRY(kiln_index_search(search->txn, search->index.index, text, search->id_after,
                                  search->ids, &search->id_count));
    }
    if (search->id_next == search->id_count)
        FTK_TRY(FTK_ANSWER(FTK_NOTFOUND, "no further record"));
    *id_out = search->id_after = search->ids[search->id_next++];
out:
    return rc;
}

static ftk_status
matches_count(struct search *search, uint64_t *count_out)
{
    uint64_t id;
    ftk_status rc;

    search->id_next = MATCHES_MAX;
    while ((rc = match_step(search, &id)) == FTK_OK)
        ++*count_out;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* `cursor` is NULL in a text search. */
static ftk_status
cursor_step(struct search *search, kiln_index_cursor *cursor, uint64_t *id_out,
            kiln_container *container_out, kiln_item values_out[KILN_INDEX_PARTS_MAX])
{
    *container_out = search->index.container;
    if (search->find != NULL)
        return utils_find_next(search->find, id_out, container_out, values_out);
    if (cursor == NULL)
        return match_step(search, id_out);
    return (utils_given(search->call, UTILS_REVERSE) ? kiln_index_cursor_prev
                                                     : kiln_index_cursor_next)(
        cursor, id_out, container_out, values_out, search->index.part_count);
}

/* The limit is reached: if an entry follows, say how to go on. */
static ftk_status
token_write(struct search *search, kiln_index_cursor *cursor)
{
    uint8_t position[KILN_INDEX_POSITION_MAX];
    kiln_item values[KILN_INDEX_PARTS_MAX];
    kiln_container container;
    uint64_t id;
    size_t size = sizeof(search->id_after);
    ftk_status rc;

    ftk_put_be64(position, search->id_after);
    if (search->find != NULL) {
        kiln_slice found = utils_find_position(search->find);

        size = found.size < sizeof(position) ? found.size : sizeof(position);
        if (size > 0)
            memcpy(position, found.data, size);
    } else if (cursor != NULL) {
        FTK_TRY(kiln_index_cursor_position(cursor, position, sizeof(position), &size));
    }
    FTK_TRY(cursor_step(search, cursor, &id, &container, values));
    search->after[load_put_hex(search->after, position, size)] = 0;
    if (!utils_given(search->call, UTILS_JSON))
        utils_complain(search->call, "more results: --after %s", search->after);
    else if (!ftk_json_print(stdout, json_pack("{ss}", "$after", search->after), JSON_COMPACT))
        rc = FTK_FAIL(FTK_NOMEM, "out of memory for JSON");
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* With --keys the entry's values stand for the record, which is not read. */
static ftk_status
record_take(struct search *search, uint64_t id, kiln_container container, const kiln_item *values)
{
    ftk_status rc = FTK_OK;

    if (!utils_given(search->call, UTILS_KEYS))
        return search->find != NULL
                   ? utils_find_record(search->find, container, search->record)
                   : (ftk_status)kiln_record_get(search->txn, container, id, search->record);
    kiln_record_clear(search->record);
    for (uint32_t i = 0; i < search->index.part_count && rc == FTK_OK; i++)
        if (values[i].type != 0 &&
            (values[i].type != KILN_BYTES ||
             (search->index.parts[i].flags & KILN_TRANSFORM_MASK) == 0)) /* no sort key */
            rc = load_value_append(search->record, search->index.parts[i].field, &values[i]);
    return rc;
}

static ftk_status
entry_visit(struct search *search, uint64_t id, kiln_container container, const kiln_item *values,
            bool measuring)
{
    const struct utils_call *call = search->call;
    ftk_status rc;

    ftk_buffer_clear(&search->line);
    if (utils_given(call, UTILS_KEYS) && !utils_given(call, UTILS_CSV) &&
        !utils_given(call, UTILS_HUMAN) && !utils_given(call, UTILS_FIELDS))
        return entry_write(search, id, container, values);
    FTK_TRY(record_take(search, id, container, values));
    if (measuring)
        rc = utils_output_measure(&search->output, search->txn, search->record);
    else
        rc = line_print(search, utils_output_record(&search->output, search->txn, search->record,
                                                    id, &search->line));
out:
    return rc;
}

/* One pass over the range: it finds the columns, or writes the entries. */
static ftk_status
entries_visit(struct search *search, bool measuring)
{
    kiln_item values[KILN_INDEX_PARTS_MAX];
    const struct utils_find_options options = find_options(search);
    kiln_index_cursor *cursor = NULL;
    kiln_container container;
    uint64_t id, left = search->limit;
    ftk_status rc;

    search->id_next = MATCHES_MAX;
    search->id_after = search->after_size > 0 ? ftk_get_be64((const uint8_t *)search->after) : 0;
    if (search->pattern == NULL)
        FTK_TRY(kiln_index_cursor_open_range(search->txn, search->index.index, &search->range,
                                             &cursor));
    if (search->call->mirror != NULL)
        FTK_TRY(utils_find_open(search->session, &options, &search->find));
    else if (cursor != NULL && utils_given(search->call, UTILS_AFTER))
        FTK_TRY(load_error_at(kiln_index_cursor_resume(cursor, search->after, search->after_size),
                              "--after"));
    if (!measuring)
        FTK_TRY(line_print(search, utils_output_begin(&search->output, &search->line)));
    for (; left > 0 && !ferror(stdout); left--) {
        FTK_TRY(utils_interrupt_status());
        rc = cursor_step(search, cursor, &id, &container, values);
        if (rc == FTK_NOTFOUND)
            break;
        FTK_TRY(rc != FTK_OK ? rc : entry_visit(search, id, container, values, measuring));
    }
    ftk_buffer_clear(&search->line);
    FTK_TRY(line_print(search, utils_output_end(&search->output, &search->line)));
    if (left == 0 && !measuring)
        rc = token_write(search, cursor);
out:
    kiln_index_cursor_close(cursor);
    utils_find_close(search->find);
    search->find = NULL;
    return rc;
}

static ftk_status
entries_write(struct search *search)
{
    const char *list = search->call->values[UTILS_FIELDS];
    ftk_status rc;

    FTK_TRY(kiln_record_new(&search->record));
    if (list != NULL)
        FTK_TRY(utils_output_select(&search->output, search->txn, search->index.container, list));
    if (utils_output_needs_measuring(&search->output))
        FTK_TRY(entries_visit(search, true));
    rc = entries_visit(search, false);
out:
    return rc;
}

/* ---- the commands ---------------------------------------------------------------------------- */

static int
options_take(const struct utils_call *call, struct search *search)
{
    static const struct ftk_number_rule limit = {FTK_NUMBER_COUNT, 0, INT64_MAX};
    const char *after = call->values[UTILS_AFTER];

    if (!utils_output_options(call, &search->output))
        return UTILS_USAGE;
    if (utils_given(call, UTILS_TO) && utils_given(call, UTILS_THROUGH))
        return utils_usage_fault(call, "--to and --through cannot be combined");
    if (after != NULL && (strlen(after) >= sizeof(search->after) ||
                          !load_read_hex(memcpy(search->after, after, strlen(after)), strlen(after),
                                         &search->after_size)))
        return utils_usage_fault(call, "--after needs the token printed by a search with --limit");
    return utils_number(call, UTILS_LIMIT, limit, &search->limit) ? UTILS_OK : UTILS_USAGE;
}

/* count_out NULL: the entries are written. */
static int
search_run(const struct utils_call *call, uint64_t *count_out)
{
    struct search search = {.call = call, .index.size = sizeof(search.index), .limit = UINT64_MAX};
    struct utils_find_options options;
    struct utils_session session;
    ftk_status status;
    int result = options_take(call, &search);

    if (result == UTILS_OK)
        result = utils_begin_database(call, KILN_READ, &session);
    if (result != UTILS_OK)
        return result;
    search.session = &session;
    search.txn = session.txn;
    status = range_take(&search);
    options = find_options(&search);
    if (status == FTK_OK && count_out == NULL)
        status = entries_write(&search);
    else if (status == FTK_OK && session.mirror != NULL)
        status = utils_find_count(session.mirror, &options, count_out);
    else if (status == FTK_OK && search.pattern != NULL)
        status = matches_count(&search, count_out);
    else if (status == FTK_OK && utils_given(call, UTILS_ESTIMATE))
        status =
            kiln_index_range_estimate(search.txn, search.index.index, &search.range, count_out);
    else if (status == FTK_OK)
        status = kiln_index_range_count(search.txn, search.index.index, &search.range, count_out);
    for (size_t i = 0; i < VALUES_MAX; i++) {
        ftk_buffer_release(&search.scratch[i]);
        ftk_buffer_release(&search.words[i]);
    }
    ftk_buffer_release(&search.line);
    utils_output_release(&search.output);
    kiln_record_free(search.record);
    return utils_end_with(call, &session, status);
}

int
utils_index_search(const struct utils_call *call)
{
    return search_run(call, NULL);
}

int
utils_index_count(const struct utils_call *call)
{
    uint64_t count = 0;
    int result = search_run(call, &count);

    return result != UTILS_OK ? result : utils_number_print(call, "count", count);
}
