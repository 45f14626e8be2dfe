/* See descriptors.h. */
#include "daemon/descriptors.h"

#include <sys/resource.h>

#include "env/env_uv.h"

enum {
    WATCH_US = 1000 * 1000,
    CALM_US = 10 * 1000 * 1000, /* the shortage is over after this long without a refusal */
    DESCRIPTORS_FEW = 4096,
};

void descriptors_raise_limit(struct config *config)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) < 0) {
        return;
    }
    limit.rlim_cur = limit.rlim_max;
    if (setrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_max < DESCRIPTORS_FEW) {
        config_warn(config,
                    "only %llu descriptors are allowed, and each connection needs one: raise the "
                    "open file limit (ulimit -Hn, LimitNOFILE=)",
                    (unsigned long long)limit.rlim_max);
    }
}

static void watch(struct env_timer *timer)
{
    struct descriptors *descriptors = container_of(timer, struct descriptors, timer);
    struct env *env = descriptors->env;
    uint64_t refused = env_uv_refused(env), now_us = env_now_us(env);

    if (refused > descriptors->refused && !descriptors->refused_us) {
        struct env_descriptors now;
        env_descriptors(env, &now);
        LOG_ERROR(descriptors->logger,
                  "out of descriptors: connections are refused used=%llu limit=%llu (raise it: "
                  "ulimit -Hn, LimitNOFILE=)",
                  (unsigned long long)now.used, (unsigned long long)now.max);
    }
    if (refused > descriptors->refused) {
        descriptors->refused_us = now_us;
    } else if (descriptors->refused_us && now_us - descriptors->refused_us > CALM_US) {
        LOG_INFO(descriptors->logger, "connections are accepted again refused=%llu",
                 (unsigned long long)refused);
        descriptors->refused_us = 0;
    }
    descriptors->refused = refused;
    env_timer_start(env, timer, WATCH_US);
}

void descriptors_watch(struct descriptors *descriptors, struct env *env, struct logger *logger)
{
    descriptors->env = env;
    descriptors->logger = logger;
    descriptors->timer.fire = watch;
    env_timer_start(env, &descriptors->timer, WATCH_US);
}
