/* Evaluates users' grants. See rights.h. The granted prefixes are turned into sorted key ranges,
 * and a range that lies within another is dropped. So a key is checked by binary search, and a scan
 * is checked once, by its bounds, and not for every key. */
#include "cluster/rights.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/internal_key.h"
#include "base/limits.h"
#include "base/mem.h"
#include "proto/control.pb-c.h"

const char rights_anonymous[] = "anonymous";

bool rights_is_name(const char *name)
{
    static const char letters[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._@+-";
    size_t size = strlen(name);
    return size > 0 && size <= LIMIT_NAME_BYTES && name[0] != '-' && strspn(name, letters) == size;
}

/* --- Unpacking */

static int compare_ranges(const void *left, const void *right)
{
    return span_compare(((const struct rights_range *)left)->prefix,
                        ((const struct rights_range *)right)->prefix);
}

/* Returns the least string above all keys with this prefix, or an empty span if there is none. The
 * caller frees the bytes. */
static struct span end_of(struct span prefix)
{
    size_t size = prefix.size;
    while (size > 0 && prefix.data[size - 1] == 0xff) {
        size--;
    }
    if (size == 0) {
        return span_of(NULL, 0);
    }
    uint8_t *end = mem_dup(prefix.data, size);
    end[size - 1]++;
    return span_of(end, size);
}

/* With `has_all`, the empty prefix is added. */
static int take_ranges(ProtobufCBinaryData *prefixes, size_t count, bool has_all,
                       struct rights_ranges *out, struct err *err)
{
    out->items = mem_zalloc((count + 1) * sizeof *out->items);
    for (size_t i = 0; i < count; i++) {
        if (prefixes[i].len > LIMIT_KEY_BYTES) {
            return err_set(err, ERR_BAD_REQUEST, "a prefix is longer than %d bytes",
                           LIMIT_KEY_BYTES);
        }
        out->items[i].prefix = span_of(prefixes[i].data, prefixes[i].len);
    }
    if (has_all) {
        out->items[count++].prefix = span_of_string("");
    }
    qsort(out->items, count, sizeof *out->items, compare_ranges);
    for (size_t i = 0; i < count; i++) {
        const struct rights_range *last = out->count > 0 ? &out->items[out->count - 1] : NULL;
        if (!last || !span_has_prefix(out->items[i].prefix, last->prefix)) {
            out->items[out->count++].prefix = out->items[i].prefix;
        }
    }
    for (size_t i = 0; i < out->count; i++) {
        out->items[i].end = end_of(out->items[i].prefix);
    }
    return 0;
}

/* An empty `end` means no upper bound. */
static bool is_before_end(struct span key, struct span end)
{
    return end.size == 0 || span_compare(key, end) < 0;
}

/* The internal directories in order, each with the least key above it. */
static const char *const internal_ranges[][2] = {
    { INTERNAL_LINKS, INTERNAL_PREFIX "links0" },
    { INTERNAL_LOCKS, INTERNAL_PREFIX "locks0" },
    { INTERNAL_XATTRS, INTERNAL_PREFIX "xattrs0" },
};
enum { INTERNAL_RANGES = sizeof internal_ranges / sizeof *internal_ranges };

static void find_listed(const struct rights_ranges *reads, struct rights_ranges *out)
{
    out->items = mem_zalloc((reads->count + INTERNAL_RANGES) * sizeof *out->items);
    for (size_t i = 0; i < reads->count; i++) {
        struct span prefix = reads->items[i].prefix;
        struct rights_range rest = reads->items[i];
        if (internal_key_is_inside(prefix)) {
            continue;
        }
        for (size_t j = 0; j < INTERNAL_RANGES && prefix.size > 0; j++) {
            struct span directory = span_of_string(internal_ranges[j][0]);
            if (span_has_prefix(directory, prefix)) {
                out->items[out->count++] = (struct rights_range){ rest.prefix, directory };
                rest.prefix = span_of_string(internal_ranges[j][1]);
            }
        }
        out->items[out->count++] = rest;
    }
}

static int take_user(const Cairn__Control__User *from, struct rights_user *out, struct err *err)
{
    if (!rights_is_name(from->name)) {
        return err_set(
            err, ERR_BAD_REQUEST,
            "a user name must have 1 to %d letters, digits or . _ @ + - and not begin with a dash",
            LIMIT_NAME_BYTES);
    }
    if (from->token_hash.len != 0 && from->token_hash.len != RIGHTS_HASH_BYTES) {
        return err_set(err, ERR_BAD_REQUEST, "the hash of %s's token is malformed", from->name);
    }
    out->name = from->name;
    out->is_admin = from->is_admin;
    out->is_backup = from->is_backup;
    out->follows_us = from->follows_us;
    out->has_token = from->token_hash.len != 0;
    if (out->has_token) {
        memcpy(out->token_hash, from->token_hash.data, RIGHTS_HASH_BYTES);
    }
    int status =
        take_ranges(from->reads, from->n_reads, from->is_backup, &out->of[RIGHTS_READ], err);
    status = status ? status
                    : take_ranges(from->writes, from->n_writes, false, &out->of[RIGHTS_WRITE], err);
    if (status == 0) {
        find_listed(&out->of[RIGHTS_READ], &out->listed);
        out->grants_mark = hash_u64(rights_mark(out, RIGHTS_READ)) + rights_mark(out, RIGHTS_WRITE);
    }
    return status;
}

static int take_users(const Cairn__Control__Users *message, struct rights *rights, struct err *err)
{
    rights->users = mem_zalloc((message->n_users + 1) * sizeof *rights->users);
    for (size_t i = 0; i < message->n_users; i++) {
        struct rights_user *user = &rights->users[i];
        if (rights_find_name(rights, message->users[i]->name)) {
            return err_set(err, ERR_BAD_REQUEST, "user %s is listed twice",
                           message->users[i]->name);
        }
        rights->count++;
        int status = take_user(message->users[i], user, err);
        if (status) {
            return status;
        }
    }
    return 0;
}

bool rights_have_admin(const struct rights *rights)
{
    bool has_admin = rights->count == 0;
    for (size_t i = 0; i < rights->count; i++) {
        has_admin = has_admin || (rights->users[i].is_admin &&
                                  strcmp(rights->users[i].name, rights_anonymous) != 0);
    }
    return has_admin;
}

int rights_unpack(struct span packed, uint64_t version, struct rights **out, struct err *err)
{
    Cairn__Control__Users *message =
        packed.size <= RIGHTS_BYTES_MAX
            ? cairn__control__users__unpack(NULL, packed.size, packed.data)
            : NULL;
    if (!message) {
        return err_set(err, ERR_BAD_REQUEST, "the list of users is %s",
                       packed.size > RIGHTS_BYTES_MAX ? "too long" : "malformed");
    }
    struct rights *rights = MEM_NEW(struct rights);
    rights->version = version;
    rights->message = message;
    if (message->ticket_secret.len == RIGHTS_SECRET_BYTES) {
        rights->ticket_secret = message->ticket_secret.data;
    }
    int status = take_users(message, rights, err);
    if (status) {
        rights_free(rights);
        return status;
    }
    *out = rights;
    return 0;
}

void rights_free(struct rights *rights)
{
    for (size_t i = 0; rights && i < rights->count; i++) {
        for (int kind = 0; kind < RIGHTS_KINDS; kind++) {
            struct rights_ranges *ranges = &rights->users[i].of[kind];
            for (size_t j = 0; j < ranges->count; j++) {
                mem_free((void *)(uintptr_t)ranges->items[j].end.data);
            }
            mem_free(ranges->items);
        }
        mem_free(rights->users[i].listed.items);
    }
    if (rights) {
        cairn__control__users__free_unpacked(rights->message, NULL);
        mem_free(rights->users);
        mem_free(rights);
    }
}

/* --- Looking up */

const struct rights_user *rights_find_name(const struct rights *rights, const char *name)
{
    for (size_t i = 0; i < rights->count; i++) {
        if (strcmp(rights->users[i].name, name) == 0) {
            return &rights->users[i];
        }
    }
    return NULL;
}

/* The comparison need not take constant time: it compares hashes of unguessable secrets, so its
 * timing reveals nothing useful. */
const struct rights_user *rights_find_token(const struct rights *rights,
                                            const uint8_t hash[RIGHTS_HASH_BYTES])
{
    for (size_t i = 0; i < rights->count; i++) {
        const struct rights_user *user = &rights->users[i];
        if (user->has_token && memcmp(user->token_hash, hash, RIGHTS_HASH_BYTES) == 0) {
            return user;
        }
    }
    return NULL;
}

bool rights_own_certificate(const struct rights_user *user, struct issuance issuance)
{
    return issuance.is_exact ? issuance.time_us == user->follows_us
                             : issuance.time_us >= user->follows_us;
}

/* Returns how many ranges begin at or before the key. */
static size_t count_up_to(const struct rights_ranges *ranges, struct span key)
{
    size_t low = 0, high = ranges->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (span_compare(ranges->items[middle].prefix, key) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

bool rights_allow(const struct rights_user *user, enum rights_kind kind, struct span key)
{
    const struct rights_ranges *ranges = &user->of[kind];
    size_t count = user->is_admin ? 0 : count_up_to(ranges, key);
    return user->is_admin || (count > 0 && span_has_prefix(key, ranges->items[count - 1].prefix));
}

bool rights_list(const struct rights_user *user, struct span key)
{
    size_t count = user->is_admin ? 0 : count_up_to(&user->listed, key);
    return user->is_admin || (count > 0 && is_before_end(key, user->listed.items[count - 1].end));
}

bool rights_list_some(const struct rights_user *user, struct span prefix)
{
    bool lists = rights_list(user, prefix);
    for (size_t i = 0; i < user->listed.count && !lists; i++) {
        lists = span_has_prefix(user->listed.items[i].prefix, prefix);
    }
    return lists;
}

bool rights_is_internal_grant(struct span prefix)
{
    struct span internal = span_of_string(INTERNAL_PREFIX);
    return prefix.size > 0 &&
           (span_has_prefix(prefix, internal) || span_has_prefix(internal, prefix));
}

size_t rights_count_internal_grants(const struct rights *rights)
{
    size_t count = 0;
    for (size_t i = 0; rights && i < rights->count; i++) {
        const struct rights_user *user = &rights->users[i];
        bool has_grant = false;
        for (int kind = 0; kind < RIGHTS_KINDS && !user->is_admin; kind++) {
            for (size_t j = 0; j < user->of[kind].count; j++) {
                has_grant = has_grant || rights_is_internal_grant(user->of[kind].items[j].prefix);
            }
        }
        count += has_grant;
    }
    return count;
}

uint64_t rights_mark(const struct rights_user *user, enum rights_kind kind)
{
    const struct rights_ranges *ranges = &user->of[kind];
    uint64_t mark = user->is_admin;
    for (size_t i = 0; i < ranges->count && !user->is_admin; i++) {
        struct span prefix = ranges->items[i].prefix;
        mark = hash_u64(mark + hash_bytes(prefix.data, prefix.size));
    }
    return mark | 1;
}

bool rights_narrow(const struct rights_user *user, bool is_reverse, struct span *from,
                   struct span *to, struct span *next)
{
    const struct rights_ranges *ranges = &user->listed;
    size_t first = 0, last = ranges->count;
    *next = span_of(NULL, 0);
    if (user->is_admin) {
        return true;
    }
    while (first < last && !is_before_end(*from, ranges->items[first].end)) {
        first++;
    }
    while (first < last && !is_before_end(ranges->items[last - 1].prefix, *to)) {
        last--;
    }
    if (first == last) {
        return false;
    }
    const struct rights_range *range = &ranges->items[is_reverse ? last - 1 : first];
    if (last - first > 1) {
        *next = is_reverse ? range[-1].end : range[1].prefix;
    }
    if (span_compare(*from, range->prefix) < 0) {
        *from = range->prefix;
    }
    if (range->end.size > 0 && is_before_end(range->end, *to)) {
        *to = range->end;
    }
    return true;
}
