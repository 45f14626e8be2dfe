/* The *mark* in a file's modification time. A mount sets it while it renames the file's directory
 * (fuse/inode/meta.h). It is not part of the time, so every reader must remove it.
 *
 * A time is signed, and its bits 58 to 62 are copies of the sign. A mark flips bit 62. In the
 * data of 0.1.0, a renamed file has the same mark, and a number in the other four bits. */
#ifndef BASE_FILE_TIME_H
#define BASE_FILE_TIME_H

#include <stdbool.h>
#include <stdint.h>

static inline bool file_time_is_marked(uint64_t us)
{
    return (us >> 63) != ((us >> 62) & 1);
}

static inline uint64_t file_time_unmark(uint64_t us)
{
    const uint64_t high = UINT64_MAX << 58;
    return !file_time_is_marked(us) ? us : us >> 63 ? us | high : us & ~high;
}

static inline uint64_t file_time_mark(uint64_t us)
{
    return file_time_unmark(us) ^ UINT64_C(1) << 62;
}

#endif
