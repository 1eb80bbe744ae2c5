/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_plan.c -- see kiln_plan.h. */
#include "utils/cluster/kiln_plan.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "ftk/mem.h"
#include "ftk/number.h"

static const struct utils_field node_fields[] = {
    UTILS_FIELD_NUMBER(utils_plan_node, id),
    UTILS_FIELD_NUMBER(utils_plan_node, weight),
    UTILS_FIELD_NUMBER(utils_plan_node, draining),
    UTILS_FIELD_NUMBER(utils_plan_node, embedded),
    UTILS_FIELD_NUMBER(utils_plan_node, copies),
    UTILS_FIELD_NUMBER(utils_plan_node, planned),
    UTILS_FIELD_TEXT(utils_plan_node, zone),
    UTILS_FIELD_TEXT(utils_plan_node, repair),
    UTILS_FIELD_NUMBER(utils_plan_node, repair_in_ms),
    {NULL, 0, 0},
};

static const struct utils_field database_fields[] = {
    UTILS_FIELD_NUMBER(utils_plan_database, partitions),
    UTILS_FIELD_NUMBER(utils_plan_database, copies),
    UTILS_FIELD_NUMBER(utils_plan_database, led),
    UTILS_FIELD_NUMBER(utils_plan_database, pinned),
    UTILS_FIELD_NUMBER(utils_plan_database, bytes),
    UTILS_FIELD_NUMBER(utils_plan_database, vacant),
    UTILS_FIELD_TEXT(utils_plan_database, name),
    {NULL, 0, 0},
};

static const struct utils_field move_fields[] = {
    UTILS_FIELD_NUMBER(utils_plan_move, from),    UTILS_FIELD_NUMBER(utils_plan_move, to),
    UTILS_FIELD_TEXT(utils_plan_move, partition), UTILS_FIELD_TEXT(utils_plan_move, state),
    UTILS_FIELD_TEXT(utils_plan_move, stuck),     {NULL, 0, 0},
};

static const struct utils_field split_fields[] = {
    UTILS_FIELD_TEXT(utils_plan_split, database),
    UTILS_FIELD_NUMBER(utils_plan_split, above),
    UTILS_FIELD_NUMBER(utils_plan_split, left),
    UTILS_FIELD_TEXT(utils_plan_split, state),
    UTILS_FIELD_NUMBER(utils_plan_split, source),
    UTILS_FIELD_NUMBER(utils_plan_split, copied),
    UTILS_FIELD_NUMBER(utils_plan_split, bytes),
    UTILS_FIELD_TEXT(utils_plan_split, problem),
    {NULL, 0, 0},
};

/* ---- parsing ---- */

static bool
begins(const char *line, const char *word)
{
    return strncmp(line, word, strlen(word)) == 0;
}

static size_t
lines_count(const char *text, const char *word)
{
    size_t count = 0;

    for (const char *at = text; (at = strchr(at, '\n')) != NULL;)
        count += begins(++at, word);
    return count;
}

/* The problem is the rest of the line. */
static void
split_take(char *line, struct utils_plan_split *split)
{
    static const char word[] = " problem=";
    char *problem = strstr(line, word);

    if (problem != NULL) {
        snprintf(split->problem, sizeof(split->problem), "%s", problem + strlen(word));
        *problem = 0;
    }
    utils_fields_take(line, '=', split_fields, split);
}

ftk_status
utils_plan_parse(kiln_reply *reply, struct utils_plan *plan)
{
    char *text = utils_reply_text(reply), *rest, *line;
    ftk_status rc;

    *plan = (struct utils_plan){0};
    if (reply->type != KILN_REPLY_BYTES || !begins(text, "plan "))
        return FTK_OK;
    FTK_TRY(FTK_NEW_ARRAY(&plan->nodes, lines_count(text, "node ") + 1));
    FTK_TRY(FTK_NEW_ARRAY(&plan->databases, lines_count(text, "database ") + 1));
    FTK_TRY(FTK_NEW_ARRAY(&plan->moves, lines_count(text, "move ") + 1));
    FTK_TRY(FTK_NEW_ARRAY(&plan->splits, lines_count(text, "split ") + 1));
    for (line = strtok_r(text, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest)) {
        if (begins(line, "node "))
            utils_fields_take(line, '=', node_fields, &plan->nodes[plan->node_count++]);
        else if (begins(line, "database "))
            utils_fields_take(line, '=', database_fields, &plan->databases[plan->database_count++]);
        else if (begins(line, "move "))
            utils_fields_take(line, '=', move_fields, &plan->moves[plan->move_count++]);
        else if (begins(line, "split "))
            split_take(line, &plan->splits[plan->split_count++]);
    }
out:
    if (rc != FTK_OK)
        utils_plan_release(plan);
    return rc;
}

void
utils_plan_release(struct utils_plan *plan)
{
    ftk_free(plan->nodes);
    ftk_free(plan->databases);
    ftk_free(plan->moves);
    ftk_free(plan->splits);
    *plan = (struct utils_plan){0};
}

/* ---- what it says ---- */

bool
utils_plan_is_used(const struct utils_plan *plan)
{
    for (size_t i = 0; i < plan->node_count; i++) {
        if (plan->nodes[i].zone[0] != 0 || plan->nodes[i].draining || plan->nodes[i].copies > 0)
            return true;
    }
    return plan->database_count > 0;
}

bool
utils_plan_is_sound(const struct utils_plan *plan)
{
    for (size_t i = 0; i < plan->database_count; i++) {
        if (plan->databases[i].led < plan->databases[i].partitions || plan->databases[i].vacant > 0)
            return false;
    }
    return true;
}

const char *
utils_plan_obstacle(const struct utils_plan_move *move)
{
    if (move->stuck[0] == 0)
        return NULL;
    if (strcmp(move->stuck, "disk") == 0)
        return "its target's disk is full";
    return strcmp(move->stuck, "target") == 0 ? "its target is down"
                                              : "the partition has no leader";
}

static void
repair_print(const struct utils_plan_node *node)
{
    static const char *const texts[][2] = {
        {"off", "down; automatic repair is off"},
        {"outage", "down; NO REPAIR while a zone or over a third of the nodes is down"},
        {"disk", "lost; NO REPAIR of some copies: no node has space for them"},
        {"zones", "lost; NO REPAIR of some copies: too few zones are up"},
        {"quorum", "lost; NO REPAIR of some copies: their partitions have no quorum"},
    };
    char time[FTK_NUMBER_TEXT_MAX];

    if (node->repair[0] != 0 && node->copies == 0 && node->planned == 0)
        printf("  down; it has no copies left");
    else if (node->repair[0] != 0 && node->planned == 0)
        printf("  lost; its copies are being re-created");
    else if (strcmp(node->repair, "waiting") == 0)
        printf("  down; repair begins in %s",
               ftk_seconds_text(time, (double)node->repair_in_ms / 1000));
    for (size_t i = 0; node->planned > 0 && i < sizeof(texts) / sizeof(texts[0]); i++) {
        if (strcmp(node->repair, texts[i][0]) == 0)
            printf("  %s", texts[i][1]);
    }
}

static void
nodes_print(const struct utils_plan *plan)
{
    int width = (int)strlen("zone");

    for (size_t i = 0; i < plan->node_count; i++) {
        if ((int)strlen(plan->nodes[i].zone) > width)
            width = (int)strlen(plan->nodes[i].zone);
    }
    printf("%4s  %-*s  %6s  %6s  %7s\n", "id", width, "zone", "weight", "copies", "planned");
    for (size_t i = 0; i < plan->node_count; i++) {
        const struct utils_plan_node *node = &plan->nodes[i];
        const char *drain = node->copies > 0 ? "  draining" : "  drained";

        printf("%4" PRIu64 "  %-*s  %6" PRIu64 "  %6" PRIu64 "  %7" PRIu64 "%s", node->id, width,
               node->zone[0] != 0 ? node->zone : "-", node->weight, node->copies, node->planned,
               node->draining   ? drain
               : node->embedded ? "  embedded"
                                : "");
        repair_print(node);
        putchar('\n');
    }
}

static void
database_print(const struct utils_plan_database *database)
{
    char bytes[FTK_NUMBER_TEXT_MAX];

    printf("database %s: %" PRIu64 " partition%s, %" PRIu64 " cop%s of %s", database->name,
           database->partitions, database->partitions == 1 ? "" : "s", database->copies,
           database->copies == 1 ? "y" : "ies", ftk_bytes_text(bytes, database->bytes));
    if (database->pinned > 0)
        printf("; %" PRIu64 " placed by hand", database->pinned);
    if (database->led < database->partitions)
        printf("; %" PRIu64 " WITHOUT A LEADER", database->partitions - database->led);
    if (database->vacant > 0)
        printf("; %" PRIu64 " COPIES ARE MISSING until %" PRIu64 " zones have taken them",
               database->vacant, database->copies);
    putchar('\n');
}

static void
split_print(const struct utils_plan_split *split)
{
    char texts[2][FTK_NUMBER_TEXT_MAX];

    if (split->above > 0)
        printf("partitions of %s split above %s\n", split->database,
               ftk_bytes_text(texts[0], split->above));
    if (split->state[0] != 0)
        printf("split %s.%" PRIu64 ": %s; its halves have %s of about %s\n", split->database,
               split->source, split->state, ftk_bytes_text(texts[0], split->copied),
               ftk_bytes_text(texts[1], split->bytes));
    if (split->left > (split->state[0] != 0))
        printf("splits of %s that wait: %" PRIu64 "\n", split->database,
               split->left - (split->state[0] != 0));
    if (split->problem[0] != 0)
        printf("the last split of %s was CANCELLED: %s\n", split->database, split->problem);
}

/* Moves in flight come first. */
void
utils_plan_print(const struct utils_plan *plan, size_t moves_max)
{
    size_t shown = 0;

    nodes_print(plan);
    if (plan->database_count > 0)
        putchar('\n');
    for (size_t i = 0; i < plan->database_count; i++)
        database_print(&plan->databases[i]);
    for (size_t i = 0; i < plan->split_count; i++)
        split_print(&plan->splits[i]);
    for (size_t i = 0; i < 2 * plan->move_count && shown < moves_max; i++) {
        const struct utils_plan_move *move =
            &plan->moves[i < plan->move_count ? i : i - plan->move_count];
        const char *obstacle = utils_plan_obstacle(move);

        if ((strcmp(move->state, "waiting") == 0) != (i >= plan->move_count))
            continue;
        printf("move %s from node %" PRIu64 " to node %" PRIu64 ": %s%s%s\n", move->partition,
               move->from, move->to, move->state, obstacle != NULL ? "; " : "",
               obstacle != NULL ? obstacle : "");
        shown++;
    }
    if (shown < plan->move_count)
        printf("... and %zu more\n", plan->move_count - shown);
}

static json_t *
rows_json(const void *rows, size_t count, size_t size, const struct utils_field *fields)
{
    json_t *array = json_array();

    for (size_t i = 0; i < count; i++) {
        const char *row = (const char *)rows + i * size;
        json_t *object = json_object();

        for (const struct utils_field *field = fields; field->name != NULL; field++) {
            uint64_t number;

            memcpy(&number, row + field->offset, sizeof(number));
            ftk_json_set(&object, field->name,
                         field->text_bytes > 0 ? ftk_json_text(row + field->offset)
                                               : ftk_json_count(number));
        }
        ftk_json_append(&array, object);
    }
    return array;
}

json_t *
utils_plan_json(const struct utils_plan *plan)
{
    json_t *json = json_object();

    ftk_json_set(&json, "nodes",
                 rows_json(plan->nodes, plan->node_count, sizeof(*plan->nodes), node_fields));
    ftk_json_set(&json, "databases",
                 rows_json(plan->databases, plan->database_count, sizeof(*plan->databases),
                           database_fields));
    ftk_json_set(&json, "moves",
                 rows_json(plan->moves, plan->move_count, sizeof(*plan->moves), move_fields));
    ftk_json_set(&json, "splits",
                 rows_json(plan->splits, plan->split_count, sizeof(*plan->splits), split_fields));
    return json;
}
