/* `cairn cert`: a small CA for clusters that have none, and commands to revoke and list
 * certificates.
 *
 * main calls the ctl_cert functions through the command table, and each returns the exit code after
 * printing any error. `ca`, `node` and `client` only write local files (certificate.h). `revoke`
 * and `list` send a request to the cluster, which stores the revocations. A revocation names a
 * SHA-256 fingerprint; given a file, it covers every certificate with the same key. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/mem.h"
#include "tools/security/certificate.h"
#include "tools/cli/ctl.h"
#include "wire/tls.h"
#include "wire/tls_certificate.h"

enum { DAYS_MAX = 36500 };

static int make(const struct ctl *ctl, struct certificate *certificate, uint64_t days)
{
    const char *dir = ctl_option(ctl, "dir"), *text = ctl_option(ctl, "days");
    struct err err;

    if (text && !ctl_parse_u64("--days", text, &days)) {
        return CTL_USAGE_EXIT;
    }
    if (days < 1 || days > DAYS_MAX) {
        return ctl_usage("--days must be between 1 and %d", DAYS_MAX);
    }
    certificate->dir = dir ? dir : ".";
    certificate->days = (uint32_t)days;
    int status = certificate_make(certificate, &err);
    if (status) {
        return ctl_fail(status, "%s", err.text);
    }
    const char *name = certificate->purpose == TLS_AUTHORITY ? "ca" : certificate->name;
    printf("%s/%s.crt\n%s/%s.key\n", certificate->dir, name, certificate->dir, name);
    return 0;
}

int ctl_cert_ca(struct ctl *ctl)
{
    struct certificate certificate = { .purpose = TLS_AUTHORITY,
                                       .name = ctl->argc ? ctl->argv[0] : "Cairn" };
    return make(ctl, &certificate, CERTIFICATE_AUTHORITY_DAYS);
}

int ctl_cert_node(struct ctl *ctl)
{
    struct certificate certificate = { .purpose = TLS_NODE,
                                       .name = ctl->argv[0],
                                       .hosts = ctl->argv[1],
                                       .is_renewal = ctl_flag(ctl, "renew") };
    return make(ctl, &certificate, CERTIFICATE_DAYS);
}

int ctl_cert_client(struct ctl *ctl)
{
    struct certificate certificate = { .purpose = TLS_CLIENT,
                                       .name = ctl->argv[0],
                                       .is_renewal = ctl_flag(ctl, "renew") };
    return make(ctl, &certificate, CERTIFICATE_DAYS);
}

/* --- Revocations */

struct subject {
    struct fingerprints fingerprints;
    char name[TLS_HOST_BYTES];
};

/* Appends the file to `out`. Returns false and sets errno if it cannot be opened. */
static bool read_pem(const char *path, struct buf *out)
{
    FILE *file = fopen(path, "rb");

    if (!file) {
        return false;
    }
    buf_commit(out, fread(buf_reserve(out, TLS_FILE_BYTES), 1, TLS_FILE_BYTES, file));
    fclose(file);
    return true;
}

/* Reads the name and fingerprints of the certificate in a PEM file. Returns 0, or prints an error
 * and returns an exit code. */
static int read_subject(const char *path, struct subject *out)
{
    struct buf text = { 0 };

    if (!read_pem(path, &text)) {
        return ctl_usage("cannot read %s: %s (pass a certificate file, or a SHA-256 fingerprint of "
                         "64 hexadecimal digits)",
                         path, strerror(errno));
    }
    struct x509_st *certificate = tls_certificate_read(buf_span(&text));
    size_t leaves = tls_certificate_count_leaves(buf_span(&text));
    buf_fini(&text);
    int exit_code = 0;
    if (!certificate) {
        exit_code = ctl_usage("%s contains no certificate in PEM format", path);
    } else if (leaves > 1) {
        exit_code = ctl_usage("%s contains %zu certificates besides those of CAs: revoke them "
                              "one file at a time",
                              path, leaves);
    } else if (tls_certificate_is_authority(certificate)) {
        exit_code = ctl_usage("%s is a CA's certificate: to stop trusting a CA, remove it from the "
                              "--tls-ca file of every node",
                              path);
    } else if (!tls_certificate_fingerprints(certificate, &out->fingerprints)) {
        exit_code = ctl_fail(CAIRN_FAILED, "cannot compute the fingerprint of %s", path);
    } else {
        tls_certificate_name(certificate, out->name, sizeof out->name);
    }
    tls_certificate_free(certificate);
    return exit_code;
}

/* Also accepts the whole line that `openssl x509 -fingerprint` prints. */
static bool parse_fingerprint(const char *text, struct fingerprint *out)
{
    static const char label[] = "sha256 Fingerprint=";
    bool has_label = strncasecmp(text, label, strlen(label)) == 0;

    return fingerprint_parse(text + (has_label ? strlen(label) : 0), out);
}

/* Whether this command connects with a certificate that revoking `key` would cover. */
static bool is_own(struct ctl *ctl, const struct fingerprint *key)
{
    struct buf text = { 0 };
    struct fingerprints own;

    struct x509_st *certificate = ctl->tls.cert && read_pem(ctl->tls.cert, &text)
                                      ? tls_certificate_read(buf_span(&text))
                                      : NULL;
    bool is_covered = certificate && tls_certificate_fingerprints(certificate, &own) &&
                      fingerprints_match(&own, key);
    tls_certificate_free(certificate);
    buf_fini(&text);
    return is_covered;
}

int ctl_cert_revoke(struct ctl *ctl)
{
    struct subject subject = { 0 };
    char key[FINGERPRINT_TEXT_BYTES], certificate[FINGERPRINT_TEXT_BYTES], *answer = NULL;
    bool is_undo = ctl_flag(ctl, "undo");
    int exit_code = 0;

    if (parse_fingerprint(ctl->argv[0], &subject.fingerprints.key)) {
        subject.fingerprints.certificate = subject.fingerprints.key;
    } else if ((exit_code = read_subject(ctl->argv[0], &subject))) {
        return exit_code;
    }
    /* Refuse to revoke the certificate in use: the node would close the connection before it
     * answers, and would then refuse --undo. */
    if (!is_undo && is_own(ctl, &subject.fingerprints.key)) {
        return ctl_usage("cannot revoke the certificate that this command connects with (%s): "
                         "pass another one with --tls-cert and --tls-key",
                         ctl->tls.cert);
    }
    char *request = mem_printf("%s %s %s", fingerprint_format(&subject.fingerprints.key, key),
                               fingerprint_format(&subject.fingerprints.certificate, certificate),
                               subject.name);
    unsigned what = is_undo ? CAIRN_CERT_UNREVOKE : CAIRN_CERT_REVOKE;
    what |= ctl_flag(ctl, "force") ? CAIRN_CHANGE_FORCED : 0;
    exit_code = ctl_change_cluster(ctl, request, what, &answer);
    if (exit_code == 0 && ctl_is_json(ctl)) {
        ctl_print_json(json_pack("{s:s, s:b}", "fingerprint", key, "revoked", !is_undo),
                       ctl->output == CTL_JSON);
    } else if (exit_code == 0) {
        printf("%s\n", answer ? answer : "");
    }
    mem_free(request);
    free(answer);
    return exit_code;
}

static void print_row(const char *state, const char *fingerprint, const char *name)
{
    printf("%-7s  %-64s  %s\n", state, fingerprint, name);
}

int ctl_cert_list(struct ctl *ctl)
{
    char *answer = NULL;
    int exit_code = ctl_change_cluster(ctl, "", CAIRN_CERT_LIST, &answer);

    if (exit_code) {
        return exit_code;
    }
    json_t *all = ctl->output == CTL_JSON ? json_array() : NULL;
    if (!ctl_is_json(ctl)) {
        print_row("STATE", "FINGERPRINT", "NAME");
    }
    for (char *rest = answer, *line; (line = strsep(&rest, "\n"));) {
        const char *state = strsep(&line, "\t");
        const char *fingerprint = strsep(&line, "\t");
        if (!line) {
            continue;
        }
        if (!ctl_is_json(ctl)) {
            print_row(state, fingerprint, line);
            continue;
        }
        json_t *row =
            json_pack("{s:s, s:s, s:s}", "state", state, "fingerprint", fingerprint, "name", line);
        if (all) {
            json_array_append_new(all, row);
        } else {
            ctl_print_json(row, false);
        }
    }
    if (all) {
        ctl_print_json(all, true);
    }
    free(answer);
    return 0;
}
