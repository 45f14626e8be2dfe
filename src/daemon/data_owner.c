/* See data_owner.h. It changes the thread's file system user and group (setfsuid(2)). Unlike a
 * chown after each creation, that also covers the files that LMDB creates, and a crash leaves
 * nothing behind that belongs to root. Unlike setuid, it still lets root read a private key that
 * only root may read, and recover directories of several owners in one run. */
#include "daemon/data_owner.h"

#include <libgen.h>
#include <linux/capability.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/mem.h"

/* Sets *out to the status of `path`, or of the nearest directory above it that exists. */
static bool stat_nearest(const char *path, struct stat *out)
{
    char *copy = mem_strdup(path);
    char *at = copy;
    bool is_found;

    while (!(is_found = stat(at, out) == 0) && strcmp(at, ".") != 0 && strcmp(at, "/") != 0) {
        at = dirname(at);
    }
    mem_free(copy);
    return is_found;
}

static void find_owner(const char *path, uid_t *user, gid_t *group)
{
    char *identity = mem_printf("%s/identity", path);
    struct stat found;
    bool is_foreign = (stat_nearest(path, &found) && found.st_uid != 0) ||
                      (stat(identity, &found) == 0 && found.st_uid != 0);

    *user = is_foreign ? found.st_uid : 0;
    *group = is_foreign ? found.st_gid : getegid();
    mem_free(identity);
}

/* When the file system user changes, the kernel turns off core files and the capabilities that
 * override file permissions. This puts both back. Returns false if the change was refused. */
static bool set_file_system_user(uid_t user, gid_t group)
{
    struct __user_cap_header_struct header = { .version = _LINUX_CAPABILITY_VERSION_3 };
    struct __user_cap_data_struct capabilities[_LINUX_CAPABILITY_U32S_3];
    int dumpable = prctl(PR_GET_DUMPABLE);

    if (syscall(SYS_capget, &header, capabilities) != 0) {
        return false;
    }
    setfsgid(group);
    setfsuid(user);
    prctl(PR_SET_DUMPABLE, dumpable);
    /* setfsuid reports no errors, but returns the current user when given an invalid one. */
    return syscall(SYS_capset, &header, capabilities) == 0 && (uid_t)setfsuid((uid_t)-1) == user;
}

int data_owner_adopt(const char *path, uid_t *owner, struct err *err)
{
    gid_t group;

    *owner = geteuid();
    if (*owner != 0) {
        return 0;
    }
    find_owner(path, owner, &group);
    if (*owner == (uid_t)setfsuid((uid_t)-1) || set_file_system_user(*owner, group)) {
        return 0;
    }
    return err_set(err, ERR_DENIED,
                   "cannot create files in %s as its owner, user %u, without CAP_SETUID; before "
                   "that user starts the node, run chown -R %u on the directory",
                   path, (unsigned)*owner, (unsigned)*owner);
}
