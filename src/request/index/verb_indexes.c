/* The verb indexes: lists, creates, validates, renames and removes the definitions of indexes.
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
 * administrator may change and remove it. Whoever could have created an uncommitted index may discard
 * it, and may mark a unique index as not valid. A user sees the indexes that cover a key which the
 * user may read or write.
 *
 * SQL creates key indexes (query/index_name.h) automatically, so they have the lowest priority. A
 * user with the rights to create one may change it. If that user's new index would exceed a limit,
 * the node removes the key index. Other users cannot displace it, so SQL may add key indexes only to
 * the first half of the list. */
#include "base/check.h"
#include "query/index_definition.h"
#include "query/index_name.h"
#include "request/audit.h"
#include "request/request_private.h"
#include "request/usage/quota_guard.h"

typedef Cairn__V1__IndexesRequest IndexesRequest;

enum { PREFIXES_MAX = 64 };  /* a listing with more gets all indexes */
enum { DISPLACED_MAX = 64 }; /* key indexes that one large definition can displace */

/* One edit of the list. With neither member set, the list is already as the client wants it. */
struct change {
    const struct index_definition *old;   /* is removed or replaced */
    const struct index_definition *fresh; /* is added, or replaces `old` */
};

/* The edits of one request. A creation is the first, and only removals can follow it. */
struct changes {
    struct change *items;
    size_t count;
};

/* Returns NULL if the request may do everything. */
static const struct rights_user *restricted_user(const struct request *request)
{
    return request_is_by_admin(request) ? NULL : request->origin->principal->user;
}

/* --- Listing */

static bool overlaps(struct span prefix, const struct index_definition *index)
{
    return span_has_prefix(prefix, index->prefix) || span_has_prefix(index->prefix, prefix);
}

static bool may_see(const struct rights_user *user, const struct index_definition *index)
{
    for (int kind = 0; kind < RIGHTS_KINDS; kind++) {
        for (size_t i = 0; i < user->of[kind].count; i++) {
            if (overlaps(user->of[kind].items[i].prefix, index)) {
                return true;
            }
        }
    }
    return false;
}

static bool is_wanted(const IndexesRequest *asked, const struct index_definition *index)
{
    bool is_found = asked->n_prefixes == 0 || asked->n_prefixes > PREFIXES_MAX;
    for (size_t i = 0; !is_found && i < asked->n_prefixes; i++) {
        is_found = overlaps(span_of(asked->prefixes[i].data, asked->prefixes[i].len), index);
    }
    return is_found;
}

static int pack_visible(const struct request *request, const struct index_list *list,
                        struct buf *out)
{
    const struct rights_user *user = restricted_user(request);
    int status = 0;
    put_u64(buf_extend(out, 8), list->version);
    for (size_t i = 0; status == 0 && i < list->count; i++) {
        if (is_wanted(request->index_listing, &list->items[i]) &&
            (!user || may_see(user, &list->items[i]))) {
            status = index_definition_pack(&list->items[i], out);
        }
    }
    return status;
}

/* Replaces a packed list by the part that the client wants and may see. */
static int hide_others(struct request *request, struct span *packed)
{
    struct index_list *list = request_owner(request)->indexes;
    const char *text;
    /* The users may have changed since the request arrived, so identify the user again. */
    int status = request_judge_asker(request, &text);
    if (status != 0) {
        return status;
    }
    if (list && packed->size >= 8 && get_u64(packed->data) == list->version) {
        index_list_ref(list);
    } else if ((status = index_list_unpack(*packed, &list, NULL)) != 0) {
        return status;
    }
    struct buf visible = { 0 };
    status = pack_visible(request, list, &visible);
    uint8_t *copy = status == 0 ? request_try_alloc(request, visible.size) : NULL;
    if (copy) {
        *packed = span_of(memcpy(copy, visible.data, visible.size), visible.size);
    }
    buf_fini(&visible);
    index_list_unref(list);
    return status == 0 && !copy ? ERR_NO_MEMORY : status;
}

void indexes_finish(struct request *request, struct operation *operation)
{
    if (operation->status == ERR_EXISTS || operation->status == ERR_CONDITION_FAILED) {
        operation->status = ERR_BUSY;
    } else if (operation->status == 0 && operation->has_record && request->index_listing) {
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

static bool is_key_index(const struct index_definition *index)
{
    return index_name_is_of_key(index->name) && !index->is_unique &&
           index->fields[0].source == QUERY_FROM_KEY;
}

static bool may_index(const struct rights_user *user, struct span prefix)
{
    return !user ||
           (rights_allow(user, RIGHTS_READ, prefix) && rights_allow(user, RIGHTS_WRITE, prefix));
}

static int judge_prefix(struct request *request, struct span prefix, struct err *err)
{
    if (may_index(restricted_user(request), prefix)) {
        return 0;
    }
    char text[ACCESS_TEXT_BYTES];
    return err_set(err, request_deny(request, "index", prefix),
                   "an index needs the rights to read and write all keys with the prefix \"%s\"",
                   access_escape_quoted(prefix, text));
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
    return quota_guard_prefix(request_owner(request), fresh->prefix, err);
}

/* Sets *out to NULL if there is no such index, or if the user cannot know of it. */
static int find_changeable(struct request *request, uint64_t id, bool is_open_to_writers,
                           const struct index_definition **out, struct err *err)
{
    const struct rights_user *user = restricted_user(request);
    const struct index_definition *old = index_list_find(request_owner(request)->indexes, id);
    *out = NULL;
    if (!old || (user && !may_see(user, old) && strcmp(old->owner, user->name) != 0)) {
        return 0;
    }
    *out = old;
    if (user && old->owner[0] != '\0' && strcmp(old->owner, user->name) == 0) {
        return 0;
    }
    if (user && old->owner[0] != '\0' && !is_open_to_writers && !is_key_index(old)) {
        return err_set(err, request_deny(request, "index", old->prefix),
                       "only user %s or an administrator may change the index \"%s\"", old->owner,
                       old->name);
    }
    return judge_prefix(request, old->prefix, err);
}

static int plan_edit(struct request *request, const IndexesRequest *asked,
                     struct index_definition *fresh, struct change *change, struct err *err)
{
    bool is_discard = asked->action == CAIRN__V1__INDEXES_REQUEST__ACTION__DISCARD;
    bool is_removal = is_discard || asked->action == CAIRN__V1__INDEXES_REQUEST__ACTION__REMOVE;
    bool is_invalid = asked->action == CAIRN__V1__INDEXES_REQUEST__ACTION__INVALIDATE;
    const struct index_definition *old;
    int status = find_changeable(request, asked->id, is_discard || is_invalid, &old, err);
    if (!old) {
        return is_removal ? 0 : err_set(err, ERR_NOT_FOUND, "the index has been removed");
    }
    *fresh = *old;
    fresh->is_valid = !is_invalid || !old->is_unique;
    if (is_discard ? index_name_is_uncommitted(old->name)
                   : is_removal || old->is_valid != fresh->is_valid) {
        *change = (struct change){ old, is_removal ? NULL : fresh };
    }
    return status;
}

/* Returns what the changes make of an index of the list, or NULL if they remove it. */
static const struct index_definition *changed(const struct changes *changes,
                                              const struct index_definition *index)
{
    for (size_t i = 0; i < changes->count; i++) {
        if (changes->items[i].old == index) {
            return changes->items[i].fresh;
        }
    }
    return index;
}

static int plan_rename(struct request *request, const char *name, struct change *change,
                       struct err *err)
{
    if (!change->old && index_name_is_of_key(name)) {
        return 0; /* it may have been displaced before the commit of its table */
    }
    if (!change->old) {
        return err_set(err, ERR_NOT_FOUND, "the index \"%.63s\" has been removed", name);
    }
    struct index_definition *fresh = request_try_alloc(request, sizeof *fresh);
    if (!fresh) {
        return err_set(err, ERR_NO_MEMORY, "no memory for the list of indexes");
    }
    *fresh = *change->old;
    change->fresh = fresh;
    return index_definition_set_name(fresh, span_of_string(name), err);
}

static int judge_names(const struct index_list *list, const struct changes *changes,
                       struct err *err)
{
    for (size_t at = 0; changes->count > 0 && at < list->count; at++) {
        const struct index_definition *other = changed(changes, &list->items[at]);
        for (size_t i = 0; other && i < changes->count; i++) {
            const struct index_definition *fresh = changes->items[i].fresh;
            if (fresh && fresh->id != other->id && span_equal(fresh->prefix, other->prefix) &&
                strcmp(fresh->name, other->name) == 0) {
                return err_set(err, ERR_EXISTS, "the prefix already has an index named \"%s\"",
                               fresh->name);
            }
        }
    }
    return 0;
}

static int plan_edits(struct request *request, const IndexesRequest *asked, struct changes *changes,
                      struct err *err)
{
    if (asked->n_edits > LIMIT_INDEXES) {
        return err_set(err, ERR_BAD_REQUEST, "a request edits at most %d indexes", LIMIT_INDEXES);
    }
    *changes = (struct changes){ .items = request_try_alloc(request, (asked->n_edits + 1) *
                                                                         sizeof *changes->items) };
    if (!changes->items) {
        return err_set(err, ERR_NO_MEMORY, "no memory for the list of indexes");
    }
    for (size_t i = 0; i < asked->n_edits; i++) {
        struct change change = { 0 };
        int status = find_changeable(request, asked->edits[i]->id, false, &change.old, err);
        if (status == 0 && asked->edits[i]->name[0] != '\0') {
            status = plan_rename(request, asked->edits[i]->name, &change, err);
        }
        if (status != 0) {
            return status;
        }
        if (change.old && (!change.fresh || strcmp(change.old->name, change.fresh->name) != 0)) {
            changes->items[changes->count++] = change;
        }
    }
    return judge_names(request_owner(request)->indexes, changes, err);
}

/* --- Changing the list */

static int pack_changed(const struct index_list *list, const struct changes *changes,
                        uint64_t version, struct buf *out)
{
    const struct change *change = &changes->items[0];
    int status = 0;
    put_u64(buf_extend(out, 8), version);
    for (size_t i = 0; status == 0 && list && i < list->count; i++) {
        const struct index_definition *index = changed(changes, &list->items[i]);
        status = index ? index_definition_pack(index, out) : 0;
    }
    if (status == 0 && !change->old) {
        CHECK(change->fresh);
        struct index_definition added = *change->fresh;
        added.id = version;
        status = index_definition_pack(&added, out);
    }
    return status;
}

/* Returns ERR_LIMIT if a creation, with the removals that follow it, would exceed a limit. */
static int judge_room(const struct request *request, const struct changes *changes, struct err *err)
{
    const struct index_list *list = request_owner(request)->indexes;
    const struct index_definition *fresh = changes->items[0].fresh;
    const struct rights_user *user = restricted_user(request);
    size_t reserved = user ? LIMIT_INDEXES_RESERVED : 0, count = 0, owned = 0;
    for (size_t i = 0; list && i < list->count; i++) {
        if (changed(changes, &list->items[i])) {
            count++;
            owned += user && strcmp(list->items[i].owner, user->name) == 0;
        }
    }
    if (user && owned >= LIMIT_INDEXES_PER_USER) {
        return err_set(err, ERR_LIMIT, "user %s already has %zu indexes; remove one first",
                       user->name, owned);
    }
    if (count >= LIMIT_INDEXES - reserved) {
        return err_set(err, ERR_LIMIT, "the cluster already has %zu indexes%s; remove one first",
                       count, user ? ", and the rest is reserved for administrators" : "");
    }
    struct buf packed = { 0 };
    int status = pack_changed(list, changes, 0, &packed);
    size_t bytes = packed.size;
    buf_fini(&packed);
    if (status != 0) {
        return err_set(err, status, "cannot pack the list of indexes");
    }
    if (bytes > LIMIT_INDEX_LIST_BYTES - LIMIT_INDEX_LIST_BYTES / LIMIT_INDEXES * reserved) {
        return err_set(err, ERR_LIMIT, "the list of indexes is full; remove one first");
    }
    if (is_key_index(fresh) && index_name_is_uncommitted(fresh->name) &&
        (count >= LIMIT_INDEXES / 2 || bytes > LIMIT_INDEX_LIST_BYTES / 2)) {
        return err_set(err, ERR_LIMIT,
                       "the list of indexes is half full, and the rest is reserved for indexes "
                       "whose names do not end in " INDEX_NAME_OF_KEY);
    }
    return 0;
}

/* Returns the next key index to displace, or NULL. The owner's own come first, because they count
 * toward every limit. The newest probably has the smallest table. */
static const struct index_definition *find_displaceable(const struct request *request,
                                                        const struct changes *changes)
{
    const struct index_list *list = request_owner(request)->indexes;
    const struct index_definition *own = NULL, *other = NULL;
    for (size_t i = 0; list && i < list->count; i++) {
        const struct index_definition *index = &list->items[i];
        if (!is_key_index(index) || !changed(changes, index)) {
            continue;
        }
        if (index->owner[0] != '\0' && strcmp(index->owner, changes->items[0].fresh->owner) == 0) {
            own = index;
        } else if (may_index(restricted_user(request), index->prefix)) {
            other = index;
        }
    }
    return own ? own : other;
}

/* Adds to a creation the removals that let it fit. */
static int plan_room(const struct request *request, struct changes *changes, struct err *err)
{
    size_t most = is_key_index(changes->items[0].fresh) ? 0 : DISPLACED_MAX;
    int status = judge_room(request, changes, err);
    while (status == ERR_LIMIT && changes->count <= most) {
        const struct index_definition *displaced = find_displaceable(request, changes);
        if (!displaced) {
            break;
        }
        changes->items[changes->count++] = (struct change){ .old = displaced };
        status = judge_room(request, changes, err);
    }
    return status;
}

static void audit_change(struct request *request, const struct change *change)
{
    const struct index_definition *index = change->fresh ? change->fresh : change->old;
    CHECK(index);
    const char *action = !change->old                                  ? "index_create"
                         : !change->fresh                              ? "index_remove"
                         : strcmp(change->old->name, index->name) != 0 ? "index_rename"
                         : index->is_valid                             ? "index_validate"
                                                                       : "index_invalidate";
    request_audit(request, action, "name=%s prefix=%s unique=%s",
                  AUDIT_TEXT(span_of_string(index->name)), AUDIT_TEXT(index->prefix),
                  index->is_unique ? "yes" : "no");
}

/* Every change of the list passes through here. */
static void accept_change(struct request *request, const struct changes *changes)
{
    const struct requests *requests = request_owner(request);
    /* With the time in it, a version is not used again even if the control group is lost. */
    uint64_t last = requests->indexes ? requests->indexes->version : 0;
    uint64_t now = request_time(request->host);
    struct buf packed = { 0 };
    int status = pack_changed(requests->indexes, changes, now > last ? now : last + 1, &packed);
    if (status != 0) {
        request_fail(request, status, NULL);
    } else {
        for (size_t i = 0; i < changes->count; i++) {
            audit_change(request, &changes->items[i]);
        }
        setting_replace(request, SETTING_INDEXES, buf_span(&packed),
                        requests->settings[SETTING_INDEXES].version);
    }
    buf_fini(&packed);
}

static int plan_change(struct request *request, const IndexesRequest *asked,
                       struct index_definition *fresh, struct changes *changes, struct err *err)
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
        status = plan_creation(request, asked, fresh, changes->items, err);
        return status == 0 && changes->items[0].fresh ? plan_room(request, changes, err) : status;
    case CAIRN__V1__INDEXES_REQUEST__ACTION__VALIDATE:
    case CAIRN__V1__INDEXES_REQUEST__ACTION__INVALIDATE:
    case CAIRN__V1__INDEXES_REQUEST__ACTION__REMOVE:
    case CAIRN__V1__INDEXES_REQUEST__ACTION__DISCARD:
        return plan_edit(request, asked, fresh, changes->items, err);
    case CAIRN__V1__INDEXES_REQUEST__ACTION__EDIT:
        return plan_edits(request, asked, changes, err);
    default:
        return err_set(err, ERR_UNSUPPORTED, "this node does not know that change of an index");
    }
}

static void indexes_start(struct request *request, const struct frame *frame)
{
    IndexesRequest *asked = message_unpack(&cairn__v1__indexes_request__descriptor,
                                           &request->allocator, frame->message);
    struct index_definition fresh;
    struct change items[1 + DISPLACED_MAX] = { 0 };
    struct changes changes = { items, 1 };
    struct err err;
    if (!asked) {
        request_fail_unpack(request);
    } else if (asked->action == CAIRN__V1__INDEXES_REQUEST__ACTION__LIST) {
        request->index_listing = asked;
        list_indexes(request, asked->list_version);
    } else if (plan_change(request, asked, &fresh, &changes, &err) != 0) {
        request_fail(request, err.code, err.text[0] ? err.text : NULL);
    } else if (changes.count > 0 && (changes.items[0].old || changes.items[0].fresh)) {
        accept_change(request, &changes);
    } else {
        request_answer(request, 0, 0, NULL, NULL, 0);
    }
}

const struct request_verb verb_indexes = { .start = indexes_start };
