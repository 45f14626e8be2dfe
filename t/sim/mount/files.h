/* The checker for open files: random system calls by several processes on one or two hosts, one at
 * a time, compared with a model of the manual's rules (files_model.c).
 *
 * A driver makes the calls: files_sim.c in the simulator, t/lib/check_files.c on real mounts.
 * Contents are short texts. Each letter stands for `unit_bytes` equal bytes, and '.' for zeros.
 * Sizes and offsets count letters. */
#ifndef SIM_MOUNT_FILES_H
#define SIM_MOUNT_FILES_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/stat.h>

enum {
    FILES_HOSTS = 2,
    FILES_PROCESSES = 6,                     /* process p runs on host p % host_count */
    FILES_DESCRIPTORS = 2 * FILES_PROCESSES, /* descriptor d belongs to process d / 2 */
    FILES_NAMES = 3,                         /* "f", "g" and "h" */
    FILES_LETTERS_MAX = 31,
    FILES_UNIT_BYTES_MAX = 1024,
    FILES_BYTES_MAX = FILES_LETTERS_MAX * FILES_UNIT_BYTES_MAX,
};

enum files_call {
    FILES_OPEN,
    FILES_STAT,
    FILES_CHMOD,
    FILES_TRUNCATE,
    FILES_RENAME,
    FILES_UNLINK,
    FILES_CAT,   /* open, read to the end, and close */
    FILES_SLEEP, /* until appends must have been stored, or with FILES_SLEEP_LONG all changes */
    /* The rest take a descriptor. */
    FILES_READ, /* to the end */
    FILES_WRITE,
    FILES_FTRUNCATE,
    FILES_FSTAT,
    FILES_FSYNC,
    FILES_LOCK,      /* the whole file */
    FILES_CLOSE_DUP, /* close(dup(fd)) */
    FILES_CLOSE,
    FILES_CALLS
};

enum { FILES_SLEEP_LONG = 1 };

/* How bytes are read. They are written plainly, or through a mapping with msync. */
enum files_way { FILES_PLAIN, FILES_SENDFILE, FILES_SPLICE, FILES_MMAP };

struct files_step {
    enum files_call call;
    enum files_way way;
    int descriptor; /* it also selects the process of a call by name */
    int name, new_name;
    int flags; /* of open, flock or a sleep, or a mode */
    int offset, count, unit_bytes;
    char letter;
    bool is_fcntl; /* instead of flock */
};

/* What a driver has observed, in bytes. */
struct files_result {
    int error;  /* an errno, or 0 */
    off_t size; /* of what was read; the position after a write */
    struct stat attr;
    uint8_t bytes[FILES_BYTES_MAX]; /* read; before a write, the bytes to write */
};

struct files_driver {
    int host_count;
    bool can_map, can_sleep, has_o_direct;
    /* Moves all processes to a new, empty directory. */
    void (*begin)(struct files_driver *driver);
    void (*call)(struct files_driver *driver, const struct files_step *step,
                 struct files_result *result);
    uint64_t (*now_us)(struct files_driver *driver);
    uint64_t checked[FILES_CALLS]; /* counts the calls that were compared with the model */
};

extern const char *const files_call_names[FILES_CALLS];

/* Runs the calls that the seed determines. After a mismatch it drops as many calls as it can in
 * `replays_max` more runs, prints the remaining ones to `report`, and returns false. */
bool files_check(struct files_driver *driver, uint64_t seed, int replays_max, FILE *report);

#endif
