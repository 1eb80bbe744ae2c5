/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_address.c -- see kiln_address.h. */
#include "utils/base/kiln_address.h"

#include "ftk/mem.h"
#include "ftk/url.h"
#include "utils/base/kiln_command.h"

#define OPTION "?transactions=concurrent"

/* The logins that this process was given, the latest first.  kilnd never has any. */
static struct known {
    struct known *next;
    struct ftk_login login;
    char address[]; /* without the scheme and the login */
} * known;

static const char *
scheme_skip(const char *address)
{
    return address + (utils_is_url(address) ? strlen(UTILS_SCHEME) : 0);
}

static ftk_status
login_keep(char *address)
{
    struct known *entry;
    ftk_status rc = ftk_zalloc(sizeof(*entry) + strlen(address) + 1, (void **)&entry);

    if (rc != FTK_OK)
        return rc;
    entry->next = known;
    known = entry;
    FTK_TRY(ftk_url_login_take(address, &entry->login));
    memcpy(entry->address, scheme_skip(address), strlen(scheme_skip(address)));
out:
    return rc;
}

/* The word of the synopsis that stands for argument `n`.  "..." repeats the word before it. */
static const char *
placeholder_find(const char *synopsis, int n)
{
    for (const char *next; n > 0 && (next = strchr(synopsis, ' ')) != NULL; n--) {
        if (strncmp(next, " ...", strlen(" ...")) == 0)
            break;
        synopsis = next + 1;
    }
    return synopsis;
}

static bool
placeholder_has(const char *placeholder, const char *name)
{
    return memmem(placeholder, strcspn(placeholder, " "), name, strlen(name)) != NULL;
}

/* Keys, values and SQL may look like addresses, and stay as they are. */
static ftk_status
argument_take(const char *placeholder, char *argument)
{
    bool is_node = placeholder_has(placeholder, "ADDRESS");
    bool is_path = placeholder_has(placeholder, "DIR") || placeholder_has(placeholder, "FILE");
    const char *option;
    ftk_status rc = FTK_OK;

    if (!is_node && !is_path)
        return FTK_OK;
    if (!is_node && !utils_is_url(argument))
        return ftk_url_path_check(argument);
    if (strchr(argument, '@') != NULL)
        rc = login_keep(argument);
    option = strchr(argument, '?');
    if (rc == FTK_OK && option != NULL && strcmp(option, OPTION) != 0)
        return FTK_ANSWER(FTK_INVALID, "the only option of an address is " OPTION);
    return rc;
}

int
utils_logins_take(const struct utils_call *call)
{
    for (int i = 0; i < call->argument_count; i++) {
        const char *placeholder = placeholder_find(call->command->synopsis, i);

        if (argument_take(placeholder, call->arguments[i]) != FTK_OK) {
            utils_complain(call, "%s", ftk_error_last()->text);
            return UTILS_USAGE;
        }
    }
    return UTILS_OK;
}

const struct ftk_login *
utils_login_of(const char *address)
{
    const struct ftk_login *of_nodes = NULL;
    size_t size;

    address = scheme_skip(address);
    size = strcspn(address, "/");
    for (const struct known *at = known; at != NULL; at = at->next) {
        bool same_nodes =
            strcspn(at->address, "/") == size && strncmp(at->address, address, size) == 0;

        if (strcmp(at->address, address) == 0)
            return &at->login;
        if (same_nodes && of_nodes == NULL)
            of_nodes = &at->login;
    }
    return of_nodes;
}
