/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_edits.c -- the rules of sql/syntax/sql_edits.h. */
#include "tests/unit/sql/sql_testing.h"

#include "sql/sql_internal.h"
#include "sql/syntax/sql_edits.h"

static kiln_sql session;
static struct sql_tree *tree;
static struct sql_edits edits;

static void
begin(const char *text)
{
    session = (kiln_sql){0};
    REQUIRE_OK(sql_tree_parse(sql_span_of(text), &tree));
    REQUIRE(tree->is_whole);
}

/* The outermost node of a kind whose text is this. */
static const struct sql_node *
node_of(enum sql_kind kind, const char *text)
{
    SQL_EACH_NODE (at, tree->root, TREE_BIT(kind))
        if (at->span.end - at->span.text == (ptrdiff_t)strlen(text) &&
            memcmp(at->span.text, text, strlen(text)) == 0)
            return at;
    REQUIRE_MSG(false, "no node is %s", text);
    return NULL;
}

static void
replace(enum sql_kind kind, const char *text, const char *template)
{
    sql_edit_replace(&edits, node_of(kind, text), sqlite3_mprintf("%s", template));
}

/* Applies the edits, and returns the text without the spaces that the printer adds. */
static const char *
finish(void)
{
    static char text[512];
    size_t size = 0;

    REQUIRE_OK(sql_edits_apply(&session, &edits, &tree, KILN_OK));
    REQUIRE_OK(sql_tree_print(&session, &tree));
    CHECK(sql_tree_is_its_text(tree));
    for (const char *at = tree->text; *at != '\0' && size + 1 < sizeof(text); at++) {
        const bool follows_opening = size == 0 || strchr(" (", text[size - 1]) != NULL;
        const bool is_needless = follows_opening || strchr("),", at[strspn(at, " ")]) != NULL;

        if (*at != ' ' || !is_needless)
            text[size++] = *at;
    }
    text[size] = '\0';
    sql_tree_release(tree);
    return text;
}

static void
an_operator_that_becomes_an_operand_gets_parentheses(void)
{
    begin("SELECT 1 FROM t WHERE NOT a OR b");
    replace(TREE_COLUMN, "a", "@0 OR c");
    sql_edit_require(&edits, tree->root->first->first, sqlite3_mprintf("d"));
    CHECK_STR(finish(), "SELECT 1 FROM t WHERE d AND (NOT (a OR c) OR b)");
}

static void
a_later_edit_encloses_an_earlier_one_and_a_copy_has_it(void)
{
    begin("SELECT 1 WHERE'x'AND f(a)");
    replace(TREE_STRING, "'x'", "1");
    replace(TREE_COLUMN, "a", "g(@0)");
    replace(TREE_COLUMN, "a", "h(@0, @0)");
    const uint32_t copy = sql_hole(&edits, node_of(TREE_COLUMN, "a"));

    sql_edit_replace(&edits, node_of(TREE_CALL, "f(a)"), sqlite3_mprintf("k(@%u)", copy));
    CHECK_STR(finish(), "SELECT 1 WHERE 1 AND k(h(g(a), g(a)))");
}

static void
parameters_keep_their_numbers(void)
{
    begin("SELECT 1 WHERE :a AND ? AND x AND :a AND @0");
    replace(TREE_COLUMN, "x", "y");
    CHECK_STR(finish(), "SELECT 1 WHERE :a AND ? AND y AND :a AND @0");

    begin("SELECT 1 WHERE x AND :a AND ? AND :a AND ?");
    const uint32_t copy = sql_hole(&edits, node_of(TREE_PARAMETER, "?"));

    sql_edit_replace(&edits, node_of(TREE_COLUMN, "x"), sqlite3_mprintf("@%u", copy));
    CHECK_STR(finish(), "SELECT 1 WHERE ?2 AND ?1 AND ?2 AND ?1 AND ?");

    begin("SELECT 1 WHERE x AND :a AND ?5");
    const uint32_t last = sql_hole(&edits, node_of(TREE_PARAMETER, "?5"));

    sql_edit_replace(&edits, node_of(TREE_COLUMN, "x"), sqlite3_mprintf("@%u", last));
    CHECK_STR(finish(), "SELECT 1 WHERE ?5 AND ?1 AND ?5");
}

static void
a_part_has_the_numbers_of_its_statement(void)
{
    char *part;

    begin("UPDATE t SET a = ?, b = ? + :c");
    REQUIRE_OK(sql_edits_print(&session, &edits, node_of(TREE_INFIX, "? + :c"), KILN_OK, &part));
    CHECK_STR(part, "?2  +  ?3");
    CHECK_STR(finish(), "UPDATE t SET a = ?, b = ? + :c");
    sqlite3_free(part);
}

static void
an_edited_result_keeps_its_name(void)
{
    begin("SELECT t.a, b+1 FROM (SELECT u.c, (SELECT d) FROM u)");
    replace(TREE_COLUMN, "t.a", "w.a");
    replace(TREE_COLUMN, "b", "e");
    replace(TREE_COLUMN, "u.c", "f(@0)");
    replace(TREE_COLUMN, "d", "2");
    CHECK_STR(finish(), "SELECT w.a, e +1 AS \"b+1\" FROM (SELECT f(u.c) AS c, "
                        "(SELECT 2) AS \"(SELECT d)\" FROM u)");
}

static void
clauses_come_and_go(void)
{
    begin("INSERT INTO t DEFAULT VALUES RETURNING a -- why");
    sql_edit_remove(&edits, node_of(TREE_RESULTS, "a"));
    CHECK_STR(finish(), "INSERT INTO t DEFAULT VALUES -- why");

    begin("SELECT (WITH w AS (SELECT 1) SELECT 2) x FROM a NATURAL LEFT JOIN b");
    sql_edit_remove(&edits, node_of(TREE_WITH, "WITH w AS (SELECT 1)"));
    sql_edit_rename(&edits, node_of(TREE_SOURCE, "a"), sqlite3_mprintf("main.a"));
    sql_edit_join(&edits, node_of(TREE_SOURCE, "b"), "LEFT JOIN");
    sql_edit_insert(&edits, node_of(TREE_SOURCE, "b"), TREE_ON, sqlite3_mprintf("ON c"));
    replace(TREE_SOURCE, "b", "(SELECT * FROM @0) AS d");
    CHECK_STR(finish(), "SELECT (SELECT 2) x FROM main.a LEFT JOIN (SELECT * FROM b) AS d ON c");

    begin("SELECT * FROM (SELECT a FROM t LIMIT 1)");
    const uint32_t inner = sql_hole(&edits, node_of(TREE_QUERY, "(SELECT a FROM t LIMIT 1)"));

    sql_edit_replace(&edits, tree->root->first, sqlite3_mprintf("@%u", inner));
    CHECK_STR(finish(), "SELECT a FROM t LIMIT 1");
}

static void
a_tree_with_another_reference_does_not_change(void)
{
    begin("SELECT 1 WHERE a");
    replace(TREE_COLUMN, "a", "b");
    REQUIRE_OK(sql_edits_apply(&session, &edits, &tree, KILN_OK));
    struct sql_tree *kept = tree;

    kept->references++;
    replace(TREE_COLUMN, "b", "c");
    CHECK_STR(finish(), "SELECT 1 WHERE c");
    tree = kept;
    CHECK_STR(finish(), "SELECT 1 WHERE b");
}

static void
an_edit_below_a_dropped_node_is_an_error(void)
{
    begin("SELECT 1 WHERE f(a)");
    replace(TREE_CALL, "f(a)", "1");
    replace(TREE_COLUMN, "a", "b");
    CHECK_EQ(sql_edits_apply(&session, &edits, &tree, KILN_OK), KILN_INTERNAL);
    sql_tree_release(tree);
}

static void
copies_of_copies_are_limited(void)
{
    begin("SELECT 1 WHERE a");
    for (int i = 0; i < 40; i++)
        replace(TREE_COLUMN, "a", "f(@0, @0)");
    CHECK_EQ(sql_edits_apply(&session, &edits, &tree, KILN_OK), KILN_TOOBIG);
    CHECK_HAS(session.message, "too large");
    sql_tree_release(tree);
}

TEST_MAIN("sql_edits", TEST(an_operator_that_becomes_an_operand_gets_parentheses),
          TEST(a_later_edit_encloses_an_earlier_one_and_a_copy_has_it),
          TEST(parameters_keep_their_numbers), TEST(a_part_has_the_numbers_of_its_statement),
          TEST(an_edited_result_keeps_its_name), TEST(clauses_come_and_go),
          TEST(a_tree_with_another_reference_does_not_change),
          TEST(an_edit_below_a_dropped_node_is_an_error), TEST(copies_of_copies_are_limited))
