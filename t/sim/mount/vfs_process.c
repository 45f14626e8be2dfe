/* Processes, their threads and signals, and what /proc shows of them. */
#include "sim/mount/vfs_private.h"

struct vfs_process *vfs_caller(void)
{
    return container_of(fiber_current(), struct vfs_process, fiber);
}

struct vfs_process *vfs_leader(struct vfs_process *process)
{
    return process->leader ? process->leader : process;
}

void vfs_attach(struct vfs_process *process, struct vfs *vfs)
{
    if (process->cwd) {
        vfs_put(process->vfs, process->cwd);
        process->cwd = NULL;
    }
    list_remove(&process->in_vfs);
    list_append(&vfs->processes, &process->in_vfs);
    process->vfs = vfs;
    vfs->last_pid = process->pid > vfs->last_pid ? process->pid : vfs->last_pid;
}

void vfs_fork(struct vfs_process *parent, struct vfs_process *child)
{
    parent = vfs_leader(parent);
    vfs_attach(child, parent->vfs);
    child->parent = parent->pid;
    child->output = parent->output;
    for (size_t i = 0; i < VFS_FILES_MAX; i++) {
        if (parent->descriptors[i] > 0) {
            child->files[i] = parent->files[i];
            child->descriptors[i] = parent->descriptors[i];
            child->files[i]->references += child->descriptors[i];
        }
    }
}

void vfs_clone(struct vfs_process *creator, struct vfs_process *thread)
{
    vfs_attach(thread, creator->vfs);
    thread->leader = vfs_leader(creator);
}

void vfs_exit(struct vfs_process *process)
{
    CHECK(!process->call && !process->cwd);
    for (size_t i = 0; i < VFS_FILES_MAX; i++) {
        CHECK(!process->files[i]);
    }
    list_remove(&process->in_vfs);
    LIST_FOR(link, &process->vfs->processes)
    {
        struct vfs_process *other = container_of(link, struct vfs_process, in_vfs);
        CHECK(other->leader != process);
        other->parent = other->parent == process->pid ? 0 : other->parent;
    }
}

void vfs_signal(struct vfs_process *process, bool is_fatal)
{
    if (process->call) {
        process->is_signalled = true;
        process->is_dying |= is_fatal;
    }
    if (process->request && !process->request->is_answered) {
        vfs_interrupt(process->request, is_fatal);
    }
}

/* --- /proc */

const struct vfs_process *vfs_find_process(const struct vfs *vfs, pid_t pid)
{
    LIST_FOR(link, &vfs->processes)
    {
        const struct vfs_process *process = container_of(link, struct vfs_process, in_vfs);
        if (process->pid == pid) {
            return process;
        }
    }
    return NULL;
}

const struct vfs_process *vfs_find_leader(const struct vfs *vfs, pid_t thread)
{
    const struct vfs_process *process = vfs_find_process(vfs, thread);
    return process && process->leader ? process->leader : process;
}

const struct vfs_process *vfs_next_leader(const struct vfs *vfs, const struct vfs_process *previous)
{
    const struct list *link = previous ? previous->in_vfs.next : vfs->processes.next;
    while (link != &vfs->processes && container_of(link, struct vfs_process, in_vfs)->leader) {
        link = link->next;
    }
    return link != &vfs->processes ? container_of(link, struct vfs_process, in_vfs) : NULL;
}

pid_t vfs_last_pid(const struct vfs *vfs)
{
    return vfs->last_pid;
}

bool vfs_has_open(const struct vfs_process *leader, const struct shown_numbers *shown)
{
    for (size_t i = 0; i < VFS_FILES_MAX; i++) {
        if (leader->descriptors[i] > 0 &&
            shown_numbers_have(shown, leader->files[i]->inode->attr.st_ino)) {
            return true;
        }
    }
    return false;
}
