/* Keeps an undo by author from deleting the git objects that others may need.
 *
 * A later tag, branch or push changes none of the author's keys, so it causes no conflict. But it
 * refers to the author's objects. A repository is therefore *shared* once others have changed it
 * after the author's first change of an object. Under every conflict option, the undo then *keeps*
 * what the author has created in objects/, and the files without which git cannot read that. It still
 * restores deleted objects, because the restored branches need them. Surplus objects do no harm, and
 * `git gc` removes them.
 *
 * A bare repository can have any name, so a repository is recognized by the names of its objects.
 * Other programs have such names too. Unless the directory's name ends with ".git", only a change of
 * one of git's own files makes it shared.
 *
 * Everything within a ".git/" is shared together, because a commit also refers to the objects of
 * its submodules, which are in .git/modules/.
 *
 * A ref without a file has the value that packed-refs gives it. If the author created the file, and
 * others have packed it since, its absence no longer means the old value. Such a ref is *stuck*: it
 * is always kept, and is also a conflict unless those are overwritten.
 *
 * The table of repositories has only hashes of their keys. A collision can only keep more. */
#include "base/err.h"
#include "base/hash.h"
#include "client/undo_plan/undo_plan.h"

enum { OBJECT_DIGITS_MIN = 38 }; /* SHA-1 has 40, of which a loose object's directory takes two */

struct repository {
    struct repository *owner; /* the ".git/" that contains it, or itself */
    bool is_shared;           /* of an owner */
};

/* Paths within a repository. A final * stands for any text. */
static const char *const referring_paths[] = { "HEAD",           "index",      "packed-refs",
                                               "refs/*",         "reftable/*", "worktrees/*",
                                               "objects/pack/*", NULL };
static const char *const kept_paths[] = { "objects/*", "HEAD",          "config", "refs/",
                                          "shallow",   "sharedindex.*", NULL };

static bool ends_with(struct span key, const char *text)
{
    size_t size = strlen(text);
    return key.size >= size && memcmp(key.data + key.size - size, text, size) == 0;
}

static struct span path_within(struct span directory, struct span key)
{
    return span_of(key.data + directory.size, key.size - directory.size);
}

static bool has_name(struct span key, const char *name)
{
    return span_equal(path_within(undo_parent(key), key), span_of_string(name));
}

static bool is_among(struct span path, const char *const *patterns)
{
    for (; *patterns; patterns++) {
        struct span fixed = span_of(*patterns, strcspn(*patterns, "*"));
        if ((*patterns)[fixed.size] ? span_has_prefix(path, fixed) : span_equal(path, fixed)) {
            return true;
        }
    }
    return false;
}

/* Whether the file's name contains a hash, as that of a loose object or a pack does. */
static bool is_named_by_hash(struct span key)
{
    size_t digits = 0;
    for (size_t i = undo_parent(key).size; i < key.size && digits < OBJECT_DIGITS_MIN; i++) {
        uint8_t c = key.data[i];
        digits = (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f') ? digits + 1 : 0;
    }
    return digits == OBJECT_DIGITS_MIN;
}

/* Returns the innermost directory with this name, from `directory` upwards. It may be empty. */
static struct span find_upwards(struct span directory, const char *name)
{
    while (directory.size > 0 && !has_name(directory, name)) {
        directory = undo_parent(directory);
    }
    return directory;
}

static struct repository *find_repository(const struct undo_plan *plan, struct span directory)
{
    return hashtab_find(&plan->repositories, hash_bytes(directory.data, directory.size));
}

/* Finds or creates it. Returns NULL if out of memory. */
static struct repository *add_entry(struct undo_plan *plan, uint64_t hash, bool is_shared)
{
    struct repository *repository = hashtab_find(&plan->repositories, hash);
    if (repository) {
        return repository;
    }
    repository = arena_try_alloc(&plan->arena, sizeof *repository);
    if (!repository || !hashtab_try_reserve(&plan->repositories, plan->arena.gate)) {
        return NULL;
    }
    *repository = (struct repository){ .owner = repository, .is_shared = is_shared };
    hashtab_put(&plan->repositories, hash, repository);
    return repository;
}

static struct repository *add_repository(struct undo_plan *plan, struct span directory)
{
    /* The log of a narrower prefix does not show what others have done to the repository. */
    bool is_unseen = plan->options->prefix_size > directory.size && ends_with(directory, ".git/");
    return add_entry(plan, hash_bytes(directory.data, directory.size), is_unseen);
}

int undo_git_note_selected(struct undo_plan *plan, struct span key)
{
    /* `git init` creates no object, but it creates objects/pack/. */
    if (!plan->options->by || !(is_named_by_hash(key) || ends_with(key, "objects/pack/"))) {
        return 0;
    }
    struct span objects = find_upwards(undo_parent(key), "objects/");
    if (objects.size == 0) {
        return 0;
    }
    struct span outer = find_upwards(objects, ".git/");
    struct repository *repository = add_repository(plan, undo_parent(objects));
    struct repository *owner = outer.size > 0 ? add_repository(plan, outer) : repository;
    if (!repository || !owner) {
        return ERR_NO_MEMORY;
    }
    repository->owner = owner;
    return 0;
}

static void note_sharing(struct undo_plan *plan, struct span key)
{
    /* Even a command that changes nothing creates a lock file, and so touches a directory. */
    if (plan->repositories.count == 0 || key_is_directory(key) || ends_with(key, ".lock")) {
        return;
    }
    for (struct span directory = key; directory.size > 0;) {
        directory = undo_parent(directory);
        struct repository *repository = find_repository(plan, directory);
        if (repository && (ends_with(directory, ".git/") ||
                           is_among(path_within(directory, key), referring_paths))) {
            repository->owner->is_shared = true;
        }
    }
}

/* An entry under this hash says that others have changed the directory's packed-refs. It is apart
 * from the repository's entry, because a new branch needs no new object. */
static uint64_t packing_hash(struct span directory)
{
    return ~hash_bytes(directory.data, directory.size);
}

int undo_git_note_other(struct undo_plan *plan, struct span key)
{
    note_sharing(plan, key);
    bool is_packing = plan->options->by && has_name(key, "packed-refs");
    return is_packing && !add_entry(plan, packing_hash(undo_parent(key)), false) ? ERR_NO_MEMORY
                                                                                 : 0;
}

bool undo_git_may_be_packed(const struct undo_plan *plan, struct span key)
{
    if (plan->repositories.count == 0 || key_is_directory(key) || ends_with(key, ".lock")) {
        return false;
    }
    for (struct span refs = key; (refs = find_upwards(undo_parent(refs), "refs/")).size > 0;) {
        if (hashtab_find(&plan->repositories, packing_hash(undo_parent(refs)))) {
            return true;
        }
    }
    return false;
}

bool undo_git_is_stuck(const struct undo_record *record)
{
    return record->others.is_packed && !record->old.exists && !record->is_hidden;
}

static bool is_needed(const struct undo_plan *plan, struct span key)
{
    for (struct span directory = key; directory.size > 0;) {
        directory = undo_parent(directory);
        const struct repository *repository = find_repository(plan, directory);
        if (repository && repository->owner->is_shared &&
            is_among(path_within(directory, key), kept_paths)) {
            return !ends_with(key, ".lock");
        }
    }
    return false;
}

void undo_git_keep(struct undo_plan *plan)
{
    for (size_t i = 0; plan->repositories.count > 0 && i < plan->count; i++) {
        const struct undo_record *record = plan->records[i];
        bool is_stuck = undo_git_is_stuck(record);
        if (is_stuck || (record->plan->write == UNDO_DELETE && !record->log.is_outside &&
                         is_needed(plan, record->key))) {
            record->plan->write = UNDO_NOTHING;
            record->plan->conflict.exists = is_stuck;
            record->plan->is_kept = true;
        }
    }
}
