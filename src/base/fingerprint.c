/* Compares, prints and parses certificate fingerprints. See fingerprint.h. */
#include "base/fingerprint.h"

#include <ctype.h>
#include <string.h>

static const char digits[] = "0123456789abcdef";

bool fingerprint_equal(const struct fingerprint *one, const struct fingerprint *other)
{
    return memcmp(one->bytes, other->bytes, FINGERPRINT_BYTES) == 0;
}

const char *fingerprint_format(const struct fingerprint *fingerprint,
                               char out[FINGERPRINT_TEXT_BYTES])
{
    for (size_t i = 0; i < FINGERPRINT_BYTES; i++) {
        out[2 * i] = digits[fingerprint->bytes[i] >> 4];
        out[2 * i + 1] = digits[fingerprint->bytes[i] & 15];
    }
    out[FINGERPRINT_TEXT_BYTES - 1] = '\0';
    return out;
}

bool fingerprint_parse(const char *text, struct fingerprint *out)
{
    struct fingerprint parsed = { 0 };
    size_t count = 0;

    for (; *text; text++) {
        if (*text == ':') {
            continue;
        }
        const char *digit = strchr(digits, tolower((unsigned char)*text));
        if (!digit || count == FINGERPRINT_TEXT_BYTES - 1) {
            return false;
        }
        parsed.bytes[count / 2] = (uint8_t)(parsed.bytes[count / 2] << 4 | (digit - digits));
        count++;
    }
    if (count != FINGERPRINT_TEXT_BYTES - 1) {
        return false;
    }
    *out = parsed;
    return true;
}

bool fingerprints_are_known(const struct fingerprints *fingerprints)
{
    static const struct fingerprint zero;

    return !fingerprint_equal(&fingerprints->key, &zero);
}

bool fingerprints_match(const struct fingerprints *fingerprints, const struct fingerprint *wanted)
{
    return fingerprints_are_known(fingerprints) &&
           (fingerprint_equal(&fingerprints->key, wanted) ||
            fingerprint_equal(&fingerprints->certificate, wanted));
}
