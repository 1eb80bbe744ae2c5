/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/arrow/arrow_out_remembered.c -- the text that remembers the Arrow types of a container.
 *
 * It has one line for each column, member and element: the Arrow format, and then the names from
 * the column down, each after a tab.  An element has the empty name.  With \t for a tab:
 *
 *      d:10,2\tprice       +l\ttags       u\ttags\t       +s\thome       f\thome\tlat
 */
#include <strings.h>

#include "engine/arrow/arrow_out_internal.h"
#include "ftk/mem.h"

static struct ftk_text
text_split(struct ftk_text *rest_inout, char separator)
{
    struct ftk_text first = *rest_inout;
    const char *end = first.size > 0 ? memchr(first.bytes, separator, first.size) : NULL;

    *rest_inout = (struct ftk_text){0};
    if (end == NULL)
        return first;
    *rest_inout = (struct ftk_text){end + 1, first.size - (size_t)(end + 1 - first.bytes)};
    return (struct ftk_text){first.bytes, (size_t)(end - first.bytes)};
}

static bool
text_equals(struct ftk_text a, struct ftk_text b)
{
    return a.size == b.size && (a.size == 0 || memcmp(a.bytes, b.bytes, a.size) == 0);
}

/* ---- writing --------------------------------------------------------------------------------- */

/* The format that a stream from kiln has for this one. */
static const char *
format_kept(const char *format)
{
    static const char *const pairs[][2] = {
        {"e", "f"}, {"vu", "U"}, {"vz", "Z"}, {"+vl", "+l"}, {"+vL", "+L"}};

    for (size_t i = 0; i < sizeof(pairs) / sizeof(*pairs); i++)
        if (strcmp(format, pairs[i][0]) == 0)
            return pairs[i][1];
    return strncmp(format, "+w:", 3) == 0 ? "+l" : format;
}

/* `path` has the names of the schema's parents.  `is_entry`: the parent is a map. */
static void /* NOLINTNEXTLINE(*recursion) */
lines_write(const struct ArrowSchema *schema, const char *name, bool is_entry,
            struct ftk_buffer *path, struct ftk_buffer *lines)
{
    const size_t path_size = path->size;

    while (schema->dictionary != NULL ||
           (strcmp(schema->format, "+r") == 0 && schema->n_children == 2))
        schema = schema->dictionary != NULL ? schema->dictionary : schema->children[1];
    if (name == NULL || strpbrk(name, "\t\n") != NULL || strpbrk(schema->format, "\t\n") != NULL)
        return;
    ftk_buffer_printf(path, "\t%s", name);
    ftk_buffer_printf(lines, "%s%.*s\n", format_kept(schema->format), (int)path->size,
                      path->failed ? "" : (const char *)path->bytes);
    for (int64_t i = 0; i < schema->n_children; i++) {
        const char *member = !is_entry ? schema->children[i]->name : i == 0 ? "key" : "value";
        lines_write(schema->children[i], strcmp(schema->format, "+s") == 0 ? member : "",
                    strcmp(schema->format, "+m") == 0, path, lines);
    }
    path->size = path_size;
}

/* The format of a path in these lines.  Its bytes are NULL if there is none. */
static struct ftk_text
format_find(struct ftk_text lines, struct ftk_text path)
{
    while (lines.size > 0) {
        struct ftk_text names = text_split(&lines, '\n'), format = text_split(&names, '\t');
        if (text_equals(names, path))
            return format;
    }
    return (struct ftk_text){0};
}

/* A total order, so that the order of the loads does not matter. */
static bool
is_wider(struct ftk_text a, struct ftk_text b)
{
    static const char ranks[] = "nbcCsSiIlLdfgtwzZuU+";

    if (a.size > 0 && b.size > 0 && a.bytes[0] != b.bytes[0])
        return strchrnul(ranks, a.bytes[0]) > strchrnul(ranks, b.bytes[0]);
    return a.size != b.size ? a.size > b.size : memcmp(a.bytes, b.bytes, a.size) > 0;
}

/* Earlier columns keep their places. */
static void
lines_merge(struct ftk_text earlier, struct ftk_text later, struct ftk_buffer *merged)
{
    for (int pass = 0; pass < 2; pass++) {
        for (struct ftk_text rest = pass == 0 ? earlier : later; rest.size > 0;) {
            struct ftk_text path = text_split(&rest, '\n'), format = text_split(&path, '\t');
            struct ftk_text other = format_find(pass == 0 ? later : earlier, path);
            if (path.size == 0 || (pass == 1 && other.bytes != NULL))
                continue;
            if (other.bytes != NULL && is_wider(other, format))
                format = other;
            ftk_buffer_printf(merged, "%.*s\t%.*s\n", (int)format.size, format.bytes,
                              (int)path.size, path.bytes);
        }
    }
}

ftk_status
arrow_types_write(const struct ArrowSchema *schema, char (*names)[KILN_NAME_MAX + 1],
                  kiln_slice earlier, char **text_out)
{
    struct ftk_buffer path = {0}, lines = {0}, merged = {0};
    ftk_status rc;

    *text_out = NULL;
    for (int64_t i = 0; i < schema->n_children; i++) {
        const char *name = names[i][0] != 0 ? names[i] : schema->children[i]->name;
        if (name != NULL && strcmp(name, ARROW_OUT_ID) != 0)
            lines_write(schema->children[i], name, false, &path, &lines);
    }
    FTK_TRY(ftk_buffer_status(&path));
    FTK_TRY(ftk_buffer_status(&lines));
    lines_merge((struct ftk_text){earlier.data, earlier.size},
                (struct ftk_text){(const char *)lines.bytes, lines.size}, &merged);
    ftk_buffer_u8(&merged, 0);
    FTK_TRY(ftk_buffer_status(&merged));
    *text_out = (char *)merged.bytes;
    merged = (struct ftk_buffer){0};
out:
    ftk_buffer_release(&path);
    ftk_buffer_release(&lines);
    ftk_buffer_release(&merged);
    return rc;
}

void
arrow_types_change(kiln_slice earlier, const char *column, const char *format,
                   enum arrow_change change, struct ftk_buffer *lines)
{
    const bool replaces = change == ARROW_CHANGE_SET, widens = change == ARROW_CHANGE_WIDEN;
    bool is_missing = !widens;

    FTK_ASSERT(strpbrk(column, "\t\n") == NULL && (replaces || format != NULL));
    for (struct ftk_text rest = {earlier.data, earlier.size}; rest.size > 0;) {
        struct ftk_text path = text_split(&rest, '\n'), own = text_split(&path, '\t');

        if (path.size == 0)
            continue;
        if (text_equals(path, (struct ftk_text){column, strlen(column)})) {
            is_missing = false;
            if (format == NULL)
                continue;
            if (replaces || (widens && is_wider((struct ftk_text){format, strlen(format)}, own)))
                own = (struct ftk_text){format, strlen(format)};
        }
        ftk_buffer_printf(lines, "%.*s\t%.*s\n", (int)own.size, own.bytes, (int)path.size,
                          path.bytes);
    }
    if (is_missing && format != NULL)
        ftk_buffer_printf(lines, "%s\t%s\n", format, column);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* A column of SQL takes a remembered type only if its declared one has the same shape. */
static bool
sql_agrees(const struct arrow_node *column, const struct arrow_target *target)
{
    const bool is_mixed = column->format == NULL && (!column->is_declared || column->may_be_array);

    if (is_mixed && target->kind == KILN_DATETIME) /* a text there may only look like a date */
        return false;
    if (column->is_expression || column->format == NULL ||
        column->target.conversion == ARROW_TO_WRITTEN)
        return !column->is_expression;
    if (column->may_be_array && target->kind == ARROW_KIND_LIST)
        return true;
    if (column->target.kind == ARROW_KIND_LIST || column->target.kind == KILN_BOOL)
        return target->kind == column->target.kind;
    if (column->target.kind == KILN_TEXT && target->kind == KILN_DATETIME) /* it may have words */
        return false;
    return column->reading == ARROW_READS_JSON ||
           (target->kind != ARROW_KIND_LIST && target->kind != KILN_GROUP);
}

static ftk_status
format_apply(const struct arrow_out *result, struct arrow_node *node, struct ftk_text format)
{
    const struct arrow_node before = *node;
    ftk_status rc;

    node->format = NULL;
    rc = arrow__format_set(node, format);
    if (rc != FTK_OK ||
        (result->is_sql && node->depth == 1 && !sql_agrees(&before, &node->target))) {
        ftk_free(node->format);
        *node = before;
        return rc;
    }
    ftk_free(before.format);
    if (result->is_sql && node->depth == 1 && node->target.kind == KILN_DATETIME)
        node->reading = ARROW_READS_DATETIME;
    if (result->is_sql && node->depth == 1 && node->format[0] == '+')
        node->reading = ARROW_READS_JSON;
    return FTK_OK;
}

/* Follow the rest of a line from `node`.  Its parents have had their lines before. */
static ftk_status
line_apply(struct arrow_out *result, struct arrow_node *node, struct ftk_text format,
           struct ftk_text path)
{
    ftk_status rc = FTK_OK;

    while (path.bytes != NULL) {
        const struct ftk_text name = text_split(&path, '\t');
        struct arrow_node *parent = node;

        if ((parent != result->root &&
             parent->target.kind != (name.size > 0 ? KILN_GROUP : ARROW_KIND_LIST)) ||
            parent->depth == ARROW_OUT_DEPTH_MAX || result->node_count >= ARROW_OUT_NODES_MAX / 2)
            goto out;
        if (name.size == 0) {
            FTK_TRY(arrow__element_get(result, parent, &node));
        } else if ((node = arrow__member_find(parent, name)) == NULL) {
            FTK_TRY(arrow__member_add(result, parent, name, &node));
            node->is_remembered = true;
        }
    }
    rc = format_apply(result, node, format);
out:
    return rc;
}

ftk_status
arrow_out_remember(struct arrow_out *result, kiln_slice types)
{
    struct arrow_node *root = result->root;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(result->row_count == 0 && !result->is_finished);
    for (struct ftk_text rest = {types.data, types.size}; rest.size > 0;) {
        const struct ftk_text line = text_split(&rest, '\n');
        struct ftk_text path = line, format = text_split(&path, '\t'), below = path;
        const struct ftk_text column = text_split(&below, '\t');

        if (column.size == 0 || memchr(line.bytes, 0, line.size) != NULL ||
            text_equals(column, (struct ftk_text){ARROW_OUT_ID, strlen(ARROW_OUT_ID)}))
            continue;
        if (!result->is_fixed)
            FTK_TRY(line_apply(result, root, format, path));
        for (uint32_t i = 0; result->is_fixed && i < root->member_count; i++) {
            const char *name = root->members[i]->name;
            if (text_equals(column, (struct ftk_text){name, strlen(name)}))
                FTK_TRY(line_apply(result, root->members[i], format, below));
        }
    }
out:
    return rc;
}

static bool
is_word_byte(char byte)
{
    return byte == '_' || (byte & 0x80) != 0 || (byte >= '0' && byte <= '9') ||
           ((byte | 0x20) >= 'a' && (byte | 0x20) <= 'z');
}

/* The next place, from `at` on, where the text has this word in any case; or NULL. */
static const char *
word_find(const char *sql, const char *at, kiln_slice word)
{
    for (; *at != 0; at++)
        if ((at == sql || !is_word_byte(at[-1])) && strnlen(at, word.size) == word.size &&
            strncasecmp(at, word.data, word.size) == 0 && !is_word_byte(at[word.size]))
            return at;
    return NULL;
}

static const char *
blanks_skip_back(const char *sql, const char *end)
{
    while (end > sql && strchr(" \t\r\n\"'`[]", end[-1]) != NULL)
        end--;
    return end;
}

static bool
ends_with_word(const char *sql, const char *end, kiln_slice word)
{
    return (size_t)(end - sql) >= word.size &&
           word_find(sql, end - word.size, word) == end - word.size;
}

/* A field of mixed types has no declared type, and neither has an expression.  But an expression
 * has the name of a field only as its alias, as in CAST(price AS TEXT) AS price. */
static bool
is_alias(const char *sql, const char *name)
{
    const kiln_slice word = {name, strlen(name)};

    for (const char *at = sql; (at = word_find(sql, at, word)) != NULL; at++) {
        const char *end = blanks_skip_back(sql, at);
        if (ends_with_word(sql, end, (kiln_slice){"AS", 2})
                ? !ends_with_word(sql, blanks_skip_back(sql, end - 2), word)
                : end > sql && end[-1] == ')')
            return true;
    }
    return false;
}

bool
arrow_out_names(const char *statement, kiln_slice container)
{
    return word_find(statement, statement, container) != NULL;
}

ftk_status
arrow_out_recall(struct arrow_out *result, kiln_txn *txn, const char *source)
{
    kiln_cursor *cursor = NULL;
    kiln_slice name, types;
    kiln_coll coll;
    ftk_status rc;

    for (uint32_t i = 0; result->is_sql && i < result->root->member_count; i++) {
        struct arrow_node *column = result->root->members[i];
        column->is_expression = !column->is_declared && is_alias(source, column->name);
    }
    if (txn == NULL)
        return FTK_OK;
    if (!result->is_sql)
        FTK_TRY(arrow__columns_add(result, txn, source));
    FTK_TRY(kiln_coll_open(txn, ARROW_TYPES_COLLECTION, 0, &coll));
    if (!result->is_sql) {
        FTK_TRY(kiln_get(txn, coll, source, strlen(source), &types));
        rc = arrow_out_remember(result, types);
        goto out;
    }
    FTK_TRY(kiln_cursor_open(txn, coll, 0, &cursor));
    while ((rc = kiln_cursor_next(cursor)) == KILN_OK) {
        FTK_TRY(kiln_cursor_item(cursor, &name, &types));
        if (arrow_out_names(source, name))
            FTK_TRY(arrow_out_remember(result, types));
    }
out:
    kiln_cursor_close(cursor);
    return rc == KILN_NOTFOUND ? FTK_OK : rc;
}
