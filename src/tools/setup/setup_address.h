/* Names and addresses of nodes, and what this machine can do with an address. An address is
 * HOST:PORT, or [IPV6]:PORT. No function here sends a packet, except to resolve a name. */
#ifndef TOOLS_SETUP_ADDRESS_H
#define TOOLS_SETUP_ADDRESS_H

#include "base/err.h"

enum { ADDRESS_BYTES = 256 };

/* Whether cairnd accepts the name, and it is safe as the name of a directory. */
bool setup_is_node_name(const char *name);
bool setup_address_is_valid(const char *address);
/* The same for one or more addresses with commas between them. */
bool setup_address_is_list(const char *list);
/* Adds port 7400 to a host without one. Returns false unless others could connect to the result. */
bool setup_address_complete(const char *text, char out[ADDRESS_BYTES]);
/* Judges the text alone, as cairnd does. */
bool setup_address_is_loopback(const char *address);
const char *setup_address_port(const char *address);

/* These return 0, or ERR_FAILED with the cause. */

int setup_address_check_resolves(const char *address, struct err *err);
/* Checks that the host is this machine, and writes the address on which a node should listen. */
int setup_address_check_local(const char *address, char listen[ADDRESS_BYTES], struct err *err);
/* Checks that a program could listen on the address now. */
int setup_address_check_free(const char *address, struct err *err);

#endif
