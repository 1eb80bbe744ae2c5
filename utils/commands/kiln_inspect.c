/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_inspect.c -- kiln check. */
#include <stdio.h>

#include "engine/open/header_damage.h"
#include "ftk/json.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_progress.h"

struct findings {
    uint64_t count;
    bool json;
    json_t *texts;
};

static void
finding_take(void *context, const char *text)
{
    struct findings *findings = context;

    findings->count++;
    if (findings->json)
        ftk_json_append(&findings->texts, ftk_json_text(text));
    else
        puts(text);
}

/* It is no finding, because nothing is lost. */
static void
header_note(const struct utils_call *call, kiln_db *db)
{
    bool damaged;

    if (header_damage_find(db, &damaged) == FTK_OK && damaged)
        utils_complain(call, "note: a copy of the header in data.kdb is damaged; nothing is lost, "
                             "and the next open for writing repairs it");
}

int
utils_check(const struct utils_call *call)
{
    struct findings findings = {.json = utils_given(call, UTILS_JSON)};
    struct utils_progress progress = utils_progress_begin(call, "pages and records");
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
    struct utils_session session;
    kiln_status status;
    int result = utils_begin(call, KILN_READ, &session);

    if (result != UTILS_OK)
        return result;
    findings.texts = json_array();
    options.finding = finding_take;
    options.context = &findings;
    options.progress = utils_progress_show;
    options.progress_context = &progress;
    status = kiln_check(session.db, &options);
    utils_progress_end(&progress);
    if (status != KILN_OK && findings.count == 0)
        result = utils_fail(call, status, call->arguments[0]);
    else if (findings.json)
        result = utils_json_print(
            call, json_pack("{sb sO}", "ok", findings.count == 0, "findings", findings.texts));
    else if (findings.count == 0)
        puts("ok");
    if (result == UTILS_OK && findings.count > 0)
        result = utils_complain(call, "%s: %" PRIu64 " finding%s", call->arguments[0],
                                findings.count, findings.count == 1 ? "" : "s");
    header_note(call, session.db);
    json_decref(findings.texts);
    return utils_end(call, &session, result);
}
