/* Prints the output of --help and of --check-config.
 *
 * daemon.c calls config_print_help and config_print, which append to its buffer and cannot fail.
 * Both list the options from config_rows, so a new option needs no change here. config_print uses
 * the syntax of the configuration file, with each value's source as a comment. */
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "daemon/config_private.h"

static const char *source_name(enum config_source source)
{
    static const char *const names[] = { "default", "file", "environment", "command line" };

    return names[source];
}

static const char help_head[] =
    "usage: cairnd --data DIR --standalone [OPTIONS]\n"
    "       cairnd --data DIR --name NAME --bootstrap NAME=HOST:PORT,… [OPTIONS]\n"
    "       cairnd --data DIR --name NAME --join HOST:PORT,… [OPTIONS]\n"
    "       cairnd --config FILE [--check-config]\n"
    "       cairnd recover DIR… [--accept-loss]\n"
    "\n"
    "Runs one node of a Cairn cluster, a replicated key-value store. It stays in the foreground\n"
    "and logs to stderr. To restart a node, run the same command again.\n"
    "\n"
    "Run a single node on 127.0.0.1:7400:\n"
    "  cairnd --standalone --data ./data\n"
    "\n"
    "Form a new cluster. Run this on each machine, with its own --name and --listen. The first\n"
    "start waits for all listed nodes; after that, a majority is enough:\n"
    "  cairnd --name n1 --data /var/lib/cairn/n1 --listen 10.0.0.1:7400 \\\n"
    "    --bootstrap n1=10.0.0.1:7400,n2=10.0.0.2:7400,n3=10.0.0.3:7400 \\\n"
    "    --tls-ca ca.crt --tls-cert n1.crt --tls-key n1.key\n"
    "\n"
    "Add a node to a running cluster:\n"
    "  cairnd --name n4 --data /var/lib/cairn/n4 --listen 10.0.0.4:7400 --join 10.0.0.1:7400 \\\n"
    "    --tls-ca ca.crt --tls-cert n4.crt --tls-key n4.key\n"
    "\n"
    "`cairn cert` creates the certificates. On a trusted network, --insecure can replace the\n"
    "three TLS options. If a majority of the nodes is permanently lost, see\n"
    "`cairnd recover --help`.\n"
    "\n"
    "An option can also be set by the environment variable shown beside it, or in the --config\n"
    "file as `name = value`. The command line overrides the environment, which overrides the\n"
    "file. BYTES is a size such as 4096, 64MiB or 1.5G (powers of 1024). MS is a duration such as\n"
    "500ms, 5s, 30m or 24h; a bare number means milliseconds.\n";

static const char help_tail[] =
    "\n"
    "General:\n"
    "  --config FILE                   [CAIRN_CONFIG]\n"
    "      Read options from FILE.\n"
    "  --check-config                  [command line only]\n"
    "      Check the options, print each with its source, and exit.\n"
    "  --version\n"
    "      Print the version and exit.\n"
    "  --help, -h\n"
    "      Print this help and exit.\n"
    "\n"
    "Signals: SIGTERM and SIGINT shut the node down cleanly. SIGHUP reloads certificates and the\n"
    "options marked above; other options need a restart. SIGUSR1 prints the node's state.\n"
    "Exit codes: 0 clean shutdown, 1 failure, 2 invalid option.\n";

/* The heading above each option that starts a group; NULL for the others. */
static const char *const group_titles[CONFIG_PARAMS] = {
#define PARAM_GROUP(field, title) [CONFIG_##field] = (title),
#include "tbl/params.def"
};

/* Returns the printf width, in bytes, that pads UTF-8 text to this many columns. */
static int padded(const char *text, int columns)
{
    for (; *text; text++) {
        columns += (*text & 0xc0) == 0x80;
    }
    return columns;
}

/* Prints text as an indented paragraph, with line breaks between words. */
static void print_wrapped(struct buf *out, const char *text)
{
    enum { TEXT_COLUMNS = 86 };

    while (*text) {
        size_t size = strcspn(text, " ");
        while (text[size] && size + 1 + strcspn(text + size + 1, " ") <= TEXT_COLUMNS) {
            size += 1 + strcspn(text + size + 1, " ");
        }
        buf_printf(out, "      %.*s\n", (int)size, text);
        text += size + (text[size] == ' ');
    }
}

static void print_option(struct buf *out, const struct config_row *row)
{
    enum { OPTION_COLUMNS = 31 };
    char option[96], variable[CONFIG_VARIABLE_BYTES];
    const char *value = row->default_text;
    bool lacks_unit = row->kind == KIND_MS && value[strspn(value, "0123456789")] == '\0';

    snprintf(option, sizeof option, "--%s %s", row->name, row->argument);
    config_name_variable(row->name, variable);
    buf_printf(out, "  %-*s [%s%s%s%s%s]\n", padded(option, OPTION_COLUMNS), option, variable,
               *value ? "; default " : "", value, lacks_unit ? "ms" : "",
               row->when == WHEN_LIVE ? "; reloaded by SIGHUP" : "");
    print_wrapped(out, row->help);
}

void config_print_help(struct buf *out)
{
    buf_printf(out, "%s", help_head);
    for (int i = 0; i < CONFIG_PARAMS; i++) {
        if (group_titles[i]) {
            buf_printf(out, "\n%s:\n", group_titles[i]);
        }
        print_option(out, &config_rows[i]);
    }
    buf_printf(out, "%s", help_tail);
}

void config_print(const struct config *config, struct buf *out)
{
    for (int i = 0; i < CONFIG_PARAMS; i++) {
        char *text = config_quote(config->texts[i]);
        if (*text) {
            buf_printf(out, "%s = %s  # %s\n", config_rows[i].name, text,
                       source_name(config->sources[i]));
        }
        mem_free(text);
    }
}
