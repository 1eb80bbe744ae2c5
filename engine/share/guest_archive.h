/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/guest_archive.h -- archiving where only some processes have the archive callback.
 *
 * An *archiver* is a writable handle with the callback.  Only the owner can pass segments to it.
 *
 * 1. An archiver's open stores HEADER_ARCHIVING, so every later owner keeps its segments.
 * 2. An archiver's keeper becomes the owner for a moment if full segments wait: within seconds if
 *    there is no owner, and after half a minute if the owner has no callback.
 * 3. A handle without the callback sets ARCHIVE_WANTED_MARK during kiln_archive_now and kiln_erase.
 *    An archiver then becomes the owner at its keeper's next run.
 */
#ifndef ENGINE_GUEST_ARCHIVE_H
#define ENGINE_GUEST_ARCHIVE_H

#include "engine/share/guest.h"

#define ARCHIVER_WAIT_NS (10000 * RING_MS) /* for an archiver to become the owner */

/* At the end of an open: rule 1.  An owner without KILN_SHARED is left alone.
 * errors: FTK_TIMEOUT, FTK_CANCELED, and those of ownership_acquire. */
ftk_status guest_archive_begin(struct guest *guest);
/* By the keeper, without a lock: rules 2 and 3.  Returns true if it should run again very soon. */
bool guest_archive_review(struct guest *guest);

/* The owner, or else the last one, has the callback. */
bool guest_owner_archives(const struct guest *guest);
/* One step of an archiver towards an owner that archives.  errors: FTK_INUSE (try again),
 * FTK_UNSUPPORTED (the owner has no callback and never leaves), and those of ownership_acquire. */
ftk_status guest_archiver_install(struct guest *guest);
/* For a handle without the callback: set or clear the mark of rule 3.  Returns false if no archiver
 * can follow it. */
bool guest_archiver_summon(struct guest *guest, bool wanted);

#endif
