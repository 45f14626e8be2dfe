/* See top_table.h. Each connection and each sample becomes a line. Lines are then sorted, and equal
 * neighbours are merged. All text is borrowed from the nodes' pages. */
#include "client/top/top_table.h"

#include <stdlib.h>

#include "base/base64.h"
#include "base/hashtab.h"
#include "base/internal_key.h"
#include "base/mem.h"
#include "client/status.h"
#include "wire/bulk_mark.h"
#include "wire/top_page.h"

enum kind { KIND_KEY, KIND_PREFIX, KIND_CHUNKS, KIND_OTHER };
static const char *const kind_names[] = { "key", "prefix", "chunks", "other" };

struct process {
    struct span user, program, host, address;
    uint32_t pid;
};

struct line {
    enum kind kind;
    struct span key;
    struct process process; /* of a key: the one with the greatest load */
    double process_load;
    double requests, writes, read_bytes, written_bytes; /* per second */
    uint64_t count; /* of a process: its requests; of a key: its samples */
    bool is_guess;  /* it rests on one sample that stands for several requests */
};

struct lines {
    struct line *at;
    size_t count;
};

bool top_node_is_sound(const struct top_node *node)
{
    struct span clients = node->clients, samples = node->samples;
    struct top_client client;
    struct top_sample sample;
    while (top_next_client(&clients, &client) || top_next_sample(&samples, &sample)) {
    }
    return node->period_us > 0 && clients.size == 0 && samples.size == 0;
}

static double load_of(const struct line *line)
{
    return line->requests + (line->read_bytes + line->written_bytes) / TOP_COST_BYTES;
}

/* --- Lines from pages */

static struct process process_of(const struct top_client *client)
{
    struct process process = { client->user, client->program, client->host, client->address,
                               client->pid };
    struct span suffix = span_of_string(BULK_SUFFIX), *program = &process.program;
    if (program->size >= suffix.size &&
        span_equal(span_of(program->data + program->size - suffix.size, suffix.size), suffix)) {
        program->size -= suffix.size;
    }
    const uint8_t *port = memrchr(process.address.data, ':', process.address.size);
    process.address.size = port ? (size_t)(port - process.address.data) : process.address.size;
    process.host = process.host.size > 0 ? process.host : process.address;
    return process;
}

static void cut_to_depth(struct line *line, uint32_t depth)
{
    for (size_t i = 0; depth > 0 && i < line->key.size; i++) {
        if (line->key.data[i] == '/' && --depth == 0) {
            line->key.size = i + 1;
            line->kind = KIND_PREFIX;
        }
    }
}

/* The records of file locks are named by hashes and random numbers, which tell a reader nothing. */
static bool is_lock_record(struct span key)
{
    enum internal_kind kind = internal_key_parse(key).kind;
    return kind == INTERNAL_LOCK_TABLE || kind == INTERNAL_SESSION;
}

static struct line line_of_sample(const struct top_sample *sample, double seconds)
{
    double weight = (double)sample->stride / (double)top_cost(sample->bytes);
    double rate = (weight > 1 ? weight : 1) / seconds;
    double writes = sample->access == TOP_WRITE ? rate : 0;
    return (struct line){ .kind = sample->access == TOP_SCAN ? KIND_PREFIX
                                  : sample->key.size == 0    ? KIND_CHUNKS
                                                             : KIND_KEY,
                          .key = sample->key,
                          .requests = rate,
                          .writes = writes,
                          .read_bytes = (rate - writes) * sample->bytes,
                          .written_bytes = writes * sample->bytes,
                          .count = 1,
                          .is_guess = weight > 1 };
}

static void add_node(const struct top_node *node, uint32_t depth, struct lines *clients,
                     struct lines *keys)
{
    double seconds = (double)node->period_us / 1e6;
    struct hashtab processes = { 0 }; /* by the number of the connection */
    struct top_client client;
    struct top_sample sample;
    for (struct span page = node->clients; top_next_client(&page, &client);) {
        struct line *line = &clients->at[clients->count++];
        *line = (struct line){ .process = process_of(&client),
                               .requests = (double)client.requests / seconds,
                               .read_bytes = (double)client.read_bytes / seconds,
                               .written_bytes = (double)client.written_bytes / seconds,
                               .count = client.requests };
        hashtab_put(&processes, client.number, &line->process);
    }
    for (struct span page = node->samples; top_next_sample(&page, &sample);) {
        const struct process *process = hashtab_find(&processes, sample.client);
        struct line *line = &keys->at[keys->count++];
        *line = line_of_sample(&sample, seconds);
        cut_to_depth(line, is_lock_record(line->key) ? 1 : depth);
        if (process) { /* the node may have had no room for it */
            line->process = *process;
        }
    }
    hashtab_fini(&processes);
}

/* --- Summing */

typedef int compare_fn(const void *left, const void *right);

static int by_key(const void *left, const void *right)
{
    const struct line *a = left, *b = right;
    return a->kind != b->kind ? (int)a->kind - (int)b->kind : span_compare(a->key, b->key);
}

static int by_key_and_process(const void *left, const void *right)
{
    const struct process *a = &((const struct line *)left)->process;
    const struct process *b = &((const struct line *)right)->process;
    int order = by_key(left, right);
    order = order ? order : span_compare(a->user, b->user);
    order = order ? order : span_compare(a->host, b->host);
    order = order ? order : span_compare(a->program, b->program);
    return order ? order : (a->pid > b->pid) - (a->pid < b->pid);
}

/* Guesses come last. */
static int by_rank(const void *left, const void *right)
{
    const struct line *a = left, *b = right;
    int order = a->is_guess - b->is_guess;
    order = order ? order : (load_of(a) < load_of(b)) - (load_of(a) > load_of(b));
    return order ? order : by_key_and_process(left, right);
}

static void add_line(struct line *sum, const struct line *line)
{
    sum->requests += line->requests;
    sum->writes += line->writes;
    sum->read_bytes += line->read_bytes;
    sum->written_bytes += line->written_bytes;
    sum->count += line->count;
    sum->is_guess = false;
    if (line->process_load > sum->process_load) {
        sum->process = line->process;
        sum->process_load = line->process_load;
    }
}

static void merge_neighbours(struct lines *lines, compare_fn *compare)
{
    size_t count = 0;
    for (size_t i = 0; i < lines->count; i++) {
        if (count > 0 && compare(&lines->at[count - 1], &lines->at[i]) == 0) {
            add_line(&lines->at[count - 1], &lines->at[i]);
        } else {
            lines->at[count++] = lines->at[i];
        }
    }
    lines->count = count;
}

static void sum_by_process(struct lines *lines)
{
    qsort(lines->at, lines->count, sizeof *lines->at, by_key_and_process);
    merge_neighbours(lines, by_key_and_process);
    for (size_t i = 0; i < lines->count; i++) {
        lines->at[i].process_load = load_of(&lines->at[i]);
    }
}

static void rank_clients(struct lines *clients, size_t limit)
{
    sum_by_process(clients);
    qsort(clients->at, clients->count, sizeof *clients->at, by_rank);
    clients->count = clients->count < limit ? clients->count : limit;
}

static void rank_keys(struct lines *keys, size_t limit)
{
    sum_by_process(keys);
    merge_neighbours(keys, by_key);
    qsort(keys->at, keys->count, sizeof *keys->at, by_rank);
    for (size_t i = 0; i < keys->count; i++) {
        if (i >= limit || keys->at[i].is_guess) {
            keys->at[i].kind = KIND_OTHER;
            keys->at[i].key.size = 0;
        }
    }
    merge_neighbours(keys, by_key);
}

/* --- JSON */

static bool is_text(struct span bytes)
{
    while (bytes.size > 0) {
        size_t size = bytes.data[0] != '\0' ? span_utf8_size(bytes) : 0;
        if (size == 0) {
            return false;
        }
        bytes = span_of(bytes.data + size, bytes.size - size);
    }
    return true;
}

/* Writes a member and a comma. Bytes that are not text become the member NAME_b64. */
static void write_bytes(struct buf *out, const char *name, struct span bytes)
{
    if (is_text(bytes)) {
        char *text =
            mem_printf("%.*s", (int)bytes.size, bytes.size ? (const char *)bytes.data : "");
        buf_printf(out, "\"%s\":", name);
        status_json_string(out, text);
        buf_printf(out, ",");
        mem_free(text);
    } else {
        buf_printf(out, "\"%s_b64\":\"", name);
        base64_encode(bytes, out);
        buf_printf(out, "\",");
    }
}

static void write_process(struct buf *out, const struct process *process)
{
    write_bytes(out, "user", process->user);
    write_bytes(out, "program", process->program);
    write_bytes(out, "host", process->host);
    write_bytes(out, "address", process->address);
    buf_printf(out, "\"pid\":%u", process->pid);
}

static void write_traffic(struct buf *out, const struct line *line)
{
    buf_printf(out, "\"read_bytes_per_s\":%.0f,\"written_bytes_per_s\":%.0f", line->read_bytes,
               line->written_bytes);
}

static void write_client(struct buf *out, const struct line *line)
{
    write_process(out, &line->process);
    buf_printf(out, ",\"requests\":%llu,\"requests_per_s\":%.0f,", (unsigned long long)line->count,
               line->requests);
    write_traffic(out, line);
}

static void write_key(struct buf *out, const struct line *line)
{
    buf_printf(out, "\"kind\":\"%s\",", kind_names[line->kind]);
    if (line->kind == KIND_KEY || line->kind == KIND_PREFIX) {
        write_bytes(out, "key", line->key);
    }
    buf_printf(out, "\"samples\":%llu,\"reads_per_s\":%.0f,\"writes_per_s\":%.0f,",
               (unsigned long long)line->count, line->requests - line->writes, line->writes);
    write_traffic(out, line);
    if (line->kind != KIND_OTHER && line->process.address.size > 0) {
        buf_printf(out, ",\"client\":{");
        write_process(out, &line->process);
        buf_printf(out, ",\"percent\":%.0f}", 100 * line->process_load / load_of(line));
    }
}

static void write_lines(struct buf *out, const char *name, const struct lines *lines,
                        void (*write_members)(struct buf *out, const struct line *line))
{
    buf_printf(out, ",\"%s\":[", name);
    for (size_t i = 0; i < lines->count; i++) {
        buf_printf(out, "%s{", i > 0 ? "," : "");
        write_members(out, &lines->at[i]);
        buf_printf(out, "}");
    }
    buf_printf(out, "]");
}

static const char *explain(int status)
{
    switch (status) {
    case ERR_CONNECT:
    case ERR_TIMEOUT:
    case ERR_UNAVAILABLE:
        return "it does not answer";
    case ERR_BUSY:
        return "it is busy, or this user has too many measurements open";
    default:
        return err_info(status)->text;
    }
}

static void write_node(struct buf *out, const struct top_node *node)
{
    buf_printf(out, "{\"name\":");
    status_json_string(out, node->name);
    if (node->status != 0) {
        buf_printf(out, ",\"error\":\"%s\",\"reason\":", err_info(node->status)->name);
        status_json_string(out, explain(node->status));
    } else {
        buf_printf(out, ",\"period_ms\":%llu,\"truncated\":%s",
                   (unsigned long long)node->period_us / 1000, node->is_cut ? "true" : "false");
    }
    buf_printf(out, "}");
}

char *top_table_json(const struct top_node *nodes, size_t count, const struct top_options *options)
{
    size_t clients_max = 1, keys_max = 1;
    for (size_t i = 0; i < count; i++) {
        clients_max += nodes[i].clients.size / TOP_CLIENT_HEAD_BYTES;
        keys_max += nodes[i].samples.size / TOP_SAMPLE_HEAD_BYTES;
    }
    struct lines clients = { mem_alloc(clients_max * sizeof(struct line)), 0 };
    struct lines keys = { mem_alloc(keys_max * sizeof(struct line)), 0 };
    struct buf out = { 0 };
    buf_printf(&out, "{\"nodes\":[");
    for (size_t i = 0; i < count; i++) {
        buf_printf(&out, "%s", i > 0 ? "," : "");
        write_node(&out, &nodes[i]);
        if (nodes[i].status == 0) {
            add_node(&nodes[i], options->depth, &clients, &keys);
        }
    }
    buf_printf(&out, "]");
    rank_clients(&clients, options->limit);
    rank_keys(&keys, options->limit);
    write_lines(&out, "clients", &clients, write_client);
    write_lines(&out, "keys", &keys, write_key);
    buf_append(&out, "}", sizeof "}");
    mem_free(keys.at);
    mem_free(clients.at);
    return (char *)out.data;
}
