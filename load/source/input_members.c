/* SPDX-License-Identifier: Apache-2.0 */
/* load/source/input_members.c -- see input_members.h. */
#include "load/source/input_members.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "load/base/load_interrupt.h"
#include "load/source/kiln_archive.h"

void
input_members_init(struct input_members *members, int fd, bool several, bool streams,
                   struct ftk_content *content)
{
    off_t start = lseek(fd, 0, SEEK_CUR);
    struct stat info;

    *members = (struct input_members){.options = {.fd = fd,
                                                  .offset = -1,
                                                  .formats = load_archive_formats,
                                                  .several = several,
                                                  .interrupted = load_interrupted,
                                                  .content = content}};
    if (start >= 0 && fstat(fd, &info) == 0 && S_ISREG(info.st_mode)) {
        members->options.offset = start;
        members->bytes = info.st_size > start ? (uint64_t)(info.st_size - start) : 0;
    } else if (!streams) {
        members->options.offset = 0;
        members->options.spool = &members->spool;
    }
}

void
input_members_release(struct input_members *members)
{
    for (size_t i = 0; i < INPUT_UNPACKERS_MAX; i++) {
        ftk_unpack_close(members->unpackers[i]);
        members->unpackers[i] = NULL;
    }
    ftk_pipe_spool_release(&members->spool);
}

/* The index of the first member that the unpacker can still read from its start. */
static uint64_t
index_ahead(const struct ftk_unpacker *unpacker)
{
    return unpacker->member_count - (unpacker->member_count > 0 && !unpacker->begun);
}

static bool
is_further(const struct ftk_unpacker *a, const struct ftk_unpacker *b)
{
    return a->member_count != b->member_count ? a->member_count > b->member_count
                                              : a->bytes_read > b->bytes_read;
}

/* The unpacker that is nearest before the member, or else a slot for a new one. */
static struct ftk_unpacker **
slot_choose(struct input_members *members, uint64_t index)
{
    struct ftk_unpacker **slots = members->unpackers, **best = NULL, **spare = &slots[0];

    for (struct ftk_unpacker **slot = slots; slot < slots + INPUT_UNPACKERS_MAX; slot++) {
        if (*slot != NULL && index == 0 && index_ahead(*slot) > 0 &&
            ((*slot)->member_count > 1 || (*slot)->member.archive == NULL)) { /* a new pass */
            ftk_unpack_close(*slot);
            *slot = NULL;
        }
        if (*slot == NULL)
            spare = slot;
        else if (index_ahead(*slot) <= index && (best == NULL || is_further(*slot, *best)))
            best = slot;
    }
    if (best != NULL)
        return best;
    ftk_unpack_close(*spare);
    *spare = NULL;
    return spare;
}

ftk_status
input_members_seek(struct input_members *members, uint64_t index,
                   struct ftk_unpacker **unpacker_out)
{
    struct ftk_unpacker **slot =
        members->options.offset < 0 ? &members->unpackers[0] : slot_choose(members, index);
    ftk_status rc = *slot == NULL ? ftk_unpack_open(&members->options, slot) : FTK_OK;

    *unpacker_out = *slot;
    while (rc == FTK_OK && (*slot)->member_count <= index)
        rc = ftk_unpack_next(*slot);
    FTK_ASSERT(rc != FTK_OK || (*slot)->member_count == index + 1);
    return rc;
}

struct ftk_content
input_content_read(const char *path, uint64_t head_bytes)
{
    struct ftk_content content = {0};
    const struct ftk_unpack_options options = {.fd = open(path, O_RDONLY | O_CLOEXEC),
                                               .formats = load_stream_formats,
                                               .content = &content,
                                               .head_bytes = head_bytes};
    struct ftk_unpacker *unpacker = NULL;
    struct ftk_buffer piece = {0};
    ftk_status rc;

    if (options.fd < 0)
        return content;
    FTK_TRY(ftk_unpack_open(&options, &unpacker));
    FTK_TRY(ftk_unpack_next(unpacker));
    while (rc == FTK_OK && !load_interrupted() &&
           (head_bytes != 0 ? content.head : content.hash) == 0) {
        ftk_buffer_clear(&piece);
        rc = ftk_unpack_read(unpacker, &piece, 2 * (size_t)FTK_CONTENT_HEAD_BYTES);
    }
out:
    ftk_buffer_release(&piece);
    ftk_unpack_close(unpacker);
    close(options.fd);
    return content;
}
