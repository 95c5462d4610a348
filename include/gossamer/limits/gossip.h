/* gossip.h - the limits of records and membership. */
#pragma once

#include <gossamer/limits/api.h>

/* ---- records ---- */
/* Policy and the records of nodes each have a store of their own, so neither crowds the other out.
 * The store of nodes holds this many times RECORDS_MAX and RECORDS_SHARED_MAX. */
#define NODE_RECORDS_FACTOR 8
/* The store of nodes holds this many times RECORDS_SHARED_BYTES. */
#define NODE_SHARED_BYTES_FACTOR 3
#define RECORDS_MAX 16384 /* records of policy; beyond it, new keys are refused */
/* Bytes of all current and former versions in a store. Former versions are dropped to make room. */
#define RECORDS_BYTES_MAX (64u << 20)
/* Ordinary edits must leave 1/RECORDS_RESERVED_DIV of a store free, so that objects can still be
 * deleted when the store is full. */
#define RECORDS_RESERVED_DIV 16
#define RECORD_KEY_MAX 384                /* bytes of a key: kind, namespace (63) and name (253) */
#define RECORD_VALUE_MAX OBJECT_BYTES_MAX /* bytes of a value */
#define RECORD_LIST_MAX (256 * 1024)      /* bytes of a transaction's list of keys */
#define RECORD_HISTORY_MAX 8              /* former versions per key */
/* A version lists short hashes, of 4 bytes each, of the versions that it descends from, so that
 * nodes can detect concurrent edits. It lists at most this many. */
#define RECORD_LINEAGE_MAX 32
/* A peer may send a generation or a boot number that is at most this far above the wall clock in
 * ms. That limit rises with time, so a writer can always outbid a value that was accepted earlier.
 * The margin is wide enough for a node whose clock shows 1970. */
#define GENERATION_AHEAD (UINT64_C(1) << 46)
/* So long after a node has deleted one of its records, for example because a pod has left, it
 * replaces its tombstones with one list of its live records. */
#define KEY_LIST_AFTER_MS 60000
#define OWNER_RECORDS_MAX 2048 /* records about one node: twice the services that it can have */
/* Exported Services that a Node publishes for the VMs of its site, without having a pod of them. */
#define CLUSTER_EXPORTS_MAX 512
#define OWNER_BYTES_MAX (4u << 20) /* all records about one node */
/* Each store has a shared part, which any writer may fill, and this is the number of records in
 * that part. Once the shared part is full, each member can add only a small quota of records. */
#define RECORDS_SHARED_MAX (RECORDS_MAX / 4 * 3)
#define RECORDS_SHARED_BYTES (16u << 20) /* the size of that part */
#define WRITER_RECORDS_MAX 512           /* records in a member's quota */
#define WRITER_BYTES_MAX (1u << 20)      /* the size of that quota */
/* A node remembers at least this many deletions of policy, without a limit of time. If it has more
 * objects than that, it remembers one deletion for each, in up to half of its free room. */
#define TOMBSTONES_MIN 1024
/* Queued events of the types that may be lost, such as conflicts. Further ones are dropped and
 * counted. */
#define GOSSIP_NOTICES_MAX 64
/* A record from another node can move this node's hybrid logical clock forward, but at most this
 * far beyond the local wall clock. */
#define HLC_AHEAD_MS 60000

/* ---- membership and packets ---- */
#define GOSSIP_NAME_MAX 253 /* bytes of a node's name, as in DNS */
#define GOSSIP_META_MAX 512 /* bytes of a node's metadata */
/* Seeds, which are the addresses that a node contacts in order to join the mesh. */
#define GOSSIP_SEEDS_MAX 64
#define MEMBERS_MAX 14336      /* nodes in a mesh; further ones are rejected and counted */
#define INVITE_NODES_MAX 4096  /* members that one invite can allow */
#define INVITE_SERVICES_MAX 64 /* services that one invite can name */
/* Bytes of all invites that a mesh has on record. About 3,500 invites fit. */
#define INVITES_BYTES_MAX (1u << 20)
/* By default, an invite for a single machine can be used to join for this long after it was
 * made. */
#define INVITE_SINGLE_MS 86400000
/* How long an invite stays in the list at least, after its ban, or after it has expired without any
 * machine having joined. */
#define INVITE_KEPT_DAYS 30
#define INVITE_ROTATIONS_MAX 1000 /* rotations of the mesh key that an invite survives */
#define INVITE_PORTS_MAX 1024     /* service ports that all nodes of an invite offer together */
/* Instances that all nodes of an invite offer together. An instance counts once for each of its
 * ports. */
#define INVITE_INSTANCES_MAX 16384
/* Service ports that the nodes of one invite may add in an hour. The rate is limited because the
 * counters of a port are kept after the port is gone. */
#define INVITE_NEW_PORTS_MAX 2048
/* Each port of a service may need its own copy of the policy. This limits the memory of those
 * copies for the ports that only the nodes of one invite offer. */
#define INVITE_POLICY_MB 16
#define INVITES_POLICY_MB 64 /* Like INVITE_POLICY_MB, for all invites together. */
/* Bytes of records for the nodes of one invite. Each node that the invite allows gets an equal
 * part. */
#define INVITE_RECORD_BYTES 8388608
#define LIMITED_RECORD_BYTES_MIN 16384 /* each node gets at least this part */
/* Bytes that a store holds for all nodes of one invite together, even if there are so many nodes
 * that their parts add up to more. */
#define INVITE_STORED_BYTES (16u << 20)
/* Records of all nodes of one invite. That is a third of the shared part of the store of nodes. */
#define INVITE_RECORDS_MAX 32768
/* New members that one source address may introduce at once. A member no longer counts once it has
 * responded to this node. */
#define ADMIT_BURST 64
/* Once a source address has used up ADMIT_BURST, it may introduce one more new member in each such
 * interval. */
#define ADMIT_EVERY_MS 1000
/* Removed members that are remembered, so that their old records do not add them again. All members
 * may be removed at once. */
#define FORGOTTEN_MAX MEMBERS_MAX
/* Bytes of a UDP payload. It is small enough not to be fragmented, even inside a tunnel. */
#define PACKET_BYTES_MAX 1200
/* Bytes of a frame over TCP. One frame has room for the states of MEMBERS_MAX members. */
#define FRAME_BYTES_MAX (1u << 20)
#define PROBE_MS 1000           /* between a node's probes of other members */
#define PROBE_TIMEOUT_MS 500    /* longest wait for a direct ack while this node is healthy */
#define PROBE_TIMEOUT_MIN_MS 20 /* shortest wait for a direct ack */
#define PROBE_HELPERS 3         /* members that send indirect pings */
#define HEALTH_MAX 8            /* maximum of Lifeguard's local health score */
#define SUSPECT_MIN_MS 2000     /* shortest suspicion before a member is declared dead */
/* If no other member confirms a suspicion, it lasts this many times as long as the shortest
 * suspicion. */
#define SUSPECT_MAX_FACTOR 6
/* The more members confirm a suspicion, the sooner the suspect is declared dead. With this many
 * confirmations, that time reaches its minimum. This is K in the Lifeguard paper. */
#define SUSPECT_CONFIRMATIONS 3
#define STALL_MS 50 /* a tick that is later than this means that the process was stalled */
/* A node whose timers fire late, because it is short of CPU, extends its timeouts and pauses by
 * multiples of that lag. It counts a lag of at most this. */
#define LAG_MAX_MS 8000
#define LAG_EXTRA_MAX_MS 120000 /* the most that lag adds to a timeout, such as a suspicion */
#define RUMOR_COALESCE_MS 4     /* news waits this long, so that it can share a packet */
/* A node sends its news, such as changed records, to a few members at a time. This is the pause
 * between two such rounds. */
#define RUMOR_REPEAT_MS 30
#define RUMOR_FANOUT 4 /* How many members a node sends its news to in each round. */
/* The newest records to spread, which are sent first; any older ones wait in a backlog. That is
 * enough for two of the largest `gossamer apply`. */
#define RUMOR_RECENT_MAX 512
/* If more records than this wait to be spread, packets only announce them, and each receiver pulls
 * those that it lacks. */
#define RUMOR_BURST 8
/* Once other nodes have sent us a record this often, we only announce it. Nodes that lack it pull
 * it. */
#define RUMOR_DUPLICATES 3
/* To compare their stores, two nodes split the records into this many buckets by the hash of the
 * key, and exchange one checksum for each bucket. */
#define DIGEST_BUCKETS 64
/* In a sync, a node lists its records of the buckets whose checksums differ. One frame has at most
 * this many entries of that list, and the remaining entries follow in further frames. */
#define SYNC_ENTRIES_MAX 16384
/* Concurrent syncs that a node starts. A sync for joining the mesh, or for pulling records, may
 * exceed this by two. */
#define SYNC_OUT_MAX 2
#define SYNC_IN_MAX 4        /* concurrent syncs that a node serves */
#define SYNC_ACCEPTED_MAX 16 /* accepted gossip connections; each buffers at most one frame */
#define SYNC_LIFE_MS 30000   /* longest sync; the next one continues where it ended */
#define SYNC_TIMEOUT_MS 5000 /* a sync ends after this time without a frame */
/* In a sync, records are sent in frames of about this many bytes. */
#define STREAM_CHUNK_BYTES (64 * 1024)
#define PROBE_STREAMS_MAX 8 /* concurrent TCP probes */
#define READY_WAIT_MS 2000  /* wait for a ready peer, before a node may start alone */
#define CREATE_WAIT_MS 3000 /* wait for an existing mesh, before new nodes create one */
/* All nodes together try to contact each dead member about once in this time. */
#define DEAD_CONTACT_MS 2000
#define DEAD_KEPT_MS (24 * 3600 * UINT64_C(1000)) /* how long a dead member is kept */
#define LEFT_KEPT_MS (3600 * UINT64_C(1000))      /* how long a member that left is kept */
/* A node challenges a sender to prove that its packets are not replays. This is the shortest time
 * between two challenges to the same sender. */
#define CHALLENGE_EVERY_MS 1000
/* Peers for which a node keeps an encryption session. There is room for all members, and for some
 * more sessions, such as those of nodes that have restarted. */
#define SESSIONS_MAX 20480
#define REPLAY_WINDOW_BITS 1024 /* recent packets per sender that are checked for replays */
#define LEAVE_MS 1000           /* how long a node announces that it leaves, at most */
/* The proxy reports to gossip the nodes to which it has lost a connection. This is the shortest
 * time between two reports. */
#define SUSPECT_HINTS_MS 100
/* Addresses that `gossamer debug block` can block. Each blocked node takes two. */
#define BLOCKED_MAX 512
#define RESTART_GRACE_MS 5000   /* how long a restarting node is not suspected; once per boot */
#define RESTART_ANNOUNCE_MS 500 /* how long a restart is announced, at most */
/* The limit for boot numbers. They come from the clock, so they are milliseconds since 1970, or
 * slightly more. */
#define BOOT_MAX (UINT64_C(1) << 48)
