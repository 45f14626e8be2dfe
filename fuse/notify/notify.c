#include "notify_private.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "fuse/keeper/ledger.h"

static void find_prefix(const struct mapping *mapping, const char *directory,
                        struct mapping_target *out)
{
    int status = mapping_path_to_key(mapping, directory, strlen(directory), out);
    CHECK(status == 0);
    out->key_size = mapping_directory_prefix(out);
}

int notify_check(struct cairn *cairn, const struct mapping *mapping, const char *directory)
{
    struct mapping_target prefix;
    struct cairn_watch *watch;
    struct cairn_change ready;
    find_prefix(mapping, directory, &prefix);
    struct cairn_watch_options options = { .prefix = prefix.key,
                                           .prefix_size = prefix.key_size,
                                           .meta_only = true };
    int status = cairn_watch_open(cairn, &options, &watch);
    if (status == 0) {
        status = cairn_watch_next(watch, &ready, -1);
        cairn_watch_close(watch);
    }
    return status < 0 ? status : 0;
}

static void take_over(struct notify *notify)
{
    notify->delivery.stand_in = ledger_first_number(notify->ledger);
    notify->names.since = token_load(notify, &notify->names);
    notify->links.since = token_load(notify, &notify->links);
    notify->names.has_gap = notify->names.since == NULL;
    notify->links.has_gap = notify->links.since == NULL;
}

void notify_init(struct mount *mount, const char *directory, struct ledger *ledger)
{
    struct notify *notify = mem_zalloc(sizeof *notify);
    struct mapping_path *path = &notify->directory;
    path->size = strlen(directory);
    CHECK(path->size < sizeof path->text);
    memcpy(path->text, directory, path->size + 1);
    find_prefix(&mount->mapping, directory, &notify->prefix);
    notify->ledger = ledger;
    if (ledger != NULL && ledger_totals(ledger)->recoveries > 0) {
        take_over(notify);
    }
    notify->mount = mount;
    tree_init(&notify->tree);
    notify->tree.is_silent = true;
    notify->names.status = notify->links.status = CAIRN_BUSY;
    mount->notify = notify;
    mount->note_own = own_note;
    mount->begin_move = move_begin;
    mount->awaits_event = arrival_is_pending;
}

int notify_start_status(const struct mount *mount)
{
    const struct notify *notify = mount->notify;
    if (notify == NULL) {
        return 0;
    }
    bool awaits_links = notify->names.status == 0 && notify->links.status == CAIRN_BUSY;
    return awaits_links ? CAIRN_BUSY : notify->names.status;
}

void notify_tick(struct mount *mount)
{
    struct notify *notify = mount->notify;
    if (notify != NULL && !notify->is_stopped) {
        feed_tick(notify, &notify->names);
        feed_tick(notify, &notify->links);
        if (mount->notifier != NULL) {
            deliver_tick(notify);
        }
        feed_save(notify, &notify->names);
        feed_save(notify, &notify->links);
    }
}

static uint64_t sooner(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

int notify_timeout_ms(const struct mount *mount)
{
    const struct notify *notify = mount->notify;
    if (notify == NULL || notify->is_stopped) {
        return -1;
    }
    const struct delivery *delivery = &notify->delivery;
    bool has_work = delivery->name != NULL ? !delivery->is_waiting : notify->tree.queued_count > 0;
    uint64_t due_us = has_work && mount->notifier != NULL ? delivery->due_us : UINT64_MAX;
    if (notify->tree.queued_count < NOTIFY_QUEUED_MAX) {
        due_us = sooner(due_us, feed_due_us(notify, &notify->names));
        due_us = sooner(due_us, feed_due_us(notify, &notify->links));
    }
    uint64_t now_us = clock_now_us();
    return due_us == UINT64_MAX ? -1 : due_us <= now_us ? 0 : (int)((due_us - now_us) / 1000 + 1);
}

void notify_stop(struct mount *mount)
{
    if (mount->notify != NULL) {
        mount->notify->is_stopped = true;
    }
}
