/* See node_report.h. */
#include "door/node_report.h"

#include <pthread.h>
#include <stdatomic.h>

#include "base/check.h"
#include "base/mem.h"

struct node_report {
    pthread_mutex_t mutex;
    struct node_facts facts; /* protected by the mutex */
    atomic_bool has_users;
};

struct node_report *node_report_new(void)
{
    struct node_report *report = MEM_NEW(struct node_report);

    CHECK(pthread_mutex_init(&report->mutex, NULL) == 0);
    return report;
}

void node_report_free(struct node_report *report)
{
    CHECK(pthread_mutex_destroy(&report->mutex) == 0);
    mem_free(report);
}

void node_report_update(struct node_report *report, const struct node_facts *facts)
{
    CHECK(pthread_mutex_lock(&report->mutex) == 0);
    report->facts = *facts;
    atomic_store_explicit(&report->has_users, facts->has_users, memory_order_relaxed);
    CHECK(pthread_mutex_unlock(&report->mutex) == 0);
}

void node_report_read(struct node_report *report, struct node_facts *out)
{
    CHECK(pthread_mutex_lock(&report->mutex) == 0);
    *out = report->facts;
    CHECK(pthread_mutex_unlock(&report->mutex) == 0);
}

bool node_report_has_users(const struct node_report *report)
{
    return atomic_load_explicit(&report->has_users, memory_order_relaxed);
}
