/* SPDX-License-Identifier: Apache-2.0 */
/* utils/formats/kiln_columnar.c -- see kiln_columnar.h. */
#include "utils/formats/kiln_columnar.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "load/source/kiln_plugin.h"
#include "utils/base/kiln_streams.h"
#include "utils/base/kiln_terminal.h"
#include "utils/formats/kiln_record_json.h"

enum { RESULT_BYTES = 64 << 20 }; /* more goes to a temporary file */

/* ---- in the user's process ------------------------------------------------------------------- */

struct writing {
    struct load_plugin plugin;
    struct ftk_error failure;
};

static ssize_t
plugin_write(void *context, const char *bytes, size_t size)
{
    struct writing *writing = context;
    ftk_status rc = writing->failure.status;

    if (rc == FTK_OK)
        rc = load_plugin_send(&writing->plugin, (struct ftk_span){(const uint8_t *)bytes, size});
    if (rc == FTK_OK)
        return (ssize_t)size;
    if (writing->failure.status == FTK_OK)
        ftk_error_copy(&writing->failure, rc);
    errno = EIO;
    return 0;
}

static ftk_status
end_receive(struct load_plugin *plugin)
{
    struct parquet_message *message;
    const ftk_status rc = load_plugin_receive(plugin, &message);

    FTK_ASSERT(rc != FTK_OK || message->header.kind == PARQUET_END);
    parquet_message_release(message);
    return rc;
}

static ftk_status
writing_begin(const struct utils_call *call, struct writing *writing, FILE **file_out)
{
    const struct parquet_request request = {
        .format = utils_given(call, UTILS_PARQUET) ? PARQUET_FORMAT_PARQUET : PARQUET_FORMAT_FILE};
    ftk_status rc;

    FTK_TRY(load_plugin_start(0, &writing->plugin));
    FTK_TRY(load_plugin_request(&writing->plugin, PARQUET_WRITE, request, STDOUT_FILENO));
    FTK_TRY(end_receive(&writing->plugin));
    *file_out = fopencookie(writing, "w", (cookie_io_functions_t){.write = plugin_write});
    if (*file_out == NULL)
        rc = FTK_FAIL(FTK_NOMEM, "out of memory");
out:
    return rc;
}

static ftk_status
writing_end(struct writing *writing)
{
    static const struct parquet_header end = {PARQUET_MAGIC, PARQUET_END, 0};
    const ftk_status rc =
        load_plugin_send(&writing->plugin, (struct ftk_span){(const uint8_t *)&end, sizeof(end)});

    return rc == FTK_OK ? end_receive(&writing->plugin) : rc;
}

int
utils_columnar_run(const struct utils_call *call, int (*run)(const struct utils_call *call))
{
    const char *option = utils_given(call, UTILS_PARQUET) ? "--parquet" : "--arrow";
    struct writing writing = {0};
    FILE *before = stdout, *file = NULL;
    ftk_status rc;
    int result;

    if (isatty(STDOUT_FILENO)) {
        utils_complain(call, "%s writes a binary file; redirect the output with > FILE", option);
        return UTILS_USAGE;
    }
    if (fflush(stdout) != 0 || fcntl(STDOUT_FILENO, F_GETFD) < 0)
        return utils_complain(call, "standard output: %s", strerror(errno));
    if ((rc = writing_begin(call, &writing, &file)) != FTK_OK) {
        load_plugin_stop(&writing.plugin, false);
        return utils_fail(call, rc, option);
    }
    stdout = file;
    result = run(call);
    stdout = before;
    (void)fclose(file);
    if (result == UTILS_OK && writing.failure.status == FTK_OK &&
        (rc = writing_end(&writing)) != FTK_OK)
        ftk_error_copy(&writing.failure, rc);
    load_plugin_stop(&writing.plugin, false);
    if (writing.failure.status == FTK_OK)
        return result;
    return utils_complain(call, "standard output: %s; the file is incomplete",
                          writing.failure.text);
}

/* ---- in the command -------------------------------------------------------------------------- */

ftk_status
utils_columnar_begin(const struct utils_output *output, const char *const *declared,
                     struct arrow_out **result_out)
{
    const struct arrow_out_options options = {.memory_bytes = kiln_buffer_limit(RESULT_BYTES),
                                              .has_ids = !output->listed};
    const size_t count = utils_output_count(output);
    const char **names = NULL;
    ftk_status rc;

    *result_out = NULL;
    FTK_TRY(FTK_NEW_ARRAY(&names, count + 1));
    for (size_t i = 0; i < count; i++) {
        const char *key = utils_output_key(output, i);

        names[i] = declared == NULL && utils_key_name(key) != NULL ? utils_key_name(key) : key;
    }
    FTK_TRY(arrow_out_new(&options, result_out));
    if (output->listed)
        rc = arrow_out_columns(*result_out, names, declared, count);
out:
    ftk_free((void *)names);
    return rc;
}

static ftk_status
bytes_print(void *context, struct ftk_span bytes)
{
    (void)context;
    if (fwrite(bytes.bytes, 1, bytes.size, stdout) != bytes.size)
        return FTK_ANSWER(FTK_IO, "cannot write the output");
    return utils_interrupt_status();
}

static ftk_status
stream_status(struct ArrowArrayStream *stream, int error)
{
    const char *text = error != 0 ? stream->get_last_error(stream) : NULL;

    if (error == 0)
        return FTK_OK;
    return FTK_FAIL(error == ENOMEM ? FTK_NOMEM : FTK_IO, "%s", text ? text : strerror(error));
}

ftk_status
utils_columnar_print(struct arrow_out *result)
{
    struct parquet_sender sender = {.put = bytes_print};
    struct ArrowArrayStream stream = {0};
    struct ArrowSchema schema = {0};
    ftk_status rc;

    FTK_TRY(arrow_out_stream(result, &stream));
    FTK_TRY(stream_status(&stream, stream.get_schema(&stream, &schema)));
    FTK_TRY(parquet_schema_send(&sender, &schema, PARQUET_ABSENT));
    while (rc == FTK_OK) {
        struct ArrowArray batch = {0};

        FTK_TRY(stream_status(&stream, stream.get_next(&stream, &batch)));
        if (batch.release == NULL)
            break;
        rc = parquet_batch_send(&sender, &schema, &batch, 0);
        batch.release(&batch);
    }
out:
    if (schema.release != NULL)
        schema.release(&schema);
    if (stream.release != NULL)
        stream.release(&stream);
    ftk_buffer_release(&sender.buffer);
    return ferror(stdout) ? FTK_OK : rc;
}
