/* A session is ended by a delete that is conditional on the version of its last heartbeat. The
 * delete must not be applied within twelve seconds of that heartbeat, because its owner relies on
 * it for eight (lock_session.c). Time in which the cluster took no heartbeats should not count
 * either.
 *
 * The primary sees to both (request/files/session_judge.h). So the rival sends the delete at once,
 * and repeats it while the heartbeat is overdue.
 *
 * Clocks decide only whether a heartbeat is overdue, and so whether a request waits for the
 * verdict. A wrong clock cannot end a session early. */
#include "rivals.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "fuse/sys/host.h"

enum {
    LOOKS_PER_BEAT = 4,
    OVERDUE_BEATS = 2,
    FORGET_US = 60 * 1000 * 1000,
    LOG_EVERY_US = 10 * 1000 * 1000,
};

/* Times are monotonic, except stored_us. */
struct rival {
    struct list link;
    struct rivals *rivals;
    uint64_t session;
    enum rival_verdict verdict;
    bool is_asking;
    bool is_contested;  /* the request in flight may lead to a delete */
    uint64_t version;   /* of its last heartbeat; 0: not read yet */
    uint64_t stored_us; /* when that was stored, by the nodes' clock */
    uint64_t seen_us;   /* when this mount first saw it */
    uint64_t asked_us;  /* when the last request was sent */
    uint64_t newest_us; /* `version` was still the newest after this time */
    uint64_t beaten_us; /* it was stored after this time; 0: unknown */
    uint64_t looked_us; /* when the last answer came */
    uint64_t wanted_us; /* when the verdict was last of interest */
    uint64_t logged_us; /* by rivals_log; 0: never */
};

#define RIVAL(link_) container_of(link_, struct rival, link)

void rivals_init(struct rivals *rivals, const struct session *own,
                 void (*on_answer)(struct rivals *rivals))
{
    *rivals = (struct rivals){ .own = own, .on_answer = on_answer };
    list_init(&rivals->all);
}

void rivals_fini(struct rivals *rivals)
{
    LIST_FOR_SAFE(link, &rivals->all)
    {
        free(RIVAL(link));
    }
}

static struct rival *find(const struct rivals *rivals, uint64_t session)
{
    LIST_FOR(link, &rivals->all)
    {
        if (RIVAL(link)->session == session) {
            return RIVAL(link);
        }
    }
    return NULL;
}

static uint64_t look_period_us(const struct rival *rival)
{
    return rival->rivals->own->times.beat_us / LOOKS_PER_BEAT;
}

static uint64_t overdue_us(const struct rival *rival)
{
    return rival->rivals->own->times.beat_us * OVERDUE_BEATS;
}

static bool is_look_due(const struct rival *rival)
{
    return rival->verdict == RIVAL_UNKNOWN ||
           (rival->verdict != RIVAL_GONE &&
            clock_now_us() >= rival->looked_us + look_period_us(rival));
}

enum rival_verdict rivals_verdict(const struct rivals *rivals, uint64_t session)
{
    const struct rival *rival = find(rivals, session);
    return rival == NULL || (rival->verdict == RIVAL_ALIVE && is_look_due(rival)) ? RIVAL_UNKNOWN
                                                                                  : rival->verdict;
}

bool rivals_has_beaten(const struct rivals *rivals, uint64_t session, uint64_t since_us)
{
    const struct rival *rival = find(rivals, session);
    return rival != NULL && rival->beaten_us >= since_us;
}

/* --- Asking */

static void ask(struct rival *rival, struct cairn_request request, cairn_done done)
{
    const struct session *own = rival->rivals->own;
    char key[INTERNAL_KEY_BYTES];
    session_key(rival->session, key);
    request = lock_record_request(key, request);
    request.timeout_ms = (uint32_t)(overdue_us(rival) / 1000);
    rival->is_asking = true;
    rival->asked_us = clock_now_us();
    rival->rivals->in_flight++;
    int status = cairn_submit(own->cairn, &request, done, rival, NULL);
    CHECK(status == 0);
}

static void conclude(struct rival *rival, enum rival_verdict verdict)
{
    rival->verdict = verdict;
    rival->is_asking = false;
    rival->looked_us = clock_now_us();
    rival->rivals->on_answer(rival->rivals);
}

static enum rival_verdict judge(const struct rival *rival, uint64_t nodes_now_us)
{
    bool is_overdue = clock_now_us() >= rival->seen_us + overdue_us(rival) ||
                      nodes_now_us >= rival->stored_us + overdue_us(rival);
    return is_overdue ? RIVAL_OVERDUE : RIVAL_ALIVE;
}

static void deleted(void *arg, struct cairn_result *result)
{
    struct rival *rival = arg;
    bool is_refused = result->status == CAIRN_CONDITION_FAILED;
    rival->rivals->in_flight--;
    if (result->status == 0) {
        host_log(LOG_NOTICE,
                 "released the locks of a mount that stopped responding session=%016llx",
                 (unsigned long long)rival->session);
        conclude(rival, RIVAL_GONE);
    } else if (result->status == CAIRN_NOT_FOUND || (is_refused && result->meta.version == 0)) {
        conclude(rival, RIVAL_UNKNOWN); /* another rival was first, as the next read will show */
    } else if (is_refused && result->meta.version == rival->version) {
        conclude(rival, judge(rival, result->meta.time_us)); /* the primary's present time */
    } else {
        conclude(rival, RIVAL_ALIVE);
    }
}

static void looked(void *arg, struct cairn_result *result)
{
    struct rival *rival = arg;
    const struct session *own = rival->rivals->own;
    uint64_t now_us = clock_now_us(), gap_us = now_us - rival->looked_us;
    rival->rivals->in_flight--;
    if (result->status != 0) {
        conclude(rival, result->status == CAIRN_NOT_FOUND ? RIVAL_GONE : RIVAL_ALIVE);
        return;
    }
    bool is_new = result->meta.version != rival->version;
    bool has_just_beaten = is_new && rival->version != 0 && gap_us < overdue_us(rival);
    if (is_new) {
        rival->version = result->meta.version;
        rival->stored_us = result->meta.time_us;
        rival->seen_us = now_us;
        rival->beaten_us = rival->newest_us;
    }
    rival->newest_us = rival->asked_us;
    enum rival_verdict verdict =
        has_just_beaten ? RIVAL_ALIVE : judge(rival, session_nodes_now_us(own));
    bool may_delete = verdict == RIVAL_OVERDUE || (is_new && !has_just_beaten);
    if (rival->is_contested && may_delete) {
        ask(rival,
            (struct cairn_request){
                .verb = CAIRN_DELETE, .condition = CAIRN_IF_VERSION, .version = rival->version },
            deleted);
    } else {
        conclude(rival, verdict);
    }
}

static struct rival *look(struct rivals *rivals, uint64_t session)
{
    struct rival *rival = find(rivals, session);
    if (rival == NULL) {
        rival = mem_alloc(sizeof *rival);
        *rival = (struct rival){ .rivals = rivals, .session = session };
        list_append(&rivals->all, &rival->link);
    }
    rival->wanted_us = clock_now_us();
    if (!rival->is_asking && is_look_due(rival)) {
        rival->is_contested = false;
        ask(rival, (struct cairn_request){ .verb = CAIRN_GET_META }, looked);
    }
    return rival;
}

void rivals_watch(struct rivals *rivals, uint64_t session)
{
    look(rivals, session);
}

void rivals_contest(struct rivals *rivals, uint64_t session)
{
    look(rivals, session)->is_contested = true;
}

/* The record is "HOSTNAME PID\n". */
static void log_host(void *line, struct cairn_result *result)
{
    const char *text = result->status == 0 ? result->value : NULL;
    const char *end = text != NULL ? memchr(text, '\n', result->value_size) : NULL;
    const char *space = end != NULL ? memchr(text, ' ', (size_t)(end - text)) : NULL;
    if (space != NULL) {
        host_log(LOG_NOTICE, "%s host=%.*s mount_pid=%.*s", (char *)line, (int)(space - text), text,
                 (int)(end - space - 1), space + 1);
    } else {
        host_log(LOG_NOTICE, "%s", (char *)line);
    }
    mem_free(line);
}

void rivals_log(struct rivals *rivals, uint64_t session, const char *event, const char *path)
{
    struct rival *rival = find(rivals, session);
    if (rival == NULL ||
        (rival->logged_us != 0 && clock_now_us() < rival->logged_us + LOG_EVERY_US)) {
        return;
    }
    char key[INTERNAL_KEY_BYTES];
    session_key(session, key);
    struct cairn_request read =
        lock_record_request(key, (struct cairn_request){ .verb = CAIRN_GET });
    rival->logged_us = clock_now_us();
    int status = cairn_submit(rivals->own->cairn, &read, log_host,
                              mem_printf("%s path=%s", event, path), NULL);
    CHECK(status == 0);
}

void rivals_tick(struct rivals *rivals, uint64_t now_us)
{
    LIST_FOR_SAFE(link, &rivals->all)
    {
        if (!RIVAL(link)->is_asking && now_us >= RIVAL(link)->wanted_us + FORGET_US) {
            list_remove(link);
            free(RIVAL(link));
        }
    }
}
