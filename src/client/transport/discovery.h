/* cairn_cluster_find for the command line, which also reports where each setting came from. */
#ifndef CLIENT_DISCOVERY_H
#define CLIENT_DISCOVERY_H

#include "base/err.h"
#include "client/cairn.h"

enum {
    SETTING_ENDPOINTS,
    SETTING_TLS_CA,
    SETTING_TLS_CERT,
    SETTING_TLS_KEY,
    SETTING_TOKEN_FILE,
    SETTING_TOKEN,
    SETTING_USER,
    SETTING_COUNT,
};

/* The environment variable of each setting. */
extern const char *const discovery_variables[SETTING_COUNT];

struct discovery {
    struct cairn_cluster cluster; /* owned */
    bool has_endpoints;           /* false: they are the default */
    char *client_file;            /* the path of the one that applies; owned; NULL: none */
    unsigned from_client_file;    /* bits 1 << SETTING_...: the settings that it gave */
    char *why_ignored;            /* why the caller's client file does not apply; owned, or NULL */
};

/* An option is NULL if it is not given. Returns 0, or ERR_USAGE if a credential is empty or the
 * client file is unusable. It fills in *out in both cases. */
int discovery_run(const char *const options[SETTING_COUNT], struct discovery *out, struct err *err);

#endif
