/* See rescue.h. */
#include "rescue.h"

#include "client/large/content_local.h"
#include "fuse/sys/rescuer.h"

static void add_part(void *rescue, const struct content_part *part)
{
    if (part->copy != NULL) {
        rescue_add_slot(rescue, part->offset, part->copy, part->size); /* buffer.c's shelf */
    } else {
        rescue_add(rescue, part->offset, part->bytes, part->size);
    }
}

struct rescue *rescue_describe(const struct buffer *buffer, const char *path, const char *reason,
                               uid_t user)
{
    struct rescue *rescue = rescue_begin(path, buffer->size, reason, user);
    if (buffer->content != NULL) {
        content_local_visit(buffer->content, add_part, rescue);
    } else if (buffer->size > 0) {
        rescue_add(rescue, 0, buffer->bytes, buffer->size);
    }
    return rescue;
}

void rescue_buffer(const struct buffer *buffer, const char *path, const char *reason, uid_t user)
{
    rescue_end(rescue_describe(buffer, path, reason, user));
}
