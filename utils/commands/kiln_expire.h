/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_expire.h -- kiln expire. */
#ifndef UTILS_KILN_EXPIRE_H
#define UTILS_KILN_EXPIRE_H

#include "utils/base/kiln_command.h"

int utils_expire(const struct utils_call *call);

#endif
