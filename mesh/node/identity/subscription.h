/* subscription.h - keeps one streaming gRPC call to a SPIFFE agent open. Control thread. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/loop.h>
#include <gossamer/base/slice.h>

struct subscription;

struct subscription_options { /* the strings must outlive the subscription */
    struct gs_loop *loop;
    const char *name;   /* names the agent in error messages */
    const char *socket; /* path of the agent's unix socket; NULL to use `tcp` */
    struct gs_addr tcp;
    const char *method;
    struct gs_slice request; /* the encoded request message; copied */
    /* Called for each message of the agent. Return false, with the reason in why, if it cannot be
     * used. The call then ends, and is started again. */
    bool (*received)(void *arg, struct gs_slice message, struct gs_why *why);
    void (*failed)(void *arg, const char *why); /* the subscription tries again by itself */
    void *arg;
};

struct subscription *subscription_new(const struct subscription_options *o);
/* Ends the subscription, which then frees itself. No callbacks follow. Accepts NULL. Do not call it
 * from one of the subscription's callbacks. */
void subscription_close(struct subscription *s);
