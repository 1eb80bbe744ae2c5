/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_slow.c -- password hashes and certificate reloads, off the loop.
 *
 * Jobs run one at a time in the order of arrival, so a flood of wrong passwords takes at most one
 * thread and one hash's memory.  A job is a silent call that runs alone in its session.  The
 * command that began it runs again when it has ended.
 */
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/rand.h>

#include "ftk/mem.h"
#include "ftk/openssl.h"
#include "replication/server/server_internal.h"

enum {
    JOBS_MAX = 1024,
    PASSWORD_MAX = 1024, /* so the queue holds less than 2 MiB */
    COST = 15,           /* 32 MiB, and about 0.1 s */
};

/* It lies in its call's bytes. */
struct slow_job {
    struct node_job job; /* first */
    struct slow_job *next;
    struct call *call;
    const struct server_host *host;
    enum slow_kind kind;
    struct users_secret secret;
    struct ftk_error error;
    size_t password_size;
    uint8_t password[PASSWORD_MAX];
};

struct session_access *
server__access(struct session *session)
{
    if (session->access == NULL && FTK_NEW(&session->access) != FTK_OK)
        server__cut(session, "out of memory for its user");
    return session->access;
}

/* ---- the cache ---- */

/* A new password has a new salt, so an entry never outlives its password. */
static bool
digest_of(const struct users_secret *secret, struct ftk_span password,
          uint8_t digest_out[ACCESS_DIGEST_BYTES])
{
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    bool done = context != NULL && EVP_DigestInit_ex(context, EVP_sha256(), NULL) &&
                EVP_DigestUpdate(context, secret, sizeof(*secret)) &&
                EVP_DigestUpdate(context, password.bytes, password.size) &&
                EVP_DigestFinal_ex(context, digest_out, NULL);

    EVP_MD_CTX_free(context);
    return done;
}

bool
server__password_is_cached(const struct server *server, const struct users_secret *secret,
                           struct ftk_span password)
{
    const struct server_access *access = &server->access;
    uint8_t digest[ACCESS_DIGEST_BYTES];
    bool found = false;

    if (!digest_of(secret, password, digest))
        return false;
    for (uint32_t i = 0; i < access->verified_count && i < ACCESS_CACHE_SIZE; i++)
        found |= CRYPTO_memcmp(access->verified[i], digest, sizeof(digest)) == 0;
    return found;
}

static struct ftk_span
password_of(const struct slow_job *slow)
{
    return (struct ftk_span){slow->password, slow->password_size};
}

static void
cache_add(struct server *server, const struct slow_job *slow)
{
    struct server_access *access = &server->access;

    if (!server__password_is_cached(server, &slow->secret, password_of(slow)) &&
        digest_of(&slow->secret, password_of(slow),
                  access->verified[access->verified_count % ACCESS_CACHE_SIZE]))
        access->verified_count++;
}

/* ---- on a thread of the host ---- */

static ftk_status
scrypt(const struct slow_job *slow, uint8_t hash_out[USERS_HASH_BYTES])
{
    const struct ftk_span salt = {slow->secret.salt, USERS_SALT_BYTES};

    return ftk_openssl_scrypt(password_of(slow), salt, slow->secret.cost, hash_out,
                              USERS_HASH_BYTES);
}

static ftk_status
slow_work(struct slow_job *slow)
{
    uint8_t hash[USERS_HASH_BYTES];
    ftk_status rc;

    if (slow->kind == SLOW_RELOAD)
        return slow->host->reload(slow->host->context);
    if (slow->kind == SLOW_HASH && RAND_bytes(slow->secret.salt, USERS_SALT_BYTES) != 1)
        return FTK_ANSWER(FTK_IO, "cannot get random bytes for the salt");
    if (slow->kind == SLOW_HASH)
        return scrypt(slow, slow->secret.hash);
    rc = scrypt(slow, hash);
    if (rc == FTK_OK && CRYPTO_memcmp(hash, slow->secret.hash, sizeof(hash)) != 0)
        return FTK_ANSWER(FTK_INVALID, "the password is wrong");
    return rc;
}

static void
slow_run(struct node_job *job)
{
    struct slow_job *slow = (struct slow_job *)(void *)job;
    ftk_status rc = slow_work(slow);

    if (rc != FTK_OK)
        ftk_error_copy(&slow->error, rc);
}

/* ---- the queue ---- */

static void
first_end(struct server *server)
{
    struct slow_job *slow = server->access.first;
    struct session *session = slow->call->session;

    server->access.first = slow->next;
    server->access.jobs--;
    if (slow->kind != SLOW_RELOAD && slow->error.status == FTK_OK)
        cache_add(server, slow);
    session->access->secret = slow->secret;
    session->access->error = slow->error;
    session->progress.slow_done = true;
    OPENSSL_cleanse(slow->password, sizeof(slow->password));
    server__own_call_end(slow->call);
}

/* A job needs no thread if its session has gone, or an earlier job has verified its password. */
static void
first_start(struct server *server)
{
    const struct server_host *host = &server->options.host;

    for (struct slow_job *slow; (slow = server->access.first) != NULL; first_end(server)) {
        if (slow->call->session->state >= SESSION_CUT) {
            ftk_error_copy(&slow->error, FTK_ANSWER(FTK_STATE, "the connection is closed"));
        } else if (slow->kind != SLOW_VERIFY ||
                   !server__password_is_cached(server, &slow->secret, password_of(slow))) {
            if (host->submit(host->context, &slow->job) == FTK_OK)
                return;
            ftk_error_copy(&slow->error, FTK_ANSWER(FTK_NOMEM, "cannot start a thread"));
        }
    }
}

static void
slow_done(struct node_job *job)
{
    struct server *server = ((struct slow_job *)(void *)job)->call->session->server;

    first_end(server);
    first_start(server);
}

static void
slow_begin(struct command *command, const struct slow_job *wish)
{
    struct server_access *access = &command->server->access;
    struct ftk_buffer bytes = {0};
    struct slow_job *slow;
    struct call *call = NULL;

    ftk_buffer_add(&bytes, wish, sizeof(*wish));
    if (bytes.failed)
        server__cut(command->session, "out of memory for its password");
    else if (server__access(command->session) != NULL)
        call = server__own_call_begin(command, bytes);
    if (call == NULL) {
        ftk_buffer_release(&bytes);
        return;
    }
    call->silent = command->again = true;
    slow = (struct slow_job *)(void *)call->bytes.bytes;
    slow->call = call;
    *(access->first != NULL ? &access->last->next : &access->first) = slow;
    access->last = slow;
    if (access->jobs++ == 0)
        first_start(command->server);
}

bool
server__slow(struct command *command, enum slow_kind kind, struct ftk_span password,
             const struct users_secret *secret)
{
    struct server *server = command->server;

    if (command->session->progress.slow_done)
        return true;
    if (server->options.host.submit == NULL) {
        resp_error(command->out, "ERR this node has no threads for passwords");
    } else if (password.size > PASSWORD_MAX) {
        resp_error(command->out, "ERR a password has at most %d bytes", PASSWORD_MAX);
    } else if (server->access.jobs >= JOBS_MAX) {
        resp_error(command->out, "TRYAGAIN Too many passwords are waiting to be checked");
    } else {
        struct slow_job wish = {.job = {.run = slow_run, .done = slow_done},
                                .host = &server->options.host,
                                .kind = kind,
                                .secret =
                                    secret != NULL ? *secret : (struct users_secret){.cost = COST},
                                .password_size = password.size};

        if (password.size > 0)
            memcpy(wish.password, password.bytes, password.size);
        slow_begin(command, &wish);
        OPENSSL_cleanse(wish.password, sizeof(wish.password));
    }
    return false;
}
