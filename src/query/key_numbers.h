/* Numbered keys: those that consist of a prefix and an integer of a given interval, such as t/998,
 * t/999 and t/1000. The integer is decimal, with '-' if it is negative, and without leading zeros.
 *
 * Such keys do not sort like their numbers: t/10010 lies between t/1001 and t/2000. So a scan names
 * the interval beside its range of keys, and the nodes look each key up. No function allocates.
 *
 * The interval has at most 8,192 integers, and the scan may have a program too. Pages, grants and
 * the merge work as in any scan. Validation, and the wait for prepared transactions, ignore the
 * other keys of the range. */
#ifndef QUERY_KEY_NUMBERS_H
#define QUERY_KEY_NUMBERS_H

#include <stdbool.h>

#include "base/bytes.h"
#include "base/limits.h"

enum {
    KEY_NUMBER_BYTES_MAX = 20, /* a sign and 19 digits */
    KEY_NUMBER_RUNS_MAX = 8,   /* two signs, with one to four digits each */
};

struct key_numbers {
    struct span prefix;
    int64_t first;
    uint32_t count; /* 0 stands for all keys, whatever their form */
};

/* Whether there are at most LIMIT_SCAN_NUMBERS, all of which fit into 64 bits and into a key. The
 * other functions require that. */
bool key_numbers_are_valid(const struct key_numbers *numbers);
bool key_numbers_have(const struct key_numbers *numbers, struct span key);
bool key_numbers_equal(const struct key_numbers *a, const struct key_numbers *b);

/* Numbers of equal sign and length, whose keys sort like their magnitudes. */
struct key_number_run {
    bool is_negative;
    uint64_t magnitude;                 /* of the next number */
    uint64_t left;                      /* how many numbers remain, including that one */
    uint8_t text[KEY_NUMBER_BYTES_MAX]; /* that number */
    size_t size;                        /* of `text` */
};

/* Lists the keys in the order of their bytes. */
struct key_number_walk {
    struct key_number_run runs[KEY_NUMBER_RUNS_MAX]; /* none is empty */
    size_t run_count;                                /* 0 at the end */
    bool is_reverse;                                 /* the greatest key comes first */
    size_t prefix_size;                              /* in `key` */
    uint8_t key[LIMIT_KEY_BYTES];                    /* the key that was returned last */
};

/* Begins a walk over those keys that lie in [from, to). An empty `to` is open. numbers->count must
 * not be 0. The cost does not depend on how many keys lie outside. */
void key_number_walk_init(struct key_number_walk *walk, const struct key_numbers *numbers,
                          struct span from, struct span to, bool is_reverse);
/* Returns false at the end. *key is valid until the next call. */
bool key_number_walk_next(struct key_number_walk *walk, struct span *key);

#endif
