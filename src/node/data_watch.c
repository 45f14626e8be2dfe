/* Checks that the paths of the data directory still name the files in use; see data_watch.h.
 *
 * Invariants
 *   I1  The job owns `files` while it runs.
 *   I2  The log renames and removes segments only in jobs of the same class, and only after it has
 *       stopped listing them. A listed segment that is missing was therefore removed from outside.
 *   I3  Ids are compared only for files that the node holds open. Other files have no stable id on
 *       some file systems.
 *   I4  A compaction replaces the store's file. The watch then learns the new id, and ignores a
 *       check that may have seen either file. */
#include "node/data_watch.h"

#include "base/check.h"
#include "node/node_private.h"

enum {
    STORE_FILE = 1, /* its place in the list */
    CHECK_US = 250 * 1000,
    DRAIN_US = 500 * 1000, /* longer than another node's next check and its next heartbeat */
};

struct watched_file {
    char *path;
    bool is_open; /* I3 */
    bool has_id;  /* false until the first check */
    struct env_file_id id;
};

struct watched_files {
    struct watched_file *items;
    size_t count, capacity;
};

struct data_watch {
    struct env_job job;
    struct node *node; /* NULL: the node is gone, and the job frees the watch */
    struct env *env;
    bool is_checking;
    uint64_t checked_us;
    uint64_t lost_us; /* when the loss was noticed; 0 while the directory is intact */
    struct watched_files files;
    uint64_t compactions; /* of the store, when the files were listed */
    /* The result of the last check. */
    const struct watched_file *lost; /* the first file that is missing or replaced, or NULL */
    bool is_replaced;
};

/* --- The list of files */

static void add_file(struct watched_files *files, char *path, bool is_open)
{
    if (files->count == files->capacity) {
        files->capacity = 2 * files->capacity + 8;
        files->items = mem_realloc(files->items, files->capacity * sizeof *files->items);
    }
    files->items[files->count++] = (struct watched_file){ .path = path, .is_open = is_open };
}

static void add_log_file(void *ctx, const char *path)
{
    add_file(ctx, mem_strdup(path), true);
}

static void free_files(struct watched_files *files)
{
    for (size_t i = 0; i < files->count; i++) {
        mem_free(files->items[i].path);
    }
    mem_free(files->items);
}

/* Both lists have their common files in the same order, so one pass is enough. */
static void copy_ids(const struct watched_files *from, struct watched_files *to)
{
    size_t next = 0;
    for (size_t i = 0; i < from->count && next < to->count; i++) {
        if (strcmp(from->items[i].path, to->items[next].path) == 0) {
            to->items[next].has_id = from->items[i].has_id;
            to->items[next++].id = from->items[i].id;
        }
    }
}

static void list_files(struct data_watch *watch)
{
    const struct node *node = watch->node;
    struct watched_files files = { 0 };
    CHECK(!watch->is_checking); /* I1 */
    add_file(&files, mem_printf("%s/identity", node->config.data), false);
    add_file(&files, mem_printf("%s/store/data.mdb", node->config.data), true);
    log_list_files(node->log, add_log_file, &files);
    copy_ids(&watch->files, &files);
    free_files(&watch->files);
    watch->files = files;
    if (watch->compactions != store_counters(node->store)->compactions) { /* I4 */
        watch->compactions = store_counters(node->store)->compactions;
        files.items[STORE_FILE].has_id = false;
    }
    watch->lost = NULL;
}

/* --- The check */

/* Errors other than ERR_NOT_FOUND, such as a denied permission, do not show that a file is gone. */
static void check_work(struct env_job *job)
{
    struct data_watch *watch = container_of(job, struct data_watch, job);
    for (size_t i = 0; i < watch->files.count && !watch->lost; i++) {
        struct watched_file *file = &watch->files.items[i];
        struct env_file_id id;
        int status = env_file_identify(watch->env, file->path, &id, NULL);
        if (status == 0 && !file->has_id) {
            file->id = id;
            file->has_id = true;
        }
        watch->is_replaced = status == 0 && file->is_open &&
                             (id.device != file->id.device || id.inode != file->id.inode);
        watch->lost = status == ERR_NOT_FOUND || watch->is_replaced ? file : NULL;
    }
}

static void begin_loss(struct data_watch *watch)
{
    struct node *node = watch->node;
    watch->lost_us = env_now_us(watch->env);
    node->host.is_data_lost = true;
    LOG_ERROR(node->logger,
              "event=data_directory_lost %s was %s: this node stores no writes and does not vote. "
              "If the files were moved, move them back. Otherwise run `cairn backup` before you "
              "stop the node, and then replace it",
              watch->lost->path, watch->is_replaced ? "replaced" : "removed, moved or unmounted");
}

static void end_loss(struct data_watch *watch)
{
    struct node *node = watch->node;
    watch->lost_us = 0;
    node->host.is_data_lost = false;
    log_suspend(node->log, false);
    LOG_INFO(node->logger, "event=data_directory_found %s is complete again", node->config.data);
}

static void check_done(struct env_job *job)
{
    struct data_watch *watch = container_of(job, struct data_watch, job);
    watch->is_checking = false;
    if (!watch->node) {
        data_watch_free(watch);
    } else if (watch->compactions != store_counters(watch->node->store)->compactions) {
        return; /* I4 */
    } else if (watch->lost && watch->lost_us == 0) {
        begin_loss(watch);
    } else if (!watch->lost && watch->lost_us != 0) {
        end_loss(watch);
    }
}

struct data_watch *data_watch_new(struct node *node)
{
    struct data_watch *watch = MEM_NEW(struct data_watch);
    watch->node = node;
    watch->env = node->env;
    watch->job.work = check_work;
    watch->job.done = check_done;
    watch->checked_us = env_now_us(node->env);
    list_files(watch);
    check_work(&watch->job);
    return watch;
}

void data_watch_free(struct data_watch *watch)
{
    if (watch && watch->is_checking) {
        watch->node = NULL;
    } else if (watch) {
        free_files(&watch->files);
        mem_free(watch);
    }
}

void data_watch_tick(struct data_watch *watch)
{
    uint64_t now_us = env_now_us(watch->env);
    if (watch->lost_us != 0 && now_us - watch->lost_us >= DRAIN_US) {
        log_suspend(watch->node->log, true);
    }
    bool is_compacted = watch->compactions != store_counters(watch->node->store)->compactions;
    if (!watch->is_checking && (is_compacted || now_us - watch->checked_us >= CHECK_US)) {
        list_files(watch);
        watch->checked_us = now_us;
        watch->is_checking = true;
        env_job_start(watch->env, ENV_JOB_READ, &watch->job); /* I2 */
    }
}
