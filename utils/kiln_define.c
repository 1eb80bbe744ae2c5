/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_define.c -- kiln container, kiln field, kiln index: changes of the dictionary. */
#include <string.h>

#include "utils/kiln_command.h"
#include "utils/kiln_names.h"
#include "utils/kiln_record_json.h"
#include "utils/kiln_value.h"

/* Make a change in a transaction of its own.  words: the arguments behind the directory. */
static int
change_run(const struct utils_call *call,
           ftk_status (*change)(const struct utils_call *call, kiln_txn *txn, char **words))
{
    struct utils_session session;
    ftk_status status;
    int result = utils_begin_database(call, KILN_WRITE, &session);

    if (result != UTILS_OK)
        return result;
    status = change(call, session.txn, call->arguments + 1);
    if (status != FTK_OK)
        result = utils_fail(call, status, call->arguments[0]);
    return utils_end(call, &session, result);
}

/* ---- containers ------------------------------------------------------------------------------ */

static ftk_status
container_define(const struct utils_call *call, kiln_txn *txn, char **words)
{
    const char *defaults = call->values[UTILS_DEFAULTS];
    struct utils_reader reader = {.txn = txn, .learn = utils_given(call, UTILS_CREATE)};
    kiln_container container;
    ftk_status rc;

    FTK_TRY(kiln_container_define(txn, words[0], &container));
    if (utils_given(call, UTILS_VERSIONS))
        FTK_TRY(kiln_container_keep_versions(txn, container, 0));
    if (defaults != NULL) {
        FTK_TRY(kiln_record_new(&reader.record));
        FTK_TRY(utils_error_at(utils_group_from_json(&reader, defaults, strlen(defaults)),
                               "--defaults"));
        FTK_TRY(kiln_container_set_defaults(txn, container, reader.record));
    }
out:
    kiln_record_free(reader.record);
    utils_reader_release(&reader);
    return rc;
}

int
utils_container_define(const struct utils_call *call)
{
    return change_run(call, container_define);
}

static ftk_status
container_drop(const struct utils_call *call, kiln_txn *txn, char **words)
{
    kiln_container container;
    kiln_status status = kiln_container_find(txn, words[0], &container);

    (void)call;
    return status != KILN_OK ? status : kiln_container_drop(txn, container);
}

int
utils_container_drop(const struct utils_call *call)
{
    return change_run(call, container_drop);
}

/* ---- fields ---------------------------------------------------------------------------------- */

/* The type behind the last colon of NAME:TYPE; 0: there is none. */
static kiln_type
type_declared(const char *word)
{
    const char *colon = strrchr(word, ':');

    return colon == NULL ? 0 : utils_type_find(colon + 1, strlen(colon + 1));
}

static ftk_status
fields_define(const struct utils_call *call, kiln_txn *txn, char **words)
{
    ftk_status rc = FTK_OK;
    kiln_field field;

    for (int i = 0; i < call->argument_count - 1 && rc == FTK_OK; i++) {
        kiln_type type = type_declared(words[i]);

        *strrchr(words[i], ':') = 0;
        rc = kiln_field_define(txn, words[i], type, &field);
    }
    return rc;
}

int
utils_field_define(const struct utils_call *call)
{
    for (int i = 1; i < call->argument_count; i++) {
        if (type_declared(call->arguments[i]) != 0)
            continue;
        utils_complain(call,
                       "\"%s\" is not NAME:TYPE, with text, int, double, bool, bytes, "
                       "datetime or group",
                       call->arguments[i]);
        return UTILS_USAGE;
    }
    return change_run(call, fields_define);
}

/* ---- indexes --------------------------------------------------------------------------------- */

/* NAME CONTAINER PART ... */
static ftk_status
index_define(const struct utils_call *call, kiln_txn *txn, char **words)
{
    kiln_field paths[KILN_INDEX_PARTS_MAX][KILN_RECORD_DEPTH_MAX];
    kiln_index_part parts[KILN_INDEX_PARTS_MAX];
    kiln_index_options options = {.size = sizeof(options), .name = words[0], .parts = parts};
    kiln_index index;
    ftk_status rc;

    options.flags = utils_given(call, UTILS_UNIQUE) ? KILN_UNIQUE : 0;
    options.part_count = (uint32_t)call->argument_count - 3;
    FTK_ASSERT(options.part_count >= 1 && options.part_count <= KILN_INDEX_PARTS_MAX);
    if (words[1][0] != 0)
        FTK_TRY(kiln_container_find(txn, words[1], &options.container));
    for (uint32_t i = 0; i < options.part_count; i++)
        FTK_TRY(utils_part_read(txn, words[2 + i], paths[i], &parts[i]));
    FTK_TRY(kiln_index_define(txn, &options, &index));
out:
    return rc;
}

int
utils_index_define(const struct utils_call *call)
{
    return change_run(call, index_define);
}

static ftk_status
index_drop(const struct utils_call *call, kiln_txn *txn, char **words)
{
    kiln_index index;
    kiln_status status = kiln_index_find(txn, words[0], &index);

    (void)call;
    return status != KILN_OK ? status : kiln_index_drop(txn, index);
}

int
utils_index_drop(const struct utils_call *call)
{
    return change_run(call, index_drop);
}
