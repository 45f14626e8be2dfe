/* A watch's position as text: unpadded base64url (RFC 4648, section 5) of these fields.
 *
 *   format      1 byte
 *   cluster     4 bytes: CRC32C of the cluster id
 *   count       varint: the number of partitions
 *   for each partition, relative to the previous one:
 *     group     varint: the difference, minus 1
 *     version   varint: the absolute difference << 2 | (seen > 0) << 1 | (it is negative)
 *     seen      varint, if it is not 0
 *   in format 2 only:
 *     count     varint: the number of known keys, from 1 to WATCH_TOKEN_KNOWN_MAX
 *     for each: the key's hash in 8 bytes, its version as a varint
 *   checksum    4 bytes: CRC32C of all the above
 *
 * The versions of a cluster's partitions are usually close together, so each takes a byte or two.
 * Format 1 is written unless there are known keys.
 *
 * A program saves this *watch token* to resume a watch later. For each partition (identified by its
 * Raft group), `version` is where the watch continues, and `seen` counts the changes with that
 * version that were already delivered. *Known keys* are those whose next change the initial scan
 * has already returned (watcher.c).
 *
 * watcher.c calls watch_token_make and watch_token_read. Tokens come from users, so reading
 * validates every field and returns ERR_USAGE for a malformed one. After a successful read, the
 * caller frees the result with watch_token_fini. */
#include "base/base64.h"
#include "base/hash.h"
#include "base/varint.h"
#include "client/core_private.h"

enum {
    FORMAT_PLACES = 1,
    FORMAT_KNOWN = 2,
    CLUSTER_BYTES = 4,
    SUM_BYTES = 4,
    PLACE_BYTES_MAX = 30,
    KNOWN_BYTES_MAX = 18,
};

uint32_t watch_token_cluster(const uint8_t *cluster_id)
{
    return hash_crc32c(0, cluster_id, 16);
}

static uint8_t *put_known(uint8_t *at, const struct hashtab *known)
{
    size_t position = 0;
    uint64_t hash;
    at = put_varint(at, known->count);
    for (void *version; (version = hashtab_next(known, &position, &hash));) {
        put_u64(at, hash);
        at = put_varint(at + sizeof hash, (uintptr_t)version);
    }
    return at;
}

bool watch_token_make(struct mem_gate *gate, const struct watch_token *token, struct buf *out)
{
    CHECK(token->known.count <= WATCH_TOKEN_KNOWN_MAX);
    size_t count = token->place_count;
    size_t bytes_max = 1 + CLUSTER_BYTES + 2 * VARINT_BYTES_MAX + count * PLACE_BYTES_MAX +
                       token->known.count * KNOWN_BYTES_MAX + SUM_BYTES;
    struct buf packed = { 0 };
    if (!buf_try_reserve(&packed, gate, bytes_max)) {
        return false;
    }
    uint8_t *begin = buf_reserve(&packed, bytes_max), *at = begin;
    *at++ = token->known.count > 0 ? FORMAT_KNOWN : FORMAT_PLACES;
    put_u32(at, token->cluster);
    at = put_varint(at + CLUSTER_BYTES, count);
    struct watch_place before = { 0 };
    for (size_t i = 0; i < count; i++) {
        const struct watch_place *place = &token->places[i];
        bool is_less = place->from < before.from;
        uint64_t distance = is_less ? before.from - place->from : place->from - before.from;
        at = put_varint(at, place->group - before.group - 1);
        at = put_varint(at, distance << 2 | (uint64_t)(place->seen > 0) << 1 | is_less);
        at = place->seen > 0 ? put_varint(at, place->seen) : at;
        before = *place;
    }
    at = token->known.count > 0 ? put_known(at, &token->known) : at;
    put_u32(at, hash_crc32c(0, begin, (size_t)(at - begin)));
    struct span whole = span_of(begin, (size_t)(at - begin) + SUM_BYTES);
    bool has_memory = buf_try_reserve(out, gate, base64_size(whole.size) + 1);
    if (has_memory) {
        base64_encode_url(whole, out);
        *buf_reserve(out, 1) = '\0';
    }
    buf_fini(&packed);
    return has_memory;
}

static bool read_places(struct reader *reader, struct watch_place *places, uint64_t count)
{
    struct watch_place before = { 0 };
    for (uint64_t i = 0; i < count && !reader->bad; i++) {
        uint64_t group = before.group + reader_varint(reader) + 1;
        uint64_t packed = reader_varint(reader), distance = packed >> 2;
        uint64_t seen = packed & 2 ? reader_varint(reader) : 0;
        places[i] = (struct watch_place){
            .group = (uint32_t)group,
            .seen = (uint32_t)seen,
            .from = packed & 1 ? before.from - distance : before.from + distance,
        };
        if (group > UINT32_MAX || seen > UINT32_MAX || places[i].from == 0) {
            return false;
        }
        before = places[i];
    }
    return !reader->bad;
}

static int read_known(struct mem_gate *gate, struct reader *reader, struct hashtab *known)
{
    uint64_t count = reader_varint(reader);
    if (count == 0 || count > WATCH_TOKEN_KNOWN_MAX) {
        return ERR_USAGE;
    }
    for (uint64_t i = 0; i < count; i++) {
        uint64_t hash = reader_u64(reader);
        uint64_t version = reader_varint(reader);
        if (reader->bad || version == 0) {
            return ERR_USAGE;
        }
        if (!hashtab_try_reserve(known, gate)) {
            return ERR_NO_MEMORY;
        }
        hashtab_put(known, hash, (void *)(uintptr_t)version);
    }
    return 0;
}

/* Reads everything before the checksum. */
static int read_fields(struct mem_gate *gate, struct span bytes, struct watch_token *token)
{
    struct reader reader = reader_of(bytes);
    uint8_t format = reader_u8(&reader);
    token->cluster = reader_u32(&reader);
    uint64_t count = reader_varint(&reader);
    if ((format != FORMAT_PLACES && format != FORMAT_KNOWN) || count == 0 ||
        count > LIMIT_PARTITIONS_MAX) {
        return ERR_USAGE;
    }
    token->places = mem_try_alloc(gate, count * sizeof *token->places);
    if (!token->places) {
        return ERR_NO_MEMORY;
    }
    token->place_count = count;
    if (!read_places(&reader, token->places, count)) {
        return ERR_USAGE;
    }
    int status = format == FORMAT_KNOWN ? read_known(gate, &reader, &token->known) : 0;
    return status == 0 && reader.left != 0 ? ERR_USAGE : status;
}

int watch_token_read(struct mem_gate *gate, const char *text, struct watch_token *out)
{
    struct buf bytes = { 0 };
    if (!buf_try_reserve(&bytes, gate, strlen(text) + 1)) {
        return ERR_NO_MEMORY;
    }
    struct watch_token token = { 0 };
    bool has_fields = base64_decode(span_of_string(text), &bytes) && bytes.size > SUM_BYTES;
    size_t size = has_fields ? bytes.size - SUM_BYTES : 0;
    bool is_intact = has_fields && get_u32(bytes.data + size) == hash_crc32c(0, bytes.data, size);
    int status = is_intact ? read_fields(gate, span_of(bytes.data, size), &token) : ERR_USAGE;
    buf_fini(&bytes);
    if (status != 0) {
        watch_token_fini(&token);
        return status;
    }
    *out = token;
    return 0;
}

void watch_token_fini(struct watch_token *token)
{
    mem_free(token->places);
    hashtab_fini(&token->known);
}
