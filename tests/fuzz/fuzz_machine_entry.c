/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_machine_entry.c -- any bytes as an entry.  One replica applies it twice in one
 * call and listens to the replies; another does so in two calls, with a snapshot between them.  No
 * call may fail, and both must end with the same state.  The requests are also given as reads.
 */
#include "tests/unit/replication/machine_testing.h"

enum { HEARD = 8, PARTS_MAX = 4 /* of a reply, which may have gigabytes */ };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
reply_skim(struct machine_reply *reply)
{
    for (int parts = 0; reply->rest != NULL && parts < PARTS_MAX; parts++)
        MUST(machine_reply_next(reply));
    machine_reply_release(reply);
}

static void
prepare(struct rig *rig)
{
    rig_open(rig, NULL);
    say(rig, "set a 12; set b hello px 5; setrange c 99999 x; kiln.put c k v;");
    rig_stage(rig, 100, noise(100));
}

/* In an entry as a leader makes it, blind writes have their reply. */
static void
blind_check(struct ftk_reader entry, const struct machine_reply *replies)
{
    bool sound = ftk_reader_u8(&entry) == MACHINE_VERSION;
    uint64_t work = 0;

    sound &= ftk_reader_u64(&entry) <= ENTRY_TIME_MAX;
    ftk_reader_u64(&entry);
    for (size_t n = 0; sound && n < HEARD && !entry.failed && work <= REQUEST_WORK_MAX; n++) {
        struct ftk_span request = machine__string_read(&entry);

        FTK_ASSERT(!request_is_blind(request) || rig_is_blind_reply(&replies[n]));
        work += request_work_bound(request);
    }
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct machine_reply replies[HEARD] = {{{0}, NULL}}, *pointers[HEARD];
    struct ftk_reader reader = {.left = {data, size}};
    struct machine_entry entries[2];
    struct rig leader, follower;

    prepare(&leader);
    prepare(&follower);
    for (size_t n = 0; n < 2; n++)
        entries[n] = (struct machine_entry){
            RIG_SHARD, MACHINE_REQUESTS, ++leader.index, 1, {data, size}, NULL, 0};
    MUST(machine_apply(follower.machine, &entries[0], 1));
    rig_copy(&follower, &follower, 100);
    MUST(machine_apply(follower.machine, &entries[1], 1));
    for (size_t n = 0; n < HEARD; n++)
        pointers[n] = &replies[n];
    entries[0].replies = pointers;
    entries[0].reply_count = HEARD;
    MUST(machine_apply(leader.machine, entries, 2));
    blind_check(reader, replies);
    for (size_t n = 0; n < HEARD; n++)
        reply_skim(&replies[n]);
    FTK_ASSERT(rigs_equal(&leader, &follower));

    ftk_reader_span(&reader, ENTRY_HEADER_BYTES);
    for (size_t n = 0; n < HEARD && !reader.failed; n++) {
        struct machine_read read = {machine__string_read(&reader), &replies[n]};
        uint64_t index;

        MUST(machine_read(leader.machine, RIG_SHARD, RIG_START_MS, &read, &(size_t){1}, &index));
        reply_skim(&replies[n]);
    }
    rig_close(&leader);
    rig_close(&follower);
    return 0;
}
