/* A program against the release's cairn.h: it finds the cluster as the command line does, and uses
 * one handle on both sides of a fork. Argument: endpoints. */
#include <cairn.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static void must(const char *what, int status)
{
    printf("%s: %s\n", what, cairn_error(status)->name);
    if (status != 0) {
        exit(1);
    }
}

static void call(struct cairn *cairn, enum cairn_verb verb, const char *key, const char *value)
{
    const struct cairn_request request = { .verb = verb,
                                           .key = key,
                                           .key_size = strlen(key),
                                           .value = value,
                                           .value_size = value ? strlen(value) : 0 };
    struct cairn_result result;
    must(key, cairn_call(cairn, &request, &result));
    if (verb == CAIRN_GET) {
        printf("%.*s\n", (int)result.value_size, (const char *)result.value);
    }
    cairn_result_free(&result);
}

/* The nodes must not take the parent's write for a retry of the child's. */
static void write_across_fork(struct cairn *cairn)
{
    call(cairn, CAIRN_PUT, "p/fork", "before the fork");
    pid_t child = fork();
    if (child == 0) {
        call(cairn, CAIRN_PUT, "p/fork", "from the child");
        _exit(0);
    }
    waitpid(child, NULL, 0);
    call(cairn, CAIRN_GET, "p/fork", NULL);
    call(cairn, CAIRN_PUT, "p/fork", "from the parent");
}

int main(int argc, char **argv)
{
    const struct cairn_options options = { .timeout_ms = 60000 };
    const struct cairn_cluster given = { .endpoints = argv[argc - 1] };
    struct cairn_cluster found;
    struct cairn *cairn;
    setvbuf(stdout, NULL, _IONBF, 0);

    /* Programs that were compiled for the release contain this layout, in pointers. */
    printf("size %zu, identity at %zu\n", sizeof found / sizeof(void *),
           offsetof(struct cairn_cluster, identity) / sizeof(void *));

    setenv("CAIRN_ENDPOINTS", given.endpoints, 1);
    must("open from the environment", cairn_open_cluster(NULL, &options, &cairn, NULL));
    write_across_fork(cairn);
    cairn_close(cairn);

    setenv("CAIRN_ENDPOINTS", "not an address", 1);
    must("find", cairn_cluster_find(&given, &found, NULL));
    printf("given endpoints come first: %d\n", strcmp(found.endpoints, given.endpoints) == 0);
    must("open what was found", cairn_open_cluster(&found, &options, &cairn, NULL));
    call(cairn, CAIRN_GET, "p/fork", NULL);
    call(cairn, CAIRN_DELETE, "p/fork", NULL);
    cairn_close(cairn);
    cairn_cluster_free(&found);
    return 0;
}
