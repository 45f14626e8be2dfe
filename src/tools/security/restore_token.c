/* See restore_token.h. */
#include "tools/security/restore_token.h"

#include <fcntl.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/mem.h"
#include "client/transport/sockets.h"

enum { TEXT_LENGTH = SECRET_TEXT_BYTES - 1 };

/* Returns NULL if the account has no home. The caller frees the result. */
static char *make_path(const char *endpoints)
{
    const char *base = getenv("XDG_STATE_HOME"), *below = "";
    if (!base || base[0] != '/') {
        base = getenv("HOME");
        below = "/.local/state";
    }
    if (!base || base[0] != '/') {
        const struct passwd *account = getpwuid(geteuid());
        base = account ? account->pw_dir : NULL;
    }
    return base ? mem_printf("%s%s/cairn/restore-%016" PRIx64 ".token", base, below,
                             hash_bytes(endpoints, strlen(endpoints)))
                : NULL;
}

/* A token that another account could have chosen or read must not become an administrator's. */
static bool is_private(int fd)
{
    struct stat file;
    return fstat(fd, &file) == 0 && file.st_uid == geteuid() && (file.st_mode & 077) == 0;
}

bool restore_token_find(struct restore_token *token, const char *endpoints)
{
    struct restore_token found = { .path = make_path(endpoints) };
    found.fd = found.path ? open(found.path, O_RDONLY | O_CLOEXEC) : -1;
    if (found.fd >= 0 && is_private(found.fd) && flock(found.fd, LOCK_SH) == 0 &&
        read(found.fd, found.text, TEXT_LENGTH) == TEXT_LENGTH) {
        *token = found;
        return true;
    }
    if (found.fd >= 0) {
        close(found.fd);
    }
    mem_free(found.path);
    return false;
}

/* The file appears whole or not at all, and never replaces that of a concurrent command. The caller
 * notices any failure when it looks for the file. */
static void save(char *path, const char *text)
{
    for (char *slash = path; (slash = strchr(slash + 1, '/'));) {
        *slash = '\0';
        (void)mkdir(path, 0700);
        *slash = '/';
    }
    char *draft = mem_printf("%s.XXXXXX", path);
    int fd = mkostemp(draft, O_CLOEXEC);
    if (fd >= 0) {
        if (write(fd, text, TEXT_LENGTH) == TEXT_LENGTH && fsync(fd) == 0) {
            (void)!link(draft, path);
        }
        close(fd);
        unlink(draft);
    }
    mem_free(draft);
}

int restore_token_create(struct restore_token *token, const char *endpoints, struct err *err)
{
    uint8_t random[SECRET_RANDOM_BYTES];
    if (sockets_random(random, sizeof random, err) != 0) {
        return err->code;
    }
    secret_text(random, token->text);
    char *path = make_path(endpoints);
    if (path) {
        save(path, token->text);
    }
    mem_free(path);
    (void)restore_token_find(token, endpoints);
    return 0;
}

bool restore_token_is_shared(const struct restore_token *token)
{
    return token->path && flock(token->fd, LOCK_EX | LOCK_NB) != 0;
}

void restore_token_close(struct restore_token *token, bool is_spent)
{
    if (token->path) {
        if (is_spent && !restore_token_is_shared(token)) {
            unlink(token->path);
        }
        close(token->fd);
        mem_free(token->path);
    }
    *token = (struct restore_token){ 0 };
}
