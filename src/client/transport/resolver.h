/* Host names to addresses, off the caller's path. One table for each set of sockets (sockets.c): what was found is kept, so that a
 * name server is waited for once, and by nobody but the connections that need its answer. */
#ifndef CLIENT_RESOLVER_H
#define CLIENT_RESOLVER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>

#include "base/list.h"

enum { RESOLVER_ADDRESSES_MAX = 8 };

struct address {
    sa_family_t family; /* AF_INET, AF_INET6 */
    uint32_t scope;
    uint8_t bytes[16];
};

struct host {
    struct list node; /* in the table */
    char *name;
    struct address addresses[RESOLVER_ADDRESSES_MAX]; /* in getaddrinfo's order */
    size_t count;
    size_t best;         /* the one that was connected last */
    const char *trouble; /* why there are none, static; NULL: not known yet */
    bool is_numeric, was_refused;
    int fd; /* becomes readable when an answer is there; -1: none is under way */
    uint64_t asked_us;
    uint32_t users; /* who hold on to it: the caller's to count */
};

struct resolver {
    struct list hosts;
    size_t count;
};

void resolver_init(struct resolver *resolver);
/* Answers that are under way are not waited for. */
void resolver_fini(struct resolver *resolver);
/* The host of this name or number, the table's. While `count` is 0 and `fd` is not -1, its addresses are still to come. *is_asked:
 * fd is new, and to be watched. NULL: there is no memory. */
struct host *resolver_find(struct resolver *resolver, const char *name, uint64_t now_us, bool *is_asked);
/* The host whose fd this is; NULL: none. */
struct host *resolver_find_fd(const struct resolver *resolver, int fd);
/* fd was readable: takes the answer and closes it. What an earlier one said stays when this one has nothing. */
void resolver_take(struct host *host);
/* None of its addresses could be connected: they may have changed. */
void resolver_doubt(struct host *host);

bool address_is_loopback(const struct address *address);
/* Fills a socket address; returns its size. */
socklen_t address_pack(const struct address *address, uint16_t port, struct sockaddr_storage *out);

#endif
