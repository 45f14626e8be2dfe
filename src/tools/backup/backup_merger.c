/* See backup_merger.h. */
#include "tools/backup/backup_merger.h"

#include <pthread.h>

#include "base/mem.h"
#include "tools/backup/backup_merge.h"

struct merger {
    pthread_t thread;
    char *directory;
    struct tiers tiers;
    int64_t before_us;
    struct merger_failed skipped;
    atomic_bool is_stopped, is_done;
    struct merger_result result; /* the thread's until is_done */
};

static void note(struct merger_result *result, const struct err *err, uint32_t number,
                 uint32_t *failed)
{
    *failed = number > *failed ? number : *failed;
    if (result->err.code == 0) {
        result->err = *err;
    }
    if (err->code == ERR_CORRUPT && number > result->damaged) {
        result->damaged = number;
    }
}

void merger_pass(const char *directory, const struct tiers *tiers, int64_t before_us,
                 struct merger_failed skipped, const atomic_bool *is_stopped,
                 struct merger_result *result)
{
    struct backup_set set = { .lock = -1 };
    struct err err = { 0 };
    *result = (struct merger_result){ .failed = skipped };
    if (backup_set_read(&set, directory, true, &result->err) != 0) {
        backup_set_fini(&set);
        return;
    }
    /* Removal comes first, because the merges may need the space. */
    for (size_t at = set.count; at-- > 0 && err.code != ERR_BUSY && !*is_stopped;) {
        if (set.layers[at].number > skipped.removal &&
            backup_merge_remove_replaced(&set, at, before_us, is_stopped, &err) != 0 &&
            err.code != ERR_BUSY) {
            note(result, &err, set.layers[at].number, &result->failed.removal);
        }
    }
    struct tiers_merge merge = { .first = set.count };
    while (!*is_stopped && tiers_find_merge(tiers, &set, merge.first, &merge)) {
        /* A new layer would restart the delay, and the earlier ones might never be removed. */
        if (merge.recurs && backup_merge_is_recent(&set, merge.first, before_us)) {
            continue;
        }
        if (set.layers[merge.first].number > skipped.merge &&
            backup_merge(&set, merge.first, merge.last, merge.is_full, is_stopped, &err) != 0) {
            note(result, &err, set.layers[merge.last].number, &result->failed.merge);
        }
    }
    backup_set_fini(&set);
}

static void *run(void *arg)
{
    struct merger *merger = arg;
    merger_pass(merger->directory, &merger->tiers, merger->before_us, merger->skipped,
                &merger->is_stopped, &merger->result);
    merger->is_done = true;
    return NULL;
}

static void merger_free(struct merger *merger)
{
    mem_free(merger->directory);
    mem_free(merger);
}

struct merger *merger_start(const char *directory, const struct tiers *tiers, int64_t before_us,
                            struct merger_failed skipped)
{
    struct merger *merger = MEM_NEW(struct merger);
    merger->directory = mem_strdup(directory);
    merger->tiers = *tiers;
    merger->before_us = before_us;
    merger->skipped = skipped;
    if (pthread_create(&merger->thread, NULL, run, merger) != 0) {
        merger_free(merger);
        return NULL;
    }
    return merger;
}

bool merger_take_result(struct merger *merger, struct merger_result *result)
{
    if (!merger->is_done) {
        return false;
    }
    *result = merger->result;
    merger_stop(merger);
    return true;
}

void merger_stop(struct merger *merger)
{
    if (merger) {
        merger->is_stopped = true;
        pthread_join(merger->thread, NULL);
        merger_free(merger);
    }
}
