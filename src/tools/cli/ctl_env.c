/* Which cluster is meant when no option says it: the variables CAIRN_…, else the file .cairn/env of the working folder or of the nearest parent
 * that has one. The file is parsed, never executed, and only believed when it belongs to the caller: a stranger's folder must not lead anybody's
 * keys to a stranger's nodes. Certificates are taken from the file together with the endpoints, never alone: they are that cluster's.
 *
 * If none of these names endpoints, the client file does (fsformat/client_file.h). A client file
 * that CAIRN_CLIENT_FILE names comes before .cairn/env. */
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fsformat/client_file.h"
#include "tools/cli/ctl.h"

static const char *const variables[CTL_CLUSTER_OPTIONS] = {
    [CTL_ENDPOINTS] = "CAIRN_ENDPOINTS",
    [CTL_TLS_CA] = "CAIRN_TLS_CA",
    [CTL_TLS_CERT] = "CAIRN_TLS_CERT",
    [CTL_TLS_KEY] = "CAIRN_TLS_KEY",
    [CTL_TOKEN_FILE] = "CAIRN_TOKEN_FILE",
    [CTL_TOKEN] = "CAIRN_TOKEN",
    [CTL_USER] = "CAIRN_USER",
};

static bool is_file(int option)
{
    return option != CTL_ENDPOINTS && option != CTL_TOKEN && option != CTL_USER;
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
    return *value ? value : NULL;
}

static void take_line(char *line, char *found[CTL_CLUSTER_OPTIONS])
{
    for (int i = 0; i < CTL_CLUSTER_OPTIONS; i++) {
        char *value = line_value(line, variables[i]);
        if (value) {
            free(found[i]);
            found[i] = strdup(value);
            return;
        }
    }
}

/* True when it names endpoints. */
static bool read_env_file(const char *path, char *found[CTL_CLUSTER_OPTIONS])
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
    return found[CTL_ENDPOINTS] != NULL;
}

static void find_env_file(char *found[CTL_CLUSTER_OPTIONS])
{
    char folder[PATH_MAX], path[PATH_MAX + 16];
    if (!getcwd(folder, sizeof folder) || folder[0] != '/') {
        return;
    }
    for (;;) {
        snprintf(path, sizeof path, "%s/.cairn/env", folder);
        char *slash = strrchr(folder, '/');
        if (read_env_file(path, found) || !slash) {
            return;
        }
        *slash = '\0'; /* "" is the root: "/.cairn/env" */
    }
}

/* A program that is started from here may work in another folder. To be freed. */
static char *absolute(const char *path)
{
    char folder[PATH_MAX], *out;
    bool is_relative = path[0] != '/' && getcwd(folder, sizeof folder);
    return asprintf(&out, "%s%s%s", is_relative ? folder : "", is_relative ? "/" : "", path) < 0
               ? NULL
               : out;
}

/* Fills the gaps in `found` from the client file. Its token would override another certificate, so
 * its certificate, key and token are taken together or not at all. */
static void take_client_file(struct ctl *ctl, const char *const options[CTL_CLUSTER_OPTIONS],
                             char *found[CTL_CLUSTER_OPTIONS])
{
    struct client_file file;
    struct err err;
    ctl->client_file = ctl->client_file_error = NULL;
    ctl->from_client_file = 0;
    if (client_file_find(found[CTL_ENDPOINTS], &file, &err) != 0) {
        ctl->client_file_error = strdup(err.text);
        return;
    }
    bool has_identity = found[CTL_TLS_CERT] || found[CTL_TLS_KEY];
    const char *const values[CTL_CLUSTER_OPTIONS] = {
        [CTL_ENDPOINTS] = file.endpoints,
        [CTL_TLS_CA] = file.ca,
        [CTL_TLS_CERT] = has_identity ? NULL : file.cert,
        [CTL_TLS_KEY] = has_identity ? NULL : file.key,
        [CTL_TOKEN_FILE] = has_identity ? NULL : file.token_file,
    };
    for (int i = 0; i < CTL_CLUSTER_OPTIONS; i++) {
        if (values[i] && !found[i] && !options[i]) {
            found[i] = strdup(values[i]);
            ctl->from_client_file |= 1u << i;
        }
    }
    ctl->client_file = file.path ? strdup(file.path) : NULL;
    client_file_fini(&file);
}

void ctl_find_cluster(struct ctl *ctl, const char *const options[CTL_CLUSTER_OPTIONS])
{
    char *found[CTL_CLUSTER_OPTIONS] = { NULL };
    const char *endpoints =
        options[CTL_ENDPOINTS] ? options[CTL_ENDPOINTS] : getenv(variables[CTL_ENDPOINTS]);
    if ((!endpoints || (!options[CTL_ENDPOINTS] && !endpoints[0])) && !client_file_is_named()) {
        find_env_file(found);
    }
    for (int i = 0; i < CTL_CLUSTER_OPTIONS; i++) {
        const char *variable = getenv(variables[i]);
        const char *given = options[i] ? options[i] : variable && variable[0] ? variable : NULL;
        if (given) {
            free(found[i]);
            found[i] = !is_file(i) ? strdup(given) : given[0] ? absolute(given) : NULL;
        }
    }
    take_client_file(ctl, options, found);
    ctl->has_endpoints = found[CTL_ENDPOINTS] != NULL;
    ctl->endpoints = found[CTL_ENDPOINTS] ? found[CTL_ENDPOINTS] : strdup("127.0.0.1:7400");
    ctl->tls = (struct cairn_tls){ found[CTL_TLS_CA], found[CTL_TLS_CERT], found[CTL_TLS_KEY] };
    if (options[CTL_TOKEN_FILE]) { /* what is said here counts more than any variable */
        free(found[CTL_TOKEN]);
        found[CTL_TOKEN] = NULL;
    } else if (found[CTL_TOKEN]) {
        free(found[CTL_TOKEN_FILE]);
        found[CTL_TOKEN_FILE] = NULL;
    }
    ctl->identity = (struct cairn_identity){ .token = found[CTL_TOKEN],
                                             .token_file = found[CTL_TOKEN_FILE],
                                             .user = found[CTL_USER] };
}

void ctl_use_client_file(struct ctl *ctl, const char *path)
{
    const char *const none[CTL_CLUSTER_OPTIONS] = { NULL };
    for (int i = 0; i < CTL_CLUSTER_OPTIONS; i++) {
        unsetenv(variables[i]);
    }
    setenv(CLIENT_FILE_VARIABLE, path, 1);
    ctl_free_cluster(ctl);
    ctl_find_cluster(ctl, none);
}

void ctl_free_cluster(struct ctl *ctl)
{
    const char *const owned[] = { ctl->endpoints,    ctl->tls.ca,         ctl->tls.cert,
                                  ctl->tls.key,      ctl->identity.token, ctl->identity.token_file,
                                  ctl->identity.user };
    for (size_t i = 0; i < sizeof owned / sizeof owned[0]; i++) {
        free((void *)(uintptr_t)owned[i]);
    }
    free(ctl->client_file);
    free(ctl->client_file_error);
}

void ctl_export_credentials(const struct ctl *ctl)
{
    const char *const values[CTL_CLUSTER_OPTIONS] = {
        [CTL_TLS_CA] = ctl->tls.ca,        [CTL_TLS_CERT] = ctl->tls.cert,
        [CTL_TLS_KEY] = ctl->tls.key,      [CTL_TOKEN_FILE] = ctl->identity.token_file,
        [CTL_TOKEN] = ctl->identity.token, [CTL_USER] = ctl->identity.user,
    };
    for (int i = CTL_TLS_CA; i < CTL_CLUSTER_OPTIONS; i++) {
        /* The program reads the client file itself, so that it keeps to that file's endpoints. */
        if (values[i] && !(ctl->from_client_file & 1u << i)) {
            setenv(variables[i], values[i], 1);
        } else {
            unsetenv(variables[i]);
        }
    }
}
