/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/test_partition_queries.c -- reads over partitions equal those of one
 * database with the same records.
 */
#include "tests/unit/replication/partition_world.h"

/* ---- operations ---- */

static const char *
bound_pick(const char *open)
{
    return below(3) == 0
               ? open
               : text("%sk%.*s", PICK("[", "("), (int)below(3), text("%u", 100 + below(900)));
}

static void
search_check(void)
{
    const char *arguments[] = {
        text("by_shop\t{\"shop\":\"s%u\"}\t{}\t{}", below(SHOPS + 1)),
        text("by_shop\t{}\t{\"shop\":\"s%u\"}\t{}", below(SHOPS)),
        text("by_n\t{}\t{\"n\":%u}\t{\"n\":%u}", below(4), below(9)),
        text("by_n\t{\"n\":%u}\t{}\t{}", below(8)),
        text("by_name\t{\"name\":\"%s\"}\t{}\t{}", name_pick()),
        text("%s\t{}\t{}\t{}", PICK("by_n", "by_name", "by_tag", "by_word", "by_city"))};
    const char *limit = PICK("3", "10", "25", "1000");
    const char *range = text("%s\t%s\t%s", PICK("keys", "keys", "single", "none"), bound_pick("-"),
                             bound_pick("+"));

    CU_ASSERT(
        operation_check(text("%s\t%s\t%s\t", PICK("SEARCH", "entries"), arguments[below(6)], limit),
                        true) == KILN_OK);
    CU_ASSERT(operation_check(
                  text("SCAN\t%s\t%u\t%s", PICK("items", "shops", "empty"), 1 + below(200), limit),
                  false) == KILN_OK);
    CU_ASSERT(operation_check(text("%s\t%s\t%s", PICK("KEYRANGE", "KEYREVRANGE"), range, limit),
                              false) == KILN_OK);
    CU_ASSERT(operation_check(text("KEYCOUNT\t%s", range), false) == KILN_OK);
    CU_ASSERT(operation_check(text("COUNT\t%s", PICK("items", "shops", "empty")), false) ==
              KILN_OK);
}

static void
searches_equal_one_database(void)
{
    worlds_check(search_check, 60);
}

static void
the_schema_has_the_sums_of_all_partitions(void)
{
    struct words words = words_of("SCHEMA");
    kiln_reply *one, *merged;

    world_open(1, 40);
    one = db_run(world.one, words.at, 1, false);
    merged = merged_run(&words, false);
    rows_sort(client_reply_find(one->elements, "collections"));
    rows_sort(client_reply_find(merged->elements, "collections"));
    equal_check("SCHEMA", one, merged);
    kiln_client_reply_free(one);
    kiln_client_reply_free(merged);
    world_close();
}

static const char *
filter_pick(unsigned depth) /* NOLINT(misc-no-recursion) */
{
    const char *op = PICK("=", "!=", "<", "<=", ">", ">=");

    switch (below(depth > 0 ? 14 : 11)) {
    case 0: return text("[\"%s\",\"n\",%s]", op, PICK("2", "2.5", "0", "null"));
    case 1: return text("[\"%s\",\"x\",%s]", op, PICK("2", "2.25", "\"NaN\""));
    case 2:
        return text("[\"%s\",\"%s\",\"%s\"]", op, PICK("name", "name:fold", "tags"), name_pick());
    case 3: return text("[\"=\",\"shop\",\"s%u\"]", below(SHOPS));
    case 4: return text("[\"%s\",\"$id\",%u]", op, below(100));
    case 5: return text("[\"%s\",\"day\",\"%s\"]", op, day_pick());
    case 6: return text("[\"%s\",\"raw\",{\"$bytes\":\"00\"}]", op);
    case 7: return text("[\"%s\",\"name\",\"fox\"]", PICK("prefix", "contains", "words", "match"));
    case 8: return "[\"in\",\"n\",[1,2,3.0,7]]";
    case 9: return text("[\"exists\",\"%s\"]", PICK("home", "x", "flag"));
    case 10: return "[\"within\",\"home\",[\"=\",\"home.city\",\"Oslo\"]]";
    case 11: return text("[\"not\",%s]", filter_pick(depth - 1));
    default:
        return text("[\"%s\",%s,%s]", PICK("and", "or"), filter_pick(depth - 1),
                    filter_pick(depth - 1));
    }
}

static const char *
path_pick(void)
{
    return PICK("n", "x", "name", "shop", "tags", "home.city", "day", "flag", "raw", "$id");
}

static const char *
aggregate_pick(void)
{
    return below(3) == 0   ? text("sum(%s)", PICK("n", "x", "n", "x", "big"))
           : below(5) == 0 ? "count(*)"
                           : text("%s(%s)", PICK("count", "min", "max"), path_pick());
}

static void
query_check(void)
{
    const char *where = below(3) == 0 ? "" : text("\"where\":%s,", filter_pick(2));
    const char *key = path_pick(), *sign = PICK("", "-"), *other = PICK("", "-");
    const char *shapes[] = {
        "",
        text("\"order\":[\"%s%s\"],", sign, PICK("name:nocase", "name:fold", "n", "$id")),
        text("\"select\":[\"%s\",\"all(tags)\"],\"order\":[\"%s%s\",\"%s%s\"],", path_pick(), sign,
             key, other, path_pick()),
        text("\"select\":[\"%s\",\"%s\"],", aggregate_pick(), aggregate_pick()),
        text("\"select\":[\"%s\",\"%s\"],\"group\":[\"%s\",\"n\"],", key, aggregate_pick(), key),
        text("\"select\":[\"%s\"],\"group\":[\"%s\"],\"order\":[\"%s%s\"],", aggregate_pick(), key,
             sign, aggregate_pick()),
        text("\"select\":[\"name\",\"%s\"],\"group\":[\"flag\",\"name\"],"
             "\"order\":[\"%sname\",\"%scount(x)\"],",
             aggregate_pick(), sign, other)};
    const char *shape = shapes[below(7)];
    bool overflows = strstr(shape, "sum(big)") != NULL; /* in any group, even past the limit */
    const char *line = text("QUERY\titems\t{%s%s\"offset\":%s}\t%s\t", where, shape,
                            PICK("0", "0", "3"), overflows ? "1000" : PICK("2", "7", "30", "1000"));
    kiln_status status = operation_check(line, true);

    if (status != KILN_OK && !overflows)
        (void)fprintf(stderr, "%s fails\n", line);
    CU_ASSERT(status == KILN_OK || (overflows && status == KILN_TOOBIG));
}

static void
queries_equal_one_database(void)
{
    worlds_check(query_check, 150);
}

static void
a_query_has_the_documented_reply(void)
{
    struct words words =
        words_of("QUERY\titems\t{\"where\":[\">\",\"n\",1],\"group\":[\"shop\"],"
                 "\"select\":[\"shop\",\"sum(n)\",\"count(*)\"],\"order\":[\"-sum(n)\"]}\t5\t");
    kiln_reply *reply;

    world_open(1, 0);
    for (unsigned n = 1; n <= 5; n++)
        record_add("items", partition_of_shop(n % 2), text("\"shop\":\"s%u\",\"n\":%u", n % 2, n));
    reply = merged_run(&words, false);
    CU_ASSERT_FATAL(reply->count == 1 && reply->elements->elements[1].count == 2);
    CU_ASSERT_STRING_EQUAL(reply->elements->elements[1].elements[0].data, "[\"s1\",8,2]");
    CU_ASSERT_STRING_EQUAL(reply->elements->elements[1].elements[1].data, "[\"s0\",6,2]");
    kiln_client_reply_free(reply);
    world_close();
}

/* ---- SQL ---- */

static const char *
condition_pick(unsigned depth) /* NOLINT(misc-no-recursion) */
{
    const char *op = PICK("=", "<>", "<", "<=", ">", ">=", "IS", "IS NOT");

    switch (below(depth > 0 ? 13 : 9)) {
    case 0: return text("i.n %s %s", op, PICK("2", "2.5", "'3'", "NULL", "x", "'a'"));
    case 1: return text("x * 2 %s n", op);
    case 2:
        return text("i.name %s '%s'%s", op, name_pick(),
                    PICK("", " COLLATE nocase", " COLLATE fold"));
    case 3:
        return text("i.shop %s", PICK("= 's1'", "IN ('s0', 's3')", "= 'S2' COLLATE nocase", "= 1",
                                      "= NULL", "> 's1'"));
    case 4: return text("i.rowid %s %s", op, PICK("20", "'21'", "22.0", "50"));
    case 5: return text("day %s '%s'", op, PICK("2021", "2021-02-01 00:00:00", "2021-02-31"));
    case 6:
        return text("i.name %s", PICK("LIKE 'a%'", "GLOB '*o*'", "MATCH 'fox'", "= 5", "IS NULL"));
    case 7:
        return PICK("flag", "raw > x'00'", "\"home.city\" = 'Oslo'", "tags LIKE '[\"a%'",
                    "json_valid(tags)");
    case 8: return "n BETWEEN 1 AND 5";
    case 9: return text("NOT (%s)", condition_pick(depth - 1));
    default:
        return text("(%s %s %s)", condition_pick(depth - 1), PICK("AND", "OR"),
                    condition_pick(depth - 1));
    }
}

static const char *
value_pick(void)
{
    return PICK("n", "x", "name", "shop", "tags", "\"home.city\"", "day", "flag", "raw", "home",
                "n % 3", "n + x", "lower(name)", "coalesce(n, name)", "max(n, 2)");
}

static const char *
call_pick(void)
{
    switch (below(7)) {
    case 0:
        return text("%s(%s)", PICK("sum", "total", "avg"),
                    PICK("n", "x", "coalesce(n, x)", "flag", "name", "DISTINCT n"));
    case 1: return text("%s(%s)", PICK("min", "MAX", "count", "count"), value_pick());
    case 2: return text("count(DISTINCT %s)", PICK("n", "name COLLATE nocase", "day", "1"));
    case 3: return text("sum(n) FILTER (WHERE %s)", PICK("x > n", "shop = 's1'", "0"));
    case 4: return text("lower(%s(name COLLATE nocase))", PICK("min", "max"));
    case 5:
        return PICK("max(x) - min(n)", "length(group_concat(name))", "round(avg(n) * 2, 1)",
                    "max(day) > '2021'");
    default: return "count(*)";
    }
}

static const char *
limit_pick(void)
{
    return PICK("", " LIMIT 5", " LIMIT 3 OFFSET 4", " LIMIT 2, 6", " LIMIT 0",
                " LIMIT -1 OFFSET 2", " LIMIT 1 + 1");
}

static void
select_check(void)
{
    const char *where = below(4) == 0 ? "" : text(" WHERE %s", condition_pick(2));
    const char *a = value_pick(), *b = value_pick();
    const char *direction = PICK("", " DESC", " ASC NULLS LAST", " COLLATE nocase DESC");

    switch (below(7)) {
    case 0:
        sql_valid(text("SELECT %s FROM items i%s", PICK("*", "rowid, i.*", "1", "n, home"), where),
                  false);
        break;
    case 1:
        sql_valid(text("SELECT %s AS n, %s v, * FROM items AS i%s ORDER BY %s%s, rowid%s", a, b,
                       where, PICK("n", "v", "2", "(1)", "4", "-n", "x"), direction, limit_pick()),
                  true);
        break;
    case 2: /* the order has ties, but the result shows only its keys */
        sql_valid(text("SELECT %s FROM items i%s ORDER BY 1%s%s", a, where, PICK("", " DESC"),
                       limit_pick()),
                  true);
        break;
    case 3:
        sql_valid(text("SELECT %s, %s FROM items i%s", call_pick(), call_pick(), where), true);
        break;
    case 4: sql_valid(text("SELECT DISTINCT %s, %s FROM items i%s", a, b, where), false); break;
    case 5: {
        const char *c = call_pick();
        /* Over partitions, HAVING refuses to compare an array of texts with a number. */
        const char *having = strstr(c, "(tags)") != NULL ? "" : " HAVING c > 1 OR k IS NULL";

        sql_valid(text("SELECT %s AS k, %s c, %s FROM items i%s GROUP BY %s%s ORDER BY %s%s, 1%s",
                       a, c, call_pick(), where, PICK("1", "k", a),
                       PICK("", " HAVING count(*) > 2", having), PICK("c", "3", "sum(x)"),
                       PICK("", " DESC"), limit_pick()),
                  true);
        break;
    }
    default:
        sql_valid(text("SELECT lower(name), %s FROM items i%s GROUP BY name COLLATE nocase, %s",
                       call_pick(), where, a),
                  false);
    }
}

static void
selects_equal_one_database(void)
{
    worlds_check(select_check, 120);
}

static void
join_check(void)
{
    const char *on = PICK("s.shop = i.shop", "s.size = i.n", "s.size < i.n",
                          "s.name = i.name COLLATE nocase", "s.rowid = i.n + 10", "s.name = i.n",
                          "s.size = i.x", "(s.size = i.n OR s.shop = i.shop)");
    const char *where = condition_pick(1);

    switch (below(6)) {
    case 0:
        sql_valid(text("SELECT i.rowid, s.* FROM items i %s JOIN shops s ON %s WHERE %s",
                       PICK("", "LEFT", "CROSS"), on, where),
                  false);
        break;
    case 1:
        sql_valid(text("SELECT s.rowid, count(i.rowid), sum(n) FROM shops s "
                       "LEFT JOIN items i ON %s AND %s GROUP BY 1",
                       on, where),
                  false);
        break;
    case 2:
        sql_valid(text("SELECT rowid, (SELECT max(x) FROM items i WHERE %s AND %s) FROM shops s",
                       on, where),
                  false);
        break;
    case 3:
        sql_valid(text("SELECT rowid FROM items i WHERE %s AND %s IN (SELECT %s FROM shops)", where,
                       PICK("n", "shop", "name", "rowid"), PICK("size", "shop", "name")),
                  false);
        break;
    case 4:
        sql_valid(text("WITH t AS (SELECT n, name FROM items i WHERE %s) "
                       "SELECT * FROM t UNION SELECT size, name FROM shops ORDER BY 1, 2%s",
                       where, limit_pick()),
                  true);
        break;
    default:
        sql_valid(text("SELECT record, position, value, n FROM kiln_each('items', '%s') "
                       "JOIN items i ON i.rowid = record WHERE %s AND %s",
                       PICK("tags", "n", "home"),
                       PICK("value = 'ada'", "value > 2", "position = 0", "value = i.name"), where),
                  false);
    }
}

static void
joins_and_subqueries_equal_one_database(void)
{
    worlds_check(join_check, 40);
}

static void
unusual_statements_equal_one_database(void)
{
    static const char *const lines[] = {
        "SELECT * FROM empty",
        "SELECT count(*), max(rowid), sum(1) FROM EMPTY",
        "SELECT * FROM kiln_schema",
        "SELECT 1; ; SELECT count(*) FROM main.shops",
        "SELECT n AS oid, count(*) FROM items GROUP BY oid ORDER BY 1",
        "SELECT name, max(rowid) FROM items",
        "SELECT shop, n, min(rowid * 2) FROM items GROUP BY shop",
        "SELECT name, count(*) FROM items GROUP BY name COLLATE nocase",
        "SELECT n + 1 AS m FROM items WHERE m > 5 ORDER BY rowid",
        "SELECT n AS m, count(*) FROM items GROUP BY m + 0 HAVING sum(m) > 3",
        "SELECT 5, n FROM items ORDER BY 1, n DESC LIMIT 3",
        "SELECT n FROM items ORDER BY +1 DESC LIMIT 3",
        "SELECT x AS rowid, n FROM items ORDER BY n, 1 LIMIT 9",
        "SELECT n IS DISTINCT FROM x FROM items ORDER BY rowid DESC LIMIT 4",
        "SELECT n, sum(n) OVER (ORDER BY rowid) FROM items ORDER BY rowid LIMIT 4",
        "SELECT \"SUM\"(n) /* , */, count(), count(ALL x) FROM items -- GROUP BY n",
        "SELECT count(*) FROM items WHERE shop = ?; SELECT ?\tTEXT\ts1\tINT\t7",
        "SELECT count(*) FROM items WHERE n BETWEEN 0 AND shop = 's1'",
        "SELECT count(*) FROM items WHERE random() <> 0.5",
        "SELECT count(*) FROM items WHERE 0",
        "SELECT rowid, n FROM items ORDER BY rowid DESC",
        "SELECT count(*) FROM items WHERE shop COLLATE nocase = 'S0'",
        "SELECT count(*) FROM items WHERE shop COLLATE nocase = 'S1'",
        "SELECT count(*) FROM items WHERE shop COLLATE nocase = 'S2'",
        "SELECT count(*) FROM items WHERE shop COLLATE rtrim = 's1 '",
        "SELECT count(*) FROM items WHERE shop COLLATE rtrim = 's1  '",
        "SELECT day, max(day) > '2021' FROM items GROUP BY day",
        "SELECT rowid, '2021' < coalesce(day, '2021'), day IN (SELECT day) FROM items",
        "SELECT count(*) FROM items a, items b WHERE a.n = b.n AND '2021' = ifnull(b.day, 0)",
        "SELECT count(*) FROM items, json_each(tags) WHERE json_valid(tags) AND value = 'ada'",
        "SELECT count(*) FROM items a, items b WHERE a.day = b.day AND b.name MATCH 'fox'",
        "WITH r(k) AS (SELECT 0 UNION SELECT n + 1 FROM r JOIN items ON n = k) SELECT * FROM r"};
    static const char *const errors[] = {"SELECT nme FROM items",
                                         "SELECT * FROM item",
                                         "SELECT FROM items",
                                         "SELECT sum(abs(big)) FROM items",
                                         "SELECT json(name) FROM items WHERE json(name)",
                                         "SELECT * FROM kiln_each('items')",
                                         "SELECT * FROM kiln_each('items', 'tagz')",
                                         "SELECT load_extension('x') FROM items"};
    static const char *const declined[] = {
        "PRAGMA table_xinfo(items)", "SELECT 1; ; PRAGMA table_info(items)",
        "SELECT name FROM pragma_table_xinfo(?)\tTEXT\tshops", "ATTACH 'other' AS other"};

    world_open(1, 60);
    sql_valid("SELECT ?, :a, count(*) FROM items WHERE n > ? AND name <> :a AND x < ?5 LIMIT ?\t"
              "BYTES\tb\tTEXT\tada\tINT\t1\tNULL\t\tDOUBLE\t6.5\tINT\t3",
              true);
    for (size_t i = 0; i < sizeof(lines) / sizeof(*lines); i++)
        sql_valid(lines[i], true);
    for (size_t i = 0; i < sizeof(declined) / sizeof(*declined); i++) {
        refusal_check(declined[i], true, KILN_TOOBIG, "read in pages");
        CU_ASSERT(world.call.needs_workspace);
        world.call.needs_workspace = false;
    }
    for (size_t i = 0; i < sizeof(errors) / sizeof(*errors); i++)
        CU_ASSERT(sql_check(errors[i], true) == KILN_INVALID);
    world_close();
}

static void
a_container_may_have_a_name_that_sqlite_uses(void)
{
    static const char *const names[] = {"json_each", "main.items"};

    for (size_t i = 0; i < sizeof(names) / sizeof(*names); i++) {
        world_open(1, 2);
        for (int n = 0; n <= PARTITIONS; n++)
            change(n < PARTITIONS ? world.parts[n] : world.one, text("CONTAINER\t%s", names[i]));
        map_build(names[i]);
        record_add(names[i], 1, "\"n\":1");
        sql_valid(text("SELECT count(*) FROM \"%s\"", names[i]), true);
        world_close();
    }
}

static void
local_time_is_that_of_the_client(void)
{
    world_open(1, 0);
    zone_set("UTC0");
    world.zone = "EAST-9";
    for (unsigned hour = 10; hour < 40; hour += 2)
        record_add(
            "shops", 0,
            text("\"day\":{\"$datetime\":\"2021-01-0%uT%02u:00:00Z\"}", 1 + hour / 24, hour % 24));
    sql_valid("SELECT date(day, 'localtime'), count(*) FROM shops GROUP BY 1", true);
    sql_valid("SELECT count(*) FROM shops WHERE time(day, ?) < '12'\tTEXT\tUTC", true);
    sql_valid("SELECT count(*) FROM shops WHERE date(day) <> 'UTC'", true);
    CU_ASSERT(world.rows <= PARTITIONS);
    world_close();
}

/* In the order of the ids the sum stays small, but that of each partition overflows. */
static void
a_sum_may_overflow_within_a_partition(void)
{
    world_open(1, 0);
    for (unsigned i = 0; i < 6; i++)
        record_add("shops", i % 2, text("\"big\":%s9223372036854775807", i % 2 == 0 ? "" : "-"));
    sql_valid("SELECT sum(big) FROM shops", true);
    record_add("shops", 0, "\"x\":{\"$double\":\"Infinity\"}");
    record_add("shops", 0, "\"x\":{\"$double\":\"-Infinity\"}");
    record_add("shops", 1, "\"x\":1.5");
    sql_valid("SELECT sum(x), total(x), avg(x), max(x) FROM shops", true);
    for (unsigned i = 0; i < 2; i++)
        record_add("shops", 0, "\"x\":{\"$double\":\"NaN\"}");
    sql_valid("SELECT x FROM shops WHERE x <= 9e999 ORDER BY x DESC LIMIT 2", true);
    CU_ASSERT(operation_check("QUERY\tshops\t{\"select\":[\"sum(big)\"]}\t1\t", true) == KILN_OK);
    world_close();
}

static void
a_new_column_reaches_a_client_with_cached_columns(void)
{
    world_open(1, 30);
    sql_valid("SELECT * FROM items", false);
    record_add("items", partition_of_shop(1), "\"shop\":\"s1\",\"size\":1,\"n\":[1,2]");
    sql_valid("SELECT * FROM items WHERE shop = 's1'", false);
    record_add("items", partition_of_shop(2), "\"shop\":\"s2\",\"late\":1");
    sql_valid("SELECT late FROM items WHERE shop = 's1'", false);
    world_close();
}

/* The partitions only sample a table of this size. */
static void
a_rare_column_of_a_large_table_is_found(void)
{
    world_open(1, 0);
    for (unsigned i = 0; i < 17000; i++)
        record_add("shops", 0, "\"n\":1");
    sql_valid("SELECT * FROM shops WHERE rowid < 9", true);
    change_both(0, "PATCH\tshops\t40005\t{\"late\":7}");
    sql_valid("SELECT sum(late) FROM shops", true);
    record_add("shops", 1, "\"late\":1,\"size\":1");
    sql_valid("SELECT * FROM shops WHERE rowid < 9", true);
    /* All pages of an inner loop count towards copying its table. */
    sql_valid("SELECT count(*) FROM shops a CROSS JOIN shops b ON b.rowid > a.rowid "
              "WHERE a.rowid <= 30",
              true);
    CU_ASSERT(world.rows < 4UL * 17000);
    world_close();
}

/* ---- what travels ---- */

static void
transfer_check(const char *line, bool is_sql, uint64_t rows_max, int partitions)
{
    if (is_sql)
        sql_valid(line, true);
    else
        CU_ASSERT(operation_check(line, false) == KILN_OK);
    if (world.rows > rows_max || __builtin_popcount(world.asked) != partitions)
        (void)fprintf(stderr, "%s: %" PRIu64 " rows from %x\n", line, world.rows, world.asked);
    CU_ASSERT(world.rows <= rows_max && __builtin_popcount(world.asked) == partitions);
}

static void
only_partial_results_travel(void)
{
    struct words plan = words_of("EXPLAIN QUERY PLAN SELECT avg(n) FROM items WHERE shop = 's1'");
    kiln_reply *reply;

    world_open(3, 300);
    transfer_check("SELECT count(*), avg(x), min(name) FROM items WHERE n * 2 > x", true,
                   PARTITIONS, PARTITIONS);
    transfer_check("SELECT flag, sum(n) + 1 FROM items GROUP BY 1 HAVING max(x) > 1", true,
                   3UL * SHOPS, PARTITIONS);
    transfer_check("SELECT count(DISTINCT flag) FROM items", true, 3UL * SHOPS, PARTITIONS);
    transfer_check("SELECT DISTINCT flag FROM items ORDER BY 1", true, 3UL * SHOPS, PARTITIONS);
    transfer_check("SELECT n + x AS v FROM items ORDER BY v DESC LIMIT 2 OFFSET 1", true,
                   3UL * SHOPS, PARTITIONS);
    transfer_check("SELECT name FROM items LIMIT 3", true, 3UL * SHOPS, PARTITIONS);
    transfer_check("SELECT rowid FROM items WHERE rowid % 100 = 0", true, 12, PARTITIONS);
    transfer_check("SELECT count(*) FROM items WHERE n > 0 AND shop = ?\tTEXT\ts1", true, 1, 1);
    transfer_check("SELECT * FROM items WHERE rowid = 17", true, 1, 1);
    transfer_check(
        "SELECT b.n FROM items a JOIN items b ON b.rowid = a.rowid + 5 WHERE a.rowid < 9", true, 16,
        PARTITIONS);
    transfer_check("QUERY\titems\t{\"select\":[\"sum(n)\"],\"group\":[\"flag\"]}\t9\t", false,
                   3UL * SHOPS, PARTITIONS);
    transfer_check("QUERY\titems\t{\"where\":[\"and\",[\"=\",\"shop\",\"s1\"]]}\t900\t", false, 0,
                   1);
    transfer_check("SEARCH\tby_shop\t{\"shop\":\"s1\"}\t{}\t{}\t900\t", false, 0, 1);
    transfer_check("SCAN\titems\t1\t4", false, 4UL * SHOPS, PARTITIONS);
    sql_valid("SELECT count(*) FROM items a CROSS JOIN items b ON a.n = b.x", true);
    CU_ASSERT(world.requests < 8UL * PARTITIONS); /* not one for each outer row */
    reply = merged_run(&plan, true);
    CU_ASSERT(
        strstr(
            client_reply_find(reply->elements, "rows")->elements->elements[3].data,
            "in 1 of 5 partitions: SELECT 0, total(n), count(n) FROM items WHERE (shop = 's1')") !=
        NULL);
    kiln_client_reply_free(reply);
    world_close();
}

/* ---- failures ---- */

static void
an_unreachable_partition_fails_the_read(void)
{
    static const char *const operations[] = {
        "COUNT\titems",         "SCAN\titems\t1\t1",       "SCHEMA",
        "KEYCOUNT\tkeys\t-\t+", "KEYRANGE\tkeys\t-\t+\t1", "SEARCH\tby_n\t{}\t{}\t{}\t1\t",
        "QUERY\titems\t{}\t1\t"};

    world_open(1, 30);
    sql_valid("SELECT count(*) FROM items, shops", true);
    for (world.down = 0; world.down < PARTITIONS; world.down++) {
        for (size_t i = 0; i < sizeof(operations) / sizeof(*operations); i++)
            refusal_check(operations[i], false, KILN_TIMEOUT, "no node served");
        refusal_check("SELECT count(*) FROM items", true, KILN_TIMEOUT, "no node served");
        refusal_check("SELECT * FROM kiln_each('items', 'n') LIMIT 1", true, KILN_TIMEOUT,
                      "no node served");
        if (world.down != (int)partition_of_shop(1))
            sql_valid("SELECT * FROM items WHERE shop = 's1'", false);
    }
    world_close();
}

static void
a_slow_page_is_read_in_ranges(void)
{
    static const char *const statements[] = {
        "SELECT rowid, n FROM items WHERE x > 1 ORDER BY rowid",
        "SELECT count(*), sum(n), min(name) FROM items",
        "SELECT shop, count(*), max(x) FROM items GROUP BY shop ORDER BY shop",
        "SELECT DISTINCT n FROM items ORDER BY n",
        "SELECT rowid, n FROM items ORDER BY n DESC, rowid LIMIT 7",
        "SELECT count(*) FROM items a JOIN items b ON a.n = b.n"};

    world_open(1, 100);
    world.records_max = 5;
    for (unsigned free = 0; free <= 8; free += 8) { /* also after the first pages */
        world.page_bytes = free > 0 ? "30" : NULL;
        for (size_t i = 0; i < sizeof(statements) / sizeof(*statements); i++) {
            world.records_free = free;
            sql_valid(statements[i], true);
        }
    }
    world_close();
}

static void
a_table_that_is_replaced_fails_the_read(void)
{
    world_open(1, 60);
    world.page_bytes = "1";
    world.interruption = "DROPCONTAINER\tshops\tCONTAINER\tshops";
    refusal_check("SELECT name FROM shops", true, KILN_INVALID, "was dropped");
    world_close();
}

static void
bad_input_is_refused_with_its_reason(void)
{
    world_open(1, 30);
    refusal_check("SEARCH\tby_n\t{}\t{}\t{}\t1\tposition", false, KILN_INVALID,
                  "position is damaged");
    refusal_check("SEARCH\tnone\t{}\t{}\t{}\t1\t", false, KILN_NOTFOUND, "none");
    refusal_check("SCAN\titems\t1\t0", false, KILN_INVALID, "a limit is a number");
    refusal_check("QUERY\titems\t{\t1\t", false, KILN_INVALID, "not valid JSON");
    refusal_check("QUERY\titems\t{\"limit\":1}\t1\t", false, KILN_INVALID, "no \"limit\"");
    refusal_check("QUERY\titems\t{\"where\":[\"~\"]}\t1\t", false, KILN_INVALID, "a condition is");
    refusal_check("QUERY\titems\t{\"where\":[\"=\",\"n\"]}\t1\t", false, KILN_INVALID, "operands");
    refusal_check("QUERY\titems\t{\"where\":[\"=\",\"n\",\"a\"]}\t1\t", false, KILN_INVALID,
                  "text");
    refusal_check("QUERY\titems\t{\"select\":[\"nme\"]}\t1\t", false, KILN_NOTFOUND, "nme");
    refusal_check("QUERY\titems\t{\"select\":[\"home\"]}\t1\t", false, KILN_INVALID, "is a group");
    refusal_check("QUERY\titems\t{\"select\":[\"n\",\"sum(x)\"]}\t1\t", false, KILN_INVALID,
                  "group");
    refusal_check("DELETE FROM items", true, KILN_READONLY, "cannot be read in pages");
    refusal_check("BEGIN", true, KILN_STATE, "no transaction spans");
    refusal_check("SELECT ?", true, KILN_INVALID, "has no value");
    refusal_check("SELECT 1\tINT\t1", true, KILN_INVALID, "more values");
    refusal_check("SELECT zeroblob(1000000) FROM items", true, KILN_TOOBIG, "kiln_client_sql_open");
    refusal_check("SELECT zeroblob(5000000)", true, KILN_TOOBIG, "too big");
    world.call.deadline_ms = client__now_ms() + 20;
    refusal_check(
        "WITH RECURSIVE r(k) AS (SELECT 1 UNION ALL SELECT k FROM r) SELECT count(*) FROM r", true,
        KILN_TIMEOUT, "time limit");
    world_close();
}

TEST_MAIN("partition_queries", TEST(searches_equal_one_database),
          TEST(the_schema_has_the_sums_of_all_partitions), TEST(queries_equal_one_database),
          TEST(a_query_has_the_documented_reply), TEST(selects_equal_one_database),
          TEST(joins_and_subqueries_equal_one_database),
          TEST(unusual_statements_equal_one_database), TEST(a_sum_may_overflow_within_a_partition),
          TEST(a_rare_column_of_a_large_table_is_found),
          TEST(a_new_column_reaches_a_client_with_cached_columns),
          TEST(only_partial_results_travel), TEST(an_unreachable_partition_fails_the_read),
          TEST(a_container_may_have_a_name_that_sqlite_uses), TEST(a_slow_page_is_read_in_ranges),
          TEST(local_time_is_that_of_the_client), TEST(a_table_that_is_replaced_fails_the_read),
          TEST(bad_input_is_refused_with_its_reason))
