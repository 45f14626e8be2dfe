/* The rule that a credential which is named must not be empty. An empty one is usually an unset
 * shell variable. If it counted as absent, the client would act with whatever credentials come
 * next, which may be an administrator's. */
#ifndef CLIENT_EMPTY_CREDENTIAL_H
#define CLIENT_EMPTY_CREDENTIAL_H

#include "base/err.h"

/* Returns ERR_USAGE if `value` is "", and 0 if it is NULL or has text. `name` is the option or
 * variable, for the message. */
static inline int empty_credential_refuse(const char *name, const char *value, struct err *err)
{
    return value && !value[0]
               ? err_set(err, ERR_USAGE, "%s is set but empty; give it a value, or do not set it",
                         name)
               : 0;
}

#endif
