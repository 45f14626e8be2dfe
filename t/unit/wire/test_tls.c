/* Tests two TLS sessions that are connected in memory. The plain text arrives complete and in order
 * however the stream is split. Truncated or damaged data is never delivered. Each side refuses an
 * untrusted certificate, with a message that gives the cause. */
#include "wire/tls.h"

#include <dlfcn.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/ssl.h>

#include "base/hash.h"
#include "wire/tls_issue.h"

static const uint64_t second_us = 1000000, day_us = 86400ull * 1000000;
static const uint64_t now_us = 1900000000ull * 1000000;

struct pair {
    struct buf cert, key;
};

/* What most tests need: a CA, a client, and a node at 127.0.0.1, ::1 and db.example. */
struct fixture {
    struct pair authority, stranger, node, client;
    struct tls *node_tls, *client_tls;
};

static struct pair issue(enum tls_purpose purpose, const char *name, const char *hosts,
                         const struct pair *signer, uint64_t from_us, uint64_t to_us)
{
    struct tls_certificate_spec wish = { purpose, name, hosts, from_us, to_us, { 0 } };
    struct tls_signer by = { 0 };
    struct pair pair = { 0 };
    struct err err;

    if (signer) {
        by = (struct tls_signer){ buf_span(&signer->cert), buf_span(&signer->key) };
    }
    assert_int_equal(tls_issue(&wish, &by, &pair.cert, &pair.key, &err), 0);
    return pair;
}

static void pair_fini(struct pair *pair)
{
    buf_fini(&pair->cert);
    buf_fini(&pair->key);
}

static struct tls *tls_of(const struct pair *authority, const struct pair *own)
{
    struct tls_material material = { .ca = buf_span(&authority->cert) };
    struct tls *tls = NULL;
    struct err err = { 0 };

    if (own) {
        material.cert = buf_span(&own->cert);
        material.key = buf_span(&own->key);
    }
    if (tls_new(&material, &tls, &err)) {
        fail_msg("%s", err.text);
    }
    return tls;
}

static int setup(void **state)
{
    struct fixture *fixture = MEM_NEW(struct fixture);
    uint64_t from_us = now_us - day_us, to_us = now_us + day_us;

    fixture->authority = issue(TLS_AUTHORITY, "authority", NULL, NULL, from_us, to_us);
    fixture->stranger = issue(TLS_AUTHORITY, "authority", NULL, NULL, from_us, to_us);
    fixture->node =
        issue(TLS_NODE, "n1", "127.0.0.1,::1,db.example", &fixture->authority, from_us, to_us);
    fixture->client = issue(TLS_CLIENT, "alice", NULL, &fixture->authority, from_us, to_us);
    fixture->node_tls = tls_of(&fixture->authority, &fixture->node);
    fixture->client_tls = tls_of(&fixture->authority, &fixture->client);
    *state = fixture;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *fixture = *state;

    tls_free(fixture->node_tls);
    tls_free(fixture->client_tls);
    pair_fini(&fixture->authority);
    pair_fini(&fixture->stranger);
    pair_fini(&fixture->node);
    pair_fini(&fixture->client);
    mem_free(fixture);
    return 0;
}

/* --- A connection without a network */

struct side {
    struct tls_session *session;
    struct buf plain;
    int status;
    struct err err;
};

struct talk {
    struct side client, server;
};

static struct talk talk_begin(struct tls *client, const char *host, struct tls *server)
{
    struct talk talk = { .client.session = tls_session_connect(client, NULL, host, now_us),
                         .server.session = tls_session_accept(server, NULL, now_us) };

    assert_non_null(talk.client.session);
    assert_non_null(talk.server.session);
    return talk;
}

static void talk_end(struct talk *talk)
{
    tls_session_free(talk->client.session);
    tls_session_free(talk->server.session);
    buf_fini(&talk->client.plain);
    buf_fini(&talk->server.plain);
}

static void take(struct side *side, struct span bytes)
{
    if (!side->status) {
        side->status = tls_receive(side->session, bytes, &side->plain, &side->err);
    }
}

/* Delivers one side's output to the other. The first piece has `first` bytes, and the others
 * `each`. */
static bool carry(struct side *from, struct side *to, size_t first, size_t each)
{
    struct buf *out = tls_out(from->session);
    struct buf flying = *out;
    size_t at = 0, piece = first;

    *out = (struct buf){ 0 };
    while (at < flying.size) {
        size_t more = piece < flying.size - at ? piece : flying.size - at;
        uint8_t *alone = mem_dup(flying.data + at, more); /* lets the sanitizer detect an overrun */
        take(to, span_of(alone, more));
        mem_free(alone);
        at += more;
        piece = each;
    }
    buf_fini(&flying);
    return at > 0;
}

static void talk_on(struct talk *talk, size_t first, size_t each)
{
    bool is_alive = true;

    while (is_alive) {
        is_alive = carry(&talk->client, &talk->server, first, each);
        is_alive |= carry(&talk->server, &talk->client, first, each);
    }
}

static void fill(struct buf *out, size_t size, uint64_t seed)
{
    for (size_t i = 0; i < size; i++) {
        uint8_t byte = (uint8_t)hash_u64(seed + i);
        buf_append(out, &byte, 1);
    }
}

static void say(struct side *side, struct span text)
{
    assert_int_equal(tls_send(side->session, &text, 1, &side->err), 0);
}

/* --- Splitting the stream */

static void exchange_with_cuts(struct fixture *fixture, size_t first, size_t each)
{
    struct talk talk = talk_begin(fixture->client_tls, "127.0.0.1", fixture->node_tls);
    struct buf question = { 0 }, answer = { 0 };

    talk_on(&talk, first, each);
    assert_true(tls_is_open(talk.client.session) && tls_is_open(talk.server.session));
    fill(&question, 300, 1);
    fill(&answer, 40000, 2); /* three records */
    say(&talk.client, buf_span(&question));
    talk_on(&talk, first, each);
    say(&talk.server, buf_span(&answer));
    say(&talk.server, buf_span(&question));
    talk_on(&talk, first, each);
    assert_true(span_equal(buf_span(&talk.server.plain), buf_span(&question)));
    buf_append_span(&answer, buf_span(&question));
    assert_true(span_equal(buf_span(&talk.client.plain), buf_span(&answer)));
    buf_fini(&question);
    buf_fini(&answer);
    talk_end(&talk);
}

static void any_cut_gives_the_same_text(void **state)
{
    enum { FLIGHT_BYTES = 1500 }; /* upper bound for one handshake flight */

    exchange_with_cuts(*state, SIZE_MAX, SIZE_MAX);
    exchange_with_cuts(*state, 1, 1); /* split at every byte */
    exchange_with_cuts(*state, 7, 7);
    exchange_with_cuts(*state, 16384, 16384);
    for (size_t cut = 1; cut < FLIGHT_BYTES; cut += 23) { /* two pieces */
        exchange_with_cuts(*state, cut, SIZE_MAX);
    }
}

static void parts_share_records(void **state)
{
    enum { RECORD_BYTES = 5 + 1 + 16, PARTS = 6 }; /* header, content type, tag */
    static const size_t sizes[] = { 0, 1, 40, 300, TLS_SEND_BYTES - 1, TLS_SEND_BYTES, 40000 };
    struct fixture *fixture = *state;
    struct talk talk = talk_begin(fixture->client_tls, "127.0.0.1", fixture->node_tls);
    struct buf text = { 0 };

    talk_on(&talk, SIZE_MAX, SIZE_MAX);
    fill(&text, (size_t)PARTS * 40000, 4);
    for (uint64_t seed = 0; seed < 300; seed++) {
        struct span parts[PARTS];
        size_t count = seed % (PARTS + 1), total = 0;
        for (size_t i = 0; i < count; i++) {
            size_t size = sizes[hash_u64(seed * PARTS + i) % (sizeof sizes / sizeof *sizes)];
            parts[i] = span_of(text.data + total, size);
            total += size;
        }
        assert_int_equal(tls_send(talk.client.session, parts, count, &talk.client.err), 0);
        size_t records = (total + TLS_SEND_BYTES - 1) / TLS_SEND_BYTES;
        assert_int_equal(tls_out(talk.client.session)->size, total + records * RECORD_BYTES);
        buf_clear(&talk.server.plain);
        carry(&talk.client, &talk.server, 1 + seed, 1 + hash_u64(seed) % 70000);
        assert_true(span_equal(buf_span(&talk.server.plain), span_of(text.data, total)));
    }
    buf_fini(&text);
    talk_end(&talk);
}

/* PostgreSQL may have left an error in the thread's queue. */
static void errors_of_others_do_no_harm(void **state)
{
    struct fixture *fixture = *state;
    struct talk talk = talk_begin(fixture->client_tls, "127.0.0.1", fixture->node_tls);

    talk_on(&talk, SIZE_MAX, SIZE_MAX);
    assert_int_equal(ERR_peek_error(), 0);
    ERR_raise(ERR_LIB_SSL, SSL_R_BAD_LENGTH);
    say(&talk.client, span_of("a value", 7));
    ERR_raise(ERR_LIB_SSL, SSL_R_BAD_LENGTH);
    carry(&talk.client, &talk.server, 3, SIZE_MAX);
    assert_int_equal(talk.server.status, 0);
    assert_int_equal(talk.server.plain.size, 7);
    assert_int_equal(ERR_peek_error(), 0);
    talk_end(&talk);
}

static void what_is_cut_off_is_not_told(void **state)
{
    struct fixture *fixture = *state;
    struct talk talk = talk_begin(fixture->client_tls, "127.0.0.1", fixture->node_tls);
    struct buf text = { 0 };

    talk_on(&talk, SIZE_MAX, SIZE_MAX);
    fill(&text, 20000, 3);
    say(&talk.client, buf_span(&text));
    tls_out(talk.client.session)->size--;
    carry(&talk.client, &talk.server, SIZE_MAX, SIZE_MAX);
    assert_int_equal(talk.server.status, 0);
    assert_int_equal(talk.server.plain.size,
                     TLS_SEND_BYTES); /* the first record, and nothing of the second */
    assert_memory_equal(talk.server.plain.data, text.data, TLS_SEND_BYTES);
    buf_fini(&text);
    talk_end(&talk);
}

static void what_was_changed_is_refused(void **state)
{
    struct fixture *fixture = *state;
    const struct span text = span_of("a value", 7);

    for (size_t at = 0; at < 5 + 7 + 1 + 16; at++) { /* header, text, content type, tag */
        struct talk talk = talk_begin(fixture->client_tls, "127.0.0.1", fixture->node_tls);
        talk_on(&talk, SIZE_MAX, SIZE_MAX);
        say(&talk.client, text);
        assert_int_equal(tls_out(talk.client.session)->size, 5 + 7 + 1 + 16);
        tls_out(talk.client.session)->data[at] ^= 1;
        carry(&talk.client, &talk.server, SIZE_MAX, SIZE_MAX);
        assert_int_equal(talk.server.plain.size, 0);
        /* If the length field grew, the server waits for more data. */
        assert_true(talk.server.status == ERR_TLS || at == 3 || at == 4);
        talk_end(&talk);
    }
}

static void the_end_is_told(void **state)
{
    struct fixture *fixture = *state;
    struct talk talk = talk_begin(fixture->client_tls, "127.0.0.1", fixture->node_tls);

    talk_on(&talk, SIZE_MAX, SIZE_MAX);
    say(&talk.client, span_of("last", 4));
    tls_finish(talk.client.session);
    carry(&talk.client, &talk.server, 3, 3);
    assert_int_equal(talk.server.status, 0);
    assert_int_equal(talk.server.plain.size, 4);
    say(&talk.server, span_of("answer", 6)); /* each direction closes independently */
    carry(&talk.server, &talk.client, 3, 3);
    assert_int_equal(talk.client.plain.size, 6);
    talk_end(&talk);
}

/* --- Certificates */

/* Runs a handshake and asserts each side's error text. NULL expects no error on that side. */
static void assert_talk(struct tls *client, const char *host, struct tls *server,
                        const char *client_says, const char *server_says)
{
    struct talk talk = talk_begin(client, host, server);

    talk_on(&talk, SIZE_MAX, SIZE_MAX);
    if (!talk.client.status != !client_says || !talk.server.status != !server_says ||
        (client_says && !strstr(talk.client.err.text, client_says)) ||
        (server_says && !strstr(talk.server.err.text, server_says))) {
        fail_msg("client: %s; server: %s", talk.client.status ? talk.client.err.text : "well",
                 talk.server.status ? talk.server.err.text : "well");
    }
    assert_true(!client_says || talk.client.status == ERR_TLS);
    talk_end(&talk);
}

static void names_and_numbers_are_compared(void **state)
{
    struct fixture *fixture = *state;

    assert_talk(fixture->client_tls, "::1", fixture->node_tls, NULL, NULL);
    assert_talk(fixture->client_tls, "db.example", fixture->node_tls, NULL, NULL);
    assert_talk(fixture->client_tls, "DB.example", fixture->node_tls, NULL, NULL);
    assert_talk(fixture->client_tls, "127.0.0.2", fixture->node_tls,
                "the peer's certificate is not for 127.0.0.2 but for 127.0.0.1, ::1, db.example",
                "the peer refuses this side's certificate");
    assert_talk(fixture->client_tls, "other.example", fixture->node_tls,
                "not for other.example but for", "the peer refuses this side's certificate");
    assert_talk(fixture->client_tls, "127.0.0.1", fixture->client_tls, "not valid for servers",
                "the peer refuses this side's certificate");
}

static void certificates_have_their_time(void **state)
{
    struct fixture *fixture = *state;
    struct pair old = issue(TLS_NODE, "old", "127.0.0.1", &fixture->authority, now_us - day_us,
                            now_us - second_us);
    struct pair early = issue(TLS_NODE, "early", "127.0.0.1", &fixture->authority,
                              now_us + second_us, now_us + day_us);
    struct tls *old_tls = tls_of(&fixture->authority, &old);
    struct tls *early_tls = tls_of(&fixture->authority, &early);

    assert_talk(fixture->client_tls, "127.0.0.1", old_tls,
                "the peer's certificate expired on 2030-03-17 17:46 UTC",
                "the peer refuses this side's certificate: expired");
    assert_talk(fixture->client_tls, "127.0.0.1", early_tls, "is valid only from 2030-03-17",
                "the peer refuses this side's certificate");
    assert_talk(old_tls, "127.0.0.1", fixture->node_tls,
                "the peer refuses this side's certificate: expired",
                "the peer's certificate expired on");
    assert_true(tls_expires_us(old_tls) == now_us - second_us);
    tls_free(old_tls);
    tls_free(early_tls);
    pair_fini(&old);
    pair_fini(&early);
}

static void strangers_are_refused(void **state)
{
    struct fixture *fixture = *state;
    struct pair strange =
        issue(TLS_NODE, "n1", "127.0.0.1", &fixture->stranger, now_us - day_us, now_us + day_us);
    struct tls *node = tls_of(&fixture->stranger, &strange);
    struct tls *client = tls_of(&fixture->authority, &strange);
    struct tls *nobody = tls_of(&fixture->authority, NULL);

    assert_talk(fixture->client_tls, "127.0.0.1", node, "unknown CA", "unknown CA");
    assert_talk(client, "127.0.0.1", fixture->node_tls, "the peer refuses this side's certificate",
                "unknown CA");
    assert_talk(nobody, "127.0.0.1", fixture->node_tls, "the peer requires a client certificate",
                "the peer sent no certificate");
    tls_free(node);
    tls_free(client);
    tls_free(nobody);
    pair_fini(&strange);
}

static void plain_text_is_recognised(void **state)
{
    struct fixture *fixture = *state;
    struct talk talk = talk_begin(fixture->client_tls, "127.0.0.1", fixture->node_tls);
    static const char text[] = "GET / HTTP/1.1\r\n";

    take(&talk.server, span_of(text, sizeof text - 1));
    take(&talk.client, span_of(text, sizeof text - 1));
    assert_int_equal(talk.server.status, ERR_TLS);
    assert_int_equal(talk.client.status, ERR_TLS);
    assert_non_null(strstr(talk.server.err.text, "plain text"));
    assert_non_null(strstr(talk.client.err.text, "plain text"));
    assert_int_equal(tls_out(talk.server.session)->data[0], 21); /* an alert */
    talk_end(&talk);
}

/* --- Invalid certificate and key files */

static void assert_material(struct span ca, struct span cert, struct span key, const char *text)
{
    struct tls_material material = { ca, cert, key };
    struct tls *tls;
    struct err err;

    assert_int_equal(tls_new(&material, &tls, &err), ERR_USAGE);
    if (!strstr(err.text, text)) {
        fail_msg("%s: %s", text, err.text);
    }
}

static void wrong_files_are_named(void **state)
{
    struct fixture *fixture = *state;
    struct span ca = buf_span(&fixture->authority.cert);
    struct span cert = buf_span(&fixture->node.cert), key = buf_span(&fixture->node.key);
    struct span none = span_of(NULL, 0), text = span_of_string("not a certificate\n");

    assert_material(none, cert, key, "tls-ca: the file contains no CA certificate");
    assert_material(text, cert, key, "tls-ca: the file contains no CA certificate");
    assert_material(span_of(ca.data, ca.size / 2), cert, key, "tls-ca: ");
    assert_material(ca, text, key, "tls-cert: the file contains no usable certificate");
    assert_material(ca, key, key, "tls-cert: the file contains no usable certificate");
    assert_material(ca, none, key, "tls-cert: the file contains no usable certificate");
    assert_material(ca, cert, none, "tls-key: the file contains no private key");
    assert_material(ca, cert, cert, "tls-key: the file contains no private key");
    assert_material(ca, cert, buf_span(&fixture->client.key),
                    "tls-key: the private key does not match the certificate");
}

static void authorities_sign_only_what_can_be(void **state)
{
    struct fixture *fixture = *state;
    struct tls_signer client = { buf_span(&fixture->client.cert), buf_span(&fixture->client.key) };
    struct tls_signer authority = { buf_span(&fixture->authority.cert),
                                    buf_span(&fixture->authority.key) };
    struct tls_certificate_spec wish = {
        TLS_NODE, "n", "127.0.0.1", now_us, now_us + day_us, { 0 }
    };
    struct buf cert = { 0 }, key = { 0 };
    struct err err;

    assert_int_equal(tls_issue(&wish, &client, &cert, &key, &err), ERR_USAGE);
    wish.hosts = "a,,b";
    assert_int_equal(tls_issue(&wish, &authority, &cert, &key, &err), ERR_USAGE);
    wish.hosts = "a,email:b";
    assert_int_equal(tls_issue(&wish, &authority, &cert, &key, &err), ERR_USAGE);
    wish.hosts = NULL;
    wish.name = "";
    assert_int_equal(tls_issue(&wish, &authority, &cert, &key, &err), ERR_USAGE);
    assert_int_equal(cert.size + key.size, 0);
}

/* Returns the key exchange group that the ServerHello at the start of `bytes` chooses (RFC 8446,
 * 4.1.3 and 4.2.8). */
static unsigned chosen_group(struct span bytes)
{
    enum { SESSION_ID_AT = 43, KEY_SHARE = 51 };
    const uint8_t *at = bytes.data + SESSION_ID_AT;

    at += 1 + at[0] + 5; /* session id, cipher suite, compression, size of the extensions */
    while ((at[0] << 8 | at[1]) != KEY_SHARE) {
        at += 4 + (at[2] << 8 | at[3]);
        assert_true(at + 6 <= bytes.data + bytes.size);
    }
    return (unsigned)(at[4] << 8 | at[5]);
}

static void the_key_exchange_is_post_quantum_where_openssl_has_it(void **state)
{
    enum { X25519 = 0x001d, X25519_MLKEM768 = 0x11ec };
    struct fixture *fixture = *state;
    struct talk talk = talk_begin(fixture->client_tls, "127.0.0.1", fixture->node_tls);

    assert_true(carry(&talk.client, &talk.server, SIZE_MAX, SIZE_MAX));
    assert_int_equal(chosen_group(buf_span(tls_out(talk.server.session))),
                     OpenSSL_version_num() >= 0x30500000 ? X25519_MLKEM768 : X25519);
    assert_true(carry(&talk.server, &talk.client, SIZE_MAX, SIZE_MAX));
    assert_true(tls_is_open(talk.client.session)); /* after one round trip */
    talk_end(&talk);
}

static bool lacks_x25519;

/* Stands before OpenSSL's function. Like the FIPS provider, it can refuse a list that requires
 * X25519. OpenSSL 3.5 passes its own default list through here, in which "?" makes groups optional. */
long SSL_CTX_ctrl(SSL_CTX *context, int command, long number, void *pointer)
{
    long (*real)(SSL_CTX *, int, long, void *) = dlsym(RTLD_NEXT, "SSL_CTX_ctrl");

    if (lacks_x25519 && command == SSL_CTRL_SET_GROUPS_LIST && strstr(pointer, "X25519:") &&
        !strchr(pointer, '?')) {
        return 0;
    }
    return real(context, command, number, pointer);
}

static void no_group_is_required(void **state)
{
    struct fixture *fixture = *state;

    lacks_x25519 = true;
    struct tls *client = tls_of(&fixture->authority, &fixture->client);
    lacks_x25519 = false;
    struct talk talk = talk_begin(client, "127.0.0.1", fixture->node_tls);
    talk_on(&talk, SIZE_MAX, SIZE_MAX);
    assert_true(tls_is_open(talk.client.session));
    talk_end(&talk);
    tls_free(client);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(any_cut_gives_the_same_text),
        cmocka_unit_test(parts_share_records),
        cmocka_unit_test(errors_of_others_do_no_harm),
        cmocka_unit_test(what_is_cut_off_is_not_told),
        cmocka_unit_test(what_was_changed_is_refused),
        cmocka_unit_test(the_end_is_told),
        cmocka_unit_test(names_and_numbers_are_compared),
        cmocka_unit_test(certificates_have_their_time),
        cmocka_unit_test(strangers_are_refused),
        cmocka_unit_test(plain_text_is_recognised),
        cmocka_unit_test(wrong_files_are_named),
        cmocka_unit_test(authorities_sign_only_what_can_be),
        cmocka_unit_test(the_key_exchange_is_post_quantum_where_openssl_has_it),
        cmocka_unit_test(no_group_is_required),
    };
    return cmocka_run_group_tests_name("tls", tests, setup, teardown);
}
