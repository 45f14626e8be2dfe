/* See backup_layer.h. */
#include "tools/backup/backup_layer.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/random.h>

#include "base/attributes.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/name.h"
#include "client/files/record_stamp.h"
#include "client/files/names.h"
#include "tools/backup/backup_io.h"
#include "tools/transfer/local_file.h"

enum {
    HEAD_BYTES = 128,
    NAME_AT = 64,
    RECORD_HEAD_BYTES = 8,
    RECORD_MAY_SKIP = 1,
    RECORD_HAS_STAMP = 2,
    VALUE_BYTES = 32 + ATTRIBUTES_PACKED_BYTES,
    IDENTITY_BYTES = 16, /* the file id and the change time */
    RANGE_BYTES = 16,
    END_BYTES_MIN = 64,
    END_BYTES = 80,
    END_SIZE_MAX = 4096, /* leaves room for larger end records in future versions */
    BODY_BYTES_MAX = 64 << 20,
    BLOCK_VALUES_MAX = 8000, /* so that a damaged block costs less than 1% of a million keys */
    WINDOW_BYTES = 1024,     /* more than a record with a key, unless it has many ranges */
};

static const uint64_t hole_bit = 1ULL << 63;

enum { KIND_MAX = LAYER_BROKEN };
enum { HEAD_FULL = 1, HEAD_FOLLOWED = 2 };
enum { END_COMPLETE = 1, END_PAST = 2, END_COUNTS = 8, END_LACKS_KEYS = 16, END_BROKEN = 32 };

/* The head of a LAYER_STAMP record. */
static const uint8_t stamp_head[RECORD_HEAD_BYTES] = { LAYER_STAMP, RECORD_MAY_SKIP, 0, 0,
                                                       ATTRIBUTES_STAMP_BYTES };

static const char magic[16] = "cairn backup";

static char *path_of(const char *directory, struct layer_name name, const char *suffix)
{
    return name.first ? mem_printf("%s/%06u-%06u%s", directory, name.first, name.number, suffix)
                      : mem_printf("%s/%06u%s", directory, name.number, suffix);
}

char *layer_keys_path(const char *directory, struct layer_name name)
{
    return path_of(directory, name, ".keys");
}

char *layer_values_path(const char *directory, struct layer_name name, uint64_t stream)
{
    char suffix[32];
    snprintf(suffix, sizeof suffix, "-%016llx.values", (unsigned long long)stream);
    return path_of(directory, name, suffix);
}

size_t layer_range_count(const struct layer_record *record)
{
    return record->is_patch ? record->ranges.size / RANGE_BYTES : 1;
}

struct layer_range layer_range_at(const struct layer_record *record, size_t index)
{
    CHECK(index < layer_range_count(record));
    if (!record->is_patch) {
        return (struct layer_range){ .size = record->meta.size };
    }
    const uint8_t *at = record->ranges.data + index * RANGE_BYTES;
    uint64_t size = get_u64(at + 8);
    return (struct layer_range){ get_u64(at), size & ~hole_bit, size & hole_bit };
}

bool layer_is_count(struct span key)
{
    return span_has_prefix(key, span_of_string(CAIRN_NAMES_FOLDER)) && name_read_number(key) == 0;
}

static bool has_ranges(unsigned kind)
{
    return kind == LAYER_PATCH || kind == LAYER_SPARSE;
}

static uint8_t flags_of(unsigned kind)
{
    return kind >= LAYER_FENCES && !has_ranges(kind) ? RECORD_MAY_SKIP : 0;
}

/* --- Writing */

int layer_new_id(uint64_t *out, struct err *err)
{
    do {
        if (getrandom(out, sizeof *out, 0) != sizeof *out) {
            return err_set(err, ERR_FAILED, "cannot get random numbers: %s", strerror(errno));
        }
    } while (*out == 0);
    return 0;
}

int layer_create(struct layer_writer *writer, const char *directory, uint32_t number,
                 const struct layer_head *head, struct err *err)
{
    uint8_t packed[HEAD_BYTES] = { 0 };
    *writer = (struct layer_writer){ .directory = mem_strdup(directory),
                                     .name = { head->first, number } };
    CHECK(head->is_format_2 || (!head->is_followed && head->first == 0));
    memcpy(packed, magic, sizeof magic);
    put_u32(packed + 16, head->is_format_2 ? 2 : 1);
    put_u32(packed + 20, (head->is_full ? HEAD_FULL : 0) | (head->is_followed ? HEAD_FOLLOWED : 0));
    put_u64(packed + 24, head->id);
    put_u64(packed + 32, head->before);
    memcpy(packed + 40, head->cluster_id, sizeof head->cluster_id);
    put_u64(packed + 56, head->begun_us);
    memcpy(packed + NAME_AT, head->cluster_name, strnlen(head->cluster_name, HEAD_BYTES - NAME_AT));
    uint64_t stream = 0;
    int code = layer_new_id(&stream, err);
    if (code != 0) {
        return code;
    }
    /* A merge runs beside the backup. A program that copies the directory meanwhile can leave out
     * all growing files by their suffix. */
    char *values = layer_values_path(directory, writer->name, stream),
         *keys = mem_printf("%s/%s.part", directory, head->first ? "merge" : "keys");
    if (head->is_format_2) {
        char *growing = mem_printf("%s.part", values);
        mem_free(values);
        values = growing;
    }
    /* The keys file is created first and removed last, so a values file without keys.part or a
     * .keys file shows that the keys were lost. */
    code = stream_create(&writer->keys, keys, stream, err);
    code = code ? code : backup_io_sync_directory(directory, err);
    code = code ? code : stream_create(&writer->values, values, stream, err);
    mem_free(values);
    mem_free(keys);
    return code ? code : stream_write(&writer->keys, packed, sizeof packed, err);
}

/* Starts a record in writer->record. The caller appends `body_size` bytes and writes it. */
static void begin_record(struct layer_writer *writer, enum layer_kind kind, struct span key,
                         size_t body_size)
{
    if (layer_is_count(key)) {
        CHECK(!has_ranges(kind));
        kind = kind == LAYER_GONE ? LAYER_COUNT_GONE : LAYER_COUNT;
    }
    writer->added += kind == LAYER_VALUE || kind == LAYER_NAME || has_ranges(kind);
    writer->gone += kind == LAYER_GONE;
    buf_clear(&writer->record);
    uint8_t *head = buf_extend(&writer->record, RECORD_HEAD_BYTES);
    head[0] = (uint8_t)kind;
    head[1] = flags_of(kind);
    put_u16(head + 2, (uint16_t)key.size);
    put_u32(head + 4, (uint32_t)body_size);
    buf_append_span(&writer->record, key);
}

int layer_add(struct layer_writer *writer, enum layer_kind kind, struct span key, struct span body,
              struct err *err)
{
    begin_record(writer, kind, key, body.size);
    buf_append_span(&writer->record, body);
    return stream_write(&writer->keys, writer->record.data, writer->record.size, err);
}

static struct attributes attributes_of(const struct cairn_attributes *from)
{
    return (struct attributes){ .mask = from->mask & ATTRIBUTE_ALL,
                                .mode = from->mode,
                                .uid = from->uid,
                                .gid = from->gid,
                                .flags = from->flags,
                                .mtime_us = from->mtime_us,
                                .expires_at_us = from->expires_at_us };
}

/* Call it after each value that stores any bytes. */
static int pad_block(struct layer_writer *writer, struct err *err)
{
    static const uint8_t zeroes[STREAM_BLOCK_BYTES];
    uint64_t block = (writer->values.size - 1) / STREAM_BLOCK_BYTES;
    writer->block_values = block == writer->block ? writer->block_values + 1 : 1;
    writer->block = block;
    if (writer->block_values < BLOCK_VALUES_MAX) {
        return 0;
    }
    size_t size = (block + 1) * STREAM_BLOCK_BYTES - writer->values.size;
    writer->count_bytes += size;
    return stream_write(&writer->values, zeroes, size, err);
}

int layer_add_written(struct layer_writer *writer, struct span key, const struct cairn_meta *meta,
                      const struct layer_range *ranges, size_t range_count, struct err *err)
{
    struct attributes attributes = attributes_of(&meta->attributes);
    struct cairn_attributes kept = meta->attributes;
    record_stamp_keep(&kept);
    uint32_t stamp = record_stamp(&kept);
    bool has_identity = ranges || meta->id != 0 || meta->ctime_us != 0 || stamp != 0;
    size_t size = VALUE_BYTES + (has_identity ? IDENTITY_BYTES : 0) + range_count * RANGE_BYTES;
    uint64_t stored = ranges ? 0 : meta->size;
    enum layer_kind kind = meta->attributes.form == CAIRN_NAME ? LAYER_NAME : LAYER_VALUE;
    kind = ranges ? LAYER_PATCH : kind;
    for (size_t i = 0; ranges && i < range_count; i++) {
        kind = ranges[i].is_hole ? LAYER_SPARSE : kind;
    }
    begin_record(writer, kind, key, size + (stamp && !ranges ? ATTRIBUTES_STAMP_BYTES : 0));
    uint8_t *body = buf_extend(&writer->record, size);
    for (size_t i = 0; ranges && i < range_count; i++) {
        uint8_t *at = body + VALUE_BYTES + IDENTITY_BYTES + i * RANGE_BYTES;
        put_u64(at, ranges[i].offset);
        put_u64(at + 8, ranges[i].size | (ranges[i].is_hole ? hole_bit : 0));
        stored += ranges[i].is_hole ? 0 : ranges[i].size;
    }
    CHECK(stored <= writer->values.size);
    writer->count_bytes += layer_is_count(key) ? stored : 0;
    put_u64(body, meta->version);
    put_u64(body + 8, meta->time_us);
    put_u64(body + 16, writer->values.size - stored);
    put_u64(body + 24, meta->size);
    attributes_pack(&attributes, body + 32);
    if (has_identity) {
        put_u64(body + VALUE_BYTES, meta->id);
        put_u64(body + VALUE_BYTES + 8, meta->ctime_us);
    }
    if (stamp != 0 && ranges) {
        writer->record.data[1] |= RECORD_HAS_STAMP;
        buf_append(&writer->record, stamp_head, sizeof stamp_head);
    }
    if (stamp != 0) {
        put_u32(buf_extend(&writer->record, ATTRIBUTES_STAMP_BYTES), stamp);
    }
    int code = stream_write(&writer->keys, writer->record.data, writer->record.size, err);
    return code || stored == 0 ? code : pad_block(writer, err);
}

int layer_add_value(struct layer_writer *writer, struct span key, const struct cairn_meta *meta,
                    struct span value, struct err *err)
{
    struct cairn_meta sized = *meta;
    sized.size = value.size;
    int code = stream_write(&writer->values, value.data, value.size, err);
    return code ? code : layer_add_written(writer, key, &sized, NULL, 0, err);
}

static int add_end(struct layer_writer *writer, const struct layer_end *end, struct err *err)
{
    uint8_t body[END_BYTES];
    put_u64(body, end->snapshot_us);
    put_u64(body + 8, end->keys);
    put_u64(body + 16, end->bytes);
    put_u64(body + 24, end->version_max);
    put_u64(body + 32, end->added);
    put_u64(body + 40, end->gone);
    put_u64(body + 48, end->values_size);
    put_u32(body + 56, (end->is_complete ? END_COMPLETE : 0) | (end->is_past ? END_PAST : 0) |
                           (end->has_counts ? END_COUNTS : 0) |
                           (end->lacks_keys ? END_LACKS_KEYS : 0) |
                           (end->has_broken ? END_BROKEN : 0));
    put_u64(body + 60, end->commit_time);
    put_u64(body + 68, end->count_bytes);
    put_u32(body + 76, RECORD_HEAD_BYTES + END_BYTES);
    return layer_add(writer, LAYER_END, span_of(NULL, 0), span_of(body, sizeof body), err);
}

/* Gives the values file its final name, if it does not have it yet. */
static int rename_values(struct layer_writer *writer, struct err *err)
{
    char *path = layer_values_path(writer->directory, writer->name, writer->values.id);
    if (strcmp(path, writer->values.path) != 0 &&
        backup_io_rename(writer->values.path, path) != 0) {
        int code = local_file_fail(err, writer->values.path, "renaming");
        mem_free(path);
        return code;
    }
    mem_free(writer->values.path);
    writer->values.path = path;
    return 0;
}

int layer_seal(struct layer_writer *writer, struct layer_end *end, struct err *err)
{
    end->values_size = writer->values.size;
    end->added = writer->added;
    end->gone = writer->gone;
    end->count_bytes = writer->count_bytes;
    int code = add_end(writer, end, err);
    /* The keys come first, so that their id identifies finished values that a crash has left. */
    code = code ? code : stream_end(&writer->keys, err);
    return code ? code : stream_end(&writer->values, err);
}

int layer_commit(struct layer_writer *writer, struct err *err)
{
    CHECK(writer->keys.fd < 0 && writer->values.fd < 0);
    int code = rename_values(writer, err);
    code = code ? code : backup_io_sync_directory(writer->directory, err);
    if (code != 0) {
        return code;
    }
    char *path = layer_keys_path(writer->directory, writer->name);
    if (backup_io_rename(writer->keys.path, path) != 0) {
        code = local_file_fail(err, writer->keys.path, "renaming");
    }
    mem_free(path);
    writer->is_there = code == 0;
    return code ? code : backup_io_sync_directory(writer->directory, err);
}

int layer_finish(struct layer_writer *writer, struct layer_end *end, struct err *err)
{
    int code = layer_seal(writer, end, err);
    return code ? code : layer_commit(writer, err);
}

uint64_t layer_file_bytes(const struct layer_writer *writer)
{
    uint64_t blocks = writer->keys.number + writer->values.number;
    return writer->keys.size + writer->values.size + blocks * STREAM_HEAD_BYTES;
}

void layer_writer_fini(struct layer_writer *writer)
{
    if (!writer->is_there && writer->values.path) {
        backup_io_unlink(writer->values.path);
        (void)backup_io_sync_directory(writer->directory, NULL);
    }
    if (!writer->is_there && writer->keys.path) {
        backup_io_unlink(writer->keys.path);
    }
    stream_writer_fini(&writer->keys);
    stream_writer_fini(&writer->values);
    buf_fini(&writer->record);
    mem_free(writer->directory);
    *writer = (struct layer_writer){ 0 };
}

/* --- Reading */

static int damaged(const struct layer_reader *reader, const char *why, struct err *err)
{
    return err_set(err, ERR_CORRUPT, "%s is damaged: %s", reader->keys.path, why);
}

static int read_head(struct layer_reader *reader, struct err *err)
{
    uint8_t packed[HEAD_BYTES];
    int code = stream_read(&reader->keys, packed, sizeof packed, err);
    if (code != 0) {
        return code;
    }
    if (memcmp(packed, magic, sizeof magic) != 0) {
        return damaged(reader, "it is not a backup file", err);
    }
    uint32_t format = get_u32(packed + 16);
    if (format != 1 && format != 2) {
        return err_set(err, ERR_FORMAT, "%s was written by a newer version of Cairn",
                       reader->keys.path);
    }
    struct layer_head *head = &reader->head;
    *head = (struct layer_head){ .is_full = get_u32(packed + 20) & HEAD_FULL,
                                 .is_format_2 = format == 2,
                                 .is_followed = get_u32(packed + 20) & HEAD_FOLLOWED,
                                 .id = get_u64(packed + 24),
                                 .before = get_u64(packed + 32),
                                 .begun_us = get_u64(packed + 56) };
    memcpy(head->cluster_id, packed + 40, sizeof head->cluster_id);
    memcpy(head->cluster_name, packed + NAME_AT, HEAD_BYTES - NAME_AT);
    return 0;
}

static int read_end(struct layer_reader *reader, struct layer_end *end, struct err *err)
{
    uint8_t packed[END_SIZE_MAX];
    uint64_t all = reader->keys.size;
    if (all < HEAD_BYTES) {
        return damaged(reader, "its end record is missing", err);
    }
    stream_seek(&reader->keys, all - 4);
    int code = stream_read(&reader->keys, packed, 4, err);
    uint32_t size = code == 0 ? get_u32(packed) : 0;
    if (code == 0 && (size < RECORD_HEAD_BYTES + END_BYTES_MIN || size > sizeof packed ||
                      size > all - HEAD_BYTES)) {
        return damaged(reader, "its end record is missing", err);
    }
    stream_seek(&reader->keys, all - size);
    code = code ? code : stream_read(&reader->keys, packed, size, err);
    if (code != 0) {
        return code;
    }
    const uint8_t *body = packed + RECORD_HEAD_BYTES;
    if (packed[0] != LAYER_END) {
        return damaged(reader, "its end record is missing", err);
    }
    *end = (struct layer_end){ .snapshot_us = get_u64(body),
                               .keys = get_u64(body + 8),
                               .bytes = get_u64(body + 16),
                               .version_max = get_u64(body + 24),
                               .added = get_u64(body + 32),
                               .gone = get_u64(body + 40),
                               .values_size = get_u64(body + 48),
                               .is_complete = get_u32(body + 56) & END_COMPLETE,
                               .is_past = get_u32(body + 56) & END_PAST,
                               .has_counts = get_u32(body + 56) & END_COUNTS,
                               .lacks_keys = get_u32(body + 56) & END_LACKS_KEYS,
                               .has_broken = get_u32(body + 56) & END_BROKEN };
    if (size >= RECORD_HEAD_BYTES + END_BYTES) {
        end->commit_time = get_u64(body + 60);
        end->count_bytes = get_u64(body + 68);
    }
    reader->end_at = all - size;
    reader->values_size = end->values_size;
    /* 0.2.0 did not set the flag. A backup of the present takes its snapshot after it has begun. */
    end->is_past |= end->snapshot_us < reader->head.begun_us;
    return 0;
}

static int open_keys(struct layer_reader *reader, const char *path, struct layer_name name,
                     struct layer_end *end, struct err *err)
{
    *reader = (struct layer_reader){ .values = { .fd = -1 } };
    int code = stream_open(&reader->keys, path, 0, err);
    code = code ? code : read_head(reader, err);
    code = code ? code : read_end(reader, end, err);
    reader->head.first = name.first;
    stream_seek(&reader->keys, HEAD_BYTES);
    return code;
}

static int open_values(struct layer_reader *reader, const char *path, const struct layer_end *end,
                       struct err *err)
{
    int code = stream_open(&reader->values, path, reader->keys.id, err);
    if (code == ERR_NOT_FOUND) {
        err->code = code = ERR_CORRUPT; /* the keys file exists, so missing values are damage */
    }
    if (code == 0 && reader->values.size != end->values_size) {
        code =
            err_set(err, ERR_CORRUPT, "%s is damaged: it has the wrong size", reader->values.path);
    }
    return code;
}

int layer_open(struct layer_reader *reader, const char *directory, struct layer_name name,
               struct layer_end *end, struct err *err)
{
    char *path = layer_keys_path(directory, name);
    int code = open_keys(reader, path, name, end, err);
    mem_free(path);
    if (code != 0) {
        return code;
    }
    path = layer_values_path(directory, name, reader->keys.id);
    code = open_values(reader, path, end, err);
    mem_free(path);
    return code;
}

int layer_open_sealed(struct layer_reader *reader, const struct layer_writer *writer,
                      struct layer_end *end, struct err *err)
{
    int code = open_keys(reader, writer->keys.path, writer->name, end, err);
    return code ? code : open_values(reader, writer->values.path, end, err);
}

int layer_open_damaged(struct layer_reader *reader, const char *directory, struct layer_name name,
                       struct layer_end *end, struct err *err)
{
    struct err found = { 0 };
    char *path = layer_keys_path(directory, name);
    *reader = (struct layer_reader){ .end_at = UINT64_MAX, .values_size = UINT64_MAX };
    *end = (struct layer_end){ 0 };
    int code = stream_open_damaged(&reader->keys, path, 0, &found);
    code = code ? code : read_head(reader, &found);
    uint8_t packed[HEAD_BYTES];
    if (code == ERR_CORRUPT && reader->keys.fd >= 0 &&
        backup_io_pread(reader->keys.fd, packed, HEAD_BYTES, STREAM_HEAD_BYTES) == HEAD_BYTES) {
        reader->head.is_full = memcmp(packed, magic, sizeof magic) == 0 && packed[20] & HEAD_FULL;
        memcpy(reader->head.cluster_id, packed + 40, sizeof reader->head.cluster_id);
    }
    reader->head.first = name.first;
    code = code == 0 || code == ERR_CORRUPT ? read_end(reader, end, &found) : code;
    stream_seek(&reader->keys, HEAD_BYTES);
    mem_free(path);
    if (code != 0 && code != ERR_CORRUPT) {
        return err_set(err, code, "%s", found.text);
    }
    path = layer_values_path(directory, name, reader->keys.id);
    code = stream_open_damaged(&reader->values, path, reader->keys.id, err);
    mem_free(path);
    return code;
}

static int read_into(struct layer_reader *reader, struct buf *out, size_t size, struct err *err)
{
    buf_clear(out);
    return stream_read(&reader->keys, buf_extend(out, size), size, err);
}

/* Sets record->stored, and checks that the ranges are ascending and within the value. */
static bool take_ranges(struct layer_record *record)
{
    uint64_t end = 0;
    for (size_t i = 0; i < layer_range_count(record); i++) {
        struct layer_range range = layer_range_at(record, i);
        if (range.offset < end || range.offset > record->meta.size ||
            range.size > record->meta.size - range.offset) {
            return false;
        }
        end = range.offset + range.size;
        record->stored += range.is_hole ? 0 : range.size;
    }
    return record->ranges.size % RANGE_BYTES == 0 && record->meta.size < hole_bit;
}

static bool take_value(const struct layer_reader *reader, struct layer_record *record)
{
    struct reader body = reader_of(record->body);
    struct attributes attributes = { 0 };
    record->meta.version = reader_u64(&body);
    record->meta.time_us = reader_u64(&body);
    record->value_at = reader_u64(&body);
    record->meta.size = reader_u64(&body);
    struct span packed = reader_span(&body, ATTRIBUTES_PACKED_BYTES);
    if (record->is_patch || record->body.size >= VALUE_BYTES + IDENTITY_BYTES) {
        record->meta.id = reader_u64(&body);
        record->meta.ctime_us = reader_u64(&body);
    }
    bool has_stamp = !record->is_patch &&
                     record->body.size >= VALUE_BYTES + IDENTITY_BYTES + ATTRIBUTES_STAMP_BYTES;
    uint32_t stamp = has_stamp ? reader_u32(&body) : 0;
    if (record->is_patch && !body.bad) {
        record->ranges = reader_span(&body, body.left);
    }
    if (body.bad || record->key.size == 0 || !take_ranges(record) ||
        record->value_at > reader->values_size ||
        record->stored > reader->values_size - record->value_at) {
        return false;
    }
    struct reader inner = reader_of(packed);
    if (get_u32(packed.data) != 0 && !attributes_unpack(&inner, &attributes)) {
        return false;
    }
    record->meta.attributes =
        (struct cairn_attributes){ .mask = attributes.mask,
                                   .mode = attributes.mode,
                                   .uid = attributes.uid,
                                   .gid = attributes.gid,
                                   .flags = attributes.flags,
                                   .mtime_us = attributes.mtime_us,
                                   .expires_at_us = attributes.expires_at_us };
    record_stamp_set(&record->meta.attributes, stamp);
    if (record->kind == LAYER_NAME) {
        record->meta.attributes.form = CAIRN_NAME;
        return attributes_are_name(&attributes) && record->meta.size == 0;
    }
    return true;
}

/* Whether the writer can give this key to a record of this kind. */
static bool has_fitting_key(const struct layer_record *record)
{
    if (record->is_patch || record->kind == LAYER_NAME) {
        return !layer_is_count(record->key);
    }
    bool needs_key = record->kind == LAYER_VALUE || record->kind == LAYER_GONE;
    return (unsigned)record->kind > KIND_MAX || needs_key == (record->key.size > 0);
}

/* Reads the LAYER_STAMP that follows a patch. Returns 1 or an error. */
static int take_stamp(struct layer_reader *reader, struct layer_record *record, struct err *err)
{
    uint8_t bytes[sizeof stamp_head + ATTRIBUTES_STAMP_BYTES];
    int code = stream_read(&reader->keys, bytes, sizeof bytes, err);
    if (code != 0) {
        return code;
    }
    if (memcmp(bytes, stamp_head, sizeof stamp_head) != 0) {
        return damaged(reader, "it contains an invalid record", err);
    }
    record_stamp_set(&record->meta.attributes, get_u32(bytes + sizeof stamp_head));
    return 1;
}

/* Returns 1 or an error. */
static int take_record(struct layer_reader *reader, const uint8_t *head,
                       struct layer_record *record, struct err *err)
{
    size_t key_size = get_u16(head + 2), body_size = get_u32(head + 4);
    if (key_size > CAIRN_KEY_BYTES_MAX || body_size > BODY_BYTES_MAX) {
        return damaged(reader, "it contains an invalid record", err);
    }
    if (reader->key.size > 0) {
        struct buf before = reader->before;
        reader->before = reader->key;
        reader->key = before;
    }
    int code = read_into(reader, &reader->key, key_size, err);
    code = code ? code : read_into(reader, &reader->body, body_size, err);
    if (code != 0) {
        return code;
    }
    bool is_value = head[0] == LAYER_COUNT || has_ranges(head[0]);
    *record = (struct layer_record){ .kind = is_value                      ? LAYER_VALUE
                                             : head[0] == LAYER_COUNT_GONE ? LAYER_GONE
                                                                           : head[0],
                                     .is_patch = has_ranges(head[0]),
                                     .key = buf_span(&reader->key),
                                     .body = buf_span(&reader->body) };
    if (key_size > 0 && span_compare(buf_span(&reader->before), record->key) >= 0) {
        return damaged(reader, "its keys are out of order", err);
    }
    if (!has_fitting_key(record) || (layer_is_key(record) && !take_value(reader, record))) {
        return damaged(reader, "it contains an invalid record", err);
    }
    return record->is_patch && (head[1] & RECORD_HAS_STAMP) ? take_stamp(reader, record, err) : 1;
}

int layer_next(struct layer_reader *reader, struct layer_record *record, struct err *err)
{
    for (;;) {
        uint8_t head[RECORD_HEAD_BYTES];
        uint64_t at = reader->keys.position;
        if (at == reader->end_at) {
            return 0;
        }
        int code = stream_read(&reader->keys, head, sizeof head, err);
        if (code != 0) {
            return code;
        }
        if (head[0] == LAYER_END) {
            return damaged(reader, "its end record is incomplete", err);
        }
        bool is_known = head[0] <= KIND_MAX;
        if (!is_known && !(head[1] & RECORD_MAY_SKIP)) {
            return err_set(err, ERR_FORMAT, "%s was written by a newer version of Cairn",
                           reader->keys.path);
        }
        code = take_record(reader, head, record, err);
        record->at = at;
        if (is_known || code < 0) {
            return code;
        }
    }
}

/* --- Finding a record after damage
 *
 * Nothing marks the start of a record, and keys and numbers can look like records. So the search
 * tries every offset of a window, which includes the start of a real record, and follows the records
 * from there through the next window. Most tries meet an invalid record. If all others arrive at the
 * same offset, the real one is among them, and reading resumes there. The records on the way are not
 * used, because they may be those of a wrong try. */

/* Follows the records from offset `at` to the first one at or after `limit`, or to the end of the
 * keys. Returns that offset, or 0 if any of these records is invalid. */
static uint64_t follow_records(struct layer_reader *reader, uint64_t at, uint64_t limit,
                               struct span after)
{
    layer_seek(reader, at);
    for (bool is_first = true;; is_first = false, at = reader->keys.position) {
        uint8_t head[RECORD_HEAD_BYTES];
        struct layer_record record = { 0 };
        if (at == reader->end_at) {
            return is_first ? 0 : at;
        }
        if (stream_read(&reader->keys, head, sizeof head, NULL) != 0 || head[0] == LAYER_END ||
            head[0] > KIND_MAX || (head[1] & ~RECORD_HAS_STAMP) != flags_of(head[0])) {
            return 0;
        }
        if (get_u16(head + 2) == 0) {
            return !is_first && (head[0] == LAYER_FENCES || head[0] == LAYER_BROKEN) ? at : 0;
        }
        if ((get_u32(head + 4) > WINDOW_BYTES && !has_ranges(head[0])) ||
            take_record(reader, head, &record, NULL) != 1 || span_compare(record.key, after) <= 0) {
            return 0;
        }
        if (at >= limit) {
            return at;
        }
    }
}

bool layer_skip_damage(struct layer_reader *reader, struct span after)
{
    uint64_t start = (reader->keys.position / STREAM_BLOCK_BYTES + 1) * STREAM_BLOCK_BYTES;
    for (; start < reader->keys.size; start += WINDOW_BYTES) {
        uint64_t found = 0, limit = start + WINDOW_BYTES;
        bool is_agreed = true;
        for (uint64_t at = start; at < limit && is_agreed; at++) {
            uint64_t arrival = follow_records(reader, at, limit + WINDOW_BYTES, after);
            found = found ? found : arrival;
            is_agreed = arrival == 0 || arrival == found;
        }
        if (found != 0 && is_agreed) {
            layer_seek(reader, found);
            buf_append_span(&reader->key, after); /* for the key order check */
            return true;
        }
    }
    layer_seek(reader, reader->end_at);
    return false;
}

void layer_seek(struct layer_reader *reader, uint64_t at)
{
    stream_seek(&reader->keys, at);
    buf_clear(&reader->key); /* disables the key order check for the next record */
    buf_clear(&reader->before);
}

void layer_reader_fini(struct layer_reader *reader)
{
    stream_reader_fini(&reader->keys);
    stream_reader_fini(&reader->values);
    buf_fini(&reader->key);
    buf_fini(&reader->body);
    buf_fini(&reader->before);
    buf_fini(&reader->passed);
}
