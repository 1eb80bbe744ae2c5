/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/partitions/partition_settings.c -- see partition_settings.h. */
#include "protocol/partitions/partition_settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { KIND_AT = sizeof(PARTITION_SETTING_PREFIX) - 1, NAME_AT = KIND_AT + 1, VALUE_BYTES = 16 };

struct partition_text
partition_setting_text(const struct partition_setting *setting,
                       uint8_t bytes[PARTITION_SETTING_BYTES_MAX])
{
    const bool is_set = setting->values[0] != 0 || setting->values[1] != 0;
    char number[16] = "";
    int size;

    if (setting->container != 0)
        snprintf(number, sizeof(number), "%" PRIu32, setting->container);
    size = snprintf((char *)bytes + VALUE_BYTES, PARTITION_TEXT_KEY_MAX,
                    PARTITION_SETTING_PREFIX "%c%s%s", setting->kind, number, setting->collection);
    FTK_ASSERT(size >= NAME_AT && size < PARTITION_TEXT_KEY_MAX);
    ftk_put_le64(bytes, setting->values[0]);
    ftk_put_le64(bytes + 8, setting->values[1]);
    return (struct partition_text){
        setting->container, {bytes + VALUE_BYTES, (size_t)size}, {bytes, is_set ? VALUE_BYTES : 0}};
}

bool
partition_setting_next(const struct partition_schema *schema, uint32_t *at_inout,
                       struct partition_setting *setting_out)
{
    while (*at_inout < schema->text_count) {
        const struct partition_text *text = &schema->texts[(*at_inout)++];

        if (text->key.size < NAME_AT || text->key.size > NAME_AT + PARTITION_SCHEMA_NAME_MAX ||
            text->value.size != VALUE_BYTES ||
            memcmp(text->key.bytes, PARTITION_SETTING_PREFIX, KIND_AT) != 0)
            continue;
        *setting_out = (struct partition_setting){
            .kind = (enum partition_setting_kind)text->key.bytes[KIND_AT],
            .container = text->container,
            .values = {ftk_get_le64(text->value.bytes), ftk_get_le64(text->value.bytes + 8)}};
        if (text->container == 0)
            memcpy(setting_out->collection, text->key.bytes + NAME_AT, text->key.size - NAME_AT);
        return true;
    }
    return false;
}

bool
partition_setting_load(const struct partition_schema *schema,
                       struct partition_setting *setting_inout)
{
    struct partition_setting each;

    for (uint32_t at = 0; partition_setting_next(schema, &at, &each);) {
        if (each.kind == setting_inout->kind && each.container == setting_inout->container &&
            strcmp(each.collection, setting_inout->collection) == 0) {
            *setting_inout = each;
            return true;
        }
    }
    setting_inout->values[0] = setting_inout->values[1] = 0;
    return false;
}

bool
partition_settings_expire(struct ftk_span state)
{
    struct partition_schema schema;
    struct partition_setting setting;
    bool found = false;

    (void)partition_schema_decode(state, &schema); /* it is empty after an error */
    for (uint32_t at = 0; !found && partition_setting_next(&schema, &at, &setting);)
        found = setting.kind == PARTITION_SETTING_EXPIRY;
    partition_schema_release(&schema);
    return found;
}
