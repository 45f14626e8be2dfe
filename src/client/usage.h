/* Reads how much space the keys below a prefix take, for `cairn du`. Not part of the public
 * interface. */
#ifndef CLIENT_USAGE_H
#define CLIENT_USAGE_H

#include "client/cairn.h"
#include "wire/usage_page.h"

struct usage_options {
    struct span prefix;
    uint32_t depth;  /* a row's name has at most so many components after the prefix */
    bool lists_keys; /* keys within that depth get rows of their own */
    void (*visit)(void *arg, const struct usage_row *row); /* must not use the handle */
    void *arg;
};

/* Blocking. Reports the rows of all partitions, in no order, as far as the user may list the keys.
 * The handle's timeout applies to each page. */
int usage_read(struct cairn *cairn, const struct usage_options *options);

#endif
