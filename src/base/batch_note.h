/* Forwarding notes in a batch (batch.h). A note says that the file or directory
 * with some id has moved from one key to another. store/files/store_notes.c keeps the notes.
 *
 * BATCH_FILE_NOTE goes to the partition of its key, which is the file's old key. Its value is:
 *   offset size field
 *        0    8 id
 *        8    1 0, 1 for an arrival, or 2 for a key note
 *        9    2 size of the ancestors
 *       11    … the new key's ancestors (file_id.h), new key
 *
 * An *arrival* has the file's new key as its key, and the old key in its value. It removes the note
 * that the file once left there, and tells history where the file came from.
 *
 * A *key note* (pgext/txn/key_note.h) has the id BATCH_KEY_NOTE_ID, or
 * BATCH_RANGE_NOTE_ID if its two keys are the bounds of a range. It has no ancestors and no
 * arrival.
 *
 * BATCH_DIRECTORY_NOTE is needed in every partition. As in a range condition, its key is the
 * partition's group number, in 4 bytes. Its value is:
 *        0    8 id
 *        8    2 size of the old prefix
 *       10    2 size of the new prefix
 *       12    2 size of the ancestors
 *       14    … the new prefix's ancestors, old prefix, new prefix
 *        …    … tokens (file_id_token), 8 bytes each, of the directories that arrive at or below the
 *               new prefix; the notes that they once left there are removed
 *
 * The note of a file locks nothing, because its transaction writes both keys. The note of a
 * directory locks both prefixes (store/files/store_notes.h). Unpacked spans point into the item. */
#ifndef BASE_BATCH_NOTE_H
#define BASE_BATCH_NOTE_H

#include "base/batch.h"
#include "base/limits.h"

enum {
    BATCH_FILE_NOTE_HEAD_BYTES = 11,
    BATCH_DIRECTORY_NOTE_HEAD_BYTES = 14,
    BATCH_NOTE_TOKEN_BYTES = 8,
    BATCH_DIRECTORY_NOTES_MAX = 256, /* per transaction; bounds the range locks that it takes */
};

#define BATCH_KEY_NOTE_ID UINT64_C(0x8b65796e6f746531)
#define BATCH_RANGE_NOTE_ID UINT64_C(0x8b65796e6f746532)

struct batch_note {
    uint64_t id;
    struct span from, to;
    struct span source;    /* of an arrival, whose `from` is the new key and whose `to` is empty */
    struct span arrivals;  /* of a directory: packed tokens */
    struct span ancestors; /* of `to`, as far as the writer knew them */
    bool is_key_note;
};

/* Returns the size of the item's value. `from` says whether it is the note of a directory. */
size_t batch_note_size(const struct batch_note *note);
/* Returns the item, whose value is written to `room`. The item of a directory has no key yet. */
struct batch_item batch_note_pack(const struct batch_note *note, uint8_t *room);
/* Unpacks the key and value of a note. Returns false if they are malformed. */
bool batch_note_unpack(const struct batch_item *item, struct batch_note *out);
bool batch_is_key_note(const struct batch_item *item);

#endif
