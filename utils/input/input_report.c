/* SPDX-License-Identifier: Apache-2.0 */
/* utils/input/input_report.c -- what the reader has found, and notes on its decisions. */
#include <inttypes.h>
#include <string.h>

#include "ftk/json.h"
#include "utils/formats/kiln_value.h"
#include "utils/input/input_internal.h"

static const char *
format_name(const struct utils_input *input)
{
    if (input->format == INPUT_CSV)
        return input->dialect.separator == '\t' ? "TSV" : "CSV";
    return input->format == INPUT_JSON_ARRAY ? "JSON array" : "JSON objects";
}

/* How the values of a field are read, where that is not the plain way; NULL otherwise. */
static const char *
field_detail(const struct input_field *field)
{
    bool number = field->type == KILN_INT || field->type == KILN_DOUBLE;

    if (field->json)
        return "JSON";
    if (number && field->style != FTK_DECIMAL_PLAIN)
        return field->style == FTK_DECIMAL_COMMA ? "decimal comma"
                                                 : "decimal point, grouped digits";
    if (field->type == KILN_DATETIME && field->order != FTK_DATE_UNAMBIGUOUS)
        return field->order == FTK_DATE_DAY_FIRST ? "day first" : "month first";
    return NULL;
}

void
utils_input_report(const struct utils_input *input, FILE *out)
{
    const struct input_fields *fields = &input->fields;
    char separator = input->dialect.separator;

    fprintf(out, "format     %s%s\n", format_name(input), input->decoder.gzip ? ", gzip" : "");
    fprintf(out, "encoding   %s%s\n", input->decoder.encoding,
            input->decoder.marked ? " with a byte order mark" : "");
    if (input->format == INPUT_CSV)
        fprintf(out, separator == '\t' ? "separator  tab\n" : "separator  %c\n", separator);
    for (uint32_t i = 0; i < input__field_count(fields); i++) {
        const struct input_field *field = input__field(fields, i);
        const char *detail = field_detail(field);

        if (field->field == 0)
            continue;
        fprintf(out, "field      %s: %s", input__field_name(fields, field),
                utils_type_name(field->type));
        fprintf(out, detail != NULL ? " (%s)\n" : "\n", detail);
    }
}

json_t *
utils_input_report_json(const struct utils_input *input)
{
    const struct input_fields *fields = &input->fields;
    json_t *types = json_object(), *report;

    for (uint32_t i = 0; i < input__field_count(fields); i++)
        if (input__field(fields, i)->field != 0)
            ftk_json_set(&types, input__field_name(fields, input__field(fields, i)),
                         json_string(utils_type_name(input__field(fields, i)->type)));
    report = json_pack("{sssbss}", "format", format_name(input), "gzip", input->decoder.gzip,
                       "encoding", input->decoder.encoding);
    if (input->format == INPUT_CSV)
        ftk_json_set(&report, "separator", json_stringn(&input->dialect.separator, 1));
    ftk_json_set(&report, "fields", types);
    return report;
}

/* ---- notes ----------------------------------------------------------------------------------- */

static const char *
example_show(char shown[INPUT_SHOWN_MAX], const struct input_example *example)
{
    return input__show(shown, (struct ftk_text){example->text, example->size});
}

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

/* Why a field that resembles numbers or dates is text. */
static void
text_note(const struct utils_input *input, const struct input_field *field, const char *name,
          FILE *out)
{
    const struct input_evidence *evidence = &field->evidence;
    kiln_type inferred = input__type_infer(input, field);
    char shown[INPUT_SHOWN_MAX];

    if (inferred != KILN_TEXT) {
        if (field->defined)
            fprintf(out,
                    "note: '%s' is loaded as text; --type '%s:%s', or naming the file instead "
                    "of redirecting it, gives it its type\n",
                    name, name, utils_type_name(inferred));
        else if ((evidence->saw & INPUT_SAW_LITERAL) != 0 || input->options.infer)
            fprintf(out,
                    "note: '%s' looks like %s, but the field exists as text, and has one type "
                    "in a container\n",
                    name, utils_type_name(inferred));
    } else if (evidence->judged == 0 || !field->defined || field->json) {
        return;
    } else if ((evidence->readings & INPUT_AS_ANY_DATE) != 0) {
        fprintf(out,
                "note: '%s' is text, because no date in it shows whether the day or the month "
                "comes first; use --date-format dmy or mdy\n",
                name);
    } else if ((evidence->readings & INPUT_AS_ANY_NUMBER) != 0 &&
               (evidence->saw & INPUT_SAW_TEXT) != 0 && (evidence->saw & INPUT_SAW_DIGITS) != 0) {
        fprintf(out,
                "note: '%s' is text, because its marks may group digits or start decimals; "
                "use --decimal comma or --decimal point\n",
                name);
    } else if (evidence->odd.size > 0 && 2 * evidence->typed >= evidence->judged) {
        fprintf(out,
                "note: '%s' is text because of \"%s\" in line %" PRIu64 "; see --null and "
                "--type\n",
                name, example_show(shown, &evidence->odd), evidence->odd.line);
    } else if (evidence->odd.size > 0 && (evidence->saw & INPUT_SAW_TEXT) == 0) {
        fprintf(out, "note: '%s' is text, because no other type holds %s unchanged; see --type\n",
                name, example_show(shown, &evidence->odd));
    } else if (!input->dumped && resembles_date(&evidence->first)) {
        fprintf(out,
                "note: '%s' is text; if \"%s\" is a date, give its pattern with "
                "--date-format\n",
                name, example_show(shown, &evidence->first));
    }
}

static void
field_notes(const struct utils_input *input, const struct input_field *field, FILE *out)
{
    const char *name = input__field_name(&input->fields, field);
    const struct input_evidence *evidence = &field->evidence;
    bool number = field->type == KILN_INT || field->type == KILN_DOUBLE;

    if (field->declared && field->field == 0 && !field->column)
        fprintf(out, "note: --type names '%s', which has no value in the input\n", name);
    if ((evidence->saw & INPUT_SAW_NULL_ELEMENT) != 0)
        fprintf(out,
                "note: an array in '%s' has a null, which is dropped, so later elements move "
                "up; --type '%s:json' stores the array as text\n",
                name, name);
    if (field->field == 0)
        return;
    if ((evidence->saw & INPUT_SAW_TOTAL) != 0 && !input->dumped)
        fputs("note: the last row may be a total, and is loaded like the others\n", out);
    if ((evidence->saw & INPUT_SAW_QUOTED_ROWS) != 0 && !input->dumped)
        fprintf(out,
                "note: a quoted cell of '%s' spans lines and contains tabs; "
                "if those are rows, use --quote none\n",
                name);
    if ((evidence->saw & INPUT_SAW_ZEROS_DROPPED) != 0)
        fprintf(out, "note: '%s' is a number, so its leading zeros are dropped\n", name);
    if ((evidence->saw & INPUT_SAW_RECORD_ARRAY) != 0 && input->surveyed == 1 && !input->sampled &&
        input->format == INPUT_JSON_SEQUENCE && input->options.infer)
        fprintf(out,
                "note: the input is one record; --member '%s' loads each element of that "
                "array as a record\n",
                name);
    if (number && input__point_is_doubtful(input, field))
        fprintf(out,
                "note: the point in '%s' is read as a decimal point; if it groups thousands, "
                "use --decimal comma\n",
                name);
    if (field->declared)
        return;
    if (field->type == KILN_DOUBLE && (evidence->saw & INPUT_SAW_LONG_DECIMAL) != 0)
        fprintf(out,
                "note: '%s' has more digits than a double holds; --type '%s:text' keeps them\n",
                name, name);
    if (field->type == KILN_TEXT)
        text_note(input, field, name, out);
    if (field->type == KILN_INT && field->defined && evidence->judged > 0 &&
        (evidence->readings & INPUT_AS_DATE) != 0)
        fprintf(out, "note: '%s' is an int; if it holds dates, use --type '%s:datetime'\n", name,
                name);
}

void
utils_input_notes(const struct utils_input *input, FILE *out)
{
    const char *notes = (const char *)input->notes.bytes, *end;
    bool has_dates = false, inferred = false;

    if (input->encoding_guessed)
        fputs("note: the input is not UTF-8, and is read as Windows-1252; if letters look wrong, "
              "name its --encoding\n",
              out);
    for (size_t at = 0; at < input->notes.size; at = (size_t)(end - notes) + 1) {
        end = memchr(notes + at, '\n', input->notes.size - at);
        fprintf(out, "note: %.*s\n", (int)(end - notes - (ptrdiff_t)at), notes + at);
    }
    for (uint32_t i = 0; i < input__field_count(&input->fields); i++) {
        const struct input_field *field = input__field(&input->fields, i);

        has_dates |= field->field != 0 && field->type == KILN_DATETIME;
        inferred |= field->column && field->defined && !field->declared;
        field_notes(input, field, out);
    }
    if (inferred && input->dumped && input->options.infer)
        fputs("note: the file looks like a dump without types, so a column is text unless "
              "its cells are written as kiln writes them; "
              "dump it with --types, or use --type\n",
              out);
    if (input->options.date_format != NULL && !has_dates)
        fputs("note: --date-format is not used, because no field is a date-time; see --type\n",
              out);
}
