/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_enforcer.h -- runs the writes of records that need SQL. */
#ifndef SQL_ENFORCER_H
#define SQL_ENFORCER_H

#include "internal/kiln_rules.h"

extern const kiln_enforcer sql_enforcer;

#endif
