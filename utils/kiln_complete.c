/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kiln_complete.c -- kiln complete; see kiln_complete.h.
 *
 * What an argument is comes from the synopsis of its command: the word at its place there, such as
 * COLLECTION, is its kind.
 */
#include "utils/kiln_complete.h"

#include <string.h>

#include "utils/base/kiln_address.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/kiln_table.h"

enum { KIND_MAX = 24 };

void
utils_choice_add(struct utils_choices *choices, const char *word, size_t size)
{
    size_t before = choices->words.size, begun = strlen(choices->begun);

    if (size < begun || memcmp(word, choices->begun, begun) != 0)
        return;
    ftk_buffer_add(&choices->words, word, size);
    ftk_buffer_u8(&choices->words, 0);
    if (!choices->words.failed && utils_is_printable((char *)choices->words.bytes + before))
        choices->count++;
    else
        choices->words.size = before;
}

static int
name_add(struct utils_choices *choices, const char *name)
{
    utils_choice_add(choices, name, strlen(name));
    return 0;
}

/* ---- names in a database --------------------------------------------------------------------- */

static int
container_add(void *context, const kiln_container_info *info)
{
    return name_add(context, info->name);
}

static int
field_add(void *context, const kiln_field_info *info)
{
    return name_add(context, info->name);
}

static int
index_add(void *context, const kiln_index_info *info)
{
    return name_add(context, info->name);
}

static void
collections_add(kiln_txn *txn, struct utils_choices *choices)
{
    char name[KILN_COLLECTION_NAME_MAX + 1];

    for (kiln_coll coll = 0; utils_coll_next(txn, coll, name, sizeof(name), &coll) == KILN_OK;)
        name_add(choices, name);
}

static void
containers_add(kiln_txn *txn, struct utils_choices *choices)
{
    (void)kiln_container_each(txn, container_add, choices);
}

static void
fields_add(kiln_txn *txn, struct utils_choices *choices)
{
    (void)kiln_field_each(txn, field_add, choices);
}

static void
indexes_add(kiln_txn *txn, struct utils_choices *choices)
{
    (void)kiln_index_each(txn, index_add, choices);
}

static void
names_add(const struct utils_shell *shell, const char *dir,
          void (*add)(kiln_txn *txn, struct utils_choices *choices), struct utils_choices *choices)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db = shell != NULL ? shell->db : NULL, *own = NULL;
    kiln_txn *txn;

    if (shell != NULL && shell->txn != NULL) {
        add(shell->txn, choices);
        return;
    }
    options.flags = KILN_SECONDARY | KILN_NO_WARM;
    if (db == NULL && dir != NULL && !utils_is_url(dir) &&
        utils_secret_at_hand(shell, dir, &options.secret) == FTK_OK &&
        kiln_open(dir, &options, &own) == KILN_OK)
        db = own;
    if (db != NULL && kiln_txn_begin(db, KILN_READ, &txn) == KILN_OK) {
        add(txn, choices);
        kiln_txn_abort(txn);
    }
    if (own != NULL)
        (void)kiln_close(own); /* it has written nothing */
}

/* ---- commands, options, arguments ------------------------------------------------------------ */

static bool
is_among(const struct utils_choices *choices, const char *word, size_t size)
{
    const char *other = (const char *)choices->words.bytes;

    for (size_t i = 0; i < choices->count; i++, other += strlen(other) + 1)
        if (strlen(other) == size && memcmp(other, word, size) == 0)
            return true;
    return false;
}

/* first NULL: the first words of all commands; else the second words that go with it. */
static void
commands_add(bool in_shell, const char *first, struct utils_choices *choices)
{
    for (const struct utils_command *row = utils_commands; row->name != NULL; row++) {
        const char *word = first != NULL ? utils_second_word(row, first) : row->name;
        size_t size = word != NULL ? strcspn(word, " ") : 0;

        if (word != NULL && utils_command_offered(row, in_shell) && !is_among(choices, word, size))
            utils_choice_add(choices, word, size);
    }
}

static void
options_add(const struct utils_command *command, bool in_shell, struct utils_choices *choices)
{
    char word[40];

    for (int i = 0; i < UTILS_OPTION_COUNT; i++) {
        snprintf(word, sizeof(word), "--%s", utils_options[i].name);
        if (utils_command_takes(command, i, in_shell))
            name_add(choices, word);
    }
}

/* What the value of this option is called; NULL: the word is none that takes a value. */
static const char *
value_kind(const char *word)
{
    for (int i = 0; i < UTILS_OPTION_COUNT; i++)
        if (strcmp(word + 2, utils_options[i].name) == 0)
            return utils_options[i].argument;
    return NULL;
}

/* The word of the synopsis for an argument; "..." repeats the one before.  Empty: there is none. */
static void
argument_kind(const char *synopsis, int place, char kind[KIND_MAX])
{
    const char *at = synopsis;

    for (int i = 0; i <= place; i++) {
        size_t size;

        at += strspn(at, " []");
        size = strcspn(at, " []");
        if (strncmp(at, "...", 3) == 0)
            return;
        if (*at < 'A' || *at > 'Z')
            size = 0;
        snprintf(kind, KIND_MAX, "%.*s", (int)size, at);
        at += size;
    }
}

static void
kind_add(const struct utils_shell *shell, const char *dir, const char *kind,
         struct utils_choices *choices)
{
    static const struct {
        const char *kind;
        void (*add)(kiln_txn *txn, struct utils_choices *choices);
    } named[] = {{"COLLECTION", collections_add},
                 {"CONTAINER", containers_add},
                 {"INDEX", indexes_add},
                 {"COLLECTION|CONTAINER", collections_add},
                 {"COLLECTION|CONTAINER", containers_add},
                 {"FIELD", fields_add},
                 {"PART", fields_add},
                 {"EDIT", fields_add}};

    if (strcmp(kind, "FILE") == 0)
        choices->kind = UTILS_CHOICE_FILES;
    if (strcmp(kind, "DIR") == 0 || strcmp(kind, "NEW_DIR") == 0)
        choices->kind = UTILS_CHOICE_DIRECTORIES;
    for (size_t i = 0; i < sizeof(named) / sizeof(named[0]); i++)
        if (strcmp(kind, named[i].kind) == 0)
            names_add(shell, dir, named[i].add, choices);
}

void
utils_choices_find(const struct utils_shell *shell, int count, char *const *words,
                   struct utils_choices *choices)
{
    int used, place = 0, topic = count > 0 && strcmp(words[0], "help") == 0;
    const struct utils_command *command = utils_command_find(count, words, &used);
    const char *dir = shell != NULL ? shell->dir : NULL, *value = NULL;
    bool in_shell = shell != NULL, options_ended = false;
    char kind[KIND_MAX] = "";

    if (count - topic < 2)
        commands_add(in_shell, count == topic ? NULL : words[topic], choices);
    if (command == NULL || !utils_command_offered(command, in_shell) || choices->count > 0)
        return;
    for (int i = used; i < count; i++) {
        if (value != NULL) {
            value = NULL;
        } else if (!options_ended && strncmp(words[i], "--", 2) == 0) {
            options_ended = words[i][2] == 0;
            value = value_kind(words[i]);
        } else if (place++ == 0 && !in_shell) {
            dir = words[i];
        }
    }
    argument_kind(utils_synopsis(command, in_shell), place, kind);
    if (value == NULL && !options_ended && (choices->begun[0] == '-' || kind[0] == 0))
        options_add(command, in_shell, choices);
    else
        kind_add(shell, dir, value != NULL ? value : kind, choices);
}

int
utils_complete(const struct utils_call *call)
{
    static const char *const kinds[] = {[UTILS_CHOICE_WORDS] = "words",
                                        [UTILS_CHOICE_FILES] = "files",
                                        [UTILS_CHOICE_DIRECTORIES] = "directories"};
    struct utils_choices choices = {.begun = call->arguments[call->argument_count - 1]};
    const char *word;

    utils_choices_find(NULL, call->argument_count - 1, call->arguments, &choices);
    puts(kinds[choices.kind]);
    word = (const char *)choices.words.bytes;
    for (size_t i = 0; i < choices.count; i++, word += strlen(word) + 1)
        puts(word);
    ftk_buffer_release(&choices.words);
    return UTILS_OK;
}
