/* Certificates in a folder: ca.crt and ca.key of its authority, NAME.crt and NAME.key of those that it signed. For `cairn cert` and
 * `cairn dev up --tls`. */
#ifndef TOOLS_CERTIFICATE_H
#define TOOLS_CERTIFICATE_H

#include "base/err.h"
#include "wire/tls_issue.h"

struct certificate {
    enum tls_purpose purpose;
    const char *dir;
    const char *name;  /* told to people; the files' too, but for an authority's */
    const char *hosts; /* of a node */
    uint32_t days;
    bool is_renewal; /* may replace the files */
};

/* Makes the files; an authority's folder, too. ERR_EXISTS: they are there, and stay. */
int certificate_make(const struct certificate *certificate, struct err *err);

#endif
