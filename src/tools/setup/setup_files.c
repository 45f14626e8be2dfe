/* See setup_files.h. */
#include "tools/setup/setup_files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "tools/cli/ctl.h"

enum { FILE_BYTES_MAX = 1 << 20, OPEN_DIRECTORIES_MAX = 16 };

enum change_kind { CHANGE_FILE, CHANGE_DIRECTORY, CHANGE_CONTENTS };

struct file_change {
    struct file_change *older;
    enum change_kind kind;
    const char *path;
    struct account actor;
    const char *old_text; /* of a file that was replaced; else NULL */
    mode_t old_mode;
    struct account old_owner;
};

struct account setup_own_account(void)
{
    return (struct account){ geteuid(), getegid() };
}

void setup_files_init(struct setup_files *files)
{
    *files = (struct setup_files){ .actor = setup_own_account() };
}

void setup_files_fini(struct setup_files *files)
{
    arena_fini(&files->arena);
}

void setup_files_act_as(struct setup_files *files, struct account actor)
{
    setfsgid(actor.gid);
    setfsuid(actor.uid);
    files->actor = actor;
}

const char *setup_text(struct setup_files *files, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int size = vsnprintf(NULL, 0, format, args);
    va_end(args);
    CHECK(size >= 0);
    char *text = arena_alloc(&files->arena, (size_t)size + 1);
    va_start(args, format);
    vsnprintf(text, (size_t)size + 1, format, args);
    va_end(args);
    return text;
}

const char *setup_path(struct setup_files *files, const char *directory, const char *name)
{
    return setup_text(files, "%s/%s", directory, name);
}

bool setup_exists(const char *path)
{
    struct stat found;
    return lstat(path, &found) == 0;
}

static bool is_content(const char *name)
{
    return strcmp(name, ".") != 0 && strcmp(name, "..") != 0 && strcmp(name, "lost+found") != 0;
}

bool setup_is_empty(const char *directory)
{
    DIR *listing = opendir(directory);
    if (!listing) {
        return !setup_exists(directory);
    }
    const struct dirent *entry = readdir(listing);
    while (entry && !is_content(entry->d_name)) {
        entry = readdir(listing);
    }
    bool is_empty = entry == NULL;
    closedir(listing);
    return is_empty;
}

int setup_read(struct setup_files *files, const char *path, const char **text)
{
    struct stat file;
    const char *fault = NULL;
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    *text = NULL;
    if (fd < 0 || fstat(fd, &file) != 0) {
        fault = errno == ENOENT ? NULL : strerror(errno);
    } else if (!S_ISREG(file.st_mode) || file.st_size > FILE_BYTES_MAX) {
        fault = "it is not a regular file, or is too large";
    } else {
        char *bytes = arena_alloc(&files->arena, (size_t)file.st_size + 1);
        ssize_t size = read(fd, bytes, (size_t)file.st_size);
        bytes[size > 0 ? size : 0] = '\0';
        *text = bytes;
        fault = size < 0                                ? strerror(errno)
                : strlen(bytes) != (size_t)file.st_size ? "it is not text in UTF-8"
                                                        : NULL;
    }
    if (fd >= 0) {
        close(fd);
    }
    return fault ? ctl_fail(CAIRN_FAILED, "cannot read %s: %s", path, fault) : 0;
}

static void record(struct setup_files *files, struct file_change change)
{
    change.older = files->newest;
    change.actor = files->actor;
    files->newest = arena_alloc(&files->arena, sizeof change);
    *files->newest = change;
}

static const char *parent_of(struct setup_files *files, const char *path)
{
    const char *slash = strrchr(path, '/');
    CHECK(slash);
    return slash == path ? "/" : setup_text(files, "%.*s", (int)(slash - path), path);
}

/* A file system that cannot sync a directory is no reason to fail. */
static void sync_parent(struct setup_files *files, const char *path)
{
    int fd = open(parent_of(files, path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0) {
        fsync(fd);
        close(fd);
    }
}

static bool write_all(int fd, const char *text)
{
    for (size_t left = strlen(text); left > 0;) {
        ssize_t size = write(fd, text, left);
        if (size < 0) {
            return false;
        }
        text += size;
        left -= (size_t)size;
    }
    return true;
}

/* Returns 0 or an errno. */
static int replace(struct setup_files *files, const char *path, const char *text, mode_t mode,
                   const struct account *owner)
{
    char *temporary = mem_printf("%s.XXXXXX", path);
    int fd = mkostemp(temporary, O_CLOEXEC);
    bool is_done =
        fd >= 0 && fchmod(fd, mode) == 0 &&
        (!owner || owner->uid == files->actor.uid || fchown(fd, owner->uid, owner->gid) == 0) &&
        write_all(fd, text) && fsync(fd) == 0 && rename(temporary, path) == 0;
    int error = is_done ? 0 : errno;
    if (fd >= 0) {
        close(fd);
    }
    if (is_done) {
        sync_parent(files, path);
    } else if (fd >= 0) {
        unlink(temporary);
    }
    mem_free(temporary);
    return error;
}

int setup_write(struct setup_files *files, const char *path, const char *text, mode_t mode,
                const struct account *owner)
{
    struct file_change change = { .kind = CHANGE_FILE, .path = path };
    struct stat old;
    int exit_code = setup_read(files, path, &change.old_text);
    if (exit_code || (change.old_text && strcmp(change.old_text, text) == 0)) {
        return exit_code;
    }
    if (change.old_text && stat(path, &old) == 0) {
        change.old_mode = old.st_mode & ALLPERMS;
        change.old_owner = (struct account){ old.st_uid, old.st_gid };
    }
    int error = replace(files, path, text, mode, owner);
    if (error) {
        return ctl_fail(CAIRN_FAILED, "cannot write %s: %s", path, strerror(error));
    }
    record(files, change);
    return 0;
}

int setup_make_directory(struct setup_files *files, const char *path, mode_t mode)
{
    CHECK(path[0] == '/');
    for (const char *end = path; *end;) {
        end += 1 + strcspn(end + 1, "/");
        const char *part = setup_text(files, "%.*s", (int)(end - path), path);
        mode_t mask = umask(0); /* the service's user must get through, whatever the umask is */
        int error = setup_exists(part) ? EEXIST : mkdir(part, *end ? 0755 : mode) ? errno : 0;
        umask(mask);
        if (error == 0) {
            record(files, (struct file_change){ .kind = CHANGE_DIRECTORY, .path = part });
            sync_parent(files, part);
        } else if (error != EEXIST) {
            return ctl_fail(CAIRN_FAILED, "cannot create the directory %s: %s", part,
                            strerror(error));
        }
    }
    return 0;
}

int setup_make_data_directory(struct setup_files *files, const char *path, struct account owner)
{
    bool is_new = !setup_exists(path);
    int exit_code = setup_make_directory(files, path, 0750);
    if (exit_code) {
        return exit_code;
    }
    if (is_new && owner.uid != files->actor.uid && lchown(path, owner.uid, owner.gid) != 0) {
        return ctl_fail(CAIRN_FAILED, "cannot change the owner of %s: %s", path, strerror(errno));
    }
    if (setup_is_empty(path)) {
        record(files, (struct file_change){ .kind = CHANGE_CONTENTS, .path = path });
        files->newest->actor = owner;
    }
    return 0;
}

static int remove_content(const char *path, const struct stat *file, int type, struct FTW *walk)
{
    if (walk->level > 0 && !strstr(path, "/lost+found")) {
        remove(path);
    }
    return 0;
}

/* Returns 0 or an errno. */
static int take_back(struct setup_files *files, const struct file_change *change)
{
    if (change->kind == CHANGE_CONTENTS) {
        /* No FTW_MOUNT: on overlayfs, a file has another device number than its directory. */
        nftw(setup_path(files, change->path, "."), remove_content, OPEN_DIRECTORIES_MAX,
             FTW_DEPTH | FTW_PHYS);
        return setup_is_empty(change->path) ? 0 : ENOTEMPTY;
    }
    if (change->old_text) {
        return replace(files, change->path, change->old_text, change->old_mode, &change->old_owner);
    }
    return remove(change->path) == 0 || errno == ENOENT ? 0 : errno;
}

void setup_files_undo(struct setup_files *files)
{
    for (; files->newest; files->newest = files->newest->older) {
        setup_files_act_as(files, files->newest->actor);
        int error = take_back(files, files->newest);
        if (error) {
            ctl_warn("cannot take back the change of %s: %s", files->newest->path, strerror(error));
        }
    }
    setup_files_act_as(files, setup_own_account());
}

void setup_files_keep(struct setup_files *files)
{
    files->newest = NULL;
}
