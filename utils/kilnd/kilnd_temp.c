/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_temp.c -- see kilnd_temp.h. */
#include "utils/kilnd/kilnd_temp.h"

#include "ftk/temp_space.h"

enum {
    DISK_RESERVE_BYTES = 384 << 20, /* as for the node's own data */
    ACCOUNTS = 1021,                /* users whose hashes collide share one */
};

static const char *home;
static atomic_uint_least64_t accounts[ACCOUNTS];

void
kilnd_temp_charge(struct server_owner owner)
{
    ftk_temp_quota_set(
        (struct ftk_temp_quota){home != NULL ? &accounts[owner.user % ACCOUNTS] : NULL, home,
                                DISK_RESERVE_BYTES, owner.writes});
}

void
kilnd_temp_init(const char *dir)
{
    FTK_ASSERT(home == NULL);
    home = dir;
}
