/* Reads names, uses and fingerprints from X.509 certificates with OpenSSL. See
 * tls_certificate.h. */
#include "wire/tls_certificate.h"

#include <arpa/inet.h>
#include <fnmatch.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static BIO *open_text(struct span pem)
{
    return pem.size && pem.size <= INT32_MAX ? BIO_new_mem_buf(pem.data, (int)pem.size) : NULL;
}

X509 *tls_certificate_read(struct span pem)
{
    BIO *bio = open_text(pem);
    X509 *certificate = bio ? PEM_read_bio_X509(bio, NULL, NULL, "") : NULL;

    BIO_free(bio);
    ERR_clear_error();
    return certificate;
}

size_t tls_certificate_count_leaves(struct span pem)
{
    BIO *bio = open_text(pem);
    X509 *certificate;
    size_t count = 0;

    while (bio && (certificate = PEM_read_bio_X509(bio, NULL, NULL, ""))) {
        count += !tls_certificate_is_authority(certificate);
        X509_free(certificate);
    }
    BIO_free(bio);
    ERR_clear_error();
    return count;
}

void tls_certificate_free(X509 *certificate)
{
    X509_free(certificate);
}

bool tls_certificate_fingerprints(X509 *certificate, struct fingerprints *out)
{
    unsigned char *key = NULL;
    int size = i2d_X509_PUBKEY(X509_get_X509_PUBKEY(certificate), &key);
    bool is_done = size > 0 &&
                   EVP_Digest(key, (size_t)size, out->key.bytes, NULL, EVP_sha256(), NULL) &&
                   X509_digest(certificate, EVP_sha256(), out->certificate.bytes, NULL);

    OPENSSL_free(key);
    ERR_clear_error();
    return is_done;
}

/* --- Names */

/* Leaves "" and returns false if the text does not fit or contains NUL. */
static bool copy_text(const unsigned char *text, int size, char *out, size_t room)
{
    bool fits = size > 0 && (size_t)size < room && !memchr(text, 0, (size_t)size);

    if (fits) {
        memcpy(out, text, (size_t)size);
    }
    out[fits ? size : 0] = '\0';
    return fits;
}

/* Returns 0 for a time that is malformed or before 1970. */
static uint64_t seconds_of(const ASN1_TIME *time)
{
    struct tm date;
    time_t seconds = ASN1_TIME_to_tm(time, &date) ? timegm(&date) : 0;

    ERR_clear_error();
    return seconds > 0 ? (uint64_t)seconds : 0;
}

uint64_t tls_certificate_expiry_s(X509 *certificate)
{
    return seconds_of(X509_get0_notAfter(certificate));
}

struct issuance tls_certificate_issuance(X509 *certificate)
{
    ASN1_IA5STRING *comment = X509_get_ext_d2i(certificate, NID_netscape_comment, NULL, NULL);
    char text[64] = "";

    if (comment) {
        copy_text(ASN1_STRING_get0_data(comment), ASN1_STRING_length(comment), text, sizeof text);
    }
    ASN1_IA5STRING_free(comment);
    ERR_clear_error();
    bool is_exact = strncmp(text, TLS_COMMENT_FOLLOWS, strlen(TLS_COMMENT_FOLLOWS)) == 0;
    if (is_exact || strncmp(text, TLS_COMMENT_ISSUED, strlen(TLS_COMMENT_ISSUED)) == 0) {
        return (struct issuance){ strtoull(strchr(text, '=') + 1, NULL, 10), is_exact };
    }
    return (struct issuance){ .time_us = seconds_of(X509_get0_notBefore(certificate)) * 1000000 };
}

void tls_certificate_name(X509 *certificate, char *out, size_t room)
{
    X509_NAME *subject = X509_get_subject_name(certificate);
    int at = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    unsigned char *text = NULL;
    int size = at < 0 ? -1
                      : ASN1_STRING_to_UTF8(
                            &text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));

    copy_text(text, size, out, room);
    OPENSSL_free(text);
    ERR_clear_error();
}

/* False if the alternative name is neither a DNS name nor an IP address. */
static bool format_host(const GENERAL_NAME *name, char out[TLS_HOST_BYTES])
{
    if (name->type == GEN_DNS) {
        return copy_text(ASN1_STRING_get0_data(name->d.dNSName),
                         ASN1_STRING_length(name->d.dNSName), out, TLS_HOST_BYTES);
    }
    int size = name->type == GEN_IPADD ? ASN1_STRING_length(name->d.iPAddress) : 0;
    return (size == 4 || size == 16) &&
           inet_ntop(size == 4 ? AF_INET : AF_INET6, ASN1_STRING_get0_data(name->d.iPAddress), out,
                     TLS_HOST_BYTES);
}

/* Calls `visit` for the hosts in the alternative names until it returns true, and returns that. */
static bool find_host(X509 *certificate, bool (*visit)(const char *host, void *ctx), void *ctx)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    bool is_found = false;

    for (int i = 0; i < sk_GENERAL_NAME_num(names) && !is_found; i++) {
        char host[TLS_HOST_BYTES];
        is_found = format_host(sk_GENERAL_NAME_value(names, i), host) && visit(host, ctx);
    }
    GENERAL_NAMES_free(names);
    ERR_clear_error();
    return is_found;
}

static bool append_host(const char *host, void *ctx)
{
    char *list = ctx;
    size_t used = strlen(list);

    snprintf(list + used, TLS_NAMES_BYTES - used, "%s%.80s", used ? ", " : "", host);
    return false;
}

void tls_certificate_list_hosts(X509 *certificate, char out[TLS_NAMES_BYTES])
{
    out[0] = '\0';
    find_host(certificate, append_host, out);
    if (!out[0]) {
        snprintf(out, TLS_NAMES_BYTES, "no name");
    }
}

static bool pack_host(const char *host, void *ctx)
{
    struct buf *out = ctx;

    buf_printf(out, "%s%s", out->size ? "," : "", host);
    return false;
}

void tls_certificate_pack_hosts(X509 *certificate, struct buf *out)
{
    find_host(certificate, pack_host, out);
}

void tls_host_of(const char *address, char out[TLS_HOST_BYTES])
{
    const char *colon = strrchr(address, ':');
    size_t size = colon ? (size_t)(colon - address) : strlen(address);

    if (address[0] == '[' && size > 1) {
        address++;
        size -= 2;
    }
    snprintf(out, TLS_HOST_BYTES, "%.*s", (int)size, address);
}

bool tls_certificate_is_for(X509 *certificate, const char *address)
{
    char host[TLS_HOST_BYTES];
    unsigned char number[sizeof(struct in6_addr)];

    tls_host_of(address, host);
    if (!host[0] || host[0] == '.') { /* to OpenSSL a leading dot means any subdomain */
        return false;
    }
    bool is_number =
        inet_pton(AF_INET, host, number) == 1 || inet_pton(AF_INET6, host, number) == 1;
    int result = is_number ? X509_check_ip_asc(certificate, host, 0)
                           : X509_check_host(certificate, host, 0, 0, NULL);
    ERR_clear_error();
    return result == 1;
}

static bool matches_pattern(const char *name, void *ctx)
{
    const char *rest = *(const char **)ctx;

    while (*(rest += strspn(rest, ", "))) {
        char pattern[TLS_HOST_BYTES];
        size_t size = strcspn(rest, ",");
        size_t trimmed = size;
        while (rest[trimmed - 1] == ' ') {
            trimmed--;
        }
        if (copy_text((const unsigned char *)rest, (int)trimmed, pattern, sizeof pattern) &&
            fnmatch(pattern, name, FNM_CASEFOLD) == 0) {
            return true;
        }
        rest += size;
    }
    return false;
}

bool tls_certificate_matches(X509 *certificate, const char *patterns)
{
    char name[TLS_HOST_BYTES];

    tls_certificate_name(certificate, name, sizeof name);
    return (name[0] && matches_pattern(name, (void *)&patterns)) ||
           find_host(certificate, matches_pattern, (void *)&patterns);
}

/* --- Uses */

bool tls_certificate_is_authority(X509 *certificate)
{
    bool is_authority = X509_get_extension_flags(certificate) & EXFLAG_CA;

    ERR_clear_error();
    return is_authority;
}

static bool permits(X509 *certificate, int purpose)
{
    bool is_permitted = X509_check_purpose(certificate, purpose, 0) == 1;

    ERR_clear_error();
    return is_permitted;
}

bool tls_certificate_permits_server(X509 *certificate)
{
    return permits(certificate, X509_PURPOSE_SSL_SERVER);
}

bool tls_certificate_permits_client(X509 *certificate)
{
    return permits(certificate, X509_PURPOSE_SSL_CLIENT);
}

static bool is_any_host(const char *host, void *ctx)
{
    return true;
}

bool tls_certificate_is_plain(X509 *certificate)
{
    bool states_uses = X509_get_extension_flags(certificate) & EXFLAG_XKUSAGE;

    ERR_clear_error();
    return !states_uses && !find_host(certificate, is_any_host, NULL);
}
