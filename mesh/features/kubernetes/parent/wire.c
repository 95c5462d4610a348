/* wire.c - validates UIDs and plans. The parent is root, and trusts nothing from the node. */
#include "mesh/features/kubernetes/parent/wire.h"

/* Accepts a pod's UID, which is either a UUID or the hash that kubelet uses for a static pod. */
bool
wire_read_uid(struct gs_slice bytes, char out[POD_UID_TEXT])
{
    if (bytes.len != 32 && bytes.len != 36)
        return false;
    for (size_t i = 0; i < bytes.len; i++) {
        if (bytes.ptr[i] != '-' && gs_hex_value(bytes.ptr[i]) < 0)
            return false;
    }
    memset(out, 0, POD_UID_TEXT);
    memcpy(out, bytes.ptr, bytes.len);
    return true;
}

bool
wire_read_plan(struct gs_slice bytes, struct pod_plan *out)
{
    if (bytes.len != sizeof(*out))
        return false;
    memcpy(out, bytes.ptr, sizeof(*out));
    if (!wire_read_uid(gs_slice(bytes.ptr, strnlen(out->uid, POD_UID_TEXT)), out->uid) ||
        out->mode > POD_CAPTURED || out->guard > GUARD_AS_IT_IS)
        return false;
    if (out->probes.count > POD_PORTS_MAX || out->excluded_inbound.count > POD_PORTS_MAX ||
        out->excluded_outbound.count > POD_PORTS_MAX || out->subnet_count > POD_SUBNETS_MAX)
        return false;
    for (const struct cluster_subnet *s = out->subnets; s < out->subnets + out->subnet_count; s++) {
        if (!(s->addr.family == 4 && s->bits <= 32) && !(s->addr.family == 6 && s->bits <= 128))
            return false;
    }
    return true;
}
