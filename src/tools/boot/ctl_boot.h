/* `cairn mount` and `cairn umount`. Without --boot, they call ctl_mount and ctl_umount. */
#ifndef TOOLS_CTL_BOOT_H
#define TOOLS_CTL_BOOT_H

#include "tools/cli/ctl.h"

int ctl_boot_mount(struct ctl *ctl);
int ctl_boot_umount(struct ctl *ctl);

#endif
