/* Fuzz target: a backup directory, as it is read by verify, restore, restore --skip-damaged, the
 * cleanup after a crash, and a merge. If the newest backup is readable, accepting damage and merging
 * must not change its contents.
 *
 * The input is a list of files, of which each ends with "\n--\n":
 *
 *   size field
 *      1 size of the name
 *      … the name
 *      1 flags: IS_RAW, and from bit 1 on, the blocks that get a wrong checksum
 *      2 size of a skippable record to insert after a layer's header, so that a small input can
 *        reach a second block; 0 for none
 *      … the content
 *
 * Without IS_RAW, the content is written as a stream with id 1 and the right checksums. */
#include <ctype.h>

#include "base/hash.h"
#include "cluster/rights.h"
#include "harness.h"
#include "tools/backup/backup_copy.h"
#include "tools/backup/backup_fences.h"
#include "tools/backup/backup_merge.h"
#include "tools/backup/backup_record.h"
#include "tools/backup/backup_verify.h"
#include "tools/backup/ctl_losses.h"
#include "tools/backup/saved_indexes.h"

enum { IS_RAW = 1, FILES_MAX = 16, LAYER_HEAD_BYTES = 128, VALUE_READ_BYTES = 4096 };

static const struct span all_keys = { (const uint8_t *)"", 0 };

/* --- Writing the directory */

static void append_filler(struct buf *out, uint16_t size)
{
    static const uint8_t head[] = { 200, 1, 0, 0 }; /* an unknown kind, skippable, without a key */
    buf_append(out, head, sizeof head);
    put_u32(buf_extend(out, 4), size);
    memset(buf_extend(out, size), 0, size);
}

static void append_blocks(struct buf *out, struct span content, unsigned damaged)
{
    struct reader reader = reader_of(content);
    for (uint64_t number = 0; number == 0 || reader.left > 0; number++, damaged >>= 1) {
        size_t size = reader.left < STREAM_BLOCK_BYTES ? reader.left : STREAM_BLOCK_BYTES;
        uint8_t *block = buf_extend(out, STREAM_HEAD_BYTES + size);
        if (size > 0) {
            memcpy(block + STREAM_HEAD_BYTES, reader_span(&reader, size).data, size);
        }
        put_u32(block + 4, (uint32_t)size | (reader.left == 0 ? 1U << 31 : 0));
        put_u64(block + 8, 1);
        put_u64(block + 16, number);
        put_u32(block, hash_crc32c(0, block + 4, STREAM_HEAD_BYTES + size - 4) ^ (damaged & 1));
    }
}

static void write_file(struct span packed)
{
    struct reader reader = reader_of(packed);
    struct span wanted = reader_span(&reader, reader_u8(&reader));
    uint8_t flags = reader_u8(&reader);
    uint16_t filler = reader_u16(&reader);
    char name[UINT8_MAX + 1] = "";
    for (size_t i = 0; i < wanted.size; i++) {
        name[i] = (char)(isalnum(wanted.data[i]) || wanted.data[i] == '.' ? wanted.data[i] : '-');
    }
    if (reader.bad || name[strspn(name, ".")] == '\0') {
        return;
    }
    struct buf content = { 0 }, blocks = { 0 };
    if (filler > 0 && reader.left >= LAYER_HEAD_BYTES) {
        buf_append_span(&content, reader_span(&reader, LAYER_HEAD_BYTES));
        append_filler(&content, filler);
    }
    buf_append(&content, reader.at, reader.left);
    append_blocks(&blocks, buf_span(&content), flags >> 1);
    harness_write(name, buf_span(flags & IS_RAW ? &content : &blocks));
    buf_fini(&content);
    buf_fini(&blocks);
}

static void write_directory(const uint8_t *at, const uint8_t *end)
{
    static const char separator[] = "\n--\n";
    harness_remove_files();
    for (int i = 0; i < FILES_MAX; i++) {
        const uint8_t *next = memmem(at, (size_t)(end - at), separator, strlen(separator));
        if (!next) {
            return;
        }
        write_file(span_of(at, (size_t)(next - at)));
        at = next + strlen(separator);
    }
}

/* --- Reading it */

/* Only the start of a value is hashed, because a hole can have any size. */
static int hash_record(struct backup_walk *walk, const struct layer_record *record, uint64_t *hash,
                       struct err *err)
{
    uint8_t start[VALUE_READ_BYTES];
    size_t size = record->meta.size < sizeof start ? record->meta.size : sizeof start;
    bool is_lock = false;
    int code = backup_walk_check_value(walk, err);
    code = code ? code : backup_walk_read_range(walk, 0, start, size, err);
    code = code ? code : record_is_lock(walk, record, &is_lock, err);
    if (code != 0) {
        return code;
    }
    const struct cairn_attributes put = record_make_put(record).attributes;
    const uint64_t fields[] = { record->kind,    record->meta.size, record->meta.version,
                                record->meta.id, put.mask,          put.mode,
                                put.uid,         put.gid,           put.flags,
                                put.mtime_us,    put.expires_at_us };
    *hash = hash_key(*hash, record->key);
    *hash = hash_key(*hash, span_of(fields, sizeof fields));
    *hash = hash_key(*hash, span_of(start, size));
    return 0;
}

/* Returns a hash of the last layer's backup, or 0 if it cannot be read. */
static uint64_t hash_backup(const struct backup_set *set)
{
    struct backup_walk walk;
    struct layer_record record;
    struct buf previous = { 0 };
    struct err err = { 0 };
    uint64_t hash = 0;
    int code = backup_walk_open(&walk, set, set->count - 1, &err);
    while (code == 0 && (code = backup_walk_next(&walk, &record, &err)) == 1) {
        CHECK(span_compare(buf_span(&previous), record.key) < 0);
        buf_clear(&previous);
        buf_append_span(&previous, record.key);
        code = hash_record(&walk, &record, &hash, &err);
    }
    backup_walk_fini(&walk);
    buf_fini(&previous);
    return harness_is_ok(code, &err) ? hash | 1 : 0;
}

/* The other settings are decoded only on their way to a cluster. */
static void read_indexes(struct span settings)
{
    json_t *all = json_loadb((const char *)settings.data, settings.size, JSON_ALLOW_NUL, NULL);
    json_decref(saved_indexes_move(json_object_get(all, SAVED_INDEXES_MEMBER), all_keys,
                                   span_of_string("moved/")));
    json_decref(all);
}

/* Reads what a restore needs besides the keys. Returns whether it is intact. */
static bool read_extras(const struct backup_set *set)
{
    size_t last = set->count - 1;
    struct backup_links links;
    struct fences fences = { 0 };
    struct err err = { 0 };
    int code = backup_links_open(&links, set, last, all_keys, &err);
    for (size_t i = 0; code == 0 && i < links.xattrs.count; i++) {
        struct layer_record record;
        struct buf value = { 0 };
        code = backup_links_read(&links, &links.xattrs.items[i], &record, &value, &err);
        buf_fini(&value);
    }
    struct rights *users = NULL;
    struct err ignored;
    (void)rights_unpack(buf_span(&links.walk.users), 0, &users, &ignored);
    rights_free(users);
    read_indexes(buf_span(&links.walk.settings));
    backup_links_fini(&links);
    code = code ? code : fences_read_backup(&fences, set, last, all_keys, &err);
    fences_fini(&fences);
    return harness_is_ok(code, &err) && copy_name_broken(set, last, all_keys) == 0;
}

static bool verify(const struct backup_set *set)
{
    bool is_intact = backup_set_find_stray(set, 0).number == 0;
    struct err err = { 0 };
    for (size_t i = 0; i < set->count; i++) {
        uint64_t done = 0, position = 0;
        bool is_valid = harness_is_ok(backup_verify(set, i, NULL, NULL, &done, &err), &err);
        int code = backup_verify_part(set, i, &position, UINT64_MAX, &err);
        CHECK(harness_is_ok(code, &err) || !is_valid);
        is_intact &= is_valid;
    }
    size_t first; /* for a standby that has applied layer 2 */
    (void)harness_is_ok(backup_set_find_changes(set, set->count - 1, 2, 2, &first, &err), &err);
    return is_intact;
}

static void salvage(struct backup_set *set, uint64_t expected)
{
    const struct losses_query query = { .prefix = all_keys, .reads_values = true };
    struct losses_counts counts = { 0 };
    struct buf users = { 0 };
    backup_damage_accept(set);
    CHECK(hash_backup(set) == expected || expected == 0);
    (void)read_extras(set);
    (void)losses_name_all(set, set->count - 1, &query, &counts);
    (void)losses_find_users(set, set->count - 1, &users);
    buf_fini(&users);
}

/* Cleans the directory up, and merges its last two layers. */
static void merge(uint64_t expected)
{
    struct backup_set set;
    struct err err = { 0 };
    CHECK(backup_set_lock(&set, harness_directory(), &err) == 0);
    CHECK(backup_set_read(&set, harness_directory(), true, &err) == 0);
    size_t count = set.count;
    /* Real ids are random, so no layer builds on its own id. */
    if (count >= 2 && set.layers[count - 2].head.before != set.layers[count - 2].head.id) {
        (void)harness_is_ok(backup_merge(&set, count - 2, count - 1, false, NULL, NULL, &err),
                            &err);
    }
    backup_set_fini(&set);
    CHECK(backup_set_read(&set, harness_directory(), true, &err) == 0);
    /* Without keys.part, a later values file counts as a layer that has lost its keys. */
    while (set.count > 0 && set.layers[set.count - 1].has_lost_keys) {
        set.count--;
    }
    CHECK(expected == 0 || (set.count > 0 && hash_backup(&set) == expected));
    backup_set_fini(&set);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct backup_set set = { .lock = -1 };
    struct err err = { 0 };
    uint64_t hash = 0;
    harness_is_accepted = false;
    write_directory(data, data + size);
    if (harness_is_ok(backup_set_read(&set, harness_directory(), false, &err), &err)) {
        hash = hash_backup(&set);
        harness_is_accepted = verify(&set) && read_extras(&set) && hash != 0;
        salvage(&set, hash);
    }
    backup_set_fini(&set);
    merge(hash);
    return 0;
}
