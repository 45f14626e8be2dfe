/* fuse/sys/rescuer.h and the slots of fuse/sys/spill.h, in memory. A checker can deny room. */
#include "sim/mount/machine_rescue.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "fuse/sys/rescuer.h"
#include "fuse/sys/spill.h"

/* --- spill.h */

struct spill_slot {
    unsigned references;
    size_t size;
    uint8_t bytes[];
};

struct spill_slot *spill_put(const void *bytes, size_t size)
{
    struct spill_slot *slot = mem_alloc(sizeof *slot + size);
    *slot = (struct spill_slot){ .references = 1, .size = size };
    memcpy(slot->bytes, bytes, size);
    return slot;
}

bool spill_get(const struct spill_slot *slot, void *out, size_t size)
{
    CHECK(size <= slot->size);
    memcpy(out, slot->bytes, size);
    return true;
}

struct spill_slot *spill_ref(struct spill_slot *slot)
{
    slot->references++;
    return slot;
}

void spill_unref(struct spill_slot *slot)
{
    if (--slot->references == 0) {
        mem_free(slot);
    }
}

/* --- rescuer.h */

struct rescue {
    struct machine_saved saved;
    struct ranges ranges;
};

void (*machine_on_rescue)(const struct machine *machine, const struct machine_saved *saved);

bool rescue_is_congested(uid_t user)
{
    return (machine_current()->waiting_users >> user) & 1;
}

struct rescue *rescue_begin(const char *path, uint64_t size, const char *reason, uid_t user)
{
    struct machine *machine = machine_current();
    machine->saved_count++;
    machine->waiting_users |= (uint32_t)machine->is_rescue_full << user;
    struct rescue *rescue = MEM_NEW(struct rescue);
    rescue->saved = (struct machine_saved){ .path = mem_strdup(path),
                                            .reason = mem_strdup(reason),
                                            .size = size,
                                            .bytes = mem_zalloc(size + 1) };
    return rescue;
}

void rescue_add(struct rescue *rescue, uint64_t offset, const void *bytes, size_t size)
{
    CHECK(offset + size <= rescue->saved.size);
    if (bytes != NULL) {
        memcpy(rescue->saved.bytes + offset, bytes, size);
    }
    ranges_add(&rescue->ranges, offset, offset + size);
}

void rescue_add_slot(struct rescue *rescue, uint64_t offset, struct spill_slot *slot, size_t size)
{
    CHECK(size <= slot->size);
    rescue_add(rescue, offset, slot->bytes, size);
}

void rescue_end(struct rescue *rescue)
{
    const struct machine *machine = machine_current();
    struct machine_saved *saved = &rescue->saved;
    saved->ranges = rescue->ranges.items;
    saved->range_count = rescue->ranges.count;
    saved->is_whole = saved->size == 0 || (saved->range_count == 1 && saved->ranges[0].start == 0 &&
                                           saved->ranges[0].end == saved->size);
    LOG_INFO(machine->logger, "%s logs: changes saved path=%s reason=%s", machine->name,
             saved->path, saved->reason);
    if (machine_on_rescue != NULL) {
        machine_on_rescue(machine, saved);
    }
    ranges_clear(&rescue->ranges);
    mem_free(saved->path);
    mem_free(saved->reason);
    mem_free(saved->bytes);
    mem_free(rescue);
}

enum rescue_progress rescue_progress(void)
{
    return machine_current()->waiting_users != 0 ? RESCUE_STUCK : RESCUE_DONE;
}

const char *rescue_path(void)
{
    return "/rescue";
}

/* Nobody removes a saved file here. */
struct rescue_receipt {
    bool is_withdrawn;
};

struct rescue_receipt *rescue_receipt_new(struct rescue *rescue)
{
    return mem_zalloc(sizeof(struct rescue_receipt));
}

bool rescue_receipt_is_valid(const struct rescue_receipt *receipt)
{
    return !receipt->is_withdrawn;
}

void rescue_withdraw(struct rescue_receipt *receipt)
{
    receipt->is_withdrawn = true;
}

void rescue_receipt_free(struct rescue_receipt *receipt)
{
    mem_free(receipt);
}
