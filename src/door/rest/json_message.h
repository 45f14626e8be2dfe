/* Converts between JSON and the messages of the shared operations (api.h), by their descriptors.
 *
 * A member has the name of its field. The types map as follows:
 *
 *   bytes    NAME as a string or, for any bytes, NAME_b64 in base64. Output uses NAME if it can.
 *   uint64   a string of digits, because JavaScript rounds numbers above 2^53. Input may also be a
 *            number below 2^53.
 *   others   the JSON type of the same name
 *
 * Input is strict: an unknown or repeated member, null, a wrong type, and two members of one oneof
 * are errors. Output omits unset oneofs and messages, and nothing else. This differs from the
 * standard mapping of proto3, in which all bytes are base64 and names are in camel case. */
#ifndef DOOR_JSON_MESSAGE_H
#define DOOR_JSON_MESSAGE_H

#include <jansson.h>
#include <protobuf-c/protobuf-c.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"

/* Parses a JSON object; empty text counts as {}. The message is allocated in `arena`. Returns NULL
 * on failure, with ERR_USAGE or ERR_LIMIT and a text that names the member in *err. */
ProtobufCMessage *json_message_parse(const ProtobufCMessageDescriptor *descriptor, struct span text,
                                     struct arena *arena, struct err *err);
/* The same for the parameters of a URL's query, which are percent-encoded and have no "_b64" form.
 * The message may have only bytes, strings and uint32 fields. */
ProtobufCMessage *json_message_from_query(const ProtobufCMessageDescriptor *descriptor,
                                          struct span query, struct arena *arena, struct err *err);
/* Appends the message as a JSON object. */
void json_message_write(const ProtobufCMessage *message, struct buf *out);

#endif
