/* Who uses the gateway, and their shares of it (base/share/share.h). A *caller* is a connection
 * together with the principal of its requests. It lasts until the connection has closed and its
 * exchanges have ended, or until the principal is closed.
 *
 * The gateway's shares are per principal, because only the nodes know users. When a principal comes
 * near a limit, the gateway asks the cluster for its user's name and rights. Until the answer
 * arrives, the principal may use the reserve.
 *
 * callers_list runs on the node's thread. So the list is changed only under its mutex, and the
 * counts that it shows are atomic. Everything else belongs to the gateway's thread. */
#ifndef DOOR_CALLERS_H
#define DOOR_CALLERS_H

#include <stdbool.h>

#include "base/gateway_client.h"

struct callers;
struct door_conn;
struct door_principal;
struct exchange;

struct callers *callers_new(void);
void callers_free(struct callers *callers);

/* Checks the shares for an exchange that has its principal, if it needs one, and counts it. Returns
 * false after sending an error. */
bool callers_enter(struct exchange *exchange);
/* Counts the exchange as a watch until it leaves. */
void callers_note_watch(struct exchange *exchange);
void callers_leave(struct exchange *exchange);

/* Call before a connection, or a principal that has no exchanges, is freed. */
void callers_forget_conn(struct door_conn *conn);
void callers_forget_principal(struct door_principal *principal);

/* Any thread may call this. */
void callers_list(struct callers *callers, gateway_client_visitor visit, void *arg);

#endif
