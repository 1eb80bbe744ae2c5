/* SPDX-License-Identifier: Apache-2.0 */
/* peerbench_suite_selftest.c -- checks of the suites' distributions and of their verification. */
#include "peerbench_service.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { DRAWS = 400000, ITEMS = 1000, RECORDS = 200, VALUE_BYTES = 100 };

static int failures;

static void
expect(bool truth, const char *what)
{
    if (!truth)
        fprintf(stderr, "selftest: %s: FAILED\n", what);
    failures += !truth;
}

static bool
is_near(double value, double expected, double tolerance)
{
    return fabs(value / expected - 1) < tolerance;
}

static void
distributions_are_zipfian(void)
{
    static unsigned scrambled[ITEMS], latest[ITEMS];
    struct pb_zipf wide, narrow = {0};
    struct pb_rng rng = {7};
    unsigned most = 0, unused = 0, newest_tenth = 0;
    double zeta = 0, zeta_tenth = 0;

    pb_zipf_init(&wide, PB_ZIPF_SCRAMBLED_ITEMS);
    expect(is_near(wide.zeta, 26.46902820178302, 1e-5), "the sum for 10^10 items is YCSB's");
    for (unsigned i = 0; i < DRAWS; i++) {
        scrambled[pb_zipf_scrambled(&wide, &rng, ITEMS)]++;
        latest[ITEMS - 1 - pb_zipf_latest(&narrow, &rng, ITEMS)]++;
    }
    for (unsigned i = 0; i < ITEMS; i++) {
        zeta += pow(i + 1, -0.99);
        if (i < ITEMS / 10) {
            zeta_tenth = zeta;
            newest_tenth += latest[i];
        }
        most = scrambled[i] > most ? scrambled[i] : most;
        unused += scrambled[i] == 0;
    }
    expect(is_near(latest[0], DRAWS / zeta, 0.03), "the share of the newest record");
    expect(is_near(latest[1], latest[0] * pow(2, -0.99), 0.03), "the share of the second newest");
    expect(is_near(newest_tenth, DRAWS * zeta_tenth / zeta, 0.03), "the share of the newest tenth");
    expect(is_near(most, DRAWS / wide.zeta, 0.06), "the share of the most popular record");
    expect(unused == 0 && scrambled[0] != most, "the popular records are scattered");
}

static void
changed_values_are_noticed(void)
{
    uint8_t value[VALUE_BYTES];
    struct peer_slice slice = {value, sizeof(value)};
    uint64_t number, version;

    pb_sized_make(value, sizeof(value), 12345, 3);
    expect(pb_sized_check(slice, sizeof(value), &number, &version) && number == 12345 &&
               version == 3,
           "a good value of a suite passes");
    expect(!pb_sized_check(slice, sizeof(value) + 1, &number, &version), "a short value fails");
    for (size_t at = 0; at < sizeof(value); at++) {
        value[at] ^= 1;
        expect(!pb_sized_check(slice, sizeof(value), &number, &version), "a changed byte fails");
        value[at] ^= 1;
    }
}

/* ---- an engine whose scan returns a prepared list of records --------------------------------- */

static uint64_t listed[RECORDS];
static unsigned listed_count;

static int
listed_begin(struct peer_session *session, bool write)
{
    (void)session;
    (void)write;
    return PEER_OK;
}

static int
listed_commit(struct peer_session *session)
{
    (void)session;
    return PEER_OK;
}

static int
listed_scan(struct peer_session *session, struct peer_slice from, uint64_t limit, peer_visit *visit,
            void *ctx)
{
    (void)session;
    (void)from;
    for (unsigned i = 0; i < listed_count && i < limit; i++) {
        uint8_t key[PB_KEY_BYTES], value[VALUE_BYTES];

        pb_key_make(key, listed[i], PB_RANDOM, 0);
        pb_sized_make(value, sizeof(value), listed[i], 0);
        if (!visit(ctx, (struct peer_slice){key, sizeof(key)},
                   (struct peer_slice){value, sizeof(value)}))
            break;
    }
    return PEER_OK;
}

static int
key_order(const void *a, const void *b)
{
    uint8_t left[PB_KEY_BYTES], right[PB_KEY_BYTES];

    pb_key_make(left, *(const uint64_t *)a, PB_RANDOM, 0);
    pb_key_make(right, *(const uint64_t *)b, PB_RANDOM, 0);
    return memcmp(left, right, PB_KEY_BYTES);
}

static void
listed_fill(void)
{
    for (listed_count = 0; listed_count < RECORDS; listed_count++)
        listed[listed_count] = listed_count;
    qsort(listed, RECORDS, sizeof(listed[0]), key_order);
}

static void
wrong_scans_are_noticed(void)
{
    static const struct peer_ops ops = {.name = "listed",
                                        .txn_begin = listed_begin,
                                        .txn_commit = listed_commit,
                                        .scan = listed_scan};
    static const struct pb_options options;
    struct pb_ctx ctx = {.options = &options, .ops = &ops};
    struct pb_sized store = {.ctx = &ctx, .size = VALUE_BYTES};

    listed_fill();
    expect(pb_sized_verify(&store, RECORDS, NULL) == PEER_OK, "a complete store passes");
    expect(pb_sized_verify(&store, RECORDS, &(uint64_t){0}) == PEER_OK, "the right sum passes");
    expect(pb_sized_verify(&store, RECORDS, &(uint64_t){1}) != PEER_OK, "a lost increment fails");
    expect(pb_sized_scan(&store, listed[0], 50) == PEER_OK, "a good scan passes");
    expect(pb_sized_scan(&store, listed[1], 50) != PEER_OK, "a scan from another key fails");
    listed_count = 20;
    expect(pb_sized_verify(&store, RECORDS, NULL) != PEER_OK, "an incomplete store fails");
    expect(pb_sized_scan(&store, listed[0], 50) != PEER_OK, "a scan that ends early fails");
    listed[5] = listed[3];
    expect(pb_sized_scan(&store, listed[0], 10) != PEER_OK, "a scan out of order fails");
}

static void
listed_use(struct peer_session *session, unsigned collection)
{
    (void)session;
    (void)collection;
}

static void
wrong_sets_are_noticed(void)
{
    static const struct peer_ops ops = {.name = "listed",
                                        .txn_begin = listed_begin,
                                        .txn_commit = listed_commit,
                                        .scan = listed_scan,
                                        .collection_use = listed_use};
    static const struct pb_options options;
    uint32_t versions[RECORDS] = {0};
    struct pb_ctx ctx = {.options = &options, .ops = &ops};
    struct pb_set set = {.ctx = &ctx,
                         .keys = PB_KEYS_RANDOM,
                         .size_min = VALUE_BYTES,
                         .size_max = VALUE_BYTES,
                         .end = RECORDS,
                         .versions = versions};

    listed_fill();
    expect(pb_set_verify(&set) == PEER_OK, "a complete set passes");
    versions[7] = 1;
    expect(pb_set_verify(&set) != PEER_OK, "a set with a lost update fails");
    versions[7] = 0;
    listed_count--;
    expect(pb_set_verify(&set) != PEER_OK, "an incomplete set fails");
    set.first = 1;
    expect(pb_set_verify(&set) != PEER_OK, "a set with a deleted record fails");
}

int
pb_suite_selftest(void)
{
    pb_sized_init();
    distributions_are_zipfian();
    changed_values_are_noticed();
    wrong_scans_are_noticed();
    wrong_sets_are_noticed();
    return failures;
}
