/* The credentials of the backup services (P3 in protect.h). Each machine has its own user, so that
 * protecting on a second one replaces no token of the first. With TLS the user gets a certificate,
 * which each run renews. Without the CA's key, one from `cairn join --dir` is used. */
#include <errno.h>
#include <unistd.h>

#include "client/transport/sockets.h"
#include "client/users.h"
#include "tools/protect/protect.h"
#include "tools/security/ctl_user.h"
#include "tools/setup/setup_client.h"
#include "wire/secret.h"

static const struct cairn_tls tls_paths = { PROTECT_HOME "/ca.crt", PROTECT_HOME "/client.crt",
                                            PROTECT_HOME "/client.key" };
static const char token_path[] = PROTECT_HOME "/token";

int protect_read_config(struct protect *protect, const char *name, const char **text)
{
    struct setup_files *files = &protect->files;
    setup_files_act_as(files, protect->caller);
    int exit_code =
        setup_read(files, setup_text(files, "%s/.config/%s", protect->home, name), text);
    setup_files_act_as(files, setup_own_account());
    return exit_code;
}

/* The key is beside the CA file of this command, or where `cairn init` has put it. */
static int find_authority(struct protect *protect, struct setup_identity *out)
{
    struct setup_files *files = &protect->files;
    const char *path = protect->ctl->tls.ca, *slash = strrchr(path, '/');
    const char *key = setup_text(files, "%.*sca.key", slash ? (int)(slash + 1 - path) : 0, path);
    int exit_code = setup_read(files, path, &out->ca);
    exit_code = exit_code ? exit_code : setup_read(files, key, &out->key);
    out->cert = out->ca = out->ca ? out->ca : "";
    if (exit_code || out->key) {
        return exit_code;
    }
    exit_code = protect_read_config(protect, "cairn/ca.crt", &out->cert);
    bool is_trusted = exit_code == 0 && out->cert && strstr(out->ca, out->cert);
    return is_trusted ? protect_read_config(protect, "cairn/ca.key", &out->key) : exit_code;
}

static int write_certificate(struct protect *protect, const char *user)
{
    struct setup_files *files = &protect->files;
    struct setup_identity authority = { 0 }, client;
    int exit_code = find_authority(protect, &authority);
    exit_code = exit_code ? exit_code : setup_write(files, tls_paths.ca, authority.ca, 0644, NULL);
    if (exit_code) {
        return exit_code;
    }
    if (authority.key) {
        struct issuance issuance;
        bool is_missing;
        int status = users_find_issuance(ctl_open(protect->ctl), user, &issuance, &is_missing);
        exit_code = status ? ctl_fail_last(protect->ctl, status)
                           : setup_issue_as(files, &authority, user, NULL, issuance, &client);
        return exit_code ? exit_code
                         : setup_write_identity(files, PROTECT_HOME, "client", &client,
                                                &protect->service);
    }
    if (chown(tls_paths.key, protect->service.uid, protect->service.gid) != 0) {
        return ctl_fail(
            CAIRN_FAILED,
            "the service needs a certificate, but the CA's key is not here (%s: %s). Run "
            "`cairn invite --client %s | ssh HOST sudo cairn join --dir " PROTECT_HOME
            "` where you ran `cairn init`, and repeat this command",
            tls_paths.key, strerror(errno), user);
    }
    return 0;
}

/* An existing token stays, because the running service uses it. */
static int write_token(struct protect *protect, const char **token)
{
    uint8_t random[SECRET_RANDOM_BYTES];
    char text[SECRET_TEXT_BYTES];
    struct err err;
    int exit_code = setup_read(&protect->files, token_path, token);
    if (exit_code || *token) {
        return exit_code;
    }
    if (sockets_random(random, sizeof random, &err) != 0) {
        return ctl_fail(err.code, "%s", err.text);
    }
    secret_text(random, text);
    *token = setup_text(&protect->files, "%s", text);
    return setup_write(&protect->files, token_path, *token, 0600, &protect->service);
}

int protect_find_users(struct ctl *ctl, bool *has_users)
{
    int status = users_exist(ctl_open(ctl), has_users);
    return status ? ctl_fail_last(ctl, status) : 0;
}

/* A token without TLS goes only to loopback, so only TLS can use the other members. */
static const char *choose_endpoints(struct protect *protect)
{
    json_t *cluster = NULL;
    bool is_known =
        protect->ctl->tls.ca && setup_load_status(ctl_open(protect->ctl), &cluster) == 0;
    const char *list =
        is_known ? setup_list_members(&protect->files, cluster) : protect->ctl->endpoints;
    json_decref(cluster);
    return list;
}

/* A service that cannot connect could not report that. */
static int try_client(struct protect *protect, const char *endpoints, const char *token)
{
    struct ctl client = *protect->ctl;
    struct cairn_options options = { .endpoints = endpoints,
                                     .program = "cairn",
                                     .timeout_ms = client.timeout_ms };
    struct err err;
    bool has_users;
    client.tls = client.tls.ca ? tls_paths : client.tls;
    client.identity = (struct cairn_identity){ .token = token };
    int status = ctl_open_handle(&client, &options, &client.cairn, err.text);
    if (status != 0) {
        return ctl_fail(status, "cannot use the service's credentials: %s", err.text);
    }
    int exit_code = protect_find_users(&client, &has_users);
    cairn_close(client.cairn);
    return exit_code;
}

int protect_make_client(struct protect *protect, const char **settings)
{
    const char *name = protect->source.name, *token = NULL;
    const char *host = setup_text(&protect->files, "%.*s", (int)strcspn(name, ":"), name);
    const char *user = setup_text(&protect->files, "backup-%.56s", host);
    const char *endpoints = choose_endpoints(protect);
    bool has_users, has_tls = protect->ctl->tls.ca != NULL;
    int exit_code = protect_find_users(protect->ctl, &has_users);
    if (exit_code == 0 && has_users) {
        exit_code = has_tls ? 0 : write_token(protect, &token);
        exit_code = exit_code ? exit_code : ctl_user_set_backup(protect->ctl, user, token);
    }
    exit_code = exit_code || !has_tls ? exit_code : write_certificate(protect, user);
    /* The empty values override those of backup.env, and the units then unset them. */
    struct cairn_tls tls = has_tls ? tls_paths : (struct cairn_tls){ "", "", "" };
    *settings =
        setup_text(&protect->files,
                   "CAIRN_CLIENT_FILE=/dev/null\nCAIRN_ENDPOINTS=%s\nCAIRN_TLS_CA=%s\n"
                   "CAIRN_TLS_CERT=%s\nCAIRN_TLS_KEY=%s\nCAIRN_TOKEN_FILE=%s\nCAIRN_TOKEN=\n",
                   endpoints, tls.ca, tls.cert, tls.key, token ? token_path : "");
    return exit_code ? exit_code : try_client(protect, endpoints, token);
}
