/* jwt.c - reads key sets and tokens, and lets the library cjose check signatures. No other file
 * uses cjose.
 *
 * cjose also accepts HMAC, and it ignores `crit`, a key's `use` and `alg`, the curve and the length
 * of a signature. So this file decides which key may verify which token (RFC 8725 3.1). Keys never
 * come from a token: `jku`, `jwk`, `x5u` and `x5c` are ignored.
 *
 * Anybody can send a token, so a forged one must be cheap to refuse. The time that the JSON parser
 * jansson takes depends much more on the number of values than on the number of bytes. So before
 * the signature is verified, jansson gets at most JWT_VALUES_MAX values of the header and of the
 * claims. */
#include <gossamer/jwt.h>

#include <cjose/cjose.h>
#include <jansson.h>
#include <math.h>
#include <openssl/err.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/base64.h>
#include <gossamer/limits/access.h>

#define RSA_BYTES_MIN 256 /* RFC 7518 3.3 */
#define RSA_BYTES_MAX 1024
#define EXPONENT_BYTES_MAX 8 /* a longer one makes each verification slow */
#define KEY_ID_BYTES_MAX 256
#define VALUE_BYTES 160 /* about what jansson needs for a member of an object */

static const struct algorithm {
    const char *name;
    const char *curve; /* NULL: RSA */
    cjose_jwk_ec_curve curve_id;
    size_t signature_bytes;
} algorithms[] = {
    { "RS256" },
    { "RS384" },
    { "RS512" },
    { "PS256" },
    { "PS384" },
    { "PS512" },
    { "ES256", "P-256", CJOSE_JWK_EC_P_256, 64 },
    { "ES384", "P-384", CJOSE_JWK_EC_P_384, 96 },
    { "ES512", "P-521", CJOSE_JWK_EC_P_521, 132 },
};

struct key {
    cjose_jwk_t *jwk;
    struct gs_slice id;                /* The key's id (`kid`); empty if the key has none. */
    struct gs_slice text;              /* its public parts, as JSON */
    const struct algorithm *algorithm; /* NULL: an RSA key for any RS or PS algorithm */
    size_t signature_bytes;
};

struct jwt_keys {
    uint32_t refs;
    uint64_t serial; /* identifies this key set; unique in the process */
    struct gs_slice text;
    struct gs_arena arena;
    size_t count;
    struct key *items;
};

struct token {
    struct jwt jwt; /* must be first, because pointers to it are cast to struct token */
    json_t *header, *claims;
    const struct algorithm *algorithm;
    /* The id of the signing key, from the header's `kid`; empty if the token names no key. */
    struct gs_slice key_id;
    size_t signature_bytes;
    /* The claims were large, so only their top level is parsed, and the lists and objects inside
     * `claims` are still empty. */
    bool is_outline;
    /* The serials of the last key sets that have verified this token. There are several, because
     * the services of a node may have different key sets. */
    uint64_t verified_by[4];
    char text[];
};

/* ---- JSON and base64 ---- */

/* Returns the text of a JSON string. If v is not a string, the result's ptr is NULL. */
static struct gs_slice
string_of(const json_t *v)
{
    return gs_slice(json_string_value(v), json_string_length(v));
}

static struct gs_slice
string_at(const json_t *object, const char *name)
{
    return string_of(json_object_get(object, name));
}

static bool
has_string(const json_t *object, const char *name, const char *value)
{
    return gs_slice_eq(string_at(object, name), gs_slice_str(value));
}

static struct gs_slice
dump(const json_t *v, struct gs_arena *arena)
{
    const size_t flags = JSON_COMPACT | JSON_ENCODE_ANY | JSON_REAL_PRECISION(15);
    size_t len = json_dumpb(v, NULL, 0, flags);
    char *out = gs_arena_bytes(arena, len + 1);

    return gs_slice(out, json_dumpb(v, out, len, flags));
}

/* Decodes base64url. A JWT should have no padding, but some issuers add it. Envoy accepts that, so
 * we do too. */
static ptrdiff_t
decode(struct gs_slice text, void *out)
{
    bool may_be_padded = text.len % 4 == 0;

    for (int i = 0; may_be_padded && i < 2 && gs_slice_ends(text, GS_SLICE("=")); i++)
        text.len--;
    return base64_decode(text, BASE64_URL, out);
}

static const struct algorithm *
find_algorithm(const json_t *object)
{
    for (const struct algorithm *a = algorithms; a < algorithms + GS_COUNT(algorithms); a++) {
        if (has_string(object, "alg", a->name))
            return a;
    }
    return NULL;
}

/* ---- keys ---- */

/* Decodes the key's member `name`, a big-endian unsigned integer in base64url, and returns its
 * bytes without leading zeros. *len is 0 if the member is missing or invalid. */
static uint8_t *
read_number(const json_t *jwk, const char *name, struct gs_arena *arena, size_t *len)
{
    struct gs_slice text = string_at(jwk, name);
    uint8_t *bytes = gs_arena_alloc(arena, text.len + 1);
    ptrdiff_t count = decode(text, bytes);

    for (*len = count > 0 ? (size_t)count : 0; *len > 0 && *bytes == 0; --*len)
        bytes++;
    return bytes;
}

/* read_rsa(), read_ec() and read_key() return NULL on success, or else why the key is unusable. */
static const char *
read_rsa(const json_t *jwk, struct gs_arena *arena, struct key *out)
{
    cjose_jwk_rsa_keyspec spec = { NULL };

    spec.n = read_number(jwk, "n", arena, &spec.nlen);
    spec.e = read_number(jwk, "e", arena, &spec.elen);
    if (out->algorithm && out->algorithm->curve)
        return "its `alg` does not fit its type";
    if (spec.nlen < RSA_BYTES_MIN || spec.nlen > RSA_BYTES_MAX)
        return "`n` must have 2048 to 8192 bits, in base64url";
    if (spec.elen == 0 || spec.elen > EXPONENT_BYTES_MAX || (spec.elen == 1 && spec.e[0] < 3))
        return "`e` is not a usual exponent";
    out->signature_bytes = spec.nlen;
    out->jwk = cjose_jwk_create_RSA_spec(&spec, NULL);
    return out->jwk ? NULL : "it is not a valid RSA key";
}

static const char *
read_ec(const json_t *jwk, struct gs_arena *arena, struct key *out)
{
    const struct algorithm *a = algorithms;
    cjose_jwk_ec_keyspec spec = { 0 };

    while (!a->curve || !has_string(jwk, "crv", a->curve)) {
        if (++a == algorithms + GS_COUNT(algorithms))
            return "only the curves P-256, P-384 and P-521 are supported";
    }
    if (out->algorithm && out->algorithm != a)
        return "its `alg` does not fit its curve";
    spec.crv = a->curve_id;
    spec.x = read_number(jwk, "x", arena, &spec.xlen);
    spec.y = read_number(jwk, "y", arena, &spec.ylen);
    out->algorithm = a;
    out->signature_bytes = a->signature_bytes;
    if (spec.xlen > 0 && spec.ylen > 0 && spec.xlen + spec.ylen <= a->signature_bytes)
        out->jwk = cjose_jwk_create_EC_spec(&spec, NULL);
    return out->jwk ? NULL : "`x` and `y` are not a point on its curve";
}

static const char *
read_key(const json_t *jwk, struct gs_arena *arena, struct key *out)
{
    const json_t *operations = json_object_get(jwk, "key_ops");
    bool verifies = !operations;

    for (size_t i = 0; i < json_array_size(operations); i++)
        verifies |= gs_slice_eq(string_of(json_array_get(operations, i)), GS_SLICE("verify"));
    if (!verifies || (string_at(jwk, "use").len > 0 && !has_string(jwk, "use", "sig")))
        return "it is not meant for signatures";
    if (string_at(jwk, "kid").len > KEY_ID_BYTES_MAX)
        return "its `kid` is longer than 256 bytes";
    out->algorithm = find_algorithm(jwk);
    if (!out->algorithm && string_at(jwk, "alg").len > 0)
        return "only the algorithms RS, PS and ES are supported";
    if (has_string(jwk, "kty", "RSA"))
        return read_rsa(jwk, arena, out);
    return has_string(jwk, "kty", "EC") ? read_ec(jwk, arena, out)
                                        : "only the types RSA and EC are supported";
}

/* Copies only the public members of a key. An issuer may publish a private key by mistake, and
 * other nodes must not get that. */
static json_t *
public_parts(const json_t *jwk)
{
    static const char *const names[] = { "kty", "kid", "alg", "n", "e", "crv", "x", "y" };
    json_t *out = json_object();

    for (size_t i = 0; i < GS_COUNT(names); i++) {
        if (string_at(jwk, names[i]).len > 0)
            (void)json_object_set(out, names[i], json_object_get(jwk, names[i]));
    }
    return out;
}

/* Reads the usable keys, and describes the first unusable one in *skipped. It stops after
 * JWT_KEYS_MAX + 1 keys, which is enough for the caller to detect that there are too many. */
static void
read_keys(const json_t *list, struct jwt_keys *k, struct gs_why *skipped)
{
    json_t *usable = json_array();
    GS_ARENA_LOCAL(numbers, 1024);

    for (size_t i = 0; i < json_array_size(list) && k->count <= JWT_KEYS_MAX; i++) {
        const json_t *jwk = json_array_get(list, i);
        struct key key = { NULL };
        const char *wrong = read_key(jwk, &numbers, &key);

        gs_arena_reset(&numbers);
        if (wrong && !skipped->text[0])
            (void)gs_refuse(skipped, GS_E_UNSUPPORTED, "keys[%zu]: %s", i, wrong);
        if (wrong)
            continue;
        (void)json_array_append_new(usable, public_parts(jwk));
        key.text = dump(json_array_get(usable, k->count), &k->arena);
        key.id = gs_arena_copy(&k->arena, string_at(jwk, "kid"));
        k->items = gs_realloc(k->items, (k->count + 1) * sizeof(key));
        k->items[k->count++] = key;
    }
    /* Clear OpenSSL's error queue. Otherwise the TLS streams of this thread would mistake these
     * errors for their own. */
    ERR_clear_error();
    k->text = dump(usable, &k->arena);
    json_decref(usable);
}

gs_err
jwt_keys_parse(struct gs_slice json, struct jwt_keys **out, struct gs_why *why)
{
    static _Atomic uint64_t serials;
    json_t *set = json_loadb(json.len > 0 ? json.ptr : "", json.len, 0, NULL);
    const json_t *list = json_object_get(set, "keys");
    struct jwt_keys *k = jwt_keys_ref(gs_zalloc(sizeof(*k)));
    struct gs_why skipped = { "" };
    gs_err e = GS_E_OK;

    gs_arena_init(&k->arena, NULL, 0, 2048);
    k->serial = ++serials;
    read_keys(list, k, &skipped);
    if (!json_is_array(list))
        e = gs_refuse(why, GS_E_MALFORMED, "it is not a JSON object with a list `keys`");
    else if (k->count == 0)
        e = gs_refuse(why, GS_E_UNSUPPORTED, "it has no usable key%s%s",
                      skipped.text[0] ? ": " : "", skipped.text);
    else if (k->count > JWT_KEYS_MAX)
        e = gs_refuse(why, GS_E_LIMIT, "it has more than %d keys", JWT_KEYS_MAX);
    else if (why)
        *why = skipped;
    json_decref(set);
    if (e == GS_E_OK)
        *out = k;
    else
        jwt_keys_unref(k);
    return e;
}

struct jwt_keys *
jwt_keys_ref(struct jwt_keys *k)
{
    if (k)
        k->refs++;
    return k;
}

void
jwt_keys_unref(struct jwt_keys *k)
{
    if (!k || --k->refs > 0)
        return;
    for (size_t i = 0; i < k->count; i++)
        (void)cjose_jwk_release(k->items[i].jwk);
    gs_free(k->items);
    gs_arena_fini(&k->arena);
    gs_free(k);
}

size_t
jwt_keys_count(const struct jwt_keys *k)
{
    return k->count;
}

uint64_t
jwt_keys_serial(const struct jwt_keys *k)
{
    return k->serial;
}

struct gs_slice
jwt_keys_text(const struct jwt_keys *k)
{
    return k->text;
}

bool
jwt_keys_include(const struct jwt_keys *k, const struct jwt_keys *part)
{
    for (size_t i = 0; i < part->count; i++) {
        size_t at = 0;

        while (at < k->count && !gs_slice_eq(k->items[at].text, part->items[i].text))
            at++;
        if (at == k->count)
            return false;
    }
    return true;
}

/* ---- tokens ---- */

struct part { /* the header or the claims, as JSON text */
    char *json;
    size_t len;
    size_t values; /* about how many JSON values it has */
};

/* Counts the values, and removes those inside more than depth_max lists and objects. With a limit
 * of 1, {"a":[1,2],"b":3} becomes {"a":[],"b":3}. The text need not be valid. */
static void
prune(struct part *p, ptrdiff_t depth_max)
{
    bool in_string = false, is_escaped = false;
    ptrdiff_t depth = 0;
    size_t kept = 0;

    p->values = 0;
    for (size_t i = 0; i < p->len; i++) {
        char c = p->json[i];
        bool opens = !in_string && (c == '[' || c == '{');

        depth -= !in_string && (c == ']' || c == '}');
        if (depth <= depth_max) {
            p->json[kept++] = c;
            p->values += opens || (!in_string && c == ',');
        }
        depth += opens;
        in_string ^= c == '"' && !is_escaped;
        is_escaped = in_string && !is_escaped && c == '\\';
    }
    p->len = kept;
}

/* The part is empty if the text is not base64. The caller frees `json`. */
static struct part
decode_part(struct gs_slice text)
{
    struct part p = { gs_alloc(text.len + 1) };
    ptrdiff_t len = decode(text, p.json);

    p.len = len > 0 ? (size_t)len : 0;
    prune(&p, PTRDIFF_MAX);
    return p;
}

/* Parses the JSON, and returns NULL if it is invalid. A repeated member name is invalid too,
 * because we might check one of its values while the application reads the other. */
static json_t *
parse_part(const struct part *p)
{
    json_error_t error;
    json_t *v = json_loadb(p->json, p->len, JSON_REJECT_DUPLICATES, &error);

    if (!v && json_error_code(&error) == json_error_numeric_overflow)
        v = json_loadb(p->json, p->len, JSON_REJECT_DUPLICATES | JSON_DECODE_INT_AS_REAL, NULL);
    return v;
}

/* Parses the header or the claims, and returns false if the part has too many values. A genuine
 * token may list thousands of groups. So if the claims are large, we read only their top level,
 * which has the issuer and the times. jwt_complete() reads the rest later. */
static bool
read_part(struct token *t, struct gs_slice text, json_t **out)
{
    struct part p = decode_part(text);

    t->jwt.bytes += p.len + p.values * VALUE_BYTES;
    if (out == &t->claims && p.values > JWT_VALUES_MAX) {
        prune(&p, 1);
        t->is_outline = true;
    }
    *out = p.values <= JWT_VALUES_MAX ? parse_part(&p) : NULL;
    gs_free(p.json);
    return p.values <= JWT_VALUES_MAX;
}

static bool
read_string(const json_t *object, const char *name, struct gs_slice *out)
{
    *out = string_at(object, name);
    return out->ptr || !json_object_get(object, name);
}

static bool
read_time(const json_t *claims, const char *name, double *out)
{
    const json_t *v = json_object_get(claims, name);

    if (v)
        *out = json_number_value(v);
    return !v || json_is_number(v);
}

static bool
read_claims(const json_t *claims, struct jwt *t)
{
    const json_t *audiences = json_object_get(claims, "aud");
    bool has_valid_audiences = !audiences || json_is_string(audiences) || json_is_array(audiences);

    t->claims = (const struct jwt_value *)claims;
    t->audiences = (const struct jwt_value *)audiences;
    t->not_before_s = -INFINITY;
    t->expires_s = INFINITY;
    return json_is_object(claims) && read_string(claims, "iss", &t->issuer) &&
           read_string(claims, "sub", &t->subject) && read_time(claims, "nbf", &t->not_before_s) &&
           read_time(claims, "exp", &t->expires_s) && has_valid_audiences;
}

static enum jwt_fault
read_token(struct token *t)
{
    struct gs_slice signature = t->jwt.text, header;
    ptrdiff_t signature_bytes;

    if (!gs_slice_cut(&signature, '.', &header) ||
        !gs_slice_cut(&signature, '.', &t->jwt.payload) || !signature.ptr)
        return JWT_MALFORMED;
    if (header.len > JWT_HEADER_BYTES_MAX || !read_part(t, header, &t->header))
        return JWT_TOO_LARGE;
    if (!json_is_object(t->header) || !read_string(t->header, "kid", &t->key_id))
        return JWT_MALFORMED;
    t->algorithm = find_algorithm(t->header);
    if (!t->algorithm)
        return JWT_ALGORITHM;
    if (json_object_get(t->header, "crit")) /* we support no critical extension (RFC 7515 4.1.11) */
        return JWT_CRITICAL;
    if (!read_part(t, t->jwt.payload, &t->claims))
        return JWT_TOO_LARGE;
    signature_bytes = decode(signature, NULL);
    t->signature_bytes = (size_t)signature_bytes;
    return signature_bytes > 0 && read_claims(t->claims, &t->jwt) ? JWT_VALID : JWT_MALFORMED;
}

enum jwt_fault
jwt_parse(struct gs_slice text, struct jwt **out)
{
    struct token *t = gs_zalloc(sizeof(*t) + text.len + 1);
    enum jwt_fault fault;

    t->jwt.text = gs_slice(memcpy(t->text, text.len > 0 ? text.ptr : "", text.len), text.len);
    t->jwt.bytes = sizeof(*t) + text.len;
    fault = read_token(t);
    if (fault == JWT_VALID)
        *out = &t->jwt;
    else
        jwt_free(&t->jwt);
    return fault;
}

enum jwt_fault
jwt_complete(struct jwt *jwt)
{
    struct token *t = (struct token *)jwt;
    struct part p;
    json_t *claims;

    if (!t->is_outline)
        return JWT_VALID;
    p = decode_part(jwt->payload);
    claims = parse_part(&p);
    gs_free(p.json);
    if (!claims)
        return JWT_MALFORMED;
    json_decref(t->claims);
    t->claims = claims;
    t->is_outline = false;
    return read_claims(claims, jwt) ? JWT_VALID : JWT_MALFORMED;
}

void
jwt_free(struct jwt *jwt)
{
    struct token *t = (struct token *)jwt;

    if (!t)
        return;
    json_decref(t->header);
    json_decref(t->claims);
    gs_free(t);
}

bool
jwt_was_verified(const struct jwt *jwt, const struct jwt_keys *k)
{
    const struct token *t = (const struct token *)jwt;

    return GS_ANY(i, GS_COUNT(t->verified_by), t->verified_by[i] == k->serial);
}

static bool
fits(const struct token *t, const struct key *key)
{
    return (key->algorithm ? key->algorithm == t->algorithm : !t->algorithm->curve) &&
           key->signature_bytes == t->signature_bytes;
}

/* Tries each key that fits the token. As in Envoy, key ids are compared only if both the token and
 * the key have one. */
enum jwt_fault
jwt_verify(struct jwt *jwt, const struct jwt_keys *k, uint32_t *checks_left)
{
    struct token *t = (struct token *)jwt;
    enum jwt_fault fault = JWT_UNKNOWN_KEY;
    cjose_jws_t *jws = NULL; /* cjose's own decoding of the token, made once for all keys */

    for (const struct key *key = k->items; key < k->items + k->count; key++) {
        bool have_ids = t->key_id.len > 0 && key->id.len > 0;

        if (have_ids && !gs_slice_eq(t->key_id, key->id))
            continue;
        fault = have_ids ? JWT_SIGNATURE : fault;
        if (!fits(t, key))
            continue;
        if (*checks_left == 0) {
            fault = JWT_TOO_COSTLY;
            break;
        }
        --*checks_left;
        if (!jws && !(jws = cjose_jws_import(t->text, t->jwt.text.len, NULL)))
            break;
        if (cjose_jws_verify(jws, key->jwk, NULL)) {
            memmove(t->verified_by + 1, t->verified_by, sizeof(t->verified_by) - sizeof(k->serial));
            t->verified_by[0] = k->serial;
            fault = JWT_VALID;
            break;
        }
    }
    cjose_jws_release(jws);
    ERR_clear_error();
    return fault;
}

/* ---- claims ---- */

const struct jwt_value *
jwt_claim(const struct jwt *t, const char *const *path)
{
    const json_t *v = (const json_t *)t->claims;

    for (; v && *path; path++)
        v = json_object_get(v, *path);
    return (const struct jwt_value *)v;
}

bool
jwt_is_list(const struct jwt_value *v)
{
    return json_is_array((const json_t *)v);
}

bool
jwt_next_string(const struct jwt_value *value, size_t *at, struct gs_slice *out)
{
    const json_t *v = (const json_t *)value, *found = *at == 0 ? v : NULL;

    if (json_is_array(v)) {
        while ((found = json_array_get(v, *at)) && !json_is_string(found))
            ++*at;
    }
    ++*at;
    if (json_is_string(found))
        *out = string_of(found);
    return json_is_string(found);
}

struct gs_slice
jwt_value_text(const struct jwt_value *value, struct gs_arena *arena)
{
    const json_t *v = (const json_t *)value;
    struct gs_slice json;

    if (!v || json_is_null(v))
        return GS_SLICE_NONE;
    if (json_is_string(v))
        return gs_arena_copy(arena, string_of(v));
    json = dump(v, arena);
    if (!json_is_array(v) && !json_is_object(v))
        return json;
    return base64_encode(json, BASE64_STANDARD, gs_arena_bytes(arena, BASE64_TEXT(json.len)));
}
