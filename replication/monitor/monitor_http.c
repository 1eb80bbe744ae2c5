/* SPDX-License-Identifier: Apache-2.0 */
/* replication/monitor/monitor_http.c -- the paths that the monitor serves, with libmicrohttpd. */
#include <errno.h>
#include <microhttpd.h>
#include <netdb.h>
#include <string.h>
#include <unistd.h>

#include "ftk/json.h"
#include "replication/host/kilnd_address.h"
#include "replication/monitor/monitor_http_internal.h"

enum { CONNECTIONS_MAX = 32, IDLE_SECONDS = 30, REQUEST_BYTES = 16 << 10 };

/* The text of a file of this folder, with a terminating zero. */
#define EMBED(name, file)                                                                          \
    __asm__(".pushsection .rodata\n" #name ":\n.incbin \"replication/monitor/" file                \
            "\"\n.byte 0\n.popsection");                                                           \
    extern const char(name)[] __attribute__((visibility("hidden")))

EMBED(monitor_page, "status_page.html");
EMBED(monitor_style, "status_page.css");
EMBED(monitor_script, "status_page.js");

#define TEXT "text/plain; charset=utf-8"

static int
json_add(const char *bytes, size_t size, void *body)
{
    ftk_buffer_add(body, bytes, size);
    return 0;
}

static unsigned
status_write(const struct monitor_snapshot *snapshot, struct ftk_buffer *body)
{
    static const char *const counts[] = {"transactions_open", "transactions_waiting"};
    json_t *status = json_copy(snapshot->status);
    double count;

    for (size_t i = 0; i < sizeof(counts) / sizeof(*counts); i++)
        if (monitor__info_number(ftk_buffer_span(&snapshot->info), counts[i], &count))
            ftk_json_set(&status, counts[i], json_integer((json_int_t)count));
    ftk_json_set(&status, "time_ms", ftk_json_count(snapshot->ms));
    ftk_json_set(&status, "rates", monitor__history_json(&snapshot->history));
    if (status == NULL ||
        json_dump_callback(status, json_add, body, JSON_COMPACT | JSON_REAL_PRECISION(6)) != 0)
        body->failed = true;
    json_decref(status);
    return MHD_HTTP_OK;
}

static unsigned
metrics_write(const struct monitor_snapshot *snapshot, struct ftk_buffer *body)
{
    monitor__metrics_write(snapshot, body);
    return MHD_HTTP_OK;
}

static bool
info_is_set(const struct monitor_snapshot *snapshot, const char *name)
{
    double number;

    return monitor__info_number(ftk_buffer_span(&snapshot->info), name, &number) && number != 0;
}

static unsigned
health_write(const struct monitor_snapshot *snapshot, struct ftk_buffer *body)
{
    const json_t *behind = json_object_get(snapshot->status, "behind"), *replica;
    const char *fault = NULL;
    size_t n;

    if (info_is_set(snapshot, "tls_certificate_expired"))
        fault = "this node's TLS certificate or its CA has expired: replace it, and send SIGHUP";
    else if (json_integer_value(json_object_get(snapshot->status, "node")) == 0)
        fault = "this node is not a member of a cluster";
    else if (json_integer_value(json_object_get(snapshot->status, "leader")) == 0)
        fault = "this node knows no leader of the cluster";
    else if (info_is_set(snapshot, "admits_nobody"))
        fault = "this node admits no client: it needs --password-file, or the cluster a user";
    else if (info_is_set(snapshot, "log_stalled"))
        fault = "this node cannot write to its disk";
    else if (json_array_size(behind) > 0)
        fault = "this node has replicas that are not up to date";
    ftk_buffer_printf(body, "%s\n", fault != NULL ? fault : "ok");
    json_array_foreach (behind, n, replica) {
        const char *name = json_string_value(json_object_get(replica, "name"));

        if (strcmp(name, "*") != 0)
            ftk_buffer_printf(body, "%s: %s\n", name,
                              json_string_value(json_object_get(replica, "state")));
    }
    return fault != NULL ? MHD_HTTP_SERVICE_UNAVAILABLE : MHD_HTTP_OK;
}

static const struct route {
    const char *path, *type;
    const char *text; /* or else `write` makes the body, and returns the HTTP status */
    unsigned (*write)(const struct monitor_snapshot *snapshot, struct ftk_buffer *body);
    bool is_public; /* rule 5 */
} routes[] = {
    {"/", "text/html; charset=utf-8", monitor_page, NULL, false},
    {"/status.css", "text/css; charset=utf-8", monitor_style, NULL, false},
    {"/status.js", "text/javascript; charset=utf-8", monitor_script, NULL, false},
    {"/status.json", "application/json", NULL, status_write, false},
    {"/metrics", "text/plain; version=0.0.4; charset=utf-8", NULL, metrics_write, true},
    {"/health", TEXT, NULL, health_write, true},
};

static enum MHD_Result
respond(struct MHD_Connection *connection, unsigned code, const char *type, struct ftk_span body)
{
    const char *const headers[][2] = {
        {"Content-Type", type},
        {"Allow", "GET, HEAD"},
        {"Cache-Control", "no-store"},
        {"X-Content-Type-Options", "nosniff"},
        {"Content-Security-Policy", "default-src 'self'; img-src data:"},
    };
    struct MHD_Response *response = MHD_create_response_from_buffer(
        body.size, (void *)(uintptr_t)body.bytes, MHD_RESPMEM_MUST_COPY);
    enum MHD_Result result = response != NULL ? MHD_YES : MHD_NO;

    for (size_t i = 0; result == MHD_YES && i < sizeof(headers) / sizeof(*headers); i++)
        result = MHD_add_response_header(response, headers[i][0], headers[i][1]);
    if (result == MHD_YES)
        result = MHD_queue_response(connection, code, response);
    if (response != NULL)
        MHD_destroy_response(response);
    return result;
}

static enum MHD_Result
respond_text(struct MHD_Connection *connection, unsigned code, const char *type, const char *text)
{
    return respond(connection, code, type, (struct ftk_span){(const uint8_t *)text, strlen(text)});
}

static bool
is_from_loopback(struct MHD_Connection *connection)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD);
    struct sockaddr_storage name = {0};
    socklen_t size = sizeof(name);

    return info != NULL && getpeername(info->connect_fd, (struct sockaddr *)&name, &size) == 0 &&
           kilnd_sockaddr_is_loopback(&name);
}

static enum MHD_Result
route_serve(struct monitor *monitor, const struct route *route, struct MHD_Connection *connection)
{
    const struct monitor_snapshot *snapshot;
    struct ftk_buffer body = {0};
    enum MHD_Result result;
    unsigned code;

    if (!route->is_public && !monitor->options.insecure && !is_from_loopback(connection))
        return respond_text(connection, MHD_HTTP_FORBIDDEN, TEXT,
                            "the status is served only on loopback: use an SSH tunnel or kiln "
                            "cluster status; /metrics and /health are served here\n");
    if (route->text != NULL)
        return respond_text(connection, MHD_HTTP_OK, route->type, route->text);
    if ((snapshot = monitor__snapshot(monitor)) == NULL)
        return respond_text(connection, MHD_HTTP_SERVICE_UNAVAILABLE, TEXT,
                            "the node is starting, stopping or overloaded\n");
    code = route->write(snapshot, &body);
    result = body.failed
                 ? respond_text(connection, MHD_HTTP_SERVICE_UNAVAILABLE, TEXT, "out of memory\n")
                 : respond(connection, code, route->type, ftk_buffer_span(&body));
    ftk_buffer_release(&body);
    return result;
}

static enum MHD_Result
request_serve(void *monitor, struct MHD_Connection *connection, const char *path,
              const char *method)
{
    if (strcmp(method, MHD_HTTP_METHOD_GET) != 0 && strcmp(method, MHD_HTTP_METHOD_HEAD) != 0)
        return respond_text(connection, MHD_HTTP_METHOD_NOT_ALLOWED, TEXT,
                            "only GET and HEAD are allowed\n");
    for (size_t i = 0; i < sizeof(routes) / sizeof(*routes); i++) {
        if (strcmp(path, routes[i].path) == 0)
            return route_serve(monitor, &routes[i], connection);
    }
    return respond_text(connection, MHD_HTTP_NOT_FOUND, TEXT,
                        "no such path: try /, /metrics, /health or /status.json\n");
}

/* NOLINTBEGIN(readability-non-const-parameter) */
static enum MHD_Result
on_request(void *monitor, struct MHD_Connection *connection, const char *path, const char *method,
           const char *version, const char *upload, size_t *upload_size, void **state)
{
    (void)version;
    (void)upload;
    (void)upload_size;
    (void)state;
    return request_serve(monitor, connection, path, method);
}
/* NOLINTEND(readability-non-const-parameter) */

/* Returns 0 or an errno. */
static int
socket_listen(const struct addrinfo *address, int *socket_out)
{
    int descriptor = socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    int on = 1, error = 0;

    if (descriptor < 0)
        return errno;
    if (setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
        bind(descriptor, address->ai_addr, address->ai_addrlen) != 0 ||
        listen(descriptor, CONNECTIONS_MAX) != 0) {
        error = errno;
        close(descriptor);
        return error;
    }
    *socket_out = descriptor;
    return 0;
}

/* On the first address of the name that this machine has. */
static ftk_status
listener_open(const struct monitor_options *options, int *socket_out)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    struct kilnd_address address;
    struct addrinfo *addresses;
    int error;

    if (!kilnd_address_parse(options->listen, &address))
        return FTK_FAIL(FTK_INVALID, "cannot listen on %s: it is not an address", options->listen);
    if ((error = getaddrinfo(address.host, address.port, &hints, &addresses)) != 0)
        return FTK_FAIL(FTK_INVALID, "cannot listen on %s: %s", options->listen,
                        gai_strerror(error));
    error = EADDRNOTAVAIL;
    for (const struct addrinfo *at = addresses;
         at != NULL && (error == EADDRNOTAVAIL || error == EAFNOSUPPORT); at = at->ai_next)
        error = socket_listen(at, socket_out);
    freeaddrinfo(addresses);
    if (error != 0)
        return FTK_FAIL_OS(error == EADDRINUSE ? FTK_INUSE : FTK_IO, error,
                           "cannot listen on %s: %s", options->listen, strerror(error));
    return FTK_OK;
}

ftk_status
monitor__http_start(struct monitor *monitor)
{
    int listener = -1;
    ftk_status rc;

    FTK_TRY(listener_open(&monitor->options, &listener));
    monitor->daemon = MHD_start_daemon(
        MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC, 0, NULL, NULL, on_request, monitor,
        MHD_OPTION_LISTEN_SOCKET, listener, MHD_OPTION_CONNECTION_LIMIT, (unsigned)CONNECTIONS_MAX,
        MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)IDLE_SECONDS, MHD_OPTION_CONNECTION_MEMORY_LIMIT,
        (size_t)REQUEST_BYTES, MHD_OPTION_END);
    if (monitor->daemon == NULL)
        FTK_TRY(FTK_FAIL(FTK_IO, "cannot start the HTTP server on %s", monitor->options.listen));
    ftk_log(monitor->options.log, FTK_LOG_INFO, "the status page is at http://%s/",
            monitor->options.listen);
out:
    return rc;
}

void
monitor__http_stop(struct monitor *monitor)
{
    if (monitor->daemon != NULL)
        MHD_stop_daemon(monitor->daemon);
}
