/* See value_file.h. */
#include "tools/watch/value_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/mem.h"
#include "tools/transfer/large_copy.h"

/* Returns the descriptor of a private file without a name, or -1. */
static int open_temporary(const char *directory)
{
    char *path = mem_printf("%s/cairn-watch-XXXXXX", directory);
    int fd = mkostemp(path, O_CLOEXEC);
    if (fd >= 0) {
        unlink(path);
    }
    mem_free(path);
    return fd;
}

int value_file_fetch(struct value_file *file, struct cairn *cairn,
                     const struct cairn_change *change, struct span reference, struct err *err)
{
    const char *named = getenv("TMPDIR"), *directory = named && named[0] ? named : "/tmp";
    struct cairn_result found = { .value = (void *)(uintptr_t)reference.data,
                                  .value_size = reference.size,
                                  .meta = change->meta };
    struct large_copy copy;
    int status = large_copy_open(&copy, cairn, &found);
    int fd = status == 0 ? open_temporary(directory) : -1;
    large_copy_use_old(&copy, file->fd, buf_span(&file->reference));
    if (fd >= 0 && large_copy_write(&copy, fd)) {
        value_file_fini(file);
        file->fd = fd;
        buf_append_span(&file->reference, reference);
    } else {
        status = status ? status : copy.status;
        status = status
                     ? err_set(err, status, "%s", cairn_error(status)->text)
                     : err_set(err, ERR_IO, "cannot write a temporary file in %s: %s (set TMPDIR)",
                               directory, strerror(errno));
        if (fd >= 0) {
            close(fd);
        }
    }
    large_copy_close(&copy);
    return status;
}

void value_file_fini(struct value_file *file)
{
    if (file->fd >= 0) {
        close(file->fd);
    }
    buf_fini(&file->reference);
    file->fd = -1;
}
