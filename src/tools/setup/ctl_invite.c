/* `cairn invite`: issues a certificate for one node or one client, and prints it as a token
 * (invitation.h), together with its key and all else that `cairn join` needs.
 *
 * The cluster is only read. It learns of the certificate when that is first used, so a copy is kept
 * in the directory `issued`, for `cairn cert revoke`. The certificate ends with the removal of its
 * user or node (base/issuance.h). */
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/restorer.h"
#include "client/users.h"
#include "cluster/rights.h"
#include "cluster/topology.h"
#include "client/transport/client_file.h"
#include "health/cluster_view.h"
#include "tools/cli/printed_command.h"
#include "tools/cli/shell_word.h"
#include "tools/setup/invitation.h"
#include "tools/setup/setup.h"
#include "tools/setup/setup_address.h"
#include "wire/tls_certificate.h"

enum {
    LINE_CHARACTERS = 76,
    PASTE_CHARACTERS_MAX = 4095, /* Linux cuts a longer line that is pasted into a terminal */
};

struct invite {
    struct ctl *ctl;
    struct setup_files files;
    const char *name;
    bool is_client;
    const char *directory; /* of the CA */
    struct setup_identity authority;
    json_t *cluster;
    char address[ADDRESS_BYTES];
    struct issuance issuance;
};

static int check_arguments(struct invite *invite)
{
    const char *address = ctl_option(invite->ctl, "address");
    if (invite->is_client && address) {
        return ctl_usage("--address is for nodes, and cannot be combined with --client");
    }
    if (invite->is_client ? !rights_is_name(invite->name) : !setup_is_node_name(invite->name)) {
        return ctl_usage(
            "\"%s\" cannot be the name of a %s: use up to 63 letters, digits and - _ .%s",
            invite->name, invite->is_client ? "user" : "node",
            invite->is_client ? "" : "; pass a port with --address");
    }
    if (!invite->is_client &&
        !setup_address_complete(address ? address : invite->name, invite->address)) {
        return ctl_usage("--address: \"%s\" is not a HOST or HOST:PORT that other machines can "
                         "connect to",
                         address ? address : invite->name);
    }
    return 0;
}

/* The key lies beside the CA certificate by which this command trusts the cluster. That makes it
 * the key of the right CA. */
static int read_authority(struct invite *invite)
{
    struct setup_files *files = &invite->files;
    const struct ctl *ctl = invite->ctl;
    const char *slash = ctl->tls.ca ? strrchr(ctl->tls.ca, '/') : NULL;
    if (ctl->client_file_error) {
        return ctl_usage("%s", ctl->client_file_error);
    }
    if (!slash) {
        return ctl_usage(
            "there is no client file of a cluster with TLS; run this command as the "
            "user who ran `cairn init`, on that machine, or pass that command's --dir");
    }
    invite->directory = setup_text(files, "%.*s", (int)(slash - ctl->tls.ca), ctl->tls.ca);
    const char *key_path = setup_path(files, invite->directory, "ca.key");
    int exit_code = setup_read(files, ctl->tls.ca, &invite->authority.cert);
    exit_code = exit_code ? exit_code : setup_read(files, key_path, &invite->authority.key);
    if (exit_code == 0 && (!invite->authority.cert || !invite->authority.key)) {
        return ctl_fail(CAIRN_FAILED,
                        "inviting needs the CA, but %s does not exist; run this command on the "
                        "machine of `cairn init`, as the user who ran that, without sudo",
                        invite->authority.cert ? key_path : ctl->tls.ca);
    }
    return exit_code;
}

static int load_cluster(struct invite *invite)
{
    int status = setup_load_status(ctl_open(invite->ctl), &invite->cluster);
    if (status == 0) {
        return 0;
    }
    int exit_code = ctl_fail_last(invite->ctl, status);
    fprintf(stderr,
            "cairn: inviting needs the cluster. If certificates have expired, renew them first:\n"
            "  cairn cert node NAME HOST[,HOST...] --dir %s --renew\n"
            "  cairn cert client admin --dir %s --renew\n"
            "Copy the new files over each node's node.crt and node.key, and over your client.crt "
            "and client.key.\n",
            shell_word(invite->directory).text, shell_word(invite->directory).text);
    return exit_code;
}

static int check_user(struct invite *invite)
{
    bool is_missing;
    int status =
        users_find_issuance(ctl_open(invite->ctl), invite->name, &invite->issuance, &is_missing);
    if (status) {
        return ctl_fail_last(invite->ctl, status);
    }
    if (is_missing) {
        return ctl_fail(
            CAIRN_NOT_FOUND,
            "there is no user %s; add it first, as in `%s %s --read %s/ --write %s/ --no-token`",
            invite->name, printed_command(invite->ctl, "user add").text, invite->name, invite->name,
            invite->name);
    }
    return 0;
}

/* A member may be invited again: that renews its certificate. */
static int check_member(struct invite *invite, const json_t *member)
{
    const char *address = cluster_text(member, "address");
    if (ctl_flag(invite->ctl, "address") && strcmp(address, invite->address) != 0) {
        char host[TLS_HOST_BYTES];
        tls_host_of(invite->address, host);
        return ctl_fail(CAIRN_EXISTS,
                        "the cluster already has a node %s, at %s. To move it with its data, run "
                        "`cairn cert node %s %s --dir %s --renew`, copy the two files over its "
                        "node.crt and node.key, set advertise and listen in its cairnd.conf, and "
                        "restart it. For a new node, choose another name, or run `%s %s` first",
                        invite->name, address, invite->name, shell_word(host).text,
                        shell_word(invite->directory).text,
                        printed_command(invite->ctl, "node remove").text, invite->name);
    }
    snprintf(invite->address, sizeof invite->address, "%s", address);
    fprintf(stderr, "%s is already a member, so this token can only renew its certificate.\n",
            invite->name);
    return 0;
}

static int check_node(struct invite *invite)
{
    const json_t *same = setup_find_member(invite->cluster, invite->name);
    const json_t *members = json_object_get(invite->cluster, "members");
    const struct topology *topology;
    struct err err;
    int status = restorer_peek_topology(ctl_open(invite->ctl), &topology);
    if (status) {
        return ctl_fail_last(invite->ctl, status);
    }
    invite->issuance =
        (struct issuance){ topology_last_removal_us(topology, invite->name), .is_exact = true };
    if (same) {
        return check_member(invite, same);
    }
    for (size_t i = 0; i < json_array_size(members); i++) {
        const char *name = cluster_text(json_array_get(members, i), "name");
        const char *address = cluster_text(json_array_get(members, i), "address");
        if (strcmp(address, invite->address) == 0 && setup_find_member(invite->cluster, name)) {
            return ctl_fail(CAIRN_EXISTS,
                            "the node %s already has the address %s; pass another with --address",
                            name, address);
        }
        if (setup_address_is_loopback(address) && !setup_address_is_loopback(invite->address)) {
            return ctl_fail(CAIRN_FAILED,
                            "the node %s has the loopback address %s, which a node at %s could "
                            "not reach; for a node on this machine, pass --address 127.0.0.1:PORT",
                            name, address, invite->address);
        }
    }
    if (setup_address_check_resolves(invite->address, &err)) {
        ctl_warn("%s. The node can join only if all members can; --address takes an IP address too",
                 err.text);
    }
    return 0;
}

/* Writes the fingerprint by which the certificate's key is revoked. */
static int keep_copy(struct invite *invite, const char *cert, char digits[FINGERPRINT_TEXT_BYTES])
{
    struct setup_files *files = &invite->files;
    struct fingerprints fingerprints;
    struct x509_st *parsed = tls_certificate_read(span_of_string(cert));
    bool has_fingerprints = parsed && tls_certificate_fingerprints(parsed, &fingerprints);
    tls_certificate_free(parsed);
    if (!has_fingerprints) {
        return ctl_fail(CAIRN_FAILED, "cannot compute the certificate's fingerprint");
    }
    fingerprint_format(&fingerprints.key, digits);
    const char *directory = setup_path(files, invite->directory, "issued");
    const char *path = setup_text(files, "%s/%s-%.8s.crt", directory, invite->name, digits);
    int exit_code = setup_make_directory(files, directory, 0700);
    return exit_code ? exit_code : setup_write(files, path, cert, 0644, NULL);
}

/* Scripts may rely on a single line, so a pipe or a file gets one, if it could still be pasted. */
static void print_lines(const char *token)
{
    int size = (int)strlen(token);
    int width = isatty(STDOUT_FILENO) || size > PASTE_CHARACTERS_MAX ? LINE_CHARACTERS : size;
    for (int at = 0; at < size; at += width) {
        printf("%.*s\n", width, token + at);
    }
}

static int print_token(const struct invite *invite, const char *token, const char *digits)
{
    struct stat output;
    /* The shell has created the file with the umask. */
    if (fstat(STDOUT_FILENO, &output) == 0 && S_ISREG(output.st_mode) &&
        (output.st_mode & (S_IRWXG | S_IRWXO)) &&
        fchmod(STDOUT_FILENO, output.st_mode & S_IRWXU) != 0) {
        return ctl_fail(CAIRN_FAILED, "other users could read the output file; write the token to "
                                      "a file of your own, or to a pipe");
    }
    fprintf(stderr,
            "The token for the %s %s holds a private key, so keep it secret, also after use.\n"
            "To revoke it, which locks out the %s that uses it:\n"
            "%s %s\n",
            invite->is_client ? "user" : "node", invite->name,
            invite->is_client ? "client" : "node", printed_command(invite->ctl, "cert revoke").text,
            digits);
    if (ctl_is_json(invite->ctl)) {
        ctl_print_json(json_pack("{s:s, s:s*, s:s, s:s}", "name", invite->name, "address",
                                 invite->is_client ? NULL : invite->address, "fingerprint", digits,
                                 "token", token),
                       invite->ctl->output == CTL_JSON);
    } else {
        print_lines(token);
    }
    return 0;
}

static int issue(struct invite *invite)
{
    struct setup_files *files = &invite->files;
    const char *address = invite->is_client ? NULL : invite->address;
    const char *endpoints = setup_list_members(files, invite->cluster);
    char digits[FINGERPRINT_TEXT_BYTES];
    struct setup_identity identity;
    bool serves_https = false;
    int exit_code = setup_issue_as(files, &invite->authority, invite->name, address,
                                   invite->issuance, &identity);
    exit_code = exit_code ? exit_code : keep_copy(invite, identity.cert, digits);
    if (exit_code == 0 && invite->ctl->client_file) {
        exit_code = setup_update_endpoints(files, invite->ctl->client_file, endpoints);
        exit_code = exit_code ? exit_code
                              : setup_read_https(files, invite->ctl->client_file, &serves_https);
    }
    if (exit_code) {
        return exit_code;
    }
    size_t groups = json_array_size(json_object_get(invite->cluster, "partitions"));
    struct invitation invitation = { .name = invite->name,
                                     .address = address,
                                     .endpoints = endpoints,
                                     .cluster = cluster_text(invite->cluster, "cluster_id"),
                                     .ca = identity.ca,
                                     .cert = identity.cert,
                                     .key = identity.key,
                                     .from_s = identity.from_s,
                                     .until_s = identity.until_s,
                                     .replicas = cluster_number(invite->cluster, "replicas"),
                                     .partitions = (json_int_t)groups - 1,
                                     .serves_https = serves_https };
    struct buf token = { 0 };
    bool is_packed = invitation_pack(&invitation, &token);
    buf_append(&token, "", 1);
    exit_code = is_packed ? print_token(invite, (const char *)token.data, digits)
                          : ctl_fail(CAIRN_FAILED, "%s is not text in UTF-8", invite->ctl->tls.ca);
    buf_fini(&token);
    return exit_code;
}

/* --dir replaces all other sources of endpoints and credentials. */
static int use_directory(struct invite *invite)
{
    const char *directory = setup_choose_directory(&invite->files, invite->ctl, NULL);
    if (!directory) {
        return CTL_USAGE_EXIT;
    }
    ctl_use_client_file(invite->ctl, setup_path(&invite->files, directory, CLIENT_FILE_NAME));
    return 0;
}

int ctl_invite(struct ctl *ctl)
{
    struct invite invite = { .ctl = ctl,
                             .name = ctl->argv[0],
                             .is_client = ctl_flag(ctl, "client") };
    setup_files_init(&invite.files);
    int exit_code = check_arguments(&invite);
    exit_code = exit_code || !ctl_flag(ctl, "dir") ? exit_code : use_directory(&invite);
    exit_code = exit_code ? exit_code : read_authority(&invite);
    exit_code = exit_code ? exit_code : load_cluster(&invite);
    if (exit_code == 0) {
        exit_code = invite.is_client ? check_user(&invite) : check_node(&invite);
    }
    exit_code = exit_code ? exit_code : issue(&invite);
    if (exit_code) {
        setup_files_undo(&invite.files);
    }
    json_decref(invite.cluster);
    setup_files_fini(&invite.files);
    return exit_code;
}
