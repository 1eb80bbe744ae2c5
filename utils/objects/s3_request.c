/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/objects/s3_request.c -- one S3 request through libcurl, and its retries.
 *
 * An attempt is one HTTP exchange.  It succeeds only if the reply has the form that S3 gives it:
 * a proxy can answer 200 with a page of its own, and S3 can answer 200 with an error.
 */
#include <ctype.h>
#include <curl/curl.h>
#include <dlfcn.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/random.h"
#include "utils/objects/s3_internal.h"

enum {
    CURL_VERSION_MIN = 0x074200, /* 7.66 has curl_multi_poll */
    POLL_MS = 100,
    PROGRESS_BYTES = 1024, /* a transfer that moves less in `stall_ms` has stalled */
    SLOW_FACTOR = 3,
    UNSENT_BYTES_MAX = 128 << 10,
    FORWARD_BYTES_PER_MS = 512, /* a proxy may take a whole body at once, and forward it slowly */
    CLEANUP_MS = 2000,
    BACKOFF_MS_MIN = 50,
    BACKOFF_MS_MAX = 2000,
    ADJUSTMENTS_MAX = 3, /* changes of the region or credentials in one request */
    SECRET_PART_BYTES = 8,
    PROCESS_RUNS_MAX = 3, /* of a credential_process that fails at the open */
    PROCESS_PAUSE_MS = 1000,
    RENEW_MS = 300000, /* credentials are renewed at most this long before they expire */
};
#define MS UINT64_C(1000000)

/* ---- the library ----------------------------------------------------------------------------- */

#define FUNCTIONS(F)                                                                               \
    F(easy_cleanup)                                                                                \
    F(easy_getinfo)                                                                                \
    F(easy_init)                                                                                   \
    F(easy_reset)                                                                                  \
    F(easy_setopt)                                                                                 \
    F(easy_strerror)                                                                               \
    F(global_init)                                                                                 \
    F(multi_add_handle)                                                                            \
    F(multi_cleanup)                                                                               \
    F(multi_info_read)                                                                             \
    F(multi_init)                                                                                  \
    F(multi_perform)                                                                               \
    F(multi_poll)                                                                                  \
    F(multi_remove_handle)                                                                         \
    F(slist_append)                                                                                \
    F(slist_free_all)                                                                              \
    F(version_info)
#define MEMBER(name) typeof(curl_##name) *(name);
#define FIND(name)                                                                                 \
    lib.name = (typeof(lib.name))dlsym(library, "curl_" #name);                                    \
    complete &= lib.name != NULL;

static struct {
    FUNCTIONS(MEMBER)
    bool loaded;
} lib;

static void
library_load(void)
{
    void *library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);
    bool complete = true;

    if (library == NULL && (library = dlopen("libcurl-gnutls.so.4", RTLD_NOW | RTLD_LOCAL)) == NULL)
        return;
    FUNCTIONS(FIND)
    lib.loaded = complete && lib.global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK &&
                 lib.version_info(CURLVERSION_NOW)->version_num >= CURL_VERSION_MIN;
}

ftk_status
s3_curl_load(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, library_load);
    if (!lib.loaded)
        return FTK_FAIL(
            FTK_UNSUPPORTED,
            "S3 needs libcurl.so.4, version 7.66 or later; install the package libcurl4");
    return FTK_OK;
}

/* ---- connections ----------------------------------------------------------------------------- */

/* One request uses it at a time.  The multi handle keeps the socket open between requests. */
struct s3_connection {
    struct s3_connection *next;
    CURLM *multi;
    CURL *easy;
    struct s3_settings settings;               /* those of the current attempt */
    char sha256[S3_SHA256_BYTES], md5[24 + 1]; /* of the body; md5 is empty if it is not sent */
    char failure[CURL_ERROR_SIZE];
};

static void
connection_close(struct s3_connection *connection)
{
    lib.easy_cleanup(connection->easy);
    lib.multi_cleanup(connection->multi);
    ftk_free(connection);
}

static ftk_status
connection_take(struct s3_store *store, struct s3_connection **connection_out)
{
    struct s3_connection *connection;
    ftk_status rc = FTK_OK;

    *connection_out = NULL;
    ftk_mutex_lock(&store->mutex);
    if ((connection = store->idle) != NULL)
        store->idle = connection->next;
    ftk_mutex_unlock(&store->mutex);
    if (connection == NULL) {
        FTK_TRY(FTK_NEW(&connection));
        connection->multi = lib.multi_init();
        connection->easy = lib.easy_init();
    }
    if (connection->multi != NULL && connection->easy != NULL) {
        *connection_out = connection;
    } else {
        connection_close(connection);
        rc = FTK_FAIL(FTK_NOMEM, "out of memory or descriptors for a connection to S3");
    }
out:
    return rc;
}

void
s3_connections_close(struct s3_store *store)
{
    for (struct s3_connection *connection; (connection = store->idle) != NULL;) {
        store->idle = connection->next;
        connection_close(connection);
    }
}

/* ---- building a request ---------------------------------------------------------------------- */

/* The canonical encoding of Signature Version 4.  `plain` lists the marks that stay as they are. */
static void
encoded_add(struct ftk_buffer *url, const char *text, const char *plain)
{
    for (const unsigned char *at = (const unsigned char *)text; *at != '\0'; at++)
        ftk_buffer_printf(url, (*at < 0x80 && isalnum(*at)) || strchr(plain, *at) ? "%c" : "%%%02X",
                          *at);
}

void
s3_query_add(struct s3_request *request, const char *name, const char *value)
{
    ftk_buffer_printf(&request->query, "%c%s=", request->query.size > 0 ? '&' : '?', name);
    encoded_add(&request->query, value, "-._~");
}

void
s3_request_release(struct s3_request *request)
{
    ftk_buffer_release(&request->query);
    ftk_buffer_release(&request->reply);
    ftk_buffer_release(&request->elements);
}

/* The signature covers the SHA-256.  Some servers compare only the MD5 with the body, and a bucket
 * with Object Lock requires it.  OpenSSL has no MD5 in FIPS mode. */
static ftk_status
body_hash(struct s3_connection *connection, const struct s3_request *request)
{
    struct ftk_span body = request->body;
    unsigned char digest[32];

    if (!s3_sha256(body, connection->sha256))
        return FTK_FAIL(FTK_NOMEM, "OpenSSL cannot compute a SHA-256");
    connection->md5[0] = '\0';
    if (strcmp(request->method, "PUT") == 0 &&
        EVP_Digest(body.bytes, body.size, digest, NULL, EVP_md5(), NULL))
        EVP_EncodeBlock((unsigned char *)connection->md5, digest, 16);
    return FTK_OK;
}

/* An empty value adds nothing.  Returns false if memory is short. */
static bool
header_add(struct curl_slist **headers, const char *name, const char *value)
{
    struct ftk_buffer line = {0};
    struct curl_slist *longer;

    if (value[0] == '\0')
        return true;
    ftk_buffer_printf(&line, "%s: %s", name, value);
    longer = line.failed ? NULL : lib.slist_append(*headers, (const char *)line.bytes);
    *headers = longer != NULL ? longer : *headers;
    ftk_buffer_release(&line);
    return longer != NULL;
}

/* Add the headers of a request to this URL, and their signature. */
static bool
headers_add(struct curl_slist **headers, const struct s3_connection *connection,
            const struct s3_request *request, const char *url)
{
    const struct s3_settings *settings = &connection->settings;
    const char *authority = strstr(url, "://") + 3, *target = strchr(authority, '/');
    const char *usual_port = strncasecmp(url, "https", 5) == 0 ? ":443/" : ":80/";
    const char *port = strstr(authority, usual_port);
    const time_t now = (time_t)(ftk_clock_wall_ns() / (1000 * MS));
    char host[2 * S3_TEXT_BYTES], date[32];
    struct s3_header list[] = {
        {"Host", host},
        {"Content-MD5", connection->md5},
        {"Content-Type", request->method[0] == 'P' ? "application/octet-stream" : ""},
        {"x-amz-content-sha256", connection->sha256},
        {"x-amz-date", date},
        {"x-amz-security-token", settings->token},
        {"x-amz-server-side-encryption", request->creates ? settings->encryption : ""},
        {"x-amz-server-side-encryption-aws-kms-key-id", request->creates ? settings->kms_key : ""},
        request->header};
    const size_t count = sizeof(list) / sizeof(*list) - (request->header.name == NULL);
    const struct s3_signing signing = {request->method,    target, date,
                                       connection->sha256, list,   count};
    struct ftk_buffer authorization = {0};
    struct tm parts;
    bool ok;

    snprintf(host, sizeof(host), "%.*s",
             (int)((port != NULL && port < target ? port : target) - authority), authority);
    strftime(date, sizeof(date), "%Y%m%dT%H%M%SZ", gmtime_r(&now, &parts));
    ok = s3_sign(settings, &signing, &authorization) &&
         header_add(headers, "Authorization", (const char *)authorization.bytes);
    for (size_t i = 0; i < count; i++)
        ok = ok && header_add(headers, list[i].name, list[i].value);
    ftk_buffer_release(&authorization);
    return ok;
}

/* A status line forgets the headers of an earlier reply, such as a proxy's or "100 Continue". */
static size_t
reply_header_note(char *line, size_t one, size_t size, void *context)
{
    static const char *const names[] = {
        "ETag:", "Content-Range:", "x-amz-bucket-region:", S3_UPLOAD_MARK ":"};
    struct s3_request *request = context;
    char *const values[] = {request->etag, request->range, request->region, request->upload_mark};

    FTK_ASSERT(one == 1);
    for (size_t i = 0; i < sizeof(names) / sizeof(*names); i++) {
        size_t start = strlen(names[i]), end = size;

        if (size >= 5 && memcmp(line, "HTTP/", 5) == 0)
            values[i][0] = '\0';
        if (size < start || strncasecmp(line, names[i], start) != 0)
            continue;
        while (start < end && isspace((unsigned char)line[start]))
            start++;
        while (start < end && isspace((unsigned char)line[end - 1]))
            end--;
        snprintf(values[i], S3_HEADER_BYTES, "%.*s", (int)(end - start), line + start);
    }
    return size;
}

static size_t
reply_add(char *bytes, size_t one, size_t size, void *context)
{
    struct ftk_buffer *reply = context;

    FTK_ASSERT(one == 1);
    if (size > S3_RANGE_BYTES - reply->size)
        return 0;
    ftk_buffer_add(reply, bytes, size);
    return reply->failed ? 0 : size;
}

/* Bytes count as sent once the kernel has them.  On a slow link, a full buffer would take so long
 * to drain that the transfer would seem to have stalled. */
static int
socket_prepare(void *context, curl_socket_t socket, curlsocktype purpose)
{
    (void)context, (void)purpose;
    (void)setsockopt(socket, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(int){UNSENT_BYTES_MAX}, sizeof(int));
    return CURL_SOCKOPT_OK;
}

static ftk_status
attempt_prepare(const struct s3_store *store, struct s3_connection *connection,
                struct s3_request *request, struct curl_slist **headers)
{
    const struct s3_settings *settings = &connection->settings;
    struct ftk_buffer url = {0};
    bool ok;

    s3_bucket_url(settings, store->bucket, &url);
    ftk_buffer_printf(&url, "/");
    if (request->name != NULL) {
        encoded_add(&url, store->prefix, "-._~/");
        encoded_add(&url, request->name, "-._~/");
    }
    ftk_buffer_add(&url, request->query.bytes, request->query.size);
    ftk_buffer_u8(&url, 0);
    ok = !url.failed && !request->query.failed &&
         headers_add(headers, connection, request, (const char *)url.bytes);
    lib.easy_reset(connection->easy);
#define SET(option, value) (ok = ok && lib.easy_setopt(connection->easy, option, value) == CURLE_OK)
    if (request->method[0] == 'P') {
        SET(CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body.size);
        SET(CURLOPT_POSTFIELDS, request->body.size > 0 ? (const char *)request->body.bytes : "");
    }
    if (settings->ca_bundle[0] != '\0') {
        SET(CURLOPT_CAINFO, settings->ca_bundle);
        (void)lib.easy_setopt(connection->easy, CURLOPT_CAPATH, (char *)NULL);
    }
    SET(CURLOPT_URL, (const char *)url.bytes);
    SET(CURLOPT_CUSTOMREQUEST, request->method);
    SET(CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    SET(CURLOPT_HTTPHEADER, *headers);
    SET(CURLOPT_USERAGENT, "kiln");
    SET(CURLOPT_NOSIGNAL, 1L);
    SET(CURLOPT_SOCKOPTFUNCTION, socket_prepare);
    SET(CURLOPT_BUFFERSIZE, 256L << 10);
    SET(CURLOPT_ERRORBUFFER, connection->failure);
    SET(CURLOPT_HEADERFUNCTION, reply_header_note);
    SET(CURLOPT_HEADERDATA, request);
    SET(CURLOPT_WRITEFUNCTION, reply_add);
    SET(CURLOPT_WRITEDATA, &request->reply);
#undef SET
    ftk_buffer_release(&url);
    return ok ? FTK_OK : FTK_FAIL(FTK_NOMEM, "libcurl cannot prepare a signed request");
}

/* ---- one attempt ----------------------------------------------------------------------------- */

/* Run the transfer until it ends, stalls or is canceled. */
static CURLcode
transfer(const struct s3_store *store, struct s3_connection *connection,
         const struct s3_request *request)
{
    uint64_t limit_ms = (uint64_t)store->base.options.stall_ms * (request->slow ? SLOW_FACTOR : 1);
    uint64_t moved_ns = ftk_clock_ns(), extra_ms = 0;
    curl_off_t moved = 0, sent = 0;
    int running;

    if (request->cleanup && limit_ms > CLEANUP_MS)
        limit_ms = CLEANUP_MS;
    while (lib.multi_perform(connection->multi, &running) == CURLM_OK) {
        const CURLMsg *message = lib.multi_info_read(connection->multi, &running);

        if (message != NULL)
            return message->data.result;
        if (!request->cleanup && objects__check_canceled(&store->base) != FTK_OK)
            return CURLE_ABORTED_BY_CALLBACK;
        lib.easy_getinfo(connection->easy, CURLINFO_SIZE_UPLOAD_T, &sent);
        if (!request->cleanup && (size_t)sent == request->body.size)
            extra_ms = request->body.size / FORWARD_BYTES_PER_MS;
        sent += (curl_off_t)request->reply.size;
        if (sent - moved >= (request->slow ? 1 : PROGRESS_BYTES)) {
            moved = sent;
            moved_ns = ftk_clock_ns();
        } else if (ftk_clock_ns() - moved_ns > (limit_ms + extra_ms) * MS) {
            snprintf(connection->failure, sizeof(connection->failure),
                     "the transfer stalled for %.1f s", (double)(limit_ms + extra_ms) / 1000);
            return CURLE_OPERATION_TIMEDOUT;
        }
        if (lib.multi_poll(connection->multi, NULL, 0, POLL_MS, NULL) != CURLM_OK)
            break;
    }
    return CURLE_OUT_OF_MEMORY;
}

/* Whether the text contains a short credential, or SECRET_PART_BYTES of a longer one. */
static bool
reveals(const char *text, const char *credential)
{
    FTK_ASSERT(credential != NULL); /* a missing one is empty */
    size_t size = strlen(credential), part = size < SECRET_PART_BYTES ? size : SECRET_PART_BYTES;

    for (size_t i = 0; part > 0 && i + part <= size; i++)
        if (memmem(text, strlen(text), credential + i, part) != NULL)
            return true;
    return false;
}

/* Text from the server, as one line, if it is safe to print.  Some errors quote the request. */
static void
printable_add(struct ftk_buffer *line, const char *text, const struct s3_settings *settings)
{
    char part[128];

    snprintf(part, sizeof(part), "%s", text != NULL ? text : "");
    for (char *at = part; *at != '\0'; at++)
        *at = *at >= ' ' && *at <= '~' ? *at : ' ';
    if (part[0] != '\0' && !reveals(part, settings->key_id) && !reveals(part, settings->secret) &&
        !reveals(part, settings->token))
        ftk_buffer_printf(line, ": %s", part);
}

static bool
is_among(const char *code, const char *list)
{
    char word[80];

    snprintf(word, sizeof(word), " %s ", code);
    return strstr(list, word) != NULL;
}

/* FTK_IO means that another attempt may succeed. */
static ftk_status
reply_status(const struct s3_request *request, CURLcode result)
{
    long status = request->status;

    if (result == CURLE_ABORTED_BY_CALLBACK)
        return FTK_CANCELED;
    if (result == CURLE_OUT_OF_MEMORY || request->reply.failed)
        return FTK_NOMEM;
    if (result == CURLE_PEER_FAILED_VERIFICATION || result == CURLE_SSL_CACERT_BADFILE ||
        result == CURLE_URL_MALFORMAT)
        return FTK_INVALID;
    if (request->ranged && status == 206 && request->reply.size >= PROGRESS_BYTES)
        return FTK_OK;
    if (result != CURLE_OK)
        return FTK_IO;
    if (is_among(request->code, " NoSuchKey NoSuchUpload "))
        return FTK_NOTFOUND;
    if (status == 507 || is_among(request->code, " QuotaExceeded XMinioAdminBucketQuotaExceeded "))
        return FTK_NOSPACE;
    if (status == 307 || status == 408 || status == 429 || (status >= 500 && status != 501) ||
        is_among(request->code, " BadDigest ConditionalRequestConflict IncompleteBody "
                                "KMS.ThrottlingException OperationAborted RequestTimeout "
                                "ThrottlingException XAmzContentSHA256Mismatch "))
        return FTK_IO;
    if (status >= 300)
        return FTK_INVALID;
    if (request->code[0] != '\0')
        return FTK_IO;
    if (request->root != NULL)
        return s3_xml_find(&request->elements, request->root) != NULL ? FTK_OK : FTK_IO;
    if (request->ranged && status == 206)
        return request->reply.size > 0 ? FTK_OK : FTK_IO;
    return request->etag[0] != '\0' || (request->method[0] == 'D' && request->reply.size == 0)
               ? FTK_OK
               : FTK_IO;
}

static ftk_status
attempt_fail(const struct s3_store *store, const struct s3_connection *connection,
             const struct s3_request *request, CURLcode result, ftk_status rc)
{
    const struct s3_settings *settings = &connection->settings;
    struct ftk_buffer cause = {0};

    if (rc == FTK_CANCELED)
        return FTK_FAIL(rc, "interrupted");
    if (result != CURLE_OK) {
        printable_add(&cause, connection->failure, settings);
        if (cause.size == 0)
            ftk_buffer_printf(&cause, ": %s", lib.easy_strerror(result));
    } else {
        ftk_buffer_printf(&cause, ": HTTP %ld", request->status);
        printable_add(&cause, request->code, settings);
        printable_add(&cause, s3_xml_find(&request->elements, "/Error/Message"), settings);
        if (request->code[0] == '\0' && request->status < 500)
            ftk_buffer_printf(&cause, ", which is not a reply of S3; check the endpoint");
    }
    rc = FTK_FAIL(rc, "cannot %s s3://%s/%.80s%s%s", request->verb, store->bucket, store->prefix,
                  request->name != NULL ? request->name : "",
                  cause.failed ? "" : (const char *)cause.bytes);
    ftk_buffer_release(&cause);
    return rc;
}

static ftk_status
attempt(struct s3_store *store, struct s3_connection *connection, struct s3_request *request)
{
    CURL *easy = connection->easy;
    struct curl_slist *headers = NULL;
    const char *code;
    CURLcode result = CURLE_OUT_OF_MEMORY;
    ftk_status rc;

    ftk_mutex_lock(&store->mutex);
    connection->settings = store->settings;
    ftk_mutex_unlock(&store->mutex);
    ftk_buffer_clear(&request->reply);
    ftk_buffer_clear(&request->elements);
    request->status = 0;
    request->etag[0] = request->range[0] = request->region[0] = request->upload_mark[0] = '\0';
    connection->failure[0] = '\0';
    FTK_TRY(attempt_prepare(store, connection, request, &headers));
    if (lib.multi_add_handle(connection->multi, easy) == CURLM_OK)
        result = transfer(store, connection, request);
    lib.easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &request->status);
    lib.multi_remove_handle(connection->multi, easy);
    if (request->reply.size > 0 && (!request->ranged || request->status >= 300) &&
        s3_xml_parse(ftk_buffer_span(&request->reply), &request->elements) == FTK_NOMEM)
        result = CURLE_OUT_OF_MEMORY;
    code = s3_xml_find(&request->elements, "/Error/Code");
    snprintf(request->code, sizeof(request->code), "%s", code != NULL ? code : "");
    if ((rc = reply_status(request, result)) != FTK_OK)
        rc = attempt_fail(store, connection, request, result, rc);
out:
    lib.slist_free_all(headers);
    return rc;
}

/* ---- retries --------------------------------------------------------------------------------- */

/* Sleep between half and all of `ms`, so that many clients do not retry together. */
static ftk_status
backoff(const struct s3_store *store, uint64_t ms)
{
    uint64_t random;
    ftk_status rc = FTK_OK;

    ftk_random_system(&random, sizeof(random));
    for (uint64_t left = ms - random % (ms / 2), step; left > 0 && rc == FTK_OK; left -= step) {
        step = left < POLL_MS ? left : POLL_MS;
        ftk_clock_sleep_ns(step * MS);
        rc = objects__check_canceled(&store->base);
    }
    return rc;
}

/* Each renewal that fails, or that gives the same credentials, halves the time to the next one. */
static uint64_t
renewal_time(uint64_t expires_ns)
{
    const uint64_t now_ns = ftk_clock_wall_ns();
    const uint64_t half_ns = expires_ns > now_ns ? (expires_ns - now_ns) / 2 : 0;

    return expires_ns - (half_ns < RENEW_MS * MS ? half_ns : RENEW_MS * MS);
}

ftk_status
s3_settings_load(struct s3_store *store)
{
    ftk_status rc = s3_settings_read(&store->base, false, &store->settings);

    for (int runs = 1; rc == FTK_IO && runs < PROCESS_RUNS_MAX; runs++) {
        FTK_TRY(backoff(store, PROCESS_PAUSE_MS));
        rc = s3_settings_read(&store->base, false, &store->settings);
    }
    store->renew_ns = renewal_time(store->settings.expires_ns);
    if (rc == FTK_IO) {
        const struct ftk_error cause = *ftk_error_last();

        rc = FTK_FAIL(FTK_INVALID, "%s; it was run %d times", cause.text, PROCESS_RUNS_MAX);
    }
out:
    return rc;
}

/* Fetch the credentials again from their file or process.  The caller holds renew_mutex. */
static ftk_status
credentials_renew(struct s3_store *store)
{
    struct s3_settings *now = &store->settings, fresh;
    const ftk_status rc = s3_settings_read(&store->base, true, &fresh);

    ftk_mutex_lock(&store->mutex);
    if (rc == FTK_OK) {
        memcpy(now->key_id, fresh.key_id, sizeof(now->key_id));
        memcpy(now->secret, fresh.secret, sizeof(now->secret));
        memcpy(now->token, fresh.token, sizeof(now->token));
        now->expires_ns = fresh.expires_ns;
    }
    store->renew_ns = renewal_time(now->expires_ns);
    ftk_mutex_unlock(&store->mutex);
    return rc;
}

/* Renew credentials that expire soon.  If that fails, they stay in use until they have expired. */
static ftk_status
credentials_check(struct s3_store *store)
{
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&store->renew_mutex);
    if (store->renew_ns != 0 && ftk_clock_wall_ns() >= store->renew_ns)
        rc = credentials_renew(store);
    if (rc != FTK_CANCELED && ftk_clock_wall_ns() < store->settings.expires_ns)
        rc = FTK_OK;
    ftk_mutex_unlock(&store->renew_mutex);
    return rc;
}

/*
 * After a refusal with this status, adopt the region that the server names, and renewed
 * credentials.  Returns FTK_OK if the settings then differ from those of the attempt, FTK_IO if the
 * credential_process has failed, and otherwise the refusal.
 */
static ftk_status
settings_adjust(struct s3_store *store, const struct s3_settings *used,
                const struct s3_request *request, ftk_status refusal)
{
    const char *region = s3_xml_find(&request->elements, "/Error/Region");
    const struct ftk_error error = *ftk_error_last();
    ftk_status renewed;
    bool changed;

    ftk_mutex_lock(&store->renew_mutex);
    renewed = credentials_renew(store);
    ftk_mutex_unlock(&store->renew_mutex);
    region = region != NULL ? region : request->region;
    ftk_mutex_lock(&store->mutex);
    if (s3_region_is_valid(region))
        memcpy(store->settings.region, region, strlen(region) + 1);
    changed = memcmp(&store->settings, used, sizeof(*used)) != 0;
    ftk_mutex_unlock(&store->mutex);
    if (changed)
        return FTK_OK;
    if (renewed == FTK_IO || renewed == FTK_CANCELED)
        return renewed;
    ftk_error_set(&error);
    return refusal;
}

/* One attempt, which is repeated at once while a refusal leads to other settings. */
static ftk_status
adjusted_attempt(struct s3_store *store, struct s3_connection *connection,
                 struct s3_request *request)
{
    ftk_status rc = credentials_check(store);

    for (int adjustments = 0; rc == FTK_OK; adjustments++) {
        rc = attempt(store, connection, request);
        const bool refused =
            (rc == FTK_INVALID && request->status <= 403) || request->status == 307;

        if (!refused || adjustments == ADJUSTMENTS_MAX)
            break;
        rc = settings_adjust(store, &connection->settings, request, rc);
    }
    return rc;
}

ftk_status
s3_send(struct s3_store *store, struct s3_request *request)
{
    const struct objects_options *options = &store->base.options;
    uint64_t pause_ms = BACKOFF_MS_MIN, deadline_ns = 0;
    struct s3_connection *connection;
    ftk_status rc;

    FTK_TRY(connection_take(store, &connection));
    FTK_TRY(body_hash(connection, request));
    if (request->cleanup) {
        rc = attempt(store, connection, request);
        goto out;
    }
    while ((rc = adjusted_attempt(store, connection, request)) != FTK_OK) {
        if (deadline_ns == 0)
            deadline_ns =
                ftk_clock_ns() + (store->has_served ? options->resume_ms : options->retry_ms) * MS;
        if (rc != FTK_IO || ftk_clock_ns() + pause_ms * MS > deadline_ns)
            break;
        FTK_TRY(backoff(store, pause_ms));
        pause_ms = 2 * pause_ms < BACKOFF_MS_MAX ? 2 * pause_ms : BACKOFF_MS_MAX;
    }
    if (rc == FTK_OK)
        store->has_served = true;
out:
    if (connection != NULL) {
        ftk_mutex_lock(&store->mutex);
        connection->next = store->idle;
        store->idle = connection;
        ftk_mutex_unlock(&store->mutex);
    }
    return rc;
}
