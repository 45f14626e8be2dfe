/* The verb generation: reads or raises the generation of a published table definition
 * (docs/internals/safety.md#published-definitions).
 *
 * Any node serves both from its own copy of the list. It stores a changed list on the condition
 * that its copy was current. Otherwise it answers ERR_BUSY, and the client repeats the request.
 * Raising a generation twice does no harm.
 *
 * Creating an entry with a prefix needs the rights to read and write the definition, and raising it
 * needs the right to write. Once the entry exists, every user with a grant on rows of the table may
 * read that one key, because a refused writer has to. Such a user may also take a shared lock on
 * the key. */
#include "base/hlc.h"
#include "query/generation_list.h"
#include "request/request_private.h"

typedef Cairn__V1__GenerationRequest GenerationRequest;

enum { USER_BYTES_MAX = GENERATION_LIST_BYTES_MAX / 4 };
/* A full list forgets entries of this age. Sessions reread a definition far more often. */
#define FORGET_US (3600ULL * 1000 * 1000)

struct generation_list request_generations(const struct requests *requests)
{
    return generation_list_of(buf_span(&requests->settings[SETTING_GENERATIONS].packed));
}

bool generation_is_used_by(const struct requests *requests, const struct rights_user *user,
                           struct span key)
{
    struct generation_list list = request_generations(requests);
    struct generation_entry entry = generation_list_find(&list, key);
    for (int kind = 0; entry.number != 0 && kind < RIGHTS_KINDS; kind++) {
        for (size_t i = 0; i < user->of[kind].count; i++) {
            struct span granted = user->of[kind].items[i].prefix;
            if (span_has_prefix(granted, entry.prefix) || span_has_prefix(entry.prefix, granted)) {
                return true;
            }
        }
    }
    return false;
}

static void find(struct request *request, const struct generation_list *list, struct span key)
{
    Cairn__V1__GenerationResponse response = CAIRN__V1__GENERATION_RESPONSE__INIT;
    struct generation_entry entry = generation_list_find(list, key);
    int status = entry.number != 0 ? request_judge_read(request, key) : 0;
    if (status != 0) {
        request_fail(request, status, NULL);
        return;
    }
    response.generation = entry.number;
    response.hash = entry.hash;
    response.changes = list->changes;
    request_answer(request, 0, 0, &response.base, NULL, 0);
}

/* Whether the entry counts against USER_BYTES_MAX. */
static bool is_charged(const struct request *request, const struct generation_entry *entry)
{
    return !request_is_by_admin(request) &&
           rights_allow(request->origin->principal->user, RIGHTS_WRITE, entry->key);
}

/* Packs the list with `fresh` as its newest entry. Returns false if that does not fit. */
static bool pack_raised(const struct request *request, const struct generation_list *list,
                        const struct generation_entry *fresh, struct buf *out)
{
    size_t total = generation_size(fresh), charged = is_charged(request, fresh) ? total : 0;
    struct generation_entry entry;
    for (struct span rest = list->entries; generation_next(&rest, &entry);) {
        size_t size = span_equal(entry.key, fresh->key) ? 0 : generation_size(&entry);
        total += size;
        charged += is_charged(request, &entry) ? size : 0;
    }
    put_u64(buf_extend(out, 8), fresh->number);
    put_u32(buf_extend(out, 4), list->changes + 1);
    for (struct span rest = list->entries; generation_next(&rest, &entry);) {
        size_t size = generation_size(&entry), share = is_charged(request, &entry) ? size : 0;
        bool is_in_the_way =
            total > GENERATION_LIST_BYTES_MAX || (share > 0 && charged > USER_BYTES_MAX);
        if (span_equal(entry.key, fresh->key)) {
            continue;
        }
        if (is_in_the_way && hlc_to_us(entry.number) + FORGET_US < hlc_to_us(fresh->number)) {
            total -= size;
            charged -= share;
        } else {
            generation_pack(&entry, buf_extend(out, size));
        }
    }
    generation_pack(fresh, buf_extend(out, generation_size(fresh)));
    return total <= GENERATION_LIST_BYTES_MAX && charged <= USER_BYTES_MAX;
}

/* A new prefix lets other users read the key, so it needs the right to read it. */
static bool may_set_prefix(const struct request *request, struct span key)
{
    return request_is_by_admin(request) ||
           rights_allow(request->origin->principal->user, RIGHTS_READ, key);
}

static int judge_raise(struct request *request, const struct generation_entry *fresh,
                       bool sets_prefix)
{
    if (!generation_key_fits(fresh->key, fresh->prefix)) {
        return ERR_BAD_REQUEST;
    }
    int status = request_judge_writer(request);
    if (status != 0 || request_is_by_admin(request)) {
        return status;
    }
    const struct rights_user *user = request->origin->principal->user;
    return (!sets_prefix || may_set_prefix(request, fresh->key)) &&
                   rights_allow(user, RIGHTS_WRITE, fresh->key)
               ? 0
               : request_deny(request, "write", fresh->key);
}

static void raise_generation(struct request *request, const struct generation_list *list,
                             const GenerationRequest *asked)
{
    uint64_t now = request_time(request->host);
    struct generation_entry fresh = { .number = now > list->newest ? now : list->newest + 1,
                                      .hash = asked->hash,
                                      .key = span_of(asked->key.data, asked->key.len),
                                      .prefix = span_of(asked->prefix.data, asked->prefix.len) };
    /* A plain write needs no right to read, although a grant on the rows lets it get the value. */
    bool sets_prefix =
        fresh.prefix.size > 0 && (!asked->is_unlocked || may_set_prefix(request, fresh.key));
    struct generation_entry old = generation_list_find(list, fresh.key);
    if (!sets_prefix) { /* the writer cannot read the key, or its value is no definition */
        fresh.prefix = old.prefix;
    }
    if (asked->is_unlocked && old.number != 0) { /* another writer may have overtaken this one */
        fresh.hash = 0;
    }
    if (fresh.prefix.size == 0) {
        find(request, list, fresh.key);
        return;
    }
    struct buf packed = { 0 };
    Cairn__V1__GenerationResponse *response = request_try_alloc(request, sizeof *response);
    int status = response ? judge_raise(request, &fresh, sets_prefix) : ERR_NO_MEMORY;
    if (status != 0) {
        request_fail(request, status, request->refused);
    } else if (!pack_raised(request, list, &fresh, &packed)) {
        request_fail(request, ERR_LIMIT, "too many tables were published within the last hour");
    } else {
        cairn__v1__generation_response__init(response);
        response->generation = fresh.number;
        response->hash = fresh.hash;
        response->changes = list->changes + 1;
        request->raised = response;
        setting_replace(request, SETTING_GENERATIONS, buf_span(&packed),
                        request_owner(request)->settings[SETTING_GENERATIONS].version);
    }
    buf_fini(&packed);
}

void generation_answer(struct request *request, int status)
{
    if (status == 0) {
        request_answer(request, 0, 0, &request->raised->base, NULL, 0);
    } else {
        bool is_repeatable =
            status == ERR_EXISTS || status == ERR_CONDITION_FAILED || status == ERR_UNKNOWN_OUTCOME;
        request_fail(request, is_repeatable ? ERR_BUSY : status, NULL);
    }
}

static void generation_start(struct request *request, const struct frame *frame)
{
    const GenerationRequest *asked = message_unpack(&cairn__v1__generation_request__descriptor,
                                                    &request->allocator, frame->message);
    struct generation_list list = request_generations(request_owner(request));
    if (!asked) {
        request_fail_unpack(request);
    } else if (list.changes < asked->changes) {
        request_fail(request, ERR_BUSY, "this node has not received the newest generations yet");
    } else if (asked->raises) {
        raise_generation(request, &list, asked);
    } else {
        find(request, &list, span_of(asked->key.data, asked->key.len));
    }
}

const struct request_verb verb_generation = { .start = generation_start };
