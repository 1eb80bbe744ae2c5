/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/url.c -- see url.h. */
#include "ftk/url.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define SCHEME "kiln://"
/* The brackets keep ftk_url_conceal from taking this for a password. */
#define FORM SCHEME "USER[:PASSWORD]@HOST:PORT/DATABASE"
#define WORD_ENDS " \t\r\n\""
#define HOST_BYTES "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

/* Whether the text begins with HOST:PORT or [HOST]:PORT. */
static bool
has_port(const char *host)
{
    size_t size = host[0] == '[' ? strcspn(host, "]") : strspn(host, HOST_BYTES);

    size += host[0] == '[' && host[size] == ']';
    return size > 0 && host[size] == ':' && isdigit((unsigned char)host[size + 1]);
}

/* ---- well-formed addresses ---- */

static bool
is_escape(const char *at)
{
    return at[0] == '%' && isxdigit((unsigned char)at[1]) && isxdigit((unsigned char)at[2]);
}

/* `end` is a ':' or an '@', so no escape crosses it. */
static ftk_status
decode(const char *at, const char *end, char text_out[FTK_LOGIN_BYTES])
{
    for (size_t size = 0; at < end; size++) {
        if (size == FTK_LOGIN_BYTES - 1)
            return FTK_FAIL(FTK_INVALID, "the user or password of the address exceeds %d bytes",
                            FTK_LOGIN_BYTES - 1);
        if (is_escape(at)) {
            text_out[size] = (char)strtoul((const char[]){at[1], at[2], 0}, NULL, 16);
            at += strlen("%XX");
        } else {
            text_out[size] = *at++;
        }
        if (text_out[size] == 0)
            return FTK_ANSWER(FTK_INVALID, "the user or password of the address has a zero byte");
    }
    return FTK_OK;
}

ftk_status
ftk_url_login_take(char *address, struct ftk_login *login_out)
{
    char *login = address + (strncmp(address, SCHEME, strlen(SCHEME)) == 0 ? strlen(SCHEME) : 0);
    const char *end = strrchr(login, '@'), *colon = login + strcspn(login, ":");
    size_t size = strlen(login);
    ftk_status rc;

    memset(login_out, 0, sizeof(*login_out));
    if (end == NULL)
        return FTK_OK;
    if (colon > end)
        colon = end;
    if (!has_port(end + 1))
        return FTK_ANSWER(FTK_INVALID, "HOST:PORT must follow the last @ of an address");
    if (strcspn(login, "/") < (size_t)(colon - login))
        return FTK_ANSWER(FTK_INVALID, "an address with a user has the form " FORM);
    if (login == address && strncmp(colon, ":/", 2) == 0) /* another scheme */
        return FTK_ANSWER(FTK_INVALID, "an address with a user has the form " FORM);
    FTK_TRY(decode(login, colon, login_out->user));
    if (colon < end)
        FTK_TRY(decode(colon + 1, end, login_out->password));
    end++;
    memmove(login, end, strlen(end) + 1);
    explicit_bzero(login + strlen(login), size - strlen(login));
out:
    return rc;
}

/* ---- any text ---- */

/* Whether "://USER", or a damaged form of that, precedes the colon. */
static bool
follows_scheme(const char *text, const char *colon)
{
    const char *user = colon;

    while (user > text && strchr("/:[" WORD_ENDS, user[-1]) == NULL)
        user--;
    return user - text >= 2 && user[-1] == '/' && (user[-2] == '/' || user[-2] == ':');
}

/*
 * If a password follows this colon, return the '@' that ends it.
 *
 * Without a scheme only HOST:PORT tells it from data such as "mailto:ada@example.com".  After a
 * scheme, a digit may begin a port, so the '@' must be in the same word.
 */
static const char *
password_end(const char *text, const char *colon)
{
    const char *in_word = memrchr(colon, '@', strcspn(colon, WORD_ENDS));

    if (!follows_scheme(text, colon))
        return colon[1] != '/' && in_word != NULL && has_port(in_word + 1) ? in_word : NULL;
    if (isdigit((unsigned char)colon[1]) || (in_word != NULL && has_port(in_word + 1)))
        return in_word;
    return strrchr(colon, '@');
}

bool
ftk_url_conceal(char *text)
{
    bool found = false;

    if (strchr(text, '@') == NULL)
        return false;
    for (char *colon = strchr(text, ':'); colon != NULL; colon = strchr(colon + 1, ':')) {
        const char *end = password_end(text, colon);

        if (end != NULL) {
            memmove(colon, end, strlen(end) + 1);
            found = true;
        }
    }
    return found;
}

static bool
has_password(const char *path)
{
    const char *end = strrchr(path, '@'), *first = path + strcspn(path, ":/");

    if (end == NULL)
        return false;
    if (first < end && first[0] == ':' && first[1] != '/')
        return true;
    for (const char *at = path; at < end; at++) {
        if (*at == ':' && follows_scheme(path, at))
            return true;
    }
    return false;
}

ftk_status
ftk_url_path_check(const char *path)
{
    if (path[0] == '/' || strncmp(path, "./", 2) == 0)
        return FTK_OK;
    if (!has_password(path) || access(path, F_OK) == 0)
        return FTK_OK;
    return FTK_ANSWER(FTK_INVALID, "a password is allowed only in an address of the form " FORM
                                   "; if this is a path, begin it with \"./\"");
}
