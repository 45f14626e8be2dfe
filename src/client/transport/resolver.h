/* Asynchronous DNS resolution with a cache. Each set of sockets (sockets.c) has one resolver. A
 * name is waited for only once, and only by the connections that need it.
 *
 * sockets.c calls resolver_find before it connects, polls host->fd if a lookup is running, and then
 * calls resolver_take. A host that ends up without addresses has the reason in `trouble`, and the
 * next resolver_find tries again. The resolver may evict a host whose `users` is 0, so a caller
 * that keeps the pointer must count itself there. */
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
    size_t best;         /* index of the address that last accepted a connection */
    const char *trouble; /* why there are no addresses (static string); NULL if not known yet */
    bool is_numeric, was_refused;
    int fd; /* becomes readable when the lookup has finished; -1 if none is running */
    uint64_t asked_us;
    uint32_t users; /* reference count, maintained by the caller */
};

struct resolver {
    struct list hosts;
    size_t count;
};

void resolver_init(struct resolver *resolver);
/* Frees the table without waiting for running lookups. */
void resolver_fini(struct resolver *resolver);
/* Gives up the running lookups, and leaves their answers unread. */
void resolver_abandon(struct resolver *resolver);
/* Returns the entry for a host name or numeric address, or NULL if out of memory. The resolver owns
 * the entry. While `count` is 0 and `fd` is not -1, the lookup is still running. *is_asked is set
 * if this call started a lookup; the caller must then poll `fd`. */
struct host *resolver_find(struct resolver *resolver, const char *name, uint64_t now_us,
                           bool *is_asked);
/* Returns the host whose lookup uses `fd`, or NULL. */
struct host *resolver_find_fd(const struct resolver *resolver, int fd);
/* Reads the result and closes host->fd. Call it when that descriptor is readable. If the lookup
 * found nothing, the previous addresses are kept. */
void resolver_take(struct host *host);
/* Notes that no address of the host accepted a connection, so the name is looked up again. */
void resolver_doubt(struct host *host);

bool address_is_loopback(const struct address *address);
/* Fills a socket address; returns its size. */
socklen_t address_pack(const struct address *address, uint16_t port, struct sockaddr_storage *out);

#endif
