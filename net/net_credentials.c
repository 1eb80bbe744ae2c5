/* SPDX-License-Identifier: Apache-2.0 */
/* net/net_credentials.c -- see net_credentials.h. */
#include "net/net_credentials.h"

#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/text_file.h"

static const char *
given_or(const char *given, const char *variable)
{
    const char *value = given != NULL ? given : getenv(variable);

    return value != NULL && value[0] != 0 ? value : NULL;
}

ftk_status
net_credentials_load(const struct net_client_options *options, struct net_credentials *credentials)
{
    const struct net_tls_files files = {given_or(options->tls.ca, "KILN_TLS_CA"),
                                        given_or(options->tls.certificate, "KILN_TLS_CERT"),
                                        given_or(options->tls.key, "KILN_TLS_KEY")};
    const char *path =
        options->password != NULL ? NULL : given_or(options->password_file, "KILN_PASSWORD_FILE");
    const char *password = given_or(options->password, "KILN_PASSWORD");
    ftk_status rc = FTK_OK;

    *credentials = (struct net_credentials){.user = given_or(options->user, "KILN_USER"),
                                            .has_password = path != NULL || password != NULL};
    if (path != NULL)
        FTK_TRY(ftk_text_file_first_line(path, credentials->password, NET_PASSWORD_MAX));
    else if (password != NULL &&
             snprintf(credentials->password, NET_PASSWORD_MAX, "%s", password) >= NET_PASSWORD_MAX)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "%s exceeds %d bytes",
                         options->password != NULL ? "the password" : "KILN_PASSWORD",
                         NET_PASSWORD_MAX - 1));
    if (credentials->user != NULL && !credentials->has_password)
        FTK_TRY(FTK_FAIL(FTK_INVALID,
                         "user %s needs a password: use --password-file or set KILN_PASSWORD",
                         credentials->user));
    if (files.ca != NULL || files.certificate != NULL || files.key != NULL)
        rc = net_tls_context(&files, &credentials->tls);
out:
    return rc;
}

void
net_credentials_release(struct net_credentials *credentials)
{
    SSL_CTX_free(credentials->tls);
    OPENSSL_cleanse(credentials, sizeof(*credentials));
}

ftk_status
net_address_split(const char *address, char host[NET_ADDRESS_MAX], int *port_out)
{
    const char *colon = strrchr(address, ':');
    size_t size = colon != NULL ? (size_t)(colon - address) : 0;
    char *end = NULL;
    long port = size > 0 && colon[1] >= '0' && colon[1] <= '9' ? strtol(colon + 1, &end, 10) : 0;

    *port_out = 0;
    if (strncmp(address, "kiln://", strlen("kiln://")) == 0)
        return FTK_FAIL(FTK_INVALID, "\"%s\": give only HOST:PORT here, without kiln://", address);
    if (port < 1 || port > 65535 || *end != 0 || strlen(address) >= NET_ADDRESS_MAX)
        return FTK_FAIL(FTK_INVALID, "\"%s\" is not an address such as 127.0.0.1:7379", address);
    if (size > 2 && address[0] == '[' && address[size - 1] == ']') {
        address++;
        size -= 2;
    }
    memcpy(host, address, size);
    host[size] = 0;
    *port_out = (int)port;
    return FTK_OK;
}

static bool
begins(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

ftk_status
net_auth_check(const char *address, const char *user, const char *error)
{
    /* A node that waits to join has no users yet, and gives its identity to anyone. */
    if (error == NULL || begins(error, "NOTMEMBER"))
        return FTK_OK;
    if (begins(error, "WRONGPASS"))
        return FTK_FAIL(FTK_INVALID, "%s rejected the %spassword", address,
                        user != NULL ? "user or the " : "");
    if (user == NULL && begins(error, "ERR AUTH <password> called without"))
        return FTK_FAIL(FTK_INVALID,
                        "%s has no default password: give --user or KILN_USER, or no password if "
                        "the cluster has no users",
                        address);
    if (begins(error, "TRYAGAIN") || begins(error, "CLUSTERDOWN") ||
        begins(error, "ERR max number of clients"))
        return FTK_FAIL(FTK_IO, "%s: %s", address, error);
    if (begins(error, "ERR unknown command"))
        return FTK_FAIL(FTK_INVALID, "%s is not the client address of a kilnd", address);
    return FTK_FAIL(FTK_INVALID, "%s: %s", address, error);
}
