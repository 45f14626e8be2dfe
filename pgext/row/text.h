/* text.h: conversion between the cluster's UTF-8 and the database's encoding.
 *
 * The modules that build or decode keys, values and names call these functions for all text that
 * crosses that boundary. Outgoing text that cannot be converted raises an error. For incoming bytes
 * the caller gets the reason instead, because other clients may store any bytes. A result is either
 * the argument itself or a copy in the current memory context, so use *out_size and do not free
 * it. */
#ifndef PGEXT_TEXT_H
#define PGEXT_TEXT_H

#include "pgext/cairn_fdw.h"

/* Converts text from the database's encoding to UTF-8. Returns `text` itself if nothing changes.
 * Raises untranslatable_character (22P05) or character_not_in_repertoire (22021). */
extern const char *text_to_cluster(const char *text, int size, int *out_size);
/* Like text_to_cluster, but converts in place the part of `text` from offset `from` on. */
extern void text_tail_to_cluster(StringInfo text, int from);
/* Converts bytes from the cluster to the database's encoding. Returns `bytes` itself if nothing
 * changes. Returns NULL and sets *problem if they are not valid text in this database. */
extern const char *text_from_cluster(const char *bytes, int size, int *out_size,
                                     const char **problem);
/* Returns true if texts under COLLATE "C" sort in the same order as their keys in the cluster. */
extern bool text_order_is_cluster_order(void);

#endif
