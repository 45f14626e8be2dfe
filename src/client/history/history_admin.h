/* The requests of the verb history that struct cairn_history_request cannot express. That struct
 * is part of the public interface, and cannot grow. */
#ifndef CLIENT_HISTORY_ADMIN_H
#define CLIENT_HISTORY_ADMIN_H

#include "client/core.h"
#include "client/history/rule_edit.h"
#include "client/history/schedules.h"

/* Actions beyond enum cairn_history_verb. They take base.name, and SCHEDULE_SET base.prefix. */
enum history_admin_action {
    HISTORY_ADMIN_VERB, /* base.verb applies */
    HISTORY_ADMIN_SCHEDULE_SET,
    HISTORY_ADMIN_SCHEDULE_REMOVE,
    HISTORY_ADMIN_BACKUP_REPORT,
    HISTORY_ADMIN_BACKUP_FORGET,
    HISTORY_ADMIN_BACKUP_CHECK,
};

struct history_admin_request {
    struct cairn_history_request base;
    const struct cairn_rule_filter *filter;  /* KEEP; NULL: the rule's filter stays */
    const struct cairn_rule_limits *if_rule; /* KEEP: ERR_EXISTS if the rule differs; may be NULL */
    const char *claim;                       /* NULL: the core's */
    struct cairn_rules_options listing;      /* LIST; its timeout is ignored */
    enum history_admin_action action;
    uint64_t life_us;         /* SNAPSHOT_CREATE; 0: it does not expire */
    uint64_t every_us;        /* SCHEDULE_SET, BACKUP_REPORT */
    uint32_t keep_count;      /* SCHEDULE_SET */
    uint32_t troubles;        /* BACKUP_REPORT */
    uint64_t time;            /* BACKUP_REPORT, BACKUP_CHECK */
    uint64_t unchanged_until; /* BACKUP_REPORT */
    const char *cause;        /* BACKUP_REPORT; may be NULL */
};

/* Like core_history_submit. */
int history_admin_submit(struct core *core, const struct history_admin_request *request,
                         cairn_history_done done, void *arg, uint64_t now_us, uint64_t *id);

/* The state that a blocking call waits on, and the callback that fills it in. */
struct history_waiting {
    bool is_done;
    int status;
    struct cairn_history_report *report;
};

void history_waiting_done(void *arg, int status, struct cairn_history_report *report);

#endif
