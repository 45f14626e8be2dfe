/* An attempt makes one linearizable read, or with `-o stale` a stale one if that fails.
 *
 * A mount of all keys is of use while some partitions are lost. So it reads keys in several
 * partitions, and takes the first status that is no outage. */
#include "mount_probe.h"

#include <stdio.h>

#include "client/file_access.h"
#include "fuse/sys/host.h"

enum { AFTER_OUTAGE_US = 200 * 1000, AFTER_REFUSAL_US = 2 * 1000 * 1000 };

static bool is_outage(int status)
{
    return status != 0 && cairn_error(status)->is_retryable;
}

/* A user may lack a grant on the key. But if the handle has not even learned the cluster's id, the
 * nodes refuse the user as such. */
static bool is_served(const struct mount_probe *probe, int status)
{
    char cluster[FILE_ACCESS_CLUSTER_BYTES];
    file_access_cluster(probe->cairn, cluster);
    return status == CAIRN_NOT_FOUND || (status == CAIRN_DENIED && cluster[0] != '\0');
}

static void note_status(struct mount_probe *probe, int status)
{
    probe->waiting--;
    if (is_outage(probe->status)) {
        probe->status = is_served(probe, status) ? 0 : status;
    }
}

static void note_result(void *arg, struct cairn_result *result)
{
    note_status(arg, result->status);
}

static void begin_reads(struct mount_probe *probe)
{
    const struct mapping *mapping = &probe->options->mapping;
    unsigned count = mapping->prefix_size > 0 || probe->options->reads_stale ? 1 : MOUNT_PROBE_KEYS;
    probe->is_reading = true;
    probe->status = CAIRN_UNAVAILABLE;
    for (probe->id_count = 0; probe->id_count < count; probe->id_count++) {
        char key[] = { '/', (char)('0' + probe->id_count) };
        struct cairn_request request = { .verb = CAIRN_GET_META,
                                         .key = key,
                                         .key_size = probe->id_count > 0 ? 2 : 1,
                                         .timeout_ms = probe->options->timeout_ms };
        if (mapping->prefix_size > 0) {
            request.key = mapping->prefix;
            request.key_size = mapping->prefix_size;
        }
        if (probe->is_stale) {
            request.consistency = CAIRN_STALE;
        } else if (probe->has_callers && probe->options->reads_stale) {
            request.timeout_ms = request.timeout_ms * 2 / 5 + 1; /* as in names/outage.c */
        }
        probe->waiting++;
        int status =
            cairn_submit(probe->cairn, &request, note_result, probe, &probe->ids[probe->id_count]);
        if (status != 0) {
            note_status(probe, status);
            return;
        }
    }
}

/* Returns false if the reads have decided the attempt. */
static bool retry_stale(struct mount_probe *probe)
{
    if (!is_outage(probe->status) || !probe->options->reads_stale || probe->is_stale) {
        return false;
    }
    probe->is_stale = true;
    snprintf(probe->outage_error, sizeof probe->outage_error, "%s", cairn_last_error(probe->cairn));
    begin_reads(probe);
    return true;
}

static void end_attempt(struct mount_probe *probe)
{
    const char *detail = cairn_last_error(probe->cairn);
    probe->is_reading = false;
    probe->due_us =
        clock_now_us() + (is_outage(probe->status) ? AFTER_OUTAGE_US : AFTER_REFUSAL_US);
    if (probe->status == 0) {
        cairn_may_write(probe->cairn, "/", 1); /* it begins to learn the user's rights */
    } else {
        snprintf(probe->error, sizeof probe->error, "%s",
                 detail[0] != 0 ? detail : cairn_error(probe->status)->text);
    }
}

bool mount_probe_step(struct mount_probe *probe)
{
    if (!probe->is_reading) {
        if (clock_now_us() >= probe->due_us) {
            probe->is_stale = false;
            begin_reads(probe);
        }
        return false;
    }
    while (probe->waiting > 0 && probe->id_count > 0 && !is_outage(probe->status)) {
        cairn_cancel(probe->cairn, probe->ids[--probe->id_count]);
    }
    if (probe->waiting > 0 || retry_stale(probe)) {
        return false;
    }
    end_attempt(probe);
    return true;
}

int mount_probe_timeout_ms(const struct mount_probe *probe)
{
    uint64_t now_us = clock_now_us();
    if (probe->waiting > 0) {
        return -1;
    }
    return probe->due_us > now_us ? (int)((probe->due_us - now_us) / 1000 + 1) : 0;
}
