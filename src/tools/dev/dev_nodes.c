/* A local cluster's nodes: their processes are started and awaited, asked through the client library, and stopped. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/mem.h"
#include "client/cairn.h"
#include "health/cluster_view.h"
#include "tools/dev/dev_private.h"
#include "tools/dev/dev_process.h"

enum {
    DEV_READY_MS = 60000,
    DEV_STOP_MS = 40000, /* a daemon gives itself 30 s */
    DEV_LOOK_MS = 500,
};

/* "127.0.0.1:7481", or NULL: the port is another program's, and the node does without. */
static char *node_http(const struct dev *dev, unsigned number)
{
    unsigned first = dev->port_base + DEV_HTTP_AFTER + number - 1;

    for (unsigned port = first; port < first + (dev->in_process ? dev->nodes : 1); port++) {
        if (port > 65535 || !dev_port_is_free(port)) {
            printf("port %u is taken: n%u runs without HTTP\n", port, port - first + number);
            return NULL;
        }
    }
    return mem_printf("127.0.0.1:%u", first);
}

static int node_start_process(const struct dev *dev, unsigned number, const char *notify,
                              struct err *err)
{
    char *program = mem_printf("%s/cairnd", dev->bin);
    char *name = mem_printf("n%u", number);
    char *data =
        dev->in_process ? dev_path(dev, "data") : mem_printf("%s/data/n%u", dev->dir, number);
    char *listen = mem_printf("127.0.0.1:%u", dev->port_base + number - 1);
    char *bootstrap = dev_bootstrap(dev);
    char *count = mem_printf("%u", dev->nodes);
    char *base = mem_printf("%u", dev->port_base);
    char *socket = mem_printf("NOTIFY_SOCKET=%s", notify);
    char *pid_path = dev_node_pid_path(dev, number);
    char *log_path = dev_node_log_path(dev, number);
    char *http = node_http(dev, number);
    char *http_option = http ? "--http" : NULL;
    char *one[] = { program, "--name",      name,      "--data",    data, "--listen",
                    listen,  "--bootstrap", bootstrap, http_option, http, NULL };
    char *all[] = { program,       "--in-process", count,       "--data", data,
                    "--port-base", base,           http_option, http,     NULL };
    struct dev_tls tls;
    dev_tls_init(dev, "node", &tls);
    /* Tuning by CAIRN_… passes through; what says who the node is comes from here alone. */
    char *environment[] = { socket,
                            "CAIRN_CONFIG",
                            "CAIRN_STANDALONE",
                            "CAIRN_ADVERTISE",
                            "CAIRN_IN_PROCESS",
                            "CAIRN_NAME",
                            "CAIRN_BOOTSTRAP",
                            "CAIRN_LISTEN",
                            "CAIRN_DATA",
                            "CAIRN_PORT_BASE",
                            "CAIRN_HTTP",
                            tls.variables[0] ? tls.variables[0] : "CAIRN_TLS_CA",
                            tls.variables[1] ? tls.variables[1] : "CAIRN_TLS_CERT",
                            tls.variables[2] ? tls.variables[2] : "CAIRN_TLS_KEY",
                            NULL };
    struct process_spec spec = { .pid_path = pid_path,
                                 .log_path = log_path,
                                 .argv = dev->in_process ? all : one,
                                 .environment = environment };
    pid_t pid;
    int status = process_start(&spec, &pid, err);

    dev_tls_fini(&tls);
    char *owned[] = { program, name,   data,     listen,   bootstrap, count,
                      base,    socket, pid_path, log_path, http };
    for (size_t i = 0; i < sizeof owned / sizeof owned[0]; i++) {
        mem_free(owned[i]);
    }
    return status;
}

void dev_print_log_end(const char *path)
{
    char text[2048];
    FILE *file = fopen(path, "re");

    if (!file) {
        return;
    }
    if (fseek(file, -(long)(sizeof text - 1), SEEK_END) != 0) {
        rewind(file);
    }
    size_t size = fread(text, 1, sizeof text - 1, file);
    text[size] = '\0';
    fclose(file);
    char *from = text + size;
    for (int lines = 0; from > text && lines < 6; from--) {
        lines += from[-1] == '\n';
    }
    fprintf(stderr, "--- the end of %s:\n%s---\n", path, from[0] == '\n' ? from + 1 : from);
}

/* As cairn_open, with TLS if the nodes speak it. */
static int open_handle(const struct dev *dev, const struct cairn_options *options,
                       struct cairn **out, char *error_text)
{
    struct dev_tls tls;
    int status = cairn_open(options, out, error_text);

    dev_tls_init(dev, "client", &tls);
    if (!status && dev->tls && (status = cairn_use_tls(*out, &tls.files, error_text))) {
        cairn_close(*out);
    }
    dev_tls_fini(&tls);
    return status;
}

/* The nodes that can't help others to a majority: "n2, n3"; NULL: there is none. */
static char *list_missing(const struct dev *dev)
{
    char *list = NULL;

    for (unsigned number = 1; number <= dev->nodes && !dev->in_process; number++) {
        char *path = dev_node_pid_path(dev, number);
        pid_t pid;
        int fd = process_open(path, &pid);
        if (fd < 0 || process_is_paused(pid)) {
            char *longer = mem_printf("%s%sn%u", list ? list : "", list ? ", " : "", number);
            mem_free(list);
            list = longer;
        }
        if (fd >= 0) {
            close(fd);
        }
        mem_free(path);
    }
    return list;
}

/* What the node says of itself: partitions that it can't get a primary for. It takes a few seconds until it is sure. 0 also where it doesn't answer. */
static long long count_without_majority(const struct dev *dev, unsigned number)
{
    char *endpoint = mem_printf("127.0.0.1:%u", dev->port_base + number - 1);
    char *token = mem_printf("%s/data/n%u/admin-token", dev->dir, number);
    struct cairn_options options = { .endpoints = endpoint,
                                     .program = "cairn dev",
                                     .timeout_ms = DEV_LOOK_MS };
    struct cairn_identity identity = { .token_file = token };
    char error[256], *text = NULL;
    struct cairn *cairn;
    long long count = 0;

    if (open_handle(dev, &options, &cairn, error) == 0) {
        cairn_identify(cairn, &identity, error); /* there may be users */
        if (cairn_status_json(cairn, endpoint, &text) == 0) {
            json_t *status = json_loads(text, 0, NULL);
            count = cluster_number(json_object_get(status, "counters"), "groups_without_majority");
            json_decref(status);
            free(text);
        }
        cairn_close(cairn);
    }
    mem_free(endpoint);
    mem_free(token);
    return count;
}

/* A node is ready when its partitions have primaries. Where others are missing that may never come: then it is enough that the process runs. */
static int wait_ready(const struct dev *dev, int fd, const char *const *pid_paths,
                      const unsigned *numbers, unsigned count, bool *is_ready, struct err *err)
{
    long long deadline = process_now_ms() + DEV_READY_MS, without = 0;
    char *missing = list_missing(dev);
    int status;

    if (missing) {
        printf("waiting for a majority without %s…\n", missing);
        fflush(stdout);
    }
    do {
        long long look = missing ? process_now_ms() + DEV_LOOK_MS : deadline;
        status = process_notify_wait(fd, pid_paths, count, is_ready,
                                     look < deadline ? look : deadline, err);
        without = status == ERR_TIMEOUT && missing ? count_without_majority(dev, numbers[0]) : 0;
    } while (status == ERR_TIMEOUT && without == 0 && process_now_ms() < deadline);
    if (without > 0) {
        printf("%lld partitions have no majority: they are unavailable until more nodes run\n",
               without);
        status = 0;
    }
    mem_free(missing);
    return status;
}

int dev_nodes_start(const struct dev *dev, unsigned from, unsigned to, struct err *err)
{
    char notify[64];
    char *pid_paths[LIMIT_PROCESS_NODES];
    unsigned numbers[LIMIT_PROCESS_NODES];
    bool is_ready[LIMIT_PROCESS_NODES] = { false };
    unsigned count = 0;
    int fd = process_notify_open(notify, err);
    int status = fd < 0 ? fd : 0;

    for (unsigned number = from; !status && number <= to; number++) {
        char *path = dev_node_pid_path(dev, number);
        if (process_is_running(path)) {
            mem_free(path);
            continue;
        }
        numbers[count] = number;
        pid_paths[count++] = path;
        status = node_start_process(dev, number, notify, err);
    }
    if (!status && count) {
        status = wait_ready(dev, fd, (const char *const *)pid_paths, numbers, count, is_ready, err);
    }
    for (unsigned i = 0; i < count; i++) {
        if (status && !is_ready[i]) {
            char *log = dev_node_log_path(dev, numbers[i]);
            dev_print_log_end(log);
            mem_free(log);
        }
        mem_free(pid_paths[i]);
    }
    if (fd >= 0) {
        close(fd);
    }
    return status;
}

int dev_cluster_check(const struct dev *dev, struct err *err)
{
    char *endpoints = dev_endpoints(dev);
    struct cairn_options options = { .endpoints = endpoints,
                                     .program = "cairn dev",
                                     .timeout_ms = 20000 };
    struct cairn_request request = { .verb = CAIRN_GET, .key = "dev", .key_size = 3 };
    struct cairn_result result = { 0 };
    struct cairn *cairn;
    int status = open_handle(dev, &options, &cairn, err->text);

    if (!status) {
        status = cairn_call(cairn, &request, &result);
        bool is_refused = status == CAIRN_UNAUTHENTICATED || status == CAIRN_DENIED;
        if (status == CAIRN_NOT_FOUND || is_refused) { /* there are users: it serves those */
            status = 0;
        }
        if (status) {
            err_set(err, status, "the cluster does not answer: %.200s", cairn_last_error(cairn));
        }
        cairn_result_free(&result);
        cairn_close(cairn);
    }
    err->code = status;
    mem_free(endpoints);
    return status;
}

/* All nodes at once, so that they stop at once. */
void dev_nodes_stop(const struct dev *dev)
{
    for (unsigned number = 1; number <= dev_process_count(dev); number++) {
        char *path = dev_node_pid_path(dev, number);
        process_signal(path, SIGTERM);
        process_signal(path, SIGCONT);
        mem_free(path);
    }
    for (unsigned number = 1; number <= dev_process_count(dev); number++) {
        char *path = dev_node_pid_path(dev, number);
        if (!process_wait_end(path, DEV_STOP_MS)) {
            fprintf(stderr, "n%u did not stop in time; killing it (its log is durable)\n", number);
            process_signal(path, SIGKILL);
            process_wait_end(path, 5000);
        }
        mem_free(path);
    }
}
