/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_offer_conditions.c -- decides which constraints are pushed down to kiln_query. */
#include "sql/read/sql_foreign.h"
#include "sql/read/sql_inspect.h"
#include "sql/read/sql_offer.h"
#include "sql/read/sql_seek.h"
#include "sql/read/sql_shown_times.h"
#include "sql/resolve/sql_varying.h"

static bool
op_compares(int op)
{
    return op == SQLITE_INDEX_CONSTRAINT_EQ || op == SQLITE_INDEX_CONSTRAINT_IS ||
           op == SQLITE_INDEX_CONSTRAINT_LT || op == SQLITE_INDEX_CONSTRAINT_LE ||
           op == SQLITE_INDEX_CONSTRAINT_GT || op == SQLITE_INDEX_CONSTRAINT_GE;
}

static bool
collation_folds(const char *collation)
{
    return sqlite3_stricmp(collation, "NOCASE") == 0 || sqlite3_stricmp(collation, "RTRIM") == 0;
}

/*
 * A constraint on a column with texts.  SQLite presents each part of `(a, b) IN (...)` as an
 * equality, with the collation of `a`.  So an equality whose value is unknown may have either the
 * reported collation or that of its column.
 */
static bool
texts_constraint_fits(const struct sql_offer *offer, int number, struct sql_condition *condition)
{
    const struct sql_column *column = &offer->table->columns[condition->column];
    kiln_type type = sql_type_of(offer->table, condition->column);
    const char *given = sqlite3_vtab_collation(offer->info, number);
    const char *collation = strncmp(given, "kiln$", 5) == 0 ? "BINARY" : given, *own = collation;
    bool binary = sqlite3_stricmp(collation, "BINARY") == 0, may_fold = type == KILN_TEXT;

    /* Texts that differ by any collation have different bytes.  A partial index may need this. */
    if (condition->relation == SQLITE_INDEX_CONSTRAINT_NE)
        return condition->literal;
    if (condition->relation == SQLITE_INDEX_CONSTRAINT_EQ && !condition->literal) {
        kiln_sql *sql = offer->table->sql;
        const char *text = sql_text_compiled(sql);
        bool in_row = text != NULL && sql_may_be_in_row(sql, text, column->name, SQL_HAZARD_ROW_IN);
        if (in_row && (type != SQL_NUMERIC ||
                       sql_may_be_in_row(sql, text, column->name, SQL_HAZARD_COLLATED_ROW_IN)))
            return false;
        may_fold |= type != SQL_INFERRED && text != NULL && !in_row;
        own = column->collation != NULL ? column->collation : collation;
    }
    bool agreed = sqlite3_stricmp(own, collation) == 0;
    if (agreed && sql_text_constraint(offer->table, offer->info, number, &condition->collation))
        return true;
    if (agreed && binary)
        return op_compares(offer->info->aConstraint[number].op);
    condition->folded = may_fold && sql_condition_is_key(condition) && collation_folds(own) &&
                        (binary || collation_folds(collation));
    return condition->folded;
}

/* A comparison with an instant in a program's own connection (sql/read/sql_shown_times.h). */
static bool
shown_time_fits(const struct sql_offer *offer, int number)
{
    const char *collation = sqlite3_vtab_collation(offer->info, number);
    const struct sqlite3_index_constraint *constraint = &offer->info->aConstraint[number];

    if (constraint->op == SQLITE_INDEX_CONSTRAINT_LT ||
        constraint->op == SQLITE_INDEX_CONSTRAINT_LE)
        (void)sql_far_times_exclude(offer->table, constraint->iColumn);
    return op_compares(constraint->op) && (sqlite3_stricmp(collation, "BINARY") == 0 ||
                                           sqlite3_stricmp(collation, SQL_TIME_COLLATION) == 0);
}

/* An equality finds all scalars of a column that may also have arrays.  SQLite checks its rows
 * again, and a run ignores it if its value could be an array. */
static bool
finds_scalars(const struct sql_offer *offer, struct sql_condition *condition)
{
    const struct sql_column *column = &offer->table->columns[condition->column];

    if (sql_column_stores_json(column))
        return false;
    condition->misses_arrays = true;
    return condition->relation == SQLITE_INDEX_CONSTRAINT_EQ || condition->relation == SQL_IN;
}

/* In a session's own connection, a date-time column compares as instants, whichever operand it
 * is. */
static bool
constraint_fits(struct sql_offer *offer, int number, struct sql_condition *condition)
{
    const struct sqlite3_index_constraint *constraint = &offer->info->aConstraint[number];
    kiln_type type = sql_type_of(offer->table, condition->column);

    if (condition->column != SQL_ROWID &&
        sql_column_is_json(&offer->table->columns[condition->column]) &&
        !finds_scalars(offer, condition))
        return false;
    if (!constraint->usable) {
        if (type == KILN_DATETIME && offer->table->sql->owns_sqlite &&
            op_compares(constraint->op) &&
            sqlite3_stricmp(sqlite3_vtab_collation(offer->info, number), SQL_TIME_COLLATION) != 0)
            offer->choice.flags |= SQL_PLAN_REFUSED;
        return false;
    }
    uint32_t hazards = sql_condition_hazards(type, condition);
    const char *text = hazards != 0 ? sql_text_compiled(offer->table->sql) : NULL;
    if (text != NULL && sql_statement_hazards(offer->table->sql, text, hazards) != 0)
        return false;
    if (constraint->op == SQLITE_INDEX_CONSTRAINT_ISNULL ||
        constraint->op == SQLITE_INDEX_CONSTRAINT_ISNOTNULL)
        return condition->column != SQL_ROWID;
    if (type == SQL_INFERRED && constraint->op != SQLITE_INDEX_CONSTRAINT_EQ)
        return false;
    if (sql_type_has_texts(type))
        return texts_constraint_fits(offer, number, condition);
    if (type == KILN_DATETIME && !offer->table->sql->owns_sqlite)
        return shown_time_fits(offer, number);
    if (constraint->op ==
        SQLITE_INDEX_CONSTRAINT_NE) /* SQLite 3.40 does not report its collation */
        return type != KILN_DATETIME;
    return op_compares(constraint->op) &&
           (type != KILN_DATETIME || !(condition->literal || condition->relation == SQL_IN) ||
            sqlite3_stricmp(sqlite3_vtab_collation(offer->info, number), SQL_TIME_COLLATION) == 0);
}

/* Is `high` the first text after those that begin with `low`, by either collation of a pattern? */
static bool
bounds_prefix(const uint8_t *low, const uint8_t *high, int size)
{
    int last = size - 1;

    while (last > 0 && low[last] == 0xbf && high[last] == 0x80) /* a carry in UTF-8 */
        last--;
    return sqlite3_strnicmp((const char *)low, (const char *)high, last) == 0 &&
           (high[last] == low[last] + 1 || high[last] == (low[last] | 0x20) + 1);
}

static const uint8_t *
bound_text(sqlite3_index_info *info, int number, int op, int *size_out)
{
    sqlite3_value *value;

    if (info->aConstraint[number].op != op ||
        sqlite3_vtab_rhs_value(info, number, &value) != SQLITE_OK ||
        sqlite3_value_type(value) != SQLITE_TEXT)
        return NULL;
    *size_out = sqlite3_value_bytes(value);
    return *size_out > 0 ? sqlite3_value_text(value) : NULL;
}

/*
 * For `x GLOB 'ab*'`, and likewise for LIKE, SQLite also offers `x >= 'ab'` and `x < 'ac'`.  Only
 * their values tell these from the statement's own conditions.  If the constraint is one of such a
 * pair, this returns the prefix.
 */
static const char *
pattern_prefix(sqlite3_index_info *info, int number)
{
    const bool is_upper = info->aConstraint[number].op == SQLITE_INDEX_CONSTRAINT_LT;

    for (int other = 0; other < info->nConstraint; other++) {
        int low_size = 0, high_size = 0;

        if (info->aConstraint[other].iColumn != info->aConstraint[number].iColumn)
            continue;
        const uint8_t *low =
            bound_text(info, is_upper ? other : number, SQLITE_INDEX_CONSTRAINT_GE, &low_size);
        const uint8_t *high =
            bound_text(info, is_upper ? number : other, SQLITE_INDEX_CONSTRAINT_LT, &high_size);

        if (low != NULL && high != NULL && low_size == high_size &&
            bounds_prefix(low, high, low_size))
            return (const char *)low;
    }
    return NULL;
}

/* SQLite offers no bounds for a prefix that is a number, but forgets `1.0e+` and `Inf`. */
static bool
may_begin_real(const char *prefix)
{
    const char *digits = prefix + (prefix[0] == '-');
    const size_t size = strspn(digits, "0123456789.");

    return sqlite3_strnicmp(digits, "inf", (int)strlen(digits)) == 0 ||
           (size > 0 && (digits[size] == 'e' || digits[size] == 'E'));
}

/* The bounds of a pattern hold only for texts.  False: kiln must ignore the constraint. */
static bool
pattern_bound_fits(const struct sql_offer *offer, int number, struct sql_condition *condition)
{
    const kiln_type type = sql_type_of(offer->table, condition->column);
    const bool has_only_texts = type == KILN_TEXT || type == KILN_DATETIME;
    const char *prefix =
        condition->literal && !has_only_texts ? pattern_prefix(offer->info, number) : NULL;

    if (prefix == NULL)
        return true;
    if (type != SQL_TEXTUAL && may_begin_real(prefix))
        return false;
    if (sqlite3_compileoption_used("LIKE_DOESNT_MATCH_BLOBS"))
        return true;
    condition->passes_blobs = condition->relation == SQLITE_INDEX_CONSTRAINT_LT;
    return sql_type_has_texts(type);
}

/* A guess at the share of the rows that pass a constraint. */
static double
constraint_share(int op)
{
    if (op == SQLITE_INDEX_CONSTRAINT_EQ || op == SQLITE_INDEX_CONSTRAINT_IS ||
        (op >= SQLITE_INDEX_CONSTRAINT_MATCH && op <= SQLITE_INDEX_CONSTRAINT_REGEXP))
        return 0.05;
    return op_compares(op) ? 0.3 : 1;
}

/* A sample can show about how many rows pass a LIKE or GLOB that only SQLite evaluates. */
static bool
pattern_note(struct sql_offer *offer, const struct sql_condition *condition, sqlite3_value *literal)
{
    uint8_t op = SQL_ALWAYS;

    if ((condition->relation != SQLITE_INDEX_CONSTRAINT_LIKE &&
         condition->relation != SQLITE_INDEX_CONSTRAINT_GLOB) ||
        literal == NULL || offer->pattern_count == SQL_PATTERNS_MAX ||
        !sql_type_has_texts(sql_type_of(offer->table, condition->column)) ||
        sql_column_is_json(&offer->table->columns[condition->column]) ||
        sql_search_bind(offer->table->sql, condition->relation, literal, &op,
                        &offer->patterns[offer->pattern_count].text) != KILN_OK ||
        op != KILN_OP_CONTAINS)
        return false;
    offer->patterns[offer->pattern_count++].column = condition->column;
    return true;
}

static const char *
name_of(const struct sql_table *table, int column)
{
    return column == SQL_ROWID ? "rowid" : table->columns[column].name;
}

/* Does the condition have a random operand?  sql_random.c has the rules for those. */
static bool
is_drawn(const struct sql_offer *offer, const struct sql_condition *condition)
{
    const struct sql_table *table = offer->table;
    const char *text = sql_text_compiled(table->sql);

    return text != NULL && !condition->literal && sql_relation_has_value(condition->relation) &&
           sql_statement_draws_for(table->sql, text, name_of(table, condition->column),
                                   condition->relation == SQL_IN);
}

kiln_status
sql_offer_draws_check(struct sql_offer *offer)
{
    kiln_sql *sql = offer->table->sql;
    const char *text = sql_text_compiled(sql);
    bool doubts = false;

    for (uint32_t i = 0; i < offer->choice.condition_count; i++) {
        const struct sql_condition *condition = &offer->choice.conditions[i];
        if (!condition->exact && is_drawn(offer, condition))
            return sql_fail(sql, KILN_UNSUPPORTED, SQL_DRAW_REFUSAL,
                            name_of(offer->table, condition->column));
        doubts |= !condition->literal && sql_relation_has_value(condition->relation) &&
                  !(condition->exact && sql_column_has_index(offer->table, condition->column));
    }
    if (doubts && text == NULL)
        offer->choice.flags |= SQL_PLAN_MAY_DRAW;
    else if (doubts && (sql_has_seen(sql, SQL_SEEN_TEMP) || sql_has_seen(sql, SQL_SEEN_ATTACHED) ||
                        sql_statement_hazards(sql, text, SQL_HAZARD_RANDOM) != 0))
        offer->choice.flags |= SQL_PLAN_DRAWS;
    return KILN_OK;
}

/* In a program's own connection: must SQLite check the condition, although its type is exact? */
static bool
needs_check(const struct sql_table *table, const struct sql_condition *condition)
{
    if (table->sql->owns_sqlite || !sql_relation_has_value(condition->relation))
        return false;
    if (sql_type_of(table, condition->column) == KILN_DATETIME)
        return true;
    /* The operand may be random, and without an index each row must get its own. */
    return !condition->literal && !sql_column_has_index(table, condition->column);
}

/* Takes a hint of sql/read/sql_forms.h.  Its value counts as unknown, because it has other forms. */
static void
hint_take(struct sql_offer *offer, int number)
{
    const struct sqlite3_index_constraint *constraint = &offer->info->aConstraint[number];
    struct sql_choice *choice = &offer->choice;

    if (!constraint->usable || !sql_type_has_texts(sql_type_of(offer->table, constraint->iColumn)))
        return;
    const struct sql_column *column = &offer->table->columns[constraint->iColumn];

    if (sql_column_stores_json(column))
        return;
    offer->literals[choice->condition_count] = NULL;
    offer->constraints[choice->condition_count] = number;
    choice->conditions[choice->condition_count++] =
        (struct sql_condition){.column = constraint->iColumn,
                               .relation = SQLITE_INDEX_CONSTRAINT_EQ,
                               .hint = constraint->op,
                               .misses_arrays = column->may_repeat};
    if (!column->may_repeat)
        choice->flags |= SQL_PLAN_JOINS;
}

/* In a program's own connection, an equality on a widened column searches as a hint does
 * (sql/read/sql_unconverted.h).  That is exact for a literal text that looks like a number. */
static void
unconverted_take(const struct sql_offer *offer, struct sql_condition *condition,
                 sqlite3_value *literal)
{
    kiln_datum number = {0};

    if (condition->relation != SQLITE_INDEX_CONSTRAINT_EQ || condition->column == SQL_ROWID)
        return;
    if (!sql_column_is_widened(&offer->table->columns[condition->column]))
        return;
    if (condition->collation != 0 || condition->folded)
        return;
    if (literal != NULL && sqlite3_value_type(literal) == SQLITE_TEXT)
        (void)sql_number_of_value(literal, &number);
    const bool has_slot =
        !condition->misses_arrays && offer->table->columns[condition->column].json_path == NULL;

    condition->exact = has_slot && (number.type == KILN_INT || number.type == KILN_DOUBLE);
    condition->hint = condition->exact ? SQL_HINT_CONVERTS : SQL_HINT_CONVERTED;
    condition->casts &= !condition->exact;
}

/* SQLite loses the collation of a HIDDEN column, so it would put an equality's constant into the
 * column's other comparisons (sql/read/sql_unconverted.h). */
static kiln_status
propagation_check(const struct sql_offer *offer, int number)
{
    const struct sqlite3_index_constraint *all = offer->info->aConstraint, *own = &all[number];
    const struct sql_table *table = offer->table;

    if (own->op != SQLITE_INDEX_CONSTRAINT_EQ || own->iColumn < 0)
        return KILN_OK;
    const struct sql_column *column = &table->columns[own->iColumn];

    if (!column->hidden || !sql_column_is_widened(column))
        return KILN_OK;
    for (int i = 0; i < offer->info->nConstraint; i++) {
        const bool compares = op_compares(all[i].op) || all[i].op == SQLITE_INDEX_CONSTRAINT_NE;

        if (i != number && all[i].iColumn == own->iColumn && compares)
            return sql_fail(table->sql, KILN_UNSUPPORTED,
                            "the extension cannot compare column %s.%s both with = and in another "
                            "way, because it has had values of several types; CAST the column",
                            table->name, column->name);
    }
    return KILN_OK;
}

/* Is it a text that equals only texts of the column?  `literal` may be NULL. */
static bool
is_plain_text(const struct sql_table *table, int column, sqlite3_value *literal)
{
    kiln_datum text;

    if (literal == NULL || sqlite3_value_type(literal) != SQLITE_TEXT)
        return false;
    return sql_datum_of_value(literal, &text) && !sql_foreign_may_spell(table, column, &text, NULL);
}

/* A unique index admits both a foreign value and its twin. */
static bool
is_unique(const struct sql_table *table, int column)
{
    if (column == SQL_ROWID)
        return true;
    return table->columns[column].unique && !sql_foreign_may_equal(table, column, NULL);
}

kiln_status
sql_offer_conditions(struct sql_offer *offer)
{
    sqlite3_index_info *info = offer->info;
    struct sql_choice *choice = &offer->choice;

    for (int i = 0; i < info->nConstraint && choice->condition_count < SQL_CONDITIONS_MAX; i++) {
        const struct sqlite3_index_constraint *constraint = &info->aConstraint[i];
        struct sql_condition *condition = &choice->conditions[choice->condition_count];
        sqlite3_value **literal = &offer->literals[choice->condition_count];
        if (constraint->op == SQLITE_INDEX_CONSTRAINT_LIMIT ||
            constraint->op == SQLITE_INDEX_CONSTRAINT_OFFSET || sql_seek_has_code(constraint->op) ||
            constraint->iColumn >= (int)offer->table->column_count)
            continue;
        if (sql_is_forms_hint(constraint->op)) {
            hint_take(offer, i);
            continue;
        }
        if (!offer->table->sql->owns_sqlite && propagation_check(offer, i) != KILN_OK)
            return KILN_UNSUPPORTED;
        *condition = (struct sql_condition){
            .column = constraint->iColumn < 0 ? SQL_ROWID : constraint->iColumn,
            .relation = sqlite3_vtab_in(info, i, -1) ? SQL_IN : constraint->op};
        if (!constraint->usable || condition->relation == SQL_IN ||
            sqlite3_vtab_rhs_value(info, i, literal) != SQLITE_OK)
            *literal = NULL;
        condition->literal = *literal != NULL;
        const enum sql_drawing drawing =
            constraint_fits(offer, i, condition) && pattern_bound_fits(offer, i, condition)
                ? sql_varying_drawing(offer->table, condition, sqlite3_vtab_collation(info, i))
                : SQL_DRAWS_EACH_ROW;
        const bool may_draw_once =
            sql_column_has_index(offer->table, condition->column) && !condition->misses_arrays;
        if (drawing == SQL_DRAWS_EACH_ROW || (!may_draw_once && is_drawn(offer, condition))) {
            if (constraint->usable && !pattern_note(offer, condition, *literal))
                offer->share *= constraint_share(constraint->op);
            continue;
        }
        offer->constraints[choice->condition_count++] = i;
        (void)sqlite3_vtab_in(info, i, 1);
        kiln_type type = sql_type_of(offer->table, condition->column);
        condition->exact = (type != KILN_TEXT && type < SQL_UNTYPED) ||
                           !sql_relation_has_value(condition->relation) ||
                           is_plain_text(offer->table, condition->column, *literal);
        condition->exact &=
            !condition->folded &&
            !(condition->relation == SQLITE_INDEX_CONSTRAINT_NE && sql_type_has_texts(type)) &&
            (type != SQL_INFERRED || !sql_relation_has_value(condition->relation));
        condition->exact |= drawing == SQL_DRAWS_ONCE;
        if (condition->collation != 0 || condition->misses_arrays || condition->passes_blobs)
            condition->exact = condition->relation == SQLITE_INDEX_CONSTRAINT_MATCH;
        kiln_sql *sql = offer->table->sql;
        const char *text = sql_text_compiled(sql);
        condition->guarded =
            !condition->exact && !condition->literal &&
            (condition->relation == SQLITE_INDEX_CONSTRAINT_LT ||
             condition->relation == SQLITE_INDEX_CONSTRAINT_LE) &&
            sql_may_meet_numeric_text(sql, text, &offer->table->columns[condition->column]);
        if (type == KILN_DATETIME) {
            condition->casts = sql_relation_has_value(condition->relation) &&
                               (text == NULL || sql_may_compare_cast(sql, text));
            condition->exact &= !condition->casts;
        } else {
            condition->casts =
                !condition->exact && sql_type_has_texts(type) &&
                sql_parameter_may_convert(sql, text, &offer->table->columns[condition->column]);
        }
        if (!sql->owns_sqlite)
            unconverted_take(offer, condition, *literal);
        if (sql_condition_is_key(condition))
            choice->flags |= SQL_PLAN_JOINS;
        if (text == NULL && sql_condition_hazards(type, condition) != 0) {
            choice->flags |= SQL_PLAN_DOUBTS; /* so a run may ignore it, except for a search */
            condition->exact &= condition->relation == SQLITE_INDEX_CONSTRAINT_MATCH;
        }
    }
    for (uint32_t i = 0; i < choice->condition_count; i++) {
        struct sql_condition *condition = &choice->conditions[i];
        /* SQLite checks IN again, so that a run is free to ignore a list that is too long.
         * A hash join leaves text searches to SQLite. */
        condition->exact &= condition->relation != SQL_IN &&
                            !needs_check(offer->table, condition) &&
                            (condition->collation == 0 || (choice->flags & SQL_PLAN_JOINS) == 0);
        if (condition->hint != 0 && condition->exact) /* a hash table would find more rows */
            choice->flags &= ~(uint32_t)SQL_PLAN_JOINS;
        SQL_REQUIRE(offer->table->sql,
                    !condition->exact || !(condition->folded || condition->guarded ||
                                           condition->casts)); /* invariant 5 */
        info->aConstraintUsage[offer->constraints[i]].argvIndex = (int)i + 1;
        info->aConstraintUsage[offer->constraints[i]].omit = sql_probe_omits(
            sql_column_probe(offer->table->sql, offer->table, condition->column), condition->exact,
            sql_column_has_index(offer->table, condition->column));
        const bool has_one_value =
            condition->relation == SQLITE_INDEX_CONSTRAINT_EQ && condition->hint == 0;

        if (has_one_value && condition->exact && is_unique(offer->table, condition->column))
            info->idxFlags |= SQLITE_INDEX_SCAN_UNIQUE;
    }
    return KILN_OK;
}
