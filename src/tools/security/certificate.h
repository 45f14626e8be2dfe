/* Creates TLS certificates in a directory, for `cairn cert` and `cairn dev up --tls`. The directory
 * holds the CA as ca.crt and ca.key, and each certificate that the CA signed as NAME.crt and
 * NAME.key.
 *
 * ctl_cert.c and dev/dev_tls.c call certificate_make, which only borrows the strings in the struct.
 * No file is ever seen half written, and a key is readable only by its owner. The key is written
 * before the certificate, so a failure between the two leaves a new key without its certificate. */
#ifndef TOOLS_CERTIFICATE_H
#define TOOLS_CERTIFICATE_H

#include "base/err.h"
#include "wire/tls_issue.h"

enum {
    CERTIFICATE_DAYS = 825, /* the default lifetime */
    CERTIFICATE_AUTHORITY_DAYS = 3650,
    CERTIFICATE_EARLY_S = 3600, /* it is valid this long before it is made, for clock skew */
};

struct certificate {
    enum tls_purpose purpose;
    const char *dir;
    const char *name;  /* the subject; also the file name, except for a CA */
    const char *hosts; /* a node's host names and addresses, separated by commas */
    uint32_t days;
    bool is_renewal; /* existing files may be overwritten */
};

/* Creates the certificate and key files, and for a CA also the directory. Returns 0 or an error.
 * ERR_EXISTS means that the files exist and were not changed. */
int certificate_make(const struct certificate *certificate, struct err *err);

#endif
