/* Checks the Host and Origin headers and the client certificate. See guard.h. */
#include "door/guard.h"

#include "door/door_private.h"
#include "door/http_text.h"

/* Returns the host part of "HOST:PORT", "HOST", "[V6]:PORT" or "[V6]". */
static struct span host_of(struct span authority)
{
    const uint8_t *end;

    if (authority.size && authority.data[0] == '[') {
        end = memchr(authority.data, ']', authority.size);
        return end ? span_of(authority.data, (size_t)(end - authority.data) + 1) : authority;
    }
    end = authority.size ? memchr(authority.data, ':', authority.size) : NULL;
    return end ? span_of(authority.data, (size_t)(end - authority.data)) : authority;
}

/* Returns true for an IP address: digits and dots, or [V6]. Text such as 1.2.3 also passes, which
 * is safe because a browser would not resolve it through DNS. */
static bool is_number(struct span host)
{
    for (size_t i = 0; host.size && host.data[0] != '[' && i < host.size; i++) {
        if (host.data[i] != '.' && (host.data[i] < '0' || host.data[i] > '9')) {
            return false;
        }
    }
    return host.size > 0;
}

static bool is_loopback(struct span host)
{
    static const char tail[] = ".localhost";
    size_t size = sizeof tail - 1;

    return http_text_equal(host, "localhost") || http_text_equal(host, "[::1]") ||
           (host.size > size &&
            http_text_equal(span_of(host.data + host.size - size, size), tail)) ||
           (is_number(host) && host.size > 4 && memcmp(host.data, "127.", 4) == 0);
}

static bool is_listed(struct span host, const char *names)
{
    while (names && *names) {
        size_t size = strcspn(names, ",");
        struct span name = http_text_trim(span_of(names, size));
        char text[256];
        if (name.size && name.size < sizeof text) {
            memcpy(text, name.data, name.size);
            text[name.size] = '\0';
            if (http_text_equal(host, text)) {
                return true;
            }
        }
        names += size + (names[size] == ',');
    }
    return false;
}

/* Returns true if "HOST[:PORT]" has the same host as `address`, which may be NULL. */
static bool has_host_of(struct span authority, const char *address)
{
    struct span host = host_of(authority), own = host_of(span_of_string(address ? address : ""));

    return own.size > 0 && host.size == own.size &&
           strncasecmp((const char *)host.data, (const char *)own.data, own.size) == 0;
}

bool guard_knows_host(struct span authority, const char *listen, const char *names)
{
    struct span host = host_of(authority), own = host_of(span_of_string(listen));
    bool is_everywhere = http_text_equal(own, "0.0.0.0") || http_text_equal(own, "[::]");

    return is_loopback(host) || is_listed(host, names) ||
           (is_everywhere ? is_number(host) : has_host_of(authority, listen));
}

/* Strips the scheme from "http://HOST:PORT". The origin "null" is returned unchanged. */
static struct span authority_of(struct span origin)
{
    const uint8_t *mark = memmem(origin.data, origin.size, "://", 3);
    size_t before = mark ? (size_t)(mark - origin.data) + 3 : 0;

    return span_of(origin.data + before, origin.size - before);
}

bool guard_lacks_certificate(const struct exchange *exchange)
{
    struct door *door = exchange->door;
    struct env_identity identity;

    return door->config.requires_certificate &&
           !(exchange->carrier && env_conn_identity(door->env, exchange->raw, &identity));
}

bool guard_admit(struct exchange *exchange)
{
    const struct door_config *config = &exchange->door->config;
    struct span host = exchange_field(exchange, "host"),
                origin = exchange_field(exchange, "origin");
    size_t hosts = exchange_field_count(exchange, "host");

    if (hosts > 1) {
        exchange_refuse(exchange, 400,
                        "the request has %zu Host headers; only one is "
                        "allowed",
                        hosts);
        return false;
    }
    /* Browsers always send Host, so a request without it needs no check. */
    if (hosts && !has_host_of(host, config->advertise) &&
        !guard_knows_host(host, config->listen, config->names)) {
        exchange_refuse(exchange, 403,
                        "host name %.*s is not allowed on this node; to allow it, add it to "
                        "cairnd's --http-names",
                        (int)(host.size < 256 ? host.size : 256), (const char *)host.data);
        return false;
    }
    if (!origin.data) {
        return true;
    }
    struct span from = authority_of(origin);
    bool is_own = hosts && from.size == host.size &&
                  strncasecmp((const char *)from.data, (const char *)host.data, host.size) == 0;
    if (!is_own && !is_listed(host_of(from), config->names)) {
        exchange_refuse(exchange, 403,
                        "cross-site request from %.*s is not allowed; to allow it, "
                        "add its host name to cairnd's --http-names",
                        (int)(origin.size < 256 ? origin.size : 256), (const char *)origin.data);
        return false;
    }
    return true;
}
