/* key_set.h: computes, at run time, the keys or key ranges that a scan reads. The input is the
 * clauses that the planner chose (pushdown.h).
 *
 * fdw_scan.c calls key_set_make for each run of a scan. The planner, ANALYZE and TRUNCATE call it
 * without arguments to get the range of the whole table. The set contains every key that can match,
 * in ascending order, and may contain others. An argument that no key can match, such as NULL, adds
 * nothing and is not an error. The set is allocated in the current memory context. */
#ifndef PGEXT_KEY_SET_H
#define PGEXT_KEY_SET_H

#include "pgext/cairn_fdw.h"
#include "pgext/table/option.h"

#include "client/scan/scan_numbers.h"

enum clause_kind {
    CLAUSE_EQ,
    CLAUSE_ANY,
    CLAUSE_LT,
    CLAUSE_LE,
    CLAUSE_GE,
    CLAUSE_GT,
    CLAUSE_PREFIX,
    CLAUSE_LIKE,
    CLAUSE_REGEX
};

/* A pushed-down clause, with the current value of its argument. */
struct key_argument {
    enum clause_kind kind;
    int key_number;
    int branch;
    Oid type;
    Datum value;
    bool is_null;
};

struct key_range {
    StringInfoData from, to; /* to.len is 0 if there is no upper bound */
    bool is_sparse; /* keys of the usual shape cannot match here; only irregular keys are read */
};
struct key_item {
    char *bytes;
    int size;
};

/* What a scan reads: the ranges or, if there are none, the single keys. */
struct key_set {
    int key_count, key_capacity;
    struct key_item *keys;
    int range_count, range_capacity;
    struct key_range *ranges;
    /* Unless its count is 0, there is one range, and only these keys of it can match. */
    struct cairn_numbers numbers;
};
/* Computes the set that the arguments select. A branch is one arm of an OR, and its arguments must
 * be adjacent. */
extern void key_set_make(const struct table *table, const struct key_argument *arguments, int count,
                         struct key_set *out);
/* The same for a table of about `rows` rows, which can make single keys the cheaper choice. Only
 * with `may_number` can the set have `numbers`. */
extern void key_set_make_sized(const struct table *table, int rows, bool may_number,
                               const struct key_argument *arguments, int count, struct key_set *out);
/* key_set_add appends the keys of `other`, and shares their bytes with it. key_set_unite sorts the
 * keys and removes duplicates. */
extern void key_set_add(struct key_set *set, const struct key_set *other);
extern void key_set_unite(struct key_set *set);
/* Returns the key's index in the set, or -1. */
extern int key_set_find(const struct key_set *set, const char *key, int size);
/* Returns true if from <= key < to. */
extern bool key_range_contains(const struct key_range *range, const char *key, int size);
extern int key_compare(const char *a, int a_size, const char *b, int b_size);

#endif
