/* SPDX-License-Identifier: Apache-2.0 */
/* utils/objects/s3_xml.c -- reads the XML of a reply with Expat, which is loaded on demand. */
#include <dlfcn.h>
#include <expat.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "utils/objects/s3_internal.h"

#define LIBRARY "libexpat.so.1"

enum { PATH_BYTES_MAX = 200 };

#define FUNCTIONS(F)                                                                               \
    F(XML_Parse)                                                                                   \
    F(XML_ParserCreate)                                                                            \
    F(XML_ParserFree)                                                                              \
    F(XML_SetCharacterDataHandler)                                                                 \
    F(XML_SetElementHandler)                                                                       \
    F(XML_SetUserData)
#define MEMBER(name) typeof(name) *(name);
#define FIND(name)                                                                                 \
    lib.name = (typeof(name) *)dlsym(library, #name);                                              \
    complete &= lib.name != NULL;

static struct {
    FUNCTIONS(MEMBER)
    bool loaded;
} lib;

static void
library_load(void)
{
    void *library = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL);
    bool complete = true;

    if (library == NULL)
        return;
    FUNCTIONS(FIND)
    lib.loaded = complete;
}

ftk_status
s3_xml_load(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, library_load);
    if (!lib.loaded)
        return FTK_FAIL(FTK_UNSUPPORTED, "S3 needs " LIBRARY "; install the package libexpat1");
    return FTK_OK;
}

struct parse {
    struct ftk_buffer text, *elements;
    char path[PATH_BYTES_MAX + 1];
    bool too_deep;
};

static void
element_start(void *context, const char *name, const char **attributes)
{
    struct parse *parse = context;
    size_t size = strlen(parse->path);

    (void)attributes;
    parse->text.size = 0;
    parse->too_deep |= size + 1 + strlen(name) > PATH_BYTES_MAX;
    if (!parse->too_deep)
        snprintf(parse->path + size, sizeof(parse->path) - size, "/%s", name);
}

static void
text_add(void *context, const char *text, int size)
{
    ftk_buffer_add(&((struct parse *)context)->text, text, (size_t)size);
}

static void
element_end(void *context, const char *name)
{
    struct parse *parse = context;
    size_t size = strlen(parse->path);

    if (parse->too_deep)
        return;
    FTK_ASSERT(size > strlen(name));
    ftk_buffer_add(parse->elements, parse->path, size + 1);
    ftk_buffer_add(parse->elements, parse->text.bytes, parse->text.size);
    ftk_buffer_u8(parse->elements, 0);
    parse->path[size - strlen(name) - 1] = '\0';
    parse->text.size = 0;
}

ftk_status
s3_xml_parse(struct ftk_span document, struct ftk_buffer *elements_out)
{
    struct parse parse = {.elements = elements_out};
    XML_Parser parser = lib.XML_ParserCreate("UTF-8");
    const char *text = (const char *)document.bytes;
    size_t size = document.size;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(size < INT_MAX);
    ftk_buffer_clear(elements_out);
    if (parser == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for an XML parser");
    /* A server keeps a slow request alive with white space, even before the declaration. */
    for (; size > 0 && (uint8_t)*text <= ' '; size--)
        text++;
    lib.XML_SetUserData(parser, &parse);
    lib.XML_SetElementHandler(parser, element_start, element_end);
    lib.XML_SetCharacterDataHandler(parser, text_add);
    /* S3 defines no entities, and they could expand without limit. */
    if (size == 0 || memmem(text, size, "<!ENTITY", 8) != NULL || memchr(text, 0, size) != NULL ||
        lib.XML_Parse(parser, text, (int)size, XML_TRUE) != XML_STATUS_OK || parse.too_deep)
        rc = FTK_FAIL(FTK_CORRUPT, "the reply is not valid XML");
    FTK_KEEP_FIRST(ftk_buffer_status(&parse.text));
    FTK_KEEP_FIRST(ftk_buffer_status(elements_out));
    if (rc != FTK_OK)
        ftk_buffer_clear(elements_out);
    lib.XML_ParserFree(parser);
    ftk_buffer_release(&parse.text);
    return rc;
}

bool
s3_xml_next(const struct ftk_buffer *elements, struct s3_element *element)
{
    const char *start = (const char *)elements->bytes;

    element->path = element->text != NULL ? element->text + strlen(element->text) + 1 : start;
    if (elements->size == 0 || element->path == start + elements->size)
        return false;
    element->text = element->path + strlen(element->path) + 1;
    return true;
}

const char *
s3_xml_find(const struct ftk_buffer *elements, const char *path)
{
    for (struct s3_element element = {0}; s3_xml_next(elements, &element);)
        if (strcmp(element.path, path) == 0)
            return element.text;
    return NULL;
}
