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
 * is always right. So /proc decides only when the file is stored, and never what.
 *
 * A description that has created or truncated the file is its *maker*. A store before the maker's
 * close marks the record as *unfinished*, so that a job queue skips it. The close clears the mark,
 * which costs a request only if it has no bytes to store. A sync or an unlock by the maker counts as
 * its close. Programs call those when the file is complete, and would otherwise pay twice. */
#include "custody.h"

#include <fcntl.h>
#include <unistd.h>

#include "fuse/sys/host.h"
#include "fuse/sys/sharers.h"

/* A script can name the descriptors up to 9. From 10 on, a shell keeps the standard streams that an
 * inner redirection has replaced for a moment. */
enum { SCRIPT_FD_MAX = 9, SHELL_FD_MAX = 15 };

static bool is_making(const struct description *description)
{
    return description->is_maker && !description->is_flushed &&
           description->writing != WRITING_POSTPONED;
}

/* O_EXCL stores the empty file before it has a description. */
bool custody_is_unfinished(const struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        if (is_making(DESCRIPTION(link))) {
            return true;
        }
    }
    return data->creation == CREATION_EXCLUSIVE && (data->creator.flags & O_ACCMODE) != O_RDONLY;
}

/* The file stays unfinished if the maker has lost its bytes or its lock. */
static void end_making(struct description *description, enum description_event event)
{
    bool was_making = is_making(description);
    description_handle(description, event);
    if (was_making && description_write_error(description) == 0 &&
        !custody_is_unfinished(description->data)) {
        data_finish(description->data);
    }
}

void custody_finish(struct description *description)
{
    end_making(description, FD_FINISHED);
}

static bool is_opener(const struct description *description, pid_t thread)
{
    pid_t process = description->opener.process.thread;
    return thread > 0 && (thread == process || sharers_is_thread_of(process, thread));
}

void custody_note_write(struct description *description, pid_t thread)
{
    bool matters = description->custody == CUSTODY_IDLE || description->custody == CUSTODY_OPENER;
    description_handle(description, matters && is_opener(description, thread)
                                        ? FD_WRITTEN_BY_OPENER
                                        : FD_WRITTEN_BY_OTHER);
}

/* /proc cannot tell two descriptions of a file apart. If it errs for one that has written nothing,
 * RELEASE stores the truncation a moment later. Most programs that write before their first close
 * have no copy, so there it is worth a look only for the mark, and not after O_EXCL, as in tar. */
static bool may_have_copy(const struct description *description)
{
    if (description->custody == CUSTODY_IDLE) {
        return description->is_append || data_needs_commit(description->data);
    }
    bool is_worthwhile = description->custody != CUSTODY_OPENER ||
                         (description->is_maker && !(description->opener.process.flags & O_EXCL));
    return is_worthwhile && description->data->writers == 1;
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
    int fd = may_have_copy(description)
                 ? sharers_find_writable(thread, SHELL_FD_MAX, description->data->mount->device,
                                         &description->knode->shown)
                 : -1;
    if (fd < 0) {
        warn_if_hidden(description, thread);
        description_handle(description, FD_GIVEN_UP);
    } else if (fd <= STDERR_FILENO ||
               (fd > SCRIPT_FD_MAX && description->custody == CUSTODY_STREAM)) {
        description_handle(description, FD_KEPT_AS_STREAM);
    } else {
        description_handle(description, FD_KEPT_OTHERWISE);
    }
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
        end_making(description, FD_FLUSHED);
    }
    return description->custody == CUSTODY_NONE || description->custody == CUSTODY_SHARED;
}
