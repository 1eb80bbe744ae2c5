/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_report.c -- what the reader has found: the format and the types. */
#include <string.h>

#include "ftk/json.h"
#include "load/base/kiln_value.h"
#include "load/text/input_internal.h"

static const char *
format_name(const struct load_input *input)
{
    static const char *const orients[] = {[LOAD_INPUT_ORIENT_RECORDS] = "JSON array",
                                          [LOAD_INPUT_ORIENT_INDEX] = "JSON keyed by id",
                                          [LOAD_INPUT_ORIENT_COLUMNS] = "JSON columns",
                                          [LOAD_INPUT_ORIENT_SPLIT] = "JSON names and rows",
                                          [LOAD_INPUT_ORIENT_VALUES] = "JSON rows"};

    if (input->reshape.active)
        return orients[input->reshape.orient];
    if (input__is_copy(&input->dialect))
        return input->dialect.escape == LOAD_INPUT_ESCAPE_MYSQL ? "MySQL text" : "COPY text";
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

/* A nested key is reported only if no column has its name. */
static bool
is_reported(const struct input_fields *fields, const struct input_field *field)
{
    uint32_t top;

    if (field->nested && input__field_find(fields, input__field_key(fields, field), &top))
        return field->field != 0 && input__field(fields, top)->field == 0;
    return field->field != 0;
}

void
load_input_report(const void *reader, FILE *out)
{
    const struct load_input *input = reader;
    const struct input_fields *fields = &input->fields;
    char separator = input->dialect.separator;

    fprintf(out, "format     %s%s\n", format_name(input), input->decoder.member.formats);
    fprintf(out, "encoding   %s%s\n", input->decoder.encoding,
            input->decoder.marked ? " with a byte order mark" : "");
    if (input->dialect.gap != 0)
        fputs("separator  spaces\n", out);
    else if (input->format == INPUT_CSV)
        fprintf(out, separator == '\t' ? "separator  tab\n" : "separator  %c\n", separator);
    for (uint32_t i = 0; i < input__field_count(fields); i++) {
        const struct input_field *field = input__field(fields, i);
        const char *detail = field_detail(field);

        if (!is_reported(fields, field))
            continue;
        fprintf(out, "field      %s: %s", input__field_name(fields, field),
                load_type_name(field->type));
        fprintf(out, detail != NULL ? " (%s)\n" : "\n", detail);
    }
}

json_t *
load_input_report_json(const void *reader)
{
    const struct load_input *input = reader;
    const struct input_fields *fields = &input->fields;
    json_t *types = json_object(), *report;

    for (uint32_t i = 0; i < input__field_count(fields); i++)
        if (is_reported(fields, input__field(fields, i)))
            ftk_json_set(&types, input__field_name(fields, input__field(fields, i)),
                         json_string(load_type_name(input__field(fields, i)->type)));
    report = json_pack("{sssbss}", "format", format_name(input), "gzip",
                       strstr(input->decoder.member.formats, "gzip") != NULL, "encoding",
                       input->decoder.encoding);
    if (input->format == INPUT_CSV)
        ftk_json_set(&report, "separator", json_stringn(&input->dialect.separator, 1));
    ftk_json_set(&report, "fields", types);
    return report;
}
