/* SPDX-License-Identifier: Apache-2.0 */
/*
 * peerbench_zipf.c -- YCSB's request distributions.
 *
 * Like YCSB, this draws ranks by the method of Gray and others, which needs one power for each
 * draw.  The two most popular ranks have their exact probability, and the others an approximation.
 */
#include "peerbench_suite.h"

#include <math.h>

#define THETA 0.99
#define ZETA_2 1.5034777750283594 /* 1 + 1 / 2^THETA */
#define EXACT_TERMS 32

/* The sum of 1 / k^THETA for k = 1 to n.  Past the first terms, an integral replaces the sum. */
static double
zeta_of(uint64_t n)
{
    double sum = 0;

    for (uint64_t k = 1; k <= n && k <= EXACT_TERMS; k++)
        sum += pow((double)k, -THETA);
    if (n > EXACT_TERMS)
        sum += (pow((double)n + 0.5, 1 - THETA) - pow(EXACT_TERMS + 0.5, 1 - THETA)) / (1 - THETA);
    return sum;
}

void
pb_zipf_init(struct pb_zipf *zipf, uint64_t items)
{
    zipf->items = items;
    zipf->zeta = zeta_of(items);
    zipf->eta = (1 - pow(2.0 / (double)items, 1 - THETA)) / (1 - ZETA_2 / zipf->zeta);
}

/* The exponent 1 / (1 - THETA) is 100.  A call of pow would take a tenth of the time of a get. */
static double
power_100(double x)
{
    double x4 = (x * x) * (x * x);
    double x16 = (x4 * x4) * (x4 * x4);
    double x32 = x16 * x16;

    return (x32 * x32) * (x32 * x4);
}

uint64_t
pb_zipf_next(const struct pb_zipf *zipf, struct pb_rng *rng)
{
    double u = (double)(pb_rng_next(rng) >> 11) * 0x1p-53;
    uint64_t rank;

    if (u * zipf->zeta < ZETA_2)
        return u * zipf->zeta >= 1;
    rank = (uint64_t)((double)zipf->items * power_100(zipf->eta * u - zipf->eta + 1));
    return rank < zipf->items ? rank : zipf->items - 1;
}

static uint64_t
fnv1a(uint64_t number)
{
    uint64_t hash = 0xcbf29ce484222325ull;

    for (unsigned shift = 0; shift < 64; shift += 8)
        hash = (hash ^ ((number >> shift) & 0xff)) * 0x100000001b3ull;
    return hash;
}

uint64_t
pb_zipf_scrambled(const struct pb_zipf *zipf, struct pb_rng *rng, uint64_t count)
{
    return fnv1a(pb_zipf_next(zipf, rng)) % count;
}

uint64_t
pb_zipf_latest(struct pb_zipf *zipf, struct pb_rng *rng, uint64_t count)
{
    /* Between two updates of the constants, the oldest thousandth of the records is not drawn. */
    if (count < zipf->items || count > zipf->items + zipf->items / 1024)
        pb_zipf_init(zipf, count);
    return count - 1 - pb_zipf_next(zipf, rng);
}
