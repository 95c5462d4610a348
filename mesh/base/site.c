/* site.c - checks the names of sites, and adds them to the keys of policy. See site.h. */
#include <gossamer/site.h>

#include <stdio.h>

#include <gossamer/base/label.h>
#include <gossamer/limits/gossip.h>

_Static_assert(SITE_KEY_TEXT <= RECORD_KEY_MAX + 1, "gossip accepts every key with its site");

bool
site_name_is_valid(struct gs_slice name)
{
    return name.len <= SITE_NAME_MAX && name_is_label(name);
}

uint64_t
site_cluster_of(struct gs_slice id)
{
    return id.len > 0 ? gs_hash(id.ptr, id.len, 0) | 1 : 0;
}

struct site_place
site_place_of(struct gs_slice site, uint64_t cluster)
{
    struct site_place p = { .cluster = cluster };

    if (site.len == 0)
        site = GS_SLICE(SITE_DEFAULT);
    GS_ASSERT(site.len <= SITE_NAME_MAX);
    memcpy(p.site, site.ptr, site.len);
    return p;
}

static struct gs_slice
prefix_of(const char *site)
{
    return strcmp(site, SITE_DEFAULT) == 0 ? GS_SLICE("") : gs_slice_str(site);
}

struct gs_slice
site_key(const char *site, struct gs_slice key, char out[SITE_KEY_TEXT])
{
    struct gs_slice prefix = prefix_of(site);
    int len = snprintf(out, SITE_KEY_TEXT, "%s%s%.*s", prefix.ptr, prefix.len > 0 ? ":" : "",
                       GS_SLICE_FMT(key));

    GS_ASSERT(len < SITE_KEY_TEXT);
    return gs_slice(out, (size_t)len);
}

bool
site_strip(const char *site, struct gs_slice *key)
{
    ptrdiff_t colon = gs_slice_find(*key, ':'); /* no kind, namespace or name has a colon */
    struct gs_slice own = prefix_of(site);

    if (own.len == 0)
        return colon < 0;
    if (colon < 0 || !gs_slice_eq(gs_slice_head(*key, (size_t)colon), own))
        return false;
    *key = gs_slice_from(*key, own.len + 1);
    return true;
}
