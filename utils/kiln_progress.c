/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_progress.c -- see kiln_progress.h. */
#include "utils/kiln_progress.h"

#include <stdio.h>

#include "ftk/clock.h"
#include "ftk/number.h"

struct utils_progress
utils_progress_begin(const char *unit)
{
    return (struct utils_progress){unit, -1, ftk_clock_ns()};
}

int
utils_progress_show(void *context, uint64_t done, uint64_t total)
{
    struct utils_progress *shown = context;
    char left[FTK_NUMBER_TEXT_MAX];
    int percent = total == 0 || done >= total ? 100 : (int)(100.0 * (double)done / (double)total);

    if (percent <= shown->percent)
        return 0;
    shown->percent = percent;
    fprintf(stderr, "\r%3d %% of %llu %s", percent, (unsigned long long)total, shown->unit);
    if (percent > 0) {
        double seconds = (double)(ftk_clock_ns() - shown->start_ns) / 1e9;
        fprintf(stderr, ", %8s left", ftk_seconds_text(left, seconds * (100 - percent) / percent));
    }
    return 0;
}

void
utils_progress_end(const struct utils_progress *progress)
{
    if (progress->percent >= 0)
        fputc('\n', stderr);
}
