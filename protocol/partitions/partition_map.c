/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/partitions/partition_map.c -- see partition_map.h. */
#include "protocol/partitions/partition_map.h"

#include <string.h>

#include "ftk/mem.h"

enum { MAP_VERSION = 1, MAP_VERSION_SLOTS }; /* the second is for a database that was split */

ftk_status
partition_map_init(struct partition_map *map, uint32_t nodes, uint32_t partitions)
{
    ftk_status rc;

    *map = (struct partition_map){.node_count = nodes, .partition_count = partitions};
    FTK_TRY(FTK_NEW_ARRAY(&map->nodes, nodes));
    FTK_TRY(FTK_NEW_ARRAY(&map->partitions, partitions));
out:
    if (rc != FTK_OK)
        partition_map_release(map);
    return rc;
}

void
partition_map_release(struct partition_map *map)
{
    ftk_free(map->nodes);
    ftk_free(map->partitions);
    ftk_free(map->slots);
    ftk_buffer_release(&map->schema);
    *map = (struct partition_map){0};
}

void
partition_map_encode(const struct partition_map *map, struct ftk_buffer *bytes)
{
    ftk_buffer_u8(bytes, map->slots != NULL ? MAP_VERSION_SLOTS : MAP_VERSION);
    ftk_buffer_u8(bytes, map->partitioned);
    ftk_buffer_u64(bytes, map->cluster);
    ftk_buffer_u64(bytes, map->epoch);
    ftk_buffer_u32(bytes, map->generation);
    ftk_buffer_varint(bytes, map->node_count);
    ftk_buffer_varint(bytes, map->partition_count);
    for (uint32_t n = 0; n < map->node_count; n++) {
        size_t size = strlen(map->nodes[n].address);

        FTK_ASSERT(size < PARTITION_MAP_ADDRESS_BYTES);
        ftk_buffer_u32(bytes, map->nodes[n].id);
        ftk_buffer_u8(bytes, (uint8_t)size);
        ftk_buffer_add(bytes, map->nodes[n].address, size);
    }
    for (uint32_t p = 0; p < map->partition_count; p++) {
        FTK_ASSERT(map->partitions[p].count <= PARTITION_MAP_COPIES_MAX);
        ftk_buffer_u8(bytes, (uint8_t)map->partitions[p].count);
        for (uint32_t c = 0; c < map->partitions[p].count; c++)
            ftk_buffer_varint(bytes, map->partitions[p].at[c]);
    }
    ftk_buffer_varint(bytes, map->schema.size);
    ftk_buffer_add(bytes, map->schema.bytes, map->schema.size);
    for (uint32_t p = 0; map->slots != NULL && p < map->partition_count; p++) {
        partition_share_write(map->slots->shares[p], bytes);
        ftk_buffer_u32(bytes, map->slots->generations[p]);
    }
}

static void
node_read(struct ftk_reader *reader, struct partition_map_node *node)
{
    uint8_t size;

    node->id = ftk_reader_u32(reader);
    size = ftk_reader_u8(reader);
    if (size < PARTITION_MAP_ADDRESS_BYTES)
        ftk_reader_copy(reader, node->address, size);
    reader->failed |= size == 0 || strlen(node->address) != size;
}

static void
copies_read(struct ftk_reader *reader, uint32_t nodes, struct partition_map_copies *copies)
{
    copies->count = ftk_reader_u8(reader);
    reader->failed |= copies->count == 0 || copies->count > PARTITION_MAP_COPIES_MAX;
    for (uint32_t c = 0; c < copies->count && !reader->failed; c++) {
        uint64_t node = ftk_reader_varint(reader);

        reader->failed |= node >= nodes;
        copies->at[c] = (uint16_t)node;
    }
}

static ftk_status
slots_read(struct ftk_reader *reader, struct partition_map *map)
{
    ftk_status rc = FTK_NEW(&map->slots);

    if (rc != FTK_OK)
        return rc;
    for (uint32_t p = 0; p < map->partition_count; p++) {
        map->slots->shares[p] = partition_share_read(reader);
        map->slots->generations[p] = ftk_reader_u32(reader);
    }
    map->slots->count =
        partition_owners(map->slots->shares, map->partition_count, map->slots->owners);
    reader->failed |= map->slots->count == 0 || !map->partitioned;
    return FTK_OK;
}

static ftk_status
malformed(void)
{
    return FTK_FAIL(FTK_CORRUPT, "the partition map is malformed");
}

ftk_status
partition_map_decode(struct ftk_span bytes, struct partition_map *map_out)
{
    struct ftk_reader reader = {.left = bytes};
    uint8_t version = ftk_reader_u8(&reader);
    uint8_t partitioned = ftk_reader_u8(&reader);
    uint64_t cluster = ftk_reader_u64(&reader);
    uint64_t epoch = ftk_reader_u64(&reader);
    uint32_t generation = ftk_reader_u32(&reader);
    uint64_t nodes = ftk_reader_varint(&reader);
    uint64_t partitions = ftk_reader_varint(&reader);
    struct ftk_span schema;
    ftk_status rc;

    *map_out = (struct partition_map){0};
    if (version > MAP_VERSION_SLOTS)
        FTK_TRY(FTK_FAIL(FTK_VERSION, "the partition map has version %u: upgrade this client",
                         version));
    if (reader.failed || version == 0 || partitioned > 1 || nodes == 0 ||
        nodes > PARTITION_MAP_NODES_MAX || partitions == 0 ||
        partitions > (partitioned ? PARTITIONS_MAX : 1))
        FTK_TRY(malformed());
    FTK_TRY(partition_map_init(map_out, (uint32_t)nodes, (uint32_t)partitions));
    map_out->cluster = cluster;
    map_out->epoch = epoch;
    map_out->generation = generation;
    map_out->partitioned = partitioned != 0;
    for (uint32_t n = 0; n < nodes; n++)
        node_read(&reader, &map_out->nodes[n]);
    for (uint32_t p = 0; p < partitions; p++)
        copies_read(&reader, map_out->node_count, &map_out->partitions[p]);
    schema = ftk_reader_span(&reader, ftk_reader_varint(&reader));
    ftk_buffer_add(&map_out->schema, schema.bytes, schema.size);
    if (version == MAP_VERSION_SLOTS)
        FTK_TRY(slots_read(&reader, map_out));
    rc = ftk_reader_ended(&reader) ? ftk_buffer_status(&map_out->schema) : malformed();
out:
    if (rc != FTK_OK)
        partition_map_release(map_out);
    return rc;
}
