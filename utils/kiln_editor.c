/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_editor.c -- see kiln_editor.h. */
#include "utils/kiln_editor.h"

#include <glob.h>
#include <locale.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/url.h"
#include "utils/base/kiln_terminal.h"
#include "utils/kiln_complete.h"
#include "utils/kiln_table.h"
#include "utils/kiln_words.h"

enum { HISTORY_LINES = 1000, CHOICES_SHOWN_MAX = 200 };

static struct utils_editor *
editor_of(EditLine *line)
{
    void *editor = NULL;

    el_get(line, EL_CLIENTDATA, &editor);
    return editor;
}

static char *
prompt_make(EditLine *line)
{
    struct utils_editor *editor = editor_of(line);
    const struct utils_shell *shell = editor->shell;

    if (shell->continues)
        snprintf(editor->prompt, sizeof(editor->prompt), " ...> ");
    else if (shell->savepoints > 0)
        snprintf(editor->prompt, sizeof(editor->prompt), "kiln*%u> ", shell->savepoints);
    else
        snprintf(editor->prompt, sizeof(editor->prompt),
                 utils_shell_in_txn(shell) ? "kiln*> " : "kiln> ");
    return editor->prompt;
}

/* ---- completion ------------------------------------------------------------------------------ */

/* Directories end in a slash. */
static void
files_add(struct utils_choices *choices)
{
    struct ftk_buffer pattern = {0};
    glob_t found = {0};

    for (const char *at = choices->begun; *at != 0; at++)
        ftk_buffer_printf(&pattern, "%s%c", strchr("*?[\\", *at) != NULL ? "\\" : "", *at);
    ftk_buffer_printf(&pattern, choices->kind == UTILS_CHOICE_FILES ? "*" : "*/");
    if (!pattern.failed && glob((const char *)pattern.bytes, GLOB_MARK, NULL, &found) == 0)
        for (size_t i = 0; i < found.gl_pathc; i++)
            utils_choice_add(choices, found.gl_pathv[i], strlen(found.gl_pathv[i]));
    globfree(&found);
    ftk_buffer_release(&pattern);
}

/* The bytes that all begin with, in whole characters. */
static size_t
common_size(const struct utils_choices *choices)
{
    const char *first = (const char *)choices->words.bytes, *word = first;
    size_t size = strlen(first);

    for (size_t i = 0; i < choices->count; i++, word += strlen(word) + 1)
        while (strncmp(first, word, size) != 0 || (first[size] & 0xc0) == 0x80)
            size--;
    return size;
}

static void
choices_show(EditLine *line, const struct utils_choices *choices)
{
    const char *word = (const char *)choices->words.bytes;
    size_t column = 0;
    int width = 80;

    el_get(line, EL_GETTC, "co", &width, NULL);
    for (size_t i = 0; i < choices->count && i < CHOICES_SHOWN_MAX; i++) {
        bool fits = i > 0 && column + 2 + strlen(word) < (size_t)width;

        printf("%s%s", fits ? "  " : "\n", word);
        column = (fits ? column + 2 : 0) + strlen(word);
        word += strlen(word) + 1;
    }
    if (choices->count > CHOICES_SHOWN_MAX)
        printf("\nand %zu more", choices->count - CHOICES_SHOWN_MAX);
    putchar('\n');
}

/* Add what all choices have in common, or else show them. */
static unsigned char
choices_offer(EditLine *line, const struct utils_choices *choices, char quote)
{
    const char *first = (const char *)choices->words.bytes;
    size_t begun = strlen(choices->begun), common = common_size(choices);
    struct ftk_buffer more = {0};
    bool inserted;

    if (choices->count > 1 && common <= begun) {
        choices_show(line, choices);
        return CC_REDISPLAY;
    }
    utils_word_quote(&more, first + begun, common - begun, quote);
    if (choices->count == 1 && (choices->kind == UTILS_CHOICE_WORDS || first[common - 1] != '/'))
        ftk_buffer_printf(&more, "%.*s ", quote != 0, &quote);
    ftk_buffer_u8(&more, 0);
    inserted = !more.failed && el_insertstr(line, (const char *)more.bytes) == 0;
    ftk_buffer_release(&more);
    return inserted ? CC_REFRESH : CC_ERROR;
}

static unsigned char
tab_take(EditLine *line, int key)
{
    const LineInfo *info = el_line(line);
    struct utils_choices choices = {.kind = UTILS_CHOICE_WORDS};
    struct utils_words words;
    unsigned char answer = CC_REFRESH_BEEP;
    size_t size = (size_t)(info->cursor - info->buffer);

    (void)key;
    if (utils_words_split(info->buffer, size, true, &words) == FTK_OK && words.quote != '{') {
        choices.begun = words.last;
        if (words.last_is_file)
            choices.kind = UTILS_CHOICE_FILES;
        else
            utils_choices_find(editor_of(line)->shell, words.count, words.words, &choices);
        if (choices.kind != UTILS_CHOICE_WORDS)
            files_add(&choices);
    }
    if (choices.count > 0)
        answer = choices_offer(line, &choices, words.quote);
    ftk_buffer_release(&choices.words);
    utils_words_release(&words);
    return answer;
}

/* ---- lines ----------------------------------------------------------------------------------- */

static void
history_open(struct utils_editor *editor, bool saves)
{
    const char *named = getenv("KILN_HISTORY"), *home = getenv("HOME");
    HistEvent event;
    int size = 0;

    if (named != NULL)
        size = snprintf(editor->history_path, PATH_MAX, "%s", named);
    else if (home != NULL)
        size = snprintf(editor->history_path, PATH_MAX, "%s/.kiln_history", home);
    if (size >= PATH_MAX)
        editor->history_path[0] = 0;
    history(editor->history, &event, H_SETSIZE, HISTORY_LINES);
    history(editor->history, &event, H_SETUNIQUE, 1);
    if (editor->history_path[0] != 0)
        history(editor->history, &event, H_LOAD, editor->history_path);
    if (!saves)
        editor->history_path[0] = 0;
}

ftk_status
utils_editor_open(struct utils_editor *editor, const struct utils_shell *shell, bool saves_history)
{
    /* In a locale of ASCII libedit would drop all other characters of a key in silence. */
    if (setlocale(LC_CTYPE, "") == NULL || MB_CUR_MAX == 1)
        setlocale(LC_CTYPE, "C.UTF-8");
    *editor = (struct utils_editor){
        .shell = shell, .line = el_init("kiln", stdin, stdout, stderr), .history = history_init()};
    if (editor->line == NULL || editor->history == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the line editor");
    history_open(editor, saves_history);
    el_set(editor->line, EL_CLIENTDATA, editor);
    el_set(editor->line, EL_PROMPT, prompt_make);
    el_set(editor->line, EL_EDITOR, "emacs");
    el_set(editor->line, EL_SIGNAL, 1);
    el_set(editor->line, EL_HIST, history, editor->history);
    /* The call for narrow characters would copy these two texts and never free them. */
    el_wset(editor->line, EL_ADDFN, L"kiln-complete", L"Complete a word", tab_take);
    el_set(editor->line, EL_BIND, "^I", "kiln-complete", NULL);
    el_set(editor->line, EL_BIND, "^R", "em-inc-search-prev", NULL);
    el_set(editor->line, EL_BIND, "^W", "ed-delete-prev-word", NULL);
    el_source(editor->line, NULL);
    return FTK_OK;
}

void
utils_editor_close(struct utils_editor *editor)
{
    if (editor->line != NULL)
        el_end(editor->line);
    if (editor->history != NULL)
        history_end(editor->history);
}

static bool
may_have_password(const char *line)
{
    char *copy = strdup(line);
    bool may = copy == NULL || ftk_url_conceal(copy);

    free(copy);
    return may;
}

const char *
utils_editor_read(struct utils_editor *editor)
{
    HistEvent event;
    const char *line;
    int size;

    utils_interrupt_forget();
    line = el_gets(editor->line, &size);
    if (line == NULL || size <= 0) {
        putchar('\n');
        return size < 0 && utils_interrupted() ? "" : NULL;
    }
    utils_interrupt_forget();
    if (line[0] == ' ' || line[0] == '\n' || may_have_password(line))
        return line;
    history(editor->history, &event, H_ENTER, line);
    if (editor->history_path[0] != 0)
        history(editor->history, &event, H_SAVE, editor->history_path);
    return line;
}
