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

struct content_chunks {
    uint32_t bytes;
    /* Smaller if the chunks can be split, larger if the value has outgrown them, else the same. */
    uint32_t better_bytes;
};

struct content_chunks content_local_chunks(const struct cairn_content *content);

/* Makes the next change copy the whole value into smaller chunks first. It returns CAIRN_BUSY
 * meanwhile. If the copy fails, the change goes on with the present chunks. Use it for a value
 * that is still in memory, and a content_copy for any other. */
void content_local_split(struct cairn_content *content);

/* A copy of a stored value into chunks of better_bytes, which is made in the background and in
 * steps. It may outlive its content, and go on with others of the same key. It *ends* when a content
 * has taken it, when a request fails, or when the value is shortened, renamed or rechunked. */
struct content_copy;

struct content_copy_state {
    bool has_ended;  /* it can only be closed */
    bool is_working; /* it will call `moved` */
    uint64_t copied_bytes;
};

/* Call this after a store. Returns NULL if no copy can be made. `moved` is called from the handle's
 * steps when the state may have changed, and may close the copy. */
struct content_copy *content_copy_open(struct cairn_content *content, void (*moved)(void *arg),
                                       void *arg);
void content_copy_close(struct content_copy *copy, struct cairn *cairn);
/* Call this after each store. Unless step_bytes is 0, the copy advances by that much, and also makes
 * up for what the store has changed. */
void content_copy_step(struct content_copy *copy, struct cairn_content *content,
                       uint64_t step_bytes);
/* Call this before the first change since an open or a store. If the copy lacks little more than the
 * last changes, the content takes it, and the change completes it as after content_local_split. */
void content_copy_offer(struct content_copy *copy, struct cairn_content *content);
/* As content_local_renew. */
void content_copy_renew(struct content_copy *copy, struct cairn *cairn);
struct content_copy_state content_copy_state(const struct content_copy *copy);

/* Stores a new value in chunks once it is longer than one chunk, like a value that was opened. */
void content_local_prefer_chunks(struct cairn_content *content);

/* Makes the next store a *conversion*: it puts all bytes into chunks, however few they are, and
 * leaves no tail in the reference. The content must be unchanged since it was opened, and is closed
 * after that store. Returns 0, CAIRN_BUSY (see cairn_content_fetch) or another error. */
int content_local_convert(struct cairn_content *content);

/* If `found` is a conversion of the value that the content was opened from or last stored, it takes
 * that value's place: it compares as the same, and the content's changes can be stored over it. */
void content_local_follow_conversion(struct cairn_content *content,
                                     const struct cairn_result *found);

/* Whether `found` is the value that the content was opened from or last stored. After a store,
 * cairn_content_compare says CAIRN_CONTENT_SENT of that value, as it does after a failed one. */
bool content_local_is_base(const struct cairn_content *content, const struct cairn_result *found);

/* The last chunk of the value that a content was opened from or last stored. */
struct content_last_chunk {
    uint64_t start, end; /* its range in the value; a tail may follow */
    uint64_t same_size;  /* the other value is known to have the same bytes up to this offset */
    uint32_t checksum;   /* CRC32C of the range, and of any bytes that a truncation has cut off */
};

/* `found` must compare as CAIRN_CONTENT_GROWN, which an edit in the last chunk or in the tail also
 * does. To tell an append from such an edit, compare the bytes from `same_size` on. */
struct content_last_chunk content_local_last_chunk(const struct cairn_content *content,
                                                   const struct cairn_result *found);

/* Reads a range without a copy, if one cached chunk or slice has all of it. The bytes are borrowed
 * until the next call on the content or its handle. Otherwise it returns NULL. */
const void *content_local_peek(struct cairn_content *content, uint64_t offset, size_t size);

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
