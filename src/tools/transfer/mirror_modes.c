/* See mirror_modes.h. */
#include "tools/transfer/mirror_modes.h"

#include "tools/transfer/privacy.h"

void mirror_modes_init(struct mirror_modes *modes)
{
    *modes = (struct mirror_modes){ .stored = json_object(), .umask = privacy_umask() };
}

void mirror_modes_fini(struct mirror_modes *modes)
{
    json_decref(modes->stored);
}

void mirror_modes_clear(struct mirror_modes *modes)
{
    json_object_clear(modes->stored);
}

void mirror_modes_set(struct mirror_modes *modes, const char *path, mode_t mode)
{
    json_object_set_new_nocheck(modes->stored, path, json_integer(mode));
}

void mirror_modes_forget(struct mirror_modes *modes, const char *path)
{
    json_object_del(modes->stored, path);
}

static mode_t adapt(const struct mirror_modes *modes, mode_t stored)
{
    return (stored & (S_ISVTX | 0777) & ~modes->umask) | S_IRWXU;
}

/* Leaves *mode unchanged if the directory has no marker. */
static bool find_mode(const struct mirror_modes *modes, const char *path, mode_t *mode)
{
    const json_t *stored = json_object_get(modes->stored, path);
    if (!stored) {
        return false;
    }
    *mode = (mode_t)json_integer_value(stored);
    return true;
}

mode_t mirror_modes_for_new(const struct mirror_modes *modes, const char *path, mode_t closed)
{
    mode_t mode = 0777;
    find_mode(modes, path, &mode);
    return adapt(modes, mode) & ~closed;
}

mode_t mirror_modes_apply(const struct mirror_modes *modes, int fd, const char *path, bool is_owned,
                          mode_t closed)
{
    struct stat found;
    if (fstat(fd, &found) != 0) {
        return PRIVACY_ALL_CLOSED;
    }
    mode_t present = found.st_mode & 07777, wanted = present, kept_out = closed, stored;
    if (find_mode(modes, path, &stored)) {
        wanted = adapt(modes, stored);
        kept_out |= privacy_of_entering(stored);
    }
    wanted = (wanted & ~closed) | (present & S_ISGID); /* that bit selects a local group */
    if (is_owned && wanted != present && fchmod(fd, wanted) == 0) {
        present = wanted;
    }
    return kept_out & ~privacy_of_entering(present);
}
