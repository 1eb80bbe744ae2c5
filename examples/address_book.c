/* SPDX-License-Identifier: Apache-2.0 */
/* examples/address_book.c -- an application: records found by range and prefix, pages, patches. */
#include <inttypes.h>
#include <kiln.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char usage[] =
    "usage: address_book DIR add                   lines of NAME tab BORN tab CITY\n"
    "       address_book DIR find PREFIX [TOKEN]   ten names, and a token for the next ten\n"
    "       address_book DIR born FROM TO          how many, and the ten youngest\n"
    "       address_book DIR move ID CITY\n";

enum { PAGE = 10 };

static kiln_txn *txn;
static kiln_record *person;
static kiln_container people;
static kiln_field name, born, city;
static kiln_index by_name, by_born;

/* False at the end of a list; ends the program at an error. */
static bool
more(kiln_status status)
{
    if (status == KILN_OK || status == KILN_NOTFOUND)
        return status == KILN_OK;
    fprintf(stderr, "address_book: %s\n", kiln_error_last()->text);
    exit(1);
}

static void
must(kiln_status status)
{
    (void)more(status == KILN_NOTFOUND ? KILN_INVALID : status);
}

static kiln_index
index_on(const char *index_name, kiln_field field)
{
    kiln_index_part part = {.field = field, .flags = KILN_REQUIRED};
    kiln_index_options options = {sizeof(options), index_name, people, &part, 1, 0};
    kiln_index index;

    must(kiln_index_define(txn, &options, &index));
    return index;
}

static void
add(void)
{
    char text[256], place[256], end = '\n'; /* the last line may lack it */
    int64_t year;
    int got;

    while ((got = scanf(" %255[^\t\n]%*1[\t]%" SCNd64 "%*1[\t]%255[^\n]%c", text, &year, place,
                        &end)) >= 3 &&
           end == '\n') {
        uint64_t id = 0;
        kiln_record_clear(person);
        must(kiln_record_text(person, name, text, strlen(text)));
        must(kiln_record_int(person, born, year));
        must(kiln_record_text(person, city, place, strlen(place)));
        must(kiln_record_add(txn, people, person, &id));
    }
    if (got != EOF || ferror(stdin)) {
        fputs("address_book: malformed line; nothing was added\n", stderr);
        exit(1);
    }
}

static void
show(uint64_t id)
{
    kiln_item n, b, c;

    must(kiln_record_get(txn, people, id, person));
    must(kiln_record_find(person, name, 0, &n));
    must(kiln_record_find(person, born, 0, &b));
    must(kiln_record_find(person, city, 0, &c));
    printf("%" PRIu64 "\t%.*s\t%" PRId64 "\t%.*s\n", id, (int)n.data.size,
           (const char *)n.data.data, b.integer, (int)c.data.size, (const char *)c.data.data);
}

/* Page 1,000 costs what the first one does: the token is the cursor's place. */
static void
find(const char *prefix, const char *token)
{
    kiln_index_range range = {.size = sizeof(range), .prefix = {prefix, strlen(prefix)}};
    unsigned char place[KILN_INDEX_POSITION_MAX];
    kiln_index_cursor *cursor;
    size_t size = 0, shown = 0;
    uint64_t id;

    must(kiln_index_cursor_open_range(txn, by_name, &range, &cursor));
    while (size < sizeof(place) && strlen(token) >= 2 && sscanf(token, "%2hhx", &place[size]) == 1)
        token += 2, size++;
    if (size > 0)
        must(kiln_index_cursor_resume(cursor, place, size));
    for (; shown < PAGE && more(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0)); shown++)
        show(id);
    must(kiln_index_cursor_position(cursor, place, sizeof(place), &size));
    if (shown == PAGE && more(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0))) {
        printf("next ");
        for (size_t i = 0; i < size; i++)
            printf("%02x", place[i]);
        printf("\n");
    }
    kiln_index_cursor_close(cursor);
}

static void
born_between(int64_t from, int64_t to)
{
    kiln_item low = {.type = KILN_INT, .integer = from}, high = {.type = KILN_INT, .integer = to};
    kiln_index_range range = {
        .size = sizeof(range), .low = &low, .low_count = 1, .high = &high, .high_count = 1};
    kiln_index_cursor *cursor;
    uint64_t id, count;

    must(kiln_index_range_count(txn, by_born, &range, &count));
    printf("%" PRIu64 "\n", count);
    must(kiln_index_cursor_open_range(txn, by_born, &range, &cursor));
    for (int i = 0; i < PAGE && more(kiln_index_cursor_prev(cursor, &id, NULL, NULL, 0)); i++)
        show(id);
    kiln_index_cursor_close(cursor);
}

static void
move(uint64_t id, const char *place)
{
    kiln_step path = {city, 0};
    kiln_item value = {.type = KILN_TEXT, .data = {place, strlen(place)}};
    kiln_edit edit = {
        .kind = KILN_EDIT_SET, .path = &path, .path_count = 1, .items = &value, .item_count = 1};

    must(kiln_record_patch(txn, people, id, &edit, 1, NULL));
    show(id);
}

int
main(int argc, char **argv)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};
    kiln_db *db;

    if (argc < 3)
        return fputs(usage, stderr), 2;
    must(kiln_open(argv[1], &options, &db));
    must(kiln_txn_begin(db, KILN_WRITE, &txn));
    must(kiln_record_new(&person));
    /* Defining again what is there already changes nothing and gives the same numbers. */
    must(kiln_container_define(txn, "people", &people));
    must(kiln_field_define(txn, "name", KILN_TEXT, &name));
    must(kiln_field_define(txn, "born", KILN_INT, &born));
    must(kiln_field_define(txn, "city", KILN_TEXT, &city));
    by_name = index_on("by_name", name);
    by_born = index_on("by_born", born);
    if (strcmp(argv[2], "add") == 0 && argc == 3)
        add();
    else if (strcmp(argv[2], "find") == 0 && (argc == 4 || argc == 5))
        find(argv[3], argc == 5 ? argv[4] : "");
    else if (strcmp(argv[2], "born") == 0 && argc == 5)
        born_between(atoll(argv[3]), atoll(argv[4]));
    else if (strcmp(argv[2], "move") == 0 && argc == 5)
        move(strtoull(argv[3], NULL, 10), argv[4]);
    else
        return fputs(usage, stderr), 2;
    kiln_record_free(person);
    must(kiln_txn_commit(txn));
    must(kiln_close(db));
    return 0;
}
