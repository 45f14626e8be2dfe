/* header_name.c: compares the names in a CSV header with those of columns.
 *
 * Matching has several rounds, from exact spelling to letters and digits only. In each round, a
 * column that has no field yet takes the first free one that matches. So `growth` prefers "Growth"
 * to "Growth %", and two columns with the same name take the two fields with that name in order.
 *
 * The result does not depend on the database's locale, in which only ASCII may have case. */
#include "pgext/files/header_name.h"

#include <locale.h>
#include <wctype.h>

#include "common/unicode_norm.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"

/* Returns the C library's Unicode tables, or NULL if it has none. */
static locale_t unicode_locale(void)
{
    static locale_t locale;

    if (locale == NULL) {
        locale = newlocale(LC_CTYPE_MASK, "C.UTF-8", NULL);
    }
    return locale;
}

/* Also composes accents, which macOS stores as separate characters. */
static char *lower_unicode(const char *name, int size, bool keeps_punctuation, locale_t locale)
{
    pg_wchar *codes = palloc(sizeof *codes * (size + 1));
    StringInfoData out;

    pg_encoding_mb2wchar_with_len(PG_UTF8, name, codes, size);
    initStringInfo(&out);
    for (const pg_wchar *at = unicode_normalize(UNICODE_NFKC, codes); *at != 0; at++) {
        unsigned char bytes[MAX_MULTIBYTE_CHAR_LEN];

        if (keeps_punctuation || iswalnum_l(*at, locale)) {
            unicode_to_utf8(towlower_l(towupper_l(*at, locale), locale), bytes);
            appendBinaryStringInfo(&out, (char *)bytes, pg_utf_mblen(bytes));
        }
    }
    return out.data;
}

static bool is_letter_or_digit(char lowered)
{
    return IS_HIGHBIT_SET(lowered) || (lowered >= 'a' && lowered <= 'z') ||
           (lowered >= '0' && lowered <= '9');
}

static char *lower(const char *name, bool keeps_punctuation)
{
    int size = (int)strlen(name), used = 0;
    char *out = palloc(size + 1);
    bool is_ascii = true;

    for (int i = 0; i < size; i++) {
        out[used] = (char)pg_ascii_tolower((unsigned char)name[i]);
        used += keeps_punctuation || is_letter_or_digit(out[used]);
        is_ascii &= !IS_HIGHBIT_SET(name[i]);
    }
    out[used] = '\0';
    /* A long text is data, and normalizing it can take quadratic time. */
    if (is_ascii || size > 4 * NAMEDATALEN || !pg_verify_mbstr(PG_UTF8, name, size, true) ||
        unicode_locale() == NULL) {
        return out;
    }
    return lower_unicode(name, size, keeps_punctuation, unicode_locale());
}

char *header_name_letters(const char *name)
{
    return lower(name, false);
}

char *header_name_of_column(const char *name)
{
    char *out = palloc(strlen(name) + 1);
    bool has_gap = false;
    int size = 0;

    for (; *name != '\0'; name++) {
        char c = (char)pg_ascii_tolower((unsigned char)*name);

        if (!is_letter_or_digit(c)) {
            has_gap = size > 0;
            continue;
        }
        if (has_gap) {
            out[size++] = '_';
        }
        out[size++] = c;
        has_gap = false;
    }
    out[size] = '\0';
    return out;
}

enum round { EXACT, ANY_CASE, SAME_WORDS, SAME_LETTERS, ROUND_COUNT };

static const char *spell(const char *name, enum round round)
{
    switch (round) {
    case EXACT:
        return name;
    case ANY_CASE:
        return lower(name, true);
    case SAME_WORDS:
        return header_name_of_column(name);
    default:
        return header_name_letters(name);
    }
}

int header_name_match(const char *const *wanted, int wanted_count, const char *const *names,
                      int name_count, int *found)
{
    const char **free_names = palloc(sizeof *free_names * name_count); /* NULL once taken */
    int open_count = 0, matches = 0;

    for (int i = 0; i < wanted_count; i++) {
        found[i] = -1;
        open_count += wanted[i] != NULL;
    }
    memcpy(free_names, names, sizeof *names * name_count);
    for (int round = EXACT; round < ROUND_COUNT && matches < Min(open_count, name_count); round++) {
        for (int k = 0; k < name_count; k++) {
            free_names[k] = free_names[k] != NULL ? spell(names[k], round) : NULL;
        }
        for (int i = 0; i < wanted_count; i++) {
            const char *name = wanted[i] != NULL && found[i] < 0 ? spell(wanted[i], round) : "";

            CHECK_FOR_INTERRUPTS();
            for (int k = 0; k < name_count && found[i] < 0 && name[0] != '\0'; k++) {
                if (free_names[k] != NULL && strcmp(free_names[k], name) == 0) {
                    free_names[k] = NULL;
                    found[i] = k;
                    matches++;
                }
            }
        }
    }
    return matches;
}
