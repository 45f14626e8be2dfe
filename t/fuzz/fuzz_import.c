/* Fuzz target: the files of `cairn import` and `cairn mput`: JSON lines, CSV, a JSON document, and
 * the exports of Consul and etcd. The first byte has the options, and the file follows.
 *
 * An accepted row must survive an export and an import in each format. The streaming JSON reader
 * must accept what Jansson accepts. */
#include "harness.h"
#include "tools/import/kv_export.h"
#include "tools/transfer/table.h"

enum format { DETECTED, JSONL, CSV, CONSUL, ETCD, DOCUMENT };
enum { FORMAT_MASK = 7, HAS_COLUMNS = 8, HAS_ENCODING = 16, HAS_FROM_LINE = 32 };

static FILE *open_text(struct span text)
{
    FILE *file = fmemopen((void *)(uintptr_t)text.data, text.size, "r");
    CHECK(file);
    return file;
}

/* A UTC offset can move a time out of the years 0000 to 9999, which are all that the parser reads. */
static bool has_four_digit_year(uint64_t time_us)
{
    return (int64_t)time_us >= -62167219200000000 && (int64_t)time_us < 253402300800000000;
}

static void check_equal(const struct cairn_request *a, const struct cairn_request *b)
{
    CHECK(span_equal(span_of(a->key, a->key_size), span_of(b->key, b->key_size)));
    CHECK(span_equal(span_of(a->value, a->value_size), span_of(b->value, b->value_size)));
    /* A row's "directory" overrides its "type". */
    CHECK((a->attributes.mode & (a->attributes.flags ? 07777 : ~0U)) == b->attributes.mode);
    CHECK(a->attributes.flags == b->attributes.flags);
    CHECK(a->attributes.uid == b->attributes.uid && a->attributes.gid == b->attributes.gid);
    CHECK(a->attributes.mtime_us == b->attributes.mtime_us);
    CHECK(a->attributes.expires_at_us == b->attributes.expires_at_us);
}

static void check_round_trip(const struct table_row *row, enum table_format format)
{
    if (!has_four_digit_year(row->put.attributes.mtime_us) ||
        !has_four_digit_year(row->put.attributes.expires_at_us)) {
        return;
    }
    const struct cairn_entry entry = { .key = row->put.key,
                                       .key_size = row->put.key_size,
                                       .value = row->put.value,
                                       .value_size = row->put.value_size,
                                       .meta.attributes = row->put.attributes };
    struct table_reader reader = { 0 };
    struct table_row again;
    struct buf text = { 0 };
    struct err err;
    const struct table_writer writer = { format, row->closed_above };
    table_write_head(&writer, &text);
    table_write(&writer, &text, &entry, row->xattrs, row->link);
    FILE *file = open_text(buf_span(&text));
    CHECK(table_open(&reader, file, TABLE_UNKNOWN, &err) == 0);
    CHECK(table_next(&reader, &again, &err) == 1);
    check_equal(&row->put, &again.put);
    CHECK(row->xattrs ? json_equal(row->xattrs, again.xattrs) : !again.xattrs);
    CHECK(format == TABLE_CSV || again.link == row->link);
    CHECK(again.closed_above == row->closed_above);
    table_row_fini(&again);
    CHECK(table_next(&reader, &again, &err) == 0);
    table_fini(&reader);
    CHECK(fclose(file) == 0);
    buf_fini(&text);
}

static int read_table(struct table_reader *reader, enum table_format format, struct err *err)
{
    struct table_row row = { 0 };
    int code = table_begin(reader, format, err);
    while (code >= 0 && (code = table_next(reader, &row, err)) == 1) {
        CHECK(row.put.key_size > 0 && row.put.key_size <= CAIRN_KEY_BYTES_MAX);
        check_round_trip(&row, TABLE_JSONL);
        check_round_trip(&row, TABLE_CSV);
        table_row_fini(&row);
    }
    table_row_fini(&row);
    return code;
}

static int read_export(struct input *input, enum kv_format format, struct err *err)
{
    struct kv_export export;
    int code;
    kv_export_init(&export, input, format);
    for (uint64_t count = 1; (code = kv_export_next(&export, err)) == 1; count++) {
        CHECK(export.count == count && err->code == 0);
    }
    kv_export_fini(&export);
    return code;
}

static int read_document(struct input *input, struct err *err)
{
    while (input_more(input)) {
    }
    struct input preview = *input;
    struct json_stream stream;
    json_stream_init(&stream, &preview);
    stream.is_preview = true;
    /* Jansson overlooks a zero byte after a word. It also has higher limits for nesting and for the
     * length of a number. */
    bool is_comparable =
        input->filled <= JSON_STREAM_WORD_BYTES && !memchr(input->bytes, 0, input->filled);
    bool is_valid = json_stream_skip(&stream);
    CHECK(harness_is_ok(stream.err.code, &stream.err) == is_valid);
    json_stream_fini(&stream);
    json_t *document = input_json_document(input, err);
    if (!document) {
        return ERR_USAGE;
    }
    CHECK(is_valid || !is_comparable);
    json_decref(document);
    return 0;
}

static int read_as(struct table_reader *reader, enum format format, struct err *err)
{
    enum kv_format detected = kv_export_detect(&reader->input);
    switch (format) {
    case JSONL:
        return read_table(reader, TABLE_JSONL, err);
    case CSV:
        return read_table(reader, TABLE_CSV, err);
    case CONSUL:
        return read_export(&reader->input, KV_CONSUL, err);
    case ETCD:
        return read_export(&reader->input, KV_ETCD, err);
    case DOCUMENT:
        return read_document(&reader->input, err);
    default:
        return detected == KV_NONE ? read_table(reader, TABLE_UNKNOWN, err)
                                   : read_export(&reader->input, detected, err);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    uint8_t options = data[0];
    struct table_reader reader = { .key_name = options & HAS_COLUMNS ? "id" : NULL,
                                   .value_name = options & HAS_COLUMNS ? "text" : NULL,
                                   .encoding = options & HAS_ENCODING ? "windows-1252" : NULL,
                                   .from_line = options & HAS_FROM_LINE ? 3 : 0 };
    struct err err = { 0 };
    FILE *file = open_text(span_of(data + 1, size - 1));
    int code = table_open_input(&reader, file, &err);
    code = code ? code : read_as(&reader, options & FORMAT_MASK, &err);
    harness_is_accepted = harness_is_ok(code, &err);
    table_fini(&reader);
    CHECK(fclose(file) == 0);
    return 0;
}
