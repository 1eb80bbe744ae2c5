/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/writer_mode.c -- the choice between the modes of the writer lock. */
#include "engine/txn/writer_mode.h"

#include "ftk/status.h"

enum {
    PERIODS_MIN = 2,
    CONTENDED_NS = 4 * WRITER_PERIOD_NS, /* a longer period had too few waits to count */
};

static void
trial_end(struct writer_mode *mode, uint64_t rate)
{
    mode->trial = false;
    mode->periods = 0;
    if (rate > mode->rate) {
        mode->rate = rate;
        mode->periods_max = PERIODS_MIN;
        return;
    }
    mode->stays = !mode->stays;
    if (mode->periods_max < WRITER_TRIAL_PERIODS_MAX)
        mode->periods_max *= 2;
}

void
writer_mode_update(struct writer_mode *mode, uint32_t grants, uint64_t now_ns)
{
    const uint64_t ns = now_ns - mode->since_ns;
    uint64_t rate;

    if (ns < WRITER_PERIOD_NS)
        return;
    rate = (uint64_t)(grants - mode->grants) * 1000000000 / ns;
    mode->grants = grants;
    mode->since_ns = now_ns;
    if (mode->periods_max == 0)
        mode->periods_max = PERIODS_MIN;
    if (ns > CONTENDED_NS)
        return;
    if (mode->trial) {
        trial_end(mode, rate);
        return;
    }
    mode->rate = mode->rate == 0 ? rate : (3 * mode->rate + rate) / 4;
    if (++mode->periods >= mode->periods_max) {
        mode->trial = true;
        mode->stays = !mode->stays;
    }
    FTK_ASSERT(mode->periods <= WRITER_TRIAL_PERIODS_MAX);
}
