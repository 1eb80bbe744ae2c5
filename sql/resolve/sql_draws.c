/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_draws.c -- finds the random operands that the tree of a statement does not show.
 *
 * An alias, a view or a correlation can hide a random operand from sql_random.c.  So the statement
 * is compiled twice more.  In one *probe* SQLite checks every doubtful condition again, and in the
 * other none.  Their programs differ in the number of draws only if such a condition has one.
 */
#include "sql/catalog/sql_catalog.h"
#include "sql/resolve/sql_functions.h"

enum { EXPLAIN_ADDRESS, EXPLAIN_OPCODE, EXPLAIN_P1, EXPLAIN_P2, EXPLAIN_P3, EXPLAIN_P4 };

struct instruction {
    enum { OTHER, DRAW, ONCE, RETURN } kind;
    int p1;
    int target; /* P2, as an index in the program */
};

/* With the programs of the statement's triggers, whose addresses start again at 0. */
struct program {
    struct instruction *at;
    int count, capacity;
    kiln_sql *sql; /* whose functions draw if they vary; NULL: only the random ones do */
};

/* `function` is as EXPLAIN shows it, such as "f(2)".  SQLite lists MATCH as one that varies. */
static bool
function_draws(const struct program *program, const char *function)
{
    const char *end = strrchr(function, '(');
    char name[SQL_NAME_BYTES];

    if (sql_token_among(sql_token_at(function), sql_random_functions))
        return true;
    if (program->sql == NULL || end == NULL)
        return false;
    sqlite3_snprintf(sizeof(name), name, "%.*s", (int)(end - function), function);
    return sqlite3_stricmp(name, "match") != 0 &&
           (sql_function_name_traits(program->sql, name) & SQL_FUNCTION_VARIES) != 0;
}

/* Does each call draw?  What a Once instruction skips runs in the first call only. */
static bool
subroutine_draws(const struct program *program, const struct instruction *call)
{
    for (int i = call->target; i >= 0 && i < program->count;) {
        const struct instruction *at = &program->at[i];

        if (at->kind == DRAW || (at->kind == RETURN && at->p1 == call->p1))
            return at->kind == DRAW;
        i = at->kind == ONCE && at->target > i ? at->target : i + 1;
    }
    return false;
}

static int
instruction_add(struct program *program, sqlite3_stmt *row)
{
    const char *opcode = (const char *)sqlite3_column_text(row, EXPLAIN_OPCODE);
    const char *function = (const char *)sqlite3_column_text(row, EXPLAIN_P4);
    const int start = program->count - sqlite3_column_int(row, EXPLAIN_ADDRESS);
    struct instruction next = {OTHER, sqlite3_column_int(row, EXPLAIN_P1), 0};

    if (opcode == NULL || (strcmp(opcode, "Function") == 0 && function == NULL))
        return SQLITE_NOMEM;
    if (strcmp(opcode, "Function") == 0) {
        next.kind = function_draws(program, function) ? DRAW : OTHER;
    } else if (strcmp(opcode, "Return") == 0) {
        next.kind = RETURN;
    } else if (strcmp(opcode, "Once") == 0) {
        next.target = start + sqlite3_column_int(row, EXPLAIN_P2);
        next.kind = ONCE;
    } else if (strcmp(opcode, "Gosub") == 0) { /* each further use of a subquery */
        next.target = start + sqlite3_column_int(row, EXPLAIN_P2);
        next.kind = subroutine_draws(program, &next) ? DRAW : OTHER;
    }
    if (program->count == program->capacity) {
        program->capacity = 2 * program->capacity + 64;
        void *larger = sqlite3_realloc64(program->at, (size_t)program->capacity * sizeof(next));
        if (larger == NULL)
            return SQLITE_NOMEM;
        program->at = larger;
    }
    program->at[program->count++] = next;
    return SQLITE_OK;
}

static int
draws_count(kiln_sql *sql, sqlite3 *sqlite, const char *explain, int *count_out)
{
    struct program program = {.sql = sql};
    sqlite3_stmt *rows = NULL;
    int code = sqlite3_prepare_v2(sqlite, explain, -1, &rows, NULL);

    while (code == SQLITE_OK && (code = sqlite3_step(rows)) == SQLITE_ROW)
        code = instruction_add(&program, rows);
    *count_out = 0;
    for (int i = 0; i < program.count; i++)
        *count_out += program.at[i].kind == DRAW;
    sqlite3_free(program.at);
    sqlite3_finalize(rows);
    return code == SQLITE_DONE ? SQLITE_OK : code;
}

bool
sql_probe_omits(enum sql_probe probe, bool is_exact, bool has_index)
{
    return probe == SQL_PROBE_OMITS || (is_exact && (has_index || probe == SQL_PROBE_NONE));
}

static int
probe_run(kiln_sql *sql, sqlite3_stmt *statement, enum sql_probe *probe, bool *found_out)
{
    const char *text = sqlite3_sql(statement);
    const struct sql_head head = sql_head_of(text != NULL ? text : "");
    int checked = 0, omitted = 0;

    *found_out = false;
    if (head.verb != HEAD_QUERY && head.verb != HEAD_CREATE && !sql_head_writes(&head))
        return SQLITE_OK;
    char *explain = sqlite3_mprintf("EXPLAIN %s", head.first.text);
    if (explain == NULL)
        return SQLITE_NOMEM;
    *probe = SQL_PROBE_CHECKS;
    int code = draws_count(sql, sqlite3_db_handle(statement), explain, &checked);
    *probe = SQL_PROBE_OMITS;
    if (code == SQLITE_OK && checked > 0)
        code = draws_count(sql, sqlite3_db_handle(statement), explain, &omitted);
    *probe = SQL_PROBE_NONE;
    *found_out = code == SQLITE_OK && checked != omitted;
    sqlite3_free(explain);
    return code;
}

int
sql_draws_probe(sqlite3_stmt *statement, enum sql_probe *probe, bool *found_out)
{
    return probe_run(NULL, statement, probe, found_out);
}

int
sql_varying_probe(kiln_sql *sql, sqlite3_stmt *statement, bool *found_out)
{
    return probe_run(sql, statement, &sql->probe, found_out);
}
