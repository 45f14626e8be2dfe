/* The client library's status codes as errno values. */
#ifndef FUSE_ERRORS_H
#define FUSE_ERRORS_H

#include <stdbool.h>

int data_errno(int code);
/* Whether the errno is that of a quota or a full store, which refuse only what grows. */
bool error_lacks_room(int error);

#endif
