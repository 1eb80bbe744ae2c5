/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_machine_chunk.c -- any bytes, with the right checksum behind them, as the one
 * chunk of a snapshot.  Either it is refused and the shard is as it was, or all commands work on
 * what has come.
 */
#include "ftk/checksum.h"
#include "tests/unit/replication/machine_testing.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
use(struct rig *rig)
{
    static const char *const lines[] = {
        "?kiln.digest; keys *; scan 0; randomkey; kiln.collections; kiln.range c - + keysonly;",
        "getrange a 0 99999; getrange c 0 99999; ttl b; incr a; append b x; append c x;",
        "watch gone 1; copy c d; rename b e; del a;",
        "set f @100",
        "kiln.put c k w; kiln.del c l; kiln.count c - +; kiln.drop c; flushdb;",
    };

    rig->index = rig_position(rig).index;
    rig->term = rig_position(rig).term;
    rig->head.client = text_span("client");
    for (size_t n = 0; n < COUNT_OF(lines); n++, rig->head.sequence++) {
        say(rig, "%s", lines[n]);
        rig->now_ms += 200;
        rig_apply(rig, NULL);
    }
    rig->term++;
    rig_apply(rig, NULL);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct ftk_buffer chunk = {0};
    struct rig rig;
    ftk_status rc;

    rig_open(&rig, NULL);
    say(&rig, "set old 1");
    ftk_buffer_add(&chunk, data, size);
    ftk_buffer_u64(&chunk, ftk_checksum(chunk.bytes, size, 0));
    MUST(machine_import_begin(rig.machine, RIG_SHARD));
    rc = machine_import_chunk(rig.machine, RIG_SHARD, ftk_buffer_span(&chunk));
    if (rc == FTK_OK)
        rc = machine_import_end(rig.machine, RIG_SHARD);
    if (rc == FTK_OK)
        use(&rig);
    else
        FTK_ASSERT(rc == FTK_INVALID && strcmp(say(&rig, "?get old"), "$1 1") == 0);
    ftk_buffer_release(&chunk);
    rig_close(&rig);
    return 0;
}
