/* Hard link helpers that names.c and txn_names.c share. base/name.h describes the records.
 *
 * The tools for backup, restore, export and links also use the name_… functions, which allocate
 * nothing. */
#ifndef CLIENT_NAMES_H
#define CLIENT_NAMES_H

#include "base/bytes.h"
#include "client/cairn.h"
#include "client/core.h"

/* The key of a linked inode or of its link count, below CAIRN_NAMES_FOLDER. */
struct name_key {
    char text[CAIRN_CONTENT_KEY_BYTES];
};
#define NAME_COUNT ".names" /* the suffix of the link count's key */

struct name_key name_key_of(uint64_t number, const char *suffix);
/* Returns the number of the inode that a hard link refers to. */
uint64_t name_number(const struct cairn_meta *name);
/* Returns the number in a linked inode's key, or 0 if `key` is not such a key. */
uint64_t name_read_number(struct span key);
/* Returns what this handle adds to the versions that it reads through links to an inode. */
uint64_t name_link_offset(const struct core *core, uint64_t number);

/* --- txn_names.c */

struct txn_names;
/* Starts resolving the hard links among a transaction's items. `batch` is borrowed. `done` is
 * called from a later step. With status 0, txn_names_batch then returns the batch to send instead;
 * ERR_LINKED means that the transaction cannot be applied to hard links. Returns NULL if out of
 * memory. */
struct txn_names *txn_names_find(struct core *core, struct span batch, uint32_t timeout_ms,
                                 void (*done)(void *arg, int status), void *arg);
struct span txn_names_batch(const struct txn_names *names);
/* Returns whether item `failed` has a condition that the rewrite added, not one of the caller's. If
 * so, the links have changed and must be resolved again. */
bool txn_names_is_ours(const struct txn_names *names, size_t failed);
/* Given the version that a commit has stored, returns the one that all written keys show, or 0 if
 * they differ. */
uint64_t txn_names_version(const struct txn_names *names, uint64_t stored);
/* May be called at any time. Accepts NULL. */
void txn_names_free(struct txn_names *names);

/* Returns a random inode number, if possible one whose key lies in the same partition as `key`. */
uint64_t name_choose_number(struct core *core, struct span key);

#endif
