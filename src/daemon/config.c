/* Options, read in four rounds that each overwrite the one before: table, file, environment,
 * command line. Every round ends in config_set, so that a value is judged in the same way wherever
 * it comes from, and the error names where that was. What must hold between options is judged once,
 * at the end.
 *
 * Files: config_names.c, config_file.c, config_environment.c, config_check.c and config_print.c what their names say;
 * config_private.h what they share.
 *
 * I1  texts[i] is never NULL after config_init, and holds what fields and sources say. */
#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/level.h"
#include "base/limits.h"
#include "base/mem.h"
#include "base/units.h"
#include "base/value_limits.h"
#include "daemon/config_private.h"

const struct config_row config_rows[CONFIG_PARAMS] = {
#define PARAM(field_, name_, kind_, default_, min_, max_, when_, argument_, help_)                 \
    {                                                                                              \
        name_,                                                                                     \
        KIND_##kind_,                                                                              \
        WHEN_##when_,                                                                              \
        default_,                                                                                  \
        min_,                                                                                      \
        max_,                                                                                      \
        offsetof(struct config, field_),                                                           \
        argument_,                                                                                 \
        help_                                                                                      \
    },
#include "tbl/params.def"
};

void config_warn(struct config *config, const char *format, ...)
{
    char line[512];
    va_list args;

    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    buf_printf(&config->warnings, "%s\n", line);
}

/* --- Values */

/* In any case, and by what other programs call them. */
static bool parse_level(const char *text, enum logger_level *out)
{
    char level[16];
    size_t size = 0;

    text += strspn(text, " \t\r\n");
    for (; isalpha((unsigned char)*text) && size + 1 < sizeof level; text++) {
        level[size++] = (char)tolower((unsigned char)*text);
    }
    level[size] = '\0';
    return text[strspn(text, " \t\r\n")] == '\0' &&
           logger_parse_level(strcmp(level, "warning") == 0 ? "warn" : level, out);
}

static bool parse_quantity(const char *text, enum config_kind kind, uint64_t *out)
{
    return kind == KIND_BYTES ? units_parse_bytes(text, out)
           : kind == KIND_MS  ? units_parse_ms(text, 1, out)
                              : units_parse_number(text, out);
}

static int quantity_refused(const struct config_row *row, const char *text, const char *where,
                            struct err *err)
{
    const char *examples = row->kind == KIND_BYTES ? units_bytes_examples
                           : row->kind == KIND_MS  ? units_ms_examples
                                                   : "";
    const char *advice = strcmp(row->name, "feature-level-max") == 0
                             ? "; there is no way back to a release before " LEVEL_FLOOR_RELEASE
                               ", so remove a lower one, and see the upgrade guide"
                             : "";

    return err_set(err, ERR_USAGE, "%s%s: '%.40s' is not a number from %llu to %llu%s%s%s", where,
                   row->name, text, (unsigned long long)row->min, (unsigned long long)row->max,
                   *examples ? ", " : "", examples, advice);
}

static void warn_of_duration(struct config *config, const struct config_row *row, const char *text,
                             const char *where)
{
    size_t size = strlen(row->name), suffix_size = strlen("-ms");
    bool names_unit = size > suffix_size && strcmp(row->name + size - suffix_size, "-ms") == 0;
    const char *warning = units_ms_warning(text, names_unit ? 0 : 1);

    if (warning) {
        config_warn(config, "%s%s: '%.40s': %s", where, row->name, text, warning);
    }
}

int config_set(struct config *config, int index, const char *text, enum config_source source,
               const char *where, struct err *err)
{
    const struct config_row *row = &config_rows[index];
    void *field = (char *)config + row->offset;
    bool flag;
    uint64_t number;

    switch (row->kind) {
    case KIND_TEXT:
        if (strlen(text) > row->max || (!*text && source != CONFIG_DEFAULT)) {
            return err_set(err, ERR_USAGE, "%s%s: must be 1 to %llu bytes", where, row->name,
                           (unsigned long long)row->max);
        }
        break;
    case KIND_FLAG:
        if (!units_parse_flag(text, &flag)) {
            return err_set(err, ERR_USAGE, "%s%s: '%.40s' is neither yes nor no", where, row->name,
                           text);
        }
        *(bool *)field = flag;
        break;
    case KIND_LEVEL:
        if (!parse_level(text, field)) {
            return err_set(err, ERR_USAGE, "%s%s: '%.40s' is not error, warn, info or debug", where,
                           row->name, text);
        }
        break;
    case KIND_NUMBER:
    case KIND_BYTES:
    case KIND_MS:
        if (!*text && source == CONFIG_DEFAULT) {
            number = 0; /* no fixed default: the node chooses */
        } else if (!parse_quantity(text, row->kind, &number) || number < row->min ||
                   number > row->max) {
            return quantity_refused(row, text, where, err);
        }
        *(uint64_t *)field = number;
        if (row->kind == KIND_MS) {
            warn_of_duration(config, row, text, where);
        }
        break;
    }
    char *copy = mem_strdup(text);
    mem_free(config->texts[index]);
    config->texts[index] = copy;
    config->sources[index] = source;
    if (row->kind == KIND_TEXT) {
        *(const char **)field = *copy ? copy : NULL;
    }
    return 0;
}

static void config_init(struct config *config)
{
    *config = (struct config){ 0 };
    for (int i = 0; i < CONFIG_PARAMS; i++) {
        CHECK(config_set(config, i, config_rows[i].default_text, CONFIG_DEFAULT, "", NULL) == 0);
    }
}

void config_fini(struct config *config)
{
    for (int i = 0; i < CONFIG_PARAMS; i++) {
        mem_free(config->texts[i]);
    }
    buf_fini(&config->warnings);
    *config = (struct config){ 0 };
}
/* --- The command line */

/* One option of the command line, cut into name and value (NULL: none behind '='). */
struct argument {
    char name[64];
    const char *value;
};

static int argument_cut(const char *text, struct argument *out, struct err *err)
{
    const char *name = strncmp(text, "--", 2) == 0 ? text + 2 : NULL;
    size_t size = name ? strcspn(name, "=") : 0;

    if (strcmp(text, "-h") == 0) {
        name = "help";
        size = 4;
    }
    if (!size || size >= sizeof out->name) {
        return err_set(err, ERR_USAGE, "'%.60s' is not an option; see cairnd --help", text);
    }
    memcpy(out->name, name, size);
    out->name[size] = '\0';
    out->value = name[size] == '=' ? name + size + 1 : NULL;
    return 0;
}

/* True when the option is one of the command line alone and takes no value. */
static bool argument_is_action(const struct argument *argument, enum config_action *action)
{
    static const enum config_action actions[] = { CONFIG_CHECK, CONFIG_HELP, CONFIG_VERSION };

    for (size_t i = 0; i < sizeof actions / sizeof actions[0]; i++) {
        if (strcmp(argument->name, config_commands[i]) == 0) {
            *action = actions[i];
            return true;
        }
    }
    return false;
}

/* Walks the command line. config NULL: looks only for actions and the file, accepting everything.
 */
static int command_line_load(struct config *config, int argc, char *const *argv,
                             enum config_action *action, const char **file, struct err *err)
{
    for (int i = 1; i < argc; i++) {
        struct argument argument;
        int status = argument_cut(argv[i], &argument, err);
        if (status) {
            return status;
        }
        if (argument_is_action(&argument, action)) {
            if (*action == CONFIG_HELP || *action == CONFIG_VERSION) {
                return 0;
            }
            continue;
        }
        bool is_file = strcmp(argument.name, "config") == 0;
        int index = is_file ? 0 : config_find_name(argument.name, "--", err);
        if (index < 0) {
            return index;
        }
        if (!is_file && config_rows[index].kind == KIND_FLAG) {
            argument.value = argument.value ? argument.value : "yes";
        } else if (!argument.value && ++i >= argc) {
            return err_set(err, ERR_USAGE, "--%s: needs a value", argument.name);
        } else if (!argument.value) {
            argument.value = argv[i];
        }
        if (is_file) {
            *file = argument.value;
        } else if (config && (status = config_set(config, index, argument.value,
                                                  CONFIG_COMMAND_LINE, "--", err))) {
            return status;
        }
    }
    return 0;
}
int config_load(struct env *env, int argc, char *const *argv, char *const *environment,
                struct config *out, enum config_action *action, struct err *err)
{
    struct config config;
    enum config_action wanted = CONFIG_RUN;
    const char *file = config_find_variable(environment, "CAIRN_CONFIG");
    int status = command_line_load(NULL, argc, argv, &wanted, &file, err);

    if (status) {
        return status;
    }
    config_init(&config);
    if (wanted != CONFIG_HELP && wanted != CONFIG_VERSION) {
        if (file && *file) {
            status = config_load_file(&config, env, file, err);
        }
        if (!status) {
            status = config_load_environment(&config, environment, err);
        }
        if (!status) {
            status = command_line_load(&config, argc, argv, &wanted, &file, err);
        }
        if (!status) {
            status = config_check(&config, err);
        }
    }
    if (status) {
        config_fini(&config);
        return status;
    }
    *out = config;
    *action = wanted;
    return 0;
}

/* --- Uses */

void config_to_node(const struct config *config, struct node_config *out)
{
    *out = (struct node_config){
        .name = config->name,
        .data = config->data,
        .listen = config->listen,
        .advertise = config->advertise ? config->advertise : config->listen,
        .bootstrap = config->bootstrap,
        .join = config->join,
        .join_names = config->tls_join_names,
        .standalone = config->standalone,
        .is_exposed = !config_is_loopback(config->advertise ? config->advertise : config->listen),
        .weight = (uint32_t)config->weight,
        .has_weight = config->sources[CONFIG_weight] != CONFIG_DEFAULT,
        .joins_empty = config->weight == 0,
        .zone = config->zone,
        .host = config->host,
        .feature_level_max = (uint32_t)config->feature_level_max,
        .insecure = config->insecure,
        .cluster_name = config->cluster_name,
        .partitions = (uint32_t)config->partitions,
        .replicas = (uint32_t)config->replicas,
        .election_timeout_ms = (uint32_t)config->election_timeout_ms,
        .heartbeat_ms = (uint32_t)config->heartbeat_ms,
        .replace_after_ms = config->replace_after_ms,
        .flush_bytes = config->flush_bytes,
        .flush_idle_ms = config->flush_idle_ms,
        .log_bytes = config->log_bytes,
        .overlay_bytes = config->overlay_bytes,
        .map_bytes = config->map_bytes,
        .image_bytes_per_second = config->image_bytes_per_second,
        .move_bytes_per_second = config->move_bytes_per_second,
        .watch_bytes = config->watch_bytes,
        .value_bytes = config->value_bytes,
        .whole_bytes =
            config->sources[CONFIG_value_bytes] == CONFIG_DEFAULT ? VALUE_WHOLE_BYTES : 0,
        .keep_replaced_ms = config->keep_replaced_ms,
        .scrub_interval_ms = config->scrub_interval_ms,
        .reserve_bytes = config->reserve_bytes,
        .compact_after_ms = config->compact_after_ms,
        .compact_bytes = config->compact_bytes,
    };
    CHECK(share_parse(config->shares, &out->shares, NULL) == 0); /* see config_check */
}

void config_copy(const struct config *config, struct config *out)
{
    config_init(out);
    for (int i = 0; i < CONFIG_PARAMS; i++) {
        /* An empty text is only ever the default. */
        enum config_source source = *config->texts[i] ? config->sources[i] : CONFIG_DEFAULT;
        CHECK(config_set(out, i, config->texts[i], source, "", NULL) == 0);
    }
}

/* "HOST:PORT" with so much added to the port. */
static char *address_after(const char *address, unsigned more)
{
    const char *port = strrchr(address, ':') + 1;

    return mem_printf("%.*s%lu", (int)(port - address), address, strtoul(port, NULL, 10) + more);
}

char *config_own_endpoint(const struct config *config)
{
    const char *listen = config->listen;
    const char *port = strrchr(listen, ':');

    return config->tls_cert && config->advertise ? mem_strdup(config->advertise)
           : strncmp(listen, "0.0.0.0:", 8) == 0 ? mem_printf("127.0.0.1%s", port)
           : strncmp(listen, "[::]:", 5) == 0    ? mem_printf("[::1]%s", port)
                                                 : mem_strdup(listen);
}

void config_of_member(const struct config *config, unsigned number, struct config *out)
{
    struct buf bootstrap = { 0 };
    char name[16], listen[32];
    char *data = mem_printf("%s/n%u", config->data, number);

    config_copy(config, out);
    for (unsigned i = 1; i <= config->in_process; i++) {
        buf_printf(&bootstrap, "%sn%u=127.0.0.1:%u", i > 1 ? "," : "", i,
                   (unsigned)config->port_base + i - 1);
    }
    buf_append(&bootstrap, "", 1);
    snprintf(name, sizeof name, "n%u", number);
    snprintf(listen, sizeof listen, "127.0.0.1:%u", (unsigned)config->port_base + number - 1);
    CHECK(config_set(out, CONFIG_name, name, CONFIG_DEFAULT, "", NULL) == 0);
    CHECK(config_set(out, CONFIG_listen, listen, CONFIG_DEFAULT, "", NULL) == 0);
    CHECK(config_set(out, CONFIG_data, data, config->sources[CONFIG_data], "", NULL) == 0);
    CHECK(config_set(out, CONFIG_bootstrap, (char *)bootstrap.data, CONFIG_DEFAULT, "", NULL) == 0);
    if (config->http) {
        char *http = address_after(config->http, number - 1);
        CHECK(config_set(out, CONFIG_http, http, config->sources[CONFIG_http], "", NULL) == 0);
        mem_free(http);
    }
    buf_fini(&bootstrap);
    mem_free(data);
}

void config_reload(struct config *config, const struct config *newer, struct buf *rest)
{
    for (int i = 0; i < CONFIG_PARAMS; i++) {
        if (strcmp(config->texts[i], newer->texts[i]) == 0) {
            continue;
        }
        if (config_rows[i].when == WHEN_LIVE) {
            CHECK(config_set(config, i, newer->texts[i], newer->sources[i], "", NULL) == 0);
        } else {
            buf_printf(rest, "%s%s", rest->size ? ", " : "", config_rows[i].name);
        }
    }
}
