/* keychain_state.c - encodes and decodes the content of keys.state, which is a single frame
 * (mesh/node/host/state.h). The fields about keys and full members come first. The last of these is
 * the list of the ids of removed members, which the id zero ends. The data of limited nodes and the
 * table of invites follow. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/policy.h>

#include "mesh/node/host/state.h"
#include "mesh/node/identity/keychain.h"

static void
put_recipient(const struct recipient *h, struct gs_buf *out)
{
    char address[GS_ADDR_TEXT] = "";

    if (h->member.inbound.family != 0)
        (void)gs_addr_text(&h->member.inbound, address);
    gs_buf_put(out, &h->member.id, sizeof(h->member.id));
    cursor_put_be(out, h->member.listing, 8);
    cursor_put_be(out, h->absent_hours, 8);
    cursor_put_bytes(out, gs_slice_str(h->name));
    cursor_put_bytes(out, gs_slice_str(address));
}

/* Returns how many keys are saved: the newest and the FORMER ones. The other keys are in the key
 * file. During a ban only the newest is saved, so that a restart does not bring revoked keys
 * back. */
static size_t
count_saved_keys(const struct keychain *k)
{
    size_t count = 1;

    while (!k->revoking && count < k->key_count && k->keys[count].role == KEY_FORMER)
        count++;
    return count;
}

static size_t
count_recipients(const struct keychain *k, bool limited)
{
    size_t count = 0;

    for (size_t i = 0; i < k->recipients.count; i++)
        count += k->recipients.items[i].member.limited == limited;
    return count;
}

static void
put_limited(const struct keychain *k, struct gs_buf *out)
{
    gs_buf_put(out, &(struct gs_id){ { 0 } }, sizeof(struct gs_id));
    cursor_put_be(out, count_recipients(k, true), 8);
    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        if (!h->member.limited)
            continue;
        put_recipient(h, out);
        gs_buf_put(out, &h->member.terms_hash, sizeof(h->member.terms_hash));
        cursor_put_be(out, h->removed, 1);
        cursor_put_bytes(out, h->grant);
    }
    cursor_put_be(out, k->limited ? count_saved_keys(k) : 0, 8);
    for (size_t i = k->limited ? count_saved_keys(k) : 0; i-- > 0;) {
        gs_buf_put(out, &k->keys[i].share, sizeof(struct key_share));
        cursor_put_bytes(out, k->keys[i].grant);
    }
}

static void
put_invites(const struct keychain *k, struct gs_buf *out)
{
    GS_BUF_LOCAL(invites, KEY_BUNDLE_MAX);

    invite_table_write(&k->invites, &invites);
    cursor_put_bytes(out, gs_buf_slice(&invites));
}

void
keychain_write(const struct keychain *k, struct gs_buf *out)
{
    cursor_put_be(out, k->floor, 8);
    cursor_put_be(out, k->since_wall_ms, 8);
    cursor_put_bytes(out, k->record.bytes);
    cursor_put_be(out, k->retired.count, 8);
    for (size_t i = 0; i < k->retired.count; i++)
        gs_buf_put(out, &k->retired.items[i], sizeof(struct gs_digest));
    cursor_put_be(out, count_recipients(k, false), 8);
    for (size_t i = 0; i < k->recipients.count; i++) {
        if (!k->recipients.items[i].member.limited)
            put_recipient(&k->recipients.items[i], out);
    }
    cursor_put_be(out, k->limited ? 0 : count_saved_keys(k), 8);
    for (size_t i = k->limited ? 0 : count_saved_keys(k); i-- > 0;)
        gs_buf_put(out, k->keys[i].bytes, CRYPTO_KEY_BYTES);
    /* Append the ids of the full members that were removed from the mesh. No length precedes these
     * ids. They end with the id zero. */
    for (size_t i = 0; i < k->recipients.count; i++) {
        if (k->recipients.items[i].removed && !k->recipients.items[i].member.limited)
            gs_buf_put(out, &k->recipients.items[i].member.id, sizeof(struct gs_id));
    }
    put_limited(k, out);
    put_invites(k, out);
    if (k->merging)
        cursor_put_be(out, true, 1);
}

void
keychain_save(const struct keychain *k, struct state_writer *w)
{
    struct gs_buf out;

    gs_buf_init_secret(&out, STATE_BYTES_MAX);
    keychain_write(k, &out);
    state_put(w, STATE_FRAME_KEYS, gs_buf_slice(&out));
    gs_buf_wipe(&out);
}

/* Reads a member and adds it to the keychain. Returns NULL if recipients_put() refuses it. */
static struct recipient *
read_recipient(struct keychain *k, struct cursor *c)
{
    struct trust_member m = { .level = TRUST_ISSUED };
    struct gs_slice name, address;
    uint64_t absent_hours;
    struct recipient *h;

    cursor_copy(c, &m.id, sizeof(m.id));
    m.listing = (enum trust_listing)cursor_number(c, TRUST_BANNED);
    absent_hours = cursor_number(c, RECIPIENT_KEPT_HOURS);
    name = cursor_bytes(c, GOSSIP_NAME_MAX);
    address = cursor_bytes(c, GS_ADDR_TEXT);
    if (address.len > 0 && gs_addr_parse(&m.inbound, address, NULL) != GS_E_OK)
        c->failed = true;
    h = recipients_put(k, &m.id);
    if (!h)
        return NULL;
    gs_free(h->name);
    recipient_set_grant(h, GS_SLICE_NONE);
    *h = (struct recipient){ .member = m,
                             .name = gs_slice_dup(name),
                             .absent_hours = (uint32_t)absent_hours };
    return h;
}

static void
read_limited_recipient(struct keychain *k, struct cursor *c)
{
    struct recipient *h = read_recipient(k, c);
    struct gs_digest terms;
    struct gs_slice grant;
    bool removed;

    cursor_copy(c, &terms, sizeof(terms));
    removed = cursor_be(c, 1) != 0;
    grant = cursor_bytes(c, GRANT_BYTES_MAX);
    if (!h)
        return;
    h->removed = removed;
    recipient_set_grant(h, grant);
    recipient_set_role(h, &terms);
}

static void
read_limited(struct keychain *k, uint64_t now_ms, uint64_t since_wall_ms, struct cursor *c)
{
    for (uint64_t n = cursor_number(c, MEMBERS_MAX); n > 0 && !c->failed; n--)
        read_limited_recipient(k, c);
    for (uint64_t n = cursor_number(c, k->limited ? GOSSIP_KEYS_MAX : 0); n > 0; n--) {
        const void *share = cursor_take(c, sizeof(struct key_share)).ptr;
        struct grant grant;

        if (!grant_read(cursor_bytes(c, GRANT_BYTES_MAX), &grant) || grant.kind == GRANT_FULL)
            c->failed = true;
        if (!c->failed)
            keychain_install_share(k, now_ms, since_wall_ms, share, &grant);
    }
    invite_table_clear(&k->invites);
    if (!invite_table_read(cursor_bytes(c, KEY_BUNDLE_MAX), &k->invites))
        c->failed = true;
}

static bool
read_frame(struct keychain *k, uint64_t now_ms, struct cursor *c)
{
    struct gs_slice record;
    struct key_record valid;
    uint64_t since_wall_ms, keys;

    k->floor = (enum trust_level)cursor_number(c, TRUST_ISSUED);
    since_wall_ms = cursor_number(c, UINT64_MAX);
    record = cursor_bytes(c, KEY_BUNDLE_MAX);
    if (record.len > 0 && key_record_read(record, &valid) != GS_E_OK)
        return false;
    if (record.len > 0)
        rotation_set_record(k, record);
    for (uint64_t n = cursor_number(c, KEY_ANCESTORS_MAX); n > 0; n--) {
        struct gs_digest hash;

        cursor_copy(c, &hash, sizeof(hash));
        keychain_retire(k, &hash);
    }
    for (uint64_t n = cursor_number(c, MEMBERS_MAX); n > 0 && !c->failed; n--)
        (void)read_recipient(k, c);
    keys = cursor_number(c, GOSSIP_KEYS_MAX);
    k->limited = keys == 0;
    for (; keys > 0; keys--) {
        struct gs_slice key = cursor_take(c, CRYPTO_KEY_BYTES);

        if (!c->failed)
            keychain_install(k, now_ms, since_wall_ms, (const uint8_t *)key.ptr);
    }
    while (!c->failed) {
        struct recipient *h;
        struct gs_id id;

        cursor_copy(c, &id, sizeof(id));
        if (gs_id_eq(&id, &(struct gs_id){ { 0 } }))
            break;
        if ((h = recipients_find(k, &id)))
            h->removed = true;
    }
    read_limited(k, now_ms, since_wall_ms, c);
    /* The frame usually ends here. Later versions may append more. */
    k->merging = c->rest.len > 0 && cursor_be(c, 1) != 0;
    k->sending = k->keys[0].hash;
    return !c->failed && k->key_count > 0 && (record.len == 0 || valid.is_masked == k->limited);
}

gs_err
keychain_restore(struct keychain *k, uint64_t now_ms, const struct state_file *f)
{
    bool limited = k->limited;
    bool valid = f->count > 0 && f->frames[0].kind == STATE_FRAME_KEYS &&
                 read_frame(k, now_ms, &(struct cursor){ .rest = f->frames[0].bytes });

    if (valid && k->limited == limited)
        return GS_E_OK;
    k->limited = limited;
    keychain_fini(k);
    return valid ? GS_E_STALE : GS_E_CORRUPT;
}
