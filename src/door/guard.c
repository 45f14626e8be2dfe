/* Checks the Host and Origin headers and the client certificate, and speaks CORS. See guard.h. */
#include "door/guard.h"

#include "door/door_private.h"
#include "door/http/http_text.h"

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

/* Returns true if the text can be repeated in a response header. */
static bool is_printable(struct span text)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] < ' ' || text.data[i] > '~') {
            return false;
        }
    }
    return true;
}

void guard_note_origin(struct exchange *exchange)
{
    const char *names = exchange->door->config.names;
    struct span origin = names && *names ? exchange_field(exchange, "origin") : (struct span){ 0 };

    if (origin.data && is_printable(origin) && is_listed(host_of(authority_of(origin)), names)) {
        exchange->listed_origin = origin;
    }
}

bool guard_is_preflight(const struct exchange *exchange)
{
    return exchange->method == EXCHANGE_OPTIONS && exchange->listed_origin.data &&
           exchange_field(exchange, "access-control-request-method").data;
}

/* Everything is allowed, so that the page sees the real request's own 404 or 405. */
void guard_answer_preflight(struct exchange *exchange)
{
    struct span headers = exchange_field(exchange, "access-control-request-headers");

    exchange_head(exchange, "access-control-allow-methods", "GET, HEAD, PUT, POST, DELETE");
    if (headers.size && is_printable(headers)) {
        exchange_head(exchange, "access-control-allow-headers", "%.*s", (int)headers.size,
                      (const char *)headers.data);
    }
    exchange_head(exchange, "access-control-max-age", "600");
    exchange_answer(exchange, 204);
}

void guard_add_cors(struct exchange *exchange)
{
    const char *names = exchange->door->config.names;
    struct span origin = exchange->listed_origin;

    if (names && *names) { /* also without Origin, or a cache may give that response to a page */
        exchange_head(exchange, "vary", "origin");
    }
    if (!origin.data) {
        return;
    }
    exchange_head(exchange, "access-control-allow-origin", "%.*s", (int)origin.size,
                  (const char *)origin.data);
    /* Without this, a page could not use the client certificate that --http-tls requires. */
    exchange_head(exchange, "access-control-allow-credentials", "true");
    exchange_head(exchange, "access-control-expose-headers",
                  "accept-ranges, allow, cairn-at, cairn-outcome, cairn-staleness-ms, "
                  "content-range, date, etag, retry-after, www-authenticate");
}

bool guard_lacks_certificate(const struct exchange *exchange)
{
    struct door *door = exchange->door;
    struct env_identity identity;

    return door->config.requires_certificate &&
           !(exchange->carrier && env_conn_identity(door->env, exchange->raw, &identity));
}

bool guard_admit_client(struct exchange *exchange)
{
    if (!guard_lacks_certificate(exchange)) {
        return true;
    }
    if (!exchange->door->config.accepts_tokens) {
        exchange_fail(
            exchange, ERR_UNAUTHENTICATED,
            "this port requires a client certificate, even with a token (--http-tls without "
            "--http-tokens); only /healthz, /readyz and gRPC health are served without one");
        return false;
    }
    if (!exchange_field(exchange, "authorization").data) {
        exchange_fail(exchange, ERR_UNAUTHENTICATED,
                      "this port requires a user's token or a client certificate; only /healthz, "
                      "/readyz and gRPC health are served without one");
        return false;
    }
    exchange->is_token_only = true;
    return true;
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
    if (!is_own && !exchange->listed_origin.data) {
        exchange_refuse(exchange, 403,
                        "cross-site request from %.*s is not allowed; to allow it, "
                        "add its host name to cairnd's --http-names",
                        (int)(origin.size < 256 ? origin.size : 256), (const char *)origin.data);
        return false;
    }
    return true;
}
