/* When the kernel takes a reply's attributes, it ignores the replies to all earlier requests. The
 * child of notify/ gets its replies at once, and just when a file has changed, so they often overtake
 * one that waits for the cluster. A read, a mapping or lseek would then use the child's outdated size.
 * The request may not even have arrived yet, so the mount cannot tell which replies are ignored.
 *
 * So once the child has seen a knode, no GETATTR relies on its own reply to set the size:
 *
 * - A size that is too small is raised by storing the last byte (file/pages.c, P3).
 * - If it is too large, or the byte cannot be stored, the visitor fetches the size (revisit.c). The
 *   mount knows the size by then, so the child's later replies are right too. A visit that meets
 *   an invalidation of the pages is repeated, because the kernel ignores its reply.
 * - The kernel takes the reply to a SETATTR however late it is, so both wait for that. */
#include "replay.h"

#include "fuse/file/pages.h"
#include "fuse/sys/host.h"
#include "fuse/sys/notifier.h"
#include "reply.h"
#include "revisit.h"

enum { PATIENCE_US = 500 * 1000 }; /* the child may have been stopped since */

void replay_note_size(struct knode *knode, uint64_t size)
{
    struct replayed *replayed = &knode->replayed;
    replayed->least = replayed->is_used && replayed->least < size ? replayed->least : size;
    replayed->most = replayed->most > size ? replayed->most : size;
    replayed->last = size;
    replayed->is_used = true;
}

void replay_begin_setattr(struct knode *knode)
{
    knode->replayed.setattr_until_us = clock_now_us() + PATIENCE_US;
}

void replay_end_setattr(struct knode *knode)
{
    knode->replayed.setattr_until_us = 0;
    knode->has_other_size |= knode->size != knode->replayed.last;
}

/* The stored byte could replace one that was just written through a mapping, or could belong to an
 * append that moves (P5). */
static bool can_raise(const struct knode *knode, const struct data *data)
{
    const struct description *owner = pages_owner(knode);
    return (description_can_read(owner) || owner->is_append) && data_is_loaded(data) &&
           reply_shows_data(data) && !pages_may_be_written(knode) &&
           data_settled_size(data) == data_size(data);
}

bool replay_correct_size(const struct op *op, struct knode *knode)
{
    struct data *data = pages_data(knode);
    struct replayed *replayed = &knode->replayed;
    if (!replayed->is_used || pages_owner(knode) == NULL ||
        notifier_visit_of(op->mount->notifier, op->thread) != NULL) {
        return true;
    }
    if (clock_now_us() < replayed->setattr_until_us) {
        return false;
    }
    if (can_raise(knode, data)) {
        if (pages_await_chunk(knode, data)) {
            return false;
        }
        pages_raise_size(knode, data);
        replayed->least = UINT64_MAX;
    }
    uint64_t size = reply_shows_data(data) ? data_size(data) : knode->inode->meta.size;
    if (size > replayed->least || size < replayed->most) {
        replayed->least = UINT64_MAX;
        replayed->most = 0;
        revisit_start(op->mount, knode);
    }
    return !revisit_is_pending(op, knode);
}
