/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/arrow/test_arrow_out.c -- outgoing Arrow streams, read back as text. */
#include <stdio.h>
#include <string.h>

#include "engine/arrow/arrow_out.h"
#include "ftk/buffer.h"
#include "ftk/temp_file.h"
#include "tests/support/test.h"

#define TEXTS(...) ((const char *const[]){__VA_ARGS__, NULL})
#define WORD(text) ((kiln_datum){KILN_TEXT, sizeof(text) - 1, .data = (text)})
#define INT(number) ((kiln_datum){KILN_INT, .integer = (number)})
#define REAL(number) ((kiln_datum){KILN_DOUBLE, .real = (number)})
#define NONE ((kiln_datum){0})
#define VALUES(...)                                                                                \
    (const kiln_datum[]){__VA_ARGS__}, sizeof((kiln_datum[]){__VA_ARGS__}) / sizeof(kiln_datum)

static char shown[1 << 18];
static size_t shown_size, batch_count;
static bool is_canonical; /* members in the order of their names, and a list of one as its value */

#define SHOW(...)                                                                                  \
    (shown_size += (size_t)snprintf(shown + shown_size, sizeof(shown) - shown_size, __VA_ARGS__))

/* ---- a reader -------------------------------------------------------------------------------- */

/* NOLINTBEGIN(*recursion) */
static void
schema_show(const struct ArrowSchema *schema)
{
    for (int64_t i = 0; i < schema->n_children; i++) {
        const struct ArrowSchema *child = schema->children[i];
        SHOW("%s%s=%s%s", i > 0 ? " " : "", child->name, child->format,
             child->n_children > 0 ? "<" : "");
        schema_show(child);
        SHOW("%s", child->n_children > 0 ? ">" : "");
    }
}

static bool
bit_at(const void *bits, int64_t index)
{
    return ((const uint8_t *)bits)[index / 8] >> index % 8 & 1;
}

static bool
is_null(const struct ArrowArray *array, int64_t index)
{
    REQUIRE(index < array->length && array->offset == 0);
    return array->n_buffers == 0 || (array->null_count > 0 && !bit_at(array->buffers[0], index));
}

static int64_t
number_at(const struct ArrowArray *array, size_t bytes, int64_t index)
{
    const uint8_t *at = (const uint8_t *)array->buffers[1] + (size_t)index * bytes;
    int64_t number = bytes < 8 && at[bytes - 1] > 127 ? -1 : 0;

    memcpy(&number, at, bytes < 8 ? bytes : 8);
    return number;
}

static size_t
width_of(const char *format)
{
    static const char *const by_width[] = {
        [1] = " c C ", [2] = " s S ", [4] = " i I f u z +l +m tdD tts ttm "};
    char word[40];

    (void)snprintf(word, sizeof(word), " %s ", format);
    for (size_t bytes = 1; bytes <= 4; bytes *= 2)
        if (strstr(by_width[bytes], word) != NULL)
            return bytes;
    return format[0] == 'd' ? 16 : 8;
}

static void value_show(const struct ArrowSchema *, const struct ArrowArray *, int64_t, bool);

static void
struct_show(const struct ArrowSchema *schema, const struct ArrowArray *array, int64_t index)
{
    const char *comma = "";

    SHOW("{");
    for (int letter = is_canonical ? 'a' : 'z'; letter <= 'z'; letter++) {
        for (int64_t i = 0; i < schema->n_children; i++) {
            REQUIRE(array->children[i]->length == array->length);
            if (is_null(array->children[i], index) ||
                (is_canonical && schema->children[i]->name[0] != letter))
                continue;
            SHOW("%s%s:", comma, schema->children[i]->name);
            value_show(schema->children[i], array->children[i], index, true);
            comma = ",";
        }
    }
    SHOW("}");
}

static void
list_show(const struct ArrowSchema *schema, const struct ArrowArray *array, int64_t index,
          bool is_member)
{
    const size_t bytes = width_of(schema->format);
    const int64_t first = number_at(array, bytes, index), end = number_at(array, bytes, index + 1);
    const bool is_bare = is_canonical && is_member && end == first + 1;

    CHECK(first == 0 || index > 0);
    CHECK(number_at(array, bytes, array->length) == array->children[0]->length);
    SHOW("%s", is_bare ? "" : "[");
    for (int64_t i = first; i < end; i++) {
        SHOW("%s", i > first ? "," : "");
        value_show(schema->children[0], array->children[0], i, false);
    }
    SHOW("%s", is_bare ? "" : "]");
}

static void
value_show(const struct ArrowSchema *schema, const struct ArrowArray *array, int64_t index,
           bool is_member)
{
    const char *format = schema->format;
    const size_t bytes = width_of(format);

    if (is_null(array, index))
        SHOW("null");
    else if (strcmp(format, "+s") == 0)
        struct_show(schema, array, index);
    else if (format[0] == '+')
        list_show(schema, array, index, is_member);
    else if (strchr("uUzZ", format[0]) != NULL)
        SHOW("'%.*s'", (int)(number_at(array, bytes, index + 1) - number_at(array, bytes, index)),
             (const char *)array->buffers[2] + number_at(array, bytes, index));
    else if (format[0] == 'w')
        SHOW("'%.2s'", (const char *)array->buffers[1] + 2 * index);
    else if (format[0] == 'b')
        SHOW("%s", bit_at(array->buffers[1], index) ? "true" : "false");
    else if (format[0] == 'g' || format[0] == 'f')
        SHOW("%.17g", bytes == 8 ? ((const double *)array->buffers[1])[index]
                                 : (double)((const float *)array->buffers[1])[index]);
    else if (format[0] == 'L')
        SHOW("%llu", (unsigned long long)number_at(array, bytes, index));
    else
        SHOW("%lld", (long long)number_at(array, bytes, index));
}
/* NOLINTEND(*recursion) */

/* Finish and release the result, and write "SCHEMA ROW ROW" into `shown`. */
static ftk_status
result_show(struct arrow_out *result)
{
    struct ArrowArrayStream stream = {0};
    struct ArrowSchema schema = {0};
    struct ArrowArray array;
    ftk_status rc = arrow_out_finish(result);

    shown[0] = 0;
    shown_size = batch_count = 0;
    if (rc == FTK_OK)
        rc = arrow_out_stream(result, &stream);
    arrow_out_release(result);
    FTK_TRY(rc);
    FTK_TRY(stream.get_schema(&stream, &schema) == 0 ? FTK_OK : FTK_NOMEM);
    if (!is_canonical)
        schema_show(&schema);
    for (;; batch_count++) {
        FTK_TRY(stream.get_next(&stream, &array) == 0 ? FTK_OK : FTK_NOMEM);
        if (array.release == NULL)
            break;
        for (int64_t i = 0; i < array.length; i++) {
            SHOW(" ");
            value_show(&schema, &array, i, false);
        }
        array.release(&array);
    }
out:
    if (schema.release != NULL)
        schema.release(&schema);
    if (stream.release != NULL)
        stream.release(&stream);
    return rc;
}

/* ---- sources --------------------------------------------------------------------------------- */

struct job {
    struct arrow_out_options options;
    const char *types;
    const char *const *texts; /* records as JSON */
    kiln_txn *txn;            /* not NULL: its container 1 has them */
};

static ftk_status
job_run(void *context)
{
    const struct job *job = context;
    struct arrow_out *result = NULL;
    ftk_status rc;

    FTK_TRY(arrow_out_new(&job->options, &result));
    FTK_TRY(arrow_out_remember(result, (kiln_slice){job->types, strlen(job->types)}));
    for (uint64_t id = 1; job->txn != NULL && id != 0;)
        FTK_TRY(arrow_out_container(result, job->txn, 1, 2, &id));
    for (const char *const *text = job->texts; job->txn == NULL && *text != NULL; text++)
        FTK_TRY(arrow_out_json(result, (kiln_slice){*text, strlen(*text)}));
    return result_show(result);
out:
    arrow_out_release(result);
    return rc;
}

static kiln_txn *
records_store(const char *const *texts, kiln_db **db_out)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_container container;
    kiln_record *record;
    kiln_txn *txn;

    options.flags = KILN_MEMORY;
    REQUIRE_OK(kiln_open(NULL, &options, db_out));
    REQUIRE_OK(kiln_txn_begin(*db_out, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "t", &container));
    REQUIRE_OK(kiln_record_new(&record));
    for (; *texts != NULL; texts++) {
        kiln_json_reading reading = {sizeof(reading), container, KILN_JSON_DEFINE, .id = 0};
        REQUIRE_OK(kiln_record_from_json(txn, *texts, strlen(*texts), &reading, record));
        REQUIRE_OK(kiln_record_add(txn, container, record, &reading.id));
    }
    kiln_record_free(record);
    return txn;
}

/* `expected` is what result_show writes, or "!" and a part of the message of a refusal. */
static void
outcome_check(ftk_status status, const char *expected)
{
    if (expected[0] != '!') {
        REQUIRE_OK(status);
        CHECK_STR(shown, expected);
        return;
    }
    CHECK_STATUS(status, FTK_CONSTRAINT);
    CHECK_MSG(strstr(ftk_error_last()->text, expected + 1) != NULL, "%s", ftk_error_last()->text);
}

/* The outcome does not depend on the source, the size of the batches, or the temporary file. */
static void
records_check(const char *types, const char *const *texts, const char *expected)
{
    static const uint32_t sizes[] = {0, 1, 3};
    kiln_db *db;
    kiln_txn *txn = records_store(texts, &db);

    for (size_t i = 0; i < 12; i++) {
        struct job job = {{i / 3 % 2, sizes[i % 3], false}, types, texts, i < 6 ? txn : NULL};
        outcome_check(job_run(&job), expected);
    }
    kiln_txn_abort(txn);
    REQUIRE_OK(kiln_close(db));
}

static void
column_check(const char *declared, const char *types, const kiln_datum *values, size_t count,
             const char *expected)
{
    for (uint32_t batch_rows = 0; batch_rows < 3; batch_rows++) {
        struct arrow_out *result;

        REQUIRE_OK(arrow_out_new(&(struct arrow_out_options){.batch_rows = batch_rows}, &result));
        REQUIRE_OK(arrow_out_columns(result, TEXTS("a"), &declared, 1));
        REQUIRE_OK(arrow_out_remember(result, (kiln_slice){types, strlen(types)}));
        ftk_status status = arrow_out_rows(result, values, count);
        if (status != FTK_OK)
            arrow_out_release(result);
        outcome_check(status == FTK_OK ? result_show(result) : status, expected);
    }
}

/* ---- cases ----------------------------------------------------------------------------------- */

static void
values_have_their_natural_types(void)
{
    records_check("",
                  TEXTS("{\"i\":1,\"d\":0.5,\"t\":\"é\",\"b\":true,\"n\":null}", "{}",
                        "{\"x\":{\"$bytes\":\"6162\"},\"t\":\"\",\"$$id\":7,\"\":2,"
                        "\"w\":{\"$datetime\":\"1980-01-01T00:00:01Z\"}}"),
                  "i=l d=g t=U b=b n=n x=Z $id=l =l w=tsu:UTC {i:1,d:0.5,t:'é',b:true} {} "
                  "{t:'',x:'ab',$id:7,:2,w:315532801000000}");
    records_check("", TEXTS("{\"a\":[[1],null,[]]}", "{\"a\":[]}", "{\"a\":null}"),
                  "a=+L<item=+L<item=l>> {a:[[1],null,[]]} {a:[]} {}");
    records_check("", TEXTS("{\"$items\":[{\"a\":1,\"b\":2},{\"a\":3}]}"),
                  "a=+L<item=l> b=l {a:[1,3],b:2}");
    records_check("", TEXTS(NULL), "");
}

static void
a_type_may_widen_in_any_batch(void)
{
    records_check("", TEXTS("{\"a\":null}", "{\"a\":1}", "{}", "{\"a\":2.5}"),
                  "a=g {} {a:1} {} {a:2.5}");
    records_check("", TEXTS("{\"a\":\"x\"}", "{}", "{\"a\":\"y\"}", "{\"a\":[\"p\",\"q\"]}"),
                  "a=+L<item=U> {a:['x']} {} {a:['y']} {a:['p','q']}");
    records_check("",
                  TEXTS("{}", "{\"g\":{\"a\":1}}", "{}", "{\"g\":{\"a\":[2,3]}}",
                        "{\"g\":[{\"b\":true},{}]}"),
                  "g=+L<item=+s<a=+L<item=l> b=b>> {} {g:[{a:[1]}]} {} {g:[{a:[2,3]}]} "
                  "{g:[{b:true},{}]}");
}

static void
what_no_type_holds_is_json_text(void)
{
    records_check("", TEXTS("{\"a\":1}", "{}", "{}", "{\"a\":\"x\"}", "{\"a\":[2,true]}"),
                  "a=U {a:'1'} {} {} {a:'\"x\"'} {a:'[2,true]'}");
    records_check("", TEXTS("{\"g\":[{\"a\":true},{\"a\":1}]}"),
                  "g=+L<item=+s<a=U>> {g:[{a:'true'},{a:'1'}]}");
    records_check("", TEXTS("{\"a\":[[0.5]]}", "{\"a\":[[[1.5],[]],null,[2.5]]}", "{\"a\":[3.5]}"),
                  "a=U {a:'[[0.5]]'} {a:'[[[1.5],[]],null,[2.5]]'} {a:'[3.5]'}");
    records_check("",
                  TEXTS("{}", "{\"a\":\"x\"}", "{}", "{\"a\":{\"b\":1}}", "{\"a\":{\"b\":[2,3]}}",
                        "{\"a\":[{\"c\":{}},4]}"),
                  "a=U {} {a:'\"x\"'} {} {a:'{\"b\":1}'} {a:'{\"b\":[2,3]}'} {a:'[{\"c\":{}},4]'}");
    records_check("", TEXTS("{\"a\":{}}", "{}"), "a=U {a:'{}'} {}");
    records_check("", TEXTS("{\"a\":9007199254740993}", "{}", "{}", "{\"a\":0.5}"),
                  "a=U {a:'9007199254740993'} {} {} {a:'0.5'}");
    records_check("", TEXTS("{\"a\":18446744073709551617}", "{\"a\":0.5}"),
                  "a=U {a:'18446744073709551617'} {a:'0.5'}");
    column_check(NULL, "", VALUES(REAL(0.5), INT(INT64_MAX), WORD("x")),
                 "a=U {a:'0.5'} {a:'9223372036854775807'} {a:'x'}");
    column_check(NULL, "", VALUES(REAL(0.5), INT(INT64_C(1) << 55)),
                 "a=g {a:0.5} {a:36028797018963968}");
    column_check("TEXT", "", VALUES(WORD("\xc3"), WORD("\xa9")), "!a text is not UTF-8");
    column_check("JSON", "", VALUES(WORD("{\"b\":1} x")), "!row 1 is not valid JSON");
}

static void
declared_types_are_kept(void)
{
    column_check("INSTANT", "", VALUES(WORD("253402300800000000"), WORD("-62167219200000001")),
                 "a=tsu:UTC {a:253402300800000000} {a:-62167219200000001}");
    column_check("INSTANT", "", VALUES(WORD("253402300799999999")), "a=U {a:'253402300799999999'}");
    column_check("BOOLEAN", "", VALUES(INT(1), NONE, INT(0)), "a=b {a:true} {} {a:false}");
    column_check("BOOLEAN", "", VALUES(INT(1), NONE, INT(2)), "a=l {a:1} {} {a:2}");
    column_check("instant", "", VALUES(WORD("1970-01-01 00:00:01")), "a=tsu:UTC {a:1000000}");
    column_check("DATE", "", VALUES(WORD("1970-01-01")), "a=tdD {a:0}");
    column_check("REAL ARRAY", "", VALUES(WORD("[1,2.5]"), NONE), "a=+l<item=g> {a:[1,2.5]} {}");
    column_check("DOCUMENT", "", VALUES(WORD("{\"b\":1}"), WORD("{\"c\":2}")),
                 "a=+s<b=l c=l> {a:{b:1}} {a:{c:2}}");
    column_check("VARCHAR(9)", "", NULL, 0, "a=U");
    column_check("INT ARRAY", "", NULL, 0, "a=+l<item=l>");
    column_check(NULL, "", NULL, 0, "a=n");
}

static void
remembered_types_apply_only_if_exact(void)
{
    column_check("INT", "c\ta", VALUES(INT(-128), INT(127)), "a=c {a:-128} {a:127}");
    column_check("INT", "c\ta", VALUES(INT(1), INT(128), INT(2)), "a=l {a:1} {a:128} {a:2}");
    column_check("INT", "I\ta", VALUES(INT(-1)), "a=l {a:-1}");
    column_check(NULL, "+l\ta\nc\ta\t", VALUES(WORD("[1]")), "a=+l<item=c> {a:[1]}");
    column_check("INT", "tDs\ta", VALUES(INT(-2000000)), "a=tDs {a:-2}");
    column_check("INT", "tDn\ta", VALUES(INT(INT64_MAX)), "a=l {a:9223372036854775807}");
    column_check("REAL", "f\ta", VALUES(REAL(0.5), NONE), "a=f {a:0.5} {}");
    column_check("REAL", "f\ta", VALUES(REAL(0.1)), "a=g {a:0.10000000000000001}");
    column_check("REAL", "d:4,2\ta", VALUES(REAL(-99.99), INT(3)), "a=d:4,2 {a:-9999} {a:300}");
    column_check("REAL", "d:4,2\ta", VALUES(REAL(100)), "a=g {a:100}");
    column_check("REAL", "d:4,2\ta", VALUES(REAL(0.125)), "a=g {a:0.125}");
    column_check(NULL, "d:38,18\ta", VALUES(REAL(1e-18), WORD("-0.123456789012345678")),
                 "a=d:38,18 {a:1} {a:-123456789012345678}");
    column_check(NULL, "d:38,18\ta", VALUES(WORD("0.123456789012345678"), REAL(1e-19)),
                 "!numbers that no single type holds");
    column_check(NULL, "L\ta", VALUES(INT(1), WORD("18446744073709551615")),
                 "a=L {a:1} {a:18446744073709551615}");
    column_check(NULL, "L\ta", VALUES(WORD("18446744073709551616")),
                 "a=U {a:'18446744073709551616'}");
    column_check("INSTANT", "tdD\ta", VALUES(WORD("1969-12-31 00:00:00")), "a=tdD {a:-1}");
    column_check("INSTANT", "tdm\ta", VALUES(WORD("1970-01-01 00:00:01")), "a=tsu:UTC {a:1000000}");
    column_check("TEXT", "ttm\ta", VALUES(WORD("01:01:01.250")), "a=ttm {a:3661250}");
    column_check("TEXT", "tts\ta", VALUES(WORD("24:00:00")), "a=U {a:'24:00:00'}");
    column_check("BLOB", "w:2\ta", VALUES(NONE, ((kiln_datum){KILN_BYTES, 2, .data = "ab"})),
                 "a=w:2 {} {a:'ab'}");
    column_check("INT", "d:\ta\nd:99,1\ta\nw:\ta\nt\ta\n\t\n+l\ta\t\t\nx", VALUES(INT(1)),
                 "a=l {a:1}");
}

static void
sql_recalls_the_types_of_fields_that_it_names(void)
{
    static const char *const cases[][2] = {{"SELECT a FROM t", "a=c"},
                                           {"SELECT \"T\".\"a\" AS \"a\" FROM \"T\"", "a=c"},
                                           {"SELECT a FROM tt", "a=n"},
                                           {"SELECT CAST(a AS TEXT) as [a] FROM t", "a=n"},
                                           {"SELECT max(a) a FROM t", "a=n"}};
    kiln_db *db;
    kiln_txn *txn = records_store(TEXTS(NULL), &db);
    kiln_coll coll;

    REQUIRE_OK(kiln_coll_open(txn, ARROW_TYPES_COLLECTION, KILN_CREATE, &coll));
    REQUIRE_OK(kiln_put(txn, coll, "t", 1, "c\ta\n", 4, 0));
    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        struct arrow_out *result;

        REQUIRE_OK(arrow_out_new(&(struct arrow_out_options){0}, &result));
        REQUIRE_OK(arrow_out_columns(result, TEXTS("a"), TEXTS(NULL), 1));
        REQUIRE_OK(arrow_out_recall(result, txn, cases[i][0]));
        outcome_check(result_show(result), cases[i][1]);
    }
    kiln_txn_abort(txn);
    REQUIRE_OK(kiln_close(db));
}

static void
remembered_columns_keep_their_shape(void)
{
    const char *types = "u\tb\n+m\ta\n+s\ta\t\nu\ta\t\tkey\ni\ta\t\tvalue\n";

    records_check(types, TEXTS(NULL), "b=u a=+m<entries=+s<key=u value=i>>");
    records_check(types, TEXTS("{\"a\":{\"key\":\"k\"}}"),
                  "b=u a=+m<entries=+s<key=u value=i>> {a:[{key:'k'}]}");
    records_check(types, TEXTS("{\"a\":[{\"value\":1}]}"),
                  "b=u a=+L<item=+s<key=u value=i>> {a:[{value:1}]}");
    records_check(types, TEXTS("{\"renamed\":1,\"b\":2}"), "b=l renamed=l {b:2,renamed:1}");
}

static void
the_types_of_loads_are_merged(void)
{
    struct ArrowSchema item = {.format = "vu", .name = "x"}, *items[] = {&item};
    struct ArrowSchema list = {"+w:2", "tags", .n_children = 1, .children = items};
    struct ArrowSchema nulls = {.format = "n", .name = "a"}, id = {.format = "l", .name = "$id"};
    struct ArrowSchema coded = {"i", "b", .dictionary = &item};
    struct ArrowSchema *columns[] = {&list, &nulls, &id, &coded};
    struct ArrowSchema schema = {"+s", "", .n_children = 4, .children = columns};
    const kiln_slice earlier = {"i\ta\nc\tb\ng\tc\n", 12};
    char *text;

    REQUIRE_OK(arrow_types_write(&schema, (char[4][KILN_NAME_MAX + 1]){""}, earlier, &text));
    CHECK_STR(text, "i\ta\nU\tb\ng\tc\n+l\ttags\nU\ttags\t\n");
    ftk_free(text);
}

static void
fields_and_ids_can_be_selected(void)
{
    kiln_db *db;
    kiln_txn *txn = records_store(TEXTS("{\"a\":1,\"m\":[{\"a\":[2]},\"x\"],\"b\":[3]}",
                                        "{\"$id\":\"18446744073709551615\",\"m\":true}"),
                                  &db);
    struct arrow_out *result;
    uint64_t id = 1;

    REQUIRE_OK(arrow_out_new(&(struct arrow_out_options){.batch_rows = 1}, &result));
    REQUIRE_OK(arrow_out_columns(result, TEXTS("b", "$id", "a", "none"), NULL, 4));
    REQUIRE_OK(arrow_out_container(result, txn, 1, 9, &id));
    outcome_check(result_show(result),
                  "b=+L<item=l> $id=L a=l none=n {b:[3],$id:1,a:1} {$id:18446744073709551615}");
    kiln_txn_abort(txn);
    REQUIRE_OK(kiln_close(db));
}

/* A member is a value or a list of values, whose type depends only on its name. */
static void /* NOLINTNEXTLINE(*recursion) */
members_make(struct ftk_random *random, int depth, uint64_t age, struct ftk_buffer *json)
{
    const char *comma = "";

    ftk_buffer_printf(json, "{");
    SHOW("{");
    for (int name = 'a'; name <= (depth < 2 ? 'd' : 'b'); name++) {
        const bool is_list = ftk_random_below(random, 60) < age;
        const uint64_t count = is_list ? ftk_random_below(random, 4) : 1;
        if (ftk_random_below(random, 3) == 0)
            continue;
        ftk_buffer_printf(json, "%s\"%c\":%s", comma, name, is_list ? "[" : "");
        SHOW("%s%c:%s", comma, name, count != 1 ? "[" : "");
        for (uint64_t i = 0; i < count; i++) {
            const int number = (int)ftk_random_below(random, 50);
            const char *before = i > 0 ? "," : "", *half = (uint64_t)number < age / 8 ? ".5" : "";
            if (is_list && number > 40) {
                ftk_buffer_printf(json, "%snull", before);
                SHOW("%snull", before);
            } else if (name <= 'b') {
                ftk_buffer_printf(json, name == 'a' ? "%s%d%s" : "%s\"%d%s\"", before, number,
                                  half);
                SHOW(name == 'a' ? "%s%d%s" : "%s'%d%s'", before, number, half);
            } else {
                ftk_buffer_printf(json, "%s", before);
                SHOW("%s", before);
                members_make(random, depth + 1, age, json);
            }
        }
        ftk_buffer_printf(json, "%s", is_list ? "]" : "");
        SHOW("%s", count != 1 ? "]" : "");
        comma = ",";
    }
    ftk_buffer_printf(json, "}");
    SHOW("}");
}

static void
random_records_keep_their_values(void)
{
    enum { RECORD_COUNT = 16 };
    static char expected[sizeof(shown)];
    struct ftk_random random = test_random();

    is_canonical = true;
    for (uint64_t round = test_rounds(40); round > 0; round--) {
        struct ftk_buffer json[RECORD_COUNT] = {0};
        const char *texts[RECORD_COUNT + 1] = {0};

        shown_size = 0;
        for (size_t i = 0; i < RECORD_COUNT; i++) {
            SHOW(" ");
            members_make(&random, 0, i, &json[i]);
            texts[i] = (const char *)json[i].bytes;
        }
        memcpy(expected, shown, shown_size + 1);
        records_check("", texts, expected);
        for (size_t i = 0; i < RECORD_COUNT; i++)
            ftk_buffer_release(&json[i]);
    }
    is_canonical = false;
}

static void
batches_and_memory_are_bounded(void)
{
    static char text[1 << 20];
    const kiln_datum value = {KILN_BYTES, sizeof(text), .data = text};
    const uint64_t before = ftk_mem_bytes();
    struct ArrowArrayStream stream;
    struct arrow_out *result;
    struct ArrowArray array;
    int64_t rows = 0;

    REQUIRE_OK(arrow_out_new(&(struct arrow_out_options){.memory_bytes = 1 << 20}, &result));
    REQUIRE_OK(arrow_out_columns(result, TEXTS("a"), TEXTS("BLOB"), 1));
    for (int i = 0; i < 50; i++)
        REQUIRE_OK(arrow_out_rows(result, &value, 1));
    REQUIRE_OK(arrow_out_finish(result));
    CHECK(ftk_mem_bytes() - before < 1 << 20);
    REQUIRE_OK(arrow_out_stream(result, &stream));
    for (; stream.get_next(&stream, &array) == 0 && array.release != NULL; array.release(&array)) {
        CHECK(array.length <= 16);
        rows += array.length;
    }
    CHECK_EQ(rows, 50);
    stream.release(&stream);
    arrow_out_release(result);
}

static void
a_child_outlives_its_array_stream_and_result(void)
{
    const uint64_t before = ftk_mem_bytes();
    struct ArrowArrayStream streams[2];
    struct ArrowArray array, child;
    struct arrow_out *result;

    REQUIRE_OK(arrow_out_new(&(struct arrow_out_options){0}, &result));
    REQUIRE_OK(arrow_out_json(result, (kiln_slice){"{\"a\":7}", 7}));
    REQUIRE_OK(arrow_out_finish(result));
    for (int i = 0; i < 2; i++)
        REQUIRE_OK(arrow_out_stream(result, &streams[i]));
    arrow_out_release(result);
    for (int i = 0; i < 2; i++) {
        REQUIRE(streams[i].get_next(&streams[i], &array) == 0 && array.length == 1);
        child = *array.children[0];
        array.children[0]->release = NULL;
        array.release(&array);
        streams[i].release(&streams[i]);
        CHECK(ftk_mem_bytes() > before + 100 && number_at(&child, 8, 0) == 7);
        child.release(&child);
    }
    CHECK_EQ(ftk_mem_bytes(), before);
}

static void
too_many_or_too_deep_fields_become_json(void)
{
    enum { LEVELS = 200, KEYS = 1030 };
    struct ftk_buffer deep = {0}, wide = {0};

    for (int i = 0; i < 2 * LEVELS; i++)
        ftk_buffer_printf(&deep, "%s%s", i == 0 ? "{\"a\":" : "", i < LEVELS ? "[" : "]");
    ftk_buffer_printf(&deep, "}");
    for (int i = 0; i < KEYS; i++)
        ftk_buffer_printf(&wide, "%s\"%d\":%s", i == 0 ? "{\"a\":{" : ",", i,
                          i < KEYS - 3 ? "null"
                                       : (const char *[]){"1", "[2,3]", "{\"b\":4}"}[i % 3]);
    ftk_buffer_printf(&wide, "}}");
    for (uint32_t rows = 1; rows <= 3; rows++) {
        struct job job = {.options.batch_rows = rows, .types = ""};

        job.texts = TEXTS((char *)deep.bytes);
        REQUIRE_OK(job_run(&job));
        CHECK(strncmp(shown, "a=U {a:'[[", 10) == 0 && strlen(shown) == 10 + 2 * LEVELS);
        job.texts = TEXTS("{\"a\":{\"0\":0}}", (char *)wide.bytes, "{\"a\":{\"x\":[],\"0\":5}}");
        REQUIRE_OK(job_run(&job));
        CHECK_STR(shown, "a=U {a:'{\"0\":0}'} {a:'{\"1027\":[2,3],\"1028\":{\"b\":4},\"1029\":1}'} "
                         "{a:'{\"0\":5,\"x\":[]}'}");
        job.texts = TEXTS("{\"a\":1}", "{\"\\u0000\":2}");
        REQUIRE_OK(job_run(&job));
        CHECK_STR(shown, "a=l $rest=U {a:1} {$rest:'{\"\\u0000\":2}'}");
    }
    ftk_buffer_release(&deep);
    ftk_buffer_release(&wide);
}

static ftk_status
job_run_checked(void *job)
{
    const uint64_t before = ftk_mem_bytes();
    ftk_status status = job_run(job);

    CHECK_EQ(ftk_mem_bytes(), before);
    if (status == FTK_OK)
        CHECK_STR(shown, "a=+L<item=c> b=+s<c=U> {a:[1]} {b:{c:'x'}} {a:[2,3]}");
    return status;
}

static void
every_failure_is_reported(void)
{
    struct job job = {
        {1, 1, false}, "c\ta", TEXTS("{\"a\":1}", "{\"b\":{\"c\":\"x\"}}", "{\"a\":[2,3]}"), NULL};

    REQUIRE_OK(job_run(&job));
    CHECK(test_each_fault(FTK_FAULT_WRITE, job_run_checked, &job) >= 3);
    CHECK(test_each_fault(FTK_FAULT_READ, job_run_checked, &job) >= 3);
    CHECK(test_each_fault(FTK_FAULT_ALLOC, job_run_checked, &job) > 50);
    ftk_temp_encrypt_from_now();
    REQUIRE_OK(job_run(&job));
    CHECK_OK(job_run_checked(&job));
    CHECK_EQ(batch_count, 3);
}

TEST_MAIN("arrow_out", TEST(values_have_their_natural_types), TEST(a_type_may_widen_in_any_batch),
          TEST(what_no_type_holds_is_json_text), TEST(declared_types_are_kept),
          TEST(remembered_types_apply_only_if_exact), TEST(remembered_columns_keep_their_shape),
          TEST(sql_recalls_the_types_of_fields_that_it_names), TEST(the_types_of_loads_are_merged),
          TEST(fields_and_ids_can_be_selected), TEST(random_records_keep_their_values),
          TEST(batches_and_memory_are_bounded), TEST(a_child_outlives_its_array_stream_and_result),
          TEST(too_many_or_too_deep_fields_become_json), TEST(every_failure_is_reported))
