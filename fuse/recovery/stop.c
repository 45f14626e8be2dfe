/* A loss *stops* the mount until its owner accepts it (K9 of keeper/README.md).
 *
 * In `ssh host 'job >>log' && ssh host rm src`, nothing connects the two sessions, and the second
 * looks like a restarted service. So a stopped mount refuses the changes of everybody (filter.c).
 *
 * Nobody can open a lost file either, and a listing of its directory ends with an error. It may lack
 * the file, or show a size and a time for which tar and rsync do not open it.
 *
 * Stops are numbered, and a file is lost only during the stop that its records name. The records stay
 * afterwards, so that the file's other old descriptors do not count it again. */
#include "recovery_private.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "fuse/sys/host.h"

enum { LOG_EVERY_US = 10 * 1000 * 1000 };

/* It is known by hashes of paths too, because the cluster may never have had it. */
struct lost_file {
    uint64_t id, name, directory;
};

/* LEDGER_LOST. Each member of a struct lost_file is the key of one, unless it is 0. */
struct lost_record {
    uint64_t stop, worker;
};

bool stop_is_on(const struct mount *mount)
{
    return ledger_totals(mount->ledger)->is_stopped;
}

void stop_remind(struct mount *mount)
{
    struct recovery *self = mount->recovery;
    if (stop_is_on(mount) && clock_now_us() >= self->quiet_us) {
        self->quiet_us = clock_now_us() + LOG_EVERY_US;
        host_log(LOG_ERR,
                 "a crash has stopped the mount, because it hit %s advice=\"end the scripts that "
                 "must not go on, and run: cairn mount --accept-losses %s\"",
                 ledger_totals(mount->ledger)->first_hit, self->mountpoint);
    }
}

uint64_t stop_last_crash(const struct mount *mount)
{
    return ledger_totals(mount->ledger)->recoveries;
}

void stop_begin(struct mount *mount, pid_t hit)
{
    struct ledger_totals *totals = ledger_totals(mount->ledger);
    if (!totals->is_stopped) {
        process_describe(hit, totals->first_hit);
        totals->stops++;
        totals->is_stopped = true;
        fence_lose_writing_commands(mount);
        runs_note_stop(&mount->runs);
        mount->recovery->quiet_us = 0;
        stop_remind(mount);
    }
}

void stop_note_loss(struct mount *mount, uint64_t crash, pid_t hit)
{
    const struct ledger_totals *totals = ledger_totals(mount->ledger);
    CHECK(crash > 0 && crash <= totals->recoveries);
    if (crash > totals->accepted_crashes) {
        stop_begin(mount, hit);
    }
}

void recovery_accept(struct mount *mount, pid_t thread)
{
    struct ledger_totals *totals = ledger_totals(mount->ledger);
    if (totals->accepted_crashes < totals->recoveries || totals->is_stopped) {
        char who[PROCESS_TEXT_BYTES];
        process_describe(thread, who);
        host_log(LOG_INFO, "the losses are accepted %s", who);
        totals->accepted_crashes = totals->recoveries;
    }
    totals->is_stopped = false;
}

/* --- Lost files */

static uint64_t hash_directory(const struct inode *directory)
{
    return hash_bytes(directory->path, directory->path_size) | 1;
}

static struct lost_file identify(const struct inode *inode, bool has_name)
{
    if (!has_name) {
        return (struct lost_file){ .name = hash_bytes(&inode->number, sizeof inode->number) | 1 };
    }
    uint64_t directory = hash_directory(inode->parent);
    return (struct lost_file){ .id = inode->id,
                               .name = hash_key(directory, span_of_string(inode->name)) | 1,
                               .directory = directory };
}

static bool is_lost(const struct mount *mount, uint64_t key)
{
    const struct lost_record *record =
        key != 0 && stop_is_on(mount) ? ledger_find(mount->ledger, LEDGER_LOST, key) : NULL;
    return record != NULL && record->stop == ledger_totals(mount->ledger)->stops;
}

void stop_add_file(struct mount *mount, const struct inode *inode, bool has_name)
{
    struct lost_file file = identify(inode, has_name);
    const struct ledger_totals *totals = ledger_totals(mount->ledger);
    const struct lost_record *known = ledger_find(mount->ledger, LEDGER_LOST, file.name);
    struct lost_record record = { totals->stops, totals->recoveries };
    if (known == NULL || (known->worker != record.worker && !is_lost(mount, file.name))) {
        char *path = knode_find_path(mount, inode);
        recovery_note_loss(mount, path);
        mem_free(path);
    }
    const uint64_t keys[] = { file.name, file.id, file.directory };
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        if (keys[i] != 0) {
            ledger_put(mount->ledger, LEDGER_LOST, keys[i], &record, sizeof record);
        }
    }
}

bool stop_hides(const struct mount *mount, const struct inode *inode)
{
    if (inode->is_directory) {
        return is_lost(mount, hash_directory(inode));
    }
    return is_lost(mount, inode->id) || is_lost(mount, identify(inode, true).name);
}
