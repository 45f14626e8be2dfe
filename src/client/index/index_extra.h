/* What SQL needs to know of indexes beyond cairn.h. This header is not installed.
 *
 * In a cairn_field, `scale` has two more meanings, in queries and in indexes.
 *
 *   CAIRN_FIELD_TEXT          1 for char(n): trailing spaces are no part of the value
 *   CAIRN_FIELD_LOCAL_TIME,   6 - n for timestamp(n): a record whose time would be rounded is
 *   CAIRN_FIELD_TIME          returned */
#ifndef CLIENT_INDEX_EXTRA_H
#define CLIENT_INDEX_EXTRA_H

#include "client/cairn.h"

struct cairn_index_extra {
    /* Of a unique index: the JSON value that a row without the field's member counts as, or NULL. */
    const char *absent[CAIRN_INDEX_FIELDS_MAX];
    uint64_t declared; /* only reported: names the index in a commit's declaration */
};

/* Returns the extras of the list's index with this id, borrowed from the list; or NULL. */
const struct cairn_index_extra *cairn_index_extra_of(const struct cairn_index_list *list,
                                                     uint64_t id);
/* As cairn_index_create, with the absent values of `extra`. */
int cairn_index_create_extra(struct cairn *cairn, const struct cairn_index *index,
                             const struct cairn_index_extra *extra, uint64_t *id);

struct cairn_index_listing {
    bool is_stale;  /* as cairn_index_list_stale, and not as cairn_index_list */
    uint64_t known; /* if is_stale */
    /* If there are any, the list may lack the indexes that cover no key with one of them. */
    const char *const *prefixes;
    size_t prefix_count;
};

int cairn_index_list_some(struct cairn *cairn, const struct cairn_index_listing *listing,
                          struct cairn_index_list **out);

#endif
