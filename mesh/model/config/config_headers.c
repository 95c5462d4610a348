/* config_headers.c - reads the headers_file of an external target: one "Name: value" on each line.
 * The values are secrets, so no finding repeats any text of the file. */
#include <ctype.h>
#include <sys/stat.h>

#include <gossamer/base/file.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/config/codes.h"
#include "mesh/model/config/config_apply.h"
#include "mesh/model/config/text.h"

#define FILE_BYTES_MAX 16384

static bool
is_key_name(struct gs_slice name)
{
    return gs_slice_ends_among_nocase(name, "authorization -key _key apikey -token -secret");
}

/* Is it in quotes or brackets, or a variable such as $KEY, $(command) or %KEY%? A generated key may
 * begin with "$" too, but then has other characters than the name of a variable. */
static bool
is_unexpanded(struct gs_slice key)
{
    const char *name = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_";

    if (key.ptr[0] == '$')
        return GS_ALL(i, key.len - 1, strchr(name, key.ptr[i + 1])) ||
               gs_slice_matches(key, GS_SLICE("$(*)")) || gs_slice_matches(key, GS_SLICE("${*}")) ||
               gs_slice_starts(key, GS_SLICE("$env:"));
    return gs_slice_matches(key, GS_SLICE("\"*\"")) || gs_slice_matches(key, GS_SLICE("'*'")) ||
           gs_slice_matches(key, GS_SLICE("<*>")) || gs_slice_matches(key, GS_SLICE("%*%")) ||
           gs_slice_matches(key, GS_SLICE("{{*}}"));
}

/* A script that fails to get a token still writes its line, with whatever it got instead. Returns
 * why the value cannot be a key, or NULL. */
static const char *
check_key(struct gs_slice name, struct gs_slice value)
{
    struct gs_slice scheme = gs_slice_before(value, ' '), key = value;
    bool is_login = gs_slice_ends(name, GS_SLICE("authorization"));
    /* Other schemes have parameters, and a secret may be a passphrase. */
    bool is_token = gs_slice_eq_nocase(scheme, GS_SLICE("bearer")) ||
                    !(is_login || gs_slice_ends(name, GS_SLICE("secret")));

    if (gs_slice_among_nocase(scheme, is_login || scheme.len < value.len
                                          ? "bearer basic token key apikey api-key"
                                          : "bearer"))
        key = gs_slice_trim(gs_slice_from(value, scheme.len));
    if (key.len == 0 || gs_slice_among(key, "null nil None undefined"))
        return "the key is missing; the variable or the command that gives it was empty";
    if (is_unexpanded(key))
        return "write the key itself, without quotes, brackets or the name of a variable";
    if (gs_slice_printable(key).len < key.len)
        return "the key has a character that is not ASCII, such as a curly quote or a special "
               "blank";
    if (is_token && gs_slice_find(key, ' ') >= 0)
        return "the key has blanks, so it may be an error message, or have a comment";
    if (is_token && GS_ANY(i, key.len, strchr("\"'{}<>", key.ptr[i])))
        return "the key has quotes or brackets, so it may be an error message";
    return NULL;
}

/* Parses one line of a headers file into *out. Returns an error message, or NULL if the line is
 * valid. */
static const char *
parse_line(struct gs_slice value, struct gs_arena *arena, struct header_value *out)
{
    struct gs_slice name = value;
    char *lower;

    if (!gs_slice_cut(&value, ':', &name) || !value.ptr || name.len == 0)
        return "expected a header, such as Authorization: Bearer KEY";
    lower = gs_arena_zalloc(arena, name.len + 1);
    for (size_t i = 0; i < name.len; i++) {
        lower[i] = (char)tolower((unsigned char)name.ptr[i]);
        if (!isalnum((unsigned char)lower[i]) && lower[i] != '-' && lower[i] != '_')
            return "the name of a header may have letters, digits, '-' and '_'";
    }
    if (gs_slice_among(gs_slice_str(lower),
                       "content-length transfer-encoding connection upgrade te trailer expect"))
        return "the proxy sets this header itself";
    value = gs_slice_trim(value);
    for (size_t i = 0; i < value.len; i++) {
        if (gs_slice_control(gs_slice_from(value, i)))
            return "the value has a control character";
    }
    *out = (struct header_value){ .name = gs_slice_str(lower),
                                  .value = gs_arena_copy_secret(arena, value) };
    if (value.len == 0)
        return "the value is missing";
    return is_key_name(out->name) ? check_key(out->name, value) : NULL;
}

static void
parse_file(const struct config_apply *a, struct gs_slice rest, struct config_target *t)
{
    struct header_value *headers = gs_arena_zalloc(a->arena, POLICY_HEADERS_MAX * sizeof(*headers));
    struct text_place at;
    const char *wrong = text_decode(&rest, &at);
    struct gs_slice line;

    t->headers = headers;
    if (wrong) {
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_VALUE, t->headers_file, at.line,
                        at.column, NULL, "%s", wrong);
        return;
    }
    for (unsigned number = 1; gs_slice_cut(&rest, '\n', &line); number++) {
        wrong = "too many headers";
        line.len -= gs_slice_ends(line, GS_SLICE("\r"));
        line = gs_slice_trim(line);
        if (line.len == 0 || line.ptr[0] == '#')
            continue;
        if (t->header_count < POLICY_HEADERS_MAX)
            wrong = parse_line(line, a->arena, &headers[t->header_count++]);
        if (wrong) {
            const struct header_value *last = &headers[t->header_count - 1];

            t->has_wrong_key = a->starts && last->name.len > 0 && is_key_name(last->name);
            t->header_count = 0;
            gs_problems_add(a->problems, t->has_wrong_key ? GS_SEV_WARNING : GS_SEV_ERROR,
                            CODE_CONFIG_VALUE, t->headers_file, number, 1, NULL, "%s", wrong);
            return;
        }
    }
}

/* The time comes first. Otherwise the former key could get the time of the next one. */
static gs_err
read_file(struct config_target *t, struct gs_buf *text, struct gs_why *why)
{
    t->written_ns = gs_file_written_ns(t->headers_file);
    return gs_file_read(t->headers_file, GS_FILE_REGULAR, text, why);
}

bool
config_has_key(const struct config_target *t)
{
    return GS_ANY(i, t->header_count, is_key_name(t->headers[i].name));
}

bool
config_reread_headers(struct config_target *t, struct gs_arena *arena, struct gs_why *why)
{
    GS_PROBLEMS_LOCAL(problems);
    struct gs_buf text;
    bool is_valid = false;

    gs_buf_init_secret(&text, FILE_BYTES_MAX);
    t->header_count = 0;
    if (read_file(t, &text, why) == GS_E_OK) {
        parse_file(&(struct config_apply){ arena, &problems }, gs_buf_slice(&text), t);
        is_valid = problems.count == 0 && t->header_count > 0;
        (void)gs_refuse(why, GS_E_INVALID, "%s",
                        problems.count > 0 ? problems.items[0].message : "it has no headers");
    }
    gs_buf_fini(&text);
    return is_valid;
}

void
config_read_headers(const struct config_apply *a, const char *field, const struct tree *path,
                    struct config_target *t)
{
    struct gs_buf text;
    struct gs_why why;

    gs_buf_init_secret(&text, FILE_BYTES_MAX);
    if (read_file(t, &text, &why) == GS_E_OK)
        parse_file(a, gs_buf_slice(&text), t);
    else
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_FILE, a->file, path->line,
                        path->column, field, "cannot read %s: %s", t->headers_file, why.text);
    if (gs_file_mode(t->headers_file) & S_IROTH) {
        gs_problems_add(a->problems, GS_SEV_WARNING, CODE_CONFIG_FILE, a->file, path->line,
                        path->column, field, "all users can read %s", t->headers_file);
        gs_problem_hint(a->problems, "chmod 600 %s", t->headers_file);
    }
    gs_buf_fini(&text);
}

const struct config_target *
config_next_headers_file(const struct config *c, size_t at[static 2])
{
    for (; at[0] < c->external.count; at[0]++, at[1] = 0) {
        const struct config_targets *list = &c->external.items[at[0]].targets;

        while (at[1] < list->count) {
            if (list->items[at[1]++].headers_file)
                return &list->items[at[1] - 1];
        }
    }
    return NULL;
}
