/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_notes.c -- one line for each decision that the user may want to change.
 *
 * An option in a note is written so that it can be pasted into a shell, and only where it works.
 */
#include <inttypes.h>
#include <string.h>

#include "load/base/kiln_value.h"
#include "load/text/input_internal.h"

/* The value of --type that gives the field a type. */
static const char *
type_quote(char quoted[INPUT_QUOTED_MAX], const struct load_input *input,
           const struct input_field *field, const char *type)
{
    char suffix[16];

    snprintf(suffix, sizeof(suffix), ":%s", type);
    return input__quote(quoted, input__field_key(&input->fields, field).bytes, suffix);
}

/* ---- fields ---------------------------------------------------------------------------------- */

/* Three short numbers with the same mark between them, such as 29.02.24, and no fourth. */
static bool
resembles_date(const struct input_example *example)
{
    char text[INPUT_EXAMPLE_MAX + 1] = {0}, marks[2];
    int size = 0;

    memcpy(text, example->text, example->size);
    return sscanf(text, "%*4[0-9]%c%*2[0-9]%c%*4[0-9]%n", &marks[0], &marks[1], &size) == 2 &&
           size >= 6 && marks[0] == marks[1] && strchr("./-", marks[0]) != NULL &&
           strchr(" T", text[size]) != NULL;
}

/* The field has values with a type, and others without one.  Returns false if it needs no note. */
static bool
mixture_note(const struct load_input *input, const struct input_field *field, const char *name,
             FILE *out)
{
    const struct input_evidence *evidence = &field->evidence;
    const char *nulls = input->options.nulls != NULL ? input->options.nulls : "";
    char shown[INPUT_SHOWN_MAX], quoted[INPUT_QUOTED_MAX], words[KILN_NAME_MAX + 1];
    struct input_field rest = *field;
    kiln_type type = KILN_TEXT;

    rest.evidence.readings = INPUT_AS_ANYTHING & ~evidence->excluded;
    if (evidence->typed > 0 && evidence->words[0] != 0 &&
        (evidence->saw & INPUT_SAW_MORE_WORDS) == 0 &&
        strlen(nulls) + 1 + sizeof(evidence->words) < sizeof(words))
        type = input__type_infer(input, &rest);
    if ((evidence->saw & INPUT_SAW_CODE) != 0) /* codes such as 09005 are meant as text */
        return false;
    if (evidence->odd.size == 0 || evidence->typed == 0 ||
        (type == KILN_TEXT && 2 * evidence->typed + evidence->marked < evidence->judged))
        return false;
    fprintf(out, "note: '%s' is text because of \"%s\" in %s %" PRIu64, name,
            input__show(shown, input__example_text(&evidence->odd)), load_input_line_unit(input),
            evidence->odd.line);
    if (type != KILN_TEXT) {
        snprintf(words, sizeof(words), "%.150s%s%s", nulls, input->options.nulls != NULL ? "," : "",
                 evidence->words);
        fprintf(out, "; with --null %s it is of type %s\n", input__quote(quoted, words, ""),
                load_type_name(type));
    } else {
        fputs("; correct such values, or list all that mean no value in --null\n", out);
    }
    return true;
}

static void
marks_note(const struct input_evidence *evidence, const char *name, FILE *out)
{
    bool comma = (evidence->readings & INPUT_AS_NUMBER(FTK_DECIMAL_COMMA)) != 0;
    bool point = (evidence->readings & INPUT_AS_NUMBER(FTK_DECIMAL_POINT)) != 0;

    fprintf(
        out,
        "note: '%s' is text, because its marks may group digits or start decimals; use %s%s%s\n",
        name, comma ? "--decimal comma" : "", comma && point ? " or " : "",
        point ? "--decimal point" : "");
}

/* Why a field that resembles numbers or dates is text. */
static void
text_note(const struct load_input *input, const struct input_field *field, const char *name,
          FILE *out)
{
    const struct input_evidence *evidence = &field->evidence;
    kiln_type inferred = input__type_infer(input, field);
    char shown[INPUT_SHOWN_MAX], quoted[INPUT_QUOTED_MAX];

    if (inferred != KILN_TEXT && !field->json) {
        const struct input_column *merged =
            input_columns_find(input->target->merged, name, field->column);

        if (merged != NULL && input_column_type(merged) == KILN_TEXT)
            return; /* the note is on the file that makes it text */
        if (field->defined && !input->target->is_table)
            fprintf(out, "note: '%s' is loaded as text; --type %s gives it its type\n", name,
                    type_quote(quoted, input, field, load_type_name(inferred)));
    } else if (field->json) {
        fprintf(out, "note: '%s' is stored as JSON text, because the field is declared as text\n",
                name);
    } else if (evidence->judged == 0 ||
               (!field->defined && !field->is_converted && input->target->merged == NULL)) {
        return;
    } else if ((evidence->readings & INPUT_AS_ANY_DATE) != 0) {
        fprintf(out,
                "note: '%s' is text, because no date in it shows whether the day or the month "
                "comes first; use --date-format dmy or mdy\n",
                name);
    } else if ((evidence->readings & INPUT_AS_ANY_NUMBER) != 0 &&
               (evidence->saw & INPUT_SAW_TEXT) != 0 && (evidence->saw & INPUT_SAW_DIGITS) != 0) {
        marks_note(evidence, name, out);
    } else if (mixture_note(input, field, name, out)) {
        return;
    } else if (!input->dumped && resembles_date(&evidence->first)) {
        fprintf(out,
                "note: '%s' is text; if \"%s\" is a date, give its pattern with "
                "--date-format\n",
                name, input__show(shown, input__example_text(&evidence->first)));
    }
}

/* The values are exact, but the column may hold codes.  No rule can tell: the same cells 1.1 and
 * 1.10 are two versions, or one price in two spellings. */
static void
spellings_note(const struct load_input *input, const struct input_field *field, const char *name,
               FILE *out)
{
    char quoted[INPUT_QUOTED_MAX];

    if (!field->column || !input__spellings_collide(field))
        return;
    fprintf(out,
            "note: '%s' is loaded as numbers, so codes such as the versions 1.1 and 1.10, or 12E3 "
            "and 12000, become equal",
            name);
    fprintf(out, field->defined ? "; --type %s keeps them\n" : "\n",
            type_quote(quoted, input, field, "text"));
}

static void
field_notes(const struct load_input *input, const struct input_field *field, FILE *out)
{
    const char *name = input__field_name(&input->fields, field);
    const struct input_evidence *evidence = &field->evidence;
    const bool has_word =
        field->column && evidence->odd.size > 0 && (evidence->saw & INPUT_SAW_CODE) == 0;

    if (field->declared && field->field == 0 && !field->column && !input->options.several)
        fprintf(out, "note: --type names '%s', which has no value in the input\n", name);
    if (field->field == 0 || field->declared)
        return;
    if (field->was_widened && field->column)
        fprintf(
            out,
            "note: '%s' was inferred as %s, and is widened to %s, because a cell does not fit%s\n",
            name, load_type_name(field->base), load_type_name(field->type),
            field->widened ? "; each value keeps its own type" : "");
    if (field->meant != 0 && has_word)
        fprintf(out,
                "note: '%s' is declared for %s, but \"%s\" in %s %" PRIu64
                " stays text; see --null%s\n",
                name, field->meant == KILN_DOUBLE ? "numbers" : "dates",
                input__show((char[INPUT_SHOWN_MAX]){0}, input__example_text(&evidence->odd)),
                load_input_line_unit(input), evidence->odd.line,
                field->meant == KILN_DOUBLE ? "" : " and --date-format");
    spellings_note(input, field, name, out);
    if (field->type == KILN_TEXT)
        text_note(input, field, name, out);
}

/* ---- the input as a whole -------------------------------------------------------------------- */

static void
event_notes(const struct load_input *input, FILE *out)
{
    static const char *const texts[INPUT_EVENT_COUNT] = {
        [INPUT_EVENT_COMMENT_LOADED] =
            "starts with # and is loaded; if it is a comment, use --comment '#'",
        [INPUT_EVENT_EMPTY_LINE] = "is empty, and empty lines are skipped; "
                                   "--null '' loads them as records without a value",
        [INPUT_EVENT_EMPTY_ROW] = "has only empty cells, and such rows are skipped",
        [INPUT_EVENT_END_MARK] = "has only zero bytes or Ctrl-Z, and is skipped",
        [INPUT_EVENT_LONG_ROW] = "is the first with more cells than there are columns",
        [INPUT_EVENT_HEADER] = "repeats the header, as joined files do, and such lines are skipped",
        [INPUT_EVENT_HEADER_LOADED] =
            "has only the names of the header, and is loaded as a record; "
            "if files were joined, name them instead",
        [INPUT_EVENT_KEY_CHANGED] = "has a key that is empty, too long or has control characters, "
                                    "and queries know its field by a changed name"};

    for (size_t i = 0; i < INPUT_EVENT_COUNT; i++)
        if (input->event_lines[i] != 0 && texts[i] != NULL &&
            (i != INPUT_EVENT_COMMENT_LOADED || (!input->dumped && input->options.comment == NULL &&
                                                 !input__is_copy(&input->dialect))))
            fprintf(out, "note: %s %" PRIu64 " %s\n", load_input_line_unit(input),
                    input->event_lines[i], texts[i]);
}

void
load_input_notes(const void *reader, FILE *out)
{
    const struct load_input *input = reader;
    const char *notes = (const char *)input->notes.bytes, *end;
    bool has_dates = false, inferred = false;

    if (input->plain_ids)
        fputs("note: \"$id\" or \"$version\" is not a number, so both are loaded as ordinary "
              "fields, and the records get new ids\n",
              out);
    if (input->reshape.header)
        fputs("note: the first array names the fields; --orient values loads it as a record\n",
              out);
    for (size_t at = 0; at < input->notes.size; at = (size_t)(end - notes) + 1) {
        end = memchr(notes + at, '\n', input->notes.size - at);
        fprintf(out, "note: %.*s\n", (int)(end - notes - (ptrdiff_t)at), notes + at);
    }
    event_notes(input, out);
    input__escapes_note(input, out);
    for (uint32_t i = 0; i < input__field_count(&input->fields); i++) {
        const struct input_field *field = input__field(&input->fields, i);

        has_dates |= field->field != 0 && field->type == KILN_DATETIME;
        inferred |= field->column && field->defined && !field->declared;
        field_notes(input, field, out);
    }
    if (inferred && input->dumped)
        fputs("note: the file looks like a dump without types, so a column is text unless "
              "its cells are written as kiln writes them; "
              "dump it with --types, or use --type\n",
              out);
    if (input->options.date_format != NULL && !has_dates)
        fputs("note: --date-format is not used, because no field is a date-time; see --type\n",
              out);
}
