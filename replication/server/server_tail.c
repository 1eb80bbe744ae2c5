/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_tail.c -- see server_tail.h. */
#include "replication/server/server_tail.h"

#include <inttypes.h>
#include <stdio.h>

#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "replication/database/databases.h"

/* The parts of a check are the low bits of these numbers.  The last two are 0 if unknown. */
#define CHECK_TERM UINT64_C(0xffff)                 /* of the entry */
#define CHECK_BYTES UINT64_C(0xffffff0000)          /* its checksum */
#define CHECK_SEQUENCE UINT64_C(0x7fffff0000000000) /* that the next piece must have */
enum { CHECK_SEQUENCE_SHIFT = 40 };

/* The id of the database that argument 2 names as a whole; 0: the error is written. */
static uint32_t
database_take(struct command *command, uint8_t identity_out[SECTION_IDENTITY_BYTES])
{
    const struct node *node = command->server->options.node;
    const struct layout_database *partitioned;
    struct catalog_database entry = {0};
    char name[CATALOG_NAME_MAX + 1];
    struct node_status own;

    if (!server__database_name(command, 2, name))
        return 0;
    if ((partitioned = layout_find(node_layout(node), name)) != NULL) {
        entry.id = partitioned->id;
    } else if (!catalog_find(node_catalog(node), name, &entry)) {
        server__database_missing(command, name);
        return 0;
    }
    node_status(node, &own);
    ftk_put_le64(identity_out, ftk_get_le64(own.cluster) ^ entry.id);
    ftk_put_le64(identity_out + 8, ftk_get_le64(own.cluster + 8) ^ entry.nonce);
    return entry.id;
}

/* Arguments from n on.  Returns false after writing the error. */
static bool
numbers_take(struct command *command, size_t n, size_t count, uint64_t *numbers_out)
{
    for (size_t i = 0; i < count; i++) {
        int64_t number;

        if (!server__integer(command, n + i, &number))
            return false;
        if (number < 0) {
            server__syntax_error(command);
            return false;
        }
        numbers_out[i] = (uint64_t)number;
    }
    return true;
}

/* The last applied entry that is not inside a transaction.  A backup of this replica has it. */
static uint64_t
base_index(const struct node *node, uint32_t group)
{
    struct node_group_status status;

    node_group_status(node, group, &status);
    return status.applied.index - status.applied.unfinished;
}

/* ---- KILN.BACKUP LOG ---- */

/* The leader has the exact times.  An embedded leader serves no clients, so any other node does. */
static bool
node_serves(struct command *command, uint32_t group)
{
    struct server *server = command->server;
    struct node_group_status status;
    const struct member *leader =
        node_has_group(server->options.node, group) ? server__group(server, group, &status) : NULL;

    if (leader != NULL &&
        (leader->id == server->id || node_member_status(server->options.node, leader->id).embedded))
        return true;
    server__not_leader(server, command->out, group);
    return false;
}

bool
server__tail_parse(struct command *command, struct tail_read *read)
{
    uint64_t position[2] = {0};

    read->begins = command->count == 3;
    if (!read->begins && command->count != 5) {
        server__syntax_error(command);
        return false;
    }
    if (!numbers_take(command, 3, command->count - 3, position) ||
        (read->group = database_take(command, read->head.identity)) == 0)
        return false;
    if (server__partitioned(command->server, command->arguments[2].bytes) != NULL) {
        server__tail_reply(command, read);
        return false;
    }
    read->head.after = read->head.last = position[0];
    read->check = position[1];
    read->secret = databases_secret(command->server->options.host.databases);
    return node_serves(command, read->group);
}

bool
server__tail_choose(struct command *command, struct tail_read *read)
{
    struct node *node = command->server->options.node;
    struct tail *tail = &read->tail;
    ftk_status rc = FTK_ANSWER(FTK_WOULDBLOCK, "the database was dropped");

    if (!node_has_group(node, read->group))
        goto out;
    if (read->begins)
        read->head.after = read->head.last = base_index(node, read->group);
    FTK_TRY(node_tail_choose(node, read->group, read->head.after, tail));
    if (read->begins) {
        read->check = tail->after_term & CHECK_TERM;
        tail->count = tail->first == read->head.after;
        tail->is_cut = false;
    } else if (((read->check ^ tail->after_term) & CHECK_TERM) != 0) {
        rc = FTK_ANSWER(FTK_GAP, "the cluster's log has another history than the backup's");
    }
out:
    if (rc != FTK_OK)
        resp_error(command->out, "%s %s", rc == FTK_WOULDBLOCK ? "TRYAGAIN" : kiln_status_name(rc),
                   ftk_error_last()->text);
    return rc == FTK_OK;
}

static ftk_status
entry_take(void *context, uint64_t index, struct ftk_span bytes)
{
    struct tail_read *read = context;
    const struct tail_entry *entry = &read->tail.entries[index - read->tail.first];
    const uint64_t checksum = ftk_checksum(bytes.bytes, bytes.size, 0) & CHECK_BYTES;
    uint64_t expected = read->check & CHECK_SEQUENCE, first, next;

    if (!entry->has_changes)
        bytes.size = 0;
    if (index == read->head.after && (read->check & CHECK_BYTES) != 0 &&
        (read->check & CHECK_BYTES) != checksum)
        return FTK_ANSWER(FTK_GAP, "the cluster's log has another history than the backup's");
    if (section_entry_sequences(bytes, &first, &next)) {
        if (index > read->head.after && expected != 0 &&
            expected != (first << CHECK_SEQUENCE_SHIFT & CHECK_SEQUENCE))
            return FTK_FAIL(FTK_GAP, "the cluster's log lacks the commits before %" PRIu64, first);
        expected = next << CHECK_SEQUENCE_SHIFT & CHECK_SEQUENCE;
    }
    read->check = (entry->term & CHECK_TERM) | checksum | expected;
    if (index == read->head.after)
        return FTK_OK;
    FTK_ASSERT(index == read->head.last + 1);
    read->head.last = index;
    section_entry_add(&read->body,
                      &(struct section_entry){entry->term, entry->time_ns, entry->is_late, bytes});
    return ftk_buffer_status(&read->body);
}

ftk_status
server__tail_read(struct tail_read *read)
{
    ftk_status rc = node_tail_read(&read->tail, entry_take, read);

    if (rc == FTK_NOTFOUND)
        return FTK_ANSWER(FTK_NOT_LEADER, "the log changed while it was read");
    if (rc != FTK_OK || read->body.size == 0)
        return rc;
    return section_write(&read->head, ftk_buffer_span(&read->body), read->secret, &read->section);
}

void
server__tail_reply(struct command *command, const struct tail_read *read)
{
    resp_array(command->out, 5);
    resp_bulk(command->out, read->head.identity, SECTION_IDENTITY_BYTES);
    resp_integer(command->out, (int64_t)read->head.last);
    resp_integer(command->out, (int64_t)read->check);
    resp_integer(command->out, read->tail.is_cut);
    resp_bulk(command->out, read->section.bytes, read->section.size);
}

void
server__tail_release(struct tail_read *read)
{
    ftk_free(read->tail.entries);
    ftk_buffer_release(&read->body);
    ftk_buffer_release(&read->section);
}

/* ---- KILN.BACKUP REPORT ---- */

void
server__backup_report(struct command *command)
{
    const struct ftk_span problem = command->arguments[command->count - 1].bytes;
    const bool ends = command->count == 4 && server__is(problem, "off");
    struct node *node = command->server->options.node;
    uint8_t identity[SECTION_IDENTITY_BYTES];
    struct tail_report report = {0};
    uint64_t numbers[3] = {0};

    if (!ends && command->count != 7) {
        server__syntax_error(command);
        return;
    }
    if (!numbers_take(command, 3, ends ? 0 : 3, numbers) ||
        (report.database = database_take(command, identity)) == 0)
        return;
    report.backup = numbers[0];
    report.stored_ns = numbers[2];
    if (server__partitioned(command->server, command->arguments[2].bytes) == NULL &&
        node_has_group(node, report.database))
        report.index = numbers[1] != 0 ? numbers[1] : base_index(node, report.database);
    for (size_t i = 0; i < problem.size && i + 1 < sizeof(report.problem); i++)
        report.problem[i] =
            (char)(problem.bytes[i] >= ' ' && problem.bytes[i] <= '~' ? problem.bytes[i] : '?');
    if (ends)
        node_tail_forget(node, report.database);
    if (ends || node_tail_report(node, &report) == FTK_OK)
        resp_status(command->out, "OK");
    else
        resp_error(command->out, "NOMEM out of memory for the report");
}
