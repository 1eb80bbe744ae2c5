/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_places.c -- tells the sink which file and row the next records come from. */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "ftk/checksum.h"
#include "load/load_internal.h"

enum { PIECE_BYTES = 64 << 10 };

static kiln_slice
key_write(const struct load *load, const struct load_key *key, struct load_stored_key *stored)
{
    if (key == NULL)
        return (kiln_slice){NULL, 0};
    *stored = load_key_build(load__container_name(load), key);
    return (kiln_slice){stored->bytes, stored->size};
}

/* A checksum of the contents, unlike a stamp, also holds for a copy of the file. */
static ftk_status
file_checksum(int fd, uint64_t *checksum_out)
{
    uint8_t piece[PIECE_BYTES];
    ssize_t size;
    ftk_status rc = FTK_OK;

    *checksum_out = 0;
    for (off_t at = 0; rc == FTK_OK && (size = pread(fd, piece, sizeof(piece), at)) != 0;
         at += size) {
        if (size < 0)
            return FTK_FAIL(FTK_IO, "%s", strerror(errno));
        *checksum_out = ftk_checksum(piece, (size_t)size, *checksum_out);
        rc = load_interrupt_status();
    }
    return rc;
}

ftk_status
load__place_move(const struct load *load, const struct load_key *from, const struct load_key *to)
{
    struct load_stored_key keys[2];

    return load_sink_move(load->sink, key_write(load, from, &keys[0]),
                          key_write(load, to, &keys[1]));
}

ftk_status
load__place_claim(const struct load *load, const struct load_key *key, bool *begun_inout)
{
    struct load_stored_key stored;

    return load_sink_claim(load->sink, key_write(load, key, &stored), begun_inout);
}

ftk_status
load__place_witnesses(const struct load *load, const struct load_key *key,
                      struct load_witnesses *witnesses_out)
{
    struct load_stored_key stored;

    return load_sink_witnesses(load->sink, key_write(load, key, &stored), witnesses_out);
}

/* Only the rounds of a file can isolate a bad row, so a pipe gets a key that no other load has. */
static ftk_status
pipe_place(const struct load *load)
{
    struct load_stored_key stored;
    struct load_key key = {{0}};

    ftk_put_le64(key.bytes, load->id);
    return load_sink_place(load->sink,
                           &(struct load_place){.key = key_write(load, &key, &stored),
                                                .identity = {key.bytes, sizeof(key.bytes)}});
}

ftk_status
load__place_begin(const struct load *load)
{
    const bool stores_early = load->sink->stores_early;
    struct load_stored_key key;
    uint8_t identity[17] = {0};
    uint64_t checksum = 0;
    ftk_status rc;

    if (load->sink->cluster == NULL || load->request.is_dry_run)
        return FTK_OK;
    if (stores_early && !load->resumable)
        return load->rejects != NULL ? pipe_place(load) : FTK_OK;
    if (load->request.restarts) /* a single file may have had no mark */
        FTK_TRY(load__place_move(load, &load->file->key, NULL));
    if (stores_early)
        FTK_TRY(file_checksum(load->fd, &checksum));
    ftk_put_le64(identity, checksum);
    ftk_put_le64(identity + 8, load->request.options_hash);
    identity[16] = load->request.renumbers; /* it changes the slots */
    rc = load_sink_place(
        load->sink, &(struct load_place){.key = key_write(load, &load->file->key, &key),
                                         .identity = {identity, sizeof(identity)},
                                         .row = load->position.rows,
                                         .name = load->options.several ? load->file->path : NULL,
                                         .may_differ = load->batch == 0});
out:
    return rc;
}
