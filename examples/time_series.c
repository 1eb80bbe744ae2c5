/* SPDX-License-Identifier: Apache-2.0 */
/* examples/time_series.c -- an application: samples, and summaries kept up by a merge. */
#include <inttypes.h>
#include <kiln.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char usage[] =
    "usage: time_series DIR add                    lines of SERIES SECONDS VALUE\n"
    "       time_series DIR read SERIES FROM TO    samples from FROM up to, not including, TO\n"
    "       time_series DIR hours SERIES FROM TO   per hour: count, minimum, maximum, mean\n"
    "       time_series DIR latest                 the last sample of each series\n";

enum { HOUR = 3600 };

/* As it is stored: the database does not move to a machine of another byte order. */
struct summary {
    double count, least, most, sum;
};

static kiln_txn *txn;
static kiln_coll samples, hours;

/* False at the end of a list; ends the program at an error. */
static bool
more(kiln_status status)
{
    if (status == KILN_OK || status == KILN_NOTFOUND)
        return status == KILN_OK;
    fprintf(stderr, "time_series: %s\n", kiln_error_last()->text);
    exit(1);
}

static void
must(kiln_status status)
{
    (void)more(status == KILN_NOTFOUND ? KILN_INVALID : status);
}

static kiln_slice
key_of(kiln_key *key, const char *series, int64_t seconds)
{
    if (seconds > INT64_MAX / 1000000 || seconds < INT64_MIN / 1000000) {
        fprintf(stderr, "time_series: second %" PRId64 " is outside the range of dates\n", seconds);
        exit(1);
    }
    kiln_key_clear(key);
    must(kiln_key_text(key, series, strlen(series), 0));
    must(kiln_key_datetime(key, seconds * 1000000, 0));
    return (kiln_slice){key->data, key->size};
}

/* context: the summary of one sample, which becomes that of all. */
static int
summaries_merge(void *context, kiln_slice *value)
{
    struct summary *new = context, old;

    if (value->data != NULL) {
        memcpy(&old, value->data, sizeof(old));
        new->count += old.count;
        new->sum += old.sum;
        new->least = old.least < new->least ? old.least : new->least;
        new->most = old.most > new->most ? old.most : new->most;
    }
    *value = (kiln_slice){new, sizeof(*new)};
    return 0;
}

/* A sample that is there already is passed over, so a file may be added twice. */
static void
add(const char *series, int64_t seconds, double value)
{
    struct summary summary = {1, value, value, value};
    kiln_status status;
    kiln_key key;

    (void)key_of(&key, series, seconds);
    status = kiln_put(txn, samples, key.data, key.size, &value, sizeof(value), KILN_PUT_INSERT);
    if (status == KILN_EXISTS)
        return;
    must(status);
    (void)key_of(&key, series, seconds - (seconds % HOUR + HOUR) % HOUR);
    must(kiln_merge(txn, hours, key.data, key.size, summaries_merge, &summary));
}

/* Of samples or of hours; *series_out is the beginning of all keys of the item's series. */
static void
show(kiln_cursor *cursor, kiln_key *series_out)
{
    char series[KILN_KEY_MAX];
    double numbers[4];
    kiln_slice key, value;
    int64_t microseconds;
    size_t size;

    must(kiln_cursor_item(cursor, &key, &value));
    must(kiln_key_read_text(&key, 0, series, sizeof(series), &size));
    must(kiln_key_read_datetime(&key, 0, &microseconds));
    memcpy(numbers, value.data, value.size < sizeof(numbers) ? value.size : sizeof(numbers));
    printf("%.*s %" PRId64 " %g", (int)size, series, microseconds / 1000000, numbers[0]);
    if (value.size == sizeof(struct summary))
        printf(" %g %g %g", numbers[1], numbers[2], numbers[3] / numbers[0]);
    printf("\n");
    kiln_key_clear(series_out);
    must(kiln_key_text(series_out, series, size, 0));
}

static void
read_between(kiln_coll coll, const char *series, int64_t from, int64_t to)
{
    kiln_cursor *cursor;
    kiln_key low, high;

    must(kiln_cursor_open(txn, coll, KILN_CURSOR_SCAN, &cursor));
    must(kiln_cursor_bounds(cursor, key_of(&low, series, from), key_of(&high, series, to)));
    while (more(kiln_cursor_next(cursor)))
        show(cursor, &low);
    kiln_cursor_close(cursor);
}

/* One search for each series, from the last to the first, however many samples they have. */
static void
latest(void)
{
    kiln_cursor *cursor;
    kiln_key series;

    must(kiln_cursor_open(txn, samples, 0, &cursor));
    for (bool found = more(kiln_cursor_last(cursor)); found;
         found = more(kiln_cursor_seek_before(cursor, series.data, series.size)))
        show(cursor, &series);
    kiln_cursor_close(cursor);
}

int
main(int argc, char **argv)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};
    char series[256];
    int64_t seconds;
    double value;
    kiln_db *db;

    if (argc < 3)
        return fputs(usage, stderr), 2;
    must(kiln_open(argv[1], &options, &db));
    must(kiln_txn_begin(db, KILN_WRITE, &txn));
    must(kiln_coll_open(txn, "samples", KILN_COLL_CREATE, &samples));
    must(kiln_coll_open(txn, "hours", KILN_COLL_CREATE, &hours));
    if (strcmp(argv[2], "add") == 0 && argc == 3) {
        int got;
        while ((got = scanf("%255s %" SCNd64 " %lf", series, &seconds, &value)) == 3)
            add(series, seconds, value);
        if (got != EOF || ferror(stdin))
            return fputs("time_series: malformed line; nothing was added\n", stderr), 1;
    } else if (argc == 6 && (strcmp(argv[2], "read") == 0 || strcmp(argv[2], "hours") == 0)) {
        read_between(*argv[2] == 'r' ? samples : hours, argv[3], atoll(argv[4]), atoll(argv[5]));
    } else if (strcmp(argv[2], "latest") == 0 && argc == 3) {
        latest();
    } else {
        return fputs(usage, stderr), 2;
    }
    must(kiln_txn_commit(txn));
    must(kiln_close(db));
    return 0;
}
