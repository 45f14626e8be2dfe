/* Lets Cairn's own programs announce what they will read from a content. Not part of the public
 * interface. */
#ifndef CLIENT_CONTENT_EXPECT_H
#define CLIENT_CONTENT_EXPECT_H

#include "client/cairn.h"

/* Announces that [start, end) will be read in order. Reads in that range get full read-ahead at
 * once, but none beyond `end`. It replaces the previous range, and sends no request. */
void content_expect(struct cairn_content *content, uint64_t start, uint64_t end);

#endif
