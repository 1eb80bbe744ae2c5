/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_define.c -- kiln container, kiln field, kiln index: changes of the
 * dictionary.
 */
#include <string.h>

#include "batch/batch_define.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_gain.h"
#include "utils/base/kiln_names.h"
#include "utils/formats/kiln_record_json.h"
#include "utils/mirror/kiln_mirror.h"
#include "load/base/kiln_value.h"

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
    if (status == FTK_OK && utils_given(call, UTILS_COMPRESS) &&
        (status = utils_txn_commit(&session)) == FTK_OK)
        status = utils_compression_finish(&session);
    return utils_end_with(call, &session, status);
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
    if (utils_given(call, UTILS_COMPRESS))
        FTK_TRY(kiln_container_compress(txn, container, KILN_COMPRESS_ON));
    if (defaults != NULL) {
        reader.container = container;
        FTK_TRY(kiln_record_new(&reader.record));
        FTK_TRY(load_error_at(utils_group_from_json(&reader, defaults, strlen(defaults)),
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
    if (utils_given(call, UTILS_PARTITION_KEY) && !utils_mirror_is_partitioned(call->mirror)) {
        utils_complain(call,
                       "--partition-key needs a partitioned database; see kiln cluster create");
        return UTILS_USAGE;
    }
    return change_run(call, container_define);
}

/* ---- fields ---------------------------------------------------------------------------------- */

/* The type behind the last colon of NAME:TYPE; 0: there is none. */
static kiln_type
type_declared(const char *word)
{
    const char *colon = strrchr(word, ':');

    return colon == NULL ? 0 : load_type_find(colon + 1, strlen(colon + 1));
}

static ftk_status
fields_define(const struct utils_call *call, kiln_txn *txn, char **words)
{
    const char *owner = call->values[UTILS_CONTAINER];
    kiln_container container = 0;
    ftk_status rc = FTK_OK;
    kiln_field field;

    if (owner != NULL)
        rc = (utils_given(call, UTILS_CREATE) ? kiln_container_define
                                              : kiln_container_find)(txn, owner, &container);
    for (int i = 0; i < call->argument_count - 1 && rc == FTK_OK; i++) {
        kiln_type type = type_declared(words[i]);

        *strrchr(words[i], ':') = 0;
        rc = kiln_container_field_define(txn, container, words[i], type,
                                         owner != NULL ? KILN_FIELD_LOCAL : 0, &field);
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
                       "datetime, group or any",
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
    options.flags |= utils_given(call, UTILS_BACKGROUND) ? KILN_BACKGROUND : 0;
    options.part_count = (uint32_t)call->argument_count - 3;
    FTK_ASSERT(options.part_count >= 1 && options.part_count <= KILN_INDEX_PARTS_MAX);
    if (words[1][0] != 0)
        FTK_TRY(kiln_container_find(txn, words[1], &options.container));
    for (uint32_t i = 0; i < options.part_count; i++)
        FTK_TRY(utils_part_read(txn, options.container, words[2 + i], paths[i], &parts[i]));
    FTK_TRY(kiln_index_define(txn, &options, &index));
out:
    return rc;
}

int
utils_index_define(const struct utils_call *call)
{
    return change_run(call, index_define);
}

/* ---- changes of one that is there ------------------------------------------------------------ */

/* Never a shared field: a change of that would reach beyond the container. */
static ftk_status
local_field_find(kiln_txn *txn, const char *owner, const char *name, kiln_field *field_out)
{
    kiln_field_info info = {.size = sizeof(info)};
    kiln_container container;
    ftk_status rc;

    FTK_TRY(kiln_container_find(txn, owner, &container));
    FTK_TRY(kiln_container_field_find(txn, container, name, field_out, NULL));
    FTK_TRY(kiln_field_describe(txn, *field_out, &info));
    if (info.container == 0)
        rc = FTK_FAIL(FTK_NOTFOUND, "field '%s' is shared by all containers, not local to '%s'",
                      name, owner);
out:
    return rc;
}

/* The first word of the command says what the name is of. */
static ftk_status
definition_find(const struct utils_call *call, kiln_txn *txn, const char *name,
                uint32_t *number_out)
{
    if (utils_given(call, UTILS_CONTAINER))
        return local_field_find(txn, call->values[UTILS_CONTAINER], name, number_out);
    if (strncmp(call->command->name, "field ", strlen("field ")) == 0)
        return kiln_field_find(txn, name, number_out, NULL);
    if (strncmp(call->command->name, "index ", strlen("index ")) == 0)
        return kiln_index_find(txn, name, number_out);
    return kiln_container_find(txn, name, number_out);
}

static ftk_status
alter(const struct utils_call *call, kiln_txn *txn, char **words)
{
    const char *action = call->command->name;
    uint32_t number;
    ftk_status rc;

    FTK_TRY(definition_find(call, txn, words[0], &number));
    utils_mirror_alter_note(call->mirror, number);
    rc = batch_alter(txn, (struct ftk_span){(const uint8_t *)action, strlen(action)}, number,
                     words[1]);
out:
    return rc;
}

int
utils_alter(const struct utils_call *call)
{
    return change_run(call, alter);
}

int
utils_drop(const struct utils_call *call)
{
    struct utils_session session;
    const char *what = call->arguments[0];
    ftk_status rc;
    int result = utils_begin_database(call, KILN_WRITE, &session);

    if (result != UTILS_OK)
        return result;
    FTK_TRY(alter(call, session.txn, call->arguments + 1));
    rc = utils_txn_commit(&session);
    if (rc == FTK_OK && session.lent == NULL && session.mirror == NULL &&
        !utils_given(call, UTILS_BACKGROUND)) {
        what = "dropped, but its background tasks did not finish";
        rc = utils_tasks_wait(session.db, UINT32_MAX);
    }
out:
    return utils_end(call, &session, rc == FTK_OK ? UTILS_OK : utils_fail(call, rc, what));
}
