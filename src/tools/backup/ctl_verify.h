/* What `cairn restore` shares with `cairn verify`. Both functions return 0, or an exit code after a message. */
#ifndef TOOLS_CTL_VERIFY_H
#define TOOLS_CTL_VERIFY_H

#include "tools/backup/backup_set.h"

/* To read only. Call backup_set_fini also after an error. */
int verify_open(struct backup_set *set, const char *folder);
/* Reads the layers at the places from `from` to `last`, and prints each trouble. codes (NULL allowed), by place: 0, or the layer's error. */
int verify_layers(const struct backup_set *set, size_t from, size_t last, int *codes);

#endif
