/* Tests the whole HTTP gateway on an in-memory network and cluster. Responses do not depend on how
 * the input is split, garbage does no harm, slow and departed clients are disconnected, and all
 * memory is released. */
#include "http_input.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "door/door_private.h"
#include "door/node_report.h"
#include "fake_cairn.h"
#include "fake_env.h"

static const char *const requests[] = {
    "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\r\nhelloGET /v1/kv/a "
    "HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\nExpect: "
    "100-continue\r\n\r\n3\r\nabc\r\n0\r\nX: y\r\n\r\n"
    "HEAD /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n\r\nDELETE /v1/kv/a HTTP/1.1\r\nHost: "
    "localhost\r\nIf-Match: \"1\"\r\n\r\n",
    "POST /v0/kv HTTP/1.1\r\nHost: localhost\r\nContent-Length: "
    "37\r\n\r\n{\"key\":\"aGVsbG8=\",\"value\":\"d29ybGQ=\"}"
    "GET /v0/kv/key/aGVsbG8= HTTP/1.1\r\nHost: localhost\r\n\r\nGET "
    "/v1/kv?prefix=h&delimiter=/&limit=3 HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "GET /v1/kv/%00%ff?consistency=stale HTTP/1.1\r\nHost: localhost\r\nRange: "
    "bytes=0-1\r\nIf-None-Match: \"1\", *\r\n\r\n"
    "PUT /v1/kv/x HTTP/1.1\r\nHost: evil\r\nContent-Length: 3\r\n\r\nxyzGET /metrics "
    "HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\nGET",
    "GET /healthz HTTP/1.0\r\n\r\n",
};
enum { REQUESTS = sizeof requests / sizeof requests[0] };

static void test_pieces(void **state)
{
    for (size_t i = 0; i < REQUESTS; i++) {
        struct span bytes = span_of_string(requests[i]);
        for (size_t piece = 1; piece < 40; piece += 1 + piece / 8) {
            http_input_try(bytes, piece);
        }
    }
    struct buf answer = http_input_answer(span_of_string(requests[0]), 1);
    buf_append(&answer, "", 1);
    assert_non_null(strstr((char *)answer.data, "204 No Content"));
    assert_non_null(strstr((char *)answer.data, "\r\n\r\nhello"));
    buf_fini(&answer);
}

#define PUT "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n"
#define CHUNKED PUT "Transfer-Encoding: chunked\r\n\r\n"

/* Each request is followed by a valid one, which is served only if the first one's end is
 * certain. */
static void test_framing(void **state)
{
    static const struct {
        const char *request, *statuses;
    } cases[] = {
        { CHUNKED "1 ;a=\"b\\\"\"\r\nx\r\n00\r\nX: y\r\n\r\n", "204 200" },
        { "\r\n" PUT "X:\r\nContent-Length: 1 \r\n\r\nx", "204 200" },
        { PUT "Connection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 1\r\n\r\nx", "204 200" },
        { PUT "Expect: 100-continue\r\nContent-Length: 1\r\n\r\nx", "100 204 200" },
        { "PUT /v1/kv/a HTTP/1.0\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\nx", "204" },
        { "GET /healthz HTTP/1.1\nHost: localhost\n\n", "200" },
        { PUT "X: y\nContent-Length: 1\r\n\r\nx", "400" },
        { PUT "If-Match : \"1\"\r\n\r\n", "400" },
        { PUT "Transfer-Encoding : chunked\r\n\r\n0\r\n\r\n", "400" },
        { PUT "Transfer-Encoding:\r\n chunked\r\n\r\n0\r\n\r\n", "400" },
        { PUT "X: y\rZ: y\r\n\r\n", "400" },
        { PUT "\rX", "400" },
        { PUT "Content-Length: 1\r\nContent-Length: 1\r\n\r\nx", "400" },
        { PUT "Content-Length: +1\r\n\r\nx", "400" },
        { PUT "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "400" },
        { PUT "Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", "501" },
        { PUT "Transfer-Encoding: chunked, gzip\r\n\r\n0\r\n\r\n", "400" },
        { "PUT /v1/kv/a HTTP/1.0\r\nConnection: keep-alive\r\nTransfer-Encoding: "
          "chunked\r\n\r\n0\r\n\r\n",
          "400" },
        { CHUNKED "1\r\nxyz0\r\n\r\n", "400" },
        { CHUNKED "1\r\nx\n0\r\n\r\n", "400" },
        { CHUNKED "1;a\nb\r\nx\r\n0\r\n\r\n", "400" },
        { CHUNKED "1;a=\"\r\nx\r\n0\r\n\r\n", "400" },
        { CHUNKED "0x1\r\nx\r\n0\r\n\r\n", "400" },
        { CHUNKED "10000000000000000\r\n\r\n", "400" },
        { CHUNKED "0\r\nX : y\r\n\r\n", "400" },
        { "GET /healthz HTTP/1.1\r\n\r\n", "400" },
        { "GET /healthz HTTP/3.0\r\nHost: localhost\r\n\r\n", "505" },
        /* llhttp and http_parser, left to themselves, disagree about the following. */
        { "GET /healthz HTTP/1.0\n\n", "200" },
        { "GET /healthz HTTP/1.2\r\nHost: localhost\r\n\r\n", "200 200" },
        { "GET /healthz\r\n\r\n", "505" },
        { "GET /healthz RTSP/1.0\r\n\r\n", "400" },
        { "GET /healthz HaTP/1.0\r\n\r\n", "400" },
        { "QUERY a[ HTTP/1.1\r\n\r\n", "400" },
        { "SOURCE /healthz ICE/1.0\r\n\r\n", "400" },
        { "QUERY /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n", "400" },
        { PUT "\r\nPRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "204 400" },
        { PUT "Transfer-Encoding: chunked, chunked\r\n\r\n0\r\n\r\n", "501" },
        { PUT "Connection: Upgrade\r\nUpgrade: h2c\r\n\r\n", "204 200" },
        { PUT "Connection: a, close\r\n\r\n", "204" },
        { "PUT /v1/kv/a HTTP/1.0\r\nConnection: keep-alive\r\n\r\n", "204 200" },
        { "PUT /v1/kv/\xc3\xa9\t1 HTTP/1.1\r\nHost: localhost\r\nX: \xc3\xa9\r\n\r\n"
          "GET /v1/kv/%C3%A9%091 HTTP/1.1\r\nHost: localhost\r\n\r\n",
          "204 200 200" },
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct buf bytes = { 0 }, statuses = { 0 };
        buf_printf(&bytes, "%sGET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n", cases[i].request);
        http_input_try(buf_span(&bytes), 1);
        struct buf answer = http_input_answer(buf_span(&bytes), 0);
        buf_append(&answer, "", 1);
        for (const char *at = (char *)answer.data; (at = strstr(at, "HTTP/1.1 ")); at++) {
            if (at[9] >= '1' && at[9] <= '5') { /* not within an error text */
                buf_printf(&statuses, "%s%.3s", statuses.size ? " " : "", at + 9);
            }
        }
        if (!span_equal(buf_span(&statuses), span_of_string(cases[i].statuses))) {
            fail_msg("%s\nwas answered with\n%s", cases[i].request, (char *)answer.data);
        }
        buf_fini(&bytes);
        buf_fini(&statuses);
        buf_fini(&answer);
    }
}

/* Blanks and empty lines are not stored, but a header cannot have any number of them. */
static void test_endless_padding(void **state)
{
    static const struct {
        const char *before, *padding;
    } cases[] = { { "", "\r\n" }, { "", "\n" }, { "GET", " " }, { PUT "X:", " " } };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct buf bytes = { 0 };
        buf_printf(&bytes, "%s", cases[i].before);
        while (bytes.size <= 2 * LIMIT_HTTP_HEADER_BYTES) {
            buf_append_span(&bytes, span_of_string(cases[i].padding));
        }
        http_input_try(buf_span(&bytes), 1000);
        struct buf answer = http_input_answer(buf_span(&bytes), 0);
        assert_true(span_has_prefix(buf_span(&answer), span_of_string("HTTP/1.1 431")));
        buf_fini(&bytes);
        buf_fini(&answer);
    }
}

/* Reads one of the fuzzer's sample inputs, which include HTTP/2 and gRPC. Drops the first byte,
 * which is the piece size. */
static void read_sample(int number, struct buf *out)
{
    static const char *const names[] = { "api", "http2",    "kv",        "reflection", "rest",
                                         "v0",  "json_txn", "json_read", "json_lock",  "grpc_api" };
    char path[64];
    snprintf(path, sizeof path, "t/fuzz/http/%s", names[number % (sizeof names / sizeof names[0])]);
    FILE *file = fopen(path, "r");

    assert_non_null(file); /* run from the top directory, as make does */
    out->size = fread(buf_reserve(out, 4096), 1, 4096, file);
    buf_consume(out, 1);
    fclose(file);
}

/* Sends requests with some bytes changed. No response may depend on how the input is split, and
 * nothing may leak. */
static void test_rubbish(void **state)
{
    uint64_t random = 88172645463325252;

    for (int round = 0; round < 3000; round++) {
        struct buf bytes = { 0 };
        if (round % 2) {
            read_sample(round / 2, &bytes);
        } else {
            buf_append_span(&bytes, span_of_string(requests[round / 2 % REQUESTS]));
        }
        for (int change = 0; change < round / 16 % 5; change++) {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            bytes.data[random % bytes.size] = (uint8_t)(random >> 32);
        }
        http_input_try(buf_span(&bytes), 1 + random % 61);
        buf_fini(&bytes);
    }
}

/* --- Tests with a long-lived gateway */

struct fixture {
    struct fake_env fake;
    struct node_report *report;
    struct logger logger;
    struct door *door;
    bool is_stopped;
};

static void no_line(void *ctx, enum logger_level level, const char *line)
{
}

static void stopped(void *ctx)
{
    ((struct fixture *)ctx)->is_stopped = true;
}

static int setup(void **state)
{
    struct fixture *fixture = MEM_NEW(struct fixture);
    struct err err;

    fixture->report = node_report_new();
    fixture->logger.write = no_line;
    struct door_config config = { .listen = "127.0.0.1:7480",
                                  .endpoints = "127.0.0.1:7400",
                                  .report = fixture->report,
                                  .on_stopped = stopped,
                                  .ctx = fixture };
    fake_env_init(&fixture->fake);
    assert_int_equal(door_open(&fixture->fake.env, &fixture->logger, &config, &fixture->door, &err),
                     0);
    *state = fixture;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *fixture = *state;

    door_close(fixture->door);
    fake_env_fini(&fixture->fake);
    door_free(fixture->door);
    node_report_free(fixture->report);
    mem_free(fixture);
    return 0;
}

static struct env_conn *ask(struct fixture *fixture, const char *text)
{
    struct env_conn *conn = fake_conn_open(&fixture->fake);

    fake_conn_send(conn, span_of_string(text));
    return conn;
}

/* Returns the whole seconds until the gateway closes the connection. */
static int seconds_open(struct fixture *fixture, const struct env_conn *conn)
{
    int seconds = 0;

    while (!fake_conn_is_closed(conn) && seconds < 1000) {
        fake_env_pass(&fixture->fake, 1000000);
        seconds++;
    }
    return seconds;
}

static void test_slow_clients(void **state)
{
    struct fixture *fixture = *state;
    struct env_conn *idle = fake_conn_open(&fixture->fake);

    assert_in_range(seconds_open(fixture, idle), 295, 310);
    struct env_conn *slow = fake_conn_open(&fixture->fake);
    for (int i = 0; i < 60 && !fake_conn_is_closed(slow);
         i++) { /* one byte per second does not extend the header timeout */
        fake_conn_send(
            slow, span_of(&"GET / HTTP/1.1\r\nX: yyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyy"[i], 1));
        fake_env_pass(&fixture->fake, 1000000);
    }
    assert_true(fake_conn_is_closed(slow));
    struct env_conn *half =
        ask(fixture, "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nhalf");
    assert_in_range(seconds_open(fixture, half), 25, 35);
    assert_int_equal(fake_cairn_keys(fixture->door->cairn), 0);
    assert_int_equal(fixture->door->buffered_bytes, 0);
}

/* --- HTTP/2 time limits, with frames written by hand */

enum { H2_DATA = 0, H2_HEADERS = 1, H2_RST_STREAM = 3, H2_SETTINGS = 4, H2_GOAWAY = 7 };
enum { H2_END_STREAM = 1, H2_END_HEADERS = 4, H2_HEAD_BYTES = 9 };

static void send_frame(struct env_conn *conn, uint8_t type, uint8_t flags, uint8_t stream,
                       struct span payload)
{
    uint8_t head[H2_HEAD_BYTES] = { 0, 0, (uint8_t)payload.size, type, flags, 0, 0, 0, stream };

    fake_conn_send(conn, span_of(head, sizeof head));
    fake_conn_send(conn, payload);
}

/* Opens a connection and sends a request's header as stream 1. */
static struct env_conn *ask_http2(struct fixture *fixture, struct span settings, const char *method,
                                  const char *path, uint8_t flags)
{
    const char *texts[] = {
        ":method", method,       ":scheme",   "http",         ":path",
        path,      ":authority", "localhost", "content-type", "application/grpc"
    };
    struct env_conn *conn = ask(fixture, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    struct buf block = { 0 };

    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        buf_append(&block, "", i % 2 == 0); /* a zero starts a literal field */
        buf_printf(&block, "%c%s", (int)strlen(texts[i]), texts[i]);
    }
    send_frame(conn, H2_SETTINGS, 0, 0, settings);
    send_frame(conn, H2_HEADERS, flags, 1, buf_span(&block));
    buf_fini(&block);
    return conn;
}

static bool has_frame(const struct env_conn *conn, uint8_t type)
{
    struct span all = fake_conn_received(conn);

    for (size_t at = 0; at < all.size;
         at += H2_HEAD_BYTES + ((size_t)all.data[at + 1] << 8 | all.data[at + 2])) {
        if (all.data[at + 3] == type) {
            return true;
        }
    }
    return false;
}

/* Returns the seconds until the gateway sends a frame of this type, or 1000 if it does not. */
static int seconds_until(struct fixture *fixture, const struct env_conn *conn, uint8_t type)
{
    int seconds = 0;

    for (; !has_frame(conn, type) && seconds < 1000; seconds++) {
        fake_env_pass(&fixture->fake, 1000000);
    }
    return seconds;
}

static void test_http2_quiet_stream(void **state)
{
    struct fixture *fixture = *state;
    struct env_conn *conn = ask_http2(fixture, (struct span){ 0 }, "POST",
                                      "/grpc.health.v1.Health/Watch", H2_END_HEADERS);

    send_frame(conn, H2_DATA, H2_END_STREAM, 1, span_of("\0\0\0\0\0", 5));
    assert_int_equal(seconds_open(fixture, conn), 1000);
    assert_int_equal(fixture->door->in_flight, 1);
    send_frame(conn, H2_RST_STREAM, 0, 1, span_of("\0\0\0\10", 4));
    assert_in_range(seconds_open(fixture, conn), 295, 310); /* the idle time starts only now */
    assert_true(has_frame(conn, H2_GOAWAY));
}

static void test_http2_slow_clients(void **state)
{
    struct fixture *fixture = *state;
    struct span defaults = { 0 }, no_window = span_of("\0\4\0\0\0\0", 6);

    struct env_conn *head = ask_http2(fixture, defaults, "GET", "/healthz", 0);
    assert_in_range(seconds_open(fixture, head), 25, 35);
    assert_true(has_frame(head, H2_GOAWAY));

    /* The handler of a gRPC call is running while its body stalls. */
    struct env_conn *body =
        ask_http2(fixture, defaults, "POST", "/cairn.v1.KV/Put", H2_END_HEADERS);
    send_frame(body, H2_DATA, 0, 1, span_of("\0\0\0\0\11half", 9));
    assert_int_equal(fixture->door->in_flight, 1);
    assert_in_range(seconds_until(fixture, body, H2_HEADERS), 25, 35);
    assert_int_equal(fixture->door->in_flight, 0);
    assert_in_range(seconds_until(fixture, body, H2_RST_STREAM), 1, 2); /* it is still silent */

    struct env_conn *deaf =
        ask_http2(fixture, no_window, "GET", "/healthz", H2_END_HEADERS | H2_END_STREAM);
    assert_in_range(seconds_until(fixture, deaf, H2_RST_STREAM), 295, 310);
    assert_int_equal(fixture->door->buffered_bytes, 0);
}

/* The gateway reaches its memory limit while an upload's handler is running. */
static void test_no_room_during_upload(void **state)
{
    struct fixture *fixture = *state;
    struct env_conn *conn = ask(fixture, PUT "Content-Length: 9000000\r\n\r\nfirst");

    assert_int_equal(fixture->door->in_flight, 1);
    fixture->door->buffered_bytes += LIMIT_HTTP_HELD_BYTES;
    fake_conn_send(conn, span_of_string("second"));
    fixture->door->buffered_bytes -= LIMIT_HTTP_HELD_BYTES;
    fake_env_run(&fixture->fake);
    struct span answer = fake_conn_received(conn);
    assert_memory_equal(answer.data, "HTTP/1.1 503", 12);
    assert_non_null(memmem(answer.data, answer.size, "512 MiB", 7));
    assert_int_equal(fixture->door->in_flight, 0);
    assert_int_equal(fake_cairn_keys(fixture->door->cairn), 0);
}

/* The fake clock is far behind the times of the keys, as a node's may be behind the primary's. */
static void test_last_modified_is_not_after_date(void **state)
{
    struct fixture *fixture = *state;

    ask(fixture, PUT "Content-Length: 1\r\n\r\nx");
    fake_env_run(&fixture->fake);
    fixture->fake.now_us = 7000000; /* without a tick */
    struct env_conn *conn = ask(fixture, "GET /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n\r\n");
    fake_env_run(&fixture->fake);
    struct span answer = fake_conn_received(conn);
    const char *lines[] = { "date: Thu, 01 Jan 1970 00:00:07 GMT",
                            "last-modified: Thu, 01 Jan 1970 00:00:07 GMT" };
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        assert_non_null(memmem(answer.data, answer.size, lines[i], strlen(lines[i])));
    }
}

/* A client disconnects before the response. Its write is still applied, and its request is
 * freed. */
static void test_gone(void **state)
{
    static const char *const texts[] = {
        "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx",
        "GET /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n\r\n",
        "GET /v1/kv?prefix= HTTP/1.1\r\nHost: localhost\r\n\r\n",
    };
    struct fixture *fixture = *state;

    fake_cairn_delay_ms(fixture->door->cairn, 1);
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        struct env_conn *conn = ask(fixture, texts[i]);
        assert_int_equal(fixture->door->in_flight, 1);
        fake_conn_hang_up(conn);
        for (int turn = 0; turn < 1000000 && fixture->door->in_flight; turn++) {
            door_wake(fixture->door);
            fake_env_run(&fixture->fake);
        }
        assert_int_equal(fixture->door->in_flight, 0);
        assert_int_equal(fixture->door->conn_count, 0);
    }
    assert_int_equal(fake_cairn_keys(fixture->door->cairn), 1);
}

static void test_stop(void **state)
{
    struct fixture *fixture = *state;
    struct env_conn *idle = fake_conn_open(&fixture->fake);
    struct env_conn *busy =
        ask(fixture, "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx");

    door_stop(fixture->door);
    assert_false(fixture->is_stopped);
    fake_env_run(&fixture->fake);
    assert_true(fixture->is_stopped);
    assert_true(fake_conn_is_closed(idle) && fake_conn_is_closed(busy));
    assert_memory_equal(fake_conn_received(busy).data, "HTTP/1.1 204", 12);
}

/* Many clients request big values and do not read them. The gateway's memory stays bounded, and
 * further clients are told to retry. */
static void test_deaf_clients(void **state)
{
    static const char get[] = "GET /v1/kv/large HTTP/1.1\r\nHost: localhost\r\n\r\n";
    enum { VALUE_BYTES = 4 << 20, CLIENTS = 200 };
    struct fixture *fixture = *state;
    struct buf put = { 0 };

    buf_printf(&put, "PUT /v1/kv/large HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n",
               VALUE_BYTES);
    memset(buf_extend(&put, VALUE_BYTES), 'x', VALUE_BYTES);
    struct env_conn *writer = fake_conn_open(&fixture->fake);
    fake_conn_send(writer, buf_span(&put));
    fake_env_run(&fixture->fake);
    buf_fini(&put);
    for (int i = 0; i < CLIENTS; i++) {
        struct env_conn *conn = fake_conn_open(&fixture->fake);
        fake_conn_stop_reading(conn);
        fake_conn_send(conn, span_of_string(get));
        fake_env_run(&fixture->fake);
    }
    assert_in_range(fixture->door->buffered_bytes, LIMIT_HTTP_HELD_BYTES - VALUE_BYTES,
                    LIMIT_HTTP_HELD_BYTES + (1 << 20));
    struct env_conn *other = ask(fixture, get);
    fake_env_run(&fixture->fake);
    assert_memory_equal(fake_conn_received(other).data, "HTTP/1.1 503", 12);
    seconds_open(fixture, writer); /* the clients that do not read are disconnected */
    assert_int_equal(fixture->door->conn_count, 0);
    assert_int_equal(fixture->door->buffered_bytes, 0);
}

/* The kernel's timeout also covers a closed window, so it must not be shorter than the gateway's. */
static void test_paused_reader(void **state)
{
    struct fixture *fixture = *state;
    struct env_conn *conn = fake_conn_open(&fixture->fake);

    fake_conn_stop_reading(conn);
    fake_conn_send(conn, span_of_string("GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"));
    fake_env_run(&fixture->fake);
    assert_in_range(seconds_open(fixture, conn), 300, 302);
    assert_int_equal(fixture->fake.stall_ms, 300 * 1000);
}

static void test_many_connections(void **state)
{
    struct fixture *fixture = *state;

    for (int i = 0; i < SHARE_EACH_HTTP_CONNECTIONS; i++) {
        fake_conn_open(&fixture->fake);
    }
    struct env_conn *more = fake_conn_open(&fixture->fake);
    fake_env_run(&fixture->fake);
    assert_true(fake_conn_is_closed(more));
    assert_int_equal(fixture->door->conn_count, SHARE_EACH_HTTP_CONNECTIONS);
    assert_int_equal(fixture->door->counters.connections_refused, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_pieces),
        cmocka_unit_test(test_framing),
        cmocka_unit_test(test_endless_padding),
        cmocka_unit_test(test_rubbish),
        cmocka_unit_test_setup_teardown(test_http2_quiet_stream, setup, teardown),
        cmocka_unit_test_setup_teardown(test_http2_slow_clients, setup, teardown),
        cmocka_unit_test_setup_teardown(test_no_room_during_upload, setup, teardown),
        cmocka_unit_test_setup_teardown(test_last_modified_is_not_after_date, setup, teardown),
        cmocka_unit_test_setup_teardown(test_slow_clients, setup, teardown),
        cmocka_unit_test_setup_teardown(test_gone, setup, teardown),
        cmocka_unit_test_setup_teardown(test_stop, setup, teardown),
        cmocka_unit_test_setup_teardown(test_deaf_clients, setup, teardown),
        cmocka_unit_test_setup_teardown(test_paused_reader, setup, teardown),
        cmocka_unit_test_setup_teardown(test_many_connections, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
