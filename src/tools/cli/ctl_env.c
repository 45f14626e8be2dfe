/* The command's cluster and credentials, and how the programs that it starts get them. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/transport/client_file.h"
#include "tools/cli/ctl.h"

const char *const ctl_setting_options[SETTING_COUNT] = {
    [SETTING_ENDPOINTS] = "endpoints",   [SETTING_TLS_CA] = "tls-ca",
    [SETTING_TLS_CERT] = "tls-cert",     [SETTING_TLS_KEY] = "tls-key",
    [SETTING_TOKEN_FILE] = "token-file", [SETTING_USER] = "user",
};

/* Why the client file gave the command no credentials; NULL if it did, or if there is none. */
static char *why_ignored;

void ctl_find_cluster(struct ctl *ctl, const char *const options[SETTING_COUNT])
{
    struct discovery found;
    struct err err;
    ctl->client_file_error = discovery_run(options, &found, &err) ? strdup(err.text) : NULL;
    memcpy((void *)ctl->settings, (const void *)options, sizeof ctl->settings);
    free(why_ignored);
    why_ignored = found.why_ignored;
    ctl->client_file = found.client_file;
    ctl->from_client_file = found.from_client_file;
    ctl->has_endpoints = found.has_endpoints;
    ctl->endpoints = found.cluster.endpoints;
    ctl->tls = found.cluster.tls;
    ctl->identity = found.cluster.identity;
}

void ctl_advise_credentials(int code, const char *message)
{
    /* The library has no error code for this cause (wire/frame.c). */
    bool lacks_tls = strstr(message, "the peer uses TLS") != NULL;
    if (why_ignored && (lacks_tls || code == ERR_UNAUTHENTICATED)) {
        fprintf(stderr, "; %s", why_ignored);
    } else if (lacks_tls) {
        fprintf(stderr, ". You need credentials: on a node, use sudo. Otherwise have an "
                        "administrator run `cairn invite --client USER` and pass its output to "
                        "`cairn join`, or use --tls-ca, --tls-cert and --tls-key");
    }
}

void ctl_use_client_file(struct ctl *ctl, const char *path)
{
    const char *const none[SETTING_COUNT] = { NULL };
    for (int i = 0; i < SETTING_COUNT; i++) {
        unsetenv(discovery_variables[i]);
    }
    setenv(CLIENT_FILE_VARIABLE, path, 1);
    ctl_free_cluster(ctl);
    ctl_find_cluster(ctl, none);
}

void ctl_free_cluster(struct ctl *ctl)
{
    cairn_cluster_free(&(struct cairn_cluster){ ctl->endpoints, ctl->tls, ctl->identity });
    free(ctl->client_file);
    free(ctl->client_file_error);
}

void ctl_export_credentials(const struct ctl *ctl)
{
    const char *const values[SETTING_COUNT] = {
        [SETTING_TLS_CA] = ctl->tls.ca,        [SETTING_TLS_CERT] = ctl->tls.cert,
        [SETTING_TLS_KEY] = ctl->tls.key,      [SETTING_TOKEN_FILE] = ctl->identity.token_file,
        [SETTING_TOKEN] = ctl->identity.token, [SETTING_USER] = ctl->identity.user,
    };
    for (int i = SETTING_TLS_CA; i < SETTING_COUNT; i++) {
        /* The program reads the client file itself, so that it keeps to that file's endpoints. */
        if (values[i] && !(ctl->from_client_file & 1u << i)) {
            setenv(discovery_variables[i], values[i], 1);
        } else {
            unsetenv(discovery_variables[i]);
        }
    }
}
