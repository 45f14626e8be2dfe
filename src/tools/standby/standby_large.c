/* See standby_large.h. A *cell* is the CHUNK_BYTES of a value that one chunk holds. */
#include "tools/standby/standby_large.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/reference.h"
#include "tools/watch/ctl_follow.h"

static const uint64_t upload_ttl_us = 3600ULL * 1000 * 1000; /* it counts after a promotion */

/* Reads a value from its start to its end. */
struct reading {
    struct standby *standby;
    struct backup_walk *walk;
    const struct layer_record *record;
    size_t piece;               /* the first of walk->pieces that does not end before the cell */
    struct cairn_result old;    /* only for a patch: the key in the standby, */
    struct cairn_content *base; /* and its bytes */
};

static int get_stored(struct standby *standby, struct span key, struct cairn_result *result)
{
    struct cairn_request get = {
        .verb = CAIRN_GET, .key = key.data, .key_size = key.size, .attributes.form = CAIRN_LARGE
    };
    return cairn_call(standby->cairn, &get, result);
}

/* Only another restorer can have changed the key, and the caller's next attempt sees its mark. */
static int refuse_base(struct reading *reading)
{
    char key[100];
    return err_set(
        &reading->standby->err, ERR_ABORTED,
        "the standby lacks the old value of %s, of which the layer has only the changes",
        ctl_escape(reading->record->key.data, reading->record->key.size, key, sizeof key));
}

static int reading_open(struct reading *reading, struct standby *standby, struct backup_walk *walk,
                        const struct layer_record *record)
{
    *reading = (struct reading){ .standby = standby, .walk = walk, .record = record };
    if (!record->is_patch) {
        return 0;
    }
    int status = get_stored(standby, record->key, &reading->old);
    if (status == ERR_NOT_FOUND) {
        return refuse_base(reading);
    }
    status = status ? status
                    : cairn_content_open(standby->cairn, NULL, 0, &reading->old, &reading->base);
    return standby_note(standby, status);
}

static void reading_close(struct reading *reading)
{
    cairn_content_close(reading->base);
    cairn_result_free(&reading->old);
}

/* Returns the first piece that overlaps [at, end), or NULL. `at` must not decrease between calls. */
static const struct backup_piece *find_piece(struct reading *reading, uint64_t at, uint64_t end)
{
    const struct backup_walk *walk = reading->walk;
    while (reading->piece < walk->piece_count &&
           walk->pieces[reading->piece].offset + walk->pieces[reading->piece].size <= at) {
        reading->piece++;
    }
    return reading->piece < walk->piece_count && walk->pieces[reading->piece].offset < end
               ? &walk->pieces[reading->piece]
               : NULL;
}

static int read_base(struct reading *reading, uint64_t at, uint8_t *out, size_t size)
{
    CHECK(reading->base); /* the pieces of a value that is no patch have no gaps */
    int64_t got = cairn_content_read(reading->base, at, out, size);
    return got < 0              ? standby_note(reading->standby, (int)got)
           : (size_t)got < size ? refuse_base(reading)
                                : 0;
}

static int read_range(struct reading *reading, uint64_t at, uint8_t *out, size_t size)
{
    int status =
        follow_is_over() ? err_set(&reading->standby->err, ERR_CANCELLED, "interrupted") : 0;
    for (uint64_t end = at + size, next; at < end && status == 0; out += next - at, at = next) {
        const struct backup_piece *piece = find_piece(reading, at, end);
        if (piece && piece->offset <= at) {
            next = piece->offset + piece->size < end ? piece->offset + piece->size : end;
            status = backup_walk_read(reading->walk, piece, at - piece->offset, out, next - at,
                                      &reading->standby->err);
        } else {
            next = piece ? piece->offset : end;
            status = read_base(reading, at, out, next - at);
        }
    }
    return status;
}

static size_t cell_size(const struct layer_record *record, uint64_t at)
{
    return record->meta.size - at < CHUNK_BYTES ? record->meta.size - at : CHUNK_BYTES;
}

int large_read_whole(struct standby *standby, struct backup_walk *walk,
                     const struct layer_record *record, struct buf *value)
{
    struct reading reading;
    size_t size = record->meta.size;
    int status = reading_open(&reading, standby, walk, record);
    if (status == 0 && size > 0) {
        status = read_range(&reading, 0, buf_extend(value, size), size);
    }
    reading_close(&reading);
    return status;
}

int large_compare(struct standby *standby, struct backup_walk *walk,
                  const struct layer_record *record, const struct cairn_result *there,
                  bool *is_same)
{
    CHECK(!record->is_patch);
    struct reading reading = { .standby = standby, .walk = walk, .record = record };
    *is_same = there->meta.size == record->meta.size;
    if (!*is_same || record->meta.size == 0) {
        return 0;
    }
    uint8_t *wanted = mem_alloc(cell_size(record, 0)), *found = mem_alloc(cell_size(record, 0));
    bool is_large = there->meta.attributes.form == CAIRN_LARGE;
    int status = is_large ? cairn_content_open(standby->cairn, NULL, 0, there, &reading.base) : 0;
    standby_note(standby, status);
    for (uint64_t at = 0; at < record->meta.size && *is_same && status == 0; at += CHUNK_BYTES) {
        size_t size = cell_size(record, at);
        status = read_range(&reading, at, wanted, size);
        status = status || !is_large ? status : read_base(&reading, at, found, size);
        *is_same = status == 0 &&
                   memcmp(wanted, is_large ? found : (const uint8_t *)there->value + at, size) == 0;
    }
    mem_free(wanted);
    mem_free(found);
    reading_close(&reading);
    return status;
}

/* --- Uploads */

/* Whether the cell at `at` keeps its chunk in `old`. The last cell of either value may have a tail,
 * so it is always written. */
static bool is_kept(struct reading *reading, const struct reference *old, uint64_t at)
{
    return old->chunk_bytes == CHUNK_BYTES && at / CHUNK_BYTES + 1 < old->count &&
           at + CHUNK_BYTES < reading->record->meta.size &&
           !find_piece(reading, at, at + CHUNK_BYTES);
}

/* Writes the cells that are not kept, except those that are all zeroes. */
static int write_cells(struct reading *reading, const struct reference *old,
                       struct cairn_content *content)
{
    const struct layer_record *record = reading->record;
    uint8_t *cell = mem_alloc(CHUNK_BYTES);
    int status = standby_note(reading->standby, cairn_content_resize(content, record->meta.size));
    for (uint64_t at = 0; at < record->meta.size && status == 0; at += CHUNK_BYTES) {
        size_t size = cell_size(record, at);
        if (is_kept(reading, old, at)) {
            continue;
        }
        status = read_range(reading, at, cell, size);
        if (status == 0 && (cell[0] != 0 || memcmp(cell, cell + 1, size - 1) != 0)) {
            status = standby_note(reading->standby, cairn_content_write(content, at, cell, size));
        }
    }
    mem_free(cell);
    return status;
}

/* Stores the temporary key, and reads its reference. */
static int store_cells(struct reading *reading, const struct reference *old,
                       struct large_upload *upload)
{
    struct standby *standby = reading->standby;
    struct span key = span_of_string(upload->key);
    struct cairn_request put = { .verb = CAIRN_PUT,
                                 .key = key.data,
                                 .key_size = key.size,
                                 .attributes = { .mask = CAIRN_ATTR_TTL | CAIRN_ATTR_FLAGS,
                                                 .flags = CAIRN_FLAG_DIRECTORY,
                                                 .expires_at_us = upload_ttl_us } };
    struct cairn_content *content = NULL;
    struct cairn_result result = { 0 };
    int status = cairn_content_open(standby->cairn, key.data, key.size, NULL, &content);
    status = status ? standby_note(standby, status) : write_cells(reading, old, content);
    status = status ? status : standby_note(standby, cairn_content_store(content, &put, &result));
    cairn_content_close(content);
    cairn_result_free(&result);
    status = status ? status : standby_note(standby, get_stored(standby, key, &result));
    if (status == ERR_NOT_FOUND) {
        status = err_set(&standby->err, ERR_ABORTED, "another `cairn restore` has just started");
    }
    if (status == 0) {
        buf_append(&upload->reference, result.value, result.value_size);
    }
    cairn_result_free(&result);
    return status;
}

/* Fills the holes of the kept cells with the old pieces. */
static void splice(struct reading *reading, const struct reference *old, struct buf *reference)
{
    struct reference made;
    CHECK(reference_unpack(buf_span(reference), &made) && made.chunk_bytes == CHUNK_BYTES &&
          made.size == reading->record->meta.size);
    reading->piece = 0;
    for (uint32_t i = 0; i < made.count; i++) {
        struct reference_piece piece;
        if (is_kept(reading, old, (uint64_t)i * CHUNK_BYTES)) {
            reference_piece(&made, i, &piece);
            CHECK(reference_piece_is_hole(&piece)); /* or its chunk would have no owner */
            reference_piece(old, i, &piece);
            reference_pack_piece(
                reference->data + REFERENCE_HEAD_BYTES + (size_t)i * REFERENCE_PIECE_BYTES, &piece);
        }
    }
}

int large_upload(struct standby *standby, struct backup_walk *walk,
                 const struct layer_record *record, struct large_upload **out,
                 struct buf *reference)
{
    struct large_upload *upload = MEM_NEW(struct large_upload);
    struct reading reading;
    struct reference old = { 0 };
    snprintf(upload->key, sizeof upload->key, INTERNAL_UPLOAD "%016" PRIx64 "%016" PRIx64 "/",
             standby->mark_version, ++standby->changes);
    int status = reading_open(&reading, standby, walk, record);
    if (status == 0 && reading.old.meta.attributes.form == CAIRN_LARGE) {
        CHECK(reference_unpack(span_of(reading.old.value, reading.old.value_size), &old));
    }
    status = status ? status : store_cells(&reading, &old, upload);
    if (status == 0) {
        buf_append_span(reference, buf_span(&upload->reference));
        splice(&reading, &old, reference);
        *out = upload;
    } else {
        large_delete(standby, upload);
        large_free(upload);
    }
    reading_close(&reading);
    return status;
}

struct cairn_request large_make_release(const struct large_upload *upload)
{
    return (struct cairn_request){ .verb = CAIRN_DELETE,
                                   .key = upload->key,
                                   .key_size = strlen(upload->key),
                                   .value = upload->reference.data,
                                   .value_size = upload->reference.size,
                                   .attributes.form = CAIRN_LARGE };
}

static int delete_key(struct standby *standby, struct span key)
{
    struct cairn_request request = { .verb = CAIRN_DELETE, .key = key.data, .key_size = key.size };
    struct cairn_result result;
    int status = cairn_call(standby->cairn, &request, &result);
    cairn_result_free(&result);
    return status;
}

void large_delete(struct standby *standby, const struct large_upload *upload)
{
    /* One failure is enough: each further one would take a timeout. */
    standby->has_leftovers =
        standby->has_leftovers || delete_key(standby, span_of_string(upload->key)) != 0;
}

void large_free(struct large_upload *upload)
{
    if (upload) {
        buf_fini(&upload->reference);
        mem_free(upload);
    }
}

int large_delete_all(struct standby *standby)
{
    struct cairn_scan_options options = { .prefix = INTERNAL_UPLOAD,
                                          .prefix_size = strlen(INTERNAL_UPLOAD),
                                          .keys_only = true };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = cairn_scan_open(standby->cairn, &options, &scan);
    if (status != 0) {
        return standby_note(standby, status);
    }
    while (status == 0 && (status = cairn_scan_next(scan, &entry)) == 1) {
        status = delete_key(standby, span_of(entry.key, entry.key_size));
    }
    cairn_scan_close(scan);
    standby->has_leftovers = status != 0;
    return standby_note(standby, status);
}
