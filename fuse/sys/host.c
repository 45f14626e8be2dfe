/* See host.h. */
#include "host.h"

#include <errno.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/utsname.h>
#include <time.h>
#include <unistd.h>

static uint64_t read_clock_us(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

uint64_t clock_now_us(void)
{
    return read_clock_us(CLOCK_MONOTONIC);
}

uint64_t clock_boot_us(void)
{
    return read_clock_us(CLOCK_BOOTTIME);
}

uint64_t clock_host_us(void)
{
    return read_clock_us(CLOCK_REALTIME);
}

uint64_t host_random(void)
{
    uint64_t bits;
    while (getrandom(&bits, sizeof bits, 0) != (ssize_t)sizeof bits) {
        if (errno != EINTR) {
            host_log(LOG_CRIT, "cannot get random bytes error=%s", strerror(errno));
            abort();
        }
    }
    return bits;
}

void host_log(int priority, const char *format, ...)
{
    va_list arguments;
    char *text;
    va_start(arguments, format);
    int size = vasprintf(&text, format, arguments);
    va_end(arguments);
    if (size < 0) {
        return;
    }
    size_t used = 0, capacity = 5 * (size_t)size + 1;
    char *line = calloc(capacity, 1);
    for (const unsigned char *at = (unsigned char *)text; line != NULL && *at != 0; at++) {
        bool is_control = *at < ' ' || *at == 0x7f;
        used += (size_t)snprintf(line + used, capacity - used, is_control ? "\\0%03o" : "%c", *at);
    }
    syslog(priority, "%s", line != NULL ? line : "out of memory for a log line");
    free(line);
    free(text);
}

void host_log_once(int priority, const char *literal)
{
    static const char *logged[16];
    for (size_t i = 0; i < sizeof logged / sizeof logged[0] && logged[i] != literal; i++) {
        if (logged[i] == NULL) {
            logged[i] = literal;
            host_log(priority, "%s", literal);
            return;
        }
    }
}

size_t host_describe(char *text, size_t capacity)
{
    char name[HOST_NAME_MAX + 1] = "";
    gethostname(name, sizeof name - 1);
    snprintf(text, capacity, "%s %ld\n", name, (long)getpid());
    return strlen(text);
}

bool host_kernel_is_before(unsigned major, unsigned minor)
{
    struct utsname kernel;
    if (uname(&kernel) != 0) {
        return false;
    }
    char *end;
    unsigned long has_major = strtoul(kernel.release, &end, 10);
    if (*end != '.') {
        return false;
    }
    return has_major < major || (has_major == major && strtoul(end + 1, NULL, 10) < minor);
}
