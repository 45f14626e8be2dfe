/* The client library's status codes as errno values. */
#ifndef FUSE_ERRORS_H
#define FUSE_ERRORS_H

int data_errno(int code);

#endif
