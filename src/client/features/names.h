/* What names.c and txn_names.c share of files with several names: base/name.h. */
#ifndef CLIENT_NAMES_H
#define CLIENT_NAMES_H

#include "base/bytes.h"
#include "client/cairn.h"
#include "client/core.h"

/* A key below CAIRN_NAMES_FOLDER. */
struct name_key {
    char text[CAIRN_CONTENT_KEY_BYTES];
};
#define NAME_COUNT ".names" /* the suffix of the key that has the number of names */
enum { NAME_COUNT_BYTES = 24 };

struct name_key name_key_of(uint64_t number, const char *suffix);
/* The number of the content that a name's record means. */
uint64_t name_number(const struct cairn_meta *name);
/* That of the content which stands under this key; 0: none does. */
uint64_t name_read_number(struct span key);
/* 0: that is no such number. */
uint64_t name_read_count(const struct cairn_result *result);

/* --- txn_names.c */

struct txn_names;
/* Finds out what a transaction's items (borrowed) mean. `done` comes from a later step: then txn_names_batch has what is to be sent instead.
 * ERR_LINKED: it can't be done. NULL: there is no memory. */
struct txn_names *txn_names_find(struct core *core, struct span batch, uint32_t timeout_ms, void (*done)(void *arg, int status), void *arg);
struct span txn_names_batch(const struct txn_names *names);
/* The item that has failed isn't the caller's condition: what was found out is outdated. */
bool txn_names_is_ours(const struct txn_names *names, size_t failed);
/* At any time; NULL allowed. */
void txn_names_free(struct txn_names *names);

#endif
