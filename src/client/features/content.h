/* The content of a key as something that is read and written by ranges, in bounded memory: large values stand in chunks (base/reference.h), of which
 * only a few are here at a time. cairn.h, "Large values", says what callers see.
 *
 * Nothing here waits. What can't be done at once returns ERR_BUSY; core_content_fetch then calls back when it is worth to be tried again. */
#ifndef CLIENT_CONTENT_H
#define CLIENT_CONTENT_H

#include "client/core.h"

struct core_content;

/* From a value as a get gave it: its bytes, or (is_reference) what names them. An empty one begins a new key. All is copied. key: where it is to be
 * stored; empty: it is only read. ERR_PROTOCOL: it is no reference; ERR_NO_MEMORY. */
int core_content_open(struct core *core, struct span key, struct span value, bool is_reference, struct core_content **out);
/* At any time; what was not stored is dropped, here and in the cluster. NULL allowed. */
void core_content_close(struct core_content *content);
uint64_t core_content_size(const struct core_content *content);
/* How many bytes were read or taken, mostly fewer than asked for; 0: the end; ERR_BUSY, or why it failed: it may be tried again. */
int64_t core_content_read(struct core_content *content, uint64_t offset, void *out, size_t size);
int64_t core_content_write(struct core_content *content, uint64_t offset, const void *data, size_t size);
/* Cuts it off, or adds zeroes, which take no room. 0, ERR_BUSY, or why it failed. */
int core_content_resize(struct core_content *content, uint64_t size);
/* After ERR_BUSY, once. From a later core_step. */
void core_content_fetch(struct core_content *content, void (*moved)(void *arg), void *arg);
/* Makes it the key's value, in one step: as core_submit with a PUT, whose value is this, and whose key it may leave out. Until `done` nothing can be
 * changed (ERR_BUSY). ERR_ABORTED: somebody else has changed the value from which this one began, or the upload was left alone for too long. After
 * another answer that is no success it may be tried again. ERR_USAGE: the request is no PUT, one is under way, or there is no key. */
int core_content_store(struct core_content *content, const struct cairn_request *request, cairn_done done, void *arg);
/* What a get with attributes.form = CAIRN_LARGE found later, beside what this one began with or was stored as last. */
int core_content_compare(const struct core_content *content, struct span value, bool is_reference);
/* It is to be stored under another key from now on. ERR_BUSY: something of it has been sent already, for the old one. */
int core_content_rename(struct core_content *content, struct span key);
/* Nobody waits for that any more: what was sent may take effect. */
void core_content_forget(struct core_content *content);

#endif
