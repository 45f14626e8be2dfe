/* Base64 (RFC 4648). All functions append to `out`, without a terminating NUL. They allocate
 * nothing if the caller has reserved base64_size bytes for encoding, or the text's size for
 * decoding. */
#ifndef BASE_BASE64_H
#define BASE_BASE64_H

#include "base/bytes.h"

/* Returns the length of the padded text for `size` bytes. */
static inline size_t base64_size(size_t size)
{
    return (size + 2) / 3 * 4;
}

/* Uses the standard alphabet (section 4), with padding. */
void base64_encode(struct span bytes, struct buf *out);
/* Uses the alphabet for URLs and file names (section 5), without padding. */
void base64_encode_url(struct span bytes, struct buf *out);

/* Decodes either alphabet, with or without padding. Returns false, and appends nothing, if the text
 * has any other character, wrong padding, or unused bits that are not zero. */
bool base64_decode(struct span text, struct buf *out);
/* The same, but ignores unused bits and everything from the first '='. Released versions of the
 * command line accept such input. */
bool base64_decode_lenient(struct span text, struct buf *out);

#endif
