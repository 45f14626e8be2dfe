/* Decides whether a verified certificate is a node's, a client's or revoked. See tls_trust.h. */
#include "wire/tls_trust.h"

#include "base/limits.h"
#include "wire/tls_certificate.h"

/* It has no padding, so that lists can be compared as bytes. */
struct removed_node {
    uint64_t removed_us;
    char name[LIMIT_NAME_BYTES + 1];
};

void tls_trust_add_address(struct tls_trust *trust, const char *address)
{
    buf_append(&trust->addresses, address, strlen(address) + 1);
}

void tls_trust_add_keyless_address(struct tls_trust *trust, const char *address)
{
    buf_append(&trust->keyless_addresses, address, strlen(address) + 1);
}

void tls_trust_add_member_key(struct tls_trust *trust, const struct fingerprint *key)
{
    buf_append(&trust->member_keys, key, sizeof *key);
}

void tls_trust_add_revoked(struct tls_trust *trust, const struct fingerprint *fingerprint)
{
    buf_append(&trust->revoked, fingerprint, sizeof *fingerprint);
}

void tls_trust_add_removed(struct tls_trust *trust, const char *name, uint64_t removed_us)
{
    struct removed_node node = { .removed_us = removed_us };

    memcpy(node.name, name, strnlen(name, LIMIT_NAME_BYTES));
    buf_append(&trust->removed, &node, sizeof node);
}

void tls_trust_copy(const struct tls_trust *from, struct tls_trust *to)
{
    tls_trust_fini(to);
    buf_append_span(&to->addresses, buf_span(&from->addresses));
    buf_append_span(&to->member_keys, buf_span(&from->member_keys));
    buf_append_span(&to->revoked, buf_span(&from->revoked));
    buf_append_span(&to->removed, buf_span(&from->removed));
    buf_append_span(&to->keyless_addresses, buf_span(&from->keyless_addresses));
}

bool tls_trust_equal(const struct tls_trust *one, const struct tls_trust *other)
{
    return span_equal(buf_span(&one->addresses), buf_span(&other->addresses)) &&
           span_equal(buf_span(&one->member_keys), buf_span(&other->member_keys)) &&
           span_equal(buf_span(&one->revoked), buf_span(&other->revoked)) &&
           span_equal(buf_span(&one->removed), buf_span(&other->removed)) &&
           span_equal(buf_span(&one->keyless_addresses), buf_span(&other->keyless_addresses));
}

void tls_trust_fini(struct tls_trust *trust)
{
    buf_fini(&trust->addresses);
    buf_fini(&trust->member_keys);
    buf_fini(&trust->revoked);
    buf_fini(&trust->removed);
    buf_fini(&trust->keyless_addresses);
    *trust = (struct tls_trust){ 0 };
}

static bool is_listed(const struct buf *list, const struct fingerprints *fingerprints)
{
    const struct fingerprint *items = (const struct fingerprint *)list->data;

    for (size_t i = 0; i < list->size / sizeof *items; i++) {
        if (fingerprints_match(fingerprints, &items[i])) {
            return true;
        }
    }
    return false;
}

static bool is_for_removed_node(const struct tls_trust *trust, const struct env_identity *identity)
{
    const struct removed_node *nodes = (const struct removed_node *)trust->removed.data;

    for (size_t i = 0; i < trust->removed.size / sizeof *nodes; i++) {
        if (identity->issuance.time_us < nodes[i].removed_us &&
            strcmp(identity->name, nodes[i].name) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_for_any(const struct buf *addresses, struct x509_st *certificate)
{
    for (size_t at = 0; at < addresses->size;) {
        const char *address = (const char *)addresses->data + at;
        if (tls_certificate_is_for(certificate, address)) {
            return true;
        }
        at += strlen(address) + 1;
    }
    return false;
}

bool tls_trust_identify(const struct tls_trust *trust, struct x509_st *own,
                        struct x509_st *certificate, struct env_identity *out)
{
    struct fingerprints fingerprints;

    if (!tls_certificate_fingerprints(certificate, &fingerprints)) {
        return false;
    }
    *out = (struct env_identity){ .certificate = certificate };
    tls_certificate_name(certificate, out->name, sizeof out->name);
    out->expiry_s = tls_certificate_expiry_s(certificate);
    out->issuance = tls_certificate_issuance(certificate);
    bool has_member_key = is_listed(&trust->member_keys, &fingerprints);
    bool has_member_host = is_for_any(&trust->addresses, certificate);
    out->is_server = tls_certificate_permits_server(certificate) &&
                     (!tls_certificate_is_plain(certificate) || tls_certificate_is_plain(own) ||
                      has_member_key || is_for_any(&trust->keyless_addresses, certificate));
    out->is_revoked = is_listed(&trust->revoked, &fingerprints) ||
                      (out->is_server && !has_member_key && is_for_removed_node(trust, out));
    out->is_node = out->is_server && !out->is_revoked && has_member_host;
    return true;
}
