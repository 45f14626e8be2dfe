/* Claims jobs by rename, mkdir or O_EXCL, through one of the kernel's ways to make that call.
 *
 *   claim_by native|i386|io_uring rename|mkdir|O_EXCL DIRECTORY COUNT
 *
 * For N from 1 to COUNT, renames DIRECTORY/newN to DIRECTORY/takenN, or creates the latter. Prints
 * each N for which that succeeded, and fails on an error that a lost race does not explain. Exits
 * with 77 if this machine does not offer the way. */
#include <errno.h>
#include <fcntl.h>
#include <linux/io_uring.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { EXIT_UNSUPPORTED = 77, NAME_BYTES = 32, MODE = 0755 };
enum { I386_OPEN = 5, I386_RENAME = 38, I386_MKDIR = 39 };
enum { EXCLUSIVE = O_WRONLY | O_CREAT | O_EXCL };
enum call { RENAME, MKDIR, CREATE };

/* Each way returns 0, a descriptor for CREATE, or a negative errno. */

static int claim_native(enum call call, const char *from, const char *to)
{
    int result = call == RENAME  ? rename(from, to)
                 : call == MKDIR ? mkdir(to, MODE)
                                 : open(to, EXCLUSIVE, MODE);
    return result >= 0 ? result : -errno;
}

#ifdef __x86_64__
static void exit_unsupported(int signal)
{
    _exit(EXIT_UNSUPPORTED);
}

/* A kernel without 32-bit emulation answers the interrupt with SIGSEGV. */
static int claim_i386(enum call call, const char *from, const char *to)
{
    static char *low;
    if (low == NULL) {
        low = mmap(NULL, 2 * (size_t)NAME_BYTES, PROT_READ | PROT_WRITE,
                   MAP_PRIVATE | MAP_ANONYMOUS | MAP_32BIT, -1, 0);
        signal(SIGSEGV, exit_unsupported);
    }
    snprintf(low, NAME_BYTES, "%s", call == RENAME ? from : to);
    snprintf(low + NAME_BYTES, NAME_BYTES, "%s", to);
    int result = call == RENAME ? I386_RENAME : call == MKDIR ? I386_MKDIR : I386_OPEN;
    uintptr_t second = call == RENAME  ? (uintptr_t)low + NAME_BYTES
                       : call == MKDIR ? MODE
                                       : EXCLUSIVE;
    __asm__ volatile("int $0x80"
                     : "+a"(result)
                     : "b"(low), "c"(second), "d"(MODE)
                     : "memory", "r8", "r9", "r10", "r11");
    return result;
}
#else
static int claim_i386(enum call call, const char *from, const char *to)
{
    exit(EXIT_UNSUPPORTED);
}
#endif

/* The ring has one entry, and the submission array's zeros already point to it. */
static int claim_io_uring(enum call call, const char *from, const char *to)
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
    *entry = (struct io_uring_sqe){ .fd = AT_FDCWD, .addr = (uintptr_t)to, .len = MODE };
    if (call == RENAME) {
        entry->opcode = IORING_OP_RENAMEAT;
        entry->addr = (uintptr_t)from;
        entry->len = (uint32_t)AT_FDCWD;
        entry->addr2 = (uintptr_t)to;
    } else {
        entry->opcode = call == MKDIR ? IORING_OP_MKDIRAT : IORING_OP_OPENAT;
        entry->open_flags = call == MKDIR ? 0 : EXCLUSIVE;
    }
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
    if (argc != 5 || chdir(argv[3]) != 0) {
        fprintf(stderr,
                "usage: claim_by native|i386|io_uring rename|mkdir|O_EXCL DIRECTORY COUNT\n");
        return 2;
    }
    int (*way)(enum call, const char *, const char *) = strcmp(argv[1], "i386") == 0 ? claim_i386
                                                        : strcmp(argv[1], "io_uring") == 0
                                                            ? claim_io_uring
                                                            : claim_native;
    enum call call = strcmp(argv[2], "mkdir") == 0    ? MKDIR
                     : strcmp(argv[2], "O_EXCL") == 0 ? CREATE
                                                      : RENAME;
    long count = strtol(argv[4], NULL, 10);
    for (long job = 1; job <= count; job++) {
        char from[NAME_BYTES], to[NAME_BYTES];
        snprintf(from, sizeof from, "new%ld", job);
        snprintf(to, sizeof to, "taken%ld", job);
        int result = way(call, from, to);
        if (result >= 0) {
            printf("%ld\n", job);
        } else if (result != (call == RENAME ? -ENOENT : -EEXIST)) {
            fprintf(stderr, "cannot claim %s: %s\n", to, strerror(-result));
            return 1;
        }
        if (call == CREATE && result >= 0) {
            close(result);
        }
    }
    return 0;
}
