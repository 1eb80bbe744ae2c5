/* SPDX-License-Identifier: Apache-2.0 */
/* The texts of gigatest --text are frozen, so that a database verifies with every later version. */
#include "ftk/checksum.h"
#include "gigatest/giga_text.h"
#include "tests/support/test.h"

static void
texts_are_those_of_the_first_version(void)
{
    enum { OBJECTS = 20000 };
    static struct giga_model model;
    struct giga_names *names = giga_names_new();
    uint64_t hash = 0, bytes = 0;

    REQUIRE(names != NULL);
    giga_model_init(&model, &(struct giga_plan){.count = OBJECTS, .seed = 1, .order = GIGA_RANDOM});
    for (uint64_t position = 0; position < OBJECTS; position++) {
        struct giga_state state;
        struct giga_texts texts;
        const uint64_t id = giga_model_load(&model, position, &state);

        giga_texts_make(names, id, &state, &texts);
        for (int i = 0; i < GIGA_TEXTS; i++) {
            hash = ftk_checksum(texts.bytes[i], texts.sizes[i], hash);
            bytes += texts.sizes[i];
        }
    }
    CHECK_MSG(bytes / OBJECTS == 289, "an object has %llu bytes",
              (unsigned long long)bytes / OBJECTS);
    CHECK_MSG(hash == 0x569df0544bfdca87, "the hash is 0x%llx", (unsigned long long)hash);
    giga_names_free(names);
}

TEST_MAIN("gigatest_text", TEST(texts_are_those_of_the_first_version))
