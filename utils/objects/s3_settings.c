/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/objects/s3_settings.c -- credentials, region and endpoint, where the AWS CLI finds them.
 *
 * A variable overrides the credentials file, which overrides the config file.  The three parts of
 * the credentials always come from one place.  No message quotes a value.
 */
#include <ctype.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/datetime.h"
#include "ftk/text_file.h"
#include "utils/objects/s3_internal.h"

#define LOWER_CASE "abcdefghijklmnopqrstuvwxyz0123456789-"

enum { FILE_BYTES_MAX = 4 << 20 };

/* Part of a line; `text` is NULL if there is no such value. */
struct value {
    const char *text;
    size_t size;
};

/* A section of a file: "[name]" or "[kind name]". */
struct section {
    const struct ftk_buffer *file;
    const char *kind;
    struct value name;
};

static struct value
trimmed(const char *text, const char *end)
{
    while (text < end && isspace((unsigned char)*text))
        text++;
    while (text < end && isspace((unsigned char)end[-1]))
        end--;
    return (struct value){text < end ? text : NULL, (size_t)(end - text)};
}

static struct value
variable(const char *name)
{
    const char *text = getenv(name);

    return text != NULL ? trimmed(text, text + strlen(text)) : (struct value){0};
}

static struct value
either(struct value first, struct value second)
{
    return first.text != NULL ? first : second;
}

static bool
is(struct value value, const char *text)
{
    return value.text != NULL && value.size == strlen(text) &&
           strncasecmp(value.text, text, value.size) == 0;
}

static bool
section_starts(const struct section *section, struct value line)
{
    const char *end = memchr(line.text, ']', line.size);
    struct value name = trimmed(line.text + 1, end != NULL ? end : line.text + 1);
    size_t kind_size = strlen(section->kind);

    if (name.text == NULL)
        return false;
    if (kind_size > 0 && name.size > kind_size && memcmp(name.text, section->kind, kind_size) == 0)
        name = trimmed(name.text + kind_size, name.text + name.size);
    else if (kind_size > 0 && !is(name, "default"))
        return false;
    if (name.text == NULL)
        return false;
    if (name.size > 2 && name.text[0] == '"' && name.text[name.size - 1] == '"')
        name = (struct value){name.text + 1, name.size - 2};
    return name.size > 0 && name.size == section->name.size &&
           memcmp(name.text, section->name.text, name.size) == 0;
}

/* The value of `key`.  With `group`, the key is indented under a line "group =". */
static struct value
setting(const struct section *section, const char *group, const char *key)
{
    const char *next = (const char *)section->file->bytes;
    struct value found = {0}, parent = {0};
    ptrdiff_t parent_indent = 0;
    bool inside = false;

    for (size_t left = section->file->size; left > 0;) {
        const char *start = next, *end = memchr(start, '\n', left), *equals;
        struct value line, name, value;

        next = end != NULL ? end + 1 : start + left;
        left -= (size_t)(next - start);
        line = trimmed(start, next);
        if (line.text == NULL)
            continue;
        if (line.size > 0 && line.text[0] == '[') {
            inside = section_starts(section, line);
            parent = (struct value){0};
        }
        if (!inside || line.size == 0 || line.text[0] == '#' || line.text[0] == ';' ||
            (equals = memchr(line.text, '=', line.size)) == NULL)
            continue;
        name = trimmed(line.text, equals);
        value = trimmed(equals + 1, next);
        if (line.text - start <= parent_indent)
            parent = (struct value){0};
        if (is(name, key) && (group != NULL ? is(parent, group) : parent.text == NULL))
            found = value;
        if (parent.text == NULL && value.text == NULL) {
            parent = name;
            parent_indent = line.text - start;
        }
    }
    return found;
}

/* A missing file is empty. */
static ftk_status
file_read(const char *variable_name, const char *usual, bool again, struct ftk_buffer *text_out)
{
    const char *path = getenv(variable_name), *home = getenv("HOME");
    struct passwd entry, *user = NULL;
    char strings[4096], joined[4096];
    struct stat about;

    path = path != NULL && path[0] != '\0' ? path : usual;
    if (strncmp(path, "~/", 2) == 0) {
        if (home == NULL && getpwuid_r(geteuid(), &entry, strings, sizeof(strings), &user) == 0)
            home = user != NULL ? user->pw_dir : NULL;
        if (home == NULL)
            return FTK_OK;
        snprintf(joined, sizeof(joined), "%s%s", home, path + 1);
        path = joined;
    }
    if (stat(path, &about) != 0 || (again && !S_ISREG(about.st_mode)))
        return FTK_OK;
    return ftk_text_file_read(path, FILE_BYTES_MAX, text_out);
}

/* The credentials file overrides the config file. */
static struct value
profile_setting(const struct section sections[2], const char *group, const char *key)
{
    return either(setting(&sections[0], group, key), setting(&sections[1], group, key));
}

struct keys {
    struct value id, secret, token;
    json_t *reply; /* of a credential_process; it owns the values */
    uint64_t expires_ns;
};

static struct value
member(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));

    return text != NULL ? trimmed(text, text + strlen(text)) : (struct value){0};
}

/* Credentials without an Expiration are long-term ones. */
static ftk_status
expiration_take(struct keys *keys)
{
    const json_t *given = json_object_get(keys->reply, "Expiration");
    const struct value time = member(keys->reply, "Expiration");
    int64_t us;

    if (given == NULL || json_is_null(given))
        return FTK_OK;
    if (time.size > 0 && ftk_datetime_parse(time.text, time.size, FTK_DATE_UNAMBIGUOUS, &us) &&
        us >= INT64_MAX / 1000) /* such as the year 9999, which nanoseconds cannot hold */
        return FTK_OK;
    if (time.text == NULL || !ftk_instant_parse(time.text, time.size, &keys->expires_ns))
        return FTK_FAIL(FTK_IO, "the profile's credential_process printed an Expiration that is "
                                "not a time with a zone, such as 2027-01-31T11:30:00Z");
    if (keys->expires_ns <= ftk_clock_wall_ns())
        return FTK_FAIL(FTK_IO, "the profile's credential_process printed credentials that have "
                                "expired; check that process and this host's clock");
    return FTK_OK;
}

static ftk_status
keys_ask(const struct objects *store, struct value process, struct keys *keys_out)
{
    struct ftk_buffer command = {0};
    ftk_status rc;

    ftk_buffer_printf(&command, "%.*s", (int)process.size, process.text);
    FTK_TRY(ftk_buffer_status(&command));
    FTK_TRY(s3_process_run(store, (char *)command.bytes, &keys_out->reply));
    keys_out->id = member(keys_out->reply, "AccessKeyId");
    keys_out->secret = member(keys_out->reply, "SecretAccessKey");
    keys_out->token = member(keys_out->reply, "SessionToken");
    if (keys_out->id.text == NULL || keys_out->secret.text == NULL)
        FTK_TRY(FTK_FAIL(FTK_IO, "the profile's credential_process printed no AccessKeyId or no "
                                 "SecretAccessKey"));
    rc = expiration_take(keys_out);
out:
    ftk_buffer_release(&command);
    return rc;
}

static ftk_status
keys_find(const struct objects *store, const struct section sections[2], struct keys *keys_out)
{
    static const char *const others[] = {"role_arn", "sso_session", "sso_start_url"};
    const struct value process = profile_setting(sections, NULL, "credential_process");
    struct value id = variable("AWS_ACCESS_KEY_ID"), secret = variable("AWS_SECRET_ACCESS_KEY");
    struct value token = variable("AWS_SESSION_TOKEN"), profile = sections[0].name;
    bool from_files = id.text == NULL && secret.text == NULL;

    for (size_t i = 0; i < 2 && id.text == NULL && secret.text == NULL; i++) {
        id = setting(&sections[i], NULL, "aws_access_key_id");
        secret = setting(&sections[i], NULL, "aws_secret_access_key");
        token = setting(&sections[i], NULL, "aws_session_token");
    }
    /* The AWS CLI prefers a role to the profile's keys, and the keys to the other sources. */
    for (size_t i = 0; from_files && i < (id.text != NULL ? 1 : sizeof(others) / sizeof(*others));
         i++)
        if (profile_setting(sections, NULL, others[i]).text != NULL)
            return FTK_FAIL(FTK_INVALID,
                            "the AWS profile '%.*s' uses %s, which is not supported; use another "
                            "whose credential_process is `aws configure export-credentials`",
                            (int)profile.size, profile.text, others[i]);
    if (id.text == NULL && secret.text == NULL && process.text != NULL)
        return keys_ask(store, process, keys_out);
    if (id.text == NULL || secret.text == NULL)
        return FTK_FAIL(FTK_INVALID,
                        "the S3 credentials are %s: set AWS_ACCESS_KEY_ID and "
                        "AWS_SECRET_ACCESS_KEY, or add the profile '%.*s' to ~/.aws/credentials",
                        id.text == secret.text ? "missing" : "incomplete", (int)profile.size,
                        profile.text);
    *keys_out = (struct keys){.id = id, .secret = secret, .token = token};
    return FTK_OK;
}

/* Control characters could end a header line. */
static ftk_status
value_copy(struct value value, const char *what, char *text_out, size_t capacity)
{
    if (value.size >= capacity)
        return FTK_FAIL(FTK_INVALID, "the S3 %s is longer than %zu bytes", what, capacity - 1);
    for (size_t i = 0; i < value.size; i++) {
        if (iscntrl((unsigned char)value.text[i]))
            return FTK_FAIL(FTK_INVALID, "the S3 %s contains a control character", what);
        text_out[i] = value.text[i];
    }
    text_out[value.size] = '\0';
    return FTK_OK;
}

bool
s3_region_is_valid(const char *region)
{
    size_t size = strspn(region, LOWER_CASE "ABCDEFGHIJKLMNOPQRSTUVWXYZ_");

    return size > 0 && size < sizeof(((struct s3_settings *)NULL)->region) && region[size] == '\0';
}

#define COPY(value, what, field) FTK_TRY(value_copy(value, what, field, sizeof(field)))

static ftk_status
server_read(const struct section sections[2], struct s3_settings *settings)
{
    struct section services = {sections[1].file, "services ",
                               profile_setting(sections, NULL, "services")};
    struct value region = either(variable("AWS_REGION"), variable("AWS_DEFAULT_REGION"));
    struct value url = either(variable("AWS_ENDPOINT_URL_S3"), variable("AWS_ENDPOINT_URL"));
    const char *endpoint = settings->endpoint;
    ftk_status rc;

    region = either(either(region, profile_setting(sections, NULL, "region")),
                    (struct value){"us-east-1", 9});
    url = either(either(url, setting(&services, "s3", "endpoint_url")),
                 either(profile_setting(sections, "s3", "endpoint_url"),
                        profile_setting(sections, NULL, "endpoint_url")));
    while (url.size > 1 && url.text[url.size - 1] == '/')
        url.size--;
    COPY(region, "region", settings->region);
    COPY(url, "endpoint", settings->endpoint);
    COPY(either(variable("AWS_CA_BUNDLE"), profile_setting(sections, NULL, "ca_bundle")),
         "CA bundle", settings->ca_bundle);
    COPY(profile_setting(sections, "s3", "addressing_style"), "addressing style",
         settings->addressing);
    COPY(variable("KILN_S3_SSE"), "encryption", settings->encryption);
    COPY(variable("KILN_S3_SSE_KMS_KEY_ID"), "KMS key", settings->kms_key);
    if (!s3_region_is_valid(settings->region))
        rc = FTK_FAIL(FTK_INVALID, "the S3 region may contain only letters, digits, '-' and '_'");
    else if (endpoint[0] != '\0' &&
             (strpbrk(endpoint, "@?# ") != NULL || (strncasecmp(endpoint, "http://", 7) != 0 &&
                                                    strncasecmp(endpoint, "https://", 8) != 0)))
        rc = FTK_FAIL(FTK_INVALID, "the S3 endpoint must be https://HOST[:PORT] or "
                                   "http://HOST[:PORT], without credentials");
out:
    return rc;
}

ftk_status
s3_settings_read(const struct objects *store, bool again, struct s3_settings *settings_out)
{
    struct ftk_buffer credentials = {0}, config = {0};
    struct value profile = either(either(variable("AWS_PROFILE"), variable("AWS_DEFAULT_PROFILE")),
                                  (struct value){"default", 7});
    const struct section sections[2] = {{&credentials, "", profile},
                                        {&config, "profile ", profile}};
    struct keys keys = {0};
    ftk_status rc;

    memset(settings_out, 0, sizeof(*settings_out));
    FTK_TRY(file_read("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", again, &credentials));
    FTK_TRY(file_read("AWS_CONFIG_FILE", "~/.aws/config", again, &config));
    FTK_TRY(keys_find(store, sections, &keys));
    COPY(keys.id, "access key id", settings_out->key_id);
    COPY(keys.secret, "secret access key", settings_out->secret);
    COPY(keys.token, "session token", settings_out->token);
    settings_out->expires_ns = keys.expires_ns;
    FTK_TRY(server_read(sections, settings_out));
out:
    json_decref(keys.reply);
    ftk_buffer_release(&credentials);
    ftk_buffer_release(&config);
    return rc;
}

void
s3_bucket_url(const struct s3_settings *settings, const char *bucket, struct ftk_buffer *url)
{
    const char *endpoint = settings->endpoint, *host;
    bool virtual_host = strcmp(settings->addressing, "virtual") == 0;
    char amazon[128];

    if (endpoint[0] == '\0') {
        snprintf(amazon, sizeof(amazon), "https://s3.%s.amazonaws.com%s", settings->region,
                 strncmp(settings->region, "cn-", 3) == 0 ? ".cn" : "");
        endpoint = amazon;
        /* Amazon's certificate does not cover a bucket with a dot. */
        virtual_host |=
            strcmp(settings->addressing, "path") != 0 && bucket[strspn(bucket, LOWER_CASE)] == '\0';
    }
    host = strstr(endpoint, "://") + 3;
    if (virtual_host)
        ftk_buffer_printf(url, "%.*s%s.%s", (int)(host - endpoint), endpoint, bucket, host);
    else
        ftk_buffer_printf(url, "%s/%s", endpoint, bucket);
}
