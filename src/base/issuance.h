/* When a certificate was issued, relative to the removals of its name.
 *
 * A certificate names a user or a node, and a name can be used again. The cluster therefore records
 * each removal with a time that is unique for that name (cluster/removed_users.h and
 * node/membership/revocations.h), and a certificate says which holder of the name it is for:
 *
 *   issued by                  is_exact  time_us
 *   `cairn invite`, `protect`  true      the name's latest removal, copied from the cluster; 0: none
 *   `cairn cert`, `init`       false     the issuer's clock
 *   anything else              false     the start of the certificate's validity
 *
 * So no clock is compared if the issuer could ask the cluster. wire/tls_issue.c stores the value in
 * a certificate, and wire/tls_certificate.c reads it. */
#ifndef BASE_ISSUANCE_H
#define BASE_ISSUANCE_H

#include <stdbool.h>
#include <stdint.h>

struct issuance {
    uint64_t time_us; /* since 1970 */
    bool is_exact;
};

#endif
