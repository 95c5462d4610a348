/* netlink.h - builds requests for netlink(7), sends them, and reads the replies. It is independent
 * of the netlink protocol, and works on any socket, whichever network namespace that belongs to.
 * The calls block, but the kernel replies at once. Errors are values of errno, and 0 is success. */
#pragma once

#include <linux/netlink.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/vec.h>

#define NETLINK_DEPTH_MAX 8

struct netlink_request { /* one or more messages */
    struct gs_buf bytes;
    GS_VEC(const char *) labels; /* of each message: see netlink_label() */
    size_t message;              /* the offset of the last message in `bytes` */
    size_t nests[NETLINK_DEPTH_MAX];
    unsigned depth;
    const char *failed; /* after netlink_send(): the label of the refused message; may be NULL */
};

int netlink_open(int protocol); /* a descriptor; -1: see errno */

void netlink_request_init(struct netlink_request *r);
void netlink_request_fini(struct netlink_request *r);
/* Starts a message. NLM_F_REQUEST is always added to `flags`. `header` is the fixed part of the
 * message, such as a struct rtmsg. */
void netlink_message(struct netlink_request *r, uint16_t type, uint16_t flags, const void *header,
                     size_t header_bytes);
/* Marks the current message with a static text, by which an error can be explained. */
void netlink_label(struct netlink_request *r, const char *label);
void netlink_put(struct netlink_request *r, uint16_t type, const void *value, size_t bytes);
void netlink_put_text(struct netlink_request *r, uint16_t type, const char *text);
void netlink_put_be32(struct netlink_request *r, uint16_t type, uint32_t value);
/* Attributes between these two calls are nested. A new message ends all nests. */
void netlink_nest(struct netlink_request *r, uint16_t type);
void netlink_end_nest(struct netlink_request *r);

/* Gets the payload of a reply, which is borrowed and may have any length. */
typedef void (*netlink_reply_cb)(void *arg, uint16_t type, struct gs_slice payload);
/* Sends all messages at once, and returns the first error. each may be NULL. */
int netlink_send(int fd, struct netlink_request *r, netlink_reply_cb each, void *arg) GS_MUST_CHECK;
/* Lists the TCP sockets of an address family, each as a struct inet_diag_msg (sock_diag(7)). fd is
 * a socket of NETLINK_SOCK_DIAG. states has a bit for each wanted state, such as 1 <<
 * TCP_LISTEN. */
int netlink_list_tcp(int fd, uint8_t family, uint32_t states, netlink_reply_cb each, void *arg);

/* ---- decoding; pure ---- */

/* Each removes one item from *rest. False: none is left, or it is malformed. */
bool netlink_next_message(struct gs_slice *rest, struct nlmsghdr *header, struct gs_slice *payload);
bool netlink_take_header(struct gs_slice *rest, void *header, size_t header_bytes);
bool netlink_next_attribute(struct gs_slice *rest, uint16_t *type, struct gs_slice *value);
/* Copies the attribute of this type. False: there is none with exactly that size. */
bool netlink_find(struct gs_slice attributes, uint16_t type, void *value, size_t bytes);
