/* See setup_client.h. */
#include "tools/setup/setup_client.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "client/transport/client_file.h"
#include "client/transport/wall_clock.h"
#include "health/cluster_view.h"
#include "tools/security/certificate.h"
#include "wire/tls_certificate.h"
#include "wire/tls_trust.h"

static const char update_comment[] =
    "# While this line is here, `cairn init`, `invite` and `join` update the endpoints.\n";
static const char https_comment[] =
    "# While this line is here, the nodes that you invite serve HTTPS.\n";

/* --- Certificates */

int setup_issue(struct setup_files *files, const struct setup_identity *authority, const char *name,
                const char *address, struct setup_identity *out)
{
    struct issuance now = { .time_us = (uint64_t)wall_clock_now_us() };
    return setup_issue_as(files, authority, name, address, now, out);
}

int setup_issue_as(struct setup_files *files, const struct setup_identity *authority,
                   const char *name, const char *address, struct issuance issuance,
                   struct setup_identity *out)
{
    char host[TLS_HOST_BYTES];
    int64_t now_s = time(NULL);
    int64_t days = authority ? CERTIFICATE_DAYS : CERTIFICATE_AUTHORITY_DAYS;
    *out = (struct setup_identity){ .from_s = now_s - CERTIFICATE_EARLY_S,
                                    .until_s = now_s + days * 24 * 60 * 60 };
    if (address) {
        tls_host_of(address, host);
    }
    struct tls_certificate_spec spec = { .purpose = address ? TLS_NODE : TLS_CLIENT,
                                         .name = name,
                                         .hosts = address ? host : NULL,
                                         .from_us = (uint64_t)out->from_s * 1000000,
                                         .to_us = (uint64_t)out->until_s * 1000000,
                                         .issuance = issuance };
    struct tls_signer signer = { 0 };
    if (authority) {
        signer =
            (struct tls_signer){ span_of_string(authority->cert), span_of_string(authority->key) };
    } else {
        spec.purpose = TLS_AUTHORITY;
    }
    struct buf cert = { 0 };
    struct buf key = { 0 };
    struct err err;
    /* tls_issue would take an empty CA file for the wish to sign the certificate with itself. */
    int status = authority && signer.cert.size == 0 ? err_set(&err, ERR_USAGE, "ca.crt is empty")
                                                    : tls_issue(&spec, &signer, &cert, &key, &err);
    if (status == 0) {
        out->cert = setup_text(files, "%.*s", (int)cert.size, (const char *)cert.data);
        out->key = setup_text(files, "%.*s", (int)key.size, (const char *)key.data);
        out->ca = authority ? authority->cert : out->cert;
    }
    buf_fini(&cert);
    buf_fini(&key);
    return status ? ctl_fail(status, "cannot issue a certificate for %s: %s", name, err.text) : 0;
}

int setup_write_identity(struct setup_files *files, const char *directory, const char *base,
                         const struct setup_identity *identity, const struct account *owner)
{
    const char *ca = setup_path(files, directory, "ca.crt");
    const char *key = setup_text(files, "%s/%s.key", directory, base);
    const char *cert = setup_text(files, "%s/%s.crt", directory, base);
    int exit_code = setup_exists(ca) ? 0 : setup_write(files, ca, identity->ca, 0644, NULL);
    exit_code = exit_code ? exit_code : setup_write(files, key, identity->key, 0600, owner);
    return exit_code ? exit_code : setup_write(files, cert, identity->cert, 0644, NULL);
}

int setup_check_ca(struct setup_files *files, const char *directory, const char *ca)
{
    static const char begin[] = "-----BEGIN";
    const char *path = setup_path(files, directory, "ca.crt");
    const char *text;
    int exit_code = setup_read(files, path, &text);
    if (exit_code || !text) {
        return exit_code;
    }
    /* The first one has issued the certificate. */
    const char *start = strstr(ca, begin);
    const char *end = start ? strstr(start, "-----END") : NULL;
    if (end && memmem(text, strlen(text), start, (size_t)(end - start))) {
        return 0;
    }
    return ctl_fail(CAIRN_EXISTS,
                    "%s has the CA of another cluster; if nothing uses it any more, move the files "
                    "of that cluster away",
                    path);
}

/* --- Client files */

int setup_write_client_file(struct setup_files *files, const char *directory, const char *base,
                            const char *endpoints)
{
    const char *text =
        setup_text(files,
                   "# The cluster that `cairn` and the mount use by default.\n"
                   "%s"
                   "CAIRN_ENDPOINTS=%s\n"
                   "CAIRN_TLS_CA=\"%s/ca.crt\"\n"
                   "CAIRN_TLS_CERT=\"%s/%s.crt\"\n"
                   "CAIRN_TLS_KEY=\"%s/%s.key\"\n",
                   update_comment, endpoints, directory, directory, base, directory, base);
    /* Other users cannot read the key, so they should not find the file either. */
    return setup_write(files, setup_path(files, directory, CLIENT_FILE_NAME), text, 0600, NULL);
}

/* Replacing any other file would break a link, or change the owner. */
static bool is_own_file(const struct setup_files *files, const char *path, struct stat *file)
{
    return lstat(path, file) == 0 && S_ISREG(file->st_mode) && file->st_uid == files->actor.uid;
}

int setup_update_endpoints(struct setup_files *files, const char *path, const char *endpoints)
{
    static const char start[] = "\nCAIRN_ENDPOINTS=";
    const char *text;
    struct stat file;
    int exit_code = setup_read(files, path, &text);
    const char *line = text && strstr(text, update_comment) ? strstr(text, start) : NULL;
    if (exit_code || !line || !endpoints[0] || !is_own_file(files, path, &file)) {
        return exit_code;
    }
    const char *value = line + strlen(start);
    text = setup_text(files, "%.*s%s%s", (int)(value - text), text, endpoints,
                      value + strcspn(value, "\n"));
    return setup_write(files, path, text, file.st_mode & ACCESSPERMS, NULL);
}

int setup_note_https(struct setup_files *files, const char *path)
{
    const char *text;
    struct stat file;
    int exit_code = setup_read(files, path, &text);
    if (exit_code || !text || strstr(text, https_comment) || !is_own_file(files, path, &file)) {
        return exit_code;
    }
    text = setup_text(files, "%s\n%s", text, https_comment);
    return setup_write(files, path, text, file.st_mode & ACCESSPERMS, NULL);
}

int setup_read_https(struct setup_files *files, const char *path, bool *is_noted)
{
    const char *text;
    int exit_code = setup_read(files, path, &text);
    *is_noted = exit_code == 0 && text && strstr(text, https_comment);
    return exit_code;
}

/* --- Connections */

/* Puts the text into a file without a name, and writes a path that leads to it. */
static bool hold_in_memory(const char *text, int *fd, char path[32])
{
    *fd = memfd_create("cairn", MFD_CLOEXEC);
    snprintf(path, 32, "/proc/self/fd/%d", *fd);
    return *fd >= 0 && write(*fd, text, strlen(text)) == (ssize_t)strlen(text);
}

int setup_connect(struct setup_connection *connection, const struct ctl *ctl, const char *endpoints,
                  const struct setup_identity *identity)
{
    char paths[3][32];
    struct err err;
    struct cairn_options options = { .endpoints = endpoints,
                                     .program = TLS_TRUST_SETUP_PROGRAM,
                                     .timeout_ms = ctl->timeout_ms };
    *connection = (struct setup_connection){ .fds = { -1, -1, -1 } };
    if (identity && !(hold_in_memory(identity->ca, &connection->fds[0], paths[0]) &&
                      hold_in_memory(identity->cert, &connection->fds[1], paths[1]) &&
                      hold_in_memory(identity->key, &connection->fds[2], paths[2]))) {
        return ctl_fail(CAIRN_FAILED, "cannot create a file in memory: %s", strerror(errno));
    }
    int status = cairn_open(&options, &connection->cairn, err.text);
    if (status == 0 && identity) {
        struct cairn_tls tls = { paths[0], paths[1], paths[2] };
        status = cairn_use_tls(connection->cairn, &tls, err.text);
    }
    return status ? ctl_fail(status, "%s", err.text) : 0;
}

void setup_disconnect(struct setup_connection *connection)
{
    if (connection->cairn) {
        cairn_close(connection->cairn);
    }
    for (size_t i = 0; i < sizeof connection->fds / sizeof *connection->fds; i++) {
        if (connection->fds[i] >= 0) {
            close(connection->fds[i]);
        }
    }
}

int setup_load_status(struct cairn *cairn, json_t **out)
{
    char *text = NULL;
    int status = cairn_status_json(cairn, NULL, &text);
    *out = status ? NULL : json_loads(text, 0, NULL);
    free(text);
    if (*out) {
        cluster_settle(*out);
    }
    return status || *out ? status : CAIRN_FAILED;
}

static bool is_leaving(const json_t *member)
{
    return json_is_true(json_object_get(member, "leaving"));
}

const json_t *setup_find_member(const json_t *cluster, const char *name)
{
    const json_t *members = json_object_get(cluster, "members");
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        if (!is_leaving(member) && strcmp(cluster_text(member, "name"), name) == 0) {
            return member;
        }
    }
    return NULL;
}

const char *setup_list_members(struct setup_files *files, const json_t *cluster)
{
    const json_t *members = json_object_get(cluster, "members");
    const char *list = "";
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        if (!is_leaving(member)) {
            list = setup_text(files, "%s%s%s", list, list[0] ? "," : "",
                              cluster_text(member, "address"));
        }
    }
    return list;
}
