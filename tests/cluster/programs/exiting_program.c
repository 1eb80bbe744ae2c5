/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A program that works in main, and again in an exit handler that it has registered before.
 *
 *   exiting_program passphrase|key|tls TARGET [after-openssl]
 *
 * With after-openssl, the program uses OpenSSL itself before kiln does.  Each step prints a line.
 */
#include <kiln_client.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static kiln_secret secret = KILN_SECRET_INIT;
static kiln_client_options options = KILN_CLIENT_OPTIONS_INIT;
static const char *target;
static kiln_client *kept; /* from main to the exit handler */

/* The write also loads libzstd. */
static void
write_once(const char *step, kiln_client **client_inout)
{
    const char *const words[] = {"KEYPUT", "notes", "k", step, "KEYCOMPRESS", "notes", "ON"};
    kiln_client_batch *batch = NULL;
    kiln_reply *reply = NULL;
    kiln_status status = KILN_OK;

    if (*client_inout == NULL)
        status = kiln_client_open(target, &options, client_inout);
    if (status == KILN_OK)
        status = kiln_client_batch_new(&batch);
    if (status == KILN_OK)
        status = kiln_client_batch_words(batch, sizeof(words) / sizeof(*words), words, NULL);
    if (status == KILN_OK)
        status = kiln_client_transact(*client_inout, batch, NULL, &reply);
    printf("%s: %s %s\n", step, kiln_client_status_name(status),
           status != KILN_OK ? kiln_client_error()->text : "");
    kiln_client_reply_free(reply);
    kiln_client_batch_free(batch);
}

/* It loads ICU. */
static void
collate(const char *step, const char *name)
{
    uint32_t collation;
    int order = 0;

    if (kiln_transform_find(name, &collation) == KILN_OK)
        (void)kiln_text_compare(collation, (kiln_slice){"a", 1}, (kiln_slice){"B", 1}, &order);
    printf("%s: collation %s\n", step, order < 0 ? "works" : "fails");
}

static void
at_exit(void)
{
    kiln_client *fresh = NULL;

    write_once("kept", &kept);
    kiln_client_close(kept);
    write_once("fresh", &fresh);
    kiln_client_close(fresh);
    collate("exit", "icu-sv");
}

int
main(int count, char **arguments)
{
    unsigned char digest[EVP_MAX_MD_SIZE];

    if (count < 3 || atexit(at_exit) != 0)
        return 2;
    if (count > 3 && !EVP_Digest("", 0, digest, NULL, EVP_sha256(), NULL))
        return 2;
    target = arguments[2];
    if (strcmp(arguments[1], "tls") == 0)
        options.tls_ca = "tls/ca.pem";
    else if (strcmp(arguments[1], "key") == 0)
        secret.key_file = "key";
    else
        secret.passphrase = "a long phrase";
    options.secret = options.tls_ca == NULL ? &secret : NULL;
    write_once("main", &kept);
    collate("main", "icu-de");
    return 0;
}
