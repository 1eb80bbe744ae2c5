/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_sql_tree.c -- the SQL parser: any text gives a tree whose spans nest, and a text
 * that SQLite compiles gives a whole one.  An edited tree prints as itself.  Input: the text.
 */
#include <stdlib.h>

#include "sql/sql_internal.h"
#include "sql/syntax/sql_edits.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool
sqlite_compiles(const char *text)
{
    static sqlite3 *sqlite;
    sqlite3_stmt *statement = NULL;
    const char *rest = text;

    if (sqlite == NULL &&
        (sqlite3_open(":memory:", &sqlite) != SQLITE_OK ||
         sqlite3_exec(sqlite, "CREATE TABLE t(a UNIQUE, b)", NULL, NULL, NULL) != SQLITE_OK))
        abort();
    const bool compiles = !sql_contains(text, "PRAGMA") &&
                          sqlite3_prepare_v2(sqlite, text, -1, &statement, &rest) == SQLITE_OK;

    sqlite3_finalize(statement);
    return compiles && *rest == '\0';
}

static void
spans_check(const struct sql_tree *tree)
{
    size_t outer_first = 0, inner_first = 0;

    SQL_EACH_NODE (at, tree->root, UINT64_MAX) {
        const char *end = at->span.text;

        SQL_EACH_CHILD (child, at) {
            if (child->parent != at || child->span.text < end || (child->kinds & ~at->kinds) != 0)
                abort();
            end = child->span.end;
        }
        if (end > at->span.end)
            abort();
        outer_first++;
    }
    SQL_EACH_INNER_FIRST (at, tree->root, UINT64_MAX)
        inner_first++;
    if (outer_first != inner_first)
        abort();
}

/* Each column and each comparison becomes an operand of an operator that binds loosely. */
static void
edits_check(struct sql_tree *tree)
{
    static kiln_sql session;
    struct sql_edits edits = {0};

    SQL_EACH_INNER_FIRST (at, tree->root, TREE_BIT(TREE_COLUMN) | TREE_BIT(TREE_COMPARE))
        sql_edit_replace(&edits, at, sqlite3_mprintf("@0 OR x"));
    tree->references++;
    session.status = KILN_OK;
    kiln_status rc = sql_edits_apply(&session, &edits, &tree, KILN_OK);

    if (rc == KILN_OK)
        rc = sql_tree_print(&session, &tree);
    if (rc == KILN_INTERNAL || (rc == KILN_OK && !sql_tree_is_its_text(tree))) {
        (void)fprintf(stderr, "the edited tree is not its text: %s\n", tree->text);
        abort();
    }
    sql_tree_release(tree);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = sqlite3_mprintf("%.*s", (int)size, size > 0 ? (const char *)data : "");
    struct sql_tree *tree;

    if (text != NULL && sql_tree_parse(sql_span_of(text), &tree) == KILN_OK) {
        spans_check(tree);
        if (!tree->is_whole && sqlite_compiles(text))
            abort();
        if (tree->is_whole)
            edits_check(tree);
        (void)sql_tree_hazards(tree, UINT32_MAX);
        (void)sql_tree_draws_for(tree, "a", false);
        sql_tree_release(tree);
    }
    sqlite3_free(text);
    return 0;
}
