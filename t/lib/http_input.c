/* See http_input.h. */
#include "http_input.h"

#include <stdio.h>

#include "base/check.h"
#include "door/door_private.h"
#include "door/node_report.h"
#include "fake_env.h"

static void no_line(void *ctx, enum logger_level level, const char *line)
{
}

static void stopped(void *ctx)
{
}

/* Replaces the keys' timestamps with zeroes, because they come from the real clock. `size` bytes
 * after each `mark` are replaced. */
static void blank_times(struct buf *answer)
{
    static const struct {
        const char *mark;
        size_t size;
    } times[] = { { "\"modified_at\":\"", 26 },
                  { "last-modified: ", 29 },
                  { "\"modified_at_us\":\"", 16 },
                  { "\"mtime_us\":\"", 16 } };

    for (size_t i = 0; i < sizeof times / sizeof times[0]; i++) {
        size_t before = strlen(times[i].mark);
        uint8_t *at = answer->data, *end = at ? at + answer->size : NULL;
        while (at && (at = memmem(at, (size_t)(end - at), times[i].mark, before)) &&
               (size_t)(end - at) >= before + times[i].size) {
            memset(at + before, '0', times[i].size);
            at += before;
        }
    }
}

struct buf http_input_answer(struct span bytes, size_t piece)
{
    struct fake_env fake;
    struct logger logger = { .write = no_line };
    struct node_report *report = node_report_new();
    struct door_config config = { .listen = "127.0.0.1:7480",
                                  .endpoints = "127.0.0.1:7400",
                                  .report = report,
                                  .on_stopped = stopped };
    struct door *door;
    struct buf answer = { 0 };
    struct err err;

    fake_env_init(&fake);
    CHECK(door_open(&fake.env, &logger, &config, &door, &err) == 0);
    struct env_conn *conn = fake_conn_open(&fake);
    while (bytes.size) {
        size_t size = piece && piece < bytes.size ? piece : bytes.size;
        fake_conn_send(conn, span_of(bytes.data, size));
        fake_env_run(&fake);
        bytes = span_of(bytes.data + size, bytes.size - size);
    }
    buf_append_span(&answer, fake_conn_received(conn));
    blank_times(&answer);
    fake_conn_hang_up(conn);
    fake_env_run(&fake);
    CHECK(door->in_flight == 0 && door->buffered_bytes == 0 && door->conn_count == 0);
    door_close(door);
    fake_env_fini(&fake);
    door_free(door);
    node_report_free(report);
    return answer;
}

void http_input_try(struct span bytes, size_t piece)
{
    struct buf whole = http_input_answer(bytes, 0), parts = http_input_answer(bytes, piece);
    bool is_http2 = bytes.size >= 3 && memcmp(bytes.data, "PRI", 3) == 0;

    /* HTTP/2 is exempt: its window updates and settings depend on timing. */
    if (!is_http2 && !span_equal(buf_span(&whole), buf_span(&parts))) {
        fprintf(stderr, "--- sent\n%.*s\n--- answered at once\n%.*s\n--- in pieces of %zu\n%.*s\n",
                (int)bytes.size, (const char *)bytes.data, (int)whole.size, (char *)whole.data,
                piece, (int)parts.size, (char *)parts.data);
        CHECK(!"the answer depends on how the bytes arrive");
    }
    buf_fini(&whole);
    buf_fini(&parts);
}
