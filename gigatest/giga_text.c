/* SPDX-License-Identifier: Apache-2.0 */
/*
 * gigatest/giga_text.c -- see giga_text.h.  The texts resemble a customer database: recurring
 * phrases, names from the long lists, and numbers that do not compress.
 */
#include "gigatest/giga_text.h"

#include <string.h>

#include "ftk/status.h"
#include "gigatest/giga_mix.h"

const char *const giga_text_names[GIGA_TEXTS] = {"email", "address", "job", "notes"};

/* clang-format off */
static const char *const domains[] = {
    "@mail.example.com", "@post.example.org", "@example.net", "@inbox.example", "@web.example.com",
    "@students.university.example", "@corporate.example.com", "@home.example.net"};
static const char *const streets[] = {
    " Street, ", " Avenue, ", " Road, ", " Lane, ", " Boulevard, ", " Square, ", " Drive, ",
    " Gardens, "};
static const char *const countries[] = {
    ", United States", ", United Kingdom", ", Germany", ", France", ", Canada", ", Australia",
    ", Netherlands", ", New Zealand", ", Sweden", ", Switzerland", ", Ireland", ", South Africa"};
static const char *const jobs[] = {
    "Software engineer", "Account manager", "Registered nurse", "Primary school teacher",
    "Sales representative", "Financial analyst", "Warehouse supervisor", "Graphic designer",
    "Customer service agent", "Electrician", "Operations director", "Research assistant",
    "Truck driver", "Marketing coordinator", "Civil engineer", "Legal secretary"};
static const char *const firms[] = {
    " Ltd", " & Partners", " Industries", " Holdings", " Logistics", " Systems", " Group", " Inc."};
static const char *const events[] = {
    "Called about ", "Sent an email about ", "Complained about ", "Asked for a copy of ",
    "Visited the branch to discuss ", "Wants to cancel ", "Confirmed ", "Requested a change to "};
static const char *const subjects[] = {
    "the invoice for order ", "the late delivery of parcel ", "the renewal of contract ",
    "the refund for order ", "the warranty claim ", "the payment plan ", "support ticket ",
    "the annual subscription "};
static const char *const outcomes[] = {
    "; resolved on the first call. ", "; passed to the billing team. ",
    "; will call back next week. ", "; no further action is needed. ",
    "; offered a discount. ", "; waiting for a reply. ", "; escalated to a manager. ",
    "; a replacement was sent. "};
/* clang-format on */

struct writer {
    uint64_t random;
    char *bytes;
    size_t *size;
};

static uint32_t
draw(struct writer *writer, uint32_t bound)
{
    writer->random = giga_mix(writer->random);
    return giga_scale(writer->random, bound);
}

static void
put(struct writer *writer, const char *text)
{
    const size_t size = strlen(text);

    FTK_ASSERT(*writer->size + size <= GIGA_TEXT_FIELD_BYTES);
    memcpy(writer->bytes + *writer->size, text, size);
    *writer->size += size;
}
#define PUT_ONE_OF(writer, list) put(writer, (list)[draw(writer, sizeof(list) / sizeof((list)[0]))])

static void
digits_put(struct writer *writer, uint32_t count)
{
    char digits[8] = "";
    uint32_t number = draw(writer, 10000000);

    FTK_ASSERT(count < sizeof(digits));
    for (uint32_t i = 0; i < count; i++, number /= 10)
        digits[i] = (char)('0' + number % 10);
    put(writer, digits);
}

/* One of the first names of a list; the earlier ones are the more frequent. */
static void
place_put(struct writer *writer, const struct giga_names *names, uint32_t count)
{
    const uint32_t rank = draw(writer, 1 + draw(writer, count));

    put(writer, names->family[rank * 7919 % GIGA_FAMILY_COUNT].text);
}

static void
field_begin(struct writer *writer, struct giga_texts *texts, int field)
{
    writer->bytes = texts->bytes[field];
    writer->size = &texts->sizes[field];
    *writer->size = 0;
}

void
giga_texts_make(const struct giga_names *names, uint64_t id, const struct giga_state *state,
                struct giga_texts *texts_out)
{
    struct writer writer = {.random = giga_mix(id) ^ state->age ^ (uint64_t)state->given << 8 ^
                                      (uint64_t)state->family << 32};

    field_begin(&writer, texts_out, GIGA_EMAIL);
    put(&writer, names->given[state->given].text);
    put(&writer, ".");
    put(&writer, names->family[state->family].text);
    digits_put(&writer, draw(&writer, 3));
    PUT_ONE_OF(&writer, domains);

    field_begin(&writer, texts_out, GIGA_ADDRESS);
    digits_put(&writer, 1 + draw(&writer, 3));
    put(&writer, " ");
    place_put(&writer, names, 3000);
    PUT_ONE_OF(&writer, streets);
    digits_put(&writer, 5);
    put(&writer, " ");
    place_put(&writer, names, 300);
    PUT_ONE_OF(&writer, countries);

    field_begin(&writer, texts_out, GIGA_JOB);
    PUT_ONE_OF(&writer, jobs);
    put(&writer, " at ");
    place_put(&writer, names, 1000);
    PUT_ONE_OF(&writer, firms);

    field_begin(&writer, texts_out, GIGA_NOTES);
    for (uint32_t left = 1 + draw(&writer, 4); left > 0; left--) {
        PUT_ONE_OF(&writer, events);
        PUT_ONE_OF(&writer, subjects);
        digits_put(&writer, 6);
        PUT_ONE_OF(&writer, outcomes);
    }
}
