/* Reads and validates authentication tokens. See token_file.h. */
#include "client/transport/token_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { TOKEN_BYTES_MAX = 512 };

/* Returns whether only the owner can access the file. If root owns it, the group may also read it
 * (libpq has the same rule for key files). A pipe always counts as private. */
static bool is_private(const struct stat *stat)
{
    unsigned open = stat->st_uid == 0 ? 037 : 077;
    return S_ISFIFO(stat->st_mode) || (S_ISREG(stat->st_mode) && (stat->st_mode & open) == 0);
}

static int read_some(int fd, char *text, size_t room)
{
    size_t size = 0;
    ssize_t got;
    while (size < room && (got = read(fd, text + size, room - size)) != 0) {
        if (got < 0 && errno != EINTR) {
            return -errno;
        }
        size += got > 0 ? (size_t)got : 0;
    }
    return (int)size;
}

int token_judge(const char *token, struct err *err)
{
    for (const char *at = token; *at; at++) {
        if (*at <= ' ' || *at > '~') {
            return err_set(err, ERR_USAGE, "a token must be printable ASCII without spaces");
        }
    }
    return token[0] && strlen(token) <= TOKEN_BYTES_MAX
               ? 0
               : err_set(err, ERR_USAGE, "a token must have 1 to %d bytes", TOKEN_BYTES_MAX);
}

/* The first line that is not blank, without what editors and shells put around it: a byte order
 * mark, white space and quotes. */
static char *find_token(char *text)
{
    text += strncmp(text, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;
    text += strspn(text, " \t\r\n");
    size_t size = strcspn(text, "\r\n");
    while (size > 0 && (text[size - 1] == ' ' || text[size - 1] == '\t')) {
        size--;
    }
    if (size >= 2 && (text[0] == '"' || text[0] == '\'') && text[size - 1] == text[0]) {
        text++;
        size -= 2;
    }
    text[size] = '\0';
    return text;
}

int token_file_read(const char *path, struct buf *out, struct err *err)
{
    char text[2 * TOKEN_BYTES_MAX];
    struct stat stat;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &stat)) {
        int status = err_set(err, ERR_USAGE, "cannot open the token file %.150s: %s", path,
                             strerrordesc_np(errno));
        if (fd >= 0) {
            close(fd);
        }
        return status;
    }
    if (!is_private(&stat)) {
        close(fd);
        return err_set(
            err, ERR_USAGE,
            "%.150s: others may read this token (run chmod 600), or it is not a regular file",
            path);
    }
    int size = read_some(fd, text, sizeof text - 1);
    close(fd);
    if (size < 0) {
        return err_set(err, ERR_USAGE, "%.150s: %s", path, strerrordesc_np(-size));
    }
    text[size] = '\0';
    if (size >= 4 && memchr(text, '\0', 4)) {
        return err_set(err, ERR_USAGE, "%.150s: the token file is UTF-16; save it as UTF-8", path);
    }
    const char *token = find_token(text);
    if (token[0] == '\0') {
        return err_set(err, ERR_USAGE, "%.150s: the token file is empty", path);
    }
    int status = token_judge(token, err);
    if (status) {
        return err_prefix(err, "%.150s", path);
    }
    buf_append(out, token, strlen(token) + 1);
    return 0;
}
