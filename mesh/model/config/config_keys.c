/* config_keys.c - reads the gossip keys, or the invite, from a key file. Every temporary copy of a
 * key is wiped after use, and no finding repeats a key. */
#include "mesh/model/config/config.h"

#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/base64.h>
#include <gossamer/base/file.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/config/codes.h"
#include "mesh/model/config/text.h"

_Static_assert(CONFIG_KEY_TEXT == BASE64_TEXT(CONFIG_KEY_BYTES), "a key in base64, and a NUL");

void
config_key_text(const uint8_t key[CONFIG_KEY_BYTES], char out[CONFIG_KEY_TEXT])
{
    (void)base64_encode(gs_slice(key, CONFIG_KEY_BYTES), BASE64_STANDARD, out);
}

/* Decodes a key from base64. It accepts only the exact text that config_key_text() writes, so the
 * unused bits of the last base64 digit must be 0. */
static bool
decode_key(struct gs_slice text, uint8_t out[CONFIG_KEY_BYTES])
{
    char again[CONFIG_KEY_TEXT];
    bool is_exact;

    if (base64_decode(text, BASE64_STANDARD, NULL) != CONFIG_KEY_BYTES)
        return false;
    (void)base64_decode(text, BASE64_STANDARD, out);
    config_key_text(out, again);
    is_exact = gs_slice_eq(text, gs_slice_str(again));
    explicit_bzero(again, sizeof(again));
    return is_exact;
}

bool
config_is_secret(struct gs_slice text)
{
    uint8_t key[CONFIG_KEY_BYTES];
    bool is_key = decode_key(gs_slice_trim(text), key);

    explicit_bzero(key, sizeof(key));
    return is_key ||
           (text.len > 0 && memmem(text.ptr, text.len, INVITE_PREFIX, strlen(INVITE_PREFIX)));
}

const char *
config_shown_path(const char *path)
{
    return config_is_secret(gs_slice_str(path)) ? "(a key or an invite, not its file)" : path;
}

static bool
known(const struct config_keys *k, const uint8_t key[CONFIG_KEY_BYTES])
{
    return GS_ANY(i, k->count, memcmp(k->items[i], key, CONFIG_KEY_BYTES) == 0);
}

static void
refuse(struct gs_problems *problems, const char *path, unsigned line, const char *what)
{
    gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_KEYS, path, line, line ? 1 : 0, NULL, "%s",
                    what);
    gs_problem_hint(problems,
                    "gossamer keys export prints the key of a running mesh, and gossamer invite an "
                    "invite; for a new mesh, use gossamer keys generate");
}

static void
refuse_unreadable(struct gs_problems *problems, const char *path, const char *what)
{
    struct gs_why hint;

    if (config_is_secret(gs_slice_str(path))) {
        gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_KEYS, config_shown_path(path), 0, 0,
                        NULL, "cannot be read");
        gs_problem_hint(problems, "write it to a file, and give the path of that file");
        return;
    }
    if (gs_file_permitted(path, GS_FILE_READ, &hint) == GS_E_OK) {
        refuse(problems, path, 0, what);
        return;
    }
    gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_KEYS, path, 0, 0, NULL,
                    "cannot be read: Permission denied");
    gs_problem_hint(problems, "%s", hint.text);
}

static void
take_invite(struct config_keys *k, struct gs_slice text, const char *path, unsigned line,
            struct gs_problems *problems)
{
    if (!k->invite && k->count == 0) {
        k->invite = gs_zalloc(sizeof(*k->invite));
        if (invite_read(text, k->invite))
            return;
    }
    gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_KEYS, path, line, 1, NULL,
                    k->count == 0 && k->invite->terms[0] == '\0'
                        ? "the invite is damaged or incomplete"
                        : "a file has either one invite or mesh keys");
    gs_problem_hint(problems, "copy the output of gossamer invite into it, and nothing else");
}

static void
take_line(struct config_keys *k, struct gs_slice text, const char *path, unsigned line,
          struct gs_problems *problems)
{
    uint8_t key[CONFIG_KEY_BYTES];

    if (gs_slice_ends(text, GS_SLICE("\r")))
        text.len--;
    text = gs_slice_trim(text);
    if (text.len == 0 || text.ptr[0] == '#')
        return;
    if (k->invite || gs_slice_starts(text, GS_SLICE(INVITE_PREFIX)))
        take_invite(k, text, path, line, problems);
    else if (!decode_key(text, key))
        refuse(problems, path, line,
               "not a key: write one key on each line, as base64 of 32 bytes");
    else if (known(k, key))
        refuse(problems, path, line, "this key is already in the file");
    else if (k->count == GOSSIP_KEYS_MAX)
        refuse(problems, path, line, "too many keys; at most 16 are allowed");
    else
        memcpy(k->items[k->count++], key, sizeof(key));
    explicit_bzero(key, sizeof(key));
}

/* Reports a key file that other users can access, because anyone with a key can join the mesh. A
 * pipe, such as `<(pass show mesh)`, is private and passes. */
static void
check_mode(const char *path, struct gs_problems *problems)
{
    unsigned mode = gs_file_mode(path);
    bool all = mode & 06;

    if (!(mode & 066))
        return;
    gs_problems_add(problems, all ? GS_SEV_ERROR : GS_SEV_WARNING, CODE_CONFIG_KEYS, path, 0, 0,
                    NULL, "%s can access it (mode %03o), and anyone with a key can join",
                    all ? "all users" : "a group", mode);
    gs_problem_hint(problems, "chmod 600 %s; if somebody may have read it, use a new key", path);
}

gs_err
config_parse_keys(struct gs_slice text, const char *path, struct config_keys *out,
                  struct gs_problems *problems)
{
    struct config_keys k = { gs_calloc(GOSSIP_KEYS_MAX, CONFIG_KEY_BYTES), 0 };
    size_t errors_before = problems->errors;
    struct text_place at;
    const char *wrong = text_decode(&text, &at);
    struct gs_slice line;

    _Static_assert(GOSSIP_KEYS_MAX == 16, "a message has this number");
    if (wrong) {
        gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_KEYS, path, at.line, at.column, NULL,
                        "%s", wrong);
        text = GS_SLICE_NONE;
    }
    for (unsigned n = 1; gs_slice_cut(&text, '\n', &line); n++)
        take_line(&k, line, path, n, problems);
    if (k.count == 0 && !k.invite && problems->errors == errors_before)
        refuse(problems, path, 0, "the file has no key");
    if (problems->errors > errors_before) {
        config_keys_fini(&k);
        return GS_E_INVALID;
    }
    *out = k;
    return GS_E_OK;
}

gs_err
config_load_keys(const char *path, struct config_keys *out, struct gs_problems *problems)
{
    size_t errors_before = problems->errors;
    struct config_keys k = { NULL };
    GS_BUF_LOCAL(text, CONFIG_KEY_FILE_BYTES_MAX);
    struct gs_why why;

    /* Reserve all memory now, because growing the buffer would leave copies of keys behind. */
    GS_ASSERT(gs_buf_reserve(&text, CONFIG_KEY_FILE_BYTES_MAX));
    if (gs_file_read(path, GS_FILE_ANY, &text, &why) != GS_E_OK) {
        refuse_unreadable(problems, path, why.text);
    } else {
        check_mode(path, problems);
        (void)!config_parse_keys(gs_buf_slice(&text), path, &k, problems);
    }
    explicit_bzero(text.ptr, text.cap);
    if (problems->errors > errors_before) {
        config_keys_fini(&k);
        return GS_E_INVALID;
    }
    *out = k;
    return GS_E_OK;
}

void
config_keys_fini(struct config_keys *k)
{
    if (!k || !k->items)
        return;
    explicit_bzero(k->items, GOSSIP_KEYS_MAX * CONFIG_KEY_BYTES);
    if (k->invite)
        explicit_bzero(k->invite, sizeof(*k->invite));
    gs_free(k->invite);
    gs_free(k->items);
    *k = (struct config_keys){ 0 };
}
