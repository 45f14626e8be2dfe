/* Listing a directory: an ordered scan of the keys below it, folded into names.
 *
 * All keys "d/sub/…" make one name "sub". The scan returns them as the single entry "d/sub/"
 * (cairn_scan_directory), so the size of a subdirectory does not matter.
 *
 * A key "d/a" is a file unless "d/a/…" exists, and keys like "d/a-b" may stand between the two ('-'
 * < '/'). So a file's name is held back while keys that begin with it and sort below "d/a/" go by.
 * What is held back are prefixes of each other: a stack of at most CAIRN_KEY_BYTES_MAX. Pieces of
 * long names stand on the same stack, marked as given, so that each is named once although other
 * names may stand between its keys.
 *
 * The kernel reads a directory by offsets and may come back to one that it has been given: entries
 * are kept in a window that moves forward. An older offset (seekdir) is found by scanning again
 * from a checkpoint: a key, remembered every so many entries, when the stack was empty. A name keeps
 * its offset as long as the directory is open: of each that was given a hash is kept, eight bytes. In
 * a second pass names that are gone leave a gap, and new ones aren't shown before rewinddir.
 *
 * With a cache, a complete directory is copied from there, and a scan fills the cache as it goes.
 *
 * Invariants:
 *   I1  entries[0 … count) have the offsets first_offset … first_offset + count; a gap has no name.
 *   I2  every key at or before `passed` has been folded into entries or the stack. If `passed`
 *       is a subdirectory, so have all keys in it.
 *   I3  a name is cached with a turn that was taken before the scan that returned it was opened.
 */
#include "dir.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/mem.h"
#include "cache_private.h"
#include "fuse/inode/meta.h"
#include "fuse/op/errors.h"

enum {
    WINDOW_KEPT = 1024, /* entries kept before the one that is asked for */
    WINDOW_MAX = 4096,  /* dropping begins above this */
    CHECKPOINT_GAP = 4096,
    READ_AHEAD = 512,  /* entries folded behind the one asked for, when their keys are at hand */
    LOCALS_MAX = 1024, /* names of files being created; more are not shown */
    GAP_MAX = 65536,   /* names gone one after the other, in a second pass */
};

struct held {
    size_t covered; /* bytes of the current key that stand for directory and name */
    bool is_piece;  /* already given */
    uint64_t turn;  /* I3 */
    struct dir_entry entry;
};

struct checkpoint {
    uint64_t offset;
    size_t key_size;
    uint8_t key[CAIRN_KEY_BYTES_MAX];
};

struct dir {
    struct cairn *cairn;
    const struct mapping *mapping;
    const struct cairn_snapshot *snapshot; /* NULL reads the present */
    struct mapping_target target;
    size_t prefix_size; /* of target.key: what all keys below begin with */
    size_t path_size;
    char *path;

    struct cache *cache; /* may be NULL */
    struct cache_wait *wait;
    uint64_t turn;   /* I3; 0: nothing is cached */
    bool is_whole;   /* this turn has seen every name so far, and each can be cached */
    bool has_missed; /* the cache has refused a name of this turn */
    bool may_prefetch, is_copy;
    struct cairn_scan *scan;
    uint64_t request_id; /* for the value of the directory's own key */
    bool is_end;
    bool has_value;
    struct cairn_meta value_meta;

    struct dir_entry *entries;
    size_t count, capacity;
    uint64_t first_offset;
    struct hashtab skipped; /* hashes of the names that were read before dir_discard */
    uint64_t *given;        /* hashes of the names at offsets 0 … given_count */
    size_t given_count, given_capacity;
    size_t taken_count; /* see dir_take_hashes */

    struct held *stack;
    size_t stack_count, stack_capacity;
    size_t passed_size;
    uint8_t passed[CAIRN_KEY_BYTES_MAX + 1];

    struct checkpoint *checkpoints;
    size_t checkpoint_count, checkpoint_capacity;

    char *locals[LOCALS_MAX];
    size_t local_count;

    uint64_t sought;
    void (*done)(void *arg, int error);
    void *arg;
};

/* Returns false, and changes nothing, if no key can have the path. */
static bool set_path(struct dir *dir, const char *path, size_t path_size)
{
    struct mapping_target target;
    if (mapping_path_to_key(dir->mapping, path, path_size, &target) != 0) {
        return false;
    }
    dir->target = target;
    dir->prefix_size = mapping_directory_prefix(&dir->target);
    free(dir->path);
    dir->path = mem_printf("%.*s", (int)path_size, path);
    dir->path_size = path_size;
    return true;
}

struct dir *dir_open(struct cairn *cairn, const struct mapping *mapping, const char *path,
                     size_t path_size, const struct cairn_snapshot *snapshot)
{
    struct dir *dir = mem_zalloc(sizeof *dir);
    dir->cairn = cairn;
    dir->mapping = mapping;
    dir->snapshot = snapshot;
    if (!set_path(dir, path, path_size)) {
        free(dir);
        return NULL;
    }
    return dir;
}

static void close_scan(struct dir *dir)
{
    if (dir->scan != NULL) {
        cairn_scan_close(dir->scan);
        dir->scan = NULL;
    }
}

static void drop_entries(struct dir *dir)
{
    for (size_t i = 0; i < dir->count; i++) {
        free(dir->entries[i].name);
    }
    dir->count = 0;
    for (size_t i = 0; i < dir->stack_count; i++) {
        free(dir->stack[i].entry.name);
    }
    dir->stack_count = 0;
}

struct dir *dir_open_path(struct cache *cache, const char *path, size_t path_size, bool may_prefetch)
{
    struct dir *dir = dir_open(cache->cairn, cache->mapping, path, path_size, NULL);
    if (dir != NULL) {
        dir->cache = cache_is_enabled(cache) ? cache : NULL;
        dir->may_prefetch = may_prefetch;
    }
    return dir;
}

void dir_clear_locals(struct dir *dir)
{
    while (dir->local_count > 0) {
        free(dir->locals[--dir->local_count]);
    }
}

void dir_close(struct dir *dir)
{
    if (dir == NULL) {
        return;
    }
    close_scan(dir);
    dir->done = NULL;
    if (dir->wait != NULL) {
        cache_wait_cancel(dir->wait);
    }
    drop_entries(dir);
    if (dir->request_id != 0) {
        /* The callback frees it. */
        cairn_cancel(dir->cairn, dir->request_id);
        dir->is_end = true;
        return;
    }
    dir_clear_locals(dir);
    hashtab_fini(&dir->skipped);
    free(dir->entries);
    free(dir->given);
    free(dir->stack);
    free(dir->checkpoints);
    free(dir->path);
    free(dir);
}

void dir_add_local(struct dir *dir, const char *name)
{
    if (dir->local_count < LOCALS_MAX) {
        dir->locals[dir->local_count++] = mem_strdup(name);
    }
}

static void drop_checkpoints(struct dir *dir, uint64_t after)
{
    while (dir->checkpoint_count > 0 &&
           dir->checkpoints[dir->checkpoint_count - 1].offset > after) {
        dir->checkpoint_count--;
    }
}

void dir_discard(struct dir *dir, uint64_t offset)
{
    close_scan(dir);
    drop_entries(dir);
    dir->is_end = false;
    drop_checkpoints(dir, offset);
    dir->given_count = offset < dir->given_count ? offset : dir->given_count;
    dir->first_offset = dir->given_count;
    hashtab_fini(&dir->skipped);
    for (size_t i = 0; i < dir->given_count; i++) {
        hashtab_put(&dir->skipped, dir->given[i], dir);
    }
}

bool dir_move(struct dir *dir, const char *path, size_t path_size, uint64_t offset)
{
    if (span_equal(span_of(path, path_size), span_of(dir->path, dir->path_size)) ||
        !set_path(dir, path, path_size)) {
        return false;
    }
    dir->checkpoint_count = 0; /* their keys have the old prefix */
    dir_discard(dir, offset);
    return true;
}

int dir_peek(const struct dir *dir, uint64_t *offset, const struct dir_entry **entry)
{
    uint64_t at = *offset;
    if (at < dir->first_offset) {
        return -EAGAIN;
    }
    for (; at - dir->first_offset < dir->count; at++) {
        *entry = &dir->entries[at - dir->first_offset];
        if ((*entry)->name != NULL) {
            *offset = at;
            return 1;
        }
    }
    return dir->is_end ? 0 : -EAGAIN;
}

/* --- Entries */

static bool is_local(const struct dir *dir, const char *name)
{
    for (size_t i = 0; i < dir->local_count; i++) {
        if (strcmp(dir->locals[i], name) == 0) {
            return true;
        }
    }
    return false;
}

/* Forgets entries that the reader has passed. */
static void slide_window(struct dir *dir)
{
    if (dir->is_copy || dir->count < WINDOW_MAX || dir->sought < dir->first_offset + WINDOW_KEPT) {
        return;
    }
    size_t drop = (size_t)(dir->sought - dir->first_offset) - WINDOW_KEPT;
    drop = drop < dir->count ? drop : dir->count;
    for (size_t i = 0; i < drop; i++) {
        free(dir->entries[i].name);
    }
    memmove(dir->entries, dir->entries + drop, (dir->count - drop) * sizeof *dir->entries);
    dir->count -= drop;
    dir->first_offset += drop;
}

static void append(struct dir *dir, struct dir_entry entry)
{
    slide_window(dir);
    if (dir->count == dir->capacity) {
        dir->capacity = dir->capacity * 2 + 64;
        dir->entries = mem_realloc(dir->entries, dir->capacity * sizeof *dir->entries);
    }
    dir->entries[dir->count++] = entry;
}

static void note_given(struct dir *dir, uint64_t hash)
{
    if (dir->given_count == dir->given_capacity) {
        dir->given_capacity = dir->given_capacity * 2 + 64;
        dir->given = mem_realloc(dir->given, dir->given_capacity * sizeof *dir->given);
    }
    dir->taken_count = dir->taken_count < dir->given_count ? dir->taken_count : dir->given_count;
    dir->given[dir->given_count++] = hash;
}

const uint64_t *dir_take_hashes(struct dir *dir, size_t *from, size_t *count)
{
    *from = dir->taken_count;
    *count = dir->taken_count = dir->given_count;
    return dir->given;
}

void dir_resume(struct dir *dir, const uint64_t *hashes, size_t count)
{
    dir->given_count = dir->checkpoint_count = 0;
    for (size_t i = 0; i < count; i++) {
        note_given(dir, hashes[i]);
    }
    dir->taken_count = count;
    dir_discard(dir, count);
}

/* Takes the name. In a second pass it gets the offset that it had. */
static void give(struct dir *dir, struct dir_entry entry)
{
    uint64_t hash = hash_bytes(entry.name, strlen(entry.name));
    uint64_t next = dir->first_offset + dir->count, at = next;
    if (dir->skipped.count > 0 && hashtab_find(&dir->skipped, hash) != NULL) {
        free(entry.name);
        return;
    }
    if (next >= dir->given_count) {
        note_given(dir, hash);
        append(dir, entry);
        return;
    }
    while (at < dir->given_count && at < next + GAP_MAX && dir->given[at] != hash) {
        at++;
    }
    if (at == dir->given_count || dir->given[at] != hash) {
        free(entry.name);
        return;
    }
    for (; next < at; next++) {
        append(dir, (struct dir_entry){ 0 });
    }
    append(dir, entry);
}

static struct dir_entry make_entry(const char *name, bool is_directory,
                                   const struct cairn_meta *meta)
{
    struct dir_entry entry = { .name = mem_strdup(name), .is_directory = is_directory };
    if (meta != NULL) {
        entry.has_meta = true;
        entry.meta = *meta;
    }
    return entry;
}

static void give_first_entries(struct dir *dir)
{
    for (size_t i = 0; i < dir->local_count; i++) {
        give(dir, make_entry(dir->locals[i], false, NULL));
    }
    if (dir->has_value) {
        give(dir, make_entry("%V", false, &dir->value_meta));
    }
}

static void push(struct dir *dir, struct held held)
{
    if (dir->stack_count == dir->stack_capacity) {
        dir->stack_capacity = dir->stack_capacity * 2 + 8;
        dir->stack = mem_realloc(dir->stack, dir->stack_capacity * sizeof *dir->stack);
    }
    dir->stack[dir->stack_count++] = held;
}

static struct span prefix_of(const struct dir *dir)
{
    return span_of(dir->target.key, dir->prefix_size);
}

/* Caches a name of this directory. One that cannot be cached keeps it from becoming complete. */
static void fill(struct dir *dir, struct span name, const struct cache_name *state, uint64_t turn)
{
    if (cache_name_of_key(name).size != name.size || name.size <= dir->prefix_size) {
        dir->is_whole = false;
    } else if (turn != 0 && cache_fill(dir->cache, name, state, turn, 0) == NULL) {
        dir->has_missed = true;
    }
}

static void pop(struct dir *dir, bool is_given)
{
    struct held *top = &dir->stack[--dir->stack_count];
    if (is_given && !top->is_piece) {
        fill(dir, span_of(dir->passed, top->covered),
             &(struct cache_name){ .has_value = true, .value = top->entry.meta }, top->turn);
    }
    if (is_given && !top->is_piece && !is_local(dir, top->entry.name)) {
        give(dir, top->entry);
    } else {
        free(top->entry.name);
    }
}

/* Gives the files on the stack that nothing can follow any more now that `key` has come. */
static void pop_passed(struct dir *dir, const uint8_t *key, size_t key_size)
{
    while (dir->stack_count > 0) {
        const struct held *top = &dir->stack[dir->stack_count - 1];
        bool is_inside = key_size > top->covered && memcmp(key, dir->passed, top->covered) == 0;
        if (is_inside && (top->is_piece || key[top->covered] <= '/')) {
            return;
        }
        pop(dir, true);
    }
}

static bool is_piece_given(const struct dir *dir, const char *name)
{
    for (size_t i = 0; i < dir->stack_count; i++) {
        if (dir->stack[i].is_piece && strcmp(dir->stack[i].entry.name, name) == 0) {
            return true;
        }
    }
    return false;
}

static void maybe_checkpoint(struct dir *dir)
{
    uint64_t offset = dir->first_offset + dir->count;
    uint64_t last =
        dir->checkpoint_count > 0 ? dir->checkpoints[dir->checkpoint_count - 1].offset : 0;
    if (dir->stack_count > 0 || offset < last + CHECKPOINT_GAP) {
        return;
    }
    if (dir->checkpoint_count == dir->checkpoint_capacity) {
        dir->checkpoint_capacity = dir->checkpoint_capacity * 2 + 4;
        dir->checkpoints =
            mem_realloc(dir->checkpoints, dir->checkpoint_capacity * sizeof *dir->checkpoints);
    }
    struct checkpoint *checkpoint = &dir->checkpoints[dir->checkpoint_count++];
    checkpoint->offset = offset;
    checkpoint->key_size = dir->passed_size;
    memcpy(checkpoint->key, dir->passed, dir->passed_size);
}

static void fold_directory(struct dir *dir, const struct cairn_entry *scanned,
                           const struct mapping_entry *name)
{
    const uint8_t *key = scanned->key;
    struct cache_name state = { .has_below = true, .marker = scanned->meta };
    uint64_t turn = dir->turn;
    if (name->is_piece) {
        dir->is_whole = false;
        if (!is_piece_given(dir, name->name)) {
            give(dir, make_entry(name->name, true, NULL));
            push(dir, (struct held){ .covered = name->covered,
                                     .is_piece = true,
                                     .entry.name = mem_strdup(name->name) });
        }
        return;
    }
    if (dir->stack_count > 0 && !dir->stack[dir->stack_count - 1].is_piece &&
        dir->stack[dir->stack_count - 1].covered == name->covered) {
        state.has_value = true;
        state.value = dir->stack[dir->stack_count - 1].entry.meta;
        turn = dir->stack[dir->stack_count - 1].turn;
        pop(dir, false);
    }
    bool has_marker = key_is_marker(&scanned->meta);
    state.has_marker = has_marker;
    if (has_marker || scanned->meta.version == 0) {
        fill(dir, span_of(key, name->covered), &state, turn);
    } else {
        dir->is_whole = false; /* a file stands in the marker's place */
    }
    give(dir, make_entry(name->name, true, has_marker ? &scanned->meta : NULL));
}

static void fold(struct dir *dir, const struct cairn_entry *scanned)
{
    struct mapping_entry name;
    const uint8_t *key = scanned->key;
    size_t key_size = scanned->key_size;
    if (key_size > CAIRN_KEY_BYTES_MAX) {
        return;
    }
    pop_passed(dir, key, key_size);
    maybe_checkpoint(dir);
    if ((key_size == dir->prefix_size && key_is_marker(&scanned->meta)) ||
        !mapping_entry_of(dir->mapping, dir->path, dir->path_size, key, key_size, &name)) {
        goto out;
    }
    if (name.is_directory) {
        fold_directory(dir, scanned, &name);
    } else {
        push(dir, (struct held){ .covered = key_size,
                                 .turn = dir->turn,
                                 .entry = make_entry(name.name, false, &scanned->meta) });
    }
out:
    memcpy(dir->passed, key, key_size);
    dir->passed_size = key_size;
}

/* --- Reading on */

static void finish(struct dir *dir, int error)
{
    void (*done)(void *arg, int error_) = dir->done;
    if (error != 0) {
        close_scan(dir);
    }
    dir->done = NULL;
    if (done != NULL) {
        done(dir->arg, error);
    }
}

/* A scan that goes on behind what has passed: behind the last subdirectory or key. */
static int open_scan(struct dir *dir)
{
    uint8_t from[CAIRN_KEY_BYTES_MAX + 1];
    size_t from_size = dir->passed_size;
    memcpy(from, dir->passed, dir->passed_size);
    if (from_size > dir->prefix_size && from[from_size - 1] == '/') {
        from[from_size - 1]++;
    } else if (from_size > 0) {
        from[from_size++] = 0;
    }
    if (from_size > CAIRN_KEY_BYTES_MAX) {
        /* No key lies between; the last byte can go up by one unless it is the greatest. */
        from_size = CAIRN_KEY_BYTES_MAX;
        while (from_size > 0 && ++from[from_size - 1] == 0) {
            from_size--;
        }
    }
    struct cairn_scan_options options = {
        .from = from,
        .from_size = from_size,
        .prefix = dir->target.key,
        .prefix_size = dir->prefix_size,
        .meta_only = true,
        .references = true,
        .consistency = dir->snapshot != NULL ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE,
        .snapshot = dir->snapshot,
    };
    close_scan(dir);
    if (dir->cache != NULL && dir->target.kind != MAPPING_PIECE &&
        (dir->turn == 0 || dir->has_missed)) {
        dir->turn = cache_turn(dir->cache, prefix_of(dir));
        dir->is_whole = dir->passed_size == 0;
        dir->has_missed = false;
    }
    return cairn_scan_directory(dir->cairn, &options, &dir->scan);
}

static int try_next(struct dir *dir, struct cairn_entry *scanned)
{
    int status = dir->scan == NULL ? open_scan(dir) : 0;
    return status == 0 ? cairn_scan_try(dir->scan, scanned) : status;
}

static void read_on(struct dir *dir);

static void scan_ended(struct dir *dir)
{
    while (dir->stack_count > 0) {
        pop(dir, true);
    }
    if (dir->is_whole) {
        cache_complete(dir->cache, prefix_of(dir), dir->turn);
    }
    dir->is_end = true;
}

static void fetched(void *arg, int status)
{
    struct dir *dir = arg;
    if (status == CAIRN_DENIED && dir->passed_size > 0) {
        dir->is_whole = false; /* the user may read no key behind those that were listed */
        scan_ended(dir);
    } else if (status != 0) {
        finish(dir, data_errno(status));
        return;
    }
    read_on(dir);
}

/* The page is used up. After a lease has lapsed, a new scan gets a new turn. */
static int next_page(struct dir *dir)
{
    int status = dir->has_missed ? open_scan(dir) : 0;
    return status == 0 ? cairn_scan_fetch(dir->scan, fetched, dir) : status;
}

/* Folds what is at hand until the sought entry and some behind it are there; asks for more only for
 * the sought one. */
static void read_on(struct dir *dir)
{
    const struct dir_entry *entry;
    struct cairn_entry scanned;
    while (!dir->is_end && dir->first_offset + dir->count < dir->sought + READ_AHEAD) {
        uint64_t sought = dir->sought;
        bool is_there = dir_peek(dir, &sought, &entry) == 1;
        int status = try_next(dir, &scanned);
        if (status == 1) {
            fold(dir, &scanned);
        } else if (status == 0) {
            scan_ended(dir);
        } else if (status == CAIRN_BUSY && is_there) {
            break;
        } else if (status == CAIRN_BUSY && (status = next_page(dir)) == 0) {
            return;
        } else {
            finish(dir, data_errno(status));
            return;
        }
    }
    finish(dir, 0);
}

static void take_value(struct dir *dir, const struct cairn_meta *meta)
{
    bool is_marker = dir->prefix_size > 1 && dir->target.key[dir->prefix_size - 2] == '/' &&
                     meta != NULL && key_is_marker(meta);
    dir->has_value = meta != NULL && !is_marker;
    if (meta != NULL) {
        dir->value_meta = *meta;
    }
}

static void value_answered(void *arg, struct cairn_result *result)
{
    struct dir *dir = arg;
    dir->request_id = 0;
    if (dir->done == NULL) {
        if (dir->is_end) {
            dir_close(dir);
        }
        return;
    }
    /* A grant or a snapshot of the directory's prefix does not cover this key. */
    bool is_denied = result->status == CAIRN_DENIED || result->status == CAIRN_NO_HISTORY;
    if (result->status != 0 && result->status != CAIRN_NOT_FOUND && !is_denied) {
        finish(dir, data_errno(result->status));
        return;
    }
    take_value(dir, result->status == 0 ? &result->meta : NULL);
    give_first_entries(dir);
    read_on(dir);
}

/* From the beginning: first whether the directory's own key has a value. */
static void begin_scan(void *arg, int error)
{
    struct dir *dir = arg;
    const struct cache_name *own = dir->cache != NULL ? cache_find(dir->cache, &dir->target) : NULL;
    bool may_have_value = dir->target.kind == MAPPING_PLAIN && dir->target.key_size > 0;
    struct cairn_request request = {
        .verb = CAIRN_GET_META,
        .key = dir->target.key,
        .key_size = dir->target.key_size,
        .consistency = dir->snapshot != NULL ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE,
        .snapshot = dir->snapshot,
    };
    dir->wait = NULL;
    dir->has_value = false;
    if (error != 0) {
        finish(dir, error);
    } else if (may_have_value && (own == NULL || own->has_value || own->is_partial)) {
        int status = cairn_submit(dir->cairn, &request, value_answered, dir, &dir->request_id);
        if (status != 0) {
            finish(dir, data_errno(status));
        }
    } else {
        give_first_entries(dir);
        read_on(dir);
    }
}

static void copy_entry(void *arg, const struct cache_entry *cached)
{
    struct dir *dir = arg;
    const struct cache_name *state = &cached->state;
    struct mapping_entry name;
    if (!mapping_entry_of(dir->mapping, dir->path, dir->path_size, cached->name, cached->size,
                          &name) ||
        name.is_piece) {
        dir->is_copy = false; /* escapes make it too long: only a scan shows it */
    } else if (state->has_below) {
        give(dir, make_entry(name.name, true, state->has_marker ? &state->marker : NULL));
    } else if (!is_local(dir, name.name)) {
        give(dir, make_entry(name.name, false, &state->value));
    }
}

/* Takes the whole listing from the cache, if it is there. */
static bool copy_listing(struct dir *dir)
{
    const struct cache_name *own = cache_find(dir->cache, &dir->target);
    size_t given_count = dir->given_count;
    bool is_root = dir->target.kind == MAPPING_ROOT; /* it shows no value */
    if (dir->prefix_size > 0 && (own == NULL || own->has_value || (own->is_partial && !is_root))) {
        return false;
    }
    dir->has_value = false;
    dir->is_copy = true;
    give_first_entries(dir);
    dir->is_end = cache_list(dir->cache, prefix_of(dir), copy_entry, dir) && dir->is_copy;
    if (!dir->is_end) {
        drop_entries(dir);
        dir->given_count = given_count;
        dir->is_copy = false;
    }
    return dir->is_end;
}

static void lease_and_scan(struct dir *dir)
{
    dir->wait = cache_lease(dir->cache, prefix_of(dir), CAIRN_KEEP_DIRECTORY, begin_scan, dir);
    if (dir->wait == NULL) {
        begin_scan(dir, 0);
    }
}

static void prefetched(void *arg, int error)
{
    struct dir *dir = arg;
    dir->wait = NULL;
    if (error != 0 || copy_listing(dir)) {
        finish(dir, error);
    } else {
        lease_and_scan(dir);
    }
}

static void begin(struct dir *dir)
{
    if (dir->cache == NULL || dir->target.kind == MAPPING_PIECE ||
        dir->prefix_size > CAIRN_KEY_BYTES_MAX) {
        dir->cache = NULL;
        begin_scan(dir, 0);
        return;
    }
    /* A second pass needs the order of the first. */
    bool is_first_pass = dir->given_count == dir->first_offset;
    bool is_cached = is_first_pass && copy_listing(dir);
    if (dir->may_prefetch && is_first_pass) {
        dir->wait = prefetch_tree(dir->cache, prefix_of(dir), is_cached, prefetched, dir);
    }
    if (is_cached) {
        finish(dir, 0);
    } else if (dir->wait == NULL) {
        lease_and_scan(dir);
    }
}

static void restart(struct dir *dir)
{
    close_scan(dir);
    drop_entries(dir);
    dir->is_end = dir->is_copy = false;
    dir->passed_size = 0;
    dir->turn = 0;
    drop_checkpoints(dir, dir->sought);
    const struct checkpoint *checkpoint =
        dir->checkpoint_count > 0 ? &dir->checkpoints[dir->checkpoint_count - 1] : NULL;
    if (dir->skipped.count > 0 && dir->sought >= dir->first_offset) {
        dir->given_count = dir->first_offset; /* after dir_discard */
    } else {
        hashtab_fini(&dir->skipped);
        dir->given_count = dir->sought > 0 ? dir->given_count : 0;
        dir->first_offset = checkpoint != NULL ? checkpoint->offset : 0;
    }
    if (checkpoint == NULL) {
        begin(dir);
        return;
    }
    dir->passed_size = checkpoint->key_size;
    memcpy(dir->passed, checkpoint->key, checkpoint->key_size);
    read_on(dir);
}

void dir_seek(struct dir *dir, uint64_t offset, void (*done)(void *arg, int error), void *arg)
{
    bool is_fresh = dir->scan == NULL && !dir->is_end && dir->count == 0;
    dir->sought = offset;
    dir->done = done;
    dir->arg = arg;
    if (offset == 0 || offset < dir->first_offset || is_fresh) {
        restart(dir);
    } else {
        read_on(dir);
    }
}

void dir_cancel(struct dir *dir)
{
    if (dir->done == NULL) {
        return;
    }
    if (dir->wait != NULL) {
        cache_wait_cancel(dir->wait);
    } else if (dir->request_id != 0) {
        cairn_cancel(dir->cairn, dir->request_id);
    } else {
        finish(dir, EINTR);
    }
}
