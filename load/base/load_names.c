/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/load_names.c -- see load_names.h. */
#include "load/base/load_names.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "load/base/kiln_value.h"

enum { SLOTS_MIN = 32 };

static uint8_t
folded(char letter)
{
    return (uint8_t)(letter >= 'A' && letter <= 'Z' ? letter | 0x20 : letter);
}

static bool
letters_equal(const char *a, const char *b)
{
    while (*a != 0 && folded(*a) == folded(*b))
        a++, b++;
    return *a == *b;
}

uint32_t
load_names_count(const struct load_names *names)
{
    return (uint32_t)(names->offsets.size / sizeof(size_t));
}

const char *
load_names_at(const struct load_names *names, uint32_t index)
{
    return (const char *)names->text.bytes + ((const size_t *)(void *)names->offsets.bytes)[index];
}

/* It holds the name's index plus 1, or else 0.  There must be slots. */
static uint32_t *
slot_of(const struct load_names *names, const char *name)
{
    uint32_t *slots = (void *)names->slots.bytes;
    const size_t mask = names->slots.size / sizeof(*slots) - 1;
    uint64_t hash = 0;

    for (const char *at = name; *at != 0; at++)
        hash = (hash + (names->folds ? folded(*at) : (uint8_t)*at)) * UINT64_C(0x9e3779b97f4a7c15);
    for (hash >>= 32; slots[hash & mask] != 0; hash++) {
        const char *other = load_names_at(names, slots[hash & mask] - 1);

        if (names->folds ? letters_equal(name, other) : strcmp(name, other) == 0)
            break;
    }
    return &slots[hash & mask];
}

bool
load_names_find(const struct load_names *names, const char *name, uint32_t *index_out)
{
    const uint32_t number = names->slots.size > 0 ? *slot_of(names, name) : 0;

    *index_out = number - 1;
    return number != 0;
}

ftk_status
load_names_add(struct load_names *names, const char *name, uint32_t *index_out)
{
    const uint32_t count = load_names_count(names);
    const size_t offset = names->text.size;
    size_t size = names->slots.size;

    if (load_names_find(names, name, index_out))
        return FTK_OK;
    if (2 * (size_t)count >= size / sizeof(uint32_t)) {
        size = size > 0 ? 2 * size : SLOTS_MIN * sizeof(uint32_t);
        if (ftk_buffer_reserve(&names->slots, size) == NULL)
            return ftk_buffer_status(&names->slots);
        memset(names->slots.bytes, 0, names->slots.size = size);
        for (uint32_t i = 0; i < count; i++)
            *slot_of(names, load_names_at(names, i)) = i + 1;
    }
    ftk_buffer_add(&names->text, name, strlen(name) + 1);
    names->offsets.failed |= names->text.failed;
    ftk_buffer_add(&names->offsets, &offset, sizeof(offset));
    if (!names->offsets.failed)
        *slot_of(names, name) = count + 1;
    *index_out = count;
    return ftk_buffer_status(&names->offsets);
}

void
load_names_release(struct load_names *names)
{
    ftk_buffer_release(&names->text);
    ftk_buffer_release(&names->offsets);
    ftk_buffer_release(&names->slots);
}

/* ---- the lists of options -------------------------------------------------------------------- */

/* A name may contain commas and colons, so an entry ends at the first comma after a colon and a
 * word without spaces. */
ftk_status
input__types_each(const char *list,
                  ftk_status (*each)(void *context, struct ftk_text name,
                                     struct ftk_text type_name),
                  void *context)
{
    const char *at = list, *colon, *end;
    ftk_status rc = FTK_OK;

    for (; at != NULL; at = *end != 0 ? end + 1 : NULL) {
        colon = strchr(at, ':');
        if (colon == NULL)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the list has the form NAME:TYPE,..."));
        while (colon[strcspn(colon + 1, " ,:") + 1] == ' ' && strchr(colon + 1, ':') != NULL)
            colon = strchr(colon + 1, ':');
        end = strchrnul(colon, ',');
        colon = memrchr(at, ':', (size_t)(end - at));
        FTK_TRY(each(context, (struct ftk_text){at, (size_t)(colon - at)},
                     (struct ftk_text){colon + 1, (size_t)(end - colon) - 1}));
    }
out:
    return load_error_at(rc, "--type");
}

bool
load_fields_next(const char **list_inout, char name[KILN_NAME_MAX + 1], kiln_type *type_out)
{
    const char *at = *list_inout;
    bool quoted = false;
    size_t size = 0;
    char *colon;

    if (at == NULL)
        return false;
    for (; *at != 0 && (quoted || *at != ','); at++) {
        if (*at == '"' && !(quoted && at[1] == '"'))
            quoted = !quoted;
        else if (size < KILN_NAME_MAX)
            name[size++] = *(at += *at == '"');
    }
    name[size] = 0;
    *list_inout = *at != 0 ? at + 1 : NULL;
    colon = strrchr(name, ':');
    *type_out = colon != NULL ? load_type_find(colon + 1, strlen(colon + 1)) : 0;
    if (*type_out != 0)
        *colon = 0;
    return true;
}

bool
load_fields_have(const char *list, const char *name, kiln_type *type_out)
{
    char entry[KILN_NAME_MAX + 1];

    while (load_fields_next(&list, entry, type_out))
        if (letters_equal(entry, name))
            return true;
    *type_out = 0;
    return false;
}

const char *
input__quote(char quoted[INPUT_QUOTED_MAX], const char *word, const char *suffix)
{
    size_t size = 1;

    FTK_ASSERT(4 * strlen(word) + strlen(suffix) + 3 <= INPUT_QUOTED_MAX);
    quoted[0] = '\'';
    for (; *word != 0; word++) {
        if (*word == '\'')
            size += (size_t)snprintf(quoted + size, INPUT_QUOTED_MAX - size, "'\\'");
        quoted[size++] = *word;
    }
    snprintf(quoted + size, INPUT_QUOTED_MAX - size, "%s'", suffix);
    return quoted;
}
