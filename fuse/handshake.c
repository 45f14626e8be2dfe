/* What is agreed with the kernel beyond what libfuse 3.14 can say. It hands out the messages: flags are put into its answer to FUSE_INIT.
 *
 * Names of one folder may be looked up at the same time (FUSE_PARALLEL_DIROPS): libfuse takes that as agreed and forgets to say it. Each lookup waits
 * for the cluster, so a program that uses threads waits for many at once. Making and removing names excludes lookups as before.
 *
 * Files can be mapped though reads and writes bypass the kernel's pages. The kernel has one size for each node, and cuts what comes out of its pages to it. Here several
 * versions of a file may be open at once: that which readers keep, and those that are being written
 * anew (file/description.c). So reads must not depend on that size: they all come to this process (direct_io).
 * Since Linux 6.6 such files can still be mapped with MAP_SHARED, if the handshake says so.
 *
 * libfuse 3.14 has no callback for O_TMPFILE. FUSE_TMPFILE has the layout of FUSE_CREATE, with the name
 * "/", so it is passed on as that.
 */
#include "handshake.h"

#define FUSE_USE_VERSION 314
#include <fuse_lowlevel.h>
#include <linux/fuse.h>
#include <sys/uio.h>
#include <unistd.h>

#include "fuse/ops/tick.h"

/* FUSE_DIRECT_IO_ALLOW_MMAP, bit 36, in the second word of flags. */
static const uint32_t allow_mmap = 1U << (36 - 32);

enum { OPCODE_TMPFILE = 51 }; /* not in older kernel headers */

static ssize_t receive(int fd, void *bytes, size_t capacity, void *arg)
{
    struct mount *mount = arg;
    ssize_t size = read(fd, bytes, capacity);
    struct fuse_in_header *header = bytes;
    const struct fuse_init_in *init = (const struct fuse_init_in *)(header + 1);
    if (size >= (ssize_t)(sizeof *header + sizeof *init) && header->opcode == FUSE_INIT) {
        mount->maps_direct = (init->flags & FUSE_INIT_EXT) && (init->flags2 & allow_mmap);
        mount->offers_parallel = init->flags & FUSE_PARALLEL_DIROPS;
        mount->init_unique = header->unique;
    }
    if (size >= (ssize_t)sizeof *header && header->opcode == OPCODE_TMPFILE) {
        header->opcode = FUSE_CREATE;
    }
    return size;
}

static ssize_t answer(int fd, struct iovec *parts, int count, void *arg)
{
    struct mount *mount = arg;
    const struct fuse_out_header *header = parts[0].iov_base;
    if (mount->init_unique != 0 && header->unique == mount->init_unique) {
        mount->init_unique = 0;
        bool is_agreed =
            header->error == 0 && count == 2 && parts[1].iov_len >= sizeof(struct fuse_init_out);
        mount->maps_direct = mount->maps_direct && is_agreed;
        struct fuse_init_out *init = is_agreed ? parts[1].iov_base : NULL;
        if (is_agreed && mount->offers_parallel) {
            init->flags |= FUSE_PARALLEL_DIROPS;
        }
        if (mount->maps_direct) {
            init->flags |= FUSE_INIT_EXT;
            init->flags2 |= allow_mmap;
        }
    }
    return writev(fd, parts, count);
}

int handshake_extend(struct fuse_session *session)
{
    static const struct fuse_custom_io io = { .read = receive, .writev = answer };
    return fuse_session_custom_io(session, &io, fuse_session_fd(session));
}
