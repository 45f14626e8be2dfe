/* Preloaded into cairn-fuse (LD_PRELOAD), to force behaviour of the kernel that a test cannot
 * otherwise choose. It sits between the mount and /dev/fuse, and reads these variables:
 *
 *   SHIM_NO_DIRECT_MMAP       if set, FUSE_INIT does not offer FUSE_DIRECT_IO_ALLOW_MMAP, as before
 *                             Linux 6.6
 *   SHIM_INVALIDATION_US      delays each invalidation of a file's pages
 *   SHIM_STORE_US             waits before and after the mount places a byte in a file's pages
 *   SHIM_GETATTR_US           delays each reply to GETATTR
 *   SHIM_READ_US              delays the reply to a READ of the second page alone, which keeps that
 *                             page locked. The mount goes on working meanwhile.
 *   SHIM_TRUNCATION_US        delays the reply to a truncation in the same way, as if its caller had
 *                             to wait for a CPU */
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <unistd.h>

/* FUSE_DIRECT_IO_ALLOW_MMAP, bit 36, in the second word of flags. */
static const uint32_t allow_mmap = 1U << (36 - 32);

static uint64_t slow_read, slow_truncation; /* the numbers of those requests */

static bool is_fuse_device(int fd)
{
    struct stat file;
    return fstat(fd, &file) == 0 && S_ISCHR(file.st_mode) && file.st_rdev == makedev(10, 229);
}

static void delay_by(const char *variable)
{
    const char *text = getenv(variable);
    if (text != NULL) {
        usleep((useconds_t)strtoul(text, NULL, 10));
    }
}

static bool is_truncation(const struct fuse_in_header *header)
{
    const void *in = header + 1;
    return (header->opcode == FUSE_OPEN && (((const struct fuse_open_in *)in)->flags & O_TRUNC)) ||
           (header->opcode == FUSE_SETATTR &&
            (((const struct fuse_setattr_in *)in)->valid & FATTR_SIZE));
}

/* The mount's first part has room for a request's header and arguments. */
ssize_t readv(int fd, const struct iovec *iovec, int count)
{
    ssize_t size = syscall(SYS_readv, fd, iovec, count);
    struct fuse_in_header *header = iovec[0].iov_base;
    if (size >= (ssize_t)(sizeof *header + sizeof(struct fuse_init_in)) && is_fuse_device(fd) &&
        header->opcode == FUSE_INIT && getenv("SHIM_NO_DIRECT_MMAP") != NULL) {
        ((struct fuse_init_in *)(header + 1))->flags2 &= ~allow_mmap;
    }
    if (size >= (ssize_t)(sizeof *header + sizeof(struct fuse_read_in)) && is_fuse_device(fd) &&
        header->opcode == FUSE_READ && getenv("SHIM_READ_US") != NULL) {
        const struct fuse_read_in *in = (const struct fuse_read_in *)(header + 1);
        uint64_t page_size = (uint64_t)getpagesize();
        slow_read = in->offset == page_size && in->size == page_size ? header->unique : slow_read;
    }
    if (size >= (ssize_t)sizeof *header && is_fuse_device(fd) && is_truncation(header) &&
        getenv("SHIM_TRUNCATION_US") != NULL) {
        slow_truncation = header->unique;
    }
    return size;
}

static ssize_t reply_in_child(int fd, const struct iovec *iovec, int count, const char *delay)
{
    pid_t child = fork();
    if (child == 0) {
        delay_by(delay);
        _exit(syscall(SYS_writev, fd, iovec, count) < 0);
    }
    return child < 0 ? -1 : (ssize_t)((const struct fuse_out_header *)iovec[0].iov_base)->len;
}

ssize_t writev(int fd, const struct iovec *iovec, int count)
{
    if (count == 2 && is_fuse_device(fd)) {
        const struct fuse_out_header *header = iovec[0].iov_base;
        const struct fuse_notify_inval_inode_out *range = iovec[1].iov_base;
        if (header->unique != 0 && header->unique == slow_read) {
            return reply_in_child(fd, iovec, count, "SHIM_READ_US");
        }
        if (header->unique != 0 && header->unique == slow_truncation) {
            return reply_in_child(fd, iovec, count, "SHIM_TRUNCATION_US");
        }
        if (header->unique == 0 && header->error == FUSE_NOTIFY_INVAL_INODE && range->off >= 0) {
            delay_by("SHIM_INVALIDATION_US");
        } else if (header->unique != 0 && iovec[1].iov_len == sizeof(struct fuse_attr_out)) {
            delay_by("SHIM_GETATTR_US");
        }
    } else if (count == 3 && is_fuse_device(fd)) {
        const struct fuse_out_header *header = iovec[0].iov_base;
        if (header->unique == 0 && header->error == FUSE_NOTIFY_STORE) {
            delay_by("SHIM_STORE_US");
            ssize_t size = syscall(SYS_writev, fd, iovec, count);
            delay_by("SHIM_STORE_US");
            return size;
        }
    }
    return syscall(SYS_writev, fd, iovec, count);
}
