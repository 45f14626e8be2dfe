/* What the sender of a replica snapshot may know about its chunks. store.h has the calls that open
 * and read a replica snapshot. */
#ifndef STORE_IMAGE_H
#define STORE_IMAGE_H

#include <stdbool.h>

#include "base/bytes.h"

/* Whether a chunk from store_image_read ends its replica snapshot. */
bool store_image_chunk_is_last(struct span chunk);

#endif
