/* http.h - the limits of HTTP/1, HTTP/2, plain TCP, and the transport between nodes. */
#pragma once

/* ---- HTTP heads ---- */
#define HEAD_BYTES_MAX (64 * 1024) /* first line and all headers; larger requests get 431 */
#define HEAD_LINE_MAX 16384        /* bytes of a request line; longer ones get 414 */
/* Headers in one head; a request with more gets 431. The limit is high because HTTP/2 may send each
 * cookie as a header of its own. */
#define HEAD_FIELDS_MAX 500
/* The number of headers that any server can be expected to accept. Many servers reset a request
 * with more than 100, and nodes add some headers of their own. */
#define HEAD_FIELDS_USUAL 80
/* Header names that the Connection header may list. They are limited because each is compared with
 * all headers of the message. */
#define HEAD_OPTIONS_MAX 100
#define TRAILER_BYTES_MAX 8192                /* all trailers of a message */
#define CHUNK_EXT_BYTES_MAX 4096              /* chunk extensions per message (CVE-2024-22019) */
#define CHUNK_SIZE_DIGITS_MAX 16              /* hex digits in the size of a chunk: 64 bits */
#define HEAD_BLANK_LINES_MAX 1                /* empty lines before a request */
#define HEAD_WRITTEN_MAX (8 * HEAD_BYTES_MAX) /* bytes of a head after rules have added headers */
#define INTERIM_MAX 250                       /* 1xx responses before the final one */

/* ---- TCP connections ---- */
/* How long to wait for a client's first bytes, which show its protocol. After that, the node
 * connects anyway, because the server may be the one that speaks first. */
#define DETECT_MS 300
#define DETECT_BYTES_MAX HEAD_LINE_MAX /* read to detect the protocol, at most */
/* Once a TCP connection has lasted this long, the access log reports it as open. */
#define TCP_REPORT_MS 1000
/* `gossamer tap` shows a connection that is still open again at this interval. */
#define TCP_REPORT_AGAIN_MS 10000

/* ---- HTTP/2, and the transport between nodes ---- */
#define H2_STREAMS_MAX 256 /* streams per connection; HTTP/2 recommends at least 100 */
/* If an application needs more than H2_STREAMS_MAX streams on one connection, its limit is raised,
 * up to this number. */
#define H2_CLIENT_STREAMS_MAX 16384
/* Initial window of a stream, and the memory that a stalled one can use. */
#define H2_WINDOW_BYTES (64 * 1024)
/* A stream's window first grows when so many bytes have passed. The queue and the sockets of a
 * client that reads nothing take fewer. */
#define H2_WINDOW_PROOF_BYTES (384 * 1024)
/* Bytes to which a stream's window grows while its reader keeps up with the data. That allows
 * 80 Gbit/s at a round trip of 100 us. */
#define H2_WINDOW_NEAR_MAX (1u << 20)
/* Bytes of the largest window of a stream. Only a long round trip needs so much: it allows
 * 1.6 Gbit/s at 80 ms. */
#define H2_WINDOW_MAX (16u << 20)
/* Bytes of a connection's window. It is credited on receipt, so it only covers data in transit. */
#define H2_CONNECTION_WINDOW (64u << 20)
/* Once this many bytes are queued for a peer, the session produces no more frames. */
#define H2_OUT_HIGH_BYTES (256 * 1024)
/* On a slow link between nodes, H2_OUT_HIGH_BYTES and the size of a frame shrink to what the link
 * carries in this time. So they are at their largest from 1 Gbit/s on. */
#define H2_TURN_MS 2
#define H2_RATE_MS 100       /* the time over which the rate of a link is measured */
#define H2_RATE_KEPT_MS 1000 /* a link's rate is forgotten if no output has waited for so long */
#define H2_CONGESTED_MS 100  /* after congestion for this long, open a second connection */
#define H2_STALLED_MS 30000  /* a peer that reads nothing for this long is considered dead */
/* How long a client waits for the server's first SETTINGS frame. A server on a JVM that is just
 * starting needs seconds. */
#define H2_SETTINGS_MS 10000
/* If a request ends while its server has ignored all requests on the connection for this long,
 * later requests get a new connection. */
#define H2_SILENT_MS 1000
/* How long a node waits for the response to a PING that it has sent as a keep-alive probe. This is
 * gRPC's default. */
#define H2_PROBE_MS 20000
/* A keep-alive PING is passed on, as a probe, only for streams that have been quiet for this long.
 * That is just below gRPC's shortest interval of 1 s. */
#define H2_PROBE_QUIET_MS 900
/* The shortest time between two keep-alive probes that a node sends to an application on one
 * connection. */
#define H2_PROBE_PAUSE_MS 5000
/* A server that drains a connection sends GOAWAY and a PING, and sends the final GOAWAY when the
 * client answers that PING. If no answer comes, it sends the final GOAWAY after this time. */
#define H2_GOAWAY_MS 2000
/* How long an idle CONNECT stream to another node is kept open, so that the next request can reuse
 * it. */
#define MUX_STREAM_IDLE_MS 30000
#define MUX_IDLE_MS 60000 /* idle time of a connection between nodes, without streams */
/* Like MUX_IDLE_MS, for the node that has accepted the connection. It takes effect only if the node
 * that opened the connection has not closed it first. */
#define MUX_SERVER_IDLE_MS 90000
/* Connections with full nodes per process, in both directions. Above this number, each worker
 * closes its idle ones, beginning with the least recently used. */
#define MUX_CONNECTIONS_MAX 4096
/* Further connections that may be opened while the workers close idle ones. */
#define MUX_CONNECTIONS_SPARE 512
/* A connection between nodes is not closed to make room if it was used so recently. */
#define MUX_JUST_USED_MS 100
/* Connections with limited nodes (grant.h), in addition to MUX_CONNECTIONS_MAX. The limit is lower
 * if the memory limit is small. */
#define INVITE_LINKS_MAX 4096
/* Bytes of all header names and values of one stream between nodes. The headers that nodes send
 * need less than 1 KiB. */
#define MUX_HEADER_BYTES_MAX 8192
#define MUX_HEADER_FIELDS_MAX 32 /* headers of a stream between nodes */
#define H2_SETTINGS_MAX 32       /* entries per frame (CVE-2020-11080) */
#define H2_CONTINUATIONS_MAX 8   /* CONTINUATION frames after a HEADERS frame (CVE-2024-28182) */
#define H2_ACKS_MAX 256          /* unsent acks of PING and SETTINGS (CVE-2019-9512, -9515) */
/* Bytes of headers that are decoded from one read. Then the connection pauses, so that other
 * clients get a turn. */
#define H2_HEADS_AT_ONCE_BYTES 65536
/* While the worker has to free memory, a connection pauses after this many DATA frames from one
 * read. */
#define H2_OVERRUN_FRAMES 32
/* Frames without data that may wait to be sent to a peer. With more, the peer counts as flooding
 * the connection. */
#define H2_FRAMES_QUEUED_MAX 4096
/* How many frames without data, such as PING or SETTINGS, a peer may send in one burst. */
#define H2_IDLE_FRAMES_BURST 2000
/* Frames without data that a peer may send per second once it has used up H2_IDLE_FRAMES_BURST
 * (CVE-2019-9512, -9515, -9518). */
#define H2_IDLE_FRAMES_PER_S 200
/* How many RST_STREAM frames a peer may send in one burst (CVE-2023-44487). */
#define H2_RESETS_BURST 20000
/* RST_STREAM frames that a peer may send per second once it has used up H2_RESETS_BURST. The limit
 * is high because each client that abandons a request causes one. */
#define H2_RESETS_PER_S 5000
/* A request with a larger head does not share an HTTP/2 connection with ordinary requests. The
 * reason is that servers such as nginx announce no limit, and close the whole connection when a
 * head exceeds theirs. */
#define H2_SHARED_HEAD_BYTES 8192
/* We replace a connection after we have reset this many of its streams. Servers treat many resets
 * as an attack, and close the connection: Netty after 200, nghttp2 after 1,000. The streams that
 * are still open may be reset too, which can double the number. */
#define H2_RESETS_SENT_MAX 100
/* Like H2_RESETS_SENT_MAX, for a connection to another node. */
#define MUX_RESETS_SENT_MAX (H2_RESETS_BURST / 2)
#define REACH_PROBE_MS 500 /* between attempts to connect to an unreachable node */
/* Once connects to a node have timed out for this long, a request that does not wait for that node
 * fails at once. One that has no other endpoint waits for STREAM_DEAD_MS. */
#define REACH_LOST_MS 5000
#define REACH_TICK_MS 20 /* between checks of the connections to nodes that requests wait for */
/* If a new request is waiting for another node, and that node has sent nothing for this long, it
 * gets a PING to test whether it is still reachable. */
#define REACH_QUIET_MS 50
/* While no further request is sent to that node, the pause between PINGs doubles up to this. */
#define REACH_WATCH_MS 250
/* A node that receives an upload confirms that at this interval, because the sender's PING may wait
 * behind the upload. */
#define REACH_CONFIRM_MS 100
/* A node suspects another one that requests wait for if that machine has acknowledged nothing
 * for this long, plus two round trips. Linux delays an acknowledgement by 40 ms. */
#define REACH_ACK_MS 100
/* That time doubles after so many false alarms about one node, because each costs a handshake. */
#define REACH_ALARMS 3
#define REACH_ALARMS_MS 60000 /* false alarms are forgotten after this time without one */
/* How long a node waits for the response to its PING (see REACH_WATCH_MS) before it suspects that
 * the other process is frozen. If timeouts.connect is longer, that applies instead. */
#define REACH_SILENT_MS 1000
/* Only after so long a silence does a node give up a connection to another node, and move sticky
 * clients. Sessions wait for STREAM_DEAD_MS. TCP may need 1.4 s to recover from a loss of 0.7 s. */
#define REACH_CERTAIN_MS 3000
/* On a slow link, a node waits at least so many round trips for another node, whatever the connect
 * timeout is. TCP, TLS, HTTP/2's settings and the first stream take up to one each. */
#define REACH_ROUND_TRIPS 5
#define REACH_ROUND_TRIP_MAX_MS 2000 /* a longer round trip counts as this long */
#define MESH_SWEEP_MS 1000           /* between checks for idle and stalled connections */
/* Connections from other nodes that one worker has accepted and queued for another worker, which
 * has not taken them yet. */
#define MESH_HANDOFF_MAX 256
/* Bytes of a response in which another node sends a list, such as its traffic statistics. */
#define PEER_QUERY_BYTES_MAX (4u << 20)
/* Bytes of a node's response that is not a list, such as the confirmation of a write. */
#define PEER_QUERY_SMALL_BYTES 4096
/* Requests in flight to all nodes that joined with one invite. Further requests wait. */
#define PEER_QUERY_INVITE_MAX 64
/* Requests in flight to all limited nodes together. The connection's remaining streams are left for
 * requests to full nodes. */
#define PEER_QUERY_LIMITED_MAX 192
/* Requests in flight that wait for full nodes to confirm a write. They may last for seconds, so
 * they leave streams for other requests. */
#define PEER_QUERY_SLOW_MAX 128
#define PEER_QUERY_GRACE_MS 300 /* for network latency, added to the timeout of a response */
/* When a node asks the members to confirm a write, it waits this long before it asks an unreachable
 * one again. That member may be restarting. */
#define CONFIRM_RETRY_MS 200
/* After a change of this node's services, how long it waits for all members to confirm that they
 * use the change. */
#define ANNOUNCE_MS 2000
/* With more live members, a draining instance or node asks none of them, and waits ANNOUNCE_MS. */
#define ANNOUNCE_NODES_MAX 256
#define CONFIRM_RESTART_MS 1500 /* how long to wait for a restarting node to confirm */
/* How many nodes are queried to answer one command of an operator. Further nodes are not asked, and
 * the answer only gives their number. */
#define SURVEY_NODES_MAX 2048
/* Like SURVEY_NODES_MAX, for the questions of `check` and others with small responses. These nodes
 * are all asked at once, so that the answer comes soon even if none of them responds. */
#define SURVEY_AT_ONCE_MAX 256
#define SURVEY_WINDOW 64 /* nodes whose lists one command receives or parses at the same time */
#define SURVEY_MS 30000  /* after this time, a command names the nodes that are left as missing */
/* Limited nodes are asked last, and only during this time, so that the silent nodes of an invite
 * cannot delay every command by SURVEY_MS. */
#define SURVEY_LIMITED_MS 5000
/* A survey sends one request to all nodes. This limits the bytes of the responses that it holds. */
#define SURVEY_BYTES_MAX (64u << 20)
/* The part of SURVEY_BYTES_MAX that the nodes of one invite may use. It is at most 1/32 of
 * proxy.buffer_mb, but never less than SURVEY_INVITE_BYTES_MIN. */
#define SURVEY_INVITE_BYTES (8u << 20)
#define SURVEY_INVITE_BYTES_MIN (1u << 20) /* enough for 1,000 rows of `gossamer stat` */
/* The part of SURVEY_BYTES_MAX that all limited nodes together may use. With a small
 * proxy.buffer_mb, it shrinks in the same proportion as SURVEY_INVITE_BYTES. */
#define SURVEY_LIMITED_BYTES (16u << 20)
/* Bytes of other nodes' responses that the control thread parses in one turn of its event loop.
 * That takes about 10 ms. */
#define SURVEY_TURN_BYTES (128 * 1024)
/* Bytes of one item in a list that another node has sent. A row with 512 long names fits. */
#define SURVEY_ITEM_BYTES (256 * 1024)
#define SURVEY_ITEM_VALUES 4096 /* JSON values in one item of a list that another node has sent. */
/* Bytes of the list that `gossamer why`, `tap` or `events` merges from all nodes. Beyond that,
 * items are dropped: first those of limited nodes, then the oldest. */
#define GATHER_LIST_BYTES (16u << 20)
