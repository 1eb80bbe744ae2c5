/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_inspect.c -- kiln check. */
#include <stdio.h>

#include "utils/kiln_command.h"
#include "utils/kiln_progress.h"

static void
check_finding(void *context, const char *text)
{
    uint64_t *findings = context;

    (*findings)++;
    puts(text);
}

int
utils_check(const struct utils_call *call)
{
    struct utils_session session;
    uint64_t findings = 0;
    struct utils_progress shown;
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
    kiln_status status;
    int result = utils_begin(call, KILN_READ, &session);

    if (result != UTILS_OK)
        return result;
    options.finding = check_finding;
    options.context = &findings;
    if (utils_given(call, UTILS_PROGRESS))
        options.progress = utils_progress_show;
    options.progress_context = &shown;
    shown = utils_progress_begin("pages and records");
    status = kiln_check(session.db, &options);
    utils_progress_end(&shown);
    if (findings > 0)
        result = utils_complain(call, "%s: %llu findings", call->arguments[0],
                                (unsigned long long)findings);
    else if (status != KILN_OK)
        result = utils_fail(call, status, call->arguments[0]);
    else
        puts("ok");
    return utils_end(call, &session, result);
}
