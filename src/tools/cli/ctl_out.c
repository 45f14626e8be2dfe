/* Output of `cairn`: JSON, escapes, tables, times. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/base64.h"
#include "base/bytes.h"
#include "base/file_time.h"
#include "base/mem.h"
#include "tools/cli/ctl.h"
#include "tools/cli/json_line.h"

void ctl_json_bytes(json_t *object, const char *name, const void *data, size_t size)
{
    json_t *text = json_stringn(data ? data : "", size);
    if (text) {
        json_object_set_new(object, name, text);
        return;
    }
    char long_name[64];
    snprintf(long_name, sizeof long_name, "%s_b64", name);
    struct buf encoded = { 0 };
    base64_encode(span_of(data, size), &encoded);
    json_object_set_new(object, long_name, json_stringn((const char *)encoded.data, encoded.size));
    buf_fini(&encoded);
}

void ctl_format_time(int64_t time_us, char out[40])
{
    int64_t part_us = time_us % 1000000;
    part_us += part_us < 0 ? 1000000 : 0;
    time_t seconds = (time_t)((time_us - part_us) / 1000000);
    struct tm parts;
    gmtime_r(&seconds, &parts);
    char day[24];
    strftime(day, sizeof day, "%04Y-%m-%dT%H:%M:%S", &parts);
    snprintf(out, 40, "%s.%06uZ", day, (unsigned)part_us);
}

void ctl_json_meta(json_t *object, const struct cairn_meta *meta)
{
    char when[40];
    const struct cairn_attributes *attributes = &meta->attributes;
    json_object_set_new(object, "version", json_integer((json_int_t)meta->version));
    json_object_set_new(object, "size", json_integer((json_int_t)meta->size));
    ctl_format_time((int64_t)meta->time_us, when);
    json_object_set_new(object, "modified_at", json_string(when));
    if (attributes->mask & CAIRN_ATTR_MODE) {
        char mode[16];
        snprintf(mode, sizeof mode, "%04o", attributes->mode & 07777);
        json_object_set_new(object, "mode", json_string(mode));
    }
    const char *type = cairn_type(meta);
    if (strcmp(type, "file") != 0 && strcmp(type, "directory") != 0) {
        json_object_set_new(object, "type", json_string(type));
    }
    if (attributes->mask & CAIRN_ATTR_UID) {
        json_object_set_new(object, "uid", json_integer(attributes->uid));
    }
    if (attributes->mask & CAIRN_ATTR_GID) {
        json_object_set_new(object, "gid", json_integer(attributes->gid));
    }
    if (attributes->mask & CAIRN_ATTR_MTIME) {
        ctl_format_time((int64_t)file_time_unmark(attributes->mtime_us), when);
        json_object_set_new(object, "mtime", json_string(when));
    }
    if (attributes->mask & CAIRN_ATTR_EXPIRES) {
        ctl_format_time((int64_t)attributes->expires_at_us, when);
        json_object_set_new(object, "expires_at", json_string(when));
    }
    if (attributes->mask & CAIRN_ATTR_FLAGS && attributes->flags & CAIRN_FLAG_DIRECTORY) {
        json_object_set_new(object, "directory", json_true());
    }
    if (attributes->mask & CAIRN_ATTR_UNFINISHED) {
        json_object_set_new(object, "unfinished", json_true());
    }
}

void ctl_json_staleness(json_t *object, const struct ctl *ctl, uint64_t staleness_ms)
{
    if (ctl->consistency == CAIRN_STALE) {
        bool is_known = staleness_ms != CAIRN_STALENESS_UNKNOWN;
        json_object_set_new(object, "staleness_ms",
                            is_known ? json_integer((json_int_t)staleness_ms) : json_null());
    }
}

static int print_piece(const char *text, size_t size, void *arg)
{
    ctl_write(text, size);
    return 0;
}

void ctl_print_json(json_t *value, bool is_pretty)
{
    if (is_pretty) {
        json_dumpf(value, stdout, JSON_ENCODE_ANY | JSON_INDENT(2));
    } else {
        json_line_dump(value, print_piece, NULL);
    }
    putchar('\n');
    json_decref(value);
}

static int output_error; /* why stdout took no more; the end of the command is too late to ask */

void ctl_write(const void *data, size_t size)
{
    if (size > 0 && fwrite(data, 1, size, stdout) < size && output_error == 0) {
        output_error = errno;
    }
}

/* Bytes of the UTF-8 character at the front that may be printed as it is; 0: to be escaped. */
static size_t printable_size(const uint8_t *at, size_t left)
{
    if (at[0] < 0x20 || at[0] == 0x7f || at[0] == '\\') {
        return 0;
    }
    size_t size = span_utf8_size(span_of(at, left));
    bool is_control = at[0] == 0xc2 && at[1] < 0xa0; /* U+0080 to U+009F */
    return size > 1 && is_control ? 0 : size;
}

/* The next character as it is shown; returns the bytes of `at` that it stands for. */
static size_t show_next(const uint8_t *at, size_t left, char out[8])
{
    static const char letters[] = "tnr\\", bytes[] = "\t\n\r\\";
    size_t plain = printable_size(at, left);
    if (plain) {
        memcpy(out, at, plain);
        out[plain] = '\0';
        return plain;
    }
    const char *found = *at ? strchr(bytes, *at) : NULL;
    if (found) {
        snprintf(out, 8, "\\%c", letters[found - bytes]);
    } else {
        snprintf(out, 8, "\\x%02x", *at);
    }
    return 1;
}

void ctl_print_escaped(const void *data, size_t size)
{
    const uint8_t *at = data;
    char shown[8];
    for (size_t done = 0; done < size; fputs(shown, stdout)) {
        done += show_next(at + done, size - done, shown);
    }
}

const char *ctl_escape(const void *data, size_t size, char *out, size_t room)
{
    const uint8_t *at = data;
    char shown[8];
    size_t filled = 0;
    out[0] = '\0';
    for (size_t done = 0; done < size; filled += strlen(shown)) {
        done += show_next(at + done, size - done, shown);
        if (filled + strlen(shown) >= room) {
            break;
        }
        strcpy(out + filled, shown);
    }
    return out;
}

static int hex_digit(char c)
{
    return c >= '0' && c <= '9'   ? c - '0'
           : c >= 'a' && c <= 'f' ? c - 'a' + 10
           : c >= 'A' && c <= 'F' ? c - 'A' + 10
                                  : -1;
}

long ctl_unescape(char *text, size_t size)
{
    size_t out = 0;
    for (size_t i = 0; i < size; i++) {
        if (text[i] != '\\') {
            text[out++] = text[i];
            continue;
        }
        if (++i == size) {
            return -1;
        }
        static const char letters[] = "tnr\\", bytes[] = "\t\n\r\\";
        const char *found = strchr(letters, text[i]);
        if (found && text[i]) {
            text[out++] = bytes[found - letters];
        } else if (text[i] == 'x' && i + 2 < size && hex_digit(text[i + 1]) >= 0 &&
                   hex_digit(text[i + 2]) >= 0) {
            text[out++] = (char)(hex_digit(text[i + 1]) * 16 + hex_digit(text[i + 2]));
            i += 2;
        } else {
            return -1;
        }
    }
    return (long)out;
}

int ctl_refuse_escape(uint64_t line)
{
    return ctl_usage("line %llu: invalid escape; a backslash must be followed by t, n, r, xHH or "
                     "another backslash",
                     (unsigned long long)line);
}

static void print_row(const char *name, const char *value)
{
    printf("%-12s %s\n", name, value);
}

void ctl_print_meta_table(const void *key, size_t key_size, const struct cairn_meta *meta)
{
    json_t *object = json_object();
    ctl_json_meta(object, meta);
    printf("%-12s ", "key");
    ctl_print_escaped(key, key_size);
    putchar('\n');
    const char *name;
    json_t *value;
    json_object_foreach(object, name, value)
    {
        char number[32];
        if (json_is_integer(value)) {
            snprintf(number, sizeof number, "%lld", (long long)json_integer_value(value));
        }
        print_row(name, json_is_string(value)    ? json_string_value(value)
                        : json_is_integer(value) ? number
                                                 : "yes");
    }
    json_decref(object);
}

int ctl_print_count(const struct ctl *ctl, const char *name, uint64_t count, int exit_code)
{
    if (ctl->output == CTL_JSON || ctl->output == CTL_JSONL) {
        ctl_print_json(json_pack("{s:I}", name, (json_int_t)count), false);
    } else {
        printf("%llu\n", (unsigned long long)count);
    }
    return exit_code;
}

int ctl_finish_output(int exit_code)
{
    if (fflush(stdout) != 0 && output_error == 0) {
        output_error = errno;
    }
    if ((output_error != 0 || ferror(stdout)) && exit_code == 0) {
        return ctl_fail(-4, "cannot write to standard output: %s",
                        output_error ? strerror(output_error) : "the output is incomplete");
    }
    return exit_code;
}

/* --- Taken from JSON */

char *ctl_json_take(const json_t *object, const char *name, size_t *size)
{
    char long_name[16];
    const json_t *plain = json_object_get(object, name);
    if (json_is_string(plain)) {
        *size = json_string_length(plain);
        return memcpy(mem_alloc(*size + 1), json_string_value(plain), *size);
    }
    snprintf(long_name, sizeof long_name, "%s_b64", name);
    const json_t *encoded = json_object_get(object, long_name);
    if (!json_is_string(encoded)) {
        return NULL;
    }
    struct span text = span_of_string(json_string_value(encoded));
    struct buf decoded = { 0 };
    buf_reserve(&decoded, text.size + 1); /* an empty value is not NULL either */
    if (!base64_decode_lenient(text, &decoded)) {
        buf_fini(&decoded);
        return NULL;
    }
    *size = decoded.size;
    return (char *)decoded.data;
}
