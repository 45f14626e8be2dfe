/* Lets the HTTP gateway act for a client whose certificate it has verified. */
#ifndef CLIENT_ON_BEHALF_H
#define CLIENT_ON_BEHALF_H

#include "base/issuance.h"
#include "client/cairn.h"

/* Says that the `user` of cairn_identify is the name in a certificate with this issuance. The nodes
 * then refuse the handle whenever they would refuse that certificate as another user's. Call it
 * before the first request. */
void on_behalf_of_certificate(struct cairn *cairn, struct issuance issuance);

#endif
