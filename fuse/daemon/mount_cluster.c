/* See mount_cluster.h. The rules are those of the command line (src/tools/cli/ctl_env.c). */
#include "mount_cluster.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/mem.h"
#include "client/transport/client_file.h"
#include "client/transport/empty_credential.h"
#include "client/transport/token_file.h"

/* Returns the option, else the variable, else NULL. */
static const char *given(const char *option, const char *variable)
{
    const char *value = option[0] != 0 ? option : getenv(variable);
    return value != NULL && value[0] != 0 ? value : NULL;
}

static void take(char option[MOUNT_OPTIONS_TEXT_MAX], const char *value)
{
    if (value != NULL) {
        snprintf(option, MOUNT_OPTIONS_TEXT_MAX, "%s", value);
    }
}

static int read_named(const struct mount_options *options, struct client_file *file,
                      struct err *err)
{
    static const char *const variables[] = { "CAIRN_ENDPOINTS", "CAIRN_TLS_CA", "CAIRN_TLS_CERT",
                                             "CAIRN_TLS_KEY",   "CAIRN_TOKEN",  "CAIRN_TOKEN_FILE",
                                             "CAIRN_USER" };
    for (size_t i = 0; i < sizeof variables / sizeof *variables; i++) {
        unsetenv(variables[i]);
    }
    int status = client_file_read(options->client_file, file, err);
    if (status == 0 && options->endpoints[0] != 0 && !client_file_lists(file, options->endpoints)) {
        client_file_fini(file);
        return err_set(err, ERR_USAGE,
                       "SOURCE has an endpoint that %.100s does not list; write SOURCE as "
                       ":/PREFIX to use the file's endpoints",
                       options->client_file);
    }
    return status;
}

/* Refuses an empty variable, unless an option overrides it. */
static int check_variables(const struct mount_options *options, struct err *err)
{
    const struct {
        const char *option, *variable;
    } settings[] = {
        { options->tls_ca, "CAIRN_TLS_CA" },          { options->tls_cert, "CAIRN_TLS_CERT" },
        { options->tls_key, "CAIRN_TLS_KEY" },        { options->credentials, "CAIRN_TOKEN" },
        { options->credentials, "CAIRN_TOKEN_FILE" }, { options->credentials, "CAIRN_USER" },
    };
    for (size_t i = 0; i < sizeof settings / sizeof *settings; i++) {
        const char *variable = settings[i].variable;
        if (settings[i].option[0] == 0 &&
            empty_credential_refuse(variable, getenv(variable), err)) {
            return err->code;
        }
    }
    return 0;
}

int mount_cluster_complete(struct mount_options *options, char why_ignored[MOUNT_OPTIONS_TEXT_MAX],
                           struct err *err)
{
    if (options->client_file[0] == 0 && check_variables(options, err) != 0) {
        return err->code;
    }
    struct client_file file;
    int status = options->client_file[0] != 0
                     ? read_named(options, &file, err)
                     : client_file_find(given(options->endpoints, "CAIRN_ENDPOINTS"), &file, err);
    if (status == 0) {
        snprintf(why_ignored, MOUNT_OPTIONS_TEXT_MAX, "%s",
                 file.why_ignored != NULL ? file.why_ignored : "");
    }
    if (status != 0 || file.path == NULL) {
        client_file_fini(&file);
        return status;
    }
    if (given(options->endpoints, "CAIRN_ENDPOINTS") == NULL) {
        take(options->endpoints, file.endpoints);
    }
    if (given(options->tls_ca, "CAIRN_TLS_CA") == NULL) {
        take(options->tls_ca, file.ca);
    }
    if (given(options->tls_cert, "CAIRN_TLS_CERT") == NULL &&
        given(options->tls_key, "CAIRN_TLS_KEY") == NULL) {
        take(options->tls_cert, file.cert);
        take(options->tls_key, file.key);
        if (given(options->credentials, "CAIRN_TOKEN_FILE") == NULL &&
            given("", "CAIRN_TOKEN") == NULL) {
            take(options->credentials, file.token_file);
        }
    }
    client_file_fini(&file);
    return 0;
}

static void make_absolute(char option[MOUNT_OPTIONS_TEXT_MAX], const char *variable)
{
    const char *path = given(option, variable);
    char directory[MOUNT_OPTIONS_TEXT_MAX];
    if (path != NULL && path[0] != '/' && getcwd(directory, sizeof directory) != NULL) {
        char *absolute = mem_printf("%s/%s", directory, path);
        take(option, absolute);
        mem_free(absolute);
    }
}

int mount_cluster_pin(struct mount_options *options, struct err *err)
{
    const char *path = given(options->credentials, "CAIRN_TOKEN_FILE");
    make_absolute(options->tls_ca, "CAIRN_TLS_CA");
    make_absolute(options->tls_cert, "CAIRN_TLS_CERT");
    make_absolute(options->tls_key, "CAIRN_TLS_KEY");
    if (path == NULL || (options->credentials[0] == 0 && given("", "CAIRN_TOKEN") != NULL)) {
        return 0;
    }
    struct buf token = { 0 };
    int status = token_file_read(path, &token, err);
    take(options->token, (const char *)token.data);
    buf_fini(&token);
    return status;
}
