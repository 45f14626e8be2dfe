/* Generates keys and certificates with OpenSSL; see tls_issue.h. Keys use the curve P-256, which
 * browsers support too. */
#include "wire/tls_issue.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <time.h>

#include "base/check.h"
#include "base/mem.h"
#include "wire/tls_certificate.h"

enum { SERIAL_BITS = 127, NAME_BYTES = 64 /* X.520: ub-common-name */ };

static int fail(struct err *err, const char *what)
{
    const char *reason = ERR_reason_error_string(ERR_peek_last_error());
    int status =
        err_set(err, ERR_FAILED, "%s: %s", what, reason ? reason : "unknown OpenSSL error");
    ERR_clear_error();
    return status;
}

/* Converts "a.example,127.0.0.1" to "DNS:a.example,IP:127.0.0.1". The caller frees the result.
 * Returns NULL if a host is empty, too long or has an invalid character. */
static char *alternative_names(const char *hosts)
{
    struct buf out = { 0 };
    bool is_good = true;

    for (const char *at = hosts; at; at = strchr(at, ',') ? strchr(at, ',') + 1 : NULL) {
        char host[256], address[sizeof(struct in6_addr)];
        size_t size = strcspn(at, ",");
        is_good &= size > 0 && size < sizeof host;
        if (!is_good) {
            break;
        }
        memcpy(host, at, size);
        host[size] = '\0';
        bool is_number =
            inet_pton(AF_INET, host, address) == 1 || inet_pton(AF_INET6, host, address) == 1;
        is_good = is_number || host[strspn(host, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVW"
                                                 "XYZ0123456789-._*")] == '\0';
        buf_printf(&out, "%s%s:%s", out.size ? "," : "", is_number ? "IP" : "DNS", host);
    }
    buf_append(&out, "", 1);
    if (!is_good) {
        buf_fini(&out);
    }
    return (char *)out.data;
}

static bool add_extension(X509 *certificate, X509 *signer, int id, const char *value)
{
    X509V3_CTX context;

    X509V3_set_ctx(&context, signer, certificate, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, id, value);
    bool is_good = extension && X509_add_ext(certificate, extension, -1);
    X509_EXTENSION_free(extension);
    return is_good;
}

static bool add_extensions(X509 *certificate, X509 *signer, enum tls_purpose purpose,
                           const char *names)
{
    static const char *const uses[] = {
        [TLS_NODE] = "serverAuth,clientAuth", [TLS_CLIENT] = "clientAuth"
    };
    bool is_authority = purpose == TLS_AUTHORITY;

    return add_extension(certificate, signer, NID_basic_constraints,
                         is_authority ? "critical,CA:TRUE,pathlen:0" : "critical,CA:FALSE") &&
           add_extension(certificate, signer, NID_key_usage,
                         is_authority ? "critical,keyCertSign,cRLSign"
                                      : "critical,digitalSignature") &&
           add_extension(certificate, signer, NID_subject_key_identifier, "hash") &&
           add_extension(certificate, signer, NID_authority_key_identifier, "keyid") &&
           (is_authority || add_extension(certificate, signer, NID_ext_key_usage, uses[purpose])) &&
           (!names || add_extension(certificate, signer, NID_subject_alt_name, names));
}

static bool add_issuance(X509 *certificate, X509 *signer, struct issuance issuance)
{
    char text[64];

    snprintf(text, sizeof text, "%s%" PRIu64,
             issuance.is_exact ? TLS_COMMENT_FOLLOWS : TLS_COMMENT_ISSUED, issuance.time_us);
    return add_extension(certificate, signer, NID_netscape_comment, text);
}

static bool set_serial(X509 *certificate)
{
    BIGNUM *number = BN_new();
    bool is_good = number && BN_rand(number, SERIAL_BITS, BN_RAND_TOP_ANY, BN_RAND_BOTTOM_ANY) &&
                   BN_to_ASN1_INTEGER(number, X509_get_serialNumber(certificate));
    BN_free(number);
    return is_good;
}

static bool fill(X509 *certificate, X509 *signer, EVP_PKEY *key,
                 const struct tls_certificate_spec *spec, const char *names)
{
    X509_NAME *subject = X509_get_subject_name(certificate);

    return X509_set_version(certificate, X509_VERSION_3) && set_serial(certificate) &&
           ASN1_TIME_set(X509_getm_notBefore(certificate), (time_t)(spec->from_us / 1000000)) &&
           ASN1_TIME_set(X509_getm_notAfter(certificate), (time_t)(spec->to_us / 1000000)) &&
           X509_set_pubkey(certificate, key) &&
           X509_NAME_add_entry_by_NID(subject, NID_commonName, MBSTRING_UTF8,
                                      (const unsigned char *)spec->name, -1, -1, 0) &&
           X509_set_issuer_name(certificate, X509_get_subject_name(signer)) &&
           add_extensions(certificate, signer, spec->purpose, names) &&
           (spec->purpose == TLS_AUTHORITY || add_issuance(certificate, signer, spec->issuance));
}

/* Appends the contents of a memory BIO to `to`. */
static void take(BIO *from, struct buf *to)
{
    char *data;
    long size = BIO_get_mem_data(from, &data);
    buf_append(to, data, (size_t)size);
}

static bool write_out(X509 *certificate, EVP_PKEY *key, struct buf *cert_out, struct buf *key_out)
{
    BIO *cert_text = BIO_new(BIO_s_mem()), *key_text = BIO_new(BIO_s_mem());
    bool is_good = cert_text && key_text && PEM_write_bio_X509(cert_text, certificate) &&
                   PEM_write_bio_PrivateKey(key_text, key, NULL, NULL, 0, NULL, NULL);
    if (is_good) {
        take(cert_text, cert_out);
        take(key_text, key_out);
    }
    BIO_free(cert_text);
    BIO_free(key_text);
    return is_good;
}

/* OpenSSL calls this for an encrypted key. It supplies the empty password. */
static int note_password(char *password, int size, int is_writing, void *has_password)
{
    *(bool *)has_password = true;
    password[0] = '\0';
    return 0;
}

/* Parses the CA's certificate and key. For a self-signed certificate it leaves *cert and *key
 * unchanged. */
static int read_signer(const struct tls_signer *signer, X509 **cert, EVP_PKEY **key,
                       struct err *err)
{
    if (!signer->cert.size) {
        return 0;
    }
    BIO *cert_text = BIO_new_mem_buf(signer->cert.data, (int)signer->cert.size);
    BIO *key_text = BIO_new_mem_buf(signer->key.data, (int)signer->key.size);
    *cert = PEM_read_bio_X509(cert_text, NULL, NULL, "");
    bool has_password = false;
    *key = PEM_read_bio_PrivateKey(key_text, NULL, note_password, &has_password);
    BIO_free(cert_text);
    BIO_free(key_text);
    ERR_clear_error();
    if (!*key && has_password) {
        return err_set(err, ERR_USAGE,
                       "the CA's key is protected by a password; remove the password with `openssl "
                       "pkey`, or issue the certificate with the CA's own tools");
    }
    if (!*cert || !*key || !X509_check_private_key(*cert, *key) || X509_check_ca(*cert) != 1) {
        ERR_clear_error();
        return err_set(err, ERR_USAGE,
                       "the CA files do not contain a CA certificate and its matching private key");
    }
    return 0;
}

int tls_issue(const struct tls_certificate_spec *spec, const struct tls_signer *signer,
              struct buf *cert, struct buf *key, struct err *err)
{
    X509 *signer_cert = NULL, *made = NULL;
    EVP_PKEY *signer_key = NULL, *made_key = NULL;
    char *names = spec->hosts ? alternative_names(spec->hosts) : NULL;
    int status = 0;

    ERR_clear_error();
    if (!spec->name[0] || strlen(spec->name) > NAME_BYTES) {
        status =
            err_set(err, ERR_USAGE, "a certificate's name must have 1 to %d bytes", NAME_BYTES);
    } else if (spec->hosts && !names) {
        status = err_set(err, ERR_USAGE,
                         "\"%.80s\" is not a comma-separated list of host names or IP addresses",
                         spec->hosts);
    } else {
        status = read_signer(signer, &signer_cert, &signer_key, err);
    }
    if (!status && !(made_key = EVP_EC_gen("P-256"))) {
        status = fail(err, "cannot generate a key");
    }
    if (!status) {
        made = X509_new();
        if (!made || !fill(made, signer_cert ? signer_cert : made, made_key, spec, names) ||
            !X509_sign(made, signer_key ? signer_key : made_key, EVP_sha256()) ||
            !write_out(made, made_key, cert, key)) {
            status = fail(err, "cannot create a certificate");
        }
    }
    X509_free(made);
    X509_free(signer_cert);
    EVP_PKEY_free(made_key);
    EVP_PKEY_free(signer_key);
    mem_free(names);
    return status;
}
