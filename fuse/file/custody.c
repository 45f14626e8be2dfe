/* The kernel sends a FLUSH for every descriptor that is closed, and does not say which is the last.
 * RELEASE follows the last one, but no program waits for it. So each FLUSH stores the file, as on
 * NFS, with two exceptions:
 *
 * - The opener has not closed the file, and nobody else has written. A child that a program starts
 *   during a rewrite closes what it has inherited.
 * - The opener has closed a copy, but has the file as a standard stream. A shell does that for `>`,
 *   before the command writes.
 *
 * Other hosts would otherwise see an empty file. In both cases the opener's FLUSH is certain to
 * follow, because every way of losing a descriptor sends one. In any doubt the FLUSH stores, which
 * is always right. So /proc decides only when the file is stored, and never what. */
#include "custody.h"

#include <unistd.h>

#include "fuse/sys/host.h"
#include "fuse/sys/sharers.h"

static bool is_opener(const struct description *description, pid_t thread)
{
    pid_t process = description->opener.process.thread;
    return thread > 0 && (thread == process || sharers_is_thread_of(process, thread));
}

void custody_note_write(struct description *description, pid_t thread)
{
    bool matters = description->custody == CUSTODY_IDLE || description->custody == CUSTODY_OPENER;
    description_handle(description, matters && is_opener(description, thread) ? FD_WRITTEN_BY_OPENER
                                                                              : FD_WRITTEN_BY_OTHER);
}

/* A shell closes its first copy before anything is written, so most programs' closes need no look
 * at /proc. That cannot tell two descriptions of a file apart. If it errs for one that has written
 * nothing, RELEASE stores the truncation a moment later. */
static bool may_be_redirection(const struct description *description)
{
    if (description->custody == CUSTODY_IDLE) {
        return description->is_append || data_needs_commit(description->data);
    }
    return (description->custody == CUSTODY_STREAM || description->custody == CUSTODY_SHARED) &&
           description->data->writers == 1;
}

static void warn_if_hidden(const struct description *description, pid_t thread)
{
    if (description->custody == CUSTODY_IDLE && description->is_replacing &&
        !sharers_are_visible(thread)) {
        host_log_once(LOG_WARNING,
                      "cannot see a writer's descriptors in /proc, so other hosts can see a file "
                      "empty during a shell's redirection advice=\"run cairn-fuse in the PID "
                      "namespace of its users, with CAP_SYS_PTRACE\"");
    }
}

static void note_openers_close(struct description *description, pid_t thread)
{
    int fd = may_be_redirection(description)
                 ? sharers_find_writable(thread, STDERR_FILENO, description->data->mount->device,
                                         &description->knode->shown)
                 : -1;
    if (fd < 0) {
        warn_if_hidden(description, thread);
    }
    description_handle(description, fd < 0 ? FD_GIVEN_UP : FD_KEPT_AS_STREAM);
}

/* A thread that the mount cannot see may be the opener's. */
bool custody_note_close(struct description *description, pid_t thread)
{
    if (!description_can_write(description) || description->opener.process.thread <= 0 ||
        thread <= 0) {
        warn_if_hidden(description, description->opener.process.thread);
        description_handle(description, FD_GIVEN_UP);
    } else if (description->custody != CUSTODY_NONE && is_opener(description, thread)) {
        note_openers_close(description, thread);
    }
    if (description->custody == CUSTODY_NONE) {
        description_handle(description, FD_FLUSHED);
    }
    return description->custody == CUSTODY_NONE || description->custody == CUSTODY_SHARED;
}
