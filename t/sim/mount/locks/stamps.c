/* The model of what became of each write.
 *
 * A stamp is found again by its number: in what a job reads, in each version that the nodes store,
 * and in each file that a mount saves. Stamps that were written under locks have an order, that of
 * the grants. A cell must never go back in that order.
 *
 * Only a later change on the same mount *replaces* a stamp that was never stored. A conflict with
 * another host is no excuse, because the mount must then save the file. */
#include "sim/mount/locks/site.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"

#define STAMP_PREFIX "stamp "

enum { STORED_WITHIN_US = 32 * SECOND_US }; /* without a fault */

static struct site *site_of(const struct handle *handle)
{
    return handle->life->host->site;
}

static const char *host_name(const struct stamp *stamp)
{
    return stamp->handle->life->host->machine->name;
}

#define FOR_STAMPS(each, file)                                                                     \
    for (struct stamp * (each) = container_of((file)->stamps.next, struct stamp, in_file);         \
         &(each)->in_file != &(file)->stamps;                                                      \
         (each) = container_of((each)->in_file.next, struct stamp, in_file))

/* The stamp at an index of a file's bytes, or NULL. */
static struct stamp *stamp_at(const struct site *site, struct span bytes, size_t index)
{
    size_t digits = sizeof STAMP_PREFIX - 1, number = 0;
    if ((index + 1) * STAMP_BYTES > bytes.size) {
        return NULL;
    }
    const uint8_t *text = bytes.data + index * STAMP_BYTES;
    for (size_t i = digits; i < STAMP_BYTES - 1; i++) {
        number = number * 10 + (size_t)(text[i] - '0');
    }
    bool is_stamp = memcmp(text, STAMP_PREFIX, digits) == 0 && number < site->stamps.count;
    return is_stamp ? site->stamps.items[number] : NULL;
}

struct site_file *stamps_new_file(struct site *site, enum file_kind kind, struct area *area,
                                  const char *name)
{
    struct site_file *file = site_alloc(site, sizeof *file);
    *file = (struct site_file){ .kind = kind, .area = area };
    snprintf(file->path, sizeof file->path, "/%s", name);
    list_init(&file->stamps);
    list_append(&site->files, &file->link);
    return file;
}

/* --- What programs do */

struct stamp *stamps_begin_write(struct handle *handle, struct owner *guard, uint32_t cell,
                                 char bytes[STAMP_BYTES])
{
    struct site *site = site_of(handle);
    struct site_file *file = handle->file;
    struct stamp *stamp = site_alloc(site, sizeof *stamp);
    *stamp = (struct stamp){ .number = (uint32_t)site->stamps.count,
                             .cell = cell,
                             .handle = handle,
                             .order = site->stamps.count,
                             .is_disowned = handle->is_temporary };
    if (guard) {
        const struct hold *hold = &guard->cells[cell];
        stamp->owner = guard;
        stamp->order |= (uint64_t)hold->turn << 32;
        stamp->held_us = hold->asked_us < hold->since_us ? hold->asked_us : hold->since_us;
        stamp->succeeded_time = hold->succeeded_time;
    }
    char text[2 * STAMP_BYTES];
    CHECK(snprintf(text, sizeof text, STAMP_PREFIX "%09u\n", stamp->number) == STAMP_BYTES);
    memcpy(bytes, text, STAMP_BYTES);
    pointers_add(&site->stamps, stamp);
    list_append(&file->stamps, &stamp->in_file);
    file->stamp_count++;
    handle->stamp_count++;
    handle->last = stamp;
    return stamp;
}

void stamps_end_write(struct stamp *stamp, bool is_accepted)
{
    const struct handle *handle = stamp->handle;
    struct site *site = site_of(handle);
    if (is_accepted) {
        stamp->accepted_us = site_now_us(site);
        list_append(&site->pending, &stamp->in_pending);
    }
    if (handle->file->kind == FILE_CELLS && !handle->is_temporary) {
        FOR_STAMPS(other, handle->file)
        {
            other->is_replaced |= other != stamp && other->cell == stamp->cell &&
                                  other->handle->life == handle->life &&
                                  !other->handle->is_temporary;
        }
    }
}

void stamps_note_over_quota(const struct handle *handle)
{
    FOR_STAMPS(stamp, handle->file)
    {
        stamp->is_over_quota |= stamp->handle == handle;
    }
}

void stamps_note_replacement(const struct handle *handle, const struct owner *guard)
{
    struct site_file *file = handle->file;
    FOR_STAMPS(stamp, file)
    {
        stamp->is_replaced |= (stamp->handle != handle || handle->stamp_count == 0) &&
                              stamp->handle->life == handle->life && !stamp->handle->is_temporary;
    }
    if (guard) {
        uint64_t order = (uint64_t)guard->cells[0].turn << 32 | site_of(handle)->stamps.count;
        file->truncated_order = order > file->truncated_order ? order : file->truncated_order;
    }
}

void stamps_note_sync(const struct handle *handle)
{
    FOR_STAMPS(stamp, handle->file)
    {
        stamp->is_synced |= stamp->handle == handle && stamp->accepted_us != 0;
    }
}

void stamps_note_rename(const struct handle *temporary)
{
    FOR_STAMPS(stamp, temporary->file)
    {
        stamp->is_disowned &= stamp->handle != temporary;
    }
}

void stamps_note_discard(const struct handle *temporary)
{
    FOR_STAMPS(stamp, temporary->file)
    {
        stamp->is_replaced |= stamp->handle == temporary;
    }
}

void stamps_disown(const struct handle *handle, const struct owner *owner, bool is_sole_close)
{
    FOR_STAMPS(stamp, handle->file)
    {
        if (stamp->owner == owner && stamp->published_us == 0 && !stamp->is_disowned) {
            stamp->is_disowned = true;
            stamp->is_closed_with_lock = is_sole_close && stamp->handle == handle;
        }
    }
}

static void note_successor(struct site_file *file, const struct owner *owner, uint32_t cell)
{
    uint64_t time = 0;
    FOR_STAMPS(stamp, file)
    {
        if (stamp->published_us == 0 && stamp->succeeded_time == 0 && stamp->cell == cell &&
            stamp->owner && stamp->owner->life != owner->life) {
            time = time != 0 ? time : site_nodes_time(site_of(stamp->handle));
            stamp->succeeded_time = time;
        }
    }
}

void stamps_note_grant(const struct owner *owner, uint32_t cell)
{
    note_successor(owner->area->data, owner, cell);
    if (owner->area->log) {
        note_successor(owner->area->log, owner, cell);
    }
}

/* --- What a holder reads */

/* The rule by which a holder must see the stamp or a later one, or RULE_COUNT. */
static enum site_rule rule_for_reader(const struct stamp *stamp, const struct hold *hold)
{
    const struct life *life = stamp->handle->life;
    if (stamp->published_us != 0 && stamp->published_us < hold->asked_us) {
        return RULE_STALE;
    }
    bool is_excused = stamp->accepted_us == 0 || stamp->is_disowned || stamp->is_saved ||
                      stamp->is_over_quota || life_has_ended(life) ||
                      (stamp->owner && host_may_have_lost(life->host, stamp->held_us));
    return is_excused ? RULE_COUNT : RULE_HANDOVER;
}

static void fail_read(const struct stamp *missed, const struct owner *guard, enum site_rule rule)
{
    site_fail(site_of(missed->handle), rule,
              "pid %d on %s holds the lock, but %s lacks stamp %u of %s", guard->pid,
              guard->life->host->machine->name, missed->handle->file->path, missed->number,
              host_name(missed));
}

static bool can_rely_on(const struct owner *guard, uint32_t cell)
{
    const struct hold *hold = &guard->cells[cell];
    const struct host *host = guard->life->host;
    return hold->must != LEVEL_NONE && !hold->is_lost && !life_has_ended(guard->life) &&
           !host_may_have_lost(host, hold->since_us) &&
           (site_checks(host->site, RULE_EARLY) || !host_may_have_given_up(host, hold->since_us)) &&
           (site_checks(host->site, RULE_GRANT) || !host_may_have_given_up(host, hold->asked_us));
}

static void check_cells(const struct site_file *file, const struct owner *guard, struct span bytes)
{
    uint64_t seen[LOCK_CELLS];
    for (uint32_t cell = 0; cell < LOCK_CELLS; cell++) {
        const struct stamp *found = stamp_at(guard->life->host->site, bytes, cell);
        seen[cell] = !can_rely_on(guard, cell) ? UINT64_MAX
                     : found                   ? found->order
                                               : file->truncated_order;
    }
    FOR_STAMPS(stamp, file)
    {
        enum site_rule rule = stamp->order > seen[stamp->cell]
                                  ? rule_for_reader(stamp, &guard->cells[stamp->cell])
                                  : RULE_COUNT;
        if (rule != RULE_COUNT) {
            fail_read(stamp, guard, rule);
        }
    }
}

static void check_lines(const struct site_file *file, const struct owner *guard, struct span bytes)
{
    struct site *site = guard->life->host->site;
    bool *is_there = mem_zalloc(site->stamps.count + 1);
    for (size_t i = 0; i < bytes.size / STAMP_BYTES; i++) {
        const struct stamp *line = stamp_at(site, bytes, i);
        is_there[line ? line->number : site->stamps.count] = true;
    }
    FOR_STAMPS(stamp, file)
    {
        enum site_rule rule =
            is_there[stamp->number] ? RULE_COUNT : rule_for_reader(stamp, &guard->cells[0]);
        if (rule != RULE_COUNT) {
            fail_read(stamp, guard, rule);
        }
    }
    mem_free(is_there);
}

/* Whether the bytes are all that one job wrote to its temporary file. */
static bool is_whole(const struct site *site, struct span bytes)
{
    const struct stamp *first = stamp_at(site, bytes, 0);
    bool is_all = first && bytes.size == (size_t)first->handle->stamp_count * STAMP_BYTES;
    for (uint32_t i = 0; is_all && i < first->handle->stamp_count; i++) {
        const struct stamp *stamp = stamp_at(site, bytes, i);
        is_all = stamp && stamp->handle == first->handle && stamp->cell == i;
    }
    return is_all;
}

void stamps_check_read(const struct handle *handle, const struct owner *guard, struct span bytes)
{
    const struct site_file *file = handle->file;
    if (file->kind == FILE_REPORT && !is_whole(site_of(handle), bytes)) {
        site_fail(site_of(handle), RULE_WHOLE, "a reader on %s got %zu bytes of %s",
                  handle->life->host->machine->name, bytes.size, file->path);
    }
    if (!guard || !file->area || file->area->data->is_spoiled) {
        return;
    }
    if (file->kind == FILE_CELLS) {
        check_cells(file, guard, bytes);
    } else if (can_rely_on(guard, 0)) {
        check_lines(file, guard, bytes);
    }
}

/* --- What the nodes store */

static void fail_overwrite(struct site_file *file, const struct stamp *stamp,
                           const struct stamp *later)
{
    size_t host = host_number(stamp->handle->life->host);
    bool is_rewrite = stamp->is_closed_with_lock && file->open_counts[host] == 0 &&
                      file->last_closed[host] == stamp->handle && stamp->handle->has_truncated &&
                      !host_may_have_given_up(stamp->handle->life->host, stamp->held_us);
    site_fail(site_of(stamp->handle), is_rewrite ? RULE_REWRITE : RULE_OVERWRITE,
              "stamp %u of %s was stored in %s over the later stamp %u of %s", stamp->number,
              host_name(stamp), file->path, later->number, host_name(later));
    file->is_spoiled = true;
}

/* With locks on the whole file, a holder's change must not even be merged with a later one's. */
static void check_stored_cell(struct site_file *file, const struct stamp *stamp)
{
    const struct stamp *before = file->stored[stamp->cell], *newest = file->newest;
    if (!before || before == stamp) {
        return;
    }
    if (file->area ? stamp->order < before->order : stamp->published_us != 0) {
        fail_overwrite(file, stamp, before);
    } else if (file->area && file->area->kind != AREA_RANGES && stamp->published_us == 0 &&
               stamp->order < newest->order && stamp->handle->life != newest->handle->life) {
        fail_overwrite(file, stamp, newest);
    }
}

static void check_stored_log(struct site *site, struct site_file *file, struct span bytes)
{
    uint32_t count = (uint32_t)(bytes.size / STAMP_BYTES);
    bool is_extended = count >= file->stored_lines && bytes.size % STAMP_BYTES == 0;
    for (uint32_t i = 0; is_extended && i < count; i++) {
        struct stamp *line = stamp_at(site, bytes, i);
        if (line && i >= file->stored_lines && line->line == 0) {
            line->line = i + 1;
        }
        is_extended = line && line->line == i + 1;
    }
    if (!is_extended) {
        site_fail(site, RULE_APPENDS, "a version of %s drops, moves or repeats a line", file->path);
    }
    file->stored_lines = count;
}

static void publish(struct site_file *file, struct stamp *stamp, const struct ledger_change *change)
{
    struct site *site = site_of(stamp->handle);
    if (stamp->published_us == 0 && stamp->succeeded_time != 0 && file->area &&
        change->commit.time > stamp->succeeded_time) {
        if (!stamp->is_disowned || host_may_have_lost(stamp->handle->life->host, stamp->held_us)) {
            site_fail(site, RULE_LATE,
                      "stamp %u of %s was stored in %s after another mount got the lock",
                      stamp->number, host_name(stamp), file->path);
        }
    }
    stamp->published_us = stamp->published_us != 0 ? stamp->published_us : site_now_us(site);
    if (file->kind == FILE_CELLS) {
        file->stored[stamp->cell] = stamp;
        file->newest = !file->newest || stamp->order > file->newest->order ? stamp : file->newest;
    }
}

static struct site_file *find_file(const struct site *site, struct span key)
{
    size_t skipped = strlen(site->run->prefix);
    LIST_FOR(link, &site->files)
    {
        struct site_file *file = container_of(link, struct site_file, link);
        if (key.size == skipped + strlen(file->path + 1) &&
            memcmp(key.data + skipped, file->path + 1, key.size - skipped) == 0) {
            return file;
        }
    }
    return NULL;
}

void stamps_note_stored(struct site *site, const struct ledger_change *change)
{
    struct site_file *file = change->version != 0 ? find_file(site, change->key->name) : NULL;
    struct span bytes = change->value;
    size_t count = bytes.size / STAMP_BYTES;
    const struct stamp *first = stamp_at(site, bytes, 0);
    LOG_DEBUG(&site->run->world->logger, "checker: %s %s version=%lu bytes=%zu first=%d",
              change->version != 0 ? "stored" : "deleted", ledger_name(change->key->name),
              change->version, bytes.size, first ? (int)first->number : -1);
    bool is_renamed = first && first->handle->is_temporary && first->published_us == 0;
    if (file && (file->kind == FILE_REPORT || is_renamed) && !is_whole(site, bytes)) {
        site_fail(site, RULE_WHOLE, "a rename published %zu bytes as %s", bytes.size, file->path);
    }
    if (file && file->kind == FILE_LOG) {
        check_stored_log(site, file, bytes);
    }
    for (size_t i = 0; file && file->kind == FILE_CELLS && i < count; i++) {
        const struct stamp *stamp = stamp_at(site, bytes, i);
        if (stamp) {
            check_stored_cell(file, stamp);
        }
    }
    for (size_t i = 0; i < count; i++) {
        struct stamp *stamp = stamp_at(site, bytes, i);
        if (stamp) {
            stamp->is_stored = true;
        }
        if (stamp && file && stamp->handle->file == file) {
            publish(file, stamp, change);
        }
    }
}

/* --- What must not be lost */

void stamps_note_saved(struct site *site, struct span bytes)
{
    for (size_t i = 0; i < bytes.size / STAMP_BYTES; i++) {
        struct stamp *stamp = stamp_at(site, bytes, i);
        if (stamp) {
            stamp->is_saved = true;
        }
    }
}

bool stamps_check_pending(struct site *site)
{
    uint64_t now_us = site_now_us(site);
    bool is_waiting = false;
    LIST_FOR_SAFE(link, &site->pending)
    {
        struct stamp *stamp = container_of(link, struct stamp, in_pending);
        const struct handle *handle = stamp->handle;
        enum site_rule rule = handle->descriptors > 0 ? RULE_AGE : RULE_KEPT;
        uint64_t from_us =
            stamp->accepted_us > site->quiet_us ? stamp->accepted_us : site->quiet_us;
        if (stamp->is_stored || stamp->is_saved || stamp->is_replaced || stamp->is_over_quota ||
            life_has_ended(handle->life)) {
            list_remove(link);
        } else if (now_us > from_us + STORED_WITHIN_US) {
            site_fail(site, rule,
                      "stamp %u, written to %s%s on %s at %.6f, is neither stored nor saved",
                      stamp->number, handle->is_temporary ? "a temporary file for " : "",
                      handle->file->path, host_name(stamp), (double)stamp->accepted_us / 1e6);
            list_remove(link);
        } else {
            is_waiting |= site_checks(site, rule);
        }
    }
    return is_waiting;
}

void stamps_check_synced(struct site *site)
{
    for (size_t i = 0; i < site->stamps.count; i++) {
        const struct stamp *stamp = site->stamps.items[i];
        if (stamp->is_synced && !stamp->is_stored && !stamp->is_replaced) {
            site_fail(site, RULE_SYNCED,
                      "fsync on %s succeeded, but stamp %u of %s was never stored",
                      host_name(stamp), stamp->number, stamp->handle->file->path);
        }
    }
}
