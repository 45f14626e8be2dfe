/* key_set.h: computes, at run time, the keys or key ranges that a scan reads. */
#ifndef PGEXT_KEY_SET_H
#define PGEXT_KEY_SET_H

#include "cairn_fdw.h"
#include "option.h"
#include "pushdown.h"

/* One used clause with its argument's present value. */
struct key_argument {
    enum clause_kind kind;
    int key_number;
    int branch;
    Oid type;
    Datum value;
    bool is_null;
};

struct key_range {
    StringInfoData from, to; /* to.len 0: open end */
    bool is_sparse; /* keys of the usual shape can't match here: others must be looked for */
};
struct key_item {
    char *bytes;
    int size;
};

/* What is read: ranges, or keys if there are none. */
struct key_set {
    int key_count, key_capacity;
    struct key_item *keys;
    int range_count, range_capacity;
    struct key_range *ranges;
};
extern void key_set_make(const struct table *table, const struct key_argument *arguments, int count,
                         struct key_set *out);
/* Adds the other's keys; key_set_unite sorts them, and leaves each once. */
extern void key_set_add(struct key_set *set, const struct key_set *other);
extern void key_set_unite(struct key_set *set);
/* The key's place, or -1. */
extern int key_set_find(const struct key_set *set, const char *key, int size);
/* from <= key < to */
extern bool key_range_contains(const struct key_range *range, const char *key, int size);
extern int key_compare(const char *a, int a_size, const char *b, int b_size);

#endif
