/* The HTTP/1.1 clients of cpu.py. Each connection sends its next request when a response ends.
 *
 *     load [-c CONNECTIONS] [-t MS] [-u PATH] [-H HEADERS] [-b BODY_BYTES] [-k] IP PORT PID...
 *
 * -k uses a new connection for each request. The program warms up for half of MS and then measures
 * for MS. It prints the number of responses, and the CPU nanoseconds that the PIDs used meanwhile.
 * It exits with 1 at the first request that fails. */
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <inttypes.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

struct client {
    int fd;
    enum { CONNECTING, READING_HEAD, READING_BODY } state;
    bool served; /* it has received at least one response */
    size_t head_len;
    size_t body_left;
    char head[16384]; /* also receives the start of the body */
};

static struct sockaddr_in server = { .sin_family = AF_INET };
static int poller;
static bool reconnect;
static char *request;
static size_t request_len;

static size_t
number(const char *text)
{
    char *end;
    size_t value = strtoul(text, &end, 10);

    if (end == text || *end != '\0')
        errx(2, "'%s' is not a number", text);
    return value;
}

static uint64_t
clock_ns(clockid_t clock)
{
    struct timespec t;

    if (clock_gettime(clock, &t) != 0)
        err(1, "clock_gettime");
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

static uint64_t
cpu_ns(char **pids)
{
    uint64_t sum = 0;

    for (; *pids; pids++) {
        clockid_t clock;

        if (clock_getcpuclockid((pid_t)number(*pids), &clock) != 0)
            errx(1, "no process %s", *pids);
        sum += clock_ns(clock);
    }
    return sum;
}

static void
build_request(const char *path, size_t headers, size_t body)
{
    FILE *out = open_memstream(&request, &request_len);

    if (!out)
        err(1, "open_memstream");
    fprintf(out, "%s %s HTTP/1.1\r\n", body ? "POST" : "GET", path);
    fputs("Host: echo.default\r\nUser-Agent: load/1\r\nAccept: */*\r\n", out);
    for (size_t i = 0; i < headers; i++)
        fprintf(out, "X-Bench-Header-%02zu: value-%02zu-0123456789abcdef0123456789abcdef\r\n", i,
                i);
    if (body)
        fprintf(out, "Content-Length: %zu\r\n", body);
    fputs(reconnect ? "Connection: close\r\n\r\n" : "\r\n", out);
    for (size_t i = 0; i < body; i++)
        fputc('y', out);
    fclose(out);
}

static void
watch(struct client *c, int operation, uint32_t events)
{
    struct epoll_event event = { .events = events, .data.ptr = c };

    if (epoll_ctl(poller, operation, c->fd, &event) != 0)
        err(1, "epoll_ctl");
}

static void
start_connection(struct client *c)
{
    int on = 1;

    c->fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    if (c->fd < 0)
        err(1, "socket");
    setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    if (connect(c->fd, (struct sockaddr *)&server, sizeof(server)) != 0 && errno != EINPROGRESS)
        err(1, "connect");
    c->state = CONNECTING;
    watch(c, EPOLL_CTL_ADD, EPOLLOUT);
}

/* The request must fit into the socket's buffer. */
static void
send_request(struct client *c)
{
    if (send(c->fd, request, request_len, MSG_NOSIGNAL) != (ssize_t)request_len)
        err(1, "send");
    if (c->state == CONNECTING)
        watch(c, EPOLL_CTL_MOD, EPOLLIN);
    c->state = READING_HEAD;
    c->head_len = 0;
}

static size_t
receive(struct client *c, char *to, size_t room, int flags)
{
    ssize_t n = recv(c->fd, to, room, flags);

    if (n == 0)
        errx(1, "the response is incomplete");
    if (n < 0 && errno != EAGAIN)
        err(1, "recv");
    return n < 0 ? 0 : (size_t)n;
}

/* Returns true if the response is complete. */
static bool
read_response(struct client *c)
{
    static const char field[] = "\ncontent-length:";

    if (c->state == READING_BODY) {
        c->body_left -= receive(c, NULL, c->body_left, MSG_TRUNC); /* discards without copying */
        return c->body_left == 0;
    }
    c->head_len += receive(c, c->head + c->head_len, sizeof(c->head) - c->head_len, 0);
    char *end = memmem(c->head, c->head_len, "\r\n\r\n", 4);
    if (!end)
        return false;
    *end = '\0';
    const char *length = strcasestr(c->head, field);
    if (strncmp(c->head, "HTTP/1.1 200", 12) != 0 || !length)
        errx(1, "unexpected response:\n%s", c->head);
    size_t received = c->head_len - (size_t)(end + 4 - c->head);
    c->body_left = strtoul(length + strlen(field), NULL, 10) - received;
    c->state = READING_BODY;
    return c->body_left == 0;
}

/* Waits for events once. If `repeat` is set, each response is followed by a new request.
 * Returns the number of responses that ended. */
static size_t
step(bool repeat)
{
    struct epoll_event events[512];
    int count = epoll_wait(poller, events, 512, 50);
    size_t responses = 0;

    for (int i = 0; i < count; i++) {
        struct client *c = events[i].data.ptr;

        if (c->state == CONNECTING) {
            send_request(c);
        } else if (read_response(c)) {
            responses++;
            c->served = true;
            if (!repeat || reconnect)
                close(c->fd);
            if (repeat && reconnect)
                start_connection(c);
            if (repeat && !reconnect)
                send_request(c);
        }
    }
    return responses;
}

/* Returns the number of responses. */
static uint64_t
run_for(size_t ms)
{
    uint64_t deadline = clock_ns(CLOCK_MONOTONIC) + ms * 1000000, responses = 0;

    while (clock_ns(CLOCK_MONOTONIC) < deadline)
        responses += step(true);
    return responses;
}

int
main(int argc, char **argv)
{
    size_t connections = 1, ms = 1000, headers = 0, body = 0;
    const char *path = "/64";

    for (int option; (option = getopt(argc, argv, "c:t:u:H:b:k")) != -1;) {
        switch (option) {
        case 'c':
            connections = number(optarg);
            break;
        case 't':
            ms = number(optarg);
            break;
        case 'u':
            path = optarg;
            break;
        case 'H':
            headers = number(optarg);
            break;
        case 'b':
            body = number(optarg);
            break;
        case 'k':
            reconnect = true;
            break;
        default:
            return 2;
        }
    }
    if (argc - optind < 2 || inet_pton(AF_INET, argv[optind], &server.sin_addr) != 1)
        errx(2, "expected IP PORT PID...");
    server.sin_port = htons((uint16_t)number(argv[optind + 1]));
    char **pids = argv + optind + 2;

    build_request(path, headers, body);
    poller = epoll_create1(0);
    struct client *clients = calloc(connections, sizeof(*clients));
    if (poller < 0 || !clients)
        err(1, "cannot start");
    for (size_t i = 0; i < connections; i++)
        start_connection(&clients[i]);

    /* The proxy may have to open its own connections first. Their handshakes are not measured. */
    for (size_t i = 0; i < connections; i++)
        while (!clients[i].served)
            step(true);
    run_for(ms / 2);
    uint64_t before = cpu_ns(pids);
    uint64_t responses = run_for(ms);
    printf("%" PRIu64 " %" PRIu64 "\n", responses, cpu_ns(pids) - before);

    /* An aborted request would make the proxy close a connection that the next run could reuse. */
    for (size_t left = connections; left > 0;)
        left -= step(false);
    return 0;
}
