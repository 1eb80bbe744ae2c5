/* SPDX-License-Identifier: Apache-2.0 */
/* What a client presents to a node: a mock with mutual TLS records it, and refuses the password. */
#include <arpa/inet.h>
#include <openssl/ssl.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "ftk/thread.h"
#include "kiln_client.h"
#include "protocol/net/net_certificates.h"
#include "protocol/net/net_tls.h"
#include "tests/support/test.h"

enum { THREADS = 24, REJECTIONS = 3 /* until a call fails */ };

static struct {
    struct ftk_thread thread;
    struct ftk_mutex mutex;
    int listener;
    SSL_CTX *tls;
    unsigned turned_away; /* connections that it has yet to refuse, as a full node does */
    unsigned greetings;
    char greeting[256], name[64]; /* the last */
} node;

static kiln_client *client;

static void
serve(void *context)
{
    (void)context;
    for (int fd; (fd = accept(node.listener, NULL, NULL)) >= 0; close(fd)) {
        const char *reply = "-NOAUTH no\r\n-WRONGPASS no\r\n", *name;
        char bytes[sizeof(node.greeting)] = "";
        bool greeted;
        SSL *ssl;

        ftk_mutex_lock(&node.mutex);
        ssl = SSL_new(node.tls);
        ftk_mutex_unlock(&node.mutex);
        SSL_set_fd(ssl, fd);
        net_tls_accept_from(ssl, NET_TLS_CLIENTS);
        greeted = SSL_read(ssl, bytes, sizeof(bytes) - 1) > 0;
        name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
        ftk_mutex_lock(&node.mutex);
        snprintf(node.name, sizeof(node.name), "%s", name != NULL ? name : "");
        memcpy(node.greeting, bytes, sizeof(bytes));
        node.greetings += greeted;
        if (greeted && node.turned_away > 0 && node.turned_away-- > 0)
            reply = "-ERR too many\r\n";
        ftk_mutex_unlock(&node.mutex);
        if (greeted)
            SSL_write(ssl, reply, (int)strlen(reply));
        SSL_free(ssl);
    }
}

static void
file_write(const char *name, const char *text)
{
    FILE *file = fopen(test_path(name), "w");

    REQUIRE(file != NULL && fputs(text, file) >= 0 && fclose(file) == 0);
}

/* Replace the CA and the certificate, which the node and the client share. */
static void
certificates_renew(const char *host)
{
    static const char *const files[] = {"ca.pem", "ca.key", "own.pem", "own.key"};
    struct net_identity ca, own;

    for (size_t i = 0; i < 4; i++)
        (void)unlink(test_path(files[i]));
    REQUIRE_OK(net_identity_create(NULL, &(struct net_subject){"ca", NULL, 1}, &ca));
    REQUIRE_OK(net_identity_create(&ca, &(struct net_subject){"own", host, 1}, &own));
    REQUIRE_OK(net_identity_write(&ca, test_path("ca")));
    REQUIRE_OK(net_identity_write(&own, test_path("own")));
    net_identity_release(&ca);
    net_identity_release(&own);
    ftk_mutex_lock(&node.mutex);
    SSL_CTX_free(node.tls);
    REQUIRE_OK(net_tls_context(
        &(struct net_tls_files){test_path("ca.pem"), test_path("own.pem"), test_path("own.key")},
        &node.tls));
    ftk_mutex_unlock(&node.mutex);
}

/* The client gets relative paths, and the program then leaves that directory. */
static void
begin(const char *host)
{
    const kiln_client_options options = {.size = sizeof(options),
                                         .timeout_ms = 60000,
                                         .tls_ca = "ca.pem",
                                         .tls_cert = "own.pem",
                                         .tls_key = "own.key",
                                         .password_file = "password"};
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof(address);
    char url[100], home[4096];

    signal(SIGPIPE, SIG_IGN);
    memset(&node, 0, sizeof(node));
    ftk_mutex_init(&node.mutex);
    certificates_renew(host);
    file_write("password", "first\n");
    node.listener = socket(AF_INET, SOCK_STREAM, 0);
    REQUIRE(bind(node.listener, (struct sockaddr *)&address, size) == 0 &&
            listen(node.listener, THREADS) == 0 &&
            getsockname(node.listener, (struct sockaddr *)&address, &size) == 0);
    REQUIRE_OK(ftk_thread_start(&node.thread, "node", serve, NULL));
    snprintf(url, sizeof(url), "kiln://%s:%d/shop", host, ntohs(address.sin_port));
    REQUIRE(getcwd(home, sizeof(home)) != NULL && chdir(test_path(".")) == 0);
    REQUIRE_OK(kiln_client_open(url, &options, &client));
    REQUIRE(chdir(home) == 0);
}

static void
end(void)
{
    kiln_client_close(client);
    shutdown(node.listener, SHUT_RDWR);
    ftk_thread_join(&node.thread);
    close(node.listener);
    SSL_CTX_free(node.tls);
    ftk_mutex_release(&node.mutex);
}

static void
call(void *rejected_out)
{
    *(bool *)rejected_out = kiln_client_create(client, 0, 0) == KILN_INVALID &&
                            strstr(kiln_client_error()->text, "rejected the password") != NULL;
}

/* Does the client pass the handshake, and then send this password? */
static bool
presents(const char *password)
{
    bool good;

    call(&good);
    ftk_mutex_lock(&node.mutex);
    good &= strstr(node.greeting, password) != NULL;
    ftk_mutex_unlock(&node.mutex);
    return good;
}

static void
replaced_files_are_read_again(void)
{
    begin("127.0.0.1");
    CHECK(presents("first"));
    certificates_renew("127.0.0.1");
    CHECK(presents("first"));
    file_write("password", "later\n");
    CHECK(presents("later"));
    end();
}

static void
unusable_files_leave_the_last_good_ones(void)
{
    begin("127.0.0.1");
    certificates_renew("127.0.0.1");
    CHECK(presents("first"));
    CHECK(rename(test_path("ca.key"), test_path("own.key")) == 0); /* of another certificate */
    file_write("password", "");
    CHECK(presents("first"));
    file_write("ca.pem", "-----BEGIN CERTIFICATE-----\nMIIB");
    CHECK(presents("first"));
    CHECK(unlink(test_path("ca.pem")) == 0 && unlink(test_path("password")) == 0);
    CHECK(presents("first"));
    certificates_renew("127.0.0.1");
    CHECK(presents("first"));
    end();
}

static void
only_a_host_name_is_sent_as_the_server_name(void)
{
    for (int named = 0; named < 2; named++) {
        begin(named ? "localhost" : "127.0.0.1");
        CHECK(presents("first"));
        end();
        CHECK_STR(node.name, named ? "localhost" : "");
    }
}

static void
full_node_is_tried_again(void)
{
    begin("127.0.0.1");
    ftk_mutex_lock(&node.mutex);
    node.turned_away = 2 * REJECTIONS;
    ftk_mutex_unlock(&node.mutex);
    CHECK(presents("first"));
    end();
    CHECK_EQ(node.turned_away, 0);
}

/* The mock is held back until all have begun, or a slow machine would run them one by one. */
static void
threads_share_new_files_and_a_rejection(void)
{
    struct ftk_thread threads[THREADS];
    bool rejected[THREADS];

    begin("127.0.0.1");
    certificates_renew("127.0.0.1");
    ftk_mutex_lock(&node.mutex);
    for (size_t i = 0; i < THREADS; i++)
        REQUIRE_OK(ftk_thread_start(&threads[i], "caller", call, &rejected[i]));
    usleep(200000);
    ftk_mutex_unlock(&node.mutex);
    for (size_t i = 0; i < THREADS; i++) {
        ftk_thread_join(&threads[i]);
        CHECK(rejected[i]);
    }
    end();
    CHECK_MSG(node.greetings < THREADS * REJECTIONS, "%u greetings", node.greetings);
}

TEST_MAIN("client_credentials", TEST(replaced_files_are_read_again),
          TEST(unusable_files_leave_the_last_good_ones),
          TEST(only_a_host_name_is_sent_as_the_server_name), TEST(full_node_is_tried_again),
          TEST(threads_share_new_files_and_a_rejection))
