/* SPDX-License-Identifier: Apache-2.0 */
/* engine/text/text_words.c -- see text_words.h.  Only characters beyond ASCII reach utf8proc. */
#include "engine/text/text_words.h"

#include <string.h>

#include "engine/text/text_fold.h"
#include "engine/text/text_unicode.h"
#include "kiln.h"

enum {
    DECOMPOSED_MAX = 32, /* code points of one character; U+FDFA has the most, 18 */
    MARKS_MAX = 32       /* marks in a row that are sorted together */
};

/* ---- folding --------------------------------------------------------------------------------- */

/* What is not part of the spelling, in addition to accents: Arabic stretching, hamza, madda and
 * signs of recitation, and the marks that decorate symbols. */
static bool
is_ornament(int32_t point)
{
    return point == 0x640 || is_between(point, 0x610, 0x61a) || is_between(point, 0x653, 0x65f) ||
           (is_between(point, 0x6d6, 0x6ed) && is_mark(point)) || is_between(point, 0x20d0, 0x20ff);
}

/* Variants that Unicode does not decompose.  NULL: there is none. */
static const char *
variant_of(int32_t point)
{
    switch (point) {
    case 0xe6: return "ae";
    case 0x153: return "oe";
    case 0x167: return "t";
    case 0x2bb: /* apostrophes that count as letters */
    case 0x2bc: return "'";
    case 0x629: return "\u0647"; /* teh marbuta: heh */
    case 0x649:                  /* alef maksura and Persian yeh: yeh */
    case 0x6cc: return "\u064a";
    case 0x671: return "\u0627";       /* alef wasla: alef */
    case 0x6a9: return "\u0643";       /* Persian kaf: kaf */
    case 0xe41: return "\u0e40\u0e40"; /* Thai and Lao ae, which is often typed as e twice */
    case 0xec1: return "\u0ec0\u0ec0";
    default: return is_quote(point) ? "\"" : NULL;
    }
}

/* Unicode keeps each set of ten digits together, in order. */
static int32_t
digit_of(int32_t point)
{
    int32_t first = point;

    while (utf8proc_category(first - 1) == UTF8PROC_CATEGORY_ND)
        first--;
    return '0' + (point - first) % 10;
}

/* The marks after the last letter, sorted so that the order of typing does not matter. */
struct marks {
    int32_t points[MARKS_MAX];
    size_t count;
};

/* The combining class; 0: it keeps its place.  Unicode gives none to the upper vowels of Thai and
 * Lao, which belong before a tone mark. */
static int
rank_of(int32_t point)
{
    int class = utf8proc_get_property(point)->combining_class;

    return class == 0 && is_between(point, 0xe00, 0xeff) && is_mark(point) ? 1 : class;
}

static void
point_write(int32_t point, struct ftk_buffer *folded)
{
    uint8_t bytes[4];

    ftk_buffer_add(folded, bytes, (size_t)utf8proc_encode_char(point, bytes));
}

static void
marks_flush(struct marks *marks, struct ftk_buffer *folded)
{
    for (size_t i = 0; i < marks->count; i++)
        point_write(marks->points[i], folded);
    marks->count = 0;
}

/* Append one code point of a decomposition. */
static void
point_add(int32_t point, struct marks *marks, struct ftk_buffer *folded)
{
    const char *variant = variant_of(point);
    int rank = rank_of(point);

    if (is_invisible(point) || text_is_accent(point) || is_ornament(point))
        return;
    if (rank == 0 || marks->count == MARKS_MAX)
        marks_flush(marks, folded);
    if (rank > 0) {
        size_t at = marks->count++;

        for (; at > 0 && rank_of(marks->points[at - 1]) > rank; at--)
            marks->points[at] = marks->points[at - 1];
        marks->points[at] = point;
    } else if (variant != NULL) {
        ftk_buffer_add(folded, variant, strlen(variant));
    } else if (utf8proc_category(point) == UTF8PROC_CATEGORY_ND) {
        point_write(digit_of(point), folded);
    } else {
        point_write(text_without_stroke(point), folded);
    }
}

/* Does a character that decomposes into `count` form words of its own?  "1½" is not "11/2", and
 * "5㎏" has the word "5". */
static bool
stands_apart(int32_t point, utf8proc_ssize_t count)
{
    const utf8proc_property_t *property = utf8proc_get_property(point);

    if (property->category == UTF8PROC_CATEGORY_NO)
        return property->decomp_type != 0 && property->decomp_type != UTF8PROC_DECOMP_TYPE_SUPER &&
               property->decomp_type != UTF8PROC_DECOMP_TYPE_SUB;
    return count > 1 && property->category > UTF8PROC_CATEGORY_NO;
}

static void
character_add(int32_t point, struct marks *marks, struct ftk_buffer *folded)
{
    const int options = UTF8PROC_DECOMPOSE | UTF8PROC_COMPAT | UTF8PROC_CASEFOLD;
    int32_t points[DECOMPOSED_MAX];
    utf8proc_ssize_t count;
    bool apart;

    if (point < 0 || point == 0x2120 || point == 0x2122) /* nobody searches for "Acme™" with "tm" */
        point = ' ';
    else if (point == 0x309b || point == 0x309c) /* kana voicing marks, typed on their own */
        point -= 2;
    count =
        utf8proc_decompose_char(point, points, DECOMPOSED_MAX, (utf8proc_option_t)options, NULL);
    FTK_ASSERT(count >= 0 && count <= DECOMPOSED_MAX);
    apart = stands_apart(point, count);
    if (apart)
        point_add(' ', marks, folded);
    for (utf8proc_ssize_t i = 0; i < count; i++)
        point_add(points[i], marks, folded);
    if (apart)
        point_add(' ', marks, folded);
}

void
text_words_fold(struct ftk_span text, struct ftk_buffer *folded)
{
    struct marks marks;

    marks.count = 0;
    ftk_buffer_reserve(folded, text.size + 1); /* so that an empty text has an address */
    for (size_t done = 0; done < text.size && !folded->failed;) {
        const uint8_t *at = text.bytes + done, *end = text.bytes + text.size;
        size_t size = text_ascii_count(at, end);
        int32_t point;

        if (size > 0) {
            marks_flush(&marks, folded);
            text_fold(KILN_NOCASE, (struct ftk_span){at, size}, folded);
        } else {
            size = character_read(at, end, &point);
            character_add(point, &marks, folded);
        }
        done += size;
    }
    marks_flush(&marks, folded);
}

/* ---- tokens ---------------------------------------------------------------------------------- */

enum role {
    ROLE_SEPARATOR,
    ROLE_MARK, /* continues a token */
    ROLE_LETTER,
    ROLE_ALONE,   /* a token by itself */
    ROLE_UNSPACED /* begins a cluster */
};

/* The letters that are not ROLE_LETTER, in ascending order. */
static const struct script {
    int32_t first, last;
    enum role role;
} scripts[] = {
    {0xe00, 0xeff, ROLE_UNSPACED},     /* Thai, Lao */
    {0x1000, 0x109f, ROLE_UNSPACED},   /* Myanmar */
    {0x1780, 0x17ff, ROLE_UNSPACED},   /* Khmer */
    {0x1950, 0x1aaf, ROLE_UNSPACED},   /* Tai Le, New Tai Lue, Buginese, Tai Tham */
    {0x1b00, 0x1b7f, ROLE_UNSPACED},   /* Balinese */
    {0x1bc0, 0x1bff, ROLE_UNSPACED},   /* Batak */
    {0x3005, 0x303f, ROLE_ALONE},      /* iteration marks, ideographic numerals */
    {0x3040, 0x30ff, ROLE_ALONE},      /* kana */
    {0x3100, 0x31ff, ROLE_ALONE},      /* Bopomofo, small kana */
    {0x3400, 0x9fff, ROLE_ALONE},      /* Han */
    {0xa000, 0xa48f, ROLE_ALONE},      /* Yi */
    {0xa980, 0xa9ff, ROLE_UNSPACED},   /* Javanese, Myanmar */
    {0xaa60, 0xaadf, ROLE_UNSPACED},   /* Myanmar, Tai Viet */
    {0xf900, 0xfaff, ROLE_ALONE},      /* Han */
    {0x11700, 0x1174f, ROLE_UNSPACED}, /* Ahom */
    {0x17000, 0x1b2ff, ROLE_ALONE},    /* Tangut, Khitan, historic kana, Nushu */
    {0x20000, 0x3ffff, ROLE_ALONE},    /* Han */
};

struct character {
    enum role role;
    int32_t point;
    size_t size;
};

FTK_NOINLINE struct character
unicode_classify(const uint8_t *at, const uint8_t *end)
{
    struct character read = {.role = ROLE_SEPARATOR};
    utf8proc_category_t category;

    read.size = character_read(at, end, &read.point);
    category = utf8proc_category(read.point);
    if (read.point < 0 || category < UTF8PROC_CATEGORY_LU || category > UTF8PROC_CATEGORY_NO)
        return read;
    read.role = is_mark(read.point) ? ROLE_MARK : ROLE_LETTER;
    for (size_t i = 0; i < sizeof(scripts) / sizeof(*scripts) && read.role == ROLE_LETTER &&
                       read.point >= scripts[i].first;
         i++)
        if (read.point <= scripts[i].last)
            read.role = scripts[i].role;
    return read;
}

static inline struct character
classify(const uint8_t *at, const uint8_t *end)
{
    if (FTK_UNLIKELY(*at >= 0x80))
        return unicode_classify(at, end);
    return (struct character){
        (uint8_t)(*at - 'a') < 26 || (uint8_t)(*at - '0') < 10 ? ROLE_LETTER : ROLE_SEPARATOR, *at,
        1};
}

/* No word ends with a leading vowel of Thai or Lao, or with the sign that stacks the next letter in
 * Burmese or Khmer.  No word begins with a trailing vowel of Thai or Lao. */
static bool
are_inseparable(int32_t before, int32_t after)
{
    return is_between(before, 0xe40, 0xe44) || is_between(before, 0xec0, 0xec4) ||
           before == 0x1039 || before == 0x17d2 || after == 0xe30 || after == 0xe32 ||
           after == 0xe45 || after == 0xeb0 || after == 0xeb2;
}

/* The end of the token whose first character is at `at`. */
static inline const uint8_t *
token_end(const uint8_t *at, const uint8_t *end, struct character first)
{
    struct character last = first;

    for (at += first.size; at < end; at += last.size) {
        struct character next = classify(at, end);
        bool continues = next.role == ROLE_MARK ||
                         (next.role == first.role &&
                          (first.role == ROLE_LETTER || (first.role == ROLE_UNSPACED &&
                                                         are_inseparable(last.point, next.point))));

        if (!continues)
            break;
        last = next;
    }
    return at;
}

enum text_token
text_token_next(struct ftk_span *text_inout, struct ftk_span *token_out)
{
    const uint8_t *at = text_inout->bytes, *end = at + text_inout->size, *after;
    struct character first = {0};

    while (at < end && (first = classify(at, end)).role < ROLE_LETTER)
        at += first.size;
    after = at < end ? token_end(at, end, first) : end;
    FTK_ASSERT(after <= end);
    *token_out = (struct ftk_span){at, (size_t)(after - at)};
    *text_inout = (struct ftk_span){after, (size_t)(end - after)};
    if (at == end)
        return TEXT_TOKEN_NONE;
    return first.role == ROLE_UNSPACED ? TEXT_TOKEN_CLUSTER : TEXT_TOKEN_WORD;
}

uint64_t
text_token_count(struct ftk_span text)
{
    struct ftk_span token;
    uint64_t count = 0, before = 0;

    if (text_ascii_count(text.bytes, text.bytes + text.size) < text.size) {
        while (text_token_next(&text, &token) != TEXT_TOKEN_NONE)
            count++;
        return count;
    }
    for (size_t at = 0; at < text.size; at += 8) { /* count the letters that follow no letter */
        uint64_t bytes, letters;
        uint8_t tail[8] = {0};

        if (text.size - at < 8)
            memcpy(tail, text.bytes + at, text.size - at);
        bytes = ftk_get_le64(text.size - at < 8 ? tail : text.bytes + at);
        letters = (bytes_between(bytes, 'a', 'z') | bytes_between(bytes, '0', '9')) >> 7;
        count += (letters & ~(letters << 8 | before)) * EACH_BYTE >> 56;
        before = letters >> 56;
    }
    return count;
}

bool
text_cluster_join(struct ftk_span *text_inout, struct ftk_span *run_inout)
{
    const uint8_t *at = text_inout->bytes, *end = at + text_inout->size, *after;
    struct character first;

    FTK_ASSERT(run_inout->bytes + run_inout->size == at);
    if (at == end || (first = classify(at, end)).role != ROLE_UNSPACED)
        return false;
    after = token_end(at, end, first);
    run_inout->size += (size_t)(after - at);
    *text_inout = (struct ftk_span){after, (size_t)(end - after)};
    return true;
}

/* ---- keys ------------------------------------------------------------------------------------ */

bool
text_word_key_next(struct ftk_span *text_inout, struct ftk_span *key_out)
{
    enum text_token token = text_token_next(text_inout, key_out);
    struct ftk_span ahead = *text_inout;

    if (token == TEXT_TOKEN_CLUSTER)
        (void)text_cluster_join(&ahead, key_out);
    return token != TEXT_TOKEN_NONE;
}
