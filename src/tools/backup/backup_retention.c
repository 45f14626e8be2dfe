/* See backup_retention.h. A crash at any point leaves all retained backups intact. A new full
 * layer replaces the incremental one atomically. The other layers are then removed from last to
 * first, so those that remain are usable too. */
#include "tools/backup/backup_retention.h"

#include "base/mem.h"
#include "tools/backup/backup_merge.h"

/* A layer that completes no backup shares the fate of the backup before it. */
static void choose_retained(const struct backup_set *set, size_t keep, bool *stays)
{
    for (size_t i = set->backup_count - keep; i < set->backup_count; i++) {
        stays[set->backups[i]] = true;
    }
    stays[set->count - 1] = true;
    for (size_t i = 1; i < set->count; i++) {
        const struct backup_layer *layer = &set->layers[i];
        stays[i] |= stays[i - 1] && (layer->err.code != 0 || !layer->end.is_complete);
    }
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
    if (set->backup_count / 2 < keep) {
        return 0;
    }
    bool *stays = mem_zalloc(set->count * sizeof *stays);
    int code = 0;
    choose_retained(set, keep, stays);
    /* Later layers come first, because each is read through the unchanged earlier ones. */
    for (size_t i = set->count; i-- > 1 && code == 0;) {
        bool loses_base = stays[i] && !stays[i - 1] && !set->layers[i].head.is_full;
        code = loses_base ? backup_merge(set, i, i, true, NULL, err) : 0;
    }
    /* These would reappear without the merged layers that hide them. */
    for (size_t i = 0; i < set->replaced_count && code == 0; i++) {
        code = backup_set_remove(set, set->replaced[i].name, err);
    }
    for (size_t i = set->count; i-- > 0 && code == 0;) {
        code = stays[i] ? 0 : backup_set_remove(set, backup_layer_name(&set->layers[i]), err);
    }
    mem_free(stays);
    return code;
}
