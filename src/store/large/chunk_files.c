/* Creates, counts and reads the store's chunk files; see chunk_files.h.
 *
 * A flush makes a hard link to the file that the log has written. That file holds the whole log
 * entry, so the chunk begins at an offset. If there is no such file, or it cannot be linked, the
 * flush writes the chunk itself, as the receiver of a replica snapshot does. If that is refused
 * too, the chunk is stored in LMDB.
 *
 * The path is chunks/XX/GROUP.REPLICA.GENERATION-KEY-INDEX. KEY is the chunk's key in hexadecimal,
 * and XX its first byte. The chunks of an upload thus share a directory, and its syncs.
 *
 * The value of the chunk's entry in the database `state`:
 *
 *   offset size field
 *        0    4 CRC32C of the entry's key and all that follows here, inverted
 *        4    4 CRC32C of the entry's key and the chunk
 *        8    4 size of the chunk
 *       12    4 its offset in the file
 *       16    8 INDEX
 *       24  256 optional, from LEVEL_0_7 on: for each of 64 grains, the CRC32C of the chunk from
 *               its start to the end of that grain
 *
 * Every other value begins with that checksum as it is, so no chunk can pass for a reference.
 * A grain's size is the smallest power of two for which 64 grains cover the chunk.
 *
 * The database `meta` has a count for each generation with files. Its key is 'f', group 4, replica
 * 8, generation 4. Its value is the size of the chunks 8, and a CRC32C of key and size 4. */
#include "store/large/chunk_files.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/level_stored.h"
#include "base/slice.h"
#include "env/whole_file.h"

enum {
    COUNT_KIND = 'f',
    COUNT_KEY_BYTES = 1 + SESSION_KEY_PREFIX_BYTES,
    COUNT_BYTES = 12,
    NAME_BYTES = 128,
    SAMPLE_SHARDS = 64, /* a start looks for one file of a replica in so many shards */
};

/* --- Names */

static void format_name(const struct chunk_file_name *name, char out[NAME_BYTES])
{
    char key[2 * CHUNK_KEY_BYTES + 1];
    for (size_t i = 0; i < CHUNK_KEY_BYTES; i++) {
        (void)snprintf(key + 2 * i, 3, "%02x", name->key[i]);
    }
    (void)snprintf(out, NAME_BYTES, "%u.%" PRIu64 ".%u-%s-%" PRIu64, name->owner.group,
                   name->owner.replica, name->owner.generation, key, name->index);
}

/* Reads a number and the character after it. */
static uint64_t take_number(const char **at)
{
    char *end;
    uint64_t number = strtoull(*at, &end, 10);
    *at = end + (*end != '\0');
    return number;
}

bool chunk_file_parse(const char *text, struct chunk_file_name *out)
{
    const char *at = text;
    out->owner.group = (uint32_t)take_number(&at);
    out->owner.replica = take_number(&at);
    out->owner.generation = (uint32_t)take_number(&at);
    if (strlen(at) <= (size_t)2 * CHUNK_KEY_BYTES) {
        return false;
    }
    for (size_t i = 0; i < CHUNK_KEY_BYTES; i++, at += 2) {
        out->key[i] = (uint8_t)strtoul((char[]){ at[0], at[1], '\0' }, NULL, 16);
    }
    at++;
    out->index = take_number(&at);
    char expected[NAME_BYTES];
    format_name(out, expected);
    return strcmp(text, expected) == 0;
}

char *chunk_shard_path(const struct chunk_files *files, uint8_t shard)
{
    return mem_printf("%s/chunks/%02x", files->directory, shard);
}

char *chunk_file_path(const struct chunk_files *files, const struct chunk_file_name *name)
{
    char text[NAME_BYTES];
    format_name(name, text);
    return mem_printf("%s/chunks/%02x/%s", files->directory, name->key[0], text);
}

static char *path_of(const struct chunk_files *files, const struct store_name *owner,
                     struct span key, uint64_t index)
{
    struct chunk_file_name name = { .owner = *owner, .index = index };
    CHECK(state_key_is_chunk(key));
    memcpy(name.key, key.data + 1, CHUNK_KEY_BYTES);
    return chunk_file_path(files, &name);
}

bool chunk_files_are_in_place(const struct chunk_files *files)
{
    struct env_file_id id;
    return env_file_identify(files->env, files->directory, &id, NULL) == 0 &&
           id.device == files->directory_id.device && id.inode == files->directory_id.inode;
}

/* --- References, and reading */

static uint32_t sum_reference(struct span key, struct span packed)
{
    return ~record_content_checksum(key, span_of(packed.data + 4, packed.size - 4));
}

static uint32_t grain_bytes(const struct chunk_file *file)
{
    uint32_t bytes = 1;
    while (bytes * CHUNK_GRAINS < file->size) {
        bytes *= 2;
    }
    return bytes;
}

/* Returns false if the bytes in memory no longer match the chunk's checksum. Their sums would let
 * damage pass. */
static bool pack_sums(struct span key, const struct chunk_file *file, struct span chunk,
                      uint8_t *out)
{
    uint32_t grain = grain_bytes(file), sum = 0;
    for (size_t i = 0, at = 0; i < CHUNK_GRAINS; i++) {
        size_t size = chunk.size - at < grain ? chunk.size - at : grain;
        sum = hash_crc32c(sum, chunk.data + at, size);
        put_u32(out + 4 * i, sum);
        at += size;
    }
    return hash_crc32c_join(hash_crc32c(0, key.data, key.size), sum, chunk.size) == file->checksum;
}

/* Returns the reference's size. */
static size_t pack_reference(struct span key, const struct chunk_file *file, struct span chunk,
                             bool adds_sums, uint8_t *out)
{
    bool has_sums = adds_sums && pack_sums(key, file, chunk, out + CHUNK_FILE_PACKED_BYTES);
    size_t size = has_sums ? CHUNK_FILE_SUMMED_BYTES : CHUNK_FILE_PACKED_BYTES;
    put_u32(out + 4, file->checksum);
    put_u32(out + 8, file->size);
    put_u32(out + 12, file->offset);
    put_u64(out + 16, file->index);
    put_u32(out, sum_reference(key, span_of(out, size)));
    return size;
}

bool chunk_file_unpack(struct span key, struct span stored, struct chunk_file *out)
{
    if (!chunk_file_is_reference_size(stored.size) || !state_key_is_chunk(key) ||
        get_u32(stored.data) != sum_reference(key, stored)) {
        return false;
    }
    *out = (struct chunk_file){ .checksum = get_u32(stored.data + 4),
                                .size = get_u32(stored.data + 8),
                                .offset = get_u32(stored.data + 12),
                                .index = get_u64(stored.data + 16) };
    if (stored.size == CHUNK_FILE_SUMMED_BYTES) {
        out->sums = stored.data + CHUNK_FILE_PACKED_BYTES;
    }
    return out->size <= CHUNK_BYTES_MAX;
}

/* Frees the path, and returns the read's final status. */
static int end_read(const struct chunk_files *files, char *path, int status, struct err *err)
{
    if (status == ERR_CORRUPT && !chunk_files_are_in_place(files)) {
        status = err_set(err, ERR_IO, "cannot read a large value: %s was moved or removed",
                         files->directory);
    }
    mem_free(path);
    return status;
}

int chunk_file_read(const struct chunk_files *files, const struct store_name *owner,
                    struct span key, const struct chunk_file *file, uint8_t *out, struct err *err)
{
    char *path = path_of(files, owner, key, file->index);
    int status = whole_file_read(files->env, path, file->offset, out, file->size, err);
    if (status == 0 && record_content_checksum(key, span_of(out, file->size)) != file->checksum) {
        status = err_set(err, ERR_CORRUPT, "%s: checksum does not match", path);
    }
    return end_read(files, path, status, err);
}

bool chunk_file_has_slice(const struct chunk_file *file, struct chunk_range slice)
{
    return file->sums && slice_is_useful(file->size, slice.offset, slice.size);
}

struct chunk_range chunk_file_grains(const struct chunk_file *file, struct chunk_range slice)
{
    CHECK(chunk_file_has_slice(file, slice));
    uint32_t grain = grain_bytes(file);
    uint32_t start = slice.offset / grain * grain;
    uint32_t end = (slice.offset + slice.size + grain - 1) / grain * grain;
    return (struct chunk_range){ start, (end < file->size ? end : file->size) - start };
}

/* Returns the CRC32C of the chunk up to `end`, which is 0 or the end of a grain. */
static uint32_t sum_up_to(const struct chunk_file *file, uint32_t end)
{
    return end == 0 ? 0 : get_u32(file->sums + (size_t)4 * ((end - 1) / grain_bytes(file)));
}

/* `bytes` has the slice's grains. If they are intact, writes the proof behind the slice. */
static bool prove_slice(const struct chunk_file *file, struct chunk_range slice, uint8_t *bytes)
{
    struct chunk_range grains = chunk_file_grains(file, slice);
    uint32_t start = slice.offset - grains.offset, end = start + slice.size;
    uint32_t before = hash_crc32c(sum_up_to(file, grains.offset), bytes, start);
    uint32_t through = hash_crc32c(before, bytes + start, slice.size);
    uint32_t found = hash_crc32c(through, bytes + end, grains.size - end);
    if (found != sum_up_to(file, grains.offset + grains.size)) {
        return false;
    }
    /* A join is an exclusive or, so joining a prefix's sum to the total takes the prefix out. */
    uint32_t after_size = file->size - slice.offset - slice.size;
    uint32_t after = hash_crc32c_join(through, sum_up_to(file, file->size), after_size);
    slice_pack_proof((struct slice_proof){ slice.offset, before, after_size, after }, bytes + end);
    return true;
}

int chunk_file_read_slice(const struct chunk_files *files, const struct store_name *owner,
                          struct span key, const struct chunk_file *file, struct chunk_range slice,
                          uint8_t *out, struct err *err)
{
    struct chunk_range grains = chunk_file_grains(file, slice);
    uint64_t offset = (uint64_t)file->offset + grains.offset;
    char *path = path_of(files, owner, key, file->index);
    int status = whole_file_read(files->env, path, offset, out, grains.size, err);
    if (status == 0 && !prove_slice(file, slice, out)) {
        status = err_set(err, ERR_CORRUPT, "%s: checksum does not match", path);
    }
    return end_read(files, path, status, err);
}

int chunk_file_probe(struct store *store, const struct store_name *owner, struct span key,
                     const struct chunk_file *file, struct chunk_range range, struct err *err)
{
    return store_probe_file(store, path_of(store->chunk_files, owner, key, file->index),
                            (uint64_t)file->offset + range.offset, range.size, err);
}

static bool is_unreadable(struct env *env, const char *path, struct err *err)
{
    uint8_t byte;
    return whole_file_read(env, path, 0, &byte, 1, err) == ERR_IO;
}

void chunk_file_note_unreadable(struct store *store, const struct store_name *owner,
                                struct span key, const struct chunk_file *file)
{
    struct chunk_files *files = store->chunk_files;
    struct err err;
    if (store_check_unreadable_file(store)) {
        return; /* one file at a time is logged */
    }
    char *path = path_of(files, owner, key, file->index);
    if (is_unreadable(files->env, path, &err)) { /* else the whole store was moved */
        LOG_WARN(store->config.logger, "event=chunk_file_unreadable %s", err.text);
        files->unreadable = path;
    } else {
        mem_free(path);
    }
}

bool store_check_unreadable_file(struct store *store)
{
    struct chunk_files *files = store->chunk_files;
    struct err err;
    if (files->unreadable && !is_unreadable(files->env, files->unreadable, &err)) {
        mem_free(files->unreadable);
        files->unreadable = NULL;
    }
    return files->unreadable != NULL;
}

/* --- Counts */

static MDB_val pack_count_key(const struct store_name *owner, uint8_t out[COUNT_KEY_BYTES])
{
    out[0] = COUNT_KIND;
    store_name_sessions(owner, out + 1);
    return val_of(span_of(out, COUNT_KEY_BYTES));
}

/* A damaged count is taken as 0. No data depends on it, and the disk has its own limit. */
static uint64_t unpack_count(MDB_val key, MDB_val value)
{
    const uint8_t *at = value.mv_data;
    bool is_intact = value.mv_size == COUNT_BYTES &&
                     get_u32(at + 8) == record_content_checksum(span_of_val(key), span_of(at, 8));
    return is_intact ? get_u64(at) : 0;
}

uint64_t chunk_files_count(MDB_txn *txn, MDB_dbi meta, const struct store_name *owner)
{
    uint8_t room[COUNT_KEY_BYTES];
    MDB_val key = pack_count_key(owner, room);
    MDB_val value;
    return mdb_get(txn, meta, &key, &value) == 0 ? unpack_count(key, value) : 0;
}

uint64_t chunk_files_measure(MDB_txn *measurer, MDB_dbi meta, const struct store_name *owner)
{
    if (mdb_txn_renew(measurer) != 0) {
        return 0;
    }
    uint64_t bytes = chunk_files_count(measurer, meta, owner);
    mdb_txn_reset(measurer);
    return bytes;
}

static int sum_counts(MDB_txn *txn, MDB_dbi meta, uint64_t *out)
{
    static const uint8_t kind = COUNT_KIND;
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(txn, meta, &cursor);
    if (rc != 0) {
        return rc;
    }
    MDB_val key = val_of(span_of(&kind, 1));
    MDB_val value;
    *out = 0;
    for (rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
         rc == 0 && span_has_prefix(span_of_val(key), span_of(&kind, 1));
         rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) {
        *out += unpack_count(key, value);
    }
    mdb_cursor_close(cursor);
    return rc == MDB_NOTFOUND ? 0 : rc;
}

int chunk_writer_count(struct chunk_writer *writer, MDB_txn *txn, const struct store_name *owner,
                       bool is_gone)
{
    uint64_t before = chunk_files_count(txn, writer->meta, owner);
    uint64_t bytes = before + writer->added;
    bytes = is_gone || bytes < writer->dropped ? 0 : bytes - writer->dropped;
    writer->added = writer->dropped = 0;
    if (bytes == before) {
        return 0;
    }
    uint8_t room[COUNT_KEY_BYTES];
    uint8_t packed[COUNT_BYTES];
    MDB_val key = pack_count_key(owner, room);
    MDB_val value = val_of(span_of(packed, sizeof packed));
    put_u64(packed, bytes);
    put_u32(packed + 8, record_content_checksum(span_of_val(key), span_of(packed, 8)));
    writer->is_counted = true;
    return bytes > 0 ? mdb_put(txn, writer->meta, &key, &value, 0)
                     : mdb_del(txn, writer->meta, &key, NULL);
}

uint64_t store_chunk_file_bytes(const struct store *store)
{
    return store->chunk_files->bytes;
}

/* --- The sample at a start */

/* Looks for the file of the first reference from that shard on. Errors of LMDB are left to the
 * scrub. */
static void sample_from(struct store_replica *replica, MDB_cursor *cursor, uint8_t shard)
{
    const struct chunk_files *files = replica->store->chunk_files;
    struct store_name name = store_replica_name(replica);
    uint8_t first[SESSION_KEY_PREFIX_BYTES + 2];
    store_name_sessions(&name, first);
    first[SESSION_KEY_PREFIX_BYTES] = STORE_STATE_CHUNK;
    first[SESSION_KEY_PREFIX_BYTES + 1] = shard;
    struct span prefix = span_of(first, SESSION_KEY_PREFIX_BYTES + 1);
    MDB_val at = val_of(span_of(first, sizeof first));
    MDB_val stored;
    for (int rc = mdb_cursor_get(cursor, &at, &stored, MDB_SET_RANGE);
         rc == 0 && span_has_prefix(span_of_val(at), prefix);
         rc = mdb_cursor_get(cursor, &at, &stored, MDB_NEXT)) {
        struct span key = span_of((const uint8_t *)at.mv_data + SESSION_KEY_PREFIX_BYTES,
                                  at.mv_size - SESSION_KEY_PREFIX_BYTES);
        struct chunk_file file;
        if (chunk_file_unpack(key, span_of_val(stored), &file)) {
            char *path = path_of(files, &name, key, file.index);
            struct env_file_id id;
            struct err err;
            if (env_file_identify(files->env, path, &id, &err) != 0) {
                store_replica_mark_damaged(replica, err.text);
            }
            mem_free(path);
            return;
        }
    }
}

/* The groups begin at different shards, so that together they cover many. */
static void sample_replica(struct store_replica *replica, MDB_cursor *cursor)
{
    sample_from(replica, cursor, 0);
    for (unsigned shard = replica->group % SAMPLE_SHARDS; shard < CHUNK_SHARDS;
         shard += SAMPLE_SHARDS) {
        sample_from(replica, cursor, (uint8_t)shard);
    }
}

void store_sample_chunk_files(struct store *store)
{
    MDB_txn *txn;
    MDB_cursor *cursor;
    if (store->chunk_files->bytes == 0 || mdb_txn_begin(store->env, NULL, MDB_RDONLY, &txn) != 0) {
        return;
    }
    if (mdb_cursor_open(txn, store->state, &cursor) == 0) {
        LIST_FOR(link, &store->replicas)
        {
            struct store_replica *replica = container_of(link, struct store_replica, link);
            struct store_name name = store_replica_name(replica);
            if (!replica->is_damaged && chunk_files_count(txn, store->meta, &name) > 0) {
                sample_replica(replica, cursor);
            }
        }
        mdb_cursor_close(cursor);
    }
    mdb_txn_abort(txn);
}

/* --- The log's files */

void chunk_sources_find(const struct store_replica *replica, struct buf *out)
{
    static const uint8_t kind = STORE_STATE_CHUNK;
    const struct store_config *config = &replica->store->config;
    for (const struct overlay_node *node =
             overlay_at_or_after(replica->frozen_state, span_of(&kind, 1));
         node && config->find_entry_file; node = overlay_next(node)) {
        const struct overlay_entry *entry = overlay_entry(node);
        struct chunk_source source = { .index = entry->index };
        if (entry->blob) {
            source.path =
                config->find_entry_file(config->ctx, replica->group, entry->index, entry->blob);
        }
        if (source.path && buf_try_reserve(out, env_gate(config->env, MEM_STORE), sizeof source)) {
            buf_append(out, &source, sizeof source);
        } else {
            mem_free(source.path);
        }
    }
}

/* Takes the first source. Its path is NULL if there is none. */
static struct chunk_source take_source(struct span *sources)
{
    struct chunk_source source = { 0 };
    if (sources->size > 0) {
        memcpy(&source, sources->data, sizeof source);
        *sources = span_of(sources->data + sizeof source, sources->size - sizeof source);
    }
    return source;
}

void chunk_sources_fini(struct buf *sources)
{
    for (struct span rest = buf_span(sources); rest.size > 0;) {
        mem_free(take_source(&rest).path);
    }
    buf_fini(sources);
}

/* --- Writing */

void chunk_writer_init(struct chunk_writer *writer, struct store *store)
{
    const struct store_config *config = &store->config;
    bool has_files = config->level >= LEVEL_0_4 && config->chunk_file_bytes > 0;
    *writer =
        (struct chunk_writer){ .files = store->chunk_files,
                               .meta = store->meta,
                               .adds_sums = config->level >= LEVEL_0_7,
                               .bytes_min = has_files ? config->chunk_file_bytes : UINT32_MAX };
}

void chunk_writer_begin(struct chunk_writer *writer)
{
    chunk_shards_move(&writer->due, &writer->unsynced); /* of a transaction that has failed */
    writer->added = writer->dropped = 0;
    writer->is_counted = false;
}

/* An existing directory is synced too, because the process that made it may have crashed. */
static int make_shard(struct chunk_files *files, uint8_t shard)
{
    if (chunk_shards_have(&files->made, shard)) {
        return 0;
    }
    char *parent = mem_printf("%s/chunks", files->directory);
    char *path = chunk_shard_path(files, shard);
    int status = env_dir_make(files->env, path, NULL) == 0 ? 0 : ERR_DISK_FULL;
    status = status == 0 ? env_dir_sync(files->env, files->directory, NULL) : status;
    status = status == 0 ? env_dir_sync(files->env, parent, NULL) : status;
    if (status == 0) {
        chunk_shards_add(&files->made, shard);
    }
    mem_free(parent);
    mem_free(path);
    return status;
}

/* Returns the errors of whole_file_write. `source` may be NULL. */
static int make_file(struct chunk_writer *writer, const char *path, const char *source,
                     const struct overlay_entry *entry, struct chunk_file *file)
{
    const struct chunk_files *files = writer->files;
    (void)env_file_remove(files->env, path, NULL); /* from an attempt that did not commit (K4) */
    if (source && env_file_link(files->env, source, path, NULL) == 0) {
        file->offset = (uint32_t)(entry->value.data - entry->blob->data);
        return 0;
    }
    if (!whole_file_has_room(files->env, files->directory, file->size + files->margin_bytes)) {
        return ERR_DISK_FULL;
    }
    struct err err;
    int status = whole_file_write(files->env, path, entry->value, &err);
    writer->copies += status == 0 && entry->index != 0;
    return status;
}

int chunk_writer_add(struct chunk_writer *writer, const struct store_name *owner, struct span key,
                     const struct overlay_entry *entry, uint8_t packed[CHUNK_FILE_SUMMED_BYTES],
                     size_t *packed_size)
{
    struct chunk_files *files = writer->files;
    struct span rest = writer->sources;
    struct chunk_source source = take_source(&rest);
    bool has_source = source.path && source.index == entry->index;
    writer->sources = has_source ? rest : writer->sources;
    *packed_size = 0;
    if (entry->value.size < writer->bytes_min) {
        return 0;
    }
    struct chunk_file file = { .checksum = entry->checksum,
                               .size = (uint32_t)entry->value.size,
                               .index = entry->index };
    int status =
        chunk_files_are_in_place(files) && whole_file_has_room(files->env, files->directory, 0)
            ? make_shard(files, key.data[1])
            : ERR_DISK_FULL;
    if (status == 0) {
        char *path = path_of(files, owner, key, file.index);
        status = make_file(writer, path, has_source ? source.path : NULL, entry, &file);
        mem_free(path);
    }
    if (status != 0) {
        writer->refused++;
        return status == ERR_IO ? EIO : 0;
    }
    chunk_shards_add(&writer->unsynced, key.data[1]);
    writer->added += file.size;
    *packed_size = pack_reference(key, &file, entry->value, writer->adds_sums, packed);
    return 0;
}

void chunk_writer_drop(struct chunk_writer *writer, struct span key, struct span stored)
{
    struct chunk_file file;
    if (chunk_file_unpack(key, stored, &file)) {
        writer->dropped += file.size;
        chunk_shards_add(&writer->due, key.data[1]);
    }
}

/* K1 */
static int sync_shards(const struct chunk_writer *writer)
{
    int status = 0;
    for (unsigned shard = 0; shard < CHUNK_SHARDS && status == 0; shard++) {
        if (chunk_shards_have(&writer->unsynced, (uint8_t)shard)) {
            char *path = chunk_shard_path(writer->files, (uint8_t)shard);
            status = env_dir_sync(writer->files->env, path, NULL);
            mem_free(path);
        }
    }
    return status == 0 ? 0 : status == ERR_IO ? EIO : ENOSPC; /* the latter is tried again */
}

int chunk_writer_commit(struct chunk_writer *writer, MDB_txn *txn)
{
    uint64_t total = 0;
    int rc = sync_shards(writer);
    rc = rc == 0 && writer->is_counted ? sum_counts(txn, writer->meta, &total) : rc;
    if (rc != 0) {
        mdb_txn_abort(txn);
        return rc;
    }
    rc = mdb_txn_commit(txn);
    if (rc == 0) {
        writer->unsynced = (struct chunk_shards){ 0 };
        writer->total_bytes = writer->is_counted ? total : writer->total_bytes;
        writer->has_total |= writer->is_counted;
    }
    return rc;
}

void chunk_writer_settle(struct chunk_writer *writer, struct store *store)
{
    struct chunk_files *files = store->chunk_files;
    files->bytes = writer->has_total ? writer->total_bytes : files->bytes;
    store->stats.chunk_copies += writer->copies;
    store->stats.chunk_files_refused += writer->refused;
    writer->has_total = false;
    writer->copies = writer->refused = 0;
    chunk_shards_move(&files->due, &writer->due);
    chunk_shards_move(&files->due, &writer->unsynced);
    chunk_sweep_next(store);
}

/* --- Opening and closing */

int chunk_files_open(struct store *store, struct err *err)
{
    const struct store_config *config = &store->config;
    struct chunk_files *files = MEM_NEW(struct chunk_files);
    *files = (struct chunk_files){ .env = config->env,
                                   .directory = config->directory,
                                   .margin_bytes = config->chunk_file_margin_bytes };
    store->chunk_files = files;
    int rc = mdb_txn_renew(store->measurer);
    if (rc == 0) {
        rc = sum_counts(store->measurer, store->meta, &files->bytes);
        mdb_txn_reset(store->measurer);
    }
    if (rc != 0) {
        return store_lmdb_error(err, rc, "counting the chunk files");
    }
    return config->chunk_file_bytes > 0
               ? env_file_identify(config->env, config->directory, &files->directory_id, err)
               : 0;
}

void chunk_files_close(struct store *store)
{
    if (store->chunk_files) {
        chunk_sweep_close(store->chunk_files);
        mem_free(store->chunk_files->unreadable);
        mem_free(store->chunk_files);
    }
}
