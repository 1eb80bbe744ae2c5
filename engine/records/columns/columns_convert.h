/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/columns/columns_convert.h -- rewrites the values of a column for another type.
 *
 * The records are updated as a program would do it, so indexes, versions and the feed follow.
 */
#ifndef ENGINE_COLUMNS_CONVERT_H
#define ENGINE_COLUMNS_CONVERT_H

#include "engine/records/schema/records_schema.h"

columns_converter columns_convert;

#endif
