/* See upload.h. An upload takes these steps:
 *
 *   find the partition ──▶ create the key ──▶ send the chunks ──▶ store and read the reference
 *
 * Creating the key first shows a denial or an exceeded quota before any chunk is sent. */
#include "client/large/upload.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/hash.h"
#include "base/internal_key.h"
#include "base/quota.h"
#include "base/reference.h"
#include "client/core_private.h"
#include "client/files/names.h"
#include "client/large/content.h"

enum {
    BLOCK_BYTES = 256 << 10,
    KEYS_TRIED = 1 << 16,      /* to find one in the right partition */
    DISCARD_TIMEOUT_MS = 2000, /* a failure is reported that much later; the TTL does the rest */
};
static const uint64_t ttl_us = 6ull * 3600 * 1000 * 1000;

struct upload {
    struct core *core;
    struct upload_options options;
    struct name_key inode; /* the final key, if the caller's is a hard link */
    struct span charged;   /* the start of the caller's key (base/quota.h); may be empty */
    char key[LIMIT_KEY_BYTES + 1];
    size_t key_size;
    bool may_exist; /* `key` may be stored */
    uint64_t request;

    struct core_content *from, *to; /* `from` only if the source is a reference */
    uint8_t *block;                 /* what was last read from `from` */
    struct span unsent;             /* the source's next bytes */
    uint64_t offset, size;

    uint64_t version, stored_us;
    struct cairn_result reference;
    void (*discarded)(void *arg);
    void *discarded_arg;
};

static void create_key(struct upload *upload);

void upload_stop(struct upload *upload)
{
    if (upload->request) {
        core_abandon(upload->core, upload->request);
    }
    core_content_close(upload->from);
    core_content_close(upload->to);
    mem_free(upload->block);
    upload->request = 0;
    upload->from = upload->to = NULL;
    upload->block = NULL;
}

/* The caller's keys have not changed, whatever became of the temporary one. For the same reason, a
 * missing or changed key must not look like a failed condition of the caller. */
static void finish(struct upload *upload, int status)
{
    upload_stop(upload);
    if (status == ERR_UNKNOWN_OUTCOME || (status != 0 && err_is_answer(status))) {
        status = status == ERR_UNKNOWN_OUTCOME ? ERR_TIMEOUT : ERR_ABORTED;
        core_set_error(upload->core, status, "while uploading a large value");
    }
    upload->options.done(upload->options.arg, status);
}

static struct cairn_request request_of(const struct upload *upload, enum cairn_verb verb)
{
    struct cairn_request request = { .verb = verb,
                                     .key = upload->key,
                                     .key_size = upload->key_size,
                                     .timeout_ms = upload->options.timeout_ms };
    if (verb == CAIRN_PUT) { /* P1 */
        request.attributes.mask = CAIRN_ATTR_TTL | CAIRN_ATTR_FLAGS;
        request.attributes.flags = CAIRN_FLAG_DIRECTORY;
        request.attributes.expires_at_us = ttl_us;
    }
    return request;
}

static void submit(struct upload *upload, const struct cairn_request *request, cairn_done done)
{
    struct core *core = upload->core;
    int status = core_submit(core, request, done, upload, core->now_us, &upload->request);
    if (status != 0) {
        finish(upload, status);
    }
}

/* --- Sending the value */

static void on_reference(void *arg, struct cairn_result *result)
{
    struct upload *upload = arg;
    upload->request = 0;
    if (result->status != 0 || result->meta.version != upload->version) { /* P2 */
        finish(upload, result->status ? result->status : ERR_CONDITION_FAILED);
        return;
    }
    upload->reference = *result;
    result->value = NULL;
    finish(upload, 0);
}

static void on_stored(void *arg, struct cairn_result *result)
{
    struct upload *upload = arg;
    if (result->status != 0) {
        finish(upload, result->status);
        return;
    }
    struct cairn_request get = request_of(upload, CAIRN_GET);
    get.attributes.form = CAIRN_LARGE;
    upload->version = result->meta.version;
    upload->stored_us = upload->core->now_us;
    submit(upload, &get, on_reference);
}

static int read_block(struct upload *upload)
{
    int64_t got = core_content_read(upload->from, upload->offset, upload->block, BLOCK_BYTES);
    CHECK(got != 0);
    upload->unsent = span_of(upload->block, got > 0 ? (size_t)got : 0);
    return got < 0 ? (int)got : 0;
}

/* Blocks of zeroes are skipped, so the holes of a sparse file stay holes. */
static int write_block(struct upload *upload)
{
    const uint8_t *bytes = upload->unsent.data;
    size_t size = upload->unsent.size < BLOCK_BYTES ? upload->unsent.size : BLOCK_BYTES;
    bool is_zero = bytes[0] == 0 && memcmp(bytes, bytes + 1, size - 1) == 0;
    int64_t taken =
        is_zero ? (int64_t)size : core_content_write(upload->to, upload->offset, bytes, size);
    if (taken < 0) {
        return (int)taken;
    }
    upload->unsent = span_of(bytes + taken, upload->unsent.size - (size_t)taken);
    upload->offset += (uint64_t)taken;
    if (upload->options.progress) {
        upload->options.progress(upload->options.arg, (uint64_t)taken);
    }
    return 0;
}

static void send_value(void *arg)
{
    struct upload *upload = arg;
    bool is_reading = false;
    int status = 0;
    while (status == 0 && upload->offset < upload->size) {
        is_reading = upload->unsent.size == 0;
        if (is_reading && upload->options.fed_size > 0) {
            upload->options.hungry(upload->options.arg);
            return;
        }
        status = is_reading ? read_block(upload) : write_block(upload);
    }
    status = status ? status : core_content_resize(upload->to, upload->size);
    if (status == ERR_BUSY) {
        core_content_fetch(is_reading ? upload->from : upload->to, send_value, upload);
        return;
    }
    /* With this condition, a put that arrives late cannot bring back a discarded key. */
    struct cairn_request put = request_of(upload, CAIRN_PUT);
    put.condition = CAIRN_IF_PRESENT;
    status = status ? status : core_content_store(upload->to, &put, on_stored, upload);
    if (status != 0) {
        finish(upload, status);
    }
}

uint64_t upload_offset(const struct upload *upload)
{
    return upload->offset;
}

void upload_feed(struct upload *upload, const void *bytes, size_t size)
{
    CHECK(upload->to && upload->unsent.size == 0 && size > 0 &&
          size <= upload->size - upload->offset);
    upload->unsent = span_of(bytes, bytes ? size : 0);
    upload->offset += bytes ? 0 : size;
    send_value(upload);
}

static int open_contents(struct upload *upload)
{
    struct core *core = upload->core;
    struct span none = span_of(NULL, 0), value = upload->options.value;
    if (upload->options.is_reference) {
        upload->block = mem_try_alloc(core->gate, BLOCK_BYTES);
        int status = upload->block ? core_content_open(core, none, value, true, &upload->from)
                                   : ERR_NO_MEMORY;
        if (status != 0) {
            return status;
        }
        core_content_expect(upload->from, 0, UINT64_MAX);
    } else {
        upload->unsent = value;
    }
    CHECK(upload->size > core->chunk_bytes);
    int status = core_content_open(core, upload_key(upload), none, false, &upload->to);
    if (status == 0) {
        core_content_prefer_chunks(upload->to);
    }
    return status;
}

/* --- The temporary key */

static void on_created(void *arg, struct cairn_result *result)
{
    struct upload *upload = arg;
    upload->request = 0;
    upload->may_exist = result->status == 0 || result->status == ERR_UNKNOWN_OUTCOME;
    int status = result->status ? result->status : open_contents(upload);
    if (status != 0) {
        finish(upload, status);
    } else {
        send_value(upload);
    }
}

/* The name comes from the secret seed of upload ids, because core_random is predictable. */
static void draw_key(struct upload *upload)
{
    struct core *core = upload->core;
    uint64_t number = ++core->uploads;
    uint64_t high = hash_key(core->upload_seed[0], span_of(&number, sizeof number));
    uint64_t low = hash_key(core->upload_seed[1], span_of(&number, sizeof number));
    snprintf(upload->key, sizeof upload->key, INTERNAL_UPLOAD "%016" PRIx64 "%016" PRIx64 "/", high,
             low);
    upload->key_size = QUOTA_CHARGED_AT;
    if (upload->charged.size > 0) {
        memcpy(upload->key + upload->key_size, upload->charged.data, upload->charged.size);
        upload->key_size += upload->charged.size;
        upload->key[upload->key_size++] = '/';
    }
}

static void create_key(struct upload *upload)
{
    const struct topology *topology = upload->core->topology;
    size_t partition = topology_locate(topology, upload->options.key);
    int tries = 0;
    do {
        draw_key(upload);
    } while (topology_locate(topology, upload_key(upload)) != partition && ++tries < KEYS_TRIED);
    struct cairn_request put = request_of(upload, CAIRN_PUT);
    put.condition = CAIRN_IF_ABSENT;
    struct span final = upload->options.key;
    uint8_t announcement[8 + LIMIT_KEY_BYTES]; /* base/quota.h */
    if (final.size <= LIMIT_KEY_BYTES && !internal_key_is_inside(final)) {
        put_u64(announcement, upload->size);
        memcpy(announcement + 8, final.data, final.size);
        put.value = announcement;
        put.value_size = 8 + final.size;
    }
    upload->may_exist = true;
    submit(upload, &put, on_created);
}

static void on_final_key_read(void *arg, struct cairn_result *result)
{
    struct upload *upload = arg;
    upload->request = 0;
    if (!err_is_answer(result->status) && result->status != ERR_DENIED) {
        finish(upload, result->status);
        return;
    }
    if (result->status == 0 && result->meta.attributes.form == CAIRN_NAME) {
        upload->inode = name_key_of(name_number(&result->meta), "");
        upload->options.key = span_of_string(upload->inode.text);
    }
    create_key(upload);
}

static void on_topology(void *arg, int status, const struct frame *frame)
{
    struct upload *upload = arg;
    struct cairn_request get = { .verb = CAIRN_GET_META,
                                 .key = upload->options.key.data,
                                 .key_size = upload->options.key.size,
                                 .attributes.form = CAIRN_NAME,
                                 .timeout_ms = upload->options.timeout_ms };
    upload->request = 0;
    if (status != 0) {
        finish(upload, status);
    } else if (upload->options.follows_link) {
        submit(upload, &get, on_final_key_read);
    } else {
        create_key(upload);
    }
}

/* --- The life cycle */

int upload_start(struct core *core, const struct upload_options *options, struct upload **out)
{
    struct upload *upload = MEM_TRY_NEW(core->gate, struct upload);
    if (!upload) {
        return ERR_NO_MEMORY;
    }
    upload->core = core;
    upload->options = *options;
    struct reference reference;
    bool is_copy = options->is_reference && reference_unpack(options->value, &reference);
    upload->size = is_copy ? reference.size : options->fed_size + options->value.size;
    if (!internal_key_is_inside(options->key)) {
        size_t size = options->key.size;
        upload->charged = span_of(options->key.data,
                                  size < QUOTA_CHARGED_BYTES_MAX ? size : QUOTA_CHARGED_BYTES_MAX);
    }
    uint32_t timeout_ms = options->timeout_ms ? options->timeout_ms : core->timeout_ms;
    int status =
        core_want_topology(core, on_topology, upload, timeout_ms, core->now_us, &upload->request);
    if (status != 0) {
        mem_free(upload);
        return status;
    }
    *out = upload;
    return 0;
}

bool upload_is_ready(const struct upload *upload)
{
    return upload->reference.value && upload->may_exist &&
           upload->core->now_us < upload->stored_us + ttl_us / 2;
}

bool upload_is_for_link(const struct upload *upload)
{
    return upload->inode.text[0] != '\0';
}

struct span upload_key(const struct upload *upload)
{
    return span_of(upload->key, upload->key_size);
}

struct span upload_reference(const struct upload *upload)
{
    CHECK(upload->reference.value && upload->reference.meta.version == upload->version); /* P2 */
    return span_of(upload->reference.value, upload->reference.value_size);
}

void upload_mark_moved(struct upload *upload)
{
    upload->may_exist = false;
}

static struct cairn_request make_delete(const struct upload *upload)
{
    struct cairn_request request = request_of(upload, CAIRN_DELETE);
    request.timeout_ms = DISCARD_TIMEOUT_MS;
    return request;
}

bool upload_take_delete(struct upload *upload, struct cairn_request *out)
{
    bool may_exist = upload->may_exist;
    *out = make_delete(upload);
    upload->may_exist = false;
    return may_exist;
}

static int submit_delete(struct upload *upload, cairn_done done)
{
    struct cairn_request request = make_delete(upload);
    return core_submit(upload->core, &request, done, upload, upload->core->now_us,
                       &upload->request);
}

static void on_discarded(void *arg, struct cairn_result *result)
{
    struct upload *upload = arg;
    upload->request = 0;
    upload->may_exist = false;
    upload->discarded(upload->discarded_arg);
}

bool upload_discard(struct upload *upload, void (*done)(void *arg), void *arg)
{
    upload_stop(upload);
    upload->discarded = done;
    upload->discarded_arg = arg;
    return upload->may_exist && submit_delete(upload, on_discarded) == 0;
}

void upload_free(struct upload *upload)
{
    if (!upload) {
        return;
    }
    upload_stop(upload);
    if (upload->may_exist) {
        submit_delete(upload, NULL);
    }
    cairn_result_free(&upload->reference);
    mem_free(upload);
}
