/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_routes.c -- prepares rows for partitions on the threads of a reader.
 *
 * A *router* makes a table's row of a record, finds its slot, and encodes it for the operation
 * LOAD.  The loader's own thread then only appends those bytes to a round (sink_rounds.c).
 *
 * A router refuses nothing.  It leaves each row that is unusual or bad to the loader's thread,
 * which would give every other row the same slot and bytes.  It shares no memory with the sink.
 */
#include "batch/batch_load.h"
#include "ftk/mem.h"
#include "load/sink/sink_internal.h"
#include "load/sink/sink_tallies.h"

struct router {
    struct load_preparer preparer; /* first */
    const struct sql_load_calls *calls;
    struct sql_load *fitter; /* NULL: the container is no table */
    kiln_field key;          /* the partition key, or 0 */
    kiln_field id_field;     /* the INTEGER PRIMARY KEY if it gives the id, or 0 */
    kiln_field needed_key;   /* as in sink_cluster */
    uint32_t slots;
    bool replaces;
    struct ftk_buffer items;
};

/* It precedes the bytes of a prepared row. */
struct route {
    uint64_t id;   /* 0: the partition chooses it */
    uint64_t slot; /* of the partition key, if there is one */
};

static const kiln_item *
item_find(const kiln_item *items, size_t count, kiln_field field)
{
    for (size_t i = 0; i < count && field != 0; i++)
        if (items[i].field == field)
            return &items[i];
    return NULL;
}

static bool
route_find(const struct router *router, const kiln_item *items, size_t count,
           struct route *route_out)
{
    const struct load_outline outline = load_outline_of(items, count, router->key);
    const kiln_item *id = item_find(items, count, router->id_field);

    *route_out = (struct route){0};
    if (outline.has_marks || outline.size > LOAD_ITEM_BYTES_MAX)
        return false;
    if (router->needed_key != 0 && item_find(items, count, router->needed_key) == NULL)
        return false;
    if (id != NULL) {
        route_out->id = partition_id_of_key(id->integer);
        return route_out->id != 0 && !router->replaces;
    }
    if (outline.key_count == 1)
        route_out->slot = load_slot_of(outline.key, router->slots);
    return router->key == 0 || outline.key_count == 1;
}

static void
router_prepare(struct load_preparer *preparer, const kiln_record *record, struct ftk_buffer *bytes)
{
    struct router *router = (struct router *)(void *)preparer;
    struct route route;

    if (batch_items_take(record, &router->items) != FTK_OK)
        return;
    const kiln_item *items = (const void *)router->items.bytes;
    size_t count = router->items.size / sizeof(*items);

    if (router->fitter != NULL && !router->calls->fit(router->fitter, &items, &count))
        return;
    if (!route_find(router, items, count, &route))
        return;
    ftk_buffer_add(bytes, &route, sizeof(route));
    ftk_buffer_varint(bytes, route.id);
    batch_sql_items_write(items, count, bytes);
}

static void
router_close(struct load_preparer *preparer)
{
    struct router *router = (struct router *)(void *)preparer;

    if (router->fitter != NULL)
        router->calls->close(router->fitter);
    ftk_buffer_release(&router->items);
    ftk_free(router);
}

struct load_preparer *
sink__router_open(void *context)
{
    const struct load_sink *sink = context;
    const struct sink_cluster *cluster = sink->cluster;
    const struct load_sender *to = &cluster->to;
    const struct partition_container *own =
        partition_container_find(&to->schema, load_text(sink->name));
    struct router *router;

    if (!to->has_file || to->renumbers || FTK_NEW(&router) != FTK_OK)
        return NULL;
    *router = (struct router){.preparer = {router_prepare, router_close},
                              .calls = sink->sql_calls,
                              .key = own != NULL ? own->key : 0,
                              .needed_key = cluster->needed_key,
                              .slots = partition_slots(partition_map_modulus(&to->map)),
                              .replaces = sink->replaces};
    if (!sink->target.is_table)
        return &router->preparer;
    FTK_ASSERT(sink->table != NULL && cluster->session == NULL);
    router->id_field = cluster->table->id_field;
    FTK_ASSERT(router->id_field == 0 || router->key == 0);
    if ((router->fitter = sink->sql_calls->fitter_open(sink->table)) != NULL)
        return &router->preparer;
    router_close(&router->preparer);
    return NULL;
}

ftk_status
sink__routed_add(struct sink_cluster *cluster, struct ftk_span prepared)
{
    struct route route;

    FTK_ASSERT(prepared.size > sizeof(route));
    memcpy(&route, prepared.bytes, sizeof(route));
    cluster->to.slot = (uint32_t)route.slot;
    return sink__rounds_add(
        &cluster->to, SINK_ROW_LOAD, route.id,
        (struct ftk_span){prepared.bytes + sizeof(route), prepared.size - sizeof(route)});
}
