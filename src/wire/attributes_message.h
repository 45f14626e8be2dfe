/* Converts attributes (base/attributes.h) to and from their protobuf message. Nodes and clients
 * both use it.
 *
 * The conversions copy plain fields, allocate nothing and cannot fail. */
#ifndef WIRE_ATTRIBUTES_MESSAGE_H
#define WIRE_ATTRIBUTES_MESSAGE_H

#include <stddef.h>

#include "base/attributes.h"
#include "proto/client.pb-c.h"

static inline void attributes_message_pack(const struct attributes *from, Cairn__V1__Attributes *to)
{
    cairn__v1__attributes__init(to);
    to->mask = from->mask & ATTRIBUTE_ALL;
    to->mode = from->mode;
    to->uid = from->uid;
    to->gid = from->gid;
    to->mtime_us = from->mtime_us;
    to->flags = from->flags;
    to->expires_at_us = from->expires_at_us;
    to->ttl_ms = attributes_ttl_us(from->ttl) / 1000;
    to->form = from->form;
    to->id = from->id;
    to->ctime_us = from->ctime_us;
    to->stamp = from->stamp;
}

/* Ignores attributes that this build does not know. If `from` is NULL, *to is unchanged. */
static inline void attributes_message_unpack(const Cairn__V1__Attributes *from,
                                             struct attributes *to)
{
    if (from) {
        *to = (struct attributes){
            .mask = from->mask & ATTRIBUTE_ALL,
            .mode = from->mode & 0177777,
            .uid = from->uid,
            .gid = from->gid,
            .flags = from->flags,
            .ttl = from->mask & ATTRIBUTE_EXPIRES ? attributes_ttl_ms(from->ttl_ms) : 0,
            .mtime_us = from->mtime_us,
            .expires_at_us = from->expires_at_us,
            .form = from->form == FORM_REFERENCE ? FORM_REFERENCE : FORM_INLINE,
        };
        attributes_set_identity(to, from->id, from->ctime_us);
        attributes_set_stamp(to, from->stamp);
    }
}

#endif
