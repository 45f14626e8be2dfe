#include "tools/sql/libpq.h"

#include <dlfcn.h>

int libpq_load(struct libpq *pq, struct err *err)
{
    static const char library[] = "libpq.so.5";
    void *handle = dlopen(library, RTLD_NOW | RTLD_LOCAL);

    if (!handle) {
        return err_set(err, ERR_UNSUPPORTED,
                       "this command needs PostgreSQL's client library, libpq (Debian: apt "
                       "install libpq5): %.200s",
                       dlerror());
    }
#define LIBPQ_FIND(name)                                                                           \
    pq->name = (__typeof__(pq->name))dlsym(handle, #name);                                         \
    if (!pq->name) {                                                                               \
        return err_set(err, ERR_UNSUPPORTED, "cannot use %s: it lacks the function %s", library,   \
                       #name);                                                                     \
    }
    LIBPQ_FUNCTIONS(LIBPQ_FIND)
#undef LIBPQ_FIND
    return 0;
}
