/* The checksum and the error message that all stored formats share. See format.h. */
#include "base/format.h"

#include "base/hash.h"

uint32_t format_sum(struct span key, struct span value, size_t sum_at, uint32_t first)
{
    uint32_t crc = hash_crc32c(0, key.data, key.size);
    if (get_u32(value.data + sum_at - 4) > first) {
        crc = hash_crc32c(crc, value.data, sum_at);
    }
    return hash_crc32c(crc, value.data + sum_at + 4, value.size - sum_at - 4);
}

int format_refuse(struct err *err, const char *what, unsigned format, unsigned read)
{
    return format > read
               ? err_set(err, ERR_FORMAT,
                         "%.120s was written by a newer version of Cairn (format %u); this one "
                         "reads up to %u",
                         what, format, read)
               : err_set(err, ERR_CORRUPT,
                         "%.120s has format %u, which no version of Cairn has written", what,
                         format);
}
