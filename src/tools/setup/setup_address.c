/* See setup_address.h. An address is this machine's if a socket can be bound to it. */
#include "tools/setup/setup_address.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/units.h"
#include "wire/tls_certificate.h"

static const char name_characters[] =
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";

static bool is_word(const char *text)
{
    return text[0] && text[0] != '.' && text[0] != '-' && !text[strspn(text, name_characters)];
}

static bool is_ipv6(const char *host)
{
    struct in6_addr number;
    return inet_pton(AF_INET6, host, &number) == 1;
}

bool setup_is_node_name(const char *name)
{
    return is_word(name) && strlen(name) <= LIMIT_NAME_BYTES;
}

bool setup_address_is_valid(const char *address)
{
    char host[TLS_HOST_BYTES];
    const char *colon = strrchr(address, ':');
    uint64_t port;
    if (!colon || colon == address || strlen(address) >= ADDRESS_BYTES ||
        colon[1 + strspn(colon + 1, "0123456789")] || !units_parse_number(colon + 1, &port) ||
        port < 1 || port > UINT16_MAX) {
        return false;
    }
    tls_host_of(address, host);
    return address[0] == '[' ? colon[-1] == ']' && is_ipv6(host) : is_word(host);
}

bool setup_address_is_list(const char *list)
{
    for (;;) {
        char address[ADDRESS_BYTES + 1];
        size_t size = strcspn(list, ",");
        snprintf(address, sizeof address, "%.*s", (int)size, list);
        if (!setup_address_is_valid(address)) {
            return false;
        }
        if (!list[size]) {
            return true;
        }
        list += size + 1;
    }
}

bool setup_address_complete(const char *text, char out[ADDRESS_BYTES])
{
    const char *bracket = strrchr(text, ']');
    bool has_port = strchr(bracket ? bracket : text, ':');
    int size = is_ipv6(text) ? snprintf(out, ADDRESS_BYTES, "[%s]:7400", text)
                             : snprintf(out, ADDRESS_BYTES, "%s%s", text, has_port ? "" : ":7400");
    return size < ADDRESS_BYTES && setup_address_is_valid(out) &&
           strncmp(out, "0.0.0.0:", 8) != 0 && strncmp(out, "[::]:", 5) != 0;
}

bool setup_address_is_loopback(const char *address)
{
    return strncmp(address, "127.", 4) == 0 || strncmp(address, "localhost:", 10) == 0 ||
           strncmp(address, "[::1]:", 6) == 0;
}

const char *setup_address_port(const char *address)
{
    return strrchr(address, ':') + 1;
}

static int resolve(const char *address, const char *port, struct addrinfo **out, struct err *err)
{
    char host[TLS_HOST_BYTES];
    tls_host_of(address, host);
    int error = getaddrinfo(host, port, &(struct addrinfo){ .ai_socktype = SOCK_STREAM }, out);
    return error ? err_set(err, ERR_FAILED, "this machine cannot resolve the name %.100s: %s", host,
                           gai_strerror(error))
                 : 0;
}

/* Returns 0 or an errno. */
static int try_bind(const struct addrinfo *to)
{
    int is_on = 1;
    int fd = socket(to->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool is_bound = fd >= 0 &&
                    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &is_on, sizeof is_on) == 0 &&
                    bind(fd, to->ai_addr, to->ai_addrlen) == 0;
    int error = is_bound ? 0 : errno;
    if (fd >= 0) {
        close(fd);
    }
    return error;
}

int setup_address_check_resolves(const char *address, struct err *err)
{
    struct addrinfo *found;
    int status = resolve(address, "0", &found, err);
    if (status == 0) {
        freeaddrinfo(found);
    }
    return status;
}

int setup_address_check_local(const char *address, char listen[ADDRESS_BYTES], struct err *err)
{
    struct addrinfo *found;
    bool has_ipv4 = false;
    bool has_ipv6 = false;
    int status = resolve(address, "0", &found, err);
    if (status) {
        return status;
    }
    CHECK(found != NULL); /* getaddrinfo succeeds only with an address */
    for (const struct addrinfo *at = found; at; at = at->ai_next) {
        bool is_local = try_bind(at) == 0;
        has_ipv4 |= is_local && at->ai_family == AF_INET;
        has_ipv6 |= is_local && at->ai_family == AF_INET6;
    }
    if (!has_ipv4 && !has_ipv6) {
        char number[NI_MAXHOST] = "";
        getnameinfo(found->ai_addr, found->ai_addrlen, number, sizeof number, NULL, 0,
                    NI_NUMERICHOST);
        status = err_set(err, ERR_FAILED, "%.100s leads to %.60s, which is not this machine",
                         address, number);
    } else if (setup_address_is_loopback(address)) {
        snprintf(listen, ADDRESS_BYTES, "%s", address);
    } else {
        snprintf(listen, ADDRESS_BYTES, "%s:%s", has_ipv4 ? "0.0.0.0" : "[::]",
                 setup_address_port(address));
    }
    freeaddrinfo(found);
    return status;
}

int setup_address_check_free(const char *address, struct err *err)
{
    struct addrinfo *found;
    int status = resolve(address, setup_address_port(address), &found, err);
    if (status) {
        return status;
    }
    int error = try_bind(found);
    freeaddrinfo(found);
    return error ? err_set(err, ERR_FAILED, "cannot listen on %.100s: %s", address, strerror(error))
                 : 0;
}
