/* SPDX-License-Identifier: Apache-2.0 */
/* replication/node/node_machine.c -- the Redis machine as a table of functions. */
#include "replication/node/node_machine.h"

static ftk_status
position(void *state, uint32_t group, struct machine_position *at_out, struct ftk_buffer *note_out)
{
    return machine_position(state, group, at_out, note_out);
}

static ftk_status
apply(void *state, const struct machine_entry *entries, size_t count)
{
    return machine_apply(state, entries, count);
}

static ftk_status
checkpoint(void *state)
{
    return machine_checkpoint(state);
}

static ftk_status
export_open(void *state, uint32_t group, struct machine_position *at_out, void **export_out)
{
    struct machine_export *export = NULL;
    ftk_status rc = machine_export_open(state, group, at_out, &export);

    *export_out = export;
    return rc;
}

static ftk_status
export_next(void *export, size_t bytes_aim, struct ftk_buffer *chunk, bool *last_out)
{
    return machine_export_next(export, bytes_aim, chunk, last_out);
}

static ftk_status
export_seek(void *export, uint64_t number, struct ftk_span bookmark)
{
    return machine_export_seek(export, number, bookmark);
}

static void
export_close(void *export)
{
    machine_export_close(export);
}

static ftk_status
import_begin(void *state, uint32_t group)
{
    return machine_import_begin(state, group);
}

static ftk_status
import_chunk(void *state, uint32_t group, struct ftk_span chunk)
{
    return machine_import_chunk(state, group, chunk);
}

static ftk_status
import_end(void *state, uint32_t group)
{
    return machine_import_end(state, group);
}

static ftk_status
import_left(void *state, uint32_t group, struct machine_import *left_out,
            struct ftk_buffer *bookmark_out)
{
    return machine_import_left(state, group, left_out, bookmark_out);
}

const struct node_machine_ops node_redis_machine = {.snapshot_window = 16,
                                                    .position = position,
                                                    .apply = apply,
                                                    .checkpoint = checkpoint,
                                                    .export_open = export_open,
                                                    .export_next = export_next,
                                                    .export_seek = export_seek,
                                                    .export_close = export_close,
                                                    .import_begin = import_begin,
                                                    .import_chunk = import_chunk,
                                                    .import_end = import_end,
                                                    .import_left = import_left};
