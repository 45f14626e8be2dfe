/* The extended attributes of one file: the key where they stand, and their bytes. fuse/ops/xattr.c says why they have a record of their own. */
#ifndef FUSE_XATTR_LIST_H
#define FUSE_XATTR_LIST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/cairn.h"

/* Where all of it stands, hidden from the listing of the top. */
#define XATTRS_FOLDER ".cairn-xattrs"
enum { XATTR_KEY_BYTES = 64, XATTR_LIST_BYTES_MAX = 256 * 1024 };
/* By what a record with extended attributes names them, in its flags; 0: it has none. */
uint32_t xattr_id(const struct cairn_meta *meta);
/* Makes an id for a new record from a random number. Another file may have it already. */
uint32_t xattr_id_from_random(uint32_t random);
void xattr_key(uint32_t id, char key[XATTR_KEY_BYTES]);

/* Whether these bytes are a list; all functions below want one. */
bool xattr_list_is_sound(const uint8_t *list, size_t size);
/* The value of a name, borrowed; false without. */
bool xattr_list_find(const uint8_t *list, size_t size, const char *name, const uint8_t **value,
                     size_t *value_size);
/* A new list, to be freed, in which the name has this value, or is missing (NULL). */
uint8_t *xattr_list_set(const uint8_t *list, size_t size, const char *name, const void *value,
                        size_t value_size, size_t *new_size);
/* All names, each with its NUL, as listxattr(2) gives them; to be freed. */
char *xattr_list_names(const uint8_t *list, size_t size, size_t *names_size);

#endif
