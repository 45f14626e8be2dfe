/* Makes the directories of a mirror as private as their originals.
 *
 * A directory that the mirror has created gets the mode of its marker, with two exceptions. The
 * owner keeps all rights, because the mirror must change the entries. The umask applies, so a mode
 * in the cluster cannot let other accounts replace the files or the journal. Without a marker, the
 * directory keeps its mode.
 *
 * Any other directory may be /etc or a home, so its mode is never changed. If it lets in somebody
 * whom the original keeps out, its entries get the *closed bits* (privacy.h) instead. A private
 * directory above the prefix closes the mirror's root in the same way. */
#ifndef TOOLS_MIRROR_MODES_H
#define TOOLS_MIRROR_MODES_H

#include <jansson.h>
#include <stdbool.h>
#include <sys/stat.h>

struct mirror_modes {
    json_t *stored; /* path of a directory → the mode of its marker; the root's path is "" */
    mode_t umask;
};

void mirror_modes_init(struct mirror_modes *modes);
void mirror_modes_fini(struct mirror_modes *modes);
void mirror_modes_clear(struct mirror_modes *modes);

void mirror_modes_set(struct mirror_modes *modes, const char *path, mode_t mode);
void mirror_modes_forget(struct mirror_modes *modes, const char *path);

/* Returns the mode for mkdir. Call mirror_modes_apply before the directory gets an entry. */
mode_t mirror_modes_for_new(const struct mirror_modes *modes, const char *path, mode_t closed);

/* Gives an open directory its mode if `is_owned`. `closed` are the closed bits of its parent's
 * entries. Returns those of its own entries, which also make up for a mode that cannot be set. */
mode_t mirror_modes_apply(const struct mirror_modes *modes, int fd, const char *path, bool is_owned,
                          mode_t closed);

#endif
