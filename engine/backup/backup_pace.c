/* SPDX-License-Identifier: Apache-2.0 */
/* engine/backup/backup_pace.c -- how long a backup rests.  Rules: backup_pace.h. */
#include "engine/backup/backup_pace.h"

#include "ftk/clock.h"
#include "ftk/mem.h"

#define FADE_NS 4e9                      /* rule 3 */
#define LATE_NS_MAX UINT64_C(1500000000) /* a status page that has news is written each second */
enum { OWNER_TIMEOUT_MS = 1000 };

/* False: nothing is known of one of them, or another process has opened the database between. */
static bool
follows(struct backup_syncs from, struct backup_syncs to)
{
    return from.time_ns != 0 && to.time_ns >= from.time_ns && to.count >= from.count &&
           to.ns >= from.ns && to.commits_full >= from.commits_full;
}

/* Rule 1.  A sync is counted at its end, so this may be more than the time since the last look. */
static double
lost_ns_until(const struct backup_pace *pace, struct backup_syncs now)
{
    const struct backup_syncs seen = pace->seen;
    double lost_ns;

    if (!follows(seen, now) || now.commits_full == seen.commits_full)
        return 0;
    lost_ns = (double)(now.ns - seen.ns) - (double)(now.count - seen.count) * pace->usual_ns;
    return lost_ns > 0 ? lost_ns : 0;
}

/* What a status page tells of the second before it is taken to go on until the next. */
static double
lost_ns_by_page(struct backup_pace *pace, uint64_t worked_ns, struct backup_syncs now)
{
    pace->late_ns += worked_ns;
    if (now.time_ns != pace->seen.time_ns) {
        pace->late_part = lost_ns_until(pace, now) / (double)(now.time_ns - pace->seen.time_ns);
        pace->late_ns = 0;
        pace->seen = now;
    }
    return pace->late_ns < LATE_NS_MAX ? pace->late_part * (double)worked_ns : 0;
}

bool
backup__pace_worked(struct backup_pace *pace, uint64_t worked_ns, struct backup_syncs now)
{
    double lost_ns = now.late ? lost_ns_by_page(pace, worked_ns, now) : lost_ns_until(pace, now);
    double owed_ns = (double)pace->owed_ns + PACE_PARTS * lost_ns - (double)worked_ns, most_ns;

    if (!follows(pace->seen, now) || now.count > pace->seen.count)
        pace->seen = now;
    pace->usual_ns *= FADE_NS / (FADE_NS + (double)worked_ns);
    pace->worked_ns += worked_ns;
    most_ns = (PACE_PARTS - 1) * (double)pace->worked_ns;
    most_ns = most_ns < PACE_REST_NS_MAX ? most_ns : PACE_REST_NS_MAX;
    pace->owed_ns = (uint64_t)(owed_ns < 0 ? 0 : owed_ns < most_ns ? owed_ns : most_ns);
    return pace->owed_ns >= PACE_REST_NS;
}

void
backup__pace_rested(struct backup_pace *pace, struct backup_syncs now)
{
    const struct backup_syncs seen = pace->seen;

    pace->late_ns += pace->owed_ns;
    pace->owed_ns = pace->worked_ns = 0;
    if (now.late)
        return;
    if (follows(seen, now) && now.count > seen.count)
        pace->usual_ns = (double)(now.ns - seen.ns) / (double)(now.count - seen.count);
    pace->seen = now;
}

void
backup__gauge_init(struct backup_gauge *gauge, kiln_db *db)
{
    *gauge = (struct backup_gauge){.db = db};
    if (((db->options.flags & KILN_SECONDARY) || db->overlay) &&
        ftk_dir_locate(db->dir, &gauge->path) == FTK_OK)
        (void)kiln_owner_open(gauge->path, OWNER_TIMEOUT_MS, &gauge->owner);
}

void
backup__gauge_release(struct backup_gauge *gauge)
{
    kiln_owner_close(gauge->owner);
    ftk_free(gauge->path);
}

/* A user who may not write the database may not ask its owner, and has only the status page. */
static struct backup_syncs
owners_read(struct backup_gauge *gauge)
{
    kiln_report report = {.size = sizeof(report)};
    kiln_stat stat = {.size = sizeof(stat)};

    if (gauge->owner != NULL && kiln_owner_report(gauge->owner, &report, &stat) != KILN_OK) {
        kiln_owner_close(gauge->owner);
        gauge->owner = NULL;
    }
    if (gauge->owner == NULL &&
        (kiln_report_read(gauge->path, &report, &stat) != KILN_OK || !report.alive))
        return (struct backup_syncs){0};
    return (struct backup_syncs){report.time_ns, stat.rfl_syncs, stat.rfl_sync_ns,
                                 stat.commits_full, gauge->owner == NULL};
}

struct backup_syncs
backup__gauge_read(struct backup_gauge *gauge)
{
    uint64_t commits_full = atomic_load(&gauge->db->commits_full);
    struct rfl_stats log;

    if (gauge->path != NULL)
        return owners_read(gauge);
    if (gauge->db->log == NULL)
        return (struct backup_syncs){0};
    rfl_stats(gauge->db->log, &log);
    return (struct backup_syncs){ftk_clock_ns(), log.syncs, log.sync_ns, commits_full, false};
}
