/* Resolves host names without blocking the caller. See resolver.h.
 *
 * getaddrinfo blocks while it waits for name servers (by default 5 s for each, twice) and cannot be
 * interrupted. But cairn.h guarantees that no call outlasts its timeout and that event-driven calls
 * never block. The library must also suit programs that cannot tolerate threads, because a signal
 * could reach the wrong thread or two threads could touch the same data. So each lookup runs in a
 * thread that can cause neither problem. It blocks all signals, owns a copy of the name and one end
 * of a socket pair, sends the result there, and exits. Numeric addresses and cached names need no
 * thread.
 *
 * These alternatives were rejected:
 * - A child process: the program would get its SIGCHLD or reap it instead of its own child, and
 *   forking a PostgreSQL backend copies the page tables of all its shared memory.
 * - getaddrinfo_a: it also uses threads, and they stay alive.
 * - A DNS library: it ignores the other sources in nsswitch.conf (mDNS, the local host name,
 *   containers), and Cairn must find every name that ping finds.
 *
 * An address is cached for as long as it works. After LOOKUP_FRESH_US, or after a failed
 * connection, the name is looked up again while the old addresses stay in use. So a node that moved
 * is found one attempt later, and a dead name server does not affect a client that has the
 * address. */
#include "client/transport/resolver.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <pthread.h>
#include <resolv.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/mem.h"

enum {
    LOOKUP_FRESH_US = 60 * 1000 * 1000,
    LOOKUP_AGAIN_US = 1000 * 1000, /* least time between two lookups of one name */
    LOOKUP_HOSTS_MAX = 4 * LIMIT_NODES,
    HOST_BYTES = 256,
};

/* The input of a lookup thread, which owns and frees it. */
struct question {
    char name[HOST_BYTES];
    int fd;
};

struct answer {
    int code; /* EAI_… */
    size_t count;
    struct address addresses[RESOLVER_ADDRESSES_MAX];
};

/* --- Asking the system */

static void answer_add(struct answer *answer, const struct sockaddr *from)
{
    struct address *address = &answer->addresses[answer->count];
    if (from->sa_family == AF_INET) {
        memcpy(address->bytes, &((const struct sockaddr_in *)from)->sin_addr, 4);
    } else if (from->sa_family == AF_INET6) {
        const struct sockaddr_in6 *six = (const struct sockaddr_in6 *)from;
        memcpy(address->bytes, &six->sin6_addr, 16);
        address->scope = six->sin6_scope_id;
    } else {
        return;
    }
    address->family = from->sa_family;
    answer->count++;
}

/* AI_ADDRCONFIG is not set: a machine with only loopback has no "configured" address, and could not
 * resolve its own name. */
static void ask_system(const char *name, int flags, struct answer *out)
{
    struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = flags };
    struct addrinfo *found = NULL;
    memset(out, 0, sizeof *out);
    out->code = getaddrinfo(name, NULL, &hints, &found);
    if (out->code) {
        return;
    }
    for (const struct addrinfo *at = found; at && out->count < RESOLVER_ADDRESSES_MAX;
         at = at->ai_next) {
        answer_add(out, at->ai_addr);
    }
    freeaddrinfo(found);
}

/* The system waits 5 s for a name server before it asks the next, which is a call's whole default
 * timeout. So each server first gets one second, and the configured time only if none answers. */
static void ask_servers(const char *name, struct answer *out)
{
    if (res_init() == 0 && _res.nscount > 1 && _res.retrans > 1) {
        int timeout_s = _res.retrans, attempts = _res.retry; /* _res belongs to this thread */
        _res.retrans = _res.retry = 1;
        ask_system(name, 0, out);
        if (out->code != EAI_AGAIN) {
            return;
        }
        _res.retrans = timeout_s;
        _res.retry = attempts;
    }
    ask_system(name, 0, out);
}

static void *question_main(void *arg)
{
    struct question *question = arg;
    struct answer answer;
    ask_servers(question->name, &answer);
    /* The other end may have been closed already. */
    send(question->fd, &answer, sizeof answer, MSG_NOSIGNAL);
    close(question->fd);
    mem_free(question);
    return NULL;
}

static bool question_start(struct question *question)
{
    pthread_attr_t attributes;
    pthread_t thread;
    sigset_t all;
    sigfillset(&all);
    if (pthread_attr_init(&attributes)) {
        return false;
    }
    bool is_started = pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED) == 0 &&
                      pthread_attr_setsigmask_np(&attributes, &all) == 0 &&
                      pthread_create(&thread, &attributes, question_main, question) == 0;
    pthread_attr_destroy(&attributes);
    return is_started;
}

static void host_ask(struct host *host, uint64_t now_us)
{
    int pair[2];
    struct question *question = MEM_TRY_NEW(NULL, struct question);
    host->trouble = "cannot look up the host name: out of memory or file descriptors";
    if (!question || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair)) {
        mem_free(question);
        return;
    }
    strcpy(question->name, host->name); /* host_new has checked the size */
    question->fd = pair[1];
    if (!question_start(question)) {
        host->trouble = "cannot start a thread to look up the host name";
        close(pair[0]);
        close(pair[1]);
        mem_free(question);
        return;
    }
    host->fd = pair[0];
    host->asked_us = now_us;
    host->was_refused = false;
    host->trouble = NULL;
}

static const char *code_text(int code)
{
    return code == EAI_NONAME || code == EAI_NODATA || code == 0 ? "no such host"
           : code == EAI_AGAIN                                   ? "the name server does not answer"
                                                                 : "cannot look up the host name";
}

static void host_learn(struct host *host, const struct answer *answer)
{
    if (answer->count > 0) {
        memcpy(host->addresses, answer->addresses, sizeof host->addresses);
        host->count = answer->count;
        host->best = 0;
        host->trouble = NULL;
    } else {
        host->trouble = code_text(answer->code);
    }
}

void resolver_take(struct host *host)
{
    struct answer answer = { .code = EAI_SYSTEM };
    if (recv(host->fd, &answer, sizeof answer, MSG_DONTWAIT) != sizeof answer) {
        answer = (struct answer){ .code = EAI_SYSTEM };
    }
    close(host->fd);
    host->fd = -1;
    host_learn(host, &answer);
}

void resolver_doubt(struct host *host)
{
    host->was_refused = true;
}

/* --- The table */

void resolver_init(struct resolver *resolver)
{
    list_init(&resolver->hosts);
    resolver->count = 0;
}

static void host_free(struct resolver *resolver, struct host *host)
{
    list_remove(&host->node);
    resolver->count--;
    if (host->fd >= 0) {
        close(host->fd);
    }
    mem_free(host->name);
    mem_free(host);
}

void resolver_fini(struct resolver *resolver)
{
    while (!list_is_empty(&resolver->hosts)) {
        host_free(resolver, container_of(resolver->hosts.next, struct host, node));
    }
}

void resolver_abandon(struct resolver *resolver)
{
    LIST_FOR(node, &resolver->hosts)
    {
        struct host *host = container_of(node, struct host, node);
        if (host->fd >= 0) {
            close(host->fd);
            host->fd = -1;
        }
    }
}

/* Evicts one unused host if the table is full. Nodes may come and go under new names for years. */
static void lookup_make_room(struct resolver *resolver)
{
    LIST_FOR(node, &resolver->hosts)
    {
        struct host *host = container_of(node, struct host, node);
        if (resolver->count >= LOOKUP_HOSTS_MAX && host->users == 0 && host->fd < 0) {
            host_free(resolver, host);
            return;
        }
    }
}

static struct host *host_new(struct resolver *resolver, const char *name)
{
    size_t size = strlen(name) + 1;
    struct host *host = MEM_TRY_NEW(NULL, struct host);
    char *copy = mem_try_alloc(NULL, size);
    if (!host || !copy) {
        mem_free(host);
        mem_free(copy);
        return NULL;
    }
    host->name = memcpy(copy, name, size);
    host->fd = -1;
    struct answer answer;
    ask_system(name, AI_NUMERICHOST, &answer);
    host->is_numeric = answer.count > 0;
    if (host->is_numeric || size > HOST_BYTES) {
        host_learn(host, &answer);
        host->is_numeric = true;
    }
    list_append(&resolver->hosts, &host->node);
    resolver->count++;
    return host;
}

struct host *resolver_find(struct resolver *resolver, const char *name, uint64_t now_us,
                           bool *is_asked)
{
    struct host *host = NULL;
    LIST_FOR(node, &resolver->hosts)
    {
        struct host *one = container_of(node, struct host, node);
        host = strcmp(one->name, name) == 0 ? one : host;
    }
    *is_asked = false;
    if (!host) {
        lookup_make_room(resolver);
        host = host_new(resolver, name);
    }
    if (!host || host->is_numeric || host->fd >= 0) {
        return host;
    }
    uint64_t age_us = now_us - host->asked_us;
    if (host->count == 0 || age_us > LOOKUP_FRESH_US ||
        (host->was_refused && age_us > LOOKUP_AGAIN_US)) {
        host_ask(host, now_us);
        *is_asked = host->fd >= 0;
    }
    return host;
}

struct host *resolver_find_fd(const struct resolver *resolver, int fd)
{
    LIST_FOR(node, &resolver->hosts)
    {
        struct host *host = container_of(node, struct host, node);
        if (host->fd == fd) {
            return host;
        }
    }
    return NULL;
}

bool address_is_loopback(const struct address *address)
{
    static const uint8_t six[16] = { [15] = 1 };
    return address->family == AF_INET ? address->bytes[0] == 127
                                      : memcmp(address->bytes, six, sizeof six) == 0;
}

socklen_t address_pack(const struct address *address, uint16_t port, struct sockaddr_storage *out)
{
    memset(out, 0, sizeof *out);
    if (address->family == AF_INET) {
        struct sockaddr_in *four = (struct sockaddr_in *)out;
        four->sin_family = AF_INET;
        four->sin_port = htons(port);
        memcpy(&four->sin_addr, address->bytes, 4);
        return sizeof *four;
    }
    struct sockaddr_in6 *six = (struct sockaddr_in6 *)out;
    six->sin6_family = AF_INET6;
    six->sin6_port = htons(port);
    six->sin6_scope_id = address->scope;
    memcpy(&six->sin6_addr, address->bytes, 16);
    return sizeof *six;
}
