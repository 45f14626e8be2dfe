/* Packing and unpacking of commands; the layout stands in command.h.
 *
 * Every replica must read the same command from the same bytes, so unpacking is strict: one meaning
 * has one encoding, and what command_pack could not have written is damage. */
#include "store/command.h"

#include "base/check.h"
#include "base/file_id.h"
#include "base/hash.h"
#include "base/hlc.h"
#include "base/level_stored.h"
#include "base/limits.h"
#include "base/patch.h"
#include "raft/members.h"

enum {
    COMMAND_TIME_OFFSET = 16,
    COMMAND_HEAD_BYTES = 24,
    COMMAND_SESSION_BYTES = 40,
    COMMAND_CONDITION_BYTES = 16,
    COMMAND_FENCE_BYTES = 8,
    ATTRIBUTES_TTL_OFFSET = 20,
    ATTRIBUTES_MTIME_OFFSET = 24,
    ATTRIBUTES_EXPIRY_OFFSET = 32,
    ANCESTORS_SIZE_BYTES = 2,
    AUTHOR_DATE_OFFSET = 2,
    AUTHOR_HEAD_BYTES = 10,
    COMMAND_FLAGS_BEFORE_ANCESTORS =
        COMMAND_HAS_SESSION | COMMAND_HAS_CONDITION | COMMAND_HAS_FENCE,
    COMMAND_FLAGS_ALL = COMMAND_FLAGS_BEFORE_ANCESTORS | COMMAND_HAS_ANCESTORS |
                        COMMAND_HAS_ATTRIBUTES | COMMAND_HAS_IDENTITY | COMMAND_HAS_AUTHOR |
                        COMMAND_HAS_STAMP,
};

static size_t author_size(const struct command *command)
{
    return command->author.user.size + command->author.claim.size;
}

static bool has_author(const struct command *command)
{
    return (author_size(command) | command->has_date) != 0;
}

static uint32_t command_flags(const struct command *command)
{
    return (command->number != 0 ? COMMAND_HAS_SESSION : 0) |
           (command->condition != CONDITION_NONE ? COMMAND_HAS_CONDITION : 0) |
           (command->attributes.mask != 0 ? COMMAND_HAS_ATTRIBUTES : 0) |
           (command->attributes.mask & ATTRIBUTE_IDENTITY ? COMMAND_HAS_IDENTITY : 0) |
           (command->attributes.mask & ATTRIBUTE_STAMP ? COMMAND_HAS_STAMP : 0) |
           (command->ancestors.size > 0 ? COMMAND_HAS_ANCESTORS : 0) |
           (has_author(command) ? COMMAND_HAS_AUTHOR : 0) |
           (command->fence != 0 ? COMMAND_HAS_FENCE : 0);
}

/* The optional parts of fixed size, up to the attributes. */
static size_t optional_size(uint32_t flags)
{
    return (flags & COMMAND_HAS_SESSION ? COMMAND_SESSION_BYTES : 0) +
           (flags & COMMAND_HAS_CONDITION ? COMMAND_CONDITION_BYTES : 0) +
           (flags & COMMAND_HAS_FENCE ? COMMAND_FENCE_BYTES : 0) +
           (flags & COMMAND_HAS_ANCESTORS ? ANCESTORS_SIZE_BYTES : 0) +
           (flags & COMMAND_HAS_IDENTITY ? ATTRIBUTES_IDENTITY_BYTES : 0) +
           (flags & COMMAND_HAS_STAMP ? ATTRIBUTES_STAMP_BYTES : 0) +
           (flags & COMMAND_HAS_ATTRIBUTES ? ATTRIBUTES_PACKED_BYTES : 0);
}

/* Returns the size of everything before key and value, or 0 if that exceeds `size`, which is at
 * least COMMAND_HEAD_BYTES. */
static inline size_t head_size_within(const uint8_t *head, size_t size)
{
    uint32_t flags = get_u16(head + 4);
    size_t fixed = COMMAND_HEAD_BYTES + optional_size(flags), all = fixed;
    if (flags & (COMMAND_HAS_ANCESTORS | COMMAND_HAS_AUTHOR)) {
        all += flags & COMMAND_HAS_AUTHOR ? AUTHOR_HEAD_BYTES : 0;
        if (all > size) {
            return 0;
        }
        size_t offset = COMMAND_HEAD_BYTES + optional_size(flags & COMMAND_FLAGS_BEFORE_ANCESTORS);
        all += flags & COMMAND_HAS_ANCESTORS ? get_u16(head + offset) : 0;
        all += flags & COMMAND_HAS_AUTHOR ? head[fixed] + head[fixed + 1] : 0;
    }
    return all <= size ? all : 0;
}

static bool is_author_sound(const struct command *command)
{
    const struct author *author = &command->author;
    bool may_have = command->type <= COMMAND_SETATTR || command->type == COMMAND_TXN ||
                    (command->type == COMMAND_EXPIRE && author_is_empty(author));
    return may_have && command->feature_level >= LEVEL_0_2 &&
           author->user.size <= AUTHOR_USER_BYTES_MAX &&
           author->claim.size <= (command->feature_level >= LEVEL_0_3 ? AUTHOR_TEXT_BYTES_MAX
                                                                      : AUTHOR_CLAIM_BYTES_MAX);
}

uint64_t command_date_us(const struct command *command)
{
    bool is_of_txn = command->type == COMMAND_TXN || command->type == COMMAND_SETTLE;
    return is_of_txn           ? command->attributes.mtime_us
           : command->has_date ? command->date_us
                               : hlc_to_us(command->time);
}

/* The numbers between are taken by builds to come. */
static bool is_known(uint8_t type)
{
    return (type >= COMMAND_PUT && type <= COMMAND_RAISE) ||
           (type >= COMMAND_CHUNK && type <= COMMAND_LAST);
}

/* Which parts go with which type; the same rule when packing (a bug of ours) and when unpacking
 * (damage). */
bool command_is_sound(const struct command *command)
{
    bool is_patch = command->condition == CONDITION_PATCH;
    if (is_patch || command->condition == CONDITION_APPEND) {
        if (command->type != COMMAND_PUT ||
            command->feature_level < (is_patch ? LEVEL_0_4 : LEVEL_0_3) ||
            command->attributes.form != FORM_INLINE ||
            (is_patch && patch_find_fault(command->value))) {
            return false;
        }
    } else if (command->condition != CONDITION_VERSION && command->condition != CONDITION_ID &&
               (command->condition > CONDITION_PRESENT || command->condition_version != 0)) {
        return false;
    }
    uint32_t of_put = command->type == COMMAND_PUT ? ATTRIBUTE_REPLACES : 0;
    if (command->attributes.mask & ~(ATTRIBUTE_ALL | ATTRIBUTE_IDENTITY | ATTRIBUTE_STAMP | of_put)) {
        return false;
    }
    if (command->ancestors.size > 0 &&
        (command->type != COMMAND_PUT || !ancestors_are_sound(command->ancestors))) {
        return false;
    }
    if (has_author(command) && !is_author_sound(command)) {
        return false;
    }
    bool has_key = command_has_key(command->type);
    if (has_key && (command->key.size == 0 || command->key.size > LIMIT_KEY_BYTES)) {
        return false;
    }
    if (command->attributes.form != FORM_INLINE &&
        (command->type != COMMAND_PUT || command->attributes.form != FORM_REFERENCE)) {
        return false;
    }
    switch (command->type) {
    case COMMAND_PUT:
        return command->value.size <= LIMIT_VALUE_BYTES;
    case COMMAND_DELETE:
        return command->value.size == 0 && command->attributes.mask == 0;
    case COMMAND_SETATTR:
        return command->value.size == 0 && command->attributes.mask != 0;
    case COMMAND_FENCE:
    case COMMAND_MARK:
        return command->key.size == 0 && command->value.size == 0 && command_flags(command) == 0;
    case COMMAND_EXPIRE:
        return command->key.size == 0 && command->value.size > 0 &&
               command->value.size <= LIMIT_VALUE_BYTES &&
               (command_flags(command) & ~COMMAND_HAS_AUTHOR) == 0;
    case COMMAND_TXN:
    case COMMAND_SETTLE:
    case COMMAND_STAGE:
        return command->key.size == 0 && command->value.size > 0 &&
               command->value.size <= LIMIT_PART_BYTES && command->condition == CONDITION_NONE &&
               command->attributes.mask == ATTRIBUTE_MTIME && command->fence == 0 &&
               (command->number != 0) == (command->type == COMMAND_TXN);
    case COMMAND_RAISE:
        return command->key.size == 0 && command->value.size == COMMAND_RAISE_BYTES &&
               command_flags(command) == 0;
    case COMMAND_MEMBERS:
        return command->key.size == 0 && command->value.size > 0 &&
               command->value.size <= RAFT_MEMBERS_BYTES_MAX && command_flags(command) == 0;
    case COMMAND_ABORT:
        return command->key.size == 0 && command->value.size == 0 &&
               command_flags(command) == COMMAND_HAS_SESSION;
    case COMMAND_CHUNK:
        return command->key.size == CHUNK_KEY_BYTES && command->value.size > 0 &&
               command->value.size <= CHUNK_BYTES_MAX &&
               (command_flags(command) & ~COMMAND_HAS_SESSION) == 0;
    case COMMAND_UPLOAD:
        return command->value.size == UPLOAD_BYTES &&
               (command_flags(command) & ~COMMAND_HAS_SESSION) == 0;
    case COMMAND_DROP:
    case COMMAND_FREED:
    case COMMAND_HISTORY:
        return command->key.size == 0 && command->value.size > 0 &&
               command->value.size <= LIMIT_VALUE_BYTES && command_flags(command) == 0;
    default:
        return false;
    }
}

static uint8_t *pack_session(uint8_t *at, const struct command *command)
{
    put_u64(at, command->session.high);
    put_u64(at + 8, command->session.low);
    put_u64(at + 16, command->number);
    put_u64(at + 24, command->lowest);
    put_u64(at + 32, command->client_time);
    return at + COMMAND_SESSION_BYTES;
}

static uint8_t *pack_condition(uint8_t *at, const struct command *command)
{
    memset(at, 0, 8);
    at[0] = command->condition;
    put_u64(at + 8, command->condition_version);
    return at + COMMAND_CONDITION_BYTES;
}

static uint8_t *pack_bytes(uint8_t *at, struct span span)
{
    if (span.size > 0) {
        memcpy(at, span.data, span.size);
    }
    return at + span.size;
}

/* For types that came with a later level than others of the same meaning. */
static uint8_t written_type(const struct command *command)
{
    bool is_trial = FORMAT_STEP > 0 && command->feature_level == LEVEL_KNOWN;
    return is_trial && command->type == COMMAND_PUT ? COMMAND_TRIAL : command->type;
}

static uint8_t read_type(const uint8_t *head)
{
    return FORMAT_STEP > 0 && head[0] == COMMAND_TRIAL ? COMMAND_PUT : head[0];
}

struct blob *command_pack(const struct command *command)
{
    struct blob *blob = command_try_pack(command, NULL);
    CHECK(blob != NULL);
    return blob;
}

struct blob *command_try_pack(const struct command *command, struct mem_gate *gate)
{
    CHECK(command_is_sound(command));
    uint32_t flags = command_flags(command);
    size_t size = COMMAND_HEAD_BYTES + optional_size(flags) + command->ancestors.size +
                  command->key.size + command->value.size;
    if (flags & COMMAND_HAS_AUTHOR) {
        size += AUTHOR_HEAD_BYTES + author_size(command);
    }
    CHECK(size <= LIMIT_ENTRY_BYTES);
    struct blob *blob = blob_try_new(gate, size);
    if (!blob) {
        return NULL;
    }
    uint8_t *head = blob->data;
    head[0] = written_type(command);
    head[1] = COMMAND_VERSION;
    put_u16(head + 2, command->feature_level);
    put_u16(head + 4, (uint16_t)flags);
    put_u16(head + 6, (uint16_t)command->key.size);
    put_u32(head + 8, (uint32_t)command->value.size);
    put_u64(head + COMMAND_TIME_OFFSET, command->time);
    uint8_t *at = head + COMMAND_HEAD_BYTES;
    at = flags & COMMAND_HAS_SESSION ? pack_session(at, command) : at;
    at = flags & COMMAND_HAS_CONDITION ? pack_condition(at, command) : at;
    if (flags & COMMAND_HAS_FENCE) {
        put_u64(at, command->fence);
        at += COMMAND_FENCE_BYTES;
    }
    if (flags & COMMAND_HAS_ANCESTORS) {
        put_u16(at, (uint16_t)command->ancestors.size);
        at += ANCESTORS_SIZE_BYTES;
    }
    if (flags & COMMAND_HAS_ATTRIBUTES) {
        attributes_pack(&command->attributes, at);
        at += attributes_packed_size(command->attributes.mask);
    }
    if (flags & COMMAND_HAS_AUTHOR) {
        at[0] = (uint8_t)command->author.user.size;
        at[1] = (uint8_t)command->author.claim.size;
        put_u64(at + AUTHOR_DATE_OFFSET, command->date_us);
        at = pack_bytes(at + AUTHOR_HEAD_BYTES, command->ancestors);
        at = pack_bytes(pack_bytes(at, command->author.user), command->author.claim);
    } else {
        at = pack_bytes(at, command->ancestors);
    }
    uint8_t *content = at;
    at = pack_bytes(pack_bytes(at, command->key), command->value);
    CHECK((size_t)(at - head) == size);
    put_u32(head + 12, hash_crc32c(0, content, (size_t)(at - content)));
    return blob;
}

bool command_peek(const struct blob *packed, struct session_id *session, struct span *key)
{
    const uint8_t *head = packed->data;
    if (packed->size < COMMAND_HEAD_BYTES + COMMAND_SESSION_BYTES) {
        return false;
    }
    size_t key_size = get_u16(head + 6), before = head_size_within(head, packed->size);
    if (key_size == 0 || before == 0 || before + key_size > packed->size) {
        return false;
    }
    bool has_session = get_u16(head + 4) & COMMAND_HAS_SESSION;
    const uint8_t *at = head + COMMAND_HEAD_BYTES;
    *session = has_session ? (struct session_id){ get_u64(at), get_u64(at + 8) }
                           : (struct session_id){ 0 };
    *key = span_of(head + before, key_size);
    return true;
}

static uint32_t sum_whole(const uint8_t *head, size_t head_size, size_t content_size)
{
    return hash_crc32c_join(hash_crc32c(0, head, head_size), get_u32(head + 12), content_size);
}

/* The attributes, NULL: there are none. */
static uint8_t *attributes_of(uint8_t *head)
{
    uint32_t flags = get_u16(head + 4);
    return flags & COMMAND_HAS_ATTRIBUTES
               ? head + COMMAND_HEAD_BYTES +
                     optional_size(flags & (COMMAND_FLAGS_BEFORE_ANCESTORS | COMMAND_HAS_ANCESTORS))
               : NULL;
}

struct blob *command_try_date(struct blob *packed, struct mem_gate *gate)
{
    const uint8_t *attributes = attributes_of(packed->data);
    uint8_t type = packed->data[0];
    bool needs_mtime = type == COMMAND_PUT && !(attributes && get_u32(attributes) & ATTRIBUTE_MTIME);
    bool needs_date = (type <= COMMAND_SETATTR || type == COMMAND_EXPIRE) &&
                      get_u16(packed->data + 2) >= LEVEL_0_2 &&
                      !(get_u16(packed->data + 4) & COMMAND_HAS_AUTHOR);
    if (!needs_mtime && !needs_date) {
        return blob_ref(packed);
    }
    struct command command;
    struct err err;
    int rc = command_unpack_blob(packed, &command, &err);
    CHECK(rc == 0); /* this process packed it */
    command.attributes.mask |= needs_mtime ? ATTRIBUTE_MTIME : 0;
    command.has_date = command.has_date || needs_date;
    return command_try_pack(&command, gate);
}

void command_set_time(struct blob *packed, uint64_t time, uint64_t wall_us)
{
    uint8_t *head = packed->data;
    size_t head_size = packed->size < COMMAND_HEAD_BYTES ? 0 : head_size_within(head, packed->size);
    CHECK(head_size > 0);
    put_u64(head + COMMAND_TIME_OFFSET, time);
    uint32_t flags = get_u16(head + 4);
    if (flags & COMMAND_HAS_AUTHOR) {
        put_u64(head + COMMAND_HEAD_BYTES + optional_size(flags) + AUTHOR_DATE_OFFSET, wall_us);
    }
    uint8_t *attributes = attributes_of(head);
    if (attributes && get_u32(attributes) & ATTRIBUTE_MTIME &&
        get_u64(attributes + ATTRIBUTES_MTIME_OFFSET) == 0) {
        put_u64(attributes + ATTRIBUTES_MTIME_OFFSET, wall_us);
    }
    if (attributes && get_u32(attributes + ATTRIBUTES_TTL_OFFSET) != 0) {
        put_u64(attributes + ATTRIBUTES_EXPIRY_OFFSET,
                wall_us + attributes_ttl_us(get_u32(attributes + ATTRIBUTES_TTL_OFFSET)));
    }
    if (packed->size >= BLOB_SUM_MIN) {
        packed->crc = sum_whole(head, head_size, packed->size - head_size);
        packed->is_summed = true;
    }
}

static bool unpack_session(struct reader *reader, struct command *out)
{
    out->session.high = reader_u64(reader);
    out->session.low = reader_u64(reader);
    out->number = reader_u64(reader);
    out->lowest = reader_u64(reader);
    out->client_time = reader_u64(reader);
    return out->number != 0;
}

static bool unpack_condition(struct reader *reader, struct command *out)
{
    uint64_t kind = reader_u64(reader);
    out->condition_version = reader_u64(reader);
    if (kind == CONDITION_NONE || kind > CONDITION_PATCH) {
        return false; /* also when one of the seven bytes isn't zero */
    }
    out->condition = (uint8_t)kind;
    return true;
}

/* Reads the parts of variable size, and the author's fixed part before them. */
static void unpack_variable(struct reader *reader, uint32_t flags, size_t ancestor_bytes,
                            struct command *out)
{
    out->has_date = flags & COMMAND_HAS_AUTHOR;
    uint16_t sizes = out->has_date ? reader_u16(reader) : 0;
    out->date_us = out->has_date ? reader_u64(reader) : 0;
    out->ancestors = reader_span(reader, ancestor_bytes);
    out->author.user = reader_span(reader, sizes & UINT8_MAX);
    out->author.claim = reader_span(reader, sizes >> 8);
}

/* The log's checksum was right, or the entry would not have come here. */
static int newer(struct err *err, const uint8_t *head)
{
    return err_set(err, ERR_FORMAT,
                   "a command was written by a newer version of Cairn (type %u, format %u, flags "
                   "%#x, level %u); this one knows level %d",
                   head[0], head[1], get_u16(head + 4), get_u16(head + 2), LEVEL_KNOWN);
}

/* whole: the CRC32C of all the bytes, NULL when it isn't known. */
static int unpack(struct span bytes, const uint32_t *whole, struct command *out, struct err *err)
{
    if (bytes.size < COMMAND_HEAD_BYTES) {
        return err_set(err, ERR_CORRUPT, "command of %zu bytes is too short", bytes.size);
    }
    const uint8_t *head = bytes.data;
    uint8_t type = read_type(head);
    if (head[1] != COMMAND_VERSION || !is_known(type) || get_u16(head + 2) > LEVEL_KNOWN) {
        return newer(err, head);
    }
    uint32_t flags = get_u16(head + 4);
    size_t key_size = get_u16(head + 6), value_size = get_u32(head + 8);
    if (flags & ~(uint32_t)COMMAND_FLAGS_ALL) {
        return newer(err, head);
    }
    size_t head_size = head_size_within(head, bytes.size);
    if (head_size == 0 || bytes.size != head_size + key_size + value_size) {
        return err_set(err, ERR_CORRUPT,
                       "command of %zu bytes does not match the lengths in its header", bytes.size);
    }
    struct command command = { .type = type,
                               .feature_level = get_u16(head + 2),
                               .time = get_u64(head + COMMAND_TIME_OFFSET) };
    struct reader reader =
        reader_of(span_of(head + COMMAND_HEAD_BYTES, bytes.size - COMMAND_HEAD_BYTES));
    bool sound = true;
    if (flags & COMMAND_HAS_SESSION) {
        sound = sound && unpack_session(&reader, &command);
    }
    if (flags & COMMAND_HAS_CONDITION) {
        sound = sound && unpack_condition(&reader, &command);
    }
    if (flags & COMMAND_HAS_FENCE) {
        command.fence = reader_u64(&reader);
        sound = sound && command.fence != 0;
    }
    size_t ancestor_bytes = flags & COMMAND_HAS_ANCESTORS ? reader_u16(&reader) : 0;
    if (flags & COMMAND_HAS_ATTRIBUTES) {
        sound = sound && attributes_unpack(&reader, &command.attributes);
    }
    if (flags &
        (COMMAND_HAS_ANCESTORS | COMMAND_HAS_IDENTITY | COMMAND_HAS_STAMP | COMMAND_HAS_AUTHOR)) {
        unpack_variable(&reader, flags, ancestor_bytes, &command);
        sound = sound && command_flags(&command) == flags;
    }
    const uint8_t *content = reader.at;
    command.key = reader_span(&reader, key_size);
    command.value = reader_span(&reader, value_size);
    command.checksum = get_u32(head + 12);
    if (!sound || reader.bad || reader.left != 0 || !command_is_sound(&command)) {
        return err_set(err, ERR_CORRUPT, "command of type %u is malformed", head[0]);
    }
    bool is_right = whole ? sum_whole(head, head_size, key_size + value_size) == *whole
                          : hash_crc32c(0, content, key_size + value_size) == command.checksum;
    if (!is_right) {
        return err_set(err, ERR_CORRUPT, "command of type %u: checksum does not match", head[0]);
    }
    *out = command;
    return 0;
}

int command_unpack(struct span bytes, struct command *out, struct err *err)
{
    return unpack(bytes, NULL, out, err);
}

int command_unpack_blob(const struct blob *blob, struct command *out, struct err *err)
{
    return unpack(blob_span(blob), blob->is_summed ? &blob->crc : NULL, out, err);
}
