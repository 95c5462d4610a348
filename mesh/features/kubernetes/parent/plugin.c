/* plugin.c - gossamer-cni, the chained CNI plugin. It delays the start of a pod until the parent
 * has captured it. The container runtime runs it on the host, so it is linked statically and starts
 * no program. It never calls the API server, and only ADD can fail.
 *
 *     the pod's namespace    the parent does not respond in time
 *     is not meshed          the pod starts
 *     is meshed              the pod fails, and kubelet tries again; with "failOpen", it starts */
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/channel.h>
#include <gossamer/base/descriptor.h>
#include <gossamer/base/file.h>
#include <gossamer/base/json_out.h>

#include "mesh/features/kubernetes/parent/cni.h"
#include "mesh/features/kubernetes/parent/entry.h"
#include "mesh/features/kubernetes/parent/wire.h"

/* How long the plugin waits for the capture of a pod that is or may be meshed. This is long enough
 * even if the node's watch of the API server has to connect again. */
#define LONG_MS 10000
/* How long the plugin waits for the parent if the pod is not meshed. The limit matters if the
 * parent hangs, or if its node is not ready. */
#define SHORT_MS 2000
#define RETRY_MS 50
#define CODE_BAD_ENVIRONMENT 4 /* the error codes of the specification */
#define CODE_BAD_CONTENT 6
#define CODE_TRY_AGAIN 11

struct request {
    struct gs_slice config, uid;
    bool is_meshed;
    int64_t begun_ms;
    struct gs_why why; /* why the pod is not captured yet */
    bool is_unknown; /* The node has not seen the pod yet, so the pod may turn out to be meshed. */
};

/* gs_file_read() calls this for a hint. The real function looks up users, which a static program
 * cannot do, and the plugin runs as root anyway. */
gs_err
gs_file_permitted(const char *path GS_UNUSED, enum gs_file_use use GS_UNUSED,
                  struct gs_why *hint GS_UNUSED)
{
    return GS_E_OK;
}

static int64_t
now_ms(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

static int
left_ms(const struct request *r)
{
    int64_t left = r->begun_ms + (r->is_meshed || r->is_unknown ? LONG_MS : SHORT_MS) - now_ms();

    return left > 0 ? (int)left : 0;
}

static void
read_all(int fd, struct gs_buf *out)
{
    char bytes[4096];
    ssize_t n;

    gs_buf_init(out, CNI_BYTES_MAX);
    while ((n = read(fd, bytes, sizeof(bytes))) > 0 && !out->failed)
        (void)gs_buf_put(out, bytes, (size_t)n);
}

static bool
is_listed(struct gs_slice file, struct gs_slice ns)
{
    char *path = gs_slice_dup(file);
    int fd = open(path, O_RDONLY | O_NONBLOCK | O_NOFOLLOW);
    struct gs_slice rest, line;
    GS_BUF_LOCAL(text, CNI_BYTES_MAX);
    bool found = false;

    read_all(fd, &text);
    for (rest = gs_buf_slice(&text); !found && gs_slice_cut(&rest, '\n', &line);)
        found = ns.len > 0 && gs_slice_eq(line, ns);
    gs_free(path);
    return found;
}

/* ---- the parent ---- */

static bool
send_pod(int fd, struct gs_slice uid, int netns)
{
    struct {
        struct gs_message_header header;
        char uid[POD_UID_TEXT];
    } message = { { (uint32_t)uid.len, CONTROL_ADD } };

    memcpy(message.uid, uid.ptr, uid.len);
    return gs_send_with_fd(fd, gs_slice(&message, sizeof(message.header) + uid.len), netns, 0) > 0;
}

/* Reads the parent's replies until it lets the pod start, and returns false if it does not in time.
 * Plain reads are enough, because the parent writes each of these small messages in one piece. */
static bool
await_start(int fd, struct request *r)
{
    struct gs_message_header h;

    while (poll(&(struct pollfd){ fd, POLLIN }, 1, left_ms(r)) == 1 &&
           read(fd, &h, sizeof(h)) == sizeof(h) && h.len < sizeof(r->why.text)) {
        if (h.type == CONTROL_START)
            return true;
        if (h.type == CONTROL_UNKNOWN) {
            r->is_unknown = true;
            continue;
        }
        r->is_meshed = true;
        r->why = (struct gs_why){ "" };
        if (read(fd, r->why.text, h.len) != (ssize_t)h.len)
            break;
    }
    return false;
}

/* Returns a socket that is connected to the parent, or -1. */
static int
connect_to_parent(struct gs_slice config)
{
    struct sockaddr_un parent = { .sun_family = AF_UNIX };
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);

    (void)snprintf(parent.sun_path, sizeof(parent.sun_path), "%.*s",
                   GS_SLICE_FMT(cni_string(config, "socket")));
    if (connect(fd, (struct sockaddr *)&parent, sizeof(parent)) == 0)
        return fd;
    close(fd);
    return -1;
}

static bool
ask(struct request *r, int netns)
{
    int fd = connect_to_parent(r->config);
    bool may_start = false;

    (void)gs_refuse(&r->why, GS_E_IO, "gossamer does not run on this node");
    if (fd >= 0 && send_pod(fd, r->uid, netns)) {
        (void)gs_refuse(&r->why, GS_E_IO, "gossamer has not got the pod from the API server yet");
        may_start = await_start(fd, r);
    }
    close(fd);
    return may_start;
}

/* Suppose that gossamer was deleted without its uninstallation, and that the network later changes
 * its list. Our copy would hide that change, and could keep all pods from starting. So while no
 * parent runs, the plugin updates the copy. It gets that chance even if an earlier plugin fails,
 * because the runtime then runs DEL, beginning with the last plugin. */
static void
follow_network(struct gs_slice config)
{
    char *dir = gs_slice_dup(cni_string(config, "confDir"));

    if (dir[0] && connect_to_parent(config) < 0)
        entry_follow(dir);
    gs_free(dir);
}

/* ---- commands ---- */

static struct gs_slice
version_of(struct gs_slice config)
{
    struct gs_slice version = cni_string(config, "cniVersion");

    return version.len > 0 ? version : GS_SLICE("1.1.0");
}

static int
fail(struct gs_slice config, unsigned code, const char *message, const char *details)
{
    GS_BUF_LOCAL(out, CNI_BYTES_MAX);

    struct json_out j = { &out };
    json_obj(&j);
    json_kslice(&j, "cniVersion", version_of(config));
    json_ku64(&j, "code", code);
    json_kstr(&j, "msg", message);
    json_kstr(&j, "details", details);
    json_obj_end(&j);
    (void)puts(gs_buf_cstr(&out));
    return 1;
}

/* Returns whether the parent lets the pod start. For a pod that may be meshed, it connects again
 * when the connection ends, because a new parent may be taking over. */
static bool
is_cleared(struct request *r)
{
    const char *path = getenv("CNI_NETNS");
    int netns = open(path ? path : "", O_RDONLY);

    if (netns < 0 || r->uid.len == 0 || r->uid.len >= POD_UID_TEXT) {
        (void)gs_refuse(&r->why, GS_E_IO, "the container runtime passes no valid %s",
                        netns < 0 ? "CNI_NETNS" : "K8S_POD_UID");
        return false;
    }
    while (!ask(r, netns)) {
        if ((!r->is_meshed && !r->is_unknown) || left_ms(r) == 0)
            return false;
        (void)poll(NULL, 0, RETRY_MS);
    }
    return true;
}

static int
add(struct gs_slice config)
{
    struct gs_slice arguments = gs_slice_str(getenv("CNI_ARGS"));
    struct gs_slice result = cni_member(config, "prevResult");
    struct request r = { config, cni_argument(arguments, "K8S_POD_UID"),
                         is_listed(cni_string(config, "namespaces"),
                                   cni_argument(arguments, "K8S_POD_NAMESPACE")),
                         now_ms() };

    if (result.len == 0)
        return fail(config, CODE_BAD_CONTENT, "the input has no prevResult",
                    CNI_PLUGIN " must follow another plugin in a list");
    if (!is_cleared(&r) && r.is_meshed &&
        !gs_slice_eq(cni_member(config, "failOpen"), GS_SLICE("true")))
        return fail(config, CODE_TRY_AGAIN, "the pod belongs to the mesh, but is not captured",
                    r.why.text);
    (void)printf("%.*s\n", GS_SLICE_FMT(result));
    return 0;
}

static int
run(const char *command, struct gs_slice config)
{
    /* These commands always succeed. DEL and GC have nothing to delete, because all that gossamer
     * sets up ends with the pod's network namespace. STATUS must not fail, because that would keep
     * all pods from starting, even those outside the mesh. */
    static const char *const without_effect[] = { "DEL", "CHECK", "GC", "STATUS" };

    for (size_t i = 0; i < GS_COUNT(without_effect); i++) {
        if (strcmp(command, without_effect[i]) == 0)
            return 0;
    }
    if (strcmp(command, "ADD") == 0)
        return add(config);
    if (strcmp(command, "VERSION") != 0)
        return fail(config, CODE_BAD_ENVIRONMENT, "unknown CNI_COMMAND", command);
    (void)printf("{\"cniVersion\": \"%.*s\", \"supportedVersions\": "
                 "[\"0.3.0\", \"0.3.1\", \"0.4.0\", \"1.0.0\", \"1.1.0\"]}\n",
                 GS_SLICE_FMT(version_of(config)));
    return 0;
}

int
main(void)
{
    const char *command = getenv("CNI_COMMAND");
    GS_BUF_LOCAL(config, CNI_BYTES_MAX);

    if (!command) {
        (void)fputs("This is gossamer's CNI plugin. The container runtime runs it.\n", stderr);
        return 0;
    }
    read_all(STDIN_FILENO, &config);
    follow_network(gs_buf_slice(&config));
    return run(command, gs_buf_slice(&config));
}
