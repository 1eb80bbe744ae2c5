/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_patch.c -- kiln record patch: changes of single fields of a stored record.
 *
 * An edit is PATH=VALUE (set), PATH+=NUMBER (add to an int), PATH[+]=VALUE (one more occurrence) or
 * PATH- (remove).  A path is fields with dots between, each with [N] or [last] where one of several
 * occurrences is meant.
 */
#include <stdlib.h>
#include <string.h>

#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "load/base/kiln_value.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_names.h"
#include "utils/formats/kiln_record_json.h"

enum { STEPS_MAX = KILN_RECORD_DEPTH_MAX + 1 };

/* What a kiln_edit points to. */
struct edit_room {
    kiln_step path[STEPS_MAX];
    kiln_record *value; /* owned; NULL for a removal */
    kiln_item addend;
};

static ftk_status
form_fault(void)
{
    return FTK_FAIL(FTK_INVALID, "an edit is PATH=VALUE, PATH+=NUMBER, PATH[+]=VALUE or PATH-");
}

static bool
skips(const char **at_inout, const char *text)
{
    bool found = strncmp(*at_inout, text, strlen(text)) == 0;

    *at_inout += found ? strlen(text) : 0;
    return found;
}

/* [N] or [last]; KILN_EVERY: neither is there. */
static uint32_t
occurrence_read(const char **at_inout)
{
    const char *at = *at_inout;
    size_t digits = at[0] == '[' ? strspn(at + 1, "0123456789") : 0;

    if (digits == 0 || digits > 9 || at[1 + digits] != ']')
        return skips(at_inout, "[last]") ? KILN_LAST : KILN_EVERY;
    *at_inout += digits + 2;
    return (uint32_t)strtoul(at + 1, NULL, 10);
}

/* The field with this value, as a record; that of a group is JSON. */
static ftk_status
value_read(kiln_txn *txn, kiln_container container, kiln_field field, const char *text,
           bool is_addend, kiln_record **value_out)
{
    kiln_column_info info;
    struct utils_reader reader = {.txn = txn, .container = container};
    kiln_item item;
    ftk_status rc;

    FTK_TRY(kiln_column_describe(txn, container, field, &info));
    if (is_addend && info.type == KILN_DOUBLE)
        info.type = KILN_INT;
    FTK_TRY(kiln_record_new(value_out));
    reader.record = *value_out;
    if (info.type == KILN_GROUP || (info.type == KILN_ANY && text[0] == '{')) {
        FTK_TRY(kiln_record_group_begin(reader.record, field));
        FTK_TRY(utils_group_from_json(&reader, text, strlen(text)));
        FTK_TRY(kiln_record_group_end(reader.record));
    } else {
        FTK_TRY(load_value_read(info.type, text, strlen(text), &reader.scratch, &item));
        FTK_TRY(load_value_append(reader.record, field, &item));
    }
out:
    utils_reader_release(&reader);
    return rc;
}

/* Where no occurrence is named, a set or a removal means all, and any other step the first. */
static ftk_status
edit_read(kiln_txn *txn, kiln_container container, const char *at, struct edit_room *room,
          kiln_edit *edit)
{
    static const char *const ends[] = {".", "[", "=", "+=", NULL};
    kiln_step *step;
    ftk_status rc;

    *edit = (kiln_edit){.path = room->path};
    do {
        FTK_TRY(edit->path_count < STEPS_MAX ? FTK_OK : form_fault());
        step = &room->path[edit->path_count++];
        FTK_TRY(utils_field_read(txn, container, &at, ends, "-", &step->field));
        step->nth = occurrence_read(&at);
        if (step->nth == KILN_EVERY && (*at == '.' || *at == '+'))
            step->nth = 0;
    } while (skips(&at, "."));
    if (strcmp(at, "-") == 0)
        edit->kind = KILN_EDIT_REMOVE;
    else if (skips(&at, "="))
        edit->kind = KILN_EDIT_SET;
    else if (skips(&at, "+="))
        edit->kind = KILN_EDIT_INCREMENT;
    else if (step->nth == KILN_EVERY && skips(&at, "[+]="))
        edit->kind = KILN_EDIT_APPEND;
    else
        FTK_TRY(form_fault());
    edit->path_count -= edit->kind == KILN_EDIT_APPEND; /* its path is that of the group */
    if (edit->kind != KILN_EDIT_REMOVE)
        FTK_TRY(value_read(txn, container, step->field, at, edit->kind == KILN_EDIT_INCREMENT,
                           &room->value));
    if (edit->kind == KILN_EDIT_INCREMENT) {
        FTK_TRY(kiln_record_find(room->value, step->field, 0, &room->addend));
        edit->items = &room->addend;
        edit->item_count = 1;
    } else {
        edit->record = room->value;
    }
out:
    return rc;
}

static ftk_status
patch_make(const struct utils_call *call, kiln_txn *txn, uint64_t version)
{
    size_t count = (size_t)call->argument_count - 3;
    struct edit_room *rooms = NULL;
    kiln_edit *edits = NULL;
    kiln_container container;
    uint64_t id;
    ftk_status rc;

    FTK_TRY(kiln_container_find(txn, call->arguments[1], &container));
    FTK_TRY(load_id_read(call->arguments[2], strlen(call->arguments[2]), &id));
    FTK_TRY(FTK_NEW_ARRAY(&rooms, count));
    FTK_TRY(FTK_NEW_ARRAY(&edits, count));
    for (size_t i = 0; i < count; i++) {
        const char *text = call->arguments[3 + i];

        FTK_TRY(
            load_error_at(edit_read(txn, container, text, &rooms[i], &edits[i]), "%.60s", text));
    }
    rc = kiln_record_patch(txn, container, id, edits, count, version != 0 ? &version : NULL);
out:
    for (size_t i = 0; rooms != NULL && i < count; i++)
        kiln_record_free(rooms[i].value);
    ftk_free(edits);
    ftk_free(rooms);
    return rc;
}

int
utils_record_patch(const struct utils_call *call)
{
    static const struct ftk_number_rule versions = {FTK_NUMBER_COUNT, 1, INT64_MAX};
    struct utils_session session;
    uint64_t version = 0;
    int result;

    if (!utils_number(call, UTILS_IF_VERSION, versions, &version))
        return UTILS_USAGE;
    result = utils_begin_database(call, KILN_WRITE, &session);
    if (result != UTILS_OK)
        return result;
    return utils_end_with(call, &session, patch_make(call, session.txn, version));
}
