/* See local_token.h. */
#include "daemon/local_token.h"

#include <string.h>

#include "base/mem.h"

void local_token_make(struct env *env, char out[SECRET_TEXT_BYTES])
{
    uint8_t random[SECRET_RANDOM_BYTES];
    env_random(env, random, sizeof random);
    secret_text(random, out);
}

static int save(struct env *env, const char *path, const char *token, struct err *err)
{
    struct env_file *file;
    int status = env_file_open(env, path, ENV_FILE_WRITE | ENV_FILE_CREATE, &file, err);
    if (status) {
        return status;
    }
    status = env_file_resize(env, file, 0, err);
    status = status ? status : env_file_write(env, file, 0, token, strlen(token), err);
    status = status ? status : env_file_write(env, file, strlen(token), "\n", 1, err);
    env_file_close(env, file);
    return status;
}

void local_token_save(struct env *env, struct logger *logger, const char *directory,
                      const char *token)
{
    char *path = mem_printf("%s/admin-token", directory);
    struct err err;
    if (save(env, path, token, &err)) {
        LOG_WARN(logger, "cannot write admin-token for local administrators: %s", err.text);
    }
    mem_free(path);
}
