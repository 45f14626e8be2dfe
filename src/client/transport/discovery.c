/* Finds a program's cluster and credentials; cairn_cluster_find in cairn.h has the order.
 *
 * .cairn/env is parsed, never executed. It is used only if it belongs to the caller, because
 * another user's directory must not send the caller's keys to that user's nodes. */
#include "client/transport/discovery.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "client/transport/client_file.h"
#include "client/transport/empty_credential.h"

const char *const discovery_variables[SETTING_COUNT] = {
    [SETTING_ENDPOINTS] = "CAIRN_ENDPOINTS",
    [SETTING_TLS_CA] = "CAIRN_TLS_CA",
    [SETTING_TLS_CERT] = "CAIRN_TLS_CERT",
    [SETTING_TLS_KEY] = "CAIRN_TLS_KEY",
    [SETTING_TOKEN_FILE] = "CAIRN_TOKEN_FILE",
    [SETTING_TOKEN] = "CAIRN_TOKEN",
    [SETTING_USER] = "CAIRN_USER",
};

/* The name of each credential in messages about an option or an argument. */
static const char *const option_names[SETTING_COUNT] = {
    [SETTING_TLS_CA] = "tls-ca",   [SETTING_TLS_CERT] = "tls-cert",
    [SETTING_TLS_KEY] = "tls-key", [SETTING_TOKEN_FILE] = "token-file",
    [SETTING_TOKEN] = "token",     [SETTING_USER] = "user",
};

static bool is_file(int option)
{
    return option != SETTING_ENDPOINTS && option != SETTING_TOKEN && option != SETTING_USER;
}

/* The value of "[export ]NAME=value" with or without quotes, or NULL. */
static char *line_value(char *line, const char *name)
{
    size_t size = strlen(name);
    line += strspn(line, " \t");
    if (strncmp(line, "export ", 7) == 0) {
        line += 7 + strspn(line + 7, " \t");
    }
    if (strncmp(line, name, size) != 0 || line[size] != '=') {
        return NULL;
    }
    char *value = line + size + 1;
    char quote = *value == '"' || *value == '\'' ? *value++ : 0;
    value[quote ? strcspn(value, (char[]){ quote, '\n', 0 }) : strcspn(value, " \t\r\n;#")] = '\0';
    return value;
}

static void take_line(char *line, char *found[SETTING_COUNT])
{
    for (int i = 0; i < SETTING_COUNT; i++) {
        char *value = line_value(line, discovery_variables[i]);
        if (value && (value[0] || i != SETTING_ENDPOINTS)) {
            free(found[i]);
            found[i] = mem_strdup(value);
            return;
        }
    }
}

/* True when it names endpoints. */
static bool read_env_file(const char *path, char *found[SETTING_COUNT])
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    struct stat stat;
    if (fd < 0) {
        return false;
    }
    if (fstat(fd, &stat) || !S_ISREG(stat.st_mode) || stat.st_uid != geteuid() ||
        (stat.st_mode & (S_IWGRP | S_IWOTH))) {
        close(fd);
        return false;
    }
    FILE *file = fdopen(fd, "r");
    char line[PATH_MAX + 64];
    while (file && fgets(line, sizeof line, file)) {
        take_line(line, found);
    }
    if (file) {
        fclose(file);
    }
    return found[SETTING_ENDPOINTS] != NULL;
}

static void find_env_file(char *found[SETTING_COUNT])
{
    char directory[PATH_MAX], path[PATH_MAX + 16];
    if (!getcwd(directory, sizeof directory) || directory[0] != '/') {
        return;
    }
    for (;;) {
        snprintf(path, sizeof path, "%s/.cairn/env", directory);
        char *slash = strrchr(directory, '/');
        if (read_env_file(path, found) || !slash) {
            return;
        }
        *slash = '\0'; /* "" is the root: "/.cairn/env" */
    }
}

/* The path may be used after a change of directory. The caller frees the result. */
static char *absolute(const char *path)
{
    char directory[PATH_MAX];
    bool is_relative = path[0] != '/' && getcwd(directory, sizeof directory);
    return mem_printf("%s%s%s", is_relative ? directory : "", is_relative ? "/" : "", path);
}

/* Fills the gaps in `found` from the client file. Its token would override another certificate, so
 * its certificate, key and token are taken together or not at all. */
static int take_client_file(struct discovery *out, const char *const options[SETTING_COUNT],
                            char *found[SETTING_COUNT], struct err *err)
{
    struct client_file file;
    int status = client_file_find(found[SETTING_ENDPOINTS], &file, err);
    if (status) {
        return status;
    }
    bool has_identity = found[SETTING_TLS_CERT] || found[SETTING_TLS_KEY];
    const char *const values[SETTING_COUNT] = {
        [SETTING_ENDPOINTS] = file.endpoints,
        [SETTING_TLS_CA] = file.ca,
        [SETTING_TLS_CERT] = has_identity ? NULL : file.cert,
        [SETTING_TLS_KEY] = has_identity ? NULL : file.key,
        [SETTING_TOKEN_FILE] = has_identity ? NULL : file.token_file,
    };
    for (int i = 0; i < SETTING_COUNT; i++) {
        if (values[i] && !found[i] && !options[i]) {
            found[i] = mem_strdup(values[i]);
            out->from_client_file |= 1u << i;
        }
    }
    out->client_file = file.path ? mem_strdup(file.path) : NULL;
    out->why_ignored = file.why_ignored ? mem_strdup(file.why_ignored) : NULL;
    client_file_fini(&file);
    return 0;
}

static int refuse_empty(const char *const options[SETTING_COUNT], char *found[SETTING_COUNT],
                        struct err *err)
{
    int status = 0;
    for (int i = SETTING_TLS_CA; i < SETTING_COUNT && status == 0; i++) {
        const char *name = options[i] ? option_names[i] : discovery_variables[i];
        status = empty_credential_refuse(name, found[i], err);
    }
    return status;
}

int discovery_run(const char *const options[SETTING_COUNT], struct discovery *out, struct err *err)
{
    *out = (struct discovery){ 0 };
    char *found[SETTING_COUNT] = { NULL };
    const char *endpoints = options[SETTING_ENDPOINTS]
                                ? options[SETTING_ENDPOINTS]
                                : secure_getenv(discovery_variables[SETTING_ENDPOINTS]);
    if ((!endpoints || (!options[SETTING_ENDPOINTS] && !endpoints[0])) && !client_file_is_named()) {
        find_env_file(found);
    }
    for (int i = 0; i < SETTING_COUNT; i++) {
        const char *variable = secure_getenv(discovery_variables[i]);
        bool is_set = variable && (variable[0] || i != SETTING_ENDPOINTS);
        const char *given = options[i] ? options[i] : is_set ? variable : NULL;
        if (given) {
            free(found[i]);
            found[i] = is_file(i) && given[0] ? absolute(given) : mem_strdup(given);
        }
    }
    if (options[SETTING_TOKEN_FILE] && !options[SETTING_TOKEN]) { /* it overrides every variable */
        free(found[SETTING_TOKEN]);
        found[SETTING_TOKEN] = NULL;
    }
    int status = refuse_empty(options, found, err);
    status = status ? status : take_client_file(out, options, found, err);
    out->has_endpoints = found[SETTING_ENDPOINTS] != NULL;
    out->cluster.endpoints =
        found[SETTING_ENDPOINTS] ? found[SETTING_ENDPOINTS] : mem_strdup("127.0.0.1:7400");
    out->cluster.tls = (struct cairn_tls){ found[SETTING_TLS_CA], found[SETTING_TLS_CERT],
                                           found[SETTING_TLS_KEY] };
    if (status == 0 && found[SETTING_TOKEN]) { /* of two tokens, an option's file wins */
        int unused = options[SETTING_TOKEN_FILE] ? SETTING_TOKEN : SETTING_TOKEN_FILE;
        free(found[unused]);
        found[unused] = NULL;
    }
    out->cluster.identity = (struct cairn_identity){ .token = found[SETTING_TOKEN],
                                                     .token_file = found[SETTING_TOKEN_FILE],
                                                     .user = found[SETTING_USER] };
    return status;
}

int cairn_cluster_find(const struct cairn_cluster *given, struct cairn_cluster *out,
                       char *error_text)
{
    static const struct cairn_cluster none;
    given = given ? given : &none;
    const char *const options[SETTING_COUNT] = {
        [SETTING_ENDPOINTS] = given->endpoints,
        [SETTING_TLS_CA] = given->tls.ca,
        [SETTING_TLS_CERT] = given->tls.cert,
        [SETTING_TLS_KEY] = given->tls.key,
        [SETTING_TOKEN_FILE] = given->identity.token_file,
        [SETTING_TOKEN] = given->identity.token,
        [SETTING_USER] = given->identity.user,
    };
    struct discovery found;
    struct err err = { 0 };
    int status = discovery_run(options, &found, &err);
    free(found.client_file);
    free(found.why_ignored);
    *out = found.cluster;
    if (status) {
        cairn_cluster_free(out);
    }
    if (status && error_text) {
        snprintf(error_text, sizeof err.text, "%s", err.text);
    }
    return status;
}

void cairn_cluster_free(struct cairn_cluster *cluster)
{
    const char *const owned[] = { cluster->endpoints,      cluster->tls.ca,
                                  cluster->tls.cert,       cluster->tls.key,
                                  cluster->identity.token, cluster->identity.token_file,
                                  cluster->identity.user };
    for (size_t i = 0; i < sizeof owned / sizeof *owned; i++) {
        free((void *)(uintptr_t)owned[i]);
    }
    *cluster = (struct cairn_cluster){ 0 };
}
