/* Tests the reader of Consul's and etcd's exports: the JSON grammar, every possible cut of a file,
 * and tokens that straddle the input's buffers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tools/import/kv_export.h"

static const char consul[] =
    "[{\"key\":\"a\\/\\u00e4\\ud83d\\ude00\",\"flags\":18446744073709551615,"
    "\"value\":\"MTI=\"},{\"key\":\"b/\",\"flags\":0,\"value\":\"\"}]";
static const char consul_read[] = "a/ä😀=12 18446744073709551615|b/= 0|";
static const char etcd[] = "{\"header\":{\"cluster_id\":14841639068965178418,\"x\":[[],{},null]},"
                           "\"kvs\":[{\"key\":\"YQ==\",\"value\":\"MTI=\"},{\"key\":\"Yg==\","
                           "\"lease\":7587883587120436738}],\"count\":2}";

/* Returns each entry as "KEY=VALUE FLAGS|", or the error. The text is valid until the next call. */
static const char *read_all(struct span bytes, enum kv_format format, enum kv_format *detected)
{
    static char result[300];
    FILE *file = fmemopen((void *)(uintptr_t)bytes.data, bytes.size, "r");
    struct input input = { .file = file };
    struct kv_export export;
    struct buf found = { 0 };
    struct err err = { 0 };
    assert_int_equal(input_open(&input, &err), 0);
    *detected = kv_export_detect(&input);
    kv_export_init(&export, &input, format);
    int got;
    while ((got = kv_export_next(&export, &err)) == 1) {
        const struct kv_entry *entry = &export.entry;
        buf_append_span(&found, buf_span(&entry->key));
        buf_append(&found, "=", 1);
        buf_append_span(&found, buf_span(&entry->value));
        buf_printf(&found, " %llu%s|", (unsigned long long)entry->flags,
                   entry->is_leased ? " leased" : "");
    }
    buf_append(&found, "", 1);
    (void)snprintf(result, sizeof result, "%s", got < 0 ? err.text : (const char *)found.data);
    buf_fini(&found);
    kv_export_fini(&export);
    input_fini(&input);
    assert_int_equal(fclose(file), 0);
    return result;
}

static void assert_reads(const char *text, enum kv_format format, const char *expected)
{
    enum kv_format detected;
    assert_string_equal(read_all(span_of_string(text), format, &detected), expected);
}

static void assert_refuses(const char *text, enum kv_format format, const char *cause)
{
    enum kv_format detected;
    const char *found = read_all(span_of_string(text), format, &detected);
    if (strncmp(found, "line ", 5) != 0 || !strstr(found, cause)) {
        fail_msg("%s gives \"%s\", and not \"%s\"", text, found, cause);
    }
}

static enum kv_format detect(const char *text)
{
    enum kv_format detected;
    read_all(span_of_string(text), KV_CONSUL, &detected);
    return detected;
}

static void entries_are_decoded(void **state)
{
    (void)state;
    assert_reads(consul, KV_CONSUL, consul_read);
    assert_reads(etcd, KV_ETCD, "a=12 0|b= 0 leased|");
    assert_reads("[]\n", KV_CONSUL, "");
    assert_reads("{\"header\":{}}", KV_ETCD, "");
    /* the HTTP APIs */
    assert_reads("[{\"LockIndex\":1,\"Key\":\"a\",\"Flags\":3,\"Value\":null,\"Session\":\"x\"}]",
                 KV_CONSUL, "a= 3 leased|");
    assert_reads("{\"count\":\"1\",\"kvs\":[{\"key\":\"YQ==\",\"lease\":\"0\"}]}", KV_ETCD,
                 "a= 0|");
}

static void only_whole_documents_are_detected(void **state)
{
    (void)state;
    assert_int_equal(detect(consul), KV_CONSUL);
    assert_int_equal(detect(" [ ]"), KV_CONSUL);
    assert_int_equal(detect(etcd), KV_ETCD);
    assert_int_equal(detect("[{\"key\":\"a\",\"value\":\"MTI=\",\"version\":3}]"), KV_NONE);
    assert_int_equal(detect("{\"key\":\"a\",\"flags\":0,\"value\":\"MTI=\"}"), KV_NONE);
    assert_int_equal(detect("{\"header\":{},\"key_b64\":\"YQ==\",\"value\":\"\"}"), KV_NONE);
    assert_int_equal(detect("key,value\n"), KV_NONE);
}

static void invalid_text_is_refused(void **state)
{
    (void)state;
    assert_refuses("[{\"key\":\"a\",\"value\":\"\"},]", KV_CONSUL, "expected an object");
    assert_refuses("[{\"key\":\"a\" \"value\":\"\"}]", KV_CONSUL, "expected ','");
    assert_refuses("[\n\n{\"key\":\"a\",\"value\":\"1 2\"}]", KV_CONSUL,
                   "line 3: entry 1: the val");
    assert_refuses("[{\"key\":\"a\",\"key\":\"b\",\"value\":\"\"}]", KV_CONSUL, "twice");
    assert_refuses("[{\"key\":\"a\",\"flags\":1.8e19,\"value\":\"\"}]", KV_CONSUL, "whole number");
    assert_refuses("[{\"key\":\"a\"}]", KV_CONSUL, "no value");
    assert_refuses("[{\"key\":\"\\ud83dx\",\"value\":\"\"}]", KV_CONSUL, "surrogate");
    assert_refuses("[{\"key\":\"\\ude00\",\"value\":\"\"}]", KV_CONSUL, "surrogate");
    assert_refuses("[{\"key\":\"\\x\",\"value\":\"\"}]", KV_CONSUL, "escape");
    assert_refuses("[{\"key\":\"a\",\"value\":nul}]", KV_CONSUL, "not a value");
    assert_refuses("[]Error!", KV_CONSUL, "found 'E'");
    assert_refuses("{\"action\":\"get\",\"node\":{}}", KV_ETCD, "version 3");
    char deep[100] = "{\"header\":";
    memset(deep + strlen(deep), '[', 80);
    assert_refuses(deep, KV_ETCD, "nested");
}

static void every_cut_is_noticed(void **state)
{
    (void)state;
    for (enum kv_format format = KV_CONSUL; format <= KV_ETCD; format++) {
        const char *whole = format == KV_CONSUL ? consul : etcd;
        for (size_t size = 1; size < strlen(whole); size++) {
            char cut[sizeof consul + sizeof etcd] = "";
            memcpy(cut, whole, size);
            assert_refuses(cut, format, "cut off");
        }
    }
}

static void tokens_may_straddle_buffers(void **state)
{
    enum { BUFFER_BYTES = 64 << 10 };
    (void)state;
    for (size_t before = 0; before <= strlen(consul); before++) {
        struct buf text = { 0 };
        memset(buf_extend(&text, BUFFER_BYTES - before), ' ', BUFFER_BYTES - before);
        buf_append(&text, consul, sizeof consul);
        assert_reads((const char *)text.data, KV_CONSUL, consul_read);
        buf_fini(&text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(entries_are_decoded),
        cmocka_unit_test(only_whole_documents_are_detected),
        cmocka_unit_test(invalid_text_is_refused),
        cmocka_unit_test(every_cut_is_noticed),
        cmocka_unit_test(tokens_may_straddle_buffers),
    };
    return cmocka_run_group_tests_name("kv_export", tests, NULL, NULL);
}
