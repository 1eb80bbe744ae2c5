/* SPDX-License-Identifier: Apache-2.0 */
/* engine/space/space_file.h -- a read-only map outlives the open of its file. */
#ifndef ENGINE_SPACE_FILE_H
#define ENGINE_SPACE_FILE_H

#include "engine/space/space.h"

/* Continue with another open of the same file.  After NULL, only this or the close may follow. */
void space_file_set(struct space *space, struct ftk_file *file);

#endif
