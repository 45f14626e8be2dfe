/* What /proc shows of the *sharers* of an open file: the processes that have a descriptor of it. */
#ifndef FUSE_SHARERS_H
#define FUSE_SHARERS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum { SHOWN_NUMBERS = 4 };

/* The last values of st_ino that were reported for one inode of the kernel, newest first; 0: unused.
 * The kernel ignores a reply that another event has overtaken, so /proc can show any of them. */
struct shown_numbers {
    uint64_t last[SHOWN_NUMBERS];
};

static inline bool shown_numbers_have(const struct shown_numbers *shown, uint64_t number)
{
    for (int i = 0; i < SHOWN_NUMBERS; i++) {
        if (shown->last[i] == number) {
            return number != 0;
        }
    }
    return false;
}

/* An open file description, as far as /proc can tell it from others. */
struct held_file {
    dev_t device; /* of the mount; 0: any */
    struct shown_numbers shown;
    bool is_append, can_read, is_read_only;
};

/* The thread's process. If that is unknown, it returns the thread. */
pid_t sharers_process_of(pid_t thread);
bool sharers_is_thread_of(pid_t process, pid_t thread);
/* Whether /proc shows this thread's descriptors. It does not across PID namespaces, or without the
 * right to trace the thread. One that has ended hides nothing. */
bool sharers_are_visible(pid_t thread);
/* The thread's lowest descriptor up to `last_fd` that has the file open for writing, or -1. */
int sharers_find_writable(pid_t thread, int last_fd, dev_t device,
                          const struct shown_numbers *shown);
/* Calls `each` for the thread's descriptors that have this file and its flags. */
void sharers_list(pid_t thread, const struct held_file *file, void (*each)(void *arg, int fd),
                  void *arg);
/* Whether the process has the file open in any mode. It may miss a descriptor that the process has
 * not inherited. A negative answer usually reads nothing. */
bool sharers_has_open(pid_t process, dev_t device, const struct shown_numbers *shown);
/* Lists up to `capacity` processes that have the file open in any mode, and returns their number.
 * It reads every descriptor of the host, which can take many milliseconds. */
size_t sharers_find_all(dev_t device, const struct shown_numbers *shown, pid_t *pids,
                        size_t capacity);

#endif
