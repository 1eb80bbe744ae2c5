/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any bytes as a configuration file of kilnd.  What is refused is refused with file and line.  What
 * is accepted gives sound addresses, and the values that CONFIG GET shows mean the same again.
 */
#include <string.h>

#include "utils/kilnd/kilnd_options.h"
#include "replication/host/kilnd_address.h"

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t size);

static void
look_again(const struct kilnd_options *options)
{
    static struct kilnd_options again;
    struct ftk_buffer text = {0};
    ftk_status rc;

    for (enum kilnd_option option = 0; option < KILND_SETTINGS; option++) {
        const char *value = options->at[option].text;
        /* A value with both kinds of quote was given without any. */
        const char *quote = strchr(value, '"') == NULL    ? "\""
                            : strchr(value, '\'') == NULL ? "'"
                                                          : "";

        if (value[0] != '\0')
            ftk_buffer_printf(&text, "%s=%s%s%s\n", kilnd_option_name(option), quote, value, quote);
    }
    kilnd_options_init(&again);
    rc = kilnd_options_take_lines(&again, "again", ftk_buffer_span(&text));
    FTK_ASSERT(rc == FTK_OK);
    rc = kilnd_options_finish(&again);
    FTK_ASSERT(rc == FTK_OK);
    for (enum kilnd_option option = 0; option < KILND_SETTINGS; option++) {
        FTK_ASSERT(again.at[option].number == options->at[option].number);
        FTK_ASSERT(strcmp(again.at[option].text, options->at[option].text) == 0);
    }
    ftk_buffer_release(&text);
}

int
LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t size)
{
    static struct kilnd_options options;
    ftk_status rc;

    kilnd_options_init(&options);
    rc = kilnd_options_take_lines(&options, "file", (struct ftk_span){bytes, size});
    FTK_ASSERT(rc == FTK_OK || strncmp(ftk_error_last()->text, "file:", strlen("file:")) == 0);
    if (rc == FTK_OK)
        rc = kilnd_options_finish(&options);
    FTK_ASSERT(rc == FTK_OK || rc == FTK_INVALID);
    FTK_ASSERT(options.at[KILND_NEW].number == 0);
    if (rc == FTK_OK) {
        FTK_ASSERT(members_address_is_sound(options.at[KILND_ANNOUNCE].text));
        FTK_ASSERT(members_address_is_sound(options.at[KILND_PEER_ANNOUNCE].text));
        look_again(&options);
    }
    return 0;
}
