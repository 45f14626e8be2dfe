/* The faults of a site, and the record from which the checker tells what they excuse.
 *
 * Most faults are *aimed*: they wait until some job begins a system call of a drawn kind, and strike
 * its host after it has sent a few more messages. Only so do they often fall between two steps of one call. */
#include "sim/mount/locks/site.h"

#include <string.h>

#include "base/check.h"
#include "client/core_private.h"
#include "proto/usage.pb-c.h"

enum fault {
    SHORT_CUT, /* a host's requests or replies are held up for about its timeout */
    LONG_CUT,  /* for about as long as its locks last, or longer */
    SHORT_STOP,
    LONG_STOP,
    KILL,
    BREAK,  /* its connections, with the replies that are under way */
    SLOW,   /* its links */
    CLOCK,  /* its wall clock jumps, and both clocks drift */
    OUTAGE, /* of all nodes */
    NODE,   /* one crashes or stops */
    QUOTA,
    FAULTS
};

enum {
    LONG_MIN_US = 8 * SECOND_US,
    LONG_MAX_US = 24 * SECOND_US,
    /* After a fault, a host needs as long again to reconnect, within these limits. */
    RECOVERY_MIN_US = 1200 * MS_US,
    RECOVERY_MAX_US = 5 * SECOND_US,
    ELECTION_US = 3 * SECOND_US,
    /* Rivals may end a session 12 s after its last heartbeat, which may be 2 s old. */
    LOSS_US = 9500 * MS_US,
    GIVE_UP_US = 5500 * MS_US, /* the same for a mount that gives up after 8 s */
    REST_US = 17 * SECOND_US,  /* in which nobody looks at a dead host's locks */
    QUOTA_LAG_US = 12 * SECOND_US,
    DRIFT_PPM = 20000,
    AIM_MAX_US = SECOND_US,     /* then another fault is drawn */
    SENDS_MAX_US = 300 * MS_US, /* then a fault strikes without its messages */
};

static uint64_t max_us(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static void schedule_in(struct site *site, struct schedule_event *event, uint64_t delay_us)
{
    schedule_add(&site->run->world->schedule, event, site_now_us(site) + delay_us);
}

/* --- The record */

static void note_noise(struct site *site, uint64_t for_us)
{
    site->quiet_us = max_us(site->quiet_us, site_now_us(site) + for_us);
}

bool host_is_troubled(const struct host *host)
{
    return host->trouble_count > 0 &&
           host->troubles[host->trouble_count - 1].recovered_us > site_now_us(host->site);
}

static void note_trouble(struct host *host, uint64_t for_us, bool is_own)
{
    uint64_t now_us = site_now_us(host->site);
    if (!host_is_troubled(host)) {
        CHECK(host->trouble_count < SITE_TROUBLES_MAX);
        host->troubles[host->trouble_count++] = (struct trouble){ .began_us = now_us };
    }
    struct trouble *trouble = &host->troubles[host->trouble_count - 1];
    trouble->is_own |= is_own;
    trouble->ended_us = max_us(trouble->ended_us, now_us + for_us);
    uint64_t recovery_us = max_us(trouble->ended_us - trouble->began_us, RECOVERY_MIN_US);
    trouble->recovered_us =
        trouble->ended_us + (recovery_us < RECOVERY_MAX_US ? recovery_us : RECOVERY_MAX_US);
    note_noise(host->site, trouble->recovered_us - now_us);
}

static bool has_trouble(const struct host *host, uint64_t since_us, uint64_t least_us,
                        bool must_be_own)
{
    uint64_t now_us = site_now_us(host->site);
    for (size_t i = host->trouble_count; i-- > 0 && host->troubles[i].ended_us > since_us;) {
        const struct trouble *trouble = &host->troubles[i];
        uint64_t until_us = trouble->recovered_us < now_us ? trouble->recovered_us : now_us;
        if (until_us >= trouble->began_us + least_us && (trouble->is_own || !must_be_own)) {
            return true;
        }
    }
    return false;
}

bool host_may_have_lost(const struct host *host, uint64_t since_us)
{
    return has_trouble(host, since_us, LOSS_US, true);
}

bool host_may_have_given_up(const struct host *host, uint64_t since_us)
{
    return has_trouble(host, since_us, GIVE_UP_US, false);
}

uint64_t host_trouble_end_us(const struct host *host)
{
    return host->trouble_count > 0 ? host->troubles[host->trouble_count - 1].ended_us : 0;
}

/* --- Faults of hosts */

static void set_blocked(const struct host *host, uint32_t node, uint64_t ways)
{
    struct network *network = &host->site->run->world->network;
    network_block(network, host->machine->caller.env->machine, node, ways & 1);
    network_block(network, node, host->machine->caller.env->machine, ways & 2);
}

static void set_distance(const struct host *host, uint32_t distance_us)
{
    struct world *world = host->site->run->world;
    uint32_t machine = host->machine->caller.env->machine;
    for (uint32_t node = 0; node < world->node_count; node++) {
        world->network.distance_us[machine][node] = distance_us;
        world->network.distance_us[node][machine] = distance_us;
    }
}

static void host_heal(struct schedule_event *event)
{
    struct host *host = container_of(event, struct host, heal);
    struct world *world = host->site->run->world;
    LOG_INFO(&world->logger, "world: the links of %s are healed", host->machine->name);
    for (uint32_t node = 0; node < world->node_count; node++) {
        set_blocked(host, node, 0);
    }
}

static void host_speed_up(struct schedule_event *event)
{
    struct host *host = container_of(event, struct host, speed_up);
    set_distance(host, host->distance_us);
}

static void host_remount(struct schedule_event *event)
{
    struct host *host = container_of(event, struct host, remount);
    machine_mount(host->machine);
    site_note_mount(host);
}

/* A request on a connection that has broken is certain not to arrive later. */
static void cut(struct host *host, uint64_t for_us, uint32_t one_node_percent)
{
    struct world *world = host->site->run->world;
    struct random *random = &host->site->run->nemesis;
    uint64_t ways = random_one_in(random, 4) ? 2 : random_between(random, 1, 3),
             only = random_below(random, world->node_count);
    bool is_from_all = !random_percent(random, one_node_percent),
         breaks = random_percent(random, 40);
    LOG_INFO(&world->logger, "world: %s is cut off from %s for %lu us, ways=%lu breaks=%d",
             host->machine->name, is_from_all ? "all" : world->nodes[only].name, for_us, ways,
             breaks);
    for (uint32_t node = 0; node < world->node_count; node++) {
        set_blocked(host, node, is_from_all || node == only ? ways : 0);
    }
    if (breaks) {
        machine_break_links(host->machine);
    }
    schedule_in(host->site, &host->heal, for_us);
    note_trouble(host, for_us, true);
}

static void stop(struct host *host, uint64_t for_us)
{
    LOG_INFO(&host->site->run->world->logger, "world: %s is stopped for %lu us",
             host->machine->name, for_us);
    env_sim_pause(host->machine->caller.env, site_now_us(host->site) + for_us);
    note_trouble(host, for_us, true);
}

static void kill_mount(struct host *host)
{
    struct site *site = host->site;
    struct random *random = &site->run->nemesis;
    uint64_t for_us = random_between(random, 100 * MS_US, 2 * SECOND_US);
    LOG_INFO(&site->run->world->logger, "world: %s is killed", host->machine->name);
    site->died_us = site_now_us(site);
    machine_kill(host->machine, random_one_in(random, 2) ? ENV_SIM_CRASH : ENV_SIM_POWER_LOSS);
    schedule_in(site, &host->remount, for_us);
    note_trouble(host, for_us, true);
    if (!random_one_in(random, 3)) {
        site->rest_until_us = site_now_us(site) + REST_US;
    }
}

/* Heartbeats still get through, so this excuses errors but no loss of locks. */
static void slow_down(struct host *host)
{
    struct site *site = host->site;
    struct random *random = &site->run->nemesis;
    uint64_t for_us = random_between(random, SECOND_US, 6 * SECOND_US);
    uint32_t distance_us = (uint32_t)random_between(random, 20 * MS_US, 120 * MS_US);
    LOG_INFO(&site->run->world->logger, "world: %s is %u us away for %lu us", host->machine->name,
             distance_us, for_us);
    set_distance(host, distance_us);
    schedule_in(site, &host->speed_up, for_us);
    note_noise(site, for_us + RECOVERY_MIN_US);
}

/* This excuses nothing. */
static void upset_clocks(const struct host *host)
{
    struct random *random = &host->site->run->nemesis;
    struct env_sim *env = host->machine->caller.env;
    LOG_INFO(&host->site->run->world->logger, "world: the clocks of %s go wrong",
             host->machine->name);
    env->wall_offset_us = (int64_t)random_below(random, 120ULL * SECOND_US) - 60LL * SECOND_US;
    env_sim_drift(env, (int64_t)random_below(random, 2ULL * DRIFT_PPM) - DRIFT_PPM);
}

/* --- Faults of nodes */

static void set_nodes_apart(struct world *world, bool are_apart)
{
    for (uint32_t from = 0; from < world->node_count; from++) {
        for (uint32_t to = 0; to < world->node_count; to++) {
            network_block(&world->network, from, to, are_apart && from != to);
        }
    }
}

static void nodes_rejoin(struct schedule_event *event)
{
    set_nodes_apart(container_of(event, struct site, rejoin)->run->world, false);
}

static void strike_nodes(struct site *site, bool strikes_all, uint64_t for_us)
{
    static const char *const ways[] = { "stop", "crash", "lose each other" };
    struct world *world = site->run->world;
    struct random *random = &site->run->nemesis;
    uint64_t way = random_below(random, strikes_all && world->node_count > 1 ? 3 : 2);
    uint64_t only = random_below(random, world->node_count);
    LOG_INFO(&world->logger, "world: %s will %s for %lu us",
             strikes_all ? "all nodes" : world->nodes[only].name, ways[way], for_us);
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct world_node *node = &world->nodes[i];
        if (way == 0 && (strikes_all || i == only)) {
            env_sim_pause(node->env, site_now_us(site) + for_us);
        } else if (way == 1 && (strikes_all || i == only)) {
            world_end_process(node, random_one_in(random, 2) ? ENV_SIM_CRASH : ENV_SIM_POWER_LOSS);
            world_boot_later(node, for_us);
        }
    }
    if (way == 2) {
        set_nodes_apart(world, true);
        schedule_in(site, &site->rejoin, for_us);
    }
    for (int i = 0; i < SITE_HOSTS; i++) {
        note_trouble(&site->hosts[i], for_us + ELECTION_US, false);
    }
    site->nodes_quiet_us = site_now_us(site) + for_us + ELECTION_US;
}

/* --- Quotas */

static void on_quota_set(void *arg, int status, const struct frame *frame)
{
    struct site *site = *(struct site **)arg;
    site->quota_status = status;
    fiber_wake(&site->run->actors[0].process.fiber, 0);
}

static void set_quota(struct site *site, uint64_t max_bytes)
{
    struct run *run = site->run;
    struct caller *caller = &run->world->workload.callers[1];
    Cairn__V1__UsageRequest request = CAIRN__V1__USAGE_REQUEST__INIT;
    Cairn__V1__QuotaRequest quota = CAIRN__V1__QUOTA_REQUEST__INIT;
    uint8_t packed[64];
    quota.action = max_bytes ? CAIRN__V1__QUOTA_REQUEST__ACTION__SET
                             : CAIRN__V1__QUOTA_REQUEST__ACTION__REMOVE;
    quota.sets_bytes = max_bytes != 0;
    quota.max_bytes = max_bytes;
    request.prefix =
        (ProtobufCBinaryData){ strlen(run->prefix), (uint8_t *)(uintptr_t)run->prefix };
    request.quota = &quota;
    struct ask_control asked = {
        .verb = VERB_USAGE,
        .message = span_of(packed, cairn__v1__usage_request__pack(&request, packed)),
        .done = on_quota_set,
        .state = span_of((const void *)&site, sizeof(void *)),
    };
    do {
        note_noise(site, QUOTA_LAG_US);
        CHECK(ask_control(caller->core, &asked, caller_now_us(caller), NULL) == 0);
        caller_rouse(caller);
        fiber_wait(fiber_current());
        fiber_sleep(fiber_current(), 100 * MS_US);
    } while (site->quota_status != 0);
    LOG_INFO(&run->world->logger, "world: the quota is %s", max_bytes ? "set" : "removed");
}

/* The first actor has nothing else to do in these runs. */
static void administer_quota(struct fiber *fiber)
{
    struct actor *actor = container_of(fiber, struct actor, process.fiber);
    struct site *site = actor->run->site;
    uint64_t for_us = random_between(&actor->random, 3 * SECOND_US, 12 * SECOND_US);
    set_quota(site,
              random_one_in(&actor->random, 2) ? 1 : random_between(&actor->random, 500, 3000));
    note_noise(site, for_us + QUOTA_LAG_US);
    fiber_sleep(fiber, for_us);
    set_quota(site, 0);
    note_noise(site, QUOTA_LAG_US);
    site->has_quota = false;
}

/* --- Striking */

static bool is_long(enum fault fault)
{
    return fault == LONG_CUT || fault == LONG_STOP || fault == OUTAGE || fault == QUOTA;
}

/* Short faults must not add up to an excuse. */
static bool can_strike(const struct host *host, enum fault fault)
{
    const struct site *site = host->site;
    const struct env_sim *env = host->machine->caller.env;
    if (fault == OUTAGE || fault == NODE) {
        return site_now_us(site) >= site->nodes_quiet_us;
    }
    if (fault == QUOTA) {
        return !site->has_quota;
    }
    return !env->is_dead && env->paused_until_us <= site_now_us(site) &&
           !schedule_is_waiting(&host->heal) &&
           ((is_long(fault) && site->stacks_faults) || !host_is_troubled(host));
}

static void strike(struct site *site, struct host *host, enum fault fault)
{
    struct run *run = site->run;
    uint64_t long_us =
        random_between(&run->nemesis, LONG_MIN_US,
                       random_between(&run->nemesis, LONG_MIN_US + 4 * SECOND_US, LONG_MAX_US));
    /* Half of the short faults just outlast the short timeout. */
    uint64_t short_us = random_one_in(&run->nemesis, 2)
                            ? random_between(&run->nemesis, 1000 * MS_US, 1600 * MS_US)
                            : random_between(&run->nemesis, 200 * MS_US, 2500 * MS_US);
    site->long_faults_left -= is_long(fault);
    switch (fault) {
    case SHORT_CUT:
    case LONG_CUT:
        cut(host, fault == LONG_CUT ? long_us : short_us, fault == LONG_CUT ? 10 : 30);
        break;
    case SHORT_STOP:
    case LONG_STOP:
        stop(host, fault == LONG_STOP ? long_us : short_us);
        break;
    case KILL:
        kill_mount(host);
        break;
    case BREAK:
        LOG_INFO(&run->world->logger, "world: the connections of %s break", host->machine->name);
        machine_break_links(host->machine);
        note_trouble(host, 0, true);
        break;
    case SLOW:
        slow_down(host);
        break;
    case CLOCK:
        upset_clocks(host);
        break;
    case OUTAGE:
    case NODE:
        strike_nodes(site, fault == OUTAGE, fault == OUTAGE ? long_us + 2 * SECOND_US : short_us);
        break;
    default:
        site->has_quota = site->had_quota = true;
        note_noise(site, QUOTA_LAG_US);
        fiber_start(&run->actors[0].process.fiber, &run->world->schedule, administer_quota);
    }
}

static void site_strike(struct schedule_event *event)
{
    struct site *site = container_of(event, struct site, strike);
    bool has_missed = site->is_aiming; /* no such call came */
    site->is_aiming = false;
    site->sends_left = 0;
    if (!has_missed && can_strike(site->target, (enum fault)site->next_fault)) {
        strike(site, site->target, (enum fault)site->next_fault);
    }
    /* A fault during a rest would excuse the refusals after it. */
    uint64_t due_us = site_now_us(site) + random_below(&site->run->nemesis, 2ull * site->strike_us);
    schedule_add(&site->run->world->schedule, &site->draw, max_us(due_us, site->rest_until_us));
}

/* Most calls send few messages. Two threads send twice as many. */
static uint32_t draw_sends(struct random *random, enum aim aim)
{
    static const uint32_t sends[] = { 0, 0, 1, 1, 1, 1, 2, 3 };
    if (aim == AIM_THREAD) {
        return (uint32_t)random_between(random, 1, 5);
    }
    return aim == AIM_RELEASE && random_one_in(random, 2) ? 0 : sends[random_below(random, 8)];
}

void site_aim(struct host *host, enum aim aim)
{

    struct site *site = host->site;
    struct random *random = &site->run->nemesis;
    site->seen_aims |= 1U << aim;
    if (site->is_aiming && aim == site->aim && can_strike(host, (enum fault)site->next_fault) &&
        !random_one_in(random, 3)) {
        site->is_aiming = false;
        site->target = host;
        site->sends_left = draw_sends(random, aim);
        schedule_in(site, &site->strike, site->sends_left > 0 ? SENDS_MAX_US : 0);
    }
}

/* The fault strikes while this message is under way, or while a node works on it. */
static void on_send(struct machine *machine)
{
    struct site *site = site_current();
    struct random *random = &site->run->nemesis;
    if (site->sends_left > 0 && machine == site->target->machine && --site->sends_left == 0) {
        schedule_in(site, &site->strike, random_one_in(random, 3) ? random_below(random, 1500) : 0);
    }
}

static void site_draw(struct schedule_event *event)
{
    static const uint32_t weights[FAULTS] = {
        [SHORT_CUT] = 16, [LONG_CUT] = 4, [SHORT_STOP] = 2, [LONG_STOP] = 4,
        [KILL] = 1,       [BREAK] = 3,    [SLOW] = 2,       [CLOCK] = 1,
        [OUTAGE] = 2,     [NODE] = 1,     [QUOTA] = 3
    };
    static const enum aim aims[] = { AIM_PATH,    AIM_DATA,   AIM_STORE,   AIM_STORE,   AIM_LOCK,
                                     AIM_LOCK,    AIM_UNLOCK, AIM_RELEASE, AIM_RELEASE, AIM_RELEASE,
                                     AIM_RELEASE, AIM_CHANGE, AIM_CHANGE,  AIM_CHANGE,  AIM_THREAD,
                                     AIM_THREAD,  AIM_THREAD };
    struct site *site = container_of(event, struct site, draw);
    struct random *random = &site->run->nemesis;
    uint32_t sums[FAULTS], sum = 0;
    for (enum fault fault = 0; fault < FAULTS; fault++) {
        bool may_strike = site->faults >> fault & 1 && (site->long_faults_left || !is_long(fault));
        sums[fault] = sum += may_strike ? weights[fault] : 0;
    }
    if (sum == 0) {
        return;
    }
    uint64_t drawn = random_below(random, sum);
    for (site->next_fault = 0; drawn >= sums[site->next_fault];) {
        site->next_fault++;
    }
    site->target = &site->hosts[random_below(random, SITE_HOSTS)];
    site->is_aiming = site->seen_aims != 0 && !random_one_in(random, site->stacks_faults ? 3 : 30);
    do {
        site->aim = aims[random_below(random, sizeof aims / sizeof aims[0])];
    } while (site->is_aiming && !(site->seen_aims >> site->aim & 1));
    schedule_in(site, &site->strike, site->is_aiming ? AIM_MAX_US : 0);
}

/* A run with few kinds of faults has room for many of them. */
void site_draw_faults(struct site *site)
{
    struct random *shape = &site->run->shape;
    uint64_t kind = random_below(shape, 10);
    if (site->run->is_calm) {
        return;
    }
    site->strike_us = 100 * MS_US;
    site->long_faults_left = UINT32_MAX;
    if (kind < 4) {
        site->faults = 1U << SHORT_CUT | (uint32_t)random_one_in(shape, 4) << BREAK;
    } else if (kind < 6) {
        site->faults = 1U << LONG_STOP | (uint32_t)random_one_in(shape, 2) << LONG_CUT;
    } else {
        site->strike_us <<= random_between(shape, 1, 5);
        site->long_faults_left = (uint32_t)random_between(shape, 1, 4);
        site->stacks_faults = true;
    }
    while (site->faults == 0) {
        for (enum fault fault = 0; fault < FAULTS; fault++) {
            site->faults |= (uint32_t)random_percent(shape, 35) << fault;
        }
    }
}

void site_begin_faults(struct site *site)
{
    site->draw.run = site_draw;
    site->strike.run = site_strike;
    site->rejoin.run = nodes_rejoin;
    for (int i = 0; i < SITE_HOSTS; i++) {
        struct host *host = &site->hosts[i];
        host->heal.run = host_heal;
        host->speed_up.run = host_speed_up;
        host->remount.run = host_remount;
        host->machine->on_send = on_send;
        set_distance(host, host->distance_us);
    }
    schedule_in(site, &site->draw, random_below(&site->run->nemesis, 2 * SECOND_US));
}

void site_end_faults(struct site *site)
{
    site->is_aiming = false;
    site->sends_left = 0;
    schedule_remove(&site->run->world->schedule, &site->draw);
    schedule_remove(&site->run->world->schedule, &site->strike);
}
