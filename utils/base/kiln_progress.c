/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_progress.c -- see kiln_progress.h. */
#include "utils/base/kiln_progress.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/number.h"
#include "utils/base/kiln_terminal.h"

struct utils_progress
utils_progress_begin(const struct utils_call *call, const char *unit)
{
    return (struct utils_progress){unit, -1, ftk_clock_ns(), utils_given(call, UTILS_PROGRESS), ""};
}

int
utils_progress_show(void *context, uint64_t done, uint64_t total)
{
    struct utils_progress *shown = context;
    char left[FTK_NUMBER_TEXT_MAX];
    int percent;

    if (!shown->wanted)
        return utils_interrupted();
    percent = total == 0 || done >= total ? 100 : (int)(100.0 * (double)done / (double)total);
    if (percent <= shown->percent)
        return utils_interrupted();
    shown->percent = percent;
    if (strcmp(shown->unit, "bytes") == 0)
        fprintf(stderr, "\r%s%3d %% of %s", shown->stage, percent, ftk_bytes_text(left, total));
    else
        fprintf(stderr, "\r%3d %% of %llu %s", percent, (unsigned long long)total, shown->unit);
    if (percent > 0) {
        double seconds = (double)(ftk_clock_ns() - shown->start_ns) / 1e9;
        fprintf(stderr, ", %8s left", ftk_seconds_text(left, seconds * (100 - percent) / percent));
    }
    return utils_interrupted();
}

void
utils_progress_of_input(struct utils_progress *progress, uint64_t done, bool ended)
{
    enum { UNITS_BETWEEN = 4096 };
    struct stat info;
    off_t at;

    if (!progress->wanted || (!ended && done % UNITS_BETWEEN != 0))
        return;
    at = lseek(fileno(stdin), 0, SEEK_CUR);
    if (at >= 0 && fstat(fileno(stdin), &info) == 0 && S_ISREG(info.st_mode)) {
        progress->unit = "bytes";
        utils_progress_show(progress, (uint64_t)at, (uint64_t)info.st_size);
        return;
    }
    progress->percent = 0;
    fprintf(stderr, "\r%llu %s", (unsigned long long)done, progress->unit);
}

void
utils_progress_end(const struct utils_progress *progress)
{
    if (progress->percent >= 0)
        fputc('\n', stderr);
}
