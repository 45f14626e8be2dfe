/* client/large/content_local.h for fake_cairn.c, whose contents are wholly in memory. */
#include "client/large/content_local.h"

void content_local_use_shelf(struct cairn_content *content, const struct content_shelf *shelf)
{
}

void content_local_renew(struct cairn_content *content)
{
}

int content_local_convert(struct cairn_content *content)
{
    return CAIRN_UNSUPPORTED;
}

void content_local_follow_conversion(struct cairn_content *content,
                                     const struct cairn_result *found)
{
}

bool content_local_is_base(const struct cairn_content *content, const struct cairn_result *found)
{
    return false;
}

struct content_last_chunk content_local_last_chunk(const struct cairn_content *content,
                                                   const struct cairn_result *found)
{
    return (struct content_last_chunk){ 0 };
}

bool content_local_is_lost(const struct cairn_content *content)
{
    return false;
}

const void *content_local_peek(struct cairn_content *content, uint64_t offset, size_t size)
{
    return NULL;
}

void content_local_visit(const struct cairn_content *content,
                         void (*visit)(void *arg, const struct content_part *part), void *arg)
{
    uint8_t bytes[1 << 16];
    struct content_part part = { .bytes = bytes };
    for (; part.offset < cairn_content_size(content); part.offset += part.size) {
        part.size = (size_t)cairn_content_try_read((struct cairn_content *)content, part.offset,
                                                   bytes, sizeof bytes);
        visit(arg, &part);
    }
}

/* The fake has no chunks to split. */
struct content_chunks content_local_chunks(const struct cairn_content *content)
{
    return (struct content_chunks){ 1 << 20, 1 << 20 };
}

void content_local_split(struct cairn_content *content)
{
}

struct content_copy *content_copy_open(struct cairn_content *content, void (*moved)(void *arg),
                                       void *arg)
{
    return NULL;
}

void content_copy_close(struct content_copy *copy, struct cairn *cairn)
{
}

void content_copy_step(struct content_copy *copy, struct cairn_content *content,
                       uint64_t step_bytes)
{
}

void content_copy_offer(struct content_copy *copy, struct cairn_content *content)
{
}

void content_copy_renew(struct content_copy *copy, struct cairn *cairn)
{
}

struct content_copy_state content_copy_state(const struct content_copy *copy)
{
    return (struct content_copy_state){ .has_ended = true };
}
