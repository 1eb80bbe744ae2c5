/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/net/net_credentials.c -- see net_credentials.h. */
#include "protocol/net/net_credentials.h"

#include <errno.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/checksum.h"
#include "ftk/text_file.h"

static const char *
given_or(const char *given, const char *variable)
{
    const char *value = given != NULL ? given : getenv(variable);

    return value != NULL && value[0] != 0 ? value : NULL;
}

static bool
is_regular(const char *path)
{
    struct stat status;

    return stat(path, &status) == 0 && S_ISREG(status.st_mode);
}

/*
 * Store the absolute path, because the program may change its directory.  Links stay unresolved,
 * because replacing a link is a common way to replace a file.  Returns false for a pipe, which can
 * be read only once, and for a descriptor, whose number may be reused for another file.
 */
static bool
path_keep(const char *path, char kept[static PATH_MAX])
{
    static const char *const descriptors[] = {"/dev/fd/", "/dev/stdin", "/proc/"};
    bool keeps = is_regular(path) && (path[0] == '/' || getcwd(kept, PATH_MAX) != NULL);
    size_t size = keeps && path[0] != '/' ? strlen(kept) : 0;

    for (size_t i = 0; i < sizeof(descriptors) / sizeof(descriptors[0]); i++)
        keeps &= strncmp(path, descriptors[i], strlen(descriptors[i])) != 0;
    keeps = keeps && (size_t)snprintf(kept + size, PATH_MAX - size, "%s%s", size > 0 ? "/" : "",
                                      path) < PATH_MAX - size;
    if (!keeps)
        kept[0] = 0;
    return keeps;
}

/* Contents are compared, because timestamps are too coarse.  0: a file cannot be read. */
static uint64_t
tls_checksum(const struct net_credentials *credentials)
{
    uint64_t checksum = 0;

    for (size_t i = 0; i < 3 && credentials->tls_paths[i][0] != 0; i++) {
        const char *path = credentials->tls_paths[i];
        FILE *file = is_regular(path) ? fopen(path, "re") : NULL;
        uint8_t bytes[4096];

        if (file == NULL)
            return 0;
        while (!feof(file) && !ferror(file))
            checksum = ftk_checksum(bytes, fread(bytes, 1, sizeof(bytes), file), checksum) | 1;
        fclose(file);
    }
    return checksum;
}

static ftk_status
tls_load(const struct net_tls_files *files, struct net_credentials *credentials)
{
    const char *const paths[] = {files->ca, files->certificate, files->key};

    for (size_t i = 0; i < 3; i++)
        if (paths[i] != NULL && !path_keep(paths[i], credentials->tls_paths[i]))
            credentials->tls_paths[0][0] = 0;
    credentials->tls_checksum = tls_checksum(credentials);
    return net_tls_context(files, &credentials->tls);
}

/* A missing file is not named, because a user may have given the password in its place. */
static ftk_status
password_read(const char *path, struct net_credentials *credentials)
{
    ftk_status rc = ftk_text_file_first_line(path, credentials->password, NET_PASSWORD_MAX);

    if (rc != FTK_OK && access(path, F_OK) != 0)
        return FTK_FAIL_OS(rc, errno, "--password-file or KILN_PASSWORD_FILE must name a file: %s",
                           strerror(errno));
    return rc;
}

static struct net_client_options
login_apply(struct net_client_options options)
{
    bool has_password = options.password != NULL || options.password_file != NULL;

    if (options.login == NULL)
        return options;
    if (options.user == NULL && options.login->user[0] != 0)
        options.user = options.login->user;
    if (!has_password && options.login->password[0] != 0)
        options.password = options.login->password;
    return options;
}

ftk_status
net_credentials_load(const struct net_client_options *given, struct net_credentials *credentials)
{
    const struct net_client_options applied = login_apply(*given), *options = &applied;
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
        FTK_TRY(password_read(path, credentials));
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
        rc = tls_load(&files, credentials);
    if (path != NULL)
        (void)path_keep(path, credentials->password_path);
out:
    return rc;
}

bool
net_credentials_refresh(struct net_credentials *credentials)
{
    bool has_key = credentials->tls_paths[2][0] != 0, changed = false;
    const struct net_tls_files files = {credentials->tls_paths[0],
                                        has_key ? credentials->tls_paths[1] : NULL,
                                        has_key ? credentials->tls_paths[2] : NULL};
    uint64_t checksum = tls_checksum(credentials);
    char password[NET_PASSWORD_MAX];
    SSL_CTX *tls;

    if (checksum != 0 && checksum != credentials->tls_checksum &&
        net_tls_context(&files, &tls) == FTK_OK) {
        SSL_CTX_free(credentials->tls);
        credentials->tls = tls;
        credentials->tls_checksum = checksum;
        changed = true;
    }
    if (credentials->password_path[0] != 0 && is_regular(credentials->password_path) &&
        ftk_text_file_first_line(credentials->password_path, password, sizeof(password)) ==
            FTK_OK) {
        changed |= strcmp(password, credentials->password) != 0;
        snprintf(credentials->password, NET_PASSWORD_MAX, "%s", password);
    }
    OPENSSL_cleanse(password, sizeof(password));
    return changed;
}

static void
tls_release(SSL_CTX *tls)
{
    if (tls != NULL && net_tls_is_running())
        SSL_CTX_free(tls);
}

void
net_credentials_copy(struct net_credentials *to, const struct net_credentials *from)
{
    if (from->tls != NULL)
        SSL_CTX_up_ref(from->tls);
    tls_release(to->tls);
    *to = *from;
}

void
net_credentials_release(struct net_credentials *credentials)
{
    tls_release(credentials->tls);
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
