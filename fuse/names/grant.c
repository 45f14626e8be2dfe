/* What the kernel may cache of the mount's cache, and its revocation.
 *
 * G1  No timeout exceeds the entry's remaining lease minus a margin. So the kernel of a stopped
 *     mount stops answering before the nodes stop waiting.
 * G2  A recall always waits for the attributes, which take no lock. It waits for an absent name,
 *     and for the names that inode/knode.c lists under N3.
 * G3  Waiting for a name can block (revoke.c), so no name is granted in a directory in which others
 *     have changed more than attributes lately. The exception is a closed file that they have not
 *     changed, whose recall waits for no name. If such a file is opened and then causes a wait, its
 *     directory loses the exception until it is quiet again.
 * G4  The kernel moves absent names along with a renamed directory, but the nodes recall only keys
 *     that exist. So dropping a directory revokes the absent names below it.
 * G5  An open file is granted nothing, because its attributes depend on who asks.
 * G6  A call that creates a name looks it up afresh, and then holds the directory's lock until the
 *     write is answered. The absence could not be revoked in that time, so such a lookup gets none.
 *
 * Listings are not cached in the kernel (FOPEN_CACHE_DIR). That cache has no timeout, and a listing
 * from it would not renew the names, which then cost a LOOKUP each.
 *
 * The margin of G1 is 0.1 s, and "lately" means the last ten seconds. An open file may still have a
 * timeout from before it was opened. A recall that changes only attributes, such as a directory's
 * time, expires no name. */
#include "cache_private.h"

#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "fuse/inode/known.h"
#include "fuse/inode/revoke.h"
#include "fuse/sys/caller.h"
#include "fuse/sys/host.h"

enum {
    MARGIN_US = 100 * 1000,
    GRANT_MIN_US = 20 * 1000,
    QUIET_US = 10 * 1000 * 1000, /* G3 */
    NEGATIVES_MAX = 4096,        /* bounds the search of G4 */
    TOP_S = 1,
    /* For note_kernel_hits. */
    TIMEOUT_MIN_US = 500 * 1000, /* under a lease that is being renewed */
    LATE_MAX_US = 20 * 1000,     /* the kernel rounds a timeout up, and ends it a jiffy later */
    USE_MIN_US = 100,
};

static struct busy_period *busy_period_of(struct cache *cache, const struct cache_entry *entry)
{
    struct span directory = cache_directory_of(span_of(entry->name, entry->size));
    return &cache->busy[hash_bytes(directory.data, directory.size) % CACHE_CHANGED_SLOTS];
}

static bool is_recent(uint64_t us)
{
    return us != 0 && clock_now_us() <= us + QUIET_US;
}

static bool is_quiet(struct cache *cache, const struct cache_entry *entry)
{
    return !is_recent(busy_period_of(cache, entry)->last_us);
}

static void note_recall(struct cache *cache, const struct cache_entry *entry)
{
    struct busy_period *busy = busy_period_of(cache, entry);
    uint64_t now_us = clock_now_us(), hash = hash_bytes(entry->name, entry->size);
    busy->first_us = is_recent(busy->last_us) ? busy->first_us : now_us;
    busy->last_us = now_us;
    cache->recalled[hash % CACHE_CHANGED_SLOTS] = (struct recalled_name){
        .hash = hash,
        .version = entry->state.has_value ? entry->state.value.version : 0,
        .at_us = now_us,
    };
}

/* The version tells a change from the return of a lease, which drops all its names. */
static bool was_changed(const struct cache *cache, const struct cache_entry *entry)
{
    uint64_t hash = hash_bytes(entry->name, entry->size);
    const struct recalled_name *last = &cache->recalled[hash % CACHE_CHANGED_SLOTS];
    return last->hash == hash && last->version != entry->state.value.version &&
           is_recent(last->at_us);
}

/* G3 */
static bool may_grant_name(struct cache *cache, const struct cache_entry *entry,
                           const struct knode *knode)
{
    if (is_quiet(cache, entry)) {
        return true;
    }
    bool has_waited = knode->inode->parent->awaited_us >= busy_period_of(cache, entry)->first_us;
    return !knode_is_awaited(knode) && !has_waited && !was_changed(cache, entry);
}

static void expire_absence(struct cache *cache, const struct cache_entry *entry, uint64_t until_us)
{
    struct mapping_path path;
    if (mapping_key_to_path(cache->mapping, entry->name, entry->size, false, &path)) {
        size_t parent_size = mapping_parent_size(path.text, path.size);
        path.text[path.size] = 0;
        revoke_name(cache->mount, entry->grant.number, path.text + parent_size + (parent_size > 0),
                    until_us);
    }
}

/* A write of this mount must not wait for a name: its caller holds the directory's lock. */
static void revoke_absence(struct cache *cache, struct cache_entry *entry, enum drop_cause cause)
{
    uint64_t until_us = entry->grant.until_us;
    if (clock_now_us() < until_us + REVOKE_LATE_US) {
        expire_absence(cache, entry, cause == DROP_WRITTEN ? 0 : until_us);
    }
    entry->grant = (struct grant){ 0 };
    list_remove(&entry->negative);
    cache->negative_count--;
}

/* Others may create these names at once, and their recalls find no entry. So they must wait for
 * these revocations, even if this mount's write is the cause. */
static void revoke_absences_below(struct cache *cache, const struct cache_entry *directory)
{
    LIST_FOR_SAFE(link, &cache->negatives)
    {
        struct cache_entry *entry = container_of(link, struct cache_entry, negative);
        if (entry->size > directory->size && entry->name[directory->size] == '/' &&
            memcmp(entry->name, directory->name, directory->size) == 0) {
            revoke_absence(cache, entry, DROP_EVICTED);
        }
    }
}

/* The inode of which the kernel may still have something from this entry, or NULL. */
static const struct inode *granted_inode(struct cache *cache, const struct cache_entry *entry)
{
    const struct grant *grant = &entry->grant;
    bool is_granted = grant->until_us != 0 && !list_is_linked(&entry->negative) &&
                      clock_now_us() < grant->until_us + REVOKE_LATE_US;
    return is_granted ? inode_find(&cache->mount->inodes, grant->number) : NULL;
}

void grant_revoke(struct cache *cache, struct cache_entry *entry, enum drop_cause cause)
{
    const struct inode *inode = granted_inode(cache, entry);
    if (cause == DROP_RECALLED) {
        note_recall(cache, entry);
    }
    if (entry->state.has_below) {
        revoke_absences_below(cache, entry); /* G4 */
    }
    if (list_is_linked(&entry->negative)) {
        revoke_absence(cache, entry, cause);
    } else if (inode != NULL) {
        revoke_attributes(cache->mount, inode);
        revoke_names(cache->mount, inode, cause == DROP_WRITTEN);
    }
}

void grant_outdate(struct cache *cache, struct cache_entry *entry)
{
    const struct inode *inode = granted_inode(cache, entry);
    entry->is_outdated = inode != NULL;
    if (inode != NULL) {
        revoke_attributes(cache->mount, inode);
    }
}

/* The mount does not see the kernel's hits. But the sooner the kernel is back after a timeout has
 * ended, the more often it has used the name. */
static void note_kernel_hits(struct cache *cache, const struct cache_entry *entry, uint64_t now_us)
{
    if (entry->grant.until_us == 0 || now_us < entry->grant.until_us - MARGIN_US) {
        return;
    }
    uint64_t gap_us = now_us - (entry->grant.until_us - MARGIN_US);
    uint64_t use_us = USE_MIN_US + (gap_us > LATE_MAX_US ? gap_us - LATE_MAX_US : 0);
    cache_note_hits(cache, span_of(entry->name, entry->size), (uint32_t)(TIMEOUT_MIN_US / use_us));
}

/* G1. Records the grant and returns its seconds. */
static double give(struct cache *cache, struct cache_entry *entry, uint64_t number)
{
    uint64_t now_us = clock_now_us();
    uint64_t left_us = cairn_keep_left_us(cache->keep, &entry->kept);
    bool is_taken = entry->grant.number != number && now_us < entry->grant.until_us;
    if (is_taken || left_us < MARGIN_US + GRANT_MIN_US) {
        return 0;
    }
    note_kernel_hits(cache, entry, now_us);
    entry->grant = (struct grant){ .until_us = now_us + left_us, .number = number };
    return (double)(left_us - MARGIN_US) / 1e6;
}

/* Whether the reply shows exactly what the entry says. */
static bool is_same(const struct cache_name *state, const struct inode *inode,
                    const struct cairn_meta *meta)
{
    if (inode->is_directory) {
        return state->has_marker ? meta != NULL && meta->version == state->marker.version
                                 : meta == NULL && state->has_below;
    }
    return state->has_value && !state->has_below && meta != NULL &&
           meta->version == state->value.version && state->value.attributes.form != CAIRN_NAME;
}

static struct cache_entry *find_entry(struct cache *cache, const struct inode *inode)
{
    struct mapping_target target;
    /* The link count of a linked inode is in another key, and its names in other directories. */
    bool has_name =
        inode_path_error(inode) == 0 &&
        mapping_path_to_key(cache->mapping, inode->path, inode->path_size, &target) == 0 &&
        !span_has_prefix(span_of(target.key, target.key_size), span_of_string(CAIRN_NAMES_FOLDER));
    return has_name ? cache_entry_find(cache, cache_name_of(&target)) : NULL;
}

double cache_grant(struct cache *cache, struct knode *knode, struct dentry *dentry,
                   const struct cairn_meta *meta)
{
    const struct inode *inode = knode->inode;
    if (mount_is_top(cache->mount, inode)) {
        return TOP_S;
    }
    bool is_open = !inode->is_directory && inode->references > 0; /* G5 */
    struct cache_entry *entry = is_open ? NULL : find_entry(cache, inode);
    if (entry == NULL || !is_same(&entry->state, inode, meta)) {
        return 0;
    }
    double seconds = give(cache, entry, inode->number);
    if (seconds > 0) {
        knode->attributes_until_us = entry->grant.until_us;
    }
    if (seconds > 0 && dentry != NULL && may_grant_name(cache, entry, knode)) {
        dentry->timed_us = clock_now_us();
        dentry->timed_until_us = entry->grant.until_us;
        if (entry->grant.until_us > knode->timed_until_us) {
            knode->timed_until_us = entry->grant.until_us;
        }
        dentry->is_reset = dentry->is_revoked = false;
    }
    return seconds;
}

double cache_grant_absence(struct cache *cache, const struct knode *directory,
                           const struct mapping_target *target, pid_t caller)
{
    bool sees_rename =
        directory->number == INODE_ROOT || (directory->inode->knodes.next == &directory->sibling &&
                                            find_entry(cache, directory->inode) != NULL);
    struct cache_entry *entry = sees_rename ? cache_entry_find(cache, cache_name_of(target)) : NULL;
    if (entry == NULL || entry->state.has_value || entry->state.has_below) {
        return 0;
    }
    /* The first miss usually precedes a create. */
    bool is_repeated = entry->was_missed;
    entry->was_missed = true;
    bool is_new = !list_is_linked(&entry->negative);
    if (!is_repeated || !is_quiet(cache, entry) || !caller_only_looks(caller)) { /* G6 */
        return 0;
    }
    if (is_new && cache->negative_count == NEGATIVES_MAX) {
        revoke_absence(cache, container_of(cache->negatives.next, struct cache_entry, negative),
                       DROP_EVICTED);
    }
    double seconds = give(cache, entry, directory->number);
    if (seconds > 0) {
        cache->negative_count += is_new;
        list_remove(&entry->negative);
        list_append(&cache->negatives, &entry->negative);
    }
    return seconds;
}

bool cache_covers_name(struct cache *cache, const struct knode *knode)
{
    LIST_FOR(link, &knode->dentries)
    {
        if (DENTRY(link)->is_revoked && dentry_is_timed(DENTRY(link))) {
            const struct cache_entry *entry = find_entry(cache, knode->inode);
            return entry != NULL && is_same(&entry->state, knode->inode, &knode->inode->meta);
        }
    }
    return true;
}
