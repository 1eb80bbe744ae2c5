/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_address.c -- see kiln_address.h. */
#include "utils/base/kiln_address.h"

#include <stdlib.h>
#include <string.h>

#define SCHEME "kiln://"
#define DIGITS "0123456789"
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ" DIGITS "_-"

bool
utils_is_url(const char *text)
{
    return strncmp(text, SCHEME, strlen(SCHEME)) == 0;
}

static bool
node_is_valid(const char *node)
{
    bool bracketed = node[0] == '[';
    size_t host = strspn(node + bracketed, bracketed ? NAME_CHARACTERS ".:%" : NAME_CHARACTERS ".");
    const char *rest = node + bracketed + host;
    size_t digits;
    long port;

    if (host == 0 || (bracketed && *rest++ != ']') || *rest++ != ':')
        return false;
    digits = strspn(rest, DIGITS);
    port = strtol(rest, NULL, 10);
    return rest[digits] == 0 && port >= 1 && port <= 65535;
}

static ftk_status
node_add(struct utils_url *url, const char *text, size_t size)
{
    if (url->count == UTILS_URL_NODES_MAX)
        return FTK_FAIL(FTK_INVALID, "an address lists at most %d nodes", UTILS_URL_NODES_MAX);
    if (size >= UTILS_URL_NODE_BYTES)
        return FTK_FAIL(FTK_INVALID, "HOST:PORT has at most %d bytes", UTILS_URL_NODE_BYTES - 1);
    memcpy(url->nodes[url->count], text, size);
    if (!node_is_valid(url->nodes[url->count]))
        return FTK_FAIL(FTK_INVALID, "\"%s\" is not HOST:PORT, such as 127.0.0.1:7379",
                        url->nodes[url->count]);
    url->count++;
    return FTK_OK;
}

static ftk_status
url_parse(const char *text, bool takes_partition, struct utils_url *url)
{
    size_t size, digits;
    ftk_status rc;

    memset(url, 0, sizeof(*url));
    if (!utils_is_url(text))
        return FTK_FAIL(FTK_INVALID, "an address is " SCHEME "HOST:PORT[,HOST:PORT...]/DATABASE");
    text += strlen(SCHEME) - 1;
    do {
        size = strcspn(++text, ",/");
        FTK_TRY(node_add(url, text, size));
        text += size;
    } while (*text == ',');
    text += *text == '/';
    size = strspn(text, NAME_CHARACTERS);
    digits = takes_partition && text[size] == '.' ? strspn(text + size + 1, DIGITS) : 0;
    if (digits > 0 && 1 + digits < sizeof(url->partition))
        memcpy(url->partition, text + size, 1 + digits);
    if (text[size + strlen(url->partition)] != 0 || size >= UTILS_URL_DATABASE_BYTES)
        FTK_TRY(FTK_FAIL(FTK_INVALID,
                         "a database name must have 1 to %d letters, digits, '_' or '-'",
                         UTILS_URL_DATABASE_BYTES - 1));
    memcpy(url->database, text, size);
out:
    return rc;
}

ftk_status
utils_url_parse(const char *text, struct utils_url *url)
{
    return url_parse(text, false, url);
}

ftk_status
utils_url_parse_partition(const char *text, struct utils_url *url)
{
    return url_parse(text, true, url);
}
