/* Which cluster a handle has reached. Not part of the public interface. */
#ifndef CLIENT_CLUSTER_IDENTITY_H
#define CLIENT_CLUSTER_IDENTITY_H

#include "client/file_access.h"

struct cluster_identity {
    char id[FILE_ACCESS_CLUSTER_BYTES]; /* in hexadecimal */
    const char *name;                   /* borrowed until the next call on the handle */
};

/* Blocks until one node has answered, so it needs neither a majority nor any grant. From then on,
 * the handle refuses the nodes of all other clusters. Returns 0, or an error whose details
 * cairn_last_error has. */
int cluster_identity_find(struct cairn *cairn, struct cluster_identity *out);

#endif
