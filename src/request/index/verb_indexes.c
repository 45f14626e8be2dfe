/* The verb indexes: lists, creates, validates and removes the definitions of indexes.
 *
 * The list is a setting (request/settings.h). Any node serves a change: it edits its own copy, and
 * replaces the setting on the condition that the copy was current. Otherwise it answers ERR_BUSY,
 * and the client repeats the request. A change names the version of the list that the client has
 * read, so that it is never judged by an older one, and so that a repetition is recognized.
 *
 * A listing normally reads the control group. If its `list_version` is not 0, that is one more than
 * the oldest version which the client accepts. The node then answers from its own copy, unless that
 * is older.
 *
 * Creating an index needs the rights to read and to write its whole prefix. Its owner or an
 * administrator may validate and remove it. A user sees the indexes that cover a key which the user
 * may read or write. */
#include "base/check.h"
#include "base/level.h"
#include "query/index_definition.h"
#include "request/audit.h"
#include "request/request_private.h"

typedef Cairn__V1__IndexesRequest IndexesRequest;

/* One edit of the list. With neither member set, the list is already as the client wants it. */
struct change {
    const struct index_definition *old;   /* is removed or replaced */
    const struct index_definition *fresh; /* is added, or replaces `old` */
};

/* Returns NULL if the request may do everything. */
static const struct rights_user *restricted_user(const struct request *request)
{
    return request_is_by_admin(request) ? NULL : request->origin->principal->user;
}

/* --- Listing */

static bool may_see(const struct rights_user *user, const struct index_definition *index)
{
    for (int kind = 0; kind < RIGHTS_KINDS; kind++) {
        for (size_t i = 0; i < user->of[kind].count; i++) {
            struct span granted = user->of[kind].items[i].prefix;
            if (span_has_prefix(granted, index->prefix) ||
                span_has_prefix(index->prefix, granted)) {
                return true;
            }
        }
    }
    return false;
}

static int pack_visible(const struct rights_user *user, struct span packed, struct buf *out)
{
    struct index_list *list;
    int status = index_list_unpack(packed, &list, NULL);
    if (status != 0) {
        return status;
    }
    put_u64(buf_extend(out, 8), list->version);
    for (size_t i = 0; status == 0 && i < list->count; i++) {
        status = may_see(user, &list->items[i]) ? index_definition_pack(&list->items[i], out) : 0;
    }
    index_list_unref(list);
    return status;
}

static int hide_others(struct request *request, struct span *packed)
{
    const char *text;
    /* The users may have changed since the request arrived, so identify the user again. */
    int status = request_judge_asker(request, &text);
    if (status != 0 || !restricted_user(request)) {
        return status;
    }
    struct buf visible = { 0 };
    status = pack_visible(restricted_user(request), *packed, &visible);
    uint8_t *copy = status == 0 ? request_try_alloc(request, visible.size) : NULL;
    if (copy) {
        *packed = span_of(memcpy(copy, visible.data, visible.size), visible.size);
    }
    buf_fini(&visible);
    return status == 0 && !copy ? ERR_NO_MEMORY : status;
}

void indexes_finish(struct request *request, struct operation *operation)
{
    if (operation->status == ERR_EXISTS || operation->status == ERR_CONDITION_FAILED) {
        operation->status = ERR_BUSY;
    } else if (operation->status == 0 && operation->has_record) {
        operation->status = hide_others(request, &operation->record.value);
    }
}

static void list_indexes(struct request *request, uint64_t list_version)
{
    const struct index_list *list = request_owner(request)->indexes;
    if (list_version == 0 || (list ? list->version : 0) < list_version - 1) {
        setting_read(request, SETTING_INDEXES);
        return;
    }
    struct conn_piece piece = { list ? buf_span(&list->packed) : span_of(NULL, 0), NULL };
    int status = list ? hide_others(request, &piece.bytes) : 0;
    if (status != 0) {
        request_fail(request, status, NULL);
    } else {
        request_answer(request, 0, 0, NULL, &piece, list ? 1 : 0);
    }
}

/* --- Judging a change */

static int judge_prefix(struct request *request, struct span prefix, struct err *err)
{
    const struct rights_user *user = restricted_user(request);
    if (!user ||
        (rights_allow(user, RIGHTS_READ, prefix) && rights_allow(user, RIGHTS_WRITE, prefix))) {
        return 0;
    }
    char text[ACCESS_TEXT_BYTES];
    return err_set(err, request_deny(request, "index", prefix),
                   "an index needs the rights to read and write all keys with the prefix \"%s\"",
                   access_escape_quoted(prefix, text));
}

static int judge_count(const struct request *request, const struct index_list *list,
                       struct err *err)
{
    const struct rights_user *user = restricted_user(request);
    size_t count = list ? list->count : 0, owned = 0;
    for (size_t i = 0; user && i < count; i++) {
        owned += strcmp(list->items[i].owner, user->name) == 0;
    }
    if (user && owned >= LIMIT_INDEXES_PER_USER) {
        return err_set(err, ERR_LIMIT, "user %s already has %d indexes; remove one first",
                       user->name, LIMIT_INDEXES_PER_USER);
    }
    if (count >= (size_t)(LIMIT_INDEXES - (user ? LIMIT_INDEXES_RESERVED : 0))) {
        return err_set(err, ERR_LIMIT, "the cluster already has %zu indexes%s; remove one first",
                       count, user ? ", and the rest is reserved for administrators" : "");
    }
    return 0;
}

static int plan_creation(struct request *request, const IndexesRequest *asked,
                         struct index_definition *fresh, struct change *change, struct err *err)
{
    const struct index_list *list = request_owner(request)->indexes;
    struct reader reader = reader_of(span_of(asked->definition.data, asked->definition.len));
    int status = index_definition_unpack(&reader, fresh, err);
    status = status != 0 ? status : judge_prefix(request, fresh->prefix, err);
    if (status != 0) {
        return status;
    }
    const struct index_definition *found = index_list_find_name(list, fresh->prefix, fresh->name);
    if (found) {
        bool is_repeated =
            found->id > asked->list_version && index_definition_is_alike(found, fresh);
        return is_repeated ? 0
                           : err_set(err, ERR_EXISTS,
                                     "the prefix already has an index named \"%s\"", fresh->name);
    }
    /* Only an administrator, such as one who restores a backup, may name another owner. */
    if (request_is_judged(request) && (restricted_user(request) || fresh->owner[0] == '\0')) {
        const char *name = request->origin->principal->user->name;
        CHECK(strlen(name) < sizeof fresh->owner);
        memcpy(fresh->owner, name, strlen(name) + 1);
    }
    fresh->is_valid |= !fresh->is_unique;
    change->fresh = fresh;
    return judge_count(request, list, err);
}

static int plan_edit(struct request *request, const IndexesRequest *asked,
                     struct index_definition *fresh, struct change *change, struct err *err)
{
    const struct rights_user *user = restricted_user(request);
    const struct index_definition *old =
        index_list_find(request_owner(request)->indexes, asked->id);
    bool is_removal = asked->action == CAIRN__V1__INDEXES_REQUEST__ACTION__REMOVE;
    if (!old || (user && !may_see(user, old) && strcmp(old->owner, user->name) != 0)) {
        return is_removal ? 0 : err_set(err, ERR_NOT_FOUND, "the index has been removed");
    }
    if (user && old->owner[0] != '\0' && strcmp(old->owner, user->name) != 0) {
        return err_set(err, request_deny(request, "index", old->prefix),
                       "only user %s or an administrator may change the index \"%s\"", old->owner,
                       old->name);
    }
    *fresh = *old;
    fresh->is_valid = true;
    if (is_removal || !old->is_valid) {
        *change = (struct change){ old, is_removal ? NULL : fresh };
    }
    return old->owner[0] == '\0' ? judge_prefix(request, old->prefix, err) : 0;
}

/* --- Changing the list */

static int pack_changed(const struct index_list *list, const struct change *change,
                        uint64_t version, struct buf *out)
{
    int status = 0;
    put_u64(buf_extend(out, 8), version);
    for (size_t i = 0; status == 0 && list && i < list->count; i++) {
        const struct index_definition *index =
            &list->items[i] == change->old ? change->fresh : &list->items[i];
        status = index ? index_definition_pack(index, out) : 0;
    }
    if (status == 0 && !change->old) {
        struct index_definition added = *change->fresh;
        added.id = version;
        status = index_definition_pack(&added, out);
    }
    return status;
}

static void audit_change(struct request *request, const struct change *change)
{
    const struct index_definition *index = change->fresh ? change->fresh : change->old;
    const char *action = !change->old    ? "index_create"
                         : change->fresh ? "index_validate"
                                         : "index_remove";
    request_audit(request, action, "name=%s prefix=%s unique=%s",
                  AUDIT_TEXT(span_of_string(index->name)), AUDIT_TEXT(index->prefix),
                  index->is_unique ? "yes" : "no");
}

/* Every change of the list passes through here. */
static void accept_change(struct request *request, const struct change *change)
{
    const struct requests *requests = request_owner(request);
    /* With the time in it, a version is not used again even if the control group is lost. */
    uint64_t last = requests->indexes ? requests->indexes->version : 0;
    uint64_t now = request_time(request->host);
    size_t most = LIMIT_INDEX_LIST_BYTES;
    most -= restricted_user(request) ? most / LIMIT_INDEXES * LIMIT_INDEXES_RESERVED : 0;
    struct buf packed = { 0 };
    int status = pack_changed(requests->indexes, change, now > last ? now : last + 1, &packed);
    if (status != 0) {
        request_fail(request, status, NULL);
    } else if (!change->old && packed.size > most) {
        request_fail(request, ERR_LIMIT, "the list of indexes is full; remove one first");
    } else {
        audit_change(request, change);
        setting_replace(request, SETTING_INDEXES, buf_span(&packed),
                        requests->settings[SETTING_INDEXES].version);
    }
    buf_fini(&packed);
}

static int plan_change(struct request *request, const IndexesRequest *asked,
                       struct index_definition *fresh, struct change *change, struct err *err)
{
    const struct index_list *list = request_owner(request)->indexes;
    int status = request_judge_writer(request);
    if (status != 0) {
        return err_set(err, status, "%s", request->refused ? request->refused : "");
    }
    if (asked->list_version > (list ? list->version : 0)) {
        return err_set(err, ERR_BUSY, "this node has not received the newest indexes yet");
    }
    switch (asked->action) {
    case CAIRN__V1__INDEXES_REQUEST__ACTION__CREATE:
        return plan_creation(request, asked, fresh, change, err);
    case CAIRN__V1__INDEXES_REQUEST__ACTION__VALIDATE:
    case CAIRN__V1__INDEXES_REQUEST__ACTION__REMOVE:
        return plan_edit(request, asked, fresh, change, err);
    default:
        return err_set(err, ERR_UNSUPPORTED, "this node does not know that change of an index");
    }
}

static void indexes_start(struct request *request, const struct frame *frame)
{
    IndexesRequest *asked = message_unpack(&cairn__v1__indexes_request__descriptor,
                                           &request->allocator, frame->message);
    struct index_definition fresh;
    struct change change = { 0 };
    struct err err;
    if (!asked) {
        request_fail_unpack(request);
    } else if (request->host->groups->topology->feature_level < LEVEL_0_3) {
        request_fail(request, ERR_UNSUPPORTED, "indexes need Cairn 0.3.0 or later on all nodes");
    } else if (asked->action == CAIRN__V1__INDEXES_REQUEST__ACTION__LIST) {
        list_indexes(request, asked->list_version);
    } else if (plan_change(request, asked, &fresh, &change, &err) != 0) {
        request_fail(request, err.code, err.text[0] ? err.text : NULL);
    } else if (change.old || change.fresh) {
        accept_change(request, &change);
    } else {
        request_answer(request, 0, 0, NULL, NULL, 0);
    }
}

const struct request_verb verb_indexes = { .start = indexes_start };
