/* See kv_export.h. */
#include "tools/import/kv_export.h"

#include <inttypes.h>

#include "base/base64.h"
#include "base/units.h"

enum member { KEY = 1, VALUE = 2, FLAGS = 4, LEASE = 8, RESPONSE = 16, OWN_KEY = 32 };

/* Returns 0 for a member that has no meaning in Cairn, such as etcd's revisions. */
static unsigned find_member(const struct json_stream *json)
{
    static const struct {
        const char *name;
        enum member member;
    } members[] = {
        { "key", KEY },        { "value", VALUE },     { "flags", FLAGS },  { "lease", LEASE },
        { "session", LEASE },  { "header", RESPONSE }, { "kvs", RESPONSE }, { "more", RESPONSE },
        { "count", RESPONSE }, { "key_b64", OWN_KEY },
    };
    for (size_t i = 0; i < sizeof members / sizeof *members; i++) {
        if (json_stream_is_named(json, members[i].name)) {
            return members[i].member;
        }
    }
    return 0;
}

/* Entries without their document are not recognized, because they could be rows of JSON lines with
 * an unknown field. table.c refuses those, and names the option. */
enum kv_format kv_export_detect(const struct input *input)
{
    struct input preview = *input;
    struct json_stream json;
    unsigned members = 0;
    bool has_etcd_member = false;
    json_stream_init(&json, &preview);
    json.is_preview = true;
    bool is_array = json_stream_peek(&json) == '[' && json_stream_enter(&json, '[');
    bool is_empty = is_array && json_stream_peek(&json) == ']';
    json_stream_enter(&json, '{');
    while (json_stream_next(&json, '}')) {
        members |= find_member(&json);
        has_etcd_member |=
            json_stream_is_named(&json, "header") || json_stream_is_named(&json, "kvs");
        json_stream_skip(&json);
    }
    json_stream_fini(&json);
    if (is_array) {
        return is_empty || ((members & KEY) && (members & FLAGS)) ? KV_CONSUL : KV_NONE;
    }
    return has_etcd_member && !(members & (KEY | OWN_KEY | VALUE)) ? KV_ETCD : KV_NONE;
}

void kv_export_init(struct kv_export *export, struct input *input, enum kv_format format)
{
    *export = (struct kv_export){ .format = format };
    json_stream_init(&export->json, input);
}

void kv_export_fini(struct kv_export *export)
{
    json_stream_fini(&export->json);
    buf_fini(&export->entry.key);
    buf_fini(&export->entry.value);
    buf_fini(&export->text);
}

/* --- Entries */

static bool fail_entry(struct kv_export *export, const char *text)
{
    return json_stream_fail(&export->json, "entry %" PRIu64 ": %s", export->count + 1, text);
}

/* Consul's HTTP API writes null for an empty value. */
static bool take_base64(struct kv_export *export, struct buf *out, const char *complaint)
{
    char word[JSON_STREAM_WORD_BYTES];
    if (json_stream_peek(&export->json) == 'n') {
        return json_stream_take_word(&export->json, word);
    }
    return json_stream_take_string(&export->json, &export->text) &&
           (base64_decode(buf_span(&export->text), out) || fail_entry(export, complaint));
}

static bool take_member(struct kv_export *export, unsigned member)
{
    struct json_stream *json = &export->json;
    struct kv_entry *entry = &export->entry;
    char word[JSON_STREAM_WORD_BYTES];
    switch (member) {
    case KEY:
        return export->format == KV_CONSUL
                   ? json_stream_take_string(json, &entry->key)
                   : take_base64(
                         export, &entry->key,
                         "the key is not base64; if it comes from Consul, pass --format consul");
    case VALUE:
        export->has_values = true;
        return take_base64(export, &entry->value, "the value is not base64");
    case FLAGS:
        if (export->format != KV_CONSUL) {
            return fail_entry(export, "it comes from Consul; pass --format consul");
        }
        return json_stream_take_word(json, word) &&
               (units_parse_number(word, &entry->flags) ||
                fail_entry(export, "flags is not a whole number; a tool such as jq 1.6 may have "
                                   "rounded it"));
    case LEASE:
        json_stream_take_word(json, word);
        entry->is_leased = word[0] != '\0' && strcmp(word, "0") != 0 && strcmp(word, "null") != 0;
        return json->err.code == 0;
    default:
        if (export->format == KV_CONSUL &&
            (member == RESPONSE || json_stream_is_named(json, "mod_revision"))) {
            return fail_entry(export, "it comes from etcd; pass --format etcd");
        }
        return json_stream_skip(json);
    }
}

/* Reads an object. Returns false on an error, and also if it is etcd's object around the list. The
 * value of that object's current member is then still unread. */
static bool take_entry(struct kv_export *export)
{
    struct json_stream *json = &export->json;
    unsigned seen = 0;
    buf_clear(&export->entry.key);
    buf_clear(&export->entry.value);
    export->entry.flags = 0;
    export->entry.is_leased = false;
    json_stream_enter(json, '{');
    while (json_stream_next(json, '}')) {
        unsigned member = find_member(json);
        if (member == RESPONSE && export->format == KV_ETCD && !export->is_in_list && seen == 0) {
            export->is_in_response = true;
            return false;
        }
        if (seen & member) {
            return fail_entry(export, "it has a member twice");
        }
        seen |= member;
        take_member(export, member);
    }
    if (!(seen & KEY)) {
        return fail_entry(export, export->format == KV_ETCD
                                      ? "it has no key; export with `etcdctl get --prefix '' -w "
                                        "json` and version 3 of the API"
                                      : "it has no key; export with `consul kv export`");
    }
    if (!(seen & VALUE) && export->format == KV_CONSUL) {
        return fail_entry(export, "it has no value");
    }
    return json->err.code == 0;
}

/* --- Documents */

static void take_response_member(struct kv_export *export)
{
    struct json_stream *json = &export->json;
    char word[JSON_STREAM_WORD_BYTES];
    if (json_stream_is_named(json, "kvs")) {
        export->has_list = export->is_in_list = json_stream_enter(json, '[');
    } else if (json_stream_is_named(json, "more")) {
        export->has_more = json_stream_take_word(json, word) && strcmp(word, "true") == 0;
    } else if (json_stream_is_named(json, "count")) {
        export->has_count = json_stream_take_word(json, word) && strcmp(word, "0") != 0;
    } else {
        json_stream_skip(json);
    }
}

static void continue_response(struct kv_export *export)
{
    if (json_stream_next(&export->json, '}')) {
        take_response_member(export);
        return;
    }
    export->is_in_response = false;
    if (export->has_count && !export->has_list) {
        json_stream_fail(&export->json,
                         "the export only counts the keys; make it without --count-only");
    }
}

/* Reads at the top level. Returns whether it has read an entry. */
static bool begin_document(struct kv_export *export)
{
    if (json_stream_peek(&export->json) == '[') {
        export->is_in_list = json_stream_enter(&export->json, '[');
        return false;
    }
    bool is_entry = take_entry(export);
    if (export->is_in_response) {
        export->has_list = export->has_count = export->has_more = false;
        take_response_member(export);
    }
    return is_entry;
}

int kv_export_next(struct kv_export *export, struct err *err)
{
    struct json_stream *json = &export->json;
    bool has_entry = false;
    while (!has_entry && json->err.code == 0) {
        if (export->is_in_list) {
            export->is_in_list = json_stream_next(json, ']');
            has_entry = export->is_in_list && take_entry(export);
        } else if (export->is_in_response) {
            continue_response(export);
        } else if (json_stream_peek(json) != JSON_STREAM_END) {
            has_entry = begin_document(export);
        } else if (export->has_more) {
            json_stream_fail(json, "the export is incomplete: etcd has more keys; make it without "
                                   "--limit, or append the remaining pages");
        } else {
            return 0;
        }
    }
    *err = json->err;
    export->count += has_entry;
    return has_entry ? 1 : json->err.code;
}
