/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/zstd_block.c -- see ftk/zstd_block.h. */
#include "ftk/zstd_block.h"

#define ZDICT_STATIC_LINKING_ONLY /* for the trainer with parameters, which is optional */

#include <dlfcn.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <zdict.h>
#include <zstd.h>
#include <zstd_errors.h>

#include "ftk/mem.h"

#define LIBRARY "libzstd.so.1"

enum {
    LEVEL = 3,
    /* The frame that is rebuilt: magic (4), descriptor (1), plain size (4), block header (3). */
    FRAME_DESCRIPTOR = 4,
    FRAME_SIZE = 5,
    FRAME_BLOCK = 9,
    FRAME_HEADER_BYTES = 12,
    SINGLE_SEGMENT = 0x20,
    SIZE_OF_4_BYTES = 0x80,
    BLOCK_HEADER_BYTES = 3,
    LAST_COMPRESSED_BLOCK = 1 | 2 << 1, /* the lowest 3 bits of a block header */
};

#define FUNCTIONS(F)                                                                               \
    F(ZSTD_createCCtx)                                                                             \
    F(ZSTD_freeCCtx)                                                                               \
    F(ZSTD_createDCtx)                                                                             \
    F(ZSTD_freeDCtx)                                                                               \
    F(ZSTD_createCDict)                                                                            \
    F(ZSTD_freeCDict)                                                                              \
    F(ZSTD_createDDict)                                                                            \
    F(ZSTD_freeDDict)                                                                              \
    F(ZSTD_compressCCtx)                                                                           \
    F(ZSTD_compress_usingCDict)                                                                    \
    F(ZSTD_decompress_usingDDict)                                                                  \
    F(ZSTD_getErrorCode)                                                                           \
    F(ZDICT_trainFromBuffer)
#define MEMBER(name) typeof(name) *(name);
#define FIND(name)                                                                                 \
    lib.name = (typeof(name) *)dlsym(library, #name);                                              \
    complete &= lib.name != NULL;

static struct {
    FUNCTIONS(MEMBER)
    MEMBER(ZDICT_trainFromBuffer_fastCover)
} lib;
static char failure[FTK_ERROR_TEXT_MAX / 2]; /* empty after a successful load */

struct ftk_zstd_dictionary {
    ZSTD_DDict *unpacking;
    ZSTD_CDict *packing; /* NULL until it is prepared */
    size_t size;
    uint8_t bytes[];
};

/* Node exports a libzstd of its own, without the trainer. */
static bool
program_has_other_copy(void)
{
    static const char name[] = "ZSTD_createCCtx";
    void *program = dlopen(NULL, RTLD_NOW);
    void *shared = dlopen(LIBRARY, RTLD_NOW | RTLD_NOLOAD);
    const void *exported = program != NULL ? dlsym(program, name) : NULL;

    return exported != NULL && (shared == NULL || dlsym(shared, name) != exported);
}

#ifndef RTLD_DEEPBIND /* musl */
#define RTLD_DEEPBIND 0
#endif

/* RTLD_DEEPBIND keeps the library's internal calls out of the program's copy, whose structs may
 * differ.  Sanitizers refuse that flag, so it is set only where it is needed. */
static void
load(void)
{
    const int binding = program_has_other_copy() ? RTLD_DEEPBIND : 0;
    const int flags = RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE | binding;
    /* A package has its own copy under this name: see packaging/bundle_libraries.sh. */
    void *library = dlopen("kiln-" LIBRARY, flags);
    bool complete = true;

    if (library == NULL)
        library = dlopen(LIBRARY, flags);
    if (library == NULL) {
        (void)snprintf(failure, sizeof(failure), "%s", dlerror());
        return;
    }
    FUNCTIONS(FIND)
    if (!complete)
        (void)snprintf(failure, sizeof(failure), LIBRARY " is too old");
    lib.ZDICT_trainFromBuffer_fastCover = (typeof(ZDICT_trainFromBuffer_fastCover) *)dlsym(
        library, "ZDICT_trainFromBuffer_fastCover");
}

ftk_status
ftk_zstd_load(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, load);
    if (failure[0] != '\0')
        return FTK_FAIL(FTK_UNSUPPORTED, "compression needs libzstd: %s", failure);
    return FTK_OK;
}

static ftk_status
no_memory(void)
{
    return FTK_FAIL(FTK_NOMEM, "libzstd is out of memory");
}

/* ---- dictionaries ---------------------------------------------------------------------------- */

ftk_status
ftk_zstd_dictionary_new(struct ftk_span bytes, struct ftk_zstd_dictionary **out)
{
    struct ftk_zstd_dictionary *dictionary = NULL;
    ftk_status rc;

    *out = NULL;
    FTK_TRY(ftk_zstd_load());
    FTK_TRY(ftk_alloc(sizeof(*dictionary) + bytes.size, (void **)&dictionary));
    *dictionary = (struct ftk_zstd_dictionary){
        .unpacking = lib.ZSTD_createDDict(bytes.bytes, bytes.size), .size = bytes.size};
    if (dictionary->unpacking == NULL)
        FTK_TRY(no_memory());
    memcpy(dictionary->bytes, bytes.bytes, bytes.size);
    *out = dictionary;
    dictionary = NULL;
out:
    ftk_free(dictionary);
    return rc;
}

ftk_status
ftk_zstd_dictionary_prepare(struct ftk_zstd_dictionary *dictionary)
{
    if (dictionary->packing == NULL)
        dictionary->packing = lib.ZSTD_createCDict(dictionary->bytes, dictionary->size, LEVEL);
    return dictionary->packing != NULL ? FTK_OK : no_memory();
}

void
ftk_zstd_dictionary_free(struct ftk_zstd_dictionary *dictionary)
{
    if (dictionary == NULL)
        return;
    (void)lib.ZSTD_freeDDict(dictionary->unpacking);
    (void)lib.ZSTD_freeCDict(dictionary->packing);
    ftk_free(dictionary);
}

/* With fixed parameters it trains once.  zstd's own search trains and tests several times. */
ftk_status
ftk_zstd_train(const struct ftk_zstd_samples *samples, size_t capacity, struct ftk_buffer *out)
{
    const ZDICT_fastCover_params_t parameters = {
        .k = 512, .d = 6, .f = 18, .accel = 5, .zParams.compressionLevel = LEVEL};
    const size_t *sizes = (const size_t *)(const void *)samples->sizes.bytes;
    const unsigned count = (unsigned)(samples->sizes.size / sizeof(*sizes));
    size_t size;
    ftk_status rc;

    ftk_buffer_clear(out);
    FTK_TRY(ftk_zstd_load());
    (void)ftk_buffer_reserve(out, capacity);
    FTK_TRY(ftk_buffer_status(out));
    if (lib.ZDICT_trainFromBuffer_fastCover != NULL)
        size = lib.ZDICT_trainFromBuffer_fastCover(out->bytes, capacity, samples->bytes.bytes,
                                                   sizes, count, parameters);
    else
        size = lib.ZDICT_trainFromBuffer(out->bytes, capacity, samples->bytes.bytes, sizes, count);
    if (size <= capacity)
        out->size = size;
    else if (lib.ZSTD_getErrorCode(size) == ZSTD_error_memory_allocation)
        rc = no_memory();
out:
    return rc;
}

/* ---- blocks ---------------------------------------------------------------------------------- */

void
ftk_zstd_release(struct ftk_zstd *zstd)
{
    if (zstd->packer != NULL)
        (void)lib.ZSTD_freeCCtx(zstd->packer);
    if (zstd->unpacker != NULL)
        (void)lib.ZSTD_freeDCtx(zstd->unpacker);
    ftk_buffer_release(&zstd->frame);
    *zstd = (struct ftk_zstd){0};
}

static ftk_status
frame_reserve(struct ftk_zstd *zstd, size_t size)
{
    if (FTK_LIKELY(size <= zstd->frame.capacity))
        return FTK_OK;
    ftk_buffer_clear(&zstd->frame);
    (void)ftk_buffer_reserve(&zstd->frame, size);
    return ftk_buffer_status(&zstd->frame);
}

/* Empty unless the frame is exactly one compressed block. */
static struct ftk_span
block_of(const uint8_t *frame, size_t size)
{
    static const uint8_t id_bytes[4] = {0, 1, 2, 4}, size_bytes[4] = {0, 2, 4, 8};
    const uint8_t descriptor = frame[FRAME_DESCRIPTOR];
    /* A window descriptor, or with a single segment a size of at least one byte. */
    const size_t window = (descriptor & SINGLE_SEGMENT) == 0 || descriptor >> 6 == 0;
    const size_t at = FRAME_SIZE + window + id_bytes[descriptor & 3] + size_bytes[descriptor >> 6];
    const size_t block_size = size - at - BLOCK_HEADER_BYTES;
    const size_t header = ftk_get_le16(frame + at) | (size_t)frame[at + 2] << 16;

    FTK_ASSERT(size >= at + BLOCK_HEADER_BYTES);
    return (struct ftk_span){frame + at + BLOCK_HEADER_BYTES,
                             header == (block_size << 3 | LAST_COMPRESSED_BLOCK) ? block_size : 0};
}

ftk_status
ftk_zstd_pack(struct ftk_zstd *zstd, const struct ftk_zstd_dictionary *dictionary,
              struct ftk_span plain, struct ftk_span *block_out)
{
    const size_t capacity = ZSTD_COMPRESSBOUND(plain.size);
    size_t size;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(plain.size <= FTK_ZSTD_PLAIN_BYTES_MAX);
    FTK_ASSERT(dictionary == NULL || dictionary->packing != NULL);
    *block_out = (struct ftk_span){NULL, 0};
    if (FTK_UNLIKELY(zstd->packer == NULL)) {
        FTK_TRY(ftk_zstd_load());
        zstd->packer = lib.ZSTD_createCCtx();
    }
    if (zstd->packer == NULL)
        FTK_TRY(no_memory());
    FTK_TRY(frame_reserve(zstd, capacity));
    if (dictionary != NULL)
        size = lib.ZSTD_compress_usingCDict(zstd->packer, zstd->frame.bytes, capacity, plain.bytes,
                                            plain.size, dictionary->packing);
    else
        size = lib.ZSTD_compressCCtx(zstd->packer, zstd->frame.bytes, capacity, plain.bytes,
                                     plain.size, LEVEL);
    if (size > capacity) /* an error; with this capacity only memory can be lacking */
        FTK_TRY(no_memory());
    *block_out = block_of(zstd->frame.bytes, size);
    if (block_out->size >= plain.size)
        block_out->size = 0;
out:
    return rc;
}

ftk_status
ftk_zstd_unpack(struct ftk_zstd *zstd, const struct ftk_zstd_dictionary *dictionary,
                struct ftk_span block, void *plain, size_t size)
{
    const size_t header = block.size << 3 | LAST_COMPRESSED_BLOCK;
    uint8_t *frame;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(size <= FTK_ZSTD_PLAIN_BYTES_MAX);
    if (block.size == 0 || block.size >= size)
        return FTK_FAIL(FTK_CORRUPT, "a compressed block of %zu bytes cannot hold %zu", block.size,
                        size);
    if (FTK_UNLIKELY(zstd->unpacker == NULL)) {
        FTK_TRY(ftk_zstd_load());
        zstd->unpacker = lib.ZSTD_createDCtx();
        if (zstd->unpacker == NULL)
            FTK_TRY(no_memory());
    }
    FTK_TRY(frame_reserve(zstd, FRAME_HEADER_BYTES + block.size));
    frame = zstd->frame.bytes;
    ftk_put_le32(frame, ZSTD_MAGICNUMBER);
    frame[FRAME_DESCRIPTOR] = SINGLE_SEGMENT | SIZE_OF_4_BYTES;
    ftk_put_le32(frame + FRAME_SIZE, (uint32_t)size);
    ftk_put_le16(frame + FRAME_BLOCK, (uint16_t)header);
    frame[FRAME_BLOCK + 2] = (uint8_t)(header >> 16);
    memcpy(frame + FRAME_HEADER_BYTES, block.bytes, block.size);
    if (lib.ZSTD_decompress_usingDDict(zstd->unpacker, plain, size, frame,
                                       FRAME_HEADER_BYTES + block.size,
                                       dictionary != NULL ? dictionary->unpacking : NULL) != size)
        rc = FTK_FAIL(FTK_CORRUPT, "a compressed block does not unpack to its %zu bytes", size);
out:
    return rc;
}
