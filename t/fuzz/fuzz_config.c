/* Fuzz target: the input as cairnd's configuration file, as a client file, and in the editor that
 * `cairn init` uses. No path or address in it is opened.
 *
 * An accepted configuration must pass the steps that cairnd takes before it starts a node, and each
 * value must be read back from the output of --check-config. */
#include "../unit/log/fake_env.h"
#include "client/transport/client_file.h"
#include "daemon/config_private.h"
#include "harness.h"
#include "tools/setup/setup_config.h"

static bool load(struct span text, struct config *config)
{
    char *argv[] = { "cairnd", "--config", "conf", NULL };
    static struct fake_env *fake; /* too large to create for each input */
    fake = fake ? fake : fake_new(1);
    struct env *env = &fake->env;
    struct env_file *file;
    struct err err = { 0 };
    enum config_action action;
    CHECK(env_file_open(env, "conf", ENV_FILE_WRITE | ENV_FILE_CREATE, &file, &err) == 0);
    CHECK(text.size == 0 || env_file_write(env, file, 0, text.data, text.size, &err) == 0);
    int code = config_load(env, 3, argv, NULL, config, &action, &err);
    file->size = 0;
    return harness_is_ok(code, &err);
}

static void check_printed(const struct config *config)
{
    struct config again;
    struct buf printed = { 0 };
    config_print(config, &printed);
    CHECK(load(buf_span(&printed), &again));
    for (int i = 0; i < CONFIG_PARAMS; i++) {
        CHECK(strcmp(config->texts[i], again.texts[i]) == 0);
    }
    config_fini(&again);
    buf_fini(&printed);
}

static void prepare_node(const struct config *config)
{
    struct node_config node;
    config_to_node(config, &node);
    CHECK(node.name && node.data && node.advertise);
    mem_free(config_own_endpoint(config));
}

static bool try_daemon(struct span text)
{
    struct config config, member;
    if (!load(text, &config)) {
        return false;
    }
    if (config.in_process) { /* its output has a default, `listen`, that it forbids in a file */
        config_of_member(&config, (unsigned)config.in_process, &member);
        prepare_node(&member);
        config_fini(&member);
    } else {
        prepare_node(&config);
        check_printed(&config);
    }
    config_fini(&config);
    return true;
}

static bool try_client(struct span text)
{
    struct client_file file;
    struct err err = { 0 };
    if (!harness_is_ok(client_file_read(harness_write(CLIENT_FILE_NAME, text), &file, &err),
                       &err)) {
        CHECK(!file.path && !file.endpoints);
        return false;
    }
    const char *paths[] = { file.ca, file.cert, file.key, file.token_file };
    for (size_t i = 0; i < sizeof paths / sizeof *paths; i++) {
        CHECK(!paths[i] || paths[i][0] == '/');
    }
    CHECK(client_file_lists(&file, file.endpoints));
    CHECK(!client_file_lists(&file, "other:1") || strstr(file.endpoints, "other:1"));
    client_file_fini(&file);
    return true;
}

/* Setting one option must not change another. */
static void try_editor(struct span bytes)
{
    struct setup_files files;
    setup_files_init(&files);
    const char *text = setup_text(&files, "%.*s", (int)bytes.size, (const char *)bytes.data);
    const char *edited = setup_config_set(&files, text, "tls-ca", "a #b");
    CHECK(setup_config_has(&files, edited, "tls-ca", "a #b"));
    CHECK(setup_config_has(&files, edited, "data", setup_config_get(&files, text, "data")));
    setup_files_fini(&files);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct span text = span_of(data, size);
    harness_is_accepted = try_daemon(text) || try_client(text);
    if (size > 0) {
        try_editor(text);
    }
    return 0;
}
