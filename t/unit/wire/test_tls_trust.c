/* Tests which certificates tls_trust_identify accepts as node certificates, for wildcard
 * certificates and for plain ones, which have no extensions. The function checks no signatures, so
 * the certificates here are self-signed. */
#include "wire/tls_trust.h"

#include <openssl/x509v3.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "wire/tls_certificate.h"

/* `hosts` is the subject alternative name in the syntax of openssl.cnf, or NULL for a plain
 * certificate. */
static X509 *make(const char *name, const char *hosts)
{
    X509 *certificate = X509_new();
    EVP_PKEY *key = EVP_EC_gen("P-256");

    assert_true(X509_set_version(certificate, X509_VERSION_3));
    assert_true(X509_NAME_add_entry_by_txt(X509_get_subject_name(certificate), "CN", MBSTRING_ASC,
                                           (const unsigned char *)name, -1, -1, 0));
    assert_non_null(X509_gmtime_adj(X509_getm_notBefore(certificate), 0));
    assert_non_null(X509_gmtime_adj(X509_getm_notAfter(certificate), 1));
    assert_true(X509_set_pubkey(certificate, key));
    if (hosts) {
        X509_EXTENSION *names = X509V3_EXT_conf_nid(NULL, NULL, NID_subject_alt_name, hosts);
        assert_true(X509_add_ext(certificate, names, -1));
        X509_EXTENSION_free(names);
    }
    assert_true(X509_sign(certificate, key, EVP_sha256()));
    EVP_PKEY_free(key);
    return certificate;
}

static struct env_identity identify(const struct tls_trust *trust, X509 *own, X509 *certificate)
{
    struct env_identity identity;

    assert_true(tls_trust_identify(trust, own, certificate, &identity));
    return identity;
}

static void a_wildcard_covers_one_label(void **state)
{
    static const struct {
        const char *member;
        bool is_node;
    } cases[] = {
        { "n1.db.example:7400", true },    { "N1.DB.example:7400", true },
        { "a.n1.db.example:7400", false }, { "db.example:7400", false },
        { "n1.web.example:7400", false },  { "127.0.0.1:7400", false },
    };
    X509 *wildcard = make("cairn", "DNS:*.db.example");

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct tls_trust trust = { 0 };
        tls_trust_add_address(&trust, cases[i].member);
        assert_int_equal(identify(&trust, wildcard, wildcard).is_node, cases[i].is_node);
        tls_trust_fini(&trust);
    }
    X509_free(wildcard);
}

static void a_plain_certificate_is_a_nodes_only_where_nodes_use_such(void **state)
{
    X509 *plain = make("db1.example", NULL), *alice = make("alice", NULL);
    X509 *own = make("n2", "DNS:db2.example"), *own_plain = make("db2.example", NULL);
    struct tls_trust trust = { 0 }, copy = { 0 };
    struct fingerprints fingerprints;

    tls_trust_add_address(&trust, "db1.example:7400");
    assert_false(identify(&trust, own, plain).is_server);
    assert_true(identify(&trust, own_plain, plain).is_node);
    assert_false(identify(&trust, own_plain, alice).is_node);

    tls_trust_copy(&trust, &copy);
    tls_trust_add_keyless_address(&copy, "db3.example:7400");
    assert_false(identify(&copy, own, plain).is_server);
    tls_trust_add_keyless_address(&copy, "db1.example:7400");
    assert_true(identify(&copy, own, plain).is_node);
    assert_false(identify(&copy, own, alice).is_server);
    assert_false(tls_trust_equal(&trust, &copy));

    assert_true(tls_certificate_fingerprints(plain, &fingerprints));
    tls_trust_add_member_key(&trust, &fingerprints.key);
    assert_true(identify(&trust, own, plain).is_node);
    tls_trust_add_revoked(&trust, &fingerprints.key);
    assert_false(identify(&trust, own, plain).is_node);

    tls_trust_fini(&trust);
    tls_trust_fini(&copy);
    X509_free(plain);
    X509_free(alice);
    X509_free(own);
    X509_free(own_plain);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_wildcard_covers_one_label),
        cmocka_unit_test(a_plain_certificate_is_a_nodes_only_where_nodes_use_such),
    };
    return cmocka_run_group_tests_name("tls_trust", tests, NULL, NULL);
}
