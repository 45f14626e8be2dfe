/* See ctl_names.h. base/name.h describes the records. client/files/names.c creates and removes
 * single hard links. */
#include "tools/transfer/ctl_names.h"

#include <stdlib.h>

#include "base/err.h"
#include "base/internal_key.h"
#include "base/mem.h"
#include "client/file_access.h"
#include "client/files/names.h"
#include "client/restorer.h"
#include "fsformat/xattr_list.h"

/* A linked inode whose link count changes. */
struct shared {
    uint64_t number;
    struct cairn_meta link; /* any of its links */
    int64_t change;
    uint64_t count, version; /* of its link count record, before the change; 0 if it has none */
    struct name_key names;
    struct cairn_link_writes update;
};

struct named {
    struct shared *shared; /* sorted by number */
    size_t shared_count;
    struct cairn_request *writes;
    size_t write_count;
    const struct cairn_request *release;
    struct replaced *replaced;
    size_t replaced_count;
    struct cairn_check *checks;
    size_t check_count;
};

/* A file that a put replaces, and the keys that show whether it is locked. */
struct replaced {
    struct span key;
    bool is_link;
    bool is_skipped; /* its inode is gone, or the user may not read it */
    struct cairn_meta file;
    char inode[CAIRN_CONTENT_KEY_BYTES];
    char table[INTERNAL_KEY_BYTES];
};

static int compare(const void *left, const void *right)
{
    const struct shared *a = left, *b = right;
    return (a->number > b->number) - (a->number < b->number);
}

static void add_change(struct named *named, const struct cairn_attributes *name, int64_t change)
{
    if (name->form == CAIRN_NAME) {
        const struct cairn_meta meta = { .attributes = *name };
        named->shared[named->shared_count++] =
            (struct shared){ .number = name_number(&meta), .link = meta, .change = change };
    }
}

/* Merges the changes, so that each inode appears once. */
static void sum_up(struct named *named)
{
    size_t count = 0;
    if (named->shared_count > 0) {
        qsort(named->shared, named->shared_count, sizeof *named->shared, compare);
    }
    for (size_t i = 0; i < named->shared_count; i++) {
        if (count > 0 && named->shared[count - 1].number == named->shared[i].number) {
            named->shared[count - 1].change += named->shared[i].change;
        } else {
            named->shared[count++] = named->shared[i];
        }
    }
    named->shared_count = count;
}

/* Ignores a denied read of a new inode: a user has no permission on an inode that does not exist
 * yet. If it exists after all, creating it fails. */
static int first_failure(const struct named *named, const struct cairn_result *found)
{
    for (size_t i = 0; i < named->shared_count; i++) {
        bool is_new = found[i].status == CAIRN_DENIED && named->shared[i].change > 0;
        if (!is_new && !err_is_answer(found[i].status)) {
            return found[i].status;
        }
    }
    return 0;
}

static int ask_counts(struct ctl *ctl, struct named *named)
{
    size_t count = named->shared_count;
    struct cairn_request *asks = calloc(count + 1, sizeof *asks);
    struct cairn_result *found = calloc(count + 1, sizeof *found);
    int status = asks && found ? 0 : CAIRN_NO_MEMORY;
    for (size_t i = 0; i < count && status == 0; i++) {
        struct shared *shared = &named->shared[i];
        shared->names = name_key_of(shared->number, NAME_COUNT);
        asks[i] = (struct cairn_request){ .verb = CAIRN_GET,
                                          .key = shared->names.text,
                                          .key_size = strlen(shared->names.text) };
    }
    if (status == 0 && count > 0) {
        status = cairn_call_many(ctl_open(ctl), asks, count, found);
        status = status == CAIRN_DENIED ? first_failure(named, found) : status;
    }
    for (size_t i = 0; i < count && found; i++) {
        const struct cairn_result *names = &found[i];
        named->shared[i].count = cairn_link_count(names);
        named->shared[i].version = names->status == 0 ? names->meta.version : 0;
        cairn_result_free(&found[i]);
    }
    free(asks);
    free(found);
    return status;
}

/* --- Locks */

/* Lists the files that have or get hard links. Their keys are about to lead to other files, which a
 * second host could lock. */
static void list_replaced(struct named *named, const struct cairn_request *puts,
                          const struct cairn_meta *there, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        bool is_link = there[i].attributes.form == CAIRN_NAME;
        if (there[i].version == 0 || !(is_link || puts[i].attributes.form == CAIRN_NAME)) {
            continue;
        }
        struct replaced *replaced = &named->replaced[named->replaced_count++];
        *replaced = (struct replaced){ .key = span_of(puts[i].key, puts[i].key_size),
                                       .is_link = is_link,
                                       .file = there[i] };
        if (is_link) {
            cairn_content_key(&there[i], replaced->inode);
        }
    }
}

static struct cairn_request ask_meta(const char *key)
{
    return (struct cairn_request){ .verb = CAIRN_GET_META, .key = key, .key_size = strlen(key) };
}

/* Sends the lookups together. Returns the first status that is neither an answer nor a denial. */
static int read_metas(struct ctl *ctl, const struct cairn_request *asks, size_t count,
                      struct cairn_result *found)
{
    if (count == 0 || cairn_call_many(ctl_open(ctl), asks, count, found) == 0) {
        return 0;
    }
    for (size_t i = 0; i < count; i++) {
        if (!err_is_answer(found[i].status) && found[i].status != CAIRN_DENIED) {
            return found[i].status;
        }
    }
    return 0;
}

static int read_inodes(struct ctl *ctl, struct named *named, struct cairn_request *asks,
                       struct cairn_result *found)
{
    size_t count = 0;
    for (size_t i = 0; i < named->replaced_count; i++) {
        if (named->replaced[i].is_link) {
            asks[count++] = ask_meta(named->replaced[i].inode);
        }
    }
    int status = read_metas(ctl, asks, count, found);
    for (size_t i = 0; i < named->replaced_count; i++) {
        struct replaced *replaced = &named->replaced[i];
        if (replaced->is_link) {
            replaced->is_skipped = found->status != 0;
            replaced->file = found->meta;
            cairn_result_free(found++);
        }
    }
    return status;
}

/* See fuse/file/lock_place.c. */
static void find_table(struct ctl *ctl, struct replaced *replaced)
{
    char list[XATTR_KEY_BYTES];
    struct span place = replaced->is_link ? span_of_string(replaced->inode) : replaced->key;
    if (xattr_id(&replaced->file) != 0) {
        xattr_key(xattr_id(&replaced->file), list);
        place = span_of_string(list);
    }
    internal_key_of_place(place, replaced->table);
    file_access_note_lock_place(ctl_open(ctl), place.data, place.size);
}

static void add_check(struct named *named, const char *key, uint64_t version)
{
    named->checks[named->check_count++] =
        (struct cairn_check){ .key = key,
                              .key_size = strlen(key),
                              .condition = version ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
                              .version = version };
}

/* Makes the transaction check that the file is still not locked. */
static void add_lock_checks(struct named *named, const struct replaced *replaced)
{
    add_check(named, replaced->table, 0);
    if (replaced->is_link && xattr_id(&replaced->file) == 0) { /* a first lock changes the inode */
        add_check(named, replaced->inode, replaced->file.version);
    }
}

static int refuse_locked(struct span key)
{
    char text[100];
    ctl_fail(CAIRN_EXISTS,
             "cannot replace %s: it is locked, and a file that has or gets hard links "
             "would lose its lock; release the lock and run the command again (if its "
             "holder is gone, lock and unlock the file once)",
             ctl_escape(key.data, key.size, text, sizeof text));
    return NAMES_LOCKED;
}

static int read_tables(struct ctl *ctl, struct named *named, struct cairn_request *asks,
                       struct cairn_result *found)
{
    size_t count = 0;
    for (size_t i = 0; i < named->replaced_count; i++) {
        if (!named->replaced[i].is_skipped) {
            find_table(ctl, &named->replaced[i]);
            asks[count++] = ask_meta(named->replaced[i].table);
        }
    }
    int status = read_metas(ctl, asks, count, found);
    for (size_t i = 0; i < named->replaced_count; i++) {
        const struct replaced *replaced = &named->replaced[i];
        if (replaced->is_skipped) {
            continue;
        }
        if (status == 0 && found->status == 0) {
            status = refuse_locked(replaced->key);
        } else if (found->status == CAIRN_NOT_FOUND) {
            add_lock_checks(named, replaced);
        }
        cairn_result_free(found++);
    }
    return status;
}

/* Returns NAMES_LOCKED if a replaced file has a lock table. It takes two round trips in all. */
static int require_unlocked(struct ctl *ctl, struct named *named)
{
    struct cairn_request *asks = mem_alloc((named->replaced_count + 1) * sizeof *asks);
    struct cairn_result *found = mem_alloc((named->replaced_count + 1) * sizeof *found);
    int status = read_inodes(ctl, named, asks, found);
    status = status ? status : read_tables(ctl, named, asks, found);
    mem_free(asks);
    mem_free(found);
    return status;
}

/* --- Writes */

/* The delete of a large value's temporary key must directly follow the put that moves it. */
static void add_release(struct named *named, const struct cairn_request *put)
{
    if (named->release && named->release->value == put->value) {
        named->writes[named->write_count++] = *named->release;
    }
}

static void add_puts(struct named *named, const struct cairn_request *puts,
                     const struct cairn_meta *there, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct cairn_request *write = &named->writes[named->write_count++];
        *write = puts[i];
        write->condition = there[i].version ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT;
        write->version = there[i].version;
        if (write->attributes.form == CAIRN_NAME) {
            write->attributes.form = 0;
        }
        add_release(named, write);
    }
}

/* Adds the writes that create new inodes. Returns CAIRN_NOT_FOUND if an inode was stored earlier
 * and another client has removed all its links since. */
static int add_contents(struct named *named, const struct batch *contents)
{
    size_t missing = 0;
    for (size_t i = 0; i < named->shared_count; i++) {
        missing += named->shared[i].change > 0 && named->shared[i].count == 0;
    }
    for (size_t i = 0; contents && i < contents->count; i++) {
        const struct cairn_request *content = &contents->requests[i];
        struct shared wanted = { .number =
                                     name_read_number(span_of(content->key, content->key_size)) };
        const struct shared *shared = named->shared_count > 0
                                          ? bsearch(&wanted, named->shared, named->shared_count,
                                                    sizeof *named->shared, compare)
                                          : NULL;
        if (shared && shared->change > 0 && shared->count == 0) {
            struct cairn_request *write = &named->writes[named->write_count++];
            *write = *content;
            /* Creating the inode gives a user the permission to link to it. */
            write->condition = CAIRN_IF_ABSENT;
            add_release(named, write);
            missing--;
        }
    }
    return missing == 0 ? 0 : CAIRN_NOT_FOUND;
}

static bool is_over(const struct shared *shared)
{
    return shared->change < 0 && (uint64_t)-shared->change >= shared->count;
}

/* Adds the write of the new link count. When the last link is removed, the inode is deleted too. */
static void add_count(struct named *named, struct shared *shared)
{
    if (shared->change == 0) {
        return;
    }
    uint64_t count = is_over(shared) ? 0 : shared->count + (uint64_t)shared->change;
    cairn_link_writes(&shared->link, count, shared->version, &shared->update);
    for (size_t i = 0; i < shared->update.write_count; i++) {
        named->writes[named->write_count++] = shared->update.writes[i];
    }
}

/* Only a load can carry NAMES_REPLACES. */
static int commit_as_load(struct cairn *cairn, const struct cairn_transaction *transaction,
                          struct cairn_outcome *outcome)
{
    struct cairn_load *load;
    int status = cairn_load_open(cairn, &load);
    if (status != 0) {
        return status;
    }
    for (size_t i = 0; i < transaction->check_count && status == 0; i++) {
        status = cairn_load_check(load, &transaction->checks[i]);
    }
    for (size_t i = 0; i < transaction->write_count && status == 0; i++) {
        struct cairn_request write = transaction->writes[i];
        write.attributes.mask &= ~(uint32_t)NAMES_REPLACES;
        status = write.attributes.mask == transaction->writes[i].attributes.mask
                     ? cairn_load_write(load, &write)
                     : restorer_load_replace(load, &write);
    }
    if (status != 0) {
        cairn_load_abandon(load);
        return status;
    }
    return cairn_load_commit(load, 0, outcome);
}

static int commit(struct cairn *cairn, const struct cairn_transaction *transaction)
{
    struct cairn_outcome outcome = { 0 };
    bool replaces = false;
    for (size_t i = 0; i < transaction->write_count; i++) {
        replaces |= (transaction->writes[i].attributes.mask & NAMES_REPLACES) != 0;
    }
    int status = replaces ? commit_as_load(cairn, transaction, &outcome)
                          : cairn_transact(cairn, transaction, &outcome);
    cairn_outcome_free(&outcome);
    return status;
}

static int transact(struct ctl *ctl, const struct named *named)
{
    struct cairn_transaction transaction = { .checks = named->checks,
                                             .check_count = named->check_count,
                                             .writes = named->writes,
                                             .write_count = named->write_count };
    int status = commit(ctl_open(ctl), &transaction);
    /* Without a grant on all lock tables, a request can prove the right to only one. */
    if (status == CAIRN_DENIED && transaction.check_count > 0) {
        transaction.check_count = 0;
        status = commit(ctl_open(ctl), &transaction);
    }
    bool is_refused = status == CAIRN_EXISTS || status == CAIRN_NOT_FOUND ||
                      status == CAIRN_CONDITION_FAILED || status == CAIRN_LINKED;
    return is_refused ? CAIRN_ABORTED : status;
}

int names_put(struct ctl *ctl, const struct cairn_request *puts, const struct cairn_meta *there,
              size_t count, const struct batch *contents, const struct cairn_request *release)
{
    size_t most = count + 1 + (contents ? contents->count : 0) + 4 * count;
    struct named named = { .shared = calloc(2 * count + 1, sizeof *named.shared),
                           .writes = calloc(most, sizeof *named.writes),
                           .release = release,
                           .replaced = mem_alloc((count + 1) * sizeof *named.replaced),
                           .checks = mem_alloc((2 * count + 1) * sizeof *named.checks) };
    int status = named.shared && named.writes ? 0 : CAIRN_NO_MEMORY;
    for (size_t i = 0; i < count && status == 0; i++) {
        add_change(&named, &puts[i].attributes, 1);
        add_change(&named, &there[i].attributes, -1);
    }
    sum_up(&named);
    list_replaced(&named, puts, there, count);
    status = status ? status : require_unlocked(ctl, &named);
    status = status ? status : ask_counts(ctl, &named);
    if (status == 0) {
        add_puts(&named, puts, there, count);
        status = add_contents(&named, contents);
        for (size_t i = 0; i < named.shared_count; i++) {
            add_count(&named, &named.shared[i]);
        }
        status = status ? status : transact(ctl, &named);
    }
    free(named.shared);
    free(named.writes);
    mem_free(named.replaced);
    mem_free(named.checks);
    return status;
}
