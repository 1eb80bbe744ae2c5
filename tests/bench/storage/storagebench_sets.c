/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/storage/storagebench_sets.c -- the three data sets.  README.md describes them. */
#include <endian.h>
#include <glob.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "tests/bench/storage/storagebench.h"

#define APT_LISTS "/var/lib/apt/lists/*_Packages*"
#define APT_HELPER "/usr/lib/apt/apt-helper"
#define COUNT(list) (sizeof(list) / sizeof((list)[0]))
#define ONE_OF(random, list) ((list)[skewed(random, COUNT(list))])

enum { TEXT_BYTES_MAX = 1 << 20, START_SECONDS = 1798761600 /* 1 January 2027 */ };

static struct {
    char bytes[TEXT_BYTES_MAX];
    size_t size;
} text; /* the value that is being written */

__attribute__((format(printf, 1, 2))) static void
text_add(const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    text.size += (size_t)vsnprintf(text.bytes + text.size, sizeof(text.bytes) - text.size, format,
                                   arguments);
    va_end(arguments);
    if (text.size >= sizeof(text.bytes))
        die("a value has more than %d bytes", TEXT_BYTES_MAX);
}

/* Move `text` into the set. */
static void
pair_add(struct set *set, const void *key, size_t key_size)
{
    char *bytes = must_allocate(NULL, key_size + text.size);

    if (set->count == set->capacity) {
        set->capacity = 2 * set->capacity + 1024;
        set->pairs = must_allocate(set->pairs, set->capacity * sizeof(*set->pairs));
    }
    memcpy(bytes, key, key_size);
    memcpy(bytes + key_size, text.bytes, text.size);
    set->pairs[set->count++] =
        (struct pair){bytes, bytes + key_size, (uint32_t)key_size, (uint32_t)text.size};
    set->bytes += key_size + text.size;
    text.size = 0;
}

void
set_release(struct set *set)
{
    for (size_t i = 0; i < set->count; i++)
        free((void *)(uintptr_t)set->pairs[i].key);
    free(set->pairs);
}

/* ---- Debian's package index ---- */

/* The largest list, through apt's helper, which knows every compression that apt uses. */
static FILE *
list_open(pid_t *child_out)
{
    const char *largest = NULL;
    struct stat info;
    off_t size = 0;
    glob_t found;
    int ends[2];

    if (access(APT_HELPER, X_OK) != 0 || glob(APT_LISTS, 0, NULL, &found) != 0)
        return NULL;
    for (size_t i = 0; i < found.gl_pathc; i++) {
        if (stat(found.gl_pathv[i], &info) == 0 && info.st_size > size) {
            size = info.st_size;
            largest = found.gl_pathv[i];
        }
    }
    if (largest != NULL && (pipe(ends) != 0 || (*child_out = fork()) < 0))
        die("cannot start " APT_HELPER);
    if (largest != NULL && *child_out == 0) {
        dup2(ends[1], STDOUT_FILENO);
        execl(APT_HELPER, APT_HELPER, "cat-file", largest, (char *)NULL);
        _exit(1);
    }
    globfree(&found);
    if (largest == NULL)
        return NULL;
    close(ends[1]);
    return fdopen(ends[0], "r");
}

static void
escaped_add(const char *from)
{
    while (*from != 0) {
        const size_t size = strcspn(from, "\"\\");

        text_add("%.*s", (int)size, from);
        from += size;
        if (*from != 0)
            text_add("\\%c", *from++);
    }
}

/* A line that begins with a space continues its field.  Hashes are left out. */
static void
field_add(char *line, char key[KEY_BYTES_MAX])
{
    char *value = strstr(line, ": ");

    if (line[0] == ' ') {
        escaped_add(line);
        return;
    }
    if (value == NULL)
        return;
    *value = 0;
    value += 2;
    if (strncmp(line, "SHA", 3) == 0 || strcasestr(line, "md5") != NULL)
        return;
    if (strcmp(line, "Package") == 0 || strcmp(line, "Version") == 0)
        (void)snprintf(key + strlen(key), KEY_BYTES_MAX - strlen(key), "%s%s", *key != 0 ? " " : "",
                       value);
    text_add("%s\"%s\":\"", text.size == 0 ? "{" : "\",", line);
    escaped_add(value);
}

bool
set_packages(struct set *set_out, uint64_t bytes_max)
{
    char key[KEY_BYTES_MAX] = "", *line = NULL;
    size_t capacity = 0;
    pid_t child = 0;
    FILE *list = list_open(&child);
    int status;

    *set_out = (struct set){0};
    if (list == NULL)
        return false;
    while (getline(&line, &capacity, list) > 0) {
        line[strcspn(line, "\n")] = 0;
        if (set_out->bytes >= bytes_max)
            continue;
        if (line[0] != 0) {
            field_add(line, key);
        } else if (text.size > 0) {
            text_add("\"}");
            pair_add(set_out, key, strlen(key));
            key[0] = 0;
        }
    }
    text.size = 0;
    free(line);
    (void)fclose(list);
    if (waitpid(child, &status, 0) != child || status != 0)
        die(APT_HELPER " cannot read the package index");
    return set_out->count > 0;
}

/* ---- generated sets ---- */

/* splitmix64.  Its outputs are distinct for 2^64 calls. */
uint64_t
random_next(uint64_t *state)
{
    uint64_t value = *state += 0x9e3779b97f4a7c15u;

    value = (value ^ (value >> 30)) * 0xbf58476d1ce4e5b9u;
    value = (value ^ (value >> 27)) * 0x94d049bb133111ebu;
    return value ^ (value >> 31);
}

static unsigned
uniform(uint64_t *random, size_t bound)
{
    return (unsigned)(random_next(random) % bound);
}

/* Small numbers are the more frequent. */
static unsigned
skewed(uint64_t *random, size_t bound)
{
    return uniform(random, 1 + uniform(random, bound));
}

/* The same word for the same number. */
static void
word_add(uint64_t number)
{
    static const char *const starts[] = {"Al",    "Bran", "Car",  "Dun", "El",  "Fair",
                                         "Green", "Har",  "King", "Lin", "Mar", "Nor",
                                         "Oak",   "Ros",  "Stan", "Wil"};
    static const char *const middles[] = {"", "a", "er", "in", "o", "en", "el", "i"};
    static const char *const ends[] = {"ton", "son", "ley", "field", "wood", "berg", "man", "ford",
                                       "na",  "ric", "sen", "dale",  "by",   "well", "ez",  "ski"};
    const uint64_t bits = random_next(&number);

    text_add("%s%s%s", starts[bits % COUNT(starts)], middles[(bits >> 8) % COUNT(middles)],
             ends[(bits >> 16) % COUNT(ends)]);
}

static void
time_add(uint64_t ms)
{
    const time_t seconds = START_SECONDS + (time_t)(ms / 1000);
    char stamp[32];
    struct tm parts;

    (void)strftime(stamp, sizeof(stamp), "%Y-%m-%dT%H:%M:%S", gmtime_r(&seconds, &parts));
    text_add("%s.%03uZ", stamp, (unsigned)(ms % 1000));
}

static void
log_line_add(uint64_t *random, uint64_t ms)
{
    static const char *const methods[] = {"GET", "GET", "GET", "POST", "PUT", "DELETE"};
    static const char *const paths[] = {"/api/v2/products/", "/api/v2/orders/", "/static/images/",
                                        "/api/v2/users/",    "/search?page=",   "/checkout/cart/"};
    static const char *const statuses[] = {"200", "200", "200", "200", "304", "201", "404", "500"};
    static const char *const agents[] = {
        "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/",
        "Mozilla/5.0 (iPhone; CPU iPhone OS 17_4 like Mac OS X) AppleWebKit/605.1.15 Safari/",
        "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/", "okhttp/", "curl/"};
    uint64_t client = skewed(random, 50000); /* it has one address and one user agent */
    const uint64_t bits = random_next(&client);

    time_add(ms);
    text_add(" web-%02u nginx: ", uniform(random, 24));
    text_add("10.%u.%u.%u ", (unsigned)(bits & 255), (unsigned)(bits >> 8 & 255),
             (unsigned)(bits >> 16 & 255));
    text_add("\"%s ", ONE_OF(random, methods));
    text_add("%s", ONE_OF(random, paths));
    text_add("%u HTTP/1.1\" ", skewed(random, 100000));
    text_add("status=%s ", ONE_OF(random, statuses));
    text_add("bytes=%u ", 200 + skewed(random, 60000));
    text_add("duration_ms=%u ", 1 + skewed(random, 900));
    text_add("request_id=%016" PRIx64 " ", random_next(random));
    text_add("agent=\"%s%u.0\"", agents[(bits >> 24) % COUNT(agents)],
             120 + (unsigned)(bits >> 32 & 7));
}

void
set_logs(struct set *set_out, uint64_t bytes)
{
    uint64_t random = 1, ms = 0;

    *set_out = (struct set){0};
    while (set_out->bytes < bytes) {
        const uint64_t key = htobe64(set_out->count + 1);

        ms += uniform(&random, 40);
        log_line_add(&random, ms);
        pair_add(set_out, &key, sizeof(key));
    }
}

static void
customer_add(uint64_t number)
{
    static const char *const countries[] = {"US", "DE", "GB", "FR", "CA", "NL", "AU", "SE"};
    static const char *const streets[] = {"Street", "Road", "Avenue", "Lane"};
    uint64_t own = number;

    text_add("\"customer\":{\"id\":%" PRIu64 ",\"name\":\"", number);
    word_add(number % 400);
    text_add(" ");
    word_add(number);
    text_add("\",\"email\":\"");
    word_add(number);
    text_add("%u@example.com\"},", uniform(&own, 1000));
    text_add("\"shipping\":{\"street\":\"%u ", 1 + skewed(&own, 300));
    word_add(uniform(&own, 2000));
    text_add(" %s\",\"city\":\"", ONE_OF(&own, streets));
    word_add(skewed(&own, 300));
    text_add("\",\"postcode\":\"%05u\",", uniform(&own, 100000));
    text_add("\"country\":\"%s\"},", ONE_OF(&own, countries));
}

static void
order_add(uint64_t *random, uint64_t ms)
{
    static const char *const kinds[] = {"cotton shirt", "coffee beans",  "USB-C cable",
                                        "desk lamp",    "running shoes", "notebook",
                                        "water bottle", "headphones"};
    static const char *const states[] = {"delivered", "shipped", "paid", "returned", "cancelled"};
    static const char *const payments[] = {"card", "paypal", "invoice", "gift card"};
    unsigned total = 0;

    text_add("{\"created\":\"");
    time_add(ms);
    text_add("\",\"status\":\"%s\",", ONE_OF(random, states));
    customer_add(skewed(random, 200000));
    text_add("\"items\":[");
    for (unsigned left = 1 + skewed(random, 6); left > 0; left--) {
        const unsigned product = skewed(random, 5000), quantity = 1 + skewed(random, 4);
        const unsigned cents = 99 + product * 7919 % 120 * 100;

        text_add("{\"sku\":\"SKU-%06u\",\"name\":\"", product);
        word_add(product / COUNT(kinds));
        text_add(" %s\",\"quantity\":%u,\"cents\":%u}%s", kinds[product % COUNT(kinds)], quantity,
                 cents, left > 1 ? "," : "");
        total += quantity * cents;
    }
    text_add("],\"payment\":\"%s\",\"total_cents\":%u}", ONE_OF(random, payments), total);
}

void
set_orders(struct set *set_out, uint64_t bytes)
{
    uint64_t random = 2, keys = 3, ms = 0;

    *set_out = (struct set){0};
    while (set_out->bytes < bytes) {
        const uint64_t key = random_next(&keys);

        ms += uniform(&random, 2000);
        order_add(&random, ms);
        pair_add(set_out, &key, sizeof(key));
    }
}
