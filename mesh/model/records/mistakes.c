/* mistakes.c - compares the values of a security policy with what a request can have. */
#include "mesh/model/records/mistakes.h"

#include <gossamer/mcp_call.h>

#define SEVERAL "this is one value: write each as an item of the list, as in [a, b]"

static bool
has_any(struct gs_slice text, const char *characters)
{
    return GS_ANY(i, text.len, text.ptr[i] != '\0' && strchr(characters, text.ptr[i]));
}

static bool
has_only(struct gs_slice text, const char *besides_alphanumerics)
{
    return GS_ALL(i, text.len,
                  gs_is_alnum(text.ptr[i]) || strchr(besides_alphanumerics, text.ptr[i]));
}

static bool
has_range(struct gs_slice text, unsigned char first, unsigned char last)
{
    return GS_ANY(i, text.len,
                  (unsigned char)text.ptr[i] >= first && (unsigned char)text.ptr[i] <= last);
}

/* A quote at only one end is what YAML leaves of a quoted text with a comma in a list. */
static bool
is_in_curly_quotes(struct gs_slice text)
{
    static const char *const quotes[] = { "\u201c", "\u201d", "\u201e", "\u2018",
                                          "\u2019", "\u201a", "\u00ab", "\u00bb" };
    size_t kinds = 0;
    bool ends_with_one = false;

    for (size_t i = 0; i < GS_COUNT(quotes); i++) {
        if (gs_slice_starts(text, gs_slice_str(quotes[i])))
            return true;
        ends_with_one = ends_with_one || gs_slice_ends(text, gs_slice_str(quotes[i]));
        kinds += gs_slice_contains(text, quotes[i]);
    }
    return ends_with_one && kinds == 1;
}

const char *
mistakes_in_text(struct gs_slice text)
{
    /* A no-break space, a soft hyphen, a space without width, marks of direction, a word joiner,
     * and a byte order mark. */
    static const char *const invisible[] = { "\u00a0", "\u00ad", "\u200b", "\u200e",
                                             "\u200f", "\u2060", "\ufeff" };

    if (is_in_curly_quotes(text))
        return "the curly quotes are a part of this value: write straight ones";
    if (gs_slice_trim(text).len < text.len)
        return "the blank at its beginning or end is a part of this value: remove it";
    if (has_any(text, "\r\n"))
        return "the line break is a part of this value: write it on one line";
    if (GS_ANY(i, GS_COUNT(invisible), gs_slice_contains(text, invisible[i])))
        return "this value has an invisible character: type it again";
    return NULL;
}

static const char *
in_method(const struct authz_value *v, bool blocks)
{
    if (!has_only(v->text, "-_"))
        return has_any(v->text, ", |;/") ? SEVERAL : "no method is spelt like this";
    if (!blocks && has_range(v->text, 'a', 'z'))
        return "write the method in capitals, such as GET";
    return NULL;
}

static const char *
in_host(const struct authz_value *v)
{
    if (has_any(v->text, ", |;"))
        return SEVERAL;
    if (!has_only(v->text, "-._:[]"))
        return "no host matches this: write HOST or HOST:PORT in ASCII, without a scheme or a path";
    return NULL;
}

/* A path that really has one of these characters can be written with its escape. */
static const char *
in_path(const struct authz_value *v, bool blocks)
{
    static const char *const removed[] = { "//", "/./", "/../", ";", "%2F", "%2f" };

    if (v->form != AUTHZ_SUFFIX && !gs_slice_starts(v->text, GS_SLICE("/")))
        return "no path matches this, because every path begins with '/'";
    if (gs_slice_contains(v->text, ",/") || gs_slice_contains(v->text, " /") ||
        gs_slice_contains(v->text, "|/"))
        return SEVERAL;
    if (has_any(v->text, "?#"))
        return "paths are compared without their query and fragment";
    if (v->form != AUTHZ_TEMPLATE && has_any(v->text, "{}"))
        return "only {*} and {**} are placeholders; for a brace itself, write %7B or %7D";
    /* These can block a request, because some servers do not normalize its path. */
    if (!blocks && GS_ANY(i, GS_COUNT(removed), gs_slice_contains(v->text, removed[i])))
        return "paths are compared in normal form: write it without ';', '//', dot segments and "
               "%2F";
    return NULL;
}

/* Other issuers have paths of their own, so this knows only usual slips, such as default/web. */
static bool
is_no_principal(struct gs_slice text)
{
    struct gs_slice domain = gs_slice_before(text, '/');

    if (gs_slice_ends(text, GS_SLICE("/")) || gs_slice_eq(domain, GS_SLICE("ns")))
        return true;
    if (gs_slice_starts(gs_slice_from(text, domain.len), GS_SLICE("/ns/")))
        return !gs_slice_contains(text, "/sa/");
    return domain.len == text.len ||
           (!has_any(domain, ".") && gs_slice_rfind(text, '/') == (ptrdiff_t)domain.len);
}

static const char *
in_identity(enum authz_key key, const struct authz_value *v)
{
    if (has_any(v->text, ", |;"))
        return SEVERAL;
    if (has_any(v->text, "\"'") || has_range(v->text, 0x80, 0xff))
        return "no caller has a name with quotes, or with characters outside ASCII";
    if (key == AUTHZ_PRINCIPAL && v->form == AUTHZ_EXACT && is_no_principal(v->text))
        return "no caller has this principal: write cluster.local/ns/NAMESPACE/sa/SERVICE";
    if (key == AUTHZ_NAMESPACE && (!has_only(v->text, "-._*") || has_range(v->text, 'A', 'Z')))
        return "no caller has this namespace: write only its name, in lower case";
    if (key == AUTHZ_DOMAIN && has_any(v->text, ":/"))
        return "no caller has this trust domain: write only its name, such as cluster.local";
    return NULL;
}

static const char *
in_user(const struct authz_value *v)
{
    ptrdiff_t slash = gs_slice_rfind(v->text, '/');

    if (gs_slice_contains(v->text, ",http") || gs_slice_contains(v->text, " http"))
        return SEVERAL;
    if (v->form != AUTHZ_SUFFIX &&
        (slash < 0 ? v->form == AUTHZ_EXACT
                   : gs_slice_ends(gs_slice_head(v->text, (size_t)slash), GS_SLICE(":/"))))
        return "no token matches this: write ISSUER/SUBJECT, or ISSUER/* for all subjects";
    return NULL;
}

/* The name of a prompt may have blanks, and the URI of a resource commas. */
static const char *
in_call(enum mcp_key key, const struct authz_value *v)
{
    bool is_uri = key == MCP_NAME && has_any(v->text, ":");

    if (gs_slice_contains(v->text, ", ") || (!is_uri && has_any(v->text, ",|")) ||
        (key == MCP_METHOD && has_any(v->text, " ")))
        return SEVERAL;
    if (key != MCP_NAME && has_range(v->text, 0x80, 0xff))
        return "the names of methods and models have only ASCII characters";
    return NULL;
}

const char *
mistakes_in_value(const struct security_field *f, struct gs_slice text, const struct authz_value *v,
                  bool blocks)
{
    enum mcp_key of_call = f->key == AUTHZ_HEADER ? mcp_key_of(f->header) : MCP_KEYS;
    bool may_have_star = f->key == AUTHZ_HEADER && of_call == MCP_KEYS;
    const char *in_text = mistakes_in_text(text);

    if (in_text)
        return in_text;
    if (!may_have_star && v->form != AUTHZ_TEMPLATE && v->form != AUTHZ_GLOB &&
        has_any(v->text, "*"))
        return f->key == AUTHZ_PATH
                   ? "only one '*' at the beginning or at the end is a wildcard: write {*} for a "
                     "segment, {**} for several, or %2A for a star itself"
                   : "only one '*' at the beginning or at the end is a wildcard";
    switch (f->key) {
    case AUTHZ_METHOD:
        return in_method(v, blocks);
    case AUTHZ_HOST:
        return in_host(v);
    case AUTHZ_PATH:
        return in_path(v, blocks);
    case AUTHZ_PRINCIPAL:
    case AUTHZ_NAMESPACE:
    case AUTHZ_ACCOUNT:
    case AUTHZ_DOMAIN:
        return in_identity(f->key, v);
    case AUTHZ_USER:
        return in_user(v);
    case AUTHZ_CLAIM: /* the claim is split at its blanks */
        return gs_slice_eq(f->header, GS_SLICE("[scope]")) && has_any(v->text, " ") ? SEVERAL
                                                                                    : NULL;
    default:
        return of_call != MCP_KEYS ? in_call(of_call, v) : NULL;
    }
}

const char *
mistakes_in_key(const struct security_field *f)
{
    struct gs_slice rest =
        f->key == AUTHZ_HEADER || f->key == AUTHZ_CLAIM ? f->header : GS_SLICE("");
    struct gs_slice name;

    while (gs_slice_cut(&rest, ']', &name)) {
        name = gs_slice_from(name, gs_slice_starts(name, GS_SLICE("[")));
        if (name.len > 0 && (mistakes_in_text(name) || has_any(gs_slice_head(name, 1), "\"'`")))
            return "write the name in the brackets without quotes and blanks around it";
    }
    return NULL;
}
