/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/syntax/sql_tree.h -- the syntax tree of a text, which all corrections and plans read.
 *
 * The parser follows SQLite's grammar for queries, writes and definitions.  It validates nothing,
 * and ends on any text.  Where the text leaves the grammar, the tree is not *whole*.  A reader then
 * assumes the worst, and optimizes nothing.  sql_sources.h and sql_origin.h resolve the names.
 */
#ifndef SQL_TREE_H
#define SQL_TREE_H

#include "sql/sql_common.h"

enum { SQL_NESTING_MAX = 1000 }; /* of parentheses, CASE and prefixes; SQLite has the same limit */
/* A subquery takes several nodes, and a chain of operators has no parentheses. */
enum { SQL_HEIGHT_MAX = 8 * SQL_NESTING_MAX };
enum { SQL_TUNED_BYTES_MAX = 16 << 10 }; /* a longer text gets no correction that only adds speed */

/* SQLite refuses INDEXED BY for a virtual table.  It gets NOT INDEXED instead, with the index in a
 * comment between those words. */
#define SQL_INDEXED_BY "NOT /*kiln$by "

/* The comments list the children in order, with optional ones in brackets. */
enum sql_kind {
    TREE_MISSING, /* in place of a value, in a tree that is not whole */
    TREE_NUMBER,
    TREE_STRING,
    TREE_BLOB,
    TREE_NULL,
    TREE_NOW, /* CURRENT_TIME and its like */
    TREE_PARAMETER,
    TREE_COLUMN,  /* any name as a value, also TRUE */
    TREE_STAR,    /* it may have a qualifier */
    TREE_PARENS,  /* value */
    TREE_ROW,     /* values; also the list of an IN, or the arguments of a table */
    TREE_CALL,    /* values [ORDER] [FILTER] [WINDOW] */
    TREE_CAST,    /* value; the qualifier is the type */
    TREE_CASE,    /* [value] WHEN... [ELSE] */
    TREE_COLLATE, /* value */
    TREE_PREFIX,  /* value; the name is +, - or ~ */
    TREE_INFIX,   /* value value; the name is an operator that binds more tightly than < */
    TREE_EXISTS,  /* QUERY */
    TREE_COMPARE, /* value value */
    TREE_BETWEEN, /* value value value */
    TREE_IN,      /* value, and a ROW, a QUERY or a SOURCE */
    TREE_PATTERN, /* value value [value]; the name is LIKE, GLOB, MATCH or REGEXP */
    TREE_ISNULL,  /* value [NULL] */
    TREE_NOT,     /* value */
    TREE_AND,     /* values */
    TREE_OR,      /* values */
    TREE_QUERY,   /* [WITH], each SELECT or VALUES, [ORDER] [LIMIT]; its span has its parentheses */

    TREE_WHEN,   /* value value */
    TREE_ELSE,   /* value */
    TREE_FILTER, /* value */
    TREE_WINDOW, /* values [ORDER]; the qualifier is the name that it defines */
    TREE_WITH,   /* COMMON... */
    TREE_COMMON, /* [NAMES] QUERY */
    TREE_NAMES,  /* NAME... */
    TREE_NAME,
    TREE_SELECT,  /* RESULTS [FROM] [WHERE] [GROUP] [HAVING] WINDOW... */
    TREE_VALUES,  /* ROW...; in an INSERT, later rows that have only literals are left out */
    TREE_RESULTS, /* RESULT...; the name is the word RETURNING, if it has that */
    TREE_RESULT,  /* value; the name is the alias */
    TREE_FROM,    /* each SOURCE, with its ON or USING */
    TREE_SOURCE, /* [ROW, QUERY or FROM] [NAME of the alias] [INDEXED]; the qualifier is a schema */
    TREE_INDEXED, /* the name is the index; `negated` if it is written as NOT INDEXED */
    TREE_ON,      /* value */
    TREE_USING,   /* NAME... */
    TREE_WHERE,   /* value */
    TREE_GROUP,   /* values */
    TREE_HAVING,  /* value */
    TREE_ORDER,   /* KEY... */
    TREE_KEY,     /* value */
    TREE_LIMIT,   /* value [value] */
    /* The name of a write is its verb, and `op` its OR, such as SQLITE_REPLACE. */
    TREE_INSERT,     /* [WITH] SOURCE [NAMES], a QUERY or DEFAULTS, UPSERT... [RESULTS] */
    TREE_UPDATE,     /* [WITH] SOURCE SET [FROM] [WHERE] [RESULTS] [ORDER] [LIMIT] */
    TREE_DELETE,     /* [WITH] SOURCE [WHERE] [RESULTS] [ORDER] [LIMIT] */
    TREE_DEFAULTS,   /* the words DEFAULT VALUES */
    TREE_UPSERT,     /* [ORDER of the target] [WHERE] [SET [WHERE]] */
    TREE_SET,        /* ASSIGNMENT... */
    TREE_ASSIGNMENT, /* NAME or NAMES, and a value */
    TREE_ITEM,       /* CONSTRAINT...; a column has a name, and its type as the qualifier */
    TREE_CONSTRAINT, /* [ORDER of its columns, or its expression]; see enum sql_constraint */
    TREE_OTHER,      /* another statement, with the children that struct sql_head lists */
    TREE_SCRIPT,     /* statements */
    TREE_KINDS
};
#define TREE_BIT(kind) (UINT64_C(1) << (kind))

enum { TREE_LEFT = 1, TREE_RIGHT = 2, TREE_NATURAL = 4 }; /* a FULL JOIN has the first two */
/* A SELECT or VALUES follows UNION without ALL, INTERSECT or EXCEPT.  Its name is that word. */
enum { TREE_MERGES = 1 };
enum { TREE_MATERIALIZED = 1, TREE_NOT_MATERIALIZED = 2 }; /* of a COMMON */
enum { TREE_DESCENDING = 1, TREE_NULLS_FIRST = 2, TREE_NULLS_LAST = 4 };

enum sql_verb { SQL_INSERT, SQL_UPDATE, SQL_DELETE };
enum sql_timing { SQL_BEFORE, SQL_AFTER, SQL_INSTEAD };
enum sql_action { SQL_NO_ACTION, SQL_RESTRICT, SQL_SET_NULL, SQL_SET_DEFAULT, SQL_CASCADE };

/* The `op` of a CONSTRAINT.  Each clause is a node of its own, and `number` is its ON CONFLICT. */
enum sql_constraint {
    CONSTRAINT_IGNORED, /* NULL, MATCH or ON INSERT */
    CONSTRAINT_NAME,    /* the word CONSTRAINT, with the name for those that follow */
    CONSTRAINT_PRIMARY,
    CONSTRAINT_UNIQUE,
    CONSTRAINT_NOT_NULL,
    CONSTRAINT_COLLATE, /* the name is the collation */
    /* The name of these four is the text of the expression. */
    CONSTRAINT_CHECK,
    CONSTRAINT_DEFAULT,
    CONSTRAINT_VIRTUAL,
    CONSTRAINT_STORED,
    CONSTRAINT_FOREIGN,    /* FOREIGN KEY with its columns */
    CONSTRAINT_REFERENCES, /* the name is the parent */
    CONSTRAINT_ON_DELETE,  /* `number` is an enum sql_action, as for the next */
    CONSTRAINT_ON_UPDATE,
    CONSTRAINT_DEFERRED,
    CONSTRAINT_IMMEDIATE
};
enum { TREE_KEY_DESCENDS = 1, TREE_KEY_INCREMENTS = 2 }; /* its `flags` */

struct sql_node {
    uint8_t kind;
    uint8_t op;       /* COMPARE: SQLITE_INDEX_CONSTRAINT_*.  Others: the bits above */
    bool negated;     /* BETWEEN, IN, PATTERN, ISNULL.  A LIMIT with it has its offset first */
    bool is_distinct; /* SELECT, CALL */
    bool is_open; /* an edit has reached it, so the span is only its former text (sql_nodes.h) */
    uint16_t flags;
    uint16_t height;
    uint32_t number; /* PARAMETER: as in SQLite, or 0 if it is too high.  SOURCE: from 0 */
    uint32_t count;  /* of children */
    uint64_t kinds;  /* a TREE_BIT for itself and each node below it */
    struct sql_span span;
    struct sql_token name, qualifier; /* size 0: absent.  The name of a constant is its text */
    struct sql_node *parent, *first, *last, *next;
    struct sql_span lead, tail; /* see sql_node_lead */
    struct sql_node *twin;      /* its latest copy */
};

/* WITH does not count as a verb.  REPLACE is an INSERT, VALUES a QUERY, and END a COMMIT.  Callers
 * test for ranges of writes, of definitions, and of ROLLBACK to RELEASE. */
/* clang-format off */
enum sql_head_verb {
    HEAD_NONE, HEAD_OTHER, HEAD_EXPLAIN, HEAD_QUERY, HEAD_INSERT, HEAD_UPDATE, HEAD_DELETE,
    HEAD_CREATE, HEAD_DROP, HEAD_ALTER, HEAD_REINDEX, HEAD_ANALYZE,
    HEAD_BEGIN, HEAD_COMMIT, HEAD_ROLLBACK, HEAD_ROLLBACK_TO, HEAD_SAVEPOINT, HEAD_RELEASE,
    HEAD_PRAGMA, HEAD_ATTACH, HEAD_DETACH, HEAD_VACUUM
};
/* clang-format on */

/*
 * The *head* of a statement is its verb, with the options and the name that follow that.  The name
 * is that of an object, a savepoint or a pragma.  The node of a definition has these children:
 *   CREATE TABLE    ITEM..., or a QUERY
 *   CREATE INDEX    ORDER [WHERE]
 *   CREATE VIEW     [NAMES] QUERY
 *   CREATE TRIGGER  [NAMES after OF] [value after WHEN] statements; the name begins the first
 *   ALTER TABLE     the ITEM that it adds, or the constraint that it drops
 * Only sql_tree_parse_definition gives the ITEMs, those of an index, and the NAMES after OF.
 */
struct sql_head {
    enum sql_head_verb verb;
    struct sql_token first;
    enum sql_ddl_object {
        SQL_DDL_TABLE,
        SQL_DDL_VIRTUAL_TABLE,
        SQL_DDL_INDEX,
        SQL_DDL_VIEW,
        SQL_DDL_TRIGGER
    } object;
    bool is_whole; /* a PRAGMA, VACUUM, REINDEX or ANALYZE must also end after it */
    bool is_temporary, is_unique, is_conditional;
    bool takes_lock;                      /* BEGIN IMMEDIATE or EXCLUSIVE */
    bool has_value;                       /* a PRAGMA has "=" or "(" */
    struct sql_token sign, value;         /* after that; the size of the sign may be 0 */
    struct sql_token schema, name;        /* size 0: absent */
    struct sql_token rest;                /* the token after the name, or else after the verb */
    struct sql_token table_schema, table; /* after ON; without that, the table is the name */
    bool is_strict, without_rowid;
    enum sql_timing timing; /* of a trigger, as the next two */
    enum sql_verb event_verb;
    struct sql_span event; /* that verb with its OF */
};

struct sql_tree {
    struct sql_node *root;
    struct sql_head head; /* of the first statement, if that is a definition */
    bool is_whole;
    struct sql_token stray; /* the first token outside the grammar, if it is not whole */
    uint8_t joins;          /* the bits of all sources */
    uint32_t source_count, references;
    uint32_t parameter_count; /* the highest number; above SQL_PARAMETERS_MAX: too many */
    const char *text;         /* the copy that the parser has read, or from sql_tree_print */
    bool is_edited;           /* the text is out of date */
    size_t node_count, node_count_max; /* with those that edits have dropped */
    struct sql_slab *slabs;
    struct sql_node *free, *free_end;
};

/* Parses statements.  It sets no message.  errors: KILN_TOOBIG (SQL_NESTING_MAX), KILN_NOMEM. */
kiln_status sql_tree_parse(struct sql_span text, struct sql_tree **tree_out);
/* The same, with all parts of a definition.  No correction may read such a tree. */
kiln_status sql_tree_parse_definition(struct sql_span text, struct sql_tree **tree_out);
/* The same for an expression, which is the only child of the root. */
kiln_status sql_tree_parse_value(struct sql_span text, struct sql_tree **tree_out);
/* The head of the first statement that is not empty.  It cannot fail, and points into the text. */
struct sql_head sql_head_of(const char *text);
/* Gives the session the message for the result of a parse. */
kiln_status sql_tree_status(kiln_sql *sql, kiln_status status);
/* Returns KILN_INVALID, with SQLite's words for a token outside the grammar. */
kiln_status sql_syntax_fail(kiln_sql *sql, struct sql_token at);
/* Parses statements, unless the session's last tree has the same text.  It sets the message. */
kiln_status sql_tree_take(kiln_sql *sql, const char *text, struct sql_tree **tree_out);
/* For a reader that can assume the worst: NULL unless there is a whole tree.  Without a session,
 * the text is always parsed. */
struct sql_tree *sql_tree_try(kiln_sql *sql, const char *text);
/* The same for an expression. */
struct sql_tree *sql_value_try(struct sql_span text);
void sql_tree_release(struct sql_tree *tree); /* which may be NULL */
/* Releases the session's last tree. */
void sql_tree_forget(kiln_sql *sql);

static inline struct sql_span
sql_span_of(const char *text)
{
    return (struct sql_span){text, text + strlen(text)};
}

/* The span of a node in the text that the tree has copied. */
static inline struct sql_span
sql_span_in(const char *text, const struct sql_tree *tree, const struct sql_node *node)
{
    return (struct sql_span){text + (node->span.text - tree->text),
                             text + (node->span.end - tree->text)};
}

static inline bool
sql_head_writes(const struct sql_head *head)
{
    return head->verb >= HEAD_INSERT && head->verb <= HEAD_DELETE;
}

static inline bool
sql_head_defines(const struct sql_head *head)
{
    return head->verb >= HEAD_CREATE && head->verb <= HEAD_ALTER;
}

static inline bool
sql_tree_defines(const struct sql_tree *tree)
{
    return sql_token_defines(sql_token_at(tree->text));
}

static inline bool
sql_node_writes(const struct sql_node *node)
{
    return node != NULL && node->kind >= TREE_INSERT && node->kind <= TREE_DELETE;
}

/* Of a write. */
static inline enum sql_verb
sql_node_verb(const struct sql_node *write)
{
    static_assert(TREE_DELETE - TREE_INSERT == SQL_DELETE, "both have the same order");
    return (enum sql_verb)(write->kind - TREE_INSERT);
}

static inline bool
sql_node_has(const struct sql_node *node, enum sql_kind kind)
{
    return (node->kinds & TREE_BIT(kind)) != 0;
}

static inline bool
sql_tree_only_reads(const struct sql_tree *tree)
{
    return (tree->root->kinds &
            (TREE_BIT(TREE_INSERT) | TREE_BIT(TREE_UPDATE) | TREE_BIT(TREE_DELETE))) == 0;
}

static inline bool
sql_node_is_value(const struct sql_node *node)
{
    return node != NULL && node->kind <= TREE_QUERY;
}

/* SQLITE_ABORT and so on; 0 for any other token. */
int sql_conflict_of(struct sql_token token);
/* Is it a COMPARE by <, <=, > or >=, or a BETWEEN? */
bool sql_node_orders(const struct sql_node *node);
/* Is it a call of one of these functions?  The list ends with NULL. */
bool sql_node_calls(const struct sql_node *node, const char *const *names);
/* Are they one expression, apart from quotes, case, qualifiers, parentheses and the spelling of
 * operators?  It is in sql_spans.c. */
bool sql_values_alike(const struct sql_node *a, const struct sql_node *b);
/* These two parse an expression, and return true if they cannot.  Has it a COLUMN of this name, or
 * a node of these kinds? */
bool sql_value_may_name(const char *text, const char *column);
bool sql_value_may_have(const char *text, uint64_t kinds);
/* The CONSTRAINT of an ITEM that counts for this `op`, which is the last; NULL: it has none. */
const struct sql_node *sql_item_constraint(const struct sql_node *item, enum sql_constraint op);
/* The first child of a kind; NULL if there is none, or `node` is NULL. */
const struct sql_node *sql_node_child(const struct sql_node *node, enum sql_kind kind);
/* The value without the PARENS around it. */
const struct sql_node *sql_node_bare(const struct sql_node *node);
/* The same without COLLATE, which SQLite also skips for the name of a column. */
const struct sql_node *sql_node_uncollated(const struct sql_node *node);
/* Is it `top`, or below it? */
bool sql_node_is_within(const struct sql_node *node, const struct sql_node *top);
/* Is it the SELECT that the first statement begins with? */
static inline bool
sql_node_begins(const struct sql_node *select)
{
    const struct sql_node *query = select->parent;

    return select->kind == TREE_SELECT && query->first == select &&
           query->parent->kind == TREE_SCRIPT && query->parent->first == query;
}
/* The text between a node and its previous sibling, or else the start of its parent.  The tail of a
 * node is its text after the last child.  Both are in sql_nodes.c. */
struct sql_span sql_node_lead(const struct sql_node *node, const struct sql_node *previous);
struct sql_span sql_node_tail(const struct sql_node *node);
/* Its place among the children of its parent, from 0. */
uint32_t sql_node_place(const struct sql_node *node);
/* The WHERE or ON of a query or write that only AND, OR and parentheses separate from the value,
 * so that only its truth counts.  NULL: there is none. */
const struct sql_node *sql_node_clause(const struct sql_node *node);
/* The next value that only AND and parentheses separate from `all`.  `at` NULL gives the first. */
const struct sql_node *sql_conjunct_next(const struct sql_node *all, const struct sql_node *at);
/* The only SELECT of a query; NULL if it is compound, or has VALUES. */
const struct sql_node *sql_query_select(const struct sql_node *query);
/* The RESULT of a SELECT that has this alias; NULL: none has. */
const struct sql_node *sql_result_named(const struct sql_node *select, struct sql_token name);
/* Does the value of a RESULT use a column with the name of its own alias, as in lower(a) AS a? */
bool sql_result_repeats_name(const struct sql_node *result);
/* The alias of a SOURCE, or else its name. */
struct sql_token sql_source_name(const struct sql_node *source);
/* Has a FROM, UPDATE or DELETE at or below `top` a table with this name or alias? */
bool sql_node_names_source(const struct sql_node *top, struct sql_token name);
/* Has any WITH a table of this name? */
bool sql_tree_has_common(const struct sql_tree *tree, struct sql_token name);
/* False unless it is a NUMBER of at most 18 digits, which always fits. */
bool sql_node_integer(const struct sql_node *node, int64_t *integer_out);

/* The next node of these kinds at or below `top`, parents first.  `at` NULL gives the first. */
const struct sql_node *sql_node_find(const struct sql_node *top, const struct sql_node *at,
                                     uint64_t kinds);
/* The same with children first. */
const struct sql_node *sql_node_find_inner(const struct sql_node *top, const struct sql_node *at,
                                           uint64_t kinds);
/* The node that follows `at` and all below it, parents first; NULL at the end of `top`. */
const struct sql_node *sql_node_skip(const struct sql_node *top, const struct sql_node *at);

/* NOLINTBEGIN(bugprone-macro-parentheses): `at` is declared */
#define SQL_EACH_NODE(at, top, kinds)                                                              \
    for (const struct sql_node *at = NULL; (at = sql_node_find((top), at, (kinds))) != NULL;)
#define SQL_EACH_INNER_FIRST(at, top, kinds)                                                       \
    for (const struct sql_node *at = NULL; (at = sql_node_find_inner((top), at, (kinds))) != NULL;)
#define SQL_EACH_CHILD(at, node)                                                                   \
    for (const struct sql_node *at = (node)->first; at != NULL; at = at->next)
/* NOLINTEND(bugprone-macro-parentheses) */

/* ---- sql_hazards.c, sql_random.c; for a tree that is NULL they assume the worst --------------- */

/* Those of the hazards `sought` that the statements may have. */
uint32_t sql_tree_hazards(const struct sql_tree *tree, uint32_t sought);
bool sql_node_calls_random(const struct sql_node *node);
/* Does the subquery qualify a name with a table that is not its own? */
bool sql_query_names_outer(const struct sql_node *query);
/* SQL_HAZARD_ROW_IN and SQL_HAZARD_COLLATED_ROW_IN, as far as the node has them. */
uint32_t sql_node_row_hazards(const struct sql_node *node);
/* Does a condition compare this column, or with NULL any column, with a random operand?  With
 * `is_list`, only a condition counts that SQLite may present as an IN. */
bool sql_tree_draws_for(const struct sql_tree *tree, const char *column, bool is_list);

#endif
