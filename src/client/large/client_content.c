/* The cairn_content_… functions of cairn.h (large values): wrappers of large/content.h, and the
 * loops that make them blocking.
 *
 * The mount and the HTTP gateway use the cairn_content_try_… forms, which return ERR_BUSY instead
 * of waiting. The command line uses the blocking forms, which step the handle and repeat the call
 * until it succeeds or fails with another error. A blocking write that fails may have changed part
 * of the content, but other clients see no change before a store. The caller frees a content with
 * cairn_content_close. */
#include "client/client_private.h"
#include "client/large/content.h"
#include "client/large/content_expect.h"
#include "client/large/content_hold.h"

enum { RENEWAL_WAIT_MS = 500 };

struct cairn_content {
    struct cairn *cairn;
    struct core_content *content;
};

uint64_t cairn_value_bytes_max(const struct cairn *cairn)
{
    return core_value_bytes_max(cairn->core);
}

int cairn_content_open(struct cairn *cairn, const void *key, size_t key_size,
                       const struct cairn_result *from, struct cairn_content **out)
{
    sockets_notice_fork(cairn->sockets); /* the content gets an upload id */
    struct cairn_content *content = MEM_TRY_NEW(NULL, struct cairn_content);
    bool is_reference = from && from->meta.attributes.form == CAIRN_LARGE;
    if (is_reference) { /* its hold has a timer, and the handle may have been idle */
        sockets_touch(cairn->sockets);
        core_set_now(cairn->core, sockets_now_us());
    }
    int status =
        !content ? ERR_NO_MEMORY
        : key_size > LIMIT_KEY_BYTES
            ? ERR_KEY_TOO_LONG
            : core_content_open(cairn->core, span_of(key, key_size),
                                from ? span_of(from->value, from->value_size) : span_of(NULL, 0),
                                is_reference, &content->content);
    if (status == 0 && is_reference) {
        core_content_note_version(content->content, from->meta.version);
    }
    if (status) {
        mem_free(content);
        return status;
    }
    content->cairn = cairn;
    *out = content;
    return 0;
}

void cairn_content_close(struct cairn_content *content)
{
    if (content) {
        sockets_touch(content->cairn->sockets);
        core_content_close(content->content);
        mem_free(content);
    }
}

uint64_t cairn_content_size(const struct cairn_content *content)
{
    return core_content_size(content->content);
}

int cairn_content_compare(const struct cairn_content *content, const struct cairn_result *found)
{
    return core_content_compare(content->content, span_of(found->value, found->value_size),
                                found->meta.attributes.form == CAIRN_LARGE);
}

int cairn_content_rename(struct cairn_content *content, const void *key, size_t key_size)
{
    return core_content_rename(content->content, span_of(key, key_size));
}

int64_t cairn_content_try_read(struct cairn_content *content, uint64_t offset, void *out,
                               size_t size)
{
    sockets_touch(content->cairn->sockets);
    return core_content_read(content->content, offset, out, size);
}

int64_t cairn_content_try_write(struct cairn_content *content, uint64_t offset, const void *data,
                                size_t size)
{
    sockets_touch(content->cairn->sockets);
    return core_content_write(content->content, offset, data, size);
}

int cairn_content_try_resize(struct cairn_content *content, uint64_t size)
{
    sockets_touch(content->cairn->sockets);
    return core_content_resize(content->content, size);
}

void cairn_content_fetch(struct cairn_content *content, void (*moved)(void *arg), void *arg)
{
    sockets_touch(content->cairn->sockets);
    core_content_fetch(content->content, moved, arg);
}

int cairn_content_submit(struct cairn_content *content, const struct cairn_request *put,
                         cairn_done done, void *arg)
{
    sockets_touch(content->cairn->sockets);
    core_content_guard(content->content, content->cairn->guard);
    return core_content_store(content->content, put, done, arg);
}

void content_expect(struct cairn_content *content, uint64_t start, uint64_t end)
{
    core_content_expect(content->content, start, end);
}

void content_expect_large(struct cairn_content *content, bool is_lean)
{
    core_content_expect_large(content->content, is_lean);
}

void content_local_use_shelf(struct cairn_content *content, const struct content_shelf *shelf)
{
    core_content_use_shelf(content->content, shelf);
}

void content_local_renew(struct cairn_content *content)
{
    sockets_touch(content->cairn->sockets);
    core_content_renew(content->content);
}

struct content_chunks content_local_chunks(const struct cairn_content *content)
{
    return core_content_chunks(content->content);
}

void content_local_split(struct cairn_content *content)
{
    core_content_split(content->content);
}

struct content_copy *content_copy_open(struct cairn_content *content, void (*moved)(void *arg),
                                       void *arg)
{
    sockets_touch(content->cairn->sockets);
    return core_copy_open(content->content, moved, arg);
}

void content_copy_close(struct content_copy *copy, struct cairn *cairn)
{
    sockets_touch(cairn->sockets);
    core_copy_close(copy);
}

void content_copy_step(struct content_copy *copy, struct cairn_content *content,
                       uint64_t step_bytes)
{
    sockets_touch(content->cairn->sockets);
    core_copy_step(copy, content->content, step_bytes);
}

void content_copy_offer(struct content_copy *copy, struct cairn_content *content)
{
    sockets_touch(content->cairn->sockets);
    core_copy_offer(copy, content->content);
}

void content_copy_renew(struct content_copy *copy, struct cairn *cairn)
{
    sockets_touch(cairn->sockets);
    core_copy_renew(copy);
}

void content_local_prefer_chunks(struct cairn_content *content)
{
    core_content_prefer_chunks(content->content);
}

int content_local_convert(struct cairn_content *content)
{
    sockets_touch(content->cairn->sockets);
    return core_content_convert(content->content);
}

void content_local_follow_conversion(struct cairn_content *content,
                                     const struct cairn_result *found)
{
    if (found->meta.attributes.form == CAIRN_LARGE) {
        core_content_follow_conversion(content->content, span_of(found->value, found->value_size));
    }
}

bool content_local_is_base(const struct cairn_content *content, const struct cairn_result *found)
{
    return core_content_is_base(content->content, span_of(found->value, found->value_size),
                                found->meta.attributes.form == CAIRN_LARGE);
}

struct content_last_chunk content_local_last_chunk(const struct cairn_content *content,
                                                   const struct cairn_result *found)
{
    return core_content_last_chunk(content->content, span_of(found->value, found->value_size));
}

bool content_local_is_lost(const struct cairn_content *content)
{
    return core_content_is_lost(content->content);
}

const void *content_local_peek(struct cairn_content *content, uint64_t offset, size_t size)
{
    sockets_touch(content->cairn->sockets);
    return core_content_peek(content->content, offset, size);
}

void content_local_visit(const struct cairn_content *content,
                         void (*visit)(void *arg, const struct content_part *part), void *arg)
{
    core_content_visit_local(content->content, visit, arg);
}

static void content_moved(void *arg)
{
    *(bool *)arg = true;
}

/* Waits for progress. Returns 0 if the caller should try again, or the wait hook's error. */
static int wait_for_content(struct cairn_content *content)
{
    bool is_done = false;
    int status = 0;
    cairn_content_fetch(content, content_moved, &is_done);
    while (!is_done && status == 0) {
        status = client_turn(content->cairn, &is_done);
    }
    core_content_fetch(content->content, NULL, NULL);
    return status;
}

/* A slow reader can live on its read-ahead for a long time, and nothing else may step its handle.
 * Returns 0 or the wait hook's error. */
static int renew_holds(struct cairn *cairn)
{
    static const bool never = false;
    uint64_t now_us = sockets_now_us(), until_us = now_us + RENEWAL_WAIT_MS * 1000ull;
    if (!content_holds_take_turn(cairn->core, now_us)) {
        return 0;
    }
    int status = 0;
    sockets_touch(cairn->sockets);
    cairn_step(cairn);
    while (status == 0 && now_us < until_us && !content_holds_are_renewed(cairn->core, now_us)) {
        status = client_turn_for(cairn, &never, (int)((until_us - now_us) / 1000) + 1);
        now_us = sockets_now_us();
    }
    return status;
}

int64_t cairn_content_read(struct cairn_content *content, uint64_t offset, void *out, size_t size)
{
    int status = renew_holds(content->cairn);
    if (status != 0) {
        return status;
    }
    size_t filled = 0;
    while (filled < size) {
        int64_t got = cairn_content_try_read(content, offset + filled, (uint8_t *)out + filled,
                                             size - filled);
        if (got == 0) {
            break;
        }
        if (got == ERR_BUSY) {
            got = wait_for_content(content);
        }
        if (got < 0) {
            return got;
        }
        filled += (size_t)got;
    }
    return (int64_t)filled;
}

int cairn_content_write(struct cairn_content *content, uint64_t offset, const void *data,
                        size_t size)
{
    size_t written = 0;
    while (written < size) {
        int64_t taken = cairn_content_try_write(content, offset + written,
                                                (const uint8_t *)data + written, size - written);
        if (taken == ERR_BUSY) {
            taken = wait_for_content(content);
        }
        if (taken < 0) {
            return (int)taken;
        }
        written += (size_t)taken;
    }
    return 0;
}

int cairn_content_resize(struct cairn_content *content, uint64_t size)
{
    int status;
    while ((status = cairn_content_try_resize(content, size)) == ERR_BUSY) {
        status = wait_for_content(content);
        if (status) {
            return status;
        }
    }
    return status;
}

int cairn_content_store(struct cairn_content *content, const struct cairn_request *put,
                        struct cairn_result *result)
{
    struct client_waiting waiting = { .results = result };
    memset(result, 0, sizeof *result);
    int status = cairn_content_submit(content, put, client_done_one, &waiting);
    while (status == 0 && !waiting.is_done) {
        status = client_turn(content->cairn, &waiting.is_done);
        if (status) {
            core_content_forget(content->content);
        }
    }
    if (status) {
        result->status = status;
    }
    return result->status;
}
