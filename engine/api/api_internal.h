/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_internal.h -- checks of arguments that several files of the folder make. */
#ifndef ENGINE_API_INTERNAL_H
#define ENGINE_API_INTERNAL_H

#include "ftk/status.h"
#include "kiln.h"

/* What the caller has set can be used; what the call answers is set to 0.  errors: FTK_INVALID. */
ftk_status api_entries_check(kiln_entries *entries);

#endif
