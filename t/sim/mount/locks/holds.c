/* The model of who holds which lock.
 *
 * A call takes effect at some moment between its start and its return, so each hold has two levels.
 * `must` rises when a call returns and falls when one begins: two such levels must never conflict.
 * `may` falls only when a call has returned: a refusal needs such a level, or a call in progress.
 *
 * The mounts are not asked whether they have lost a lock. A hold counts as lost once another owner
 * finds it gone, and that is a violation unless its host has been in trouble for long enough. */
#include "sim/mount/locks/site.h"

#include <errno.h>

enum {
    DEAD_US = 15 * SECOND_US,     /* until a dead mount's locks are free */
    HANDOVER_US = 20 * SECOND_US, /* primaries return to a node, and start counting again */
    BLOCKED_US = 4 * SECOND_US,   /* a call that waited so long was refused */
    NOTICED_US = SECOND_US,       /* until all mounts know of a waiter */
    OVERTAKEN_MAX = 12,
};

static struct site *site_of(const struct owner *owner)
{
    return owner->life->host->site;
}

static const char *host_name(const struct owner *owner)
{
    return owner->life->host->machine->name;
}

static bool conflicts(enum level a, enum level b)
{
    return a != LEVEL_NONE && b != LEVEL_NONE && (a == LEVEL_EXCLUSIVE || b == LEVEL_EXCLUSIVE);
}

static bool covers(const struct ask *ask, uint32_t cell)
{
    return ask->first <= cell && cell <= ask->last;
}

/* With SQLite's first lock, a mount may store the next one too. */
static bool anticipates(const struct ask *ask, uint32_t cell)
{
    return ask->owner->area->has_sqlite_bytes && ask->level == LEVEL_SHARED &&
           ask->last == PENDING && cell >= FIRST_PAGE;
}

struct owner *holds_new_owner(struct area *area, struct life *life, pid_t pid)
{
    struct owner *owner = site_alloc(life->host->site, sizeof *owner);
    *owner = (struct owner){ .area = area, .life = life, .pid = pid };
    list_append(&area->owners, &owner->link);
    return owner;
}

static void set_may(struct owner *owner, uint32_t cell, enum level level)
{
    struct hold *hold = &owner->cells[cell];
    if (level < hold->may && !life_has_ended(owner->life)) {
        owner->area->ended_us[cell][hold->may] = site_now_us(site_of(owner));
    }
    hold->may = level;
}

void holds_drop_owner(struct owner *owner)
{
    for (uint32_t cell = 0; cell < LOCK_CELLS; cell++) {
        set_may(owner, cell, LEVEL_NONE);
    }
    list_remove(&owner->link);
}

/* --- Two holders */

/* The cluster has ignored a hold that its program relies on. Returns false if the fault is rather
 * the newcomer's, whose call has outlasted its own mount's session. */
static bool judge_loss(struct owner *owner, uint32_t cell, const struct ask *ask, bool is_grant)
{
    struct site *site = site_of(owner);
    struct area *area = owner->area;
    struct hold *hold = &owner->cells[cell];
    const struct host *host = owner->life->host;
    bool is_doubtful = is_grant && host_may_have_given_up(ask->owner->life->host, ask->began_us);
    bool has_excuse = host_may_have_given_up(host, hold->asked_us) ||
                      host_may_have_given_up(host, hold->since_us);
    enum site_rule rule = !has_excuse && !is_doubtful
                              ? (area->kind == AREA_REMOVED ? RULE_REMOVED : RULE_HOLDERS)
                          : host_may_have_given_up(host, hold->since_us) ? RULE_EARLY
                                                                         : RULE_GRANT;
    if (!host_may_have_lost(host, hold->since_us)) {
        site_fail(site, rule, "pid %d on %s %s cell %u of %s, which pid %d on %s holds since %.6f",
                  ask->owner->pid, host_name(ask->owner), is_grant ? "got" : "found no lock on",
                  cell, area->lock->path, owner->pid, host_name(owner),
                  (double)hold->since_us / 1e6);
    }
    if (!has_excuse && is_doubtful) {
        return false;
    }
    /* Without the rule, either may be the one whose lock is void. */
    bool is_ambiguous = is_doubtful && !site_checks(site, RULE_GRANT);
    hold->is_lost = has_excuse && !is_ambiguous;
    if (!hold->is_lost) {
        hold->must = LEVEL_NONE;
        area->data->is_spoiled = true;
    }
    LOG_INFO(&site->run->world->logger, "checker: pid %d on %s has lost cell %u of %s", owner->pid,
             host_name(owner), cell, area->lock->path);
    return true;
}

/* Returns false if the grant is void. */
static bool check_rivals(const struct ask *ask, uint32_t cell, enum level level, bool is_grant)
{
    bool is_valid = true;
    LIST_FOR(link, &ask->owner->area->owners)
    {
        struct owner *other = container_of(link, struct owner, link);
        struct hold *hold = &other->cells[cell];
        if (other == ask->owner || !conflicts(hold->must, level) || life_has_ended(other->life) ||
            (!is_grant && hold->raised_us >= ask->began_us)) {
            continue;
        }
        if (!hold->is_lost) {
            is_valid &= judge_loss(other, cell, ask, is_grant);
        }
        if (hold->is_lost && is_grant && hold->succeeded_time == 0) {
            hold->succeeded_time = site_nodes_time(site_of(other));
        }
    }
    return is_valid;
}

void holds_note_former_write(const struct owner *owner, uint32_t cell, const struct handle *handle)
{
    site_fail(site_of(owner), handle == owner->cells[cell].handle ? RULE_DESCRIPTOR : RULE_FENCE,
              "a write to %s succeeded after pid %d on %s had lost cell %u of %s",
              handle->file->path, owner->pid, host_name(owner), cell, owner->area->lock->path);
}

/* --- Refusals */

static bool may_be_held(const struct ask *ask, uint32_t cell)
{
    const struct area *area = ask->owner->area;
    bool is_held = false;
    for (enum level level = LEVEL_SHARED; level < LEVELS; level++) {
        is_held |= conflicts(level, ask->level) && area->ended_us[cell][level] >= ask->settled_us;
    }
    LIST_FOR(link, &area->owners)
    {
        const struct owner *other = container_of(link, struct owner, link);
        is_held |= other != ask->owner && !life_has_ended(other->life) &&
                   conflicts(other->cells[cell].may, ask->level);
    }
    LIST_FOR(link, &area->asks)
    {
        const struct ask *other = container_of(link, struct ask, link);
        is_held |= other->owner != ask->owner &&
                   (covers(other, cell) || anticipates(other, cell)) &&
                   conflicts(other->level, ask->level);
    }
    return is_held;
}

static void check_refusal(const struct ask *ask)
{
    struct site *site = site_of(ask->owner);
    const struct area *area = ask->owner->area;
    for (uint32_t cell = ask->first; cell <= ask->last; cell++) {
        if (may_be_held(ask, cell)) {
            return;
        }
    }
    uint64_t from_us = site->died_us;
    if (from_us != 0 && site->nodes_quiet_us != 0 && site->nodes_quiet_us + HANDOVER_US > from_us) {
        from_us = site->nodes_quiet_us + HANDOVER_US;
    }
    if (area->kind != AREA_REMOVED && (from_us == 0 || ask->began_us > from_us + DEAD_US)) {
        site_fail(site, from_us != 0 ? RULE_DEAD : RULE_LEFTOVER,
                  "pid %d on %s was refused cells %u to %u of %s, which no living process holds",
                  ask->owner->pid, host_name(ask->owner), ask->first, ask->last, area->lock->path);
    }
}

/* Only blocking calls yield to a waiter, and only if it could be granted. That is certain when they
 * get the whole lock exclusively. */
static void check_fairness(const struct ask *ask)
{
    struct site *site = site_of(ask->owner);
    struct area *area = ask->owner->area;
    if (!ask->waits || ask->level != LEVEL_EXCLUSIVE || area->kind == AREA_RANGES ||
        area->kind == AREA_REMOVED || ask->began_us < site->quiet_us + NOTICED_US) {
        return;
    }
    LIST_FOR(link, &area->asks)
    {
        struct ask *other = container_of(link, struct ask, link);
        if (other->waits && other->began_us + NOTICED_US < ask->began_us &&
            ++other->overtaken == OVERTAKEN_MAX) {
            site_fail(site, RULE_FAIR, "%d later calls got %s before pid %d on %s", OVERTAKEN_MAX,
                      area->lock->path, other->owner->pid, host_name(other->owner));
        }
    }
}

/* --- Calls */

void holds_begin_test(struct ask *ask, struct owner *owner)
{
    ask->owner = owner;
    ask->began_us = site_now_us(site_of(owner));
    ask->settled_us = site_of(owner)->settled_us;
}

void holds_end_test(const struct ask *ask, bool is_free)
{
    for (uint32_t cell = ask->first; is_free && cell <= ask->last; cell++) {
        check_rivals(ask, cell, ask->level, false);
    }
    if (!is_free) {
        check_refusal(ask);
    }
}

static void note_simultaneous(struct ask *ask, uint32_t cell, enum level level)
{
    ask->floors[cell] = level < ask->floors[cell] ? level : ask->floors[cell];
    ask->ceilings[cell] = level > ask->ceilings[cell] ? level : ask->ceilings[cell];
}

void holds_begin(struct ask *ask, struct owner *owner, const struct handle *handle)
{
    struct area *area = owner->area;
    holds_begin_test(ask, owner);
    ask->handle = handle;
    for (uint32_t cell = ask->first; cell <= ask->last; cell++) {
        struct hold *hold = &owner->cells[cell];
        /* flock gives up a shared lock before it asks for the exclusive one. */
        enum level kept = area->uses_flock && ask->level > hold->must ? LEVEL_NONE : ask->level;
        hold->must = kept < hold->must ? kept : hold->must;
        ask->floors[cell] = ask->ceilings[cell] = ask->level;
        LIST_FOR(link, &area->asks)
        {
            struct ask *other = container_of(link, struct ask, link);
            if (other->owner == owner && covers(other, cell)) {
                note_simultaneous(other, cell, ask->level);
                note_simultaneous(ask, cell, other->level);
            }
        }
    }
    list_append(&area->asks, &ask->link);
}

static void grant(const struct ask *ask, uint32_t cell)
{
    struct owner *owner = ask->owner;
    struct site *site = site_of(owner);
    struct hold *hold = &owner->cells[cell];
    enum level level = ask->floors[cell];
    bool is_valid = check_rivals(ask, cell, level, true);
    if (hold->must == LEVEL_NONE || hold->is_lost) {
        *hold = (struct hold){ .may = hold->may, .since_us = site_now_us(site) };
    }
    if (level > hold->must) {
        hold->must = level;
        hold->asked_us = ask->began_us;
        hold->raised_us = site_now_us(site);
        hold->turn = site->turn;
        hold->handle = ask->handle;
    }
    hold->is_lost = !is_valid;
    owner->area->data->is_spoiled |= !is_valid;
    stamps_note_grant(owner, cell);
}

void holds_end(struct ask *ask, int result)
{
    struct owner *owner = ask->owner;
    struct site *site = site_of(owner);
    list_remove(&ask->link);
    if (life_has_ended(owner->life)) {
        return;
    }
    if (result == -EAGAIN || (result == -EINTR && site_now_us(site) > ask->began_us + BLOCKED_US &&
                              ask->began_us > site->quiet_us)) {
        check_refusal(ask);
    }
    for (uint32_t cell = 0; cell < LOCK_CELLS; cell++) {
        if (result != -EAGAIN && anticipates(ask, cell)) {
            owner->area->ended_us[cell][LEVEL_SHARED] = site_now_us(site);
        }
    }
    site->turn++;
    for (uint32_t cell = ask->first; cell <= ask->last; cell++) {
        if (result == 0) {
            set_may(owner, cell, ask->ceilings[cell]);
        } else if (result != -EAGAIN) { /* it may have been granted and taken back */
            owner->area->ended_us[cell][ask->level] = site_now_us(site);
        }
        if (result == 0 && ask->floors[cell] != LEVEL_NONE) {
            grant(ask, cell);
        }
    }
    if (result == 0) {
        check_fairness(ask);
    }
}
