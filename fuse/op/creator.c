/* The kernel checks permissions when it opens a file that a lookup has found. It cannot check them
 * when the lookup found nothing, and a new file reaches the cluster only when it is closed. So two
 * processes can both create the same name, on one host or on two, and the mount has to check the
 * later one itself. */
#include "creator.h"

#include <fcntl.h>

#include "fuse/sys/caller.h"

/* `needed` has the bits for "others". */
static bool has_rights(const struct creator *creator, const struct stat *file, mode_t needed)
{
    bool is_member =
        creator->gid == file->st_gid || caller_has_group(creator->thread, file->st_gid);
    mode_t granted = file->st_mode >> (creator->uid == file->st_uid ? 6 : is_member ? 3 : 0);
    return creator->uid == 0 || (granted & needed) == needed;
}

bool creator_may_open(const struct creator *creator, const struct stat *file)
{
    /* The owner could change the mode, and may be meeting its own file after a lost reply. */
    if (creator->uid == 0 || creator->uid == file->st_uid) {
        return true;
    }
    int access = creator->flags & O_ACCMODE;
    bool writes = access != O_RDONLY || (creator->flags & O_TRUNC);
    mode_t needed = (access != O_WRONLY ? S_IROTH : 0) | (writes ? S_IWOTH : 0);
    return has_rights(creator, file, needed);
}

bool creator_may_adopt(const struct creator *creator, const struct stat *file)
{
    bool is_private = (creator->mode & (S_IRWXG | S_IRWXO)) == 0;
    return is_private ? creator->uid == file->st_uid : creator_may_open(creator, file);
}
