/* Lets a mount keep every byte that was written to a content until it is stored. Not part of the
 * public interface.
 *
 * A content uploads full chunks long before its store, and frees their memory. The nodes discard
 * such *staged* chunks if they hear nothing of the upload for an hour. A content with a *shelf*
 * leaves a copy of each one there, and uploads them again if that happens. */
#ifndef CLIENT_CONTENT_LOCAL_H
#define CLIENT_CONTENT_LOCAL_H

#include "client/cairn.h"

struct content_shelf {
    /* Returns a handle for a copy of the bytes, or NULL if there is no room. Then only the nodes
     * have that chunk. */
    void *(*put)(const void *bytes, size_t size);
    /* Reads the first `size` bytes of a copy. Returns false if that fails. */
    bool (*get)(void *copy, void *out, size_t size);
    void (*drop)(void *copy);
};

/* Call this right after cairn_content_open. The shelf must outlive the content. */
void content_local_use_shelf(struct cairn_content *content, const struct content_shelf *shelf);

/* Tells the nodes that the upload goes on, if one has begun and that is due. Call it at least once
 * a minute while the content is idle. */
void content_local_renew(struct cairn_content *content);

/* Whether the nodes have discarded a staged chunk that had no copy. No store can succeed then. */
bool content_local_is_lost(const struct cairn_content *content);

/* A range of the value. If it has neither `bytes` nor `copy`, it is zeroes. */
struct content_part {
    uint64_t offset;
    size_t size;
    const void *bytes; /* borrowed */
    void *copy;        /* a handle of the shelf; borrowed */
};

/* Visits the ranges that can be read without the cluster, in ascending order. They include all that
 * was written since the last store, except for chunks for which the shelf had no room. */
void content_local_visit(const struct cairn_content *content,
                         void (*visit)(void *arg, const struct content_part *part), void *arg);

#endif
