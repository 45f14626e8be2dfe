/* Negotiates the kernel features that libfuse does not support. */
#ifndef FUSE_HANDSHAKE_H
#define FUSE_HANDSHAKE_H

struct fuse_session;

/* Call this after mounting and before the session's first message. The session's user data must be
 * a struct mount, in which the handshake sets maps_direct. Returns 0 or a negative errno. */
int handshake_extend(struct fuse_session *session);

#endif
