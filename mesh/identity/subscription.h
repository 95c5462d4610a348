/* subscription.h - keeps one streaming gRPC call to a SPIFFE agent open. Control thread. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/loop.h>
#include <gossamer/base/slice.h>

struct subscription;

struct subscription_options { /* the texts outlive the subscription */
    struct gs_loop *loop;
    const char *name;   /* of the agent, in errors */
    const char *socket; /* NULL: use `tcp` */
    struct gs_addr tcp;
    const char *method;
    struct gs_slice request; /* a message; copied */
    /* False: the message cannot be used, and why has the reason. It is then fetched again. */
    bool (*received)(void *arg, struct gs_slice message, struct gs_why *why);
    void (*failed)(void *arg, const char *why); /* the subscription tries again by itself */
    void *arg;
};

struct subscription *subscription_new(const struct subscription_options *o);
/* No callbacks follow, and it frees itself. Accepts NULL. Do not call it from a callback. */
void subscription_close(struct subscription *s);
