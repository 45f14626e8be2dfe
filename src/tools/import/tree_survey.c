/* See tree_survey.h. */
#include "tools/import/tree_survey.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "base/internal_key.h"

enum { EXTRAS_SHOWN = 10, SHOWN_BYTES = 600, PAGE_ENTRIES = 1024 };

struct survey {
    struct target *target;
    const struct mapping *mapping;
    int root_fd;
    struct hashtab *conflicts;
    /* The keys below a directory are adjacent, so each directory is looked up about once. */
    struct mapping_path last;
    size_t shared_size;   /* this much of `last` is directories on both sides, with their slash */
    size_t unshared_size; /* this much is a directory that the source lacks; or 0 */
    uint64_t extras;
};

bool tree_survey_has_conflict(const struct hashtab *conflicts, struct span path)
{
    return hashtab_find(conflicts, hash_bytes(path.data, path.size)) != NULL;
}

/* Without a prefix, the cluster's other top-level names have nothing to do with the source. */
static void note_extra(struct survey *survey, struct span path, bool is_directory)
{
    char prefix[SHOWN_BYTES], shown[SHOWN_BYTES];
    struct target *target = survey->target;
    if ((target->prefix.size > 0 || memchr(path.data, '/', path.size)) &&
        survey->extras++ < EXTRAS_SHOWN) {
        progress_end(&target->progress);
        ctl_warn("%s%s%s is in the cluster but not in the source; the import does not delete it",
                 ctl_escape(target->prefix.data, target->prefix.size, prefix, sizeof prefix),
                 ctl_escape(path.data, path.size, shown, sizeof shown), is_directory ? "/" : "");
    }
}

/* Looks up the first `size` bytes of survey->last, and returns whether both sides have the same
 * kind of thing there. The walk reports names that cannot be looked up. */
static bool compare_name(struct survey *survey, size_t size, bool is_directory)
{
    char path[MAPPING_PATH_MAX + 1];
    struct stat stat;
    memcpy(path, survey->last.text, size);
    path[size] = '\0';
    if (fstatat(survey->root_fd, path, &stat, AT_SYMLINK_NOFOLLOW) != 0) {
        if (errno == ENOENT) {
            note_extra(survey, span_of(path, size), is_directory);
        }
        return false;
    }
    if (S_ISDIR(stat.st_mode) != is_directory) {
        hashtab_put(survey->conflicts, hash_bytes(path, size), survey);
    }
    return S_ISDIR(stat.st_mode) == is_directory;
}

static bool is_marker(const struct cairn_entry *entry)
{
    const struct cairn_attributes *attributes = &entry->meta.attributes;
    return (attributes->mask & CAIRN_ATTR_FLAGS) && (attributes->flags & CAIRN_FLAG_DIRECTORY);
}

static void compare_key(struct survey *survey, const struct cairn_entry *entry)
{
    struct mapping_path path;
    struct span key = span_of(entry->key, entry->key_size);
    if (internal_key_is_inside(key) ||
        !mapping_key_to_path(survey->mapping, key.data, key.size, false, &path)) {
        return;
    }
    size_t common = 0, start = 0;
    while (common < path.size && common < survey->last.size &&
           path.text[common] == survey->last.text[common]) {
        start = path.text[common] == '/' && common < survey->shared_size ? common + 1 : start;
        common++;
    }
    if (survey->unshared_size > 0 && common >= survey->unshared_size) {
        return;
    }
    survey->last = path;
    survey->shared_size = start;
    survey->unshared_size = 0;
    for (size_t at = start; at < path.size; at++) {
        if (path.text[at] != '/') {
            continue;
        }
        if (!compare_name(survey, at, true)) {
            survey->unshared_size = at + 1;
            return;
        }
        survey->shared_size = at + 1;
    }
    bool is_directory_key = key.data[key.size - 1] == '/' && is_marker(entry);
    if (is_directory_key || compare_name(survey, path.size, false)) {
        survey->target->present_keys++;
        survey->target->present_bytes += entry->meta.size;
    }
}

/* A user who has a grant on the prefix need not have one on this key. */
static int check_root(struct target *target)
{
    char shown[SHOWN_BYTES];
    if (target->prefix.size == 0) {
        return 0;
    }
    struct cairn_request get = { .verb = CAIRN_GET_META,
                                 .key = target->prefix.data,
                                 .key_size = target->prefix.size - 1 };
    struct cairn_result result = { 0 };
    int status = cairn_call(ctl_open(target->ctl), &get, &result);
    cairn_result_free(&result);
    if (status == 0) {
        return ctl_fail(CAIRN_EXISTS,
                        "%s is a file in the cluster, and the import would make it a directory; "
                        "delete it, or choose another --prefix",
                        ctl_escape(get.key, get.key_size, shown, sizeof shown));
    }
    return status == CAIRN_NOT_FOUND || status == CAIRN_DENIED ? 0
                                                               : ctl_fail_last(target->ctl, status);
}

static int scan_prefix(struct survey *survey)
{
    struct target *target = survey->target;
    /* Following a hard link would cost a round trip. Its file is stored again in any case, so the
     * size does not matter. */
    struct cairn_scan_options options = { .prefix = target->prefix.data,
                                          .prefix_size = target->prefix.size,
                                          .meta_only = true,
                                          .references = true,
                                          .page_entries = PAGE_ENTRIES };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int exit_code = 0, status = cairn_scan_open(ctl_open(target->ctl), &options, &scan);
    if (status != 0) {
        return ctl_fail_last(target->ctl, status);
    }
    progress_begin(&target->progress, "comparing", "keys", 0);
    for (uint64_t count = 1; exit_code == 0 && (status = cairn_scan_next(scan, &entry)) == 1;
         count++) {
        compare_key(survey, &entry);
        progress_update(&target->progress, count);
        exit_code = target_poll_signal(target);
    }
    progress_end(&target->progress);
    if (status < 0) {
        char prefix[SHOWN_BYTES];
        exit_code = ctl_fail_scan(
            target->ctl, status,
            ctl_escape(target->prefix.data, target->prefix.size, prefix, sizeof prefix));
    }
    cairn_scan_close(scan);
    return exit_code;
}

int tree_survey(struct target *target, const struct mapping *mapping, int root_fd,
                struct hashtab *conflicts)
{
    struct survey survey = {
        .target = target, .mapping = mapping, .root_fd = root_fd, .conflicts = conflicts
    };
    int exit_code = check_root(target);
    exit_code = exit_code ? exit_code : scan_prefix(&survey);
    if (survey.extras > EXTRAS_SHOWN) {
        ctl_warn("%" PRIu64 " more names are in the cluster but not in the source",
                 survey.extras - EXTRAS_SHOWN);
    }
    return exit_code;
}
