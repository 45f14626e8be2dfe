/* The definitions of indexes, and the cluster's list of them.
 *
 * An index covers the keys with one prefix, and orders them by up to four fields of a query program.
 * Its name is unique among the indexes of that prefix. The list is the setting "indexes" of the
 * control group (request/settings.h), and request/index/verb_indexes.c changes it.
 *
 * A packed list is its version (8 bytes), and then the definitions in the order of their ids. All
 * numbers are little-endian. A packed definition:
 *
 *   offset size field
 *        0    8 id
 *        8    4 flags: 1 unique, 2 nulls are equal, 4 valid, 8 has absent values
 *       12    … name, owner, prefix and program, each as a size of 4 bytes and then its bytes
 *             … with flag 8: the absent value of each field, in the same form
 *
 * The program (query_program.h) has only fields and a shape. Its shape_from is 0, because the shape
 * always begins after the prefix. Backups store this form too. */
#ifndef QUERY_INDEX_DEFINITION_H
#define QUERY_INDEX_DEFINITION_H

#include "query/query_program.h"

struct index_definition {
    /* The version of the list that first had the index. It is never used again, and nothing but
     * the name and is_valid changes while the id stays. */
    uint64_t id;
    char name[LIMIT_NAME_BYTES + 1];
    char owner[LIMIT_NAME_BYTES + 1]; /* empty if it was created in a cluster without users */
    struct span prefix;
    char shape[KEY_SHAPE_MAX + 1]; /* of what follows the prefix in a key; empty: any */
    bool is_unique;                /* SQL writers enforce that, from the creation on */
    bool are_nulls_equal;          /* NULLS NOT DISTINCT */
    bool is_valid; /* false while the older rows of a unique index have not been checked */
    uint32_t field_count;
    /* Members or key segments. Either all have QUERY_TYPE_ANY, as in a filter, or none has. */
    struct query_field fields[LIMIT_INDEX_FIELDS];
    /* Of a unique index: the JSON value that a row without the field's member counts as; or empty.
     * Only writers use it. An entry just says that the member is absent. */
    struct span absent[LIMIT_INDEX_FIELDS];
};

enum { INDEX_NONE = UINT16_MAX }; /* no position in a list */

/* Immutable, except for `refs`, which only one thread may change. */
struct index_list {
    uint32_t refs;
    uint64_t version;       /* grows with each change; 0 before the first */
    uint64_t newest_unique; /* the greatest id of a unique index, or 0 */
    size_t count;
    struct index_definition *items; /* they borrow from `packed` */
    struct buf packed;
    /* Positions. The items in the order of their prefixes; and for each item, the last one before it
     * in that order whose prefix is a prefix of its own. */
    uint16_t *by_prefix, *enclosing;
};

/* Fills in a program that converts the index's fields, which all have is_used. It has no condition,
 * and borrows the paths. It may be run if the definition was unpacked. */
void index_definition_program(const struct index_definition *index, struct query_program *out);
/* Whether two indexes of one prefix differ at most in id, name, owner and is_valid. */
bool index_definition_is_alike(const struct index_definition *a, const struct index_definition *b);

/* Whether the index has values for absent members, or a field that query_field_is_new reports. */
bool index_definition_is_new(const struct index_definition *index);
/* The number by which a commit declares that it has enforced this unique index. It is the id, or its
 * complement if index_definition_is_new. Writers and nodes of all releases must agree on it. */
uint64_t index_definition_declared(const struct index_definition *index);
/* Returns the field with the widest type of its kind. */
struct query_field index_field_widest(const struct query_field *field);

/* Returns 0, or ERR_BAD_REQUEST if that cannot be an index's name. */
int index_definition_set_name(struct index_definition *index, struct span name, struct err *err);

/* Appends the packed form. Returns 0, ERR_LIMIT or ERR_NO_MEMORY. */
int index_definition_pack(const struct index_definition *index, struct buf *out);
/* Unpacks and validates the next definition, which borrows from the reader's bytes. Returns 0,
 * ERR_BAD_REQUEST or ERR_NO_MEMORY. */
int index_definition_unpack(struct reader *reader, struct index_definition *out, struct err *err);

/* Copies and unpacks a list. No bytes are the list of version 0. The errors are as above. */
int index_list_unpack(struct span packed, struct index_list **out, struct err *err);
struct index_list *index_list_ref(struct index_list *list);
void index_list_unref(struct index_list *list); /* NULL allowed */

/* Visit the positions of the indexes whose prefix the key has, in logarithmic time:
 *
 *   for (size_t i = index_list_first(list, key); i != INDEX_NONE; i = list->enclosing[i])
 *
 * `list` may be NULL. */
size_t index_list_first(const struct index_list *list, struct span key);

/* Both return NULL if there is no such index, or if `list` is NULL. */
const struct index_definition *index_list_find(const struct index_list *list, uint64_t id);
const struct index_definition *index_list_find_name(const struct index_list *list,
                                                    struct span prefix, const char *name);

#endif
