/* Blocking calls with which `cairn clients` lists and closes the clients of a node.
 * client_cluster.c implements them. On failure, cairn_last_error has the details. */
#ifndef CLIENT_CLIENTS_H
#define CLIENT_CLIENTS_H

#include "base/bytes.h"
#include "client/cairn.h"

/* Appends the node's clients to `list`, as a packed ClientList of client.proto. Sets *is_cut if the
 * node has left some out. */
int clients_list(struct cairn *cairn, const char *node, struct buf *list, bool *is_cut);
/* `id` is without the node's name and the colon. Returns CAIRN_NOT_FOUND if there is no such
 * client. */
int clients_close(struct cairn *cairn, const char *node, const char *id);

#endif
