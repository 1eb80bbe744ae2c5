/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/section_testing.h -- a base and hand-made sections of log, restored from memory. */
#ifndef TESTS_SUPPORT_SECTION_TESTING_H
#define TESTS_SUPPORT_SECTION_TESTING_H

#include "engine/changes/changes_format.h"
#include "engine/changes/changes_section.h"
#include "engine/open/open.h"
#include "engine/txn/log_ops.h"

enum { PIECE_WHOLE = PIECE_FIRST | PIECE_RECORD | PIECE_COMMIT, BASE_SEQUENCE = 5 };

static inline kiln_status
base_keep(void *context, const void *bytes, size_t size)
{
    ftk_buffer_add(context, bytes, size);
    return KILN_OK;
}

/* A backup at BASE_SEQUENCE, whose collection 1 is called "c" and is empty. */
static inline ftk_status
base_make(const char *path, struct ftk_disk *disk, const kiln_secret *secret,
          struct ftk_buffer *base)
{
    struct db_environment environment = {.disk = disk, .manual = disk != NULL};
    kiln_options options = {sizeof(options), .flags = KILN_CREATE, .secret = secret};
    kiln_backup_options backup = KILN_BACKUP_OPTIONS_INIT;
    kiln_db *db = NULL;
    kiln_txn *txn;
    kiln_coll coll;
    ftk_status rc;

    backup.write = base_keep;
    backup.context = base;
    options.flags |= KILN_EXTERNAL_LOG;
    FTK_TRY(db_open(path, &options, &environment, &db));
    FTK_TRY(kiln_txn_begin(db, KILN_WRITE, &txn));
    FTK_TRY(kiln_coll_open(txn, "c", KILN_COLL_CREATE, &coll));
    FTK_ASSERT(coll == 1);
    FTK_TRY(kiln_txn_set_applied(txn, BASE_SEQUENCE));
    FTK_TRY(kiln_txn_commit(txn));
    rc = kiln_backup(db, &backup, NULL);
out:
    (void)kiln_close(db);
    return rc;
}

/* Add a piece that puts a key of one letter. */
static inline void
piece_put(struct ftk_buffer *entry, uint8_t flags, uint64_t sequence, char key)
{
    const struct log_operation put = {
        .op = OP_PUT, .coll = 1, .key = &key, .key_size = 1, .value = "marker", .value_size = 6};
    uint8_t ops[64];
    const size_t size = flags == PIECE_ABORT ? 0 : (size_t)(log_op_encode(ops, &put) - ops);

    if (entry->size == 0)
        ftk_buffer_u8(entry, CHANGES_VERSION);
    ftk_buffer_u8(entry, flags);
    ftk_buffer_varint(entry, sequence);
    ftk_buffer_varint(entry, size);
    ftk_buffer_add(entry, ops, size);
}

static inline ftk_status
memory_read(void *context, void *buffer, size_t size, size_t *read_out)
{
    struct ftk_reader *reader = context;

    *read_out = reader->left.size < size ? reader->left.size : size;
    if (*read_out > 0)
        ftk_reader_copy(reader, buffer, *read_out);
    return FTK_OK;
}

static inline kiln_status
base_give(void *context, size_t index, void *buffer, size_t size, size_t *read_out)
{
    (void)index;
    return memory_read(context, buffer, size, read_out);
}

/* The caller sets the time and the disk of `log`. */
static inline ftk_status
memory_restore(const char *path, struct ftk_span base, struct ftk_span sections,
               const kiln_secret *secret, struct section_log *log, kiln_restore_report *report_out)
{
    struct ftk_reader base_reader = {.left = base}, log_reader = {.left = sections};
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    ftk_status rc;

    options.paths = (const char *[]){NULL};
    options.count = 1;
    options.read = base_give;
    options.context = &base_reader;
    options.secret = secret;
    log->manifest = base;
    log->read = memory_read;
    log->context = &log_reader;
    rc = section_restore(path, &options, log, report_out);
    log->context = NULL;
    return rc;
}

#endif
