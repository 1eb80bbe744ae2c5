/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/changes/changes_section.h -- the log of a replicated database in a continuous backup.
 *
 * A *section* holds consecutive committed entries, each with its term and time.  A node writes it,
 * the backup stores it as it is, and a restore applies it to a backup of any replica.  A section of
 * an encrypted node has a key of its own, which the node's secret encrypts.
 * Bytes: docs/internals/format.md.
 */
#ifndef ENGINE_CHANGES_SECTION_H
#define ENGINE_CHANGES_SECTION_H

#include "ftk/buffer.h"
#include "kiln.h"

enum {
    SECTION_IDENTITY_BYTES = 16,
    SECTION_BYTES_MAX = 16 << 20,
};

struct section_entry {
    uint64_t term;
    uint64_t time_ns;      /* when the node received it; no commit in it began later */
    bool is_late;          /* its commits may have returned before that time */
    struct ftk_span bytes; /* changes_format.h; empty for an entry without changes */
};

struct section_head {
    uint8_t identity[SECTION_IDENTITY_BYTES]; /* of the database in its cluster */
    uint64_t after, last;                     /* it has the entries after + 1 .. last */
};

/* Add an entry to the body of a section. */
void section_entry_add(struct ftk_buffer *body, const struct section_entry *entry);
/* Append a section to `result`.  `secret` is NULL for a plain one.
 * errors: FTK_NOMEM, FTK_BAD_SECRET, FTK_UNSUPPORTED. */
ftk_status section_write(const struct section_head *head, struct ftk_span body,
                         const kiln_secret *secret, struct ftk_buffer *result);
/* The sequence of an entry's first piece, and the one that the piece after the entry must have.
 * Returns false if the entry has no piece. */
bool section_entry_sequences(struct ftk_span entry, uint64_t *first_out, uint64_t *next_out);

/* The sections that follow a backup.  They may begin before it, and inside a transaction. */
struct section_log {
    uint8_t identity[SECTION_IDENTITY_BYTES];
    struct ftk_span manifest; /* the first bytes of the backup */
    /* The next bytes, as kiln_restore_options.read. */
    ftk_status (*read)(void *context, void *buffer, size_t size, size_t *read_out);
    void *context;
    uint64_t until_ns;     /* it stops at the first entry that is later; UINT64_MAX: at the end */
    struct ftk_disk *disk; /* of a simulation, which has no threads; NULL: the real one */
    bool is_exact;         /* fail if a commit that is left out may be earlier than until_ns */

    /* Out, if not 0: commits that were left out have unknown times, up to this one. */
    uint64_t unsure_ns;
    bool is_reordered; /* out: one of them is earlier than until_ns, because a clock went back */
};

/*
 * As kiln_restore of the backups in `options`, followed by the log.  The options name no log and
 * no target.  With KILN_RESTORE_DRY_RUN, or if `path` is NULL, the sections are only verified.
 *
 * errors: those of kiln_restore and of `read`.  FTK_CORRUPT also if a section is missing, and
 * FTK_FOREIGN if one is of another database.  FTK_GAP for `is_exact`.
 */
ftk_status section_restore(const char *path, const kiln_restore_options *options,
                           struct section_log *log, kiln_restore_report *report_out);

#endif
