/* Derives the record of removed users for a new list; see removed_users.h. */
#include "cluster/removed_users.h"

#include <stdlib.h>

#include "base/mem.h"
#include "proto/control.pb-c.h"

typedef Cairn__Control__Users Users;
typedef Cairn__Control__User User;
typedef Cairn__Control__RemovedUser RemovedUser;

static uint64_t later(uint64_t one_us, uint64_t other_us)
{
    return one_us > other_us ? one_us : other_us;
}

static RemovedUser *find_entry(const Users *list, const char *name)
{
    for (size_t i = 0; i < list->n_removed; i++) {
        if (strcmp(list->removed[i]->name, name) == 0) {
            return list->removed[i];
        }
    }
    return NULL;
}

uint64_t removed_users_last_us(const struct rights *rights, const char *name)
{
    const Users *list = rights->message;
    const struct rights_user *user = rights_find_name(rights, name);
    if (user) {
        return user->follows_us;
    }
    const RemovedUser *entry = find_entry(list, name);
    return entry ? entry->removed_us : list->forgotten_us;
}

bool removed_users_covers(const char *name)
{
    return strcmp(name, rights_anonymous) != 0;
}

bool removed_users_are_recorded(const struct rights *rights)
{
    const Users *list = rights->message;
    bool has_any = list->n_removed > 0 || list->forgotten_us != 0;
    for (size_t i = 0; i < rights->count; i++) {
        has_any = has_any || rights->users[i].follows_us != 0;
    }
    return has_any;
}

/* --- The next list */

static void pack(const Users *list, struct buf *out)
{
    size_t size = cairn__control__users__get_packed_size(list);
    if (size > 0) {
        cairn__control__users__pack(list, buf_extend(out, size));
    }
}

/* Returns the entry of that name, and adds one if there is none. `list` has room for it. */
static RemovedUser *get_entry(Users *list, const char *name, struct arena *arena)
{
    RemovedUser *entry = find_entry(list, name);
    if (!entry) {
        entry = arena_alloc(arena, sizeof *entry);
        cairn__control__removed_user__init(entry);
        entry->name = (char *)(uintptr_t)name;
        list->removed[list->n_removed++] = entry;
    }
    return entry;
}

/* Adds the entries of `from` whose names are not in use in `new` (U1). */
static void keep_entries(Users *list, const Users *from, const struct rights *new,
                         struct arena *arena)
{
    for (size_t i = 0; i < from->n_removed; i++) {
        if (!rights_find_name(new, from->removed[i]->name)) {
            RemovedUser *entry = get_entry(list, from->removed[i]->name, arena);
            entry->removed_us = later(entry->removed_us, from->removed[i]->removed_us);
        }
    }
    list->forgotten_us = later(list->forgotten_us, from->forgotten_us);
}

/* U2. If the client has sent the time of a removal, it is that of the cluster which this one
 * copies. It stays, because that cluster's later certificates carry it. */
static void add_removals(Users *list, const struct rights *old, const struct rights *new,
                         uint64_t now_us, struct arena *arena)
{
    for (size_t i = 0; i < old->count; i++) {
        const struct rights_user *user = &old->users[i];
        if (!removed_users_covers(user->name) || rights_find_name(new, user->name)) {
            continue;
        }
        RemovedUser *entry = get_entry(list, user->name, arena);
        if (entry->removed_us <= user->follows_us) {
            entry->removed_us = later(now_us, user->follows_us + 1);
        }
    }
}

static int compare_newest_first(const void *left, const void *right)
{
    const RemovedUser *one = *(RemovedUser *const *)left, *other = *(RemovedUser *const *)right;
    if (one->removed_us != other->removed_us) {
        return one->removed_us > other->removed_us ? -1 : 1;
    }
    return strcmp(one->name, other->name);
}

/* U3 */
static void forget_oldest(Users *list)
{
    qsort((void *)list->removed, list->n_removed, sizeof *list->removed, compare_newest_first);
    if (list->n_removed > REMOVED_USERS_MAX) {
        list->forgotten_us =
            later(list->forgotten_us, list->removed[REMOVED_USERS_MAX]->removed_us);
        list->n_removed = REMOVED_USERS_MAX;
    }
}

void removed_users_pack(const struct rights *old, const struct rights *new, uint64_t now_us,
                        struct buf *out)
{
    const Users *sent = new->message, *stored = old ? old->message : NULL;
    size_t entries_max = sent->n_removed + (old ? stored->n_removed + stored->n_users : 0);
    struct arena arena = { 0 };
    Users list = *sent;

    list.ticket_secret = (ProtobufCBinaryData){ 0 };
    list.users = arena_alloc(&arena, (sent->n_users + 1) * sizeof *list.users);
    for (size_t i = 0; i < sent->n_users; i++) {
        User *user = arena_alloc(&arena, sizeof *user);
        *user = *sent->users[i];
        if (old && removed_users_covers(user->name)) {
            user->follows_us = later(user->follows_us, removed_users_last_us(old, user->name));
        }
        list.users[i] = user;
    }
    list.removed = arena_alloc(&arena, (entries_max + 1) * sizeof *list.removed);
    list.n_removed = 0;
    keep_entries(&list, sent, new, &arena);
    if (old) {
        keep_entries(&list, stored, new, &arena);
        add_removals(&list, old, new, now_us, &arena);
    }
    forget_oldest(&list);

    pack(&list, out);
    arena_fini(&arena);
}

/* --- For clients */

/* Adds a removal of another cluster to `list`, unless `present` uses the name or knows a later one. */
static void add_foreign(Users *list, const struct rights *present, const char *name,
                        uint64_t removed_us, struct arena *arena)
{
    if (!rights_find_name(present, name) && removed_us > removed_users_last_us(present, name)) {
        get_entry(list, name, arena)->removed_us = removed_us;
    }
}

/* The result lacks the entries of `present`, because the node keeps those anyway (U1). */
bool removed_users_merge(const struct rights *present, const struct rights *saved, struct buf *out)
{
    const Users *own = present->message, *from = saved->message;
    struct arena arena = { 0 };
    Users list = *own;

    list.removed =
        arena_alloc(&arena, (from->n_removed + from->n_users + 1) * sizeof *list.removed);
    list.n_removed = 0;
    list.forgotten_us = from->forgotten_us;
    for (size_t i = 0; i < from->n_removed; i++) {
        add_foreign(&list, present, from->removed[i]->name, from->removed[i]->removed_us, &arena);
    }
    for (size_t i = 0; i < from->n_users; i++) {
        add_foreign(&list, present, from->users[i]->name, from->users[i]->follows_us, &arena);
    }
    bool adds_any = list.n_removed > 0 || from->forgotten_us > own->forgotten_us;
    if (adds_any) {
        pack(&list, out);
    }
    arena_fini(&arena);
    return adds_any;
}

/* Returns false if the list is malformed. */
static bool pack_without_record(struct span packed, struct buf *out)
{
    Users *unpacked = cairn__control__users__unpack(NULL, packed.size, packed.data);
    if (!unpacked) {
        return false;
    }
    Users list = *unpacked;
    list.n_removed = 0;
    list.forgotten_us = 0;
    for (size_t i = 0; i < list.n_users; i++) {
        list.users[i]->follows_us = 0;
    }
    pack(&list, out);
    cairn__control__users__free_unpacked(unpacked, NULL);
    return true;
}

bool removed_users_is_same_list(struct span one, struct span other)
{
    struct buf left = { 0 }, right = { 0 };
    bool is_same = pack_without_record(one, &left) && pack_without_record(other, &right) &&
                   span_equal(buf_span(&left), buf_span(&right));
    buf_fini(&left);
    buf_fini(&right);
    return is_same;
}
