/* Checks the rules that involve several options, after all options have been read. Whatever would
 * stop the node from starting should be refused here, so that --check-config reports it too.
 *
 * config_load (config.c) calls config_check last. It returns ERR_USAGE for the first broken rule,
 * and adds a warning to `config` for a setting that is only doubtful. It also fills in the defaults
 * of --name and --advertise, and removes white space from --bootstrap. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/mem.h"
#include "daemon/config_private.h"

bool config_is_loopback(const char *address)
{
    return strncmp(address, "127.", 4) == 0 || strncmp(address, "localhost:", 10) == 0 ||
           strncmp(address, "[::1]:", 6) == 0;
}

/* Checks for the form "HOST:PORT" or "[V6]:PORT". The host itself is validated later, by env. */
static bool address_is_plausible(const char *address)
{
    const char *colon = strrchr(address, ':');
    char *end;

    if (!colon || colon == address || !isdigit((unsigned char)colon[1])) {
        return false;
    }
    unsigned long port = strtoul(colon + 1, &end, 10);
    if (*end || port > 65535) {
        return false;
    }
    if (*address == '[') {
        return colon[-1] == ']' && colon - address > 2;
    }
    return strcspn(address, ":") == (size_t)(colon - address);
}

/* One node in --bootstrap. The strings point into the list's text. */
struct listed {
    const char *name, *address;
};

/* A name may contain only letters, digits, '-', '_' and '.', because it appears in lists, paths and
 * log lines. */
static int check_name(const char *option, const char *name, struct err *err)
{
    size_t size = strlen(name);

    if (size > LIMIT_NAME_BYTES) {
        return err_set(err, ERR_USAGE, "%s: '%.80s' is too long: a name has %d bytes at most",
                       option, name, LIMIT_NAME_BYTES);
    }
    for (size_t i = 0; i < size; i++) {
        if (!isalnum((unsigned char)name[i]) && !strchr("-_.", name[i])) {
            return err_set(err, ERR_USAGE, "%s: '%.60s' must be letters, digits, '-', '_' and '.'",
                           option, name);
        }
    }
    return 0;
}

/* Compares two addresses as text, without DNS. "localhost" equals 127.0.0.1. */
static bool is_same_address(const char *a, const char *b)
{
    static const char name[] = "localhost:", number[] = "127.0.0.1:";
    size_t size = sizeof name - 1;

    a = strncasecmp(a, name, size) == 0 ? a + size : strncmp(a, number, size) == 0 ? a + size : a;
    b = strncasecmp(b, name, size) == 0 ? b + size : strncmp(b, number, size) == 0 ? b + size : b;
    return strcasecmp(a, b) == 0;
}

/* Splits "NAME=HOST:PORT" into list[count], and checks that no earlier item has the same name or
 * address. */
static int bootstrap_item(char *item, struct listed *list, size_t count, struct err *err)
{
    char *equals = strchr(item, '=');

    if (!equals || equals == item || equals[1] == '\0') {
        return err_set(err, ERR_USAGE, "--bootstrap: '%.80s' is not NAME=HOST:PORT", item);
    }
    *equals = '\0';
    list[count] = (struct listed){ item, equals + 1 };
    int status = check_name("--bootstrap", item, err);
    if (status) {
        return status;
    }
    if (!address_is_plausible(equals + 1) || atoi(strrchr(equals + 1, ':') + 1) == 0) {
        return err_set(err, ERR_USAGE, "--bootstrap: '%.80s' is not HOST:PORT", equals + 1);
    }
    for (size_t i = 0; i < count; i++) {
        if (strcmp(list[i].name, item) == 0) {
            return err_set(err, ERR_USAGE, "--bootstrap: %s is listed twice", item);
        }
        if (is_same_address(list[i].address, equals + 1)) {
            return err_set(err, ERR_USAGE, "--bootstrap: %s and %s have the same address, %.80s",
                           list[i].name, item, equals + 1);
        }
    }
    return 0;
}

/* Removes white space and empty items (such as after a trailing comma), which the node's parser
 * does not accept. */
static void bootstrap_tidy(char *text)
{
    char *to = text;

    for (const char *at = text; *at; at++) {
        bool is_empty_item = *at == ',' && (to == text || to[-1] == ',');
        if (!isspace((unsigned char)*at) && !is_empty_item) {
            *to++ = *at;
        }
    }
    to -= to > text && to[-1] == ',';
    *to = '\0';
}

/* `list` has room for LIMIT_NODES items. `text` is split in place. */
static int bootstrap_check_items(struct config *config, char *text, struct listed *list,
                                 struct err *err)
{
    const char *own = NULL;
    size_t count = 0;
    char *item;

    while ((item = strsep(&text, ","))) {
        if (count == LIMIT_NODES) {
            return err_set(err, ERR_USAGE, "--bootstrap: more than %d nodes", LIMIT_NODES);
        }
        int status = bootstrap_item(item, list, count, err);
        if (status) {
            return status;
        }
        own = strcmp(item, config->name) == 0 ? list[count].address : own;
        count++;
    }
    if (!own) {
        return err_set(err, ERR_USAGE, "--bootstrap does not list this node, %s", config->name);
    }
    /* The other nodes know this node by its address in the list, so that is the default to
     * advertise. */
    return config->advertise ? 0
                             : config_set(config, CONFIG_advertise, own, CONFIG_DEFAULT, "", err);
}

static int bootstrap_check(struct config *config, struct err *err)
{
    struct listed *list = mem_alloc(LIMIT_NODES * sizeof *list);
    char *text = mem_strdup(config->bootstrap);

    bootstrap_tidy(text);
    int status =
        config_set(config, CONFIG_bootstrap, text, config->sources[CONFIG_bootstrap], "--", err);
    if (!status) {
        status = bootstrap_check_items(config, text, list, err);
    }
    mem_free(text);
    mem_free(list);
    return status;
}

static int check_loopback(const struct config *config, const char *option, const char *address,
                          struct err *err)
{
    if (config->insecure || config_is_loopback(address)) {
        return 0;
    }
    return err_set(err, ERR_USAGE,
                   "%s %.80s is not a loopback address: use TLS (%s), or pass --insecure to accept "
                   "unencrypted connections from anyone who can reach it",
                   option, address,
                   strcmp(option, "--http") == 0 ? "--http-tls"
                                                 : "--tls-ca, --tls-cert, --tls-key");
}

/* The three TLS files must be given together or not at all. */
static int check_tls(const struct config *config, struct err *err)
{
    const char *const files[] = { config->tls_ca, config->tls_cert, config->tls_key };
    const char *const options[] = { "--tls-ca", "--tls-cert", "--tls-key" };
    const char *given = NULL, *missing = NULL;

    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        given = files[i] ? options[i] : given;
        missing = files[i] ? missing : options[i];
    }
    given = given ? given : config->http_tls ? "--http-tls" : NULL;
    given = given ? given : config->tls_join_names ? "--tls-join-names" : NULL;
    return given && missing ? err_set(err, ERR_USAGE, "%s needs %s, too", given, missing) : 0;
}

static int check_http(const struct config *config, struct err *err)
{
    if (!address_is_plausible(config->http)) {
        return err_set(err, ERR_USAGE, "--http: '%.80s' is not HOST:PORT", config->http);
    }
    if (!config->in_process && is_same_address(config->http, config->listen)) {
        return err_set(err, ERR_USAGE,
                       "--http and --listen are both %.80s: each needs its own port", config->http);
    }
    if (config->http_tokens && !config->http_tls) {
        return err_set(err, ERR_USAGE,
                       "--http-tokens needs --http-tls, too; without TLS, the port accepts tokens "
                       "anyway");
    }
    return config->http_tls ? 0 : check_loopback(config, "--http", config->http, err);
}

static int check_addresses(struct config *config, struct err *err)
{
    if (!address_is_plausible(config->listen)) {
        return err_set(err, ERR_USAGE, "--listen: '%.80s' is not HOST:PORT", config->listen);
    }
    if (config->advertise && !address_is_plausible(config->advertise)) {
        return err_set(err, ERR_USAGE, "--advertise: '%.80s' is not HOST:PORT", config->advertise);
    }
    const char *advertised = config->advertise ? config->advertise : config->listen;
    if (strncmp(advertised, "0.0.0.0:", 8) == 0 || strncmp(advertised, "[::]:", 5) == 0) {
        config_warn(config,
                    "this node advertises %s, which clients and other nodes cannot connect to; set "
                    "--advertise HOST:PORT",
                    advertised);
    }
    int status = check_tls(config, err);
    if (!status && !config->tls_cert) {
        status = check_loopback(config, "--listen", config->listen, err);
    }
    return status || !config->http ? status : check_http(config, err);
}

/* Checks the addresses in --join. */
static int join_check(struct config *config, struct err *err)
{
    char *text = mem_strdup(config->join), *rest = text, *item;
    int status = 0;
    bootstrap_tidy(text);
    while (!status && (item = strsep(&rest, ","))) {
        const char *colon = strrchr(item, ':');
        status = colon && colon > item && colon[1]
                     ? 0
                     : err_set(err, ERR_USAGE, "--join: '%.80s' is not HOST:PORT", item);
    }
    mem_free(text);
    return status;
}

/* Exactly one of --bootstrap, --join, --standalone and --in-process must be given. */
static int check_cluster(struct config *config, struct err *err)
{
    if (config->in_process) {
        if (config->bootstrap || config->standalone || config->join || config->name ||
            config->advertise || config->sources[CONFIG_listen] != CONFIG_DEFAULT) {
            return err_set(err, ERR_USAGE,
                           "--in-process sets --name, --listen, --advertise and --bootstrap "
                           "itself; do not combine it with them, --join or --standalone");
        }
        /* config_of_member appends a directory to the one, and raises the port of the other. */
        if (strlen(config->texts[CONFIG_data]) + strlen("/n1") > config_rows[CONFIG_data].max ||
            strlen(config->texts[CONFIG_http]) + 1 > config_rows[CONFIG_http].max) {
            return err_set(err, ERR_USAGE, "--data or --http is too long for --in-process");
        }
        return 0;
    }
    if (config->standalone && config->bootstrap) {
        return err_set(err, ERR_USAGE, "--standalone and --bootstrap exclude each other");
    }
    if (config->join && (config->standalone || config->bootstrap)) {
        return err_set(err, ERR_USAGE, "--join and %s exclude each other",
                       config->standalone ? "--standalone" : "--bootstrap");
    }
    if (!config->standalone && !config->bootstrap && !config->join) {
        return err_set(err, ERR_USAGE,
                       "one of --bootstrap, --join, --standalone or --in-process is needed");
    }
    if (!config->name && (config->bootstrap || config->join)) {
        return err_set(err, ERR_USAGE, "--name is needed with %s",
                       config->bootstrap ? "--bootstrap" : "--join");
    }
    if (!config->name) {
        CHECK(config_set(config, CONFIG_name, "n1", CONFIG_DEFAULT, "", err) == 0);
    }
    int status = check_name("--name", config->name, err);
    if (!status && config->join) {
        return join_check(config, err);
    }
    return status || !config->bootstrap ? status : bootstrap_check(config, err);
}

static void warn_of_small_log(struct config *config)
{
    int least_mib = NODE_LOG_SEGMENTS_LEAST * (LIMIT_LOG_SEGMENT_BYTES >> 20);
    if (config->log_bytes < (uint64_t)least_mib << 20) {
        config_warn(config,
                    "--log-bytes is below the minimum log size of %dMiB (%d segments): flushes "
                    "start at the given size, but the log can still grow to three times %dMiB",
                    least_mib, NODE_LOG_SEGMENTS_LEAST, least_mib);
    }
}

int config_check(struct config *config, struct err *err)
{
    int status = check_cluster(config, err);

    if (!status) {
        status = check_addresses(config, err);
    }
    if (status) {
        return status;
    }
    if (!config->data) {
        return err_set(err, ERR_USAGE, "--data is needed: it names this node's data directory");
    }
    if (config->partitions & (config->partitions - 1)) {
        return err_set(err, ERR_USAGE, "--partitions: %llu is not a power of two",
                       (unsigned long long)config->partitions);
    }
    if (config->heartbeat_ms * 3 > config->election_timeout_ms) {
        return err_set(err, ERR_USAGE,
                       "--election-timeout-ms must be at least three times --heartbeat-ms");
    }
    if (config->flush_bytes > config->overlay_bytes) {
        return err_set(err, ERR_USAGE, "--flush-bytes must not be larger than --overlay-bytes");
    }
    struct share_limits shares;
    if (share_parse(config->shares, &shares, err) != 0) {
        return err->code;
    }
    warn_of_small_log(config);
    return 0;
}
