/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_inspect.c -- kiln check. */
#include <stdio.h>

#include "engine/open/header_damage.h"
#include "ftk/json.h"
#include "sql/sql_audit.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_sql_options.h"

struct findings {
    const struct utils_call *call;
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

static void
note_take(void *context, const char *text)
{
    const struct findings *findings = context;

    utils_complain(findings->call, "note: %s", text);
}

static ftk_status
rules_check(const struct utils_session *session, struct findings *findings)
{
    const struct sql_audit_reports reports = {finding_take, note_take, findings};
    const kiln_sql_options options = utils_sql_options();
    kiln_sql *sql = NULL;
    ftk_status rc = kiln_sql_open(session->db, &options, &sql);

    if (rc == FTK_OK)
        rc = kiln_sql_use(sql, session->txn);
    if (rc == FTK_OK)
        rc = sql_audit(sql, &reports);
    if (rc != FTK_OK)
        rc = FTK_FAIL(rc, "cannot check the rules of the tables: %s", kiln_sql_error(sql));
    kiln_sql_close(sql);
    return rc;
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
    struct findings findings = {.call = call, .json = utils_given(call, UTILS_JSON)};
    struct utils_progress progress = utils_progress_begin(call, "pages and records");
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
    struct utils_session session;
    kiln_status status = KILN_OK;
    int result = utils_begin(call, KILN_READ, &session);

    if (result != UTILS_OK)
        return result;
    findings.texts = json_array();
    options.finding = finding_take;
    options.context = &findings;
    options.progress = utils_progress_show;
    options.progress_context = &progress;
    if (session.mirror == NULL) /* the files of a cluster are checked on its nodes */
        status = kiln_check(session.db, &options);
    utils_progress_end(&progress);
    if (findings.count > 0) /* SQL cannot rely on damaged data */
        status = KILN_OK;
    else if (status == KILN_OK)
        status = rules_check(&session, &findings);
    if (status != KILN_OK)
        result = utils_fail(call, status, call->arguments[0]);
    else if (findings.json)
        result = utils_json_print(
            call, json_pack("{sb sO}", "ok", findings.count == 0, "findings", findings.texts));
    else if (findings.count == 0)
        puts("ok");
    if (result == UTILS_OK && findings.count > 0)
        result = utils_complain(call, "%s: %" PRIu64 " finding%s", call->arguments[0],
                                findings.count, findings.count == 1 ? "" : "s");
    if (session.mirror == NULL)
        header_note(call, session.db);
    json_decref(findings.texts);
    return utils_end(call, &session, result);
}
