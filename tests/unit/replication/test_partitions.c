/* SPDX-License-Identifier: Apache-2.0 */
/* The functions and bytes that nodes and clients share for partitioned databases. */
#include <stdio.h>
#include <string.h>

#include "protocol/partitions/partition_map.h"
#include "tests/support/test.h"

static struct ftk_span
span(const char *text)
{
    return (struct ftk_span){(const uint8_t *)text, strlen(text)};
}

static void
keys_keep_their_partitions(void)
{
    uint32_t counts[8] = {0};

    /* The published XXH3 values of "" and "a". */
    CHECK_EQ(partition_of_key(span(""), 1000), UINT64_C(0x2d06800538d394c2) % 1000);
    CHECK_EQ(partition_of_key(span("a"), 1000), UINT64_C(0xe6c632b61e964e1f) % 1000);
    CHECK_EQ(partition_of_key(span("x{a}{b}"), 1000), partition_of_key(span("a"), 1000));
    CHECK(partition_of_key(span("{}a"), 1000) != partition_of_key(span(""), 1000));
    CHECK_EQ(partition_of_integer(-42, 1000), partition_of_key(span("-42"), 1000));
    for (int64_t key = 0; key < 8000; key++)
        counts[partition_of_integer(key, 8)]++;
    for (size_t p = 0; p < 8; p++)
        CHECK(counts[p] > 900 && counts[p] < 1100);
}

static void
ids_encode_their_partition(void)
{
    CHECK_EQ(partition_id_next(0, 0, 8), 8);
    CHECK_EQ(partition_id_next(11, 3, 8), 11);
    CHECK_EQ(partition_id_next(12, 3, 8), 19);
    CHECK_EQ(partition_id_next(UINT64_MAX, 7, 8), UINT64_MAX);
    CHECK_EQ(partition_id_next(UINT64_MAX, 6, 8), 0);
}

static void
names_round_trip_or_are_refused(void)
{
    static const char *const good[] = {"shop", "shop.0", "a-b_C.1023", "shop.3@4294967295"};
    static const char *const bad[] = {"",
                                      ".3",
                                      "shop.",
                                      "shop.03",
                                      "s.1024",
                                      "shop@3",
                                      "s.3@0",
                                      "shop.3.4",
                                      "shop.3@4294967296",
                                      "a b",
                                      "s.-1",
                                      "s.3@1x",
                                      "s.99999999999999999999999"};
    char text[PARTITION_NAME_BYTES];
    struct partition_name name;

    for (size_t i = 0; i < sizeof(good) / sizeof(*good); i++) {
        CHECK_OK(partition_name_parse(span(good[i]), &name));
        partition_name_format(&name, text);
        CHECK_STR(text, good[i]);
    }
    for (size_t i = 0; i < sizeof(bad) / sizeof(*bad); i++)
        CHECK_MSG(partition_name_parse(span(bad[i]), &name) == FTK_INVALID, "%s", bad[i]);
}

static void
maps_round_trip_and_truncation_is_refused(void)
{
    struct partition_map map, read;
    struct ftk_buffer bytes = {0}, again = {0};

    REQUIRE_OK(partition_map_init(&map, 2, 3));
    map.partitioned = true;
    map.epoch = 7;
    map.generation = 300;
    for (uint32_t n = 0; n < 2; n++) {
        map.nodes[n].id = n + 1;
        snprintf(map.nodes[n].address, PARTITION_MAP_ADDRESS_BYTES, "host%u:1", n);
    }
    for (uint16_t p = 0; p < 3; p++)
        map.partitions[p] = (struct partition_map_copies){2, {p % 2, 1 - p % 2}};
    ftk_buffer_add(&map.schema, "schema", 6);
    partition_map_encode(&map, &bytes);
    REQUIRE_OK(partition_map_decode(ftk_buffer_span(&bytes), &read));
    partition_map_encode(&read, &again);
    REQUIRE_EQ(again.size, bytes.size);
    CHECK_MEM(again.bytes, bytes.bytes, bytes.size);
    partition_map_release(&read);
    for (size_t size = 0; size < bytes.size; size++)
        CHECK_STATUS(partition_map_decode((struct ftk_span){bytes.bytes, size}, &read),
                     FTK_CORRUPT);
    partition_map_release(&map);
    ftk_buffer_release(&bytes);
    ftk_buffer_release(&again);
}

TEST_MAIN("partitions", TEST(keys_keep_their_partitions), TEST(ids_encode_their_partition),
          TEST(names_round_trip_or_are_refused), TEST(maps_round_trip_and_truncation_is_refused))
