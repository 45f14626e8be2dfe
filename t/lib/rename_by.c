/* Claims jobs by rename, through one of the kernel's ways to make that call.
 *
 *   rename_by native|i386|io_uring DIRECTORY COUNT
 *
 * Renames DIRECTORY/newN to DIRECTORY/takenN for N from 1 to COUNT, and prints each N for which
 * that succeeded. Exits with 77 if this machine does not offer the way. */
#include <errno.h>
#include <fcntl.h>
#include <linux/io_uring.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { EXIT_UNSUPPORTED = 77, NAME_BYTES = 32, I386_RENAME = 38 };

/* Each way returns 0 or a negative errno. */

static int rename_native(const char *from, const char *to)
{
    return rename(from, to) == 0 ? 0 : -errno;
}

#ifdef __x86_64__
static void exit_unsupported(int signal)
{
    _exit(EXIT_UNSUPPORTED);
}

/* A kernel without 32-bit emulation answers the interrupt with SIGSEGV. */
static int rename_i386(const char *from, const char *to)
{
    static char *low;
    if (low == NULL) {
        low = mmap(NULL, 2 * (size_t)NAME_BYTES, PROT_READ | PROT_WRITE,
                   MAP_PRIVATE | MAP_ANONYMOUS | MAP_32BIT, -1, 0);
        signal(SIGSEGV, exit_unsupported);
    }
    snprintf(low, NAME_BYTES, "%s", from);
    snprintf(low + NAME_BYTES, NAME_BYTES, "%s", to);
    int result = I386_RENAME;
    __asm__ volatile("int $0x80"
                     : "+a"(result)
                     : "b"(low), "c"(low + NAME_BYTES)
                     : "memory", "r8", "r9", "r10", "r11");
    return result;
}
#else
static int rename_i386(const char *from, const char *to)
{
    exit(EXIT_UNSUPPORTED);
}
#endif

/* The ring has one entry, and the submission array's zeros already point to it. */
static int rename_io_uring(const char *from, const char *to)
{
    static struct io_uring_params params;
    static struct io_uring_sqe *entry;
    static char *rings;
    static int ring;
    if (entry == NULL) {
        ring = (int)syscall(SYS_io_uring_setup, 1, &params);
        if (ring < 0) {
            exit(EXIT_UNSUPPORTED);
        }
        rings = mmap(NULL, params.sq_off.array + sizeof(uint32_t), PROT_READ | PROT_WRITE,
                     MAP_SHARED, ring, IORING_OFF_SQ_RING);
        entry =
            mmap(NULL, sizeof *entry, PROT_READ | PROT_WRITE, MAP_SHARED, ring, IORING_OFF_SQES);
    }
    *entry = (struct io_uring_sqe){ .opcode = IORING_OP_RENAMEAT,
                                    .fd = AT_FDCWD,
                                    .addr = (uintptr_t)from,
                                    .len = (uint32_t)AT_FDCWD,
                                    .addr2 = (uintptr_t)to };
    __atomic_fetch_add((uint32_t *)(rings + params.sq_off.tail), 1, __ATOMIC_RELEASE);
    if (syscall(SYS_io_uring_enter, ring, 1, 1, IORING_ENTER_GETEVENTS, NULL, 0) != 1) {
        return -errno;
    }
    uint32_t *head = (uint32_t *)(rings + params.cq_off.head);
    const struct io_uring_cqe *completions = (void *)(rings + params.cq_off.cqes);
    int result = completions[*head % params.cq_entries].res;
    __atomic_fetch_add(head, 1, __ATOMIC_RELEASE);
    return result;
}

int main(int argc, char **argv)
{
    if (argc != 4 || chdir(argv[2]) != 0) {
        fprintf(stderr, "usage: rename_by native|i386|io_uring DIRECTORY COUNT\n");
        return 2;
    }
    int (*way)(const char *, const char *) = strcmp(argv[1], "i386") == 0       ? rename_i386
                                             : strcmp(argv[1], "io_uring") == 0 ? rename_io_uring
                                                                                : rename_native;
    long count = strtol(argv[3], NULL, 10);
    for (long job = 1; job <= count; job++) {
        char from[NAME_BYTES], to[NAME_BYTES];
        snprintf(from, sizeof from, "new%ld", job);
        snprintf(to, sizeof to, "taken%ld", job);
        if (way(from, to) == 0) {
            printf("%ld\n", job);
        }
    }
    return 0;
}
