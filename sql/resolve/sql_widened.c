/* SPDX-License-Identifier: Apache-2.0 */
/* sql/resolve/sql_widened.c -- see sql/resolve/sql_widened.h. */
#include "sql/resolve/sql_widened.h"

#include "sql/read/sql_forms.h"
#include "sql/resolve/sql_using.h"
#include "sql/resolve/sql_varying.h"

#define COMPARING                                                                                  \
    (TREE_BIT(TREE_COMPARE) | TREE_BIT(TREE_BETWEEN) | TREE_BIT(TREE_IN) | TREE_BIT(TREE_CASE) |   \
     TREE_BIT(TREE_CALL))

enum { FAR_TIME = KILN_ANY }; /* the class of instants that read as counts */
enum { SHOWN_AS_TEXT = 1 << KILN_DATETIME | 1 << KILN_GROUP };
enum { SUBJECTS_MAX = 4 };

/* A class is named by a kiln_type, and KILN_INT stands for all numbers.  The first test that is
 * true decides.  In a test, @ is the value. */
static const struct class {
    uint32_t type;
    const char *test;
    const char *cast; /* NULL: it has none */
    enum sql_tag tag; /* of the values that pass the test and are no twins */
} classes[] = {
    {KILN_BOOL, "+@ IN (0, 1) AND typeof(@) = 'integer'", "NUMERIC", SQL_TAG_BOOLEAN},
    {KILN_INT, "+@ < ''", "NUMERIC", SQL_TAG_NONE},
    {KILN_DATETIME,
     "CASE length(@) WHEN 19 THEN @ GLOB '?\?\?\?-?\?-?? ??:??:?\?' WHEN 26 THEN "
     "@ GLOB '?\?\?\?-?\?-?? ??:??:??.*' AND @ NOT GLOB '*.000000' END AND typeof(@) = 'text'",
     "TEXT", SQL_TAG_INSTANT},
    {FAR_TIME,
     "length(@) > 17 AND CAST(@ AS INTEGER) || '' = +@ AND "
     "CAST(@ AS INTEGER) NOT BETWEEN -62167219200000000 AND 253402300799999999",
     "TEXT", SQL_TAG_INSTANT},
    {KILN_GROUP, "@ GLOB '{*' AND CASE WHEN json_valid(@) THEN json(@) = +@ END", NULL,
     SQL_TAG_OBJECT},
    {KILN_TEXT, "typeof(@) = 'text'", "TEXT", SQL_TAG_NONE}};
enum { CLASS_COUNT = sizeof(classes) / sizeof(*classes) };

/* One value of an operand, which may be a row value or a query. */
struct part {
    const struct sql_node *node; /* the value; or the query or table that has it as a column */
    uint32_t place, width;       /* of that column; a value has the width 0 */
    struct sql_origin origin;
};

/* A widened part whose class matters. */
struct subject {
    struct part part;
    uint32_t classes;               /* a set of types */
    const struct sql_node *operand; /* the only one, if it may be written twice; otherwise NULL */
    const struct class *chosen;     /* for the copy that is being written; NULL: any other value */
};

struct comparison {
    const struct sql_node *node;
    struct subject subjects[SUBJECTS_MAX];
    uint32_t count;
};

struct writer {
    struct sql_tracer *tracer;
    struct sql_edits edits;
    sqlite3_str *text;          /* the template for one comparison */
    sql_widened_visitor *visit; /* for sql_widened_pairs_each */
    void *context;
};

/* ---- which conversions matter ---------------------------------------------------------------- */

static uint32_t
types_of(const struct sql_origin *origin)
{
    if (origin->widened.column != NULL && !origin->mixed && origin->has_affinity)
        return origin->widened.types | ((origin->widened.types & SHOWN_AS_TEXT) != 0) << KILN_TEXT;
    if (origin->types == 0 || (origin->types & SQL_TYPES_NUMERIC) != 0)
        return UINT32_MAX;
    return origin->types;
}

static bool
has_numeric_affinity(const struct sql_origin *origin)
{
    const uint32_t numeric = SQL_TYPES_NUMBER | SQL_TYPES_NUMERIC | 1 << KILN_BOOL;

    return origin->has_affinity && origin->widened.column == NULL && origin->types != 0 &&
           (origin->types & ~numeric) == 0;
}

/* The classes that convert a literal text. */
static uint32_t
literal_classes(const struct sql_node *literal)
{
    char word[SQL_NAME_BYTES];
    uint32_t found = 0;
    int64_t parsed;

    if (!sql_token_name(literal->name, word))
        return UINT32_MAX;
    const kiln_datum text = {KILN_TEXT, (uint32_t)strlen(word), .data = word};

    if (sql_may_be_number(&text))
        found |= 1 << KILN_INT;
    if (sql_boolean_parse(word, text.size, &parsed))
        found |= 1 << KILN_BOOL;
    if (sql_time_parse(word, text.size, &parsed))
        found |= 1 << KILN_DATETIME;
    if (sql_may_be_json(&text))
        found |= 1 << KILN_GROUP;
    return found;
}

/* The classes of `own` that may convert the other operand.  `other_value` may be NULL. */
static uint32_t
classes_find(const struct sql_origin *own, const struct sql_origin *other,
             const struct sql_node *other_value)
{
    const uint32_t held = own->widened.types, types = types_of(other);
    const bool is_converted = sql_conversion_of(other->column) != SQL_CONVERTS_NOTHING;
    uint32_t found = 0;

    if (own->widened.column == NULL || has_numeric_affinity(other))
        return 0;
    if ((types & 1 << KILN_TEXT) != 0 && !is_converted)
        found = 1 << KILN_INT | 1 << KILN_BOOL | 1 << KILN_DATETIME | 1 << KILN_GROUP;
    if (other_value != NULL && other_value->kind == TREE_STRING)
        found = literal_classes(other_value);
    if ((types & (SQL_TYPES_NUMBER | 1 << KILN_BOOL)) != 0 && own->has_affinity &&
        !other->has_affinity)
        found |= 1 << KILN_TEXT | 1 << KILN_DATETIME;
    if (!own->has_affinity)
        found &= ~(1U << KILN_INT);
    if (own->collated || other->collated)
        found &= ~(1U << KILN_DATETIME);
    found &= held | ((held & (1 << KILN_DOUBLE | 1 << KILN_BOOL)) != 0) << KILN_INT |
             ((held & 1 << KILN_DATETIME) != 0) << KILN_TEXT;
    if ((found & 1 << KILN_DATETIME) != 0)
        found |= 1 << FAR_TIME;
    return found;
}

static kiln_status
refuse(kiln_sql *sql, const struct sql_origin *origin, const char *where, const char *remedy)
{
    return sql_fail(
        sql, KILN_UNSUPPORTED,
        "cannot compare column %s.%s %s, because it has had values of several types; %s",
        origin->widened.table->name, origin->widened.column->name, where, remedy);
}

bool
sql_widened_converts(const struct sql_origin *own, const struct sql_origin *other)
{
    return classes_find(own, other, NULL) != 0;
}

kiln_status
sql_widened_join_check(kiln_sql *sql, const struct sql_origin *own, const struct sql_origin *other)
{
    if (!sql_widened_converts(own, other))
        return KILN_OK;
    return refuse(sql, own, "in USING or NATURAL", "use ON");
}

/* A compound query applies no affinity, and values of one column are never converted. */
uint8_t
sql_widened_compound_tags(const struct sql_origin *own, const struct sql_origin *other,
                          const struct sql_node *other_value)
{
    struct sql_origin plain = *own;

    plain.has_affinity = false;
    if (other->widened.column != NULL)
        return 0;
    return sql_tags_of_types(classes_find(&plain, other, other_value));
}

/* ---- the pairs of values that a node compares ------------------------------------------------ */

typedef kiln_status pair_visitor(struct writer *writer, struct comparison *comparison,
                                 const struct part *left, const struct part *right);

/* part->node is NULL if the operand has no such part. */
static kiln_status
part_find(struct sql_tracer *tracer, const struct sql_node *operand, uint32_t place,
          struct part *part)
{
    const struct sql_node *bare = sql_node_bare(operand), *up = operand->parent;
    struct sql_origins columns = {0};
    kiln_status rc = KILN_OK;

    *part = (struct part){0};
    if (bare->kind == TREE_SOURCE)
        SQL_TRY(sql_origins_of_source(tracer, &tracer->sources.items[bare->number], &columns));
    if (bare->kind == TREE_QUERY)
        SQL_TRY(sql_origins_of_query(tracer, bare, &columns));
    if (columns.count > 1 || (up->kind == TREE_IN && operand == up->last)) {
        if (place < columns.count)
            *part = (struct part){bare, place, columns.count, columns.items[place]};
        goto out;
    }
    part->node = bare->kind == TREE_ROW ? bare->first : operand;
    for (; place > 0 && part->node != NULL; place--)
        part->node = bare->kind == TREE_ROW ? part->node->next : NULL;
    if (part->node != NULL)
        rc = sql_origin_find(tracer, part->node, &part->origin);
out:
    return rc;
}

static kiln_status
operand_visit(struct writer *writer, struct comparison *comparison, const struct sql_node *operand,
              pair_visitor *visit)
{
    const struct sql_node *node = comparison->node;
    const bool is_listed = operand->parent->kind == TREE_ROW && operand->kind != TREE_ROW;
    struct part left, right;
    kiln_status rc;

    for (uint32_t place = 0;; place++) {
        SQL_TRY(part_find(writer->tracer, node->first, place, &left));
        SQL_TRY(part_find(writer->tracer, operand, place, &right));
        if (left.node == NULL || right.node == NULL)
            break;
        left.origin.has_affinity &= node->kind != TREE_CALL;
        right.origin.has_affinity &= node->kind != TREE_CALL && !is_listed;
        SQL_TRY(visit(writer, comparison, &left, &right));
    }
out:
    return rc;
}

static kiln_status
pairs_visit(struct writer *writer, struct comparison *comparison, pair_visitor *visit)
{
    static const char *const nullif[] = {"nullif", NULL};
    const struct sql_node *node = comparison->node;
    kiln_status rc = KILN_OK;

    if ((TREE_BIT(node->kind) & COMPARING) == 0 || !sql_node_is_value(node->first))
        return rc;
    if (node->kind == TREE_CALL && !sql_node_calls(node, nullif))
        return rc;
    const bool has_list = node->kind == TREE_IN && node->last->kind == TREE_ROW;

    for (const struct sql_node *at = has_list ? node->last->first : node->first->next;
         at != NULL && at->kind != TREE_ELSE && rc == KILN_OK; at = at->next)
        rc = operand_visit(writer, comparison, at->kind == TREE_WHEN ? at->first : at, visit);
    return rc;
}

static kiln_status
subject_add(kiln_sql *sql, struct comparison *comparison, const struct part *own,
            const struct part *other)
{
    const uint32_t found = classes_find(&own->origin, &other->origin, other->node);
    const struct sql_node *node = comparison->node;
    struct subject *at = comparison->subjects, *end = at + comparison->count;

    if (found == 0)
        return KILN_OK;
    if (own->width > 0 && (node->kind != TREE_IN || own->node != node->last))
        return refuse(sql, &own->origin, "as a part of a subquery's row", "use EXISTS");
    while (at != end && (at->part.node != own->node || at->part.place != own->place))
        at++;
    if (at == comparison->subjects + SUBJECTS_MAX)
        return refuse(sql, &own->origin, "together with four others of its kind",
                      "compare each by itself");
    if (at == end)
        comparison->subjects[comparison->count++] = (struct subject){.part = *own};
    const bool is_simple = other->node->kind == TREE_PARAMETER || other->node->kind == TREE_COLUMN;

    at->classes |= found;
    at->operand = at == end && own->width == 0 && is_simple ? other->node : NULL;
    return KILN_OK;
}

static kiln_status
subjects_add(struct writer *writer, struct comparison *comparison, const struct part *left,
             const struct part *right)
{
    kiln_sql *sql = writer->tracer->sources.sql;
    const kiln_status rc = subject_add(sql, comparison, left, right);

    return rc == KILN_OK ? subject_add(sql, comparison, right, left) : rc;
}

/* ---- copies ---------------------------------------------------------------------------------- */

static void
node_write(struct writer *writer, const struct sql_node *node)
{
    sqlite3_str_appendf(writer->text, " @%u ", sql_hole(&writer->edits, node));
}

/* Writes a text in which @ stands for the part.  A column of a query is that of kiln$rows. */
static void
pattern_write(struct writer *writer, const char *pattern, const struct part *part)
{
    for (const char *at; (at = strchr(pattern, '@')) != NULL; pattern = at + 1) {
        sqlite3_str_append(writer->text, pattern, (int)(at - pattern));
        if (part->width == 0)
            sqlite3_str_appendf(writer->text, "(@%u)", sql_hole(&writer->edits, part->node));
        else
            sqlite3_str_appendf(writer->text, "(c%u)", part->place);
    }
    sqlite3_str_appendall(writer->text, pattern);
}

/* Writes the test for a class.  It needs the tag only if the subject may have twins. */
static void
test_write(struct writer *writer, const struct subject *subject, const struct class *class)
{
    const struct sql_origin *origin = &subject->part.origin;
    const unsigned tags = sql_tags_of_types(origin->widened.types);

    pattern_write(writer, class->test, &subject->part);
    if (class->tag == SQL_TAG_NONE || (tags >> class->tag & 2) == 0)
        return;
    writer->tracer->sources.sql->seen |= SQL_SEEN_TAGS;
    pattern_write(writer, " AND " SQL_IS_FUNCTION "(@", &subject->part);
    sqlite3_str_appendf(writer->text, ", %d, %d, '%q.%q'", class->tag,
                        sql_tags_of_types(origin->widened.other_types), origin->widened.table->name,
                        origin->widened.column->name);
    if (subject->operand != NULL)
        pattern_write(writer, ", @", &(struct part){.node = subject->operand});
    sqlite3_str_appendall(writer->text, ")");
}

/* Writes the subject as a column of the chosen class would have it. */
static void
subject_write(struct writer *writer, const struct subject *subject)
{
    const struct sql_origin *origin = &subject->part.origin;
    const struct class *class = subject->chosen;
    const bool casts = class->cast != NULL && origin->has_affinity;

    sqlite3_str_appendall(writer->text, " ");
    sql_type_note(origin->widened.table, origin->widened.column,
                  class->type == FAR_TIME ? KILN_DATETIME : (kiln_type) class->type, writer->text);
    pattern_write(writer, casts ? "CAST(@ AS " : "@", &subject->part);
    sqlite3_str_appendf(writer->text, casts ? "%s)) " : ") ", class->cast);
}

/* NULL: the node, or that column of it, is no subject, or has no class in this copy. */
static const struct subject *
subject_find(const struct comparison *comparison, const struct sql_node *node, uint32_t place)
{
    for (uint32_t i = 0; i < comparison->count; i++) {
        const struct subject *at = &comparison->subjects[i];

        if (at->chosen != NULL && at->part.node == node &&
            (at->part.place == place || place == UINT32_MAX))
            return at;
    }
    return NULL;
}

/* Opens a query on kiln$rows, which has the rows of a query, a table or a list. */
static void
rows_open(struct writer *writer, const struct sql_node *rows, uint32_t width)
{
    for (uint32_t i = 0; i < width; i++)
        sqlite3_str_appendf(writer->text, "%sc%u", i > 0 ? ", " : " (WITH kiln$rows(", i);
    sqlite3_str_appendall(writer->text, ") AS (");
    if (rows->kind == TREE_ROW) {
        SQL_EACH_CHILD (at, rows)
            pattern_write(writer, at == rows->first ? "VALUES @" : ", @",
                          &(struct part){.node = at});
    } else {
        sqlite3_str_appendall(writer->text, "SELECT * FROM ");
        node_write(writer, rows);
    }
    sqlite3_str_appendall(writer->text, ") SELECT ");
}

/* Writes those rows of a query that have the chosen classes. */
static void
rows_write(struct writer *writer, const struct comparison *comparison, const struct part *column)
{
    const struct subject *subject;

    rows_open(writer, column->node, column->width);
    for (uint32_t i = 0; i < column->width; i++) {
        sqlite3_str_appendall(writer->text, i > 0 ? ", " : "");
        if ((subject = subject_find(comparison, column->node, i)) != NULL)
            subject_write(writer, subject);
        else
            sqlite3_str_appendf(writer->text, "c%u", i);
    }
    sqlite3_str_appendall(writer->text, " FROM kiln$rows WHERE 1");
    for (uint32_t i = 0; i < column->width; i++) {
        if ((subject = subject_find(comparison, column->node, i)) == NULL)
            continue;
        sqlite3_str_appendall(writer->text, " AND ");
        test_write(writer, subject, subject->chosen);
    }
    sqlite3_str_appendall(writer->text, ") ");
}

/* NOLINTBEGIN(misc-no-recursion): the parser limits the depth, and SUBJECTS_MAX the choices */
/* Writes a node of the comparison, with the chosen classes. */
static void
copy_write(struct writer *writer, const struct comparison *comparison, const struct sql_node *node)
{
    const struct sql_span tail = sql_node_tail(node);
    const struct sql_node *previous = NULL;

    SQL_EACH_CHILD (at, node) {
        const struct subject *subject = subject_find(comparison, at, UINT32_MAX);
        const bool is_hole = sql_node_is_value(at) || at->kind == TREE_SOURCE;
        const struct sql_span lead = sql_node_lead(at, previous);

        sqlite3_str_appendf(writer->text, "%.*s ", SQL_SPAN(lead));
        previous = at;
        if (subject != NULL && subject->part.width == 0)
            subject_write(writer, subject);
        else if (subject != NULL)
            rows_write(writer, comparison, &subject->part);
        else if (is_hole && sql_node_bare(at)->kind != TREE_ROW)
            node_write(writer, at);
        else
            copy_write(writer, comparison, at);
    }
    sqlite3_str_appendf(writer->text, "%.*s ", SQL_SPAN(tail));
}

/* Is it the class of all values that pass no earlier test, apart from NULL? */
static bool
is_rest(const struct subject *subject, const struct class *class)
{
    const bool has_bytes = (subject->part.origin.widened.types & 1 << KILN_BYTES) != 0;

    return class->type == KILN_TEXT && (subject->classes & 1 << KILN_INT) != 0 && !has_bytes;
}

/* Writes a copy for each choice of classes for the subjects from `first` on. */
static void
choice_write(struct writer *writer, struct comparison *comparison, uint32_t first)
{
    SQL_ASSERT(first <= comparison->count);
    if (first == comparison->count || first == SUBJECTS_MAX) {
        copy_write(writer, comparison, comparison->node);
        return;
    }
    struct subject *subject = &comparison->subjects[first];
    const bool has_rows = subject->part.width > 0;

    sqlite3_str_appendall(writer->text, has_rows ? " (" : " (CASE");
    for (const struct class *class = classes; class < classes + CLASS_COUNT; class ++) {
        if ((subject->classes & 1U << class->type) == 0)
            continue;
        if (!has_rows) {
            sqlite3_str_appendall(writer->text, " WHEN ");
            if (is_rest(subject, class))
                sqlite3_str_appendall(writer->text, "1");
            else
                test_write(writer, subject, class);
            sqlite3_str_appendall(writer->text, " THEN ");
        }
        subject->chosen = class;
        choice_write(writer, comparison, first + 1);
        if (has_rows)
            sqlite3_str_appendall(writer->text, comparison->node->negated ? " AND " : " OR ");
    }
    subject->chosen = NULL;
    sqlite3_str_appendall(writer->text, has_rows ? "" : " ELSE ");
    choice_write(writer, comparison, first + 1);
    sqlite3_str_appendall(writer->text, has_rows ? ") " : " END) ");
}
/* NOLINTEND(misc-no-recursion) */

/* ---- conditions that a table can serve ------------------------------------------------------- */

/* An older SQLite lets a hint in the ON of an outer join filter the outer table. */
static bool
may_search(const struct writer *writer, const struct sql_node *node, const struct part *column)
{
    const struct sql_node *clause = sql_node_clause(node);
    const uint8_t joins = writer->tracer->sources.tree->joins;

    if (column->origin.source == NULL || sql_node_bare(column->node)->kind != TREE_COLUMN)
        return false;
    if (clause->kind != TREE_ON || column->origin.source->node->next == clause)
        return true;
    SQL_EACH_CHILD (at, clause->parent)
        if (at->next == clause)
            return (at->op & TREE_LEFT) == 0 && (joins & TREE_RIGHT) == 0;
    return false;
}

static bool
has_collation(const struct sql_origin *origin, bool may_fold)
{
    const char *name = origin->column != NULL ? origin->column->collation : NULL;

    if (name == NULL || sqlite3_stricmp(name, "BINARY") == 0)
        return origin->collated;
    return origin->collated || !may_fold ||
           (sqlite3_stricmp(name, "NOCASE") != 0 && sqlite3_stricmp(name, "RTRIM") != 0);
}

/* Has the operand the same forms for all values of a widened column? */
static bool
has_forms(const struct sql_origin *origin)
{
    return !origin->has_affinity || origin->types == 1 << KILN_TEXT;
}

static void
hint_write(struct writer *writer, const struct comparison *comparison, const struct part *column,
           const struct part *operand, bool is_left)
{
    const bool converts = column->origin.widened.column != NULL && has_forms(&operand->origin);

    if (!may_search(writer, comparison->node, column) || has_collation(&column->origin, true))
        return;
    if (operand->origin.collated || (!is_left && has_collation(&operand->origin, false)))
        return;
    pattern_write(writer,
                  converts ? " AND " SQL_CONVERTS_FUNCTION "(@, "
                           : " AND " SQL_CONVERTED_FUNCTION "(@, ",
                  column);
    pattern_write(writer, "@)", operand);
}

static kiln_status
hints_write(struct writer *writer, struct comparison *comparison, const struct part *left,
            const struct part *right)
{
    if (left->width + right->width > 0)
        return KILN_OK;
    if (classes_find(&left->origin, &right->origin, right->node) == 0 &&
        classes_find(&right->origin, &left->origin, left->node) == 0) { /* in a row value */
        pattern_write(writer, " AND @ = ", left);
        pattern_write(writer, "@", right);
    } else {
        hint_write(writer, comparison, left, right, true);
        hint_write(writer, comparison, right, left, false);
    }
    return KILN_OK;
}

/* Writes `AND n IN (the forms of all its operands)`. */
static kiln_status
forms_write(struct writer *writer, const struct comparison *comparison)
{
    static const struct {
        int type, form;
    } others[] = {
        {KILN_BOOL, SQL_FORM_BOOLEAN}, {KILN_DATETIME, SQL_FORM_INSTANT}, {KILN_GROUP, SQL_FORMS}};
    const struct subject *subject = comparison->subjects;
    const struct sql_origin *origin = &subject->part.origin;
    const struct sql_node *rows = comparison->node->last;
    struct part column = {.origin = {.types = 1 << KILN_TEXT}};
    kiln_status rc = KILN_OK;

    if (comparison->count > 1 || subject->part.node != comparison->node->first)
        return rc;
    if (rows->kind != TREE_ROW)
        SQL_TRY(part_find(writer->tracer, rows, 0, &column));
    if (!origin->has_affinity || origin->collated || sql_node_has(rows, TREE_COLLATE))
        return rc;
    if (rows->kind == TREE_ROW && sql_node_has(rows, TREE_COLUMN)) /* it differs for each row */
        return rc;
    if (!has_forms(&column.origin) || column.origin.widened.column != NULL)
        return rc;
    pattern_write(writer, " AND @ IN", &subject->part);
    rows_open(writer, rows, 1);
    sqlite3_str_appendf(writer->text, "iif(column1 < %d, " SQL_FORM_FUNCTION "(c0, column1), ",
                        SQL_FORMS);
    if ((subject->classes & 1 << KILN_GROUP) != 0) {
        const struct sql_column group = {.name = origin->widened.column->name, .type = KILN_GROUP};

        sqlite3_str_appendf(writer->text, SQL_STORED_FUNCTION "(c0%z",
                            sql_stored_arguments(origin->widened.table, &group, 0));
    } else {
        sqlite3_str_appendall(writer->text, "NULL");
    }
    sqlite3_str_appendf(writer->text, ") FROM kiln$rows CROSS JOIN (VALUES (%d), (%d)",
                        SQL_FORM_SAME, SQL_FORM_AFFINITY);
    for (size_t i = 0; i < sizeof(others) / sizeof(*others); i++)
        if ((subject->classes & 1 << others[i].type) != 0)
            sqlite3_str_appendf(writer->text, ", (%d)", others[i].form);
    sqlite3_str_appendall(writer->text, "))");
out:
    return rc;
}

/* A second evaluation of a random operand would lose rows. */
static bool
may_vary(kiln_sql *sql, const struct sql_node *node)
{
    SQL_EACH_NODE (call, node, TREE_BIT(TREE_CALL))
        if (sql_node_calls_random(call) || sql_call_varies(sql, call))
            return true;
    return false;
}

static kiln_status
comparison_replace(struct writer *writer, struct comparison *comparison)
{
    const struct sql_node *node = comparison->node;
    const bool has_hints =
        sql_node_clause(node) != NULL && !may_vary(writer->tracer->sources.sql, node);
    kiln_status rc = KILN_OK;

    writer->text = sqlite3_str_new(NULL);
    sqlite3_str_appendall(writer->text, "(" SQL_WIDENED_MARK);
    choice_write(writer, comparison, 0);
    if (has_hints && node->kind == TREE_COMPARE && node->op == SQLITE_INDEX_CONSTRAINT_EQ)
        rc = pairs_visit(writer, comparison, hints_write);
    if (has_hints && node->kind == TREE_IN && !node->negated)
        rc = forms_write(writer, comparison);
    sqlite3_str_appendall(writer->text, ")");
    sql_edit_replace(&writer->edits, node, sqlite3_str_finish(writer->text));
    return rc;
}

/* ---- statements ------------------------------------------------------------------------------ */

static kiln_status
pair_report(const struct writer *writer, const struct sql_node *node, const struct part *own,
            const struct part *other)
{
    const struct sql_widened_pair pair = {node,
                                          &own->origin,
                                          &other->origin,
                                          own->width == 0 ? own->node : NULL,
                                          other->width == 0 ? other->node : NULL,
                                          classes_find(&own->origin, &other->origin, other->node)};

    return pair.classes != 0 ? writer->visit(writer->context, &pair) : KILN_OK;
}

static kiln_status
pairs_report(struct writer *writer, struct comparison *comparison, const struct part *left,
             const struct part *right)
{
    const kiln_status rc = pair_report(writer, comparison->node, left, right);

    return rc == KILN_OK ? pair_report(writer, comparison->node, right, left) : rc;
}

static kiln_status
joined_report(void *context, const struct sql_node *join, const struct sql_origin *own,
              const struct sql_origin *other)
{
    return pair_report(context, join, &(struct part){.origin = *own},
                       &(struct part){.origin = *other});
}

kiln_status
sql_widened_pairs_each(struct sql_tracer *tracer, sql_widened_visitor *visit, void *context)
{
    const uint64_t joining = TREE_BIT(TREE_USING) | TREE_BIT(TREE_SOURCE);
    struct writer writer = {.tracer = tracer, .visit = visit, .context = context};
    kiln_status rc = KILN_OK;

    SQL_EACH_NODE (at, tracer->sources.tree->root, COMPARING | joining) {
        if ((TREE_BIT(at->kind) & joining) != 0)
            SQL_TRY(sql_joined_pairs_each(tracer, at, joined_report, &writer));
        else
            SQL_TRY(pairs_visit(&writer, &(struct comparison){.node = at}, pairs_report));
    }
out:
    return rc;
}

/* Inner comparisons come first, so the copies of an operand have their corrections. */
kiln_status
sql_widened_correct(struct sql_tracer *tracer, bool keeps_where)
{
    const struct sql_node *root = tracer->sources.tree->root;
    const struct sql_node *query =
        keeps_where ? sql_node_find(root, NULL, TREE_BIT(TREE_QUERY)) : NULL;
    const struct sql_node *kept =
        query != NULL ? sql_node_child(sql_query_select(query), TREE_WHERE) : NULL;
    struct writer writer = {.tracer = tracer};
    kiln_status rc = KILN_OK;

    SQL_EACH_INNER_FIRST (at, root, COMPARING) {
        struct comparison comparison = {.node = at};

        if (kept != NULL && sql_node_is_within(at, kept))
            continue;
        SQL_TRY(pairs_visit(&writer, &comparison, subjects_add));
        if (comparison.count > 0)
            SQL_TRY(comparison_replace(&writer, &comparison));
    }
out:
    return sql_tracer_edit(tracer, &writer.edits, rc);
}
