/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_machine_version.c -- entries and catalogs of a later release. */
#include "replication/catalog.h"
#include "replication/machine/machine.h"
#include "replication/machine/machine_format.h"
#include "replication/store/store.h"
#include "tests/sim/cluster/store_memory.h"
#include "tests/support/test.h"

static ftk_status
apply_one(struct machine *machine, uint8_t version, const char *request, size_t size)
{
    struct machine_entry entry = {.shard = 1, .type = MACHINE_REQUESTS, .index = 1, .term = 1};
    struct ftk_buffer bytes = {0};
    ftk_status rc;

    request_entry_begin(&bytes);
    request_entry_add(&bytes, (struct ftk_span){(const uint8_t *)request, size});
    request_entry_seal(&bytes, 1, 1);
    bytes.bytes[0] = version;
    entry.bytes = ftk_buffer_span(&bytes);
    rc = machine_apply(machine, &entry, 1);
    ftk_buffer_release(&bytes);
    return rc;
}

static void
machine_stops_at_what_it_does_not_know(void)
{
    static const char known[] = "\1\0\0\2\3\6set\2k\2v", unknown[] = "\1\0\0\2\3\6new\2k\2v";
    struct machine_position position;
    struct machine *machine;
    struct store *store;

    REQUIRE_OK(store_memory_open(&store));
    REQUIRE_OK(machine_open(store, &machine));
    machine_refuse_unknown(machine);
    CHECK_STATUS(apply_one(machine, MACHINE_VERSION, unknown, sizeof(unknown) - 1), FTK_VERSION);
    CHECK_HAS(ftk_error_last()->text, "unknown command: upgrade");
    CHECK_STATUS(apply_one(machine, MACHINE_VERSION, "\11", 1), FTK_VERSION);
    CHECK_STATUS(apply_one(machine, ENTRY_VERSION_KEEPS + 1, known, sizeof(known) - 1),
                 FTK_VERSION);
    CHECK_OK(apply_one(machine, MACHINE_VERSION, known, sizeof(known) - 1));
    CHECK_OK(machine_position(machine, 1, &position, NULL));
    CHECK(position.index == 1 && position.keys == 1);
    machine_close(machine);
    store->ops->close(store);
}

/* The stored bytes of an entry: the version, the time 1, the seed 1, and the request SET k v. */
static void
stored_entry_of_version_2_is_applied(void)
{
    static const char sample[] = "\2\1\0\0\0\0\0\0\0\1\0\0\0\0\0\0\0"
                                 "\15\1\0\0\2\3\6set\2k\2v";
    struct machine_entry entry = {.shard = 1, .type = MACHINE_REQUESTS, .index = 1, .term = 1};
    struct machine_position position;
    struct machine *machine;
    struct store *store;

    REQUIRE_OK(store_memory_open(&store));
    REQUIRE_OK(machine_open(store, &machine));
    machine_refuse_unknown(machine);
    entry.bytes = (struct ftk_span){(const uint8_t *)sample, sizeof(sample) - 1};
    CHECK_OK(machine_apply(machine, &entry, 1));
    CHECK_OK(machine_position(machine, 1, &position, NULL));
    CHECK(position.clock_ms == 1 && position.keys == 1);
    machine_close(machine);
    store->ops->close(store);
}

static void
catalog_of_a_later_version_is_refused(void)
{
    uint8_t catalog[] = {CATALOG_VERSION_DATABASES, 0, 1, 0, 0};

    CHECK_OK(catalog_check((struct ftk_span){catalog, sizeof(catalog)}));
    catalog[0] = CATALOG_VERSION + 1;
    CHECK_STATUS(catalog_check((struct ftk_span){catalog, sizeof(catalog)}), FTK_VERSION);
    CHECK_HAS(ftk_error_last()->text, "upgrade");
}

TEST_MAIN("machine_version", TEST(machine_stops_at_what_it_does_not_know),
          TEST(stored_entry_of_version_2_is_applied), TEST(catalog_of_a_later_version_is_refused))
