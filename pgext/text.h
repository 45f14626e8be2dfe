/* text.h: conversion between the cluster's UTF-8 and the database's encoding. */
#ifndef PGEXT_TEXT_H
#define PGEXT_TEXT_H

#include "cairn_fdw.h"

/* The database's text as UTF-8, the same pointer where nothing changes. Raises 22P05 or 22021. */
extern const char *text_to_cluster(const char *text, int size, int *out_size);
/* The same for what was appended behind `from`. */
extern void text_tail_to_cluster(StringInfo text, int from);
/* The database's text for bytes of the cluster, the same pointer where nothing changes. NULL: they
 * are no text here, and *problem says why. */
extern const char *text_from_cluster(const char *bytes, int size, int *out_size,
                                     const char **problem);
/* Do texts under COLLATE "C" sort as their keys do? */
extern bool text_order_is_cluster_order(void);

#endif
