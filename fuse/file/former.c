/* The writers of one file share its bytes, so the mount cannot drop only a former holder's. It
 * keeps one set of writers for each inode, from the time when nothing of it was unstored. If a
 * former holder is among them, all the inode's unstored changes go to the rescue directory. */
#include "former.h"

#include "data.h"
#include "description.h"
#include "fuse/sys/process.h"

/* Whether the inode has changes that are unstored, or that an operation is about to make. */
static bool is_changing(const struct mount *mount, const struct inode *inode)
{
    for (const struct data *data = NULL; (data = data_next(inode, data)) != NULL;) {
        if (data_needs_commit(data)) {
            return true;
        }
    }
    const struct op *op = mount->ops;
    while (op != NULL && op->changing != inode) {
        op = op->next;
    }
    return op != NULL;
}

void former_note_writer(struct mount *mount, struct inode *inode, pid_t thread)
{
    if (inode->writers.count > 0 && !is_changing(mount, inode)) {
        writers_clear(&inode->writers);
    }
    writers_note(&inode->writers, mount, thread);
}

static void sweep_file(struct data *data)
{
    struct inode *inode = data->inode;
    if (is_changing(data->mount, inode) && writers_check(&inode->writers) && data_is_dirty(data)) {
        data_abandon(data, "lock-lost");
    }
}

bool former_sweep(struct mount *mount)
{
    bool is_unfinished = false;
    data_visit_all(mount, sweep_file);
    LIST_FOR(link, &mount->pool.all)
    {
        struct inode *inode = container_of(link, struct data, link)->inode;
        if (inode->writers.is_expelled && is_changing(mount, inode)) {
            is_unfinished = true;
        } else if (inode->writers.is_expelled) {
            writers_clear(&inode->writers);
        }
    }
    return is_unfinished;
}

bool former_has_unstored(struct mount *mount, const struct tenure *tenure)
{
    LIST_FOR(link, &mount->pool.all)
    {
        const struct data *data = container_of(link, struct data, link);
        const struct writers *writers = &data->inode->writers;
        if (data_needs_commit(data) && (data->closes > 0 || data->writers == 0) &&
            tenure_covers(tenure, writers->pids, writers->count)) {
            return true;
        }
    }
    return false;
}

static bool has_opener(const struct data *data, const struct shown_numbers *shown, pid_t pid)
{
    LIST_FOR(link, &data->descriptions)
    {
        const struct description *description = DESCRIPTION(link);
        struct process opener; /* a read-only description knows only the thread */
        if (shown_numbers_have(shown, description->knode->shown.last[0]) &&
            process_inspect(description->opener.process.thread, &opener) && opener.pid == pid) {
            return true;
        }
    }
    return false;
}

bool former_is_opener(struct mount *mount, const struct shown_numbers *shown, pid_t pid)
{
    LIST_FOR(link, &mount->pool.all)
    {
        if (has_opener(container_of(link, struct data, link), shown, pid)) {
            return true;
        }
    }
    return false;
}
