/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/partitions/partition_settings.h -- the feeds and the expiry of a partitioned database.
 * Bytes: docs/internals/wire.md.
 *
 * Each *setting* is a text of the schema, as in partition_columns.h, so a client that does not know
 * it still reads the schema.  Its value is two numbers, and one that is all zero is not stored.
 */
#ifndef PROTOCOL_PARTITION_SETTINGS_H
#define PROTOCOL_PARTITION_SETTINGS_H

#include "protocol/partitions/partition_schema.h"

#define PARTITION_SETTING_PREFIX "osetting/"

enum partition_setting_kind {
    PARTITION_SETTING_FEED = 'f',    /* of a container: the mode */
    PARTITION_SETTING_KEYFEED = 'k', /* of a collection: the mode */
    PARTITION_SETTING_KEEP = 'l',    /* the feed's limits: seconds, and bytes */
    PARTITION_SETTING_EXPIRY = 'x',  /* of a container: the field's number, and seconds */
};

struct partition_setting {
    enum partition_setting_kind kind;
    uint32_t container;                             /* its id; or 0 */
    char collection[PARTITION_SCHEMA_NAME_MAX + 1]; /* or empty */
    uint64_t values[2];
};

enum { PARTITION_SETTING_BYTES_MAX = PARTITION_TEXT_KEY_MAX + 2 * sizeof(uint64_t) };

/* The text that stores a setting, or with an empty value removes it.  It borrows `bytes`. */
struct partition_text partition_setting_text(const struct partition_setting *setting,
                                             uint8_t bytes[PARTITION_SETTING_BYTES_MAX]);
/* Iterate over the settings.  *at_inout starts as 0.  Returns false at the end. */
bool partition_setting_next(const struct partition_schema *schema, uint32_t *at_inout,
                            struct partition_setting *setting_out);
/* Set the values of the setting that the other members name.  Returns false if they are zero. */
bool partition_setting_load(const struct partition_schema *schema,
                            struct partition_setting *setting_inout);
/* Has the current schema of this encoded state any expiry? */
bool partition_settings_expire(struct ftk_span state);

#endif
