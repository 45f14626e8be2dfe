/* Prints a progress line; see ctl_progress.h. */
#include "tools/cli/ctl_progress.h"

#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/units.h"

enum { EVERY_US = 200 * 1000, BAR = 30, TEXT_BYTES = 32 };

static uint64_t now_us(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (uint64_t)time.tv_sec * 1000000 + (uint64_t)time.tv_nsec / 1000;
}

void progress_begin(struct progress *progress, const char *doing, const char *unit, uint64_t total)
{
    uint64_t now = now_us();
    *progress = (struct progress){
        .doing = doing, .unit = unit, .total = total, .begun_us = now, .drawn_us = now
    };
}

static const char *format(const struct progress *progress, uint64_t number, char out[TEXT_BYTES])
{
    if (progress->unit) {
        snprintf(out, TEXT_BYTES, "%llu %s", (unsigned long long)number, progress->unit);
        return out;
    }
    return units_format_bytes(number, out);
}

void progress_update(struct progress *progress, uint64_t done)
{
    uint64_t now = now_us();
    char text[TEXT_BYTES], speed[TEXT_BYTES], bar[BAR + 1];
    if (now - progress->drawn_us < EVERY_US || !isatty(STDERR_FILENO)) {
        return;
    }
    uint64_t each = (uint64_t)((double)done * 1e6 / (double)(now - progress->begun_us));
    progress->drawn_us = now;
    progress->is_shown = true;
    fprintf(stderr, "\r\033[K%s ", progress->doing);
    if (progress->total) {
        uint64_t most = done > progress->total ? done : progress->total;
        double share = (double)done / (double)most;
        size_t filled = (size_t)(share * BAR);
        memset(bar, '#', filled);
        memset(bar + filled, '.', BAR - filled);
        bar[BAR] = '\0';
        fprintf(stderr, "[%s] %2d%%  ", bar, (int)(share * 100));
    }
    fprintf(stderr, "%s, %s/s", format(progress, done, text), format(progress, each, speed));
    fflush(stderr);
}

void progress_end(struct progress *progress)
{
    if (progress->is_shown) {
        fprintf(stderr, "\r\033[K");
        fflush(stderr);
    }
    progress->is_shown = false;
}
