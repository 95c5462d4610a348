/* webhook.c - one blocking POST, with TLS and the corporate proxy of the environment. */
#include "mesh/cli/check/webhook.h"

#include <netdb.h>
#include <unistd.h>

#include <gossamer/base/file.h>
#include <gossamer/base/json_out.h>

#include "mesh/cli/cli.h"
#include "mesh/model/config/config_apply.h"
#include "mesh/model/config/text.h"
#include "mesh/node/fetch/fetch.h"
#include "mesh/model/records/check_jwt.h"

#define URL_BYTES_MAX 4096
#define TEXT_BYTES_MAX 1500 /* a chat refuses a long message */
#define TIMEOUT_MS 10000

static gs_err
read_url(const char *file, struct gs_arena *arena, struct key_url *out, struct gs_why *why)
{
    GS_BUF_LOCAL(bytes, URL_BYTES_MAX);
    struct text_place place;
    const char *encoding;
    struct gs_slice text;

    if (gs_file_read(file, GS_FILE_REGULAR, &bytes, why) != GS_E_OK)
        return GS_E_IO;
    text = gs_buf_slice(&bytes);
    if ((encoding = text_decode(&text, &place)))
        return gs_refuse(why, GS_E_MALFORMED, "%s", encoding);
    while (text.len > 0 && (unsigned char)text.ptr[text.len - 1] <= ' ')
        text.len--;
    if (!key_url_parse(gs_arena_copy(arena, gs_slice_trim(text)), out))
        return gs_refuse(why, GS_E_MALFORMED, "it must have only a URL, such as https://HOST/PATH");
    return GS_E_OK;
}

gs_err
webhook_check(const char *file, struct gs_why *why)
{
    GS_ARENA_LOCAL(arena, 1024);
    struct key_url url;

    return read_url(file, &arena, &url, why);
}

/* Callers choose the names of users, so a name must not become a link or a mention. */
void
webhook_body(const char *text, struct gs_buf *out)
{
    GS_BUF_LOCAL(escaped, 8 * TEXT_BYTES_MAX);
    struct json_out j = { out };

    for (size_t i = 0; text[i] && i < TEXT_BYTES_MAX; i++) {
        if (strchr("&<>", text[i]))
            (void)gs_buf_put_str(&escaped, text[i] == '&'   ? "&amp;"
                                           : text[i] == '<' ? "&lt;"
                                                            : "&gt;");
        else
            (void)gs_buf_put(&escaped, (unsigned char)text[i] < ' ' ? " " : &text[i], 1);
        if (text[i] == '@' || (text[i] == ']' && text[i + 1] == '(') ||
            (text[i] == ':' && text[i + 1] == '/'))
            (void)gs_buf_put_str(&escaped, "\u200b");
    }
    json_obj(&j);
    json_kslice(&j, "text", gs_buf_slice(&escaped));
    json_obj_end(&j);
}

/* Tries the addresses of the host until one responds. */
static gs_err
send_to(const char *host, uint16_t port, struct fetch_options *o, unsigned *status,
        struct gs_why *why)
{
    struct addrinfo *all;
    int error = getaddrinfo(host, NULL, &(struct addrinfo){ .ai_socktype = SOCK_STREAM }, &all);
    struct cli_answer answer;
    gs_err e = GS_E_IO;

    if (error != 0)
        return gs_refuse(why, GS_E_IO, "%s: %s", host, gai_strerror(error));
    for (const struct addrinfo *a = all; a && e != GS_E_OK; a = a->ai_next) {
        if (gs_addr_from_sockaddr(&o->address, a->ai_addr) != GS_E_OK)
            continue;
        o->address.port = port;
        e = cli_http_fetch(o, &answer, why);
    }
    freeaddrinfo(all);
    if (e != GS_E_OK)
        return GS_E_IO;
    *status = answer.status;
    gs_buf_fini(&answer.body);
    return GS_E_OK;
}

/* Returns the proxy that the environment names for this URL. Its host is NULL if there is none. */
static struct corporate_proxy
find_proxy(const struct key_url *url, struct config *c)
{
    GS_PROBLEMS_LOCAL(problems);

    config_corporate_derive(c, environ, &problems);
    if (!url->is_https ||
        corporate_is_bypassed(c->corporate.exceptions, gs_slice_str(url->host), url->port))
        return (struct corporate_proxy){ NULL };
    return c->corporate.https;
}

static gs_err
post(const struct key_url *url, struct gs_slice body, struct config *c, struct gs_why *why)
{
    struct field fields[] = { { GS_SLICE("content-type"), GS_SLICE("application/json") },
                              { GS_SLICE("user-agent"), GS_SLICE("gossamer") } };
    const char *slash = gs_slice_starts(url->path, GS_SLICE("/")) ? "" : "/";
    const struct corporate_proxy proxy = find_proxy(url, c);
    const struct gs_slice system_roots[TLS_FILES] = { { NULL } };
    struct fetch_tls tls = { .name = url->host };
    struct fetch_options o = { .tls = url->is_https ? &tls : NULL,
                               .request = { .method = GS_SLICE("POST"),
                                            .authority = url->authority,
                                            .path = GS_ARENA_SLICE(&c->arena, "%s%.*s", slash,
                                                                   GS_SLICE_FMT(url->path)),
                                            .fields = fields,
                                            .count = GS_COUNT(fields) },
                               .body = body,
                               .timeout_ms = TIMEOUT_MS };
    unsigned status = 0;
    enum tls_file wrong;
    gs_err e;

    if (o.tls && tls_context_new(system_roots, &tls.context, &wrong, why) != GS_E_OK)
        return GS_E_IO;
    if (proxy.host)
        o.connect = corporate_connect(&proxy, corporate_authority(url->host, url->port, &c->arena),
                                      &c->arena);
    e = send_to(proxy.host ?: url->host, proxy.host ? proxy.port : url->port, &o, &status, why);
    tls_context_free(tls.context);
    if (e != GS_E_OK || status / 100 == 2)
        return e;
    return gs_refuse(why, status == 400 || status == 413 || status == 422 ? GS_E_INVALID : GS_E_IO,
                     "the chat responds with status %u", status);
}

gs_err
webhook_post(const char *file, const char *text, struct gs_why *why)
{
    GS_BUF_LOCAL(body, 16 * TEXT_BYTES_MAX);
    struct config c = { 0 }; /* only for its proxies and its arena */
    struct key_url url;
    gs_err e;

    gs_arena_init(&c.arena, NULL, 0, 1024);
    webhook_body(text, &body);
    e = read_url(file, &c.arena, &url, why);
    if (e == GS_E_OK)
        e = post(&url, gs_buf_slice(&body), &c, why);
    gs_arena_fini(&c.arena);
    return e;
}
