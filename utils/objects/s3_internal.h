/* SPDX-License-Identifier: Apache-2.0 */
/* utils/objects/s3_internal.h -- the settings, requests and replies of an S3 store. */
#ifndef UTILS_S3_INTERNAL_H
#define UTILS_S3_INTERNAL_H

#include <jansson.h>

#include "ftk/thread.h"
#include "utils/objects/objects_internal.h"

/* ---- s3_settings.c --------------------------------------------------------------------------- */

enum { S3_TEXT_BYTES = 1024, S3_TOKEN_BYTES = 16384 };

/* Strings; an empty one is not set. */
struct s3_settings {
    char key_id[S3_TEXT_BYTES], secret[S3_TEXT_BYTES], token[S3_TOKEN_BYTES];
    char region[64], endpoint[S3_TEXT_BYTES], ca_bundle[S3_TEXT_BYTES], addressing[16];
    char encryption[32], kms_key[S3_TEXT_BYTES]; /* of new objects, by the server */
    uint64_t expires_ns; /* when the credentials expire, by the wall clock; 0: never */
};

/* Read the environment and the AWS files.  With `again`, a file that is a pipe is not read.
 * Returns FTK_INVALID, FTK_NOMEM, FTK_CANCELED, or FTK_IO if the credential_process failed. */
ftk_status s3_settings_read(const struct objects *store, bool again,
                            struct s3_settings *settings_out);
bool s3_region_is_valid(const char *region);
/* Append the URL of the bucket, without a final slash. */
void s3_bucket_url(const struct s3_settings *settings, const char *bucket, struct ftk_buffer *url);

/* ---- s3_process.c ---------------------------------------------------------------------------- */

/* Run a credential_process with the shell.  Release the reply also after an error.
 * Returns FTK_IO, FTK_CANCELED or FTK_NOMEM. */
ftk_status s3_process_run(const struct objects *store, char *command, json_t **reply_out);

/* ---- s3_sign.c ------------------------------------------------------------------------------- */

enum { S3_SHA256_BYTES = 2 * 32 + 1 };

struct s3_header {
    const char *name, *value; /* one with an empty value is neither signed nor sent */
};

struct s3_signing {
    const char *method;
    const char *target; /* the path and the sorted query, both encoded canonically */
    const char *time;   /* as in x-amz-date */
    const char *body_sha256;
    struct s3_header *headers; /* s3_sign sorts them */
    size_t header_count;
};

/* Both return false if memory is short.  s3_sign appends the value of the Authorization header. */
bool s3_sha256(struct ftk_span bytes, char text_out[S3_SHA256_BYTES]);
bool s3_sign(const struct s3_settings *settings, const struct s3_signing *signing,
             struct ftk_buffer *authorization_out);

/* ---- s3_xml.c -------------------------------------------------------------------------------- */

/* Returns FTK_UNSUPPORTED if Expat is not installed. */
ftk_status s3_xml_load(void);
/* Flatten a document into a path and a text for each element, in the order of the end tags.  A path
 * is like "/Error/Code".  Returns FTK_CORRUPT, with no elements, or FTK_NOMEM. */
ftk_status s3_xml_parse(struct ftk_span document, struct ftk_buffer *elements_out);

struct s3_element {
    const char *path, *text;
};
/* Advance an element that starts as all zero.  Returns false at the end. */
bool s3_xml_next(const struct ftk_buffer *elements, struct s3_element *element);
/* The text of the first element with this path, or NULL. */
const char *s3_xml_find(const struct ftk_buffer *elements, const char *path);

/* ---- s3_request.c ---------------------------------------------------------------------------- */

enum { S3_RANGE_BYTES = 8 << 20, S3_HEADER_BYTES = 256 };

/* What the server does with If-None-Match. */
enum s3_conditions { S3_UNTESTED, S3_DOUBTED, S3_OBEYED, S3_REFUSED };

struct s3_store {
    struct objects base;
    char bucket[256];
    char prefix[S3_TEXT_BYTES]; /* empty, or it ends with '/' */
    _Atomic enum s3_conditions conditions;
    atomic_bool has_served;       /* a request has succeeded */
    struct ftk_mutex renew_mutex; /* a change of the credentials or renew_ns takes both mutexes */
    struct ftk_mutex mutex;       /* guards the rest */
    struct s3_settings settings;
    uint64_t renew_ns; /* when to renew the credentials, by the wall clock; 0: never */
    struct s3_connection *idle;
};

/* The caller zeroes it, sets the first part, and ends with s3_request_release. */
struct s3_request {
    const char *verb; /* for messages, such as "read" */
    const char *method;
    const char *name;        /* of the object; NULL: the bucket */
    struct ftk_buffer query; /* see s3_query_add */
    struct s3_header header; /* one more header, if it has a name */
    struct ftk_span body;
    const char *root; /* a successful reply is XML with this root path; or NULL */
    bool creates;     /* it begins an object, so it names the encryption */
    bool ranged;      /* the reply is data, and a part of it is a success */
    bool slow;        /* the server may work for long before it replies */
    bool cleanup;     /* make one short attempt, also after a cancellation */

    long status; /* of HTTP; 0 if no reply arrived */
    struct ftk_buffer reply, elements;
    char code[64]; /* of an error, such as "NoSuchKey" */
    char etag[S3_HEADER_BYTES], range[S3_HEADER_BYTES], region[S3_HEADER_BYTES];
    char upload_mark[S3_HEADER_BYTES];
};

/* The metadata that tells which multipart upload created an object. */
#define S3_UPLOAD_MARK "x-amz-meta-kiln-upload"

/* Returns FTK_UNSUPPORTED if libcurl is not installed or too old. */
ftk_status s3_curl_load(void);
/* Read the settings of a new store.  A credential_process that fails is run again a few times.
 * Returns FTK_INVALID, FTK_CANCELED or FTK_NOMEM. */
ftk_status s3_settings_load(struct s3_store *store);
/* Add a parameter.  Add them in strcmp order, because the query is signed as it is. */
void s3_query_add(struct s3_request *request, const char *name, const char *value);
/* Send the request until it succeeds or fails for good.  Returns the errors of objects.h, and
 * FTK_NOTFOUND for a missing object or upload. */
ftk_status s3_send(struct s3_store *store, struct s3_request *request);
void s3_request_release(struct s3_request *request);
void s3_connections_close(struct s3_store *store);

#endif
