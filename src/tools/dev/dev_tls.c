/* Creates the certificates of a development cluster in DIR/tls: a CA, one certificate for all nodes
 * (they share a machine), and one for the client.
 *
 * `cairn dev up` calls dev_tls_make. It keeps existing files, so a restarted cluster has the same
 * CA, and it stops at the first other error. The code that starts nodes and clients calls
 * dev_tls_init to get the paths, both as environment variables and as a struct cairn_tls. Both
 * forms share their strings, which dev_tls_fini frees. */
#include <stdio.h>

#include "base/mem.h"
#include "tools/security/certificate.h"
#include "tools/dev/dev_private.h"

enum { DEV_TLS_DAYS = 3650 };

void dev_tls_init(const struct dev *dev, const char *name, struct dev_tls *out)
{
    *out = (struct dev_tls){ 0 };
    if (dev->tls) {
        out->variables[0] = mem_printf("CAIRN_TLS_CA=%s/tls/ca.crt", dev->dir);
        out->variables[1] = mem_printf("CAIRN_TLS_CERT=%s/tls/%s.crt", dev->dir, name);
        out->variables[2] = mem_printf("CAIRN_TLS_KEY=%s/tls/%s.key", dev->dir, name);
        out->files = (struct cairn_tls){ strchr(out->variables[0], '=') + 1,
                                         strchr(out->variables[1], '=') + 1,
                                         strchr(out->variables[2], '=') + 1 };
    }
}

void dev_tls_fini(struct dev_tls *tls)
{
    for (size_t i = 0; i < DEV_TLS_FILES; i++) {
        mem_free(tls->variables[i]);
    }
}

int dev_tls_make(const struct dev *dev, struct err *err)
{
    char *dir = dev_path(dev, "tls");
    struct certificate wanted[] = {
        { .purpose = TLS_AUTHORITY, .name = "cairn dev" },
        { .purpose = TLS_NODE, .name = "node", .hosts = "127.0.0.1,localhost,::1" },
        { .purpose = TLS_CLIENT, .name = "client" },
    };
    int status = 0;

    for (size_t i = 0; !status && i < sizeof wanted / sizeof wanted[0]; i++) {
        wanted[i].dir = dir;
        wanted[i].days = DEV_TLS_DAYS;
        status = certificate_make(&wanted[i], err);
        status = status == ERR_EXISTS ? 0 : status;
    }
    mem_free(dir);
    return status;
}
