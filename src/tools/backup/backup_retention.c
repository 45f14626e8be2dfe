/* See backup_retention.h. A crash at any point leaves all retained backups intact. A new full
 * layer replaces the incremental one atomically. The other layers are then removed from last to
 * first, so those that remain are usable too. Nothing is replaced or removed before all retained
 * backups have been read back. */
#include "tools/backup/backup_retention.h"

#include "base/mem.h"
#include "tools/backup/backup_merge.h"
#include "tools/backup/backup_verify.h"

/* Whether a layer is known to be of the same cluster as the one that was written last. */
static bool is_own(const struct backup_set *set, size_t at)
{
    const struct layer_head *head = &set->layers[at].head;
    return head->id != 0 && memcmp(head->cluster_id, set->layers[set->count - 1].head.cluster_id,
                                   sizeof head->cluster_id) == 0;
}

static size_t count_own_backups(const struct backup_set *set)
{
    size_t count = 0;
    for (size_t i = 0; i < set->backup_count; i++) {
        count += is_own(set, set->backups[i]);
    }
    return count;
}

/* A layer that completes no backup shares the fate of the backup before it. */
static void choose_retained(const struct backup_set *set, size_t keep, bool *stays)
{
    for (size_t i = set->backup_count; i-- > 0 && keep > 0;) {
        if (is_own(set, set->backups[i])) {
            stays[set->backups[i]] = true;
            keep--;
        }
    }
    stays[set->count - 1] = true;
    for (size_t i = 1; i < set->count; i++) {
        const struct backup_layer *layer = &set->layers[i];
        stays[i] |=
            stays[i - 1] && (layer->err.code != 0 || (!layer->end.is_complete && is_own(set, i)));
    }
}

static bool loses_base(const struct backup_set *set, const bool *stays, size_t at)
{
    return at > 0 && stays[at] && !stays[at - 1] && !set->layers[at].head.is_full;
}

/* Checks that each retained backup has all its layers, and reads those that stay as they are.
 * backup_merge reads the others back. A layer that cannot be opened is no retained backup. */
static int verify_retained(const struct backup_set *set, const bool *stays, struct err *err)
{
    int code = 0;
    for (size_t i = 0; i < set->count && code == 0; i++) {
        uint64_t done = 0;
        size_t first;
        if (!stays[i] || set->layers[i].err.code != 0) {
            continue;
        }
        code = set->layers[i].end.is_complete ? backup_set_chain(set, i, &first, err) : 0;
        if (code == 0 && !loses_base(set, stays, i)) {
            code = backup_verify(set, i, NULL, NULL, &done, err);
        }
    }
    return code;
}

int backup_retain(const struct backup_set *set, size_t keep, struct err *err)
{
    for (size_t i = 0; i < set->count; i++) {
        if (set->layers[i].err.code == 0 && set->layers[i].head.is_followed) {
            return err_set(err, ERR_FAILED,
                           "the directory has layers of `backup --follow`, which --keep would "
                           "count as backups; use another directory for --keep");
        }
    }
    const struct err *newest = &set->layers[set->count - 1].err;
    if (newest->code != 0) {
        return err_set(err, newest->code, "%s", newest->text);
    }
    if (count_own_backups(set) / 2 < keep) {
        return 0;
    }
    bool *stays = mem_zalloc(set->count * sizeof *stays);
    choose_retained(set, keep, stays);
    int code = verify_retained(set, stays, err);
    /* Later layers come first, because each is read through the unchanged earlier ones. */
    for (size_t i = set->count; i-- > 1 && code == 0;) {
        code = loses_base(set, stays, i) ? backup_merge(set, i, i, true, NULL, err) : 0;
    }
    /* These would reappear without the merged layers that hide them. */
    for (size_t i = 0; i < set->replaced_count && code == 0; i++) {
        code = backup_set_remove(set, set->replaced[i].name, err);
    }
    for (size_t i = set->count; i-- > 0 && code == 0;) {
        if (!stays[i] && is_own(set, i)) {
            code = backup_set_remove(set, backup_layer_name(&set->layers[i]), err);
        }
    }
    mem_free(stays);
    return code;
}
