/* Plans a put whose value is a patch (base/patch.h). The result is an ordinary record, so flushes,
 * replica snapshots, indexes and clients see no difference.
 *
 * The cost of a patch must not depend on the size of the value. So its checksum is derived from the
 * old one, and a large value is changed where it lies in the active generation. If anything else
 * still uses those bytes, the value is copied once, and later patches change the copy.
 *
 * Invariants
 *   P1  Planning leaves the old bytes intact. store_plan_install overwrites them, and cannot fail.
 *   P2  Bytes are overwritten only if the key's node holds the only reference to their blob, no
 *       reader has borrowed them in this turn (I4), and no read snapshot has yet to save them.
 *   P3  A patch adds at most as many bytes as it has, because admission knows only its size.
 *   P4  Replicas differ in when they copy, but never in the record or the status that results.
 *
 * A value is changed in place from 64 KiB on. It is copied first in these cases:
 *
 *   - once after each flush, after a whole put (for the log's cache), and for each read snapshot;
 *   - if a reader has borrowed such a value in the same partition and turn;
 *   - for 64 patches after a watch has asked for such a value in the partition;
 *   - for each patch, if history keeps the key and it has a TTL;
 *   - whenever it has grown by a quarter.
 *
 * The ring of changes normally keeps old values for watches. It gives up a value that is patched in
 * place, so a watch that starts in the past gets only the newest one.
 *
 * These costs still depend on the size of the value:
 *
 *   - A flush writes the whole value to LMDB, however many patches it has had. A node flushes when
 *     its log is long, and after two seconds without any write (--flush-idle-ms).
 *   - A watch with values receives the whole value for each change.
 *   - An index on a JSON member parses the value after each patch, up to the first byte that is not
 *     JSON.
 *
 * To compare the cost of patches and puts, run `build/t/patches ENDPOINTS KEY 0=TEXT
 * times=3000`. It sends patches, or with `whole=1` puts.
 *
 * Without P3, a few small patches could overfill the store. */
#include "base/check.h"
#include "base/hash.h"
#include "base/patch.h"
#include "store/store_private.h"

enum {
    SPARE_PART = 4, /* a value that grows gets room for a quarter more */
    /* Carrying a CRC32C over this many bytes changes nothing: its polynomial is x + 1 times a
     * primitive one of degree 31. So going back n bytes is going forward CRC_PERIOD - n. */
    CRC_PERIOD = INT32_MAX,
};

/* Continues `sum` over the bytes [from, to) of the value, which is followed by zeroes. */
static uint32_t sum_padded(uint32_t sum, struct span value, size_t from, size_t to)
{
    static const uint8_t zeroes[4096];
    while (from < to) {
        bool is_inside = from < value.size;
        size_t size = is_inside ? value.size - from : sizeof zeroes;
        size = size < to - from ? size : to - from;
        sum = hash_crc32c(sum, is_inside ? value.data + from : zeroes, size);
        from += size;
    }
    return sum;
}

/* Returns the checksum of key and patched value, given that of key and old value. A CRC is linear,
 * so each range changes it by the difference of its own sums, carried to the end of the value. */
static uint32_t sum_patched(uint32_t sum, struct span old, struct span patch)
{
    size_t size = patch_new_size(patch);
    if (size < old.size) {
        sum ^= sum_padded(0, old, size, old.size);
        sum = hash_crc32c_join(sum, 0, CRC_PERIOD - (old.size - size));
    } else {
        sum = sum_padded(sum, old, old.size, size);
    }
    struct reader ranges = patch_ranges(patch);
    for (struct patch_range range; patch_next(&ranges, &range);) {
        size_t end = range.offset + range.bytes.size;
        uint32_t difference = sum_padded(0, old, range.offset, end) ^
                              hash_crc32c(0, range.bytes.data, range.bytes.size);
        sum = hash_crc32c_join(difference, sum, size - end);
    }
    return sum;
}

/* P2. Returns the blob of the key's value if it may become one of `size` bytes, or NULL. */
static struct blob *find_unshared(struct store_replica *replica, const struct overlay_node *active,
                                  size_t size)
{
    const struct overlay_entry *entry = active ? overlay_entry(active) : NULL;
    if (!entry || entry->value.size < STORE_IN_PLACE_BYTES_MIN) {
        return NULL;
    }
    struct blob *blob = entry->blob;
    size_t room = (size_t)(blob->data + blob->size - entry->value.data);
    bool is_unshared = size <= room && size >= room / 2 &&
                       replica->lent_until <= replica->store->turn &&
                       !store_snapshot_may_keep(replica, overlay_key(active)) &&
                       changes_release(replica->store->changes, replica->group, blob);
    return is_unshared ? blob : NULL;
}

/* Returns the patched value in a new blob, or NULL if it must wait for memory. */
static struct blob *copy_patched(struct store *store, struct span old, struct span patch)
{
    size_t size = patch_new_size(patch), room = size;
    if (size >= STORE_IN_PLACE_BYTES_MIN) {
        /* Admission cannot know that a small patch brings a large value back from LMDB. */
        if (store_unflushed_bytes(store) > store->config.overlay_bytes_max / 2 * 3) {
            return NULL;
        }
        room += size > old.size ? size / SPARE_PART : 0;
    }
    struct blob *blob = blob_try_new(env_gate(store->config.env, MEM_STORE), room);
    if (blob) {
        if (old.size > 0) {
            memcpy(blob->data, old.data, old.size < size ? old.size : size);
        }
        patch_apply(patch, blob->data, old.size);
    }
    return blob;
}

int store_patch_judge(const struct store_planned *planned)
{
    struct span patch = planned->command.value;
    bool grows_too_much = patch_new_size(patch) > planned->value.size + patch.size; /* P3 */
    return planned->was_reference || grows_too_much ? ERR_UNSUPPORTED : 0;
}

bool store_patch_plan(struct store_replica *replica, const struct overlay_node *active,
                      struct store_planned *planned)
{
    struct span old = planned->value, patch = planned->command.value;
    size_t size = patch_new_size(patch);
    /* History reads the new bytes of an expiring value, to tell whether it is a lock. */
    bool needs_bytes = planned->history && (planned->attributes.mask & ATTRIBUTE_EXPIRES);
    struct blob *blob = needs_bytes ? NULL : find_unshared(replica, active, size);
    planned->is_in_place = blob != NULL;
    blob = blob ? blob_ref(blob) : copy_patched(replica->store, old, patch);
    if (!blob) {
        return false;
    }
    planned->patch = patch;
    planned->entry.blob = blob;
    planned->entry.value = span_of(planned->is_in_place ? old.data : blob->data, size);
    planned->entry.checksum = sum_patched(planned->checksum, old, patch);
    planned->command.value = planned->entry.value;
    return true;
}

void store_patch_install(struct store_planned *planned)
{
    struct blob *blob = planned->entry.blob;
    CHECK(blob->references == 2); /* P2: the node's and the plan's */
    blob->is_summed = false;      /* it may have been the payload of a log entry */
    patch_apply(planned->patch, blob->data + (planned->value.data - blob->data),
                planned->value.size);
}
