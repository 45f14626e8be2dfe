/* See lock_ioctl.h. After its prefix, the attribute's name has the report's bytes in hexadecimal. */
#include "fsformat/lock_ioctl.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PREFIX_SIZE = sizeof LOCK_XATTR_PREFIX - 1 };

void lock_xattr_pack(const struct lock_report *report, char name[LOCK_XATTR_BYTES])
{
    memcpy(name, LOCK_XATTR_PREFIX, sizeof LOCK_XATTR_PREFIX);
    for (size_t i = 0; i < sizeof *report; i++) {
        snprintf(name + PREFIX_SIZE + 2 * i, 3, "%02x", ((const uint8_t *)report)[i]);
    }
}

bool lock_xattr_unpack(const char *name, struct lock_report *out)
{
    if (strncmp(name, LOCK_XATTR_PREFIX, PREFIX_SIZE) != 0 ||
        strspn(name + PREFIX_SIZE, "0123456789abcdef") != 2 * sizeof *out ||
        name[LOCK_XATTR_BYTES - 1] != '\0') {
        return false;
    }
    for (size_t i = 0; i < sizeof *out; i++) {
        const char *digits = name + PREFIX_SIZE + 2 * i;
        ((uint8_t *)out)[i] = (uint8_t)strtoul((char[]){ digits[0], digits[1], '\0' }, NULL, 16);
    }
    return true;
}
