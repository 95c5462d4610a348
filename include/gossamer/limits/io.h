/* io.h - the limits of the event loop, sockets and DNS. */
#pragma once

/* ---- input and output of one event loop ---- */
#define LOOP_TICK_MS 10 /* resolution of the timer wheel; no timeout needs a finer one */
/* If one turn of the event loop takes longer than this, the loop pauses between two events to
 * measure socket buffers and to free memory. */
#define LOOP_SLICE_MS 20
#define BLOCK_BYTES 16384     /* one block of a queue */
#define BLOCK_SMALL_BYTES 512 /* the first block of a queue, if the first write fits */
/* Freed small allocations that a loop keeps for reuse; enough for about 300 HTTP/2 requests. */
#define CACHE_KEPT_BYTES (1u << 20)
#define BLOCKS_KEPT_MAX 64 /* free blocks per loop: 1 MiB */
/* The one large buffer that a loop keeps for reuse. It is enough for a prompt with a few images. A
 * worker frees one above OVERLOAD_BURST_BYTES within a second after the last such prompt. */
#define SPARE_BYTES_MAX (16u << 20)

/* ---- streams ---- */
/* Once this much output is queued for a slow reader, the proxy stops reading from the source of
 * that data. */
#define STREAM_HIGH_BYTES (64 * 1024)
/* Replaces STREAM_HIGH_BYTES while memory is tight. That much fits into one block. */
#define STREAM_TIGHT_BYTES (14 * 1024)
/* Once the queued output has fallen to this size, the proxy continues to read from the source. */
#define STREAM_LOW_BYTES (12 * 1024)
/* If a link needs longer than this for STREAM_HIGH_BYTES, STREAM_TIGHT_BYTES applies instead. */
#define STREAM_SLOW_MS 10
#define STREAM_JOIN_BYTES 4096 /* smaller writes are joined until the end of the event */
/* After a smaller read of an incomplete message, we may acknowledge it at once, because the sender
 * may be waiting for the ACK. After a larger read, the sender is not waiting. */
#define STREAM_ACK_BYTES 4096
#define ACCEPT_BATCH_MAX 32 /* connections per event, so that other events get their turn */
#define LISTEN_BACKLOG 4096 /* connections that wait to be accepted; limited by somaxconn */
/* During a drain, an idle connection stays open for this long, because a busy client's next request
 * may be in transit. */
#define DRAIN_IDLE_MS 300
/* Listeners for traffic leave this many file descriptors free, so that the node can still serve
 * operators, connect to instances and open files. */
#define DESCRIPTORS_KEPT 16
#define DRAIN_PEER_MS 1000 /* time for a node to close its idle streams after a drain notice */
/* An HTTP/1 client that sends FIN later than this after the end of its request has probably given
 * up, so the node tests whether it still reads. */
#define HALF_CLOSE_MS 1000
/* How often to check whether a half-closed client has left. The first check is early, because the
 * FIN of a closing client may arrive before its kernel has released the socket. */
#define LEFT_CHECK_MS 1000
/* The wait before the first check whether a half-closed client has left. */
#define LEFT_FIRST_MS 10
#define LINGER_MS 2000          /* how long to read and discard input after a refusal */
#define LINGER_BYTES (1u << 20) /* how much input to discard after a refusal */
/* A peer's host that does not respond for this long is considered dead. For comparison, gossip
 * needs 8 s to detect that. */
#define STREAM_DEAD_MS 16000
/* The idle time after which TCP keep-alive probes a long-lived connection. It is below 60 s,
 * because a NAT forgets a half-closed connection after that time. */
#define KEEP_ALIVE_S 45

/* ---- the kernel's buffers of a worker's sockets (mesh/base/os/socket_memory.h) ---- */
/* A worker measures how much memory a socket's kernel buffers use. It measures again at the latest
 * after it has read or written this many bytes on that socket. */
#define SOCKET_STEP_BYTES (64 * 1024)
/* While a socket's kernel buffers hold data, the worker measures their memory at this interval. */
#define SOCKET_MEASURE_MS 50
/* Unsent bytes that a socket may hold while it waits for the peer's window (TCP_NOTSENT_LOWAT). At
 * 10 Gbit/s, they last for 100 us. */
#define SOCKET_UNSENT_BYTES (128 * 1024)
/* The receive buffer of a socket whose peer is near (see SOCKET_NEAR_US). It holds as much as one
 * read takes. */
#define SOCKET_RECEIVE_BYTES (256 * 1024)
/* The receive buffer of a near peer's socket that was read at full speed for
 * SOCKET_BULK_AFTER_BYTES. Its sender can write a large body at once. Together, such buffers get at
 * most 1/8 of the memory limit, and each at most twice net.core.rmem_max. */
#define SOCKET_BULK_BYTES (2u << 20)
/* What a socket must have read before it gets SOCKET_BULK_BYTES. The buffers behind it take less if
 * nobody reads them. */
#define SOCKET_BULK_AFTER_BYTES (768 * 1024)
/* A client's socket starts with a receive buffer of this part of the memory limit, so that a burst
 * fits even if the node reads nothing. */
#define SOCKET_STARTS_IN_LIMIT 8192
#define SOCKET_START_BYTES_MIN (32 * 1024) /* the least of such a buffer */
/* The most of such a buffer. It is the default of Linux, which is then left alone. */
#define SOCKET_START_BYTES_MAX (128 * 1024)
/* A peer is near if its round trip is shorter than this. With that round trip, SOCKET_RECEIVE_BYTES
 * allows 6 Gbit/s. */
#define SOCKET_NEAR_US 250
/* After we have closed a connection, its peer may still have output to read. If the peer takes none
 * of that output for this long, the connection is reset. Linux waits about as long. */
#define SOCKET_CLOSED_MS 120000

/* ---- DNS, and connections to host names ---- */
#define RESOLVE_TTL_MIN_MS 1000   /* shortest time to keep addresses; /etc/hosts has no TTL */
#define RESOLVE_TTL_MAX_MS 300000 /* longest time to keep addresses, whatever their TTL */
#define RESOLVE_RETRY_MS 2000     /* before a failed lookup is repeated */
/* The longest time to keep the addresses of what may be a container. Docker's DNS gives them a TTL
 * of 600 s, although another container can get them at any time. */
#define RESOLVE_CONTAINER_MS 2000
/* If a name is being looked up again, a new connection waits this long for the result before it
 * uses the old addresses. */
#define RESOLVE_WAIT_MS 100
/* Replaces RESOLVE_WAIT_MS for a target without TLS, because whoever has its old address by now
 * would get its key. */
#define RESOLVE_WAIT_PLAIN_MS 1000
#define LOOKUPS_MAX 32 /* concurrent lookups of the control thread; each has a socket */
/* Resolved names and TLS contexts in a worker's cache. Beyond this number, the worker drops the
 * least recently used entries, except those that are still in use. */
#define DIAL_CACHE_MAX 256
/* Added to the connect timeout, to allow for the DNS lookup and the handshake, unless a policy sets
 * that timeout. */
#define DIAL_MS 10000
#define PEM_FILE_BYTES_MAX (4u << 20) /* a certificate file; all public roots take 0.2 MiB */
/* Certificate files that were read longer ago than this are read again when a new connection needs
 * them. */
#define PEM_FILE_CHECK_MS 2000
