/* netlink.c - builds netlink requests, sends them, and decodes the replies. */
#include "mesh/features/capture/process/netlink.h"

#include <endian.h>
#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/poison.h>

#define REQUEST_BYTES_MAX (16u << 20)
#define DATAGRAM_BYTES 32768 /* the kernel sends no larger datagrams */

static size_t
padded(size_t bytes)
{
    return (bytes + 3) & ~(size_t)3;
}

int
netlink_open(int protocol)
{
    return socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, protocol);
}

/* ---- building ---- */

void
netlink_request_init(struct netlink_request *r)
{
    *r = (struct netlink_request){ .failed = NULL };
    gs_buf_init(&r->bytes, REQUEST_BYTES_MAX);
}

void
netlink_request_fini(struct netlink_request *r)
{
    gs_buf_fini(&r->bytes);
    gs_free(r->labels.items);
}

/* Keeps the lengths of the message and of all open nests up to date. */
static void
append(struct netlink_request *r, const void *bytes, size_t len)
{
    uint32_t total;

    if (len == 0 || gs_buf_put(&r->bytes, bytes, len) != GS_E_OK ||
        gs_buf_put(&r->bytes, "\0\0\0", padded(len) - len) != GS_E_OK)
        return;
    total = (uint32_t)(r->bytes.len - r->message);
    memcpy(r->bytes.ptr + r->message, &total, sizeof(total));
    for (unsigned i = 0; i < r->depth; i++) {
        uint16_t nested = (uint16_t)(r->bytes.len - r->nests[i]);

        memcpy(r->bytes.ptr + r->nests[i], &nested, sizeof(nested));
    }
}

/* A message's sequence number is its index, so that receive() can find the label of one that has
 * failed. */
void
netlink_message(struct netlink_request *r, uint16_t type, uint16_t flags, const void *header,
                size_t header_bytes)
{
    struct nlmsghdr h = { .nlmsg_type = type,
                          .nlmsg_flags = NLM_F_REQUEST | flags,
                          .nlmsg_seq = (uint32_t)r->labels.count };

    *GS_VEC_PUSH(&r->labels) = NULL;
    r->message = r->bytes.len;
    r->depth = 0;
    append(r, &h, sizeof(h));
    append(r, header, header_bytes);
}

void
netlink_label(struct netlink_request *r, const char *label)
{
    GS_ASSERT(r->labels.count > 0);
    r->labels.items[r->labels.count - 1] = label;
}

void
netlink_put(struct netlink_request *r, uint16_t type, const void *value, size_t bytes)
{
    struct nlattr a = { (uint16_t)(sizeof(a) + bytes), type };

    append(r, &a, sizeof(a));
    append(r, value, bytes);
}

void
netlink_put_text(struct netlink_request *r, uint16_t type, const char *text)
{
    netlink_put(r, type, text, strlen(text) + 1);
}

void
netlink_put_be32(struct netlink_request *r, uint16_t type, uint32_t value)
{
    value = htobe32(value);
    netlink_put(r, type, &value, sizeof(value));
}

void
netlink_nest(struct netlink_request *r, uint16_t type)
{
    GS_ASSERT(r->depth < NETLINK_DEPTH_MAX);
    r->nests[r->depth++] = r->bytes.len;
    netlink_put(r, type | NLA_F_NESTED, NULL, 0);
}

void
netlink_end_nest(struct netlink_request *r)
{
    GS_ASSERT(r->depth > 0);
    r->depth--;
}

/* ---- decoding ---- */

static void
skip(struct gs_slice *rest, size_t bytes)
{
    *rest = gs_slice_from(*rest, padded(bytes) < rest->len ? padded(bytes) : rest->len);
}

bool
netlink_take_header(struct gs_slice *rest, void *header, size_t header_bytes)
{
    if (rest->len < header_bytes)
        return false;
    memcpy(header, rest->ptr, header_bytes);
    skip(rest, header_bytes);
    return true;
}

bool
netlink_next_message(struct gs_slice *rest, struct nlmsghdr *header, struct gs_slice *payload)
{
    if (!netlink_take_header(rest, header, sizeof(*header)) ||
        header->nlmsg_len < sizeof(*header) || header->nlmsg_len - sizeof(*header) > rest->len)
        return false;
    *payload = gs_slice_head(*rest, header->nlmsg_len - sizeof(*header));
    skip(rest, payload->len);
    return true;
}

bool
netlink_next_attribute(struct gs_slice *rest, uint16_t *type, struct gs_slice *value)
{
    struct nlattr a;

    if (!netlink_take_header(rest, &a, sizeof(a)) || a.nla_len < sizeof(a) ||
        a.nla_len - sizeof(a) > rest->len)
        return false;
    *type = (uint16_t)(a.nla_type & NLA_TYPE_MASK);
    *value = gs_slice_head(*rest, a.nla_len - sizeof(a));
    skip(rest, value->len);
    return true;
}

bool
netlink_find(struct gs_slice attributes, uint16_t type, void *value, size_t bytes)
{
    struct gs_slice found;

    for (uint16_t its_type; netlink_next_attribute(&attributes, &its_type, &found);) {
        if (its_type == type && found.len == bytes)
            return netlink_take_header(&found, value, bytes);
    }
    return false;
}

/* ---- sending ---- */

/* The kernel queues its replies during send(), and the next part of a dump during recv(). So the
 * reply is complete when nothing is left to read. */
static int
receive(int fd, struct netlink_request *r, netlink_reply_cb each, void *arg)
{
    char *datagram = gs_alloc(DATAGRAM_BYTES);
    int error = 0, lost = 0;
    ssize_t n;

    while ((n = recv(fd, datagram, DATAGRAM_BYTES, MSG_DONTWAIT)) > 0 ||
           (n < 0 && errno == ENOBUFS)) {
        struct gs_slice rest = gs_slice(datagram, n > 0 ? (size_t)n : 0), payload;
        struct nlmsghdr h;
        int32_t code;

        GS_POISON(datagram + rest.len, DATAGRAM_BYTES - rest.len);
        lost = n < 0 ? ENOBUFS : lost;
        while (netlink_next_message(&rest, &h, &payload)) {
            if (h.nlmsg_type != NLMSG_ERROR && h.nlmsg_type != NLMSG_DONE) {
                if (each)
                    each(arg, h.nlmsg_type, payload);
            } else if (!error && netlink_take_header(&payload, &code, sizeof(code)) && code < 0) {
                error = -code;
                r->failed = h.nlmsg_seq < r->labels.count ? r->labels.items[h.nlmsg_seq] : NULL;
            }
        }
        GS_UNPOISON(datagram, DATAGRAM_BYTES);
    }
    gs_free(datagram);
    return error ? error : lost;
}

int
netlink_send(int fd, struct netlink_request *r, netlink_reply_cb each, void *arg)
{
    if (r->bytes.failed)
        return EMSGSIZE;
    /* Discard replies that a killed process has left unread on a shared socket. */
    (void)receive(fd, r, NULL, NULL);
    r->failed = NULL;
    if (r->bytes.len > DATAGRAM_BYTES) /* a transaction must fit into the send buffer */
        (void)setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, &(int){ (int)r->bytes.len }, sizeof(int));
    if (send(fd, r->bytes.ptr, r->bytes.len, 0) < 0)
        return errno;
    return receive(fd, r, each, arg);
}

int
netlink_list_tcp(int fd, uint8_t family, uint32_t states, netlink_reply_cb each, void *arg)
{
    struct inet_diag_req_v2 question = { family, IPPROTO_TCP, .idiag_states = states };
    struct netlink_request r GS_CLEANUP(netlink_request_fini);

    netlink_request_init(&r);
    netlink_message(&r, SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, &question, sizeof(question));
    return netlink_send(fd, &r, each, arg);
}
