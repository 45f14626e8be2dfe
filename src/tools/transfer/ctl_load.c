/* See ctl_load.h. A put of a whole value is idempotent, so it is retried even after an unknown
 * outcome.
 *
 * A put keeps the attributes that it does not set, and it writes through hard links. A plain put
 * could therefore turn a file's bytes into the target of a symbolic link, or change another file.
 * So the loader first looks up each key, and makes the put set every attribute that must not
 * survive. A key that is or becomes a hard link, or that loses its mode or owner, is written in a
 * transaction (ctl_names.h). */
#include "tools/transfer/ctl_load.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/internal_key.h"
#include "base/mem.h"
#include "base/name.h"
#include "base/reference.h"
#include "client/history/sequence_key.h"
#include "client/large/client_upload.h"
#include "client/large/content_local.h"
#include "tools/transfer/ctl_names.h"
#include "tools/transfer/retry.h"
#include "tools/transfer/xattrs.h"

enum { FILE_MODE = 0644 };
enum { RIGHTS = CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID };
/* A user may create linked inodes only in a transaction that is sent in one piece. */
enum { CONTENTS_BYTES_MAX = 4 << 20 };

static uint64_t draw_number(void)
{
    uint64_t number;
    if (getrandom(&number, sizeof number, 0) != sizeof number) {
        exit(ctl_fail(CAIRN_FAILED, "cannot get random numbers: %s", strerror(errno)));
    }
    return number;
}

void load_begin(struct load *load, struct ctl *ctl)
{
    *load = (struct load){ .ctl = ctl, .numbers = draw_number() };
    batch_init(&load->batch);
    batch_init(&load->contents);
}

/* --- Existing keys */

/* Looks up the keys of the puts. *there gets the metadata that names_put needs; the caller frees
 * it. */
static int look_up_keys(const struct load *load, const struct cairn_request *puts, size_t count,
                        struct cairn_meta **there)
{
    struct cairn_request *asks = calloc(count, sizeof *asks);
    struct cairn_result *found = calloc(count, sizeof *found);
    *there = calloc(count, sizeof **there);
    int status = asks && found && *there ? 0 : CAIRN_NO_MEMORY;
    for (size_t i = 0; i < count && status == 0; i++) {
        asks[i] = (struct cairn_request){ .verb = CAIRN_GET_META,
                                          .key = puts[i].key,
                                          .key_size = puts[i].key_size,
                                          .attributes.form = CAIRN_NAME };
    }
    status = status ? status : cairn_call_many(ctl_open(load->ctl), asks, count, found);
    for (size_t i = 0; i < count && status == 0; i++) {
        if (found[i].status == 0) {
            (*there)[i] = found[i].meta;
        }
    }
    free(asks);
    free(found);
    return status;
}

static uint32_t type_of(const struct cairn_attributes *attributes)
{
    uint32_t type = attributes->mask & CAIRN_ATTR_MODE ? attributes->mode & S_IFMT : 0;
    return type == S_IFREG ? 0 : type;
}

/* A put that sets the flags would give the file a new id, and programs that have it open, or work in
 * the directory, would lose it. The flags also hold the id of its extended attributes, which names
 * its lock. So the put keeps both ids. If it brings no attributes, the existing ones are removed
 * instead. Returns 0 or a status. */
static int keep_identity(const struct load *load, const struct cairn_meta *there,
                         struct cairn_request *put)
{
    struct cairn_attributes *gets = &put->attributes;
    uint32_t id = xattr_id(there), given = xattr_id(&(struct cairn_meta){ .attributes = *gets });
    if (there->version == 0 || there->attributes.form == CAIRN_NAME ||
        !(gets->mask & CAIRN_ATTR_FLAGS)) {
        return 0;
    }
    if (type_of(gets) == type_of(&there->attributes)) {
        put->id = cairn_file_id(put->key, put->key_size, there);
    }
    if (id == 0 || given != 0) {
        return 0;
    }
    int status = xattrs_clear(load->ctl, id);
    gets->flags = status ? gets->flags : (gets->flags & CAIRN_FLAG_DIRECTORY) | id;
    return status;
}

/* Nodes refuse a user's put over a hard link that gives an owner and no mode. */
static bool can_remove_rights(const struct load *load, const struct cairn_attributes *has,
                              const struct cairn_attributes *gets)
{
    return load->removes_rights &&
           !(has->form == CAIRN_NAME && (gets->mask & RIGHTS) && !(gets->mask & CAIRN_ATTR_MODE));
}

/* Makes the put remove the existing attributes that must not survive. Where it cannot, it uses the
 * values that a mount shows by default: FILE_MODE, and the current user as the owner. Returns 0 or
 * a status. */
static int reset_attributes(const struct load *load, const struct cairn_meta *there,
                            struct cairn_request *put)
{
    enum { OWNED = RIGHTS | CAIRN_ATTR_FLAGS };
    const struct cairn_attributes *has = &there->attributes;
    struct cairn_attributes *gets = &put->attributes;
    uint32_t stays = has->form == CAIRN_NAME     ? OWNED
                     : load->over == LOAD_AS_WAS ? has->mask & OWNED
                     : type_of(has) != 0         ? CAIRN_ATTR_MODE
                                                 : 0;
    stays &= ~gets->mask;
    if ((stays & RIGHTS) && can_remove_rights(load, has, gets)) {
        stays = (stays & ~RIGHTS) | NAMES_REPLACES;
    }
    gets->mask |= stays;
    gets->mode = stays & CAIRN_ATTR_MODE ? FILE_MODE : gets->mode;
    gets->uid = stays & CAIRN_ATTR_UID ? getuid() : gets->uid;
    gets->gid = stays & CAIRN_ATTR_GID ? getgid() : gets->gid;
    gets->flags = stays & CAIRN_ATTR_FLAGS ? 0 : gets->flags;
    return keep_identity(load, there, put);
}

static enum cairn_condition condition_of(const struct load *load)
{
    return load->spares_existing ? CAIRN_IF_ABSENT : CAIRN_ALWAYS;
}

static bool is_spared(const struct cairn_request *put, const struct cairn_meta *there)
{
    return put->condition == CAIRN_IF_ABSENT && there->version != 0;
}

/* --- Sending */

/* Returns the status by which to decide on a retry. */
static int for_retry(const struct load *load, int status)
{
    return status == CAIRN_QUOTA && time(NULL) < load->awaits_quota_until ? CAIRN_BUSY : status;
}

void load_expect_room(struct load *load)
{
    enum { QUOTA_DELAY_S = 15 }; /* the nodes measure a quota only about once a second */
    load->awaits_quota_until = time(NULL) + QUOTA_DELAY_S;
}

/* Frees and removes the first `count` requests. */
static void drop(struct batch *batch, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        free((void *)(uintptr_t)batch->requests[i].key);
        free((void *)(uintptr_t)batch->requests[i].value);
    }
    batch->count -= count;
    memmove(batch->requests, batch->requests + count, batch->count * sizeof *batch->requests);
}

static void swap(struct batch *batch, struct cairn_meta *there, size_t one, size_t other)
{
    struct cairn_request request = batch->requests[one];
    struct cairn_meta meta = there[one];
    batch->requests[one] = batch->requests[other];
    batch->requests[other] = request;
    there[one] = there[other];
    there[other] = meta;
}

static int compare_places(const void *left, const void *right)
{
    const struct cairn_request *a = *(const struct cairn_request *const *)left;
    const struct cairn_request *b = *(const struct cairn_request *const *)right;
    int order = span_compare(span_of(a->key, a->key_size), span_of(b->key, b->key_size));
    return order ? order : (a > b) - (a < b);
}

/* Returns the length of the longest prefix of the batch without a repeated key, or 0 if memory runs
 * out. */
static size_t count_different(const struct batch *batch)
{
    const struct cairn_request **sorted = calloc(batch->count, sizeof *sorted);
    size_t count = sorted ? batch->count : 0;
    for (size_t i = 0; i < batch->count && sorted; i++) {
        sorted[i] = &batch->requests[i];
    }
    if (sorted) {
        qsort(sorted, batch->count, sizeof *sorted, compare_places);
    }
    for (size_t i = 1; i < batch->count && sorted; i++) {
        const struct cairn_request *before = sorted[i - 1], *at = sorted[i];
        size_t place = (size_t)(at - batch->requests);
        if (place < count &&
            span_equal(span_of(before->key, before->key_size), span_of(at->key, at->key_size))) {
            count = place;
        }
    }
    free(sorted);
    return count;
}

static bool needs_transaction(const struct cairn_request *put, const struct cairn_meta *there)
{
    return put->attributes.form == CAIRN_NAME || there->attributes.form == CAIRN_NAME ||
           (put->attributes.mask & NAMES_REPLACES);
}

/* Sends the requests that need a transaction, and removes them from the batch. Sets *count to the
 * number of remaining requests that may be sent next. */
static int send_named(struct load *load, size_t *count)
{
    struct batch *batch = &load->batch;
    struct cairn_meta *there = NULL;
    size_t named = 0, spared = 0;
    int status = look_up_keys(load, batch->requests, batch->count, &there);
    for (size_t i = 0; i < batch->count && status == 0; i++) {
        if (is_spared(&batch->requests[i], &there[i])) {
            swap(batch, there, i, spared++);
        }
    }
    if (spared > 0) { /* the caller sends the others next */
        drop(batch, spared);
        free(there);
        *count = 0;
        return 0;
    }
    size_t different = batch->count;
    for (size_t i = 0; i < batch->count && status == 0; i++) {
        if (batch->requests[i].attributes.form != CAIRN_NAME) {
            status = reset_attributes(load, &there[i], &batch->requests[i]);
        }
        named += needs_transaction(&batch->requests[i], &there[i]);
    }
    if (status == 0 && named > 0) { /* a transaction writes each key once */
        different = count_different(batch);
        status = different > 0 ? 0 : CAIRN_NO_MEMORY;
        named = 0;
    }
    for (size_t i = 0; i < different && status == 0; i++) {
        if (needs_transaction(&batch->requests[i], &there[i])) {
            swap(batch, there, i, named++);
        }
    }
    if (status == 0 && named > 0) {
        status = names_put(load->ctl, batch->requests, there, named, &load->contents, NULL);
    }
    if (status == 0) {
        load->stored += named;
        drop(batch, named);
        *count = different - named;
    }
    free(there);
    return status;
}

/* Removes the successful requests among the first `count`, and returns 0. If one of them cannot be
 * retried, returns its status instead, and sets *wrong to its index. */
static int sort_out(struct load *load, size_t count, size_t *wrong)
{
    struct batch *batch = &load->batch;
    size_t left = 0;
    for (size_t i = 0; i < count; i++) {
        int status = for_retry(load, batch->results[i].status);
        if (status != 0 && !retry_may_help(status) && status != CAIRN_EXISTS) { /* see is_spared */
            *wrong = i;
            return status;
        }
    }
    for (size_t i = 0; i < count; i++) {
        bool is_done = batch->results[i].status == 0;
        cairn_result_free(&batch->results[i]);
        load->stored += is_done;
        if (is_done) {
            free((void *)(uintptr_t)batch->requests[i].key);
            free((void *)(uintptr_t)batch->requests[i].value);
        } else {
            batch->requests[left++] = batch->requests[i];
        }
    }
    memmove(batch->requests + left, batch->requests + count,
            (batch->count - count) * sizeof *batch->requests);
    batch->count -= count - left;
    return 0;
}

/* Sends the batch once, and keeps the requests that must be sent again. Returns 0 or a status.
 * *wrong is the index of the request that failed permanently, or SIZE_MAX. */
static int send_batch(struct load *load, size_t *wrong)
{
    struct batch *batch = &load->batch;
    size_t count = batch->count;
    int status = 0;
    *wrong = SIZE_MAX;
    if (load->over != LOAD_INTO_NOTHING || load->has_names || load->spares_existing) {
        status = send_named(load, &count);
    }
    if (status != 0 || count == 0) {
        return status;
    }
    size_t replaced = batch_move_replaced_first(batch, count);
    count = replaced > 0 ? replaced : count;
    status = cairn_call_many(ctl_open(load->ctl), batch->requests, count, batch->results);
    int final = sort_out(load, count, wrong);
    return final || status == CAIRN_EXISTS ? final : status;
}

int load_flush(struct load *load)
{
    struct batch *batch = &load->batch;
    struct retry retry = { 0 };
    while (batch->count > 0) {
        size_t wrong, count_before = batch->count;
        int status = send_batch(load, &wrong);
        if (status == NAMES_LOCKED) {
            return cairn_error(CAIRN_EXISTS)->exit_code;
        }
        if (wrong != SIZE_MAX) {
            const struct cairn_request *request = &batch->requests[wrong];
            return ctl_fail_key(load->ctl, status, request->key, request->key_size);
        }
        if (status == CAIRN_NOT_FOUND) { /* see add_contents in ctl_names.c */
            return ctl_fail(status, "another client has removed or replaced a file while its hard "
                                    "links were being stored");
        }
        if (batch->count < count_before) {
            retry = (struct retry){ 0 };
        }
        if (status != 0 && !retry_after(&retry, for_retry(load, status))) {
            return ctl_fail_last(load->ctl, status);
        }
    }
    batch_clear(batch);
    batch_clear(&load->contents);
    load->has_names = false;
    return 0;
}

/* --- Large values */

static int read_part(void *arg, uint64_t offset, void *out, size_t size)
{
    struct load_reader *reader = arg;
    reader->exit_code = reader->read(reader->arg, offset, out, size);
    return reader->exit_code ? CAIRN_FAILED : 0;
}

/* Parts that are all zeroes are skipped, so the holes of a sparse file stay holes. */
static int write_parts(struct cairn_content *content, uint64_t size, struct load_reader *reader)
{
    uint8_t *part = mem_alloc(CHUNK_BYTES);
    int status = 0;
    for (uint64_t at = 0; at < size && status == 0; at += CHUNK_BYTES) {
        size_t part_size = size - at < CHUNK_BYTES ? size - at : CHUNK_BYTES;
        status = read_part(reader, at, part, part_size);
        if (status == 0 && (part[0] != 0 || memcmp(part, part + 1, part_size - 1) != 0)) {
            status = cairn_content_write(content, at, part, part_size);
        }
    }
    mem_free(part);
    return status ? status : cairn_content_resize(content, size);
}

static int store_large(struct cairn *cairn, const struct cairn_request *put,
                       struct load_reader *reader)
{
    struct cairn_content *content;
    struct cairn_result result = { 0 };
    struct cairn_request store = *put;
    int status = cairn_content_open(cairn, put->key, put->key_size, NULL, &content);
    if (status) {
        return status;
    }
    content_local_prefer_chunks(content);
    store.verb = CAIRN_PUT;
    store.value = NULL;
    store.value_size = 0;
    status = reader ? write_parts(content, put->value_size, reader)
                    : cairn_content_write(content, 0, put->value, put->value_size);
    status = status ? status : cairn_content_store(content, &store, &result);
    cairn_result_free(&result);
    cairn_content_close(content);
    return status;
}

/* Returns the metadata of a hard link to this inode; see base/name.h. */
static struct cairn_meta name_of(uint64_t number, uint32_t mode)
{
    return (
        struct cairn_meta){ .attributes = { .mask = CAIRN_ATTR_MODE | CAIRN_ATTR_UID |
                                                    CAIRN_ATTR_GID | CAIRN_ATTR_FLAGS,
                                            .mode = NAME_MODE | (mode & S_IFMT) >> NAME_TYPE_SHIFT,
                                            .uid = (uint32_t)(number >> 32),
                                            .gid = (uint32_t)number,
                                            .form = CAIRN_NAME } };
}

/* Writes a key that is or becomes a hard link. The reader's value goes to `inode`, or without one
 * to the key itself. */
static int put_linked(const struct load *load, struct cairn_request *put,
                      const struct cairn_meta *there, const struct cairn_request *inode,
                      struct load_reader *reader, struct upload **upload)
{
    struct cairn_request content = inode ? *inode : (struct cairn_request){ 0 };
    struct cairn_request *large = inode ? &content : put;
    const struct batch contents = { .requests = &content, .count = inode != NULL };
    int status = client_upload(ctl_open(load->ctl), span_of(put->key, put->key_size),
                               large->value_size, read_part, reader, upload);
    if (status != 0) {
        return status;
    }
    const struct cairn_request release = client_upload_make_release(*upload);
    large->value = release.value;
    large->value_size = release.value_size;
    large->attributes.form = CAIRN_LARGE;
    return names_put(load->ctl, put, there, 1, &contents, &release);
}

static int put_over(const struct load *load, const struct cairn_request *put,
                    const struct cairn_request *inode, struct load_reader *reader,
                    struct upload **upload)
{
    struct cairn_request named = *put;
    struct cairn_meta *there = NULL;
    named.condition = condition_of(load);
    int status = load->over == LOAD_INTO_NOTHING && !inode ? 0 : look_up_keys(load, put, 1, &there);
    if (status == 0 && there && is_spared(&named, there)) {
        free(there);
        return 0;
    }
    if (status == 0 && there && !inode) {
        status = reset_attributes(load, there, &named);
    }
    if (status == 0 && there && needs_transaction(&named, there)) {
        status = reader ? put_linked(load, &named, there, inode, reader, upload)
                        : names_put(load->ctl, &named, there, 1, NULL, NULL);
    } else if (status == 0) {
        status = store_large(ctl_open(load->ctl), &named, reader);
    }
    free(there);
    return status == CAIRN_EXISTS ? CAIRN_ABORTED : status; /* the next lookup spares it */
}

/* Stores a large value on its own. It flushes the batch first, so that the last write of a repeated
 * key wins. Without a reader, the put has the value. With `inode`, the put creates a link to it. */
static int put_large(struct load *load, const struct cairn_request *put,
                     const struct cairn_request *inode, struct load_reader *reader)
{
    int exit_code = load_flush(load);
    struct retry retry = { 0 };
    while (exit_code == 0) {
        struct upload *upload = NULL;
        int status = put_over(load, put, inode, reader, &upload);
        if (status == 0) { /* after an unknown outcome, a repetition may have moved nothing */
            client_upload_end(ctl_open(load->ctl), upload);
            load->stored++;
            return 0;
        }
        if (reader && reader->exit_code != 0) {
            exit_code = reader->exit_code;
        } else if (status == NAMES_LOCKED) {
            exit_code = cairn_error(CAIRN_EXISTS)->exit_code;
        } else if (!retry_may_help(for_retry(load, status))) {
            exit_code = ctl_fail_key(load->ctl, status, put->key, put->key_size);
        } else if (!retry_after(&retry, for_retry(load, status))) {
            exit_code = ctl_fail_last(load->ctl, status);
        }
        client_upload_end(ctl_open(load->ctl), upload); /* last: it changes the error text */
    }
    return exit_code;
}

int load_put_large(struct load *load, const struct cairn_request *put, struct load_reader *reader)
{
    return put_large(load, put, NULL, reader);
}

int load_name_large(struct load *load, struct span key, uint64_t number, uint32_t mode,
                    const struct cairn_request *content, struct load_reader *reader)
{
    const struct cairn_meta name = name_of(number ^ load->numbers, mode);
    const struct cairn_request put = {
        .verb = CAIRN_PUT, .key = key.data, .key_size = key.size, .attributes = name.attributes
    };
    struct cairn_request inode = *content;
    char shared[CAIRN_CONTENT_KEY_BYTES];
    cairn_content_key(&name, shared);
    inode.key = shared;
    inode.key_size = strlen(shared);
    return put_large(load, &put, &inode, reader);
}

/* --- Batching */

bool load_is_mount_lock(struct span key)
{
    enum internal_kind kind = internal_key_parse(key).kind;
    return kind == INTERNAL_LOCK_TABLE || kind == INTERNAL_SESSION;
}

static void add(struct batch *batch, const struct cairn_request *request, const void *key,
                size_t key_size, enum cairn_condition condition)
{
    batch_add(batch, request->verb, key, key_size, request->value, request->value_size);
    batch->requests[batch->count - 1].attributes = request->attributes;
    batch->requests[batch->count - 1].condition = condition;
}

/* Writes a sequence unless it is ahead, on the condition that no number was taken meanwhile. Returns
 * 0 or a status. */
static int try_sequence(struct cairn *cairn, struct cairn_request put)
{
    const struct cairn_request get = { .verb = CAIRN_GET,
                                       .key = put.key,
                                       .key_size = put.key_size };
    struct cairn_result there = { 0 }, stored = { 0 };
    int status = cairn_call(cairn, &get, &there);
    if (status == 0 && sequence_is_ahead(span_of(there.value, there.value_size),
                                         span_of(put.value, put.value_size))) {
        char key[100];
        fprintf(stderr, "cairn: the sequence %s has advanced, and is not set back\n",
                ctl_escape(put.key, put.key_size, key, sizeof key));
    } else if (status == 0 || status == CAIRN_NOT_FOUND) {
        put.condition = status == 0 ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT;
        put.version = status == 0 ? there.meta.version : 0;
        status = cairn_call(cairn, &put, &stored);
    }
    cairn_result_free(&there);
    cairn_result_free(&stored);
    return status;
}

static int put_sequence(struct load *load, const struct cairn_request *put)
{
    struct retry retry = { 0 };
    int status;
    while ((status = try_sequence(ctl_open(load->ctl), *put)) != 0) {
        bool is_overtaken = status == CAIRN_CONDITION_FAILED || status == CAIRN_EXISTS;
        if (!retry_after(&retry, is_overtaken ? CAIRN_ABORTED : for_retry(load, status))) {
            return ctl_fail_key(load->ctl, status, put->key, put->key_size);
        }
    }
    load->stored++;
    return 0;
}

int load_put(struct load *load, const struct cairn_request *put)
{
    if (load_is_mount_lock(span_of(put->key, put->key_size))) {
        return 0;
    }
    if (put->value_size > CAIRN_VALUE_BYTES_MAX) {
        return load_put_large(load, put, NULL);
    }
    int64_t number;
    if (load->over != LOAD_INTO_NOTHING && !load->rewinds_sequences && !load->spares_existing &&
        sequence_is_key(span_of(put->key, put->key_size)) &&
        sequence_parse(span_of(put->value, put->value_size), &number)) {
        return put_sequence(load, put);
    }
    add(&load->batch, put, put->key, put->key_size, condition_of(load));
    return batch_is_full(&load->batch) ? load_flush(load) : 0;
}

int load_name(struct load *load, struct span key, uint64_t number, uint32_t mode,
              const struct cairn_request *content)
{
    const struct cairn_meta name = name_of(number ^ load->numbers, mode);
    const struct cairn_request put = { .verb = CAIRN_PUT, .attributes = name.attributes };
    char shared[CAIRN_CONTENT_KEY_BYTES];
    int exit_code = 0;
    cairn_content_key(&name, shared);
    if (content) {
        if (load->contents.bytes + content->value_size > CONTENTS_BYTES_MAX) {
            exit_code = load_flush(load);
        }
        add(&load->contents, content, shared, strlen(shared), CAIRN_IF_ABSENT);
    }
    add(&load->batch, &put, key.data, key.size, condition_of(load));
    load->has_names = true;
    bool is_full = batch_is_full(&load->batch) || batch_is_full(&load->contents) ||
                   load->contents.bytes > CONTENTS_BYTES_MAX;
    return exit_code || !is_full ? exit_code : load_flush(load);
}

void load_fini(struct load *load)
{
    batch_fini(&load->batch);
    batch_fini(&load->contents);
}
