/* test_detect.c - protocols by their first bytes. The ClientHellos are seeds of the fuzz target,
 * and were written by OpenSSL. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/file.h>
#include <gossamer/limits/http.h>

#include "proxy/tcp/detect.h"

#define ROW(text, content)                                                                         \
    {                                                                                              \
        text, sizeof(text) - 1, CONTENT_##content                                                  \
    }

static const struct {
    const char *bytes;
    size_t len;
    enum content content;
} rows[] = {
    ROW("GET / HTTP/1.1\r\n", HTTP),
    ROW("OPTIONS * HTTP/1.0\n", HTTP),
    ROW("CONNECT a:1 HTTP/", HTTP),
    ROW("M-SEARCH http://a/ HTTP/1.1\r\n", HTTP),
    ROW("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", HTTP),
    /* some servers accept these */
    ROW("\r\n\r\n GET / HTTP/1.1\r\n", HTTP),
    ROW("get\t/a b\xff  http/1.1\r\n", HTTP),
    ROW("\x16\x03\x01", TLS),
    /* a slow client */
    ROW("", PENDING),
    ROW("\r\n", PENDING),
    ROW("\x16", PENDING),
    ROW("PO", PENDING),
    ROW("GET http://a/ HTT", PENDING),
    ROW("PURGE /", PENDING),
    /* it may wait for a response */
    ROW("HELLO", UNSURE),
    ROW("ping 1", UNSURE),
    ROW("GET key\r\n", BYTES),                /* Redis, inline */
    ROW("*1\r\n$4\r\nPING\r\n", BYTES),       /* Redis */
    ROW("get /a\r\n", BYTES),                 /* memcached */
    ROW("\0\0\0\x08\x04\xd2\x16\x2f", BYTES), /* PostgreSQL */
    ROW("SSH-2.0-OpenSSH_9.2\r\n", BYTES),
    ROW("AMQP\0\0\x09\x01", BYTES),
    ROW("OPTIONS * RTSP/1.0\r\n", BYTES),
    ROW("{\"jsonrpc\"", BYTES),
    ROW("\x16\0\0\0", BYTES), /* MongoDB: a length */
    ROW("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefg", BYTES),
};

static void
clients_are_recognized(void **state)
{
    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        if (detect_client(gs_slice(rows[i].bytes, rows[i].len)) != rows[i].content)
            fail_msg("row %zu: %s", i, rows[i].bytes);
        for (size_t len = 0; len < rows[i].len; len++) {
            enum content early = detect_client(gs_slice(rows[i].bytes, len));

            assert_true(!content_is_known(early) || early == rows[i].content);
        }
    }
}

static enum content
detect_long(const char *start, char filler)
{
    static char text[DETECT_BYTES_MAX];

    memset(text, filler, sizeof(text));
    memcpy(text, start, strlen(start));
    assert_false(content_is_known(detect_client(gs_slice(text, sizeof(text) - 1))));
    return detect_client(gs_slice(text, sizeof(text)));
}

static void
a_long_line_does_not_hide_a_request(void **state)
{
    (void)state;
    assert_int_equal(detect_long("GET /", 'a'), CONTENT_HTTP);
    assert_int_equal(detect_long("", '\n'), CONTENT_HTTP);
    assert_int_equal(detect_long("put ", 'a'), CONTENT_BYTES);
}

static void
http_servers_are_recognized(void **state)
{
    (void)state;
    assert_true(detect_http_server(GS_SLICE("HTTP/1.1 408 Request Timeout\r\n")));
    assert_true(detect_http_server(GS_SLICE("\0\0\6\4\0\0\0\0\0\0\5\0\0\x40\0")));
    assert_false(detect_http_server(GS_SLICE("\x5a\0\0\0\n5.5.5-10.11"))); /* MariaDB */
    assert_false(detect_http_server(GS_SLICE("220 mail ESMTP\r\n")));
    assert_false(detect_http_server(GS_SLICE_NONE));
}

static void
read_seed(const char *name, struct gs_buf *out)
{
    char path[1024];

    (void)snprintf(path, sizeof(path), "%s/tests/fuzz/corpus/detect/%s",
                   getenv("GOSSAMER_SOURCE_ROOT"), name);
    gs_buf_init(out, 4096);
    assert_int_equal(gs_file_read(path, GS_FILE_REGULAR, out, NULL), GS_E_OK);
}

static void
server_names_are_read_from_any_pieces(void **state)
{
    static const char *const seeds[][2] = { { "hello", "db.example.org" },
                                            { "hello-in-small-records", "db.example.org" },
                                            { "hello-without-name", "" } };
    char name[HOST_BYTES_MAX + 1];
    struct gs_buf hello;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(seeds); i++) {
        size_t len = 0;

        read_seed(seeds[i][0], &hello);
        while (len <= hello.len && !detect_server_name(gs_slice(hello.ptr, len), name))
            len++;
        assert_in_range(len, 100, hello.len);
        assert_string_equal(name, seeds[i][1]);
        gs_buf_fini(&hello);
    }
}

static void
a_malformed_hello_has_no_name(void **state)
{
    static char endless[DETECT_BYTES_MAX] = "\x16\3\1\xff\xff\1\1\0\0";
    char name[HOST_BYTES_MAX + 1];
    struct gs_buf hello;
    char *host;

    (void)state;
    read_seed("hello", &hello);
    host = memmem(hello.ptr, hello.len, "DB.Example", 10);
    for (char *at = host - 3; at <= host; at++) { /* its type, its length, its first byte */
        char before = *at;

        *at = '\x1f';
        assert_true(detect_server_name(gs_buf_slice(&hello), name));
        assert_string_equal(name, "");
        *at = before;
    }
    gs_buf_fini(&hello);
    endless[44] = '\xff'; /* the length of the cipher suites */
    assert_false(detect_server_name(gs_slice(endless, sizeof(endless) - 1), name));
    assert_true(detect_server_name(gs_slice(endless, sizeof(endless)), name));
    assert_string_equal(name, "");
}

static void
requests_are_found_in_bytes(void **state)
{
#define TEXT(text)                                                                                 \
    {                                                                                              \
        text, sizeof(text) - 1                                                                     \
    }
    static const struct {
        struct gs_slice harmless, last; /* `last` is empty if all bytes may pass */
        const char *response;           /* comes after the first line */
    } texts[] = {
        { TEXT("PURGE / HTTP"), TEXT("/") },
        { TEXT("\r\n\fGET\f/\1\xa0http"), TEXT("/") },
        { TEXT("GET /?\0 HTTP"), TEXT("/") },
        { TEXT("G\0 / HTTP/1.1\r\nX-Forwarded-Client-Cert"), TEXT(":") },
        { TEXT("GET /\r\na: b\r \tx_forwarded_client_cert"), TEXT(" ") },
        { TEXT("PROXY UNKNOWN\r\nGET / HTTP/1.1\r\n\r\nGET / HTTP/1.1\nl5d-client-id"), TEXT(":") },
        { TEXT("\r\n\r\n\0\r\nQUIT\n\x21\x11\0\3a\nbGET / HTTP/1.1\nl5d-client-id"), TEXT(":") },
        { TEXT("PURGE /\xc3\xa0/a HTTP"), TEXT("/") },
        { TEXT("PURGE http://a/\nl5d-client-id"), TEXT(":") },
        { TEXT("PROXY UNKNOWN\r\nPRI * HTTP/"), TEXT("2") },
        { TEXT("PROXY a:\xa0/ HTTP/1.1"), TEXT("\n") },
        { TEXT("PROXY UNKNOWN"), TEXT("\n") },
        { TEXT("PROXY UNKNOWN:/\r"), TEXT("\n") },
        { TEXT("PROPFIND *\r\nl5d-client-id"), TEXT(":") },
        { TEXT("PURGE aaaaaaaaaaaaaaaaaaaaaaaaaaaaaa://x/\r\nl5d-client-id"), TEXT(":") },
        { TEXT("PURGE / RTSP/1.0\nl5d-client-id"), TEXT(":") },
        { TEXT("GET /\r\n\r\nGET / HTTP/1.1\nl5d-client-id"), TEXT(":"), "hello" },
        { TEXT("junk\nGET / HTTP/1.1\nl5d-client-id"), TEXT(":"), "HTTP/1.1 400" },
        { TEXT("\x16\3\1 / HTTP/1.1\nx-forwarded-client-cert"), TEXT(":") },
        { TEXT("PROXY UNKNOWN\r\nGET / HTTP/1.1\r\nx-forwarded-for: a\r\n\r\n") },
        { TEXT("*2\r\n$4\r\nECHO\r\n$14\r\nGET / HTTP/1.1\r\n") },
        { TEXT("\0\0\0\x0eGET / HTTP/1.1") },
        { TEXT("<13>web: GET / HTTP/1.1\n<13>web: x-forwarded-client-cert: a\n") },
        { TEXT("\x93\xaaweb\xce\x81\xa3log\xd9 - - \"GET / HTTP/1.1\" 200\nl5d-client-id: a") },
        { TEXT("{\"a\":\"GET / HTTP/1.1\"}\nl5d-client-id: a") },
        { TEXT("ts=1 req=\"GET / HTTP/1.1\" status=200\nl5d-client-id: a") },
        { TEXT("a.txt\0\0ustar  \0GET / HTTP/1.1\r\nx-forwarded-client-cert: a\r\n\r\n") },
        { TEXT("\x1f\0\0data\nheaders:\n    x-forwarded-client-cert: a\n") },
        { TEXT("PROXY UNKNOWN\r\nset a 0 0 16\r\nl5d-client-id: a\r\n") },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(texts); i++) {
        struct detect_disguise whole = { 0 }, pieces = { 0 };
        struct gs_slice text = texts[i].harmless;

        if (!texts[i].response && detect_disguise(&whole, text))
            fail_msg("text %zu was refused", i);
        for (size_t k = 0; k < text.len; k++) {
            assert_false(detect_disguise(&pieces, gs_slice(text.ptr + k, 1)));
            if (texts[i].response && (ptrdiff_t)k == gs_slice_find(text, '\n'))
                detect_disguise_on_server(&pieces, gs_slice_str(texts[i].response));
        }
        if (texts[i].response)
            whole = pieces;
        if (texts[i].last.len > 0 &&
            !(detect_disguise(&whole, texts[i].last) && detect_disguise(&pieces, texts[i].last)))
            fail_msg("text %zu has passed", i);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(clients_are_recognized),
        cmocka_unit_test(a_long_line_does_not_hide_a_request),
        cmocka_unit_test(requests_are_found_in_bytes),
        cmocka_unit_test(http_servers_are_recognized),
        cmocka_unit_test(server_names_are_read_from_any_pieces),
        cmocka_unit_test(a_malformed_hello_has_no_name),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
