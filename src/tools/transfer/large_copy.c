/* See large_copy.h. */
#include "tools/transfer/large_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/hash.h"
#include "client/large/content_expect.h"
#include "client/large/shared_piece.h"
#include "tools/transfer/local_file.h"
#include "tools/transfer/retry.h"
#include "tools/watch/ctl_follow.h"

struct piece {
    uint32_t index;
    uint64_t offset;
    uint32_t size, checksum;
    bool is_hole;
    bool is_shared; /* the base has all of it */
};

int large_copy_open(struct large_copy *copy, struct cairn *cairn, const struct cairn_result *found)
{
    *copy =
        (struct large_copy){ .reference = span_of(found->value, found->value_size), .old_fd = -1 };
    if (!reference_unpack(copy->reference, &copy->value)) {
        return CAIRN_CORRUPT;
    }
    return cairn_content_open(cairn, NULL, 0, found, &copy->content);
}

void large_copy_close(struct large_copy *copy)
{
    cairn_content_close(copy->content);
    buf_fini(&copy->local);
    buf_fini(&copy->fetched);
}

void large_copy_use_old(struct large_copy *copy, int fd, struct span base)
{
    copy->old_fd = fd;
    if (!reference_unpack(base, &copy->base) || copy->base.chunk_bytes != copy->value.chunk_bytes) {
        copy->base = (struct reference){ 0 };
    }
}

static struct piece get_piece(const struct large_copy *copy, uint32_t index)
{
    struct reference_piece piece;
    reference_piece(&copy->value, index, &piece);
    return (struct piece){
        .index = index,
        .offset = (uint64_t)index * copy->value.chunk_bytes,
        .size = piece.size,
        .checksum = piece.checksum,
        .is_hole = reference_piece_is_hole(&piece),
        .is_shared = shared_piece_size(&copy->base, index, &piece) == piece.size,
    };
}

static bool may_go_on(struct large_copy *copy)
{
    if (copy->status == 0 && follow_is_over()) {
        copy->status = CAIRN_CANCELLED;
    }
    return copy->status == 0;
}

/* Reads a range of the old file into copy->local. */
static bool read_old(struct large_copy *copy, uint64_t offset, size_t size)
{
    buf_clear(&copy->local);
    return size == 0 || pread(copy->old_fd, buf_extend(&copy->local, size), size, (off_t)offset) ==
                            (ssize_t)size;
}

/* Reads the piece into copy->local. This also fails for a last piece that is shorter than its
 * chunk, because the checksum is the whole chunk's. */
static bool read_checked(struct large_copy *copy, const struct piece *piece)
{
    return read_old(copy, piece->offset, piece->size) &&
           hash_crc32c(0, copy->local.data, piece->size) == piece->checksum;
}

/* Allows read-ahead from this piece up to the next one that the old file should have. */
static void expect_from(struct large_copy *copy, const struct piece *piece)
{
    uint32_t end = piece->index + 1;
    while (end < copy->value.count && !get_piece(copy, end).is_shared) {
        end++;
    }
    content_expect(copy->content, piece->offset, (uint64_t)end * copy->value.chunk_bytes);
    copy->expected_end = end;
}

/* Reads the piece into copy->fetched. It waits for a short outage, which would otherwise cost all
 * that has been fetched. */
static bool fetch(struct large_copy *copy, const struct piece *piece)
{
    if (piece->index >= copy->expected_end) {
        expect_from(copy, piece);
    }
    buf_clear(&copy->fetched);
    uint8_t *bytes = buf_extend(&copy->fetched, piece->size);
    struct retry retry = { 0 };
    int64_t got;
    do {
        got = cairn_content_read(copy->content, piece->offset, bytes, piece->size);
    } while (got < 0 && retry_after(&retry, (int)got));
    if (got != piece->size) {
        copy->status = got < 0 ? (int)got : ERR_PROTOCOL;
    }
    return copy->status == 0;
}

/* --- Comparing */

static bool has_zeroes(struct large_copy *copy, const struct piece *piece)
{
    off_t data = lseek(copy->old_fd, (off_t)piece->offset, SEEK_DATA);
    if (data < 0 ? errno == ENXIO : (uint64_t)data >= piece->offset + piece->size) {
        return true;
    }
    return read_old(copy, piece->offset, piece->size) && copy->local.data[0] == 0 &&
           memcmp(copy->local.data, copy->local.data + 1, piece->size - 1) == 0;
}

static bool has_fetched_bytes(struct large_copy *copy, const struct piece *piece)
{
    return read_old(copy, piece->offset, piece->size) && fetch(copy, piece) &&
           span_equal(buf_span(&copy->local), buf_span(&copy->fetched));
}

/* Finds nearly every difference, and fetches at most the last piece. */
static bool seems_equal(struct large_copy *copy)
{
    struct span tail = copy->value.tail;
    bool is_equal = read_old(copy, copy->value.size - tail.size, tail.size) &&
                    span_equal(buf_span(&copy->local), tail);
    for (uint32_t i = 0; is_equal && i < copy->value.count; i++) {
        struct piece piece = get_piece(copy, i);
        if (!may_go_on(copy)) {
            return false;
        }
        is_equal = piece.is_hole ? has_zeroes(copy, &piece)
                                 : read_checked(copy, &piece) || (i + 1 == copy->value.count &&
                                                                  has_fetched_bytes(copy, &piece));
    }
    return is_equal;
}

bool large_copy_is_equal(struct large_copy *copy)
{
    bool is_equal = seems_equal(copy);
    copy->expected_end = 0;
    for (uint32_t i = 0; is_equal && i < copy->value.count; i++) {
        struct piece piece = get_piece(copy, i);
        is_equal = piece.is_hole || piece.is_shared ||
                   (may_go_on(copy) && has_fetched_bytes(copy, &piece));
    }
    return is_equal;
}

/* --- Writing */

static bool write_at(int fd, uint64_t offset, struct span bytes)
{
    return lseek(fd, (off_t)offset, SEEK_SET) >= 0 && local_file_write(fd, bytes);
}

static bool write_piece(struct large_copy *copy, int fd, const struct piece *piece)
{
    if (piece->is_shared && read_checked(copy, piece)) {
        return write_at(fd, piece->offset, buf_span(&copy->local));
    }
    return fetch(copy, piece) && write_at(fd, piece->offset, buf_span(&copy->fetched));
}

/* Finds a lack of room before anything is fetched, which each retry would otherwise fetch again. A
 * file system that cannot reserve room reports its lack at a write. */
static bool reserve_room(const struct large_copy *copy, int fd)
{
    for (uint32_t i = 0; i < copy->value.count;) {
        uint64_t offset = get_piece(copy, i).offset, size = 0;
        for (; i < copy->value.count && !get_piece(copy, i).is_hole; i++) {
            size += get_piece(copy, i).size;
        }
        if (size == 0) {
            i++;
        } else if (fallocate(fd, FALLOC_FL_KEEP_SIZE, (off_t)offset, (off_t)size) != 0) {
            return !local_file_lacks_room(errno);
        }
    }
    return true;
}

bool large_copy_write(struct large_copy *copy, int fd)
{
    const struct reference *value = &copy->value;
    if (!reserve_room(copy, fd)) {
        return false;
    }
    copy->expected_end = 0;
    for (uint32_t i = 0; i < value->count; i++) {
        struct piece piece = get_piece(copy, i);
        if (!may_go_on(copy) || (!piece.is_hole && !write_piece(copy, fd, &piece))) {
            return false;
        }
    }
    return write_at(fd, value->size - value->tail.size, value->tail) &&
           ftruncate(fd, (off_t)value->size) == 0;
}
